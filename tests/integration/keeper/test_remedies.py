"""Raises each kind of risk, does what `status` advises, runs its command as printed, and sees the risk end."""
import contextlib
import json
import os
import pty
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from test_clocks import Clock
from engram_testing import BIN, wait_for
from fake_s3 import LoopbackServer, Response
from harness.db_file import without_checksums
from harness.ssh_hosts import HERE, Plane
from rig import UNPROVEN, encrypted
from test_backup_loss import add_store, shift_clock
from test_dashboard_overview import dashboard
from test_several_keepers import second_keeper

RAISED = set()


def raises(*kinds):
    RAISED.update(kinds)
    return lambda test: test


def test_every_kind_of_risk_is_raised():
    header = (Path(__file__).parents[3] / "src/keeper/store/catalog/risk.h").read_text()
    assert set(re.findall(r"\bk[A-Z]\w+", header.split("enum class RiskKind")[1].split("}")[0])) == RAISED


def printed(status, wanted):
    """The text and command of each risk that has these words."""
    return [(text, command) for text, command in re.findall(r"^- (.*)(?:\n    (.*))?$", status, re.M) if wanted in text]


def follow(keeper, risk, advice="", act=lambda: None, all_end=True):
    """`act` is what `advice` asks of a person."""
    def shown(wanted):
        return printed(keeper.ok("status").out, wanted)

    def run(risks):
        for _, command in risks:
            subprocess.run(command, shell=True, env={**(keeper.env or os.environ), "PATH": f"{BIN}:/usr/bin"}, timeout=120)

    risks = wait_for(risk, lambda: shown(risk)) if keeper.daemon else shown(risk)
    assert risks and all(advice in text and (advice or command) for text, command in risks), shown("")
    act()
    run(risks)
    if keeper.daemon:
        wait_for("all risks to end", lambda: not shown(""), seconds=120)
    assert not shown(risk)
    if all_end:
        run(shown(""))
        keeper.ok("status", "--check")


@pytest.fixture
def r(new_rig):
    made = new_rig("engram", segment=0, stores=2)
    for i in range(20):
        made.client.put(f"/a/{i}", "1")
    made.keeper.ok("backup")
    return made


@raises("kNoRestorePoint")
def test_no_backup(r):
    for path in (r.keeper.state_dir, r.keeper.store(0) / "prod", r.keeper.store(1) / "prod"):
        shutil.rmtree(path)
    follow(r.keeper, "no backup that can be restored")


@raises("kRestorePointOverdue")
def test_overdue(r):
    shift_clock(r.keeper, 3 * 3600)
    follow(r.keeper, "the policy allows")


@raises("kHistoryDiverged")
def test_diverged(r):
    r.member.wipe()
    r.member.start()
    follow(r.keeper, "has diverged")


@raises("kAlarm")
def test_keys_lost(r):
    r.client.delete("/a/", "/a0")
    r.keeper.run("backup")
    follow(r.keeper, "keys are gone")


@raises("kCopiesMissing")
def test_new_store(r):
    add_store(r.keeper, "third")
    follow(r.keeper, "missing in a store")


@raises("kSnapshotDamaged")
def test_snapshot_damaged(r):
    r.keeper.objects(0, "fulls")[-1].unlink()
    follow(r.keeper, "the newest snapshot is damaged")


@raises("kObjectsLost")
def test_object_lost(r):
    r.keeper.ok("backup")
    for store in (0, 1):
        r.keeper.objects(store, "fulls")[0].unlink()
    follow(r.keeper, "no intact copy")


@raises("kLogFindings")
def test_log_damaged(r):
    shutil.rmtree(r.keeper.state_dir)
    for store in (0, 1):
        r.keeper.objects(store, "log")[0].write_text("x")
    follow(r.keeper, "in the logs")


@raises("kDrillFailed")
def test_drill_failed_and_annotated(r):
    r.keeper.run("drill", "run", "--server", "/bin/false")
    for report in r.keeper.json("list", "--all"):
        if report["kind"] == "drill":
            r.keeper.ok("annotate", report["name"], "passed")
    follow(r.keeper, "the last drill failed")


@raises("kDrillOverdue", "kVerificationOverdue")
def test_checks_overdue(r):
    r.keeper.configure(full="7d", cluster_more="verify: {every: 1h}\ndrill: {every: 1h}\nretention: {window: none}")
    r.keeper.ok("drill", "run")
    shift_clock(r.keeper, 3 * 3600)
    follow(r.keeper, "the drill that is scheduled", all_end=False)
    follow(r.keeper, "the verification of store")


