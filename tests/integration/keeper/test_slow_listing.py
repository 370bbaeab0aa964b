"""A bucket that takes long to list, as one does that is far away and has many objects."""
import time

import fake_s3
import pytest
import rig
from harness.offsite import Offsite

pytestmark = pytest.mark.slow


def test_a_keeper_recognizes_the_restore_of_a_timeline_that_it_never_saw(tmp_path, cleanup, member, s3, monkeypatch):
    monkeypatch.setattr(fake_s3, "PAGE", 2)
    site = cleanup.enter_context(Offsite(tmp_path, [member.url], s3.port, count=2))
    present, absent = site.keepers
    member.put("key", "value")
    absent.ok("backup")
    for name in ("first", "second"):
        present.ok("backup")
        member.kill()
        member = rig.Member("engram", present.restore("latest", name, f"--initial-cluster-token={name}")[0])
        cleanup.callback(member.kill)
        member.name = "default"
        member.start()
        for keeper in site.keepers:
            keeper.configure(endpoints=[member.url])

    absent.relay.fault = lambda method, target: time.sleep(3) if "list-type=" in target and target.endswith("/prod/") else None
    done = absent.ok("backup", seconds=600)
    assert "SUSPECT" not in done.out
