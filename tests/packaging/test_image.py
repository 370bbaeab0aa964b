"""The OCI images, and the static pods that start from them."""
import json
import os
import re
import shutil
import subprocess
import tarfile

import pytest
import rig
import yaml
from engram_testing import ROOT
from journey import back_up_restore_and_drill, configure_keeper, engramctl, resolve_names_by_dns, serve
from machine import Pod, blocks_of, fetch, run

pytestmark = pytest.mark.slow
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
CLIENT = ["--cacert=/etc/kubernetes/pki/etcd/ca.crt", "--cert=/etc/kubernetes/pki/etcd/healthcheck-client.crt",
          "--key=/etc/kubernetes/pki/etcd/healthcheck-client.key", "--dial-timeout=60s", "--command-timeout=60s"]


def shipped(name):
    return (ROOT / "deploy" / name).read_text()


def etcdctl(pod, *words):
    return pod.exec("etcdctl", pod.node.localise("--endpoints=https://127.0.0.1:2379"), *CLIENT, *words)


def run_kubeadm(kubeadm, node, cluster_configuration=None):
    """Writes etcd's certificates and its manifest on the node, as `kubeadm init` does.

    kubeadm refuses to advertise a loopback address, so it gets one that is reserved for documentation, and a namespace without any network."""
    api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
    node.write("/kubeadm.yaml", yaml.safe_dump_all([
        {**api, "kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.10"},
         "nodeRegistration": {"name": "node1", "criSocket": "unix:///run/unused.sock"}},
        {**api, "kind": "ClusterConfiguration", "kubernetesVersion": run(kubeadm, "version", "-o", "short").strip(), "encryptionAlgorithm": "ECDSA-P256",
         **(cluster_configuration or {})}]))
    for phase in ("certs etcd-ca", "certs etcd-server", "certs etcd-peer", "certs etcd-healthcheck-client", "etcd local"):
        run("unshare", "--net", kubeadm, "--rootfs", node.root, "init", "phase", *phase.split(), "--config", "/kubeadm.yaml")
    return node.path(MANIFEST).read_text()


def reference_of(dist):
    with tarfile.open(*dist("image").glob("*-oci.tar")) as archive:
        (manifest,) = json.load(archive.extractfile("index.json"))["manifests"]
        (docker,) = json.load(archive.extractfile("manifest.json"))
        assert {docker["Config"], *docker["Layers"]} <= set(archive.getnames())
    assert docker["RepoTags"] == [manifest["annotations"]["io.containerd.image.name"]]
    return docker["RepoTags"][0]


def etcd_image(release, image, folder):
    """Stands in for etcd's own image. `release` is a part of tests/interop/fetch."""
    (folder / release / "rootfs/usr/local/bin").mkdir(parents=True)
    shutil.copy(image / "config.json", folder / release)
    shutil.copy(rig.program(release, release), folder / release / "rootfs/usr/local/bin/etcd")
    shutil.copy(rig.program("etcd", "etcdctl"), folder / release / "rootfs/usr/local/bin")
    return folder / release


@pytest.fixture
def three_nodes(kubeadm, new_machine):
    """Pairs of a node and its shipped manifest."""
    nodes = [new_machine() for _ in range(3)]
    run_kubeadm(kubeadm, nodes[0])
    for node in nodes[1:]:
        shutil.copytree(nodes[0].path("/etc/kubernetes/pki"), node.path("/etc/kubernetes/pki"))
    return [(node, shipped(f"static-pod/three-members/node{number}.yaml")) for number, node in enumerate(nodes, 1)]


def test_the_unpacked_image_serves_backs_up_restores_and_drills(image, new_machine):
    machine = new_machine()
    run("cp", "-a", f"{image}/rootfs/.", machine.root)
    back_up_restore_and_drill(machine)
    assert machine.shell("etcd --version; etcdctl version; etcdutl version").lower().count(" version: 3.7.") == 3
    assert machine.path("/etc/ssl/certs/ca-certificates.crt").read_text().count("BEGIN CERTIFICATE") > 100

    ambiguous = machine.command(["engram-keeper", "get", "key", "--at", "2025-10-26 02:30"], env={**machine.env, "TZ": "Europe/Berlin"})
    assert "add +02:00 or +01:00" in subprocess.run(ambiguous, capture_output=True, text=True).stderr


