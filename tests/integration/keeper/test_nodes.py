"""From running nodes to a keeper on each with `init`, and backups that check themselves."""
import contextlib
import json
import os
import shlex
import shutil
import ssl
import struct
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest
from bucket_rig import isolated_environment
from engram_testing import wait_for
from fake_s3 import SECRET_KEY, FakeS3
from rig import DAMAGED, KEEPER, KEY, OK, SHIFTED_CLOCK, UNREACHABLE, UNSAFE, Keeper, Rig, Run, compare, stand_for_another_host


@pytest.fixture
def r(new_rig):
    made = new_rig("engram", segment=0, stores=2)
    made.client.put("/a", "1")
    return made


class Node:
    """The files of a kubeadm control plane node, below a folder."""

    def __init__(self, r: Rig, name: str, service_account_key: str = "k" * 200) -> None:
        self.root = r.folder / name
        self.dir, self.kubernetes, self.disk = self.root / "etc/engram-keeper", self.root / "etc/kubernetes", self.root / "disk"
        for folder in ("manifests", "pki"):
            (self.kubernetes / folder).mkdir(parents=True)
        (self.kubernetes / "pki/sa.key").write_text(service_account_key)
        (self.kubernetes / "admin.conf").write_text("x")
        self.write_api_server(r)
        self.env = {**isolated_environment(self.root), "TMPDIR": str(self.root), "PATH": "/nowhere"}

    def write_api_server(self, r: Rig, *flags: str, root: str = "") -> None:
        command = ["kube-apiserver", f"--etcd-servers={r.member.url}", f"--service-account-signing-key-file={root}/etc/kubernetes/pki/sa.key", *flags]
        (self.kubernetes / "manifests/kube-apiserver.yaml").write_text(json.dumps({"kind": "Pod", "spec": {
            "containers": [{"command": command, "volumeMounts": [{"name": "kms", "mountPath": "/kms"}]}],
            "volumes": [{"name": "kms", "hostPath": {"path": "/run/plugin"}}]}}))

    def plain(self, *words: object, code: int = OK) -> Run:
        command = [KEEPER, *map(str, words)]
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, timeout=300, check=False)
        run = Run(command, done.returncode, done.stdout, done.stderr, 0)
        assert run.code == code, str(run)
        return run

    def init(self, *flags: object, code: int = OK) -> Run:
        return self.plain("init", "--host-root", self.root, "--dir", self.dir, *flags, code=code)

    def join(self, command: str, first: Node, code: int = OK) -> Run:
        """On real nodes the paths are the same."""
        return self.plain(*shlex.split(command.replace(str(first.root), str(self.root)))[1:], code=code)

    def run(self, *words: object, code: int = OK) -> Run:
        return self.plain("--config", self.dir / "keeper.yaml", *words, code=code)

    @property
    def pod(self) -> Path:
        return self.kubernetes / "manifests/engram-keeper.yaml"


def assert_restores(r: Rig, node: Node, *source: object) -> None:
    target = r.folder / f"restored{len(list(r.folder.glob('restored*')))}"
    node.plain("restore", *source, "--data-dir", target, "--no-bump")
    restored = r.on(target)
    compare(r.client.state()[1], restored.client().state()[1], "restored")
    restored.kill()


def test_one_command_a_node_gives_three_keepers_and_one_recovery_identity(r: Rig) -> None:
    nodes = [Node(r, f"node{i}") for i in range(3)]
    first, shared = nodes[0], r.folder / "shared"
    printed = first.init("--store", shared, "--store", first.disk, "--static-pod").out
    command = next(line.strip() for line in printed.splitlines() if " --join " in line)
    assert (first.dir / "join-command").read_text().strip() == command
    for name in ("identity", "signing.key"):
        assert (first.dir / name).read_text().split()[-1] not in printed
    signer = printed.split("\nsigner ")[1].splitlines()[0].strip()
    safe = shutil.move(first.dir / "recovery-identity", r.folder / "safe")
    for node in nodes[1:]:
        assert "in use" not in node.join(command, first).out
        assert node.pod.exists() and not (node.dir / "recovery-identity").exists()

    for node in nodes:
        # From here on the keeper sees the node's files below its folder, and so do the bundles.
        node.write_api_server(r, root=str(node.root))
        stand_for_another_host(node.dir / "keeper.yaml")
        node.run("backup")
    for node in nodes:
        node.run("drill", "run")
        node.run("status", "--check")
        node.run("verify", "--all", "--deep")
    for store in (shared, *(node.disk for node in nodes)):
        assert_restores(r, first, "--store", store, "--identity", safe, "--trusted-signer", signer)

    r.client.put("/a", "2")
    nodes[2].run("backup")
    assert first.run("get", "/a").out.split()[-1] == "2"
    assert_restores(r, first, "--store", first.disk, "--store", nodes[2].disk, "--identity", safe, "--trusted-signer", signer)


