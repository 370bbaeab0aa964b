"""How the members of a new cluster find each other without --initial-cluster, and host names in peer URLs."""
import signal
import subprocess

import private_dns
import pytest
import rig
from engram_testing import BIN, ENGRAM, Server, free_port, wait_for
from harness.cluster import temporary_cluster
from server_testing import server_program


class Discovering(Server):
    """A member without --initial-cluster."""

    def __init__(self, made, name, *args, program=None, host="127.0.0.1"):
        super().__init__(made.folder / name, program=program, args=args)
        self.name, self.host = name, host
        made.nodes.append(self)

    def command(self):
        kept = [word for word in super().command() if not word.startswith("--initial-cluster=m1=")]
        return [*kept, f"--name={self.name}", f"--initial-advertise-peer-urls=http://{self.host}:{self.peer_port}"]

    def refusal(self):
        self.start(wait=False)
        assert self.process.wait(timeout=120) == 1
        return self.output()


def await_cluster(made, members):
    for member in members:
        wait_for(f"{member.name} to serve", lambda m=member: m.says("ready to serve client requests") or m.died())
        assert not member.died()
    members[0].put("k", "v")
    assert all(member.get("k")["kvs"] for member in members)
    assert sorted(member["name"] for member in members[-1].ok("/v3/cluster/member/list")["members"]) == sorted(member.name for member in members)
    made.check_equal(members)


@pytest.mark.parametrize("other", ["engram", "etcd"])
def test_members_meet_through_a_discovery_service(other, cluster, new_member):
    service = new_member(server_program(other))
    service.put("/_etcd/registry/t/_config/size", "3")
    flags = ["--discovery-token=t", f"--discovery-endpoints={service.endpoint}"]
    members = [Discovering(cluster, "a", *flags, f"--discovery-endpoints=127.0.0.1:{free_port()},http://{service.endpoint}"),
               Discovering(cluster, "b", *flags, program=server_program(other)), Discovering(cluster, "c", *flags)]
    # A member that is stopped while it waits registers again under the same key.
    members[0].start(wait=False)
    wait_for("it to wait", lambda: members[0].says("waiting for peers from discovery service"))
    assert members[0].stop() == -signal.SIGTERM
    for member in members:
        member.start(wait=False)
    await_cluster(cluster, members)

    assert "discovery: cluster is full" in Discovering(cluster, "late", *flags).refusal()
    assert service.get("/_etcd/registry/t/members/", "/_etcd/registry/t/members0")["count"] == "3"
    service.kill()
    assert members[0].restart().get("k")["kvs"]


def test_a_first_start_that_left_an_empty_log_discovers_again(cluster, new_member):
    service = new_member()
    service.put("/_etcd/registry/t/_config/size", "1")
    member = Discovering(cluster, "a", "--discovery-token=t", f"--discovery-endpoints={service.endpoint}")
    member.start()
    member.kill()
    (cluster.folder / "a/member/snap/db").unlink()
    segment, = (cluster.folder / "a/member/wal").glob("*.wal")
    log, end = segment.read_bytes(), 0
    for _ in ("crc", "metadata", "snapshot"):
        end += 8 + (int.from_bytes(log[end:end + 7], "little") + 7) // 8 * 8
    segment.write_bytes(log[:end].ljust(len(log), b"\0"))

    member.start()
    assert member.says("the first start did not get far enough")
    member.put("k", "v")


def test_a_bad_registry_is_refused(cluster, new_member):
    service = new_member()
    flags = ["--discovery-token=t", f"--discovery-endpoints={service.endpoint}"]
    assert "discovery: size key not found" in Discovering(cluster, "a", *flags).refusal()
    for size in ("0", "three", ""):
        service.put("/_etcd/registry/t/_config/size", size)
        assert "discovery: size key is bad" in Discovering(cluster, "a", *flags).refusal()
    service.put("/_etcd/registry/t/_config/size", "2")
    service.put("/_etcd/registry/t/members/1", f"a=http://127.0.0.1:{free_port()}")
    assert "two members are named" in Discovering(cluster, "a", *flags).refusal()
    assert "discovery only creates clusters" in Discovering(cluster, "a", *flags, "--initial-cluster-state=existing").refusal()
    assert not (cluster.folder / "a/member").exists()


