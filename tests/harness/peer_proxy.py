"""Stands in front of a member's peer port, so that a test can cut the member off while its clients still reach it."""
import contextlib
import queue
import re
import socket
import threading
import time

from engram_testing import free_port


class PeerProxy:
    """Forwards connections to `node`, and holds back their bytes while either end is in `isolated`, a set of hex member ids."""

    def __init__(self, node, isolated, latency=0):
        self.node, self.isolated, self.latency = node, isolated, latency
        self.port = free_port()
        self.connections = set()
        self.listener = None
        self.delay = 0  # seconds before each new connection is forwarded
        self.change = bytes  # gets each piece that passes, and returns what is forwarded
        self.open()

    def open(self):
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, args=(self.listener,), daemon=True).start()

    def close(self):
        """Refuses new connections and ends the open ones."""
        for end in (self.listener, *self.connections.copy()):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                client = listener.accept()[0]
                self.connections.add(client)
                threading.Thread(target=self.forward, args=(client,), daemon=True).start()

    def forward(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.node.peer_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            senders = re.findall(r"(?i)x-server-from: (\w+)", client.recv(65536, socket.MSG_PEEK).decode("latin-1"))
            time.sleep(self.delay)
            back = threading.Thread(target=self.copy, args=(server, client, senders), daemon=True)
            back.start()
            self.copy(client, server, senders)
            back.join()
        self.connections.discard(client)

    def pieces(self, source):
        """What `source` sends, each piece `latency` after it came. Pieces travel at the same time, as on a long wire."""
        if not self.latency:
            yield from iter(lambda: source.recv(65536), b"")
            return
        wire = queue.Queue(1024)

        def receive():
            with contextlib.suppress(OSError, queue.Full):
                while data := source.recv(65536):
                    wire.put((time.monotonic() + self.latency, data), timeout=600)
            with contextlib.suppress(queue.Full):
                wire.put(None, timeout=600)

        threading.Thread(target=receive, daemon=True).start()
        for due, data in iter(wire.get, None):
            time.sleep(max(0, due - time.monotonic()))
            yield data

    def copy(self, source, sink, senders):
        with contextlib.suppress(OSError):
            for data in self.pieces(source):
                while self.isolated.intersection([self.node.hex_id, *senders]):
                    time.sleep(0.02)
                sink.sendall(self.change(data))
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
