"""One command each takes three kubeadm nodes from etcd 3.6 to Engram, to a newer release and back, with a distant bucket and under constant writes."""
import contextlib
import http.client
import itertools
import json
import re
import subprocess
import threading
import time

import pytest
import yaml
from engram_testing import wait_for
from harness.lab.bucket import Bucket
from harness.lab.hub import API_PORT
from harness.lab.workstation import download_newer_release, workstation, write_image_of_another_user
from harness.newer_build import newer_version, version
from traffic import Traffic

pytestmark = pytest.mark.slow
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


class Site:
    def __init__(self, lab, laptop, traffic):
        self.lab, self.laptop, self.traffic = lab, laptop, traffic
        self.numbers, self.acknowledged = itertools.count(), set()
        self.original = self.set_up()

    def set_up(self):
        """The members' manifests, and kubeadm's configuration."""
        config = self.lab.eventually(self.lab.nodes[0], "kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration}")
        return [yaml.safe_load(node.path(MANIFEST).read_text()) for node in self.lab.nodes], yaml.safe_load(config)

    def call(self, node, method, body=None):
        """The response of that node's own API server, or None."""
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection("api.lab")) as connection:
            connection.sock = self.traffic.tls.wrap_socket(self.lab.network.connect(node.address, API_PORT, timeout=70), server_hostname="api.lab")
            connection.request(method, CONFIG_MAPS, body and json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            return json.load(response) if response.status in (200, 201) else None

    def switch(self, words):
        """Returns the exit status and the output. Meanwhile a write may fail only through the API server whose member is being restarted."""
        def write(node):
            while not stopping.wait(0.25):
                name, began = f"write-{next(self.numbers)}", time.monotonic()
                if self.call(node, "POST", {"metadata": {"name": name}}):
                    self.acknowledged.add(name)
                else:
                    failed.append((node.name, began, time.monotonic()))

        failed, restarts, lines, stopping, count = [], {}, [], threading.Event(), len(self.acknowledged)
        threads = [threading.Thread(target=write, args=(node,), daemon=True) for node in self.lab.nodes]
        for thread in threads:
            thread.start()
        start = time.monotonic()
        command = self.laptop.command("sh", "-c", f"engram-keeper switch prod --kit recovery-kit --yes {words} 2>&1")
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
            for line in process.stdout:
                lines.append(line)
                print(f"{time.monotonic() - start:4.0f} {line}", end="", flush=True)
                if begins := re.match(r"\[.*\] Move (node\d+) to| +(node\d+): handed the leadership", line):
                    restarts[begins[1] or begins[2]] = [time.monotonic(), float("inf")]
                if ends := re.match(r" +(node\d+): (its API server is ready|put back)", line):
                    restarts[ends[1]][1] = time.monotonic()
        stopping.set()
        for thread in threads:
            thread.join()
        unexcused = [(name, began - start, ended - start) for name, began, ended in failed
                     if name not in restarts or ended < restarts[name][0] or began > restarts[name][1]]
        print(f"{len(self.acknowledged) - count} writes succeeded; {len(failed)} failed, {len(unexcused)} of them through a healthy API server", flush=True)
        assert not unexcused
        return process.returncode, "".join(lines)

    def check(self, release):
        """Every member runs that release, or etcd 3.6.5 for None, and has every acknowledged write. So do the backups."""
        for node in self.lab.nodes:
            metrics = node.sh("curl -fsS http://127.0.0.1:2381/metrics")
            assert (f'engram_version{{version="{release}"}}' if release else 'etcd_server_version{server_version="3.6.5"}') in metrics
            # A list is refused while the API server fills its cache anew.
            listed = wait_for("a list", lambda node=node: self.call(node, "GET") or time.sleep(1), seconds=180)
            assert self.acknowledged <= {item["metadata"]["name"] for item in listed["items"]}
        self.traffic.check()

        def stored():
            lines = self.laptop.sh("engram-keeper export --kit recovery-kit --at latest --prefix /registry/configmaps/default/").splitlines()
            return {json.loads(line)["key"].rpartition("/")[2] for line in lines}

        wait_for("every acknowledged write in the bucket", lambda: self.acknowledged <= stored() or time.sleep(5), seconds=180)
        self.laptop.sh("engram-keeper status --kit recovery-kit --check")


def an_image_that_does_not_start(site):
    write_image_of_another_user(site.laptop, "/root/broken.tar", f"localhost/broken/etcd:3.7.3-engram.{version()}")
    status, out = site.switch("--to engram --image broken.tar")
    assert status == 2 and "its server does not start" in out and "put back, and serving" in out
    assert site.set_up() == site.original
    site.check(None)


def to_engram(site):
    status, out = site.switch("--to engram")
    assert status == 0 and "is the last member on etcd 3.6" in out
    site.check(version())
    # kubeadm would write the same image and flags.
    for node in site.lab.nodes:
        node.sh("""kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration} >told.yaml
                   rm -rf /root/dry; KUBEADM_INIT_DRYRUN_DIR=/root/dry kubeadm init phase etcd local --config told.yaml --dry-run""")
        (written,) = (yaml.safe_load(file.read_text())["spec"]["containers"][0] for file in node.path("/root/dry").rglob("etcd.yaml"))
        running = yaml.safe_load(node.path(MANIFEST).read_text())["spec"]["containers"][0]
        assert written["image"] == running["image"] and running["command"][-1] in written["command"]
        assert node.path("/etc/kubernetes/pki/etcd/cluster-record").exists()


def to_a_newer_release(site):
    download_newer_release(site.laptop, "/root/newer")
    assert site.switch("--to engram --from newer")[0] == 0
    site.check(newer_version())
    for node in site.lab.nodes:
        daemon = "$(dirname $(grep -lzx run $(grep -lx engram-keeper /proc/[0-9]*/comm | sed s/comm/cmdline/)))"
        assert node.sh(f"engram-keeper version; chroot {daemon}/root engram-keeper version").split()[1::2] == [newer_version()] * 2


def back_to_etcd(site):
    status, out = site.switch("--to etcd")
    assert status == 0 and "Downgrade" in out
    assert site.set_up() == site.original
    site.check(None)


def protected_site(lab, tmp_path, cleanup):
    lab.create("etcd", request_timeout="10s")
    laptop, bucket = workstation(lab), Bucket(lab.network, latency=0.1)
    laptop.sh(f"engram-keeper protect --host node1 {bucket.flags} --name prod --yes", seconds=1800)
    return Site(lab, laptop, cleanup.enter_context(Traffic(lab, tmp_path)))


def test_one_command_for_each_switch(new_lab, tmp_path, cleanup):
    site = protected_site(new_lab(has_engram=False), tmp_path, cleanup)
    for stage in (an_image_that_does_not_start, to_engram, to_a_newer_release, back_to_etcd):
        stage(site)
        print(f"{stage.__name__}: passed", flush=True)
