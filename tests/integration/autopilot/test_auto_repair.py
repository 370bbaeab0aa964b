"""--engram-auto-repair: one member's db file is swapped or damaged by hand."""
import concurrent.futures
import contextlib
import http.client
import shutil
import threading
from pathlib import Path

import pytest
import rig
from auth_testing import FAST, enable_auth, log_in
from engram_testing import b64, wait_for
from harness.db_file import PAGE, flip, pages_in_use, replace_unnoticed, without_checksums
from server_testing import server_program
from test_autopilot_space import actions
from test_cluster_faults import restore, save_snapshot
from test_cluster_status import status
from test_corruption import alarms, assert_does_not_serve, change_a_value, db_of, member_id, wait_as_leader
from test_self_replacement import leave_an_interrupted_first_start

pytestmark = pytest.mark.usefixtures("without_autopilot")
REPAIR = ["--engram-auto-repair"]
REPLACED = "replaced the db with one that a majority"
slow = pytest.mark.slow


def start_three(c, kinds=("engram",) * 3, args=()):
    c.start_new(3, programs=[server_program(kind) for kind in kinds], args=list(args))
    victim = c.nodes[0]
    victim.args += REPAIR
    victim.ok("/v3/lease/grant", {"ID": 77, "TTL": 600})
    for i in range(10):
        victim.put(f"k{i}", f"precious-{i}", lease=77)
    c.check_equal()
    return c.nodes


def assert_repairs_itself(victim):
    victim.start()
    assert victim.says(REPLACED)
    assert victim.output().index(REPLACED) < victim.output().index("serving client traffic")
    assert victim.get("k3", serializable=True)["kvs"][0]["value"] == b64("precious-3")
    assert len(victim.ok("/v3/lease/timetolive", {"ID": 77, "keys": True})["keys"]) == 10


@contextlib.contextmanager
def load_on(node):
    """Writes and grants leases, and fails if a call does."""
    done = threading.Event()

    def write():
        while not done.wait(0.02):
            node.put("load", "v", lease=node.ok("/v3/lease/grant", {"TTL": 600})["ID"])

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
        writer.result()


def test_every_kind_of_wrong_db_is_replaced_under_load(tmp_path, cluster, new_member):
    victim, other, _ = start_three(cluster, args=["--snapshot-count=10", "--election-timeout=3000"])
    wait_as_leader(cluster, other, "another leader")
    own_id = member_id(victim)
    older = save_snapshot(other, tmp_path / "older.db")
    for i in range(30):
        other.put("later", str(i))
    stranger = new_member()
    stranger.put("k3", "foreign")
    foreign = save_snapshot(stranger, tmp_path / "foreign.db")
    cluster.check_equal()

    db = db_of(victim)
    swaps = {
        "a newer snapshot": lambda: other.put("later", "more") and save_snapshot(other, db),
        "a restored snapshot": lambda: shutil.copy(restore(older, victim, tmp_path / "restored"), db),
        "another cluster's": lambda: shutil.copy(foreign, db),
        "a changed value": lambda: change_a_value(victim),
        "overwritten pages": lambda: db.write_bytes(db.read_bytes()[:8192] + b"\xff" * (db.stat().st_size - 8192)),
        "a truncated file": lambda: db.write_bytes(db.read_bytes()[:9000]),
        "no file": db.unlink,
    }
    with load_on(other):
        victim.stop()
        shutil.copy(older, db)
        assert victim.start().says("completing it from the WAL")
        for what, swap in swaps.items():
            print(what)
            victim.stop()
            swap()
            assert_repairs_itself(victim)
            assert member_id(victim) == own_id
    cluster.check_equal()

    victim.restart()
    assert not victim.says(REPLACED)