def test_the_pod_mounts_the_data_directory_that_the_members_manifest_names(r: Rig) -> None:
    node = Node(r, "node")
    (node.kubernetes / "manifests/etcd.yaml").write_text(json.dumps({"kind": "Pod", "spec": {
        "containers": [{"command": ["etcd", "--data-dir=/inside"], "volumeMounts": [{"name": "data", "mountPath": "/inside"}]}],
        "volumes": [{"name": "data", "hostPath": {"path": "/data/etcd"}}]}}))
    node.init("--store", node.disk, "--static-pod")
    assert f'mountPath: "{node.root}/data/etcd", readOnly: true' in node.pod.read_text()


def test_a_token_opens_only_on_the_nodes_of_its_cluster(r: Rig) -> None:
    first, second, stranger = Node(r, "first"), Node(r, "second"), Node(r, "stranger", "s" * 200)
    command = first.init("--store", r.folder / "shared", "-o", "json").json["join_command"]
    assert "another cluster's" in stranger.join(command, first, code=KEY).err
    assert "incomplete" in second.join(command[:-9], first, code=KEY).err
    assert not stranger.dir.exists() and not second.dir.exists()


def test_without_kubeadm_the_keys_go_in_a_file(r: Rig) -> None:
    first, second = Node(r, "first"), Node(r, "second")
    made = first.plain("init", "--endpoints", r.member.url, "--dir", first.dir, "--store", r.folder / "shared", "-o", "json").json
    assert "first copy this file" in second.join(made["join_command"], first, code=KEY).err
    second.dir.mkdir()
    shutil.copy(made["join_secret"], second.dir)
    second.join(made["join_command"], first)
    second.run("backup")
    second.run("drill", "run")
    stand_for_another_host(first.dir / "keeper.yaml")
    first.run("status", "--check")
    assert_restores(r, first, "--store", r.folder / "shared", "--identity", made["recovery_identity"], "--trusted-signer", made["signer"])


def test_a_plain_init_on_a_store_in_use_says_what_to_run_and_starts_nothing(r: Rig) -> None:
    first, second = Node(r, "first"), Node(r, "second")
    command = first.init("--store", r.folder / "shared", "-o", "json").json["join_command"]
    assert "join-command" in second.init("--store", r.folder / "shared", "--static-pod", code=UNSAFE).err and not second.pod.exists()
    second.init("--store", r.folder / "other")
    (second.dir / "keeper.yaml").unlink()
    assert "holds other keys" in second.join(command, first, code=KEY).err
    shutil.rmtree(second.dir)
    second.join(command, first)


def pretend_process(node: Node, pid: int, uid: int, root: Path, program: str) -> None:
    folder = node.root / f"proc/{pid}"
    folder.mkdir(parents=True)
    (folder / "status").write_text(f"Name:\tkube-apiserver\nUid:\t{uid}\t{uid}\t{uid}\t{uid}\n")
    (folder / "root").symlink_to(root)
    (folder / "exe").write_text(program)


def test_the_static_pod_does_not_take_an_image_that_has_no_keeper(r: Rig) -> None:
    node = Node(r, "node")
    node.write_api_server(r)
    (node.kubernetes / "manifests/etcd.yaml").write_text("spec:\n  containers:\n  - image: example.org/engram-server/etcd:1@sha256:00\n")
    node.init("--store", node.disk, "--static-pod")
    assert '"example.org/engram/etcd:1"' in node.pod.read_text()


