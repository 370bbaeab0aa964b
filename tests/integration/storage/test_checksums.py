"""No damaged byte of a db is served or backed up, the scrub finds it, and an intact db raises no alarm."""
import base64
import contextlib
import http.client
import os
import random
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from engram_testing import BIN, ROOT, b64, wait_for
from harness.cluster import Cluster, Node
from harness.db_file import PAGE, flip, newest_meta, pages_in_use
from harness.programs import release_program, server_program

pytestmark = pytest.mark.usefixtures("without_autopilot")
SLOW = pytest.mark.slow
SCRUB = "--engram-scrub-interval=100ms"
QUICK = ["--election-timeout=500", "--heartbeat-interval=50"]
SALVAGE = "--engram-salvage-db"
MISMATCH = "does not match its checksum"
SCRUBBED = "scrubbed the db and the WAL"
REBUILT = "its checksums are computed anew"
READY = "ready to serve client requests"
DATA = {f"key-{i:03}": f"value-{i:03}." * (900 if i % 40 == 39 else 30) for i in range(130)}
NewMember = Callable[..., Node]


def run(program: str, *args: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([f"{BIN}/{program}", *map(str, args)], capture_output=True, text=True, timeout=120, check=False)


def commit(node: Node) -> None:
    wait_for("the storage version", lambda: node.status().get("storageVersion"))
    node.ok("/v3/maintenance/hash")


def fill(node: Node) -> Node:
    for key, value in DATA.items():
        node.put(key, value)
    commit(node)
    return node


def served(node: Node, key: str = "key-", end: str = "key.") -> dict[str, str] | None:
    with contextlib.suppress(OSError, http.client.HTTPException):
        status, body = node.call("/v3/kv/range", {"key": b64(key), "range_end": b64(end), "serializable": True})
        if status == 200:
            return {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv["value"]).decode() for kv in body.get("kvs", [])}
    return None


def flip_value(node: Node, key: str) -> int:
    db = node.db.read_bytes()
    at = max(db.find(key.replace("key", "value").encode(), page * PAGE, (page + 1) * PAGE) for page in pages_in_use(db))
    assert at > 0
    flip(node.db, at)
    return at // PAGE


def flip_anything(node: Node, rng: random.Random) -> tuple[int, int]:
    at, mask = rng.choice(pages_in_use(node.db.read_bytes())) * PAGE + rng.randrange(rng.choice([64, PAGE])), rng.randrange(1, 256)
    print(f"{node.name}: page {at // PAGE}, byte {at % PAGE}, mask {mask}")
    flip(node.db, at, mask)
    return at, mask


def last_words(node: Node) -> str:
    assert node.process.wait(60) == 1
    return next(line for line in node.output().splitlines() if '"level":"fatal"' in line)


def files_of(node: Node) -> dict[Path, tuple[int, int]]:
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in Path(node.data_dir).rglob("*") if path.is_file()}


def found_damage(node: Node, file: str) -> bool:
    page = node.http("GET", "/metrics")[2].decode()
    return float(page.split(f'engram_damage_found_timestamp_seconds{{file="{file}"}}')[1].split()[0]) > 0


def await_scrub(node: Node) -> None:
    """Until one has begun and ended."""
    before = node.output().count(SCRUBBED)
    wait_for("a scrub", lambda: node.output().count(SCRUBBED) > before + 1 or node.died())


@pytest.mark.parametrize("flips", [12, pytest.param(1000, marks=SLOW)])
def test_no_flip_is_served_or_backed_up_and_each_is_found(member: Node, tmp_path: Path, seed: int, flips: int) -> None:
    rng = random.Random(seed)
    fill(member).stop()
    for turn in range(flips):
        finder = ("start", "scrub", "reads")[turn % 3]
        member.args = [SCRUB] if finder == "scrub" else []
        if finder != "start":
            commit(member.start())
        at, mask = flip_anything(member, rng)
        if finder == "start":
            before = files_of(member)
            assert f"page {at // PAGE} {MISMATCH}" in run("engramutl", "check", member.data_dir).stdout
            last_words(member.start(wait=False))
            assert not member.says(READY) and files_of(member) == before
        elif finder == "scrub":
            await_scrub(member)
            assert member.died()
        else:
            for key in rng.sample(sorted(DATA), 10):
                assert served(member, key, "") in (None, {key: DATA[key]})
            if (everything := served(member)) is not None:
                assert everything == DATA
                assert run("engramctl", "--endpoints", member.endpoint, "snapshot", "save", tmp_path / "s.db").returncode != 0
        assert f"page {at // PAGE} {MISMATCH}" in last_words(member)
        flip(member.db, at, mask)
    assert served(member.start()) == DATA


