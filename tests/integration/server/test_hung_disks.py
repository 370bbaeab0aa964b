"""A disk that hangs leaves no client without a response, a quorum goes on without it, and a leader with one hands over."""
import concurrent.futures
import contextlib
import http.client
import time

import pytest
from engram_testing import b64, wait_for
from server_testing import Stream, http_get

TIMED_OUT = "etcdserver: request timed out"


def start_three(cluster):
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name).allow_stalls()
    return cluster.start_new().leader(), cluster.followers()[0]


def put(node, key, value):
    """The error message, or None."""
    return node.call("/v3/kv/put", {"key": b64(key), "value": b64(value)})[1].get("message")


def test_a_lone_member_ends_its_calls_while_its_wal_hangs(cluster):
    node = cluster.add_node("m1").allow_stalls()
    cluster.start_new()
    lease = node.ok("/v3/lease/grant", {"TTL": 600})["ID"]
    node.stall_file.touch()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        first = pool.submit(put, node, "first", "v")
        wait_for("the sync to stall", node.stall_file.read_text)
        assert put(node, "behind", "v") == TIMED_OUT
        assert first.result() == TIMED_OUT
    assert node.ok("/v3/lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"
    assert "a disk of this member does not respond" in http_get(node.client_port, "/readyz")[1]
    assert [http_get(node.client_port, path)[0] for path in ("/health", "/livez")] == [503, 200]

    node.stall_file.unlink()
    node.put("afterwards", "v")
    wait_for("readiness", lambda: http_get(node.client_port, "/readyz")[0] == 200)
    assert "kvs" not in node.get("behind")


def test_a_leader_whose_wal_hangs_hands_over_and_brings_back_no_old_write(cluster):
    hung, follower = start_three(cluster)
    lease = hung.ok("/v3/lease/grant", {"TTL": 600})["ID"]
    hung.stall_file.touch()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        own = pool.submit(put, hung, "own", "v")
        wait_for("the sync to stall", hung.stall_file.read_text)
        put(follower, "k", "old")
        wait_for("another leader", lambda: cluster.leader() is not hung)
        wait_for("a write", lambda: follower.try_put("k", "new"))
        read = pool.submit(hung.call, "/v3/kv/range", {"key": b64("k")})
        assert hung.ok("/v3/lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"
        assert own.result() is None
        assert read.result()[1]["kvs"][0]["value"] == b64("new")

    hung.stall_file.unlink()
    wait_for("a write through the old leader", lambda: hung.try_put("afterwards", "v"))
    cluster.check_equal()
    assert follower.get("k")["kvs"][0]["value"] == b64("new")


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_writes_through_every_member_pass_a_held_sync_and_survive_a_kill(cluster, role):
    leader, follower = start_three(cluster)
    hung = leader if role == "leader" else follower
    written = []

    def write_through_all():
        for node in [hung, *cluster.nodes]:
            written.append(f"k{len(written):05}")
            assert put(node, written[-1], "v") is None

    write_through_all()
    hung.stall_file.touch()
    for _ in range(10):
        write_through_all()
    wait_for("a fit leader", lambda: write_through_all() or cluster.leader() is not hung)
    for _ in range(10):
        write_through_all()
    assert hung.get(written[-1])["count"] == "1"
    assert hung.stall_file.read_text()  # a sync has begun, and cannot end

    cluster.kill_all()
    hung.stall_file.unlink()
    for node in cluster.nodes:
        node.start(wait=False)
    for node in cluster.nodes:
        assert [kv["key"] for kv in node.await_ready().everything()["kvs"]] == [b64(key) for key in written]
    cluster.check_equal()


def test_large_ranges_pass_calls_that_wait_for_a_hung_db(cluster):
    node = cluster.add_node("m1").allow_stalls()
    node.env["ENGRAM_STALL_PATH"] = "/snap/db"
    cluster.start_new()
    node.stall_file.touch()
    for first in range(0, 2000, 125):
        node.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{i}")}} for i in range(first, first + 125)]})
    wait_for("the commit to stall", node.stall_file.read_text)
    with contextlib.ExitStack() as stack:
        waiting = []
        for call in ("snapshot", "hash", "defragment", "snapshot"):
            waiting.append(stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.client_port, timeout=60))))
            waiting[-1].request("POST", f"/v3/maintenance/{call}", "{}")
        for _ in range(3):
            assert len(node.ok("/v3/kv/range", {"key": b64("k"), "range_end": b64("l")})["kvs"]) == 2000
        node.stall_file.unlink()
        assert [connection.getresponse().status for connection in waiting] == [200] * 4


