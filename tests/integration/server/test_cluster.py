"""Clusters of several processes: from `new` and by joining, among Engram members and with real etcd 3.7.3 ones, through killed leaders,
snapshots, promotion and removal. At the end of each test all members hold the same (HashKV at the same revision).
"""

from engram_testing import ENGRAM, b64, free_port, wait_for
from harness.cluster import Node, temporary_cluster as cluster
from harness.programs import server_program


def fill(node, count, prefix="k"):
    for i in range(count):
        node.put(f"{prefix}{i}", f"{prefix}-value-{i}")


def test_a_new_cluster_survives_its_leader():
    with cluster() as c:
        c.start_new(3)
        for node in c.nodes:
            fill(node, 10, node.name)
        assert all(len(n.get("m", "n")["kvs"]) == 30 for n in c.nodes), "linearizable reads on every member"
        members = c.nodes[0].ok("/v3/cluster/member/list", {"linearizable": True})["members"]
        assert {(m["name"], m["clientURLs"][0]) for m in members} == {(n.name, f"http://{n.endpoint}") for n in c.nodes}, members
        metrics = c.nodes[0].http("GET", "/metrics")[2].decode()
        for name in ("etcd_network_active_peers", "etcd_network_peer_sent_bytes_total", "etcd_network_peer_received_bytes_total"):
            values = [float(line.rsplit(" ", 1)[1]) for line in metrics.splitlines() if line.startswith(name + "{")]
            assert len(values) == 2 and all(values), (name, values)
        wait_for("the cluster version", lambda: all(b'"etcdcluster":"3.7.0"' in n.http("GET", "/version")[2] for n in c.nodes))
        leader = c.leader()
        leader.kill()
        rest = [n for n in c.nodes if n is not leader]
        c.leader()
        wait_for("writes without the old leader", lambda: rest[0].try_put("after", "kill"))
        fill(rest[1], 20, "later")
        leader.start(wait=False)
        leader.await_ready()
        leader.put("back", "again")
        c.check_equal()


def test_a_member_far_behind_gets_a_snapshot():
    with cluster() as c:
        c.start_new(3, args=["--snapshot-count=50", "--snapshot-catchup-entries=20"])
        lease = c.nodes[0].ok("/v3/lease/grant", {"TTL": 600})["ID"]
        c.nodes[0].put("leased", "x", lease=lease)
        fill(c.nodes[0], 30)
        behind = c.followers()[0]
        behind.kill()
        leader = c.leader()
        fill(leader, 300, "more")
        leader.ok("/v3/kv/deleterange", {"key": b64("more1"), "range_end": b64("more2")})
        revision = leader.get("leased")["header"]["revision"]
        leader.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
        behind.start(wait=False)
        behind.await_ready()
        assert behind.says("applied snapshot"), "the follower caught up by the log"
        assert behind.ok("/v3/lease/timetolive", {"ID": lease, "keys": True})["keys"] == [b64("leased")]
        fill(behind, 10, "again")
        c.check_equal()
        # What it received is its own: it starts from it.
        behind.kill()
        fill(c.leader(), 5, "meanwhile")
        behind.start(wait=False)
        behind.await_ready()
        c.check_equal()


def test_r80_r82_r83_a_learner_is_one_until_its_promotion_and_never_after_it():
    def kinds(node):
        members = node.ok("/v3/cluster/member/list", {"linearizable": False})["members"]
        return {m["ID"]: bool(m.get("isLearner")) for m in members}

    with cluster() as c:
        c.start_new(3, args=["--snapshot-count=50", "--snapshot-catchup-entries=20"])
        fill(c.nodes[0], 150)
        learner = c.join("learner", learner=True, args=["--snapshot-count=50", "--snapshot-catchup-entries=20"]).await_ready()
        assert learner.says("applied snapshot")
        learner.kill()
        learner.peer_port = free_port()
        c.nodes[0].ok("/v3/cluster/member/update", {"ID": learner.id, "peerURLs": [learner.peer_url]})
        assert kinds(c.nodes[0])[learner.id] and len(kinds(c.nodes[0])) == 4
        # --initial-cluster still names the old URL: it counts for a first start only.
        learner.start(wait=False)
        learner.await_ready()
        wait_for("the update to be known everywhere", lambda: all(kinds(n).get(learner.id) for n in c.nodes[:3]))
        wait_for("the promotion", lambda: c.try_call(c.leader(), "/v3/cluster/member/promote", {"ID": learner.id}))
        c.kill_all()
        for node in c.nodes:
            node.start(wait=False)
        for node in c.nodes:
            node.await_ready()
        for node in c.nodes:
            assert len(kinds(node)) == 4 and not any(kinds(node).values()), (node.name, kinds(node))
        learner.put("it", "votes")
        c.check_equal()


