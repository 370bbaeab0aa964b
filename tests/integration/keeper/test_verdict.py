"""`status` and the metrics claim no more than is true, and backups go on through changes around the cluster."""
import os
import shutil
import subprocess
import time

import pytest
from rig import DAMAGED, HOLE, OK, SEED, UNPROVEN, UNREACHABLE, Tls, b64, program, wait_for
from test_storage import block, unblock


@pytest.fixture(autouse=True)
def print_seed():
    print("seed", SEED)


def risks(keeper):
    return " ".join(keeper.fails(UNPROVEN, "status", "--check", "-o", "json").json[0]["risks"])


def test_status_check_fails_for_each_kind_of_risk(new_rig):
    r = new_rig("etcd", segment=0)
    assert "no backup that can be restored" in risks(r.keeper)
    r.client.put("/a", "1")
    r.keeper.ok("backup")
    r.keeper.ok("status", "--check")

    r.member.kill()
    assert "does not respond" in risks(r.keeper)
    r.member.start()

    block(r.keeper.store())
    assert not r.keeper.fails(UNREACHABLE, "status", "--check", "-o", "json").json[0]["protected"]
    unblock(r.keeper.store())

    assert r.keeper.run("drill", "run", "--server", "/bin/false").code == UNPROVEN
    assert "drill failed" in risks(r.keeper)
    r.keeper.start()
    wait_for("the drill in the metrics of a new process", lambda: r.keeper.metric("drill_success") == 0)
    assert r.keeper.metric("protected") == 0
    r.keeper.ok("drill", "run", "--server", r.member.program)
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)


def test_the_rpo_is_measured_in_the_stores(new_rig):
    r = new_rig("etcd")
    r.keeper.start()
    r.keeper.archived(r.client.put("/a", "1"))
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    block(r.keeper.store())
    r.client.put("/lost", "1")
    since = time.monotonic()

    def spooled_for_a_while():
        revision = r.client.put("/lost", "2")
        wait_for("a segment in the spool", lambda: r.keeper.metric("archived_revision") >= revision)
        return time.monotonic() - since > 3

    wait_for("writes that reach no store", spooled_for_a_while)
    assert r.keeper.metric("rpo_seconds") >= 3 and r.keeper.metric("protected") == 0
    unblock(r.keeper.store())
    wait_for("the store to catch up", lambda: 0 <= r.keeper.metric("rpo_seconds") < time.monotonic() - since - 1, seconds=90)


def test_an_idle_cluster_stays_covered_and_now_can_be_read(new_rig):
    r = new_rig("etcd")
    r.client.put("/a", "1")
    r.keeper.start()
    since = time.monotonic()
    wait_for("coverage after the snapshot", lambda: 0 <= r.keeper.metric("rpo_seconds") < time.monotonic() - since - 2)
    assert r.keeper.ok("get", "/a", "--at", "now").out == "1\n"
    r.keeper.stop()
    r.client.put("/a", "2")
    assert "has changed since" in r.keeper.fails(HOLE, "get", "/a", "--at", "now").err


@pytest.mark.slow
def test_a_deleted_user_stays_deleted(new_rig):
    r = new_rig("etcd")
    r.client.call("/v3/auth/user/add", {"name": "leaver", "options": {"no_password": True}})
    r.keeper.start()
    r.client.call("/v3/auth/user/delete", {"name": "leaver"})
    wait_for("a second snapshot", lambda: len(r.keeper.json("list")) == 2)
    assert "users" not in r.on(r.keeper.restore("latest", "after")[0]).client().call("/v3/auth/user/list")


@pytest.mark.slow
def test_a_renewed_certificate_is_picked_up_and_a_rejected_one_is_named(new_rig):
    r = new_rig("etcd", tls=True)
    r.keeper.start()
    r.member.kill()
    renewed = Tls(r.folder / "renewed")
    shutil.copy(renewed.ca, r.tls.ca)
    r.member.tls = renewed
    r.member.start()
    wait_for("the certificate to be named", lambda: r.tls.file("client.pem") in r.keeper.log())
    for name in ("client.key", "client.pem"):
        shutil.copy(renewed.file(name), r.tls.file(name))
    r.keeper.archived(r.member.client().put("/a", "1"))


