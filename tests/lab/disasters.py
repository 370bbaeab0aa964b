"""Disasters of a lab, each ended by `engram-keeper recover` from a host that has only the store and what is kept offline."""
import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import time

import pytest
import yaml
from engram_testing import wait_for
from harness.lab.cluster import ETCDCTL, Lab
from rig import UNPROVEN
from traffic import CREATE, NAMESPACE

CHECKS = ["members", "API servers", "Secrets", "custom resources", "write", "controllers", "nodes", "keepers"]
KUBELET_CERTIFICATE = "/var/lib/kubelet/pki/kubelet-client-current.pem"
SIGNING_KEY = "/etc/engram-keeper/signing.key"
WIDGETS = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
           "spec": {"group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
                    "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]}}


class Site:
    def __init__(self, lab, keepers, traffic, autopilot=False, flags=()):
        self.lab, self.keepers, self.traffic = lab, keepers, traffic
        self.autopilot, self.flags = autopilot, flags

    def command(self, *flags):
        return shlex.join(["engram-keeper", "recover", *self.keepers.keys, *self.flags, *flags])

    def recover(self, title, *flags, keep_only=None):
        """The report of a recovery after which Kubernetes works, is protected, and has every acknowledged write or those of `keep_only`."""
        began = time.monotonic()
        done = self.keepers.laptop.run(self.command("--yes", "-o", "json", *flags), seconds=3600)
        print(done.stderr)
        assert done.returncode == 0, "\n".join([*done.stderr.splitlines()[-3:],
                                                *(f"{node.name}: {node.run('engram-keeper status 2>&1').stdout}" for node in self.lab.nodes)])
        report = json.loads(done.stdout)
        print(f"{title}: RTO {report['rto_seconds']:.0f} s, the kubelets' part {report['kubelet_seconds']:.0f} s, "
              f"the whole command {time.monotonic() - began:.0f} s")
        assert [check["name"] for check in report["checks"] if check["passed"]] == CHECKS
        assert report["checks"][CHECKS.index("nodes")]["text"].endswith("down before the recovery: dead")
        assert not report["new_signers"], "the kit endorses new keys, and stays valid"
        if keep_only is not None:
            self.traffic.acknowledged[:] = keep_only
        self.traffic.check()
        members = json.loads(self.lab.eventually(self.lab.nodes[0], f"{ETCDCTL} member list -w json"))["members"]
        assert sorted((member["name"], member.get("isLearner")) for member in members) == sorted((node.name, None) for node in self.lab.nodes)
        assert len({cluster_id(node) for node in self.lab.nodes}) == 1
        self.assert_equal_data()
        self.keepers.await_protected()
        return report

    def assert_equal_data(self):
        get = f"{ETCDCTL} --command-timeout=60s get -w json"
        revision = json.loads(self.lab.nodes[0].sh(f"{get} none"))["header"]["revision"]
        first, *others = (json.loads(node.sh(f"{get} --from-key / --rev={revision}"))["kvs"] for node in self.lab.nodes)
        assert all(other == first for other in others), f"the members differ at revision {revision}"

    def version(self):
        return wait_for("a list", lambda: self.traffic.call("GET", "configmaps?limit=1"), seconds=300)["metadata"]["resourceVersion"]

    def assert_must_list_again(self, version):
        with self.traffic.request("GET", f"configmaps?watch=1&timeoutSeconds=20&resourceVersion={version}") as response:
            assert json.loads(response.readline())["object"].get("code") == 410

    def wipe(self, data_of=(), disks_of=()):
        """One power cut, after which these nodes lack their member's data, or everything but their packages."""
        for node in (*data_of, *disks_of):
            node.stop()
        for node in data_of:
            shutil.rmtree(node.path("/var/lib/etcd"))
            if node is self.lab.nodes[0]:
                reset_first_manifest(node)
            node.start()
        for node in disks_of:
            node.wipe()
            self.lab.install(node.start())


def reset_first_manifest(first):
    """To the flags that `kubeadm init` gave it, which an earlier recovery may have changed."""
    manifest = first.path("/etc/kubernetes/manifests/etcd.yaml")
    text = re.sub(r"--initial-cluster=[^\s\"']+", f"--initial-cluster={first.name}=https://{first.address}:2380", manifest.read_text())
    manifest.write_text(text.replace("--initial-cluster-state=existing", "--initial-cluster-state=new"))


def cluster_id(node):
    return json.loads(node.sh(f"{ETCDCTL} --command-timeout=60s member list -w json"))["header"]["cluster_id"]


def member_process(node):
    return node.sh("grep -lx -e etcd -e engram /proc/[0-9]*/comm || true")


def old_data(node):
    return set(node.path("/var/lib/etcd").glob("before-*/member/snap/db"))


def await_empty_cluster(first):
    """A first member that starts without its data founds one, and its keeper may back that up."""
    Lab.eventually(first, f"{ETCDCTL} endpoint health")
    first.run("engram-keeper backup")


def await_empty_member(site, first):
    """With autopilot it has a cluster record, and waits for its peers."""
    if site.autopilot:
        Lab.eventually(first, "grep -qs 'cannot replace this member yet' $(ls -t /var/log/pods/*_etcd-*/*/*.log | head -n 1)")
    else:
        await_empty_cluster(first)


def treatments(report):
    return {member["name"]: member["treatment"] for member in report["members"]}


def etcd_has_rejoined(site, report):
    """A wiped first etcd member keeps its id, so a newly elected leader may send it a snapshot. Site.recover() compares the data."""
    first = site.lab.nodes[0]
    return site.lab.server_of(first) == "etcd" and treatments(report)[first.name] == "keep"


def first_member_is_wiped(site):
    (first_member_replaces_itself if site.autopilot else first_member_is_replaced)(site)


def first_member_is_replaced(site):
    first, *others = site.lab.nodes
    running = [member_process(node) for node in others]
    # After an election, etcd would take the member back under its old id, and leave nothing to recover.
    status = json.loads(first.sh(f"{ETCDCTL} --command-timeout=60s endpoint status -w json"))[0]["Status"]
    if status["leader"] == status["header"]["member_id"]:
        first.sh(f"{ETCDCTL} --command-timeout=60s move-leader {voters(first)[others[0].name]:x}")
    site.wipe(data_of=[first])
    # It may never serve: Engram stops once the leader's heartbeat shows that its log is lost.
    wait_for("the first member to start without its data", first.path("/var/lib/etcd/member/wal").exists, seconds=300)
    report = site.recover("the first member is wiped")
    assert treatments(report) == {first.name: "replace", **{node.name: "keep" for node in others}}
    assert [member_process(node) for node in others] == running


def voters(via):
    members = json.loads(Lab.eventually(via, f"{ETCDCTL} member list -w json"))["members"]
    return {member["name"]: member["ID"] for member in members if not member.get("isLearner")}


def await_replacement(lab, old_id):
    """Of the first member, by autopilot."""
    first, second, _ = lab.nodes
    began = time.monotonic()
    wait_for("the first member to vote under a new id", lambda: voters(second).get(first.name, old_id) != old_id or time.sleep(1), seconds=300)
    print(f"the first member votes again {time.monotonic() - began:.0f} s after the last node was turned on")
    lab.await_healthy()
    assert len(voters(second)) == 3 and len({cluster_id(node) for node in lab.nodes}) == 1


def first_member_replaces_itself(site):
    """With autopilot, and no command."""
    first, *others = site.lab.nodes
    running, old_id = [member_process(node) for node in others], voters(first)[first.name]
    site.wipe(data_of=[first])
    await_replacement(site.lab, old_id)
    site.traffic.check()
    assert [member_process(node) for node in others] == running


def one_node_is_wiped(site):
    *others, last = site.lab.nodes
    running = [member_process(node) for node in others]
    site.wipe(disks_of=[last])
    assert treatments(site.recover("one node is wiped"))[last.name] == "replace"
    assert [member_process(node) for node in others] == running


def two_are_wiped(site):
    first, second, survivor = site.lab.nodes
    version, before, acknowledged = site.version(), old_data(survivor), site.traffic.acknowledged[:]
    site.wipe(data_of=[first], disks_of=[second])
    await_empty_member(site, first)
    held = survivor.sh(f"{ETCDCTL} --command-timeout=60s get --consistency=s --keys-only --prefix /registry/").split()
    writes = site.traffic.acknowledged[:]
    newest = max(index for index, write in enumerate(writes) if write.step == CREATE and write.key in held)
    kept = writes[:newest + 1]
    assert {write for write in acknowledged[:-5] if write.step == CREATE} <= set(kept)
    report = site.recover("two are wiped", keep_only=kept)
    if etcd_has_rejoined(site, report):
        assert treatments(report) == {first.name: "keep", second.name: "replace", survivor.name: "keep"}
        return
    assert report["action"] == "restore"
    site.assert_must_list_again(version)
    assert len(old_data(survivor) - before) == 1


def old_writes(site):
    """The writes that are older than 2 s when this returns. The policy `critical` must have stored them."""
    site.traffic.check()
    acknowledged = site.traffic.acknowledged[:]
    time.sleep(float(os.environ.get("ENGRAM_LAB_RPO", "2")))
    return acknowledged


def all_are_wiped(site):
    first, second, third = site.lab.nodes
    version, acknowledged = site.version(), old_writes(site)
    site.wipe(data_of=[first, second], disks_of=[third])
    await_empty_member(site, first)
    assert site.recover("all are wiped", keep_only=acknowledged)["source"] == "the backups"
    site.assert_must_list_again(version)


def all_hosts_are_new(site):
    lab, old = site.lab, site.lab.nodes
    workers = old[0].sh("kubectl get nodes -o name -l '!node-role.kubernetes.io/control-plane'").split()
    new, signing_key = [lab.new_host() for _ in old], old[0].sh(f"cat {SIGNING_KEY}")
    acknowledged = old_writes(site)
    for node in old:
        node.stop()
    for node in old:
        node.wipe()
    lab.set_nodes(new)
    flags = [f"--host={gone.name}={host.address}" for gone, host in zip(old, new, strict=True)]
    site.recover("all hosts are new", *flags, keep_only=acknowledged)
    (new_key,) = {host.sh(f"cat {SIGNING_KEY}") for host in new}
    backup = json.loads(new[0].sh("engram-keeper backup -o json"))["name"]
    assert new_key != signing_key and backup in site.keepers.laptop.sh(f"engram-keeper list {shlex.join(site.keepers.keys)} -o json")
    nodes = new[0].sh("kubectl get nodes -o name").split(), new[0].sh("kubectl get nodes -o name -l node-role.kubernetes.io/control-plane").split()
    names = sorted(f"node/{host.name}" for host in new)
    assert nodes == (sorted(workers + names), names)
    assert "kube-apiserver ready" in new[0].sh("engram-keeper drill run")


def shorten_certificates(node, seconds):
    """All that kubeadm renews, and the kubelet's."""
    config = yaml.safe_load(node.sh("kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration}"))
    node.write("/root/short.yaml", yaml.safe_dump({**config, "certificateValidityPeriod": f"{seconds}s"}))
    kubelet = yaml.safe_load(node.sh(f"kubeadm kubeconfig user --config short.yaml --org system:nodes --client-name system:node:{node.name}"))
    pem = "".join(base64.b64decode(kubelet["users"][0]["user"][part]).decode() for part in ("client-certificate-data", "client-key-data"))
    node.write(node.sh(f"realpath {KUBELET_CERTIFICATE}").strip(), pem)
    node.sh("kubeadm certs renew all --config short.yaml")


def certificates_have_expired(site):
    """All disks are lost, and the newest bundles are older than their certificates last."""
    nodes, show = site.lab.nodes, "cat /etc/kubernetes/pki/etcd/peer.crt"
    original = [node.sh(show) for node in nodes]
    acknowledged = old_writes(site)
    for node in nodes:
        shorten_certificates(node, seconds=60)
    expired = time.time() + 61
    for node in nodes:
        node.sh("engram-keeper bundle take")
    site.wipe(disks_of=nodes)
    wait_for("the certificates to expire", lambda: time.time() > expired, seconds=120)
    site.recover("the certificates have expired", keep_only=acknowledged)
    for node, had in zip(nodes, original, strict=True):
        node.sh(f"for file in /etc/kubernetes/pki/{{,etcd/}}*.crt {KUBELET_CERTIFICATE}; do openssl x509 -checkend 86400 -in $file; done")
        assert node.sh(show) != had, "the recovery used an older bundle"


def a_mistake_is_rolled_back(site, kill_at=()):
    """With `kill_at`, the command is first killed at each of these steps, or at the next one if an earlier run's script has done it."""
    nodes, laptop = site.lab.nodes, site.keepers.laptop
    acknowledged = old_writes(site)
    time.sleep(2)
    before = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    time.sleep(2)
    nodes[0].sh(f"kubectl delete widget one; kubectl -n {NAMESPACE} create configmap mistake")
    version, old = site.version(), [old_data(node) for node in nodes]
    for index, title in enumerate(kill_at):
        with subprocess.Popen(laptop.command("sh", "-c", f"echo $$; exec {site.command('--yes', '--to', before)} 2>&1"), stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, text=True) as process:
            pid, said = int(process.stdout.readline()), ""
            while not re.search(rf"^\[.*\] ({'|'.join(kill_at[index:])})", said, re.M):
                said += process.stdout.readline() or pytest.fail(f"no step {title}: {said}")
            laptop.sh(f"kill -KILL {pid}")
    site.recover("a rollback" + (", killed at each step" if kill_at else ""), "--to", before, keep_only=acknowledged)
    assert nodes[0].sh("kubectl get widgets -o name").split() == ["widget.example.com/one"]
    assert "NotFound" in nodes[0].run(f"kubectl -n {NAMESPACE} get configmap mistake").stderr
    site.assert_must_list_again(version)
    assert [len(old_data(node) - had) for node, had in zip(nodes, old, strict=True)] == [1, 1, 1]


def a_rollback_is_killed_at_each_step(site):
    a_mistake_is_rolled_back(site, ("Restore the members", "Stop the API", "Move the old data", "Start the members", "Wait until", "Start the API",
                                    "Start the keepers", "Check the cluster"))


def add_a_custom_resource(lab):
    node = lab.nodes[0]
    node.write("/root/widgets.json", json.dumps(WIDGETS))
    node.write("/root/widget.json", json.dumps({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}))
    lab.eventually(node, "kubectl apply -f widgets.json && kubectl apply -f widget.json")


def add_a_dead_worker(lab):
    """No recovery may wait for it, but a check does."""
    node = lab.nodes[0]
    status = {"conditions": [{"type": "Ready", "status": "Unknown", "lastTransitionTime": "2020-01-01T00:00:00Z"}],
              "nodeInfo": {"kubeletVersion": f"v{lab.version}"}}
    node.write("/root/worker.json", json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "dead"}, "status": status}))
    node.sh("kubectl create -f worker.json")
    checked = node.run("engram-keeper recover --check --timeout 3s")
    assert checked.returncode == UNPROVEN and re.search(r"renew no lease \(dead\b", checked.stdout), checked
