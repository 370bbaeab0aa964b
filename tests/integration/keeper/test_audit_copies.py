"""The audit log outlives its host in the stores."""
import base64
import hashlib
import json
import os
import shutil
import subprocess
import time

import rig
from rig import DAMAGED, KEY, OK, wait_for

ONE_SNAPSHOT = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


def copies(keeper, store=0):
    return keeper.objects(store, "prod=audit")


def stored(keeper):
    return [{name: entry[name] for name in ("at", "who", "command", "outcome")} for entry in keeper.json("audit", "--stored")]


def add_entries(keeper, count, command, at="2024-01-01T00:00:{:02}.{:09}Z"):
    """Writes lines as any release does, without a process for each."""
    log = keeper.state_dir / "audit.jsonl"
    lines = log.read_bytes().splitlines(keepends=True) if log.exists() else []
    for number in range(count):
        previous = hashlib.sha256(lines[-1]).hexdigest() if lines else "0" * 64
        entry = {"at": at.format(number // 100, number), "who": "a", "command": command, "outcome": "", "previous": previous}
        lines.append(json.dumps(entry).encode() + b"\n")
    log.write_bytes(b"".join(lines))


def add_weekly_records(keeper):
    """Names of results of drills for 13 months. Without any record, time does not count towards expiry."""
    (folder := keeper.store() / "prod=drills").mkdir(exist_ok=True)
    for days in range(1, 404, 6):
        (folder / time.strftime("%Y%m%dT%H%M%SZ-0.json", time.gmtime(time.time() - days * 86400))).touch()


def test_a_new_machine_reads_it_from_either_store(member, new_keeper, tmp_path):
    keeper = new_keeper([member], stores=2)
    member.put("/needle", "1")
    keeper.ok("backup")
    keeper.ok("get", "/needle")
    keeper.ok("backup")
    local = keeper.json("audit")
    assert stored(keeper) == local and len(local) == 6
    shutil.rmtree(keeper.state_dir)

    keeper.env = {**os.environ, "TMPDIR": str(tmp_path)}
    for store in (0, 1):
        [copy] = copies(keeper, store)
        sealed = base64.b64decode(json.loads(copy.read_text().splitlines()[0])["entries"])
        assert sealed.startswith(b"age-encryption.org/v1\n")
        bare = ["audit", "--store", str(keeper.store(store))]
        read = keeper.plain(*bare, "--identity", str(keeper.recovery), "--trusted-signer", keeper.signer)
        assert read.code == OK and "get /needle" in read.out, read
    assert keeper.plain(*bare, "--trusted-signer", keeper.signer).code == KEY
    assert keeper.plain(*bare, "--identity", str(keeper.recovery)).code == KEY
    packed = subprocess.run([rig.tool("age"), "-d", "-i", keeper.recovery], input=sealed, capture_output=True, check=True).stdout
    assert b"get /needle" in subprocess.run([rig.tool("zstd"), "-d"], input=packed, capture_output=True, check=True).stdout

    for store, code in ((0, OK), (1, DAMAGED)):
        [copy] = copies(keeper, store)
        copy.write_bytes(copy.read_bytes().replace(b'"encrypted":true', b'"encrypted":false'))
        assert keeper.run("audit", "--stored").code == code


def test_the_daemon_copies_it(keeper):
    keeper.start()
    keeper.ok("verify")
    wait_for("the copy", lambda: "verify" in keeper.run("audit", "--stored").out, seconds=120)


def test_what_a_host_erases_stays_in_the_store(keeper):
    keeper.ok("backup")
    keeper.run("get", "/erased")
    keeper.ok("backup")
    log = keeper.state_dir / "audit.jsonl"
    lines = log.read_text().splitlines(keepends=True)
    for left in (lines[:2] + lines[4:], lines[:2], []):
        log.write_text("".join(left))
        keeper.ok("backup")
        assert sum("/erased" in entry["command"] for entry in stored(keeper)) == 2


def test_a_key_that_an_earlier_release_recorded_is_not_copied(keeper):
    keeper.ok("backup")
    secret = keeper.recovery.read_text().split()[-1]
    add_entries(keeper, 1, f"get --identity {secret}")
    keeper.ok("backup")
    shown = keeper.ok("audit", "--stored").out
    assert "REDACTED" in shown and secret[20:] not in shown


def test_copies_follow_new_keys(keeper):
    keeper.ok("backup")
    keeper.configure(recipients=keeper.recipients[1:], identity=keeper.recovery)
    keeper.ok("backup")
    assert len(copies(keeper)) == 1 and len(stored(keeper)) == 4
    keeper.configure(identity=keeper.folder / "identity")
    keeper.fails(KEY, "audit", "--stored")


def test_copies_older_than_13_months_and_every_snapshot_expire_and_stay_away(member, keeper):
    keeper.state_dir.mkdir(0o700, exist_ok=True)
    add_entries(keeper, 250, "long ago")
    keeper.ok("backup")
    assert len(copies(keeper)) == 3
    add_weekly_records(keeper)
    keeper.configure(cluster_more=ONE_SNAPSHOT)
    keeper.ok("prune", "--shorten", "--yes")
    keeper.ok("backup")
    assert len(copies(keeper)) == 1 and len(stored(keeper)) == 56


def test_entries_by_a_clock_that_was_set_back_take_no_recent_one_along(keeper):
    keeper.ok("backup")
    add_entries(keeper, 148, "long ago")
    add_weekly_records(keeper)
    keeper.ok("backup")
    keeper.configure(cluster_more=ONE_SNAPSHOT)
    keeper.ok("prune", "--shorten", "--yes")
    assert len(stored(keeper)) == 154


def test_it_has_the_flags_that_the_environment_set(keeper):
    keeper.ok("backup")
    keeper.env = {**os.environ, "ENGRAM_KEEPER_SHOW_SECRETS": "true", "ENGRAM_KEEPER_AT": "latest", "ENGRAM_KEEPER_ETCD_PREFIX": "/private"}
    keeper.ok("export")
    keeper.env = None
    words = set(keeper.json("audit")[-1]["command"].split())
    assert words >= {"export", "--show-secrets=true", "--at=latest", "--etcd-prefix=$ENGRAM_KEEPER_ETCD_PREFIX"}


def test_it_names_the_user_behind_sudo_and_the_revision_that_was_restored(member, keeper):
    revision = int(member.put("/a", "1")["header"]["revision"])
    keeper.ok("backup")
    keeper.env = {**os.environ, "SUDO_USER": "alice\x1b[2J"}
    keeper.restore("latest", "restored")
    timeline = keeper.living()["timeline"]
    keeper.env = None
    keeper.ok("backup")

    for flags in ([], ["--stored"]):
        (entry,) = [one for one in keeper.json("audit", *flags) if "restored" in one]
        assert entry["restored"] == f"revision {revision} of timeline {timeline}" and entry["outcome"] == "exit status 0"
        assert f"({os.getuid()}), sudo by alice" in entry["who"]
        table = keeper.ok("audit", *flags).out
        assert f"restored revision {revision}" in table and "\x1b" not in table
