"""An online defragmentation delays no shutdown and no renewal, and damages no file that is the user's."""
import contextlib
import http.client
from concurrent.futures import ThreadPoolExecutor

import pytest
from engram_testing import open_files, wait_for
from harness.disks import Syncs
from harness.limits import traced_syncs
from raw_grpc import field, successes

pytestmark = pytest.mark.usefixtures("without_autopilot")
DEFRAGMENT_AT_START = "--bootstrap-defrag-threshold-megabytes=1"
ENDLESS_COMPACTIONS = ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"]


def free_megabytes(node):
    """Enough for DEFRAGMENT_AT_START."""
    assert successes(node, "KV/Put", field(1, b"large") + field(2, b"v" * 10_000), 300) == 300
    node.ok("/v3/kv/compaction", {"revision": node.put("large", "")["header"]["revision"], "physical": True})


def begin_a_compaction(node):
    """With ENDLESS_COMPACTIONS, each start resumes it, and each defragmentation waits for it."""
    for _ in range(10):
        revision = node.put("k", "v")["header"]["revision"]
    node.ok("/v3/kv/compaction", {"revision": revision})


def test_a_shutdown_ends_a_defragmentation(member):
    free_megabytes(member)
    member.args += ENDLESS_COMPACTIONS
    member.restart()
    begin_a_compaction(member)
    before = member.everything()["kvs"]

    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client_port)) as client:
        client.request("POST", "/v3/maintenance/defragment", "{}")
        wait_for("the defragmentation", lambda: member.says("starting defragment"))
    member.stop()
    assert member.says("closed etcd server")
    assert not member.says("finished defragment")

    member.args.append(DEFRAGMENT_AT_START)
    member.start(wait=False)
    wait_for("the member to run", lambda: member.says("published local member"))
    member.stop()
    assert member.says("closed etcd server")
    assert not member.says("ready to serve client requests")

    member.args.clear()
    assert member.start().everything()["kvs"] == before


@pytest.mark.parametrize("kind", ["hard", "symbolic"])
def test_the_replaced_db_stays_whole_under_another_name(member, tmp_path, kind):
    member.stop()
    kept = tmp_path / "kept.db"
    if kind == "hard":
        kept.hardlink_to(member.db)
    else:
        member.db.rename(kept)
        member.db.symlink_to(kept)
    with kept.open("ab") as file:
        file.truncate(40 << 20)
    member.start()

    member.ok("/v3/maintenance/defragment")
    member.ok("/v3/maintenance/defragment")  # by now the first replaced file has had its turn
    assert not kept.samefile(member.db)
    assert kept.stat().st_size == 40 << 20


@pytest.mark.slow
def test_a_member_that_leads_during_its_defragmentation_at_start_renews_leases(cluster):
    starting, *others = cluster.start_new(3).nodes
    free_megabytes(starting)
    starting.ok("/v3/lease/grant", {"ID": 7, "TTL": 600})
    starting_id = starting.status()["header"]["member_id"]
    starting.args += ENDLESS_COMPACTIONS
    starting.restart()
    begin_a_compaction(starting)
    starting.stop()
    starting.args.append(DEFRAGMENT_AT_START)
    starting.start(wait=False)
    wait_for("the member to run", lambda: starting.says("published local member"))

    def renews_as_leader():
        for node in others:
            node.call("/v3/maintenance/transfer-leadership", {"targetID": starting_id})
        renewal = others[0].call("/v3/lease/keepalive", {"ID": 7})[1]
        return renewal.get("result", {}).get("TTL") == "600" and others[0].status().get("leader") == starting_id
    wait_for("a renewal by that member", renews_as_leader)
    assert not starting.says("ready to serve client requests")


@pytest.mark.slow
def test_a_snapshot_may_overtake_the_defragmentation_at_start(cluster):
    cluster.start_new(3, args=["--snapshot-count=10", "--snapshot-catchup-entries=5"])
    leader, starting = cluster.leader(), cluster.followers()[0]
    free_megabytes(starting)
    starting.stop()
    for i in range(100):
        wait_for("a write", lambda i=i: leader.try_put(f"k{i}", "v"))
    for node in cluster.running():
        node.kill()
        node.start(wait=False)  # then its log begins at its last snapshot

    starting.args.append(DEFRAGMENT_AT_START)
    starting.allow_stalls().env["ENGRAM_STALL_PATH"] = "/db.tmp"
    starting.stall_file.touch()
    starting.start(wait=False)
    wait_for("a snapshot", lambda: starting.says("applying snapshot"))
    starting.stall_file.unlink()
    for node in cluster.nodes:
        node.await_ready()
    cluster.check_equal()


def test_a_copy_that_is_under_way_stays_whole(member):
    member.stop()
    with member.db.open("r+b") as copying:
        copying.truncate(40 << 20)
        member.start().ok("/v3/maintenance/defragment")
        wait_for("the old file to be closed", lambda: f"{member.db} (deleted)" not in open_files(member.process.pid))
        assert len(copying.read()) == 40 << 20


def test_a_second_caller_waits_for_its_turn(member):
    assert successes(member, "KV/Put", field(1, b"large") + field(2, b"v" * 10_000), 1000) == 1000
    with ThreadPoolExecutor(3) as callers:
        assert [status for status, _ in callers.map(member.call, ["/v3/maintenance/defragment"] * 3)] == [200] * 3


def test_slow_syncs_make_the_steps_larger_also_under_writes(new_member, tmp_path):
    member = new_member(env=Syncs(tmp_path / "syncs", delay_ms=20).env)
    for _ in range(3):
        assert successes(member, "KV/Put", field(1, b"large") + field(2, b"v" * 10_000), 1000) == 1000
    member.ok("/v3/maintenance/hash")  # which commits the db
    with traced_syncs(member.process.pid, tmp_path / "trace"), ThreadPoolExecutor() as caller:
        defragmentation = caller.submit(member.ok, "/v3/maintenance/defragment")
        while not defragmentation.done():
            member.put("k", "v")
        defragmentation.result()
    assert 0 < (tmp_path / "trace").read_text().count("/db.tmp") <= 2 * 30
