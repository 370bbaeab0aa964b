"""Constant writes and a watch through the control plane's endpoint, and the record of what was acknowledged."""
import base64
import contextlib
import http.client
import json
import ssl
import threading
import time

import yaml
from engram_testing import wait_for
from harness.lab.hub import ADDRESS, API_PORT

NAMESPACE = "life"
KINDS = ("configmaps", "secrets")


class Traffic(contextlib.AbstractContextManager):
    def __init__(self, lab, folder):
        self.network = lab.network
        config = yaml.safe_load(lab.nodes[0].path("/etc/kubernetes/admin.conf").read_text())
        user = config["users"][0]["user"]
        (folder / "admin.pem").write_bytes(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
        self.tls = ssl.create_default_context(cadata=base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"]).decode())
        self.tls.load_cert_chain(folder / "admin.pem")
        lab.nodes[0].sh(f"kubectl create namespace {NAMESPACE}")
        self.acknowledged = []  # (kind, name), in order
        self.times = {}  # of each acknowledgement, on the monotonic clock
        self.watched = set()  # names of config maps
        self.faults = []  # of the watch
        self.writing, self.stopping = threading.Lock(), threading.Event()
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.write, self.watch)]
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    @contextlib.contextmanager
    def request(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("api.lab")) as connection:
            connection.sock = self.tls.wrap_socket(self.network.connect(ADDRESS, API_PORT, timeout=30), server_hostname="api.lab")
            connection.request(method, f"/api/v1/namespaces/{NAMESPACE}/{path}", body and json.dumps(body), {"Content-Type": "application/json"})
            yield connection.getresponse()

    def call(self, method, path, body=None):
        """The response, or None unless the call succeeded."""
        with contextlib.suppress(OSError, http.client.HTTPException), self.request(method, path, body) as response:
            return json.load(response) if response.status in (200, 201) else None

    def write(self):
        number = 0
        while not self.stopping.wait(0.25):
            number += 1
            kind, name = KINDS[number % 2], f"object-{number}"
            with self.writing:
                if self.call("POST", kind, {"metadata": {"name": name}, "data": {"name": base64.b64encode(name.encode()).decode()}}):
                    self.times[kind, name] = time.monotonic()
                    self.acknowledged.append((kind, name))

    def watch(self):
        """As an informer does: it resumes at its last version, and lists again only when told that the version is gone."""
        version = None
        while not self.stopping.wait(0.2):
            if version is None and (listed := self.call("GET", "configmaps")):
                self.watched |= {item["metadata"]["name"] for item in listed["items"]}
                version = int(listed["metadata"]["resourceVersion"])
            if version is not None:
                with contextlib.suppress(OSError, http.client.HTTPException), \
                        self.request("GET", f"configmaps?watch=1&timeoutSeconds=10&resourceVersion={version}") as response:
                    while response.status == 200 and version is not None and (line := response.readline()).endswith(b"\n"):
                        version = self.on_event(json.loads(line), version)

    def on_event(self, event, version):
        if event["type"] == "ERROR":
            return None if event["object"].get("code") == 410 else version
        metadata = event["object"]["metadata"]
        if int(metadata["resourceVersion"]) <= version:
            self.faults.append(f"the watch went from version {version} back to {metadata}")
        self.watched.add(metadata["name"])
        return int(metadata["resourceVersion"])

    def keys(self, until):
        """The etcd keys of what was acknowledged until that time."""
        return {f"/registry/{kind}/{NAMESPACE}/{name}" for kind, name in self.acknowledged[:] if self.times[kind, name] <= until}

    def check(self):
        """Writes succeed, and every acknowledged object is listed with its data and has reached the watch."""
        count = len(self.acknowledged)
        wait_for("further writes", lambda: len(self.acknowledged) > count + 4, seconds=300)
        acknowledged = self.acknowledged[:]
        for kind in KINDS:
            items = wait_for(f"a list of {kind}", lambda kind=kind: self.call("GET", kind) or time.sleep(1), seconds=300)["items"]
            intact = {item["metadata"]["name"] for item in items if item["data"].get("name") == base64.b64encode(item["metadata"]["name"].encode()).decode()}
            missing = {name for of, name in acknowledged if of == kind} - intact
            assert not missing, f"acknowledged {kind} are missing: {sorted(missing)}"
        wait_for("the watch to see every write", lambda: {name for kind, name in acknowledged if kind == "configmaps"} <= self.watched, seconds=180)
        assert not self.faults, self.faults
