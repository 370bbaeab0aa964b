"""A worker node with kube-proxy, CoreDNS and pods: what users have a control plane for."""
import itertools
import json
import shutil

from harness.lab import images
from harness.programs import coredns, debian_packages

PACKAGES = ("containernetworking-plugins", "nftables", "libnftables1", "libnftnl11", "libjansson4", "libxtables12", "libedit2")
BUSYBOX, COREDNS = "localhost/busybox:lab", "localhost/k8s/coredns:lab"
COREFILE = ".:53 {\nerrors\nhealth\nready\nkubernetes cluster.local\n}"  # kubeadm's needs a newer CoreDNS, and an upstream server
KUBECTL = "kubectl --request-timeout=30s --namespace=default"


def deployment(name, script):
    pod = {"terminationGracePeriodSeconds": 1, "containers": [{"name": "main", "image": BUSYBOX, "command": ["sh", "-ec", script]}]}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}}}


def service(name):
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]}}


class Worker:
    """Joins a new `host` to the lab, and gives all hosts a pod network."""

    def __init__(self, lab):
        self.lab, self.numbers = lab, itertools.count(1)
        self.host, via = lab.new_host(archives="pause"), lab.nodes[0]
        self.load_images(self.host)
        self.host.sh(f"{via.sh('kubeadm token create --print-join-command').strip()} --skip-phases=preflight")
        self.host.write("/etc/kube-proxy.conf", via.sh("kubeadm kubeconfig user --config kubeadm.yaml --client-name system:kube-proxy"))
        shutil.copytree(debian_packages(*PACKAGES), lab.files / "pod-network", symlinks=True)
        for host in (*lab.nodes, self.host):
            host.sh("start-pod-network")
        here = {"replicas": 1, "template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": self.host.name}}}}
        via.sh(f"""kubeadm init phase addon coredns --config kubeadm.yaml
                   kubectl -n kube-system patch configmap coredns -p '{json.dumps({"data": {"Corefile": COREFILE}})}'
                   kubectl -n kube-system patch deployment coredns -p '{json.dumps({"spec": here})}'""")
        self.apply(deployment("client", "while :; do sleep 999; done"))

    def load_images(self, host):
        busybox = self.lab.network.packages / "bin/busybox"
        for archive in (images.oci_archive([BUSYBOX], {"/bin/sh": busybox, "/bin/busybox": busybox}, {"Env": ["PATH=/bin"]}),
                        images.oci_archive([COREDNS], {"/coredns": coredns()}, {"Entrypoint": ["/coredns"]})):
            host.path("/root/image.tar").write_bytes(archive)
            host.sh("ctr -n k8s.io images import image.tar; rm image.tar")

    def apply(self, *objects):
        node = self.lab.nodes[0]
        node.write("/root/objects.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        self.lab.eventually(node, f"{KUBECTL} apply --validate=false -f objects.json")

    def check(self):
        """A pod reaches a Service by name. The Service and its Deployment are new, so no component can pass on what it had cached."""
        name, node = f"web{next(self.numbers)}", self.lab.nodes[0]
        self.apply(deployment(name, f"mkdir /www; echo {name} >/www/index.html; exec busybox httpd -f -p 8080 -h /www"), service(name))
        fetch = f"{KUBECTL} exec deployment/client -- busybox timeout 5 busybox wget -qO- http://{name}.default.svc.cluster.local"
        assert self.lab.eventually(node, f"sleep 2; {fetch}", seconds=300).strip() == name
        self.lab.eventually(node, f"{KUBECTL} delete --ignore-not-found --wait=false -f objects.json")
