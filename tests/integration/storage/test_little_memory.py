"""A db that is larger than the memory which its server may use."""
import base64
import contextlib
import hashlib
import http.client
import itertools
import json
import mmap
import random
import resource
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from engram_testing import b64, running, wait_for
from harness.limits import control_group, disk_group, evict_from_cache, join

KEYS = 40_000  # above 128 MiB, so that a start does not read them
VALUE = b64("v" * 3500)
MEMORY_BYTES = 96 << 20


def read_bytes(server):
    return int(Path(f"/proc/{server.process.pid}/io").read_text().split("read_bytes:")[1].split()[0])


def read_by_ended_servers():
    return 512 * resource.getrusage(resource.RUSAGE_CHILDREN).ru_inblock


def major_faults(server):
    return int(Path(f"/proc/{server.process.pid}/stat").read_text().rsplit(")", 1)[1].split()[9])


@pytest.fixture
def server():
    """Stopped, with its keys scattered over the file. It has little memory from its next start on."""
    numbers = random.Random(1).sample(range(KEYS), KEYS)
    with (tempfile.TemporaryDirectory(dir="/var/tmp") as folder, control_group("memory", {"limit_in_bytes": str(MEMORY_BYTES)}) as group,
          running(Path(folder, "data"), args=["--election-timeout=50000"]) as server):  # which delays the scrub
        for first in range(0, KEYS, 100):
            server.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"/pods/{number:06}"), "value": VALUE}} for number in numbers[first:first + 100]]})
            if first == KEYS // 2:
                server.put("/registry/victim", "VICTIM" * 100)
        server.stop()
        command = server.command
        server.command = lambda: ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh", *command()]
        yield server
        server.kill()


def start_cold(server):
    evict_from_cache(Path(server.data_dir))
    server.start()
    return read_bytes(server)


def list_pods(server, limit):
    return server.ok("/v3/kv/range", {"key": b64("/pods/"), "range_end": b64("/pods0"), "limit": limit})["kvs"]


@pytest.mark.slow
def test_a_list_reads_only_its_pages_and_a_scan_reads_ahead(server):
    before = start_cold(server)
    assert len(list_pods(server, 100)) == 100
    assert 100 * 3500 < read_bytes(server) - before < 100 * 40_000

    before = major_faults(server)
    server.ok("/v3/maintenance/hashkv")
    assert major_faults(server) - before < KEYS / 10


@pytest.mark.slow
def test_a_list_reads_no_free_pages_of_a_file_that_is_mostly_free(server):
    server.start()
    revision = server.ok("/v3/kv/deleterange", {"key": b64("/pods/004000"), "range_end": b64("/pods0")})["header"]["revision"]
    server.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    server.stop()
    server.start()
    assert int(server.ok("/v3/maintenance/status")["dbSizeInUse"]) < MEMORY_BYTES / 2
    evict_from_cache(Path(server.data_dir))
    before = read_bytes(server)
    assert len(list_pods(server, 100)) == 100
    assert read_bytes(server) - before < 100 * 40_000


@pytest.mark.slow
def test_scans_that_pause_for_writes_are_whole(server):
    start_cold(server)
    with ThreadPoolExecutor() as pool:
        image = pool.submit(server.http, "POST", "/v3/maintenance/snapshot", "{}")
        pods = pool.submit(list_pods, server, 2000)
        for number in itertools.takewhile(lambda _: not (image.done() and pods.done()), itertools.count()):
            server.put("/lease", str(number))
    *blobs, digest = (base64.b64decode(json.loads(line)["result"]["blob"]) for line in image.result()[2].splitlines())
    assert sum(map(len, blobs)) > KEYS * 3500 and hashlib.sha256(b"".join(blobs)).digest() == digest
    assert [(kv["key"], kv["value"]) for kv in pods.result()] == [(b64(f"/pods/{number:06}"), VALUE) for number in range(2000)]


@pytest.mark.slow
def test_a_burst_of_lists_waits_for_a_slow_disk_and_none_is_refused(server):
    start_cold(server)
    resource.setrlimit(resource.RLIMIT_NOFILE, 2 * resource.getrlimit(resource.RLIMIT_NOFILE)[1:])
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(http.client.HTTPConnection(server.endpoint, timeout=60))) for _ in range(1500)]
        for connection in connections:
            connection.connect()
        join(stack.enter_context(disk_group(Path(server.data_dir), read_iops=1000)), server.process.pid)
        for number, connection in enumerate(connections):
            connection.request("POST", "/v3/kv/range", json.dumps({"key": b64(f"/pods/{20 * number:06}"), "range_end": b64("/pods0"), "limit": 2}))
        assert {connection.getresponse().status for connection in connections} == {200}


@pytest.mark.slow
def test_a_damaged_page_ends_the_member_without_a_read_of_the_rest(server):
    server.args = [*server.args, "--engram-autopilot=false"]  # which would start it again for a repair, and a start surveys the db
    with open(f"{server.data_dir}/member/snap/db", "r+b") as file, mmap.mmap(file.fileno(), 0) as db:
        db[db.find(b"VICTIM")] ^= 1
    before = start_cold(server) + read_by_ended_servers()
    with contextlib.suppress(OSError):
        server.call("/v3/kv/range", {"key": b64("/registry/victim")})
    wait_for("the end", server.died)
    assert read_by_ended_servers() - before < KEYS * 3500 / 10
    assert server.says("does not match its checksum") and not server.says("/registry/victim")

    server.start(wait=False)
    wait_for("the refusal", server.died)
    assert server.says("/registry/victim")