def test_an_idle_member_keeps_the_old_file_and_etcd_opens_the_result(cluster):
    victim, other, _ = start_three(cluster)
    change_a_value(victim)
    assert_repairs_itself(victim)
    assert b"precious-X" in Path(victim.data_dir, "member/replaced.db").read_bytes()

    victim.stop()
    other.put("meanwhile", "v")
    db_of(victim).write_bytes(b"garbage" * 4096)
    assert_repairs_itself(victim)
    victim.stop()
    victim.program, victim.args = server_program("etcd"), []
    victim.start()
    other.put("after", "v")
    cluster.check_equal()


def test_a_repair_that_was_cut_short_does_not_cost_the_old_file(cluster):
    victim, _, _ = start_three(cluster, args=["--snapshot-count=5"])
    wait_for("a raft snapshot", lambda: victim.says("saved snapshot to disk"))
    victim.stop()
    # What a crash leaves after the old file was moved aside.
    kept = db_of(victim).rename(Path(victim.data_dir, "member/replaced.db"))
    old = kept.read_bytes()
    assert_repairs_itself(victim)
    assert kept.read_bytes() == old
    assert list(kept.parent.glob("replaced*")) == [kept]


def test_a_member_that_an_alarm_names_exits_and_clears_it_after_the_repair(cluster):
    victim, other, third = start_three(cluster, args=["--corrupt-check-time=200ms", *REPAIR])
    wait_as_leader(cluster, other, "another leader")
    victim.ok("/v3/maintenance/hash")  # which commits the db
    replace_unnoticed(db_of(victim), b"precious-3", b"precious-X")
    wait_for("the member to exit", victim.died)
    assert victim.says("the next start replaces this member's db") and alarms(other)

    victim.start()
    assert victim.says(REPLACED)
    wait_for("the alarm to be cleared", lambda: alarms(other) == [])
    third.put("after", "v")
    cluster.check_equal()


@pytest.mark.parametrize("wal", ["damaged", "an old copy"])
def test_a_member_whose_wal_may_be_wrong_does_not_rejoin(wal, cluster):
    victim, other, _ = start_three(cluster)
    victim.stop()
    segment = next(Path(victim.data_dir, "member/wal").glob("*.wal"))
    contents = segment.read_bytes()
    victim.start()
    other.put("later", "v")
    cluster.check_equal()
    victim.stop()

    segment.write_bytes(contents.replace(b"precious-3", b"precious-X") if wal == "damaged" else contents)
    db = db_of(victim).read_bytes()
    assert_does_not_serve(victim.start(wait=False), "it needs an intact WAL" if wal == "damaged" else "the WAL may be an old copy")
    assert db_of(victim).read_bytes() == db
    assert not list(db_of(victim).parent.glob("tmp*"))


def test_a_member_whose_wal_is_empty_does_not_rejoin(cluster):
    victim, *_ = start_three(cluster)
    leave_an_interrupted_first_start(victim)
    assert_does_not_serve(victim.start(wait=False), "has already been bootstrapped")
    assert not victim.says("fetching the db")


@pytest.mark.parametrize(("third_is", "objection"), [
    ("down", "connection refused"),
    ("holding another lease", "leases, alarms or members differ"),
    pytest.param("holding another value", "its HashKV differs", marks=slow),
    pytest.param("etcd", "it is etcd", marks=slow),
])
def test_no_db_is_installed_without_a_majority(third_is, objection, cluster):
    victim, other, third = start_three(cluster, ("engram", "engram", "etcd" if third_is == "etcd" else "engram"))
    other.ok("/v3/lease/grant", {"ID": 78, "TTL": 1000})
    other.put("last", "v")
    cluster.check_equal()
    if third_is != "etcd":
        third.stop()
    if third_is == "holding another value":
        change_a_value(third)
    if third_is == "holding another lease":
        granted = bytes([8, 78, 16, 0xE8, 7])
        assert granted in db_of(third).read_bytes()
        db_of(third).write_bytes(without_checksums(db_of(third).read_bytes().replace(granted, bytes([8, 78, 16, 0xE9, 7]))))
    if third_is.startswith("holding"):
        third.start()

    victim.stop()
    db_of(victim).write_bytes(b"garbage" * 4096)
    victim.start(wait=False)
    wait_for("a refusal", lambda: victim.says("only 1 of 3 voters confirm it"))
    assert victim.says(objection)
    victim.stop()
    assert not victim.says("serving client traffic")
    assert db_of(victim).read_bytes() == b"garbage" * 4096


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=slow)])
def test_one_voter_is_not_enough_for_a_damaged_db_while_another_differs(kind, cluster):
    victim, _, third = start_three(cluster, ("engram", "engram", kind))
    change_a_value(third)
    third.start()
    victim.stop()
    victim.db.write_bytes(victim.db.read_bytes().replace(b"precious-4", b"precious-X"))
    victim.start(wait=False)
    wait_for("a refusal", lambda: victim.says("only 1 of 3 voters confirm it"))
    assert victim.says("does not match its checksum") and not victim.says("replaced the db")


