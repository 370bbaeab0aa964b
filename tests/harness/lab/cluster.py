"""A kubeadm control plane on the lab's hosts."""
import base64
import json
import os
import string
import subprocess
from pathlib import Path

import rig
from engram_testing import BIN, wait_for

from harness.lab import images
from harness.lab.hosts import HERE
from harness.programs import KUBERNETES_VERSION

PROGRAMS = ("engram", "engramctl", "engramutl", "engram-keeper")
KUBEADM_ETCD = "localhost/k8s/etcd:3.6.5-0"  # what kubeadm 1.34.3 installs
NEWEST_ETCD = "localhost/k8s/etcd:3.7.3-0"
ENCRYPTION_FILE = "/etc/kubernetes/encryption/config.yaml"
ETCDCTL = ("/opt/lab/engramctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/kubernetes/pki/etcd/ca.crt "
           "--cert=/etc/kubernetes/pki/etcd/healthcheck-client.crt --key=/etc/kubernetes/pki/etcd/healthcheck-client.key")
PATIENCE_SECONDS = 600  # a kubelet waits for up to five minutes before it restarts a container


def new_encryption_key(name):
    return {"name": name, "secret": base64.b64encode(os.urandom(32)).decode()}


class Lab:
    """`nodes` are the hosts of the control plane. Every host has Engram's programs from `bin_dir`, and the images of Engram and etcd.

    With `has_engram=False` they have nothing of Engram. Hosts get the first of `versions` of Kubernetes; the others are for upgrades."""

    def __init__(self, network, bin_dir=BIN, versions=(KUBERNETES_VERSION,), has_engram=True):
        self.network, self.nodes, self.has_engram = network, [], has_engram
        self.version = versions[0]
        self.encryption_keys = [new_encryption_key("key1")]
        self.files = network.files / "files"  # /opt/lab on the hosts
        self.add_image("etcd-kubeadm", images.etcd_image(KUBEADM_ETCD, rig.program("etcd-kubeadm", "etcd")))
        self.add_image("etcd", images.etcd_image(NEWEST_ETCD, rig.program("etcd", "etcd")))
        self.add_image("pause", images.pause_image(network.packages / "bin/busybox"))
        for version in versions:
            network.add_kubernetes(version)
            self.add_image(f"kubernetes-{version}", images.kubernetes_image(version))
        if has_engram:
            self.engram_image, archive = images.engram_image(bin_dir, "server-image")
            self.add_image("engram-server", archive)
            self.keeper_image, archive = images.engram_image(bin_dir)
            self.add_image("engram", archive)
        for program in PROGRAMS if has_engram else ["engramctl"]:
            subprocess.run(["strip", "-o", self.files / program, Path(bin_dir, program)], check=True)  # each host has a copy in memory

    def add_image(self, name, archive):
        (self.files / f"{name}.tar").write_bytes(archive)

    def new_host(self, archives="*"):
        """A host with what a package manager and a registry would bring, and nothing of the cluster."""
        return self.install(self.network.add_host(), archives)

    def install(self, host, archives="*"):
        """Gives a host with an empty disk its packages, and the images whose names match `archives`."""
        if self.has_engram:
            host.sh(f"install -t /usr/local/bin /opt/lab/{{{','.join(PROGRAMS)}}}")
        host.sh(f"""ln -s {self.version}/bin /opt/kubernetes/bin
                    until ctr version &>/dev/null; do sleep 0.2; done
                    for image in /opt/lab/{archives}.tar; do ctr -n k8s.io images import "$image"; done""")
        return host

    def write_encryption(self, host):
        providers = [{"aescbc": {"keys": self.encryption_keys}}]
        host.write(ENCRYPTION_FILE, json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                                                "resources": [{"resources": ["secrets"], "providers": providers}]}))

    def create(self, server="engram", count=3, request_timeout="1m", autopilot=False, hosts=()):
        """`kubeadm init` and `kubeadm join`, on Engram or on the etcd that kubeadm installs. It takes `hosts`, or `count` new ones."""
        first, *others = hosts or [self.new_host() for _ in range(count)]
        repository, tag = (self.engram_image if server == "engram" else KUBEADM_ETCD).split("/etcd:")
        etcd = {"imageRepository": repository, "imageTag": tag} if server == "engram" else {"imageTag": tag}
        if autopilot:
            etcd["extraArgs"] = [{"name": "engram-cluster-record", "value": "/etc/kubernetes/pki/etcd/cluster-record"}]
        elif server == "engram":
            etcd["extraArgs"] = [{"name": "engram-autopilot", "value": "false"}]
        template = string.Template((HERE / "kubeadm.yaml").read_text())
        first.write("/root/kubeadm.yaml", template.substitute(version=self.version, etcd=json.dumps(etcd), request_timeout=request_timeout))
        self.write_encryption(first)
        self.set_nodes([first])
        first.sh("kubeadm init --config /root/kubeadm.yaml")
        for host in others:
            self.join(host)
        return self.await_healthy()

    def set_nodes(self, nodes):
        self.nodes = nodes
        self.network.balance(nodes)

    def join(self, host=None):
        """Adds a host to the control plane, by default a new one."""
        via, host = self.nodes[0], host or self.new_host()
        key = via.sh("kubeadm init phase upload-certs --upload-certs").split()[-1]
        command = via.sh("kubeadm token create --print-join-command").strip()
        self.write_encryption(host)
        host.sh(f"{command} --control-plane --certificate-key {key} --skip-phases=preflight")
        self.set_nodes([*self.nodes, host])
        return host

    def remove_node(self, host):
        """Takes a node that is gone for good out of Kubernetes and the control plane's endpoint."""
        self.set_nodes([node for node in self.nodes if node is not host])
        host.wipe()
        self.eventually(self.nodes[0], f"kubectl delete node {host.name} --ignore-not-found")

    def replace(self, host):
        self.remove_node(host)
        self.remove_member(host)
        return self.join()

    def remove_member(self, host):
        via = next(node for node in self.nodes if node is not host)
        members = json.loads(self.eventually(via, f"{ETCDCTL} member list -w json"))["members"]
        (member,) = (member for member in members if member["peerURLs"] == [f"https://{host.address}:2380"])
        self.eventually(via, f"{ETCDCTL} member remove {member['ID']:x}")

    @staticmethod
    def eventually(host, script, seconds=PATIENCE_SECONDS):
        """The output of a script, once it succeeds."""
        return host.sh(f"until output=$({script}); do [ $SECONDS -lt {seconds} ]; sleep 1; done; echo \"$output\"", seconds=seconds + 300)

    def await_healthy(self):
        """Until every member, and the API server of every node, is ready."""
        for node in self.nodes:
            self.eventually(node, f"{ETCDCTL} endpoint health && kubectl --server=https://{node.address}:6443 --request-timeout=10s get --raw /readyz")
        return self

    def server_of(self, node):
        """What the node's member runs: "engram", "etcd", or None while it does not respond."""
        metrics = node.run("curl -fsS --max-time 10 http://127.0.0.1:2381/metrics")
        return None if metrics.returncode else "engram" if "\nengram_version" in metrics.stdout else "etcd"

    def await_server(self, node, server):
        wait_for(f"{node.name} to run {server}", lambda: self.server_of(node) == server, seconds=PATIENCE_SECONDS)

    def logs(self, lines=15):
        """The ends of the logs of the kubelets, the members and the keepers."""
        files = [file for host in self.network.hosts for pattern in ("kubelet.log", "pods/*_etcd-*/*/*.log", "pods/*_engram-keeper-*/*/*.log")
                 for file in sorted(host.disk.glob(f"var/log/{pattern}"))]
        ends = {file.relative_to(self.network.files): file.read_text(errors="replace").splitlines()[-lines:] for file in files}
        return "\n".join(line[:400] for name, end in ends.items() for line in (f"--- {name}", *end))
