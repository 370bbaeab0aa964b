"""The rows of `compare` that run on three members with mutual TLS for clients and peers."""
import contextlib
import json
import signal
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from clients import built_load
from engram_testing import b64, free_port, wait_for
from harness.limits import disk_group, join, traced_syncs, written_bytes

Numbers = dict[str, float]
Scale = Callable[..., int]


def make_certificates(folder: Path) -> None:
    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)

    new = ("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2")
    openssl(*new, "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=bench CA", "-addext", "keyUsage=keyCertSign,cRLSign")
    for name in ("server", "client"):
        openssl(*new, "-keyout", f"{name}.key", "-out", f"{name}.pem", "-subj", f"/CN={name}", "-CA", "ca.pem", "-CAkey", "ca.key",
                "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE")


class Member:
    def __init__(self, folder: Path, name: str, program: str) -> None:
        self.folder, self.name, self.program = folder, name, program
        self.endpoint, self.peer_url = f"127.0.0.1:{free_port()}", f"https://127.0.0.1:{free_port()}"
        self.context = ssl.create_default_context(cafile=folder / "ca.pem")
        self.context.load_cert_chain(folder / "client.pem", folder / "client.key")

    def start(self, members: list[Member], state: str) -> None:
        tls = ["cert-file=server.pem", "key-file=server.key", "trusted-ca-file=ca.pem", "client-cert-auth"]
        command = [self.program, f"--name={self.name}", f"--data-dir={self.name}", f"--quota-backend-bytes={8 << 30}",
                   f"--listen-client-urls=https://{self.endpoint}", f"--advertise-client-urls=https://{self.endpoint}",
                   f"--listen-peer-urls={self.peer_url}", f"--initial-advertise-peer-urls={self.peer_url}",
                   "--initial-cluster=" + ",".join(f"{m.name}={m.peer_url}" for m in members), f"--initial-cluster-state={state}",
                   *(f"--{side}{flag}" for side in ("", "peer-") for flag in tls)]
        with (self.folder / f"{self.name}.log").open("ab") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)

    def call(self, path: str, request: dict[str, Any]) -> Any:
        """The response, or None after a failure."""
        try:
            with urllib.request.urlopen(f"https://{self.endpoint}/v3/{path}", json.dumps(request).encode(), 60, context=self.context) as response:
                return json.load(response)
        except OSError:
            return None

    def await_service(self) -> None:
        wait_for(f"{self.name} to serve", lambda: self.call("kv/range", {"key": b64("any")}), 600)

    def id_if_leader(self) -> str | None:
        status = self.call("maintenance/status", {})
        return str(status["leader"]) if status and status.get("leader") == status["header"]["member_id"] else None

    def end(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait()


class Cluster:
    def __init__(self, data_dir: Path, program: str) -> None:
        self.data_dir, self.program = data_dir, str(Path(program).absolute())
        self.members: list[Member] = []

    def start(self) -> None:
        self.data_dir.mkdir()
        make_certificates(self.data_dir)
        self.members = [Member(self.data_dir, f"m{i}", self.program) for i in (1, 2, 3)]
        for member in self.members:
            member.start(self.members, "new")
        for member in self.members:
            member.await_service()

    def stop(self) -> None:
        for member in self.members:
            member.end(signal.SIGKILL)

    def cpu(self) -> float:
        """See Measured.cpu in `compare`."""
        return sum(time.clock_gettime((~member.process.pid << 3) | 2) for member in self.members)

    def by_role(self) -> tuple[Member, list[Member]]:
        leader = wait_for("a leader", lambda: next((member for member in self.members if member.id_if_leader()), None))
        return leader, [member for member in self.members if member is not leader]

    def command(self, load: str, members: list[Member], **flags: int) -> list[str]:
        return [str(built_load()), load, f"-certificates={self.data_dir}", "-endpoint=" + ",".join(member.endpoint for member in members),
                f"-conns={4 * len(members)}", *(f"-{name.replace('_', '-')}={value}" for name, value in flags.items())]

    @contextlib.contextmanager
    def under(self, load: str, members: list[Member], **flags: int) -> Iterator[Numbers]:
        """The load runs as long as the block, at whose end the dictionary is filled."""
        result: Numbers = {}
        with subprocess.Popen(self.command(load, members, **flags), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            if process.stdout is None or process.stdout.readline() != "connected\n":
                raise RuntimeError(f"load {load} did not start")
            yield result
            output = process.communicate("")[0]
        if process.returncode:
            raise RuntimeError(f"load {load} failed")
        result.update(json.loads(output))

    def under_kube(self, members: list[Member], rate: int, sizes: tuple[int, int] = (512, 4096)) -> contextlib.AbstractContextManager[Numbers]:
        return self.under("kube", members, rate=rate, in_flight=min(rate or 128, 128), value_bytes=sizes[0], value_bytes_max=sizes[1])


def steady_load(cluster: Cluster, seconds: int, rate: int, sizes: tuple[int, int] = (512, 4096)) -> Numbers:
    with cluster.under_kube(cluster.members, rate, sizes) as numbers:
        cpu = cluster.cpu()
        time.sleep(seconds)
    if numbers["failed"]:
        raise RuntimeError(f"{numbers['failed']} calls failed")
    return {**numbers, "cpu": (cluster.cpu() - cpu) / numbers["updates"]}


def measure_kube(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    return steady_load(cluster, n(15, least=2), rate=500)


def measure_kube_full(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    return steady_load(cluster, n(8, least=2), rate=0)


def measure_kube_large(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    return steady_load(cluster, n(8, least=2), rate=0, sizes=(10000, 10000))


def measure_idle(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    time.sleep(5)  # until the members have agreed on a version
    cpu, seconds = cluster.cpu(), n(20)
    time.sleep(seconds)
    return {"cpu": (cluster.cpu() - cpu) / seconds}


def measure_api_server(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    with cluster.under("api-server", cluster.members, conns=300, value_bytes=2048) as lists:
        updates = steady_load(cluster, n(15, least=6), rate=100)
    return updates | lists


def measure_bulk(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    with cluster.under("bulk", cluster.members, in_flight=96, value_bytes=512 << 10) as bulk, cluster.under("failover", cluster.members, rate=100) as small:
        time.sleep(n(10, least=3))
    return small | bulk


def measure_stalled(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    leader, followers = cluster.by_role()
    numbers: Numbers = {"failed": 0}
    for role, member in (("follower", followers[0]), ("leader", leader)):
        with traced_syncs(member.process.pid, cluster.data_dir / "syncs", delay_seconds=3), cluster.under("failover", cluster.members, rate=100) as puts:
            time.sleep(n(10, least=4))
        member.await_service()
        numbers |= {role: puts["worst"], "failed": numbers["failed"] + puts["failed"]}
    return numbers


@contextlib.contextmanager
def own_disks(cluster: Cluster, write_iops: int) -> Iterator[list[Path]]:
    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(disk_group(cluster.data_dir, write_iops=write_iops)) for _ in cluster.members]
        for group, member in zip(groups, cluster.members, strict=True):
            join(group, member.process.pid)
        yield groups


def measure_light(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    steady_load(cluster, 3, rate=15)
    logs = {member.process.pid: cluster.data_dir / f"{member.name}.syncs" for member in cluster.members}
    # The kernel counts only on a disk that has some limit.
    with own_disks(cluster, write_iops=1_000_000) as groups, contextlib.ExitStack() as stack:
        for pid, log in logs.items():
            stack.enter_context(traced_syncs(pid, log))
        updates = steady_load(cluster, n(20, least=5), rate=15)["updates"]
        written = sum(map(written_bytes, groups))
    return {"syncs": sum(log.read_text().count("sync(") for log in logs.values()) / updates, "written": written / updates}


def measure_slow_disk(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    with own_disks(cluster, write_iops=500):
        return {"p99": steady_load(cluster, n(10, least=2), rate=500)["p99"], "rate": steady_load(cluster, n(8, least=2), rate=0)["rate"]}


def measure_failover(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    leader, followers = cluster.by_role()
    with cluster.under("failover", followers, rate=200) as numbers:
        time.sleep(1)
        leader.end(signal.SIGKILL)
        time.sleep(4)
    return numbers


def measure_frozen(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    leader, followers = cluster.by_role()
    with cluster.under("failover", followers[:1], rate=200) as numbers:
        time.sleep(1)
        leader.process.send_signal(signal.SIGSTOP)
        time.sleep(4)
    return numbers


def measure_handover(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    leader, followers = cluster.by_role()
    with cluster.under_kube(followers, rate=0) as stopped:
        time.sleep(1)
        leader.end(signal.SIGTERM)
        time.sleep(1)
    leader.start(cluster.members, "existing")
    leader.await_service()

    leader, followers = cluster.by_role()
    request = {"ID": leader.id_if_leader()}
    time.sleep(6)  # members accept a removal only when they have been connected for 5 s
    with cluster.under_kube(followers, rate=0) as removed:
        time.sleep(1)
        followers[0].call("cluster/member/remove", request)
        leader.process.wait(60)
        time.sleep(1)
    return {"stopped": stopped["failed"], "removed": removed["failed"]}


def measure_catch_up(tools: object, cluster: Cluster, n: Scale, wanted: set[str]) -> Numbers:
    keys, old = n((2 << 30) // 10000), list(cluster.members)
    subprocess.run(cluster.command("fill", old, keys=keys, count=keys, value_bytes=10000), check=True, stdout=subprocess.DEVNULL)
    new = Member(cluster.data_dir, "m4", cluster.program)
    with cluster.under_kube(old, rate=500):
        wait_for("the addition", lambda: old[0].call("cluster/member/add", {"peerURLs": [new.peer_url]}))
        time.sleep(0.5)  # until every member has applied it
        began = time.monotonic()
        new.start([*old, new], "existing")
        cluster.members.append(new)
        new.await_service()
        return {"time": time.monotonic() - began}
