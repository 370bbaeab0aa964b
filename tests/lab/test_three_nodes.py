"""Three kubeadm nodes on Engram, with a keeper on each."""
import time

import pytest
from engram_testing import wait_for
from harness.lab.keepers import MANIFEST, SHARED_STORE, Keepers

pytestmark = pytest.mark.slow
NAMESPACES = "/registry/namespaces/"


def create_namespace(lab, node, name):
    """Returns its key."""
    lab.eventually(node, f"kubectl --request-timeout=10s create namespace {name} || kubectl --request-timeout=10s get namespace {name}")
    return NAMESPACES + name


def assert_restores(keepers, wanted, disk_of=None):
    """From the shared store alone, or from one node's disk alone."""
    def store():
        return keepers.fetch_disk(disk_of) if disk_of else SHARED_STORE

    wait_for(f"{wanted} in the store", lambda: wanted <= keepers.restorable_keys(NAMESPACES, store()) or time.sleep(3), seconds=180)
    keepers.laptop.sh("rm -rf restored")
    done = keepers.from_the_safe("restore --data-dir restored", store())
    assert done.returncode == 0, done.stderr


def stop_keeper(lab, node):
    node.sh(f"mv {MANIFEST} /root/")
    lab.eventually(node, "! curl -fsS --max-time 10 http://127.0.0.1:9380/healthz")


def start_keeper(lab, node):
    node.sh(f"mv /root/engram-keeper.yaml {MANIFEST}")
    lab.eventually(node, "curl -fsS --max-time 10 http://127.0.0.1:9380/healthz")


def test_one_recovery_identity_restores_whichever_keepers_and_stores_are_lost(lab):
    keepers = Keepers(lab, own_disks=True).await_protected()
    assert [lab.server_of(node) for node in lab.nodes] == ["engram"] * 3
    first, second, third = lab.nodes
    assert "kube-apiserver ready" in first.sh("engram-keeper drill run")

    # Each pair of keepers is lost in turn. One of the survivor's stores is enough.
    wanted = set()
    stop_keeper(lab, second)
    stop_keeper(lab, third)
    for survivor, successor in ((first, second), (second, third), (third, None)):
        wanted.add(create_namespace(lab, survivor, f"only-{survivor.name}"))
        assert_restores(keepers, wanted)
        assert_restores(keepers, wanted, disk_of=survivor)
        if successor:
            start_keeper(lab, successor)
            stop_keeper(lab, survivor)
    start_keeper(lab, first)
    start_keeper(lab, second)
    keepers.await_protected()

    # A node is lost with both of its stores.
    first.wipe()
    second.sh(f"mv {SHARED_STORE}/etcd {SHARED_STORE}/.lost && rm -r {SHARED_STORE}/.lost")
    wanted.add(create_namespace(lab, second, "after"))
    for node in (second, third):
        assert_restores(keepers, wanted, disk_of=node)
