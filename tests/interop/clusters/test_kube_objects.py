"""Every object of the simulated control plane is decoded from a backup to what `kubectl get -o json` gives."""
import argparse
import collections
import json
import subprocess
import sys

import pytest
import rig
from engram_testing import ENGRAM, ROOT

sys.path.append(str(ROOT / "tests/interop/kube"))
import cluster as kube  # noqa: E402
import simulated  # noqa: E402

pytestmark = pytest.mark.slow
SIZE = argparse.Namespace(nodes=240, deployments=20, replicas=400, timeout=900)
# The same objects as `events`, in another API group.
ALIASES = {"events.events.k8s.io"}


def keeper(*words):
    run = subprocess.run([rig.KEEPER, *map(str, words)], capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    return run.stdout


def served_objects(plane):
    resources = set(plane.kubectl("api-resources", "--verbs=watch", "-o", "name").stdout.split()) - ALIASES
    return json.loads(plane.kubectl("get", ",".join(sorted(resources)), "-A", "--show-managed-fields", "-o", "json").stdout)["items"]


def test_every_object_decodes_to_what_kubectl_gives(tmp_path):
    programs = kube.fetch("kube", "kube-control-plane", "kwok")
    with kube.Cluster(ENGRAM, [], keep=False) as plane:
        plane.server.start()
        simulated.start_control_plane(plane, *programs)
        simulated.populate(plane, SIZE)
        for process in plane.processes:
            if process is not plane.api_server:
                process.kill()
        served = served_objects(plane)

        (tmp_path / "store").mkdir()
        keeper("init", "--endpoints", plane.server.url, "--store", tmp_path / "store", "--dir", tmp_path / "keeper")
        config = ["--config", tmp_path / "keeper/keeper.yaml"]
        keeper(*config, "backup")
        # The API server goes on renewing its own lease, so each object is compared as of its version.
        newest = max(int(item["metadata"]["resourceVersion"]) for item in served)
        export = [*config, "export", "-A", "--show-secrets", "--show-managed-fields", "-o", "json", "--at"]
        stored = {item["metadata"]["uid"]: item for item in json.loads(keeper(*export, newest))["items"]}

        assert stored.keys() == {item["metadata"]["uid"] for item in served}
        for item in served:
            ours, version = stored[item["metadata"]["uid"]], item["metadata"]["resourceVersion"]
            if ours["metadata"]["resourceVersion"] != version:
                (ours,) = [one for one in json.loads(keeper(*export, version))["items"] if one["metadata"]["uid"] == item["metadata"]["uid"]]
            assert ours == item
    print(len(served), "objects are equal:", dict(collections.Counter(item["kind"] for item in served)))
