"""Long requests and slow disks cost neither the leader its term nor a client its lease."""
import concurrent.futures
import os
import time

import pytest
from engram_testing import ROOT, b64, wait_for
from raw_grpc import field, stream_responses, successes

# Long enough that an overloaded machine causes no election of its own.
ELECTION_SECONDS = 3
STEADY = [f"--election-timeout={ELECTION_SECONDS * 1000}"]
SORTED_RANGE = {"request_range": {"key": b64("k"), "range_end": b64("l"), "sort_target": "VALUE", "sort_order": "DESCEND", "limit": 1}}


def fill(node, keys):
    for first in range(0, keys, 125):
        node.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{i:05}"), "value": b64(str(-i))}} for i in range(first, first + 125)]})


@pytest.mark.slow
def test_long_transactions_cause_no_election_timeout(cluster):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        leader = cluster.start_new(3, args=STEADY).leader()
        fill(leader, 20000)
        term = int(leader.status()["raftTerm"])
        ranges = [SORTED_RANGE] * 127
        end = time.monotonic() + 3 * ELECTION_SECONDS

        def repeat(ops):
            while time.monotonic() < end:
                status, body = leader.call("/v3/kv/txn", {"success": ops})
                assert status == 200 or body["message"] == "etcdserver: request timed out", body

        # With a put, the ranges go through the log.
        list(pool.map(repeat, [ranges, [*ranges, {"request_put": {"key": b64("written")}}]] * 2))
        # On a slow machine they are long enough for the hand-over of the next test.
        term += leader.says("a request takes long to apply")
        assert [int(node.status()["raftTerm"]) for node in cluster.nodes] == [term] * 3


@pytest.mark.slow
def test_a_leader_that_alone_is_busy_with_a_very_long_transaction_hands_over(cluster):
    leader = cluster.start_new(3, args=[*STEADY, "--max-txn-ops=100000"]).leader()
    fill(leader, 20000)
    ranges, seconds = 50, 0
    # The db is overdue after 5 s, and the hand-over comes half an election timeout later. Followers skip the ranges.
    while seconds < 5 + ELECTION_SECONDS:
        start = time.monotonic()
        leader.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64("written")}}, *[SORTED_RANGE] * ranges]})
        ranges, seconds = ranges * 3 // 2, time.monotonic() - start
    assert cluster.leader() is not leader
    assert leader.says("a request takes long to apply")


@pytest.mark.slow
@pytest.mark.parametrize("serializable", [0, 1])
def test_the_term_stays_while_requests_fill_every_event_loop(serializable, cluster):
    connections, calls = 8, 1500
    with concurrent.futures.ThreadPoolExecutor(connections) as pool:
        leader = cluster.start_new(3).leader()
        fill(leader, 100000)
        term = leader.status()["raftTerm"]
        count_old_keys = field(1, b"k") + field(2, b"l") + field(4, 400) + field(7, serializable) + field(9, 1)
        assert sum(pool.map(lambda _: successes(leader, "KV/Range", count_old_keys, calls), range(connections))) > 0
        assert [node.status()["raftTerm"] for node in cluster.nodes] == [term] * 3


def test_a_burst_of_renewals_through_a_follower_is_answered_in_order(cluster):
    leader, follower = cluster.start_new(3, args=STEADY).leader(), cluster.followers()[0]
    for lease in range(1, 8):
        leader.ok("/v3/lease/grant", {"ID": lease, "TTL": 600})
    leases = [1 + i % 7 for i in range(2000)]
    responses = stream_responses(follower, "Lease/LeaseKeepAlive", [field(1, lease) for lease in leases])
    assert [response[-5:] for response in responses] == [field(2, lease) + field(3, 600) for lease in leases]


def test_a_lease_survives_a_follower_that_is_busy_and_whose_disk_stands_still(tmp_path, cluster):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        for name in ("m1", "m2", "m3"):
            preload = {"LD_PRELOAD": str(ROOT / "build/release/bin/libengram_stalled_disk.so"), "ENGRAM_STALL_FILE": str(tmp_path / name)}
            cluster.add_node(name, args=STEADY, env={**os.environ, **preload})
        leader, follower = cluster.start_new(0).leader(), cluster.followers()[0]
        lease = follower.ok("/v3/lease/grant", {"TTL": 5})["ID"]

        stall = tmp_path / follower.name
        stall.touch()
        leader.put("leased", "v", lease=lease)
        wait_for("the follower's sync to stall", stall.read_text)
        end = time.monotonic() + 7

        def repeat(path):
            while time.monotonic() < end:
                follower.http("POST", path, "{}")
                time.sleep(0.1)

        busy = [pool.submit(repeat, f"/v3/maintenance/{call}") for call in ("defragment", "snapshot", "hashkv")]
        while time.monotonic() < end:
            assert follower.ok("/v3/lease/keepalive", {"ID": lease})["result"]["TTL"] == "5"
            time.sleep(0.25)
        assert follower.ok("/v3/lease/timetolive", {"ID": lease, "keys": True})["keys"] == [b64("leased")]
        stall.unlink()
        for work in busy:
            work.result()
