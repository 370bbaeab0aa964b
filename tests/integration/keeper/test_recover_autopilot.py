"""`recover` on members with autopilot, which wait for a quorum where others would exit."""
import re
from pathlib import Path

import pytest
from engram_testing import wait_for
from harness.ssh_hosts import Plane
from test_recover import applied, check_whole


@pytest.mark.slow
def test_two_wiped_members_that_wait_are_restored(tmp_path: Path) -> None:
    with Plane(tmp_path / "plane") as plane:
        plane.create(**{"engram-autopilot": "true"}).put("/backed-up")
        plane.back_up()
        wiped = [host.wipe(host.data_dir) for host in plane.members[:2]]
        for host in wiped:
            host.start()
            wait_for("it to find the survivor", host.path(f"{host.data_dir}/replaced/journal").exists)
        assert plane.recover()["action"] == "restore"
        check_whole(plane.members, ["/backed-up"])


@pytest.mark.parametrize("names", [("m1",), pytest.param(("m1", "m2", "m3"), marks=pytest.mark.slow)])
def test_a_member_with_a_damaged_wal_does_not_count_as_having_its_data(tmp_path: Path, names: tuple[str, ...]) -> None:
    with Plane(tmp_path / "plane") as plane:
        plane.create(names=names, **{"engram-autopilot": "true"}).put("/backed-up")
        plane.back_up()
        applied(plane, "/later")
        for host in plane.members[:2]:
            assert host.ctl("defrag", parse=str) is not None  # which commits the db
            host.stop()
        for host in plane.members[:2]:
            (wal,) = host.path(f"{host.data_dir}/member/wal").glob("*.wal")
            wal.write_bytes(wal.read_bytes().replace(b"/backed-up", b"/BACKED-UP"))
            host.start()
        assert re.search("m1 .* has a damaged WAL +restore", plane.run("--timeout", "1s").stdout)
        if len(names) > 1:
            assert plane.recover()["action"] == "restore"
            check_whole(plane.members, ["/backed-up", "/later"])
