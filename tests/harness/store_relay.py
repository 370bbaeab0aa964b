"""Stands in front of an S3 server and makes it distant: latency, limited bandwidth and the faults of a real service. It records each request."""
import contextlib
import re
import socket
import threading
import time
import urllib.parse
from dataclasses import dataclass

SLOW_DOWN = b"HTTP/1.1 503 Slow Down\r\nContent-Length: 0\r\n\r\n"


@dataclass
class Exchange:
    method: str
    target: str
    status: int
    at: float  # when the server had responded, by time.monotonic()
    sent_bytes: int
    received_bytes: int

    @property
    def billed_as_write(self):
        return self.method in ("PUT", "POST") or "list-type=" in self.target


def read_head(stream):
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        line = stream.readline()
        if not line:
            raise ConnectionError("closed")
        head += line
    return head


def length_in(head):
    assert b"transfer-encoding" not in head.lower(), head
    found = re.search(rb"(?im)^content-length: *(\d+)", head)
    return int(found[1]) if found else 0


class StoreRelay:
    """`fault(method, target)` may return "down", "throttle" or "lose response", and may block. `bandwidth` is in bytes a second, each way,
    for all connections together, and `connection_bandwidth` for each one."""

    def __init__(self, port, latency=0.0, bandwidth=None, address="127.0.0.1", connection_bandwidth=None):
        self.target_port, self.latency, self.bandwidth = port, latency, bandwidth
        self.connection_bandwidth = connection_bandwidth
        self.fault = lambda method, target: None
        self.exchanges = []
        self.links = {"up": 0.0, "down": 0.0}  # when each is free again
        self.lock = threading.Lock()
        self.listener = socket.create_server((address, 0), backlog=256)
        self.url = f"http://{address}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def cut(self):
        self.fault = lambda method, target: "down"

    def heal(self):
        self.fault = lambda method, target: None

    def close(self):
        self.cut()
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        with contextlib.suppress(OSError), client, client.makefile("rb") as requests:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while self.relay_one(client, requests):
                pass

    def read_body(self, stream, length, link):
        pieces = []
        while length:
            pieces.append(stream.read(min(length, 16384)))
            if not pieces[-1]:
                raise ConnectionError("closed")
            length -= len(pieces[-1])
            if self.bandwidth:
                with self.lock:
                    done = self.links[link] = max(self.links[link], time.monotonic()) + len(pieces[-1]) / self.bandwidth
                time.sleep(max(0, done - time.monotonic()))
        return b"".join(pieces)

    def relay_one(self, client, requests):
        head, expects = re.subn(rb"(?im)^expect: .*\n", b"", read_head(requests))
        method, target = (urllib.parse.unquote(word) for word in head.decode().split()[:2])
        if expects:
            time.sleep(self.latency)
            client.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        request = head + self.read_body(requests, length_in(head), "up")
        time.sleep(self.latency)
        fault = self.fault(method, target)
        if fault == "throttle":
            client.sendall(SLOW_DOWN)
        if fault in ("down", "throttle"):
            return fault == "throttle"
        with socket.create_connection(("127.0.0.1", self.target_port)) as server, server.makefile("rb") as responses:
            server.sendall(request)
            # The server may close its own connection; the client's stays open.
            response = re.sub(rb"(?im)^connection: .*\n", b"", read_head(responses))
            response += self.read_body(responses, 0 if method == "HEAD" else length_in(response), "down")
        if self.connection_bandwidth:
            time.sleep((len(request) + len(response)) / self.connection_bandwidth)
        self.exchanges.append(Exchange(method, target, int(response.split(maxsplit=2)[1]), time.monotonic(), len(request), len(response)))
        if fault != "lose response":
            client.sendall(response)
        return fault is None
