"""The cluster is its quorum: no single member is trusted, and none can stop the backups."""
import contextlib
import os
import signal
import time
from pathlib import Path

import pytest
from harness.db_file import without_checksums
from harness.tls_proxy import tls_proxy
from rig import UNPROVEN, Keeper, Tls, revision_of, wait_for


@pytest.mark.parametrize("fault", ["partitioned", pytest.param("frozen", marks=pytest.mark.slow)])
def test_a_faulty_first_endpoint_is_passed_over(fault, kept_etcd):
    cluster, keeper = kept_etcd(3)
    first, second, _ = cluster.nodes
    keeper.start()
    keeper.archived(revision_of(first.put("/before", "1")))
    if fault == "partitioned":
        cluster.isolate(first)
    else:
        first.pause()
    wait_for("a write", lambda: second.try_put("/after", "2"))
    keeper.archived(revision_of(second.status()))
    keeper.stop()
    for i in range(2):
        revision = revision_of(second.put("/later", str(i)))
        backup = keeper.json("backup")
        assert backup["revision"] == revision and backup["endpoint"] != first.url and not backup["without_quorum"], backup
    assert len(keeper.windows()) == 1
    keeper.ok("status", "--check")


def test_a_learner_as_first_endpoint_is_passed_over(kept_etcd):
    cluster, keeper = kept_etcd(1, segment=0)
    voter = cluster.nodes[0]
    learner = cluster.join("learner", learner=True, program=voter.program).await_ready()
    keeper.configure(endpoints=[learner.url, voter.url])
    for i in range(2):
        revision = revision_of(voter.put("/a", str(i)))
        backup = keeper.json("backup")
        assert (backup["revision"], backup["endpoint"]) == (revision, voter.url)
    assert backup["proven"], "the only voter may prove itself"


def test_a_member_with_a_wrong_value_proves_nothing_and_is_found_out(kept_etcd):
    cluster, keeper = kept_etcd(3, segment=0)
    wrong = cluster.nodes[1]
    cluster.nodes[0].put("/a", "the right value")
    assert wrong.get("/a")["kvs"]
    wrong.stop()
    db = wrong.db
    assert b"the right value" in db.read_bytes()
    db.write_bytes(without_checksums(db.read_bytes().replace(b"the right value", b"the wrong value")))
    wrong.start()

    keeper.configure(endpoints=[wrong.url])
    assert [keeper.json("backup")["proven"] for _ in range(2)] == [False, False]
    keeper.configure(endpoints=[peer.url for peer in cluster.nodes])
    other = keeper.fails(UNPROVEN, "backup", "-o", "json").json
    assert other["endpoint"] != wrong.url and wrong.hex_id in other["suspect"], other
    keeper.fails(UNPROVEN, "restore", "--data-dir", str(cluster.folder / "latest"))


def test_without_a_quorum_the_survivors_snapshot_is_taken_and_marked(kept_etcd):
    cluster, keeper = kept_etcd(3, segment=0)
    survivor = cluster.nodes[1]
    first, second = keeper.json("backup"), keeper.json("backup")
    assert first["endpoint"] != second["endpoint"], "the sources do not rotate"
    revision = max(revision_of(survivor.put(f"/k/{i}", "v")) for i in range(20))
    cluster.nodes[0].kill()
    cluster.nodes[2].kill()
    backup = keeper.ok("backup", "-o", "json")
    assert backup.json["revision"] == revision and backup.json["without_quorum"] and "no quorum" in backup.err, backup
    status = keeper.fails(UNPROVEN, "status", "--check", "-o", "json").json[0]
    assert not status["quorum"] and not status["suspect"], status
    assert len(keeper.ok("export").out.splitlines()) == 20


def sockets_of(process):
    count = 0
    for descriptor in Path(f"/proc/{process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += os.readlink(descriptor).startswith("socket:")
    return count


@pytest.mark.slow
@pytest.mark.parametrize("tls_ends_at", [None, "member", "proxy"])
def test_pauses_of_a_member_leave_no_connections_behind(new_rig, tmp_path, cleanup, tls_ends_at):
    r = new_rig("engram", tls=tls_ends_at == "member")
    if tls_ends_at == "proxy":
        tls = Tls(tmp_path / "proxy-tls")
        r.keeper = Keeper(tmp_path / "proxied", cleanup.enter_context(tls_proxy(tls, r.member.client_port)), tls=tls)
        cleanup.callback(r.keeper.kill)
    r.keeper.start()
    wait_for("protection", lambda: r.keeper.metric("protected") == 1)
    before = sockets_of(r.keeper.daemon)
    for _ in range(4):
        r.member.process.send_signal(signal.SIGSTOP)
        time.sleep(16)  # long enough that the keeper gives up a connection, and then a new one
        r.member.process.send_signal(signal.SIGCONT)
        r.keeper.archived(r.member.client().put("/key", "value"))
    wait_for(f"at most {before} sockets", lambda: sockets_of(r.keeper.daemon) <= before, seconds=20)