@raises("kUntested")
def test_no_drill_yet(r):
    r.keeper.configure(self_checks=True)
    follow(r.keeper, "no drill has passed yet")


@raises("kStoresOnMemberDisk")
def test_stores_on_the_members_disk(r, s3):
    manifests = r.folder / "etc/manifests"
    manifests.mkdir(parents=True)
    (manifests / "etcd.yaml").write_text(json.dumps({"kind": "Pod", "spec": {"containers": [{"command": ["etcd", f"--data-dir={r.member.data_dir}"]}]}}))
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{r.folder}/etc]}}", member_data_dir=None)
    r.keeper.ok("backup")
    assert "not protected: every store is on the member's disk" in r.keeper.ok("check").out

    def add_a_bucket():
        r.keeper.env = {**os.environ, "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
        r.keeper.configure(stores=[*r.keeper.stores, {"name": "far", "type": "s3", "endpoint": s3.url, "bucket": "backups", "region": "us-east-1"}])
    follow(r.keeper, "on the member's disk", "add a store", add_a_bucket)


@raises("kMemberDiskUnknown")
def test_a_member_whose_data_the_keeper_cannot_find(r):
    r.keeper.configure(member_data_dir=None)
    assert "not protected: every store may be on the member's disk" in r.keeper.ok("check").out
    follow(r.keeper, "may be on the member's disk", "set `member_data_dir`", lambda: r.keeper.configure(member_data_dir="none"))


@raises("kClusterRefuses")
@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_password_changed(new_rig, kind):
    r = new_rig(kind, segment=0)
    for path, request in (("user/add", {"name": "root", "password": "new"}), ("role/add", {"name": "root"}),
                          ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        r.client.call(f"/v3/auth/{path}", request)
    password = r.folder / "password"
    password.touch(0o600)
    password.write_text("new")
    r.keeper.configure(cluster_more=f"user: {{name: root, password_file: {password}}}")
    r.keeper.ok("backup")
    password.unlink()
    assert "recover" not in r.keeper.fails(UNPROVEN, "status", "--check").out
    password.touch(0o600)
    password.write_text("old")
    follow(r.keeper, "cannot log in", f"the password of user `root` in {password}", lambda: password.write_text("new"))


@raises("kBundleOverdue")
def test_no_bundle(r):
    r.keeper.configure(cluster_more=f"verify: {{every: 1h}}\nbundle: {{paths: [{r.keeper.config}]}}")
    follow(r.keeper, "there is no bundle")


@raises("kBundleIncomplete")
@pytest.mark.parametrize("intended", [False, True])
def test_bundle_lost_files(r, intended):
    files = [r.folder / "etc" / name for name in "abc"]

    def put_back():
        for file in files:
            file.write_text("x")

    def annotate():
        r.keeper.ok("annotate", re.search(r"\S+/bundles/\S+", r.keeper.ok("status").out)[0], "intended")
    (r.folder / "etc").mkdir()
    put_back()
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{r.folder}/etc]}}")
    r.keeper.ok("bundle", "take")
    for file in files[1:]:
        file.unlink()
    r.keeper.ok("bundle", "take")
    follow(r.keeper, "is incomplete", *(("annotate", annotate) if intended else ("put them back", put_back)))


@raises("kBundleExpires")
def test_bundle_has_a_certificate_that_no_recovery_could_renew(r):
    etc = r.folder / "etc"

    def issue(days):
        subprocess.run(f"openssl req -new -key server.key -subj /CN=m | openssl x509 -req -key server.key -days {days} -out server.crt",
                       shell=True, cwd=etc, check=True)
    (etc / "manifests").mkdir(parents=True)
    (etc / "manifests/etcd.yaml").write_text(json.dumps({"kind": "Pod", "spec": {"containers": [{"command": ["etcd", f"--cert-file={etc}/server.crt"]}]}}))
    subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", etc / "server.key"], check=True)
    issue(0)
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{etc}]}}")
    r.keeper.run("bundle", "take")
    follow(r.keeper, "a recovery could not renew it", "renew what", lambda: issue(90))


