"""slow_syncs.py DELAY_MS EVERY PROGRAM [ARGUMENT...] becomes that program, with a delay before every so many of its syncs.

A seccomp filter passes only the syncs to a child. LD_PRELOAD does not reach Go programs, and strace slows their other system calls too."""
import contextlib
import ctypes
import fcntl
import itertools
import os
import platform
import signal
import struct
import sys
import threading

SECCOMP, FSYNC, FDATASYNC = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}[platform.machine()]
SET_PDEATHSIG, SET_NO_NEW_PRIVS = 1, 38
SET_MODE_FILTER, NEW_LISTENER = 1, 8
LOAD, JUMP_IF_EQUAL, RETURN, ALLOW, NOTIFY = 0x20, 0x15, 0x06, 0x7FFF0000, 0x7FC00000
RECEIVE, SEND, CONTINUE = 0xC0502100, 0xC0182101, 1
LIBC = ctypes.CDLL(None, use_errno=True)


def intercept_syncs() -> int:
    steps = [(LOAD, 0, 0, 0), (JUMP_IF_EQUAL, 2, 0, FSYNC), (JUMP_IF_EQUAL, 1, 0, FDATASYNC), (RETURN, 0, 0, ALLOW), (RETURN, 0, 0, NOTIFY)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    LIBC.prctl(SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    listener: int = LIBC.syscall(SECCOMP, SET_MODE_FILTER, NEW_LISTENER, struct.pack("HP", len(steps), ctypes.addressof(code)))
    if listener < 0:
        raise OSError(ctypes.get_errno(), "cannot install a seccomp filter")
    return listener


def delay_syncs(listener: int, seconds: float, every: int) -> None:
    # A call that a signal interrupts is withdrawn, and comes again.
    def release(call_id: bytes) -> None:
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(listener, SEND, call_id + struct.pack("qiI", 0, 0, CONTINUE))

    for number in itertools.count():
        with contextlib.suppress(FileNotFoundError):
            call_id = fcntl.ioctl(listener, RECEIVE, bytes(80))[:8]
            if number % every:
                release(call_id)
            else:
                threading.Timer(seconds, release, [call_id]).start()


def main() -> None:
    delay_ms, every, *command = sys.argv[1:]
    listener, parent = intercept_syncs(), os.getpid()
    if os.fork():
        os.execv(command[0], command)
    LIBC.prctl(SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() == parent:
        delay_syncs(listener, int(delay_ms) / 1000, int(every))


if __name__ == "__main__":
    main()