@pytest.mark.slow
@pytest.mark.parametrize("archived", [True, False])
def test_the_archive_goes_on_after_a_compaction_at_a_deletion(archived, new_rig):
    """Before 3.5.18 etcd does not send that deletion again. ENGRAM_OLD_ETCD names such a program."""
    r = new_rig("etcd")
    if old := os.environ.get("ENGRAM_OLD_ETCD"):
        r.member.wipe()
        r.member.program = old
        r.client = r.member.start().client()
    r.keeper.start()
    r.keeper.archived(r.client.put("/gone", "1"))
    if not archived:
        r.keeper.stop()
    revision = int(r.client.call("/v3/kv/txn", {"success": [{"request_delete_range": {"key": b64("/gone")}},
                                                            {"request_put": {"key": b64("/stays"), "value": b64("1")}}]})["header"]["revision"])
    if archived:
        r.keeper.archived(revision)
        r.keeper.stop()
    r.client.compact(revision)
    r.member.kill()
    r.member.start()
    r.keeper.start()
    r.keeper.archived(r.member.client().put("/next", "1"))
    assert len(r.keeper.windows()) == 1
    exported = r.keeper.ok("export").out
    assert "/gone" not in exported and "/stays" in exported and "/next" in exported, exported


@pytest.mark.slow
def test_a_changed_password_is_picked_up(new_rig):
    r = new_rig("etcd")
    r.client.call("/v3/auth/user/add", {"name": "root", "password": "first"})
    r.client.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
    r.client.call("/v3/auth/enable")
    password = r.folder / "password"
    password.touch(0o600)
    password.write_text("first")
    r.keeper.configure(cluster_more=f"user: {{name: root, password_file: {password}}}")
    r.keeper.start()
    etcdctl = [program("etcd", "etcdctl"), "--endpoints", r.member.url, "--command-timeout", "60s", "--dial-timeout", "60s"]
    subprocess.run([*etcdctl, "--user", "root:first", "user", "passwd", "root", "--interactive=false"], input=b"second\n", check=True)
    wait_for("the old password to fail", lambda: "authentication failed" in r.keeper.log())
    password.write_text("second")
    subprocess.run([*etcdctl, "--user", "root:second", "put", "/a", "1"], check=True)
    r.keeper.archived(2)
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)


def test_a_removed_snapshot_ends_protection_until_the_next_one(new_rig):
    r = new_rig("etcd", segment=0)
    for value in "12":
        r.client.put("/a", value)
        r.keeper.ok("backup")
    r.keeper.objects(kind="fulls")[-1].unlink()
    assert "the newest snapshot is damaged or missing" in risks(r.keeper)
    r.keeper.ok("backup")
    assert "the newest snapshot" not in " ".join(r.keeper.json("status")[0]["risks"])


@pytest.mark.slow
def test_a_daemon_whose_state_directory_is_used_elsewhere_too_ends(new_rig):
    r = new_rig("etcd", segment=0)
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    clone = r.another_keeper("clone", segment=0)
    clone.configure(stores=r.keeper.stores, sign=r.keeper.sign, recipients=r.keeper.recipients, identity=r.keeper.identity)
    shutil.copytree(r.keeper.state_dir, clone.state_dir, ignore=shutil.ignore_patterns("*.sock"))
    clone.ok("backup")
    r.client.put("/a", "1")
    stored = r.keeper.run("backup", "--timeout", "5s").code == OK
    assert r.keeper.daemon.wait(timeout=120) == DAMAGED
    if stored:  # its manifest is enough, although the store refuses its record
        assert r.keeper.restore("latest", "restored")[1]["revision"] == 2
    r.keeper.start()
    r.keeper.ok("backup")
