"""Proofs and disputes between members. Accepting that they disagreed ends the alarm, and trusts neither of them."""
from harness.db_file import without_checksums
from rig import UNPROVEN
from test_storage import Proxy


def test_accept_does_not_trust_the_snapshot_of_a_member_that_disagreed(kept_etcd):
    cluster, keeper = kept_etcd(3, segment=0)
    right, wrong = cluster.nodes[0], cluster.nodes[1]
    right.put("/a", "the right value")
    assert wrong.get("/a")["kvs"]
    wrong.stop()
    db = wrong.db
    db.write_bytes(without_checksums(db.read_bytes().replace(b"the right value", b"the wrong value")))
    wrong.start()
    keeper.configure(endpoints=[right.url])
    first = keeper.json("backup")
    keeper.configure(endpoints=[wrong.url])
    second = keeper.fails(UNPROVEN, "backup", "-o", "json").json

    keeper.configure(endpoints=[right.url])
    assert {one["name"]: one["trusted"] for one in keeper.json("accept")} == {first["name"]: False, second["name"]: False}
    status = keeper.json("status")[0]
    assert not status["suspect"] and any("may hold a wrong value" in risk for risk in status["risks"]), status
    assert "members disagreed" in keeper.ok("restore", "--data-dir", str(cluster.folder / "doubtful")).err

    third = keeper.json("backup")
    assert keeper.restore("latest", "sound")[1]["base"] == third["name"]
    keeper.ok("status", "--check")


class Balancer(Proxy):
    """Sends the first connection to one member, and all later ones to another."""

    def __init__(self, first, later):
        self.ports = [first.client_port]
        super().__init__(later.client_port)

    @property
    def target(self):
        return self.ports.pop() if self.ports else self.later

    @target.setter
    def target(self, port):
        self.later = port


def test_a_member_behind_a_load_balancer_does_not_vouch_for_itself(kept_etcd, cleanup):
    cluster, keeper = kept_etcd(3, segment=0, cluster_more="hashkv_by_rpc: true")
    a, b, c = cluster.nodes
    a.put("/a", "1")
    for surveyed, reached, proven in [(a, c, False), (b, c, False), (c, a, True)]:
        balancer = Balancer(surveyed, reached)
        cleanup.callback(balancer.close)
        keeper.configure(endpoints=[f"http://127.0.0.1:{balancer.port}"])
        assert keeper.json("backup")["proven"] == proven