def test_the_static_pod_trusts_what_its_host_trusts(r: Rig) -> None:
    node = Node(r, "node")
    bundle, link = node.root / "etc/pki/extracted/all.pem", node.root / "etc/pki/tls/certs/ca-bundle.crt"
    for path in (bundle, link):
        path.parent.mkdir(parents=True)
    bundle.touch()
    link.symlink_to(bundle)
    node.init("--store", node.disk, "--static-pod")
    pod = node.pod.read_text()
    assert f'{{name: SSL_CERT_FILE, value: "{bundle}"}}' in pod and f'mountPath: "{bundle.parent}", readOnly: true' in pod


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_the_cas_of_the_shell_are_saved_for_the_daemon(r: Rig, variable: str) -> None:
    node = Node(r, "node")
    key, ca = r.folder / "ca.key", node.root / "cas/ca.crt"
    ca.parent.mkdir()
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=ca", "-addext", "subjectAltName=IP:127.0.0.1",
                    "-keyout", key, "-out", ca], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca, key)
    with contextlib.closing(FakeS3(context)) as s3:
        shell = {variable: str(ca if variable == "SSL_CERT_FILE" else ca.parent), "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        daemon, node.env = node.env, node.env | shell
        node.init("--store", "s3://backups/a", "--store-option", f"endpoint={s3.url}", "--systemd")
        node.env = daemon
        ca.unlink()
        node.run("backup")


@pytest.mark.slow
def test_init_warns_that_the_daemon_lacks_a_clusters_ca_from_the_shell(r: Rig) -> None:
    node = Node(r, "node")
    node.env["SSL_CERT_FILE"] = "/etc/ssl/certs/ca-certificates.crt"
    said = node.init("--endpoints", r.member.url.replace("http:", "https:"), "--store", node.disk, "--systemd", code=UNREACHABLE).out
    assert "give --cacert" in said and "SSL_CERT_FILE" in said


def test_the_static_pod_has_what_the_daemon_and_its_drills_need(r: Rig) -> None:
    node, other = Node(r, "node"), Node(r, "other")
    (node.root / "srv/enc").mkdir(parents=True)
    (node.root / "srv/enc/config.yaml").write_text("resources:\n- providers:\n  - kms: {name: p, endpoint: 'unix:///kms/plugin.sock'}\n")
    node.write_api_server(r, "--encryption-provider-config=/srv/enc/config.yaml")
    (node.kubernetes / "manifests/etcd.yaml").write_text("spec:\n  containers:\n  - image: example.org/engram/etcd:1\n")
    pretend_process(node, 1, os.geteuid() + 1, node.root, "another user's")
    pretend_process(node, 2, os.geteuid(), other.root, "a workload's")
    pretend_process(node, 3, os.geteuid(), node.root, "the API server")
    node.disk.mkdir()
    (node.root / "link").symlink_to(node.disk)
    node.init("--store", node.root / "link", "--static-pod", "--listen", "127.0.0.1:9999")

    pod = node.pod.read_text()
    assert '"example.org/engram/etcd:1"' in pod and "port: 9999" in pod
    for path, read_only in ((node.dir, "true"), (node.dir / "state", "false"), (node.disk, "false"), (node.kubernetes, "true"),
                            (node.root / "srv/enc", "true"), ("/kms", "true")):
        assert f'mountPath: "{path}", readOnly: {read_only}' in pod
    assert f'mountPath: "{node.disk}", readOnly: false, mountPropagation: HostToContainer' in pod
    assert f'path: "{node.root}/run/plugin"' in pod
    copy = node.dir / "state/kube-apiserver"
    assert copy.read_text() == "the API server" and os.access(copy, os.X_OK)
    config = (node.dir / "keeper.yaml").read_text()
    assert f'kube_apiserver: "{copy}"' in config and "verify: {every: " in config


def test_s3_credentials_of_the_shell_reach_the_daemon_or_init_says_what_to_add(r: Rig, s3: FakeS3) -> None:
    by_hand, unit, session = nodes = [Node(r, name) for name in ("by hand", "unit", "session")]
    bare = dict(unit.env)
    for node in nodes:
        node.env.update(AWS_ENDPOINT_URL=s3.url, AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    assert "add `credentials_file: FILE`" in by_hand.init("--store", "s3://backups/a").out
    session.env["AWS_SESSION_TOKEN"] = "expires"
    assert "credentials_file=FILE" in session.init("--store", "s3://backups/b", "--systemd", code=UNREACHABLE).out

    made = unit.init("--store", "s3://backups/c", "--store", unit.disk, "--systemd", "-o", "json")
    assert "not-a-secret" not in made.out and f"endpoint={s3.url}" in made.json["join_command"]
    assert f'ReadWritePaths="-{unit.disk}"' in Path(made.json["daemon_file"]).read_text()
    unit.env = bare
    unit.run("backup")


def flip(path: Path) -> bytes:
    """Returns the right content."""
    right = path.read_bytes()
    path.chmod(0o600)
    middle = len(right) // 2
    path.write_bytes(right[:middle] + bytes([right[middle] ^ 1]) + right[middle + 1:])
    return right


def status_of(keeper: Keeper) -> Any:
    return keeper.json("status")[0]


def back_up_a_month_ago(r: Rig) -> None:
    keeper = r.keeper
    keeper.env = {**os.environ, "LD_PRELOAD": SHIFTED_CLOCK, "ENGRAM_CLOCK_FILE": str(r.folder / "clock")}
    (r.folder / "clock").write_bytes(struct.pack("=q", -31 * 86400 * 10**9))
    keeper.ok("backup")
    keeper.env = None
    shutil.rmtree(keeper.state_dir)  # or the daemon may merge that writer's log chunks first


def test_the_daemon_finds_and_repairs_a_flipped_byte_in_a_month_old_snapshot(r: Rig) -> None:
    keeper = r.keeper
    back_up_a_month_ago(r)
    snapshot, manifest, chunk = keeper.objects(0, "fulls")[0], keeper.objects(1, "manifests")[0], keeper.objects(1, "log")[0]
    r.client.put("/a", "2")
    keeper.ok("backup")
    assert status_of(keeper)["protected"]

    right = flip(snapshot)
    flip(manifest)
    flip(chunk)
    # With --store nothing is recorded, so the daemon has to find it all by itself.
    alone = [("verify", "--all", "--store", str(keeper.store(store)), "--trusted-signer", keeper.signer) for store in (0, 1)]
    assert [keeper.plain(*command).code for command in alone] == [DAMAGED, DAMAGED]
    keeper.configure(cluster_more="verify: {every: 7d}")
    assert any("verification of store store0" in risk for risk in status_of(keeper)["risks"])
    keeper.start()
    wait_for("both passes", lambda: keeper.log().count("read back all that a store keeps") == 2)
    assert snapshot.read_bytes() == right, keeper.log()
    assert not any("overdue" in risk for risk in status_of(keeper)["risks"])
    keeper.stop()
    assert [keeper.plain(*command).code for command in alone] == [OK, OK]
    keeper.ok("verify", "--all", "--deep")


def test_the_daemon_reads_back_no_faster_than_its_bandwidth(member: Any, new_keeper: Any) -> None:
    for i in range(5):
        member.put(f"/random/{i}", os.urandom(1_000_000))
    keeper = new_keeper([member], segment=0, cluster_more="verify: {every: 7d, bandwidth: 1MB/s}")
    keeper.ok("backup")
    began = time.monotonic()
    keeper.start()
    wait_for("the pass", lambda: "read back all that a store keeps" in keeper.log())
    assert time.monotonic() - began > 3  # the last piece is not waited for


def test_verify_all_counts_as_a_pass_where_no_daemon_runs(r: Rig) -> None:
    keeper = r.keeper
    back_up_a_month_ago(r)
    keeper.configure(cluster_more="verify: {every: 7d}")
    keeper.ok("backup")
    keeper.ok("verify")
    assert any("overdue" in risk for risk in status_of(keeper)["risks"])
    keeper.ok("verify", "--all")
    assert status_of(keeper)["protected"]


def test_damage_without_an_intact_copy_becomes_a_risk(r: Rig) -> None:
    keeper = r.keeper
    keeper.ok("backup")
    r.client.put("/a", "2")
    keeper.ok("backup")
    for store in (0, 1):
        flip(keeper.objects(store, "fulls")[0])
    assert status_of(keeper)["protected"]
    keeper.configure(cluster_more="verify: {every: 7d}")
    keeper.start()
    wait_for("the risk", lambda: any("no intact copy" in risk for risk in status_of(keeper)["risks"]))
    assert len(keeper.objects(0, "fulls")) == len(keeper.objects(1, "fulls")) == 2
