"""Ways in which backups were lost, or reported without being there. What is restored is compared with what the cluster itself returned."""
import json
import os
import re
import shutil
import struct

import pytest
from rig import DAMAGED, HOLE, OK, SHIFTED_CLOCK, UNPROVEN, UNREACHABLE, UNSAFE, compare, wait_for

KEEP_ONE = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


def flip(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def chunks(keeper, store=0):
    return [path for path in keeper.objects(store, "log") if path.name != "head.json"]


def backups(r, count):
    """Returns the cluster's (revision, keys) at each."""
    states = []
    for _ in range(count):
        r.client.put(f"/key/{r.client.revision()}", "value")
        r.keeper.ok("backup")
        states.append(r.client.state())
    return states


def restores(r, state, *flags, to=None):
    folder, report = r.keeper.restore(to or state[0], "restored", "--no-bump", *flags)
    member = r.on(folder)
    revision, keys = member.client().state()
    member.kill()
    shutil.rmtree(folder)
    assert revision == report["revision"] == state[0]
    compare(state[1], keys, f"revision {revision}")


def lose_state(keeper):
    shutil.rmtree(keeper.state_dir)


def acknowledge_old_state_directory(keeper):
    """That is a finding, and nothing else is wrong."""
    report = keeper.fails(DAMAGED, "verify", "--all", "-o", "json").json
    assert not report["bad"] and ["old copy" in finding for finding in report["log_findings"]] == [True], report
    keeper.ok("verify", "--acknowledge")
    keeper.ok("verify", "--all")


def shift_clock(keeper, seconds):
    (keeper.folder / "clock").write_bytes(struct.pack("q", int(seconds * 10**9)))
    keeper.env = {**os.environ, "LD_PRELOAD": SHIFTED_CLOCK, "ENGRAM_CLOCK_FILE": str(keeper.folder / "clock")}


def add_store(keeper, name):
    (keeper.folder / name).mkdir()
    keeper.configure(stores=[*keeper.stores, {"name": name, "type": "file", "path": str(keeper.folder / name)}])


def test_an_old_state_directory_deletes_no_roll_up(new_rig):
    r = new_rig("engram", segment=0.1, policy_more=", roll_ups: [2s], parts_stay: 0s")
    keeper = r.keeper

    def roll_ups():
        return {path for path in keeper.objects(kind="archive") if path.parent.name == "1"}

    def write_until_rolled_up():
        before = roll_ups()
        wait_for("a roll-up", lambda: keeper.archived(r.client.put("/tick", str(r.client.revision()))) or roll_ups() - before)
        keeper.stop()
        return r.client.state()

    backups(r, 1)
    shutil.copytree(keeper.state_dir, r.folder / "copy")
    keeper.start()
    before = write_until_rolled_up()
    made = roll_ups()
    r.client.compact(r.client.revision())
    lose_state(keeper)
    shutil.copytree(r.folder / "copy", keeper.state_dir)
    keeper.start()
    after = write_until_rolled_up()
    assert made <= roll_ups()
    acknowledge_old_state_directory(keeper)
    restores(r, before)
    restores(r, after, to="latest")


def test_the_spool_of_an_old_state_directory_reaches_the_store(new_rig):
    r = new_rig("engram", segment=0)
    backups(r, 1)
    shutil.copytree(r.keeper.state_dir, r.folder / "copy")
    later = backups(r, 2)
    # The copy goes on by itself for a while, and no store takes what it writes.
    lose_state(r.keeper)
    shutil.copytree(r.folder / "copy", r.keeper.state_dir)
    store = r.keeper.store()
    store.rename(r.folder / "away")
    store.mkdir()
    (store / ".incoming").touch()
    spooled = r.client.put("/spooled", "1")
    r.keeper.fails(UNREACHABLE, "backup", "--timeout", "1s")
    shutil.rmtree(store)
    (r.folder / "away").rename(store)
    r.keeper.start()
    r.keeper.archived(0)
    r.keeper.stop()
    acknowledge_old_state_directory(r.keeper)
    assert {spooled, later[0][0], later[1][0]} <= {o["last_revision"] for o in r.keeper.json("list")}


@pytest.mark.parametrize("damage", [flip, lambda path: path.write_bytes(path.read_bytes()[:100]), os.unlink], ids=["flipped", "cut", "removed"])
def test_a_damaged_first_chunk_blocks_no_restore_and_copy_repairs_it(damage, new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    first = backups(r, 2)[0]
    chunk = chunks(r.keeper)[0]
    damage(chunk)
    new = backups(r, 1)[0]
    restores(r, new, to="latest")
    restores(r, first)
    assert chunk.name in r.keeper.fails(DAMAGED, "verify").out
    r.keeper.fails(UNSAFE, "prune", "--yes")
    r.keeper.ok("copy")
    lose_state(r.keeper)
    r.keeper.ok("verify", "--all")
    restores(r, first)


def test_deletion_resumes_once_a_lost_chunk_is_acknowledged(new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    backups(r, 4)
    lose_state(r.keeper)
    second, third = chunks(r.keeper)[1:3]
    unrecorded = r.keeper.objects(kind="fulls")[0]
    assert unrecorded.name in second.read_text()
    second.unlink()
    r.keeper.objects(kind="manifests")[0].unlink()
    newest = backups(r, 1)[0]
    r.keeper.fails(UNSAFE, "prune", "--yes")
    assert r.keeper.json("verify", "--acknowledge")["acknowledged"]
    r.keeper.ok("verify")
    assert r.keeper.json("prune", "--yes")
    assert unrecorded.exists(), "what neither a record nor a manifest accounts for is left alone"
    restores(r, newest, to="latest")
    # It covers what was found then, and nothing else.
    flip(third)
    r.keeper.fails(DAMAGED, "verify")


def test_a_store_is_read_without_any_key_though_its_first_chunk_is_lost(new_rig):
    r = new_rig("engram", segment=0)
    newest = backups(r, 2)[-1]
    chunks(r.keeper)[0].unlink()
    other = r.another_keeper("other", segment=0)
    other.configure(stores=r.keeper.stores, identity=r.keeper.identity)
    r.keeper = other
    restores(r, newest, "--trust-any-signer", to="latest")


def test_a_store_that_is_emptied_under_a_daemon_gets_a_snapshot(new_rig):
    r = new_rig("engram")
    r.keeper.start()
    r.keeper.archived(r.client.put("/before", "1"))
    r.keeper.store().rename(r.folder / "old")
    r.keeper.store().mkdir()
    revision = r.client.put("/after", "2")
    wait_for("a new snapshot", lambda: r.keeper.objects(kind="fulls"))
    r.keeper.archived(revision)
    r.keeper.stop()
    assert r.keeper.run("verify").code == DAMAGED, "what was there before is gone"
    lose_state(r.keeper)
    restores(r, r.client.state(), to="latest")


def test_large_keys_do_not_reach_the_log(new_rig):
    r = new_rig("engram", segment=0)
    for number in range(9):
        r.client.put(str(number) + "\x01" * 1_300_000 + "/", "x")
    r.keeper.ok("backup")
    assert sum(path.stat().st_size for path in chunks(r.keeper)) < 10_000
    assert r.keeper.json("list")[0]["keys"] == 9
    r.keeper.ok("verify", "--all")


def test_a_store_that_copy_filled_is_enough(new_rig):
    r = new_rig("engram", segment=0)
    states = backups(r, 2)
    lose_state(r.keeper)
    add_store(r.keeper, "second")
    assert "second" in r.keeper.run("verify").out
    r.keeper.ok("copy")
    lose_state(r.keeper)
    r.keeper.configure(stores=r.keeper.stores[1:])
    r.keeper.ok("verify", "--all")
    restores(r, states[0])
    restores(r, states[1], to="latest")


@pytest.mark.parametrize("verified", [True, False])
def test_prune_keeps_good_snapshots_while_their_replacement_is_damaged(verified, new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    states = backups(r, 3)
    snapshots = r.keeper.objects(kind="fulls")
    flip(snapshots[-1])
    if verified:
        assert r.keeper.run("verify").code == DAMAGED
    assert r.keeper.run("prune", "--yes").code == (UNSAFE if verified else DAMAGED)
    assert r.keeper.objects(kind="fulls") == snapshots
    assert r.keeper.json("describe", snapshots[-1].name)["damaged"] == ["store0"]
    restores(r, states[1], to="latest")
    # Recorded damage is not final: the file may be put back.
    flip(snapshots[-1])
    restores(r, states[2], to="latest")
    r.keeper.ok("verify")
    assert not r.keeper.json("describe", snapshots[-1].name)["damaged"]
    assert r.keeper.json("prune", "--yes")


def test_prune_keeps_the_snapshots_of_a_store_that_was_unmounted(new_rig):
    r = new_rig("engram", segment=0, stores=2, cluster_more=KEEP_ONE)
    backups(r, 2)
    store, snapshots = r.keeper.store(1), r.keeper.objects(1, "fulls")
    store.rename(r.folder / "disk")
    store.mkdir()
    assert r.keeper.run("verify").code == DAMAGED
    backups(r, 1)
    shutil.rmtree(store)
    (r.folder / "disk").rename(store)
    r.keeper.fails(DAMAGED, "prune", "--yes")
    assert r.keeper.objects(1, "fulls") == snapshots
    r.keeper.ok("copy")
    r.keeper.ok("prune", "--yes")
    assert len(r.keeper.objects(1, "fulls")) < 3


def test_prune_needs_the_replacement_in_each_store(new_rig):
    r = new_rig("engram", segment=0, stores=2, cluster_more=KEEP_ONE)
    backups(r, 3)
    snapshots = r.keeper.objects(1, "fulls")
    flip(snapshots[-1])
    assert "store1" in r.keeper.fails(DAMAGED, "prune", "--yes").err
    assert r.keeper.objects(1, "fulls") == snapshots
    assert r.keeper.json("copy")["healed"] == 1
    r.keeper.ok("prune", "--yes")
    assert len(r.keeper.objects(1, "fulls")) < 3
    r.keeper.ok("verify", "--all")


@pytest.mark.parametrize("damage", [flip, os.unlink], ids=["flipped", "removed"])
def test_readers_fall_back_to_an_older_snapshot_and_the_archive(damage, new_rig):
    r = new_rig("engram")
    r.keeper.start()
    r.keeper.archived(r.client.put("/a", "1"))
    r.keeper.ok("backup")
    r.keeper.archived(r.client.put("/b", "needle"))
    r.keeper.stop()
    newest = r.keeper.objects(kind="fulls")[-1]
    damage(newest)
    restores(r, r.client.state(), to="latest")
    for command in (["get", "/b", "--at", "latest"], ["export", "--at", "latest"]):
        read = r.keeper.ok(*command)
        assert "needle" in read.out and newest.name in read.err, read


@pytest.mark.parametrize("ids", ["af", "fa"])
def test_the_last_pin_counts_whatever_the_ids_and_clocks_of_the_hosts(ids, new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    a, b = r.keeper, r.another_keeper("b", segment=0)
    a.configure(more=f"trusted_signers: [{json.dumps(b.signer)}]")
    b.configure(stores=a.stores, more=f"trusted_signers: [{json.dumps(a.signer)}]")
    for keeper, digit in zip((a, b), ids, strict=True):
        keeper.state_dir.mkdir(0o700, exist_ok=True)
        (keeper.state_dir / "writer").write_text(digit * 16 + "\n")
    shift_clock(b, 3600)
    point = str(backups(r, 3)[0][0])
    for keeper, flags in ((a, []), (b, ["--release"]), (a, [])):
        keeper.ok("keep", point, *flags)
        assert a.json("describe", point)["pinned"] == (not flags)
    assert a.json("prune", "--yes")
    assert not a.json("describe", point)["pruned"]


def test_verify_fails_without_backups_and_with_a_store_that_is_away(new_rig):
    r = new_rig("engram", segment=0, stores=2)
    empty = r.keeper.run("verify", "-o", "json")
    assert empty.code == DAMAGED and len(empty.json["empty"]) == 2, empty
    backups(r, 1)
    r.keeper.ok("verify")
    r.keeper.store(1).rename(r.folder / "away")
    away = r.keeper.run("verify", "-o", "json")
    assert away.code == UNREACHABLE and not away.json["ok"] and list(away.json["unreachable"]) == ["store1"], away
    assert r.keeper.run("copy").code == UNREACHABLE
    r.keeper.store(1).mkdir()
    assert r.keeper.run("verify").code == DAMAGED


def test_what_a_store_under_another_name_lacks_is_missing(new_rig):
    r = new_rig("engram", segment=0)
    backups(r, 2)
    r.keeper.objects(kind="fulls")[-1].unlink()
    bare = r.keeper.plain("verify", "--all", "--store", str(r.keeper.store()), "--trust-any-signer")
    assert bare.code == DAMAGED, bare
    r.keeper.configure(stores=[{**r.keeper.stores[0], "name": "renamed"}])
    assert r.keeper.run("verify", "--all").code == DAMAGED


def test_a_store_under_another_name_is_the_same_store(new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    old = backups(r, 2)[0]
    r.keeper.configure(stores=[{**r.keeper.stores[0], "name": "renamed"}])
    assert r.keeper.json("verify", "--all")["read_back"] == 2
    restores(r, old)
    newest = backups(r, 1)[0]
    assert r.keeper.json("prune", "--yes")
    restores(r, newest, to="latest")
    r.keeper.objects(kind="fulls")[-1].unlink()
    assert r.keeper.run("verify").code != OK


def test_an_acknowledged_loss_stays_so_under_any_name_of_the_store(new_rig):
    r = new_rig("engram", segment=0)
    backups(r, 2)
    r.keeper.objects(kind="fulls")[0].unlink()
    bare = ["verify", "--store", str(r.keeper.store()), "--trusted-signer", r.keeper.signer]
    assert r.keeper.plain(*bare).code == DAMAGED
    r.keeper.ok("verify", "--acknowledge")
    assert r.keeper.plain(*bare).code == OK
    r.keeper.configure(stores=[{**r.keeper.stores[0], "name": "renamed"}])
    r.keeper.ok("verify")
    r.keeper.ok("status", "--check")


def test_an_object_that_only_a_store_outside_the_configuration_has_can_be_acknowledged(new_rig):
    r = new_rig("engram", segment=0)
    old = backups(r, 1)[0]
    add_store(r.keeper, "new")
    both = r.keeper.stores
    newest = backups(r, 1)[0]
    r.keeper.configure(stores=both[1:])
    assert "no intact copy" in r.keeper.fails(UNPROVEN, "status", "--check").out
    r.keeper.ok("verify", "--acknowledge")
    r.keeper.ok("status", "--check")
    restores(r, newest, to="latest")
    r.keeper.configure(stores=both)
    restores(r, old)


@pytest.mark.parametrize("command", ["restore", "plan"])
def test_a_store_that_was_put_back_shows_by_the_age_of_its_head(command, new_rig):
    r = new_rig("engram", segment=0)
    revision = backups(r, 1)[0][0]
    signed = json.loads(next(r.keeper.store().rglob("head.json")).read_text().splitlines()[0])["at"]
    shift_clock(r.keeper, 3 * 3600)
    flags = ["--data-dir", str(r.folder / "restored")] if command == "restore" else []
    said = r.keeper.ok(command, "--to", str(revision), *flags).err
    assert re.search(rf"newest log head was signed at {signed[:10]} {signed[11:19]}Z, 3 ?h.* ago", said), said


def test_damage_that_plan_meets_is_recorded(new_rig):
    r = new_rig("engram", segment=0)
    revision = backups(r, 1)[0][0]
    flip(r.keeper.objects(kind="fulls")[0])
    r.keeper.fails(DAMAGED, "plan", "--to", str(revision))
    assert "newest snapshot is damaged" in r.keeper.fails(UNPROVEN, "status", "--check").out


def test_the_state_directory_shows_that_a_store_was_put_back(new_rig):
    r = new_rig("engram", segment=0)
    old = backups(r, 1)[0]
    shutil.copytree(r.keeper.store(), r.folder / "copy")
    backups(r, 1)
    newest = r.keeper.objects(kind="fulls")[-1].name
    shutil.rmtree(r.keeper.store())
    shutil.move(r.folder / "copy", r.keeper.store())
    assert "put back" in r.keeper.fails(UNPROVEN, "status", "--check").err
    restores(r, old, to="latest")
    assert newest in r.keeper.fails(DAMAGED, "verify").out
    assert newest in r.keeper.ok("verify", "--acknowledge").out
    backups(r, 1)
    r.keeper.ok("verify")
    r.keeper.ok("status", "--check")


def test_a_pruned_snapshot_cannot_be_pinned(new_rig):
    r = new_rig("engram", segment=0, cluster_more=KEEP_ONE)
    revision = str(backups(r, 3)[0][0])
    r.keeper.ok("prune", "--yes")
    assert "was pruned" in r.keeper.fails(HOLE, "keep", revision).err
    assert not r.keeper.json("describe", revision)["pinned"]


def test_an_unknown_signer_takes_few_lines_and_they_say_what_to_do(new_rig):
    r = new_rig("engram", segment=0)
    backups(r, 8)
    stranger = r.another_keeper("stranger", segment=0)
    stranger.configure(stores=r.keeper.stores)
    said = stranger.run("list").err
    assert len(said.splitlines()) <= 7 and "trusted_signers" in said, said


def test_a_restore_into_a_store_warns_of_the_plaintext(new_rig):
    r = new_rig("engram", segment=0)
    backups(r, 1)
    assert "unencrypted" in r.keeper.ok("restore", "--data-dir", str(r.keeper.store() / "restored")).err
    assert "unencrypted" not in r.keeper.ok("restore", "--data-dir", f"{r.keeper.store()}-restored").err
