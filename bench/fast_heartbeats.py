#!/usr/bin/env python3
"""Runs three Engram members and three etcd members at the same time, under a steady load, with a short election timeout or throttled CPUs.
Counts the elections, all of which are needless, and then times the replacement of a frozen leader."""
import argparse
import contextlib
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tests/integration"), str(HERE.parent / "tests/integration/keeper")]
from clients import fetched  # noqa: E402
from engram_testing import ENGRAM, b64, wait_for  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.limits import control_group, join  # noqa: E402

FREEZES = 9
PERIOD_US = 100_000
NEIGHBOUR = """
import random, time
while True:
    time.sleep(random.expovariate(1 / 12))
    end = time.monotonic() + random.expovariate(1 / 2)
    while time.monotonic() < end:
        pass
"""


def term(cluster: Cluster) -> int:
    return max(int(node.status()["raftTerm"]) for node in cluster.nodes)


@contextlib.contextmanager
def throttled(cluster: Cluster, percent: int) -> Iterator[list[Path]]:
    """Gives each member a quota of CPU, which a neighbour uses up at random times, for 2 s of 14 on average."""
    with contextlib.ExitStack() as stack:
        groups = []
        for node in cluster.nodes if percent else ():
            group = stack.enter_context(control_group("cpu", {"cfs_period_us": str(PERIOD_US), "cfs_quota_us": str(PERIOD_US * percent // 100)}))
            neighbour = stack.enter_context(subprocess.Popen([sys.executable, "-I", "-c", NEIGHBOUR]))
            stack.callback(neighbour.kill)
            for pid in (node.process.pid, neighbour.pid):
                join(group, pid)
            groups.append(group)
        yield groups


def throttled_periods(group: Path) -> int:
    return int(dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())["nr_throttled"])


def steady_load(name: str, cluster: Cluster, seconds: int, rate: int) -> dict[str, float]:
    """Puts of 2 KiB, one at a time, through each of the first followers in turn."""
    connections = [http.client.HTTPConnection(node.endpoint, timeout=60) for node in cluster.followers()]
    first_term = seen_term = term(cluster)
    began, failed = time.monotonic(), 0
    times: list[float] = []
    while (sent := time.monotonic()) < began + seconds:
        connection = connections[len(times) % len(connections)]
        connection.request("POST", "/v3/kv/put", json.dumps({"key": b64(f"/key/{len(times) % 2000}"), "value": b64(os.urandom(2048))}))
        header = json.load(connection.getresponse()).get("header")
        times.append(time.monotonic() - sent)
        if header is None:
            failed += 1
        elif int(header["raft_term"]) > seen_term:
            seen_term = int(header["raft_term"])
            print(f"{name}: term {seen_term} after {sent - began:.0f} s, load average {os.getloadavg()[0]:.1f}", file=sys.stderr, flush=True)
        time.sleep(max(0, 1 / rate - times[-1]))
    return {"elections": term(cluster) - first_term, "puts": len(times), "failed puts": failed,
            "p99 of puts, s": statistics.quantiles(times, n=100)[-1], "slowest put, s": max(times)}


def replace_frozen_leader(cluster: Cluster) -> float:
    """Seconds from SIGSTOP, and a put that is lost, until a put succeeds under the next leader."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    old = follower.status()["leader"]
    leader.pause()
    began = time.monotonic()
    with contextlib.closing(http.client.HTTPConnection(follower.endpoint)) as lost:
        lost.request("POST", "/v3/kv/put", json.dumps({"key": b64("lost")}))
        wait_for("another leader", lambda: follower.status().get("leader", old) != old)
        follower.put("after", "the election")
        took = time.monotonic() - began
    time.sleep(1.5)  # an earlier return would make Engram wait longer next time
    leader.resume()
    wait_for("the old leader to follow", lambda: leader.status().get("leader", old) != old)
    time.sleep(2)
    return took


def measure(name: str, program: str, options: argparse.Namespace) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="engram-heartbeats-", dir=options.dir) as folder, Cluster(Path(folder)) as cluster:
        timers = [f"--heartbeat-interval={options.heartbeat}", f"--election-timeout={10 * options.heartbeat}"] if options.heartbeat else []
        cluster.start_new(3, [program] * 3, args=[*timers, "--auto-compaction-retention=5m"])
        with throttled(cluster, options.cpu_percent) as groups:
            numbers = steady_load(name, cluster, options.seconds, options.rate)
            numbers["throttled periods of all members"] = sum(map(throttled_periods, groups))
        numbers["early elections begun"] = sum(node.output().count("starting an election early") for node in cluster.nodes)
        print(f"{name}: {numbers}", file=sys.stderr, flush=True)
        frozen = [replace_frozen_leader(cluster) for _ in range(FREEZES)]
    return numbers | {"frozen leader replaced, median, s": statistics.median(frozen), "frozen leader replaced, slowest, s": max(frozen)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--seconds", type=int, default=3600, help="duration of the load")
    parser.add_argument("--rate", type=int, default=20, help="puts a second")
    parser.add_argument("--heartbeat", type=int, default=30, help="in ms; the election timeout is ten times as long; 0: the defaults")
    parser.add_argument("--cpu-percent", type=int, default=0, help="of a core for each member, which needs root and cgroup v1; 0: no limit")
    parser.add_argument("--dir", default="/var/tmp", help="where the data directories go")
    options = parser.parse_args()
    with ThreadPoolExecutor() as pool:
        etcd = pool.submit(measure, "etcd", str(fetched("etcd") / "etcd"), options)
        engram = pool.submit(measure, "Engram", ENGRAM, options)
    print("| | etcd | Engram |\n|---|--:|--:|")
    for name, value in etcd.result().items():
        print(f"| {name} | {round(value, 3)} | {round(engram.result()[name], 3)} |")


if __name__ == "__main__":
    main()
