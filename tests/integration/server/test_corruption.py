"""Hash checks between members: at the start, periodically and after compactions, among Engram and etcd members."""
import random
import re
import shutil
import struct
import subprocess
import time
from pathlib import Path

import pytest
from engram_testing import BIN, b64, wait_for
from harness.db_file import without_checksums
from server_testing import server_program

pytestmark = pytest.mark.usefixtures("without_autopilot")
AT_START = ["--feature-gates=InitialCorruptCheck=true"]
PERIODIC = ["--corrupt-check-time=200ms"]
AT_COMPACTION = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=200ms"]
ENGRAM_ONLY = ("engram", "engram", "engram")
slow = pytest.mark.slow


def start(c, kinds, args):
    c.start_new(3, programs=[server_program(kind) for kind in kinds], args=args)
    for i in range(10):
        c.nodes[0].put(f"k{i}", f"precious-{i}")
    c.check_equal()
    return c.nodes


def member_id(node):
    return node.status()["header"]["member_id"]


def db_of(node):
    return Path(node.data_dir, "member/snap/db")


def change_a_value(node):
    node.stop()
    data = db_of(node).read_bytes()
    assert b"precious-3" in data
    db_of(node).write_bytes(without_checksums(data.replace(b"precious-3", b"precious-X")))


def assert_does_not_serve(node, reason):
    wait_for(f"{node.name} to end", lambda: node.died() or node.says("ready to serve client requests"), 120)
    assert not node.says("serving client traffic")
    assert node.process.returncode == 1
    assert node.says(reason)


def wait_as_leader(c, node, what, condition=lambda: True):
    """Waits for `condition`, and keeps `node` the leader meanwhile: only the leader checks."""
    def poll():
        leader = c.leader()
        if leader is node:
            return condition()
        leader.call("/v3/maintenance/transfer-leadership", {"targetID": member_id(node)})
        return None

    return wait_for(what, poll)


def alarms(node):
    status, body = node.call("/v3/maintenance/alarm", {"action": "GET"})
    return body.get("alarms", []) if status == 200 else None


@pytest.mark.parametrize("kinds", [ENGRAM_ONLY, ("engram", "etcd", "etcd"), pytest.param(("etcd", "engram", "engram"), marks=slow)])
def test_a_member_with_a_changed_value_does_not_start(kinds, cluster):
    victim, *others = start(cluster, kinds, AT_START)
    # Compacted at the current revision, peers also hold a hash from before the compaction.
    revision = victim.put("k0", "again")["header"]["revision"]
    if kinds[0] == "engram":
        victim.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    victim.restart()
    assert victim.says("initial corruption checking passed")

    change_a_value(victim)
    assert_does_not_serve(victim.start(wait=False), "found data inconsistency with peers")
    wait_for("a write", lambda: others[0].try_put("after", "v"))
    cluster.check_equal(others)


def test_a_start_does_not_wait_for_a_silent_peer_once_a_majority_agrees(cluster):
    start(cluster, ENGRAM_ONLY, AT_START)
    restarted, silent = cluster.followers()
    silent.pause()
    assert restarted.restart().says("checking passed") and restarted.says("it is not connected")


def hide_hashes(nodes, hidden):
    for node in nodes:
        node.proxy.change = (lambda data: data.replace(b"/members/hashkv", b"/members/hidden")) if hidden else bytes


def test_a_member_that_could_not_be_compared_at_its_start_exits_once_it_is_outvoted(new_cluster):
    cluster = new_cluster(proxied=True)
    victim, *others = start(cluster, ENGRAM_ONLY, AT_START)
    newest = int(victim.status()["header"]["revision"])
    victim.stop()
    # Another revision of the newest record, which its WAL cannot contradict.
    old, new = (struct.pack(">QcQ", newest, b"_", sub) for sub in (0, 1))
    data = db_of(victim).read_bytes()
    assert old in data
    db_of(victim).write_bytes(without_checksums(data.replace(old, new)))
    hide_hashes(others, True)
    assert victim.start().says("serving anyway")
    hide_hashes(others, False)
    assert victim.process.wait(120) == 1 and victim.says("a majority has other data")


def test_a_member_that_could_not_be_compared_at_its_start_needs_only_one_peer_for_it(new_cluster):
    cluster = new_cluster(proxied=True)
    restarted, other, absent = start(cluster, ENGRAM_ONLY, AT_START)
    absent.stop()
    hide_hashes([other], True)
    assert restarted.restart().says("serving anyway")
    hide_hashes([other], False)
    wait_for("its confirmation", lambda: restarted.says("a majority has confirmed this member's data"))


def test_healthy_members_start_beside_a_corrupt_one(cluster):
    corrupt, healthy, _ = start(cluster, ENGRAM_ONLY, [])
    change_a_value(corrupt)
    corrupt.start()
    healthy.args += AT_START
    healthy.restart()
    assert healthy.says("found different hash values from remote peer")


@slow
def test_only_the_corrupt_member_stays_down_when_all_start_together(cluster):
    corrupt, *healthy = start(cluster, ENGRAM_ONLY, AT_START)
    change_a_value(corrupt)
    cluster.kill_all()
    for node in cluster.nodes:
        node.start(wait=False)
    assert_does_not_serve(corrupt, "found data inconsistency with peers")
    for node in healthy:
        assert node.await_ready().get("k3")["kvs"][0]["value"] == b64("precious-3")


