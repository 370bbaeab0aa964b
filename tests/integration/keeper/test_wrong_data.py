"""Ordinary conditions under which a restore once had the wrong data."""
import os
import subprocess
import time
from datetime import UTC, datetime

import rig
from engram_testing import BIN
from test_backup_loss import shift_clock
from test_checksums import SALVAGE, fill, flip_value


def test_a_keeper_whose_clock_is_behind_does_not_put_a_mistake_into_an_earlier_time(member, new_keeper, store):
    client = rig.Client(member.endpoint)
    good = client.put("/a", "good")
    right, behind = new_keeper([member]), new_keeper([member])
    shift_clock(behind, -300)
    for keeper in (right, behind):
        keeper.configure(stores=[store], sign=right.sign, recipients=right.recipients, identity=right.identity)
        keeper.start().stored()
    before = datetime.now(UTC)
    rig.wait_for("an idle time", lambda: time.time() - right.metric("rpo_seconds") > before.timestamp() + 2)
    mistake = client.delete("/a")
    for keeper in (right, behind):
        keeper.archived(mistake)
        keeper.stop()
    restored = right.ok("restore", "--to", before.isoformat(), "--data-dir", f"{right.folder}/restored", "-o", "json")
    assert restored.json["revision"] == good and "clocks differed" in restored.err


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
