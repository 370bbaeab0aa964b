"""Bundles, drills and retention over time: routine events need no person, and what does need one is a risk."""
import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import ENGRAM, wait_for
from rig import UNSAFE, Keeper
from test_backup_loss import KEEP_ONE, shift_clock

HOUR, DAY = 3600, 86400
NewKeeper = Callable[..., Keeper]


def risks(keeper: Keeper) -> str:
    return "; ".join(keeper.json("status")[0]["risks"])


def restart(keeper: Keeper, shift: int) -> None:
    """As if the host had been off until its clock is so many seconds ahead."""
    keeper.stop()
    shift_clock(keeper, shift)
    keeper.start()


@pytest.fixture
def files(tmp_path: Path) -> Path:
    folder = tmp_path / "kubernetes"
    folder.mkdir()
    for name in ("admin.conf", "kubelet.conf", "scheduler.conf", "super-admin.conf", "bootstrap-kubelet.conf"):
        (folder / name).write_text(name)
    return folder


@pytest.mark.parametrize("name", ["super-admin.conf", "bootstrap-kubelet.conf"])
def test_a_file_that_kubeadm_says_to_remove_is_not_missed(new_keeper: NewKeeper, member: Any, files: Path, name: str) -> None:
    keeper = new_keeper([member], cluster_more=f"bundle: {{paths: [{', '.join(map(str, files.iterdir()))}]}}")
    keeper.start()
    (files / name).unlink()
    keeper.ok("bundle", "take")
    assert "bundle" not in risks(keeper)


def test_a_daemon_that_cannot_take_bundles_does_not_protect(new_keeper: NewKeeper, member: Any, files: Path) -> None:
    large = [files / f"large{i}" for i in range(5)]
    for path in large:
        path.touch()
        os.truncate(path, 60 << 20)
    keeper = new_keeper([member], cluster_more=f"verify: {{every: 7d}}\nbundle: {{paths: [{files}]}}")
    keeper.start(wait=False)
    # The attempt takes a second of CPU at low priority, which is over a minute on a busy machine.
    wait_for("the first snapshot", keeper.guards, seconds=600)
    keeper.stored()
    assert "narrow bundle.paths" in keeper.log()
    assert "there is no bundle" in risks(keeper)
    assert keeper.metric("protected") == 0
    for path in large:
        path.unlink()
    keeper.ok("bundle", "take")
    wait_for("protection", lambda: keeper.metric("protected") == 1)


def test_backups_without_a_daemon_include_bundles_and_an_old_one_is_a_risk(new_keeper: NewKeeper, member: Any, files: Path) -> None:
    keeper = new_keeper([member], segment=0, full="1d", cluster_more="verify: {every: 7d}")
    keeper.ok("backup")
    keeper.configure(cluster_more=f"verify: {{every: 7d}}\nbundle: {{paths: [{files}]}}")
    assert "there is no bundle" in risks(keeper)
    for bundles, shift in enumerate((0, 3 * DAY), start=1):
        shift_clock(keeper, shift)
        assert "bundle take" in risks(keeper)
        for _ in range(2):
            keeper.ok("backup")
        assert risks(keeper) == ""
        assert [one["kind"] for one in keeper.json("list")].count("bundle") == bundles
    shift_clock(keeper, 3 * DAY + 23 * HOUR)
    assert risks(keeper) == "", "a daily `backup` is enough"


def test_a_drill_is_repeated_on_schedule(new_keeper: NewKeeper, member: Any) -> None:
    keeper = new_keeper([member], cluster_more=f"drill: {{every: 7d, server: {ENGRAM}}}")
    keeper.start()
    wait_for("the first drill", lambda: keeper.metric("tested") == 1)
    restart(keeper, 7 * DAY)
    wait_for("the drill", lambda: "a drill passed" in keeper.log() or "a drill failed" in keeper.log())
    assert [one["result"] for one in keeper.json("drill", "history")] == ["passed", "passed"]
    assert "a drill failed" not in keeper.log()
    assert keeper.metric("drill_success") == 1


