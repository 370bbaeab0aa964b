"""Starts on data directories that are damaged, lost, rolled back or left by another program."""
import contextlib
import hashlib
import http.client
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from engram_testing import ENGRAM, ROOT, wait_for
from harness.programs import debian_packages, server_program
from raw_grpc import varint
from test_data_directory import restore, save

pytestmark = pytest.mark.usefixtures("without_autopilot")
ENGRAMUTL = Path(ENGRAM).with_name("engramutl")


def digests(node):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in Path(node.data_dir).rglob("*") if path.is_file()}


def refusal(node):
    """The output of a start that must fail, and change no file."""
    before = digests(node)
    node.start(wait=False)
    wait_for("the refusal", lambda: node.died() or node.says("ready to serve client requests"))
    assert node.process.poll() == 1
    assert digests(node) == before
    return node.output()


def fill(node, count, value="v"):
    for i in range(count):
        node.put(f"k{i}", value)


def count_keys(node):
    return int(node.get("k", "l", count_only=True).get("count", 0))


def check(node):
    return subprocess.run([ENGRAMUTL, "check", node.data_dir], capture_output=True, text=True, check=False)


def record_offsets(log):
    offsets, at = [], 0
    while length := int.from_bytes(log[at:at + 7], "little"):
        offsets.append(at)
        at += 8 + (length + 7) // 8 * 8
    return offsets


