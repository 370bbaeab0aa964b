"""Members, a keeper with a bucket, and traffic, under the conditions of production. `Site.check` is the oracle."""
import contextlib
import http.client
import itertools
import json
import os
import random
import struct
import time
from dataclasses import dataclass

import private_dns
import rig
from engram_testing import ENGRAM, wait_for

from harness.cluster import Cluster, Node
from harness.disks import Disk, Syncs
from harness.lease_clients import LeaseClients
from harness.offsite import Offsite
from harness.programs import server_program
from harness.traffic import CALL_FAILURES, Traffic, read_keys
from harness.watchers import Watchers

PASSWORD = "not-a-secret"
RPO_LIMIT = 11  # seconds, under `critical`


@dataclass(frozen=True)
class Conditions:
    members: int = 3
    etcd_members: int = 0  # the first so many
    keepers: int = 1  # events reach only the first
    store_latency: float = 0
    store_bandwidth: int | None = None
    sync_ms: int = 0
    free_mib: int | None = None  # on the disk of the last member
    history_mib: int = 0  # of old revisions
    quota_used: float = 0  # by the db file; above 1, nothing can be written
    peer_delay: float = 0
    leases: int = 0  # of 30 s, which clients keep alive
    watchers: int = 0
    names: str = ""  # of the peers: "slow"; "shared", with a dead address; "missing" or "silent" while their members are down
    clock_skew: int = 0  # seconds, by which each member is ahead of the one before, and the keeper behind the first
    ssh_logins: tuple[float, ...] = ()  # seconds, on the first hosts
    auth: bool = False
    tls: bool = False


class NotServing(AssertionError):
    """The cluster stopped serving, which is a fault only if etcd goes on."""


class Client(rig.Client):
    def __init__(self, endpoint, tls, auth, seconds=60):
        super().__init__(endpoint, tls)
        self.connection.timeout, self.headers = seconds, {}
        if auth:
            self.headers["Authorization"] = self.call("/v3/auth/authenticate", {"name": "root", "password": PASSWORD})["token"]

    def call(self, path, request=None):
        self.connection.request("POST", path, json.dumps(request or {}), self.headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status != 200:
            raise rig.CallFailed(path, request, response.status, text.decode(errors="replace")[:300])
        return json.loads(text)


class Names(private_dns.Resolver):
    """The name server of a site's members, at a loopback address of its own."""

    def __init__(self, site):
        self.site, self.settings = site, site.folder / "resolv.conf"
        address = "127.53." + ".".join(str(1 + byte % 254) for byte in random.SystemRandom().randbytes(2))
        self.settings.write_text(f"nameserver {address}\n")
        super().__init__(address)
        self.delay = 0.5 if site.conditions.names == "slow" else 0

    def respond(self, query):
        kind, nodes = self.site.conditions.names, self.site.cluster.started
        down = {node.host for node in nodes if node.process is None or node.died()} if kind in ("missing", "silent") else set()
        self.hosts = {node.host: "127.0.0.9 127.0.0.1" if kind == "shared" else "127.0.0.1" for node in nodes if node.host not in down}
        self.silent = down if kind == "silent" else set()
        return super().respond(query)

    def around(self, command):
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(self.settings), *command]


class Member(Node):
    """On a disk of its own, with the shipped settings."""

    def __init__(self, folder, name, site, **more):
        super().__init__(folder, name, **more)
        self.site, self.disk = site, site.disks.enter_context(Disk(folder / f"{name}-disk"))
        self.data_dir = str(self.disk.path / "data")

    @property
    def url(self):
        return f"{'https' if self.site.tls else 'http'}://{self.endpoint}"

    @property
    def host(self):
        return f"{self.name}.test" if self.site.names else "127.0.0.1"

    @property
    def peer_url(self):
        return super().peer_url.replace("127.0.0.1", self.host)

    @property
    def is_etcd(self):
        return self.program.endswith("/etcd")

    def command(self):
        command = super().command() + self.site.flags
        return self.site.names.around(command) if self.site.names else command

    def client(self, seconds=60):
        return Client(self.endpoint, self.site.tls, self.site.auth, seconds)

    def call(self, path, request=None):
        try:
            return 200, self.client().call(path, request)
        except rig.CallFailed as failure:
            return failure.status, failure.body
        except http.client.HTTPException as failure:
            raise ConnectionError from failure


