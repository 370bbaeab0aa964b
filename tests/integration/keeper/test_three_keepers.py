"""A keeper on each node, with the same keys, a shared store and a disk each: routine events need no person."""
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import wait_for
from fake_s3 import SECRET_KEY, FakeS3, error
from rig import DAMAGED, UNPROVEN, UNREACHABLE, Keeper, Run
from test_backup_loss import KEEP_ONE, shift_clock

DISK, SHARED = 0, 1


@pytest.fixture
def new_keepers(new_keeper: Callable[..., Keeper], member: Any, store: dict[str, str]) -> Callable[..., list[Keeper]]:
    """As `init` and `init --join` set them up, but for the hosts' names: here the disks' paths differ."""
    def make(count: int, shared: dict[str, Any] = store, **options: Any) -> list[Keeper]:
        keepers = [new_keeper([member], **options) for _ in range(count)]
        first = keepers[0]
        for keeper in keepers:
            keeper.configure(stores=[keeper.stores[DISK], shared], sign=first.sign, recipients=first.recipients, identity=first.identity)
        return keepers
    member.put("/a", "1")
    return make


@pytest.fixture
def bucket(s3: FakeS3, tmp_path: Path) -> dict[str, Any]:
    (tmp_path / "credentials").write_text(f"aws_access_key_id = tester\naws_secret_access_key = {SECRET_KEY}\n")
    (tmp_path / "credentials").chmod(0o600)
    return {"name": "shared", "type": "s3", "endpoint": s3.url, "bucket": "backups", "credentials_file": str(tmp_path / "credentials")}


def risks(keeper: Keeper) -> list[str]:
    return list(keeper.json("status")[0]["risks"])


def from_disk(keeper: Keeper, *command: str) -> Run:
    """As on a new machine, to which only this node's disk was brought."""
    return keeper.plain(*command, "--store", str(keeper.store(DISK)), "--identity", str(keeper.identity), "--trusted-signer", signer_of(keeper))


def signer_of(keeper: Keeper) -> str:
    return keeper.sign.read_text().splitlines()[0]


def flip(path: Path) -> bytes:
    """Returns the right content."""
    right = path.read_bytes()
    path.chmod(0o600)
    path.write_bytes(right[:-1] + bytes([right[-1] ^ 1]))
    return right


def test_a_snapshot_on_its_way_to_the_shared_store_is_no_loss_to_the_others(new_keepers, member, s3, bucket) -> None:
    one, two = new_keepers(2, bucket, segment=0)
    first = one.json("backup")["name"]
    two.ok("backup")
    member.put("/a", "2")
    s3.quirk = lambda q: error(403, "AccessDenied") if q.method == "PUT" and q.key.endswith(".db.zst.age") else None
    one.start()
    one.fails(UNREACHABLE, "backup", "--timeout", "1s")
    wait_for("the copy on the disk", lambda: len(one.json("list")) == 3)
    one.stop()
    one.ok("annotate", first, "this sends the log to every store, as a heartbeat does")
    assert len(two.json("list")) == 3
    assert risks(two) == []
    two.ok("prune")
    assert any("1 copy missing" in risk for risk in risks(one))


def test_a_copy_that_another_keeper_found_damaged_is_repaired_before_the_next_pass(new_keepers, store) -> None:
    one, two = new_keepers(2, segment=0, cluster_more="verify: {every: 7d}")
    one.start()
    wait_for("the first passes", lambda: one.log().count("read back all that a store keeps") == 2)
    one.stored()
    snapshot, = one.objects(SHARED, "fulls")
    right = flip(snapshot)
    two.ok("backup")
    two.run("verify", "--all")
    wait_for("the repair", lambda: "repaired a damaged copy" in one.log(), seconds=300)
    assert snapshot.read_bytes() == right
    assert risks(two) == []


def test_a_repair_counts_whichever_keeper_found_the_damage(new_keepers) -> None:
    keepers = new_keepers(2, segment=0)
    names = [keeper.json("backup")["name"] for keeper in keepers]
    for name, owner, finder in zip(names, keepers, reversed(keepers), strict=True):
        flip(owner.store(SHARED) / name)
        finder.fails(DAMAGED, "verify", "--all")
        owner.ok("copy")
        assert risks(finder) == risks(owner) == []


def test_each_disk_alone_shows_that_the_cluster_was_wiped(new_keepers, member) -> None:
    keepers = new_keepers(2, segment=0)
    for keeper in keepers:
        keeper.ok("backup")
    member.wipe()
    member.start()
    for keeper in keepers:
        keeper.fails(UNPROVEN, "backup")
    for keeper in keepers:
        assert from_disk(keeper, "export").code == UNPROVEN
    keepers[0].ok("accept")
    for keeper in keepers:
        keeper.ok("backup")
        keeper.ok("status", "--check")
        assert from_disk(keeper, "export").code == 0


def test_an_alarm_that_was_accepted_on_another_node_ends_on_this_disk_too(new_keepers, member) -> None:
    one, two = new_keepers(2, segment=0)
    one.ok("backup")
    member.wipe()
    member.start()
    one.fails(UNPROVEN, "backup")
    two.ok("accept")
    one.ok("backup")
    assert from_disk(one, "export").code == 0


def delete_most_keys(member: Any, keepers: list[Keeper]) -> None:
    for i in range(20):
        member.put(f"/registry/secrets/{i}", "x")
    for keeper in keepers:
        keeper.ok("backup")
    member.call("/v3/kv/deleterange", {"key": "L3JlZ2lzdHJ5Lw==", "range_end": "L3JlZ2lzdHJ5MA=="})


