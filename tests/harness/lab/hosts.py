"""Hosts in namespaces on a private network, which can be powered off, wiped and cut off. Nothing of this machine changes."""
import contextlib
import ctypes
import os
import shutil
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from engram_testing import Skipped

from harness.lab.hub import ADDRESS
from harness.programs import debian_packages, kubernetes

HERE = Path(__file__).resolve().parent
PACKAGES = ("containerd", "crun", "libyajl2", "busybox-static", "openssh-server", "libwrap0")
PATH = "/usr/local/bin:/opt/packages/usr/bin:/opt/kubernetes/bin:/usr/sbin:/usr/bin"
HOSTS_MAX = 99
CLONE_NEWNET = 0x40000000


def require_namespaces():
    """Skips the test, with the reason, on a machine that cannot run the lab."""
    for program in ("unshare", "nsenter", "ip", "ssh", "curl"):
        if not shutil.which(program):
            raise Skipped(f"the lab needs {program}")
    if os.geteuid() != 0:
        raise Skipped("the lab needs root")
    if not Path("/sys/fs/cgroup/memory").is_dir():
        raise Skipped("the lab needs cgroup v1")
    probe = subprocess.run(["unshare", "--mount", "--net", "--pid", "--fork", "sh", "-ec", "ip link add type bridge; ip link add type veth"],
                           capture_output=True, text=True)
    if probe.returncode != 0:
        raise Skipped(f"the lab needs namespaces, bridges and veth devices: {probe.stderr.strip()}")


def start_init(command, depth):
    """Runs a command whose descendant, `depth` levels down, is a process 1 and prints "ready". Returns the command's process and that one's id."""
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True, env={"PATH": "/usr/sbin:/usr/bin"})
    assert process.stdout.readline() == b"ready\n", f"{command}: exit status {process.wait()}"
    pid = process.pid
    for _ in range(depth):
        pid = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
    return process, pid


class Network(contextlib.AbstractContextManager):
    """The hosts' bridge and disks. `self.files` leads to the files. If they are `in_memory`, `folder` is only a mount point."""

    def __init__(self, folder, in_memory=True):
        require_namespaces()
        self.packages = debian_packages(*PACKAGES)
        self.folder, self.hosts = folder, []
        self.at_exit = contextlib.ExitStack()
        folder.mkdir()
        self.hub, self.pid = start_init(["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
                                         sys.executable, "-B", HERE / "hub.py", folder, "memory" if in_memory else "disk"], depth=1)
        self.files = Path(f"/proc/{self.pid}/root{folder}")
        for name in ("files", "backup", "kubernetes"):
            (self.files / name).mkdir()
        self.in_hub("mount", "-t", "tmpfs", "-o", "mode=755,size=2g", "backup", folder / "backup")
        self.write_skeleton(self.files / "skeleton")
        self.delay_logins(0)

    def __exit__(self, *_):
        self.hub.communicate()
        for host in self.hosts:
            host.reap()
        self.at_exit.close()

    @staticmethod
    def write_skeleton(skeleton):
        """The files that every host starts with. One key is every host's and root's, so ssh works between all of them."""
        shutil.copytree(HERE / "skeleton", skeleton)
        names = "".join(f"10.77.0.{number} node{number}\n" for number in range(1, HOSTS_MAX + 1))
        (skeleton / "etc/hosts").write_text(f"127.0.0.1 localhost\n{ADDRESS} api.lab\n{names}")
        ssh = skeleton / "root/.ssh"
        ssh.mkdir(mode=0o700, parents=True)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", ssh / "id_ed25519"], check=True)
        public = (ssh / "id_ed25519.pub").read_text()
        (ssh / "authorized_keys").write_text(public)
        (ssh / "known_hosts").write_text(f"* {public}")

    def in_hub(self, *command):
        subprocess.run(["nsenter", f"--target={self.pid}", "--net", "--mount", *command], check=True)

    def ip(self, *arguments, **options):
        subprocess.run(["nsenter", f"--target={self.pid}", "--net", "ip", *map(str, arguments)], check=True, **options)

    def add_kubernetes(self, version):
        """Hosts that start from now on have its programs in /opt/kubernetes/VERSION/bin."""
        (self.files / "kubernetes" / version).symlink_to(kubernetes(version))

    def add_host(self):
        """A running host with a new name and address."""
        assert len(self.hosts) < HOSTS_MAX
        self.hosts.append(Host(self, len(self.hosts) + 1))
        return self.hosts[-1].start()

    def balance(self, hosts):
        """Makes api.lab lead to these hosts."""
        (self.files / "backends.new").write_text(" ".join(host.address for host in hosts))
        (self.files / "backends.new").replace(self.files / "backends")

    def remount_backup(self, options):
        """Changes the disk that every host has at /mnt/backups. It fails to become read-only while a file is being written."""
        self.in_hub("mount", "-o", f"remount,{options}", self.folder / "backup")

    def delay_logins(self, seconds):
        """From now on every sshd takes that long to accept a key, as with a slow directory service."""
        (self.files / "files/login-seconds").write_text(str(seconds))

    def inside(self, function):
        """Calls it in a thread of its own in the hub's network. The sockets and threads that it makes stay there."""
        def call():
            with open(f"/proc/{self.pid}/ns/net") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
            return function()
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(call).result()

    def connect(self, address, port, timeout):
        return self.inside(lambda: socket.create_connection((address, port), timeout))


