"""The settings that k3s, RKE2, Kubespray and Talos give to etcd work with Engram, and so do the commands of docs/distributions.md.

No distribution runs here. The settings follow pkg/etcd/etcd.go and pkg/daemons/executor/executor.go of k3s, which RKE2 shares,
roles/etcd/templates/etcd.env.j2 of Kubespray, and internal/app/machined/pkg/system/services/etcd.go of Talos.
"""
import json
import os
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest
import rig
import yaml
from engram_testing import BIN, ENGRAM, free_ports, wait_for
from harness.certificates import LOOPBACK, Pki, extended_usage
from harness.cluster import Cluster, Node
from test_docs import blocks, run_shell

Settings = dict[str, str]
# A member's arguments and environment variables.
Launch = tuple[list[str], Settings]
Distribution = Callable[["Member"], Launch]


class Member(Node):
    """Started as `distribution` starts etcd. `tls` has the files of "server", "peer" and "client"."""

    def __init__(self, folder: Path, name: str, distribution: Distribution, tls: dict[str, Settings], program: str) -> None:
        super().__init__(folder, name, scheme="https", program=program)
        self.distribution, self.tls = distribution, tls
        http_port, metrics_port = free_ports(2)
        self.http_url, self.metrics_url = f"https://127.0.0.1:{http_port}", f"http://127.0.0.1:{metrics_port}"

    @property
    def url(self) -> str:
        return f"https://{self.endpoint}"

    @property
    def has_data(self) -> bool:
        return bool(self.db.exists())

    def addresses(self) -> Settings:
        return {"name": self.name, "data-dir": self.data_dir, "listen-client-urls": self.url, "advertise-client-urls": self.url,
                "listen-peer-urls": self.peer_url}

    def bootstrap(self) -> Settings:
        return {"initial-advertise-peer-urls": self.peer_url, "initial-cluster": self.cluster,
                "initial-cluster-state": "existing" if self.has_data else self.state}

    def tls_flags(self) -> Settings:
        return {prefix + name: value for prefix, role in (("", "server"), ("peer-", "peer"))
                for name, value in {**self.tls[role], "client-cert-auth": "true"}.items()}

    def command(self) -> list[str]:
        arguments, variables = self.distribution(self)
        return ["env", *(f"{name}={value}" for name, value in variables.items()), self.program, *arguments]

    def ctl_variables(self) -> Settings:
        client = self.tls["client"]
        return {"ETCDCTL_ENDPOINTS": self.url, "ETCDCTL_CACERT": client["trusted-ca-file"], "ETCDCTL_CERT": client["cert-file"],
                "ETCDCTL_KEY": client["key-file"]}

    def try_ctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([f"{BIN}/engramctl", "--dial-timeout=60s", "--command-timeout=60s", *arguments], env={**os.environ, **self.ctl_variables()},
                              capture_output=True, text=True)

    def ctl(self, *arguments: str) -> str:
        result = self.try_ctl(*arguments)
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()


def rancher(member: Member) -> Launch:
    """k3s and RKE2 keep two files of their own in the data directory, and leave out all bootstrap settings at a restart."""
    folder = Path(member.data_dir)
    folder.mkdir(mode=0o700, exist_ok=True)
    (folder / "name").write_text(member.name)
    (folder / "config").write_text(yaml.safe_dump({
        **member.addresses(), **({} if member.has_data else member.bootstrap()),
        "listen-client-http-urls": member.http_url, "listen-metrics-urls": member.metrics_url, "socket-options": {"reuse-address": True, "reuse-port": True},
        "client-transport-security": {**member.tls["server"], "client-cert-auth": True},
        "peer-transport-security": {**member.tls["peer"], "client-cert-auth": True},
        "heartbeat-interval": 500, "election-timeout": 5000, "snapshot-count": 10000, "logger": "zap", "log-outputs": ["stderr"],
        "experimental-initial-corrupt-check": True, "experimental-watch-progress-notify-interval": 5 * 10**9}))
    return [f"--config-file={folder}/config"], {}


