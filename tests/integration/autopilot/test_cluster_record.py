"""A cluster is founded once, and flags that contradict its membership are reported."""
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import wait_for
from harness.cluster import Cluster, Node
from harness.programs import debian_packages
from test_checksums import run
from test_cluster_status import status
from test_data_directory import restore, save
from test_self_replacement import AUTOPILOT, QUICK, await_line, await_replacement, members


def recorded(cluster: Cluster, name: str, *args: str) -> tuple[Node, Path]:
    path = cluster.folder / f"{name}.record"
    return cluster.add_node(name, args=[*QUICK, *args, f"--engram-cluster-record={path}"]), path


def test_a_wiped_founder_that_comes_up_first_waits_for_its_cluster(cluster: Cluster) -> None:
    founder, record = recorded(cluster, "m1", AUTOPILOT)
    cluster.start_new()
    others = [cluster.join(name, args=QUICK).await_ready() for name in ("m2", "m3")]
    founder.put("kept", "v")
    old_id = members(founder)[founder.peer_url]["ID"]
    wait_for("the record", lambda: others[-1].peer_url in record.read_text())
    cluster.kill_all()
    founder.wipe()
    await_line(founder.start(wait=False), f"delete {record}")
    assert not founder.try_status() and not Path(founder.data_dir).exists()
    for node in others:
        node.start(wait=False)
    await_replacement(cluster, founder, old_id)


@pytest.mark.parametrize("then", ["restore", "start afresh"])
@pytest.mark.usefixtures("without_autopilot")
def test_a_wiped_majority_founds_nothing(cluster: Cluster, tmp_path: Path, then: str) -> None:
    records = dict([recorded(cluster, "m1", AUTOPILOT), recorded(cluster, "m2")])
    cluster.add_node("m3", args=QUICK)
    cluster.start_new().leader().put("kept", "v")
    snapshot = save(cluster.leader(), tmp_path / "snapshot.db")
    cluster.kill_all()
    for node, record in records.items():
        node.wipe()
        await_line(node.start(wait=False), f"delete {record}")
    assert cluster.nodes[1].process.wait(60) == 1  # it has no autopilot
    cluster.kill_all()

    for node, record in records.items():
        assert not Path(node.data_dir).exists()
        if then == "restore":
            restore(node, snapshot)
        else:
            record.unlink()
        node.start(wait=False)
    assert all(("count" in node.await_ready().get("kept")) == (then == "restore") for node in records)


@pytest.mark.parametrize("autopilot", ["true", "false"])
def test_a_lone_member_that_lost_its_data_serves_no_empty_store(cluster: Cluster, tmp_path: Path, autopilot: str) -> None:
    node, record = recorded(cluster, "m1", f"--engram-autopilot={autopilot}")
    cluster.start_new().leader().put("kept", "v")
    snapshot = save(node, tmp_path / "snapshot.db")
    node.wipe()
    node.start(wait=False)
    wait_for("its end", lambda: node.died() or node.try_status())
    assert node.process.poll() == 1 and not Path(node.data_dir).exists()
    assert node.says("engramutl snapshot restore") and node.says(f"delete {record}")
    restore(node, snapshot)
    assert "count" in node.start().get("kept")

    node.wipe()
    record.unlink()
    assert "count" not in node.start().get("kept")


def test_a_deleted_record_is_written_again(cluster: Cluster) -> None:
    _, record = recorded(cluster, "m1")
    cluster.start_new()
    text = record.read_text()
    record.unlink()
    wait_for("the record", record.exists)
    assert record.read_text() == text


def test_a_record_that_cannot_be_written_is_only_an_alert(member: Node, tmp_path: Path) -> None:
    path = tmp_path / "ca.key"
    path.write_text("precious")
    member.args = [f"--engram-cluster-record={path}"]
    assert b"engram_cluster_record_failing 1" in member.restart().http("GET", "/metrics")[2]
    assert path.read_text() == "precious"
    path.unlink()
    wait_for("the record", lambda: b"engram_cluster_record_failing 0" in member.http("GET", "/metrics")[2])
    assert path.exists()

    member.stop()
    member.args = [f"--engram-cluster-record={member.data_dir}/record"]
    assert member.start(wait=False).process.wait(60) == 1 and member.says("outside the data directory")


def test_a_directory_is_reported_and_not_taken_for_a_record(cluster: Cluster) -> None:
    node, record = recorded(cluster, "m1")
    record.mkdir()
    cluster.start_new()
    assert b"engram_cluster_record_failing 1" in node.http("GET", "/metrics")[2] and node.says("it is a directory")