class Host:
    def __init__(self, network, number):
        self.network = network
        self.name, self.address = f"node{number}", f"10.77.0.{number}"
        self.disk = network.files / "nodes" / self.name
        self.process = self.pid = None
        self.boots = 0
        self.environment = []  # NAME=VALUE, for every command

    @property
    def link(self):
        # The kernel may still be removing the link of an earlier boot.
        return f"{self.name}-{self.boots}"

    def start(self):
        network = self.network
        self.process, self.pid = start_init(["nsenter", f"--target={network.pid}", "--mount", "--net", "--pid",
                                             "unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--fork", "--kill-child",
                                             HERE / "boot", network.folder, self.name, network.packages], depth=2)
        self.boots += 1
        mac = f"02:00:00:00:00:{int(self.address.rsplit('.', 1)[1]):02x}"
        network.ip("link", "add", self.link, "up", "master", "br0", "type", "veth", "peer", "name", "eth0", "address", mac, "netns", self.pid)
        self.sh(f"ip address add {self.address}/24 dev eth0; ip link set eth0 up; ip route add default via {ADDRESS}; start-pod-network")
        return self

    def stop(self):
        """A power cut."""
        os.kill(self.pid, signal.SIGKILL)
        self.reap()
        # Sockets that have not closed keep its network alive for minutes, which would refuse connections to the next boot's address.
        with contextlib.suppress(subprocess.CalledProcessError):  # the kernel was faster
            self.network.ip("link", "delete", self.link, stderr=subprocess.DEVNULL)

    def reap(self):
        if self.process:
            self.process.communicate()
        self.process = self.pid = None

    def wipe(self):
        """Powers the host off and erases its disk."""
        if self.process:
            self.stop()
        shutil.rmtree(self.disk)

    def cut_off(self):
        self.network.ip("link", "set", self.link, "nomaster")

    def reconnect(self):
        self.network.ip("link", "set", self.link, "master", "br0")

    def command(self, *words):
        """The command line that runs `words` on this host, as root."""
        return ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--uts", "--ipc", "env", "--ignore-environment", "--chdir=/root",
                f"PATH={PATH}", "HOME=/root", "KUBECONFIG=/etc/kubernetes/admin.conf", *self.environment, *words]

    def run(self, script, seconds=900):
        """A bash script that has ended."""
        return subprocess.run(self.command("bash", "-euo", "pipefail", "-c", script), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds)

    def sh(self, script, **options):
        """The output of a bash script, which must succeed."""
        done = self.run(script, **options)
        assert done.returncode == 0, f"{self.name}: {script}: exit status {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done.stdout

    def path(self, path):
        """Where a file of the host's disk is, for this process."""
        return self.disk / path.lstrip("/")

    def write(self, path, text):
        """Replaces a file in one step. The kubelet ignores the temporary name."""
        target = self.path(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.with_name(".new").write_text(text)
        target.with_name(".new").replace(target)