@pytest.mark.parametrize("flips", [2, pytest.param(100, marks=SLOW)])
def test_a_cluster_heals_each_flip(cluster: Cluster, seed: int, flips: int) -> None:
    rng = random.Random(seed)
    fill(cluster.start_new(3, args=[*QUICK, SCRUB, "--engram-autopilot"]).leader())
    for turn in range(flips):
        cluster.check_equal()
        victim = cluster.leader() if turn % 4 == 0 else rng.choice(cluster.nodes)
        commit(victim)
        if turn % 2:
            victim.stop()
        victim.log_start = Path(victim.log_path).stat().st_size
        flip_anything(victim, rng)
        assert served(victim) in (None, DATA)
        if turn % 2:
            victim.start(wait=False)
        assert victim.await_ready().says(MISMATCH) and victim.says("replaced the db")
        assert served(victim) == DATA and found_damage(victim, "db")
    cluster.check_equal()


@pytest.mark.parametrize("role", ["leader", pytest.param("follower", marks=SLOW)])
def test_a_damaged_member_heals_from_one_voter_and_completes_the_quorum(cluster: Cluster, role: str) -> None:
    fill(cluster.start_new(3, args=[*QUICK, "--engram-autopilot"]).leader())
    cluster.check_equal()
    follower, absent = cluster.followers()
    victim = cluster.leader() if role == "leader" else follower
    own_id = victim.status()["header"]["member_id"]
    absent.stop()
    victim.put("later", "v")
    victim.stop()
    flip_value(victim, "key-050")
    assert served(victim.start()) == DATA and victim.says("no majority has confirmed yet")
    assert victim.get("later")["header"]["member_id"] == own_id and Path(victim.data_dir, "member/replaced.db").exists()
    assert not victim.says("checking passed")
    absent.start()
    wait_for("the third member's word", lambda: victim.says("a majority has confirmed"))


@SLOW
def test_a_voter_that_has_restarted_without_a_quorum_repairs_a_damaged_member(cluster: Cluster) -> None:
    donor, victim, _ = cluster.start_new(3, args=[*QUICK, "--engram-autopilot"]).nodes
    fill(donor)
    cluster.check_equal()
    victim.stop()
    cluster.kill_all()
    flip_value(victim, "key-050")
    donor.start(wait=False)
    assert served(victim.start()) == DATA
    donor.await_ready().put("goes", "on")


def test_the_scrub_stops_no_member_that_the_quorum_needs(cluster: Cluster) -> None:
    fill(cluster.start_new(3, args=[*QUICK, SCRUB, "--engram-autopilot"]).leader())
    cluster.check_equal()
    victim, absent = cluster.followers()
    commit(victim)
    absent.stop()
    wait_for("the lost connection", lambda: victim.says("peer became inactive"))
    flip_value(victim, "key-050")
    wait_for("two scrubs", lambda: victim.output().count("The quorum needs this member") > 1)
    victim.put("later", "v")
    assert found_damage(victim, "db") and not victim.says(MISMATCH)
    victim.log_start = Path(victim.log_path).stat().st_size
    absent.start()
    assert victim.await_ready().says("replaced the db") and served(victim) == DATA


@SLOW
def test_a_spared_member_does_not_wait_for_the_next_scrub(cluster: Cluster) -> None:
    """A pass starts 20 s after the one before."""
    fill(cluster.start_new(3, args=[*QUICK, "--engram-scrub-interval=8m", "--engram-autopilot"]).leader())
    cluster.check_equal()
    victim, absent = cluster.followers()
    commit(victim)
    absent.stop()
    flip_value(victim, "key-050")
    wait_for("the scrub", lambda: victim.says("The quorum needs this member"))
    absent.start()
    wait_for("the repair", lambda: victim.says("replaced the db"), seconds=15)


