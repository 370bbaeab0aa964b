"""An acknowledged lease operation holds across changes of the leader, and no lease ends through the cluster's fault."""
import contextlib
import json
import socket
import time

import pytest
from engram_testing import ENGRAM, b64, wait_for
from harness.programs import server_program
from raw_grpc import field, successes


def renew(node, lease):
    """The TTL, or None after an error."""
    with contextlib.suppress(OSError):
        reply = json.loads(node.http("POST", "/v3/lease/keepalive", json.dumps({"ID": lease}))[2].splitlines()[0])
        if "result" in reply:
            return int(reply["result"].get("TTL", 0))
    return None


def lead(cluster, node):
    target = {"targetID": node.status()["header"]["member_id"]}
    wait_for(f"{node.name} to lead", lambda: cluster.leader() is node or cluster.leader().call("/v3/maintenance/transfer-leadership", target) is None)


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_lease_lives_as_promised_by_a_leader_whose_peer_port_refuses(kind, new_cluster):
    ttl = 4
    cluster = new_cluster(proxied=True).start_new(3, programs=[server_program(kind), ENGRAM, ENGRAM])
    old, other, _ = cluster.nodes
    lead(cluster, old)
    old.ok("/v3/lease/grant", {"ID": 7, "TTL": ttl})
    old.put("lock", "mine", lease=7)
    assert "kvs" in other.get("lock")  # so it has applied the put, and a serializable read that misses the key means the end of the lease
    promised = time.monotonic() + ttl
    assert renew(old, 7) == ttl

    cluster.isolate(old)
    for node in cluster.nodes[1:]:  # they suspect it only once its own connections have ended too
        node.proxy.close()
        node.proxy.open()
    old.proxy.close()
    ended = None
    with socket.create_connection(("127.0.0.1", old.client_port), timeout=0.2) as client:
        while ended is None:
            sent, reply = time.monotonic(), b""
            with contextlib.suppress(OSError):
                client.sendall(b'POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nContent-Length: 8\r\n\r\n{"ID":7}')
                while not reply.endswith(b"0\r\n\r\n") and (data := client.recv(4096)):
                    reply += data
            if b'"TTL":"4"' in reply:
                promised = sent + ttl
            if "kvs" not in other.get("lock", serializable=True):
                ended = time.monotonic()
            assert sent < promised + 60, "the lease does not end"
            time.sleep(0.05)
    assert ended >= promised


def test_a_lease_that_was_revoked_through_a_follower_is_not_renewed(cluster):
    cluster.start_new(3)
    leader, follower = cluster.leader(), cluster.followers()[0]
    for lease in range(1, 201):
        leader.ok("/v3/lease/grant", {"ID": lease, "TTL": 60})
        follower.ok("/v3/lease/revoke", {"ID": lease})
        assert renew(leader, lease) == 0


def test_a_renewal_that_is_sent_while_the_member_stands_still_counts(member):
    member.ok("/v3/lease/grant", {"ID": 7, "TTL": 3})
    with socket.create_connection(("127.0.0.1", member.client_port), timeout=60) as client:
        member.pause()
        client.sendall(b'POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 8\r\n\r\n{"ID":7}')
        time.sleep(3.5)
        member.resume()
        assert b'"TTL":"3"' in client.makefile("rb").read()


def test_a_lease_does_not_run_out_during_the_defragmentation_at_start(cluster):
    ttl = 3
    node = cluster.add_node("m1").allow_stalls()
    node.env["ENGRAM_STALL_PATH"] = "/db.tmp"
    cluster.start_new()
    for _ in range(8):
        revision = node.put("large", "v" * 1_000_000)["header"]["revision"]
    node.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    granted = time.monotonic()
    node.ok("/v3/lease/grant", {"ID": 7, "TTL": ttl})
    node.stop()
    in_time = time.monotonic() < granted + ttl

    node.args.append("--bootstrap-defrag-threshold-megabytes=1")
    node.stall_file.touch()
    node.start(wait=False)
    wait_for("the defragmentation to stall", node.stall_file.read_text)
    time.sleep(ttl + 2.5)
    released = time.monotonic()
    node.stall_file.unlink()
    assert renew(node.await_ready(), 7) == ttl or not in_time or time.monotonic() > released + ttl
    wait_for("the lease to end", lambda: "leases" not in node.ok("/v3/lease/leases"))


@pytest.mark.slow
def test_a_lease_does_not_run_out_while_the_check_at_start_waits_for_a_silent_host(cluster):
    *survivors, silent = cluster.start_new(3, args=["--feature-gates=InitialCorruptCheck=true"]).nodes
    silent.ok("/v3/lease/grant", {"ID": 7, "TTL": 4})
    silent.pause()
    for node in survivors:
        node.kill()
    for node in survivors:
        node.start(wait=False)
    assert renew(survivors[0].await_ready(), 7) == 4


@pytest.mark.slow
def test_a_follower_lists_more_than_16_mib_of_a_leases_keys(cluster):
    follower, = cluster.start_new(2).followers()
    wait_for("the lease", lambda: follower.call("/v3/lease/grant", {"ID": 7, "TTL": 6000})[0] in (200, 400))
    keys = {b64(f"{i:02}" + "k" * (1 << 20)) for i in range(17)}
    for key in keys:
        wait_for("a write", lambda key=key: cluster.try_call(follower, "/v3/kv/put", {"key": key, "lease": 7}))

    listed = wait_for("the keys", lambda: cluster.try_call(cluster.followers()[0], "/v3/lease/timetolive", {"ID": 7, "keys": True}))
    assert not keys.symmetric_difference(listed["keys"])


def test_leases_that_end_together_all_go_while_writes_pass(member):
    for _ in range(12):
        assert successes(member, "Lease/LeaseGrant", field(1, 2), 1000) == 1000

    def none_left():
        member.put("other", "write")
        return "leases" not in member.ok("/v3/lease/leases")
    wait_for("all leases to end", none_left)
