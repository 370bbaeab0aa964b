"""Cases on which the first keeper failed, and that other tests cover only in part or only below the command line."""
import json
import os
import re
import shlex
import shutil
import subprocess
import time

import pytest
from bucket_rig import fill_past_one_part, use_bucket
from fake_s3 import error
from rig import ENGRAM, KEEPER, UNPROVEN, UNREACHABLE, UNSAFE, compare, program, spawn, wait_for
from test_storage import block, unblock
from test_backup_loss import KEEP_ONE, shift_clock


def test_a_daemon_whose_cluster_is_down_does_not_say_protected(new_rig):
    r = new_rig("etcd")
    r.keeper.start()
    r.keeper.archived(r.client.put("/a", "1"))
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    r.member.kill()
    [status] = r.keeper.fails(UNPROVEN, "status", "--check", "-o", "json").json
    assert not status["protected"] and "does not respond" in " ".join(status["risks"]), status
    wait_for("the metric to follow", lambda: r.keeper.metric("protected") == 0)


def test_an_idle_cluster_is_restored_and_compared_at_now(new_rig):
    r = new_rig("etcd")
    first = r.client.put("/a", "1")
    r.client.put("/b", "2")
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    assert r.keeper.ok("diff", str(first), "now").out.split() == ["created", "/b"]
    folder, report = r.keeper.restore("now", "restored", "--no-bump")
    revision, keys = r.client.state()
    assert report["revision"] == revision
    compare(keys, r.on(folder).client().state()[1], "restored to now")


@pytest.mark.slow
def test_a_new_keeper_guards_an_idle_cluster_without_a_pause(new_rig):
    """etcd ignores the progress requests of a watch that starts in the future. That used to end the watch after 21 seconds."""
    r = new_rig("etcd")
    r.client.put("/a", "1")
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    since = time.monotonic()

    def guarded_for_long():
        metrics = r.keeper.metrics()
        assert metrics["engram_keeper_guarded"] == 1 and metrics["engram_keeper_rpo_seconds"] < 15, r.keeper.log()
        return time.monotonic() - since > 25

    wait_for("25 idle seconds", guarded_for_long)
    r.keeper.ok("status", "--check")


def test_a_restore_says_that_changes_to_users_are_not_counted(new_rig):
    r = new_rig("engram", segment=0)
    r.client.call("/v3/auth/user/add", {"name": "leaver", "options": {"no_password": True}})
    r.keeper.ok("backup")
    r.client.call("/v3/auth/user/delete", {"name": "leaver"})
    assert "users and roles are those of the snapshot" in r.keeper.ok("restore", "--data-dir", str(r.folder / "restored")).out


@pytest.mark.parametrize("how", ["flipped", "removed"])
def test_a_segment_that_is_lost_in_the_spool_is_followed_by_a_snapshot(how, new_rig):
    r = new_rig("engram")
    r.keeper.start()
    r.keeper.archived(r.client.put("/a", "1"))
    block(r.keeper.store())
    lost = r.client.put("/b", "1")
    wait_for("the segment", lambda: r.keeper.metric("archived_revision") >= lost)
    r.keeper.stop()
    [spooled] = r.keeper.state_dir.rglob("*.seg")
    if how == "removed":
        spooled.unlink()
    else:
        spooled.write_bytes(spooled.read_bytes()[::-1])
    unblock(r.keeper.store())

    r.keeper.start()
    later = r.client.put("/c", "1")
    wait_for("a later restore point", lambda: r.keeper.living()["windows"][-1].get("last_revision", 0) >= later)
    compare(r.client.state()[1], r.on(r.keeper.restore("latest", "restored")[0]).client().state()[1], "restored")


def test_an_empty_directory_is_a_target(new_rig):
    r = new_rig("engram", segment=0)
    r.client.put("/a", "1")
    r.keeper.ok("backup")
    (r.keeper.folder / "empty").mkdir()
    compare(r.client.state()[1], r.on(r.keeper.restore("latest", "empty")[0]).client().state()[1], "restored")


def test_the_bump_without_an_archive_follows_the_write_rate_and_the_time_since_the_backup(new_rig):
    r = new_rig("engram", segment=0)
    began = time.monotonic()
    r.keeper.ok("backup")
    revision = max(r.client.put("/a", "1") for _ in range(1000))
    r.keeper.ok("backup")
    rate = 1000 / (time.monotonic() - began + 1)
    r.member.kill()
    soon = r.keeper.restore("latest", "soon")[1]["bumped_to"]
    assert soon > revision + 10 * rate * 3600, "ten times what the cluster writes in an hour"
    shift_clock(r.keeper, 3600)
    assert r.keeper.restore("latest", "an hour later")[1]["bumped_to"] > soon + 2800 * 3600


