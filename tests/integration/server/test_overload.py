"""After a pause or a burst, a member serves what waits, and does no work for clients that have given up."""
import concurrent.futures
import json
import re
import socket
from pathlib import Path

import pytest
from engram_testing import b64, wait_for
from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, SETTINGS, exchange, field, fields, frame, head_and_message, successes

PREFIX = field(1, b"small/") + field(2, b"small0")
CANCEL = b"\0\0\0\x08"


def fill(node, prefix, keys, value="v"):
    for first in range(0, keys, 120):
        numbers = range(first, min(keys, first + 120))
        node.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"{prefix}{i:05}"), "value": b64(value)}} for i in numbers]})


def started(node, method):
    counts = re.findall(rf'grpc_server_started_total{{\S*grpc_method="{method}"\S* (\d+)', node.http("GET", "/metrics")[2].decode())
    return sum(map(int, counts))


def call(stream, method, message):
    head, body = head_and_message(method, message)
    return frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, body)


def test_thousands_of_small_reads_that_waited_at_a_follower_are_all_answered(cluster):
    # Without a new leader, and with a request timeout of 25 s.
    cluster.add_node("m1", args=["--election-timeout=1000"])
    follower = cluster.add_node("m2", args=["--election-timeout=10000"])
    leader = cluster.start_new().nodes[0]
    fill(leader, "small/", 120)
    fill(leader, "other/", 1200)
    newest_first = PREFIX + field(3, 1) + field(5, 2) + field(6, 2)
    of_many_keys = field(1, b"other/") + field(2, b"other0") + field(3, 1) + field(5, 2) + field(6, 2)

    for method, message in (("Range", PREFIX), ("Range", newest_first), ("Range", of_many_keys), ("Txn", field(2, field(1, PREFIX)))):
        before = started(follower, method)
        leader.pause()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answered = pool.submit(successes, follower, f"KV/{method}", message, 3000)
            wait_for("the reads to arrive", lambda method=method, before=before: started(follower, method) == before + 3000)
            leader.resume()
        assert answered.result() == 3000, method


def test_a_connection_outlives_any_number_of_cancelled_calls(member):
    member.put("key", "value")
    streams = range(1, 50_001, 2)
    cancelled = b"".join(call(stream, "KV/Range", PREFIX) + frame(RST_STREAM, 0, stream, CANCEL) for stream in streams)
    last = streams[-1] + 2
    response, = exchange(member, cancelled + call(last, "KV/Range", field(1, b"key")), [last])
    assert b"value" in response


@pytest.mark.parametrize("value_bytes", [10, 3000, 12_000], ids=["on the loop", "on a helper", "in pieces"])
def test_a_page_is_the_same_wherever_it_is_built(value_bytes, member):
    fill(member, "small/", 120, "v" * value_bytes)
    for limit in (0, 100):
        data, = exchange(member, call(1, "KV/Range", PREFIX + field(3, limit)), [1])
        response = list(fields(data[5:]))
        records = [dict(fields(record)) for number, record in response if number == 2]
        assert [(record[1], len(record[5])) for record in records] == [(f"small/{i:05}".encode(), value_bytes) for i in range(limit or 120)]
        assert (dict(response).get(3, 0), dict(response)[4]) == (limit > 0, 120)


def test_little_is_built_of_a_large_page_that_its_client_does_not_take(member):
    for prefix in "abcd":
        fill(member, f"small/{prefix}", 120, "v" * 12_000)
    with socket.create_connection(("127.0.0.1", member.client_port), timeout=60) as client:
        # It never opens its window of 64 KiB.
        client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + call(1, "KV/Range", PREFIX + field(3, 500)))
        received = b""
        while b"small/a00000" not in received:
            received += client.recv(65536)
        waiting, = re.findall(r"^engram_network_waiting_output_bytes (\S+)", member.http("GET", "/metrics")[2].decode(), re.MULTILINE)
    assert float(waiting) < 2 << 20


def test_large_pages_are_not_built_for_gateway_clients_that_have_gone(member):
    def peak_mib():
        return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{member.process.pid}/status").read_text())[0]) >> 10

    fill(member, "small/", 480, "v" * 2000)
    body = json.dumps({"key": b64("small/"), "range_end": b64("small0"), "limit": 500})
    assert len(member.ok("/v3/kv/range", json.loads(body))["kvs"]) == 480
    calls, before = started(member, "Range"), peak_mib()
    member.pause()
    for _ in range(100):
        with socket.create_connection(("127.0.0.1", member.client_port), timeout=60) as client:
            client.sendall(f"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    member.resume()
    wait_for("the requests", lambda: started(member, "Range") == calls + 100)
    member.ok("/v3/kv/range", json.loads(body))  # behind whatever is being built
    assert peak_mib() - before < 25  # of about 100
