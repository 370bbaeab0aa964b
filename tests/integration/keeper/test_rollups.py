"""Segments that were rolled up into containers, and chunks of the log that were merged: few objects, and nothing else is different."""
import calendar
import collections
import hashlib
import json
import os
import subprocess
import time

from rig import ALL, DAMAGED, Load, Member, check_restored, compare, last_change, rig, rng, tool, wait_for
from scenarios import scenario

LONG = 2  # seconds
SHORT = f", roll_ups: [1s, {LONG}s], parts_stay: 0s"


def archive(keeper, store=0):
    """{folder: names}: live, 1, 2."""
    found = {"live": [], "1": [], "2": []}
    for path in keeper.objects(store, kind="archive"):
        found[path.parent.name].append(path)
    return found


def chunks(keeper, store=0):
    return [p for p in keeper.objects(store, kind="log") if p.name != "head.json"]


def archive_objects(keeper, below=None):
    """Segments and roll-ups. `below`: the timeline or writer whose objects are meant."""
    return [o for o in keeper.json("list", "--all") if o["kind"] in ("segment", "roll-up") and not o["pruned"]
            and (below is None or f"/{below}/" in o["name"])]


def can_be_rolled_up(objects):
    """Whether two that no container holds share a span of the longer kind. One that is alone in its span stays so, also a segment that reached
    the store after the container of that span was made."""
    spans = collections.Counter(calendar.timegm(time.strptime(o["last_seen"][:19], "%Y-%m-%dT%H:%M:%S")) // LONG
                                for o in objects if not o["container"] and o["level"] < 2)
    return any(count > 1 for count in spans.values())


def settled(keeper, stores=1):
    """Nothing more will be rolled up, and no store has anything beside the outermost objects."""
    def done():
        assert keeper.daemon is None or keeper.daemon.poll() is None, keeper.log()[-1500:]
        outermost = [o for o in archive_objects(keeper) if not o["container"]]
        return (any(o["level"] for o in outermost) and not can_be_rolled_up(outermost) and
                all(len(keeper.objects(i, kind="archive")) == len(outermost) for i in range(stores)))
    wait_for("segments to be rolled up", done, seconds=60)


def segments_of(keeper):
    return [o for o in keeper.json("list", "--all") if o["kind"] == "segment"]


def load_until_rolled_up(r, changes):
    """A load that has made so many changes at least, and ended once a container holds some of them: a span with a single segment is not rolled up."""
    load = Load(r.member, "load", compactions=False).until(changes, records=1)
    wait_for("a held segment", lambda: load.failures or [s for s in segments_of(r.keeper) if s["held_in"]])
    return load.finish()


def restore_some(r, load, name, count):
    known = sorted(n for n in load.records if n <= max(w["last_revision"] for w in r.keeper.living()["windows"]))
    for revision in rng(name).sample(known, min(count, len(known))):
        folder, report = r.keeper.restore(revision, f"{name}-{revision}", "--no-bump")
        assert report["revision"] == revision, report
        check_restored(r, load, revision, folder)


@scenario()
def test_rolled_up_segments_restore_as_before(kind):
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        r.keeper.start()
        load = Load(r.member, "load", compactions=False).until(400 if not ALL else 3000)
        wait_for("a container while changes come in", lambda: archive(r.keeper)["1"] or archive(r.keeper)["2"])
        load.finish()
        last = last_change(r, load)
        settled(r.keeper)
        segments = segments_of(r.keeper)
        held = [s for s in segments if s["held_in"]]
        assert held, segments
        assert len(chunks(r.keeper)) < 70, chunks(r.keeper)
        r.keeper.ok("verify", "--all")
        deep = r.keeper.json("verify", "--all", "--deep")
        assert deep["ok"] and not deep["strangers"], deep
        living = r.keeper.living()
        assert len(living["windows"]) == 1 and not living["holes"], living
        restore_some(r, load, "revision", 8 if ALL else 1)
        history = r.keeper.json("history", "/last")
        assert history and history[-1]["revision"] == last, history
        r.keeper.stop()
        objects = len(r.keeper.objects())
        print(f"{len(segments)} segments, {objects} objects in the store, {len(chunks(r.keeper))} of them chunks of the log")


