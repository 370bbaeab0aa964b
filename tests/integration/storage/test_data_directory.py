"""What operators do to a data directory: delete or replace it while the member runs, fill its disk, and use tools as root."""
import contextlib
import http.client
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from engram_testing import BIN, b64, wait_for
from harness.db_file import flip


def run(program, *arguments):
    return subprocess.run([f"{BIN}/{program}", *arguments], capture_output=True, check=True, timeout=120)


def save(node, path):
    run("engramctl", f"--endpoints={node.endpoint}", "--command-timeout=60s", "snapshot", "save", path)
    return path


def restore(node, snapshot, *flags):
    run("engramutl", "snapshot", "restore", snapshot, f"--data-dir={node.data_dir}", f"--name={node.name}", f"--initial-cluster={node.cluster}",
        f"--initial-advertise-peer-urls={node.peer_url}", "--initial-cluster-token=test", *flags)


def reports_missing(node):
    return b"\nengram_data_files_missing 1\n" in node.http("GET", "/metrics")[2]


@pytest.mark.parametrize("pattern", ["member", "member/wal/*", "member/snap/db"])
def test_deleted_files_are_reported_while_the_data_can_still_be_saved(pattern, member, tmp_path):
    member.put("before", "v")
    assert not reports_missing(member)
    subprocess.run(["rm", "-r", *Path(member.data_dir).glob(pattern)], check=True)
    wait_for("the report", lambda: reports_missing(member) and member.says("snapshot save"))
    member.put("after", "v")

    snapshot = save(member, tmp_path / "rescued.db")
    member.wipe()
    restore(member, snapshot)
    assert member.start().everything()["count"] == "2"


def test_the_segment_that_is_being_written_is_missed_beside_older_ones(member):
    while len(segments := sorted(Path(member.data_dir).glob("member/wal/*.wal"))) < 2:
        member.put("large", "v" * 1_000_000)
    assert not reports_missing(member)
    segments[-1].unlink()
    wait_for("the report", lambda: reports_missing(member))


def test_a_db_file_that_is_cut_is_named_with_the_next_step(member):
    member.put("k", "v")
    member.restart()
    os.truncate(member.db, 8192)
    with contextlib.suppress(OSError):
        member.call("/v3/maintenance/hash", {})
    wait_for("the member to end", member.died)
    assert member.says(f"{member.db} cannot be read") and member.says("restore a backup")


def test_a_directory_that_is_moved_back_is_in_use_again(member, tmp_path):
    aside = Path(member.data_dir).rename(tmp_path / "aside")
    wait_for("the report", lambda: reports_missing(member))
    member.put("k", "v")
    aside.rename(member.data_dir)
    wait_for("its end", lambda: not reports_missing(member))
    assert member.restart().everything()["count"] == "1"


def test_a_member_ends_rather_than_write_into_a_restored_directory(member, tmp_path):
    member.put("saved", "v")
    snapshot = save(member, tmp_path / "snapshot.db")
    member.put("later", "v")
    Path(member.data_dir).rename(tmp_path / "aside")
    restore(member, snapshot)

    wait_for("the member to end", member.died)
    assert member.says("was replaced while this member was running")
    assert member.start().everything()["count"] == "1"


def test_a_lone_member_saves_its_writes_from_an_older_copy_of_its_files(member, tmp_path):
    member.put("first", "v")
    folder = Path(member.data_dir, "member")
    member.pause()
    shutil.copytree(folder, tmp_path / "older", ignore=shutil.ignore_patterns("*.tmp"))
    member.resume()
    member.put("later", "v")
    shutil.rmtree(folder)  # as kubeadm does when an upgrade fails
    (tmp_path / "older").rename(folder)
    acknowledged = {"first", "later"}
    with contextlib.suppress(OSError, http.client.HTTPException):
        while member.call("/v3/kv/put", {"key": b64(key := f"k{len(acknowledged)}")})[0] == 200:
            acknowledged.add(key)

    wait_for("the member to end", member.died)
    assert member.start(wait=False).process.wait(60) == 1 and member.says("replaced/rescued.db has all acknowledged writes")
    aside = Path(member.data_dir).rename(tmp_path / "aside")
    restore(member, aside / "replaced/rescued.db")
    assert {kv["key"] for kv in member.start().everything()["kvs"]} >= set(map(b64, acknowledged))

    member.stop()
    (aside / "replaced/rescued.db").unlink()
    member.data_dir = str(aside)
    assert member.start().everything()["count"] == "1"


