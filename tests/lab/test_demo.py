"""`scripts/demo --kubeadm`, with the commands that it suggests."""
import os
import subprocess

import pytest
from engram_testing import ROOT
from harness.lab.hosts import Network

pytestmark = pytest.mark.slow
COMMANDS = """set -e
kubectl get pods -A
engram-keeper status --check
curl -fsS http://127.0.0.1:2381/metrics | grep ^engram_autopilot_data_ratio
echo every command passed
"""


def test_the_demo_opens_a_shell_on_a_protected_cluster_and_removes_it(tmp_path):
    with Network(tmp_path / "probe"):  # skips where the lab cannot run
        pass
    folder = tmp_path / "demo"
    folder.mkdir()
    done = subprocess.run([ROOT / "scripts/demo", "--kubeadm"], env={**os.environ, "DEMO_BUILD": "0", "TMPDIR": str(folder)}, input=COMMANDS,
                          capture_output=True, text=True, timeout=1200)
    assert done.returncode == 0 and "every command passed" in done.stdout, done
    assert done.stdout.count("engram-keeper-node") == 3
    assert not list(folder.iterdir())
