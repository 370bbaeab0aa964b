"""A keeper of commit e091f35 on each node. Its `init` has no `--join` and installs no daemon."""
import json
from typing import Any

from harness.lab.keepers import MANIFEST, SHARED_STORE, Keepers

CONFIG_DIR, STATE_DIR = "/etc/engram-keeper", "/var/lib/engram-keeper"


class ReleasedKeepers(Keepers):
    def __init__(self, lab: Any) -> None:
        self.lab, self.laptop = lab, lab.new_host()

    def set_up(self, shared_keys: bool) -> None:
        """On an empty store: `init` on each node, and every signer in each configuration. The safe gets the first node's recovery identity."""
        first = self.lab.nodes[0]
        for node in self.lab.nodes:
            self.lab.eventually(node, f"rm -f {MANIFEST}; ! grep -qsx engram-keeper /proc/[0-9]*/comm")
        self.signers = []
        for node in self.lab.nodes:
            node.sh(f"rm -rf {CONFIG_DIR} {STATE_DIR} {SHARED_STORE}/etcd")
            if shared_keys and node is not first:
                node.sh(f"ssh {first.name} tar -cP --exclude=keeper.yaml {CONFIG_DIR} | tar -xP")
            self.signers.append(json.loads(node.sh(f"engram-keeper init --store {SHARED_STORE} --policy critical -o json"))["signer"])
        self.signers = sorted(set(self.signers))
        self.keys = [f"--store={SHARED_STORE}", "--identity=recovery-identity", *(f"--trusted-signer={signer}" for signer in self.signers)]
        self.laptop.sh(f"umask 077; ssh {first.name} cat {CONFIG_DIR}/recovery-identity >recovery-identity")
        for node in self.lab.nodes:
            node.sh(f"echo 'trusted_signers: {json.dumps(self.signers)}' >>{CONFIG_DIR}/keeper.yaml")
            node.write(MANIFEST, self.pod())
            self.lab.eventually(node, "curl -fsS --max-time 10 http://127.0.0.1:9380/healthz")
        self.await_protected()

    def pod(self) -> str:
        folders = {"config": CONFIG_DIR, "state": STATE_DIR, "store": SHARED_STORE, "kubernetes": "/etc/kubernetes", "scratch": "/tmp"}
        container = {"name": "engram-keeper", "image": self.lab.keeper_image, "command": ["engram-keeper", "run"], "securityContext": {"runAsUser": 0},
                     "volumeMounts": [{"name": name, "mountPath": path} for name, path in folders.items()]}
        volumes = [{"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}} for name, path in folders.items()]
        return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "engram-keeper", "namespace": "kube-system"},
                           "spec": {"hostNetwork": True, "containers": [container], "volumes": volumes}})
