"""Downgrades to etcd 3.6 and upgrades from it, with the real programs."""
import json
import signal

import pytest
import rig
from engram_testing import ENGRAM, wait_for
from server_testing import http_get, server_program

PATH = "/v3/maintenance/downgrade"


def last_release():
    return rig.program("etcd-last-release", "etcd-last-release")


def await_versions(nodes, version):
    """Until the cluster version and the storage version are both `version`."""
    for node in nodes:
        def reached(node=node):
            versions = json.loads(node.http("GET", "/version")[2])
            return versions["etcdcluster"] == versions["storage"] == version
        wait_for(f"version {version}", reached)


def downgrade_info(node):
    return node.ok("/v3/maintenance/status").get("downgradeInfo", {})


def replace(node, program, sig=signal.SIGTERM):
    node.kill(sig)
    node.program = program
    node.start()


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_validate_enable_cancel(kind, new_member):
    server = new_member(program=server_program(kind))
    def outcome(action, version=""):
        body = server.call(PATH, {"action": action, "version": version})[1]
        return body.get("version") or (body["code"], body["message"].removeprefix("etcdserver: "))

    await_versions([server], "3.7.0")
    for action in ("VALIDATE", "ENABLE"):
        for version in ("", "3", "v3.6", "3.6.x", "3.6.0.0"):
            assert outcome(action, version) == (3, "wrong downgrade target version format"), version
        for version in ("3.5", "3.7", "3.8.0", "2.6"):
            assert outcome(action, version) == (3, "invalid downgrade target version"), version
    assert outcome(7) == (2, "unknown method")
    assert outcome("CANCEL") == outcome("VALIDATE", "3.6") == outcome("VALIDATE", "3.6.16") == "3.7"
    assert downgrade_info(server) == {}

    assert outcome("ENABLE", "3.6") == "3.7"
    assert downgrade_info(server) == {"enabled": True, "targetVersion": "3.6.0"}
    assert http_get(server.peer_port, "/downgrade/enabled") == (200, "true")
    await_versions([server], "3.6.0")
    assert outcome("ENABLE", "3.5") == (9, "cluster has a downgrade job in progress")
    assert outcome("CANCEL") == "3.6"
    assert http_get(server.peer_port, "/downgrade/enabled") == (200, "false")
    await_versions([server], "3.7.0")


@pytest.mark.parametrize("crash_first", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_etcd_starts_as_soon_as_the_storage_version_says_so(crash_first, new_member):
    server = new_member()
    await_versions([server], "3.7.0")
    server.put("k", "v")
    server.ok(PATH, {"action": "ENABLE", "version": "3.6"})
    if crash_first:
        wait_for("the lower version", lambda: b'"etcdcluster":"3.6.0"' in server.http("GET", "/version")[2])
        server.restart(signal.SIGKILL)
    await_versions([server], "3.6.0")
    replace(server, last_release(), signal.SIGKILL)
    assert server.get("k")["kvs"]


@pytest.mark.slow
@pytest.mark.parametrize("leader", ["engram", "etcd"])
def test_a_mixed_cluster_goes_down_and_up_again(leader, cluster):
    nodes = cluster.start_new(3, programs=[ENGRAM, server_program("etcd"), ENGRAM]).nodes
    await_versions(nodes, "3.7.0")
    first = nodes[0 if leader == "engram" else 1]
    cluster.leader().ok("/v3/maintenance/transfer-leadership", {"targetID": first.status()["header"]["member_id"]})
    wait_for("the request", lambda: cluster.try_call(nodes[2], PATH, {"action": "ENABLE", "version": "3.6"}))
    await_versions(nodes, "3.6.0")

    late = cluster.join("late", learner=True)
    assert late.process.wait(timeout=120) == 1 and late.says("a downgrade is in progress")
    wait_for("its removal", lambda: cluster.try_call(nodes[0], "/v3/cluster/member/remove", {"ID": late.id}))
    nodes.remove(late)

    for program, version in ((last_release(), "3.6.0"), (ENGRAM, "3.7.0")):
        for node in nodes:
            replace(node, program)
            wait_for("a write", lambda n=node, v=version: n.try_put(n.name, v))
        wait_for("the downgrade to be over", lambda: not any(downgrade_info(node) for node in nodes))
        await_versions(nodes, version)
        cluster.check_equal()