def kubespray(member: Member) -> Launch:
    """Only variables, among them Ansible's `True`, two of the v2 API and etcdctl's."""
    settings = {**member.addresses(), **member.bootstrap(), **member.tls_flags(), "peer-client-cert-auth": "True", "initial-cluster-token": "k8s_etcd",
                "heartbeat-interval": "250", "election-timeout": "5000", "auto-compaction-retention": "8", "snapshot-count": "10000",
                "quota-backend-bytes": str(2 << 30), "max-request-bytes": str(1536 << 10), "max-snapshots": "5", "max-wals": "5",
                "metrics": "basic", "log-level": "info", "proxy": "off", "enable-v2": "true", "experimental-initial-corrupt-check": "True"}
    return [], {**{f"ETCD_{name.upper().replace('-', '_')}": value for name, value in settings.items()}, **member.ctl_variables()}


def talos_flags(member: Member) -> list[str]:
    settings = {**member.addresses(), **member.bootstrap(), **member.tls_flags(), "auto-tls": "false", "peer-auto-tls": "false"}
    if member.has_data:
        del settings["initial-cluster"]
    return [f"--{name}={value}" for name, value in settings.items()]


def talos(member: Member) -> Launch:
    return [*talos_flags(member), f"--listen-client-http-urls={member.http_url}", "--tls-min-version=TLS1.3", "--watch-progress-notify-interval=5s",
            "--feature-gates=InitialCorruptCheck=true", "--feature-gates=CompactHashCheck=true"], {}


def older_talos(member: Member) -> Launch:
    """Its ChaCha20 suites have Go's old names, without the hash."""
    suites = [f"TLS_ECDHE_{key}_WITH_{cipher}" for cipher in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305") for key in ("ECDSA", "RSA")]
    return [*talos_flags(member), "--experimental-initial-corrupt-check=true", "--experimental-compact-hash-check-enabled=true",
            "--experimental-watch-progress-notify-interval=5s"], {"ETCD_CIPHER_SUITES": ",".join(suites)}


each_distribution = pytest.mark.parametrize("distribution", [rancher, kubespray, talos, older_talos])


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Settings]:
    """As in k3s, peers have a CA of their own, and each certificate file ends with its CA."""
    pki = Pki(tmp_path_factory.mktemp("pki"))
    server_ca, peer_ca = (pki.authority(name, key=pki.key(label=name)) for name in ("server-ca", "peer-ca"))
    both_ways = [LOOPBACK, extended_usage("server", "client")]
    files = {}
    for role, ca, extensions in (("server", server_ca, both_ways), ("peer", peer_ca, both_ways), ("client", server_ca, [extended_usage("client")])):
        leaf = pki.issue(role, ca, *extensions)
        files[role] = {"cert-file": str(pki.file(leaf, ca)), "key-file": str(leaf.key.path), "trusted-ca-file": str(pki.file(ca))}
    return files


@pytest.fixture
def add_member(cluster: Cluster, tls: dict[str, Settings]) -> Callable[..., Member]:
    """Makes the next member of the test's cluster, without starting it."""
    def add(distribution: Distribution, program: str = ENGRAM) -> Member:
        member = Member(cluster.folder, f"node{len(cluster.nodes) + 1}", distribution, tls, program)
        member.state = "existing" if cluster.nodes else "new"
        cluster.nodes.append(member)
        member.cluster = cluster.names()
        return member
    return add


def check_the_pages_commands(member: Member, folder: Path, utl: str) -> None:
    """Backs the member up, and puts it back to that backup as a distribution's restore command does."""
    back_up, make_snapshot = blocks("docs/distributions.md", "sh")
    client = member.tls["client"]
    variables = {"ENDPOINTS": member.url, "CA": client["trusted-ca-file"], "CERT": client["cert-file"], "KEY": client["key-file"], "STORE": folder / "store",
                 "ENGRAM_KEEPER_DIR": folder / "keeper", "ENGRAM_KEEPER_CONFIG": folder / "keeper/keeper.yaml"}
    member.ctl("put", "key", "backed up")
    run_shell(back_up, folder, **variables)
    member.ctl("put", "key", "later")
    member.wipe()

    run_shell(make_snapshot, folder, **variables)
    subprocess.run([utl, "snapshot", "restore", folder / "snapshot.db", f"--data-dir={member.data_dir}", f"--name={member.name}",
                    f"--initial-cluster={member.cluster}", f"--initial-advertise-peer-urls={member.peer_url}"], check=True)
    member.start()
    assert member.ctl("get", "key", "--print-value-only") == "backed up"
    assert json.loads(member.ctl("get", "key", "-w", "json"))["header"]["revision"] > 10**6
    assert "SUSPECT" in run_shell("! engram-keeper backup", folder, **variables)
    run_shell("engram-keeper accept && engram-keeper backup", folder, **variables)