@pytest.mark.parametrize("writer", ["engram", "etcd"])
def test_zeros_in_the_middle_of_the_last_segment_are_damage(cluster, writer):
    # The db holds none of the writes, so only the WAL itself can tell.
    node, = cluster.start_new(1, [server_program(writer)], args=["--backend-batch-interval=1h"]).nodes
    fill(node, 60, "v" * 200)
    node.kill()
    node.program = ENGRAM
    segment, = Path(node.data_dir, "member/wal").glob("*.wal")
    with segment.open("r+b") as file:
        offsets = record_offsets(file.read(1 << 20))
        at = offsets[len(offsets) // 2]
        file.seek(at)
        file.write(bytes(512))

    assert f"{segment}' at position: {at}" in refusal(node)
    assert "a synced record is unreadable" in check(node).stdout


def test_an_older_db_is_completed_from_the_wal(cluster):
    node, = cluster.start_new(1, args=["--snapshot-count=10"]).nodes
    node.put("first", "v")
    node.stop()
    older = node.db.read_bytes()
    fill(node.start(), 50)
    wait_for("a raft snapshot", lambda: node.says("saved snapshot to disk"))
    everything = node.everything()["kvs"]
    node.stop()
    node.db.write_bytes(older)

    assert node.start().everything()["kvs"] == everything
    assert node.says("completing it from the WAL")
    node.stop()
    node.program = server_program("etcd")
    assert node.start().everything()["kvs"] == everything


def test_a_wiped_founder_does_not_come_back(cluster):
    founder, = cluster.start_new(1).nodes
    fill(founder, 5, "v" * 300_000)
    for name in ("m2", "m3"):
        cluster.join(name).await_ready()
    founder.wipe()
    wait_for("another leader", lambda: cluster.leader().try_put("after", "v"))

    first_flags = founder.cluster, founder.state
    for founder.state in ("existing", "new"):
        founder.cluster = cluster.names()
        assert "has already been bootstrapped" in refusal(founder)

    # These name no peer that it could ask.
    founder.cluster, founder.state = first_flags
    founder.start(wait=False)
    wait_for("the founder to end", founder.died)
    assert founder.says("replace the member")
    assert "has lost part of its log" in refusal(founder)
    assert count_keys(cluster.leader()) == 5


def test_a_wiped_founder_that_starts_first_elects_nobody_who_lacks_a_write(cluster):
    leader = cluster.start_new(3).leader()
    stale, wiped = cluster.followers()
    wait_for("all to be known", lambda: all("clientURLs" in member for member in stale.ok("/v3/cluster/member/list", {"linearizable": True})["members"]))
    stale.stop()
    fill(leader, 1)
    leader.kill()
    wiped.wipe()

    wiped.start(wait=False)
    wait_for("the start", lambda: wiped.says("starting local member"))
    stale.start(wait=False)
    wait_for("the wiped member to end", lambda: wiped.died() or stale.says("ready to serve client requests"))
    assert wiped.says("replace the member")
    leader.start()
    assert count_keys(stale.await_ready()) == 1


def test_a_follower_that_was_rolled_back_ends_and_stays_down(cluster, tmp_path):
    cluster.start_new(3, args=["--election-timeout=3000"])
    follower = cluster.followers()[0]
    follower.stop()
    subprocess.run(["cp", "-a", "--sparse=always", follower.data_dir, tmp_path / "copy"], check=True)
    follower.start()
    fill(cluster.leader(), 10)
    cluster.check_equal()
    follower.wipe()
    shutil.move(tmp_path / "copy", follower.data_dir)

    follower.start(wait=False)
    wait_for("the follower to end", follower.died)
    assert follower.says("replace the member")
    assert not follower.says("storage error")
    assert "Remove the member and add it again" in refusal(follower)
    assert "has lost part of its log" in check(follower).stdout


def test_a_restored_db_beside_the_old_log_is_a_finding(member, tmp_path):
    fill(member, 3)
    snapshot = save(member, tmp_path / "snapshot.db")
    member.stop()
    old = Path(member.data_dir).rename(tmp_path / "old")
    restore(member, snapshot)
    assert check(member).returncode == 0
    shutil.rmtree(Path(member.data_dir, "member/wal"))
    (old / "member/wal").rename(Path(member.data_dir, "member/wal"))

    assert "it is a restored snapshot" in refusal(member)
    assert "is a restored snapshot" in check(member).stdout


def test_the_members_that_a_restore_by_etcd_3_4_leaves_in_the_db_are_named(cluster, tmp_path):
    programs = debian_packages("etcd-server", "etcd-client") / "usr/bin"
    if "Version: 3.4." not in subprocess.check_output([programs / "etcd", "--version"], text=True):
        pytest.skip("this distribution's etcd is not 3.4")
    node = cluster.start_new(3, [programs / "etcd"] * 3).nodes[0]
    fill(node, 5)
    snapshot = tmp_path / "snapshot.db"
    subprocess.run([programs / "etcdctl", f"--endpoints={node.endpoint}", "snapshot", "save", snapshot], check=True)
    cluster.kill_all()
    node.wipe()
    node.program, node.cluster = ENGRAM, f"{node.name}={node.peer_url}"
    subprocess.run([programs / "etcdctl", "snapshot", "restore", snapshot, f"--name={node.name}", f"--data-dir={node.data_dir}",
                    f"--initial-cluster={node.cluster}", f"--initial-advertise-peer-urls={node.peer_url}",
                    "--initial-cluster-token=test"], check=True)

    assert "is not among the log's members" in check(node).stdout
    assert "--force-new-cluster" in refusal(node)
    node.args.append("--force-new-cluster")
    assert count_keys(node.start()) == 5
    node.args.pop()
    node.restart().put("k5", "v")


def test_a_cluster_that_is_forced_on_a_new_address_can_grow(cluster):
    old = cluster.start_new(2).nodes[0]
    fill(old, 5)
    cluster.kill_all()
    cluster.nodes.clear()
    survivor = cluster.add_node("moved", args=["--force-new-cluster"])
    shutil.move(old.data_dir, survivor.data_dir)
    survivor.cluster = cluster.names()

    members = survivor.start().ok("/v3/cluster/member/list")["members"]
    assert [member["peerURLs"] for member in members] == [[survivor.peer_url]]
    assert count_keys(cluster.join("second").await_ready()) == 5


def test_a_survivor_whose_log_ends_with_its_own_uncommitted_removal_can_be_forced(cluster):
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name, args=["--strict-reconfig-check=false", "--election-timeout=5000"]).allow_stalls()
    leader = cluster.start_new().leader()
    survivor, other = cluster.followers()
    fill(leader, 5)
    cluster.check_equal()
    own_id = survivor.status()["header"]["member_id"]

    # The leader sends the entry but cannot sync it, so only the survivor has it.
    other.kill()
    leader.stall_file.touch()
    segment, = Path(survivor.data_dir, "member/wal").glob("*.wal")
    removal = b"\x10\x01\x18" + varint(int(own_id))  # the type and the member of a ConfChange
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", leader.client_port)) as call, segment.open("rb") as log:
        call.request("POST", "/v3/cluster/member/remove", json.dumps({"ID": own_id}))
        wait_for("the removal to reach the survivor's WAL", lambda: removal in os.pread(log.fileno(), 1 << 20, 0))
        cluster.kill_all()

    survivor.args.append("--force-new-cluster")
    assert [member["ID"] for member in survivor.start().ok("/v3/cluster/member/list")["members"]] == [own_id]
    survivor.args.pop()
    assert count_keys(survivor.restart()) == 5


