"""Two histories: each is found wherever the backups have it, a person is asked, and no reader mixes them."""
import json
import re
import shlex
import shutil
import signal
import subprocess
import time

import pytest
from generated_history import Workload, deployment
from harness.db_file import without_checksums
from harness.ssh_hosts import MANIFESTS, Plane
from rig import DAMAGED, OK, UNPROVEN, USAGE, Member, program, wait_for
from test_backup_loss import shift_clock
from test_compacted_position import SERVERS, rig_of
from test_membership import share_store
from test_recover import hold
from test_reverts import now, offered, put_back, save_copy, state_in
from test_storage import Proxy, block, unblock


def put_keys(r, side, count):
    client = r.member.client()
    return [client.put(f"/{side}/{i}", "v") for i in range(count)][-1]


def keys(side, count):
    return {"/common", *(f"/{side}/{i}" for i in range(count))}


def revert(r):
    put_back(r, "image")
    for _ in range(30):
        r.member.client().grant(600)  # raises the raft index, as any traffic does


def archive_and_hide(r):
    """The first keeper archives 6 writes that stay in its spool, and the member is reverted. Returns a second keeper, and the last common revision."""
    second = r.another_keeper("second")
    share_store(r.keeper, second)
    common = r.client.put("/common", "v")
    save_copy(r, "image")
    r.keeper.start().archived(common)
    block(r.keeper.store())
    lost = put_keys(r, "lost", 6)
    wait_for("the segments", lambda: r.keeper.metric("archived_revision") == lost)
    r.keeper.kill()
    unblock(r.keeper.store())
    revert(r)
    return second, common


def deliver_spool(r):
    """The first keeper uploads its spool, sees no cluster, and is gone."""
    r.member.kill()
    r.keeper.start(wait=False)
    wait_for("its segments", lambda: not list((r.keeper.state_dir / "clusters").rglob("*.seg")))
    r.keeper.stop()
    r.member.start()


def choices(keeper, at):
    return sorted((set(state_in(keeper.plain(*command))) for command in offered(keeper.fails(UNPROVEN, "export", "--at", str(at)))), key=sorted)


def test_a_history_that_only_snapshots_have_is_offered_until_a_person_has_chosen(new_rig):
    r = new_rig("engram")
    second, common = archive_and_hide(r)
    put_keys(r, "kept", 8)
    second.ok("backup")
    r.member.client().compact(put_keys(r, "kept", 9))
    second.ok("backup")
    deliver_spool(r)
    [mixed] = second.windows()

    assert choices(second, common + 3) == [keys("kept", 3), keys("lost", 3)]
    latest = choices(second, "latest")
    assert keys("kept", 9) in latest and keys("lost", 6) in latest
    second.ok("drill", "run")
    second.configure(cluster_more="retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}")
    second.run("prune", "--shorten", "--yes")
    assert choices(second, common + 3) == [keys("kept", 3), keys("lost", 3)]

    assert "has two histories" in second.fails(UNPROVEN, "backup").err
    assert second.living()["timeline"] != mixed["timeline"] and second.json("status")[0]["suspect"]
    advised = shlex.split(second.fails(UNPROVEN, "export").err.splitlines()[-1])[1:]
    assert len(offered(second.plain(*advised))) > 1
    second.ok("accept")
    assert set(state_in(second.ok("export"))) == keys("kept", 9)


def test_a_running_keeper_ends_a_timeline_that_gets_a_second_history(new_rig):
    r = new_rig("engram")
    second, common = archive_and_hide(r)
    second.start().archived(put_keys(r, "kept", 8))
    second.archived(put_keys(r, "kept", 9))
    r.member.client().compact(put_keys(r, "kept", 10))
    second.ok("backup")
    second.stop()
    deliver_spool(r)
    mixed = second.living()["timeline"]
    second.start(wait=False)
    wait_for("the alarm", lambda: second.json("status")[0]["suspect"] and second.living()["windows"] and second.living()["timeline"] != mixed, seconds=90)
    changes = second.ok("changes", "--since", str(common), "--all", "--timeline", mixed)
    assert "/kept/" in changes.out and "/lost/" not in changes.out and "more than one history" in changes.err, changes


