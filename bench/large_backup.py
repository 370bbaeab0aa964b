#!/usr/bin/env python3
"""The keeper backs up and restores a db that is larger than the memory that it may use. The values do not compress.

Prints one JSON object. Needs four times the db's size on the disk. Status 77: skipped, no Go 1.27 or no control groups.
"""
import argparse
import functools
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.dont_write_bytecode = True
sys.path[:0] = [str(ROOT / "tests"), str(ROOT / "tests/integration")]
from clients import built_load  # noqa: E402
from cold_start import GIB, VALUE_BYTES  # noqa: E402
from engram_testing import Server  # noqa: E402
from larger_than_memory import STORED_BYTES, report  # noqa: E402
from harness.limits import join  # noqa: E402


def run_limited(memory: Path, command: list[str]) -> float:
    """Returns the seconds that it took. The group's limit covers the page cache too, and the kernel kills what exceeds it."""
    began = time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, preexec_fn=lambda: join(memory, os.getpid()))
    return time.monotonic() - began


def hash_of(server: Server, revision: str) -> int:
    return int(json.loads(subprocess.check_output([ROOT / "build/bin/engramctl", f"--endpoints={server.endpoint}", "--command-timeout=1h", "-w", "json",
                                                   "endpoint", "hashkv", f"--rev={revision}"]))[0]["HashKV"]["hash"])


def measure(keeper: str, server: Server, db_bytes: int, memory: Path) -> dict[str, float]:
    folder, keys = Path(server.data_dir).parent, db_bytes // STORED_BYTES
    subprocess.run([built_load(), "fill", f"-endpoint={server.start().endpoint}", f"-keys={keys}", f"-count={keys}", f"-value-bytes={VALUE_BYTES}"],
                   check=True, stdout=subprocess.DEVNULL)
    revision = server.get("any")["header"]["revision"]
    expected = hash_of(server, revision)
    numbers = {"db_gib": Path(server.data_dir, "member/snap/db").stat().st_size / GIB}

    (folder / "store").mkdir()
    run_limited(memory, [keeper, "init", f"--endpoints=http://{server.endpoint}", f"--store={folder}/store", f"--dir={folder}/keeper"])
    with (folder / "keeper/keeper.yaml").open("a") as config:
        config.write(f"spool_max: {2 * db_bytes >> 20}MiB\n")
    configured = [keeper, f"--config={folder}/keeper/keeper.yaml"]
    numbers["backup_seconds"] = run_limited(memory, [*configured, "backup"])
    server.kill()
    shutil.rmtree(server.data_dir)
    numbers["restore_seconds"] = run_limited(memory, [*configured, "restore", "--to=latest", "--no-bump", f"--data-dir={server.data_dir}"])
    if hash_of(server.start(), revision) != expected:
        raise RuntimeError("the restored member has another hash than the original")
    return numbers


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--db-gib", type=float, default=12)
    parser.add_argument("--memory-gib", type=float, default=2)
    parser.add_argument("--keeper", default=str(ROOT / "build/bin/engram-keeper"))
    parser.add_argument("--dir", default="/var/tmp", help="where the files go")
    options = parser.parse_args()
    return report(options, functools.partial(measure, options.keeper))


if __name__ == "__main__":
    sys.exit(main())
