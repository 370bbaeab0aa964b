"""A gRPC client for messages as they are given, which keeps many calls in flight on one connection. The server's CPU is measured, not this one's."""
import socket
import struct
from collections import deque
from collections.abc import Sequence

from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE, frame

PING, GOAWAY, ACK = 6, 7, 1
WINDOW = 1 << 30
FRAME_BYTES = 16384


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.incoming = self.socket.makefile("rb", 1 << 20)
        window = struct.pack(">I", WINDOW)
        self.outgoing = bytearray(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"\0\4" + window) + frame(WINDOW_UPDATE, 0, 0, window))
        self.token = b""
        self.next_stream, self.first_window, self.unacknowledged = 1, 65535, 0
        self.windows = {0: 65535}
        self.partial: dict[int, bytearray] = {}  # of the streams that have not ended
        self.messages: dict[int, deque[bytes]] = {}

    def close(self) -> None:
        self.incoming.close()
        self.socket.close()

    def open(self, method: str) -> int:
        """`method` is like KV/Range, or has its package, like v3lockpb.Lock/Lock."""
        path = f"/{method}" if "." in method else f"/etcdserverpb.{method}"
        headers = {b":method": b"POST", b":scheme": b"http", b":path": path.encode(), b":authority": b"bench", b"content-type": b"application/grpc",
                   **({b"token": self.token} if self.token else {})}
        stream, self.next_stream = self.next_stream, self.next_stream + 2
        block = b"".join(bytes([0, len(name)]) + name + bytes([len(value)]) + value for name, value in headers.items())
        self.outgoing += frame(HEADERS, END_HEADERS, stream, block)
        self.windows[stream], self.partial[stream], self.messages[stream] = self.first_window, bytearray(), deque()
        return stream

    def send(self, stream: int, message: bytes, last: bool = False) -> None:
        rest = struct.pack(">BI", 0, len(message)) + message
        while rest:
            while (size := min(len(rest), FRAME_BYTES, self.windows[0], self.windows[stream])) <= 0:
                self.read_frame()
            self.outgoing += frame(DATA, END_STREAM if last and size == len(rest) else 0, stream, rest[:size])
            self.windows[0] -= size
            self.windows[stream] -= size
            rest = rest[size:]

    def receive(self, stream: int) -> bytes | None:
        """The next message, or None at the end of the stream."""
        while not self.messages[stream] and stream in self.partial:
            self.read_frame()
        return self.messages[stream].popleft() if self.messages[stream] else None

    def cancel(self, stream: int) -> None:
        if self.partial.pop(stream, None) is not None:
            self.outgoing += frame(RST_STREAM, 0, stream, struct.pack(">I", 8))
        del self.messages[stream], self.windows[stream]
        self.flush()

    def calls(self, method: str, requests: Sequence[bytes], at_once: int = 50) -> list[bytes]:
        """The last response to each request. A call without one has failed."""
        responses = []
        for first in range(0, len(requests), at_once):
            streams = []
            for request in requests[first:first + at_once]:
                streams.append(self.open(method))
                self.send(streams[-1], request, last=True)
            for stream in streams:
                last = None
                while (message := self.receive(stream)) is not None:
                    last = message
                if last is None:
                    raise RuntimeError(f"{method} has failed; its first request was {requests[first][:100]!r}")
                responses.append(last)
                self.cancel(stream)
        return responses

    def call(self, method: str, request: bytes = b"") -> bytes:
        return self.calls(method, [request])[0]

    def flush(self) -> None:
        if self.outgoing:
            self.socket.sendall(self.outgoing)
            self.outgoing.clear()

    def read_frame(self) -> None:
        self.flush()
        head = self.incoming.read(9)
        if len(head) < 9 or head[3] == GOAWAY:
            raise ConnectionError("the server has closed the connection")
        kind, flags, stream = head[3], head[4], int.from_bytes(head[5:], "big")
        payload = self.incoming.read(int.from_bytes(head[:3], "big"))
        if kind == DATA:
            self.on_data(stream, payload)
        elif kind == WINDOW_UPDATE and stream in self.windows:
            self.windows[stream] += int.from_bytes(payload, "big")
        elif kind == PING and not flags & ACK:
            self.outgoing += frame(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            growth = dict(struct.iter_unpack(">HI", payload)).get(4, self.first_window) - self.first_window
            self.first_window += growth
            self.windows = {number: window + (growth if number else 0) for number, window in self.windows.items()}
            self.outgoing += frame(SETTINGS, ACK, 0)
        elif kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
            self.partial.pop(stream, None)

    def on_data(self, stream: int, payload: bytes) -> None:
        self.unacknowledged += len(payload)
        if self.unacknowledged > WINDOW // 2:
            self.outgoing += frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self.unacknowledged))
            self.unacknowledged = 0
        if (data := self.partial.get(stream)) is None:
            return
        data += payload
        while len(data) >= (end := 5 + int.from_bytes(data[1:5], "big")):
            self.messages[stream].append(bytes(data[5:end]))
            del data[:end]
