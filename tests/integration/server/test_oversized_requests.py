"""A request above a limit of size or nesting is refused without being parsed whole."""
import contextlib
import functools
import gzip
import http.client
import re
import socket
import struct
from pathlib import Path

import pytest
from harness.cluster import Node
from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE, field, frame, head_and_message

MIB = 1 << 20
# Such requests run on every I/O loop at once, under a cap of 256 MiB.
GROWTH_MAX = 96 * MIB
FRAME_BYTES = 16384
INITIAL_WINDOW_SIZE = 4


def peak(node: Node) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[0]) * 1024


def json_list(name: str, item: bytes, size: int) -> bytes:
    return b'{"%s":[%s%s]}' % (name.encode(), (item + b",") * (size // (len(item) + 1)), item)


def post(node: Node, path: str, body: bytes, chunked: bool) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", node.client_port, timeout=120)
    with contextlib.closing(connection):
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # the refusal does not wait for the rest
            connection.request("POST", path, iter([body]) if chunked else body)
        return connection.getresponse().status


@pytest.mark.parametrize("chunked", [False, True])
def test_json(member: Node, chunked: bool) -> None:
    before = peak(member)
    for path, body, status in [
            ("kv/txn", json_list("compare", b"{}", 60 * MIB), 429),
            ("kv/txn", json_list("compare", b"{}", 7 * MIB), 400),
            ("kv/txn", json_list("success", b'{"request_txn":' + json_list("compare", b"{}", 300) + b"}", 7 * MIB), 400),
            ("kv/txn", b'{"success":[{"request_txn":' * 200_000, 400),
            ("kv/put", b'{"unknown":' + b"[" * 7 * MIB, 400),
            ("watch", b'{"create_request":' + json_list("filters", b"0", 60 * MIB) + b"}", 400),
            ("lease/keepalive", b'{"unknown":' + b"[" * 60 * MIB, 400),
            ("cluster/member/add", json_list("peerURLs", b'""', 7 * MIB), 400)]:
        assert post(member, f"/v3/{path}", body, chunked) == status, body[:50]
        assert peak(member) - before < GROWTH_MAX, body[:50]
    member.put("still", "serving")


def test_a_head_and_a_websocket_message(member: Node) -> None:
    before = peak(member)
    upgrade = (b"GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
               b"Sec-WebSocket-Key: c2l4dGVlbiBieXRlcy4uLg==\r\n\r\n")
    too_big = struct.pack(">H", 1009)
    # Neither ever ends, so the refusal cannot have waited for that.
    for request, start, refusal in ((b"", b"GET /version HTTP/1.1\r\nLong: " + b"x" * 2 * MIB, b"HTTP/1.1 431"),
                                    (upgrade, struct.pack(">BBQI", 0x81, 0xFF, 1024 * MIB, 0), too_big)):
        with socket.create_connection(("127.0.0.1", member.client_port), timeout=120) as connection, connection.makefile("rb") as incoming:
            connection.sendall(request)
            while request and incoming.readline().strip():
                pass
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.sendall(start)
            assert refusal in incoming.read1()
    assert peak(member) - before < GROWTH_MAX
    member.put("still", "serving")


def is_refused(node: Node, method: str, message: bytes, compressed: bool) -> bool:
    head, body = head_and_message(method, message)
    if compressed:
        packed = gzip.compress(message, 1)
        head, body = head + b"\0\x0dgrpc-encoding\x04gzip", struct.pack(">BI", 1, len(packed)) + packed
    windows = [65535, 65535]  # of the connection and the stream
    with socket.create_connection(("127.0.0.1", node.client_port), timeout=120) as connection, connection.makefile("rb") as incoming:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(HEADERS, END_HEADERS, 1, head))
        while True:
            while size := min(*windows, len(body), FRAME_BYTES):
                connection.sendall(frame(DATA, END_STREAM if size == len(body) else 0, 1, body[:size]))
                body, windows = body[size:], [window - size for window in windows]
            length, kind, flags, stream = struct.unpack(">IBBI", b"\0" + incoming.read(9))
            payload = incoming.read(length)
            assert kind != RST_STREAM
            if kind == DATA or (kind == HEADERS and flags & END_STREAM):
                return bool(kind == HEADERS)
            if kind == WINDOW_UPDATE:
                windows[stream] += int.from_bytes(payload, "big")
            if kind == SETTINGS and not flags:
                windows[1] += dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, 65535) - 65535
                connection.sendall(frame(SETTINGS, 1, 0))


def nested(depth: int) -> bytes:
    txn = field(1, field(3, b"k" * 100_000))
    for _ in range(depth):
        txn = field(2, field(4, txn))
    return txn


@pytest.mark.parametrize("compressed", [False, True])
def test_grpc(member: Node, compressed: bool) -> None:
    before = peak(member)
    empty = field(2, b"")
    assert not is_refused(member, "KV/Txn", nested(100), compressed)
    messages = [empty * 1_000_000,
                field(1, b"") * 1_000_000,
                field(2, field(4, b"")) * 500_000,
                field(2, field(4, field(2, field(1, b"")) * 100) * 5000),  # the parts merge
                field(2, field(4, field(2, field(4, empty * 100)) * 100)) * 100,
                functools.reduce(lambda txn, _: field(2, field(4, txn)) * 21, range(4), b"") * 2,  # only its size is above a limit
                nested(6000)]
    for number, message in enumerate([*messages, empty * 30 * MIB]):
        assert is_refused(member, "KV/Txn", message, compressed), number
        assert peak(member) - before < GROWTH_MAX, number
    member.put("still", "serving")