def test_every_reader_fails_where_the_plan_can_only_join_two_histories(new_rig):
    r = new_rig("engram")
    Workload(r.client, 1).write([deployment("shop", "web", 1)])
    second, common = archive_and_hide(r)
    second.start()
    began = now()
    second.archived(put_keys(r, "kept", 6))
    newest = str(r.member.client().put("/kept/last", "v"))
    second.archived(int(newest))
    second.stop()
    deliver_spool(r)
    for one in second.json("list", "--all"):
        if one["kind"] == "segment" and one["last_revision"] <= common + 6 and one["last_seen"] > began[:23]:
            (second.store() / one["name"]).unlink()
    second.fails(DAMAGED, "verify", "--all")  # from now on, plans have the other history's segments
    r.member.kill()
    target, plan = r.folder / "mixed", str(r.folder / "plan")
    assert "needs --unproven" in second.ok("plan", "--to", newest, "--out", plan).err
    for command in (["export", "--at", newest], ["get", "/common", "--at", newest], ["diff", str(common), newest], ["sandbox", "--at", newest],
                    ["undelete", "deploy/web", "-n", "shop", "--at", newest], ["restore", "--to", newest, "--data-dir", str(target)],
                    ["apply", "--plan", plan, "--name", "m1", "--data-dir", str(target)], ["drill", "run", "--to", newest]):
        run = second.run(*command)
        assert run.code in (DAMAGED, UNPROVEN) and "proof failed" in run.err + run.out, str(run)
        assert not run.out or command[0] in ("restore", "apply", "drill"), str(run)  # they print their plan first
    assert not target.exists()
    assert not second.restore(newest, "mixed", "--unproven")[1]["proven"]


@pytest.mark.slow
def test_recover_fails_where_the_plan_can_only_join_two_histories(tmp_path, cleanup):
    plane = cleanup.enter_context(Plane(tmp_path / "plane")).create(names=("m1",))
    (host,), store = plane.members, plane.folder / "store"
    plane.put("/common")
    plane.back_up()
    hold(host)
    host.sh(f"cp -a {host.data_dir}/member /root/image")
    shutil.copytree(store, tmp_path / "common")

    def archive(side, count):
        """From the image on, by a new keeper. Returns the newest revision."""
        host.sh(f"rm -r {host.data_dir}/member /var/lib/engram-keeper; cp -a /root/image {host.data_dir}/member; mv {MANIFESTS}.stopped/* {MANIFESTS}")
        snapshots = len(list(store.rglob("*.db.zst*.manifest")))
        host.sh("engram-keeper run </dev/null >/var/log/keeper.log 2>&1 & echo $! >/root/pid")
        wait_for("a snapshot", lambda: len(list(store.rglob("*.db.zst*.manifest"))) > snapshots, seconds=120)
        for i in range(count):
            newest = plane.put(f"/{side}/{i}")
            wait_for("its segment", lambda newest=newest: list(store.rglob(f"*-{newest:016x}-*.seg.manifest")), seconds=120)
        host.sh("kill -9 $(cat /root/pid)")
        hold(host)
        return newest

    lost = archive("lost", 1)
    store.joinpath("prod").rename(tmp_path / "lost")
    shutil.copytree(tmp_path / "common/prod", store / "prod")
    newest = archive("kept", 2)
    (first,) = store.rglob(f"{lost:016x}-{lost:016x}-*.seg")
    first.unlink()
    for writer in (tmp_path / "lost").glob("*-*/*"):
        shutil.copytree(writer, store / "prod" / writer.relative_to(tmp_path / "lost"), dirs_exist_ok=True)
    host.sh(f"engram-keeper verify --all; rm -r {host.data_dir}/member")

    run = plane.run("--yes", "--to", newest)
    assert run.returncode in (DAMAGED, UNPROVEN) and "proof failed" in run.stderr, run
    assert not host.path(f"{host.data_dir}/member").exists() and not host.member_process()


def test_a_revision_from_before_a_restore_names_the_earlier_history(new_rig):
    r = new_rig("engram")
    common = r.client.put("/common", "v")
    r.keeper.start().archived(put_keys(r, "lost", 6))
    r.keeper.stop()
    r.replace(r.keeper.restore(common, "restored", "--no-bump")[0])
    r.keeper.start().archived(put_keys(r, "kept", 8))
    run = r.keeper.ok("export", "--at", str(common + 3))
    assert set(state_in(run)) == keys("kept", 3) and "an earlier history has a revision" in run.err, run
    assert "an earlier history" not in r.keeper.ok("export", "--at", str(common + 7)).err


