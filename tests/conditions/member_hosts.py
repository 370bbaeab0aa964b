"""A host for each member of a Site, for `recover` to log in to. The members stay the test's processes, and follow their hosts' manifests."""
import json
import time
from concurrent.futures import ThreadPoolExecutor

from harness.ssh_hosts import MANIFESTS, Plane, pod

MANIFEST = f"{MANIFESTS}/etcd.yaml"


class MemberHosts(Plane):
    def __init__(self, site):
        super().__init__(site.folder / f"hosts{next(site.numbers)}")
        self.site, self.host_of = site, {}
        (self.folder / "shared").symlink_to(site.folder)
        (self.folder / "address").write_text("127.0.0.1")
        (self.folder / "bin/etcd").unlink()  # or the hosts would start members of their own
        (self.folder / "bin/etcd").symlink_to("/usr/bin/true")

    def boot(self):
        for node in self.site.cluster.nodes:
            self.host_of[node] = self.new_host(node.name)
            self.host_of[node].write(MANIFEST, pod("etcd", *node.command()[1:]))
        logins = zip(self.hosts, self.site.conditions.ssh_logins, strict=False)
        (self.folder / "hook").write_text("".join(f'[ "$1" != {host.destination} ] || sleep {seconds}\n' for host, seconds in logins))

    def take_down(self, node):
        """Until its manifest has changed. `recover` takes an open peer port for a running member, so the proxy goes too."""
        node.stop()
        node.proxy.close()

    def follow_manifest(self, node, manifest):
        self.take_down(node)
        if manifest is None:
            return
        flags = dict(word.partition("=")[::2] for word in json.loads(manifest)["spec"]["containers"][0]["command"])
        node.cluster, node.state = flags["--initial-cluster"], flags["--initial-cluster-state"]
        node.proxy.open()
        node.start(wait=False)

    def manifests(self):
        def read(host):
            try:
                return host.path(MANIFEST).read_text()
            except FileNotFoundError:
                return None
        return {node: read(host) for node, host in self.host_of.items()}

    def run_recover(self, status):
        """Runs it with the keeper's configuration, and expects this exit status."""
        words = [self.ssh_flag(), *(f"--host={host.name}={host.destination}" for host in self.hosts)]
        before = self.manifests()
        with ThreadPoolExecutor(1) as pool:
            run = pool.submit(self.site.keeper.run, "recover", "--yes", *words, seconds=900)
            while not run.done():
                for node, manifest in self.manifests().items():
                    if manifest != before[node]:
                        self.follow_manifest(node, manifest)
                        before[node] = manifest
                time.sleep(0.01)
        assert run.result().code == status, str(run.result())