@raises("kBundleLacksKey")
def test_bundle_lacks_the_key(r):
    providers = [{"aescbc": {"keys": [{"name": "k", "secret": "A" * 43 + "="}]}}]
    (r.folder / "keys.json").write_text(json.dumps({"kind": "EncryptionConfiguration", "resources": [{"resources": ["secrets"], "providers": providers}]}))
    r.client.put("/registry/secrets/default/a", encrypted("k", "A" * 43 + "="))
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{r.keeper.config}]}}")
    r.keeper.run("backup")
    follow(r.keeper, "no bundle has the key", "add the encryption configuration to `bundle.paths`",
           lambda: r.keeper.configure(cluster_more=f"bundle: {{paths: [{r.keeper.config}, {r.folder}/keys.json]}}"))


def test_a_new_key_is_noticed_before_the_next_snapshot(r):
    r.keeper.configure(segment=0.2)
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    for name in "abc":
        r.client.put(f"/registry/secrets/default/{name}", "k8s:enc:aescbc:v1:new:" + "y" * 48)
    wait_for("the risk", lambda: r.keeper.metric("protected") == 0)
    assert printed(r.keeper.ok("status").out, "no bundle has the key") and len(r.keeper.objects(kind="fulls")) == 2


@raises("kStoreUnreadable")
def test_store_away(r):
    away = r.keeper.store(1).rename(r.folder / "away")
    follow(r.keeper, "store store1 cannot be read", "make it reachable", lambda: away.rename(r.keeper.store(1)))


@raises("kDaemonProblem")
def test_store_away_under_a_daemon(r):
    r.keeper.configure(segment=0.2)
    r.keeper.start()
    r.keeper.archived(r.client.put("/b", "1"))
    away = r.keeper.store(1).rename(r.folder / "away")
    r.client.put("/b", "2")
    follow(r.keeper, "store store1 cannot be written", "once that is fixed", lambda: away.rename(r.keeper.store(1)))


@raises("kKeeperSilent")
def test_another_keeper_is_gone(r):
    gone = second_keeper(r, segment=0)
    shift_clock(gone, -600)
    gone.start(wait=False)
    wait_for("its verdict", lambda: gone.objects(kind="prod=verdicts"))
    gone.stop()
    follow(r.keeper, "has been silent since", "if its node is gone for good")


@raises("kHeartbeatFails")
def test_heartbeat_url_is_wrong(r, cleanup):
    receiver = cleanup.enter_context(contextlib.closing(LoopbackServer(lambda request: Response(200 if request.key == "/right" else 404))))
    url = r.folder / "url"
    url.touch(0o600)
    url.write_text(f"{receiver.url}/wrong")
    r.keeper.configure(cluster_more=f"heartbeat_url_file: {url}")
    r.keeper.start()
    wait_for("the metrics to show it", lambda: (r.keeper.metric("protected"), r.keeper.metric("backing_up")) == (0, 1))
    follow(r.keeper, "the heartbeat URL cannot be called", "check the URL", lambda: url.write_text(f"{receiver.url}/right"))


def let_another_keeper_take_over(r, **changes):
    two = second_keeper(r, segment=0)
    two.configure(**changes)
    r.client.put("/b", "1")
    for keeper in (r.keeper, two):
        shift_clock(keeper, 3 * 3600)
    two.ok("backup")
    return two


@raises("kStoreLags")
def test_own_disk_lags(r):
    let_another_keeper_take_over(r, recipients=r.keeper.recipients, identity=r.keeper.identity)
    follow(r.keeper, "the newest restore point is missing in store store1")


@raises("kRecipientsDiffer")
def test_recipients_differ(r):
    two = let_another_keeper_take_over(r)
    follow(r.keeper, "no recipient of this keeper", "put the same recovery recipient",
           lambda: two.configure(recipients=[*two.recipients, r.keeper.recipients[1]]))


def test_the_dashboard_has_the_risks_and_commands_of_status(r):
    let_another_keeper_take_over(r, recipients=r.keeper.recipients, identity=r.keeper.identity)
    r.keeper.ok("backup")
    r.keeper.run("drill", "run", "--server", "/bin/false")
    add_store(r.keeper, "third")
    get = dashboard(r.keeper)
    r.keeper.ok("backup")
    r.member.kill()
    overview, (status,) = get("overview"), r.keeper.json("status")
    for risk in ("the last drill failed", "missing in a store", "the cluster does not respond"):
        (command,) = (command for text, command in zip(status["risks"], status["remedies"], strict=True) if risk in text)
        assert [one["command"] for one in overview["risks"] if risk in one["text"]] == [command]
    assert {"The last drill failed.", "A store lacks some backups.", "The cluster does not respond."} <= {one["title"] for one in overview["risks"]}
    assert {store["name"]: store["state"] for store in overview["stores"]} == {"store0": "ok", "store1": "ok", "third": "behind"}


