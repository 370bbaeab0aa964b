"""Unary gRPC calls with messages as they are given, over HTTP/2 without a library."""
import socket
import struct


def varint(number):
    number &= 2**64 - 1
    out = b""
    while number >= 0x80:
        out += bytes([number & 0x7F | 0x80])
        number >>= 7
    return out + bytes([number])


def field(number, value):
    if isinstance(value, bytes):
        return varint(number << 3 | 2) + varint(len(value)) + value
    return varint(number << 3) + varint(value)


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def successes(server, method, message, count=1):
    """Sends the call `count` times at once. How many got a response message; each must fit one frame."""
    headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{method}", ":authority": "test", "content-type": "application/grpc"}
    block = b"".join(b"\0" + bytes([len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in headers.items())
    unanswered, succeeded = set(range(1, 2 * count, 2)), 0
    calls = (frame(1, 4, stream, block) + frame(0, 1, stream, struct.pack(">BI", 0, len(message)) + message) for stream in sorted(unanswered))
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=60) as connection, connection.makefile("rb") as incoming:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0) + frame(8, 0, 0, struct.pack(">I", 1 << 30)) + b"".join(calls))
        while unanswered:
            head = incoming.read(9)
            assert len(head) == 9, f"{server.name} closed the connection on {method} {message.hex()}"
            incoming.read(int.from_bytes(head[:3], "big"))
            kind, ends_stream, stream = head[3], head[4] & 1, int.from_bytes(head[5:], "big")
            if stream in unanswered and (kind in (0, 3) or (kind == 1 and ends_stream)):  # DATA, RST_STREAM, or trailers alone
                unanswered.remove(stream)
                succeeded += kind == 0
    return succeeded
