"""The writing side of the digest: what a run records, and the breaks in history that it finds."""
import base64
import ctypes
import hashlib
import json
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import rig
from rig import Keeper, b64, wait_for
from test_blind_keepers import exported_keys
from test_compacted_position import SERVERS, rig_of

NewRig = Callable[..., Any]


class Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def digest_of(client: Any, revision: int) -> str:
    """As docs/keeper/formats.md defines it."""
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_128bits
    xxh3.restype = Hash128
    total = 0
    for key, (value, *numbers, lease) in client.state(revision)[1].items():
        data = base64.b64decode(value)
        row = b"\x0a" + varint(len(key.encode())) + key.encode()
        row += b"".join(bytes([tag]) + varint(number) for tag, number in zip((0x10, 0x18, 0x20), numbers, strict=True))
        row += (b"\x2a" + varint(len(data)) + data if data else b"") + (b"\x30" + varint(lease) if lease else b"")
        hashed = xxh3(row, ctypes.c_size_t(len(row)))
        total += hashed.high << 64 | hashed.low
    return hashlib.sha256(revision.to_bytes(8, "big") + (total % 2**128).to_bytes(16, "big")).hexdigest()[:16]


def manifests(keeper: Keeper, kind: str) -> list[dict[str, Any]]:
    described = [json.loads(path.read_text().split("\n")[0])["object"] for path in keeper.store().rglob("*.manifest")]
    return sorted((o for o in described if o["kind"] == kind), key=lambda o: int(o["last_revision"]))


def put_all(client: Any, keys: list[str]) -> int:
    return int(rig.revision_of(client.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64(key), "value": b64("v")}} for key in keys]})))


def joining(r: Any, name: str, **options: Any) -> Any:
    other = r.another_keeper(name, **options)
    other.configure(stores=r.keeper.stores, sign=r.keeper.sign, recipients=r.keeper.recipients, identity=r.keeper.identity)
    return other


def copy_disk(r: Any) -> Path:
    r.member.kill()
    image = Path(shutil.copytree(r.member.data_dir, r.folder / "image"))
    r.member.start()
    r.client = r.member.client()
    return image


@pytest.mark.parametrize("server", SERVERS)
def test_snapshots_and_segments_have_the_digest_of_the_member(new_rig: NewRig, server: str) -> None:
    r = rig_of(new_rig, server)
    client = r.member.client()
    for batch in range(4):  # several pages
        put_all(client, [f"/key/{batch}/{i}" for i in range(100)])
    r.keeper.start()
    for run in range(2):
        client.put("/key/0/1", "", client.grant(600))
        client.put("/key/0/2", str(run))
        r.keeper.archived(client.delete(f"/key/{run + 1}/", f"/key/{run + 1}0"))
        r.keeper.archived(client.put("/last", str(run)))
        r.keeper.stop()
        r.keeper.start()

    segments = manifests(r.keeper, "segment")
    assert len({segment["run"] for segment in segments}) == 2
    proven = [o for o in manifests(r.keeper, "full") + segments if "state" in o]
    assert segments[-1] in proven and len(manifests(r.keeper, "full")) == 1
    for o in proven:
        assert o["state"] == digest_of(client, o["last_revision"]), o
    assert segments[-1]["state_before"] == digest_of(client, segments[-1]["first_revision"] - 1)
    printed = r.keeper.ok("restore", "--data-dir", str(r.folder / "restored")).out
    assert [line for line in printed.splitlines() if line.startswith("proof")] == [
        f"proof      matches at rev {segments[-1]['last_revision']} (digest {segments[-1]['state']} of all keys)"]


def test_a_lease_keeps_its_time_to_live_if_the_member_dies_before_the_segment_closes(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=30)
    r.keeper.start().stored()
    lease = r.client.grant(10)
    revision = r.client.put("/lock", "held", lease)
    written = time.time()
    wait_for("the keeper to ask", lambda: time.time() > written + 1)
    r.member.kill()
    r.keeper.archived(revision)
    restored = r.on(r.keeper.restore("latest", "restored")[0]).client()
    assert restored.call("/v3/lease/timetolive", {"ID": str(lease)})["grantedTTL"] == "10"


def end_a_lease_while_the_keeper_is_down(r: rig.Rig, ttl: int) -> tuple[int, int]:
    """The lease, and the revision at which it holds a key."""
    r.keeper.start().archived(r.client.put("before", "v"))
    r.keeper.stop()
    lease = r.client.grant(ttl)
    revision = r.client.put("/lock", "held", lease)
    r.client.call("/v3/lease/revoke", {"ID": str(lease)})
    return lease, revision