@slow
def test_a_member_with_the_db_of_a_restored_snapshot_does_not_start(cluster):
    victim, other, _ = start(cluster, ENGRAM_ONLY, AT_START)
    snapshot, restored = cluster.folder / "s.db", cluster.folder / "restored"
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={other.endpoint}", "--dial-timeout=60s", "snapshot", "save", snapshot], check=True)
    other.put("later", "v")
    cluster.check_equal()
    subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", snapshot, f"--data-dir={restored}", f"--name={victim.name}",
                    f"--initial-cluster={cluster.names()}", "--initial-cluster-token=test", f"--initial-advertise-peer-urls={victim.peer_url}"], check=True)
    victim.stop()
    shutil.copy(restored / "member/snap/db", db_of(victim))
    # Either the check of the db against the WAL or that of the hashes may come first.
    assert_does_not_serve(victim.start(wait=False), '"level":"fatal"')


@slow
def test_a_member_with_revisions_that_its_peers_never_reach_does_not_start(cluster):
    victim, *_ = start(cluster, ENGRAM_ONLY, AT_START)
    newest = int(victim.status()["header"]["revision"])
    victim.stop()
    # Only the key of the newest record changes, so the db still matches the WAL.
    old, new = (struct.pack(">QcQ", revision, b"_", 0) for revision in (newest, newest + 1000))
    data = db_of(victim).read_bytes()
    assert old in data
    db_of(victim).write_bytes(without_checksums(data.replace(old, new)))
    # The peers are compared at their own revision, where this db lacks that record.
    assert_does_not_serve(victim.start(wait=False), "of 2 peers, 2 differ")


@pytest.mark.parametrize(("args", "kinds", "leader"), [
    (PERIODIC, ENGRAM_ONLY, 0),
    (AT_COMPACTION, ("etcd", "engram", "etcd"), 1),
    pytest.param(PERIODIC, ("etcd", "engram", "engram"), 1, marks=slow),
    pytest.param(PERIODIC, ("engram", "etcd", "etcd"), 1, marks=slow),
    pytest.param(AT_COMPACTION, ENGRAM_ONLY, 0, marks=slow),
    pytest.param(AT_COMPACTION, ("engram", "etcd", "etcd"), 1, marks=slow),
])
def test_the_leader_raises_corrupt_for_the_member_that_differs(args, kinds, leader, cluster):
    victim, *others = start(cluster, kinds, [])
    victim_id = member_id(victim)
    change_a_value(victim)
    victim.start()
    checker = cluster.nodes[leader]
    checker.args += args
    checker.restart()
    if args is AT_COMPACTION:
        wait_for("a compaction", lambda: checker.call("/v3/kv/compaction", {"revision": 8, "physical": True})[0] in (200, 400))

    assert wait_as_leader(cluster, checker, "an alarm", lambda: alarms(others[0])) == [{"memberID": victim_id, "alarm": "CORRUPT"}]
    assert others[0].call("/v3/kv/put", {"key": b64("k")})[1]["message"] == "etcdserver: corrupt cluster"


def test_an_emptied_store_raises_no_alarm_while_a_peer_still_compacts(cluster):
    checker, lagging, _ = start(cluster, ENGRAM_ONLY, PERIODIC)
    usual_args = lagging.args
    lagging.args = [*usual_args, "--compaction-batch-limit=1", "--compaction-sleep-interval=1h"]
    lagging.restart()
    wait_as_leader(cluster, checker, "a leader")
    revision = checker.ok("/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")})["header"]["revision"]
    checker.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    wait_as_leader(cluster, checker, "differing hashes", lambda: checker.says(f'"remote-peer-compact-revision":{revision},'))
    rounds = checker.output().count("finished peer corruption check")
    wait_as_leader(cluster, checker, "another check", lambda: checker.output().count("finished peer corruption check") > rounds)
    assert not any(node.says("CORRUPT") for node in cluster.nodes)

    lagging.args = usual_args
    lagging.restart()
    wait_for("the compaction to be resumed", lambda: lagging.says("finished scheduled compaction"))


@pytest.mark.parametrize("steps", [150, pytest.param(2000, marks=slow)])
def test_a_healthy_mixed_cluster_raises_no_alarm(steps, seed, cluster):
    draw = random.Random(seed)
    args = ["--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true", "--compact-hash-check-time=20ms", "--corrupt-check-time=20ms"]
    cluster.start_new(3, programs=[server_program(kind) for kind in ("engram", "etcd", "engram")])
    checker = cluster.nodes[0]
    checker.args += args
    checker.restart()
    wait_as_leader(cluster, checker, "a leader")
    for _ in range(steps):
        key = b64(f"k{draw.randrange(3)}")
        status, body = checker.call(*draw.choice([("/v3/kv/put", {"key": key}), ("/v3/kv/deleterange", {"key": key})]))
        if status == 200 and draw.random() < 0.2:
            checker.call("/v3/kv/compaction", {"revision": int(body["header"]["revision"]) - draw.randrange(2)})
    assert [line for line in checker.output().splitlines() if "found different" in line] == []

    wait_as_leader(cluster, checker, "a leader")
    time.sleep(1)  # members log a message at most 100 times a second, and the next compaction's line is needed
    checker.put("last", "1")
    # A compaction leaves a hash only on members that had finished the one before.
    revision = checker.put("last", "2")["header"]["revision"]
    checker.ok("/v3/kv/compaction", {"revision": revision})
    finished = f'"finished scheduled compaction","compact-revision":{revision},'
    wait_for("all members to compact", lambda: all(node.says(finished) for node in cluster.nodes))
    revision = checker.put("last", "3")["header"]["revision"]
    checker.ok("/v3/kv/compaction", {"revision": revision})
    wait_as_leader(cluster, checker, "the last compaction to be compared",
                   lambda: re.search(rf'hash on whole cluster.*"revision":{revision}\b', checker.output()))
    wait_as_leader(cluster, checker, "a periodic check", lambda: re.search(r'finished peer corruption check.*"number-of-peers-checked":2', checker.output()))
    assert not checker.says("CORRUPT")