def test_a_discovery_service_with_tls_and_auth(cluster, adopt):
    tls = rig.Tls(cluster.folder / "tls")
    service = adopt(rig.Member("etcd", cluster.folder / "service", tls=tls, args=["--bcrypt-cost=4"])).start()
    ctl = [f"{BIN}/engramctl", f"--endpoints={service.url}", f"--cacert={tls.ca}", f"--cert={tls.file('client.pem')}",
           f"--key={tls.file('client.key')}", "--command-timeout=60s"]
    for words in ("put /_etcd/registry/t/_config/size 1", "user add root:s3cret", "auth enable"):
        subprocess.run([*ctl, *words.split()], check=True, capture_output=True)
    flags = ["--discovery-token=t", f"--discovery-endpoints={service.endpoint}", f"--discovery-cacert={tls.ca}", "--discovery-user=root",
             f"--discovery-cert={tls.file('client.pem')}", f"--discovery-key={tls.file('client.key')}"]
    refusal = Discovering(cluster, "a", *flags, "--discovery-password=wr0ng").refusal()
    assert "authentication failed" in refusal and "wr0ng" not in refusal
    member = Discovering(cluster, "a", *flags, "--discovery-password", "s3cret").start()
    assert "s3cret" not in member.output() and b"s3cret" not in member.http("GET", "/debug/vars")[2]


def srv_scenario(resolver, other):
    with temporary_cluster() as made:
        flags = ["--discovery-srv=engram.test", "--discovery-srv-name=blue"]
        assert "_etcd-server-blue._tcp.engram.test: no such host" in Discovering(made, "early", *flags).refusal()
        # One is named as its record, one by its address; one has a name that the others may be given.
        members = [Discovering(made, "a", *flags, host="a.engram.test"), Discovering(made, "0", *flags), Discovering(made, "c", *flags, program=other)]
        resolver.hosts = {f"{member.name}.engram.test": "127.0.0.1" for member in members}
        resolver.services["_etcd-server-blue._tcp.engram.test"] = [(f"{member.name}.engram.test", member.peer_port) for member in members]
        assert "cannot find local etcd member" in Discovering(made, "unlisted", *flags).refusal()
        for member in members:
            member.start(wait=False)
        await_cluster(made, members)

        resolver.services["_etcd-client._tcp.engram.test"] = [("a.engram.test", members[0].client_port)]
        get = [f"{BIN}/engramctl", "--command-timeout=60s", "get", "k", "--print-value-only"]
        assert subprocess.run([*get, "--discovery-srv=engram.test"], capture_output=True).stdout == b"v\n"
        address = f"127.0.0.1:{free_port()}"
        gateway = [ENGRAM, "gateway", "start", f"--listen-addr={address}", "--discovery-srv=engram.test"]
        assert b"no endpoints found" in subprocess.run(gateway, capture_output=True, timeout=60).stderr
        with subprocess.Popen([*gateway, "--insecure-discovery"]) as proxy:
            try:
                assert subprocess.run([*get, f"--endpoints={address}"], capture_output=True).stdout == b"v\n"
            finally:
                proxy.kill()


def test_members_meet_through_srv_records():
    private_dns.run(srv_scenario, server_program("etcd"))


def join_scenario(resolver):
    with temporary_cluster() as made:
        first = Discovering(made, "a").start()
        resolver.hosts = {"a.engram.test": "127.0.0.1", "b.engram.test": "127.0.0.2"}
        second = Discovering(made, "b", "--initial-cluster-state=existing")
        first.ok("/v3/cluster/member/add", {"peerURLs": [f"http://b.engram.test:{second.peer_port}"]})
        second.args.append(f"--initial-cluster=b=http://127.0.0.1:{second.peer_port},a=http://a.engram.test:{first.peer_port}")
        second.args.append("--engram-autopilot=false")
        assert "unmatched member while checking PeerURLs" in second.refusal()
        second.args.pop()

        # The record of a new host may appear after its member has started.
        del resolver.hosts["b.engram.test"]
        second.start(wait=False)
        wait_for("a failed lookup", lambda: second.says("failed to resolve URL Host"))
        resolver.hosts["b.engram.test"] = "127.0.0.1"
        await_cluster(made, [first, second])


def test_a_joining_member_resolves_peer_urls():
    private_dns.run(join_scenario)


def test_a_leftover_url_of_v2_discovery_stops_only_a_first_start(cluster):
    flags = ["--discovery=http://127.0.0.1:1/token", "--discovery-proxy=http://127.0.0.1:1"]
    node = Discovering(cluster, "a", *flags)
    assert "v2 discovery is not supported" in node.refusal()
    node.args = []
    node.start().put("k", "v")
    node.args = flags
    assert node.restart().says("flag has no effect") and node.get("k")["count"] == "1"