@each_distribution
def test_engram_starts_and_restarts(distribution: Distribution, add_member: Callable[..., Member]) -> None:
    member = add_member(distribution).start()
    member.ctl("put", "key", "value")
    member.restart()
    assert member.ctl("get", "key", "--print-value-only") == "value"
    assert member.peer_url in member.ctl("member", "list")
    assert member.url in member.ctl("endpoint", "--cluster", "status")
    assert not member.says("check the configuration file")


@each_distribution
@pytest.mark.usefixtures("without_autopilot")
def test_the_corruption_checks_are_on(distribution: Distribution, add_member: Callable[..., Member]) -> None:
    (gates,) = re.findall(r'"feature-gates":"([^"]*)"', add_member(distribution).start().output())
    assert "InitialCorruptCheck=true" in gates
    assert ("CompactHashCheck=true" in gates) == (distribution in (talos, older_talos))


def test_rke2s_liveness_probe_passes(add_member: Callable[..., Member]) -> None:
    member = add_member(rancher).start()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{member.metrics_url}/health?serializable=true", timeout=60) as response:
        assert json.load(response)["health"] == "true"


@pytest.mark.parametrize("distribution", [rancher, *(pytest.param(other, marks=pytest.mark.slow) for other in (kubespray, talos, older_talos))])
def test_the_keeper_backs_up_and_restores_engram(distribution: Distribution, add_member: Callable[..., Member], tmp_path: Path) -> None:
    check_the_pages_commands(add_member(distribution).start(), tmp_path, f"{BIN}/engramutl")


@pytest.mark.slow
@each_distribution
def test_the_keeper_backs_up_and_restores_etcd(distribution: Distribution, add_member: Callable[..., Member], tmp_path: Path) -> None:
    check_the_pages_commands(add_member(distribution, rig.program("etcd-kubeadm", "etcd")).start(), tmp_path, rig.program("etcd", "etcdutl"))


@pytest.mark.slow
@each_distribution
def test_engram_takes_over_from_etcd_and_adds_a_member(distribution: Distribution, add_member: Callable[..., Member]) -> None:
    first = add_member(distribution, rig.program("etcd-kubeadm", "etcd")).start()
    first.ctl("put", "key", "of etcd")
    first.program = ENGRAM
    first.restart()

    second = add_member(distribution)
    as_learner = distribution is not kubespray
    added = json.loads(first.ctl("member", "add", second.name, f"--peer-urls={second.peer_url}", f"--learner={as_learner}", "-w", "json"))
    second.start()
    if as_learner:
        wait_for("the promotion", lambda: first.try_ctl("member", "promote", f"{added['member']['ID']:x}").returncode == 0)
    wait_for("two healthy voters", lambda: second.try_ctl("endpoint", "--cluster", "health").returncode == 0)
    assert second.ctl("get", "key", "--print-value-only") == "of etcd"


@pytest.mark.slow
def test_rke2_needs_a_built_in_etcd_of_version_37(add_member: Callable[..., Member], new_cluster: Callable[[], Cluster]) -> None:
    """At a restart, RKE2 starts that etcd on a copy of the data directory."""
    member = add_member(rancher).start()
    member.ctl("put", "key", "value")
    wait_for("the storage version", lambda: '"storageVersion":"3.7.0"' in member.ctl("endpoint", "status", "-w", "json"))
    member.stop()

    def start_on_a_copy(part: str) -> Node:
        copies = new_cluster()
        copy = copies.add_node(member.name, program=rig.program(part, "etcd"), args=["--force-new-cluster"])
        copy.cluster = copies.names()
        shutil.copytree(member.data_dir, copy.data_dir)
        return copy.start(wait=False)

    assert start_on_a_copy("etcd").await_ready().get("key")["count"] == "1"
    older = start_on_a_copy("etcd-kubeadm")
    wait_for("etcd 3.6 to exit", older.died)
    assert older.says('version \\"3.7.0\\" is not supported')
