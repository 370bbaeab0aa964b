"""One command protects three kubeadm nodes that have nothing of Engram, with a distant bucket and under constant writes."""
import json
import time

import pytest
from engram_testing import wait_for
from harness.lab.bucket import Bucket
from harness.lab.workstation import workstation
from traffic import NAMESPACE, Traffic

pytestmark = pytest.mark.slow


def test_one_command_protects_a_kubeadm_cluster(new_lab, tmp_path, cleanup):
    lab = new_lab(has_engram=False).create("etcd", request_timeout="10s")
    laptop, bucket = workstation(lab), Bucket(lab.network, latency=0.1)
    traffic = cleanup.enter_context(Traffic(lab, tmp_path))
    command = f"engram-keeper protect --host node1 {bucket.flags} --name prod --yes"

    began = time.monotonic()
    out = laptop.sh(f"{command} 2>&1", seconds=1800)
    print(f"{out}`protect` took {time.monotonic() - began:.0f} s", flush=True)
    assert "prod is protected by 3 keepers" in out

    (status,) = json.loads(laptop.sh("engram-keeper status --kit recovery-kit -o json"))
    print(laptop.sh("engram-keeper status --kit recovery-kit"), flush=True)
    assert status["protected"] and "read by kube-apiserver" in status["proof"], status
    assert json.loads(laptop.sh(f"{command} -o json"))["result"] == "nothing to do"
    secret = laptop.sh("grep AGE-SECRET-KEY recovery-kit").strip()
    for node in lab.nodes:
        assert lab.server_of(node) == "etcd"
        assert node.run(f"grep -rlF {secret} /etc /root /run /var/lib/engram-* /var/log --devices=skip").stdout == ""

    # The kit alone gives back all that was acknowledged, also while the job ran.
    traffic.check()
    wanted = traffic.keys(until=time.monotonic())

    def restorable():
        lines = laptop.run("engram-keeper export --kit recovery-kit --at latest --prefix /registry/ --show-secrets").stdout.splitlines()
        return {key for line in lines if f"/{NAMESPACE}/" in (key := json.loads(line)["key"])}

    wait_for("every acknowledged write in the bucket", lambda: wanted <= restorable() or time.sleep(5), seconds=180)
    print(f"{len(traffic.acknowledged)} writes were acknowledged; {len(wanted)} objects were compared", flush=True)