def test_a_bumped_revision_counts_as_no_writes(new_rig):
    r = new_rig("engram")
    second, _ = archive_and_hide(r)
    put_keys(r, "kept", 8)
    second.ok("backup")
    subprocess.run([program("etcd", "etcdctl"), "--endpoints", r.member.url, "snapshot", "save", r.folder / "saved"], check=True, capture_output=True)
    r.member.wipe()
    peer = f"http://127.0.0.1:{r.member.peer_port}"
    subprocess.run([program("etcd", "etcdutl"), "snapshot", "restore", r.folder / "saved", "--data-dir", r.member.data_dir, "--name", "default",
                    "--initial-cluster", f"default={peer}", "--initial-advertise-peer-urls", peer, "--bump-revision", "50000000", "--mark-compacted"],
                   check=True, capture_output=True)
    r.member.start()
    for _ in range(60):
        r.member.client().grant(600)
    put_keys(r, "bumped", 2)
    second.ok("backup")
    deliver_spool(r)
    refusal = second.fails(UNPROVEN, "export", "--at", "latest")
    counts = [int(count.replace(",", "")) for count in re.findall(r"([\d,]+) writes? or more", refusal.err)]
    assert "–50000" in refusal.err and 6 in counts and max(counts) <= 10, refusal


def test_undelete_does_not_choose_a_history(new_rig):
    r = new_rig("engram")
    key, value = deployment("shop", "web", 1)
    Workload(r.client, 1).write([(key, value)])
    second, _ = archive_and_hide(r)
    second.start().archived(put_keys(r, "kept", 8))
    before = now()
    second.archived(Workload(r.member.client(), 1).write([(key, None)]))
    second.stop()
    undelete = ("undelete", "deploy/web", "-n", "shop")
    second.ok(*undelete)
    deliver_spool(r)
    assert second.fails(UNPROVEN, *undelete).err.count("--at TIME") == 2
    assert "web" in second.ok(*undelete, "--at", before).out


def test_a_time_that_no_keeper_watched_says_when_its_state_was_recorded(new_rig):
    r = new_rig("engram")
    common = r.client.put("/common", "v")
    save_copy(r, "image")
    r.keeper.start().archived(common)
    r.keeper.kill()
    put_keys(r, "lost", 6)
    lost, lost_at = now(), time.time()
    revert(r)
    r.keeper.start().archived(put_keys(r, "kept", 1))
    watched = now()
    r.keeper.archived(put_keys(r, "later", 1))
    run = r.keeper.ok("export", "--at", lost)
    assert set(state_in(run)) == {"/common"} and "last recorded before that time" in run.err, run
    run = r.keeper.ok("export", "--at", watched)
    assert set(state_in(run)) == keys("kept", 1) and "last recorded before that time" not in run.err, run

    # Also if that time is less than a second ago.
    shift_clock(r.keeper, lost_at - time.time())
    assert "last recorded before that time" in r.keeper.ok("export", "--at", lost).err


def test_an_idle_time_before_a_gap_is_not_in_it(new_rig):
    r = new_rig("engram")
    r.keeper.start().archived(r.client.put("/common", "v"))
    then, archived = now(), time.monotonic()
    wait_for("the keeper to look again", lambda: r.keeper.metric("rpo_seconds") + 1.5 < time.monotonic() - archived)
    r.keeper.stop()
    r.client.compact(put_keys(r, "lost", 6))
    r.keeper.start()
    wait_for("the gap", lambda: r.keeper.living()["holes"])
    r.keeper.archived(put_keys(r, "later", 1))
    assert set(state_in(r.keeper.ok("export", "--at", then))) == {"/common"}


