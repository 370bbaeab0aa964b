"""Three kubeadm nodes on Engram, with a keeper on each."""
import pytest
from engram_testing import wait_for
from harness.lab.keepers import Keepers

pytestmark = pytest.mark.slow


def test_backups_go_on_without_the_first_node_and_a_new_host_reads_them(lab):
    keepers = Keepers(lab).await_protected()
    first, second, _ = lab.nodes
    assert [lab.server_of(node) for node in lab.nodes] == ["engram"] * 3
    first.sh("kubectl create namespace before")
    first.wipe()
    lab.eventually(second, "kubectl --request-timeout=10s create namespace after || kubectl --request-timeout=10s get namespace after")
    wanted = {"/registry/namespaces/before", "/registry/namespaces/after"}
    wait_for("both namespaces in the shared store", lambda: wanted <= keepers.restorable_keys("/registry/namespaces/"), seconds=180)
