"""A past state is exact, or refused: a member is reverted behind its keepers' backs, and every answer is compared with what it really had.

ENGRAM_REVERT_ROUNDS sets the number of random rounds for each kind of member, and ENGRAM_REVERT_FIRST the number of the first one.
"""
import base64
import ctypes
import hashlib
import json
import os
import shlex
import shutil
import subprocess
import time
from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest
from browser import ui
from engram_testing import BIN, wait_for
from rig import DAMAGED, HOLE, OK, SEED, UNPROVEN, b64, program, rng
from test_dashboard_api import request
from test_compacted_position import SERVERS, rig_of
from test_storage import Proxy, block, unblock
from test_membership import share_store

FIRST = int(os.environ.get("ENGRAM_REVERT_FIRST", "0"))
ROUNDS = range(FIRST, FIRST + int(os.environ.get("ENGRAM_REVERT_ROUNDS", "1")))


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def digest_of(revision, state):
    """As docs/internals/keeper.md defines it, from the member's own response."""
    class Hash(ctypes.Structure):
        _fields_ = (("low", ctypes.c_uint64), ("high", ctypes.c_uint64))

    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_128bits
    xxh3.restype, xxh3.argtypes = Hash, (ctypes.c_char_p, ctypes.c_size_t)
    total = 0
    for key, (value, created, modified, version, lease) in state.items():
        row = b""
        for number, field in enumerate((key.encode(), created, modified, version, base64.b64decode(value), lease), 1):
            if field:
                row += varint(number << 3) + varint(field) if isinstance(field, int) else varint(number << 3 | 2) + varint(len(field)) + field
        hashed = xxh3(row, len(row))
        total += hashed.high << 64 | hashed.low
    return hashlib.sha256(revision.to_bytes(8) + (total % 2**128).to_bytes(16)).hexdigest()[:16]


def state_in(run):
    rows = [json.loads(line) for line in run.out.splitlines()]
    return {row["key"]: (b64(row["value"]), row["create_revision"], row["mod_revision"], row["version"], row.get("lease", 0)) for row in rows}


def now():
    return datetime.now(UTC).isoformat()


def offered(refusal):
    """The arguments of the commands that a refusal offers."""
    return [shlex.split(line)[1:] for line in refusal.err.splitlines() if line.startswith("    engram-keeper ")]


def save_copy(r, name):
    r.member.kill()
    shutil.copytree(r.member.data_dir, r.folder / name)
    r.member.start()


def put_back(r, name):
    r.member.wipe()
    shutil.copytree(r.folder / name, r.member.data_dir)
    r.member.start()


@dataclass
class Moment:
    time: str
    revision: int
    state: dict
    earlier: int  # so many entries of `World.past` had been by then
    watched: bool = False  # a keeper was archiving then, and has stored that


