"""A break in a cluster's history is an alarm until a person accepts it, unless the keeper's own restore made it."""
import shlex
import shutil

import pytest
from rig import DAMAGED, OK, SEED, UNPROVEN, UNSAFE, compare, wait_for
from test_storage import block, unblock


@pytest.fixture(autouse=True)
def print_seed():
    print("seed", SEED)


def fill(client, count):
    return max(client.put(f"/registry/pods/{i}", "p") for i in range(count))


def wipe(r):
    r.member.wipe()
    r.member.start()
    r.client = r.member.client()


def assert_alarm(r, keeper, good):
    """Nothing says that all is well, and the command that `latest` prints restores `good`. Returns that directory."""
    status = keeper.fails(UNPROVEN, "status", "--check", "-o", "json").json[0]
    assert status["suspect"] and not status["protected"] and status["last_good"]["revision"] == good[0], status
    assert "suspect" in keeper.fails(UNSAFE, "prune", "--yes").err
    target = keeper.folder / "last good"
    shutil.rmtree(target, ignore_errors=True)
    refused = keeper.fails(UNPROVEN, "restore", "--to", "latest", "--data-dir", str(target))
    assert not target.exists()
    program, *words = shlex.split(refused.err.splitlines()[-1])
    restored = keeper.plain(*words)
    assert program == "engram-keeper" and restored.code == OK, restored
    server = r.on(target)
    compare(good[1], server.client().state()[1], "the last good point")
    server.kill()
    return target


def test_a_wipe_that_a_keeper_with_new_keys_cannot_see_is_found_by_a_reader(new_rig):
    r = new_rig("etcd", segment=0)
    good = fill(r.client, 20)
    r.keeper.ok("backup")
    wipe(r)
    r.client.put("/one", "1")
    rebuilt = r.another_keeper("rebuilt", segment=0)
    rebuilt.configure(stores=r.keeper.stores)
    rebuilt.run("backup")
    refused = rebuilt.fails(UNPROVEN, "restore", "--trust-any-signer", "--data-dir", str(r.folder / "restored"))
    assert f"--to {good}" in refused.err


def test_the_alarm_does_not_depend_on_the_first_snapshot_after_a_break(new_rig):
    r = new_rig("etcd", segment=0)
    good = fill(r.client, 20), r.client.state()[1]
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    block(r.keeper.store())
    wipe(r)
    for value in "12":
        r.client.put("/one", value)
        assert r.keeper.run("backup", "--timeout", "1s").code != OK
        wait_for("the snapshot", lambda: r.keeper.metric("last_full_revision") == r.client.revision())
    r.keeper.stop()
    *earlier, _ = sorted(r.keeper.state_dir.rglob("*.db.zst.age"))
    for snapshot in earlier:
        snapshot.unlink()
    unblock(r.keeper.store())
    r.keeper.run("backup")
    assert_alarm(r, r.keeper, good)


def test_a_wipe_during_the_outage_of_a_store_is_found_when_it_returns(new_rig):
    r = new_rig("etcd", segment=0, stores=2)
    good = fill(r.client, 20), r.client.state()[1]
    r.keeper.ok("backup")
    wipe(r)
    r.client.put("/one", "1")
    both = r.keeper.stores
    shutil.rmtree(r.keeper.state_dir)
    shutil.rmtree(r.keeper.store(1))
    r.keeper.store(1).mkdir()
    r.keeper.configure(stores=both[1:])
    r.keeper.ok("backup")
    r.keeper.configure(stores=both)
    assert_alarm(r, r.keeper, good)
    r.keeper.ok("accept")
    assert not r.keeper.run("status", "-o", "json").json[0]["suspect"]


def test_an_alarm_outlasts_the_only_store(new_rig):
    r = new_rig("etcd", segment=0)
    fill(r.client, 20)
    r.keeper.ok("backup")
    wipe(r)
    r.client.put("/one", "1")
    r.keeper.fails(UNPROVEN, "backup")
    for value in "23":
        shutil.rmtree(r.keeper.store())
        r.keeper.store().mkdir()
        r.client.put("/one", value)
        assert "history broke" in r.keeper.fails(UNPROVEN, "backup", "-o", "json").json["suspect"]
        r.keeper.fails(UNPROVEN, "restore", "--to", "latest", "--data-dir", str(r.folder / "restored"))
    r.keeper.ok("accept")
    r.keeper.ok("backup")


