"""A db that is larger than the memory which its server may use."""
import random
import tempfile
from pathlib import Path

import pytest
from engram_testing import b64, running
from harness.limits import control_group, evict_from_cache

KEYS = 40_000  # above 128 MiB, so that a start does not read them
VALUE = b64("v" * 3500)
MEMORY_BYTES = 96 << 20


def read_bytes(server):
    return int(Path(f"/proc/{server.process.pid}/io").read_text().split("read_bytes:")[1].split()[0])


def major_faults(server):
    return int(Path(f"/proc/{server.process.pid}/stat").read_text().rsplit(")", 1)[1].split()[9])


@pytest.fixture
def disk_path():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        yield Path(folder)


@pytest.mark.slow
def test_a_list_reads_only_its_pages_and_a_scan_reads_ahead(disk_path):
    numbers = random.Random(1).sample(range(KEYS), KEYS)
    with running(disk_path / "data", args=["--election-timeout=50000"]) as server:  # which delays the scrub
        for first in range(0, KEYS, 100):
            server.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"/pods/{number:06}"), "value": VALUE}} for number in numbers[first:first + 100]]})
        server.stop()
        with control_group("memory", {"limit_in_bytes": str(MEMORY_BYTES)}) as group:
            command = server.command
            server.command = lambda: ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh", *command()]
            evict_from_cache(disk_path)
            server.start()
            before = read_bytes(server)
            assert len(server.ok("/v3/kv/range", {"key": b64("/pods/"), "range_end": b64("/pods0"), "limit": 100})["kvs"]) == 100
            assert 100 * 3500 < read_bytes(server) - before < 100 * 40_000

            before = major_faults(server)
            server.ok("/v3/maintenance/hashkv")
            assert major_faults(server) - before < KEYS / 10
            server.kill()
