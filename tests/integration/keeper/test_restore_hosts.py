"""Restores fit the host and say what they lose; what people type is read; keys are printed as text."""
import datetime
import json
import os
import re
import shlex
import shutil
import subprocess

import pytest
from rig import DAMAGED, ENGRAM, KEEPER, UNPROVEN, UNSAFE, USAGE, Member, b64, revision_of, spawn, wait_for

NOBODY = 23456
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act for another user")


@pytest.fixture(name="r")
def backed_up(new_rig):
    made = new_rig("engram", segment=0)
    made.client.put("/a", "1")
    made.keeper.ok("backup")
    return made


def test_times_are_echoed_and_hexadecimal_revisions_refused(r):
    r.keeper.env = {**os.environ, "TZ": "IST-5:30"}
    taken = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=1)
    wait_for("the next second", lambda: datetime.datetime.now(datetime.UTC) > taken)
    r.keeper.ok("backup")
    local = (taken + datetime.timedelta(hours=5, minutes=30)).strftime("%Y-%m-%d %H:%M:%S")
    got = r.keeper.ok("get", "/a", "--at", local)
    assert got.out == "1\n" and f"{local} +05:30 ({taken:%Y-%m-%dT%H:%M:%S}Z)" in got.err, got
    for form in (f"@{int(taken.timestamp())}", f"{taken:%Y%m%dT%H%M%S}Z", f"{local} +05:30", local.split()[1], "0s ago", "now"):
        assert r.keeper.ok("get", "/a", "--at", form).out == "1\n", form
    assert "REVISION@DIGEST" in r.keeper.fails(USAGE, "get", "/a", "--at", "2@abc").err
    assert "write 23" in r.keeper.fails(USAGE, "restore", "--to", "0000000000000017", "--data-dir", str(r.folder / "x")).err


