"""A client of a release that never stops writing through its Service, and knows what was acknowledged. It also asks each pod, ready or not."""
import base64
import contextlib
import http.client
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from engram_testing import b64, wait_for

KEYS = {"key": b64("/witness/"), "range_end": b64("/witness0")}


def exchange(network, address, port, path, body=None, tls=None, host="localhost", headers=None, seconds=3):
    """The JSON of a response with status 200, from a new connection of the hub. Otherwise the status, or None without a response."""
    with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(host, port)) as connection:
        connection.sock = network.connect(address, port, seconds)
        if tls:
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers or {})
        response = connection.getresponse()
        return json.load(response) if response.status == 200 else response.status
    return None


class Witness:
    """`addresses()` gives that of the Service, or None, and those of the pods. `tls` has a client's certificate, and `anonymous_tls` has none."""

    def __init__(self, network, addresses, password=None, tls=None, anonymous_tls=None):
        self.network, self.addresses, self.password, self.tls, self.anonymous_tls = network, addresses, password, tls, anonymous_tls
        self.acknowledged, self.faults, self.cluster_ids = [], [], []
        self.times = {}  # at which each key was acknowledged
        self.safe = None  # during a restore: how many of the acknowledged keys it must bring back
        self.service, self.token, self.refusals = None, None, 0
        self.lock, self.stopping, self.thread = threading.Lock(), threading.Event(), ThreadPoolExecutor(1)
        self.work = self.thread.submit(self.run)

    def stop(self):
        self.stopping.set()
        self.thread.shutdown()

    def post(self, path, body, address=None, **options):
        address = address or self.service
        return address and exchange(self.network, address, 2379, f"/v3/{path}", body, **{"tls": self.tls, **options})

    def call(self, path, body, address=None, **options):
        """As root. None if it failed."""
        if self.password and not self.token:
            response = self.post("auth/authenticate", {"name": "root", "password": self.password})
            if not isinstance(response, dict):
                return None
            self.token = response["token"]
        token = self.token
        response = self.post(path, body, address, headers={"Authorization": token} if token else {}, **options)
        if response == 401 and address is None:
            self.token = None
        return response if isinstance(response, dict) else None

    def insist(self, path, body):
        return wait_for(f"a response to {path}", lambda: self.call(path, body) or time.sleep(0.2), seconds=120)

    def run(self):
        pods, looked = [], 0
        for number in itertools.count():
            if self.stopping.wait(0.1):
                return
            if time.monotonic() - looked > 0.5:
                (self.service, pods), looked = self.addresses(), time.monotonic()
            self.write(f"/witness/{number:08}")
            if pods:
                self.question(pods[number % len(pods)])

    def required(self):
        return len(self.acknowledged) if self.safe is None else self.safe

    def note_cluster(self, response):
        if [response["header"]["cluster_id"]] != self.cluster_ids[-1:]:
            self.cluster_ids.append(response["header"]["cluster_id"])

    def write(self, key):
        response = self.call("kv/txn", {"success": [{"request_range": {**KEYS, "count_only": True}}, {"request_put": {"key": b64(key), "value": b64(key)}}]})
        if response:
            with self.lock:
                self.note_cluster(response)
                if (count := int(response["responses"][0]["response_range"].get("count", 0))) < self.required():
                    self.faults.append(f"{key} was written to a store with {count} keys, after {self.required()} were acknowledged")
                self.acknowledged.append(key)
                self.times[key] = time.monotonic()

    def question(self, pod):
        """A member may be behind, but not empty, nor of another cluster, nor open to all."""
        read = {**KEYS, "count_only": True, "serializable": True}
        for name, tls, asked in (("password", self.tls, self.password), ("certificate", self.anonymous_tls, self.tls)):
            headers = {"Authorization": self.token} if name == "certificate" and self.token else {}
            response = asked and self.post("kv/range", read, pod, tls=tls, headers=headers, seconds=0.3)
            if isinstance(response, dict):
                self.faults.append(f"{pod} served a request without a {name}")
            self.refusals += isinstance(response, int)
        if response := self.call("kv/range", read, pod, seconds=0.3):
            with self.lock:
                self.note_cluster(response)
                # The first keys may still be on their way to a follower.
                if self.required() > 20 and "count" not in response:
                    self.faults.append(f"{pod} served an empty store")

    def await_writes(self, count=25):
        """Returns how many are acknowledged by then."""
        wanted = len(self.acknowledged) + count
        wait_for("acknowledged writes", lambda: self.work.result() if self.work.done() else len(self.acknowledged) >= wanted, seconds=180)
        return wanted

    def expect_restore(self, safe):
        """Until the next check, one new cluster may take the place of the old one, with at least the first `safe` acknowledged keys."""
        self.safe = safe

    def assert_no_fault(self):
        assert not self.work.done(), self.work.exception()
        assert not self.faults, self.faults[:5]
        assert len(self.cluster_ids) <= (1 if self.safe is None else 2), f"responses came from the clusters {self.cluster_ids}"

    def check(self):
        """Writes succeed, and none is lost. Returns those that an expected restore lost."""
        self.await_writes(5)
        expected = list(self.acknowledged)
        stored = {base64.b64decode(pair["key"]).decode() for pair in self.insist("kv/range", KEYS)["kvs"] if pair["key"] == pair["value"]}
        lost = [index for index, key in enumerate(expected) if key not in stored]
        with self.lock:
            self.assert_no_fault()
            if lost:
                assert self.safe is not None and lost[0] >= self.safe, f"{len(lost)} of {len(expected)} acknowledged keys are lost, from {expected[lost[0]]} on"
                assert lost == list(range(lost[0], lost[-1] + 1)), "the restored history has holes"
                del self.acknowledged[lost[0]:lost[-1] + 1]
            self.safe, self.cluster_ids = None, self.cluster_ids[-1:]
        return [expected[index] for index in lost]