def test_the_db_is_sent_only_to_members_and_under_auth_only_with_a_certificate(cluster):
    node, peer = cluster.start_new(2, args=FAST).nodes
    header = peer.status()["header"]

    def status_for(cluster_id, sender):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.peer_port, timeout=60)) as connection:
            connection.request("GET", "/engram/repair/db", headers={"X-Etcd-Cluster-ID": f"{int(cluster_id):x}", "X-Server-From": f"{int(sender):x}"})
            return connection.getresponse().status

    assert status_for(1, header["member_id"]) == 412
    assert status_for(header["cluster_id"], 1) == 403
    assert status_for(header["cluster_id"], member_id(node)) == 403
    assert status_for(header["cluster_id"], header["member_id"]) == 200
    enable_auth(node)
    assert status_for(header["cluster_id"], header["member_id"]) == 403


def test_users_and_roles_are_repaired_over_mutual_tls(tmp_path, cluster):
    tls = rig.Tls(tmp_path / "tls")
    peer_tls = [f"--peer-cert-file={tls.file('server.pem')}", f"--peer-key-file={tls.file('server.key')}", f"--peer-trusted-ca-file={tls.ca}"]
    victim = cluster.start_new(3, scheme="https", args=[*FAST, *REPAIR, *peer_tls, "--peer-client-cert-auth"]).nodes[0]
    enable_auth(victim)
    victim.stop()
    db_of(victim).write_bytes(b"garbage" * 4096)
    assert victim.start().says(REPLACED)
    alice = log_in(victim, "alice")
    assert alice.error("kv/put", {"key": b64("a/1")}) == ""
    assert alice.error("kv/put", {"key": b64("b/1")}) == "permission denied"


def flip_precious_value(node):
    node.ok("/v3/maintenance/hash")  # commits the db
    db = node.db.read_bytes()
    flip(node.db, max(db.find(b"precious." * 8, page * PAGE, (page + 1) * PAGE) for page in pages_in_use(db)))


@slow
def test_repairs_are_counted_and_back_off(cluster):
    cluster.start_new(3, args=["--engram-autopilot", "--engram-scrub-interval=100ms"])
    victim = cluster.followers()[0]
    victim.put("k", "precious." * 2000)
    for i in range(30):  # so that later commits leave its page alone
        victim.put(f"k{i}", "v" * 3000)
    for repairs in range(1, 5):
        cluster.check_equal()
        victim.log_start = Path(victim.log_path).stat().st_size
        flip_precious_value(victim)
        wait_for("a repair", lambda: victim.says("ready to serve client requests"))
        assert actions(victim, "repair") == repairs
        assert victim.says("keeps needing repairs") == (repairs == 4)
    assert "autopilot's last repair" in status(victim).stdout


def test_the_last_words_say_that_a_start_repairs(new_member):
    node = new_member(args=[*REPAIR, "--engram-scrub-interval=100ms"])
    node.put("k", "precious." * 2000)
    wait_for("the storage version", lambda: node.status().get("storageVersion"))
    flip_precious_value(node)
    wait_for("the exit", node.died)
    assert "repairs itself when it starts" in node.output().splitlines()[-1]