def test_a_lone_member_grows_and_shrinks():
    with cluster() as c:
        c.start_new(1)
        first = c.nodes[0]
        fill(first, 20)
        second = c.join("second")
        first.put("while", "joining")   # a voter that has not started does not stop writes
        second.await_ready()
        voters = [m for m in second.ok("/v3/cluster/member/list")["members"] if not m.get("isLearner")]
        assert len(voters) == 2, voters
        fill(second, 10, "second")
        third = c.join("third", learner=True, via=second).await_ready()
        status, body = third.call("/v3/kv/range", {"key": b64("k1")})
        assert status != 200 and "not supported for learner" in body["message"], body
        assert third.get("k1", serializable=True)["kvs"]
        wait_for("the learner to be promoted, by a request to any voter",
                 lambda: c.try_call(c.followers()[0], "/v3/cluster/member/promote", {"ID": third.id}))
        wait_for("the new voter to know", lambda: third.call("/v3/kv/range", {"key": b64("k1")})[0] == 200)
        third.put("third", "votes")
        c.check_equal()
        # The leader itself goes; the others go on.
        leader = c.leader()
        leader_id = leader.status()["header"]["member_id"]
        others = [n for n in c.nodes if n is not leader]
        wait_for("the leader to be removed", lambda: c.try_call(leader, "/v3/cluster/member/remove", {"ID": leader_id}))
        leader.process.wait(timeout=30)
        assert leader.process.returncode == 0 and leader.says("permanently removed"), leader.process.returncode
        wait_for("writes without it", lambda: others[0].try_put("left", "two"))
        assert len(others[1].ok("/v3/cluster/member/list", {"linearizable": True})["members"]) == 2
        c.check_equal(others)


def test_leases_and_leadership_through_any_member():
    with cluster() as c:
        c.start_new(3)
        follower = c.followers()[0]
        lease = follower.ok("/v3/lease/grant", {"TTL": 60})["ID"]
        follower.put("leased", "x", lease=lease)
        kept = follower.ok("/v3/lease/keepalive", {"ID": lease})["result"]
        assert kept["TTL"] == "60", kept
        left = follower.ok("/v3/lease/timetolive", {"ID": lease, "keys": True})
        assert 0 < int(left["TTL"]) <= 60 and left["grantedTTL"] == "60" and left["keys"] == [b64("leased")], left
        assert follower.ok("/v3/lease/timetolive", {"ID": "4711"})["TTL"] == "-1"
        short = follower.ok("/v3/lease/grant", {"TTL": 6})["ID"]
        follower.put("short", "x", lease=short)
        wait_for("a lease's end, seen everywhere", lambda: not any("kvs" in n.get("short", serializable=True) for n in c.nodes))
        target = c.followers()[1]
        leader, target_id = c.leader(), target.status()["header"]["member_id"]
        status, body = follower.call("/v3/maintenance/transfer-leadership", {"targetID": target_id})
        assert status != 200 and "not leader" in body["message"], body
        leader.ok("/v3/maintenance/transfer-leadership", {"targetID": target_id})
        assert c.leader() is target
        # An orderly end hands leadership over: nobody waits for an election.
        target.stop()
        assert target.says("leadership transfer finished"), target.output()[-500:]
        follower.put("still", "here")
        target.start(wait=False)
        target.await_ready()
        c.check_equal()


def test_members_speak_tls_among_themselves():
    with cluster() as c:
        c.start_new(2, scheme="https", args=["--peer-auto-tls"])
        fill(c.nodes[0], 10)
        fill(c.nodes[1], 10, "other")
        c.check_equal()


