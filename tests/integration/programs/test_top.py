"""`engramctl top` against a model of what was written."""
import base64
import collections
import json
import os
import random
import subprocess
import sys
import threading

import pytest
from engram_testing import BIN, b64, free_port
from server_testing import server_program

pytestmark = pytest.mark.usefixtures("without_autopilot")
COUNTS = ("keys", "bytes", "history_versions", "history_bytes", "writes")


def ctl(*args, **environment):
    return subprocess.run([f"{BIN}/engramctl", "--command-timeout=100s", *map(str, args)], capture_output=True, timeout=200, env={**os.environ, **environment})


def top(*args, **environment):
    done = ctl("top", "-w", "json", *args, **environment)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def by_prefix(report):
    return {base64.b64decode(row["prefix_base64"]): {name: row[name] for name in COUNTS} for row in report["prefixes"]}


def fill(server, rng):
    """Random writes with a compaction in the middle; returns the expected rows."""
    live, expected = {}, collections.defaultdict(lambda: dict.fromkeys(COUNTS, 0))
    groups = {f"/registry/{kind}/ns/{i}".encode(): f"/registry/{kind}/".encode() for kind in ("pods", "events") for i in range(5)}
    groups |= {b"flat": b"flat", b"/registry/health": b"/registry/health", b"a//b/c": b"a//b/"}
    for step in range(120):
        if step == 60:
            revision = server.put("flat", "")["header"]["revision"]
            live[b"flat"] = 4
            server.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
            expected.clear()
        key = rng.choice(list(groups))
        row = expected[groups[key]]
        row["writes"] += 1
        existed = key in live
        if existed:
            row["history_versions"] += 1
            row["history_bytes"] += live.pop(key)
        if existed and rng.random() < 0.3:
            server.ok("/v3/kv/deleterange", {"key": b64(key)})
            row["history_versions"] += 1
            row["history_bytes"] += len(key)
        else:
            value = rng.randbytes(rng.choice([0, 10, 9000]))
            server.put(key, value)
            live[key] = len(key) + len(value)
    for key, size in live.items():
        expected[groups[key]]["keys"] += 1
        expected[groups[key]]["bytes"] += size
    return dict(expected)


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_member_and_its_snapshot_match_the_model(kind, tmp_path, seed, new_member):
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    server = new_member(server_program(kind), args=["--unsafe-no-fsync"])
    expected = fill(server, random.Random(seed))
    live = top(f"--endpoints={server.endpoint}", "--sample=0", TMPDIR=temporary)
    assert ctl(f"--endpoints={server.endpoint}", "snapshot", "save", tmp_path / "s.db").returncode == 0
    assert by_prefix(live) == expected
    assert (live["revision"], live["compact_revision"]) == (122, 62)
    assert list(temporary.iterdir()) == []

    saved = (tmp_path / "s.db").read_bytes()
    assert by_prefix(top("--file", tmp_path / "s.db")) == expected
    limited = top("--file", tmp_path / "s.db", "--limit=1", "--sort-by=keys")
    assert limited["prefixes"][0]["keys"] == max(row["keys"] for row in expected.values())
    assert limited["other"]["prefixes"] == len(expected) - 1
    for name in COUNTS:
        assert limited["total"][name] == limited["prefixes"][0][name] + limited["other"][name] == sum(row[name] for row in expected.values())
    assert by_prefix(top("--file", tmp_path / "s.db", "/registry/pods/", "--depth=1")) == {b"/registry/pods/ns/": expected[b"/registry/pods/"]}
    assert (tmp_path / "s.db").read_bytes() == saved

    (tmp_path / "cut.db").write_bytes(saved[:-5000])
    refused = ctl("top", "--file", tmp_path / "cut.db")
    assert (refused.returncode, refused.stdout) == (1, b"")


def test_the_write_rate_names_the_writer_and_keys_are_escaped(tmp_path, new_member):
    server = new_member()
    server.put(b"\x1b[2J\n\xff \\", "x" * 1000)
    stop = threading.Event()

    def write():
        while not stop.wait(0.01):
            server.put("/busy/app/k", "v")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        report = top(f"--endpoints={server.endpoint}", "--sample=3s", "--sort-by=rate")
    finally:
        stop.set()
        writer.join()
    busy, idle = report["prefixes"]
    assert busy["prefix"] == "/busy/app/" and 0 < busy["writes_per_second"] <= 110
    assert busy["write_bytes_per_second"] == pytest.approx(12 * busy["writes_per_second"], abs=0.01)
    assert (idle["prefix"], idle["writes_per_second"]) == (r"\x1b[2J\x0a\xff\x20\x5c", 0)
    for form in ("simple", "table"):
        text = ctl("top", f"--endpoints={server.endpoint}", "--sample=0", "-w", form).stdout
        assert idle["prefix"].encode() in text and b"\x1b" not in text
    assert b"use --endpoints" in ctl("top", "--file", server.db).stderr
    assert b"set TMPDIR" in ctl("top", f"--endpoints={server.endpoint}", TMPDIR=tmp_path / "missing").stderr
    # `t` meant `txn` before there was `top`.
    assert b"transaction" in ctl("t", "--help").stdout


@pytest.mark.slow
def test_values_do_not_become_resident(tmp_path, new_member):
    def peak_mib(server, name):
        assert ctl(f"--endpoints={server.endpoint}", "snapshot", "save", tmp_path / name).returncode == 0
        # A small parent, since a child's peak starts at the size of its parent.
        peak = "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True); print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
        done = subprocess.run([sys.executable, "-c", peak, f"{BIN}/engramctl", "top", "--file", tmp_path / name], capture_output=True, check=True, timeout=200)
        return int(done.stdout.split()[-1]) / 1024

    server = new_member(args=["--unsafe-no-fsync"])
    empty = peak_mib(server, "empty.db")
    for number in range(100):  # 100 MB
        server.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"/{number}/{i}"), "value": b64("x" * 50_000)}} for i in range(20)]})
    assert peak_mib(server, "full.db") - empty < 50


@pytest.mark.parametrize("args", [["a", "b"], ["--depth=0"], ["--separator="], ["--sort-by=x"], ["--sample=-1s"], ["--file=x", "--sort-by=rate"]])
def test_bad_arguments_get_one_line(args):
    done = ctl("top", f"--endpoints=127.0.0.1:{free_port()}", *args)
    assert (done.returncode, done.stderr.count(b"\n")) == (128, 1)
