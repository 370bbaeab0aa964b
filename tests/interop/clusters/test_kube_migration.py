"""Under a real kube-apiserver with constant writes and a watch, three members change from etcd to Engram and back, one at a time."""
import concurrent.futures
import os
import sys
import threading
from pathlib import Path

import pytest
import rig
from engram_testing import ROOT, wait_for
from server_testing import server_program

sys.path.append(str(ROOT / "tests/interop/kube"))
import cluster as kube  # noqa: E402

pytestmark = pytest.mark.slow
MAPS = "/api/v1/namespaces/default/configmaps"


def write(port, done, written, between_writes):
    api = kube.Api(port)
    while not done.wait(0.01):
        name = f"map-{len(written)}"
        with between_writes:
            status, body = api.request("POST", MAPS, {"metadata": {"name": name}})
        assert status == 201, f"{name}: {body['message']}"
        written.append(name)


def watch(port, version, seen):
    for event in kube.Api(port).stream(f"{MAPS}?watch=true&resourceVersion={version}"):
        assert event["type"] == "ADDED", event
        name = event["object"]["metadata"]["name"]
        if name == "last":
            return
        seen.append(name)


def hashes_are_equal(nodes):
    revision = min(int(node.status()["header"]["revision"]) for node in nodes)
    return len({node.ok("/v3/maintenance/hashkv", {"revision": revision})["hash"] for node in nodes}) == 1


def test_members_change_from_etcd_to_engram_and_back(cluster, monkeypatch):
    monkeypatch.setenv("KUBE_WATCHCACHE_CONSISTENCY_CHECKER", "true")
    programs = Path(os.environ.get("ENGRAM_KUBE_APISERVER") or rig.program("kube", "kube-apiserver")).parent
    etcd, engram = server_program("etcd"), server_program("engram")
    done, written, seen = threading.Event(), [], []
    between_writes = threading.Lock()
    with concurrent.futures.ThreadPoolExecutor(2) as pool, kube.Cluster(etcd, [], keep=False) as plane:
        cluster.start_new(3, programs=[etcd] * 3)
        plane.server.url = ",".join(f"http://{node.endpoint}" for node in cluster.nodes)
        plane.start_api_server(programs, [])
        api = kube.Api(plane.api_port)
        wait_for("the default namespace", lambda: api.request("GET", "/api/v1/namespaces/default")[0] == 200)
        watcher = pool.submit(watch, plane.api_port, api.get(MAPS)["metadata"]["resourceVersion"], seen)
        writer = pool.submit(write, plane.api_port, done, written, between_writes)

        try:
            for program in (engram, etcd):
                for node in cluster.nodes:
                    print(f"at map-{len(written)}: stopping {node.name} ({Path(node.program).name}); the leader is {cluster.leader().name}")
                    if node.program == etcd and node is cluster.leader():
                        # An etcd leader drops the proposals that reach it while it hands over, whoever sends them.
                        successor = next(other for other in cluster.nodes if other is not node)
                        with between_writes:
                            node.ok("/v3/maintenance/transfer-leadership", {"targetID": successor.status()["header"]["member_id"]})
                    node.program = program
                    node.restart()
                    count = len(written)
                    wait_for("more writes", lambda count=count: len(written) > count + 50 or writer.done())
                    assert hashes_are_equal(cluster.nodes)
        finally:
            done.set()
        writer.result()
        assert api.request("POST", MAPS, {"metadata": {"name": "last"}})[0] == 201
        watcher.result(timeout=60)
        assert seen == written
        print(f"{len(written)} writes")
