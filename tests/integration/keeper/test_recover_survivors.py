"""Which data `recover` restores when a member has survived, and what must not keep it from restoring."""
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from engram_testing import wait_for
from harness.db_file import without_checksums
from harness.ssh_hosts import KEEPER, Plane
from rig import UNREACHABLE, UNSAFE, USAGE
from test_recover import applied, check_whole, hold
from test_recover_evidence import backed_up, edit


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[Plane]:
    with Plane(tmp_path / "plane") as made:
        yield made


def test_the_survivor_of_a_rollback_keeps_rows_that_the_backups_have_compacted(plane: Plane) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    deleted = host.ctl("del", "/backed-up")["header"]["revision"]
    host.ctl("compact", str(plane.put("/mistake")), "--physical", parse=str)
    plane.back_up()
    plane.recover("--to", deleted - 1)
    plane.put("/after")
    hold(host)
    assert plane.recover("--to", "latest")["source"] == "member m1"
    check_whole(plane.members, ["/backed-up", "/after"])


def test_a_restored_survivor_is_still_compared_with_the_rows_that_the_backups_have(plane: Plane) -> None:
    (host,) = plane.create(names=("m1",)).members
    plane.put("/old")
    host.ctl("compact", str(plane.put("/newer")), "--physical", parse=str)
    plane.back_up()
    plane.recover("--to", 3)
    hold(host)
    db = host.path(f"{host.data_dir}/member/snap/db")
    db.write_bytes(without_checksums(db.read_bytes().replace(b"/old", b"/OLD")))
    assert "it differs from the backups at revision 2" in plane.run("--yes", "--to", "latest").stdout
    check_whole(plane.members, ["/old", "/newer"])


@pytest.mark.parametrize("newer", ["the backups", "member m1"])
def test_at_equal_revisions_the_later_raft_index_wins(plane: Plane, newer: str) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    host.ctl("snapshot", "save", str(host.path("/root/db")), parse=str)
    host.ctl("role", "add", "later", parse=str)
    if newer == "the backups":
        plane.back_up()
    hold(host)
    if newer == "the backups":
        host.sh(f"cd {host.data_dir}/member; rm -r wal snap/*; head -c -32 /root/db >snap/db")
    done = plane.run("--yes", "--to", "latest")
    assert done.returncode == 0 and "its data has revision 2" in done.stdout and f"restoring revision 2 of {newer}" in done.stdout
    assert host.ctl("role", "list")["roles"] == ["later"]


def test_a_recovery_is_in_the_report_from_its_first_change_with_all_who_ran_it(plane: Plane, monkeypatch: pytest.MonkeyPatch) -> None:
    (host,) = plane.create(names=("m1",)).members
    good = plane.put("/good")
    plane.back_up()
    plane.put("/bad")
    assert plane.run("--to", good).returncode == UNSAFE

    def listed(count: int) -> list[dict[str, str]]:
        host.sh("systemctl start engram-keeper")  # which brings the records to the store
        wait_for("the records", lambda: len(list(plane.folder.glob("store/prod=recoveries/*.json"))) == count)
        program, _, *flags = (word for word in plane.command() if word != plane.ssh_flag())
        report = subprocess.run([program, "report", *flags, "-o", "json"], env={**os.environ, "TMPDIR": str(plane.folder)}, capture_output=True, check=True)
        return list(json.loads(report.stdout)["clusters"][0]["restores"])

    monkeypatch.setenv("SUDO_USER", "alice")
    with plane.hook("case $2 in *'restored member is gone'*) exit 255;; esac"):
        plane.refusal(UNREACHABLE, "--to", good)
    (unfinished,) = listed(1)
    assert unfinished["unfinished"] and unfinished["who"].endswith("sudo by alice")
    monkeypatch.setenv("SUDO_USER", "bob")
    plane.recover("--to", good)
    (done,) = listed(3)
    assert done["succeeded"] and done["at"] == unfinished["at"] and "alice; then" in done["who"] and done["who"].endswith("bob")


def test_a_loss_is_reported_only_as_far_as_it_is_known(plane: Plane) -> None:
    (host,) = plane.create(names=("m1",)).members
    plane.put("/backed-up")
    plane.back_up()
    plane.put("/only-in-its-log")
    hold(host)
    whole = plane.run("--yes", "--to", "latest").stdout
    assert "of member m1. Nothing was lost." in whole and "RPO" not in whole

    plane.put("/second")
    plane.back_up()
    hold(host)
    host.sh(f"rm -r {host.data_dir}/member")
    unknown = plane.run("--yes").stdout
    assert "of the backups. No write is known to be lost" in unknown and "RPO" not in unknown

    plane.back_up()
    before = plane.put("/third")
    plane.back_up()
    plane.put("/fourth"), plane.put("/fifth")
    assert "RPO at most" in plane.run("--yes", "--to", before).stdout

    host.sh("systemctl start engram-keeper")  # which brings the reports to the store
    wait_for("the reports", lambda: len(plane.reports()) == 3)
    reports = json.loads(plane.run("--history", "-o", "json").stdout)
    assert [(report["revisions_lost"], report["loss_exact"]) for report in reports] == [(2, False), (0, False), (0, True)]
    assert [report["loss"] for report in reports] == ["possible", "none_known", "none"]
    assert reports[1]["rpo_seconds"] > 0 and reports[2]["rpo_seconds"] == 0 and "lost" not in reports[2]
    assert [" - " in line for line in plane.run("--history").stdout.splitlines()[1:]] == [False, True, False]


