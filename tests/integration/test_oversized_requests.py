"""A request above a limit of size or nesting is refused without being parsed whole."""
import contextlib
import gzip
import http.client
import re
import struct
from pathlib import Path

import pytest
import raw_grpc
from harness.cluster import Node
from raw_grpc import field

MIB = 1 << 20
# Such requests run on every I/O loop at once, under a cap of 256 MiB.
GROWTH_MAX = 96 * MIB
FRAME_BYTES = 16384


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
            ("cluster/member/add", json_list("peerURLs", b'""', 7 * MIB), 400)]:
        assert post(member, f"/v3/{path}", body, chunked) == status, body[:50]
        assert peak(member) - before < GROWTH_MAX, body[:50]
    member.put("still", "serving")


def is_refused(node: Node, method: str, message: bytes, compressed: bool) -> bool:
    head, body = raw_grpc.head_and_message(method, message)
    if compressed:
        packed = gzip.compress(message, 1)
        head, body = head + b"\0\x0dgrpc-encoding\x04gzip", struct.pack(">BI", 1, len(packed)) + packed
    frames = raw_grpc.frame(raw_grpc.HEADERS, raw_grpc.END_HEADERS, 1, head)
    frames += b"".join(raw_grpc.frame(raw_grpc.DATA, 0, 1, body[at:at + FRAME_BYTES]) for at in range(0, len(body), FRAME_BYTES))
    return not raw_grpc.exchange(node, frames + raw_grpc.frame(raw_grpc.DATA, raw_grpc.END_STREAM, 1), [1])[0]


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
                nested(6000)]
    for number, message in enumerate(messages + [empty * 30 * MIB] * compressed):
        assert is_refused(member, "KV/Txn", message, compressed), number
        assert peak(member) - before < GROWTH_MAX, number
    member.put("still", "serving")
