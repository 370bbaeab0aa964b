"""Constant creations, updates and deletions and a watch through the control plane's endpoint, and the record of what was acknowledged."""
import base64
import collections
import contextlib
import http.client
import itertools
import json
import ssl
import threading
import time
from typing import NamedTuple

import yaml
from engram_testing import wait_for
from harness.lab.hub import ADDRESS, API_PORT

NAMESPACE = "life"
KINDS = ("configmaps", "secrets")
CREATE, UPDATE, DELETE = STEPS = range(3)
BACKLOG = 20  # objects that wait for their next step, so that some have it after a disaster


class Write(NamedTuple):
    """A third of the objects is only created, a third is also updated, and the rest is then deleted."""
    number: int
    step: int

    @property
    def kind(self):
        return KINDS[self.number % len(KINDS)]

    @property
    def last_step(self):
        return self.number % len(STEPS)

    @property
    def name(self):
        return f"object-{self.number}"

    @property
    def key(self):
        return f"/registry/{self.kind}/{NAMESPACE}/{self.name}"

    @property
    def data(self):
        return None if self.step == DELETE else {"name": base64.b64encode(f"{self.name} {self.step}".encode()).decode()}


def data_by_name(listed):
    return {item["metadata"]["name"]: item["data"] for item in listed["items"] if "data" in item}


class Traffic(contextlib.AbstractContextManager):
    def __init__(self, lab, folder):
        self.network = lab.network
        config = yaml.safe_load(lab.nodes[0].path("/etc/kubernetes/admin.conf").read_text())
        user = config["users"][0]["user"]
        (folder / "admin.pem").write_bytes(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
        self.tls = ssl.create_default_context(cadata=base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"]).decode())
        self.tls.load_cert_chain(folder / "admin.pem")
        lab.nodes[0].sh(f"kubectl create namespace {NAMESPACE}")
        self.acknowledged = []  # each Write, in order
        self.sent = {}  # the last step that was sent, by the object's number
        self.times = {}  # of each acknowledgement, on the monotonic clock
        self.watched = {}  # the data of the config maps, by name
        self.faults = []  # of the watch
        self.stopping = threading.Event()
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
        numbers, backlog = itertools.count(), collections.deque()
        while not self.stopping.wait(0.25):
            write = backlog.popleft() if len(backlog) > BACKLOG else Write(next(numbers), CREATE)
            self.sent[write.number] = write.step
            path = write.kind if write.step == CREATE else f"{write.kind}/{write.name}"
            if self.call(("POST", "PUT", "DELETE")[write.step], path, write.data and {"metadata": {"name": write.name}, "data": write.data}):
                self.times[write] = time.monotonic()
                self.acknowledged.append(write)
                if write.step < write.last_step:
                    backlog.append(Write(write.number, write.step + 1))

    def watch(self):
        """As an informer does: it resumes at its last version, and lists again only when told that the version is gone."""
        version = None
        while not self.stopping.wait(0.2):
            if version is None and (listed := self.call("GET", "configmaps")):
                self.watched = data_by_name(listed)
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
        self.watched[metadata["name"]] = None if event["type"] == "DELETED" else event["object"].get("data")
        return int(metadata["resourceVersion"])

    def keys(self, until):
        """The etcd keys of what was acknowledged until that time, and is never deleted."""
        return {write.key for write in self.acknowledged[:] if self.times[write] <= until and write.last_step != DELETE}

    def lost(self, writes, kind, found):
        """The writes whose object, in `found`, is neither as they left it nor as a later request did."""
        return [write for write in writes if write.kind == kind
                and found.get(write.name) not in [Write(write.number, step).data for step in range(write.step, self.sent[write.number] + 1)]]

    def lost_now(self, writes):
        """Those of the writes that a list does not show."""
        lists = {kind: wait_for(f"a list of {kind}", lambda kind=kind: self.call("GET", kind) or time.sleep(1), seconds=300) for kind in KINDS}
        return [write for kind, listed in lists.items() for write in self.lost(writes, kind, data_by_name(listed))]

    def check(self):
        """Writes succeed, and every acknowledged one shows in a list and has reached the watch."""
        count = len(self.acknowledged)
        wait_for("further writes", lambda: len(self.acknowledged) > count + 4, seconds=300)
        acknowledged = self.acknowledged[:]
        lost = self.lost_now(acknowledged)
        assert not lost, f"acknowledged writes are lost: {lost}"
        wait_for("the watch to see every write", lambda: not self.lost(acknowledged, "configmaps", self.watched) or time.sleep(0.5), seconds=180)
        assert not self.faults, self.faults
