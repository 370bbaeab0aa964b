"""A keeper on each node of the lab, set up as the manual says: `init` on the first, whose folder the others get."""
import json
import shlex

from engram_testing import ROOT, wait_for

from harness.lab.cluster import PATIENCE_SECONDS

SHARED_STORE = "/mnt/backups"
MANIFEST = "/etc/kubernetes/manifests/engram-keeper.yaml"


class Keepers:
    """`identity` and `signer` are what `init` says to keep offline."""

    def __init__(self, lab):
        self.lab = lab
        first = lab.nodes[0]
        made = json.loads(first.sh(f"engram-keeper init --store {SHARED_STORE} -o json"))
        self.signer = made["signer"]
        self.identity = first.sh(f"cat {made['recovery_identity']} && rm {made['recovery_identity']}")
        self.laptop = lab.new_host()
        self.laptop.write("/root/recovery-identity", self.identity)
        self.laptop.sh("chmod 600 recovery-identity")
        for node in lab.nodes:
            self.add(node)

    def add(self, node):
        """Copies the configuration and the keys from another node, and starts the static pod."""
        source = next(other for other in self.lab.nodes if other.path("/etc/engram-keeper").exists())
        if node is not source:
            node.sh(f"ssh {source.name} tar -cC /etc engram-keeper | tar -xC /etc")
        node.write(MANIFEST, (ROOT / "deploy/keeper/engram-keeper.yaml").read_text().replace("/backup/etcd", SHARED_STORE))

    @staticmethod
    def status(node):
        done = node.run("engram-keeper status -o json")
        return json.loads(done.stdout)[0] if done.stdout else {"protected": False, "risks": [done.stderr]}

    def await_protected(self, nodes=None):
        for node in nodes or self.lab.nodes:
            try:
                wait_for(f"the keeper of {node.name}", lambda node=node: node.run("engram-keeper status --check || { sleep 2; false; }").returncode == 0,
                         seconds=PATIENCE_SECONDS / 2)
            except AssertionError as error:
                raise AssertionError(f"{error}: {self.status(node)['risks']}") from None
        return self

    def from_the_safe(self, command):
        """Runs a command on a host that has nothing but one store and what was kept offline."""
        return self.laptop.run(f"engram-keeper {command} --store {SHARED_STORE} --identity recovery-identity --trusted-signer {shlex.quote(self.signer)}")

    def restorable_keys(self, prefix):
        """The keys of the newest restore point."""
        done = self.from_the_safe(f"export --at latest --prefix {prefix}")
        assert done.returncode == 0, done.stderr
        return {json.loads(line)["key"] for line in done.stdout.splitlines()}