@pytest.mark.slow
def test_a_watch_that_requires_a_leader_leaves_a_follower_whose_wal_hangs(cluster):
    leader, hung = start_three(cluster)
    requires_leader = {"Grpc-Metadata-hasleader": "true"}
    with Stream(hung, "/v3/watch", {"create_request": {"key": b64("k")}}, requires_leader, half_close=True) as watch:
        assert watch.next()["result"]["created"]
        hung.stall_file.touch()
        leader.put("k", "v")
        assert watch.next()["result"]["events"]
        assert watch.next()["error"]["message"] == "etcdserver: no leader"

    hung.stall_file.unlink()
    wait_for("calls to be taken again", lambda: hung.http("POST", "/v3/kv/range", '{"key": "aw=="}', requires_leader)[0] == 200)


@pytest.mark.slow
def test_watches_that_require_a_leader_outlive_a_stall_of_all_disks(cluster, cleanup):
    leader, _ = start_three(cluster)
    request = {"create_request": {"key": b64("k")}}
    watches = [cleanup.enter_context(Stream(node, "/v3/watch", request, {"Grpc-Metadata-hasleader": "true"}, half_close=True)) for node in cluster.nodes]
    assert all(watch.next()["result"]["created"] for watch in watches)
    for node in cluster.nodes:
        node.stall_file.touch()
    assert put(leader, "stalls", "v").startswith(TIMED_OUT)
    time.sleep(7)  # the stall lasts 14 s
    for node in cluster.nodes:
        node.stall_file.unlink()
    wait_for("a write", lambda: leader.try_put("k", "v"))
    assert all(watch.next()["result"]["events"] for watch in watches)


@pytest.mark.slow
def test_a_lone_member_ends_its_calls_while_its_db_hangs(cluster):
    node = cluster.add_node("m1").allow_stalls()
    node.env["ENGRAM_STALL_PATH"] = "/snap/db"
    cluster.start_new()
    node.stall_file.touch()
    errors = (put(node, f"k{i}", "v" * (1 << 20)) for i in range(100))
    assert next(filter(None, errors)) == TIMED_OUT
    wait_for("the readiness check to fail", lambda: http_get(node.client_port, "/readyz")[0] == 503)

    node.stall_file.unlink()
    wait_for("a write", lambda: node.try_put("afterwards", "v"))


@pytest.mark.slow
def test_a_physical_compaction_outlasts_the_request_timeout_behind_a_slow_wal(cluster):
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name, args=["--compaction-batch-limit=10", "--compaction-sleep-interval=500ms"]).allow_stalls().env["ENGRAM_STALL_MS"] = "80"
    leader = cluster.start_new().leader()
    for _ in range(200):
        leader.put("k", "v")
    slow = cluster.followers()[0]
    slow.stall_file.touch()
    revisions = [slow.put("x", "y")["header"]["revision"] for _ in range(3)]
    slow.ok("/v3/kv/compaction", {"revision": revisions[-1], "physical": True})
    assert slow.says("finished scheduled compaction")


@pytest.mark.slow
def test_writes_go_on_while_every_sync_takes_three_seconds(cluster):
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name).allow_stalls().env["ENGRAM_STALL_MS"] = "3000"
    old = cluster.start_new().leader()
    for node in cluster.nodes:
        node.stall_file.touch()

    def write_through(node):
        for i in range(4):
            wait_for("a write", lambda i=i: node.try_put(f"{node.name}/{i}", "v"))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(write_through, cluster.nodes))
        old.kill()
        list(pool.map(write_through, cluster.running()))


@pytest.mark.slow
def test_a_leader_whose_db_hangs_hands_over(cluster):
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name).allow_stalls().env["ENGRAM_STALL_PATH"] = "/snap/db"
    hung, follower = cluster.start_new().leader(), cluster.followers()[0]
    hung.stall_file.touch()
    for i in range(140):
        wait_for("a write", lambda i=i: follower.try_put(f"k{i}", "v" * (1 << 20)))
    wait_for("another leader", lambda: cluster.leader() is not hung)
    assert hung.says("another member is fitter to lead")

    hung.stall_file.unlink()
    wait_for("a write through the old leader", lambda: hung.try_put("afterwards", "v"))
