"""The runbook that `plan` prints is executed unedited, on three hosts with mutual TLS."""
import base64
import json
import os
import re
import shutil

import pytest
from control_plane_hosts import SERVICE_USER, run_runbook
from rig import ENGRAM, UNSAFE, program, wait_for


def put(host, key):
    return json.loads(host.ok(host.etcdctl(f"put {key} x -w json")))["header"]["revision"]


def check_recovered(hosts, printed, keys):
    hashes = re.findall(r"^https://\S+, (\d+)", printed, re.M)
    assert len(hashes) == 3 and len(set(hashes)) == 1, printed
    for host in hosts:
        assert host.ok(host.etcdctl("get --prefix / --keys-only")).split() == keys
        assert host.starts == 2, "etcd is started once at first, and once by the runbook"
        assert sorted(path.name for path in host.manifests.iterdir()) == ["etcd.yaml", "kube-apiserver.yaml"]
        assert (host.data_dir / "lost+found").is_dir() and not (host.data_dir / "member/wal").exists()
        assert {path.stat().st_uid for path in (host.data_dir / "member").rglob("*")} == {SERVICE_USER}
        assert host.data_dir.is_mount() == host.mounted
        assert not list(host.root.rglob("*.restoring"))


def test_a_lost_quorum_is_recovered_with_the_survivors_data(new_control_plane):
    hosts = new_control_plane(program("etcd", "etcd"))
    survivor, crashed, burnt = hosts
    put(survivor, "/backed-up")
    survivor.ok("engram-keeper backup")
    newest = put(survivor, "/later")
    certificate = (burnt.pki / "member.crt").read_bytes()
    crashed.kill()
    burnt.kill()
    for lost in (burnt.kubernetes, burnt.data_dir / "member", burnt.wal_dir, burnt.root / "keeper"):
        shutil.rmtree(lost)
    unsure = burnt.shell("engram-keeper bundle extract --into /nonexistent/bundle")
    assert unsure.returncode == UNSAFE and unsure.stderr.count("--point") == 3, unsure
    wait_for("the survivor to have no leader", lambda: "alive" not in json.loads(survivor.ok("engram-keeper plan -o json")))

    runbook = survivor.ok("engram-keeper plan")
    assert f"to revision {newest} " in runbook and "Lost: unknown" in runbook and "…" not in runbook, runbook
    assert "Every host needs the backups that this one has in" in runbook, runbook
    printed = run_runbook(runbook, hosts, survivor)

    check_recovered(hosts, printed, ["/backed-up", "/later"])
    assert (burnt.pki / "member.crt").read_bytes() == certificate
    for host in (survivor, crashed):
        assert list(host.data_dir.glob("before-*/member/snap/db")) and list(host.wal_dir.glob("before-*/*.wal"))


@pytest.mark.parametrize("kind", [pytest.param("etcd", marks=pytest.mark.slow), "engram"])
def test_a_healthy_cluster_is_rolled_back(kind, new_control_plane):
    hosts = new_control_plane(program("etcd", "etcd") if kind == "etcd" else ENGRAM)
    planner = hosts[1]
    good = put(planner, "/good")
    put(planner, "/mistake")
    planner.ok("engram-keeper backup")
    put(planner, "/not-backed-up")
    assert "Do not restore" in planner.ok("engram-keeper plan")
    elsewhere = planner.shell(f"engram-keeper plan --to {good} --data-dir /srv/other")
    assert elsewhere.returncode == 1 and "would not use it" in elsewhere.stderr, elsewhere

    runbook = planner.ok(f"engram-keeper plan --to {good}")
    assert "Lost: 2 revisions." in runbook, runbook
    too_early = hosts[0].shell(next(line for line in runbook.splitlines() if line.startswith("ls ")))
    assert too_early.returncode != 0 and "restored-" in too_early.stderr, too_early
    check_recovered(hosts, run_runbook(runbook, hosts, planner), ["/good"])

    # A command that is pasted twice must not replace the new member.
    again = hosts[0].shell(next(line for line in runbook.splitlines() if " apply " in line))
    assert again.returncode == UNSAFE and "restored already" in again.stderr, again
    # The hosts share a name, so a later one's bundle may be of an earlier one's new state directory.
    extract, (first, *_, last) = "engram-keeper bundle extract --into \"$PWD/out\"", hosts
    unsure = first.shell(extract)
    assert unsure.returncode == UNSAFE and unsure.stderr.count("--point") == 3, unsure
    last.ok(extract)
    assert (last.root / "out" / last.pki.relative_to("/") / "member.crt").read_bytes() == (last.pki / "member.crt").read_bytes()


@pytest.mark.slow
def test_kube_apiserver_serves_the_old_objects_after_every_member_was_lost(new_control_plane):
    apiserver = os.environ.get("ENGRAM_KUBE_APISERVER") or program("kube", "kube-apiserver")
    hosts = new_control_plane(ENGRAM, apiserver)
    planner, _, burnt = hosts
    namespace = "/api/v1/namespaces/default"
    wait_for("kube-apiserver", lambda: burnt.api("GET", namespace), 300)
    objects = {"configmaps": {"price": "42"}, "secrets": {"password": base64.b64encode(b"not-a-secret").decode()}}
    created = {kind: burnt.api("POST", f"{namespace}/{kind}", {"metadata": {"name": "old"}, "data": data}) for kind, data in objects.items()}
    assert all(created.values())
    stored = json.loads(planner.ok(planner.etcdctl("get /registry/secrets/default/old -w json")))["kvs"][0]["value"]
    assert base64.b64decode(stored).startswith(b"k8s:enc:aescbc:")
    planner.ok("engram-keeper backup")
    later = burnt.api("POST", f"{namespace}/configmaps", {"metadata": {"name": "not-backed-up"}})

    # The encryption key now exists only in the bundle.
    for host in hosts:
        host.kill()
        shutil.rmtree(host.data_dir / "member")
        shutil.rmtree(host.wal_dir)
    shutil.rmtree(burnt.kubernetes)
    wait_for("kube-apiserver to stop", lambda: burnt.api_process is None)
    run_runbook(planner.ok("engram-keeper plan"), hosts, planner)

    wait_for("kube-apiserver", lambda: burnt.api("GET", namespace), 300)
    for kind, before in created.items():
        assert burnt.api("GET", f"{namespace}/{kind}/old") == before
    listed = burnt.api("GET", f"{namespace}/configmaps")
    assert [item["metadata"]["name"] for item in listed["items"]] == ["old"]
    assert int(listed["metadata"]["resourceVersion"]) > int(later["metadata"]["resourceVersion"])
    assert burnt.api("POST", f"{namespace}/configmaps", {"metadata": {"name": "new"}})
