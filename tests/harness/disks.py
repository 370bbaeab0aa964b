"""File systems of a test's own that can lose power or be nearly full, and control over a program's syncs. Disks need root."""
import contextlib
import ctypes
import fcntl
import functools
import os
import shutil
import signal
import struct
import subprocess
from pathlib import Path

import rig
from engram_testing import ROOT, Skipped

CLONE_NEWNS = 0x20000
SHUTDOWN, WITHOUT_LOG_FLUSH = 0x8004587D, 2  # the same ioctl on ext4 and XFS


@functools.cache
def enter_own_mount_namespace():
    """For the calling thread and all that it starts. No mount outlives them."""
    if not os.path.exists("/dev/loop-control") or ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise Skipped("disks need root and loop devices")
    subprocess.run(["mount", "--make-rslave", "/"], check=True)


class Disk(contextlib.AbstractContextManager):
    def __init__(self, path, kind="ext4", mib=2048):
        enter_own_mount_namespace()
        self.path, self.image = path, path.with_suffix(".image")
        with self.image.open("wb") as image:
            image.truncate(mib << 20)
        subprocess.run([rig.tool(f"mkfs.{kind}"), "-q", *(["-m0"] if kind == "ext4" else []), self.image], check=True)
        path.mkdir()
        self.mount()

    def __exit__(self, *_):
        subprocess.run(["umount", "--lazy", self.path], check=True)
        self.image.unlink()

    def mount(self):
        subprocess.run(["mount", "-o", "loop", self.image, self.path], check=True)

    def flush(self):
        """Makes what the test itself wrote durable."""
        subprocess.run(["sync", "--file-system", self.path], check=True)

    def leave_free(self, mib):
        with (self.path / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(self.path).free - (mib << 20))

    def shut_down(self):
        folder = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            # On any other file system, the call would end one of the machine's disks.
            device = os.fstat(folder).st_dev
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            if not self.image.samefile(backing.read_text().strip()):
                raise AssertionError(f"{self.path} is not on the test's own loop device")
            fcntl.ioctl(folder, SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        finally:
            os.close(folder)


def cut_power(disks, processes):
    """Ends the processes, and drops all that they have not synced. Writes are neither torn nor reordered."""
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    for disk in disks:
        disk.shut_down()
    for process in processes:
        process.kill()
        process.wait()
    for disk in disks:
        subprocess.run(["umount", disk.path], check=True)
        disk.mount()


class Syncs:
    """Of the programs that run with `env`; see altered_syncs.c. It does not reach Go programs, which make their own system calls."""

    def __init__(self, path, delay_ms=0, skip=False):
        self.path = path
        path.write_bytes(struct.pack("qqq", delay_ms, skip, 0))
        self.env = {**os.environ, "LD_PRELOAD": str(ROOT / "build/release/bin/libengram_altered_syncs.so"), "ENGRAM_SYNC_FILE": str(path)}

    def stop_before(self, count):
        """The process stops before so many more syncs are complete; 0: never."""
        with self.path.open("r+b") as file:
            os.pwrite(file.fileno(), struct.pack("q", count), 16)

    def stopped(self):
        return struct.unpack("qqq", self.path.read_bytes())[2] <= 0