def test_a_timeline_without_a_snapshot_hides_no_time(new_rig):
    r = new_rig("engram")
    keepers = [r.keeper, r.another_keeper("second")]
    share_store(*keepers)
    save_copy(r, "image")
    newest = put_keys(r, "lost", 6)
    for keeper in keepers:
        keeper.start().archived(newest)
    first = r.keeper.living()["timeline"]

    def follow(revision):
        for keeper in keepers:
            wait_for(f"revision {revision} in {keeper.folder.name}",
                     lambda keeper=keeper: keeper.guards() is not None and keeper.metric("archived_revision") == revision, seconds=90)

    # Each begins a timeline of its own if it sees neither the other's backups nor the same revision.
    block(r.keeper.store())
    keepers[1].daemon.send_signal(signal.SIGSTOP)
    revert(r)
    for _ in range(2):
        common = r.member.client().put("/common", "v")
        wait_for("the first keeper", lambda common=common: r.keeper.metric("archived_revision") == common, seconds=90)
    keepers[1].daemon.send_signal(signal.SIGCONT)
    follow(r.member.client().put("/common", "v"))
    follow(put_keys(r, "kept", 1))
    then = now()
    follow(put_keys(r, "later", 1))
    r.member.kill()
    unblock(r.keeper.store())
    for keeper in keepers:
        wait_for("its spool", lambda keeper=keeper: keeper.metric("spool_bytes") == 0, seconds=90)
        keeper.stop()
    siblings = [one["timeline"] for one in r.keeper.windows() if one["timeline"] != first]
    assert len(siblings) == 2
    for snapshot in (r.keeper.store() / "prod" / siblings[-1]).rglob("*.db.zst.age"):
        snapshot.unlink()
    r.keeper.fails(DAMAGED, "verify", "--all")
    assert set(state_in(r.keeper.ok("export", "--at", then))) == keys("kept", 1)


def test_a_revision_that_two_histories_have_names_no_change(new_rig):
    r = new_rig("engram")
    Workload(r.client, 1).write([deployment("shop", "web", 1)])
    shared = Workload(r.client, 1).write([deployment("shop", "web", 2)])
    second, common = archive_and_hide(r)
    second.start()
    assert Workload(r.member.client(), 1).write([deployment("shop", "web", 3, ready=2)]) == common + 1
    second.archived(put_keys(r, "kept", 8))
    second.stop()
    deliver_spool(r)
    revert = ("undelete", "deploy/web", "-n", "shop", "--revert", "--change")
    assert "two histories" in second.fails(UNPROVEN, *revert, str(common + 1)).err
    assert "two histories" not in second.run(*revert, str(shared)).err


@pytest.mark.parametrize("state", ["lost", "reverted"])
@pytest.mark.parametrize("reverted", [True, False], ids=["reverted", "only compacted"])
def test_a_keeper_that_has_not_seen_the_last_revisions_finds_a_revert_across_a_compaction(new_rig, state, reverted):
    r = new_rig("engram")
    r.client.put("/common", "v")
    r.keeper.ok("backup")
    save_copy(r, "image")
    shutil.copytree(r.keeper.state_dir, r.folder / "state")
    r.keeper.start().archived(put_keys(r, "lost", 6))
    r.keeper.stop()
    shutil.rmtree(r.keeper.state_dir)
    if state == "reverted":
        shutil.copytree(r.folder / "state", r.keeper.state_dir)
    if reverted:
        revert(r)
    r.member.client().compact(put_keys(r, "kept", 12))
    run = r.keeper.run("backup")
    assert (run.code, len(r.keeper.windows())) == ((UNPROVEN, 2) if reverted else (OK, 1)), run


@pytest.mark.parametrize("segment", [0.2, 0], ids=["archive", "snapshots only"])
@pytest.mark.parametrize("reverted", [True, False], ids=["reverted", "only compacted"])
@pytest.mark.parametrize("server", SERVERS)
def test_a_revert_is_found_across_a_compaction(new_rig, server, segment, reverted):
    r = rig_of(new_rig, server, segment=segment)
    r.client.put("/common", "v")
    save_copy(r, "image")
    if segment:
        r.keeper.start().archived(put_keys(r, "lost", 6))
        r.keeper.stop()
    else:
        put_keys(r, "lost", 6)
        r.keeper.ok("backup")
    if reverted:
        revert(r)
    r.member.client().compact(put_keys(r, "kept", 12))
    run = r.keeper.run("backup")
    assert (run.code, len(r.keeper.windows())) == ((UNPROVEN, 2) if reverted else (OK, 1)), run


def spoil(node):
    node.stop()
    node.db.write_bytes(without_checksums(node.db.read_bytes().replace(b"the right value", b"the wrong value")))
    node.start()


