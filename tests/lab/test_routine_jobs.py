"""Each routine job takes one command, on three kubeadm nodes under constant writes, with a distant bucket. `pytest -s` shows the times."""
import fleet
import protection
import pytest
import switches
from operated_site import Site

pytestmark = pytest.mark.slow
STAGES = (switches.an_image_that_does_not_start, switches.to_engram, switches.to_a_newer_release, switches.back_to_etcd,
          switches.the_operator_installs_that_release, fleet.two_more_clusters, fleet.a_rotation, fleet.a_new_bucket, fleet.all_hosts_are_lost,
          fleet.a_node_and_the_kit_are_stolen)


@pytest.mark.parametrize("protect", [protection.from_nothing, protection.from_the_last_release])
def test_each_routine_job_takes_one_command(new_lab, tmp_path, cleanup, protect):
    site = Site(new_lab(has_engram=False).create("etcd", request_timeout="10s"), tmp_path, cleanup)
    for stage in (protect, *STAGES):
        stage(site)
        print(f"{stage.__name__}: passed", flush=True)