def test_an_unreadable_survivor_names_the_way_out(plane: Plane) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    hold(host)
    host.write("/root/cat", f"""#!/bin/sh
        case $1 in {host.data_dir}/member/snap/db) echo "Input/output error" >&2; exit 1;; esac
        exec /usr/bin/cat "$@"
        """)
    host.sh("install /root/cat /opt/bin")
    assert f"rename {host.data_dir}/member there" in plane.refusal(UNREACHABLE, "--to", "latest")
    host.sh(f"mv {host.data_dir}/member {host.data_dir}/unreadable")
    plane.recover("--to", "latest")
    check_whole(plane.members, ["/backed-up"])


def recover_with_little_room(plane: Plane, scratch: Path, point: str) -> subprocess.CompletedProcess[str]:
    mounted = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=200m none "$TMPDIR" && exec "$@"', "sh"]
    return subprocess.run([*mounted, *plane.command("--yes", "--to", point)], env={**os.environ, "TMPDIR": str(scratch)}, capture_output=True, text=True)


def test_a_survivor_is_not_given_up_when_this_machine_fills_up(plane: Plane, tmp_path: Path) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    plane.put("/after")
    hold(host)
    small = tmp_path / "small"
    small.mkdir()
    # Like OpenSSH, the download succeeds although its output could not be written.
    with plane.hook(f"""case $2 in *"its db cannot be read"*)
            fallocate -l $(df -B1 --output=avail {small} | tail -n 1) {small}/fill
            cat {host.path(host.data_dir)}/member/snap/db; rm {small}/fill; exit 0;; esac"""):
        done = recover_with_little_room(plane, small, "latest")
    assert done.returncode != 0 and "no space left" in done.stderr and "rename" not in done.stderr, done
    plane.recover("--to", "latest")
    check_whole(plane.members, ["/backed-up", "/after"])


def test_room_on_this_machine_is_checked_first_and_only_for_what_is_copied(plane: Plane, tmp_path: Path) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    hold(host)
    host.sh(f"truncate -s 64M {host.data_dir}/member/snap/db")
    (tmp_path / "small").mkdir()
    done = recover_with_little_room(plane, tmp_path / "small", "latest")
    assert done.returncode == UNSAFE and "this machine has" in done.stderr and "[1/" not in done.stdout, done
    assert recover_with_little_room(plane, tmp_path / "small", "2").returncode == 0


def log_in_as_root(plane: Plane, folder: Path) -> Path:
    """Turns auth on, and makes the keeper and `recover` log in. Returns the file from which `recover` reads the password."""
    host, password = plane.members[0], folder / "password"
    applied(plane, "/backed-up")
    for command in ("user add root:old", "user grant-role root root", "auth enable"):
        host.ctl(*command.split(), parse=str)
    host.sh("umask 077; printf old >/root/password")
    edit(host, f"{KEEPER}/keeper.yaml", '"policy"', '"user": {"name": "root", "password_file": "/root/password"}, "policy"')
    plane.back_up()

    password.touch(0o600)
    password.write_text("old")
    text = host.path(f"{KEEPER}/keeper.yaml").read_text().replace('"/etc/', f'"{host.disk}/etc/').replace("/root/password", str(password))
    config = json.loads(text.replace("/mnt/backups", f"{plane.folder}/store"))
    (folder / "keeper.yaml").write_text(json.dumps({**config, "state_dir": str(folder / "state")}))
    program, verb, *_, ssh = plane.command()
    plane.command = lambda *words: [program, verb, f"--config={folder}/keeper.yaml", ssh, *map(str, words)]
    return password


@pytest.mark.slow
def test_a_survivor_is_kept_although_no_login_works_without_a_quorum(plane: Plane, tmp_path: Path) -> None:
    survivor, lost = plane.create(names=("m1", "m2")).members
    log_in_as_root(plane, tmp_path)
    wait_for("a write", lambda: survivor.ctl("--user=root:old", "put", "/later", "x"))
    lost.wipe().start()
    planned = survivor.run("engram-keeper plan")
    assert planned.returncode == UNSAFE and "keeps that member's data" in planned.stderr, planned
    assert plane.recover()["source"] == "member m1"
    assert lost.ctl("--user=root:old", "get", "--prefix", "/")["count"] == 2


@pytest.mark.slow
def test_a_rollback_across_a_password_change_asks_for_the_old_one(plane: Plane, tmp_path: Path) -> None:
    (host,) = plane.create(names=("m1",)).members
    password = log_in_as_root(plane, tmp_path)
    for command in ("user add other:new", "user grant-role other root"):
        host.ctl("--user=root:old", *command.split(), parse=str)
    config = (tmp_path / "keeper.yaml").read_text()
    (tmp_path / "keeper.yaml").write_text(config.replace('"root"', '"other"'))
    assert "check the credentials" in plane.refusal(UNSAFE, "--to", 2)
    password.write_text("new")
    assert "valid at the restore point" in plane.refusal(USAGE, "--to", 2, "--timeout=15s")
    (tmp_path / "keeper.yaml").write_text(config)
    password.write_text("old")
    plane.recover("--to", 2)
