"""A member that was not running when an older copy of its files was put back does not serve that copy unasked."""
import shutil
from pathlib import Path

import pytest
from engram_testing import ENGRAM, wait_for
from harness.cluster import Cluster, Node
from harness.programs import release_program, server_program
from test_cluster_record import recorded
from test_data_directory import restore, save
from test_self_replacement import QUICK, await_line, await_replacement, members


def lone(cluster: Cluster) -> tuple[Node, Path]:
    """It has one key. Also returns the file with the position of its log."""
    node, record = recorded(cluster, "m1")
    cluster.start_new().leader().put("first", "v")
    return node, Path(f"{record}.position")


def copy_files(node: Node, to: Path) -> Path:
    node.pause()
    shutil.copytree(Path(node.data_dir, "member"), to, ignore=shutil.ignore_patterns("*.tmp"))
    node.resume()
    return to


def put_back(node: Node, copy: Path) -> None:
    shutil.rmtree(Path(node.data_dir, "member"))
    copy.rename(Path(node.data_dir, "member"))


def await_position(node: Node, position: Path) -> None:
    """After a write."""
    entry = f"entry {int(node.status()['raftIndex']):016x}"
    wait_for("the position", lambda: entry in position.read_text())


def files_of(node: Node) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in Path(node.data_dir).rglob("*")}


@pytest.mark.parametrize(("end", "way_out"), [("stop", "restore"), ("kill", "delete the file"), ("stop", "--force-new-cluster")])
def test_a_lone_member_refuses_it_and_names_the_way_out(cluster: Cluster, tmp_path: Path, end: str, way_out: str) -> None:
    node, position = lone(cluster)
    older = copy_files(node, tmp_path / "older")
    node.put("later", "v")
    snapshot = save(node, tmp_path / "snapshot.db")
    if end == "kill":
        await_position(node, position)
    getattr(node, end)()
    node.start().kill()  # a run without writes keeps the position
    put_back(node, older)
    files = files_of(node)
    assert node.start(wait=False).process.wait(60) == 1
    assert node.says("is an older copy") and node.says("engram-keeper restore") and node.says(f"delete {position}") and files_of(node) == files

    if way_out == "restore":
        Path(node.data_dir).rename(tmp_path / "aside")
        restore(node, snapshot)
    elif way_out == "delete the file":
        position.unlink()
    else:
        node.args.append(way_out)
        node.start().kill()
        node.args.pop()
    assert node.start().restart().everything()["count"] == ("2" if way_out == "restore" else "1")


def test_a_copy_that_has_every_write_starts(cluster: Cluster, tmp_path: Path) -> None:
    node, _ = lone(cluster)
    older = copy_files(node, tmp_path / "older")
    node.restart().restart().ok("/v3/auth/status")  # each adds entries to the log
    node.stop()
    put_back(node, older)
    assert node.start().everything()["count"] == "1"


def test_restored_files_may_take_the_place_of_the_db_and_the_wal(cluster: Cluster, tmp_path: Path) -> None:
    node, _ = lone(cluster)
    snapshot = save(node, tmp_path / "snapshot.db")
    node.stop()
    aside = Path(node.data_dir).rename(tmp_path / "aside")
    restore(node, snapshot)
    shutil.copy(aside / "member/log-id", Path(node.data_dir, "member"))
    assert node.start().restart().everything()["count"] == "1"


@pytest.mark.parametrize("other", ["etcd", pytest.param("7bbe8a13", marks=pytest.mark.slow)])
def test_another_server_may_run_in_between_also_on_a_restore(cluster: Cluster, tmp_path: Path, other: str) -> None:
    node, _ = lone(cluster)
    snapshot = save(node, tmp_path / "snapshot.db")
    for i in range(20):
        node.put("later", str(i))
    program, args = server_program("etcd") if other == "etcd" else release_program(other, "engram"), node.args

    for restores, keys in ((False, "3"), (True, "2")):
        node.stop()
        if restores:
            shutil.rmtree(node.data_dir)
            restore(node, snapshot)
        node.program, node.args = program, QUICK if other == "etcd" else args
        node.start().put("other", "v")
        node.stop()
        node.program, node.args = ENGRAM, args
        assert node.start().everything()["count"] == keys


def test_a_member_with_peers_replaces_itself_and_elects_no_leader_that_lacks_a_write(cluster: Cluster, tmp_path: Path) -> None:
    records = dict(recorded(cluster, name) for name in ("m1", "m2", "m3"))
    holder, (victim, behind) = cluster.start_new().leader(), cluster.followers()
    old_id = members(victim)[victim.peer_url]["ID"]
    victim.restart()  # so that its db lists the members
    older = copy_files(victim, tmp_path / "older")
    behind.kill()
    wait_for("a write", lambda: victim.try_put("kept", "v"))
    await_position(victim, Path(f"{records[victim]}.position"))
    cluster.kill_all()

    put_back(victim, older)
    behind.start(wait=False)  # these two would be a quorum without the write
    await_line(victim.start(wait=False), "autopilot cannot replace this member yet")
    holder.start(wait=False)
    await_replacement(cluster, victim, old_id)
    assert victim.restart().get("kept")["count"] == "1"
    cluster.check_equal()


def test_members_that_were_all_put_back_name_the_files_to_delete(cluster: Cluster, tmp_path: Path) -> None:
    records = dict(recorded(cluster, name) for name in ("m1", "m2", "m3"))
    cluster.start_new()
    copies = {node: copy_files(node, tmp_path / f"older-{node.name}") for node in records}
    cluster.leader().put("later", "v")
    cluster.check_equal()
    for node, record in records.items():
        await_position(node, Path(f"{record}.position"))
    cluster.kill_all()
    for node, older in copies.items():
        put_back(node, older)
        node.start(wait=False)
    for node in records:
        await_line(node, "delete the .position file beside each cluster record")

    cluster.kill_all()
    for node, record in records.items():
        Path(f"{record}.position").unlink()
        node.start(wait=False)
    assert all("count" not in node.await_ready().get("later") for node in records)
