"""A keeper on each node: one store and one identity are enough, however many keepers write."""
import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from engram_testing import wait_for
from rig import DAMAGED, KEY, UNPROVEN, USAGE, Keeper, Rig, compare
from test_membership import share_store


@pytest.fixture
def r(new_rig):
    made = new_rig("engram")
    made.client.put("/a", "1")
    return made


def second_keeper(r: Rig, **options: Any) -> Keeper:
    """With keys of its own, on the first one's store0. They trust each other's signers."""
    one, two = r.keeper, r.another_keeper("two", **options)
    two.stores[0] = one.stores[0]
    one.configure(more=f"trusted_signers: ['{two.signer}']")
    two.configure(more=f"trusted_signers: ['{one.signer}']")
    return two


def risks(keeper: Keeper) -> str:
    return "; ".join(keeper.json("status")[0]["risks"])


def restore(r: Rig, store: Path, *flags: object) -> Any:
    """As on a new machine."""
    target = r.folder / f"restored{len(list(r.folder.glob('restored*')))}"
    signers = [word for keeper in r.keepers for word in ("--trusted-signer", keeper.signer)]
    run = r.keeper.plain("restore", "--store", str(store), *signers, *map(str, flags), "--data-dir", str(target), "--no-bump")
    if run.code == 0:
        compare(r.client.state()[1], r.on(target).client().state()[1], "restored")
    return run


def test_a_point_that_needs_two_identities_is_not_protected_and_both_restore_it(r: Rig) -> None:
    one, two = r.keeper, second_keeper(r)
    one.ok("backup")
    two.start()
    two.archived(r.client.put("/a", "2"))
    two.stop()
    for snapshot in two.objects(kind="fulls"):
        if (two.state_dir / "writer").read_text().strip() in snapshot.parts:
            snapshot.unlink()
    one.run("verify", "--acknowledge")

    for keeper in (one, two):
        assert "no single identity" in risks(keeper) and "encryption.recipients" in risks(keeper)
        keeper.fails(UNPROVEN, "status", "--check")
    refused = restore(r, one.store(), "--identity", one.recovery)
    assert refused.code == KEY and "newest earlier revision without them is 2" in refused.err, refused
    assert restore(r, one.store(), "--identity", one.recovery, "--identity", two.recovery).code == 0


def test_each_identity_restores_from_what_its_own_keeper_wrote(r: Rig) -> None:
    one, two = r.keeper, second_keeper(r)
    one.start()
    r.client.put("/a", "2")
    two.start()
    last = [r.client.put(f"/b/{i}", "x") for i in range(5)][-1]
    for keeper in (one, two):
        keeper.archived(last)
    for keeper in (one, two):
        keeper.stop()
    for keeper in (one, two):
        run = restore(r, one.store(), "--identity", keeper.recovery)
        assert run.code == 0, run


def test_the_daemon_takes_a_snapshot_for_new_recipients(r: Rig) -> None:
    keeper, other = r.keeper, r.another_keeper("new keys")
    keeper.start().stop()
    keeper.configure(recipients=other.recipients, identity=other.identity)
    keeper.start()
    keeper.archived(r.client.put("/a", "2"))
    wait_for("a second snapshot", lambda: len(keeper.objects(kind="fulls")) > 1)
    wait_for("protection", lambda: not risks(keeper))
    assert restore(r, keeper.store(), "--identity", other.recovery).code == 0


def test_a_disk_on_each_host_beside_a_shared_store(r: Rig) -> None:
    one, two = r.keeper, second_keeper(r, stores=2)
    (one.folder / "store1").mkdir()
    one.configure(stores=[*one.stores, {"name": "store1", "type": "file", "path": str(one.folder / "store1")}])
    two.configure(recipients=[two.recipients[0], one.recipients[1]])
    for turn, keeper in enumerate((one, two, one)):
        r.client.put("/a", str(turn))
        for each in (one, two):
            each.ok("backup")
        for each in (one, two):
            each.ok("status", "--check")
            each.ok("verify", "--all")
        if turn == 0:
            continue
        keeper.ok("repair")  # copies everything to its disk, and writes a checkpoint
    for each in (one, two):
        each.ok("status", "--check")
        each.ok("verify", "--all")
    for store in (one.store(0), one.store(1), two.store(1)):
        run = restore(r, store, "--identity", one.recovery)
        assert run.code == 0, run

    newest = two.objects(1, "fulls")[-1]
    newest.unlink()
    assert "1 copy missing" in risks(two) and not risks(one)


