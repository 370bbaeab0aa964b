"""A time gives a state that the cluster had then or earlier, and every reader says how uncertain that is."""
from datetime import UTC, datetime


def test_a_keeper_that_catches_up_does_not_date_revisions_before_they_came(new_rig):
    r = new_rig("engram")
    r.keeper.start()
    r.keeper.archived(r.client.put("/config", "good"))
    r.keeper.stop()
    then = datetime.now(UTC).isoformat()
    r.client.put("/config", "mistake")
    newest = max(r.client.put(f"/load/{i}", "x" * 9000) for i in range(1200))

    # The first segment is full before the keeper has caught up. Its head says only that nothing later existed when the keeper went down.
    r.keeper.start()
    r.keeper.archived(newest)

    assert r.keeper.ok("get", "/config", "--at", then).out == "good\n"
    for command in (["get", "/config", "--at", then], ["export", "--at", then], ["diff", then, "2"]):
        assert "error bar: up to rev " in r.keeper.ok(*command).err
    assert "error bar: up to rev " in r.keeper.ok("restore", "--to", then, "--data-dir", str(r.folder / "restored")).out