@SLOW
def test_a_failed_repair_is_tried_again_while_a_replacement_has_to_wait(cluster: Cluster) -> None:
    fill(cluster.start_new(3, args=[*QUICK, "--strict-reconfig-check=false", "--engram-autopilot"]).leader())
    cluster.check_equal()
    victim, absent = cluster.followers()
    cluster.join("takes-the-place", learner=True, via=victim).await_ready()
    commit(victim)
    absent.stop()
    victim.stop()
    victim.db.write_bytes(b"garbage" * 4096)  # no checksum proves it wrong
    victim.start(wait=False)
    wait_for("the failure", lambda: victim.says("automatic repair failed"), seconds=120)
    absent.start()
    assert victim.await_ready().says("replaced the db") and served(victim) == DATA


def test_a_damaged_leader_hands_over_before_a_wiped_member_needs_its_db(cluster: Cluster) -> None:
    victim = fill(cluster.start_new(3, args=[*QUICK, SCRUB, "--engram-autopilot", "--snapshot-count=20", "--snapshot-catchup-entries=5"]).leader())
    cluster.check_equal()
    intact, wiped = cluster.followers()
    wiped.wipe()
    wait_for("the lost connection", lambda: victim.says("peer became inactive"))
    flip_value(victim, "key-050")
    wait_for("the hand-over", lambda: (status := intact.status()).get("leader") == status["header"]["member_id"])
    victim.log_start = Path(victim.log_path).stat().st_size
    assert served(wiped.start()) == DATA
    assert victim.await_ready().says("replaced the db") and served(victim) == DATA


def leave_behind(cluster: Cluster) -> Node:
    """Returns a stopped member that needs a snapshot."""
    *_, behind = cluster.start_new(3, args=[*QUICK, "--snapshot-count=20", "--snapshot-catchup-entries=5"]).nodes
    # As in etcd, the first version is decided only while all members respond.
    wait_for("the storage version", lambda: cluster.leader().status().get("storageVersion"))
    behind.stop()
    fill(cluster.leader())
    return behind


def test_a_snapshot_that_is_damaged_in_transit_is_sent_again(new_cluster: Callable[..., Cluster]) -> None:
    behind = leave_behind(new_cluster(proxied=True))
    behind.proxy.change = lambda data: data.replace(b"value-050", b"VALUE-050")
    behind.start(wait=False)
    wait_for("the refusal", lambda: behind.says(MISMATCH))
    behind.proxy.change = bytes
    assert served(behind.await_ready()) == DATA


def test_check_reads_the_received_db_that_a_start_would_use(cluster: Cluster) -> None:
    behind = leave_behind(cluster)
    own = behind.db.read_bytes()
    behind.start().stop()
    # As after a crash between the snapshot's WAL record and its installation.
    newest = max(behind.db.parent.glob("*.snap"))
    received = behind.db.rename(behind.db.with_name(newest.name.split("-")[1] + ".db"))
    behind.db.write_bytes(own)
    assert run("engramutl", "check", behind.data_dir).returncode == 0
    flip(received, pages_in_use(received.read_bytes())[1] * PAGE + 100)
    checked = run("engramutl", "check", behind.data_dir)
    assert checked.returncode != 0 and f"{received.name}: page" in checked.stdout


@pytest.mark.parametrize(("path", "body"), [
    ("/v3/kv/put", {"key": b64("key-050"), "ignore_value": True}),
    ("/v3/kv/range", {"key": b64("key-"), "range_end": b64("key."), "sort_target": "VALUE"}),
    ("/v3/watch", {"create_request": {"key": b64("key-050"), "start_revision": 1}}),
    ("/v3/maintenance/defragment", {}),
    ("/v3/maintenance/hashkv", {}),
    ("/v3/maintenance/snapshot", {}),
])
def test_each_use_of_a_damaged_page_ends_the_member(member: Node, path: str, body: object) -> None:
    assert served(fill(member)) == DATA
    page = flip_value(member, "key-050")
    with pytest.raises((OSError, http.client.HTTPException)):
        member.call(path, body)
    for line in (last_words(member), last_words(member.start(wait=False))):
        assert f"page {page} {MISMATCH}" in line and "engramutl check" in line and "engram-keeper restore" in line
    assert not member.says("key-050")