class World:
    """One member, keepers on one store, and the truth."""

    def __init__(self, r, random):
        self.r, self.random = r, random
        self.keepers = [r.keeper, *(r.another_keeper(f"keeper{i}") for i in range(random.randrange(3)))]
        for other in self.keepers[1:]:
            share_store(r.keeper, other)
        self.running = []
        self.past = []  # (revision, state), in the order of time
        self.moments = []
        self.images = []
        self.steps = []
        self.observe()

    def observe(self):
        self.past.append(self.r.member.client().state())
        return self.past[-1]

    def write(self, count):
        """Mostly the same for a revision in every history, so that histories part, and seem to meet again."""
        client = self.r.member.client()
        for _ in range(count):
            revision = self.past[-1][0]
            choice = self.random if self.random.random() < 0.25 else rng(f"write {revision}")
            key = f"/key/{choice.randrange(4)}"
            if choice.random() < 0.15 and key in self.past[-1][1]:
                client.delete(key)
            else:
                client.put(key, choice.choice("ab"))
            self.observe()

    def has_stored(self, keeper):
        """Whether the keeper's own metrics say so. One that has not yet noticed a revert may be further."""
        metrics = keeper.metrics() or {}
        return (metrics.get("engram_keeper_archived_revision") == self.past[-1][0] and metrics.get("engram_keeper_spool_bytes") == 0
                and metrics.get("engram_keeper_last_full_revision", 0) > 0)

    def catch_up(self):
        """Writes until a running keeper has followed two writes in a row, which shows that it watches this history."""
        followed = 0

        def follows():
            nonlocal followed
            self.write(1)
            deadline = time.monotonic() + 2
            while not any(map(self.has_stored, self.running)):
                if time.monotonic() > deadline:
                    followed = 0
                    return False
                time.sleep(0.05)
            followed += 1
            return followed == 2

        wait_for("a keeper to follow the member", follows, seconds=120)

    def note(self):
        if self.running:
            self.catch_up()
        moment = Moment(now(), *self.past[-1], len(self.past))
        self.moments.append(moment)
        if self.running:
            self.catch_up()
            moment.watched = True

    def start(self):
        if stopped := [keeper for keeper in self.keepers if keeper not in self.running]:
            keeper = self.random.choice(stopped)
            if self.random.random() < 0.2:
                self.steps.append("without its state")
                shutil.rmtree(keeper.state_dir, ignore_errors=True)
            self.running.append(keeper.start(wait=False))
            wait_for("the keeper to start", keeper.metrics, seconds=120)
            self.note()

    def stop(self):
        if self.running:
            keeper = self.running.pop(self.random.randrange(len(self.running)))
            self.random.choice([keeper.stop, keeper.kill])()

    def stop_all(self):
        while self.running:
            self.stop()

    def burst(self):
        self.write(self.random.randrange(1, 12))
        self.note()

    def compact(self):
        self.write(1)
        self.r.member.client().compact(self.past[-1][0])

    def save(self):
        name = f"image{len(self.images)}"
        if self.random.random() < 0.5:
            save_copy(self.r, name)
        else:
            name += ".db"
            subprocess.run([f"{BIN}/engramctl", "--endpoints", self.r.member.endpoint, "--command-timeout=60s", "--dial-timeout=60s", "snapshot", "save",
                            self.r.folder / name], check=True, capture_output=True)
        self.images.append(name)

    def revert(self):
        member, name = self.r.member, self.random.choice(self.images)
        if self.random.random() < 0.7:
            self.stop_all()
        self.steps.append(name)
        if name.endswith(".db"):
            member.wipe()
            peer = f"http://127.0.0.1:{member.peer_port}"
            subprocess.run([program("etcd", "etcdutl"), "snapshot", "restore", self.r.folder / name, f"--data-dir={member.data_dir}", "--name=m1",
                            f"--initial-cluster=m1={peer}", f"--initial-advertise-peer-urls={peer}"], check=True, capture_output=True)
            member.start()
        else:
            put_back(self.r, name)
        newest = max(revision for revision, _ in self.past)
        revision, _ = self.observe()
        if self.random.random() < 0.7:
            # It outgrows the old revision and raft index before a keeper looks.
            client = member.client()
            for _ in range(newest + 20):
                client.grant(3600)
            self.write(newest - revision + self.random.randrange(4))

    def play(self):
        actions = [self.burst, self.burst, self.compact, self.save, self.start, self.start, self.stop, self.revert]
        self.write(3)
        script = [self.start, self.save, self.stop, self.start, self.burst, *self.random.choices(actions, k=3),
                  self.revert, self.burst, self.start, *self.random.choices(actions, k=3)]
        for action in script:
            self.steps.append(action.__name__)
            action()
        self.stop_all()

    def judge(self):
        """(counts, wrong answers)"""
        counts, wrong = Counter(), []
        states_of = defaultdict(list)
        for revision, state in self.past:
            if state not in states_of[revision]:
                states_of[revision].append(state)

        def ask(at, right, must_answer, if_warned=()):
            run = self.r.keeper.run("export", "--at", str(at))
            warned = "error bar" in run.err or "last recorded before that time" in run.err
            if run.code == OK and state_in(run) in right:
                counts["exact"] += 1
            elif run.code == OK and warned and state_in(run) in if_warned:
                counts["earlier, and says so"] += 1
            elif run.code in (DAMAGED, HOLE, UNPROVEN) and not run.out and not must_answer:
                counts["refused"] += 1
            else:
                counts["wrong" if run.code == OK else "refused without need"] += 1
                wrong.append(f"{run}\nwanted {right}")
            return run

        for moment in self.moments:
            earlier = [] if moment.watched else [state for _, state in self.past[:moment.earlier]]
            ask(moment.time, [moment.state], moment.watched, earlier)
        for revision in sorted({moment.revision for moment in self.moments}):
            stored = [moment.state for moment in self.moments if moment.watched and moment.revision == revision]
            two_stored = any(state != stored[0] for state in stored)
            run = ask(revision, [] if two_stored else states_of[revision], bool(stored) and len(states_of[revision]) == 1)
            chosen = [self.r.keeper.plain(*command) for command in offered(run)]
            reached = [state_in(one) for one in chosen if one.code == OK]
            counts["choices followed"] += len(chosen)
            if any(state not in states_of[revision] for state in reached) or (chosen and any(state not in reached for state in stored)):
                counts["wrong choices"] += 1
                wrong.append("\n".join(map(str, [run, *chosen])))
        return counts, wrong


