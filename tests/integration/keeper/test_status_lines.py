"""What an operator reads about dead members, and what the unit waits for."""
from engram_testing import ROOT, wait_for


def test_status_has_one_line_for_a_dead_member_and_one_for_a_lost_quorum(cluster, new_keeper) -> None:
    cluster.start_new(3)
    keeper = new_keeper(cluster.nodes, segment=0)
    keeper.ok("backup")
    dead = cluster.followers()[0]
    dead.kill()
    wait_for("a quorum without it", lambda: f"{dead.url}: Connection refused" in keeper.json("status")[0]["passed_over"])
    line, = (line for line in keeper.ok("status").out.splitlines() if dead.url in line)
    assert "passed over" in line and len(line) < 160

    cluster.leader().kill()
    status = keeper.json("status")[0]
    assert "the cluster has no quorum: start its members, or run `engram-keeper recover`" in status["risks"]
    assert all(len(line) < 200 for line in status["risks"]), status


def test_the_unit_waits_for_network_mounts() -> None:
    lines = (ROOT / "deploy/keeper/engram-keeper.service").read_text().splitlines()
    for key in ("Wants=", "After="):
        assert any(line.startswith(key) and "remote-fs.target" in line for line in lines)
