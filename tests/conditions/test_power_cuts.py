"""Real power cuts of the shipped programs, just before a sync that is drawn at random. ENGRAM_POWER_CUTS is the number of cuts in each test."""
import contextlib
import os
import re
import shutil
import threading

import pytest
import rig
from engram_testing import wait_for
from harness.db_file import PAGE, flip, pages_in_use
from harness.disks import Disk, Syncs, cut_power
from harness.traffic import CALL_FAILURES, Traffic, read_keys
from test_backup_loss import KEEP_ONE

CUTS = range(int(os.environ.get("ENGRAM_POWER_CUTS", 2)))
FLAGS = ["--engram-autopilot", "--snapshot-count=20", "--snapshot-catchup-entries=5"]


class Host:
    def __init__(self, disk, syncs, draw):
        self.disk, self.syncs, self.draw = disk, syncs, draw

    def take(self, node):
        node.data_dir, node.env = str(self.disk.path / node.name), self.syncs.env
        return node

    def arm(self, syncs_max):
        self.syncs.stop_before(self.draw.randint(1, syncs_max))

    def cut(self, process, done=lambda: False):
        """At the chosen sync, or else right after the work."""
        wait_for("the chosen sync", lambda: self.syncs.stopped() or done() or process.poll() is not None, seconds=180)
        assert process.poll() in (None, 0), "it failed before the cut"
        cut_power([self.disk], [process])
        self.syncs.stop_before(0)


@pytest.fixture(params=["ext4", pytest.param("xfs", marks=pytest.mark.slow)])
def host(request, tmp_path, cleanup, seed):
    return Host(cleanup.enter_context(Disk(tmp_path / "disk", request.param)), Syncs(tmp_path / "syncs"), rig.rng(request.node.name))


@pytest.fixture
def traffic_to(cleanup):
    def make(node):
        made = Traffic(lambda: rig.Client(node.endpoint), rate=60, clients=3, value_bytes=3000)
        cleanup.callback(made.stop)
        return made
    return make


def assert_whole(node, traffic, was_damaged=False):
    lost = traffic.check(*read_keys(rig.Client(node.endpoint)))
    assert not lost, f"{len(lost)} writes are lost that were acknowledged"
    assert not node.ok("/v3/maintenance/alarm").get("alarms")
    assert was_damaged or not re.search(r'"level":"(error|fatal)"|does not match its checksum', node.output())


def writes(client):
    threading.Event().wait(0.1)
    client.revision()


def compacts(client):
    client.compact(client.put("/other", "1"))


def defragments(client):
    client.call("/v3/maintenance/defragment")


def cut_lone_member(host, cluster, traffic_to, work):
    node = host.take(cluster.add_node("m1", args=FLAGS))
    cluster.start_new()
    traffic = traffic_to(node)

    def keep_working():
        with contextlib.suppress(*CALL_FAILURES):
            while True:
                work(rig.Client(node.endpoint))
    for _ in CUTS:
        traffic.start().await_writes(20)
        worker = threading.Thread(target=keep_working, daemon=True)
        worker.start()
        host.arm(60)
        host.cut(node.process)
        traffic.stop()
        worker.join()
        assert_whole(node.start(), traffic)


@pytest.mark.parametrize("work", [writes, compacts, defragments])
def test_a_lone_member(host, cluster, traffic_to, work):
    cut_lone_member(host, cluster, traffic_to, work)


def test_without_syncs_a_cut_loses_writes(host, cluster, traffic_to):
    host.syncs = Syncs(host.syncs.path, skip=True)
    with pytest.raises(AssertionError, match="acknowledged|the server ended"):
        cut_lone_member(host, cluster, traffic_to, writes)


def receives_a_snapshot(node):
    """It has only fallen behind."""


def repairs_itself(node):
    flip(node.db, pages_in_use(node.db.read_bytes())[-1] * PAGE + 24)


def replaces_itself(node):
    node.wipe()