def test_the_server_image_is_small_and_serves_and_restores_without_a_shell(server_image, dist, new_machine):
    assert os.path.getsize(*dist("server-image").glob("*-oci-server.tar")) < 41_000_000 / 3
    machine = new_machine()
    run("cp", "-a", f"{server_image}/rootfs/.", machine.root)
    assert [path for path in machine.root.rglob("*") if re.search(r"keeper|curl|dygraphs|^(da)?sh$", path.name)] == []
    assert machine.path("/usr/share/zoneinfo/Europe/Berlin").is_file()

    endpoint = serve(machine, "/var/lib/original")
    engramctl(machine, endpoint, "put", "key", "value")
    engramctl(machine, endpoint, "snapshot", "save", "/var/lib/snapshot.db")
    assert "PASS: Approximate system memory used" in engramctl(machine, endpoint, "check", "datascale")
    machine.run("etcdutl", "snapshot", "restore", "/var/lib/snapshot.db", "--data-dir", "/var/lib/restored")
    assert engramctl(machine, serve(machine, "/var/lib/restored"), "get", "key") == "key\nvalue\n"
    resolve_names_by_dns(machine)


def test_the_containerfile_makes_the_same_image(image, dist):
    containerfile = (ROOT / "Containerfile").read_text()
    process = json.loads((image / "config.json").read_text())["process"]
    assert json.loads(re.search(r"^CMD (.*)", containerfile, re.M)[1]) == process["args"]
    assert re.search(r"^ENV (.*)", containerfile, re.M)[1] in process["env"]
    if "ENGRAM_DIST_DIR" not in os.environ:
        for file in (path for path in (dist("rootfs") / "rootfs").rglob("*") if path.is_file()):
            assert file.read_bytes() == (image / file.relative_to(dist("rootfs"))).read_bytes(), file


def test_three_static_pods_form_a_cluster_that_survives_the_loss_of_one(image, dist, three_nodes):
    addresses = {}
    pods = [Pod(node, manifest, image, addresses) for node, manifest in three_nodes]
    for pod in pods:
        assert pod.wait_for_probes().container["image"] == reference_of(dist)

    assert sorted(member["name"] for member in json.loads(etcdctl(pods[0], "member", "list", "-w", "json"))["members"]) == ["node1", "node2", "node3"]
    etcdctl(pods[0], "put", "first", "1")
    pods[0].process.stop()
    etcdctl(pods[1].wait_for_probes(), "put", "second", "2")
    restarted = Pod(*three_nodes[0], image, addresses).wait_for_probes()
    assert etcdctl(restarted, "get", "", "--prefix") == "first\n1\nsecond\n2\n"


def test_three_members_move_from_etcd_3_6_one_at_a_time_and_back_to_3_7(image, three_nodes, tmp_path):
    etcd_3_6, etcd_3_7 = (etcd_image(release, image, tmp_path) for release in ("etcd-last-release", "etcd"))
    addresses = {}
    pods = [Pod(node, manifest, etcd_3_6, addresses) for node, manifest in three_nodes]
    written = []

    def wait_for_cluster_version(version):
        line = f'etcd_cluster_version{{cluster_version="{version}"}} 1'
        for pod in pods:
            metrics = pod.wait_for_probes().node.localise("http://127.0.0.1:2381/metrics")
            pod.process.wait_until(f"cluster version {version}", lambda url=metrics: line in (fetch(url) or ""))

    def move(index, to):
        pods[index].process.stop()
        pods[index] = Pod(*three_nodes[index], to, addresses).wait_for_probes()
        written.append(f"key{len(written)}")
        etcdctl(pods[index], "put", written[-1], "value")
        for pod in pods:
            assert etcdctl(pod, "get", "", "--prefix", "--keys-only").split() == written
        assert etcdctl(pods[index], "alarm", "list") == ""

    wait_for_cluster_version("3.6")
    # A member can return to 3.6 as long as the cluster version is 3.6.
    for index, to in [(0, image), (1, image), (0, etcd_3_6), (0, image), (2, image)]:
        move(index, to)
    wait_for_cluster_version("3.7")
    for index in range(3):
        move(index, etcd_3_7)


