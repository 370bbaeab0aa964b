"""Watch and keep-alive streams: without a leader, after a compaction, and with a slow client."""
import json
import socket
import struct
import time

import pytest
from engram_testing import b64, wait_for
from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, exchange, field, fields, frame, head_and_message, successes
from server_testing import Stream, http_get, metric, server_program

HAS_LEADER = {"Grpc-Metadata-hasleader": "true"}
NO_LEADER = {"error": {"code": 14, "message": "etcdserver: no leader"}}
WATCH_K = {"create_request": {"key": b64("k")}}


@pytest.mark.parametrize(("kind", "role"), [("engram", "leader"), ("engram", "follower"), pytest.param("etcd", "follower", marks=pytest.mark.slow)])
def test_streams_that_require_a_leader_end_on_a_member_that_is_cut_off(kind, role, cluster):
    cluster.start_new(3, programs=[server_program(kind)] * 3)
    member = cluster.leader() if role == "leader" else cluster.followers()[0]
    others = [node for node in cluster.nodes if node is not member]
    lease = member.ok("/v3/lease/grant", {"TTL": 600})["ID"]
    streams = [Stream(member, "/v3/watch", WATCH_K, HAS_LEADER, half_close=True)]
    if kind == "engram":  # etcd's gateway does not respond while the request is open
        streams.append(Stream(member, "/v3/lease/keepalive", {"ID": lease}, HAS_LEADER))
    with Stream(member, "/v3/watch", WATCH_K, half_close=True) as plain:
        for stream in (*streams, plain):
            assert "result" in stream.next()

        for node in others:
            node.kill()
        for stream in streams:
            with stream:
                assert stream.next() == NO_LEADER
                assert stream.next() is None
        wait_for("the ended watcher to be removed", lambda: "etcd_debugging_mvcc_watcher_total 1\n" in http_get(member.client_port, "/metrics")[1])

        others[0].start()
        wait_for("a write", lambda: member.try_put("k", "v"))
        assert plain.next()["result"]["events"][0]["kv"]["value"] == b64("v")


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_an_event_has_no_previous_value_that_is_compacted(kind, new_member):
    server = new_member(program=server_program(kind))
    def watch(**more):
        stream = Stream(server, "/v3/watch", {"create_request": {"key": b64("k"), "prev_kv": True, **more}}, half_close=True)
        assert stream.next()["result"]["created"]
        return stream

    with watch():
        server.put("k", "1")
        revision = server.put("k", "2")["header"]["revision"]
        server.ok("/v3/kv/compaction", {"revision": revision})
        server.put("k", "3")
        with watch(start_revision=revision) as stream:
            events = stream.next()["result"]["events"]
    assert [(e["kv"]["value"], e.get("prev_kv", {}).get("value")) for e in events] == [(b64("2"), None), (b64("3"), b64("2"))]


def grpc_messages(connection):
    """The messages of HTTP/2 stream 1. The flow-control window of 64 KiB opens only as they are taken."""
    reader, pending = connection.makefile("rb"), b""
    while True:
        head = reader.read(9)
        assert head, "the server closed the connection"
        payload = reader.read(int.from_bytes(head[:3], "big"))
        if head[3] != 0 or not payload:  # not DATA
            continue
        connection.sendall(b"".join(frame(8, 0, stream, struct.pack(">I", len(payload))) for stream in (0, 1)))
        pending += payload
        while len(pending) >= 5 and len(pending) >= (end := 5 + int.from_bytes(pending[1:5], "big")):
            yield pending[5:end]
            pending = pending[end:]


def test_a_client_that_is_behind_gets_its_events_in_batches(new_member):
    watchers, puts = 80, 400
    headers = {b":method": b"POST", b":scheme": b"http", b":path": b"/etcdserverpb.Watch/Watch", b":authority": b"localhost",
               b"content-type": b"application/grpc", b"te": b"trailers"}
    head = b"".join(b"\0" + bytes([len(name)]) + name + bytes([len(value)]) + value for name, value in headers.items())
    watch_k = b"\0\0\0\0\5" + b"\n\3\n\1k"
    server = new_member()
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=90) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + frame(1, 4, 1, head) + frame(0, 0, 1, watch_k * watchers))
        messages = grpc_messages(connection)
        for _ in range(watchers):
            assert dict(fields(next(messages)))[3] == 1  # created
        written = [int(server.put("k", "v")["header"]["revision"]) for _ in range(puts)]

        received = [[] for _ in range(watchers)]
        responses = 0
        while sum(map(len, received)) < watchers * puts:
            response = list(fields(next(messages)))
            responses += 1
            events = [dict(fields(value)) for number, value in response if number == 11]
            received[dict(response).get(2, 0)] += [dict(fields(event[2]))[3] for event in events]
        assert all(revisions == written for revisions in received)
        assert responses < watchers * puts / 5