def test_keys_stay_text_and_no_match_is_said(r):
    key = "/x\x1b[2J\n'$(touch owned)"
    r.client.put(key, b"raw\x1b")
    deleted = r.client.delete(key)
    r.keeper.ok("backup")
    assert r.keeper.ok("diff", "2", str(deleted - 1)).out == "created   /x\\x1b[2J\\n'$(touch owned)\n"
    hint = re.search(r"`engram-keeper (get .*)` shows", r.keeper.ok("history", key).out)[1]
    shown = subprocess.run(["bash", "-c", f"{KEEPER} --config {r.keeper.config} {hint}"], capture_output=True, cwd=r.folder, check=True)
    assert shown.stdout == b"raw\x1b\n" and not (r.folder / "owned").exists()
    for words in (["history", "shop"], ["export", "--prefix", "shop"], ["diff", "2", "3", "--prefix", "shop"]):
        nothing = r.keeper.ok(*words)
        assert nothing.out == "" and "no key matches" in nothing.err, nothing


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_the_printed_command_starts_the_member_of_the_backup(kind, new_rig):
    r = new_rig(kind, segment=0)
    r.client.put("/a", "1")
    r.keeper.ok("backup")
    r.member.kill()
    data, wal = r.folder / "data disk", r.folder / "wal disk"
    for mount in (data, wal):
        (mount / "lost+found").mkdir(parents=True)
    printed = r.keeper.ok("restore", "--data-dir", str(data), "--wal-dir", str(wal)).out
    assert "lost by this restore: unknown" in printed and "…" not in printed, printed
    assert sorted(path.name for path in data.iterdir()) == ["lost+found", "member"] and data.stat().st_mode & 0o777 == 0o700
    [command] = re.findall(r"^ +etcd (.*)$", printed, re.M)
    r.member.process = spawn([r.member.program, *shlex.split(command)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for("the restored member", r.member.answers)
    client = r.member.client()
    [member] = client.call("/v3/cluster/member/list")["members"]
    assert (member["name"], member["peerURLs"]) == ("m1", [f"http://127.0.0.1:{r.member.peer_port}"])
    assert list(client.state()[1]) == ["/a"]
    # The old WAL would be replayed over the restored data.
    assert "holds" in r.keeper.fails(UNSAFE, "restore", "--data-dir", str(r.folder / "other"), "--wal-dir", str(wal)).err
    assert not (r.folder / "other").exists()


def test_the_plan_that_restore_suggests_is_for_the_same_revision_and_warns_of_the_data_directory(kept_etcd):
    cluster, keeper = kept_etcd(2, segment=0)
    good = revision_of(cluster.nodes[0].put("/a", "good"))
    cluster.nodes[0].put("/a", "mistake")
    keeper.ok("backup")
    printed = keeper.ok("restore", "--to", str(good), "--data-dir", str(cluster.folder / "one")).out
    [command] = re.findall(r"^ +engram-keeper (plan .*)$", printed, re.M)
    runbook = keeper.plain(*shlex.split(command))
    assert f"to revision {good} " in runbook.out and runbook.out.count("# Check that --data-dir") == 2, runbook


def test_members_with_different_data_never_form_one_cluster(r):
    members = [Member("engram", r.folder / f"host{i}") for i in range(3)]
    cluster = ",".join(f"m{i}=http://127.0.0.1:{member.peer_port}" for i, member in enumerate(members))

    def restore(i):
        return r.keeper.json("restore", "--data-dir", members[i].data_dir, "--name", f"m{i}", "--initial-cluster", cluster,
                             "--initial-advertise-peer-urls", f"http://127.0.0.1:{members[i].peer_port}", "--initial-cluster-token", "same")

    restore(0)
    r.client.put("/b", "2")
    r.keeper.ok("backup")
    assert restore(1)["bumped_to"] == restore(2)["bumped_to"]
    for i, member in enumerate(members):
        r.members.append(member)
        member.process = spawn([*member.command(), f"--name=m{i}", f"--initial-cluster={cluster}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    for member in members[1:]:
        wait_for("the members that agree to form a cluster", member.answers)
        assert list(member.client().state()[1]) == ["/a", "/b"]
    assert not members[0].answers()


def test_a_key_whose_lease_ended_before_the_snapshot_expires(r):
    r.keeper.configure(cluster_more="lease_ttl_default: 3s")
    lease = r.client.grant(5000)
    held = r.client.put("/lock", "x", lease)
    r.client.call("/v3/lease/revoke", {"ID": str(lease)})
    r.keeper.ok("backup")
    client = r.on(r.keeper.restore(held, "restored", "--no-bump")[0]).client()
    assert "/lock" in client.state(held)[1]
    wait_for("the key to expire", lambda: "/lock" not in client.state()[1])


def test_loss_is_counted_against_the_live_member_and_never_guessed(r):
    for i in range(5):
        r.client.put(f"/later/{i}", "x")
    report = r.keeper.restore("latest", "live")[1]
    assert (report["revisions_lost"], report["loss_exact"]) == (5, True)
    r.member.kill()
    plan = r.keeper.json("plan")
    assert (plan["revisions_lost"], plan["loss_exact"]) == (None, False)
    assert plan["members"] == {"m1": f"http://127.0.0.1:{r.member.peer_port}"}


def test_plan_does_not_call_a_wiped_cluster_fine(r):
    r.member.wipe()
    r.member.start()
    assert "does not continue the backups" in r.keeper.ok("plan").err
    old = r.keeper.living()["timeline"]
    r.keeper.run("backup")
    assert f"plan --timeline {old} --to 2" in r.keeper.fails(UNPROVEN, "plan").err
    assert r.keeper.json("plan", "--timeline", old, "--to", "2")["revisions_lost"] is None
    assert [change["revision"] for change in r.keeper.json("history", "/a", "--timeline", old)] == [2]
    assert r.keeper.ok("get", "/a", "--timeline", old).out == "1\n"


@needs_root
def test_root_restores_for_the_servers_user(r):
    home = r.folder / "home"
    home.mkdir()
    os.chown(home, NOBODY, NOBODY)
    for target, flags in ((home / "a/data", []), (r.folder / "named", ["--owner", str(NOBODY)])):
        r.keeper.ok("restore", "--data-dir", str(target), *flags)
        assert {(path.stat().st_uid, path.stat().st_gid) for path in [target, *target.rglob("*"), *home.rglob("*")]} == {(NOBODY, NOBODY)}
    assert "no user" in r.keeper.fails(USAGE, "restore", "--data-dir", str(r.folder / "x"), "--owner", "no-such-user").err


@needs_root
def test_root_works_beside_a_daemon_of_a_service_user(new_rig):
    r = new_rig("engram")
    r.folder.chmod(0o755)
    program = shutil.copy(KEEPER, r.folder)
    r.keeper.state_dir.mkdir(exist_ok=True)
    for path in [r.keeper.folder, *r.keeper.folder.rglob("*")]:
        os.chown(path, NOBODY, NOBODY)
    r.keeper.log_start = 0
    with open(r.keeper.log_path, "ab") as log:
        r.keeper.daemon = spawn([program, "--config", str(r.keeper.config), "run"], stdout=log, stderr=log, user=NOBODY, group=NOBODY)
    wait_for("the daemon", r.keeper.guards)
    r.keeper.archived(r.client.put("/a", "1"))
    r.keeper.ok("backup", "--timeout", "60s")
    r.keeper.ok("drill", "run", "--server", ENGRAM)
    r.keeper.stop()
    r.keeper.ok("backup")
    assert [path for top in (r.keeper.state_dir, r.keeper.store()) for path in top.rglob("*") if path.stat().st_uid != NOBODY] == []


def test_a_bundle_has_what_its_links_lead_to(r):
    real, etc = r.folder / "ssl", r.folder / "etc"
    real.mkdir()
    etc.mkdir()
    (real / "sa.key").write_text("secret")
    (etc / "pki").symlink_to(real)
    for listed in (etc / "pki", etc, etc / "pki/sa.key"):
        r.keeper.configure(cluster_more=f"bundle: {{paths: [{listed}]}}")
        r.keeper.ok("bundle", "take")
        out = r.folder / f"out-{listed.name}"
        r.keeper.ok("bundle", "extract", "--into", str(out))
        key = (out / etc.relative_to("/") / "pki/sa.key").resolve()
        assert key.is_relative_to(out) and key.read_text() == "secret"
    shutil.rmtree(real)
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{etc}/pki]}}")
    assert "does not exist" in r.keeper.fails(DAMAGED, "bundle", "take").err


def test_a_bundle_needs_the_files_that_the_api_server_uses(r):
    etc = r.folder / "etc"
    etc.mkdir()
    (r.folder / "audit.yaml").write_text("kind: Policy\n")
    for file, key in (("in-use", "new"), ("stale.yaml", "old")):
        providers = [{"aescbc": {"keys": [{"name": key, "secret": b64("k" * 32)}]}}]
        (etc / file).write_text(json.dumps({"kind": "EncryptionConfiguration", "resources": [{"providers": providers}]}))
    command = ["kube-apiserver", f"--etcd-servers={r.member.url}", "--encryption-provider-config=/mounted/in-use",
               f"--audit-policy-file={r.folder}/audit.yaml", "--authentication-config", f"{r.folder}/authn.yaml", "--audit-log-path=/var/log/audit"]
    (etc / "apiserver.yaml").write_text(json.dumps({"kind": "Pod", "spec": {
        "containers": [{"command": command, "volumeMounts": [{"name": "etc", "mountPath": "/mounted"}]}],
        "volumes": [{"name": "etc", "hostPath": {"path": str(etc)}}]}}))
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{etc}]}}")
    r.client.put("/registry/secrets/default/a", "k8s:enc:aescbc:v1:old:sealed")
    checked = r.keeper.run("bundle", "check", "-o", "json")
    failed = [finding["text"] for finding in checked.json["findings"] if finding["level"] == "FAILED"]
    assert checked.code == DAMAGED and len(failed) == 3, checked
    assert "--audit-policy-file" in failed[0] and "--authentication-config" in failed[1] and "key `old`" in failed[2]