@pytest.mark.parametrize("place", ["value", "root"])
def test_a_lone_member_with_autopilot_keeps_its_files_and_says_why(new_member: NewMember, place: str) -> None:
    member = fill(new_member(args=[*QUICK, SCRUB, "--engram-autopilot"]))
    if place == "value":
        flip_value(member, "key-050")
    else:
        flip(member.db, pages_in_use(member.db.read_bytes())[0] * PAGE)
    assert MISMATCH in last_words(member) and SALVAGE in last_words(member)
    assert member.db.exists() and not list(Path(member.data_dir).glob("replaced/member*"))


def test_the_offline_tools_give_damage_no_new_checksum(member: Node, tmp_path: Path) -> None:
    fill(member).stop()
    flip_value(member, "key-050")
    for command in (["defrag"], ["migrate", "--target-version=3.6", "--force"]):
        refused = run("engramutl", *command, "--data-dir", member.data_dir)
        assert refused.returncode != 0 and MISMATCH in refused.stderr
    restore = ("engramutl", "snapshot", "restore", member.db, "--skip-hash-check", "--data-dir", tmp_path / "restored")
    refused = run(*restore)
    assert refused.returncode != 0 and all(words in refused.stderr for words in (MISMATCH, "key-050", "--accept-damage"))
    assert not (tmp_path / "restored").exists()
    forced = run(*restore, "--accept-damage")
    assert forced.returncode == 0 and "restoring damaged data" in forced.stderr and "key-050" in forced.stderr


@pytest.mark.parametrize("place", ["value", "meta"])
def test_status_and_hashkv_refuse_a_damaged_db_file(member: Node, tmp_path: Path, place: str) -> None:
    fill(member).stop()
    commands = (["snapshot", "status"], ["hashkv"])
    assert all(run("engramutl", *command, member.db).returncode == 0 for command in commands)
    if place == "value":
        finding = f"page {flip_value(member, 'key-050')} {MISMATCH}"
    else:
        flip(member.db, 40)
        finding = "meta page 0 is damaged"
    for db in (member.db, shutil.copy(member.db, tmp_path / "without-its-checksum-file")):
        for command in commands:
            refused = run("engramutl", *command, db)
            assert (refused.returncode, refused.stdout) == (1, "") and finding in refused.stderr


@pytest.mark.parametrize("place", ["key-050", "key-129", "root", "branch"])
def test_a_lone_member_starts_on_what_is_left(member: Node, place: str) -> None:
    revision = int(fill(member).status()["header"]["revision"])
    member.stop()
    if place in DATA:
        flip_value(member, place)
    else:
        flip(member.db, pages_in_use(member.db.read_bytes())[place == "branch"] * PAGE + 24)
    damaged = member.db.read_bytes()
    assert MISMATCH in last_words(member.start(wait=False))
    named = run("engramutl", "check", member.data_dir).stdout
    member.args = [SALVAGE]
    assert served(member.start()) == {key: value for key, value in DATA.items() if key not in named}
    assert ("key-" in named) == (place in DATA) and not member.says("key-050")
    if place in DATA:  # a watcher that was up to date must list again
        assert "compacted" in member.call("/v3/kv/range", {"key": b64(place), "revision": revision + 1})[1]["message"]
    assert int(member.put("new", "v")["header"]["revision"]) > revision
    assert Path(member.data_dir, "member/damaged.db").read_bytes() == damaged

    member.restart().stop()
    assert run("engramutl", "check", member.data_dir).returncode == 0
    flip_value(member, "key-010")
    assert "salvaged before" in last_words(member.start(wait=False))


def test_a_key_keeps_its_version_when_an_old_revision_is_dropped(member: Node) -> None:
    for value in DATA.values():
        member.put("hot", value)
    member.stop()
    flip_value(member, "key-050")
    member.args = [SALVAGE]
    member.start().put("hot", "v")
    assert int(member.get("hot")["kvs"][0]["version"]) == len(DATA) + 1


