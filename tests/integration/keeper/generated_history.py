"""Days of Kubernetes-like history in a real store, made in seconds: real servers and a real keeper, whose wall clock is moved forward.

Used by the dashboard's tests, bench/keeper/history and scripts/demo. As a program it serves such a fleet until it is interrupted:

    python3 tests/integration/keeper/generated_history.py FOLDER
"""
import base64
import contextlib
import functools
import json
import os
import random
import re
import shutil
import signal
import struct
import sys
import time
import urllib.request
from pathlib import Path

from rig import ENGRAM, SHIFTED_CLOCK, Keeper, Member, b64, free_port, revision_of, wait_for

DAY = 86400
TXN_OPERATIONS_MAX = 128
APPS = {"shop": ["web", "cart", "search", "checkout", "stock", "mail"], "pay": ["api", "ledger"], "monitoring": ["prometheus", "grafana"],
        "kube-system": ["coredns"]}


def field(number, data):
    """A length-delimited protobuf field."""
    data = data.encode() if isinstance(data, str) else data
    size, length = len(data), b""
    while size > 127:
        length += bytes([size & 127 | 128])
        size >>= 7
    return bytes([number << 3 | 2]) + length + bytes([size]) + data


POD_TYPE = b"k8s\0" + field(1, field(1, "v1") + field(2, "Pod"))


@functools.cache
def pod_without_status(namespace, name):
    metadata = field(1, name) + field(3, namespace) + field(13, field(1, "ReplicaSet") + field(3, name.rsplit("-", 1)[0]) + b"\x30\x01")
    spec = field(2, field(1, "app") + field(2, "app:1") + field(4, "--flag " * 200))
    return field(1, metadata) + field(2, spec)


def pod(namespace, name, status):
    """A pod of a ReplicaSet, in protobuf as kube-apiserver stores it."""
    return POD_TYPE + field(2, pod_without_status(namespace, name) + field(3, field(3, status)))


def kube_object(kind, namespace, name, api_version="v1", metadata=None, **members):
    """(key, value) of an object that is stored as JSON."""
    key = "/".join(filter(None, ["/registry", "services/specs" if kind == "Service" else kind.lower() + "s", namespace, name]))
    metadata = {"name": name, "uid": f"uid-{kind}-{namespace}-{name}", **({"namespace": namespace} if namespace else {}), **(metadata or {})}
    return key, json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **members}).encode()


def deployment(namespace, name, release, ready=3):
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": f"{name}:1.{release}"}]}}
    return kube_object("Deployment", namespace, name, "apps/v1", spec={"replicas": 3, "selector": {"matchLabels": {"app": name}}, "template": template},
                       status={"readyReplicas": ready})


def secret(namespace, name, password):
    return kube_object("Secret", namespace, name, type="Opaque", data={"password": b64(password)})


