"""Three members and their keepers under a real systemd: installed from the Debian packages, and set up by `init` alone."""
import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from engram_testing import wait_for
from harness.lab.images import ARCHITECTURE
from harness.ssh_hosts import issue, new_authority
from harness.systemd_hosts import SystemdHost, systemd_hosts

pytestmark = pytest.mark.slow
TLS = "--cacert /etc/engram/ca.crt --cert /etc/engram/server.crt --key /etc/engram/server.key"


def eventually(host: SystemdHost, script: str) -> None:
    wait_for(f"{host.name}: {script}", lambda: host.run(f"{script} || {{ sleep 1; false; }}").returncode == 0, seconds=180)


def ctl(host: SystemdHost) -> str:
    return f"engramctl --endpoints https://{host.address}:2379 {TLS}"


class Site:
    """`laptop` has only the keeper's package, the store and the recovery kit."""

    def __init__(self, new_host: Callable[[], SystemdHost], packages: list[Path]) -> None:
        self.new_host, self.packages = new_host, packages
        self.members = [self.installed(new_host()) for _ in range(3)]
        self.laptop = new_host()
        self.laptop.install([package for package in packages if "keeper" in package.name])
        self.keys: list[str] = []
        self.kit = "/root/recovery-kit"

    def installed(self, host: SystemdHost) -> SystemdHost:
        host.install(self.packages)
        return host

    def start_members(self, authority: Path) -> None:
        new_authority(authority)
        cluster = ",".join(f"{host.name}=https://{host.address}:2380" for host in self.members)
        for host in self.members:
            issue(authority, host.path("/etc/engram"), host.address)
            host.sh(f"""cd /etc/engram
                chown engram: server.key
                sed -i -e '/METRICS/!s,http://127.0.0.1,https://{host.address},' -e 's/^ETCD_NAME=.*/ETCD_NAME={host.name}/' \\
                  -e 's|^ETCD_INITIAL_CLUSTER=.*|ETCD_INITIAL_CLUSTER={cluster}|' -e 's/^# ETCD_\\(.*\\)/ETCD_\\1\\nETCD_PEER_\\1/' engram.env
                systemctl enable --now --no-block engram""")
        self.put("/first")
        self.check_members()

    def start_keepers(self, flags: str) -> None:
        first, *others = self.members
        endpoints = ",".join(f"https://{host.address}:2379" for host in self.members)
        made = json.loads(first.sh(f"engram-keeper init --endpoints {endpoints} {TLS} --policy critical {flags} -o json"))
        shutil.move(first.path(made["recovery_kit"]), self.laptop.path(self.kit))
        first.path(made["recovery_identity"]).unlink()
        for host in others:
            first.sh(f"tar -cP /etc/engram-keeper/join-secret | ssh {host.name} tar -xP")
            host.sh(made["join_command"])
        for host in self.members:
            host.sh("systemctl daemon-reload && systemctl enable --now engram-keeper")
        self.check_protected()

    def put(self, key: str) -> None:
        eventually(self.members[1], f"{ctl(self.members[1])} put {key} x")
        self.keys.append(key)

    def recover(self, flags: str = "") -> Any:
        report = json.loads(self.laptop.sh(f"engram-keeper recover --kit {self.kit} --yes --timeout 2m -o json {flags}"))
        print(report["action"], flags, "RTO", report.get("rto_seconds"))
        self.kit = report.get("recovery_kit", self.kit)
        return report

    def check_members(self) -> None:
        for host in self.members:
            eventually(host, f"systemctl is-active engram && {ctl(host)} endpoint health")
            assert host.sh(f"{ctl(host)} get --prefix / --keys-only").split() == sorted(self.keys)
            assert host.sh(f"{ctl(host)} member list").count(", false\n") == len(self.members)
            assert host.sh("systemctl is-enabled engram; stat -c %U:%a /etc/engram/{server,ca}.key").split() == ["enabled", "engram:600", "root:600"]
            for other in set(self.members) - {host}:
                eventually(host, f"grep -F //{other.address}: /var/lib/engram-record/cluster")

    def check_protected(self) -> None:
        key = f"/protected/{len(self.keys)}"
        self.put(key)
        self.check_members()
        for host in self.members:
            eventually(host, "systemctl is-enabled engram-keeper && systemctl is-active engram-keeper && engram-keeper status --check")
        eventually(self.laptop, f"engram-keeper get {key} --kit {self.kit}")


@pytest.fixture
def site(dist: Callable[[str], Path], tmp_path: Path) -> Iterator[Site]:
    with systemd_hosts(tmp_path / "hosts") as new_host:
        made = Site(new_host, sorted(dist("deb").glob(f"*_{ARCHITECTURE}.deb")))
        made.start_members(tmp_path / "ca")
        yield made
        for host in made.members:
            print(host.run("journalctl -n 5 -u engram; journalctl -n 5 -u engram-keeper; engram-keeper status").stdout if host.pid else "")


def treatments(report: Any) -> list[str]:
    return [member["treatment"] for member in report["members"]]


def test_the_cluster_survives_the_loss_of_one_host_and_of_all(site: Site) -> None:
    site.start_keepers(f"--systemd --store /mnt/backups --listen {site.members[0].address}:9380")
    assert site.recover("--check")["passed"]
    first = site.members[0]
    accounts = {host.sh("id -u engram") for host in site.members}
    first.wipe()
    site.put("/without-the-first")
    accounts.add(site.installed(first.start()).sh("id -u engram"))
    assert len(accounts) == 4
    assert treatments(site.recover()) == ["replace", "keep", "keep"]
    site.check_protected()

    for host in site.members:
        host.wipe()
    site.members = [site.installed(host) for host in (first.start(), site.members[1].start(), site.new_host())]
    assert treatments(site.recover(f"--host node3={site.members[2].address}")) == ["restore"] * 3
    site.check_protected()

    for host in site.members:
        assert f"{host.address}:9380" in host.sh("ss -ltn")
        host.stop()
    for host in site.members:
        host.start()
    site.check_protected()
    assert site.recover()["action"] == "nothing"


def test_the_unit_restarts_its_member_and_a_wiped_majority_founds_no_cluster(site: Site) -> None:
    site.start_keepers("--store /var/backups/etcd")
    first, second, third = site.members
    for restarts, name in enumerate(("HUP", "KILL"), 1):
        first.sh(f"systemctl kill --signal {name} engram")
        eventually(first, f"[ $(systemctl show --value -p NRestarts engram) = {restarts} ] && systemctl is-active engram")

    for host in site.members:
        host.sh("systemctl stop engram")
    for host in (first, second):
        host.sh("rm -r /var/lib/engram; systemctl start --no-block engram")
    for host in (first, second):
        eventually(host, "journalctl -u engram | grep -F /var/lib/engram-record/cluster | grep -F 'cannot replace this member yet'")
        assert not host.path("/var/lib/engram/member/wal").exists()
    assert site.recover()["source"] == f"member {third.name}"
    site.check_protected()

    # Its keeper ran under the packaged unit, without a drop-in.
    third.wipe()
    site.installed(third.start())
    assert treatments(site.recover()) == ["keep", "keep", "replace"]
    site.check_protected()