def test_one_endpoint_without_an_archive_shows_a_wrong_value_across_a_compaction(kept_etcd):
    cluster, keeper = kept_etcd(3, segment=0)
    leader, wrong = cluster.nodes[:2]
    keeper.configure(endpoints=[wrong.url])
    leader.put("/a", "the right value")
    assert wrong.get("/a")["kvs"]
    keeper.ok("backup")
    spoil(wrong)
    leader.put("/b", "1")
    wrong.ok("/v3/kv/compaction", {"revision": "3", "physical": True})
    assert "is not what" in keeper.fails(UNPROVEN, "backup").err
    assert len(keeper.windows()) == 1


def test_a_member_that_is_repaired_after_a_dispute_breaks_no_history(kept_etcd):
    cluster, keeper = kept_etcd(3)
    leader, wrong = cluster.nodes[:2]
    keeper.configure(endpoints=[wrong.url])
    leader.put("/a", "the right value")
    assert wrong.get("/a")["kvs"]
    keeper.start().archived(int(leader.put("/b", "1")["header"]["revision"]))
    keeper.stop()  # or it would go on with another voter
    spoil(wrong)
    keeper.start(wait=False)
    wait_for("the dispute", lambda: keeper.json("status")[0]["suspect"])
    keeper.archived(int(leader.put("/b", "2")["header"]["revision"]))
    keeper.stop()
    wrong.stop()
    wrong.db.write_bytes(wrong.db.read_bytes().replace(b"the wrong value", b"the right value"))
    wrong.start()
    keeper.start(wait=False)
    keeper.archived(int(leader.put("/b", "3")["header"]["revision"]))
    assert len(keeper.windows()) == 1 and "a new timeline begins" not in keeper.log()


def test_a_witness_outlasts_its_log(new_rig, cleanup):
    r = new_rig("engram")
    for i in range(130):  # two pages of a second or more
        r.client.put(f"/large/{i}", "v" * 1200)
    r.keeper.ok("backup")
    link = Proxy(r.member.client_port, rate=64 << 10)
    cleanup.callback(link.close)
    r.keeper.configure(endpoints=[f"http://127.0.0.1:{link.port}"])
    r.client.put("/small", "v")
    r.keeper.start(wait=False)
    wait_for("a witness", lambda: any(b'"witness"' in path.read_bytes() for path in r.keeper.objects(kind="log") if path.exists()), seconds=60)
    r.keeper.stop()
    first = min((json.loads(path.read_text().split("\n")[0])["object"] for path in r.keeper.store().rglob("*.seg.manifest")), key=lambda o: o["first_revision"])
    assert "state" not in first
    for log in list(r.keeper.store().rglob("log")):
        shutil.rmtree(log)
    shutil.rmtree(r.keeper.state_dir)
    assert r.keeper.restore(first["last_revision"], "restored")[1]["proven"]


def test_a_lease_whose_time_to_live_is_not_known_comes_back_for_a_minute(new_rig):
    r = new_rig("engram")
    r.keeper.ok("backup")
    lease = r.client.grant(10)
    revision = r.client.put("/lock", "held", lease)
    r.client.call("/v3/lease/revoke", {"ID": str(lease)})
    r.keeper.ok("backup")
    restored = r.on(r.keeper.restore(revision, "restored")[0]).client()
    assert restored.call("/v3/lease/timetolive", {"ID": str(lease)})["grantedTTL"] == "60"


def test_diff_offers_itself_for_each_history(new_rig):
    r = new_rig("engram")
    second, common = archive_and_hide(r)
    second.start().archived(put_keys(r, "kept", 8))
    second.stop()
    deliver_spool(r)
    commands = offered(second.fails(UNPROVEN, "diff", str(common), str(common + 1), "-o", "json"))
    assert sorted(change["key"] for command in commands for change in second.plain(*command).json) == ["/kept/0", "/lost/0"]
    assert "takes no digest" in second.fails(USAGE, "changes", "--until", next(word for word in commands[0] if "@" in word)).err


@pytest.mark.parametrize("keeper", ["survives", "dies too"])
def test_a_time_around_a_crash_gives_the_last_state_or_offers_it(new_rig, keeper):
    r = new_rig("engram")
    r.client.put("/common", "v")
    save_copy(r, "image")
    r.keeper.start().archived(put_keys(r, "lost", 6))
    then, archived = now(), time.monotonic()
    if keeper == "survives":
        wait_for("the keeper to look again", lambda: r.keeper.metric("rpo_seconds") + 1.5 < time.monotonic() - archived)
        r.member.kill()
        wait_for("the log head", lambda: r.keeper.run("export", "--at", then).code == OK, seconds=8)
    r.keeper.kill()
    unwatched = now()
    revert(r)
    newest = put_keys(r, "kept", 8)
    r.keeper.fails(UNPROVEN, "backup")
    if keeper == "survives":
        run = r.keeper.ok("export", "--at", then)
        assert set(state_in(run)) == keys("lost", 6)
    assert choices(r.keeper, unwatched) == [keys("kept", 8), keys("lost", 6)]
    r.keeper.ok("accept")
    assert "an earlier history has a revision" in r.keeper.ok("export", "--at", str(newest - 3)).err


