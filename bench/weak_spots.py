#!/usr/bin/env python3
"""Puts etcd, and then Engram with autopilot, into the situations in which a difference or a pacer of Engram is most likely to lose.
docs/internals/weak-spots.md has the results. Situations that use gRPC streams need the Python package grpcio."""
import argparse
import contextlib
import importlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tests/integration")]
from clients import built_load, fetched  # noqa: E402
from engram_testing import ENGRAM, wait_for  # noqa: E402
from harness.cluster import Cluster, Node  # noqa: E402
from harness.limits import control_group, evict_from_cache, traced_syncs, with_slow_syncs  # noqa: E402
from harness.peer_proxy import PeerProxy  # noqa: E402
from raw_grpc import field, fields  # noqa: E402

Situation = Callable[[Cluster, str], str]
SITUATIONS: dict[str, Situation] = {}
ALL_KEYS = field(1, b"\0") + field(2, b"\0")


def situation(function: Situation) -> Situation:
    SITUATIONS[function.__name__] = function
    return function


def start(cluster: Cluster, program: str, count: int = 1, *flags: str) -> Node:
    """Returns the leader."""
    leader: Node = cluster.start_new(count, [program] * count, args=flags).leader()
    return leader


def timed(action: Callable[[], object]) -> str:
    began = time.monotonic()
    action()
    return f"{time.monotonic() - began:.2f} s"


def fill(node: Node, count: int, value_bytes: int, keys: int = 0, in_flight: int = 256) -> None:
    subprocess.run([built_load(), "fill", f"-endpoint={node.endpoint}", f"-keys={keys or count}", f"-count={count}", f"-value-bytes={value_bytes}",
                    f"-in-flight={in_flight}"], check=True, stdout=subprocess.DEVNULL)


def revision(node: Node) -> int:
    return int(node.get("any")["header"]["revision"])


def term(node: Node) -> int:
    return int(node.status()["raftTerm"])


def member_id(node: Node) -> str:
    return str(node.status()["header"]["member_id"])


def channel(endpoint: str) -> Any:
    return importlib.import_module("grpc").insecure_channel(endpoint, [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)])


def watch(node: Node, watchers: int) -> Any:
    stream = channel(node.endpoint).stream_stream("/etcdserverpb.Watch/Watch")(iter([field(1, ALL_KEYS)] * watchers), timeout=300)
    for _ in range(watchers):
        next(stream)
    return stream


class Puts:
    def __init__(self) -> None:
        self.failed, self.slowest = 0, 0.0

    def __str__(self) -> str:
        return f"{self.failed} puts failed, the slowest took {self.slowest:.2f} s"


@contextlib.contextmanager
def writing(node: Node) -> Iterator[Puts]:
    """One client puts a key, with pauses of 20 ms."""
    puts, done = Puts(), threading.Event()

    def write() -> None:
        while not done.wait(0.02):
            began = time.monotonic()
            puts.failed += not node.try_put("steady", "v")
            puts.slowest = max(puts.slowest, time.monotonic() - began)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield puts
        finally:
            done.set()
        writer.result()


# --- pacers ---

@situation
def jittering_disk(cluster: Cluster, program: str) -> str:
    node = start(cluster, with_slow_syncs(program, cluster.folder / "slow", 15, every=12))
    return ", ".join(timed(lambda: fill(node, 2000, 256, in_flight=4)) for _ in range(4))


@situation
def copied_db(cluster: Cluster, program: str) -> str:
    node, ages = start(cluster, program), []
    with writing(node):
        time.sleep(3)
        for i in range(4):
            node.put("key", f"marker-{i}")
            ages.append(timed(lambda i=i: wait_for("the commit", lambda: b"marker-%d" % i in node.db.read_bytes())))  # type: ignore[misc]
    return f"a put is in the file after up to {max(ages)}"