def test_an_emptied_store_is_a_loss_also_after_its_writer_is_gone(r: Rig) -> None:
    """As under a CronJob, whose every run has a new state directory."""
    keeper = r.keeper
    second = keeper.folder / "store1"
    second.mkdir()
    keeper.configure(stores=[*keeper.stores, {"name": "store1", "type": "file", "path": str(second)}])
    keeper.ok("backup")
    shutil.rmtree(keeper.state_dir)
    shutil.rmtree(second / "prod")
    r.client.put("/a", "later")
    keeper.ok("backup")
    assert "1 copy missing" in risks(keeper)
    assert keeper.run("verify", "--all").code == DAMAGED
    keeper.ok("copy")
    assert not risks(keeper) and len(keeper.objects(1, "fulls")) == 2


@pytest.mark.parametrize("keep_bytes", [0, 100])
def test_a_snapshot_of_the_wrong_size_does_not_protect(r: Rig, keep_bytes: int) -> None:
    r.keeper.ok("backup")
    r.keeper.ok("status", "--check")
    snapshot, = r.keeper.objects(kind="fulls")
    snapshot.chmod(0o600)
    snapshot.write_bytes(snapshot.read_bytes()[:keep_bytes])
    assert "the newest snapshot is damaged" in risks(r.keeper)


def test_a_host_that_was_off_for_two_hours_is_protected_again(r: Rig) -> None:
    keeper = r.keeper
    keeper.start().stop()
    path = keeper.state_dir / "clusters/prod/state.json"
    state = json.loads(path.read_text())
    state["clock"]["looked"] -= 2 * 3600 * 10**9
    path.write_text(json.dumps(state))
    keeper.start()
    wait_for("the outage to be seen", lambda: keeper.metric("clock_ahead_seconds") > 7000)
    wait_for("the metric", lambda: keeper.metric("protected") == 1)
    wait_for("`status`", lambda: not risks(keeper))


def test_a_pasted_private_key_is_neither_printed_nor_recorded(r: Rig) -> None:
    keeper = r.keeper
    keeper.ok("backup")
    identity = keeper.identity.read_text().split()[-1]
    signing = keeper.sign.read_text().strip().splitlines()[-1]
    runs = [keeper.fails(KEY, "get", "/a", "--identity", identity),
            keeper.fails(KEY, "get", "/a", f"--identity={keeper.identity.read_text()}"),
            keeper.fails(USAGE, "get", "/a", "--trusted-signer", signing),
            keeper.fails(USAGE, "get", "/a", "--trusted-signer", *signing.split()),
            keeper.fails(USAGE, "get", "/a", "--no-such-flag=" + identity.lower()),
            keeper.fails(USAGE, "keys", "generate", "--signing", identity)]
    keeper.env = {"ENGRAM_KEEPER_IDENTITY": identity}
    runs.append(keeper.fails(USAGE, "get", "/a"))
    keeper.env = None
    keeper.configure(identity=identity)
    runs.append(keeper.fails(USAGE, "check"))
    assert all("private key" in run.err for run in runs)
    said = "".join(run.out + run.err for run in runs) + (keeper.state_dir / "audit.jsonl").read_text()
    assert identity[16:].lower() not in said.lower() and signing.split()[1] not in said


def test_the_first_nodes_bundle_paths_work_without_super_admin_conf(r: Rig) -> None:
    admin = r.folder / "admin.conf"
    admin.write_text("a file of the control plane")
    r.keeper.configure(cluster_more=f"bundle: {{paths: [{admin}, {r.folder}/super-admin.conf]}}")
    r.keeper.ok("backup")
    r.keeper.ok("bundle", "take")
    assert not risks(r.keeper)


def test_a_damaged_segment_that_another_keeper_has_too_is_no_loss(new_rig):
    r = new_rig("engram")
    first, second = r.keeper, r.another_keeper("second")
    share_store(first, second)
    for keeper in (first, second):
        keeper.start()
    revision = r.client.put("/a", "1")
    for keeper in (first, second):
        keeper.archived(revision)
        keeper.stop()
    one, other = first.store().rglob("*.seg")

    one.write_bytes(bytes(one.stat().st_size))
    assert "nothing is lost" in first.ok("verify", "--all").err
    assert "no intact copy" not in first.run("status").out
    assert first.ok("get", "/a", "--at", str(revision)).out == "1\n"

    other.write_bytes(bytes(other.stat().st_size))
    first.fails(DAMAGED, "verify", "--all")
    assert "no intact copy" in first.run("status").out