def test_a_wiped_member_is_suspect_until_accepted(new_rig):
    r = new_rig("etcd", segment=0)
    fill(r.client, 200)
    good = r.client.state()
    r.keeper.ok("backup")
    wipe(r)
    r.client.put("/one", "1")
    assert r.keeper.json("status")[0]["suspect"], "it shows before any snapshot"
    assert "history broke" in r.keeper.fails(UNPROVEN, "backup", "-o", "json").json["suspect"]

    # Neither further snapshots nor a fresh machine end it.
    shutil.rmtree(r.keeper.state_dir)
    r.client.put("/two", "2")
    assert r.keeper.fails(UNPROVEN, "backup", "-o", "json").json["suspect"]
    assert_alarm(r, r.keeper, good)

    # Explicit points work, on either timeline.
    assert "2 histories have revision 2" in r.keeper.fails(UNPROVEN, "get", "/one", "--at", "2").err
    assert "suspect" in r.keeper.ok("get", "/one", "--at", "2", "--timeline", r.keeper.living()["timeline"]).err
    assert len(r.keeper.ok("export", "--at", str(good[0])).out.splitlines()) == 200

    assert len(r.keeper.json("accept")) == 1
    r.keeper.ok("status", "--check")
    r.keeper.ok("backup")
    r.keeper.ok("prune")
    assert len(r.keeper.ok("export").out.splitlines()) == 2
    assert r.keeper.json("accept") == []


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_our_restore_ends_the_alarm_and_a_rollback_of_it_raises_one(kind, new_rig):
    r = new_rig(kind)
    r.keeper.start()
    r.keeper.archived(fill(r.client, 30))
    good = r.client.state()
    wipe(r)
    wait_for("the suspect snapshot", lambda: any(o["suspect"] for o in r.keeper.json("list")))
    r.keeper.stop()
    r.keeper.start()
    wait_for("the alarm in the metrics", lambda: r.keeper.metric("suspect") == 1)
    assert r.keeper.metric("protected") == 0
    restored = assert_alarm(r, r.keeper, good)

    shutil.copytree(restored, r.folder / "disk image")
    r.replace(restored)
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    r.keeper.archived(r.client.put("/new", "n"))
    r.keeper.ok("status", "--check")
    good = r.client.state()

    r.replace(r.folder / "disk image")
    wait_for("another suspect timeline", lambda: len({o["timeline"] for o in r.keeper.json("list") if o["suspect"]}) == 2)
    assert_alarm(r, r.keeper, good)


def test_the_daemon_raises_the_alarm_when_most_keys_are_deleted(new_rig):
    r = new_rig("etcd")
    fill(r.client, 40)
    good = r.client.state()
    r.keeper.start()
    r.client.delete("/registry/", "/registry0")
    wait_for("the suspect snapshot", lambda: any(o["suspect"] for o in r.keeper.json("list")))
    r.keeper.fails(UNPROVEN, "backup")
    assert_alarm(r, r.keeper, good)
    r.keeper.ok("accept")
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)


def test_a_wiped_member_that_outgrew_the_backups_is_seen_by_a_fresh_machine(new_rig):
    r = new_rig("etcd", segment=0)
    fill(r.client, 5)
    good = r.client.state()
    r.keeper.ok("backup")
    wipe(r)
    shutil.rmtree(r.keeper.state_dir)
    for i in range(20):
        r.client.put(f"/registry/pods/{i}", "another")
    r.keeper.fails(UNPROVEN, "backup")
    assert len(r.keeper.windows()) == 2, "two histories share a timeline"
    assert_alarm(r, r.keeper, good)


def test_two_keepers_agree_on_the_timeline_of_a_recovered_cluster(new_rig):
    r = new_rig("etcd", segment=0)
    second = r.another_keeper("second", segment=0)
    second.configure(stores=r.keeper.stores, sign=r.keeper.sign, recipients=r.keeper.recipients, identity=r.keeper.identity)
    fill(r.client, 5)
    r.keeper.ok("backup")
    second.ok("backup")
    r.replace(r.keeper.restore("latest", "recovered")[0])
    for keeper in (r.keeper, second, r.keeper):
        revision = r.client.put("/after", "x")
        keeper.ok("backup")
    assert len(second.windows()) == 2
    assert second.json("get", "/after")["revision"] == revision


def test_a_timeline_without_an_intact_snapshot_names_the_newest_point_of_an_earlier_one(new_rig):
    r = new_rig("etcd", segment=0)
    good = fill(r.client, 20)
    r.keeper.ok("backup")
    earlier = set(r.keeper.objects(kind="fulls"))
    wipe(r)
    r.client.put("/one", "1")
    r.keeper.run("backup")
    r.keeper.ok("accept")
    (snapshot,) = set(r.keeper.objects(kind="fulls")) - earlier
    snapshot.chmod(0o600)
    data = snapshot.read_bytes()
    snapshot.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))

    # The first attempt finds the damage and records it; the second knows of it.
    for attempt in ("finds", "knows"):
        failed = r.keeper.fails(DAMAGED, "restore", "--to", "latest", "--data-dir", str(r.folder / attempt))
        flags = failed.err.rsplit("the newest restore point is ", 1)[1].split()
        assert r.keeper.json("restore", *flags, "--data-dir", str(r.folder / attempt))["revision"] == good