@scenario()
def test_a_segment_is_read_out_of_a_container_by_hand(kind):
    age, zstd = tool("age"), tool("zstd")
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        r.keeper.start()
        load_until_rolled_up(r, 100)
        r.keeper.stop()  # it would move the container into a larger one, and merge the chunks, while they are read
        segment = [s for s in segments_of(r.keeper) if s["held_in"]][-1]
        where = segment["held_in"]["store0"]
        container = r.keeper.store() / where["container"]
        offset, length = where["offset"], segment["stored_bytes"]
        plain = subprocess.run(["bash", "-c", f"set -o pipefail; tail -c +{offset + 1} '{container}' | head -c {length} | "
                                f"'{age}' -d -i '{r.keeper.identity}' | '{zstd}' -d"], capture_output=True)
        assert hashlib.sha256(plain.stdout).hexdigest() == segment["plain_sha256"], plain.stderr
        # The log says the same.
        stated = {}
        for path in chunks(r.keeper):
            for line in path.read_text().splitlines()[:-1]:
                fact = json.loads(line)
                if fact["kind"] in ("stored", "captured"):
                    stated[fact["fact"]["name"]] = fact["fact"]
        inner = segment["container"]
        part = next(p for p in stated[inner]["parts"] if p["name"] == segment["name"])
        assert part["bytes"] == length, part
        if inner == where["container"]:
            assert part["offset"] == offset, (part, where)


@scenario(long=True)
def test_a_damaged_container_is_healed_from_the_other_store(kind):
    with rig(kind, stores=2, segment=0.1, policy_more=SHORT) as r:
        r.keeper.start()
        load = load_until_rolled_up(r, 200)
        last = last_change(r, load)
        settled(r.keeper, stores=2)
        r.keeper.stop()
        found = archive(r.keeper)
        container = (found["2"] + found["1"])[0]
        good = container.read_bytes()
        middle = len(good) // 2
        container.write_bytes(good[:middle] + bytes([good[middle] ^ 1]) + good[middle + 1:])
        told = r.keeper.run("verify", "--all")
        assert told.code == DAMAGED and container.name in told.out, told
        folder, report = r.keeper.restore(last, "while-damaged", "--no-bump")
        check_restored(r, load, last, folder)
        r.keeper.fails(DAMAGED, "restore", "--to", str(last), "--from", "store0", "--data-dir", str(r.folder / "x"))
        healed = r.keeper.json("copy", "--check")
        assert healed["healed"] == 1 and not healed["failed"], healed
        assert container.read_bytes() == good
        r.keeper.ok("verify", "--all", "--deep")
        container.unlink()
        assert r.keeper.run("verify").code == DAMAGED
        r.keeper.ok("copy")
        r.keeper.ok("verify", "--all", "--deep")
        # A store that is new gets containers, not their parts.
        third = r.keeper.folder / "store2"
        third.mkdir()
        r.keeper.configure(stores=[*r.keeper.stores, {"name": "store2", "type": "file", "path": str(third)}])
        r.keeper.ok("copy")
        r.keeper.ok("verify", "--all", "--deep")
        assert {k: len(v) for k, v in archive(r.keeper, 2).items()} == {k: len(v) for k, v in archive(r.keeper, 1).items()}
        folder, _ = r.keeper.restore(last, "from-the-third", "--no-bump", "--from", "store2")
        check_restored(r, load, last, folder)


@scenario(long=True)
def test_killed_while_it_rolls_up_it_loses_nothing(kind):
    rounds = 40 if ALL else 12
    with rig(kind, stores=2, segment=0.1, policy_more=SHORT) as r:
        r1 = rng("moments")
        load = Load(r.member, "load", threads=1, records=60, compactions=False)
        for _ in range(rounds):
            r.keeper.start(wait=False)
            until = time.monotonic() + r1.choice([0.3, 1.1, 1.3, 1.6, 2.2])
            wait_for("the instant", lambda: time.monotonic() > until)
            r.keeper.kill()
        r.keeper.start()
        load.until(load.done + 50).finish()
        last = last_change(r, load)
        settled(r.keeper, stores=2)
        r.keeper.stop()
        told = r.keeper.json("verify", "--all", "--deep")
        assert told["ok"] and not told["strangers"], told
        living = r.keeper.living()
        assert len(living["windows"]) == 1 and not living["holes"], living
        names = [s["name"] for s in segments_of(r.keeper)]
        assert len(names) == len(set(names))
        restore_some(r, load, "at", 6)
        for store in ("store0", "store1"):
            folder, _ = r.keeper.restore(last, f"from-{store}", "--from", store, "--no-bump")
            check_restored(r, load, last, folder)
        print(f"{rounds} kills, {len(names)} segments, {len(r.keeper.objects())} objects")


