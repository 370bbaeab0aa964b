#!/usr/bin/env python3
"""Runs three Engram members with autopilot and three etcd members at the same time, with a short election timeout and a steady load.
Counts the elections, all of which are needless, and then times the replacement of a frozen leader."""
import argparse
import http.client
import json
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tests/integration"), str(HERE.parent / "tests/integration/keeper")]
from clients import fetched  # noqa: E402
from engram_testing import ENGRAM, b64, wait_for  # noqa: E402
from harness.cluster import Cluster  # noqa: E402

FREEZES = 9


def term(cluster: Cluster) -> int:
    return max(int(node.status()["raftTerm"]) for node in cluster.nodes)


def steady_load(name: str, cluster: Cluster, seconds: int, rate: int) -> dict[str, float]:
    """Puts of 2 KiB, one at a time, through each member in turn."""
    connections = [http.client.HTTPConnection(node.endpoint, timeout=60) for node in cluster.nodes]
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
    """Seconds from SIGSTOP until a put succeeds under the next leader."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    old = follower.status()["leader"]
    leader.pause()
    began = time.monotonic()
    wait_for("another leader", lambda: follower.status().get("leader", old) != old)
    follower.put("after", "the election")
    took = time.monotonic() - began
    leader.resume()
    wait_for("the old leader to follow", lambda: leader.status().get("leader", old) != old)
    time.sleep(2)
    return took


def measure(name: str, program: str, flags: list[str], options: argparse.Namespace) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="engram-heartbeats-", dir=options.dir) as folder, Cluster(Path(folder)) as cluster:
        cluster.start_new(3, [program] * 3, args=[f"--heartbeat-interval={options.heartbeat}", f"--election-timeout={10 * options.heartbeat}",
                                                  "--auto-compaction-retention=5m", *flags])
        numbers = steady_load(name, cluster, options.seconds, options.rate)
        print(f"{name}: {numbers}", file=sys.stderr, flush=True)
        frozen = [replace_frozen_leader(cluster) for _ in range(FREEZES)]
    return numbers | {"frozen leader replaced, median, s": statistics.median(frozen), "frozen leader replaced, slowest, s": max(frozen)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--seconds", type=int, default=3600, help="duration of the load")
    parser.add_argument("--rate", type=int, default=20, help="puts a second")
    parser.add_argument("--heartbeat", type=int, default=30, help="in ms; the election timeout is ten times as long")
    parser.add_argument("--dir", default="/var/tmp", help="where the data directories go")
    options = parser.parse_args()
    with ThreadPoolExecutor() as pool:
        etcd = pool.submit(measure, "etcd", str(fetched("etcd") / "etcd"), [], options)
        engram = pool.submit(measure, "Engram", ENGRAM, ["--engram-autopilot"], options)
    print("| | etcd | Engram |\n|---|--:|--:|")
    for name, value in etcd.result().items():
        print(f"| {name} | {round(value, 3)} | {round(engram.result()[name], 3)} |")


if __name__ == "__main__":
    main()
