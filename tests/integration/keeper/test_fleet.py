"""`status` and the dashboard show each keeper's own verdict from the stores alone, and a silent keeper is a risk."""
import json
import os
import re
import shutil
import subprocess
import time
from datetime import datetime

import pytest
from browser import chromium, settled, ui, watched_page
from kit_site import Site
from rig import KEEPER, UNPROVEN, UNSAFE, USAGE, free_port, scratch, spawn, wait_for
from test_backup_loss import shift_clock


class Reader:
    """A machine with the store and the public keys, which cannot reach the cluster."""

    def __init__(self, keeper, tmp_path):
        self.keeper = keeper
        self.flags = [f"--store={keeper.store()}", f"--trusted-signer={keeper.signer}", f"--identity={keeper.recovery}"]
        self.env = {**os.environ, "TMPDIR": str(tmp_path)}

    def run(self, *words):
        own, self.keeper.env = self.keeper.env, self.env
        try:
            return self.keeper.plain(*words, *self.flags)
        finally:
            self.keeper.env = own

    def status(self):
        return self.run("status", "-o", "json").json[0]

    def awaits(self, *states):
        seen = {}

        def is_so():
            seen.update(status=self.status())
            return sorted(one["state"] for one in seen["status"].get("keepers", [])) == sorted(states)

        try:
            wait_for(f"the keepers to be {states}", is_so)
        except AssertionError as error:
            raise AssertionError(f"{error}; last seen: {seen}") from None
        return seen["status"]


@pytest.fixture
def two(member, new_keeper, store):
    """Keepers with the same keys and store."""
    first, second = new_keeper([member]), new_keeper([member])
    for keeper in (first, second):
        keeper.configure(stores=[store], sign=first.sign, identity=first.identity, recipients=first.recipients)
    member.put("/a", "1")
    first.ok("backup")
    return first, second


def leave_a_last_verdict(keeper, seconds_ago):
    shift_clock(keeper, -seconds_ago)
    before = keeper.objects(kind="prod=verdicts")
    keeper.start(wait=False)
    wait_for("its verdict", lambda: keeper.objects(kind="prod=verdicts") != before)
    keeper.kill()
    shift_clock(keeper, 0)
    return (keeper.state_dir / "writer").read_text().strip()


def test_a_reader_sees_what_the_keepers_say(two, member, tmp_path):
    first, second = (keeper.start() for keeper in two)
    reader = Reader(first, tmp_path)
    status = reader.awaits("protected", "protected")
    assert status["protected"] and status["quorum"] and status["risks"] == [] and status["rpo_seconds"] < 12
    run = reader.run("status", "--check")
    assert run.code == 0 and re.fullmatch(r"CLUSTER +STATE +RPO +KEEPERS +LAST DRILL\nprod +protected +[\d.]+ s +2 of 2 +none\n", run.out), run

    # One that restarts is no risk.
    second.stop()
    assert reader.awaits("protected", "stopped")["protected"] and "1 of 2" in reader.run("status").out

    # Only a keeper can know this, and says it at once.
    member.kill()
    assert not reader.awaits("at risk", "stopped")["protected"]
    wait_for("the cause", lambda: re.search(r"- on \S+: the cluster does not respond: .*\n +engram-keeper status prod", reader.run("status").out))
    assert b"does not respond" not in b"".join(path.read_bytes() for path in first.objects(kind="prod=verdicts"))
    reader.flags.pop()
    assert "The cluster does not respond: to see what to do" in reader.run("status").out, "without an identity"

    member.start()
    assert reader.awaits("protected", "stopped")["protected"]
    first.stop()
    run = reader.run("status", "--check")
    assert run.code == UNPROVEN and "0 of 2" in run.out and "has been stopped since" in run.out, run


def test_keepers_that_say_protected_do_not_hide_a_loss_in_the_store(two, tmp_path):
    first = two[0].start()
    reader = Reader(first, tmp_path)
    reader.awaits("protected")
    first.kill()
    for path in first.objects(kind="fulls"):
        path.unlink()
    assert not reader.awaits("protected")["protected"]


def test_a_silent_keeper_is_a_risk_until_it_is_retired(two, tmp_path):
    first, second = two
    first.start()
    reader = Reader(first, tmp_path)
    reader.awaits("protected")
    first.stop()
    # All keepers of a test have one host's name, so the first must be the older one.
    for path in first.objects(kind="prod=verdicts"):
        path.unlink()
    leave_a_last_verdict(first, 900)
    gone = leave_a_last_verdict(second, 600)
    first.start()
    assert not reader.awaits("protected", "silent")["protected"]
    assert re.search(rf"{gone} +silent +- +10 m", reader.run("status").out)
    assert "has been silent since" in first.fails(UNPROVEN, "status", "--check").out
    wait_for("the daemon to see it", lambda: (first.metric("protected"), first.metric("backing_up")) == (0, 1))

    own = (first.state_dir / "writer").read_text().strip()
    assert "stop it" in first.fails(UNSAFE, "retire", "--keeper", own).err
    assert gone in first.fails(USAGE, "retire", "--keeper", "node9").err
    assert [one["id"] for one in first.json("retire")["retired"]] == [gone]
    assert reader.awaits("protected")["protected"] and first.json("retire")["retired"] == []
    wait_for("the daemon to see that", lambda: first.metric("protected") == 1)

    # It counts again once it has come back.
    leave_a_last_verdict(second, 300)
    assert not reader.awaits("protected", "silent")["protected"]