def test_one_of_three_goes_on_alone_when_forced():
    with cluster() as c:
        c.start_new(3)
        fill(c.nodes[0], 10)
        c.check_equal()
        c.kill_all()
        survivor = c.nodes[1]
        survivor.args.append("--force-new-cluster")
        survivor.start(wait=False)
        survivor.await_ready()
        members = survivor.ok("/v3/cluster/member/list")["members"]
        assert len(members) == 1, members
        kvs = survivor.get("k", "l").get("kvs", [])
        assert len(kvs) == 10, kvs
        survivor.put("alone", "yes")
        # Those it left behind are told, and end.
        lost = c.nodes[0]
        lost.start(wait=False)
        assert lost.process.wait(timeout=60) == 0 and lost.says("permanently removed"), lost.output()[-500:]


def test_joining_is_refused_with_reasons():
    with cluster() as c:
        c.start_new(1)
        stranger = Node(c.folder, "stranger", args=["--engram-autopilot=false"])
        stranger.cluster, stranger.state = c.names() + f",stranger={stranger.peer_url}", "existing"
        stranger.start(wait=False)
        assert stranger.process.wait(timeout=30) == 1
        assert stranger.says("member count is unequal"), stranger.output()[-500:]
        nobody = Node(c.folder, "nobody", args=["--engram-autopilot=false"])
        nobody.cluster, nobody.state = f"other=http://127.0.0.1:{free_port()},nobody={nobody.peer_url}", "existing"
        nobody.start(wait=False)
        assert nobody.process.wait(timeout=30) == 1
        assert nobody.says("could not retrieve cluster information from the given URLs"), nobody.output()[-500:]


def exercise(c, joined):
    """Writes through each, leadership for each, and the kill of the leader."""
    for node in c.nodes:
        fill(node, 10, node.name)
    c.check_equal()
    for node in c.nodes:
        leader = c.leader()
        if leader is not node:
            leader.ok("/v3/maintenance/transfer-leadership", {"targetID": node.status()["header"]["member_id"]})
        for other in c.nodes:
            other.put(f"{node.name}-leads", other.name)
            assert other.get(f"{node.name}-leads")["kvs"]
    lease = joined.ok("/v3/lease/grant", {"TTL": 100})["ID"]
    for node in c.nodes:
        assert node.ok("/v3/lease/keepalive", {"ID": lease})["result"]["TTL"] == "100"
        assert int(node.ok("/v3/lease/timetolive", {"ID": lease})["TTL"]) > 0
    leader = c.leader()
    leader.kill()
    rest = [n for n in c.nodes if n is not leader]
    c.leader()
    wait_for("writes without the old leader", lambda: rest[0].try_put("after", "kill"))
    fill(rest[1], 20, "later")
    leader.start(wait=False)
    leader.await_ready()
    leader.put("back", "again")
    c.check_equal()


def test_engram_joins_two_etcd_members():
    with cluster() as c:
        c.start_new(2, programs=[server_program("etcd"), server_program("etcd")], args=["--snapshot-count=50", "--snapshot-catchup-entries=20"])
        fill(c.nodes[0], 200)   # more than the log holds: the new member gets a snapshot
        joined = c.join("engram", args=["--snapshot-count=50", "--snapshot-catchup-entries=20"]).await_ready()
        assert joined.says("applied snapshot")
        exercise(c, joined)


def test_etcd_joins_engram_members():
    with cluster() as c:
        c.start_new(2, args=["--snapshot-count=50", "--snapshot-catchup-entries=20"])
        fill(c.nodes[0], 200)
        joined = c.join("etcd", program=server_program("etcd"), args=["--snapshot-count=50", "--snapshot-catchup-entries=20"]).await_ready()
        assert joined.says("applied snapshot")
        exercise(c, joined)


def test_etcd_joins_a_lone_engram_member():
    with cluster() as c:
        c.start_new(1)
        fill(c.nodes[0], 20)
        joined = c.join("etcd", program=server_program("etcd")).await_ready()
        wait_for("the promotion", lambda: joined.call("/v3/kv/range", {"key": b64("k1")})[0] == 200)
        fill(joined, 20, "etcd")
        c.check_equal()


def test_a_new_cluster_of_both():
    with cluster() as c:
        c.start_new(3, programs=[ENGRAM, server_program("etcd"), ENGRAM], scheme="https", args=["--peer-auto-tls"])
        exercise(c, c.nodes[1])
