"""A small Kubernetes cluster for the chart: two nodes that run pods, volumes that move between them, a bucket and Helm."""
import contextlib
import json
import shutil
import subprocess

from engram_testing import BIN

from harness.lab import images
from harness.lab.bucket import Bucket
from harness.lab.cluster import Lab
from harness.lab.hosts import Network
from harness.lab.worker import Worker
from harness.programs import helm

SERVICES, API_SERVER, DNS = "10.96.0.0/12", "10.96.0.1", "10.96.0.10"
STORAGE_CLASS = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "lab/provision-volumes",
                 "metadata": {"name": "shared", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}


class PodCluster:
    """`node` has the control plane, on etcd, and the operator's tools. `worker` can be drained. The hub reaches pods and Services."""

    def __init__(self, network):
        self.network = network
        self.lab = lab = Lab(network, has_engram=False)
        lab.create("etcd", count=1)
        worker = Worker(lab)
        self.node, self.worker = self.hosts = lab.nodes[0], worker.host
        worker.load_images(self.node)
        self.worker.sh("ctr -n k8s.io images import /opt/lab/etcd-kubeadm.tar")
        shutil.copy(helm(), self.node.path("/local/bin"))
        network.remount_backup("size=8g")
        worker.apply(STORAGE_CLASS)
        dns = {"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": self.node.name}}}}}
        self.node.write("/etc/kube-proxy.conf", self.worker.sh("cat /etc/kube-proxy.conf"))
        self.node.sh(f"""start-pod-network
                         setsid provision-volumes &>/var/log/provision-volumes.log </dev/null &
                         kubectl delete deployment client
                         kubectl taint node {self.node.name} node-role.kubernetes.io/control-plane-
                         kubectl -n kube-system patch deployment coredns -p '{json.dumps(dns)}'""")
        for host in self.hosts:
            network.ip("route", "add", f"10.244.{host.name.removeprefix('node')}.0/24", "via", host.address)
        network.ip("route", "add", SERVICES, "via", self.node.address)
        self.bucket = Bucket(network)
        self.load_engram(BIN)
        self.node.sh("kubectl wait nodes --all --for=condition=Ready --timeout=5m; kubectl -n kube-system rollout status deployment/coredns --timeout=5m")

    def load_engram(self, bin_dir):
        """Gives the nodes the image of these programs, also with the tag `next`, and the operator the keeper."""
        name, archive = images.engram_image(bin_dir)
        self.lab.add_image("engram", archive)
        for host in self.hosts:
            host.sh(f"ctr -n k8s.io images import /opt/lab/engram.tar; ctr -n k8s.io images tag --force {name} {name.split(':')[0]}:next")
        subprocess.run(["strip", "-o", self.lab.files / "engram-keeper", f"{bin_dir}/engram-keeper"], check=True)
        self.node.sh("install -t /usr/local/bin /opt/lab/{engram-keeper,engramctl}")

    def unreachable(self, service):
        """Pods get no response from the Service at this address, except on connections that they have already."""
        return self.dropping("prerouting", f"ip daddr {service} ct state new")

    def stale_dns(self):
        """CoreDNS hears nothing from the API server, and goes on answering with what it knew."""
        address = self.node.sh("kubectl -n kube-system get pods -l k8s-app=kube-dns -o jsonpath={.items[0].status.podIP}")
        return self.dropping("postrouting", f"ip daddr {address} tcp sport {{ 443, 6443 }}")

    @contextlib.contextmanager
    def dropping(self, hook, packets):
        rules = f"table ip lab {{ chain cut {{ type filter hook {hook} priority -150; {packets} drop; }}; }}"
        for host in self.hosts:
            host.sh(f"nft '{rules}'")
        try:
            yield
        finally:
            for host in self.hosts:
                host.sh("nft delete table ip lab")


@contextlib.contextmanager
def running(folder):
    with Network(folder / "lab") as network:
        yield PodCluster(network)
