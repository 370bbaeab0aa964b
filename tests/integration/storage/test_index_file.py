"""A start uses member/db-index only for the db that it belongs to, and damage in a db that it does not read is still found."""
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import b64, wait_for
from harness.cluster import Cluster, Node
from harness.db_file import flip
from harness.programs import server_program

QUICK = ["--election-timeout=500", "--heartbeat-interval=50"]
FULL_LOAD = "the index file cannot be used"
MISMATCH = "does not match its checksum"
READY = "ready to serve client requests"
LEASE = 7


def index_of(node: Node) -> Path:
    return Path(node.data_dir, "member/db-index")


def write(node: Node, name: str) -> None:
    node.put(name, "old")
    node.put("gone", "v")
    node.ok("/v3/kv/deleterange", {"key": b64("gone")})
    revision = node.ok("/v3/kv/put", {"key": b64(name), "value": b64("new"), "lease": LEASE})["header"]["revision"]
    node.ok("/v3/kv/compaction", {"revision": revision, "physical": True})


def state_of(node: Node) -> tuple[Any, ...]:
    return (node.everything()["kvs"], node.ok("/v3/maintenance/hashkv")["hash"],
            sorted(node.ok("/v3/lease/timetolive", {"ID": LEASE, "keys": True})["keys"]))


@pytest.fixture
def used(new_member: Callable[..., Node]) -> Node:
    member = new_member(args=QUICK)
    member.ok("/v3/lease/grant", {"ID": LEASE, "TTL": 3600})
    write(member, "first")
    return member


def test_it_is_used_after_a_stop_and_a_defragmentation(used: Node) -> None:
    state = state_of(used)
    assert state_of(used.restart()) == state and not used.says(FULL_LOAD)
    used.ok("/v3/maintenance/defragment")
    assert state_of(used.restart()) == state and not used.says(FULL_LOAD)


def test_it_is_ignored_after_etcd_has_written_the_db(used: Node) -> None:
    engram, used.program = used.program, server_program("etcd")
    write(used.restart(), "theirs")
    state = state_of(used)
    assert not used.says("db-index")
    used.program = engram
    assert state_of(used.restart()) == state and used.output().count(FULL_LOAD) == 1
    assert state_of(used.restart()) == state and not used.says(FULL_LOAD)


def test_it_is_ignored_for_a_db_that_was_swapped_by_hand(used: Node, tmp_path: Path) -> None:
    used.stop()
    common = shutil.copytree(used.data_dir, tmp_path / "common", ignore=shutil.ignore_patterns("*.tmp"))
    write(used.start(), "left")
    state = state_of(used)
    used.stop()
    shutil.copy(common / "member/snap/db", used.db)  # the WAL completes it
    assert state_of(used.start()) == state and used.says(FULL_LOAD)

    used.stop()
    left = index_of(used).read_bytes()
    used.wipe()
    common.rename(used.data_dir)
    write(used.start(), "fork")
    state = state_of(used)
    used.stop()
    index_of(used).write_bytes(left)
    assert state_of(used.start()) == state and used.says(FULL_LOAD)


def fill_large(node: Node) -> None:
    """To above the size that a start audits. The WAL's replay does not reach the first value."""
    node.put("first", "the first value")
    for i in range(130):
        node.put(f"large-{i}", "v" * (1 << 20))
    node.ok("/v3/maintenance/hash")


def damage_first_value(node: Node) -> None:
    with node.db.open("rb") as file:
        start = file.read(8 << 20)
    at = -1
    while (at := start.find(b"the first value", at + 1)) > 0:  # free pages hold earlier copies
        flip(node.db, at)


@pytest.mark.usefixtures("without_autopilot")
def test_a_large_db_is_verified_after_the_start_and_then_refused(new_member: Callable[..., Node]) -> None:
    member = new_member(args=QUICK)
    fill_large(member)
    member.stop()
    damage_first_value(member)
    assert member.start(wait=False).process.wait(60) == 1
    assert member.says("opened backend db") and member.says(MISMATCH) and not member.says(FULL_LOAD)
    assert member.start(wait=False).process.wait(60) == 1
    assert not member.says("opened backend db") and MISMATCH in member.output().splitlines()[-1]
    member.args = [*QUICK, "--engram-salvage-db"]
    assert member.start().get("large-129")["count"] == "1"


def test_a_large_db_is_verified_before_it_founds_a_new_cluster(new_member: Callable[..., Node]) -> None:
    member = new_member(args=QUICK)
    fill_large(member)
    member.stop()
    damage_first_value(member)
    member.args = [*QUICK, "--force-new-cluster"]
    assert member.start(wait=False).process.wait(60) == 1
    assert member.says(MISMATCH) and not member.says("opened backend db")


@pytest.mark.slow
@pytest.mark.parametrize("flag", ["--engram-autopilot", "--engram-auto-repair"])
@pytest.mark.usefixtures("without_autopilot")
def test_a_large_db_is_repaired(cluster: Cluster, flag: str) -> None:
    fill_large(cluster.start_new(3, args=[flag]).leader())
    victim = cluster.followers()[0]
    wait_for("the last value", lambda: victim.get("large-129", serializable=True).get("kvs"))
    victim.stop()
    damage_first_value(victim)
    victim.start(wait=False)
    wait_for("the damage", lambda: victim.says(MISMATCH))
    if flag == "--engram-auto-repair":  # as after damage that any running member finds
        assert victim.process.wait(60) == 1
        victim.start(wait=False)
    wait_for("the repair", lambda: victim.says("replaced the db") and READY in victim.output().split("replaced the db")[1])
    assert victim.get("first")["kvs"][0]["value"] == b64("the first value")
