"""Ordinary conditions under which a restore once had the wrong data."""
import os
import re
import subprocess
import tempfile
import time
from datetime import UTC, datetime

import pytest
import rig
from engram_testing import BIN
from test_backup_loss import shift_clock
from test_checksums import SALVAGE, fill, flip_value


def restore_at(keeper, point):
    return keeper.run("restore", "--to", point, "--data-dir", tempfile.mkdtemp(dir=keeper.folder) + "/restored", "-o", "json")


def offered(keeper, point):
    """The revisions that the refusal of that point offers, each of which restores."""
    refused = restore_at(keeper, point)
    assert refused.code == rig.UNPROVEN, refused.out + refused.err
    return [restore_at(keeper, choice).json["revision"] for choice in re.findall(r"--to (\S+)", refused.err)]


def idle_moment(keeper):
    """A time that has two idle seconds on each side."""
    def idle():
        since = time.time()
        rig.wait_for("an idle time", lambda: time.time() - keeper.metric("rpo_seconds") > since + 2)
    idle()
    moment = datetime.now(UTC).isoformat()
    idle()
    return moment


@pytest.mark.parametrize("shift", [-300, -0.5])
def test_a_keeper_whose_clock_differs_does_not_put_a_mistake_into_an_earlier_time(member, new_keeper, store, shift):
    client = rig.Client(member.endpoint)
    client.put("/a", "first")
    right, other = new_keeper([member]), new_keeper([member])
    shift_clock(other, shift)
    for keeper in (right, other):
        keeper.configure(stores=[store], sign=right.sign, recipients=right.recipients, identity=right.identity)
        keeper.start().stored()
    good = client.put("/a", "good")
    before = idle_moment(right)
    mistake = client.delete("/a")
    for keeper in (right, other):
        keeper.archived(mistake)
        keeper.stop()
    if abs(shift) > 1:
        assert offered(right, before) == [good, mistake]
    else:
        restored = restore_at(right, before)
        assert restored.json["revision"] == good and "clocks differed" not in restored.err, restored.err


def test_a_salvage_that_drops_keys_is_an_alarm(member, keeper):
    fill(member)
    keeper.start()
    last = rig.Client(member.endpoint).put("/last", "1")
    keeper.archived(last)
    keeper.stop()
    member.stop()
    flip_value(member, "key-050")
    member.args = [SALVAGE]
    member.start()
    keeper.run("backup")
    status, = keeper.json("status")
    assert "salvaged" in status["risks"][0] and status["last_good"]["revision"] == last
    keeper.fails(rig.UNPROVEN, "restore", "--data-dir", f"{keeper.folder}/restored")
    keeper.ok("accept")
    keeper.ok("backup")
    keeper.ok("status", "--check")


def test_snapshots_that_were_downloaded_together_are_ordered_by_revision(member, keeper, tmp_path):
    paths = [tmp_path / name for name in "abc"]
    for path, downloaded in zip(paths, (20, 40, 0), strict=True):
        newest = rig.Client(member.endpoint).put("/a", path.name)
        subprocess.run([f"{BIN}/engramctl", "--endpoints", member.url, "snapshot", "save", path], check=True, capture_output=True)
        os.utime(path, (time.time() - 100 + downloaded,) * 2)
    keeper.ok("import", *map(str, paths))
    assert keeper.restore("latest", "restored", "prod-imported")[1]["revision"] == newest
