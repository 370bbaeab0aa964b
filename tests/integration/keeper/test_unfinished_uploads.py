"""An upload is an object, its manifest and its record, in each store at its own pace. Half of one is neither success nor damage."""
import shutil
import subprocess
from collections.abc import Callable

import pytest
import test_three_keepers
from engram_testing import wait_for
from fake_s3 import FakeS3, Request, error
from rig import DAMAGED, HOLE, UNREACHABLE, Keeper
from test_backup_loss import KEEP_ONE, shift_clock
from test_three_keepers import flip

bucket = test_three_keepers.bucket
new_keepers = test_three_keepers.new_keepers


@pytest.fixture
def keeper(new_keeper, member, bucket, tmp_path) -> Keeper:
    """A daemon with the stores `near` and `far`."""
    (tmp_path / "admin.conf").write_text("admin")
    made = new_keeper([member], segment=0, cluster_more=f"bundle: {{paths: [{tmp_path}/admin.conf]}}")
    made.configure(stores=[bucket | {"name": name, "prefix": name} for name in ("near", "far")])
    made.start().stored()
    return made


def is_far_manifest(key: str) -> bool:
    return key.startswith("far/") and key.endswith(".manifest")


def refuse_writes(s3: FakeS3, refused: Callable[[str], bool]) -> None:
    s3.quirk = lambda q: error(403, "AccessDenied") if q.method == "PUT" and refused(q.key) else None


def await_attempts(s3: FakeS3, count: int) -> None:
    s3.requests.clear()
    wait_for("attempts to store the manifest", lambda: sum(q.method == "PUT" and is_far_manifest(q.key) for q in s3.requests) >= count)


def succeeds_once_the_store_works(command: subprocess.Popen[str], s3: FakeS3) -> None:
    assert command.poll() is None, command.communicate()
    s3.quirk = lambda q: None
    output, _ = command.communicate(timeout=120)
    assert command.returncode == 0, output


@pytest.mark.parametrize("command", [["backup"], ["bundle", "take"]], ids=" ".join)
def test_the_manifest_in_another_store_does_not_finish_an_upload(keeper, s3, command) -> None:
    refuse_writes(s3, lambda key: "/log/" in key or is_far_manifest(key))
    waiting = keeper.begin(*command)
    await_attempts(s3, 3)
    succeeds_once_the_store_works(waiting, s3)


def test_verify_waits_for_a_manifest_that_is_under_way(keeper, s3) -> None:
    """Without a record, the manifest in `near` makes the bare object in `far` count as a copy."""
    refuse_writes(s3, lambda key: "/log/" in key or is_far_manifest(key))
    s3.requests.clear()
    backup = keeper.begin("backup")
    wait_for("both uploads", lambda: len({q.key for q in s3.requests if q.method == "PUT" and q.key.endswith(".manifest")}) == 2)
    verify = keeper.begin("verify")
    wait_for("verify to ask again", lambda: sum(q.method == "GET" and is_far_manifest(q.key) and q.key not in s3.versions for q in s3.requests) >= 3)
    succeeds_once_the_store_works(verify, s3)
    assert backup.wait(timeout=120) == 0


@pytest.mark.slow
def test_an_upload_to_one_store_excuses_no_lost_manifest_in_another(keeper, s3) -> None:
    before = s3.objects().keys()
    refuse_writes(s3, lambda key: key.startswith("far/"))
    assert "not yet stored in far" in keeper.fails(UNREACHABLE, "backup", "--timeout", "10s").err
    wait_for("the record", lambda: any(key.endswith(".jsonl") and b'"kind":"full"' in body for key, body in s3.objects().items() if key not in before))
    manifest, = (key for key in s3.objects().keys() - before if key.endswith(".manifest"))
    s3.hide(manifest)
    keeper.fails(DAMAGED, "verify")


def test_the_record_of_another_copy_does_not_finish_an_upload(keeper, s3) -> None:
    first = keeper.json("list")[0]["name"]
    refuse_writes(s3, is_far_manifest)
    waiting = keeper.begin("backup")
    await_attempts(s3, 2)
    keeper.ok("annotate", first, "this sends the log to every store, as a heartbeat does")
    await_attempts(s3, 1)
    succeeds_once_the_store_works(waiting, s3)


def test_backup_does_not_wait_for_a_store_that_is_no_longer_configured(keeper, s3) -> None:
    refuse_writes(s3, lambda key: key.startswith("far/"))
    keeper.configure(stores=keeper.stores[:1])
    keeper.ok("backup", "--timeout", "60s")


