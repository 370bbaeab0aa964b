"""Accepting that members disagreed ends the alarm, and trusts neither of them."""
import signal
from pathlib import Path

from members import cluster
from rig import UNPROVEN


def test_accept_does_not_trust_the_snapshot_of_a_member_that_disagreed():
    with cluster(3, segment=0) as c:
        right, wrong = c.peers[0], c.peers[1]
        right.client().put("/a", "the right value")
        assert wrong.client().state()[1]
        wrong.kill(signal.SIGTERM)
        db = Path(wrong.data_dir) / "member/snap/db"
        db.write_bytes(db.read_bytes().replace(b"the right value", b"the wrong value"))
        wrong.launch(c.peers)
        wrong.await_quorum()
        c.keeper.configure(endpoints=[right.url])
        first = c.keeper.json("backup")
        c.keeper.configure(endpoints=[wrong.url])
        second = c.keeper.fails(UNPROVEN, "backup", "-o", "json").json

        c.keeper.configure(endpoints=[right.url])
        assert {one["name"]: one["trusted"] for one in c.keeper.json("accept")} == {first["name"]: False, second["name"]: False}
        status = c.keeper.json("status")[0]
        assert not status["suspect"] and any("may hold a wrong value" in risk for risk in status["risks"]), status
        assert "members disagreed" in c.keeper.ok("restore", "--data-dir", str(c.folder / "doubtful")).err

        third = c.keeper.json("backup")
        assert c.keeper.restore("latest", "sound")[1]["base"] == third["name"]
        c.keeper.ok("status", "--check")
