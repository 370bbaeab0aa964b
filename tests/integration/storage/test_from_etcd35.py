"""Coming from etcd 3.5, which kubeadm installed up to Kubernetes 1.33."""
from collections.abc import Callable
from typing import Any

import pytest
import rig
from engram_testing import ENGRAM, b64, running, wait_for
from harness.cluster import Cluster, Node

pytestmark = pytest.mark.slow
WARNING = "a direct move is not supported"


def await_version(node: Node, version: str) -> None:
    wait_for(f"cluster version {version}", lambda: f'"etcdcluster":"{version}.0"'.encode() in node.http("GET", "/version")[2])


def test_the_keeper_restores_it_before_and_after_each_step_of_the_move(cluster: Cluster, new_keeper: Callable[..., Any]) -> None:
    nodes = cluster.start_new(3, [rig.program("etcd-3.5", "etcd")] * 3, args=["--snapshot-count=20"]).nodes
    lease = nodes[0].ok("/v3/lease/grant", {"TTL": 3600})["ID"]
    keeper = new_keeper(nodes)
    keeper.ok("backup")
    keeper.start()
    for version, program in (("3.5", None), ("3.6", rig.program("etcd-kubeadm", "etcd")), ("3.7", ENGRAM)):
        for node in nodes:
            if program:
                node.program = program
                assert not node.restart().says(WARNING)
            wait_for("a write", lambda node=node: node.try_put("rewritten", node.name))
            for i in range(15):
                node.put(f"{version}/{node.name}/{i}", "v", lease=lease if i % 2 else 0)
            node.ok("/v3/kv/deleterange", {"key": b64(f"{version}/{node.name}/3")})
        for node in nodes:
            await_version(node, version)
        cluster.check_equal()
        expected = nodes[0].everything()
        keeper.archived(int(expected["header"]["revision"]))
        with running(keeper.restore("latest", f"restored-{version}")[0]) as restored:
            assert restored.everything()["kvs"] == expected["kvs"]
        keeper.ok("backup")
        keeper.ok("verify")
        assert "SUSPECT" not in keeper.ok("list").out


def test_a_direct_move_gets_a_warning(new_member: Callable[..., Node]) -> None:
    node = new_member(program=rig.program("etcd-3.5", "etcd"))
    await_version(node, "3.5")
    node.program = ENGRAM
    assert node.restart().says(WARNING)