def test_each_disk_alone_shows_a_loss_of_keys(new_keepers, member) -> None:
    keepers = new_keepers(2, segment=0)
    delete_most_keys(member, keepers)
    for keeper in keepers:
        keeper.fails(UNPROVEN, "backup")
    for keeper in keepers:
        assert from_disk(keeper, "export").code == UNPROVEN
    keepers[0].ok("accept")
    for keeper in keepers:
        keeper.ok("backup")
        keeper.ok("status", "--check")
        assert from_disk(keeper, "export").code == 0


def test_a_loss_of_keys_is_accepted_once_for_all_keepers(new_keepers, member) -> None:
    one, two = new_keepers(2, segment=0)
    two.start()
    wait_for("protection", lambda: two.metric("protected") == 1)
    delete_most_keys(member, [one, two])
    one.fails(UNPROVEN, "backup")
    one.ok("accept")
    two.ok("backup")
    assert risks(one) == []


def test_a_disk_with_a_checkpoint_does_not_miss_the_logs_of_other_nodes(new_keepers, member) -> None:
    one, two = new_keepers(2, policy_more=", roll_ups: [1s]")
    name = one.json("backup")["name"]
    member.put("/a", "2")
    two.ok("backup")
    one.ok("repair")  # writes a checkpoint
    two.start()
    wait_for("its copy on the other disk", lambda: two.objects(DISK, "checkpoints"))
    two.stop()
    verified = from_disk(two, "verify", "--all")
    assert verified.code == 0 and "head.json" not in verified.err, verified

    shutil.rmtree((one.store(SHARED) / name).parents[1])
    verified = one.plain("verify", "--store", str(one.store(SHARED)), "--trusted-signer", signer_of(one))
    assert verified.code == DAMAGED and "head.json" in verified.out, f"a log that the store had is not missed: {verified}"


def test_a_pass_that_could_not_read_an_object_is_repeated(new_keepers, s3, bucket) -> None:
    one, = new_keepers(1, bucket, segment=0, cluster_more="verify: {every: 7d}")
    one.ok("backup")
    s3.quirk = lambda q: error(403, "AccessDenied") if q.method == "GET" and q.key.endswith(".db.zst.age") else None
    one.start()
    wait_for("the failure", lambda: "cannot read back an object" in one.log())
    s3.quirk = lambda q: None
    wait_for("both passes", lambda: one.log().count("read back all that a store keeps") == 2, seconds=300)


def test_an_object_that_a_store_never_serves_does_not_stop_the_pass(new_keepers, member, s3, bucket) -> None:
    one, = new_keepers(1, bucket, segment=0, cluster_more="verify: {every: 7d}")
    first = one.json("backup")["name"]
    member.put("/a", "2")
    second = one.json("backup")["name"]
    right = s3.objects()[second]
    s3.versions[second][-1].body = right[:-1] + bytes([right[-1] ^ 1])
    s3.quirk = lambda q: error(500, "InternalError") if q.method == "GET" and q.key == first else None
    one.start()
    wait_for("the next object", lambda: "repaired a damaged copy" in one.log() or "interrupted" in one.log(), seconds=300)
    assert s3.objects()[second] == right
    assert "cannot read back an object" in one.log()
    wait_for("the pass over the disk", lambda: "read back all that a store keeps" in one.log(), seconds=300)
    one.stop()
    assert one.log().count("read back all that a store keeps") == 1, "the pass over the bucket does not count"


def test_a_disk_keeps_its_newest_snapshot_without_an_alarm(new_keepers, member) -> None:
    one, two = new_keepers(2, segment=0, cluster_more=KEEP_ONE)
    for round_ in range(2):
        for keeper in (one, two):
            member.put("/a", str(round_))
            keeper.ok("backup")
    newest = one.objects(DISK, "fulls")[-1]
    deleted = [Path(deletion["name"]).name for deletion in one.json("prune", "--yes")]
    assert len(deleted) == 2 and newest.name not in deleted
    for keeper in (two, one):
        keeper.ok("prune", "--yes")
        assert [path for path in one.objects(DISK, "fulls") if path.name.endswith(".age")] == [newest]
    one.ok("backup")
    one.ok("prune", "--yes")
    assert not newest.exists()


@pytest.mark.parametrize("idle", [False, True])
def test_a_disk_is_pruned_although_another_keeper_always_has_the_newer_snapshot(new_keepers, member, idle) -> None:
    one, two = new_keepers(2, segment=0, full="1h", cluster_more=KEEP_ONE)
    for round_ in range(2):
        own = one.json("backup")["name"]
        if not idle:
            member.put("/a", str(round_))
        two.ok("backup")
        for keeper in (two, one):
            keeper.ok("prune", "--yes")
        assert [path.name for path in one.objects(DISK, "fulls") if path.name.endswith(".age")] == [Path(own).name]
        assert risks(one) == []

    member.put("/a", "later")
    shift_clock(two, 8 * 86400)
    two.ok("backup")
    assert own in [deletion["name"] for deletion in two.json("prune", "--yes", "--clock-is-right")], "that host is gone"
    shift_clock(one, 8 * 86400)
    one.ok("prune", "--yes", "--clock-is-right")
    assert (one.store(DISK) / own).exists()