def test_a_copy_with_neither_manifest_nor_record_still_restores(new_keeper, member) -> None:
    keeper = new_keeper([member], stores=2, segment=0)
    member.put("/a", "1")
    name = keeper.json("backup")["name"]
    folders = [(keeper.store(i) / name).parents[1] for i in range(2)]
    for lost in (keeper.state_dir, folders[0] / "log", folders[1] / "log", folders[1] / "manifests"):
        shutil.rmtree(lost)
    flip(keeper.store(0) / name)
    assert keeper.json("restore", "--to", "2", "--no-bump", "--snapshot-file", str(keeper.folder / "restored"))["revision"] == 2


def test_backup_outlasts_an_outage_of_all_stores(keeper, s3) -> None:
    s3.quirk = lambda q: error(403, "AccessDenied")
    s3.requests.clear()
    waiting = keeper.begin("backup")
    wait_for("attempts to store the snapshot", lambda: sum(q.method == "PUT" and "/fulls/" in q.key for q in s3.requests) >= 6)
    succeeds_once_the_store_works(waiting, s3)


def test_backup_outlasts_a_listing_that_lags(keeper, s3) -> None:
    before = dict(s3.versions)
    listings = []

    def lag(request: Request):
        if request.query.get("prefix") != "far/prod/":
            return None
        if "continuation-token" not in request.query:
            listings.append(request)
        if len(listings) % 2:
            return None
        present, s3.versions = s3.versions, before
        stale = s3.serve(request)
        s3.versions = present
        return stale

    s3.quirk = lag
    for _ in range(2):
        keeper.ok("backup")
    assert len(listings) >= 3


def test_a_snapshot_that_another_keeper_is_uploading_is_not_written_off(new_keepers, member, s3, bucket) -> None:
    one, two = new_keepers(2, bucket, segment=0)
    first = one.json("backup")["name"]
    two.ok("backup")
    member.put("/a", "2")
    refuse_writes(s3, lambda key: key.endswith(".db.zst.age"))
    late = one.fails(UNREACHABLE, "backup", "--timeout", "5s", "-o", "json").json["name"]
    one.ok("annotate", first, "this sends the log to every store, as a heartbeat does")
    for command in ("copy", "repair"):
        assert late in two.ok(command).err
    assert "has not reached" in two.ok("keep", late).err
    assert two.json("verify", "--all", "--acknowledge")["acknowledged"] == []

    s3.quirk = lambda q: None
    one.ok("backup")
    two.ok("verify", "--all")
    s3.hide(late)
    two.fails(DAMAGED, "verify", "--all")


@pytest.mark.parametrize("refused", ["PUT", "PUT GET HEAD"])
def test_a_pin_counts_only_once_other_keepers_can_see_it(new_keepers, s3, bucket, refused) -> None:
    one, two = new_keepers(2, bucket, segment=0)
    name = one.json("backup")["name"]
    s3.quirk = lambda q: error(403, "AccessDenied") if q.method in refused else None
    for _ in range(2):
        assert "store shared" in one.fails(UNREACHABLE, "keep", name).err
    s3.quirk = lambda q: None
    assert [point["pinned"] for point in two.json("list")] == [False]
    one.ok("keep", name)
    assert [point["pinned"] for point in two.json("list")] == [True]


def test_repeating_a_pin_does_not_confirm_what_a_prune_is_deleting(new_keepers, member, s3, bucket) -> None:
    one, two = new_keepers(2, bucket, segment=0, cluster_more=KEEP_ONE)
    name = two.json("backup")["name"]
    for keeper in (one, two):
        member.put("/a", "later")
        keeper.ok("backup")
    refuse_writes(s3, lambda key: True)
    one.fails(UNREACHABLE, "keep", name)
    s3.quirk = lambda q: error(403, "AccessDenied") if q.method in ("DELETE", "POST") and name in q.key + q.body.decode() else None
    two.run("prune", "--yes")
    assert name in s3.objects() and name not in [point["name"] for point in two.json("list")]
    refuse_writes(s3, lambda key: True)
    one.fails(UNREACHABLE, "keep", name)
    s3.quirk = lambda q: None
    assert "a prune had begun" in one.fails(HOLE, "keep", name).err
    one.ok("repair")
    assert any("/checkpoints/" in key for key in s3.objects())
    assert "a prune had begun" in one.fails(HOLE, "keep", name).err
    shift_clock(one, 25 * 3600)
    one.ok("keep", name)
    shift_clock(one, 0)
    s3.hide(name)
    (one.store() / name).unlink()
    one.fails(DAMAGED, "verify", "--all")
