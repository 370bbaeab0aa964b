"""The cluster is its quorum: no single member is trusted, and none can stop the backups."""
import contextlib
import signal
from pathlib import Path

import pytest
from engram_testing import pause
from members import cluster
from rig import UNPROVEN, CallFailed, wait_for


def attempt(call):
    """The call's result, or None while the cluster refuses it."""
    with contextlib.suppress(CallFailed):
        return call()


@pytest.mark.parametrize("fault", ["partitioned", pytest.param("frozen", marks=pytest.mark.slow)])
def test_a_faulty_first_endpoint_is_passed_over(fault):
    with cluster(3) as c:
        first, second, _ = c.peers
        c.keeper.start()
        c.keeper.archived(first.client().put("/before", "1"))
        if fault == "partitioned":
            c.network.isolate(first)
        else:
            pause(first.process)
        revision = wait_for("a write", lambda: attempt(lambda: second.client().put("/after", "2")))
        c.keeper.archived(revision)
        c.keeper.stop()
        for i in range(2):
            revision = second.client().put("/later", str(i))
            backup = c.keeper.json("backup")
            assert backup["revision"] == revision and backup["endpoint"] != first.url and not backup["without_quorum"], backup
        assert len(c.keeper.windows()) == 1
        c.keeper.ok("status", "--check")


def test_a_learner_as_first_endpoint_is_passed_over():
    with cluster(1, segment=0) as c:
        voter, learner = c.peers[0], c.add()
        request = {"peerURLs": [learner.peer_url], "isLearner": True}
        wait_for("the learner to be added", lambda: attempt(lambda: voter.client().call("/v3/cluster/member/add", request)))
        learner.launch(c.peers, state="existing")
        wait_for("the learner to serve", lambda: learner.says("ready to serve client requests"))
        c.keeper.configure(endpoints=[learner.url, voter.url])
        for i in range(2):
            revision = voter.client().put("/a", str(i))
            backup = c.keeper.json("backup")
            assert (backup["revision"], backup["endpoint"]) == (revision, voter.url)
        assert backup["proven"], "the only voter may prove itself"


def test_a_member_with_a_wrong_value_proves_nothing_and_is_found_out():
    with cluster(3, segment=0) as c:
        wrong = c.peers[1]
        c.peers[0].client().put("/a", "the right value")
        assert wrong.client().state()[1]
        wrong.kill(signal.SIGTERM)
        db = Path(wrong.data_dir) / "member/snap/db"
        assert b"the right value" in db.read_bytes()
        db.write_bytes(db.read_bytes().replace(b"the right value", b"the wrong value"))
        wrong.launch(c.peers)
        wrong.await_quorum()

        c.keeper.configure(endpoints=[wrong.url])
        assert [c.keeper.json("backup")["proven"] for _ in range(2)] == [False, False]
        c.keeper.configure(endpoints=[peer.url for peer in c.peers])
        other = c.keeper.fails(UNPROVEN, "backup", "-o", "json").json
        assert other["endpoint"] != wrong.url and f"{wrong.id:x}" in other["suspect"], other
        c.keeper.fails(UNPROVEN, "restore", "--data-dir", str(c.folder / "latest"))


def test_without_a_quorum_the_survivors_snapshot_is_taken_and_marked():
    with cluster(3, segment=0) as c:
        survivor = c.peers[1]
        first, second = c.keeper.json("backup"), c.keeper.json("backup")
        assert first["endpoint"] != second["endpoint"], "the sources do not rotate"
        client = survivor.client()
        revision = max(client.put(f"/k/{i}", "v") for i in range(20))
        c.peers[0].kill()
        c.peers[2].kill()
        backup = c.keeper.ok("backup", "-o", "json")
        assert backup.json["revision"] == revision and backup.json["without_quorum"] and "no quorum" in backup.err, backup
        status = c.keeper.fails(UNPROVEN, "status", "--check", "-o", "json").json[0]
        assert not status["quorum"] and not status["suspect"], status
        assert len(c.keeper.ok("export").out.splitlines()) == 20