@raises("kRecordInFuture")
def test_this_clock_is_behind(r):
    shift_clock(r.keeper, -3600)
    follow(r.keeper, "ahead of this machine's clock", "synchronize the clocks", lambda: shift_clock(r.keeper, 0))


@raises("kClockChanged")
def test_clock_set_under_a_daemon(r):
    clock = Clock(r)
    r.keeper.start()
    clock.set(1200)
    follow(r.keeper, "correct the clock", "correct the clock", lambda: clock.set(0))


@raises("kClusterUnknown")
def test_no_endpoints(r):
    status = ["status", f"--store={r.keeper.store(0)}", f"--trusted-signer={r.keeper.signer}"]
    assert printed(r.keeper.plain(*status).out, "is unknown") == [("the state of the cluster is unknown: give --endpoints", "")]
    r.keeper.ok("drill", "run")
    # With neither a configuration nor a daemon, nothing tells where the member's data lies.
    ((risk, _),) = printed(r.keeper.plain(*status, f"--endpoints={r.member.url}").out, "")
    assert risk.startswith("every store may be on the member's disk")


@raises("kClusterSplit")
def test_split(member, r):
    member.put("/of-another-cluster", "1")
    r.keeper.configure(endpoints=[r.member.url, member.url])
    follow(r.keeper, "the cluster is split", "stop the wrong members", member.kill)


@raises("kMembersDisagree", "kSnapshotDistrusted")
@pytest.mark.parametrize("accepted", [False, True])
def test_members_disagree(kept_etcd, accepted):
    cluster, keeper = kept_etcd(3, segment=0)
    right, wrong = cluster.nodes[:2]
    right.put("/a", "the right value")
    assert wrong.get("/a")["kvs"]
    wrong.stop()
    wrong.db.write_bytes(without_checksums(wrong.db.read_bytes().replace(b"the right value", b"the wrong value")))
    wrong.start()
    keeper.configure(endpoints=[right.url])
    keeper.ok("backup")
    keeper.configure(endpoints=[wrong.url])
    keeper.fails(UNPROVEN, "backup")
    keeper.configure(endpoints=[node.url for node in cluster.nodes])
    if accepted:
        keeper.ok("accept")
    follow(keeper, "may hold a wrong value" if accepted else "is suspect", "replace the member", wrong.kill)


@raises("kSnapshotWithoutQuorum")
def test_snapshot_of_a_survivor(kept_etcd):
    cluster, keeper = kept_etcd(2, segment=0)
    survivor, lost = cluster.nodes
    survivor.put("/a", "1")
    lost.kill()
    keeper.run("backup")
    follow(keeper, "was taken without a quorum", "once the quorum is back", lost.start)


@raises("kClusterSilent", "kQuorumLost")
@pytest.mark.parametrize(("names", "risk"), [(["m1"], "the cluster does not respond"), (["m1", "m2"], "the cluster has no quorum")])
def test_members_lost_their_data(tmp_path, cleanup, names, risk):
    plane = cleanup.enter_context(Plane(tmp_path / "plane")).create(names=names)
    first, last = plane.members[0], plane.members[-1]
    plane.put("/kept")
    plane.back_up()
    last.wipe().start()
    (plane.folder / "bin/ssh").write_text(f'''#!/bin/sh\nshift $(($# - 2))\nexec {HERE}/ssh {plane.folder} "$@"\n''')
    (plane.folder / "bin/ssh").chmod(0o755)
    pki, keeper = plane.folder / "disks/client", plane.keys
    keeper.configure(endpoints=[host.client_url for host in plane.members], stores=[{"name": "store", "type": "file", "path": f"{plane.folder}/store"}],
                     segment=0, cluster_more=f"tls: {{ca_file: {pki}/ca.crt, cert_file: {pki}/server.crt, key_file: {pki}/server.key}}")
    (_, command), = printed(keeper.ok("status").out, risk)
    keyboard, terminal = (cleanup.enter_context(os.fdopen(fd, "r+b", buffering=0)) for fd in pty.openpty())
    keyboard.write(b"yes\n")
    subprocess.run(command, shell=True, stdin=terminal, env={"PATH": f"{plane.folder}/bin:/usr/bin", "TMPDIR": tmp_path}, check=True, timeout=400)
    assert not printed(keeper.ok("status").out, risk) and first.ctl("get", "/kept")["kvs"]
