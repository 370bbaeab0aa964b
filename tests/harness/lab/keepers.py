"""A keeper on each node of the lab, set up as docs/kubeadm-by-hand.md says: `init` on the first, and the command that it prints on the others."""
import json
import shlex

from engram_testing import wait_for

from harness.lab.bucket import CREDENTIALS
from harness.lab.cluster import PATIENCE_SECONDS

SHARED_STORE = "/mnt/backups"
OWN_STORE = "/var/lib/etcd-backups"
MANIFEST = "/etc/kubernetes/manifests/engram-keeper.yaml"


class Keepers:
    """`laptop` has the recovery kit, which `init` says to keep offline. With `own_disks`, each node also has the store OWN_STORE.

    A `bucket` takes the place of SHARED_STORE. Only `init` and the laptop are given its credentials.
    `init` is a script that ends with the first node's command, in place of the one that the other options make."""

    def __init__(self, lab, own_disks=False, policy="production", init=None, bucket=None):
        self.lab = lab
        self.credentials = CREDENTIALS if bucket else []
        first, *others = lab.nodes
        stores = (bucket.flags if bucket else f"--store {SHARED_STORE}") + (f" --store {OWN_STORE}" if own_disks else "")
        init = init or f"{shlex.join(self.credentials)} engram-keeper init {stores} --policy {policy} --static-pod"
        made = json.loads(first.sh(f"{init.strip()} -o json"))
        self.keys, self.join_command = ["--kit=recovery-kit"], made["join_command"]
        kit = first.sh(f"cat {made['recovery_kit']} && rm {made['recovery_kit']} {made['recovery_identity']}")
        self.laptop = lab.new_host(archives="pause")
        self.laptop.environment = self.credentials
        self.laptop.write("/root/recovery-kit", kit)
        self.laptop.sh("chmod 600 recovery-kit")
        for node in others:
            self.add(node)

    def add(self, node):
        """Gives a further node its keeper."""
        node.sh(f"{shlex.join(self.credentials)} {self.join_command}")

    def retire(self, gone):
        """As docs/keeper/nodes.md says of a node that is gone for good. It is refused until that keeper has been silent for 3 minutes."""
        self.lab.eventually(self.lab.nodes[0], f"engram-keeper retire --keeper {gone.name} || {{ sleep 5; false; }}", seconds=300)

    @staticmethod
    def status(node):
        done = node.run("engram-keeper status -o json")
        assert 0 <= done.returncode < 126, done.stderr
        return json.loads(done.stdout)[0] if done.stdout else {"protected": False, "risks": [done.stderr]}

    def await_protected(self, nodes=None):
        for node in nodes or self.lab.nodes:
            try:
                wait_for(f"the keeper of {node.name}", lambda node=node: node.run("engram-keeper status --check || { sleep 2; false; }").returncode == 0,
                         seconds=PATIENCE_SECONDS / 2)
            except AssertionError as error:
                raise AssertionError(f"{error}: {self.status(node)['risks']}") from None
        return self

    def from_the_safe(self, command, store=SHARED_STORE):
        """Runs a command on a host that has nothing but one store and what was kept offline."""
        return self.laptop.run(f"engram-keeper {command} --store {store} {shlex.join(self.keys)}")

    def fetch_disk(self, node):
        """Copies a node's own store to that host, and returns its path there. tar exits with 1 if a file changes meanwhile."""
        copy = f"/root/disk-of-{node.name}"
        self.laptop.sh(f"rm -rf {copy}; mkdir {copy}; ssh {node.name} 'tar -cC {OWN_STORE} . || [ $? = 1 ]' | tar -xC {copy}")
        return copy

    def restorable_keys(self, prefix, store=SHARED_STORE):
        """The keys of the newest restore point."""
        done = self.from_the_safe(f"export --at latest --prefix {prefix}", store)
        assert done.returncode == 0, done.stderr
        return {json.loads(line)["key"] for line in done.stdout.splitlines()}