def test_a_member_with_peers_is_not_salvaged(cluster: Cluster) -> None:
    victim = fill(cluster.start_new(2, args=QUICK).leader())
    victim.stop()
    flip_value(victim, "key-050")
    before = files_of(victim)
    victim.args = [SALVAGE]
    assert "the member has peers" in last_words(victim.start(wait=False)) and files_of(victim) == before


def test_a_damaged_meta_page_is_reported_and_loses_nothing(new_member: NewMember) -> None:
    member = fill(new_member(args=[SCRUB]))
    flip(member.db, 40)
    await_scrub(member)
    assert member.says("rewritten from memory") and found_damage(member, "db")
    member.put("last", "v")
    member.stop()
    flip(member.db, newest_meta(member.db.read_bytes()) * PAGE + 40)
    assert "meta page is damaged" in run("engramutl", "check", member.data_dir).stdout
    assert member.start().says("a meta page of the db is damaged") and found_damage(member, "db") and not member.says(REBUILT)
    assert served(member) == DATA and member.get("last")["count"] == "1"


def test_a_member_outlives_damage_that_the_scrub_finds_in_its_wal(new_member: NewMember) -> None:
    member = fill(new_member(args=[*QUICK, SCRUB]))
    (segment,) = Path(member.data_dir).glob("member/wal/*.wal")
    flip(segment, segment.read_bytes().index(b"value-050"))
    wait_for("the repair", lambda: member.says("the damaged WAL segment is no longer needed"))
    assert member.says(segment.name) and found_damage(member, "wal")
    member.kill()
    assert run("engramutl", "check", member.data_dir).returncode == 0
    assert_no_alarm(member.start())
    member.program, member.args = server_program("etcd"), QUICK
    assert served(member.restart()) == DATA


def bad_sectors(link: Path, **more: str) -> dict[str, str]:
    """An environment in which the file that `link` comes to be a hard link to cannot be read."""
    return {**os.environ, "LD_PRELOAD": str(ROOT / "build/release/bin/libengram_faulty_disk.so"), "ENGRAM_UNREADABLE": str(link), **more}


def test_an_unreadable_wal_segment_is_damage(new_member: NewMember, tmp_path: Path) -> None:
    link = tmp_path / "bad"
    member = fill(new_member(args=[*QUICK, SCRUB], env=bad_sectors(link)))
    (segment,) = Path(member.data_dir).glob("member/wal/*.wal")
    link.hardlink_to(segment)
    wait_for("the repair", lambda: member.says("the damaged WAL segment is no longer needed"))
    assert member.says("input/output error") and found_damage(member, "wal")

    member.stop()
    link.rename(tmp_path / "kept")
    segment.with_suffix(".wal.broken").rename(segment)
    link.hardlink_to(segment)
    member.args = QUICK
    assert served(member.start()) == DATA and member.says("is not needed")

    member.stop()
    link.unlink()
    link.hardlink_to(last := max(segment.parent.glob("*.wal")))
    refusal = last_words(member.start(wait=False))
    assert last.name in refusal and "Do not truncate" in refusal


@pytest.mark.parametrize("cached", [True, False])
def test_unreadable_pages_are_rewritten_from_memory_or_reported(new_member: NewMember, tmp_path: Path, cached: bool) -> None:
    link = tmp_path / "bad"
    member = fill(new_member(args=[SCRUB], env=bad_sectors(link, **({"ENGRAM_STILL_CACHED": "1"} if cached else {}))))
    try:
        os.close(os.open(member.db, os.O_RDONLY | os.O_DIRECT))
    except OSError:
        pytest.skip("the temporary directory has no direct I/O")
    link.hardlink_to(member.db)
    wait_for("the scrub", lambda: member.says("rewritten from memory" if cached else "the scrub failed"))
    link.unlink()
    assert found_damage(member, "db") == cached and served(member.restart()) == DATA