@pytest.mark.slow
def test_a_member_joins_peers_that_respond_late(new_cluster):
    cluster = new_cluster(proxied=True)
    first, = cluster.start_new(1).nodes
    fill(first, 5)
    first.proxy.delay = 1.2
    assert count_keys(cluster.join("m2").await_ready()) == 5


def test_a_second_member_becomes_a_voter_after_the_first_has_moved_to_etcd(cluster):
    first, = cluster.start_new(1).nodes
    second = cluster.add_node("m2")
    first.ok("/v3/cluster/member/add", {"peerURLs": [second.peer_url]})
    first.stop()
    first.program = server_program("etcd")
    first.start()

    second.cluster, second.state = cluster.names(), "existing"
    second.start().put("k", "v")
    assert not any(member.get("isLearner") for member in first.ok("/v3/cluster/member/list")["members"])


@pytest.mark.slow
def test_the_damage_sweep_at_many_offsets():
    program = ROOT / "build/release/bin/member_test"
    if not program.exists():
        pytest.skip("member_test is not built")
    sweep = subprocess.run([program, "--gtest_also_run_disabled_tests", "--gtest_filter=DamageSweepTest.DISABLED_*"],
                           capture_output=True, text=True, check=False)
    assert "[  PASSED  ] 1 test" in sweep.stdout, sweep.stdout[-5000:]


@pytest.mark.parametrize("odd_one", ["older", pytest.param("empty", marks=pytest.mark.slow)])
def test_a_member_that_was_not_restored_like_the_others_gets_an_alarm(odd_one, member, cluster, tmp_path):
    fill(member, 1)
    older = save(member, tmp_path / "older.db")
    fill(member, 2)
    newer = save(member, tmp_path / "newer.db")
    first, second, odd = (cluster.add_node(name) for name in ("m1", "m2", "m3"))
    for node in cluster.nodes:
        node.cluster = cluster.names()
    for node in (first, second):
        restore(node, newer)
    if odd_one == "older":
        restore(odd, older)

    def alarms():
        return first.call("/v3/maintenance/alarm", {"action": "GET"})[1].get("alarms")

    first.start(wait=False)
    second.start()
    assert count_keys(first.await_ready()) == 2 and not alarms()
    odd_id = odd.start().status()["header"]["member_id"]
    assert wait_for("the alarm", alarms) == [{"memberID": odd_id, "alarm": "CORRUPT"}]
    assert not odd.try_put("k", "v")
    assert any(node.says("restore each from the same snapshot") for node in (first, second))


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_a_member_that_joins_a_restored_cluster_slowly_raises_no_alarm(kind, member, new_cluster, tmp_path):
    fill(member, 2)
    saved, cluster = save(member, tmp_path / "saved.db"), new_cluster(proxied=True)
    first, second, late = cluster.add_node("m1"), cluster.add_node("m2"), cluster.add_node("m3", program=server_program(kind))
    for node in cluster.nodes:
        node.cluster = cluster.names()
    for node in (first, second):
        restore(node, saved)
        node.start(wait=False)
    first.await_ready()
    second.await_ready()
    checks = []

    def hold_the_snapshot(piece):
        if piece.startswith(b"GET /members"):
            checks.append(piece)
        if piece.startswith(b"POST /raft/snapshot"):
            wait_for("several checks of the member", lambda: len(checks) >= 6 or first.says("CORRUPT"))
        return piece

    late.state, late.proxy.change = "existing", hold_the_snapshot
    late.start()
    wait_for("the check of its data", lambda: any(b"hashkv" in check for check in checks))
    assert late.try_put("k", "v") and not first.ok("/v3/maintenance/alarm").get("alarms")
    cluster.check_equal()


def test_one_restored_member_does_not_return_to_its_running_cluster(cluster, tmp_path):
    victim, *others = cluster.start_new(3).nodes
    fill(victim, 3)
    snapshot = save(victim, tmp_path / "snapshot.db")
    cluster.check_equal()
    victim.wipe()
    restore(victim, snapshot)
    assert "was not restored with it" in refusal(victim)

    # It finds nobody at its start, and then a leader that does not know what it had acknowledged.
    for node in others:
        node.stop()
    victim.start(wait=False)
    wait_for("the start", lambda: victim.says("restarting local member"))
    for node in others:
        node.start(wait=False)
    wait_for("the restored member to end", lambda: victim.died() or victim.says("ready to serve client requests"))
    assert victim.says("replace the member")
    assert count_keys(others[0].await_ready()) == 3
