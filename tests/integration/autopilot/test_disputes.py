"""Autopilot's hash checks stop only a member that a majority contradicts, and raise no alarm."""
import contextlib
import http.client
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import BIN, b64, wait_for
from harness.cluster import Cluster, Node
from harness.db_file import replace_unnoticed
from harness.programs import server_program
from test_cluster_status import status
from test_corruption import alarms, change_a_value

CHECKS = ["--engram-autopilot", "--compact-hash-check-time=200ms"]


def fill(cluster: Cluster) -> list[Node]:
    for i in range(10):
        cluster.nodes[0].put(f"k{i}", f"precious-{i}")
    cluster.check_equal()
    # It is set only while all members run.
    wait_for("the storage version", lambda: all(node.status().get("storageVersion") for node in cluster.nodes))
    return list(cluster.nodes)


def change_while_it_runs(node: Node) -> None:
    node.ok("/v3/maintenance/hash")  # which commits the db
    replace_unnoticed(node.db, b"precious-3", b"precious-X")


def put_and_compact(node: Node, key: str) -> None:
    wait_for("a write", lambda: node.try_put(key, "v"))
    node.ok("/v3/kv/compaction", {"revision": node.get(key)["header"]["revision"], "physical": True})
    wait_for("a write", lambda: node.try_put("later", "v"))


def disputed(node: Node) -> set[str]:
    return {line.split(":")[0] for line in status(node).stdout.splitlines() if ": disputed:" in line}


def test_an_outvoted_follower_repairs_itself_without_an_alarm(cluster: Cluster) -> None:
    fill(cluster.start_new(3, args=CHECKS))
    leader, victim = cluster.leader(), cluster.followers()[0]
    change_while_it_runs(victim)
    put_and_compact(leader, "other")
    wait_for("the second start", lambda: victim.output().count("ready to serve client requests") == 2)
    assert victim.get("k3")["kvs"][0]["value"] == b64("precious-3")
    wait_for("a healthy cluster", lambda: status(leader).returncode == 0)
    assert not any(node.says("CORRUPT") for node in cluster.nodes)


def test_a_wrong_value_that_is_gone_has_no_effect(cluster: Cluster) -> None:
    victim, other, _ = fill(cluster.start_new(3, args=CHECKS))
    change_while_it_runs(victim)
    put_and_compact(other, "k3")
    for node in cluster.nodes:
        wait_for("its check", lambda node=node: 'hashes-checked":0' in node.output().partition('hashes-checked":1')[2])
    assert alarms(other) == [] and not disputed(other) and not victim.says("closing etcd server")


def test_an_etcd_member_that_differs_is_disputed_until_it_agrees(cluster: Cluster) -> None:
    cluster.add_node("engram", args=CHECKS)
    engram, wrong, _ = fill(cluster.start_new(2, [server_program("etcd")] * 2))
    change_a_value(wrong)
    wrong.start()
    put_and_compact(engram, "other")
    wait_for("the dispute", lambda: disputed(engram) == {wrong.name})
    assert status(engram).returncode == 1 and alarms(engram) == []
    put_and_compact(engram, "k3")
    wait_for("its end", lambda: status(engram).returncode == 0)


def test_without_a_majority_both_serve_until_the_third_decides(cluster: Cluster, new_keeper: Callable[..., Any]) -> None:
    fill(cluster.start_new(3, args=CHECKS))
    right, (wrong, absent) = cluster.leader(), cluster.followers()
    absent.stop()
    change_while_it_runs(wrong)
    put_and_compact(right, "other")
    for node in (right, wrong):
        wait_for("the dispute", lambda node=node: node.status().get("errors") == ["engram: disputed"])
        node.put("goes", "on")
    assert disputed(right) == {right.name, wrong.name}
    keeper = new_keeper([wrong])
    keeper.run("backup")
    assert "SUSPECT" in keeper.ok("list").out

    absent.start()
    wait_for("the repair", lambda: wrong.says("replaced the db") and status(right).returncode == 0)
    cluster.check_equal()


@pytest.mark.parametrize("gates", ["InitialCorruptCheck=true,CompactHashCheck=true",
                                   *(pytest.param(gates, marks=pytest.mark.slow) for gates in ("CompactHashCheck=true,InitialCorruptCheck=true", ""))])
def test_a_member_that_starts_in_a_dispute_votes_but_serves_no_clients(cluster: Cluster, gates: str) -> None:
    right, wrong, absent = fill(cluster.start_new(3, args=["--engram-autopilot=false"]))
    change_a_value(wrong)
    wrong.start()
    absent.stop()
    right.stop()
    right.args, right.env = CHECKS, {**os.environ, "ETCD_FEATURE_GATES": gates}
    right.start(wait=False)
    wait_for("its verdict", lambda: right.says("not serving clients: a peer has other data") or right.try_status() or right.died())
    assert not right.try_status()
    wait_for("a write, which needs its vote", lambda: wrong.try_put("goes", "on"))
    absent.start()
    assert right.await_ready().get("k3")["kvs"][0]["value"] == b64("precious-3")


def test_the_gate_raises_the_alarm_only_without_a_majority(cluster: Cluster) -> None:
    fill(cluster.start_new(3, args=[*CHECKS, "--feature-gates=CompactHashCheck=true"]))
    leader, (victim, absent) = cluster.leader(), cluster.followers()
    change_while_it_runs(victim)
    put_and_compact(leader, "other")
    wait_for("the repair", lambda: victim.output().count("ready to serve client requests") == 2)
    assert not any(node.says("CORRUPT") for node in cluster.nodes)

    absent.stop()
    change_while_it_runs(victim)
    leader.ok("/v3/kv/compaction", {"revision": leader.put("other", "v")["header"]["revision"]})
    wait_for("the alarm", lambda: alarms(leader))


