"""Stores and state directories on small disks, and writers that are gone."""
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
import rig
from engram_testing import wait_for
from rig import OK, UNREACHABLE, spawn
from test_backup_loss import KEEP_ONE, shift_clock
from test_nodes import Node

MIB = 1 << 20


@pytest.fixture
def small_disk(tmp_path, cleanup):
    """Makes a tmpfs of so many MiB, in a mount namespace of the test's own."""
    def make(mib):
        point = tmp_path / "small-disk"
        point.mkdir()
        if not shutil.which("unshare"):
            pytest.skip("no unshare")
        script = f'mount -t tmpfs -o size={mib}m,mode=700 none "$0" && echo ready && exec cat'
        flags = ["--mount"] if os.geteuid() == 0 else ["--map-root-user", "--mount"]
        holder = cleanup.enter_context(spawn(["unshare", *flags, "sh", "-c", script, str(point)], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if holder.stdout.readline() != b"ready\n":
            pytest.skip("no mount namespace can be made")
        return Path(f"/proc/{holder.pid}/root{point}")
    return make


def fill_cluster(member):
    """About 1 MiB that does not compress below half."""
    for i in range(4):
        member.put(f"/big/{i}", os.urandom(MIB // 8).hex())


def test_a_node_joins_only_with_the_store_mounted(new_rig, small_disk):
    r, disk = new_rig("engram", segment=0), small_disk(4)
    first, second = Node(r, "first"), Node(r, "second")
    command = json.loads(first.init("--store", disk / "etcd", "-o", "json").out)["join_command"]
    assert f'mount_point: "{disk}"' in (first.dir / "keeper.yaml").read_text()
    second.disk.mkdir()
    assert "nothing is mounted" in second.join(command.replace(str(disk), str(second.disk)), first, code=UNREACHABLE).err
    assert not list(second.disk.iterdir())
    second.join(command, first)


def test_a_full_store_leaves_free_space_and_is_pruned(new_keeper, member, small_disk):
    disk = small_disk(4)
    keeper = new_keeper([member], segment=0, cluster_more=KEEP_ONE)
    keeper.configure(stores=[{"name": "small", "type": "file", "path": str(disk)}])
    fill_cluster(member)
    for i in range(4):
        member.put("/a", str(i))
        keeper.ok("backup")
    with open(disk / "other", "wb") as other:
        other.write(bytes(shutil.disk_usage(disk).free - 700 * 1024))
    assert "no space left" in keeper.run("backup", "--timeout", "5s").err
    assert shutil.disk_usage(disk).free >= 400 * 1024

    with pytest.raises(OSError), open(disk / "rest", "wb", buffering=0) as rest:
        while True:
            rest.write(bytes(4096))
    assert len(keeper.json("prune", "--yes")) >= 2
    keeper.ok("backup")
    keeper.ok("verify", "--all")


@pytest.mark.slow
def test_a_dead_store_neither_fills_the_state_disk_nor_starves_the_other(new_keeper, member, small_disk):
    disk = small_disk(8)
    keeper = new_keeper([member], segment=0, stores=2)
    keeper.configure(state_dir=disk / "state")
    keeper.store(1).rmdir()
    fill_cluster(member)
    keeper.start(wait=False)

    def stored():
        assert keeper.daemon.poll() is None, keeper.log()
        return keeper.objects(kind="fulls")
    wait_for("the first snapshot", stored, seconds=120)
    while sum(path.stat().st_size for path in stored()) < 10 * MIB:
        count = len(stored())
        keeper.run("backup", "--timeout", "1s")  # fails for the dead store
        wait_for("another snapshot in the good store", lambda count=count: len(stored()) > count)
        assert shutil.disk_usage(disk).free >= 400 * 1024


def test_runs_with_new_state_directories_leave_no_logs_behind(new_keeper, member):
    keeper = new_keeper([member], segment=0, cluster_more=KEEP_ONE)
    for i in range(8):
        shutil.rmtree(keeper.state_dir, ignore_errors=True)
        member.put("/a", str(i))
        revision = keeper.json("backup")["revision"]
    shutil.rmtree(keeper.state_dir)
    shift_clock(keeper, 2 * 3600)
    pruned = keeper.run("prune", "--yes")
    assert pruned.code == OK and not pruned.err, pruned

    # That of the snapshot that is kept, and that of the prune.
    assert len(list(keeper.store().glob("prod/*-*/*"))) == 2
    keeper.ok("verify", "--all", "--deep")
    assert keeper.restore("latest", "restored")[1]["revision"] == revision
    for command in (["backup"], ["repair"], ["verify", "--all", "--deep"]):
        keeper.ok(*command)


def test_a_full_disk_is_freed_while_the_shared_store_with_its_pins_is_away(new_keeper, member, small_disk, store, tmp_path):
    disk, shared = small_disk(5), Path(store["path"])
    keeper, other = new_keeper([member], segment=0, cluster_more=KEEP_ONE), new_keeper([member], segment=0)
    keeper.configure(stores=[store, {"name": "own", "type": "file", "path": str(disk)}])
    other.configure(stores=[store], sign=keeper.sign)
    fill_cluster(member)
    pinned = keeper.json("backup")
    other.ok("keep", pinned["name"])

    shared.rename(tmp_path / "away")
    reports = ""
    for i in range(10):
        member.put("/a", str(i))
        assert "no space left" not in keeper.fails(UNREACHABLE, "backup", "--timeout=30s").err
        reports += keeper.fails(rig.UNSAFE, "prune", "--yes").err
    assert "deleted the last copy of" in reports and pinned["name"] not in reports and not (disk / pinned["name"]).exists()
    assert keeper.restore("latest", "newest")[1]["revision"] == pinned["revision"] + 10

    (tmp_path / "away").rename(shared)
    keeper.ok("backup")
    keeper.ok("prune", "--yes")
    keeper.ok("copy")
    keeper.ok("verify", "--all")
    assert keeper.json("describe", pinned["name"])["pinned"] and (shared / pinned["name"]).exists()
