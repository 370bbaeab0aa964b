"""Under a real API server, the digest of random restore points equals one that is computed here from the member's own keys.

ENGRAM_DIGEST_PODS and ENGRAM_DIGEST_POINTS set the size.
"""
import json
import os
import shutil

import pytest
from rig import Client, rng
from test_reverts import digest_of

pytestmark = pytest.mark.slow
PODS = int(os.environ.get("ENGRAM_DIGEST_PODS", "8000"))
POINTS = int(os.environ.get("ENGRAM_DIGEST_POINTS", "100"))
BATCHES = 10


def pods(batch):
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"web-{batch}-{i}", "labels": {"batch": str(batch), "tenth": str(i % 10)}},
         "spec": {"automountServiceAccountToken": False, "containers": [{"name": "web", "image": "web:1", "env": [{"name": "NUMBER", "value": str(i)}]}]}}
        for i in range(PODS // BATCHES)]})


def test_the_digest_of_random_points_is_that_of_the_member(member, keeper, new_api_server, seed):
    # The member keeps every revision, so that it can be asked afterwards.
    api_server = new_api_server([member], "--etcd-compaction-interval=0")
    api_server.kubectl("create", "serviceaccount", "default")
    keeper.start()
    for batch in range(BATCHES):
        api_server.kubectl("create", "-f", "-", stdin=pods(batch), seconds=1800)
        api_server.kubectl("label", "pods", "-l", f"batch={batch},tenth=1", "changed=yes", seconds=1800)
        if batch == 3:
            keeper.ok("backup")
        if batch == 6:  # a second run, which reads the keys while they change
            keeper.kill()
            keeper.start(wait=False)
    api_server.kubectl("delete", "pods", "-l", "batch=0,tenth=2", "--wait=false", seconds=1800)
    client = Client(member.endpoint)
    newest = client.revision()
    keeper.archived(newest)
    keeper.stop()

    # From the first snapshot on, where the digest is that of the restored revision itself.
    first = min(one["last_revision"] for one in keeper.json("list") if one["kind"] == "full")
    for revision in rng("points").sample(range(first, newest + 1), POINTS):
        folder, report = keeper.restore(revision, "restored")
        assert report["digest"] == {"revision": revision, "value": digest_of(*Client(member.endpoint).state(revision))}
        shutil.rmtree(folder)