class Workload:
    """What a cluster's users and controllers write."""

    def __init__(self, client, seed, pods_per_app=3):
        self.client, self.random, self.pods_per_app = client, random.Random(seed), pods_per_app
        self.keys = {}  # by namespace
        self.pods = []
        self.releases = {}
        self.addresses = {}
        self.events = 0

    def write(self, pairs):
        """Puts (key, value), or deletes where the value is None. Returns the last revision."""
        operations = [{"request_delete_range": {"key": b64(key)}} if value is None else
                      {"request_put": {"key": b64(key), "value": base64.b64encode(value).decode()}} for key, value in pairs]
        for begin in range(0, len(operations), TXN_OPERATIONS_MAX):
            revision = revision_of(self.client.call("/v3/kv/txn", {"success": operations[begin:begin + TXN_OPERATIONS_MAX]}))
        return revision

    def address(self, *service):
        number = self.addresses.setdefault(service, len(self.addresses) + 10)
        return f"10.96.{number // 256}.{number % 256}"

    def create_namespace(self, namespace, apps):
        pairs = []
        for app in apps:
            self.releases[namespace, app] = 40
            pairs += [deployment(namespace, app, 40), secret(namespace, f"{app}-credentials", f"password-of-{app}"),
                      kube_object("ConfigMap", namespace, f"{app}-settings", data={"level": "info"}),
                      kube_object("Service", namespace, app,
                                  spec={"selector": {"app": app}, "ports": [{"port": 80}], "clusterIP": self.address(namespace, app)})]
            names = [f"{app}-{i}" for i in range(self.pods_per_app)]
            self.pods += [(namespace, name) for name in names]
            pairs += [(f"/registry/pods/{namespace}/{name}", pod(namespace, name, "started")) for name in names]
        self.keys[namespace] = [key for key, _ in pairs]
        return self.write([kube_object("Namespace", "", namespace), *pairs])

    def delete_namespace(self, namespace):
        """As the API server and the namespace controller do it. Returns the first and the last revision."""
        key, value = kube_object("Namespace", "", namespace, metadata={"deletionTimestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())})
        began = self.write([(key, value)])
        self.write([(inside, None) for inside in self.keys.pop(namespace)])
        self.pods = [one for one in self.pods if one[0] != namespace]
        self.releases = {app: release for app, release in self.releases.items() if app[0] != namespace}
        return began, self.write([(key, None)])

    def release(self, app=None):
        app = app or self.random.choice(sorted(self.releases))
        self.releases[app] += 1
        return self.write([deployment(*app, self.releases[app])])

    def churn(self, changes):
        """About so many routine changes: 50 % leases, 20 % events that come and go, 30 % pod status."""
        revision = 0
        for begin in range(0, changes, TXN_OPERATIONS_MAX):
            count = min(TXN_OPERATIONS_MAX, changes - begin)
            noise = self.random.randbytes(24).hex()
            pairs = [(f"/registry/leases/kube-node-lease/node-{i}", (noise + "." * 400).encode()) for i in range((count + 1) // 2)]
            for _ in range(count // 10):
                self.events += 1
                pairs += [(f"/registry/events/pay/event-{self.events}", (noise + "." * 600).encode()), (f"/registry/events/pay/event-{self.events - 20}", None)]
            for namespace, name in self.random.sample(self.pods, min(len(self.pods), count - len(pairs))):
                pairs.append((f"/registry/pods/{namespace}/{name}", pod(namespace, name, noise)))
            revision = self.write(pairs)
        return revision


class Fleet(Keeper):
    """Servers with a workload each, and one keeper with a dashboard for all of them."""

    def __init__(self, folder, names, pods_per_app=3, policy=None):
        self.members, self.workloads, self.policy = {}, {}, policy or {}
        self.token, self.dashboard_port = os.urandom(16).hex(), free_port()
        self.url = f"http://127.0.0.1:{self.dashboard_port}/"
        super().__init__(Path(folder) / "keeper", [], segment=0.1)
        (self.folder / "token").touch(0o600)
        (self.folder / "token").write_text(self.token + "\n")
        for name in names:
            self.members[name] = member = Member("engram", Path(folder) / name, token=name, args=["--unsafe-no-fsync"])
            self.workloads[name] = workload = Workload(member.start().client(), name, pods_per_app)
            for namespace, apps in APPS.items():
                workload.create_namespace(namespace, apps)
        self.configure()

    def configure(self, **changes):
        for name, value in changes.items():
            setattr(self, name, value)
        policy = {"like": "production", "full_every": self.full, "segment_every": f"{int(self.segment * 1000)}ms", **self.policy}
        self.config.write_text(json.dumps({
            "state_dir": str(self.state_dir), "listen": f"127.0.0.1:{self.port}", "stores": [{**self.stores[0], "name": "disk"}],
            "encryption": {"recipients": self.recipients, **({"identity_file": str(self.identity)} if self.identity else {})},
            "signing_key_file": str(self.sign), "dashboard": {"listen": f"127.0.0.1:{self.dashboard_port}", "token_file": str(self.folder / "token")},
            "clusters": [{"name": name, "endpoints": [member.url], "policy": policy, "drill": {"every": "never", "server": ENGRAM},
                          "verify": {"every": "never"}, "member_data_dir": "none"}
                         for name, member in self.members.items()]}))

    def close(self):
        self.kill()
        for member in self.members.values():
            member.kill()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def gauge(self, name, cluster):
        """None while the daemon does not respond."""
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.port}/metrics", timeout=10) as response:
                found = re.search(rf'^engram_keeper_{name}{{cluster="{cluster}"}} (\S+)', response.read().decode(), re.M)
        except OSError:
            return None
        return found and float(found[1])

    def settle(self):
        """Waits until the stores have all that the servers have."""
        for name, revision in [(name, workload.churn(1)) for name, workload in self.workloads.items()]:
            wait_for(f"revision {revision} of {name} to be stored",
                     lambda n=name, r=revision: (self.gauge("archived_revision", n) or 0) >= r and self.gauge("spool_bytes", n) == 0, seconds=300)

    def start(self, wait=True):
        super().start(wait)
        for name in self.members:
            wait_for(f"a snapshot of {name}", lambda n=name: self.gauge("last_full_revision", n), seconds=120)
        return self

    def generate(self, days, steps, changes_per_step, snapshots, drills=0, gap_in=None):
        """Fills the stores with the last `days`, and leaves the daemon running on the real clock."""
        clock, began = self.folder / "clock", time.time() - days * DAY
        clock.write_bytes(struct.pack("=q", -int(days * DAY * 1e9)))
        self.env = {**os.environ, "LD_PRELOAD": SHIFTED_CLOCK, "ENGRAM_CLOCK_FILE": str(clock)}
        self.configure(full="7d")
        self.start()

        def every(count, phase=0):
            return (step * count + int(phase * steps)) // steps != ((step + 1) * count + int(phase * steps)) // steps

        for step in range(steps):
            with open(clock, "r+b") as file:
                file.write(struct.pack("=q", int((began + days * DAY * step / steps - time.time()) * 1e9)))
            hour = (began + days * DAY * step / steps) % DAY / 3600
            for workload in self.workloads.values():
                workload.churn(int(changes_per_step * (1.4 - abs(hour - 13) / 15) * workload.random.uniform(0.85, 1.15)) + 1)
                if every(int(days * 12), 0.5):
                    workload.release()
                if every(int(days * 4), 0.6):
                    workload.create_namespace(f"preview-{step}", ["web", "api"])
                    if stale := [name for name in workload.keys if name.startswith("preview-")][:-2]:
                        workload.delete_namespace(stale[0])
            if every(snapshots) or every(drills):
                self.back_up(drill=every(drills))
            if gap_in and step == steps * 3 // 5:
                self.lose_revisions(gap_in, clock)

        # The keeper distrusts a clock that has jumped. It forgets that with its state directory.
        self.settle()
        self.stop()
        shutil.rmtree(self.state_dir)
        self.env = None
        self.configure(full="15m")
        self.start().settle()

    def back_up(self, drill):
        self.settle()
        for name, workload in self.workloads.items():
            workload.client.compact(workload.client.revision() - 1)
            self.ok("backup", name, seconds=600)
            if drill:
                self.ok("drill", "run", name, seconds=600)

    def lose_revisions(self, name, clock):
        """The cluster is compacted while the keeper is down."""
        self.settle()
        self.stop()
        workload = self.workloads[name]
        for _ in range(10):
            revision = workload.churn(10)
        workload.client.compact(revision)
        self.start().settle()
        wait_for("the gap", lambda: self.json("status", name)[0]["holes"] > 0)


def main():
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with Fleet(sys.argv[1], ["prod-eu", "prod-us"]) as fleet:
        fleet.generate(days=3, steps=720, changes_per_step=60, snapshots=24, drills=6, gap_in="prod-us")
        fleet.workloads["prod-eu"].release(("pay", "api"))
        fleet.workloads["prod-eu"].delete_namespace("shop")
        fleet.settle()
        print(f"The dashboard is at {fleet.url}?token={fleet.token}\nCommands: engram-keeper --config {fleet.config} ...\nPress Ctrl-C to stop.", flush=True)
        while True:
            time.sleep(2)
            for workload in fleet.workloads.values():
                workload.churn(2)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