def test_a_restore_counts_the_keys_whose_time_to_live_the_archive_lacks(new_rig: NewRig) -> None:
    r = new_rig("engram")
    _, revision = end_a_lease_while_the_keeper_is_down(r, 1000)
    (r.folder / "clock").write_bytes(struct.pack("=q", 90 * 10**9))
    r.keeper.env = {**os.environ, "LD_PRELOAD": rig.SHIFTED_CLOCK, "ENGRAM_CLOCK_FILE": str(r.folder / "clock")}
    r.keeper.start().archived(revision + 1)
    said = [r.keeper.ok("restore", "--to", str(to), "--data-dir", str(r.folder / f"at{to}")).out for to in (revision, revision + 1)]
    assert "TTL is not in the backups: 1." in said[0] and "TTL" not in said[1], said


def test_each_of_many_leases_that_are_looked_up_together_has_its_own_time_to_live(new_rig: NewRig) -> None:
    r = new_rig("etcd")
    r.keeper.start().stored()
    r.keeper.stop()
    leases = {r.client.grant(ttl): ttl for ttl in range(1000, 1200)}
    revision = max(r.client.put(f"/lock/{lease}", "held", lease) for lease in leases)
    r.keeper.start().archived(revision)
    restored = r.on(r.keeper.restore(revision, "restored")[0]).client()
    assert {lease: int(restored.call("/v3/lease/timetolive", {"ID": str(lease)})["grantedTTL"]) for lease in leases} == leases


def test_a_lease_that_ended_while_the_keeper_was_down_does_not_come_back_for_an_hour(new_rig: NewRig) -> None:
    began = time.time()
    r = new_rig("engram")
    lease, revision = end_a_lease_while_the_keeper_is_down(r, 10)
    r.keeper.start().archived(revision + 1)
    restored = r.on(r.keeper.restore(revision, "restored")[0]).client()
    assert int(restored.call("/v3/lease/timetolive", {"ID": str(lease)}).get("grantedTTL", 0)) <= time.time() - began + 2


@pytest.mark.parametrize("first_in", ["the snapshot", "the archive"])
def test_a_lease_id_that_is_granted_again_has_its_new_time_to_live(new_rig: NewRig, first_in: str) -> None:
    r = new_rig("engram", segment=2)
    if first_in == "the archive":
        r.keeper.start().stored()
    first = r.client.put("/lock", "first", r.client.grant(3600, 7))
    if first_in == "the snapshot":
        r.keeper.start().stored()
    r.keeper.archived(r.client.put("/other", "v"))
    r.client.call("/v3/lease/revoke", {"ID": "7"})
    second = r.client.put("/lock", "second", r.client.grant(600, 7))
    r.keeper.archived(second)
    for revision, ttl in ((first, "3600"), (second, "600")):
        restored = r.on(r.keeper.restore(revision, ttl)[0]).client()
        assert restored.call("/v3/lease/timetolive", {"ID": "7"})["grantedTTL"] == ttl


def test_only_the_prefixes_of_kubernetes_are_stored_in_the_clear(new_rig: NewRig) -> None:
    r = new_rig("engram")
    put_all(r.client, [f"/registry/pods/{i}" for i in range(40)] + [f"/sessions/SECRET/{i}" for i in range(12)] + ["SECRET/user"])
    r.keeper.ok("backup")
    r.client.delete("/sessions/", "/sessions0")
    assert "all 12 keys are gone" in r.keeper.fails(rig.UNPROVEN, "backup").err
    stored = b"".join(path.read_bytes() for path in r.keeper.objects())
    assert b"/registry/pods/" in stored and b"SECRET" not in stored and b"sessions" not in stored