def start_together(nodes: list[Node]) -> None:
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.await_ready()


def start_dispute(cluster: Cluster) -> tuple[Node, Node, Node]:
    fill(cluster.start_new(3, args=[*CHECKS, "--snapshot-count=20", "--snapshot-catchup-entries=5"]))
    return cause_dispute(cluster)


def cause_dispute(cluster: Cluster) -> tuple[Node, Node, Node]:
    """Returns the leader, which is wrong, the right member, and a stopped one that needs a raft snapshot."""
    wrong, (right, absent) = cluster.leader(), cluster.followers()
    absent.stop()
    change_while_it_runs(wrong)
    for _ in range(150):
        wrong.put("other", "v")
    put_and_compact(wrong, "other")
    for node in (right, wrong):
        wait_for("the dispute", lambda node=node: node.status().get("errors") == ["engram: disputed"])
    return wrong, right, absent


@pytest.mark.slow
def test_a_copy_of_a_disputed_db_gets_no_vote_by_a_restart(cluster: Cluster) -> None:
    _, right, third = start_dispute(cluster)
    for _ in ("gets the db", "starts on it"):
        third.start(wait=False)
        wait_for("its verdict", lambda: third.says("not serving clients: a peer has other data"))
        assert b"precious-X" in third.db.read_bytes() and not third.try_status()
        third.stop()
    assert right.get("k3")["kvs"][0]["value"] == b64("precious-3") and not right.says("closing etcd server")


@pytest.mark.parametrize("who", ["lagging", pytest.param("added", marks=pytest.mark.slow)])
def test_a_member_that_gets_a_disputed_db_serves_none_of_it(cluster: Cluster, who: str) -> None:
    args = [*CHECKS, "--snapshot-count=20", "--snapshot-catchup-entries=5", "--election-timeout=3000"]
    fill(cluster.start_new(3 if who == "lagging" else 2, args=args))
    wrong, (right, *others) = cluster.leader(), cluster.followers()
    for node in others:
        node.pause()
    change_while_it_runs(wrong)
    for _ in range(150):
        wrong.put("other", "v" * 100_000 if others else "v")  # more than its socket holds
    put_and_compact(wrong, "other")
    wait_for("the dispute", lambda: wrong.status().get("errors") == ["engram: disputed"])
    for node in others:
        node.resume()
    third = others[0] if others else cluster.join("m3", args=args)

    def has_withdrawn() -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            assert b64("precious-X") not in str(third.call("/v3/kv/range", {"key": b64("k3"), "serializable": True}))
        return third.says("not serving clients: a peer has other data")
    wait_for("its verdict", has_withdrawn)
    assert b"precious-X" in third.db.read_bytes() and not third.try_status()
    right.stop()
    wait_for("a write, which needs its vote", lambda: wrong.try_put("goes", "on"))


@pytest.mark.slow
def test_a_wiped_member_does_not_join_a_dispute(cluster: Cluster) -> None:
    _, _, third = start_dispute(cluster)
    third.wipe()
    third.start(wait=False)
    wait_for("its reason to wait", lambda: third.says("data is disputed"))
    assert not third.db.exists()


@pytest.mark.slow
def test_a_member_that_its_wal_proves_wrong_is_repaired_by_its_opponent(cluster: Cluster) -> None:
    wrong, right, third = start_dispute(cluster)
    assert wrong.restart().get("k3")["kvs"][0]["value"] == b64("precious-3")
    right.put("goes", "on")
    marker = Path(wrong.data_dir, "member/db-copy-of")
    assert marker.exists()
    third.start()
    wait_for("the confirmation", lambda: not marker.exists())


@pytest.mark.slow
def test_disputed_members_that_all_restart_serve_once_the_wrong_db_is_gone(cluster: Cluster, tmp_path: Path) -> None:
    nodes = fill(cluster.start_new(3, args=[*CHECKS, "--snapshot-count=20", "--snapshot-catchup-entries=5"]))
    # After a restore, no WAL tells which value is right.
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={nodes[0].url}", "snapshot", "save", tmp_path / "db"], check=True)
    for node in nodes:
        node.wipe()
        subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", tmp_path / "db", f"--data-dir={node.data_dir}", f"--name={node.name}",
                        f"--initial-cluster={node.cluster}", f"--initial-advertise-peer-urls={node.peer_url}"], check=True)
    start_together(nodes)
    wrong, right, third = cause_dispute(cluster)
    cluster.kill_all()
    for node in nodes:
        node.start(wait=False)
    for node in (right, wrong):
        wait_for("its verdict", lambda node=node: node.says("not serving clients: a peer has other data"))
    assert not any(node.try_status() for node in nodes)

    cluster.kill_all()
    for node in (wrong, third):
        node.db.unlink()
    start_together(nodes)
    assert {node.get("k3")["kvs"][0]["value"] for node in nodes} == {b64("precious-3")}


@pytest.mark.usefixtures("without_autopilot")
def test_members_that_joined_by_snapshot_get_their_votes_without_a_restart(cluster: Cluster) -> None:
    args = ["--feature-gates=InitialCorruptCheck=true", "--snapshot-count=20", "--snapshot-catchup-entries=5"]
    (first,) = cluster.start_new(1, args=args).nodes
    for _ in range(150):
        first.put("key", "v")
    for node in [cluster.join(name, args=args).await_ready() for name in ("m2", "m3")]:
        wait_for("its confirmation", lambda node=node: node.says("a majority has confirmed this member's data"))