def test_a_new_keeper_on_the_same_host_takes_the_place_of_the_old(two, tmp_path):
    first = two[0]
    leave_a_last_verdict(first, 600)
    shutil.rmtree(first.state_dir)
    assert Reader(first.start(), tmp_path).awaits("protected")["protected"]


def test_keepers_that_ran_side_by_side_for_a_moment_do_not_replace_each_other(two, member, tmp_path):
    first, second = (keeper.start(wait=False) for keeper in two)
    wait_for("their first verdicts", lambda: len({path.parent for path in first.objects(kind="prod=verdicts")}) == 2)
    signalled = time.time()
    second.stop()
    last = json.loads(max((first.store() / "prod=verdicts" / (second.state_dir / "writer").read_text().strip()).glob("*.json")).read_text().splitlines()[0])
    assert last["stopped"] and datetime.fromisoformat(last["spans"][-1]["to"]).timestamp() > signalled - 0.002, (signalled, last)
    member.kill()
    Reader(first, tmp_path).awaits("at risk", "stopped")


def test_a_verdict_that_was_changed_is_no_verdict(two, tmp_path):
    first = two[0].start()
    reader = Reader(first, tmp_path)
    reader.awaits("protected")
    first.kill()
    for path in first.objects(kind="prod=verdicts"):
        path.write_bytes(path.read_bytes().replace(b'"host":"', b'"host":"x'))
    assert "cannot be read" in "".join(reader.awaits("silent")["risks"])


def test_the_first_kit_shows_a_fleet_and_retires_a_keeper(cleanup, adopt):
    site = Site(cleanup.enter_context(scratch()), adopt)
    site.add_cluster("trade").add_cluster("search").add_cluster("ops", store="elsewhere")
    kit, daemons = ["--kit", site.kit], {}
    for name, (config,) in site.keepers.items():
        site.back_up(name, "1")
        site.run("drill", "run", "--config", config)
        config.write_text(re.sub(r"(?m)^listen:.*\n", "", config.read_text()) + f"listen: 127.0.0.1:{free_port()}\n")
        daemons[name] = cleanup.enter_context(spawn([KEEPER, "run", "--config", config], env=site.env, stderr=subprocess.DEVNULL))
        cleanup.callback(daemons[name].kill)
    wait_for("protection", lambda: site.run("status", "--check", *kit, code=None).code == 0, seconds=180)
    assert sorted(re.findall(r"(?m)^(\w+) +protected +[\d.]+ s +1 of 1 +passed .* ago$", site.run("status", *kit).out)) == ["ops", "search", "trade"]

    for daemon in daemons.values():
        daemon.terminate()
        daemon.wait()
    assert f"engram-keeper retire ops --kit {site.kit}\n" in site.run("status", "--check", *kit, code=UNPROVEN).out
    assert len(site.run("retire", "ops", *kit, "-o", "json").json["retired"]) == 1
    assert {one["cluster"]: len(one["keepers"]) for one in site.run("status", *kit, "-o", "json").json} == {"trade": 1, "search": 1, "ops": 0}

    # The records outlive their signers.
    site.run("restore", "trade", "--snapshot-file", "restored.db", *kit)
    renewed = site.rotate("--stolen")
    report = site.run("report", "--since=1h", "--kit", renewed, "-o", "json").json["clusters"]
    for one in report:
        assert one["protected_seconds"] > 0 and one["drills"], one
    assert {one["cluster"]: len(one["restores"]) for one in report} == {"trade": 1, "search": 0, "ops": 0}


def test_the_dashboard_shows_them(two, tmp_path):
    first, second = (keeper.start() for keeper in two)
    reader = Reader(first, tmp_path)
    reader.awaits("protected", "protected")
    second.stop()
    with ui(*reader.flags) as (url, token), chromium() as browser, watched_page(browser, url) as (page, _):
        page.goto(f"{url}?token={token}")
        assert "prod is protected" in settled(page, "fleet-from-the-stores")
        keepers = page.get_by_role("group", name="Keepers").inner_text()
        assert "1 of 2" in keepers and "Protected" in keepers and "Stopped" in keepers
