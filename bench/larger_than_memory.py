#!/usr/bin/env python3
"""One member whose db is larger than its memory, half of it history: the time to start, and the p99 of puts beside each long scan.

Prints one JSON object. Status 77: skipped, no Go 1.27 or no control groups.
"""
import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tests/integration")]
from clients import SKIPPED, Skipped, built_load, fetched, puts_at_rest  # noqa: E402
from cold_start import GIB, VALUE_BYTES  # noqa: E402
from engram_testing import Server, wait_for  # noqa: E402
from harness.limits import control_group, evict_from_cache, join  # noqa: E402

STORED_BYTES = 10300  # of such a value in the db
WINDOWS = 3
WINDOW_SECONDS = 8
PACED_KEYS = 10000


def p99_of_puts(server: Server) -> float:
    """The median of several windows, because a virtual machine stands still now and then, also at rest."""
    return statistics.median(float(puts_at_rest(server, PACED_KEYS, WINDOW_SECONDS)["p99"]) for _ in range(WINDOWS))


def scan(server: Server, name: str, *command: str) -> dict[str, float]:
    """The p99 of puts just before the command, and during its first windows."""
    p99_of_puts(server)  # the disk may still be busy with the step before, and a slow baseline would flatter the scan
    at_rest = p99_of_puts(server)
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            beside = p99_of_puts(server)
            if process.poll() is not None:
                raise RuntimeError(f"the {name} ended before its measurement, with status {process.returncode}; use a larger db")
        finally:
            process.kill()
    print(f"{name}: {beside * 1e3:.1f} ms, {at_rest * 1e3:.1f} ms before", file=sys.stderr)
    return {f"p99_before_{name}": at_rest, f"p99_{name}": beside}


def measure(server: Server, db_bytes: int, memory: Path) -> dict[str, float]:
    records = db_bytes // STORED_BYTES
    join(memory, server.start().process.pid)
    subprocess.run([built_load(), "fill", f"-endpoint={server.endpoint}", f"-keys={records // 2}", f"-count={records}", f"-value-bytes={VALUE_BYTES}"],
                   check=True, stdout=subprocess.DEVNULL)
    server.stop()
    evict_from_cache(Path(server.data_dir))
    began = time.monotonic()
    join(memory, server.start(wait=False).process.pid)
    wait_for("the start", lambda: server.says("ready to serve client requests"))
    numbers = {"db_gib": Path(server.data_dir, "member/snap/db").stat().st_size / GIB, "start_seconds": time.monotonic() - began}
    etcdctl = [str(fetched("etcd") / "etcdctl"), f"--endpoints={server.endpoint}", "--command-timeout=1h"]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as elsewhere:
        numbers |= scan(server, "snapshot", *etcdctl, "snapshot", "save", f"{elsewhere}/db")
    numbers |= scan(server, "stream", str(built_load()), "stream", f"-endpoint={server.endpoint}")
    # The server goes on with these two when their client has gone.
    numbers |= scan(server, "range", *etcdctl, "get", "--prefix", "--sort-by=VALUE", "--order=ASCEND", "--limit=1", "/")  # reads every value
    server.kill()
    join(memory, server.start().process.pid)
    numbers |= scan(server, "compaction", *etcdctl, "compact", "--physical", server.get("any")["header"]["revision"])
    return numbers


def report(options: argparse.Namespace, measurement: Callable[[Server, int, Path], dict[str, float]], program: str | None = None) -> int:
    """Prints the figures of a new server and memory group. Returns the exit status."""
    db_bytes = int(options.db_gib * GIB)
    try:
        with (tempfile.TemporaryDirectory(prefix="engram-large-", dir=options.dir) as folder,
              control_group("memory", {"limit_in_bytes": str(int(options.memory_gib * GIB))}) as memory):
            server = Server(Path(folder, "data"), program=program, args=[f"--quota-backend-bytes={2 * db_bytes}"])
            try:
                print(json.dumps(measurement(server, db_bytes, memory)))
            finally:
                server.kill()
    except Skipped as reason:
        print(reason)
        return int(SKIPPED)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--db-gib", type=float, default=30)
    parser.add_argument("--memory-gib", type=float, default=8)
    parser.add_argument("--engram")
    parser.add_argument("--dir", default="/var/tmp", help="where the data directory goes")
    options = parser.parse_args()
    return report(options, measure, options.engram)


if __name__ == "__main__":
    sys.exit(main())