class Site(contextlib.ExitStack):
    def __init__(self, folder, conditions, s3_port, draw):
        super().__init__()
        self.folder, self.conditions, self.s3_port, self.draw, self.numbers = folder, conditions, s3_port, draw, itertools.count()
        self.disks = self.enter_context(contextlib.ExitStack())
        self.cluster = self.enter_context(Cluster(folder, proxied=True, node_type=Member))
        self.names = Names(self) if conditions.names else None
        self.lease_clients = self.watchers = None
        self.syncs = Syncs(folder / "syncs", conditions.sync_ms)
        self.tls, self.auth, self.flags = rig.Tls(folder / "tls") if conditions.tls else None, False, ["--bcrypt-cost=4"]
        if self.tls:
            self.flags += [f"--cert-file={self.tls.file('server.pem')}", f"--key-file={self.tls.file('server.key')}",
                           f"--trusted-ca-file={self.tls.ca}", "--client-cert-auth"]
        self.settings = {}
        if conditions.auth:
            (folder / "credentials").touch(mode=0o600)
            (folder / "credentials").write_text(f"root:{PASSWORD}")
            self.settings["ETCD_ENGRAM_AUTOPILOT_CREDENTIALS_FILE"] = str(folder / "credentials")
        turns = itertools.count()
        self.traffic = Traffic(lambda: (nodes := [*self.cluster.nodes])[next(turns) % len(nodes)].client(seconds=3), clients=2)
        self.callback(self.traffic.stop)
        self.writable = conditions.quota_used < 1
        self.oldest_revision = 1  # that nobody has compacted; None if a client compacts at will
        self.harmed = set()  # members that have healed themselves
        self.offsite = self.keeper = None

    def new_member(self):
        """The arguments of Cluster.add_node and Cluster.join."""
        number = next(self.numbers)
        etcd = sum(node.is_etcd for node in self.cluster.nodes) < self.conditions.etcd_members
        # As variables, which etcd and earlier releases ignore.
        settings = {**self.settings, "ETCD_ENGRAM_CLUSTER_RECORD": str(self.folder / f"m{number}-disk/record")}
        return {"name": f"m{number}", "site": self, "program": server_program("etcd") if etcd else ENGRAM,
                "env": {**os.environ, **settings, **self.preloads(f"m{number}", number % 3 * self.conditions.clock_skew)}}

    def preloads(self, name, clock_shift):
        clock = self.folder / f"{name}.clock"
        clock.write_bytes(struct.pack("q", clock_shift * 10**9))
        return {"LD_PRELOAD": f"{self.syncs.env['LD_PRELOAD']} {rig.SHIFTED_CLOCK}", "ENGRAM_SYNC_FILE": str(self.syncs.path), "ENGRAM_CLOCK_FILE": str(clock)}

    def start(self):
        wanted = self.conditions
        self.cluster.peer_latency = wanted.peer_delay
        for _ in range(wanted.members):
            self.cluster.add_node(**self.new_member())
        self.cluster.start_new()
        self.traffic.start().await_writes(10)
        if wanted.leases:
            self.lease_clients = self.enter_context(LeaseClients(self.cluster.nodes, wanted.leases, clients=100, ttl=30))
        if wanted.watchers:
            self.watchers = self.enter_context(Watchers(self.cluster.nodes, wanted.watchers))
        self.put_large(["/large/rewritten"] * 2 * wanted.history_mib)
        if wanted.quota_used:
            self.fill_quota()
        if wanted.free_mib:
            self.cluster.nodes[-1].disk.leave_free(wanted.free_mib)
        # As in production, the snapshot of a filled db takes seconds.
        settings = "snapshot_bandwidth: 6MiB/s\n" + (self.enable_auth() if wanted.auth else "")
        self.offsite = self.enter_context(Offsite(self.folder, self.urls(), self.s3_port, count=wanted.keepers, latency=wanted.store_latency, segment=0.5,
                                                  bandwidth=wanted.store_bandwidth, tls=self.tls, cluster_more=settings))
        self.keeper = self.offsite.keepers[0]
        self.keeper.disk = self.disks.enter_context(Disk(self.folder / "keeper-disk"))
        self.keeper.configure(state_dir=self.keeper.disk.path / "state", env={**self.keeper.env, **self.preloads("keeper", -wanted.clock_skew)})
        for keeper in self.offsite.keepers:
            keeper.start()
        return self

    def urls(self):
        return [node.url for node in self.cluster.nodes]

    def put_large(self, keys):
        """Half a MiB each."""
        client = self.cluster.nodes[0].client()
        for key in keys:
            client.put(key, self.draw.randbytes(8).hex() * (1 << 15))

    def fill_quota(self):
        self.put_large(f"/large/{i}" for i in range(24))
        self.flags.append(f"--quota-backend-bytes={int((12 << 20) / self.conditions.quota_used)}")
        for node in self.cluster.nodes:
            node.restart()

    def enable_auth(self):
        """Returns the keeper's setting."""
        client = self.cluster.nodes[0].client()
        client.call("/v3/auth/user/add", {"name": "root", "password": PASSWORD})
        client.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        client.call("/v3/auth/enable")
        self.auth = True
        (self.folder / "password").touch(mode=0o600)
        (self.folder / "password").write_text(PASSWORD)
        return f"user: {{name: root, password_file: {self.folder}/password}}"

    def await_writes(self):
        try:
            self.traffic.await_writes(10 if self.writable else 0, seconds=90)
        except AssertionError as error:
            raise NotServing(f"{error}; the last error was {self.traffic.last_error}") from None

    def await_serving(self, node):
        """Returns (revision, keys) of a linearizable read."""
        def read():
            if node.died():
                raise NotServing(f"{node.name} ended with {node.process.returncode}: {node.output()[-1500:]}")
            with contextlib.suppress(*CALL_FAILURES):
                client = node.client(seconds=5)
                node.id = client.call("/v3/maintenance/status")["header"]["member_id"]
                return read_keys(client)
            time.sleep(0.1)
        try:
            return wait_for(f"{node.name} to serve", read, seconds=120)
        except AssertionError as error:
            raise NotServing(str(error)) from None

    def await_protected(self):
        """Returns when `status` began that said so."""
        end = time.monotonic() + 90
        while True:
            began = time.monotonic()
            status, = self.keeper.json("status")
            if status["protected"]:
                return began
            assert began < end, f"a healthy cluster is not protected: {status['risks']}"
            time.sleep(0.5)

    def check(self):
        """Every member serves every acknowledged write and the history, no alarm is raised, and "protected" is true."""
        self.await_writes()
        if self.lease_clients:
            serving = time.monotonic()
            wait_for("a renewal of each lease", lambda: self.lease_clients.all_answered_since(serving))
            assert not self.lease_clients.expired, f"{len(self.lease_clients.expired)} leases have ended"
        if self.watchers:
            self.watchers.check(self.cluster.leader().client())
        protected = self.await_protected()
        for keeper in self.offsite.keepers:
            keeper.relay.cut()  # so that the bucket is no better than it was
        self.traffic.stop()
        lost = self.traffic.check(*self.offsite.restored_keys(lambda member: Client(member.endpoint, None, self.auth)))
        for keeper in self.offsite.keepers:
            keeper.relay.heal()
        assert all(write.at > protected - RPO_LIMIT for write in lost), "`status` said protected, but a new machine restores too little"

        for node in self.cluster.nodes:
            assert not self.traffic.check(*self.await_serving(node)), f"{node.name} lacks acknowledged writes"
            alarms = {alarm["alarm"] for alarm in node.ok("/v3/maintenance/alarm").get("alarms", [])}
            assert alarms <= (set() if self.writable else {"NOSPACE"}), alarms
            if self.oldest_revision and not self.conditions.quota_used:  # near the quota, history is compacted early
                self.traffic.check(self.oldest_revision, read_keys(node.client(), revision=self.oldest_revision)[1])
        self.traffic.start()
