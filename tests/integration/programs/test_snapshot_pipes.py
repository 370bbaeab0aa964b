"""`engramctl snapshot save` writes into what is no regular file."""
import hashlib
import os
import subprocess
from pathlib import Path

from engram_testing import BIN
from harness.cluster import Node


def save(member: Node, path: Path) -> bytes:
    command = [f"{BIN}/engramctl", f"--endpoints={member.endpoint}", "snapshot", "save", str(path)]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=120).stdout


def is_whole(snapshot: bytes) -> bool:
    return b"precious" in snapshot and hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]


def test_a_named_pipe_gets_the_snapshot(member: Node, tmp_path: Path) -> None:
    member.put("k", "precious" * 50_000)
    pipe, copy = tmp_path / "pipe", tmp_path / "copy"
    os.mkfifo(pipe)
    with subprocess.Popen(["cp", pipe, copy]) as reader:
        try:
            assert b"Snapshot saved" in save(member, pipe)
            assert pipe.is_fifo() and reader.wait(60) == 0
        finally:
            reader.kill()
    assert is_whole(copy.read_bytes())


def test_standard_output_gets_nothing_but_the_snapshot(member: Node, tmp_path: Path) -> None:
    member.put("k", "precious")
    link = tmp_path / "stdout"
    link.symlink_to("/proc/self/fd/1")  # as /dev/stdout, which a failure must not replace
    assert is_whole(save(member, link)) and link.is_symlink()


def test_a_file_is_written_through_its_descriptor(member: Node, tmp_path: Path) -> None:
    member.put("k", "precious")
    with (tmp_path / "copy").open("wb") as copy:
        command = [f"{BIN}/engramctl", f"--endpoints={member.endpoint}", "snapshot", "save", f"/dev/fd/{copy.fileno()}"]
        subprocess.run(command, pass_fds=[copy.fileno()], check=True, timeout=120)
    assert is_whole((tmp_path / "copy").read_bytes())
