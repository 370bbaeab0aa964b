#!/usr/bin/env python3
"""Measures the server's CPU for each RPC with each of its options, the JSON gateway and /metrics, beside etcd in the same run.

Each size is a store with that many keys of 500 bytes, all written twice, and a lease on half of them. A ratio above 1 is more CPU than etcd's.
Status 0: measured, whatever the outcome; 1: a call failed; 77: skipped, no etcd.
"""
import argparse
import json
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tests/integration")]
from call_rows import ROWS, Subject, Work  # noqa: E402
from clients import SKIPPED, Skipped, fetched  # noqa: E402
from engram_testing import ENGRAM  # noqa: E402


def cpu_seconds(subject: Subject) -> float:
    """Of all threads of the server. The number is that of clock_getcpuclockid(3)."""
    return time.clock_gettime((~subject.server.process.pid << 3) | 2)


def measure(subject: Subject, prepare: Callable[[Subject], Work], seconds: float) -> float:
    """CPU for one call. The row is repeated for `seconds`, and its preparation does not count."""
    cpu, calls, end = 0.0, 0, time.monotonic() + seconds
    while not calls or time.monotonic() < end:
        work = prepare(subject)
        before = cpu_seconds(subject)
        calls += work()
        cpu += cpu_seconds(subject) - before
    return cpu / calls


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", default="", metavar="REGEX", help="only the rows whose names have this")
    parser.add_argument("--list", action="store_true", help="print the names of the rows")
    parser.add_argument("--keys", default="10000,100000", help="the sizes (default %(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="the median counts (default %(default)s)")
    parser.add_argument("--seconds", type=float, default=0.2, help="for each row, round and server, at least (default %(default)s)")
    parser.add_argument("--engram", default=ENGRAM)
    parser.add_argument("--etcd", help="the peer: etcd 3.7.3 by default, or another build of Engram")
    parser.add_argument("--dir", default="/var/tmp", help="for the data (default %(default)s)")
    parser.add_argument("--json", type=Path, help="record every round in this file")
    options = parser.parse_args()
    rows = {name: prepare for name, prepare in ROWS.items() if re.search(options.rows, name)}
    if not rows:
        parser.error(f"no row has {options.rows!r}; see --list")
    if options.list:
        print("\n".join(rows))
        return 0

    programs = {"peer": options.etcd or str(fetched("etcd") / "etcd"), "engram": options.engram}
    results = []
    worst = dict.fromkeys(rows, 0.0)  # ratios
    print(f"{'row':34} {'keys':>7} {'peer, µs':>11} {'Engram, µs':>11} {'ratio':>6}")
    for keys in map(int, options.keys.split(",")):
        with (tempfile.TemporaryDirectory(dir=options.dir) as folder, Subject(programs["peer"], Path(folder, "peer"), keys) as peer,
              Subject(programs["engram"], Path(folder, "engram"), keys) as engram):
            for name, prepare in rows.items():
                rounds: dict[Subject, list[float]] = {peer: [], engram: []}
                for turn in range(options.rounds):
                    for subject in (engram, peer) if turn % 2 else (peer, engram):
                        rounds[subject].append(measure(subject, prepare, options.seconds))
                theirs, ours = statistics.median(rounds[peer]), statistics.median(rounds[engram])
                print(f"{name:34} {keys:7} {theirs * 1e6:11.1f} {ours * 1e6:11.1f} {ours / theirs:6.2f}", flush=True)
                worst[name] = max(worst[name], ours / theirs)
                results.append({"row": name, "keys": keys, "peer": rounds[peer], "engram": rounds[engram]})
    for bound in (1, 0.5):
        above = [name for name, ratio in worst.items() if ratio > bound]
        print(f"above {bound} of the peer's CPU: {', '.join(above) or 'none'}")
    if options.json:
        options.json.write_text(json.dumps(results))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Skipped as reason:
        print(reason)
        sys.exit(SKIPPED)
