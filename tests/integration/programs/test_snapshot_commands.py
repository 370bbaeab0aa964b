"""`snapshot status` and `snapshot restore` as runbooks write them, with engramctl; and subcommands that do not exist."""
import fcntl
import gzip
import os
import signal
import subprocess
import zipfile
from pathlib import Path

import pytest
from engram_testing import BIN, Server, b64, wait_for


def run(program, *args, cwd=None, **environment):
    return subprocess.run([f"{BIN}/{program}", *map(str, args)], capture_output=True, text=True, timeout=120, cwd=cwd, env={**os.environ, **environment})


@pytest.fixture
def snapshot(tmp_path, new_member):
    server = new_member()
    server.put("k", "v")
    # `s` meant `save` before there was `status`.
    saved = run("engramctl", f"--endpoints={server.endpoint}", "--dial-timeout=60s", "snapshot", "s", tmp_path / "s.db")
    assert saved.returncode == 0, saved.stderr
    return tmp_path / "s.db"


def test_status_prints_what_engramutl_prints(snapshot):
    for form in ("simple", "json", "table"):
        expected = run("engramutl", "snapshot", "status", snapshot, "-w", form).stdout
        for done in (run("engramctl", f"--write-out={form}", "snapshot", "status", snapshot),
                     run("engramctl", "snapshot", "status", snapshot, ETCDCTL_WRITE_OUT=form)):
            assert (done.returncode, done.stdout) == (0, expected)
            assert done.stderr.count("\n") == 1 and "engramutl snapshot status" in done.stderr


@pytest.mark.parametrize("program", ["engramutl", "engramctl"])
def test_a_page_that_cannot_be_read_gets_a_line(snapshot, program):
    with snapshot.open() as locked:
        fcntl.flock(locked, fcntl.LOCK_EX)
        with subprocess.Popen([f"{BIN}/{program}", "snapshot", "status", snapshot], stderr=subprocess.PIPE, text=True) as tool:
            wait_for("its handler", lambda: int(Path(f"/proc/{tool.pid}/status").read_text().split("SigCgt:")[1].split()[0], 16) >> (signal.SIGBUS - 1) & 1)
            tool.send_signal(signal.SIGBUS)
            assert "cannot be read: it was truncated" in tool.stderr.read() and tool.wait() == 1


def test_restore_takes_the_flags_of_a_runbook(snapshot, tmp_path, adopt):
    server = adopt(Server(tmp_path / "restored"))
    peer = f"http://127.0.0.1:{server.peer_port}"
    done = run("engramctl", f"--endpoints=https://{server.endpoint}", "--cacert=missing.crt", "--data-dir", server.data_dir, "snapshot", "restore", snapshot,
               "--name=m1", f"--initial-cluster=m1={peer}", f"--initial-advertise-peer-urls={peer}", ETCDCTL_API="3")
    assert done.returncode == 0 and "engramutl snapshot restore" in done.stderr, done.stderr
    assert server.start().get("k")["kvs"][0]["value"] == b64("v")


def test_a_compressed_snapshot_is_named_as_such(snapshot, tmp_path):
    (tmp_path / "gzip").write_bytes(gzip.compress(snapshot.read_bytes()))
    with zipfile.ZipFile(tmp_path / "zip", "w") as archive:
        archive.write(snapshot)
    for kind in ("gzip", "zip"):
        for words in (["snapshot", "status"], ["snapshot", "restore"], ["snapshot", "restore", "--skip-hash-check"], ["hashkv"], ["check"]):
            done = run("engramutl", *words, kind, cwd=tmp_path)
            assert done.returncode == 1 and f"is a {kind} file, not a snapshot: unpack it" in done.stderr, words
    assert not (tmp_path / "default.etcd").exists()


def test_a_damaged_snapshot_fails_both(snapshot, tmp_path):
    snapshot.write_bytes(snapshot.read_bytes()[:-32] + bytes(32))
    for command in ("status", "restore"):
        done = run("engramctl", "snapshot", command, snapshot, cwd=tmp_path)
        assert done.returncode == 1 and "expected sha256" in done.stderr
    assert not (tmp_path / "default.etcd").exists()


@pytest.mark.parametrize("line", ["engramctl snapshot backup f.db", "engramctl member delete 1", "engramctl alarm clear", "engramutl snapshot save f.db"])
def test_an_unknown_subcommand_is_an_error(line):
    words = line.split()
    done = run(*words)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith(f'Error: unknown command "{words[2]}" for "{words[0]} {words[1]}"')
