"""Store folders on disks that hang or have bad sectors."""
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import ROOT, wait_for
from rig import DAMAGED, UNPROVEN, Keeper

NewKeeper = Callable[..., Keeper]


def preload(keeper: Keeper, **variables: Path) -> None:
    """See faulty_disk.c."""
    keeper.env = {**os.environ, "LD_PRELOAD": str(ROOT / "build/release/bin/libengram_faulty_disk.so"),
                  **{name: str(path) for name, path in variables.items()}}


def unreadable_snapshot(keeper: Keeper) -> tuple[Path, Path]:
    """Returns its copy in the first store, and the link whose removal ends the errors."""
    keeper.ok("backup")
    copy, = (path for path in keeper.objects(0, "fulls") if path.suffix == ".age")
    link = keeper.folder / "unreadable"
    link.hardlink_to(copy)
    preload(keeper, ENGRAM_UNREADABLE=link)
    return copy, link


def test_a_folder_that_hangs_does_not_stop_the_uploads_to_another(new_keeper: NewKeeper, member: Any, tmp_path: Path) -> None:
    keeper, hang = new_keeper([member], stores=2), tmp_path / "hang"
    preload(keeper, ENGRAM_HUNG_FOLDER=keeper.store(0) / ".incoming", ENGRAM_HUNG_WHILE=hang)
    keeper.start()
    keeper.stored()
    hang.touch()
    for count in (1, 2, 3):
        member.put("/a", str(count))
        wait_for("the change in the other store", lambda count=count: len(keeper.objects(1, "archive")) >= count)
    assert not keeper.objects(0, "archive")


@pytest.mark.slow
def test_an_idle_cluster_is_not_protected_while_a_store_hangs(new_keeper: NewKeeper, member: Any, tmp_path: Path) -> None:
    keeper, hang = new_keeper([member], stores=2), tmp_path / "hang"
    preload(keeper, ENGRAM_HUNG_FOLDER=keeper.store(0), ENGRAM_HUNG_WHILE=hang)
    member.put("/a", "1")
    keeper.start()
    wait_for("protection", lambda: keeper.metric("protected") == 1)
    hang.touch()
    wait_for("the risk", lambda: keeper.metric("protected") == 0, seconds=150)

    assert keeper.restore("latest", "restored")[1]["revision"] == 2

    hang.unlink()
    wait_for("protection", lambda: keeper.metric("protected") == 1, seconds=150)


def test_a_daemon_that_starts_while_a_folder_hangs_backs_up_to_the_other(new_keeper: NewKeeper, member: Any, tmp_path: Path) -> None:
    keeper, hang = new_keeper([member], stores=2), tmp_path / "hang"
    preload(keeper, ENGRAM_HUNG_FOLDER=keeper.store(0), ENGRAM_HUNG_WHILE=hang)
    hang.touch()
    keeper.start(wait=False)
    wait_for("a snapshot in the other store", lambda: keeper.objects(1, "fulls"), seconds=120)
    wait_for("the reason", lambda: "does not respond: check its mount" in keeper.log())
    assert not keeper.objects(0)
    hang.unlink()
    wait_for("the snapshot in both", lambda: keeper.objects(0, "fulls"))


def test_the_daemon_replaces_a_copy_that_cannot_be_read(new_keeper: NewKeeper, member: Any) -> None:
    keeper = new_keeper([member], stores=2, cluster_more="verify: {every: 7d}")
    copy, link = unreadable_snapshot(keeper)
    keeper.start()
    wait_for("the repair", lambda: "repaired a damaged copy" in keeper.log())
    assert not copy.samefile(link) and copy.read_bytes() == link.read_bytes()
    keeper.ok("verify", "--all")


def test_repair_replaces_a_copy_that_cannot_be_read(new_keeper: NewKeeper, member: Any) -> None:
    keeper = new_keeper([member], stores=2)
    copy, link = unreadable_snapshot(keeper)
    keeper.fails(DAMAGED, "verify", "--all")
    keeper.ok("repair")
    assert not copy.samefile(link) and copy.read_bytes() == link.read_bytes()
    keeper.ok("verify", "--all")


def test_an_only_copy_that_cannot_be_read_is_a_risk_and_counts_again_once_it_can(new_keeper: NewKeeper, member: Any) -> None:
    keeper = new_keeper([member], segment=0)
    copy, link = unreadable_snapshot(keeper)
    keeper.fails(DAMAGED, "verify", "--all")
    assert keeper.run("status", "--check").code == UNPROVEN
    keeper.fails(DAMAGED, "repair")
    assert copy.samefile(link)

    link.unlink()
    keeper.ok("verify", "--all")
    keeper.ok("status", "--check")