def test_prune_keeps_the_only_bundle_of_another_host(new_rig):
    r = new_rig("engram", segment=0)
    a, b = r.keeper, r.another_keeper("b", segment=0)
    for keeper, other in ((a, b), (b, a)):
        (keeper.folder / "files").mkdir()
        keeper.configure(stores=a.stores, recipients=a.recipients, identity=a.identity, more=f"trusted_signers: [{json.dumps(other.signer)}]",
                         cluster_more=f"{KEEP_ONE}\nbundle: {{paths: [{keeper.folder}/files]}}")
    (a.folder / "files/host.txt").write_text("of a")
    a.ok("bundle", "take")
    [only] = a.objects(kind="bundles")
    for i in range(3):
        (b.folder / "files/host.txt").write_text(f"of b, {i}")
        b.ok("bundle", "take")
        r.client.put("/a", str(i))
        b.ok("backup")
    assert b.json("prune", "--yes")
    assert only.exists()
    a.ok("bundle", "extract", "--into", os.path.relpath(r.folder / "out"))
    assert [path.read_text() for path in (r.folder / "out").rglob("host.txt")] == ["of a"]


def test_an_escape_in_a_suspect_prefix_is_never_printed(new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    prefix = "/x\x1b[2J\nforged/y/"
    for i in range(30):
        r.client.put(f"{prefix}{i}", "v")
    name = r.keeper.json("backup")["name"]
    r.client.delete(prefix, prefix[:-1] + "0")
    runs = [r.keeper.fails(UNPROVEN, "backup"), r.keeper.fails(UNPROVEN, "status", "--check"), r.keeper.fails(UNSAFE, "prune", "--yes")]
    for run in runs:
        assert "all 30 keys are gone" in run.out + run.err and "forged" not in run.out + run.err, run
    runs += [r.keeper.run(*words) for words in (["prune"], ["list"], ["windows"], ["describe", name], ["get", "/a"], ["plan"], ["changes"],
                                                ["restore", "--data-dir", str(r.folder / "restored")], ["accept"])]
    for run in runs:
        assert "\x1b" not in run.out + run.err and "\nforged" not in run.out + run.err, run


@pytest.mark.slow
def test_a_kubernetes_drill_needs_no_default_route(new_rig):
    apiserver = os.environ.get("ENGRAM_KUBE_APISERVER") or program("kube", "kube-apiserver")
    isolated = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if not shutil.which("unshare") or subprocess.run([*isolated, "true"], capture_output=True).returncode:
        pytest.skip("no network namespace can be made")
    r = new_rig("engram", segment=0)
    r.client.put("/registry/namespaces/shop", json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "uid": "1"}}))
    r.keeper.ok("backup")
    drilled = subprocess.run([*isolated, KEEPER, "--config", str(r.keeper.config), "drill", "run", "--server", ENGRAM, "--kube-apiserver", apiserver,
                              "-o", "json"], capture_output=True, text=True, timeout=400)
    assert drilled.returncode == 0, drilled
    assert "objects" in [phase["name"] for phase in json.loads(drilled.stdout)["phases"]]


@pytest.mark.slow
def test_an_old_etcd_is_backed_up_and_serves_its_restore_with_a_wal_directory(new_rig):
    r = new_rig("etcd")
    r.member.wipe()
    r.member.program = os.environ.get("ENGRAM_OLD_ETCD") or program("etcd-3.5", "etcd")
    r.member.start()
    client = r.member.client()
    r.keeper.ok("check")
    r.keeper.start()
    r.keeper.archived(max(client.put(f"/key/{i}", "v") for i in range(11)))
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    r.keeper.stop()
    keys = client.state()[1]
    r.member.kill()
    printed = r.keeper.ok("restore", "--data-dir", str(r.folder / "data"), "--wal-dir", str(r.folder / "wal")).out
    [command] = re.findall(r"^ +etcd (.*)$", printed, re.M)
    r.member.process = spawn([r.member.program, *shlex.split(command)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for("the restored member", r.member.answers)
    compare(keys, r.member.client().state()[1], "restored")


@pytest.mark.slow
def test_a_full_spool_does_not_stop_the_healthy_store(new_rig):
    r = new_rig("engram", segment=0, stores=2, more="spool_max: 256MiB")
    for i in range(60):
        r.client.put(f"/big/{i}", os.urandom(1 << 20))
    block(r.keeper.store(1))
    for i in range(6):
        revision = r.client.put("/a", str(i))
        r.keeper.fails(UNREACHABLE, "backup", "--timeout", "10s")
    snapshots = r.keeper.objects(kind="fulls")
    assert len(snapshots) == 6 and sum(path.stat().st_size for path in snapshots) > 256 << 20
    assert r.keeper.restore("latest", "restored")[1]["revision"] == revision


@pytest.mark.slow
def test_the_upload_of_a_killed_keeper_does_not_stay_open(s3, new_rig):
    r = new_rig("engram", segment=0)
    use_bucket(r, s3.url)
    fill_past_one_part(r)
    s3.quirk = lambda request: error(503, "SlowDown") if "partNumber" in request.query else None
    with r.keeper.begin("backup") as backup:
        wait_for("an upload", lambda: any("partNumber" in request.query for request in list(s3.requests)))
        backup.kill()
    assert s3.uploads
    s3.quirk = lambda request: None
    r.keeper.ok("backup")
    assert not s3.uploads
    r.keeper.ok("verify", "--all")
