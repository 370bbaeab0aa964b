"""`engram-keeper recover` on three kubeadm nodes under constant writes, from a host that has only the store and what is kept offline.

One lab goes through all disasters in turn. ENGRAM_LAB_ROUNDS repeats each, and `pytest -s` shows the times.
ENGRAM_LAB_RPO allows a busy machine to lose more than 2 s."""
import os

import disasters
import pytest
from harness.lab.keepers import Keepers
from traffic import Traffic

pytestmark = pytest.mark.slow


def test_each_disaster_takes_one_command(lab, tmp_path, cleanup):
    keepers = Keepers(lab, policy="critical").await_protected()
    disasters.add_a_custom_resource(lab)
    site = disasters.Site(lab, keepers, cleanup.enter_context(Traffic(lab, tmp_path)))
    assert "Every check passed" in lab.nodes[1].sh("engram-keeper recover --check")
    disasters.add_a_dead_worker(lab)
    for disaster in (disasters.first_member_is_wiped, disasters.one_node_is_wiped, disasters.two_are_wiped, disasters.all_are_wiped,
                     disasters.a_mistake_is_rolled_back, disasters.all_hosts_are_new):
        for _ in range(int(os.environ.get("ENGRAM_LAB_ROUNDS", "1"))):
            disaster(site)
    disasters.a_rollback_is_killed_at_each_step(site)
