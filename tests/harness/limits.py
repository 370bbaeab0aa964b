"""Limits and counters that the kernel applies to a server, whichever program it is."""
import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from unittest import SkipTest


@contextlib.contextmanager
def control_group(controller: str, settings: dict[str, str]) -> Iterator[Path]:
    """A new cgroup below this process's own, to which its processes return at the end."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    parent = next((Path(f"/sys/fs/cgroup/{controller}{path}") for _, name, path in lines if name == controller), None)
    if parent is None or not os.access(parent, os.W_OK):
        raise SkipTest(f"it needs root and the {controller} controller of cgroup v1")
    group = Path(tempfile.mkdtemp(prefix="engram-compare-", dir=parent))
    try:
        for name, value in settings.items():
            (group / f"{controller}.{name}").write_text(value)
        yield group
    finally:
        for pid in (group / "cgroup.procs").read_text().split():
            join(parent, int(pid))
        group.rmdir()


def join(group: Path, pid: int) -> None:
    (group / "cgroup.procs").write_text(str(pid))


def disk_group(folder: Path, **limits: int) -> contextlib.AbstractContextManager[Path]:
    """Limits such as `write_iops` or `read_bps`, on the disk of `folder`. They exist only for whole disks."""
    number = folder.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    if not device.exists():
        raise SkipTest(f"{folder} is not on a block device")
    disk = ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
    return control_group("blkio", {f"throttle.{name}_device": f"{disk} {limit}" for name, limit in limits.items()})


def written_bytes(group: Path) -> int:
    lines = (group / "blkio.throttle.io_service_bytes").read_text().splitlines()
    return sum(int(line.split()[2]) for line in lines if " Write " in line)


def evict_from_cache(folder: Path) -> None:
    for path in folder.rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def traced_syncs(pid: int, log: Path, delay_seconds: int = 0) -> Iterator[None]:
    """Each sync of the process adds "sync(" and its file to `log`, and is delayed."""
    delay = [f"--inject=fsync,fdatasync:delay_enter={delay_seconds}s"] if delay_seconds else []
    with subprocess.Popen(["strace", "-f", "-y", "--trace=fsync,fdatasync", *delay, f"--output={log}", f"--attach={pid}"],
                          stderr=subprocess.PIPE, text=True) as strace:
        try:
            said = strace.stderr.readline() if strace.stderr else ""
            if "attached" not in said:
                raise SkipTest(f"strace cannot attach: {said.strip()}")
            yield
        finally:
            strace.send_signal(signal.SIGINT)
            strace.communicate()


def with_slow_syncs(program: str, script: Path, delay_ms: int, every: int = 1) -> str:
    """Writes a script that becomes `program`, with a delay in `every` so many syncs."""
    command = [sys.executable, "-I", str(Path(__file__).with_name("slow_syncs.py")), str(delay_ms), str(every), os.path.abspath(program)]
    script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    script.chmod(0o755)
    return str(script)


def anonymous_mib(process: subprocess.Popen) -> float:
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024