def test_a_drill_that_failed_on_another_node_is_repeated(new_keeper: NewKeeper, member: Any, store: dict[str, str]) -> None:
    one, two = (new_keeper([member], cluster_more=f"drill: {{every: 7d, server: {ENGRAM}}}") for _ in range(2))
    for keeper in (one, two):
        keeper.configure(stores=[store], sign=one.sign, recipients=one.recipients, identity=one.identity)
    one.start()
    wait_for("the first drill", lambda: one.metric("tested") == 1)
    one.stop()
    # As if it had stopped before it saw that its drill counts.
    record = one.state_dir / "clusters/prod/drill.json"
    record.write_text(json.dumps({**json.loads(record.read_text()), "repetitions": 1}))
    assert two.run("drill", "run", "--server", "/bin/false").code != 0
    assert "the last drill failed" in risks(one)
    shift_clock(one, 600)
    one.start()
    wait_for("the next drill", lambda: "a drill passed" in one.log())
    assert "drill" not in risks(one)


def test_a_drill_that_takes_the_daemon_along_is_a_risk_and_not_repeated_at_once(new_keeper: NewKeeper, member: Any, tmp_path: Path) -> None:
    """When a container runs out of memory, all its processes are killed."""
    server, starts = tmp_path / "server", tmp_path / "starts"
    server.write_text(f"#!/bin/sh\n[ $1 = --version ] && exit\necho >>{starts}\nexec sleep 60\n")
    server.chmod(0o755)
    keeper = new_keeper([member], cluster_more=f"drill: {{every: 7d, server: {server}}}")
    keeper.start()
    wait_for("the drill", starts.exists)
    restart(keeper, 0)
    wait_for("the drill again, after an orderly stop", lambda: len(starts.read_text()) == 2)
    assert "drill failed" not in risks(keeper)

    keeper.kill(signal.SIGKILL)
    keeper.start()
    wait_for("the risk", lambda: "the last drill failed" in risks(keeper))
    wait_for("the metric", lambda: keeper.metric("drill_success") == 0)
    keeper.ok("backup")
    assert len(starts.read_text()) == 2
    restart(keeper, HOUR)
    wait_for("the repetition", lambda: len(starts.read_text()) == 3)


@pytest.mark.parametrize("names", [["a", "x" * 200], [str(i) for i in range(1010)]], ids=["long", "many"])
def test_a_drill_passes_with_prefixes_that_a_snapshot_does_not_count(keeper: Keeper, member: Any, names: list[str]) -> None:
    for name in names:
        member.put(f"/jobs/{name}/state", "1")
    keeper.ok("backup")
    keeper.ok("drill", "run", "--server", ENGRAM)


def test_the_metric_knows_every_proven_snapshot(keeper: Keeper, member: Any) -> None:
    member.put("/a", "1")
    keeper.start()
    keeper.stored()
    keeper.ok("drill", "run", "--server", ENGRAM)
    assert keeper.json("status")[0]["newest_proven_revision"] == 2
    wait_for("the metric", lambda: keeper.metric("newest_proven_timestamp_seconds"))


def test_a_host_that_is_off_every_night_prunes_by_itself(new_keeper: NewKeeper, member: Any) -> None:
    """It runs for 14 hours a day, and retention waits for 24."""
    keeper = new_keeper([member], segment=0, cluster_more=KEEP_ONE)
    path = keeper.state_dir / "clusters/prod/state.json"
    snapshots = []
    for day in range(5):
        member.put("/a", str(day))
        shift_clock(keeper, day * DAY)
        keeper.start()
        snapshots.append(keeper.json("backup")["name"])
        wait_for("retention", lambda day=day: (keeper.metric("retention_last_timestamp_seconds") or 0) > time.time() + day * DAY - HOUR)
        keeper.stop()
        left = {one["name"] for one in keeper.json("list")}
        if day < 3:
            assert left >= set(snapshots)
        if day == 2:
            keeper.fails(UNSAFE, "prune")
        state = json.loads(path.read_text())
        state["clock"]["looked"] += 14 * HOUR * 10**9
        path.write_text(json.dumps(state))
    assert [name in left for name in snapshots] == [False, False, True, True, True]
    assert risks(keeper) == ""
    keeper.ok("verify", "--all")
