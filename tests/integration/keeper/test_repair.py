"""Store format 2 with real processes: backups outlive the log, and roll-ups restore as before once a checkpoint has their segments in blocks."""
import json
import shutil
import subprocess

import pytest
from rig import DAMAGED, OK, UNSAFE, b64, tool, wait_for

KEEP_ONE = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


def keys_of(run):
    """What `export` printed, in the form of Client.state."""
    assert run.code == OK, run
    rows = [json.loads(line) for line in run.out.splitlines()]
    return {row["key"]: (b64(row["value"]), row["create_revision"], row["mod_revision"], row["version"], int(row.get("lease", 0))) for row in rows}


def held_runs(keeper):
    """The segments of each roll-up that has three or more, once the files of all are deleted. Only then does a checkpoint have them in blocks."""
    runs = {}
    for o in keeper.json("list", "--all"):
        if o["kind"] == "segment" and o["held_in"]:
            runs.setdefault(o["container"], []).append(o)
    return [run for run in runs.values() if len(run) >= 3 and not any((keeper.store() / o["name"]).exists() for o in run)]


@pytest.fixture
def rolled_up(new_rig):
    """A rig whose keeper has stopped, and {revision: keys} as the cluster had them."""
    r = new_rig("engram", segment=0.1, policy_more=", roll_ups: [3s], parts_stay: 0s", cluster_more=KEEP_ONE.replace("none", "1d"))
    states = {}

    def change():
        revision = r.client.put(f"/key/{len(states) % 3}", f"value {len(states)}")
        states[revision] = r.client.state()[1]
        r.keeper.archived(revision)

    r.keeper.start()
    wait_for("a roll-up", lambda: change() or (r.keeper.objects(kind="1") and held_runs(r.keeper)), seconds=180)
    r.keeper.stop()
    return r, states


def test_backups_outlive_the_whole_log(rolled_up):
    r, states = rolled_up
    keeper = r.keeper
    first = keeper.json("list")[0]["name"]
    keeper.ok("keep", first)
    shutil.rmtree(keeper.state_dir)
    shutil.rmtree(next(keeper.store().rglob("log")))

    bare = ["--store", str(keeper.store()), "--identity", str(keeper.identity), "--trust-any-signer"]
    middle = held_runs(keeper)[0][1]["last_revision"]
    for revision in (middle, max(states)):
        assert keys_of(keeper.plain("export", "--at", str(revision), *bare)) == states[revision]
    assert keeper.plain("export", "--at", "latest", *bare, "--revoked-signer", keeper.signer).code != OK
    assert keeper.json("describe", first)["pinned"]

    assert "head.json" in keeper.fails(DAMAGED, "verify").out
    keeper.fails(DAMAGED, "repair")
    keeper.ok("backup")
    keeper.fails(UNSAFE, "prune", "--yes")
    keeper.ok("verify", "--acknowledge")
    assert keeper.json("repair")["checkpoint"]
    keeper.ok("prune", "--yes")
    assert keys_of(keeper.run("export", "--at", str(middle))) == states[middle]


@pytest.mark.parametrize("by_time", [pytest.param(False, marks=pytest.mark.slow), True])
def test_segments_in_blocks_are_read_and_damaged_one_by_one(rolled_up, by_time):
    r, states = rolled_up
    keeper = r.keeper
    before, hit, after = held_runs(keeper)[0][:3]

    def seen():
        return ({o["name"]: o for o in keeper.json("list", "--all")}, keeper.windows(), keeper.json("history", "/key/1"),
                keys_of(keeper.run("export", "--at", hit["last_seen"])))

    unfolded = seen()
    assert unfolded[3] == states[hit["last_revision"]]
    checkpoint = keeper.store() / keeper.json("repair")["checkpoint"]
    lines = subprocess.run([tool("zstd"), "-dc", str(checkpoint)], capture_output=True, text=True, check=True).stdout
    assert hit["name"] not in lines and f'{hit["container"]}#0' in lines
    assert seen() == unfolded

    for index in keeper.store().rglob("*.index"):
        index.unlink()
    assert keys_of(keeper.run("export", "--at", str(after["last_revision"]))) == states[after["last_revision"]]
    assert ".index" in keeper.fails(DAMAGED, "verify").out
    assert keeper.json("repair")["manifests"]
    assert keeper.json("describe", hit["name"])["plain_sha256"] == hit["plain_sha256"]

    where = hit["held_in"]["store0"]
    roll_up = keeper.store() / where["container"]
    data = bytearray(roll_up.read_bytes())
    data[where["offset"] + hit["stored_bytes"] - 1] ^= 1
    roll_up.write_bytes(data)
    assert keys_of(keeper.run("export", "--at", before["last_seen"] if by_time else str(before["last_revision"]))) == states[before["last_revision"]]
    assert [o["name"] for o in keeper.json("list", "--all") if o["damaged"]] == [hit["name"]], "the reader recorded it"
    assert keeper.run("export", "--at", str(after["last_revision"])).code == DAMAGED