def open_call(server, method, message, count=1, window=65535):
    head, body = head_and_message(method, message)
    connection = socket.create_connection(("127.0.0.1", server.client_port), timeout=90)
    size = struct.pack(">I", window)
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"\0\4" + size) + frame(8, 0, 0, size) + frame(1, 4, 1, head)
                       + frame(0, 0, 1, body * count))
    return connection


def test_many_watchers_of_a_busy_key_get_batches_though_a_large_window_hides_the_lag(member):
    watchers, puts = 80, 200
    with open_call(member, "Watch/Watch", field(1, field(1, b"k")), watchers, window=1 << 30) as connection:
        messages = grpc_messages(connection)
        for _ in range(watchers):
            assert dict(fields(next(messages)))[3] == 1  # created
        assert successes(member, "KV/Put", field(1, b"k"), puts) == puts
        connection.sendall(frame(0, 0, 1, head_and_message("Watch/Watch", field(3, b""))[1]))

        received, responses = [[] for _ in range(watchers)], 0
        while sum(map(len, received)) < watchers * puts:
            response = list(fields(next(messages)))
            responses += 1
            revisions = [dict(fields(dict(fields(value))[2]))[3] for number, value in response if number == 11]
            assert revisions, "the progress notification has overtaken events"
            assert dict(fields(dict(response)[1]))[3] >= revisions[-1]
            received[dict(response).get(2, 0)] += revisions
    assert all(revisions == list(range(2, 2 + puts)) for revisions in received)
    assert responses < watchers * puts / 3.2  # etcd's best


@pytest.mark.slow
def test_a_reader_that_pauses_loses_its_range_only_if_the_db_grows(new_member, cleanup):
    quiet, growing_later, growing = new_member(), new_member(), new_member()
    calls = []
    for node in (quiet, growing_later, growing):
        for i in range(10):
            node.put(f"k{i}", "v" * 1_000_000)
        node.ok("/v3/maintenance/hash")  # which commits the db
        calls.append(cleanup.enter_context(open_call(node, "KV/Range", field(1, b"k") + field(2, b"l"))))
        calls[-1].sendall(frame(0, 1, 1, b""))

    def was_dropped(node):
        node.put("more", "v" * 100_000)
        time.sleep(1)
        return any('"ResourceExhausted"' in line and line.endswith(" 1") for line in http_get(node.client_port, "/metrics")[1].splitlines())
    wait_for("the end of the later call", lambda: was_dropped(growing), 150)
    wait_for("a drop without another minute of growth", lambda: was_dropped(growing_later), 40)
    assert len(next(grpc_messages(calls[0]))) > 10_000_000


@pytest.mark.parametrize("serializable", [0, 1])
def test_a_page_is_not_built_if_its_cancellation_has_arrived(serializable, new_member):
    def call(stream):
        return frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, body)

    server = new_member()
    server.put("k", "value")
    head, body = head_and_message("KV/Range", field(1, b"a") + field(2, b"z") + field(3, 500) + field(7, serializable))
    cancelled = b"".join(call(stream) + frame(RST_STREAM, 0, stream, struct.pack(">I", 8)) for stream in range(1, 41, 2))
    before = metric(server.client_port, "etcd_mvcc_range_total")
    assert b"value" in exchange(server, cancelled + call(41), [41])[0]
    assert metric(server.client_port, "etcd_mvcc_range_total") == before + 1


@pytest.mark.parametrize("limit", [1, 500])
def test_the_gateway_returns_a_page_to_a_client_that_half_closes(limit, new_member):
    server = new_member()
    server.put("k", "value")
    body = json.dumps({"key": b64("a"), "range_end": b64("z"), "limit": limit, "serializable": True})
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=60) as client, client.makefile() as reader:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # the request and the FIN arrive together
        client.sendall(f"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        client.shutdown(socket.SHUT_WR)
        assert b64("value") in reader.read()
