"""`engram-keeper recover` on three kubeadm nodes under constant writes, from a host that has only the recovery kit, ssh and a bucket's credentials.

The bucket is 100 ms away. One lab goes through all disasters in turn, and each ends with a pod on a worker reaching a new Service by name.
ENGRAM_LAB_ROUNDS repeats each, and `pytest -s` shows the times. ENGRAM_LAB_RPO allows a busy machine to lose more than 2 s."""
import os

import disasters
import pytest
from ballast import Ballast
from harness.lab.bucket import Bucket
from harness.lab.keepers import Keepers
from harness.lab.worker import Worker
from traffic import Traffic

pytestmark = pytest.mark.slow
DISASTERS = (disasters.first_member_is_wiped, disasters.one_node_is_wiped, disasters.two_are_wiped, disasters.all_are_wiped,
             disasters.a_mistake_is_rolled_back, disasters.all_hosts_are_new, disasters.certificates_have_expired,
             disasters.a_rollback_is_killed_at_each_step)


@pytest.mark.parametrize(("server", "autopilot", "login_seconds", "ballast_mib"), [
    pytest.param("engram", False, 0, 0, id="fast_logins"),
    pytest.param("etcd", False, 6, 0, id="etcd"),
    pytest.param("engram", True, 6, 0, id="autopilot"),
    pytest.param("engram", True, 6, 1024, id="large_db")])
def test_each_disaster_takes_one_command(new_lab, tmp_path, cleanup, server, autopilot, login_seconds, ballast_mib):
    lab = new_lab(in_memory=not ballast_mib).create(server, autopilot=autopilot)
    worker = Worker(lab)
    ballast = ballast_mib and Ballast(lab, ballast_mib)
    keepers = Keepers(lab, policy="critical", bucket=Bucket(lab.network, latency=0.1)).await_protected()
    disasters.add_a_custom_resource(lab)
    # Three first backups of 1 GiB share this machine's cores, and can take longer than the default five minutes.
    flags = ["--timeout=10m"] if ballast else []
    site = disasters.Site(lab, keepers, cleanup.enter_context(Traffic(lab, tmp_path)), autopilot, flags)
    worker.check()
    assert "Every check passed" in keepers.laptop.sh(site.command("--check"))
    disasters.add_a_dead_worker(lab)
    lab.network.delay_logins(login_seconds)
    for disaster in DISASTERS:
        for _ in range(int(os.environ.get("ENGRAM_LAB_ROUNDS", "1"))):
            disaster(site)
            worker.check()
            if ballast:
                ballast.check()
            print(f"{disaster.__name__}: passed", flush=True)
