"""Clusters of real processes on loopback, of Engram and etcd members, and the faults that they can be given."""
import contextlib
import os
import shutil
import signal
from pathlib import Path

from engram_testing import ROOT, Server, b64, pause, scratch, wait_for

from harness.peer_proxy import PeerProxy


class Node(Server):
    """A member of a cluster. `cluster` and `state` are its --initial-cluster and --initial-cluster-state."""

    def __init__(self, folder, name, scheme="http", **more):
        super().__init__(folder / name, **more)
        self.name, self.scheme = name, scheme
        self.cluster, self.state = "", "new"
        self.id = None  # in decimal, as the gateway has it; known once the member was added, or serves behind a proxy
        self.proxy = None
        self.stall_file = folder / f"{name}.stall"

    @property
    def url(self):
        return f"http://{self.endpoint}"

    @property
    def peer_url(self):
        return f"{self.scheme}://127.0.0.1:{self.proxy.port if self.proxy else self.peer_port}"

    @property
    def hex_id(self):
        return self.id and f"{int(self.id):x}"

    @property
    def db(self):
        return Path(self.data_dir) / "member/snap/db"

    def command(self):
        return [self.program, f"--name={self.name}", f"--data-dir={self.data_dir}", f"--listen-client-urls={self.url}",
                f"--advertise-client-urls={self.url}", f"--listen-peer-urls={self.scheme}://127.0.0.1:{self.peer_port}",
                f"--initial-advertise-peer-urls={self.peer_url}", f"--initial-cluster={self.cluster}",
                f"--initial-cluster-state={self.state}", "--initial-cluster-token=test", *self.args]

    def await_ready(self):
        wait_for(f"{self.name} to serve", lambda: self.says("ready to serve client requests") or self.died())
        assert not self.died(), f"{self.name} ended with {self.process.returncode}: {self.output()[-1500:]}"
        if self.proxy:
            self.id = wait_for(f"the id of {self.name}", self.try_status)["header"]["member_id"]
        return self

    def status(self):
        return self.ok("/v3/maintenance/status")

    def try_status(self):
        with contextlib.suppress(OSError, AssertionError):
            return self.status()

    def try_put(self, key, value):
        try:
            return self.call("/v3/kv/put", {"key": b64(key), "value": b64(value)})[0] == 200
        except OSError:
            return False

    def active_peers(self):
        lines = self.http("GET", "/metrics")[2].decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("etcd_network_active_peers{"))

    def pause(self):
        pause(self.process)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def wipe(self):
        """Kills the member and removes its data directory. Its flags stay."""
        self.kill()
        shutil.rmtree(self.data_dir)

    def allow_stalls(self):
        """From the next start on, a sync of the WAL hangs while `stall_file` exists, and writes a line into that file."""
        self.env = {**(self.env or os.environ), "LD_PRELOAD": str(ROOT / "build/release/bin/libengram_stalled_disk.so"),
                    "ENGRAM_STALL_FILE": str(self.stall_file)}
        return self


class Cluster(contextlib.AbstractContextManager):
    """With `proxied` set before members are added, peer traffic goes through proxies, which isolate() needs."""

    def __init__(self, folder, proxied=False, node_type=Node):
        self.folder, self.proxied, self.node_type = folder, proxied, node_type
        self.peer_latency = 0  # seconds each way, for the proxies of members that are added from now on
        self.nodes = []
        self.started = []  # also those that a test has taken out of `nodes`
        self.isolated = set()

    def __exit__(self, *_):
        self.heal()
        self.kill_all()
        for node in self.started:
            if node.proxy:
                node.proxy.close()

    def add_node(self, name, **more):
        node = self.node_type(self.folder, name, **more)
        if self.proxied:
            node.proxy = PeerProxy(node, self.isolated, self.peer_latency)
        self.nodes.append(node)
        self.started.append(node)
        return node

    def names(self):
        return ",".join(f"{n.name}={n.peer_url}" for n in self.nodes)

    def start_new(self, count=0, programs=(), **more):
        """Adds `count` members, and starts them and those of add_node() as a new cluster."""
        for i in range(count):
            self.add_node(f"m{i + 1}", program=programs[i] if programs else None, **more)
        for node in self.nodes:
            node.cluster = self.names()
            node.start(wait=False)
        for node in self.nodes:
            node.await_ready()
        return self

    def join(self, name, learner=False, via=None, **more):
        """Adds a member and starts it, without waiting for it."""
        via = via or self.nodes[0]
        node = self.add_node(name, **more)
        request = {"peerURLs": [node.peer_url], "isLearner": learner}
        # Members count as connected, which a change of the membership asks for, some seconds after they are.
        added = wait_for("the cluster to take another member", lambda: self.try_call(via, "/v3/cluster/member/add", request))
        node.cluster, node.state, node.id = self.names(), "existing", added["member"]["ID"]
        node.start(wait=False)
        return node

    def grow(self, count, **more):
        """Starts one member and joins the others in turn, as kubeadm does."""
        self.start_new(1, **more)
        for i in range(1, count):
            self.join(f"m{i + 1}", **more).await_ready()
        return self

    @staticmethod
    def try_call(node, path, request):
        status, body = node.call(path, request)
        return body if status == 200 else None

    def running(self):
        return [node for node in self.nodes if node.process is not None and not node.died()]

    def leader(self):
        def find():
            for node in self.running():
                status = node.hex_id not in self.isolated and node.try_status()
                if status and status.get("leader", "0") == status["header"]["member_id"]:
                    return node
            return None
        return wait_for("a leader", find)

    def followers(self):
        leader = self.leader()
        return [node for node in self.running() if node is not leader]

    def isolate(self, node):
        """Holds back all peer traffic from and to a member until heal()."""
        assert node.proxy and node.hex_id, "isolate() needs `proxied`, and a member that has served"
        self.isolated.add(node.hex_id)

    def heal(self):
        self.isolated.clear()

    def kill_all(self):
        for node in {*self.started, *self.nodes}:
            if node.process is not None:
                node.kill()

    def check_equal(self, serving=None):
        """All members come to hold the same."""
        serving = serving or self.running()
        wait_for("equal revisions", lambda: len({n.get("nosuch", serializable=True)["header"]["revision"] for n in serving}) == 1)

        def hashes_at_one_compaction():
            # A compaction changes the hash but not the revision, so a member may still have to apply one.
            replies = {n.name: n.ok("/v3/maintenance/hashkv", {"revision": 0}) for n in serving}
            compactions = {max(0, int(reply.get("compact_revision", 0))) for reply in replies.values()}
            hashes = {name: reply["hash"] for name, reply in replies.items()}
            return hashes if len(compactions) == 1 or len(set(hashes.values())) == 1 else None
        hashes = wait_for("equal compactions", hashes_at_one_compaction)
        assert len(set(hashes.values())) == 1, hashes
        everything = [n.everything(serializable=True).get("kvs", []) for n in serving]
        assert all(kvs == everything[0] for kvs in everything), everything

    def log_tails(self, characters=700):
        return "".join(f"\n--- {n.name}, exit status {n.process.poll()}: {n.output()[-characters:]}" for n in self.nodes if n.process)


@contextlib.contextmanager
def temporary_cluster():
    """For the runners that have no fixtures."""
    with scratch() as folder, Cluster(folder) as made:
        try:
            yield made
        except AssertionError as error:
            raise AssertionError(f"{error}{made.log_tails()}") from error