@pytest.mark.parametrize("deleted", [pytest.param(0, marks=SLOW), 1], ids=["older", "being written"])
def test_a_member_outlives_the_deletion_of_a_wal_segment(new_member: NewMember, deleted: int) -> None:
    member = fill(new_member(args=[*QUICK, SCRUB]))
    while len(segments := sorted(Path(member.data_dir).glob("member/wal/*.wal"))) < 2:
        member.put("large", "v" * 500_000)
    segments[deleted].unlink()
    wait_for("the repair", lambda: member.says("the damaged WAL segment is no longer needed"))
    assert served(member.restart()) == DATA


def test_either_meta_page_of_a_defragmented_db_is_enough(new_member: NewMember) -> None:
    member = fill(new_member(args=["--snapshot-count=20"]))
    member.ok("/v3/maintenance/defragment")
    member.stop()
    flip(member.db, newest_meta(member.db.read_bytes()) * PAGE + 40)
    assert served(member.start()) == DATA


def test_either_meta_page_of_a_restored_db_is_enough(member: Node, tmp_path: Path) -> None:
    run("engramctl", "--endpoints", fill(member).endpoint, "snapshot", "save", tmp_path / "s.db").check_returncode()
    member.wipe()
    run("engramutl", "snapshot", "restore", tmp_path / "s.db", f"--data-dir={member.data_dir}", f"--name={member.name}",
        f"--initial-cluster={member.cluster}", f"--initial-advertise-peer-urls={member.peer_url}").check_returncode()
    flip(member.db, newest_meta(member.db.read_bytes()) * PAGE + 40)
    assert served(member.start()) == DATA


def assert_no_alarm(node: Node) -> None:
    await_scrub(node)
    assert served(node) == DATA and not found_damage(node, "db") and not found_damage(node, "wal") and not node.says("scrub failed")


@pytest.mark.parametrize("other", ["etcd", pytest.param("e091f35", marks=SLOW)])
def test_a_directory_goes_to_another_program_and_back(member: Node, other: str) -> None:
    engram = fill(member).program
    member.program, member.args = server_program(other) if other == "etcd" else release_program(other, "engram"), QUICK
    member.restart().put("theirs", "v")
    assert served(member) == DATA and not member.says("db-checksums")
    member.program, member.args = engram, [SCRUB]
    assert member.restart().says(REBUILT)
    assert_no_alarm(member)
    member.stop()
    flip_value(member, "key-050")
    assert MISMATCH in last_words(member.start(wait=False))


def test_files_that_are_replaced_raise_no_alarm(new_member: NewMember, tmp_path: Path) -> None:
    member = fill(new_member(args=[SCRUB]))
    sums = Path(member.data_dir, "member/db-checksums")
    older = shutil.copy(member.db, tmp_path)
    run("engramctl", "--endpoints", member.endpoint, "snapshot", "save", tmp_path / "s.db").check_returncode()
    changes: list[Callable[[], object]] = [
        lambda: shutil.copy(older, member.db), lambda: shutil.copy(tmp_path / "s.db", member.db),
        lambda: run("engramutl", "defrag", "--data-dir", member.data_dir).check_returncode(), lambda: flip(sums, 40), sums.unlink]
    for change in changes:
        member.ok("/v3/maintenance/defragment")
        member.stop()
        change()
        assert_no_alarm(member.start())
        assert not member.says(REBUILT) and sums.exists()


@SLOW
def test_the_scrub_raises_no_alarm_beside_writes_compactions_and_kills(new_member: NewMember, seed: int) -> None:
    rng = random.Random(seed)
    member = fill(new_member(args=[SCRUB, "--snapshot-count=50", "--max-wals=1", "--backend-batch-interval=1ms"]))
    for turn in range(30):
        for _ in range(100):
            revision = member.put(f"load-{rng.randrange(50)}", "v" * rng.choice([10, 3000, 150_000]))["header"]["revision"]
        member.ok("/v3/kv/compaction", {"revision": revision})
        if turn % 2:
            member.ok("/v3/maintenance/defragment")
        if turn % 3 == 0:
            member.kill()
            member.start()
    assert_no_alarm(member)
    assert not any(word in Path(member.log_path).read_text() for word in ("damaged", "scrub failed", REBUILT))
