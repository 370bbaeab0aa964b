"""The streams of engramctl outlive their token, and a lock's command runs only with the lock."""
import contextlib
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from engram_testing import BIN, b64, wait_for
from harness.cluster import Node


@pytest.mark.parametrize("end", ["restart", "expiry", "none"])
def test_a_lock_a_lease_and_a_watch_go_on(new_member: Callable[..., Node], tmp_path: Path, end: str) -> None:
    (tmp_path / "key").write_text("secret")
    jwt = [f"--auth-token=jwt,sign-method=HS256,priv-key={tmp_path}/key,ttl=3s"]
    member = new_member(args=["--bcrypt-cost=4", *(jwt if end == "expiry" else [])])
    command = [f"{BIN}/engramctl", f"--endpoints={member.endpoint}", "--user=root:p", "--dial-timeout=20s"]

    def ctl(line: str) -> str:
        return subprocess.run([*command, *line.split()], check=True, capture_output=True, text=True).stdout

    @contextlib.contextmanager
    def running(line: str) -> Iterator[Callable[[], str]]:
        path = tmp_path / line.split()[0]
        with path.open("w") as output, subprocess.Popen([*command, *line.split()], stdout=output) as process:
            try:
                yield path.read_text
                assert process.poll() is None, line
            finally:
                process.kill()

    for line in ("user add root:p", "user grant-role root root"):
        ctl(line)
    if end != "none":
        ctl("auth enable")
    lease = ctl("lease grant 6").split()[1]
    with running("lock --ttl=6 l") as lock, running(f"lease keep-alive {lease}") as renewals, running("watch --rev=1 k") as events:
        ctl("put k before")
        wait_for("the streams", lambda: lock() and renewals() and "before" in events())
        if end == "restart":
            member.kill()
            member.start()
        elif end == "none":
            ctl("auth enable")
        before = renewals().count("\n")
        wait_for("renewals for longer than the TTL", lambda: renewals().count("\n") >= before + 6)
        ctl("put k after")
        wait_for("the event", lambda: "after" in events())
        assert lock().split()[0] in ctl("get --prefix l/")


def test_a_waiter_whose_key_is_deleted_does_not_run_its_command(member: Node, tmp_path: Path) -> None:
    member.put("l/holder", "v")
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={member.endpoint}", "lock", "l", "touch", tmp_path / "ran"]) as waiter:
        wait_for("the waiter's key", lambda: len(member.get("l/", "l0")["kvs"]) == 2)
        member.ok("/v3/kv/deleterange", {"key": b64("l/"), "range_end": b64("l0")})
    assert (waiter.returncode, (tmp_path / "ran").exists()) == (1, False)


@pytest.mark.parametrize("words", ["lock l true", "elect e me", "elect -l e"])
def test_a_signal_ends_the_wait_for_a_silent_server(words: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [f"{BIN}/engramctl", f"--endpoints=127.0.0.1:{silent.getsockname()[1]}", *words.split()]
        with subprocess.Popen(command) as process, silent.accept()[0]:
            try:
                process.terminate()
                assert process.wait(timeout=60) == 1
            finally:
                process.kill()
