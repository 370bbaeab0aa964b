"""A kubeadm cluster under constant writes, and its operator's machine, from which jobs are run."""
import contextlib
import http.client
import itertools
import json
import re
import subprocess
import threading
import time

import yaml
from engram_testing import wait_for
from harness.lab.bucket import Bucket
from harness.lab.hub import API_PORT
from harness.lab.workstation import workstation
from traffic import NAMESPACE, Traffic

MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
FIRST_DAY = "/registry/configmaps/default/first-day"


class Site:
    """The bucket is 100 ms away. `keys` are the flags with which the operator opens the backups."""

    def __init__(self, lab, folder, cleanup):
        self.lab, self.laptop, self.bucket = lab, workstation(lab), Bucket(lab.network, latency=0.1)
        self.traffic = cleanup.enter_context(Traffic(lab, folder))
        self.numbers, self.acknowledged = itertools.count(), set()
        self.original = self.set_up()
        self.keys, self.first_day, self.others = "--kit recovery-kit", None, {}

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

    def job(self, words, status=0):
        """Returns the output. Meanwhile a write may fail only through the API server whose member is being restarted."""
        def write(node):
            while not stopping.wait(0.5 if words.startswith("switch") else 1):
                name, began = f"write-{next(self.numbers)}", time.monotonic()
                if self.call(node, "POST", {"metadata": {"name": name}}):
                    self.acknowledged.add(name)
                else:
                    failed.append((node.name, began, time.monotonic()))

        failed, restarts, lines, stopping, count = [], {}, [], threading.Event(), len(self.acknowledged)
        threads = [threading.Thread(target=write, args=(node,), daemon=True) for node in self.lab.nodes]
        for thread in threads:
            thread.start()
        start, command = time.monotonic(), f"engram-keeper {words} --yes"
        print(f"$ {command}", flush=True)
        with subprocess.Popen(self.laptop.command("sh", "-c", f"{command} 2>&1"), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
            for line in process.stdout:
                lines.append(line)
                print(f"{time.monotonic() - start:4.0f} {line}", end="", flush=True)
                if begins := re.match(r"\[.*\] Move (node\d+) to| +(node\d+): handed the leadership", line):
                    restarts[begins[1] or begins[2]] = [time.monotonic(), float("inf")]
                if ends := re.match(r" +(node\d+): (its API server is ready|put back)", line):
                    restarts[ends[1]][1] = time.monotonic()
        seconds = time.monotonic() - start
        stopping.set()
        for thread in threads:
            thread.join()
        unexcused = [(name, began - start, ended - start) for name, began, ended in failed
                     if name not in restarts or ended < restarts[name][0] or began > restarts[name][1]]
        print(f"It took {seconds:.0f} s. {len(self.acknowledged) - count} writes succeeded; {len(failed)} failed, "
              f"{len(unexcused)} of them through a healthy API server", flush=True)
        assert process.returncode == status and not unexcused, (process.returncode, unexcused)
        return "".join(lines)

    def check_served(self):
        """Every API server has every acknowledged write."""
        for node in self.lab.nodes:
            # A list is refused while the API server fills its cache anew.
            listed = wait_for("a list", lambda node=node: self.call(node, "GET") or time.sleep(1), seconds=180)
            assert self.acknowledged <= {item["metadata"]["name"] for item in listed["items"]}
        self.traffic.check()

    def check_stored(self):
        """The kit alone gives back all that was acknowledged."""
        def stored():
            lines = self.laptop.sh(f"engram-keeper export prod {self.keys} --at latest --prefix /registry/ --show-secrets").splitlines()
            return {json.loads(line)["key"] for line in lines}

        wanted = self.traffic.keys(until=time.monotonic()) | {f"/registry/configmaps/default/{name}" for name in self.acknowledged}
        assert any(f"/{NAMESPACE}/" in key for key in wanted)
        wait_for("every acknowledged write in the bucket", lambda: wanted <= stored() or time.sleep(5), seconds=180)
        print(f"{len(wanted)} acknowledged objects are served, and in the bucket", flush=True)

    def check(self):
        self.check_served()
        self.check_stored()
        print(self.laptop.sh(f"engram-keeper status {self.keys} --check"), flush=True)

    def status(self):
        return {one["cluster"]: one for one in json.loads(self.laptop.sh(f"engram-keeper status {self.keys} -o json"))}

    def live_the_first_day(self):
        """An object that no later backup has. The keepers must run."""
        node = self.lab.nodes[0]
        self.first_day = int(node.sh("kubectl create configmap first-day --from-literal=weather=sunny -o jsonpath={.metadata.resourceVersion}"))
        node.sh("engram-keeper backup && kubectl delete configmap first-day")

    def reads_the_first_day(self, host, flags=""):
        return "sunny" in host.sh(f"engram-keeper get prod {FIRST_DAY} --at {self.first_day} {flags} | cat -v")