def test_an_empty_file_becomes_the_record_but_a_pipe_does_not(cluster: Cluster) -> None:
    node, record = recorded(cluster, "m1")
    record.touch()
    cluster.start_new()
    assert record.read_text().startswith("engram-cluster-record")
    node.stop()
    record.unlink()
    os.mkfifo(record)
    assert b"engram_cluster_record_failing 1" in node.start().http("GET", "/metrics")[2] and record.is_fifo()


@pytest.mark.parametrize("override", ["", "engram-autopilot: false"])
def test_the_variables_of_the_unit_apply_beside_a_configuration_file(member: Node, tmp_path: Path, override: str) -> None:
    member.stop()
    config, record = tmp_path / "config.yaml", tmp_path / "record"
    config.write_text("".join(flag[2:].replace("=", ": ", 1) + "\n" for flag in member.command()[1:]) + override)
    member.args = [f"--config-file={config}"]
    member.env = {**os.environ, "ETCD_ENGRAM_AUTOPILOT": "true", "ETCD_ENGRAM_CLUSTER_RECORD": str(record), "ETCD_NAME": "ignored"}
    assert (b"engram_autopilot" in member.start().http("GET", "/metrics")[2]) == (not override)
    assert record.exists()


def test_a_bundle_omits_the_record(new_member: Callable[..., Node], new_keeper: Callable[..., Any], tmp_path: Path) -> None:
    pki = tmp_path / "pki"
    pki.mkdir()
    (pki / "other").write_text("v")
    keeper = new_keeper([new_member(args=[f"--engram-cluster-record={pki}/record"])])
    keeper.configure(cluster_more=f"bundle: {{paths: [{pki}]}}")
    keeper.ok("bundle", "take")
    keeper.ok("bundle", "extract", "--into", str(tmp_path / "out"))
    assert (pki / "record").exists() and [path.name for path in (tmp_path / "out").rglob("pki/*")] == ["other"]


def test_a_restore_without_flags_is_reported(member: Node, tmp_path: Path) -> None:
    snapshot = save(member, tmp_path / "snapshot.db")
    assert "contradicts" not in status(member).stdout
    member.wipe()
    assert run("engramutl", "snapshot", "restore", snapshot, f"--data-dir={member.data_dir}").returncode == 0
    member.cluster += ",absent=http://127.0.0.1:1"
    await_line(member.start(), "engramctl member update")
    assert member.says("it is the only member") and status(member).stdout.count("contradicts") == 2

    command = member.output().split("run 'engramctl ")[1].split("'")[0].split()
    assert run("engramctl", f"--endpoints={member.endpoint}", *command).returncode == 0
    wait_for("one warning less", lambda: status(member).stdout.count("contradicts") == 1)


@pytest.mark.parametrize("then", ["join", "keep its data"])
@pytest.mark.usefixtures("without_autopilot")
def test_a_member_that_was_not_restored_with_the_others_does_not_undo_that(cluster: Cluster, tmp_path: Path, then: str) -> None:
    old, *restored = cluster.start_new(3, args=[*QUICK, AUTOPILOT]).nodes
    old.put("kept", "v")
    snapshot = save(old, tmp_path / "snapshot.db")
    old.put("undone", "v")
    old.stop()
    cluster.kill_all()
    for node in restored:
        node.wipe()
        restore(node, snapshot)
        node.start(wait=False)
    for node in restored:
        node.await_ready()
    db = old.db.read_bytes()
    assert old.start(wait=False).process.wait(60) == 1
    assert old.says("restored or founded anew without it") and old.db.read_bytes() == db

    if then == "keep its data":
        cluster.kill_all()
        old.args = []
        assert old.start(wait=False).process.wait(60) == 1 and old.says("move the whole directory")
        old.args = ["--force-new-cluster"]
        old.start().stop()
        old.args = [AUTOPILOT]
        assert "count" in old.start().get("undone")
        return

    old.db.unlink()
    assert old.start(wait=False).process.wait(60) == 1 and old.says("move the whole directory")
    old.wipe()
    old.state = "existing"
    assert "count" in old.start().get("kept") and "count" not in old.get("undone")
    cluster.check_equal()


@pytest.mark.slow
def test_a_restore_by_etcdctl_3_4_without_flags_is_refused_with_the_one_that_works(member: Node, tmp_path: Path) -> None:
    snapshot = save(member, tmp_path / "snapshot.db")
    member.wipe()
    etcdctl = debian_packages("etcd-client") / "usr/bin/etcdctl"
    subprocess.run([etcdctl, "snapshot", "restore", snapshot, f"--data-dir={member.data_dir}"], check=True, capture_output=True)
    member.args = [AUTOPILOT]
    assert member.start(wait=False).process.wait(60) == 1
    assert member.says("Restore the snapshot again") and not member.says("fetching the db")
