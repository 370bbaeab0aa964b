"""A load balancer that terminates TLS: it completes the handshake whether or not the member behind it responds."""
import asyncio
import contextlib
import socket
import ssl
import threading


async def _copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


@contextlib.contextmanager
def tls_proxy(tls, member_port):
    """Yields its URL."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls.file("server.pem"), tls.file("server.key"))
    context.set_alpn_protocols(["h2"])
    listener, stopping = socket.create_server(("127.0.0.1", 0)), threading.Event()

    async def relay(from_client, to_client):
        from_member, to_member = await asyncio.open_connection("127.0.0.1", member_port)
        await asyncio.gather(_copy(from_client, to_member), _copy(from_member, to_client))

    async def serve():
        with contextlib.closing(await asyncio.start_server(relay, sock=listener, ssl=context)):
            await asyncio.to_thread(stopping.wait)

    thread = threading.Thread(target=asyncio.run, args=[serve()])
    thread.start()
    try:
        yield f"https://127.0.0.1:{listener.getsockname()[1]}"
    finally:
        stopping.set()
        thread.join()