@situation
def scan_beyond_memory(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    fill(node, 30000, 10000, in_flight=32)
    node.stop()
    evict_from_cache(cluster.folder)
    with control_group("memory", {"limit_in_bytes": str(320 << 20)}) as group:
        node.program = str(cluster.folder / "limited")
        Path(node.program).write_text(f'#!/bin/sh\necho $$ >"{group}/cgroup.procs"\nexec "{program}" "$@"\n')
        Path(node.program).chmod(0o755)
        with writing(node.start()):
            return timed(lambda: subprocess.run([fetched("etcd") / "etcdctl", f"--endpoints={node.endpoint}", "snapshot", "save", cluster.folder / "saved"],
                                                check=True, capture_output=True))


@situation
def burst_on_slow_link(cluster: Cluster, program: str) -> str:
    def narrow(data: bytes) -> bytes:
        time.sleep(len(data) / (4 << 20))
        return data

    cluster.proxied = True
    results = []
    for via in (start(cluster, program, 3), cluster.followers()[0]):
        for node in cluster.nodes:
            node.proxy.change = narrow
        put = channel(via.endpoint).unary_unary("/etcdserverpb.KV/Put")
        for count in (20, 40):
            began = time.monotonic()
            calls = [put.future(field(1, b"large") + field(2, bytes(512 << 10))) for _ in range(count)]
            results.append(f"{sum(call.exception() is not None for call in calls)} of {count} failed in {time.monotonic() - began:.1f} s")
            for node in cluster.nodes:
                wait_for("an empty queue", lambda node=node: node.try_put("small", "v"))
    return "through the leader: {}, {}; through a follower: {}, {}".format(*results)


@situation
def compaction_of_large_values(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    fill(node, 2000, 100000, keys=1000, in_flight=8)
    node.ok("/v3/maintenance/hash")
    return timed(lambda: node.ok("/v3/kv/compaction", {"revision": revision(node), "physical": True}))


@situation
def defragmentation(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    fill(node, 20000, 3000)
    with writing(node) as puts:
        took = timed(lambda: node.ok("/v3/maintenance/defragment"))
    return f"{took}; {puts}"


@situation
def defragmentation_on_slow_disk(cluster: Cluster, program: str) -> str:
    return defragmentation(cluster, with_slow_syncs(program, cluster.folder / "slow", 20))


@situation
def mass_expiry_on_slow_disk(cluster: Cluster, program: str) -> str:
    node = start(cluster, with_slow_syncs(program, cluster.folder / "slow", 20))
    grant = channel(node.endpoint).unary_unary("/etcdserverpb.Lease/LeaseGrant")
    for call in [grant.future(field(1, 3)) for _ in range(1000)]:
        call.result()
    with writing(node) as puts:
        time.sleep(8)
    return f"{len(node.ok('/v3/lease/leases').get('leases', []))} leases are left; {puts}"


@situation
def failed_snapshots(cluster: Cluster, program: str) -> str:
    def cut_snapshots(data: bytes) -> bytes:
        if data.startswith(b"POST /raft/snapshot"):
            raise ConnectionResetError
        return data

    cluster.proxied = True
    leader, behind = start(cluster, program, 3, "--snapshot-count=20", "--snapshot-catchup-entries=5"), cluster.followers()[0]
    behind.stop()
    fill(leader, 300, 10, in_flight=1)
    behind.proxy.change = cut_snapshots
    behind.start(wait=False)
    time.sleep(35)
    behind.proxy.change = bytes
    return timed(behind.await_ready)


@situation
def distant_reader(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    fill(node, 2000, 2000)
    with contextlib.closing(PeerProxy(SimpleNamespace(peer_port=node.client_port, hex_id=None), set(), latency=0.02)) as relay:
        return timed(lambda: subprocess.run([fetched("etcd") / "etcdctl", f"--endpoints=127.0.0.1:{relay.port}", "--command-timeout=1m", "get", "", "--prefix"],
                                            check=True, stdout=subprocess.DEVNULL))


# --- clients ---

@situation
def lagging_watchers(cluster: Cluster, program: str) -> str:
    def read(stream: Any) -> int:
        events = messages = 0
        while events < 80 * 1500:
            events += sum(number == 11 for number, _ in fields(next(stream)))
            messages += 1
        return messages

    node = start(cluster, program)
    streams = [watch(node, 80) for _ in range(4)]
    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(read, stream) for stream in streams]
        fill(node, 1500, 5, in_flight=1)
    return f"{time.monotonic() - began:.1f} s, {4 * 80 * 1500 / sum(reader.result() for reader in readers):.1f} events a message"


@situation
def paused_watcher(cluster: Cluster, program: str) -> str:
    node, results = start(cluster, program), []
    for count, size in ((5000, 2000), (500, 100000)):
        stream, events = watch(node, 1), 0
        fill(node, count, size, keys=1, in_flight=2)
        node.ok("/v3/kv/compaction", {"revision": revision(node)})
        while events < count and (more := len(next(stream)) // size):
            events += more
        stream.cancel()
        results.append(f"{events} of {count} events of {size} bytes")
    return ", ".join(results)


@situation
def paused_reader(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    fill(node, 10000, 3000)
    stream = channel(node.endpoint).unary_stream("/etcdserverpb.KV/RangeStream")(ALL_KEYS)
    time.sleep(70)
    with contextlib.suppress(importlib.import_module("grpc").RpcError):
        list(stream)
    return str(stream.code())


# --- starts ---

@situation
def start_without_quorum(cluster: Cluster, program: str) -> str:
    node = start(cluster, program, 3)
    cluster.kill_all()
    node.start(wait=False)
    time.sleep(10)
    with socket.socket() as probe:
        connects = probe.connect_ex(("127.0.0.1", node.client_port)) == 0
    read = subprocess.run([fetched("etcd") / "etcdctl", f"--endpoints={node.endpoint}", "get", "any", "--consistency=s"], capture_output=True, check=False)
    return f"a TCP probe passes: {connects}; a serializable read passes: {read.returncode == 0}"


@situation
def restart_beside_silent_member(cluster: Cluster, program: str) -> str:
    start(cluster, program, 3).put("key", "v")
    silent, restarted = cluster.followers()
    silent.pause()
    restarted.kill()
    return timed(restarted.start)


@situation
def lease_across_restart(cluster: Cluster, program: str) -> str:
    node = start(cluster, program)
    node.put("leased", "v", lease=node.ok("/v3/lease/grant", {"TTL": 3})["ID"])
    node.restart()
    return timed(lambda: wait_for("the expiry", lambda: "kvs" not in node.get("leased")))


@situation
def wal_copied_before_db(cluster: Cluster, program: str) -> str:
    node, results = start(cluster, program), []
    wal, old_wal = Path(node.data_dir, "member/wal"), cluster.folder / "wal"
    time.sleep(1)
    shutil.copytree(wal, old_wal)
    fill(node, 20, 10)
    node.stop()
    shutil.rmtree(wal)
    old_wal.rename(wal)
    node.start(wait=False)
    time.sleep(10)
    if node.died():
        return "it exits"
    if not node.says("ready to serve client requests"):
        return "it does not serve"
    for i in range(3):
        results.append((node.try_put(f"new{i}", "v"), "kvs" in node.get(f"new{i}")))
    return f"it serves; new puts are (acknowledged, stored): {results}"


@situation
def forced_without_flags(cluster: Cluster, program: str) -> str:
    node = start(cluster, program, 3)
    node.put("key", "v")
    cluster.kill_all()
    command = [word for word in node.command() if not word.startswith("--initial-")]
    node.command = lambda: [*command, "--force-new-cluster"]
    urls = node.start().ok("/v3/cluster/member/list")["members"][0]["peerURLs"]
    return f"it keeps its peer URL: {urls == [node.peer_url]}; the last put: {'kvs' in node.get('key')}"


# --- membership and leadership ---

@situation
def etcd_as_second_voter(cluster: Cluster, program: str) -> str:
    start(cluster, program)
    second = cluster.join("m2", program=str(fetched("etcd") / "etcd")).await_ready()
    with writing(second) as puts:
        time.sleep(2)
    return str(puts)


@situation
def removal_with_bare_quorum(cluster: Cluster, program: str) -> str:
    start(cluster, program, 5)
    first, second, via, _ = cluster.followers()
    request = {"ID": member_id(first)}
    time.sleep(1)
    first.kill()
    second.kill()
    via.restart()
    return timed(lambda: wait_for("the removal", lambda: cluster.try_call(via, "/v3/cluster/member/remove", request)))


@situation
def leader_removed_beside_frozen_member(cluster: Cluster, program: str) -> str:
    leader = start(cluster, program, 5)
    time.sleep(6)  # members count as connected after 5 s
    frozen, via, *_ = cluster.followers()
    frozen.pause()
    with writing(via) as puts:
        via.ok("/v3/cluster/member/remove", {"ID": member_id(leader)})
        time.sleep(4)
    return str(puts)


@situation
def transfer_to_frozen_member(cluster: Cluster, program: str) -> str:
    leader = start(cluster, program, 3)
    frozen, via = cluster.followers()
    request = {"targetID": member_id(frozen)}
    frozen.pause()
    with writing(via) as puts:
        subprocess.run([fetched("etcd") / "etcdctl", f"--endpoints={leader.endpoint}", "move-leader", f"{int(request['targetID']):x}"],
                       capture_output=True, check=False)
    return str(puts)


@situation
def leader_pauses(cluster: Cluster, program: str) -> str:
    before = term(start(cluster, program, 3))
    for i in range(30):
        leader = cluster.leader()
        time.sleep(1 + i / 150)
        leader.pause()
        time.sleep(0.85)
        leader.resume()
        time.sleep(0.3)
    return f"{term(cluster.leader()) - before} elections"


@situation
def peer_proxy_restarts(cluster: Cluster, program: str) -> str:
    cluster.proxied = True
    before, results = term(start(cluster, program, 3)), []
    for _ in range(5):
        time.sleep(2)
        leader = cluster.leader()
        with writing(leader) as own, writing(cluster.followers()[0]) as other:
            leader.proxy.close()
            time.sleep(0.3)
            leader.proxy.open()
            time.sleep(2)
        results += [own, other]
    return (f"{term(cluster.leader()) - before} elections, {sum(puts.failed for puts in results)} puts failed, "
            f"the slowest took {max(puts.slowest for puts in results):.2f} s")


@situation
def leader_disk_stalls(cluster: Cluster, program: str) -> str:
    leader, via = start(cluster, program, 3), cluster.followers()[0]
    began = time.monotonic()
    leader.put("leased", "v", lease=leader.ok("/v3/lease/grant", {"TTL": 10})["ID"])
    with writing(via) as puts:
        time.sleep(5)
        with traced_syncs(leader.process.pid, cluster.folder / "syncs", delay_seconds=2):
            time.sleep(2)
        wait_for("the expiry", lambda: "kvs" not in via.get("leased", serializable=True))
    return f"the lease ends after {time.monotonic() - began:.1f} s; {puts}"


@situation
def snapshot_on_slow_wal(cluster: Cluster, program: str) -> str:
    leader, slow = start(cluster, program, 3), cluster.followers()[0]
    with writing(leader), traced_syncs(slow.process.pid, cluster.folder / "syncs", delay_seconds=1):
        time.sleep(3)
        return timed(lambda: list(channel(slow.endpoint).unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"")))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="default: all of " + ", ".join(SITUATIONS))
    parser.add_argument("--only", choices=["etcd", "Engram"])
    parser.add_argument("--dir", default="/var/tmp", help="where the data directories go")
    options = parser.parse_args()
    if unknown := set(options.names) - set(SITUATIONS):
        parser.error(f"no such situations: {', '.join(sorted(unknown))}")
    os.environ["ETCD_ENGRAM_AUTOPILOT"] = "true"
    programs = {"etcd": str(fetched("etcd") / "etcd"), "Engram": ENGRAM}
    for name in options.names or SITUATIONS:
        for server in [options.only] if options.only else programs:
            with tempfile.TemporaryDirectory(prefix="engram-weak-spots-", dir=options.dir) as folder, Cluster(Path(folder)) as cluster:
                print(f"{name}, {server}: {SITUATIONS[name](cluster, programs[server])}", flush=True)


if __name__ == "__main__":
    main()