def test_the_public_hash_of_a_segment_has_a_salt_of_its_own(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.keeper.start().stored()
    for _ in range(2):
        r.keeper.archived(r.client.put("pin", "1234"))
    salts = set()
    for described in manifests(r.keeper, "segment"):
        sealed = subprocess.check_output([rig.tool("age"), "-d", "-i", r.keeper.identity, r.keeper.store() / described["name"]])
        plain = subprocess.check_output([rig.tool("zstd"), "-d"], input=sealed)
        assert hashlib.sha256(plain).hexdigest() == described["plain_sha256"]
        text = subprocess.check_output([rig.tool("protoc"), "--decode=engramkeeper.Segment", "proto/keeper.proto"], input=plain, cwd=rig.ROOT)
        salts |= {line for line in text.splitlines() if line.strip().startswith(b"salt:")}
    assert len(salts) == 2


def test_keys_that_are_not_text_raise_no_alarm(new_rig: NewRig) -> None:
    r = new_rig("engram")
    for i in range(10):
        r.client.call("/v3/kv/put", {"key": base64.b64encode(b"\xfd/%d" % i).decode()})
    for _ in range(2):
        assert not r.keeper.json("backup")["suspect"]


@pytest.mark.parametrize("keeper_b", ["was down", "lost its state", "runs backup"])
def test_a_reverted_disk_is_a_break_for_a_keeper_that_did_not_archive_what_it_lost(new_rig: NewRig, keeper_b: str) -> None:
    r = new_rig("engram")
    a, b = r.keeper, joining(r, "b")
    a.start().archived(r.client.put("shared", "v"))
    b.start().stored()
    b.stop()
    image = copy_disk(r)
    for _ in range(10):
        lost = r.client.put("lost", "v")
    a.archived(lost)
    a.stop()
    first = a.living()["timeline"]

    r.member.wipe()
    shutil.copytree(image, r.member.data_dir)
    client = r.member.start().client()
    for _ in range(40):
        newest = client.put("new", "v")
    if keeper_b == "lost its state":
        shutil.rmtree(b.state_dir)
    if keeper_b == "runs backup":
        b.fails(rig.UNPROVEN, "backup")
    else:
        b.start()
    wait_for("a new timeline", lambda: (living := b.living())["timeline"] != first and living["windows"])
    [status] = b.json("status")
    assert status["suspect"] and status["last_good"]["revision"] == lost, status
    assert exported_keys(b, "--timeline", first, "--at", str(lost))[0] == {"shared", "lost"}
    assert exported_keys(b, "--timeline", b.living()["timeline"], "--at", str(newest))[0] == {"shared", "new"}


def test_production_does_not_join_the_timeline_of_an_old_image_of_itself(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.keeper.start().archived(r.client.put("shared", "v"))
    image = copy_disk(r)
    for _ in range(20):
        newest = r.client.put("production", "v")
    r.keeper.archived(newest)
    own = r.keeper.living()["timeline"]

    clone = rig.Member("engram", image)
    r.members.append(clone)
    tester = joining(r, "tester")
    tester.configure(endpoints=[clone.start().url])
    clone.client().put("test", "v")
    tester.fails(rig.UNPROVEN, "backup")
    tester.ok("accept")
    clone.kill()

    wait_for("production to be the current timeline again", lambda: r.keeper.living()["timeline"] == own, seconds=60)
    r.keeper.archived(r.client.put("later", "v"))
    assert exported_keys(r.keeper)[0] == {"shared", "production", "later"}


def test_a_member_that_was_forced_out_of_its_cluster_is_a_split(kept_etcd: Callable[..., Any]) -> None:
    cluster, keeper = kept_etcd(3)
    leader, forced = cluster.nodes[0], cluster.nodes[2]
    leader.put("/before", "v")
    assert forced.get("/before")["kvs"]
    keeper.ok("backup")
    forced.stop()
    cluster.isolate(forced)
    forced.args = [*forced.args, "--force-new-cluster"]
    forced.start()
    forced.put("/only-here", "v")
    risks = " ".join(keeper.json("status")[0]["risks"])
    assert "the cluster is split" in risks and "delete its data" not in risks


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_a_change_of_users_is_noted_in_the_next_segment_and_takes_a_snapshot(new_rig: NewRig, kind: str) -> None:
    r = new_rig(kind)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    r.keeper.start().archived(r.client.put("before", "v"))
    r.keeper.archived(r.client.put("before", "w"))
    [base] = manifests(r.keeper, "full")
    assert manifests(r.keeper, "segment")[-1]["rights"] == base["rights"]

    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    r.keeper.archived(r.client.put("after", "v"))
    changed = manifests(r.keeper, "segment")[-1]["rights"]
    assert changed > base["rights"]
    wait_for("a snapshot", lambda: manifests(r.keeper, "full")[-1]["rights"] == changed)


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_a_deleted_user_does_not_come_back_unasked_although_no_write_and_no_snapshot_followed(new_rig: NewRig, kind: str) -> None:
    r = new_rig(kind)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    earlier = r.client.put("large", "v" * 1_000_000)
    r.keeper.ok("backup")
    r.keeper.configure(cluster_more="snapshot_bandwidth: 16KiB/s")
    r.keeper.start().archived(r.client.put("before", "v"))
    r.keeper.restore("latest", "before")

    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    [base], [head] = manifests(r.keeper, "full"), r.keeper.store().glob("prod/*/*/log/head.json")
    wait_for("the head", lambda: json.loads(head.read_text().split("\n")[0]).get("rights", 0) > base["rights"])
    r.keeper.kill()
    r.member.kill()
    assert len(manifests(r.keeper, "full")) == 1
    assert "users or roles changed" in r.keeper.fails(rig.UNPROVEN, "restore", "--data-dir", str(r.folder / "latest")).err
    r.keeper.restore(earlier, "earlier")
    proven = r.keeper.ok("restore", "--to", "proven", "-o", "json", "--data-dir", str(r.folder / "proven"))
    assert proven.json["revision"] == earlier and "that change is left out, and so are revisions" in proven.err
    assert "repeat those changes" in r.keeper.ok("restore", "--unproven", "--data-dir", str(r.folder / "latest")).out


@pytest.mark.parametrize("writes", [0, 5])
def test_proven_is_the_newest_point_before_users_changed(new_rig: NewRig, writes: int) -> None:
    r = new_rig("engram")
    newest = r.client.put("large", "v" * 1_000_000)
    r.keeper.ok("backup")
    base = newest
    r.keeper.configure(cluster_more="snapshot_bandwidth: 16KiB/s")
    r.keeper.start()
    for i in range(writes):
        newest = r.client.put("before", str(i))
        r.keeper.archived(newest)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    if writes:
        newest = r.client.put("after", "v")
        r.keeper.archived(newest)
    wait_for("a refusal", lambda: r.keeper.run("restore", "--data-dir", str(r.folder / f"latest-{time.time_ns()}")).code == rig.UNPROVEN)
    r.keeper.kill()
    revision = r.keeper.restore("proven", "proven")[1]["revision"]
    assert base + max(0, writes - 1) <= revision <= base + writes
    for later in range(revision + 1, newest + 1):
        r.keeper.fails(rig.UNPROVEN, "restore", "--to", str(later), "--data-dir", str(r.folder / "later"))


def test_a_deleted_user_does_not_come_back_unasked_with_the_snapshot_before_a_damaged_one(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=0)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    r.keeper.ok("backup")
    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    newest = r.keeper.store() / r.keeper.json("backup")["name"]
    newest.write_bytes(bytes(newest.stat().st_size))
    for _ in ("the restore finds the damage", "it is known"):
        assert "users or roles changed" in r.keeper.fails(rig.UNPROVEN, "restore", "--data-dir", str(r.folder / "restored")).err


def test_a_time_at_which_users_may_have_changed_unwatched_is_refused(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=0)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    r.keeper.ok("backup")
    unchanged = datetime.now(UTC).isoformat()
    r.keeper.ok("backup")
    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    deleted = datetime.now(UTC).isoformat()
    between = r.client.put("a", "1")
    r.client.put("a", "2")
    r.keeper.ok("backup")
    r.keeper.fails(rig.UNPROVEN, "restore", "--to", str(between), "--data-dir", str(r.folder / "between"))
    r.keeper.restore(unchanged, "unchanged")
    assert "users or roles changed" in r.keeper.fails(rig.UNPROVEN, "restore", "--to", deleted, "--data-dir", str(r.folder / "deleted")).err
    r.keeper.restore("latest", "latest")


def test_the_moment_after_a_user_was_deleted_on_an_idle_cluster_is_refused(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    r.keeper.start().archived(r.client.put("a", "1"))
    before = datetime.now(UTC).isoformat()
    # Each look of the keeper is a raft entry.
    index = int(r.client.call("/v3/maintenance/status", {})["raftIndex"])
    wait_for("its looks", lambda: int(r.client.call("/v3/maintenance/status", {})["raftIndex"]) >= index + 3)
    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    deleted = datetime.now(UTC).isoformat()
    wait_for("a snapshot without the user", lambda: any("former_rights" in one for one in manifests(r.keeper, "full")))
    r.keeper.archived(r.client.put("a", "2"))
    r.keeper.restore(before, "before")
    assert "users or roles changed" in r.keeper.fails(rig.UNPROVEN, "restore", "--to", deleted, "--data-dir", str(r.folder / "deleted")).err


def test_backups_go_on_with_an_empty_writer_file(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.keeper.ok("backup")
    (r.keeper.state_dir / "writer").write_text("")
    r.keeper.start().archived(r.client.put("a", "afterwards"))
    assert r.keeper.ok("get", "a", "--at", "latest").out.strip() == "afterwards"


def test_a_cluster_whose_users_have_changed_is_not_taken_for_unchanged(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=0)
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    r.keeper.ok("backup")
    assert r.keeper.restore("now", "before")[1]["loss_exact"]
    r.client.call("/v3/auth/user/delete", {"name": "bob"})
    assert "other users or roles" in r.keeper.fails(rig.HOLE, "restore", "--to", "now", "--data-dir", str(r.folder / "now")).err
    assert not r.keeper.restore("latest", "after")[1]["loss_exact"]


def test_latest_is_no_earlier_point_once_the_loss_of_its_segment_is_recorded(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.keeper.start().stored()
    left = r.client.put("a", "earlier")
    r.keeper.archived(left)
    r.keeper.archived(r.client.put("a", "newest"))
    r.keeper.stop()
    (r.keeper.store() / manifests(r.keeper, "segment")[-1]["name"]).unlink()
    r.keeper.fails(rig.DAMAGED, "restore", "--data-dir", str(r.folder / "restored"))
    for command in (["restore", "--data-dir", str(r.folder / "restored")], ["get", "a", "--at", "latest"], ["drill", "run"]):
        assert f" {left}" in r.keeper.fails(rig.DAMAGED, *command).err.splitlines()[-1]
    assert r.keeper.ok("get", "a", "--at", str(left)).out.strip() == "earlier"
    r.keeper.ok("backup")
    assert r.keeper.ok("get", "a", "--at", "latest").out.strip() == "newest"


@pytest.mark.slow
def test_a_downgrade_takes_a_snapshot(new_rig: NewRig) -> None:
    r = new_rig("etcd")
    r.keeper.start().archived(r.client.put("a", "v"))
    r.client.call("/v3/maintenance/downgrade", {"action": "ENABLE", "version": "3.6"})
    wait_for("a snapshot for 3.6", lambda: any(o["storage_version"] == "3.6.0" for o in manifests(r.keeper, "full")), seconds=60)
    assert "it needs Engram, or etcd 3.6 or later" in r.keeper.ok("restore", "--data-dir", str(r.folder / "restored")).out


def test_a_cluster_with_the_backed_up_revision_and_other_data_is_not_taken_for_unchanged(new_rig: NewRig) -> None:
    r = new_rig("engram", segment=0)
    image = copy_disk(r)
    revision = r.client.put("a", "backed up")
    r.keeper.ok("backup")
    assert r.keeper.ok("get", "a", "--at", "now").out.strip() == "backed up"
    assert r.keeper.restore("latest", "before")[1]["loss_exact"] and r.keeper.json("drill", "run")["rpo_seconds"] == 0
    assert r.keeper.json("plan", "--to", str(revision))["loss_exact"]

    r.replace(image)
    assert r.client.put("a", "other") == revision
    for _ in range(20):  # so that the raft index has not fallen
        r.client.grant(600)
    assert "other data at revision" in r.keeper.fails(rig.HOLE, "get", "a", "--at", "now").err
    assert not r.keeper.restore("latest", "after")[1]["loss_exact"] and r.keeper.json("drill", "run")["rpo_seconds"] > 0
    assert not r.keeper.json("plan", "--to", str(revision))["loss_exact"]


@pytest.mark.parametrize("removed", [".", "clusters/prod/spool", "logs"])
def test_a_daemon_whose_state_is_removed_ends_and_the_next_one_goes_on(new_rig: NewRig, removed: str) -> None:
    r = new_rig("engram")
    r.keeper.start().archived(r.client.put("a", "v"))
    (r.keeper.state_dir / removed).resolve().rename(r.folder / "removed")
    r.client.put("b", "v")
    assert r.keeper.daemon.wait(timeout=60) == rig.UNREACHABLE and "were removed while the daemon ran" in r.keeper.log()
    r.keeper.start().archived(r.client.put("c", "v"))
    assert exported_keys(r.keeper)[0] == {"a", "b", "c"}


def test_a_daemon_that_starts_while_its_only_store_is_away_spools(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.keeper.start().archived(r.client.put("a", "v"))
    r.keeper.stop()
    away = r.keeper.store().rename(r.folder / "away")
    r.keeper.start(wait=False)
    spooled = r.client.put("b", "v")
    wait_for("the archive", lambda: r.keeper.metric("archived_revision") == spooled)
    r.client.compact(r.client.put("b", "w"))
    away.rename(r.keeper.store())
    r.keeper.archived(r.client.put("c", "v"))
    r.keeper.ok("backup")
    assert not r.keeper.living()["holes"]
    assert exported_keys(r.keeper, "--at", str(spooled))[0] == {"a", "b"}
