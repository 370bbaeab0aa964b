"""No other user of the host can read what a drill or a sandbox serves."""
import contextlib
import json
import os
import pwd
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import fake_s3
import pytest
from engram_testing import open_files
from rig import ENGRAM, OK, Rig, b64, program, wait_for

NewRig = Callable[..., Rig]
SECRET = "only-for-the-owner"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")


def read_secret(endpoint: str, user: str | None = None) -> bool:
    """Whether a range over the JSON gateway returns it."""
    over_socket = ["--unix-socket", endpoint.removeprefix("unix://"), "http://localhost/v3/kv/range"]
    where = over_socket if endpoint.startswith("unix://") else [f"{endpoint}/v3/kv/range"]
    ids: dict[str, Any] = {"user": user, "group": pwd.getpwnam(user).pw_gid, "extra_groups": []} if user else {}
    done = subprocess.run(["curl", "-q", "-s", "--noproxy", "*", "-m", "60", "-d", json.dumps({"key": b64("/secret")}), *where],
                          capture_output=True, text=True, cwd="/", **ids)
    return b64(SECRET) in done.stdout


def tcp_ports(pid: int) -> set[int]:
    sockets = set(open_files(pid))
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return {int(row[1].rsplit(":", 1)[1], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def with_a_secret(new_rig: NewRig) -> Rig:
    """Everybody may enter the state directory, so only what the keeper makes in it protects the data."""
    r = new_rig("engram", segment=0)
    r.client.put("/secret", SECRET)
    r.keeper.ok("backup")
    for folder in (r.folder, r.keeper.folder, r.keeper.state_dir):
        folder.chmod(0o755)
    return r


def server_program(kind: str) -> str:
    return ENGRAM if kind == "engram" else program("etcd", "etcd")


@contextlib.contextmanager
def sandbox(r: Rig, *flags: str) -> Iterator[str]:
    with r.keeper.begin("sandbox", "-o", "json", *flags) as process:
        try:
            yield next(line for line in process.stdout if '"endpoint"' in line).split('"')[3]
            process.send_signal(signal.SIGINT)
            assert process.wait(timeout=60) == OK
        finally:
            process.kill()


@needs_root
@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_drill_has_no_port_and_its_sockets_are_private(kind: str, new_rig: NewRig) -> None:
    r = with_a_secret(new_rig)
    # The wrapper stops the drill, so that the server stays for the test to look at.
    wrapper, pid = r.folder / "server", r.folder / "pid"
    wrapper.write_text(f'#!/bin/sh\nkill -STOP $PPID\necho $$ >{pid}.new && mv {pid}.new {pid}\nexec {server_program(kind)} "$@"\n')
    wrapper.chmod(0o755)
    with r.keeper.begin("drill", "run", "--server", str(wrapper)) as drill:
        try:
            wait_for("the drill's server", pid.exists)
            server = int(pid.read_text())
            folder = Path(f"/proc/{server}/cwd").resolve()
            wait_for("the server to serve its owner", lambda: read_secret(f"unix://{folder}/localhost:1") or tcp_ports(server))
            assert tcp_ports(server) == tcp_ports(drill.pid) == set()
            assert not read_secret(f"unix://{folder}/localhost:1", "nobody")
            assert folder.stat().st_mode & 0o077 == 0
            drill.send_signal(signal.SIGCONT)
            assert drill.wait(timeout=120) == OK, drill.stdout.read()
        finally:
            drill.kill()


@needs_root
@pytest.mark.parametrize(("kind", "flags"), [("engram", []), ("etcd", ["--writable"]), ("etcd", ["--port", "0"]), ("engram", ["--writable", "--port", "0"])])
def test_a_sandbox_serves_only_its_owner(kind: str, flags: list[str], new_rig: NewRig) -> None:
    r = with_a_secret(new_rig)
    assert read_secret(r.member.url, "nobody"), "the other user cannot even read an open port"
    with sandbox(r, "--server", server_program(kind), *flags) as endpoint:
        assert endpoint.startswith("http://127.0.0.1:" if "--port" in flags else "unix://")
        assert not read_secret(endpoint, "nobody")
        assert read_secret(endpoint)


def test_a_sandbox_works_in_a_deep_directory_and_beside_a_service_of_its_name(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=0)
    r.keeper.configure(state_dir=r.folder / ("long" * 30))
    r.client.put("/secret", SECRET)
    r.keeper.ok("backup")
    r.keeper.env = {**os.environ, "ENGRAM_KEEPER_PORT": "tcp://10.96.0.7:9380"}
    with sandbox(r, "--server", os.path.relpath(ENGRAM)) as endpoint:
        got = subprocess.run([program("etcd", "etcdctl"), "--command-timeout=60s", "--endpoints", endpoint, "get", "/secret"], capture_output=True, text=True)
        assert endpoint.startswith("unix://") and SECRET in got.stdout, got


@pytest.mark.parametrize(("body", "logged"), [("OK (not found)", "does not know this URL"), ("OK (rate limited)", "gets too many"),
                                              ('{"ok":false}', "does not know this URL")])
def test_a_heartbeat_that_is_refused_with_status_200_has_failed(body: str, logged: str, new_rig: NewRig, cleanup: contextlib.ExitStack) -> None:
    receiver = cleanup.enter_context(contextlib.closing(fake_s3.LoopbackServer(lambda _: fake_s3.Response(200, body=body.encode()))))
    r = new_rig("engram")
    url = r.folder / "url"
    url.write_text(f"{receiver.url}/mistyped")
    url.chmod(0o600)
    r.keeper.configure(cluster_more=f"heartbeat_url_file: {url}")
    r.keeper.start()
    wait_for("the warning", lambda: logged in r.keeper.log())


@pytest.mark.slow
def test_the_heartbeat_comes_often_enough_for_a_receiver_that_allows_61_seconds(new_rig: NewRig, cleanup: contextlib.ExitStack) -> None:
    calls: list[float] = []

    def note(_: object) -> fake_s3.Response:
        calls.append(time.monotonic())
        return fake_s3.Response(200)

    receiver = cleanup.enter_context(contextlib.closing(fake_s3.LoopbackServer(note)))
    r = new_rig("engram")
    url = r.folder / "url"
    url.touch(0o600)
    url.write_text(receiver.url)
    r.keeper.configure(cluster_more=f"heartbeat_url_file: {url}")
    r.keeper.start()
    wait_for("two calls", lambda: len(calls) >= 2, seconds=120)
    assert calls[1] - calls[0] < 59