def test_the_keepers_pod_backs_up_and_drills_the_single_members_pod(image, server_image, kubeadm, new_machine):
    node = new_machine()
    run_kubeadm(kubeadm, node)
    node.write(MANIFEST, node.localise(shipped("static-pod/engram.yaml")))  # the keeper finds its member there, by the port
    member = Pod(node, shipped("static-pod/engram.yaml"), server_image).wait_for_probes()
    etcdctl(member, "put", "key", "value")

    node.path("/backup/etcd").mkdir(parents=True)
    with_config = {"root": image / "rootfs", "read_only": True, "binds": [(node.path("/etc/engram-keeper"), "/etc/engram-keeper", False)]}
    configure_keeper(node, "kubeadm.yaml", lambda *words: node.run(*words, **with_config))
    keeper = Pod(node, shipped("keeper/engram-keeper.yaml"), image).wait_for_probes()
    keeper.process.wait_until("a drill has passed", lambda: node.backs_up() and node.keeper_metric("engram_keeper_tested") == "1")
    assert not node.is_protected() and "every store is on the member's disk" in keeper.exec("engram-keeper", "status")

    keeper.exec("engram-keeper", "bundle", "take")
    keeper.exec("engram-keeper", "drill", "run")
    assert "value" in keeper.exec("engram-keeper", "get", "key", "--at", "2")
    assert keeper.process.stop() == 0


def test_the_manifest_that_kubeadm_writes_for_the_image_starts(image, dist, kubeadm, new_machine):
    node = new_machine()
    documented = yaml.safe_load(re.search(r"^```yaml\n(.*?)^```", (ROOT / "docs/kubeadm-by-hand.md").read_text(), re.M | re.S)[1])
    manifest = run_kubeadm(kubeadm, node, documented)
    # kubeadm 1.34 writes this flag only if it reads the tag as etcd 3.6 or later.
    assert "--feature-gates=InitialCorruptCheck=true" in manifest

    pod = Pod(node, manifest, image).wait_for_probes()
    assert pod.container["image"] == reference_of(dist)
    etcdctl(pod, "put", "key", "value")
    assert etcdctl(pod, "get", "key") == "key\nvalue\n"


def test_a_kubeadm_node_moves_from_etcd_and_back_as_documented(image, dist, kubeadm, debian, tmp_path):
    stock = etcd_image("etcd", image, tmp_path)
    shutil.copy(*dist("deb").glob("engram_*.deb"), debian.root)
    debian.shell("apt-get update; apt-get install -y curl ./engram_*.deb")
    addresses = {}

    def kubelet():
        manifest = debian.path(MANIFEST).read_text()
        name = yaml.safe_load(manifest)["spec"]["containers"][0]["image"]
        assert name == reference_of(dist) or name.startswith("registry.k8s.io/etcd:"), name
        return Pod(debian, manifest, image if name == reference_of(dist) else stock, addresses).wait_for_probes()

    variables, preflight = blocks_of("docs/kubeadm-by-hand.md", "Before you start")
    change_image, check = blocks_of("docs/kubeadm-by-hand.md", "Move to Engram")
    (change_back,) = blocks_of("docs/kubeadm-by-hand.md", "Move back to etcd")
    variables += "export ETCDCTL_DIAL_TIMEOUT=60s\n"

    run_kubeadm(kubeadm, debian)
    pod = kubelet()
    etcdctl(pod, "put", "first", "by etcd")
    assert "Authentication Status: false" in debian.shell(variables + preflight)

    debian.shell(variables + change_image)
    pod.process.stop()
    pod = kubelet()
    assert "engram_version" in debian.shell(variables + check)
    etcdctl(pod, "put", "second", "by Engram")

    debian.shell(variables + change_back)
    pod.process.stop()
    pod = kubelet()
    assert pod.how["root"] == stock / "rootfs"
    assert etcdctl(pod, "get", "", "--prefix") == "first\nby etcd\nsecond\nby Engram\n"
