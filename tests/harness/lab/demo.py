"""What `scripts/demo --kubeadm` runs: the lab with keepers, and a shell on its first node."""
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from engram_testing import Skipped

from harness.lab.cluster import ETCDCTL, Lab
from harness.lab.hosts import Network
from harness.lab.keepers import Keepers

WELCOME = f"""
This is a shell on node1. node2 and node3 are the other control plane nodes, and ssh reaches them. Try:

  kubectl get pods -A
  {ETCDCTL} endpoint status --cluster -w table
  engram-keeper status
  kubectl create namespace shop && kubectl -n shop create configmap prices --from-literal=tea=3
  kubectl delete namespace shop
  engram-keeper changes
  engram-keeper undelete namespace/shop --kubeconfig /etc/kubernetes/admin.conf --yes

The members run with autopilot, and log to /var/log/pods. node4 stands for your laptop, and has the recovery kit.
The nodes have no pod network, so they stay NotReady. `exit` removes the whole lab.
"""


def main():
    with tempfile.TemporaryDirectory(prefix="engram-demo.") as folder, Network(Path(folder, "lab")) as network:
        print("Starting three kubeadm nodes on Engram (a minute or two).", flush=True)
        lab = Lab(network).create(autopilot=True)
        print("Setting up a keeper on each.", flush=True)
        Keepers(lab).await_protected()
        # A static pod runs before the API server lists it.
        lab.eventually(lab.nodes[0], "kubectl -n kube-system get pod " + " ".join(f"engram-keeper-{node.name}" for node in lab.nodes))
        print(WELCOME, flush=True)
        signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is for the shell's commands
        subprocess.run(lab.nodes[0].command(f"TERM={os.environ.get('TERM', 'dumb')}", "PS1=node1# ", "bash", "--norc"))


if __name__ == "__main__":
    try:
        main()
    except Skipped as reason:
        sys.exit(f"demo: {reason}")
    except KeyboardInterrupt:
        sys.exit(130)
