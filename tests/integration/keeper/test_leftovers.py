"""No decrypted data outlives a command; drills and sandboxes stay within themselves."""
import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from engram_testing import open_files
from rig import ENGRAM, KEEPER, OK, CallFailed, Client, b64, program, spawn, wait_for


def scratch_files(r):
    return list((r.keeper.state_dir / "scratch").rglob("*"))


@contextlib.contextmanager
def running(r, *words):
    def as_in_a_terminal():
        for number in (signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_DFL)

    with subprocess.Popen([KEEPER, "--config", str(r.keeper.config), *words], stdout=subprocess.PIPE, preexec_fn=as_in_a_terminal) as process:
        try:
            yield process
        finally:
            process.kill()


def test_no_way_of_ending_an_export_leaves_the_database(new_rig):
    r = new_rig("engram", segment=0)
    for i in range(4):
        r.client.put(f"/big/{i}", "v" * 200_000)  # more than a pipe holds
    r.keeper.ok("backup")
    for number in (signal.SIGPIPE, signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL):
        with running(r, "export") as export:
            assert export.stdout.read(1) == b"{" and scratch_files(r)
            if number == signal.SIGPIPE:
                export.stdout.close()
            else:
                export.send_signal(number)
            assert export.wait(timeout=60) == -number
        if number == signal.SIGKILL:
            r.keeper.ok("list")
        assert scratch_files(r) == [], number


def test_an_interrupted_drill_leaves_no_data_and_no_server(new_rig):
    r = new_rig("engram", segment=0)
    r.keeper.ok("backup")
    server, pid = r.folder / "server", r.folder / "pid"
    server.write_text(f"#!/bin/sh\necho $$ >{pid}.new && mv {pid}.new {pid}\nexec sleep 600\n")
    server.chmod(0o755)
    with running(r, "drill", "run", "--server", str(server)) as drill:
        wait_for("the drill's server", pid.exists)
        r.keeper.ok("list")
        assert any(path.name == "db" for path in scratch_files(r)), "another command swept a drill that is at work"
        drill.terminate()
        assert drill.wait(timeout=60) == -signal.SIGTERM
    assert scratch_files(r) == [] and not os.path.exists(f"/proc/{pid.read_text().strip()}")


def test_a_drill_passes_with_authentication_and_ignores_the_hosts_etcd_settings(new_rig):
    r = new_rig("etcd", segment=0)
    r.client.put("/a", "1")
    for path, request in (("user/add", {"name": "root", "password": "secret"}), ("role/add", {"name": "root"}),
                          ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        r.client.call(f"/v3/auth/{path}", request)
    password = r.folder / "password"
    password.write_text("secret")
    password.chmod(0o600)
    r.keeper.configure(cluster_more=f"user: {{name: root, password_file: {password}}}")
    r.keeper.ok("backup")
    r.keeper.env = {**os.environ, "ETCD_WAL_DIR": str(r.folder / "real-wal")}
    for server in (r.member.program, ENGRAM):
        assert r.keeper.json("drill", "run", "--server", server)["passed"]
    assert not (r.folder / "real-wal").exists()
    # A real restore keeps it on.
    member = Client(r.member.endpoint)
    folder, _ = r.keeper.restore("latest", "restored")
    r.member.kill()
    r.member.data_dir = str(folder)
    r.member.process = spawn(r.member.command(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for("the restored member", lambda: is_up(r.member))
    with pytest.raises(CallFailed, match="user name is empty"):
        member.state()


def is_up(member):
    try:
        return member.http("GET", "/health")[0] == 200
    except OSError:
        return False


def listening_ports(pid):
    """Of a process and its children."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    assert children, "the sandbox has no server"
    sockets = {name for process in (pid, *children) for name in open_files(process)}
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return {int(row[1].rsplit(":", 1)[1], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_sandbox_refuses_writes_and_keeps_leased_keys(kind, new_rig):
    etcdctl = program("etcd", "etcdctl")
    r = new_rig(kind, segment=0)
    lease = r.client.grant(600)
    revision = r.client.put("/leased", "v", lease)
    r.keeper.ok("backup")
    with running(r, "sandbox", "--port", "0", "--server", ENGRAM if kind == "engram" else r.member.program, "-o", "json") as sandbox:
        told = b""
        while not told.endswith(b"}\n"):
            line = sandbox.stdout.readline()
            assert line, "the sandbox ended"
            told += line
        endpoint = json.loads(told)["endpoint"]

        def ctl(*words, stdin=""):
            return subprocess.run([etcdctl, "--command-timeout=60s", "--endpoints", endpoint, *words], input=stdin, capture_output=True, text=True)

        for refused in (ctl("put", "/x", "y"), ctl("del", "/leased"), ctl("compact", str(revision)), ctl("lease", "revoke", f"{lease:x}"),
                        ctl("txn", stdin="\nget /leased\n\nput /x y\n\n"), ctl("lease", "grant", "5")):
            assert refused.returncode != 0 and "read-only" in refused.stderr, refused
        client = Client(endpoint.split("//")[1])
        for path in ("/v3/kv/put", "/v3/kv/deleterange", "/v3beta/kv/put", "/v3/kv/range/../put"):
            with pytest.raises(CallFailed, match="read-only"):
                client.call(path, {"key": b64("/leased")})

        assert ctl("get", "/leased", "--print-value-only").stdout == "v\n"
        assert "/leased" in ctl("txn", stdin="\nget /leased\n\n\n").stdout
        assert ctl("endpoint", "health", "--cluster").returncode == 0
        assert ctl("snapshot", "save", str(r.folder / "copy.db")).returncode == 0
        assert client.state() == r.client.state()
        assert int(client.call("/v3/lease/timetolive", {"ID": str(lease)})["TTL"]) > 365 * 86400

        # The server behind the endpoint accepts writes, so it must have no port of its own.
        assert listening_ports(sandbox.pid) == {int(endpoint.rsplit(":", 1)[1])}

        # Open watches do not hold up its end.
        with spawn([etcdctl, "--endpoints", endpoint, "watch", "/leased", f"--rev={revision}"], stdout=subprocess.PIPE) as watch:
            try:
                assert watch.stdout.readline() == b"PUT\n"
                client.connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("/leased")}}))
                assert b"created" in client.connection.getresponse().readline()
                sandbox.send_signal(signal.SIGINT)
                assert sandbox.wait(timeout=60) == OK
            finally:
                watch.kill()
    assert scratch_files(r) == []