@pytest.mark.parametrize("number", ROUNDS)
@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_each_answer_about_the_past_is_exact_or_refused(new_rig, kind, number):
    world = World(new_rig(kind, segment=0.1), rng(f"reverts {kind} {number}"))
    print(f"ENGRAM_TEST_SEED={SEED} ENGRAM_REVERT_FIRST={number}")
    try:
        world.play()
    finally:
        print(len(world.keepers), "keepers:", *world.steps)
    counts, wrong = world.judge()
    print("answers", json.dumps(counts))
    assert not wrong, "\n\n".join(wrong)


@pytest.mark.parametrize("server", SERVERS)
def test_the_digest_of_a_restore_is_that_of_the_members_keys(new_rig, server):
    r = rig_of(new_rig, server)
    r.client.put("/before", "")
    r.keeper.start()
    revisions = [r.client.put("/a", "1"), r.client.put("/leased", "x" * 300, r.client.grant(600)), r.client.delete("/before"), r.client.put("/a", "2")]
    r.keeper.archived(revisions[-1])
    r.keeper.stop()
    for revision in (revisions[0] - 1, *revisions):
        _, report = r.keeper.restore(revision, f"at-{revision}")
        assert report["proven"] and report["digest"] == {"revision": revision, "value": digest_of(*r.client.state(revision))}


def test_two_histories_on_one_timeline_are_told_apart(new_rig):
    r = new_rig("engram")
    first, second = r.keeper, r.another_keeper("second")
    share_store(first, second)
    common = r.client.put("/common", "v")
    save_copy(r, "image")
    first.start()
    first.archived(common)

    # What the first keeper archives next stays in its spool, so the second one cannot know of it.
    block(first.store())
    times = {}
    for i in range(6):
        times["lost", i] = now()
        revision = r.member.client().put(f"/lost/{i}", "v")
        wait_for("the segment", lambda revision=revision: first.metric("archived_revision") == revision)
    first.kill()
    unblock(first.store())
    put_back(r, "image")
    for _ in range(20):
        r.member.client().grant(600)  # raises the raft index, as any traffic does
    second.start()
    for i in range(8):
        times["kept", i] = now()
        second.archived(r.member.client().put(f"/kept/{i}", "v"))
    second.stop()
    timeline = second.living()["timeline"]
    r.member.kill()
    first.start(wait=False)
    wait_for("its segments", lambda: second.run("export", "--at", str(common + 6)).code != OK)
    first.stop()
    assert [one["timeline"] for one in second.windows()] == [timeline]

    def keys(side, count):
        return {"/common", *(f"/{side}/{i}" for i in range(count))}

    for (side, count), then in times.items():
        assert set(state_in(second.ok("export", "--at", then))) == keys(side, count), (side, count)
    assert set(state_in(second.ok("export", "--at", str(common + 8)))) == keys("kept", 8)
    for at, wanted in ((str(common + 3), [keys("kept", 3), keys("lost", 3)]), ("latest", [keys("kept", 8), keys("lost", 6)])):
        refusal = second.fails(UNPROVEN, "export", "--at", at)
        assert "6 writes" in refusal.err and "8 writes" in refusal.err, refusal
        assert sorted((set(state_in(second.plain(*command))) for command in offered(refusal)), key=sorted) == wanted

    changes = second.ok("changes", "--since", "1", "--all")
    assert "/kept/" in changes.out and "/lost/" not in changes.out and "more than one history" in changes.err, changes
    assert not second.json("history", "/lost/3")
    with ui("--config", str(second.config)) as (url, token):
        for resource in ("changes?since=1&all=true", "search?text=/"):
            body = request(url, f"/api/v1/clusters/prod/{resource}", token)[2]
            assert "/kept/" in body and "/lost/" not in body and "more than one history" in body, body