def clone_with_keeper(r):
    """A running clone of the member, and its keeper on the same store. Both members then take a write of their own."""
    r.client.put("/common", "v")
    r.keeper.ok("backup")
    save_copy(r, "image")
    clone, twin = Member("engram", r.folder / "image"), r.another_keeper("twin")
    r.members.append(clone)
    share_store(r.keeper, twin)
    twin.configure(endpoints=[clone.start().url])
    return twin, max(clone.client().put("/clone/0", "v"), put_keys(r, "production", 1))


def test_accept_does_not_take_a_clone_for_the_cluster(new_rig):
    r = new_rig("engram")
    twin, _ = clone_with_keeper(r)
    r.keeper.ok("backup")
    twin.fails(UNPROVEN, "backup")
    assert "nothing was accepted" in r.keeper.fails(UNPROVEN, "accept").err
    r.keeper.fails(UNPROVEN, "export")
    r.keeper.fails(UNPROVEN, "backup")
    r.keeper.ok("accept")
    assert set(state_in(r.keeper.ok("export"))) == keys("production", 1)


def test_latest_is_not_a_clone_that_was_backed_up_first(new_rig):
    r = new_rig("engram")
    twin, newest = clone_with_keeper(r)
    twin.start().archived(newest)
    first = twin.living()["timeline"]
    r.keeper.fails(UNPROVEN, "backup")
    r.keeper.ok("accept")
    wait_for("the clone's timeline to be the current one again", lambda: twin.living()["timeline"] == first, seconds=60)
    twin.stop()

    both = [keys("clone", 1), keys("production", 1)]
    assert choices(r.keeper, "latest") == choices(r.keeper, newest) == both
    assert "ran beside" in r.keeper.ok("changes").err
    assert set(state_in(twin.ok("export"))) == keys("clone", 1)
    r.member.kill()
    assert choices(r.keeper, "latest") == both


@pytest.mark.parametrize("deleted", [["bob"], []], ids=["same auth revision", "lower"])
def test_a_revert_of_users_alone_takes_a_snapshot(new_rig, deleted):
    r = new_rig("engram")
    for name in ("alice", "bob"):
        r.client.call("/v3/auth/user/add", {"name": name, "options": {"no_password": True}})
    save_copy(r, "image")
    r.member.client().call("/v3/auth/user/delete", {"name": "alice"})
    r.keeper.ok("backup")
    revert(r)
    for name in deleted:
        r.member.client().call("/v3/auth/user/delete", {"name": name})
    r.keeper.start()
    wait_for("a snapshot", lambda: sum(one["kind"] == "full" for one in r.keeper.json("list")) == 2)
    restored = r.on(r.keeper.restore("latest", "restored")[0]).client()
    assert set(restored.call("/v3/auth/user/list", {})["users"]) == {"alice", "bob"} - set(deleted)


def test_an_idle_clone_does_not_make_a_time_give_its_state(new_rig):
    r = new_rig("engram")
    common = r.client.put("/common", "v")
    save_copy(r, "image")
    clone, twin = Member("engram", r.folder / "image"), r.another_keeper("twin")
    r.members.append(clone)
    share_store(r.keeper, twin)
    twin.configure(endpoints=[clone.start().url])
    r.keeper.start().archived(common)
    twin.start().archived(common)
    r.keeper.archived(put_keys(r, "production", 1))
    then, written = now(), time.monotonic()
    r.keeper.archived(r.member.client().put("/later", "v"))
    r.keeper.stop()
    wait_for("more time than clocks may differ by", lambda: time.monotonic() > written + 1.5)
    twin.run("backup")
    run = r.keeper.run("export", "--at", then)
    given = [run] if run.code == OK else [r.keeper.plain(*command) for command in offered(run)]
    assert keys("production", 1) in [set(state_in(one)) for one in given], run
