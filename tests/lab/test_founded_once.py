"""With the settings of docs/kubeadm-by-hand.md, a wiped first member never serves an empty store, and its cluster record adds no step to any procedure."""
import contextlib
import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import disasters
import life
import manual
import pytest
import rig
from harness.lab.cluster import ETCDCTL, NEWEST_ETCD
from harness.programs import KUBERNETES_VERSION
from traffic import NAMESPACE, Traffic

pytestmark = pytest.mark.slow
RECORD = "/etc/kubernetes/pki/etcd/cluster-record"
HEAD_START_SECONDS = 60


@contextlib.contextmanager
def constant_reads(node):
    """Gives a growing list: for each response of the node's member, which is all that its API server uses, whether it had an old key."""
    def read():
        while not stopping.wait(0.1):
            done = node.run(f"{ETCDCTL} --command-timeout=1s get --consistency=s --keys-only -w json /registry/namespaces/{NAMESPACE}")
            if done.returncode == 0:
                found.append("kvs" in json.loads(done.stdout))

    found, stopping = [], threading.Event()
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(read)
        try:
            yield found
        finally:
            stopping.set()
            reading.result()


def all_lose_power_and_the_first_returns_wiped(site):
    first, *others = site.lab.nodes
    old_id = disasters.voters(first)[first.name]
    for node in others:
        node.stop()
    site.wipe(data_of=[first])
    with constant_reads(first) as found:
        disasters.await_empty_member(site, first)
        time.sleep(HEAD_START_SECONDS)
        assert not found
        for node in others:
            node.start()
        disasters.await_replacement(site.lab, old_id)
        site.traffic.check()
    assert found and all(found)
    site.assert_equal_data()


def reset(lab, node):
    assert node.path(RECORD).exists()
    node.sh("kubeadm reset --force")
    lab.set_nodes([other for other in lab.nodes if other is not node])
    assert not node.path(RECORD).exists()


def the_first_is_reset_and_joins(site):
    lab = site.lab
    first, second, _ = lab.nodes
    reset(lab, first)
    lab.eventually(second, f"kubectl delete node {first.name} --ignore-not-found")
    lab.join(first)
    first.sh("mv /etc/engram-keeper/keeper.yaml /root")  # as docs/keeper/nodes.md says
    site.keepers.add(first)
    assert len(disasters.voters(lab.await_healthy().nodes[0])) == 3


def test_the_first_member_never_founds_a_second_cluster(new_lab, seed, tmp_path, cleanup):
    lab = new_lab(versions=(life.FIRST_VERSION, KUBERNETES_VERSION))
    shutil.copy(rig.program("etcd", "etcd"), lab.files)
    keepers = manual.start_the_keepers(lab.create(request_timeout="10s", autopilot=True))
    disasters.add_a_dead_worker(lab)
    site = life.Life(lab, keepers, cleanup.enter_context(Traffic(lab, tmp_path)), Random(seed), autopilot=True)
    for event in (all_lose_power_and_the_first_returns_wiped, the_first_is_reset_and_joins, life.upgrade_kubernetes, disasters.all_are_wiped):
        event(site)
        site.check()
        print(f"{event.__name__}: passed", flush=True)
    manual.move_back(lab, lab.nodes, NEWEST_ETCD)
    site.check()


def test_nodes_that_were_reset_found_a_new_cluster(new_lab):
    lab = new_lab().create(count=2, autopilot=True)
    first, second = lab.nodes
    first.sh("kubectl create namespace old")
    assert second.address in first.path(RECORD).read_text()
    second.wipe()  # so the record still names a peer when kubeadm deletes it
    reset(lab, first)
    lab.create(autopilot=True, hosts=[first, lab.install(second.start())])
    assert "NotFound" in second.run("kubectl get namespace old").stderr
