"""The steps of docs/kubeadm-by-hand.md, as printed."""
import json
import shlex
import time

import yaml
from disasters import member_process
from engram_testing import wait_for
from harness.lab.cluster import ETCDCTL, PATIENCE_SECONDS
from harness.lab.keepers import Keepers
from test_docs import blocks

VARIABLES, CHECK_MEMBERS, INIT, AWAIT_PROTECTED, CHANGE, AWAIT_ENGRAM, CHANGE_BACK = blocks("docs/kubeadm-by-hand.md", "bash")
(KUBEADM_KEYS,) = blocks("docs/kubeadm-by-hand.md", "yaml")


def start_the_keepers(lab):
    assert "Authentication Status: false" in lab.nodes[0].sh(VARIABLES + CHECK_MEMBERS)
    keepers = Keepers(lab, init=VARIABLES + INIT)
    assert "kube-apiserver ready" in lab.nodes[-1].sh(VARIABLES + AWAIT_PROTECTED)
    return keepers


def change_member(node, script):
    before = member_process(node)
    node.sh(script)
    wait_for("a new member process", lambda: member_process(node) not in ("", before) or time.sleep(1), seconds=PATIENCE_SECONDS)


def tell_kubeadm(lab, keys):
    """Stands in for the editor."""
    node = lab.await_healthy().nodes[0]
    config = yaml.safe_load(lab.eventually(node, "kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration}"))
    config["etcd"]["local"] |= keys
    patch = json.dumps({"data": {"ClusterConfiguration": yaml.safe_dump(config)}})
    lab.eventually(node, f"kubectl -n kube-system patch configmap kubeadm-config -p {shlex.quote(patch)}")


def check_hashes(lab, node):
    """Hashes compare only at one revision, and between two compactions."""
    def hashes():
        revision = json.loads(lab.eventually(node, f"{ETCDCTL} get any -w json"))["header"]["revision"]
        found = [member["HashKV"] for member in json.loads(lab.eventually(node, f"{ETCDCTL} endpoint hashkv --cluster --rev {revision} -w json"))]
        return len({member["compact_revision"] for member in found}) == 1 and [member["hash"] for member in found]

    found = wait_for("hashes after the same compaction", hashes, seconds=PATIENCE_SECONDS)
    assert found == found[:1] * len(lab.nodes)


def move_to_engram(lab, nodes):
    for node in nodes:
        change_member(node, VARIABLES + CHANGE)
        node.sh(VARIABLES + AWAIT_ENGRAM)
        check_hashes(lab, node)
        assert "\nengram_autopilot_data_ratio" in node.sh("curl -fsS http://127.0.0.1:2381/metrics")
    tell_kubeadm(lab, yaml.safe_load(KUBEADM_KEYS)["etcd"]["local"])


def move_back(lab, nodes, image):
    """To an image that the lab has, of etcd or of an earlier release."""
    _, commands = CHANGE_BACK.split("\n", 1)
    for node in nodes:
        change_member(node, f"IMAGE={image}\n{commands}")
        lab.await_server(node, "engram" if "engram" in image else "etcd")
        lab.eventually(node, f"{ETCDCTL} endpoint health --cluster")
    repository, tag = image.split("/etcd:")
    tell_kubeadm(lab, {"imageRepository": repository, "imageTag": tag, "extraArgs": []})