@pytest.mark.parametrize("trouble", [receives_a_snapshot, *(pytest.param(one, marks=pytest.mark.slow) for one in (repairs_itself, replaces_itself))])
def test_a_member_with_peers(host, new_cluster, traffic_to, trouble):
    for _ in CUTS:  # a new cluster each time, because repairs and replacements are rate-limited
        with new_cluster() as cluster:
            victim = host.take(cluster.add_node("victim", args=FLAGS))
            cluster.start_new(2, args=FLAGS)
            traffic = traffic_to(cluster.nodes[1]).start()
            traffic.await_writes(30)
            victim.stop()
            traffic.await_writes(60 if trouble is receives_a_snapshot else 3)
            trouble(victim)
            host.disk.flush()
            host.arm(20 if trouble is receives_a_snapshot else 40)
            host.cut(victim.start(wait=False).process)
            victim.start()
            wait_for("three voters", lambda c=cluster: [m.get("isLearner") for m in c.nodes[1].ok("/v3/cluster/member/list")["members"]] == [None] * 3)
            traffic.stop()
            cluster.check_equal()
            assert_whole(victim, traffic, was_damaged=trouble is not receives_a_snapshot)
        for node in cluster.nodes:
            node.wipe()


def keys_in(data_dir):
    member = rig.Member("engram", data_dir)
    member.name = "default"
    try:
        return read_keys(member.start().client())
    finally:
        member.kill()
        shutil.rmtree(data_dir)


def restored(keeper):
    return keys_in(keeper.restore("latest", "restored", "--no-bump")[0])


def move_onto(host, keeper, store):
    (host.disk.path / "store").mkdir()
    host.disk.flush()
    keeper.configure(state_dir=host.disk.path / "state", env=host.syncs.env)
    if store:
        keeper.configure(stores=[{"name": "disk", "type": "file", "path": str(host.disk.path / "store")}])


@pytest.mark.parametrize("part", [pytest.param("spool", marks=pytest.mark.slow), "store"])
def test_the_daemon(host, member, new_keeper, traffic_to, part):
    keeper, traffic = new_keeper([member], policy_more=", roll_ups: [1s], parts_stay: 0s"), traffic_to(member)
    move_onto(host, keeper, store=part == "store")
    keeper.start()
    for _ in CUTS:
        stored = traffic.start().await_writes(20)
        keeper.archived(stored)
        spooled = int(keeper.metric("archived_revision"))
        host.arm(100)
        host.cut(keeper.daemon)
        traffic.stop()
        assert all(write.revision > stored for write in traffic.check(*restored(keeper)))

        # What the spool lost could not be archived again.
        rig.Client(member.endpoint).compact(max(1, spooled - 1))
        keeper.start().archived(rig.Client(member.endpoint).revision())
        assert not traffic.check(*restored(keeper)) and len(keeper.living()["windows"]) == 1
        keeper.ok("status", "--check")
    keeper.stop()
    keeper.ok("verify", "--all", "--deep")


def test_pruning(host, member, new_keeper, traffic_to):
    keeper, traffic = new_keeper([member], segment=0, cluster_more=KEEP_ONE), traffic_to(member)
    move_onto(host, keeper, store=True)
    for _ in CUTS:
        for _ in range(3):
            traffic.start().await_writes(3)
            traffic.stop()
            keeper.ok("backup")
        host.arm(20)
        host.cut(keeper.begin("prune", "--yes"))
        assert not traffic.check(*restored(keeper))
        keeper.ok("status", "--check")
        keeper.ok("verify", "--all")


def test_a_restore(host, member, keeper, traffic_to):
    traffic = traffic_to(member).start()
    traffic.await_writes(50)
    traffic.stop()
    keeper.ok("backup")
    keeper.env, target = host.syncs.env, host.disk.path / "restored"
    words = ["restore", "--no-bump", f"--data-dir={target}"]
    for _ in CUTS:
        host.disk.flush()
        host.arm(25)
        restore = keeper.begin(*words)
        host.cut(restore)
        # A directory that a member would start on is whole.
        if restore.returncode != 0 and not (target / "member").exists():
            keeper.ok(*words)
        assert not traffic.check(*keys_in(target))
