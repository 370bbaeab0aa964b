"""Where the tests get programs other than this checkout's. Each is fetched once, into a cache outside the tree. A missing one skips the test."""
import fcntl
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import rig
from engram_testing import ENGRAM, Skipped

CACHE = Path(os.environ.get("ENGRAM_TEST_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "engram-tests")
KUBERNETES_VERSION = "1.34.3"


def once(path, make):
    """Calls make(path) unless an earlier call finished, in this process or in another."""
    path.parent.mkdir(parents=True, exist_ok=True)
    complete = path.with_name(path.name + ".complete")
    with path.with_name(path.name + ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (complete.exists() and path.exists()):
            shutil.rmtree(path, ignore_errors=True)
            make(path)
            complete.touch()
    return path


def server_program(kind):
    """The path of `engram`, or of `etcd` in the version that Engram matches."""
    return ENGRAM if kind == "engram" else rig.program("etcd", "etcd")


def release_program(commit, name):
    """A program of an earlier release of Engram."""
    path = CACHE / f"release-{commit}/bin/{name}"
    if not path.exists():
        raise Skipped(f"no {name} of {commit}; run scripts/build-release {commit}")
    return str(path)


def conda_packages(name, *packages):
    """A folder with these packages of conda-forge."""
    def install(out):
        subprocess.run([rig.tool("micromamba"), "create", "--quiet", "--yes", "--prefix", out, "--channel", "conda-forge", *packages],
                       check=True, stdout=subprocess.DEVNULL)
    return once(CACHE / name, install)


def kubernetes(version=KUBERNETES_VERSION):
    """A folder whose bin/ has kubeadm, kubelet, kubectl, kube-proxy and the control plane."""
    return conda_packages(f"kubernetes-{version}", f"kubernetes-server={version}", f"kubernetes-client={version}")


def debian_packages(*packages):
    """A folder with these packages unpacked, so that nothing is installed and no service starts."""
    def unpack(out):
        with tempfile.TemporaryDirectory() as downloads:
            subprocess.run([rig.tool("apt-get"), "download", "-qq", *packages], cwd=downloads, check=True)
            for package in Path(downloads).iterdir():
                subprocess.run(["dpkg", "-x", package, out], check=True)
    return once(CACHE / f"debian-{'+'.join(packages)}", unpack)


def helm(version="4.2.0"):
    """The path of Helm."""
    return conda_packages(f"helm-{version}", f"kubernetes-helm={version}") / "bin/helm"


def coredns(version="1.8.4"):
    """The path of CoreDNS."""
    return conda_packages(f"coredns-{version}", f"coredns={version}") / "bin/coredns"
