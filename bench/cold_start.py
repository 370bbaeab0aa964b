"""The rows of `compare` that start one member on a large db, of which nothing is cached."""
import contextlib
import math
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from clients import built_load
from harness.limits import control_group, disk_group, evict_from_cache

GIB = 1 << 30
VALUE_BYTES = 10000
PATIENCE_SECONDS = 240


def cold_starts(server: Any, filler: str, db_bytes: int, memory_bytes: int, ends: dict[str, signal.Signals]) -> dict[str, float]:
    """The program `filler` writes the db. Seconds until the server serves after each of `ends`; infinite if it does not."""
    folder, keys, numbers = Path(server.data_dir), db_bytes // VALUE_BYTES, dict.fromkeys(ends, math.inf)
    with (disk_group(folder, read_bps=250 << 20, read_iops=3000) as disk,
          control_group("memory", {"limit_in_bytes": str(memory_bytes)}) as memory):
        measured, server.program = server.program, filler
        server.args = [f"--quota-backend-bytes={2 * db_bytes}"]
        server.restart()
        subprocess.run([built_load(), "fill", f"-endpoint={server.endpoint}", f"-keys={keys}", f"-count={keys}", f"-value-bytes={VALUE_BYTES}"],
                       check=True, stdout=subprocess.DEVNULL)
        server.program = measured
        with contextlib.suppress(TimeoutError):
            for name, how in ends.items():
                server.kill(how)
                evict_from_cache(folder)
                numbers[name] = server.start_timed(groups=(disk, memory), patience=PATIENCE_SECONDS)
        server.kill()
    return numbers


def measure_cold_start(tools: object, server: Any, n: Callable[..., int], wanted: set[str]) -> dict[str, float]:
    return cold_starts(server, server.program, n(4 * GIB), -1, {"killed": signal.SIGKILL, "stopped": signal.SIGTERM})


def measure_cold_large(tools: Any, server: Any, n: Callable[..., int], wanted: set[str]) -> dict[str, float]:
    return cold_starts(server, str(tools.etcd / "etcd"), n(10 * GIB), n(2 * GIB, least=GIB // 3),
                       {"from_etcd": signal.SIGTERM, "stopped": signal.SIGTERM})