@scenario(long=True)
def test_retention_removes_whole_containers(kind):
    with rig(kind, segment=0.1, policy_more=SHORT, cluster_more="retention: {window: none, hourly: 1, keep_proven: 1}") as r:
        r.keeper.start()
        load = load_until_rolled_up(r, 150)
        r.keeper.archived(load.newest())
        settled(r.keeper)
        r.keeper.stop()
        before = archive(r.keeper)
        containers = [p.name for p in before["1"] + before["2"]]
        assert containers
        # Nothing goes while a part of it is needed: these segments lead to the newest point.
        plan = r.keeper.json("prune")
        assert not [d for d in plan if d["name"].rsplit("/", 1)[1] in containers], plan
        full = r.keeper.json("backup")
        plan = r.keeper.json("prune")
        assert set(containers) <= {d["name"].rsplit("/", 1)[1] for d in plan}, (containers, plan)
        r.keeper.ok("prune", "--yes")
        after = archive(r.keeper)
        assert not after["1"] and not after["2"], after
        told = r.keeper.json("verify", "--all", "--deep")
        assert told["ok"] and not told["strangers"], told
        folder, report = r.keeper.restore("latest", "latest", "--no-bump")
        assert report["revision"] == full["revision"], report


@scenario(long=True)
def test_two_keepers_on_one_store_roll_up_each_its_own(kind):
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        second = r.another_keeper("second", segment=0.1, policy_more=SHORT)
        second.configure(stores=r.keeper.stores, recipients=r.keeper.recipients, identity=r.keeper.identity,
                         more=f"trusted_signers: [{json.dumps(r.keeper.signer)}]")
        r.keeper.configure(more=f"trusted_signers: [{json.dumps(second.signer)}]")
        r.keeper.start()
        second.start()
        load = load_until_rolled_up(r, 400)
        last = last_change(r, load)
        second.archived(last)
        def rolled():
            writers = {p.relative_to(r.keeper.store()).parts[2] for p in archive(r.keeper)["1"] + archive(r.keeper)["2"]}
            return len(writers) == 2
        wait_for("both to have rolled up", rolled, seconds=60)
        r.keeper.stop()
        second.stop()
        for keeper in (r.keeper, second):
            told = keeper.json("verify", "--all", "--deep")
            assert told["ok"] and told["logs"] == 2 and not told["strangers"], told
        restore_some(r, load, "two", 4)


@scenario(long=True, s3=True)
def test_segments_in_s3_are_rolled_up(kind):
    from versitygw import Versitygw
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        s3 = Versitygw(r.folder).start()
        try:
            r.keeper.configure(stores=[*r.keeper.stores, s3.store()])
            r.keeper.start()
            load = load_until_rolled_up(r, 300)
            last = last_change(r, load)
            settled(r.keeper)
            wait_for("the same in S3", lambda: len(list((r.folder / "data").rglob("*.seg"))) == len(r.keeper.objects(kind="archive")))
            r.keeper.stop()
            told = r.keeper.json("verify", "--all", "--deep")
            assert told["ok"] and not told["strangers"], told
            folder, _ = r.keeper.restore(last, "from-s3", "--from", "s3", "--no-bump")
            check_restored(r, load, last, folder)
        finally:
            s3.stop()


@scenario()
def test_rewrapped_roll_ups_open_with_the_new_key_alone(kind):
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        r.keeper.start()
        load = load_until_rolled_up(r, 150)
        last = last_change(r, load)
        r.keeper.stop()
        r.keeper.ok("repair")  # its checkpoint has blocks in the place of segments
        fresh = r.folder / "fresh"
        r.keeper.configure(recipients=[r.keeper.plain("keys", "generate", "--identity", str(fresh)).out.split()[-1]])
        r.keeper.ok("keys", "rewrap", "--yes")
        r.keeper.configure(identity=fresh)
        r.keeper.ok("verify", "--all", "--deep")
        check_restored(r, load, last, r.keeper.restore(last, "last", "--no-bump")[0])


