"""Engram in one cluster with the etcd that kubeadm installs."""
import pytest
import rig
from auth_testing import FAST, Caller, enable_auth, log_in, span
from engram_testing import ENGRAM, b64, wait_for
from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, exchange, field, frame, head_and_message, successes


@pytest.fixture
def mixed(cluster):
    """The first member is Engram."""
    etcd = rig.program("etcd-kubeadm", "etcd")
    ours = cluster.start_new(3, programs=[ENGRAM, etcd, etcd], args=[*FAST, "--election-timeout=3000"]).nodes[0]
    # It is agreed on through the log, some time after the members serve.
    wait_for("the cluster version", lambda: b'"etcdcluster":"3.6.0"' in ours.http("GET", "/version")[2])
    return cluster


def put(key, **more):
    return {"request_put": {"key": b64(key), "value": b64("v"), **more}}


def get(key, **more):
    return {"request_range": {"key": b64(key), **more}}


def nested(*operations):
    return {"request_txn": {"success": operations}}


def test_odd_encodings_have_one_effect(mixed):
    ours = mixed.nodes[0]
    put_twice = field(2, field(2, field(1, b"first") + field(2, b"merged")) + field(2, field(1, b"twice")))
    assert successes(ours, "KV/Txn", put_twice)
    assert successes(ours, "KV/Put", field(1, b"wire type") + field(2, 5))
    assert successes(ours, "KV/DeleteRange", field(1, b"a") + field(2, b""))
    assert ours.get("twice")["kvs"][0]["value"] == b64("merged")
    mixed.check_equal(mixed.nodes)


def test_a_txn_with_a_range_at_a_revision_has_one_effect(mixed):
    ours, anybody = mixed.nodes[0], Caller(mixed.nodes[0])
    revisions = [ours.put("k", str(i))["header"]["revision"] for i in range(3)]
    ours.ok("/v3/kv/compaction", {"revision": revisions[1]})
    ours.put("k", "after")
    index = ours.status()["raftIndex"]
    assert "compacted" in anybody.error("kv/txn", {"success": [put("a"), get("k", revision=revisions[0])]})
    assert "future" in anybody.error("kv/txn", {"success": [put("a"), get("k", revision=99)]})
    assert ours.status()["raftIndex"] == index
    assert "compacted" in anybody.error("kv/txn", {"success": [put("a"), get("k", revision=-5)]})

    reply = anybody.ok("kv/txn", {"success": [put("b"), get("k", revision=revisions[1])], "failure": [get("k", revision=revisions[0])]})
    assert [list(response) for response in reply["responses"]] == [["response_put"], ["response_range"]]
    assert reply["responses"][1]["response_range"]["kvs"][0]["value"] == b64("1")

    # The compaction is proposed while the txn, whose revision is still there, waits to be checked.
    for _ in range(10):
        old = int(ours.put("k", "old")["header"]["revision"])
        ours.put("k", "new")
        calls = [head_and_message("KV/Txn", field(2, field(2, field(1, b"raced"))) + field(2, field(1, field(1, b"k") + field(4, old)))),
                 head_and_message("KV/Compact", field(1, old + 1))]
        frames = (frame(HEADERS, END_HEADERS, 2 * i + 1, head) + frame(DATA, END_STREAM, 2 * i + 1, body) for i, (head, body) in enumerate(calls))
        assert exchange(ours, b"".join(frames), [1, 3])[1]
    ours.put("k", "last")
    mixed.check_equal(mixed.nodes)


@pytest.mark.usefixtures("without_autopilot")
def test_txns_that_only_newer_members_would_refuse_are_not_proposed(mixed):
    ours = mixed.nodes[0]
    alarm = {"memberID": 5, "alarm": "NOSPACE"}
    ours.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", **alarm})
    assert "space exceeded" in Caller(ours).error("kv/txn", {"success": [nested(put("full"))]})
    ours.ok("/v3/maintenance/alarm", {"action": "DEACTIVATE", **alarm})

    ours.ok("/v3/lease/grant", {"ID": 7, "TTL": 600})
    ours.put("theirs", "v", lease=7)
    enable_auth(ours)
    alice = log_in(ours, "alice")
    for operations in ([nested(put("b/nested"))], [put("a/leased", lease=7)], [put("a/beside"), get("b/secret")]):
        assert alice.error("kv/txn", {"success": operations}) == "permission denied"
    alice.ok("kv/txn", {"success": [nested(put("a/allowed"))]})
    log_in(ours, "root").ok("auth/disable")
    ours.put("k", "last")
    # check_equal reads locally, which a member refuses until it has applied the end of auth. A linearizable read waits for that.
    for node in mixed.nodes:
        assert node.get("k")["kvs"][0]["value"] == b64("last")
    mixed.check_equal(mixed.nodes)


def test_a_learner_stays_one_when_its_url_changes(mixed):
    ours = mixed.nodes[0]
    request = {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}
    learner = wait_for("the addition", lambda: mixed.try_call(ours, "/v3/cluster/member/add", request))["member"]["ID"]
    ours.ok("/v3/cluster/member/update", {"ID": learner, "peerURLs": ["http://127.0.0.1:2"]})
    for node in mixed.nodes:
        members = node.ok("/v3/cluster/member/list", {"linearizable": True})["members"]
        assert [(m["ID"], m["peerURLs"]) for m in members if m.get("isLearner")] == [(learner, ["http://127.0.0.1:2"])]


def test_a_cluster_moves_node_by_node(cluster):
    """With kube-apiserver's kinds of requests through every member, at every step."""
    etcd = rig.program("etcd-kubeadm", "etcd")
    cluster.start_new(3, programs=[etcd] * 3, args=["--snapshot-count=10", "--snapshot-catchup-entries=5", "--election-timeout=3000"])
    cluster.nodes[0].ok("/v3/lease/grant", {"ID": 7, "TTL": 3600})

    def work(nodes):
        for node in nodes:
            wait_for(f"a write through {node.name}", lambda node=node: node.try_put("probe", "v"))
            for i in range(8):
                key = f"/registry/events/{i % 3}"
                found = node.get(key).get("kvs", [{}])[0]
                change = {"request_delete_range": span(key)} if i == 7 else put(key, lease=7)
                compare = {"key": b64(key), "target": "MOD", "mod_revision": found.get("mod_revision", 0)}
                reply = node.ok("/v3/kv/txn", {"compare": [compare], "success": [change], "failure": [get(key)]})
                assert reply["succeeded"]
            node.ok("/v3/kv/compaction", {"revision": int(reply["header"]["revision"]) - 1})
        cluster.check_equal(nodes)

    work(cluster.nodes)
    for node in cluster.nodes:
        node.stop()
        work([other for other in cluster.nodes if other is not node])  # so that it needs a snapshot
        node.program = ENGRAM
        node.start()
        work(cluster.nodes)
    wait_for("the cluster version to rise", lambda: b'"etcdcluster":"3.7.0"' in cluster.nodes[0].http("GET", "/version")[2])