def test_latest_does_not_pass_over_this_hosts_spool(new_rig):
    r = new_rig("engram", segment=0.1)
    r.keeper.start().archived(r.client.put("/key", "stored"))
    block(r.keeper.store())
    spooled = r.client.put("/key", "spooled")
    wait_for("the segment", lambda: r.keeper.metric("archived_revision") == spooled)
    r.keeper.kill()
    r.member.kill()
    unblock(r.keeper.store())

    def refusal():
        run = r.keeper.run("get", "/key")
        assert f"revisions {spooled}–{spooled} are in this host's spool" in run.err, run
        return run.code == UNPROVEN and run

    (command,) = [shlex.split(line)[1:] for line in wait_for("a refusal", refusal).err.splitlines() if line.startswith("  engram-keeper ")]
    assert r.keeper.plain(*command).out.strip() == "stored"
    r.keeper.start(wait=False)
    wait_for("the upload", lambda: r.keeper.run("get", "/key").out.strip() == "spooled")


def test_latest_neither_drops_nor_uses_unproven_revisions_unasked(new_rig, cleanup):
    r = new_rig("engram")
    proven = max(r.client.put(f"/large/{i}", "v" * 4000) for i in range(1000))
    r.keeper.ok("backup")
    link = Proxy(r.member.client_port, rate=64 << 10)  # a minute for the read of the keys
    cleanup.callback(link.close)
    r.keeper.configure(endpoints=[f"http://127.0.0.1:{link.port}"])
    newest = r.client.put("/last", "words")
    r.keeper.start(wait=False)
    wait_for("a segment", lambda: list(r.keeper.store().rglob("*.seg.manifest")), seconds=50)
    r.keeper.kill()
    r.member.kill()

    assert not r.keeper.fails(UNPROVEN, "get", "/last", "--at", str(newest)).out
    reports = []
    for command in offered(r.keeper.fails(UNPROVEN, "restore", "-o", "json", "--data-dir", str(r.folder / "restored"))):
        reports.append(r.keeper.plain(*command).json)
        shutil.rmtree(r.folder / "restored")
    assert [(report["revision"], report["proven"]) for report in reports] == [(proven, True), (newest, False)]
    left = r.keeper.ok("restore", "--to", "proven", "-o", "json", "--data-dir", str(r.folder / "restored"))
    assert left.json["revision"] == proven and f"revisions {newest}–{newest} are left out" in left.err


@pytest.mark.parametrize("further", [["/three"], pytest.param([], marks=pytest.mark.slow)], ids=["and more", "only those"])
def test_a_time_is_refused_if_a_reverted_cluster_made_the_same_writes_again(new_rig, further):
    r = new_rig("engram")
    first, second = r.keeper, r.another_keeper("second")
    share_store(first, second)
    r.client.put("/common", "v")
    save_copy(r, "image")

    def idle(keeper):
        since = time.time()
        wait_for("an idle time", lambda: time.time() - keeper.metric("rpo_seconds") > since + 1)

    def write(keeper, *more):
        """Returns a time after the first write."""
        keeper.start().stored()
        idle(keeper)  # or else it only knows that the write came after its last run
        keeper.archived(r.member.client().put("/one", "v"))
        between = now()
        for key in ("/two", *more):
            keeper.archived(r.member.client().put(key, "v"))
        idle(keeper)
        keeper.stop()
        return between

    # The first keeper's backups reach the store only after the second has made its own.
    second.ok("backup")
    before = shutil.copytree(first.store(), r.folder / "before")
    between = write(first)
    hidden = first.store().rename(r.folder / "hidden")
    before.rename(first.store())
    put_back(r, "image")
    write(second, *further)
    shutil.copytree(hidden, first.store(), dirs_exist_ok=True)

    refusal = second.fails(UNPROVEN, "export", "--at", between)
    assert [set(state_in(second.plain(*command))) for command in offered(refusal)] == [{"/common"}, {"/common", "/one"}]