def loose_of(keeper, timeline=None, writer=None):
    """Segments that lie for themselves below a timeline or a writer."""
    return [p for p in archive(keeper)["live"] if {timeline, writer} & set(p.relative_to(keeper.store()).parts)]


def all_rolled_up(keeper, below):
    """The archive of a timeline or a writer, once nothing more of it will be rolled up and what containers hold has gone from beside them."""
    objects = archive_objects(keeper, below)
    held = [o for o in objects if o["container"]]
    done = held and not can_be_rolled_up(objects) and not any((keeper.store() / o["name"]).exists() for o in held)
    return objects if done else None


@scenario()
def test_what_an_ended_timeline_left_is_rolled_up(kind):
    with rig(kind, segment=0.1, policy_more=", roll_ups: none") as r:
        r.keeper.start()
        load = Load(r.member, "load", compactions=False).until(150)
        wait_for("some segments", lambda: load.failures or len(archive(r.keeper)["live"]) > 8)
        load.finish()
        last = last_change(r, load)
        r.keeper.archived(last)
        r.keeper.stop()
        old = r.keeper.living()["timeline"]
        loose = len(loose_of(r.keeper, timeline=old))
        r.member.kill()
        port = r.member.client_port
        r.member = Member(kind, r.folder / "other", token="another")
        r.member.client_port = port
        r.members.append(r.member)
        r.member.start()
        r.keeper.configure(policy_more=SHORT + ", adopt_after: 4s")
        r.keeper.start()
        wait_for("another timeline", lambda: r.keeper.living()["timeline"] != old)
        wait_for("the old segments to be rolled up", lambda: all_rolled_up(r.keeper, old))
        r.keeper.archived(r.member.client().put("/after", "1"))
        r.keeper.stop()
        told = r.keeper.json("verify", "--all", "--deep")
        assert told["ok"] and not told["strangers"], told
        folder, _ = r.keeper.restore(last, "old", "--no-bump", "--timeline", old)
        check_restored(r, load, last, folder)
        print(f"{loose} segments")


@scenario()
def test_what_a_lost_keeper_left_is_rolled_up_by_one_that_lives(kind):
    with rig(kind, segment=0.1, policy_more=SHORT) as r:
        r.keeper.start()
        load = Load(r.member, "load", compactions=False).until(200 if not ALL else 1000)
        wait_for("a held segment", lambda: load.failures or [s for s in segments_of(r.keeper) if s["held_in"]])

        def killed_with_work_left():
            r.keeper.kill()
            if can_be_rolled_up(archive_objects(r.keeper)):
                return True
            r.keeper.start()  # the kill fell into a pause of the writes
            for _ in range(3):
                r.keeper.archived(load.until(load.done + 10).newest())
            return False
        wait_for("a keeper that leaves segments to roll up", killed_with_work_left)
        lost = next(p.relative_to(r.keeper.store()).parts[2] for p in r.keeper.objects(kind="fulls"))
        left = len(loose_of(r.keeper, writer=lost))
        r.keeper.state_dir.rename(r.folder / "lost")
        r.keeper.configure(policy_more=SHORT + ", adopt_after: 4s")
        r.keeper.start()
        load.finish()
        last = last_change(r, load)
        objects = wait_for("the lost keeper's segments to be rolled up", lambda: all_rolled_up(r.keeper, lost), seconds=90)
        assert any(f"/{lost}/" not in o["container"] for o in objects if o["container"]), objects
        r.keeper.stop()
        told = r.keeper.json("verify", "--all", "--deep")
        # The kill may fall between an upload and its record, and the state directory that knew of that upload is lost. One segment and one
        # container, with its index, may be on their way at a time.
        assert told["ok"] and all(f"/{lost}/" in name for name in told["strangers"]), told
        unrecorded = collections.Counter("/live/" in name for name in told["strangers"] if "/archive/" in name)
        assert max(unrecorded.values(), default=0) <= 1 and len(told["strangers"]) <= unrecorded[True] + 2 * unrecorded[False], told
        living = r.keeper.living()
        assert len(living["windows"]) == 1 and not living["holes"], living
        restore_some(r, load, "at", 3)
        folder, _ = r.keeper.restore(last, "last", "--no-bump")
        check_restored(r, load, last, folder)
        print(f"{left} segments lay loose")