@pytest.mark.parametrize("state", ["stopped", "behind", "damaged"])
def test_restoring_a_db_file_warns_of_writes_that_only_its_wal_has(state, member, tmp_path):
    member.put("first", "a value to find")
    member.stop()
    older = member.db.read_bytes()
    member.start().put("later", "v")
    member.stop()
    if state == "behind":
        member.db.write_bytes(older)
    if state == "damaged":
        (segment,) = Path(member.data_dir).glob("member/wal/*.wal")
        flip(segment, segment.read_bytes().index(b"a value to find"))
        wait_for("the refusal", member.start(wait=False).died)
        assert member.says("--bump-revision") and member.says("may lack the last seconds")
    restored = run("engramutl", "snapshot", "restore", member.db, "--skip-hash-check", f"--data-dir={tmp_path}/restored")
    assert (b"may hold later writes" in restored.stderr) == (state != "stopped")


def test_a_start_goes_on_without_space_to_defragment(cluster, tmp_path):
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        pytest.skip("cannot mount a small file system")
    node, = cluster.start_new(1).nodes
    for i in range(4):
        node.put(f"k{i}", "v" * 500_000)
    revision = node.ok("/v3/kv/deleterange", {"key": "azA=", "range_end": "azM="})["header"]["revision"]  # all but k3
    node.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    node.stop()

    # The db file is on a disk of its own, with 1 MiB to spare.
    snap = node.db.parent
    shutil.move(snap, tmp_path / "snap")
    snap.mkdir()
    script = f'mount -t tmpfs -o size={(tmp_path / "snap/db").stat().st_size + (1 << 20)} small "$0" && cp {tmp_path}/snap/* "$0" && exec "$@"'
    node.args.append("--bootstrap-defrag-threshold-megabytes=1")
    command = node.command()
    node.command = lambda: ["unshare", "--mount", "sh", "-c", script, snap, *command]
    assert node.start().everything(count_only=True)["count"] == "1"
    assert node.says("starting without defragmentation")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_db_file_that_root_defragments_keeps_its_owner(member):
    member.stop()
    os.chown(member.db, 1234, 5678)
    before = member.db.stat()
    run("engramutl", "defrag", f"--data-dir={member.data_dir}")
    after = member.db.stat()
    assert after.st_ino != before.st_ino and (after.st_uid, after.st_gid) == (1234, 5678)


@pytest.mark.parametrize("fault", ["lost part of its log", "different histories"])
@pytest.mark.usefixtures("without_autopilot")
def test_check_passes_no_directory_that_a_start_refuses(member, fault):
    for i in range(10):
        member.put("k", str(i))
    member.stop()
    assert run("engramutl", "check", member.data_dir).returncode == 0
    if fault == "different histories":
        db = member.db.read_bytes()
        member.wipe()
        member.start().restart()
        for i in range(20):
            member.put("k", str(i))
        member.stop()
        member.db.write_bytes(db)
    else:
        Path(member.data_dir, "member/log-lost").touch()
    with pytest.raises(subprocess.CalledProcessError) as refused:
        run("engramutl", "check", member.data_dir)
    assert fault.encode() in refused.value.stdout
    assert member.start(wait=False).process.wait(60) == 1 and member.says(fault)


@pytest.mark.usefixtures("without_autopilot")
def test_a_copy_whose_wal_is_older_than_its_db_is_refused_with_a_restore_that_works(member, tmp_path):
    copy = tmp_path / "copy"
    shutil.copytree(f"{member.data_dir}/member/wal", copy / "member/wal", ignore=shutil.ignore_patterns("*.tmp"))
    member.put("late", "write")
    member.stop()
    shutil.copytree(member.db.parent, copy / "member/snap")
    member.data_dir = str(copy)
    assert member.start(wait=False).process.wait(60) == 1
    advice = "snapshot restore --bump-revision 1000000000 --mark-compacted"
    assert member.says("not of the same time") and member.says(advice) and member.says("--skip-hash-check")

    subprocess.run([f"{BIN}/engramutl", *advice.split(), "--skip-hash-check", member.db, f"--data-dir={tmp_path}/restored"], check=True)
    member.data_dir = f"{tmp_path}/restored"
    assert member.start().get("late")["count"] == "1"
