"""Every object of a small store in turn is flipped, and then removed. The reader has the store and the keys, and no state directory."""
import json
import shutil

import pytest
from rig import DAMAGED, HOLE, OK, SEED, b64, rng, wait_for


def fill(r):
    """Snapshots (each after a compaction), segments, a roll-up, checkpoints and a pin. Returns {revision: keys} as the cluster had them."""
    states = {}

    def change():
        revision = r.client.put(f"/key/{len(states) % 3}", f"value {len(states)}")
        states[revision] = r.client.state()[1]
        r.keeper.archived(revision)

    def snapshot():
        r.client.compact(r.client.revision())
        r.keeper.ok("backup")

    r.keeper.start()
    wait_for("a roll-up", lambda: change() or any(o["held_in"] for o in r.keeper.json("list", "--all")))
    r.keeper.stop()
    r.keeper.ok("repair")
    r.keeper.ok("repair")
    r.keeper.configure(policy_more=", roll_ups: none")
    r.keeper.start()
    snapshot()
    change()
    change()
    snapshot()
    change()
    r.keeper.stop()
    r.keeper.ok("keep", r.keeper.objects(kind="fulls")[-1].name)
    return states


def restorable(objects, lost):
    """The revisions that the objects give without those called `lost`; worked out here, not by the keeper."""
    left = [o for o in objects if o["name"] not in lost]
    archived = {n for o in left if o["kind"] == "segment" for n in range(o["first_revision"], o["last_revision"] + 1)}
    revisions = set()
    for snapshot in (o for o in left if o["kind"] == "full"):
        last = snapshot["last_revision"]
        while last + 1 in archived:
            last += 1
        revisions.update(range(max(1, snapshot["compact_revision"]), last + 1))
    return revisions


def lost_with(name, objects, flipped_at):
    """What is gone with an object: itself and what it holds."""
    names = {name}
    for o in objects:
        held = o["held_in"].get("store0")
        if held and held["container"] in names and (flipped_at is None or 0 <= flipped_at - held["offset"] < o["stored_bytes"]):
            names.add(o["name"])
    return names


def records_of(chunk):
    first, last = (int(number, 16) for number in chunk.stem.split("-"))
    return set(range(first, last + 1))


def is_redundant(path):
    """Whether it is a chunk whose records other chunks hold too, as they do for a while after a merge: it may go unnoticed."""
    others = [records_of(other) for other in path.parent.glob("*.jsonl") if other != path]
    return path.parent.name == "log" and path.suffix == ".jsonl" and records_of(path) <= set().union(*others)


def exported(keeper, revision):
    """The keys in the form of Client.state; None when the revision is refused."""
    run = keeper.run("export", "--at", str(revision))
    assert run.code in (OK, DAMAGED, HOLE), run
    if run.code != OK:
        return None
    rows = [json.loads(line) for line in run.out.splitlines()]
    return {row["key"]: (b64(row["value"]), row["create_revision"], row["mod_revision"], row["version"], int(row.get("lease", 0))) for row in rows}


def sweep(new_rig, how, choose, every_revision=False):
    print("seed", SEED)
    random = rng("sweep")
    r = new_rig("engram", segment=0.1, policy_more=", roll_ups: [1s], parts_stay: 0s")
    keeper, store = r.keeper, r.keeper.store()
    states = fill(r)
    objects = keeper.json("list", "--all")
    held = [o["name"].split("/", 3)[3] for o in objects if o["held_in"]]  # what is left of these waits to be deleted
    # A roll-up that the daemon's stop has interrupted holds nothing, so its files are not needed either.
    containers = {place["container"] for o in objects for place in o["held_in"].values()}
    roll_ups = {o["name"] for o in objects if o["kind"] == "roll-up"}
    assert roll_ups & containers
    held += [name.split("/", 3)[3] for name in roll_ups - containers]
    paths = [path for path in keeper.objects() if not any(name in str(path) or name.replace("/", "_") in path.name for name in held)]
    paths = [path for path in paths if how == "flipped" or not is_redundant(path)]
    shutil.copytree(store, r.folder / "store")
    shutil.move(keeper.state_dir, r.folder / "state")

    for path in choose(paths, random):
        shutil.rmtree(store)
        shutil.copytree(r.folder / "store", store)
        name, data = str(path.relative_to(store)), bytearray(path.read_bytes())
        at = random.choice([i for i, byte in enumerate(data) if byte | 1 != 0x0B]) if how == "flipped" else None  # no newline comes or goes
        wanted = restorable(objects, lost_with(name, objects, at))
        if at is None:
            path.unlink()
        else:
            data[at] ^= 1
            path.write_bytes(data)
        what = f"{name} {how} at {at}"

        for revision in states if every_revision else {max(states), *random.sample(sorted(states), 2)}:
            got = exported(keeper, revision)
            assert got == states[revision] or (got is None and revision not in wanted), f"{what}: revision {revision}"
        verified = keeper.run("verify", "--all")
        # A merged chunk that is gone is named by its records: nothing remembers what it was called.
        merged = how == "removed" and path.suffix == ".jsonl" and len(records_of(path)) >= 32
        assert verified.code == DAMAGED and ("is missing" if merged else path.name) in verified.out, f"{what}: {verified}"
        if wanted != restorable(objects, set()):
            # The stopped daemon is a risk too, so the reason counts.
            status, = keeper.json("status")
            assert not status["protected"] and any("no intact copy" in risk for risk in status["risks"]), f"{what}: {status}"

        # The next backup is the old writer's, and is read without its state directory.
        shutil.rmtree(keeper.state_dir)
        shutil.copytree(r.folder / "state", keeper.state_dir)
        r.client.put("/next", what)
        keeper.ok("backup")
        shutil.rmtree(keeper.state_dir)
        assert exported(keeper, "latest") == r.client.state()[1], what


def one_of_each_kind(paths, random):
    kinds = {}
    for path in paths:
        kinds.setdefault((path.parent.name, path.suffix), []).append(path)
    return [random.choice(of_kind) for of_kind in kinds.values()]


@pytest.mark.parametrize("how", ["flipped", "removed"])
def test_one_object_of_each_kind(how, new_rig):
    sweep(new_rig, how, one_of_each_kind)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["flipped", "removed"])
def test_every_object(how, new_rig):
    sweep(new_rig, how, lambda paths, _: paths, every_revision=True)
