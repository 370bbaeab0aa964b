"""Debian 12 hosts with a real systemd and sshd, on the lab's private network. They share root's key, and a disk at /mnt/backups and /var/backups/etcd."""
import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import rig
from engram_testing import Skipped, wait_for

from harness.lab.hosts import Host, Network, start_init
from harness.programs import CACHE, once

BOOT = Path(__file__).resolve().with_name("boot")


def debian_root() -> Path:
    def install(out: Path) -> None:
        subprocess.run(["unshare", "--mount", rig.tool("debootstrap"), "--variant=minbase",
                        "--include=systemd,systemd-sysv,dbus,openssh-server,iproute2,procps", "bookworm", out], check=True, stdout=subprocess.DEVNULL)
    return Path(once(CACHE / "bookworm-systemd", install))


class SystemdHost(Host):
    def __init__(self, network: Network, groups: Path) -> None:
        super().__init__(network, len(network.hosts) + 1)
        self.groups = groups
        network.hosts.append(self)

    def start(self) -> SystemdHost:
        self.boots += 1
        group = self.groups / self.link
        group.mkdir()
        self.process, self.pid = start_init([
            "sh", "-ec", 'echo $$ >"$0"; exec "$@"', group / "cgroup.procs", "nsenter", f"--target={self.network.pid}", "--mount", "--net", "--pid",
            "unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child",
            BOOT, self.network.folder, self.name, self.address, debian_root()], depth=2)
        mac = f"02:00:00:00:00:{self.network.hosts.index(self) + 1:02x}"
        self.network.ip("link", "add", self.link, "up", "master", "br0", "type", "veth", "peer", "name", "eth0", "address", mac, "netns", self.pid)
        wait_for(f"{self.name} to boot", lambda: self.run("systemctl is-active ssh || { sleep 0.5; false; }").returncode == 0, seconds=120)
        return self

    def path(self, path: str) -> Path:
        """Only while it runs."""
        return Path(f"/proc/{self.pid}/root{path}")

    def install(self, packages: list[Path]) -> None:
        """The accounts that they make get other ids on each host, and after each wipe."""
        for package in packages:
            shutil.copy(package, self.path("/tmp"))
        highest = 900 - 100 * self.network.hosts.index(self) - 5 * self.boots
        self.sh(f"printf 'SYS_%s_MAX {highest}\\n' UID GID >>/etc/login.defs; dpkg -i /tmp/*.deb; rm /tmp/*.deb")


@contextlib.contextmanager
def systemd_hosts(folder: Path) -> Iterator[Callable[[], SystemdHost]]:
    """Gives a function that starts a new host. Their cgroups are below this process's own."""
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    parent = Path(f"/sys/fs/cgroup/unified{own}")
    if not os.access(parent, os.W_OK):
        raise Skipped("these hosts need root, and cgroup v2 at /sys/fs/cgroup/unified")
    groups = Path(tempfile.mkdtemp(prefix="engram-hosts-", dir=parent))
    try:
        with Network(folder) as network:
            yield lambda: SystemdHost(network, groups).start()
    finally:
        wait_for("the hosts' processes to end", lambda: "populated 0" in (groups / "cgroup.events").read_text())
        for group, _, _ in os.walk(groups, topdown=False):
            Path(group).rmdir()
