"""The lab's hosts and their faults, without Kubernetes."""
import contextlib
import os
import subprocess
import sys
import time
from pathlib import Path

from engram_testing import read_each, wait_for

from harness.lab.hosts import Network, require_namespaces


def test_hosts_can_be_cut_off_stopped_and_wiped(tmp_path):
    with Network(tmp_path / "lab") as network:
        one, two = network.add_host(), network.add_host()
        probe = "ssh -o ConnectTimeout=2 node2 cat note"
        two.write("/root/note", "kept")
        wait_for("ssh", lambda: one.run(probe).stdout == "kept")
        two.cut_off()
        assert one.run(probe).returncode == 255
        two.reconnect()
        wait_for("ssh after the partition", lambda: one.run(probe).stdout == "kept")
        two.stop()
        assert one.run(probe).returncode == 255
        two.start()
        wait_for("ssh after the reboot", lambda: one.run(probe).stdout == "kept")
        two.wipe()
        two.start()
        wait_for("ssh after the wipe", lambda: "No such file" in one.run(probe).stderr)


def test_logins_can_be_slow(tmp_path):
    with Network(tmp_path / "lab") as network:
        host = network.add_host()
        wait_for("ssh", lambda: host.run("ssh node1 true").returncode == 0)
        network.delay_logins(1)
        began = time.monotonic()
        host.sh("ssh node1 true")
        assert time.monotonic() - began >= 1


def test_a_killed_test_leaves_nothing(tmp_path):
    require_namespaces()

    def namespace_of(process):
        with contextlib.suppress(NotADirectoryError, PermissionError):  # no process, or not one of ours
            return os.readlink(process / "ns/net")

    def namespaces():
        return set(read_each("/proc", namespace_of).values())

    script = f"""
from harness.lab.hosts import *
network = Network(Path({str(tmp_path / "lab")!r}))
print(os.readlink(f"/proc/{{network.pid}}/ns/net"), network.add_host().sh("readlink /proc/1/ns/net"), end="", flush=True)
input()"""
    links = os.listdir("/sys/class/net")
    with subprocess.Popen([sys.executable, "-B", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}) as test:
        used = set(test.stdout.readline().split())
        assert len(used) == 2 and used <= namespaces()
        test.kill()
    wait_for("the lab's processes to end", lambda: not used & namespaces())
    assert str(tmp_path) not in Path("/proc/mounts").read_text()
    assert os.listdir("/sys/class/net") == links
    assert not list((tmp_path / "lab").iterdir())
