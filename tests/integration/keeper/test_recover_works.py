"""A recovery ends in a cluster that works. Most of these have one member, so that each kind of recovery is tried quickly."""
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from engram_testing import ENGRAM, free_port, wait_for
from harness.ssh_hosts import MANIFESTS, PKI, Host, Plane, pod
from rig import UNPROVEN, UNREACHABLE, UNSAFE, encrypted
from test_full_disks import MIB, fill_cluster, small_disk  # noqa: F401
from test_nodes import Node
from test_recover import check_whole, hold, move
from test_recover_evidence import backed_up, edit

LEASE = "/registry/leases/kube-node-lease/worker"
ENCRYPTION = "/etc/kubernetes/encryption.json"
ENCRYPTED = {"kind": "EncryptionConfiguration",
             "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [{"name": "k", "secret": "a" * 32}]}}]}]}


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[Plane]:
    with Plane(tmp_path / "plane") as made:
        yield made.create(names=("m1",))


def add_api_server(host: Host, *flags: str) -> Path:
    """Returns the file with its objects."""
    state: Path = host.plane.folder / "store/.kube.json"
    state.write_text("{}")
    port = free_port()
    host.write("/etc/kubernetes/admin.conf", json.dumps({
        "kind": "Config", "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "u", "user": {"token": "t"}}]}))
    host.write(f"{MANIFESTS}/kube-apiserver.yaml", pod("kube-apiserver", f"--etcd-servers={host.client_url}", f"--secure-port={port}",
                                                       f"--tls-cert-file={PKI}/server.crt", f"--tls-private-key-file={PKI}/server.key", *flags))
    host.sh("engram-keeper bundle take")
    return state


def test_an_api_server_that_is_ready_but_cannot_read_fails_the_check(plane: Plane) -> None:
    state = add_api_server(plane.members[0])
    backed_up(plane)
    objects = {"/apis/apiregistration.k8s.io/v1/apiservices": {"items": [{"spec": {"group": "apps", "version": "v1"}}]},
               "/apis/apps/v1": {"resources": [{"name": "deployments", "verbs": ["watch"]}]}}
    state.write_text(json.dumps(objects))
    assert plane.run("--check").returncode == 0
    state.write_text(json.dumps({**objects, "failing": ["/apis/apps/v1/deployments/engram-absent"]}))
    done = plane.run("--check", "--timeout=3s")
    assert done.returncode != 0 and "cannot read deployments" in done.stderr


def test_a_new_address_reaches_kube_proxy_and_the_new_keeper_reads_the_old_backups(plane: Plane) -> None:
    (old,) = plane.members
    for path in ("/etc/kubernetes/kubelet.conf", "/var/lib/kubelet/config.yaml"):
        old.write(path, "kind: Any\n")
    edit(old, "/etc/engram-keeper/keeper.yaml", '"paths": [', '"paths": ["/var/lib/kubelet", ')
    state = add_api_server(old)
    maps = {"kube-system/configmaps/kube-proxy": "kubeconfig.conf", "kube-public/configmaps/cluster-info": "kubeconfig"}
    state.write_text(json.dumps({f"/api/v1/namespaces/{name}": {"data": {key: f"server: https://{old.address}:6443"}} for name, key in maps.items()}))
    backed_up(plane)

    done = plane.run("--yes", move(plane, old.wipe()))
    (new,) = plane.members
    assert done.returncode == 0 and state.read_text().count(f"https://{new.address}:6443") == 2 and "k8s-app%3Dkube-proxy" in state.read_text()
    new.sh("engram-keeper backup")
    assert new.run("engram-keeper get /backed-up --at 2").returncode != 0
    shutil.copy(plane.keys.recovery, new.path("/root/FILE"))
    new.sh(*re.findall("engram-keeper keys rewrap.*", done.stderr))
    assert new.sh("engram-keeper get /backed-up --at 2").strip() == "x"


@pytest.mark.parametrize("wiped", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_rollback_reads_plain_text_again_and_names_a_worker_that_joined_later(plane: Plane, wiped: bool) -> None:
    (host,) = plane.members
    add_api_server(host)
    backed_up(plane)
    host.write(ENCRYPTION, json.dumps(ENCRYPTED))
    add_api_server(host, f"--encryption-provider-config={ENCRYPTION}")
    plane.put("/registry/minions/worker")
    if wiped:
        host.sh("systemctl start engram-keeper")
        wait_for("the archive", lambda: plane.put(LEASE) and len(list(plane.folder.glob("store/prod/**/*.seg"))) > 2)
        host.wipe(MANIFESTS).wipe(host.data_dir).start()
    assert "worker joined after the restore point: restart the kubelet" in plane.refusal(UNPROVEN, "--to", 2)
    assert [next(iter(one)) for one in json.loads(host.path(ENCRYPTION).read_text())["resources"][0]["providers"]] == ["aescbc", "identity"]
    assert plane.recover("--to", 2)["passed"]


def test_expired_certificates_are_renewed_or_named_before_any_change(plane: Plane) -> None:
    (host,) = backed_up(plane).members
    host.sh(f"cd {PKI}; openssl req -new -config /dev/null -key server.key -subj /CN=member -addext subjectAltName=IP:{host.address} |"
            "openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 0 -out peer.crt")
    manifest = host.path(f"{MANIFESTS}/etcd.yaml")
    host.sh("systemctl stop kubelet")
    manifest.write_text(manifest.read_text().replace("server.crt", "peer.crt"))
    key = host.path(f"{PKI}/ca.key").read_text()
    host.run(f"rm {PKI}/ca.key; engram-keeper bundle take")
    host.wipe().start()
    assert re.search("peer.crt: it has expired, and its CA", plane.refusal(UNREACHABLE)) and not host.path("/etc/kubernetes").exists()
    host.write(f"{PKI}/ca.key", key)
    plane.recover()
    check_whole(plane.members, ["/backed-up"])


def test_a_cluster_that_serves_is_not_rolled_back_to_values_that_no_key_reads(plane: Plane) -> None:
    (host,) = plane.members
    add_api_server(host)
    assert host.ctl("put", "/registry/secrets/a/b", "k8s:enc:aescbc:v1:k:data")
    plane.back_up()
    assert "could not decrypt the restored values" in plane.refusal(UNSAFE, "--to", 2) and host.ctl("get", "/")
    hold(host)
    assert "is rolled back" in plane.run("--to", 2).stdout


def test_a_rollback_gets_the_secret_that_its_values_had_under_the_same_name(plane: Plane) -> None:
    (host,) = plane.members
    host.write(ENCRYPTION, json.dumps(ENCRYPTED))
    add_api_server(host, f"--encryption-provider-config={ENCRYPTION}")
    assert host.ctl("put", "/registry/secrets/a/b", encrypted("k", "a" * 32, iv=b"y" * 16))
    plane.back_up()
    edit(host, ENCRYPTION, "a" * 32, "b" * 32)
    assert plane.recover("--to", 2)["passed"]
    assert json.loads(host.path(ENCRYPTION).read_text()) == ENCRYPTED


def test_plan_prints_what_recover_then_does_even_if_that_is_killed(plane: Plane) -> None:
    backed_up(plane).put("/mistake")
    program, _, *flags = plane.command("--to", 2, "-o", "json")
    planned = json.loads(subprocess.run([program, "plan", *flags], env={**os.environ, "TMPDIR": str(plane.folder)}, capture_output=True, check=True).stdout)
    assert planned["action"] == "rollback" and planned == json.loads(plane.run("--to", 2, "-o", "json").stdout)
    for text in ("old member still runs", "restored member is gone"):
        with plane.hook(f"case $2 in *'{text}'*) kill -KILL $PPID;; esac"):
            assert plane.run("--yes", "--to", 2).returncode == -signal.SIGKILL
    plane.recover("--to", 2)
    check_whole(plane.members, ["/backed-up"])


@pytest.mark.parametrize("source", ["member m1", pytest.param("the backups", marks=pytest.mark.slow)])
def test_a_survivor_is_not_stopped_for_data_above_its_quota_and_a_wiped_host_gets_a_larger_one(tmp_path: Path, source: str) -> None:
    with Plane(tmp_path / "plane") as plane:
        first, second = backed_up(plane.create(names=("m1", "m2"))).members
        assert first.ctl("put", "/big", "x" * 120_000) and first.ctl("defrag", parse=str) is not None  # which commits the db
        for host in plane.members:
            host.sh("systemctl stop kubelet")
            edit(host, f"{MANIFESTS}/etcd.yaml", '"etcd", ', '"etcd", "--quota-backend-bytes=100000", ')
            host.sh("engram-keeper bundle take")
        if source == "the backups":
            plane.back_up()
        second.wipe().start()
        assert "raise their --quota-backend-bytes" in plane.refusal(UNSAFE)
        assert first.member_process() and not second.path("/etc/kubernetes").exists()
        edit(first, f"{MANIFESTS}/etcd.yaml", "bytes=100000", "bytes=900000")
        if source == "the backups":
            first.wipe().start()
        assert plane.recover()["source"] == source
        assert all(host.ctl("put", "/works", "x") for host in plane.members)


def test_a_drill_has_the_quota_of_the_cluster(new_rig: Callable[..., Any]) -> None:
    rig = new_rig("engram", segment=0)
    rig.client.put("/big", "x" * MIB)
    rig.keeper.ok("backup")
    rig.keeper.ok("drill", "run", "--server", ENGRAM)
    rig.client.put("/small", "x")
    rig.member.stop()
    rig.member.args = [*rig.member.args, f"--quota-backend-bytes={MIB}"]
    rig.member.start()
    rig.keeper.ok("backup")
    assert "fills the cluster's quota of 1" in rig.keeper.fails(UNPROVEN, "drill", "run", "--server", ENGRAM).out


def test_the_restored_data_fits_the_quota_or_nothing_is_stopped(plane: Plane) -> None:
    (host,) = plane.members
    revision = [host.ctl("put", "/big", "x" * 100_000) for _ in range(8)][-1]["header"]["revision"]
    plane.back_up()
    host.sh("systemctl stop kubelet")
    edit(host, f"{MANIFESTS}/etcd.yaml", '"etcd", ', '"etcd", "--quota-backend-bytes=50000", ')
    assert "raise their --quota-backend-bytes" in plane.refusal(UNSAFE, "--to", revision) and host.ctl("get", "/")
    edit(host, f"{MANIFESTS}/etcd.yaml", "bytes=50000", "bytes=500000")
    plane.recover("--to", revision)
    assert host.ctl("put", "/works", "x")


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_replay_does_not_outgrow_the_quota(new_rig: Callable[..., Any], kind: str) -> None:
    quota = [f"--quota-backend-bytes={3 * MIB}"]
    rig = new_rig(kind, args=quota)
    rig.client.put("/deleted", "x")
    rig.keeper.start()
    for _ in range(8):
        for number in range(5):
            rig.client.put("/big", f"{number:100000}")
        rig.keeper.archived(rig.client.revision())
        rig.client.compact(rig.client.revision())
        rig.client.call("/v3/maintenance/defragment")
    rig.client.delete("/deleted")
    rig.keeper.archived(rig.client.revision())
    rig.keeper.stop()
    restored = rig.on(rig.keeper.restore("latest", "restored")[0], args=quota).client()
    assert restored.state()[1] == rig.client.state()[1]
    assert restored.put("/works", "x")


def test_a_restore_far_below_the_quota_is_not_defragmented(new_rig: Callable[..., Any]) -> None:
    rig = new_rig("engram")
    rig.keeper.start()
    for number in range(30):
        rig.client.put("/big", f"{number:100000}")
    rig.keeper.archived(rig.client.revision())
    rig.keeper.stop()
    db = (rig.keeper.restore("latest", "restored")[0] / "member/snap/db").read_bytes()
    assert [number for number in range(30) if f"{number:100}".encode() not in db] == []


def test_plan_needs_no_room_in_the_state_directory(new_keeper: Callable[..., Any], member: Any, request: pytest.FixtureRequest) -> None:
    keeper = new_keeper([member], segment=0)
    fill_cluster(member)
    keeper.ok("backup")
    member.kill()
    disk = request.getfixturevalue("small_disk")(1)
    (disk / "filler").write_bytes(bytes(MIB))
    keeper.configure(state_dir=disk / "state")
    planned = keeper.ok("plan")
    assert "lacks room" in planned.err and " apply " in planned.out


def test_a_repeated_init_keeps_the_recovery_identity_that_was_moved_away(new_rig: Callable[..., Any], tmp_path: Path) -> None:
    rig = new_rig("engram", segment=0)
    node = Node(rig, "node")
    signer = node.init("--store", node.disk, "-o", "json").json["signer"]
    for path in (node.dir / "keeper.yaml", *node.dir.glob("recovery-*")):
        shutil.move(path, tmp_path)
    node.init("--store", node.disk)
    rig.client.put("/new", "value")
    node.run("backup")
    assert "value" in node.plain("get", "/new", "--store", node.disk, "--identity", tmp_path / "recovery-identity", "--trusted-signer", signer).out


def test_init_beside_an_external_etcd_says_how_the_keys_of_secrets_get_backed_up(new_rig: Callable[..., Any]) -> None:
    rig = new_rig("engram", segment=0)
    rig.client.put("/registry/secrets/a/b", encrypted("k", "a" * 32))
    external, node = Node(rig, "external"), Node(rig, "node")
    first = external.plain("init", "--dir", external.dir, "--endpoints", rig.member.url, "--store", external.disk, "-o", "json")
    assert "run the join command on a control plane node" in first.out
    external.run("backup")
    external.run("drill", "run", code=UNPROVEN)

    (node.kubernetes / "encryption.json").write_text(json.dumps(ENCRYPTED))
    node.write_api_server(rig, f"--encryption-provider-config={ENCRYPTION}")
    node.plain(*shlex.split(first.json["join_command"])[1:], "--dir", node.dir, "--host-root", node.root)
    node.write_api_server(rig, f"--encryption-provider-config={node.root}{ENCRYPTION}", root=str(node.root))
    node.run("bundle", "take")
    external.run("drill", "run")
