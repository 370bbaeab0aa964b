"""`report` says of a period what really happened, from the records in the stores alone."""
import contextlib
import datetime
import json
import os
import re
import shutil
import signal
import time

import pytest
import rig
from browser import chromium, screenshot, watched_page
from bucket_rig import isolated_environment
from harness.store_relay import StoreRelay
from kit_site import Site
from past_fleet import AT_RISK, DAY, HOUR, PROTECTED, UNKNOWN, PastFleet, rfc3339
from rig import DAMAGED, KEY, UNPROVEN, UNREACHABLE, USAGE, wait_for
from test_audit_copies import add_entries, add_weekly_records
from test_clocks import Clock
from test_membership import share_store
from versitygw import Versitygw

CLUSTERS = ("prod-trade", "prod-search", "prod-ops")
MARKUP = "<img src=x onerror=alert(1)>\x1b[2J"
STORE_DOWN = {"daemon_problem": f"store {MARKUP} cannot be written", "restore_point_overdue": "the newest restore point is too old"}


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def write_past(folder, root, days):
    keys = rig.Keeper(folder / "keys", "http://127.0.0.1:1")
    fleet = PastFleet(folder / "past", root, keys, CLUSTERS, days)
    trade, search, ops = (fleet.keepers[name] for name in CLUSTERS)
    at, say, end, draw = fleet.at, fleet.say, fleet.end, rig.rng("past")
    at(0, say, trade + search)
    at(3 * DAY + 7, say, ops, {"untested": "no drill has passed yet"}, rpo=9)
    at(3 * DAY + 11, say, ops, rpo=9)
    for day in range(4, days, 7):
        for cluster in CLUSTERS:
            at(day * DAY + 3 * HOUR, fleet.drill, cluster, True, rto=draw.randrange(20, 90), rpo=draw.randrange(1, 3))
    at(5 * DAY + 9, fleet.drill, "prod-ops", True, rto=30, rpo=50, of_keepers=9)  # it could not ask the cluster

    # The store is away for a night, in which a keeper restarts: it delivers the night's verdicts afterwards.
    away = root / "away"
    at(9 * DAY + 22 * HOUR, say, trade, STORE_DOWN, rpo_grows=True, store_is_down=True)
    at(9 * DAY + 22 * HOUR, fleet.store("prod-trade").rename, away)
    at(10 * DAY + HOUR, end, trade[:1], "stop")
    at(10 * DAY + HOUR + 20, say, trade[:1], STORE_DOWN, rpo=200 * 60 + 2, rpo_grows=True, store_is_down=True)
    at(10 * DAY + 4 * HOUR + 13, away.rename, fleet.store("prod-trade"))
    at(10 * DAY + 4 * HOUR + 13, say, trade)
    at(17 * DAY + 600, fleet.tell, trade[1], "restore", cluster="prod-trade", action="undelete", restored="the state at revision 7",
       command=f"undelete namespace/{MARKUP} --yes")
    at(17 * DAY + 602, fleet.tell, trade[1], "restore", cluster="prod-trade-imported", action="restore", restored="revision 9", command="restore")
    at(17 * DAY + 601, fleet.tell, trade[1], "restore", cluster="another", action="restore", restored="revision 8", command="restore another")

    # A drill fails until a person fixes it. Later a node goes for good.
    at(20 * DAY + 5, fleet.drill, "prod-search", False, rto=11, rpo=2)
    at(20 * DAY + 5, say, search, {"drill_failed": "the last drill failed"})
    at(21 * DAY + 500, fleet.drill, "prod-search", True, rto=40, rpo=2)
    at(21 * DAY + 501, say, search)
    at(30 * DAY + 100, end, search[2:])
    at(31 * DAY + 40, fleet.retire, search[2])

    # All hosts are lost, and two come back with a restored cluster.
    lost = 26 * DAY + 2 * HOUR + 14
    at(lost, end, ops)
    at(lost + 95, say, ops[:2], rpo=9, timeline="second")
    at(lost + 95, setattr, ops[2], "expected", False)
    at(lost + 96, fleet.tell, ops[0], "recovery", name=time.strftime("%Y%m%dT%H%M%SZ-token.json", time.gmtime(fleet.time(lost + 90))),
       report={"action": "restore", "by": "ann@laptop", "began": rfc3339(fleet.time(lost + 90)), "passed": True, "rto_seconds": 301.5, "revision": 4711,
               "source": "the backups", "rpo_seconds": 5400, "loss": "none_known", "steps": [{"name": "stage", "passed": True}]})
    for began, ran, by in ((190, 191, "bo@laptop"), (190, 190, "al@laptop"), (195, 195, "cy@laptop")):
        at(lost + 200, fleet.tell, ops[0], "recovery", name=time.strftime(f"%Y%m%dT%H%M%SZ-{ran}-begun.json", time.gmtime(fleet.time(lost + began))),
           report={"action": "rollback", "by": by, "began": rfc3339(fleet.time(lost + began)), "at": rfc3339(fleet.time(lost + ran))})
    at(lost + 200, fleet.tell, ops[0], "recovery", name=time.strftime("%Y%m%dT%H%M%SZ-back.json", time.gmtime(fleet.time(lost + 190))),
       report={"action": "rollback", "by": "bo@laptop", "began": rfc3339(fleet.time(lost + 190)), "passed": True, "rto_seconds": 60, "revision": 4712,
               "source": "the backups", "rpo_seconds": 3, "revisions_lost": 0, "loss": "possible", "lost": "what was written until the stop"})

    # Short troubles of single keepers, at random.
    for day in [*range(11, 20), *range(32, days)]:
        keeper, begins = [draw.choice(trade)], day * DAY + draw.randrange(DAY - 2 * HOUR)
        if draw.random() < 0.3:
            at(begins, end, keeper, draw.choice(["kill", "stop"]))
        else:
            at(begins, say, keeper, {"quorum_lost": "the cluster has no quorum"}, rpo_grows=True)
        at(begins + draw.choice([1, 2, 3, 4, 17, 61]), say, keeper)
    fleet.live()
    return fleet


def report_of(fleet, stores, *flags, first=0, last=None):
    config = fleet.folder / "reader.yaml"
    config.write_text(fleet.config_text(fleet.folder / "reader", stores))
    period = ["--since", rfc3339(fleet.time(first)), "--until", rfc3339(fleet.time(last or fleet.minutes))]
    return fleet.keys.plain("--config", str(config), "report", *period, *flags)


def in_folders(fleet):
    return {cluster: {"type": "file", "path": str(fleet.store(cluster))} for cluster in CLUSTERS}


def assert_agrees(fleet, run, first=0, last=None):
    assert run.code == rig.OK, run
    last = last or fleet.minutes
    assert [one["cluster"] for one in run.json["clusters"]] == list(CLUSTERS)
    for got in run.json["clusters"]:
        cluster = got["cluster"]
        rows = fleet.rows[cluster][first:last]
        for state, field in ((PROTECTED, "protected_seconds"), (AT_RISK, "at_risk_seconds"), (UNKNOWN, "unknown_seconds")):
            assert got[field] == 60 * sum(row[0] == state for row in rows), (cluster, state)
        assert got["protected_share"] == pytest.approx(sum(row[0] == PROTECTED for row in rows) / len(rows))
        assert [(seconds(one["from"]), seconds(one["to"]), {cause["kind"] for cause in one["causes"]})
                for one in got["at_risk"]] == fleet.times_in(cluster, AT_RISK, first, last)
        assert [(seconds(one["from"]), seconds(one["to"]), set()) for one in got["unknown"]] == fleet.times_in(cluster, UNKNOWN, first, last)
        drills = [drill for drill in fleet.drills[cluster] if fleet.time(first) <= drill[0] < fleet.time(last)]
        worst = max([row[2] for row in rows if row[2] is not None] + [drill[3] for drill in drills], default=None)
        # A period that ends in the middle of an hour at risk gets the bound of that hour.
        assert got.get("worst_rpo_seconds") == worst or (last % HOUR and worst < got["worst_rpo_seconds"] <= worst + 3600), cluster
        assert [(seconds(one["began"]), one["passed"], one["rto_seconds"], one["rpo_seconds"]) for one in got["drills"]] == drills


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("report")
    (folder / "stores").mkdir()
    return write_past(folder, folder / "stores", days=40)


def test_forty_days_of_three_clusters_agree_to_the_minute(fleet, seed):
    run = report_of(fleet, in_folders(fleet), "-o", "json")
    assert_agrees(fleet, run)
    trade, search, ops = run.json["clusters"]
    assert trade["worst_rpo_seconds"] == 2 + 373 * 60 and trade["at_risk"][0]["causes"][0]["text"] == STORE_DOWN["daemon_problem"]
    assert [(one["action"], one["restored"], seconds(one["at"])) for one in trade["restores"]] == [
        ("undelete", "the state at revision 7", fleet.time(17 * DAY + 600)), ("restore", "revision 9", fleet.time(17 * DAY + 602))]
    assert search["restores"] == [] and search["at_risk"][-1]["causes"][0]["keepers"] == ["node3"]
    assert [{name: one.get(name) for name in ("action", "who", "rto_seconds", "rpo_seconds", "lost")} for one in ops["restores"]] == [
        {"action": "recover", "who": "ann@laptop", "rto_seconds": 301.5, "rpo_seconds": None, "lost": "no known loss"},
        {"action": "recover", "who": "al@laptop; then bo@laptop", "rto_seconds": 60, "rpo_seconds": 3, "lost": "what was written until the stop"},
        {"action": "recover", "who": "cy@laptop", "rto_seconds": None, "rpo_seconds": None, "lost": None}]


def test_so_does_any_part_of_them(fleet, seed):
    draw = rig.rng("periods")
    periods = [(9 * DAY + 23 * HOUR, 10 * DAY + 90), (30 * DAY + 500, 30 * DAY + 501), (38 * DAY, 40 * DAY), (0, DAY)]
    for first, last in periods + [sorted(draw.sample(range(fleet.minutes), 2)) for _ in range(4)]:
        assert_agrees(fleet, report_of(fleet, in_folders(fleet), "-o", "json", first=first, last=last), first, last)


def read_from_far_away(fleet, folder, cleanup):
    s3 = Versitygw(folder)
    shutil.copytree(fleet.root, folder / "data/cp-backups", dirs_exist_ok=True)
    cleanup.callback(s3.stop)
    relay = cleanup.enter_context(contextlib.closing(StoreRelay(s3.start().port, latency=0.1)))
    fleet.keys.env = isolated_environment(folder)
    stores = {cluster: {**s3.store(relay.url, prefix=cluster), "name": cluster} for cluster in CLUSTERS}
    run = report_of(fleet, stores, "-o", "json")
    assert_agrees(fleet, run)
    print(f"{fleet.minutes // DAY} days from a bucket 100 ms away: {run.seconds:.1f} s, {len(relay.exchanges)} requests")
    assert {one.method for one in relay.exchanges} <= {"GET", "HEAD"}
    return len(relay.exchanges)


@pytest.mark.slow
def test_a_distant_bucket_gets_few_requests(fleet, tmp_path, cleanup):
    assert read_from_far_away(fleet, tmp_path, cleanup) < 350


@pytest.mark.slow
def test_thirteen_months(tmp_path, cleanup, seed):
    (tmp_path / "stores").mkdir()
    assert read_from_far_away(write_past(tmp_path, tmp_path / "stores", days=397), tmp_path, cleanup) < 3200


def test_names_stay_text_and_nothing_but_kinds_is_in_the_clear(fleet, tmp_path):
    page = tmp_path / "report.html"
    run = report_of(fleet, in_folders(fleet), "--html", str(page))
    print(run.out)
    assert run.code == rig.OK and "\x1b" not in run.out + page.read_text() and "<img" not in page.read_text()
    assert "store <img src=x onerror=alert(1)>\\x1b[2J cannot be written" in run.out
    stored = b"".join(path.read_bytes() for path in fleet.root.rglob("*.json"))
    assert b"daemon_problem" in stored and b"onerror" not in stored and b"cannot be written" not in stored


def test_the_page_needs_nothing_else(fleet, tmp_path):
    assert report_of(fleet, in_folders(fleet), "--html", str(tmp_path / "report.html")).code == rig.OK
    url = (tmp_path / "report.html").as_uri()
    with chromium() as browser, watched_page(browser, url) as (page, _):
        page.goto(url)
        screenshot(page, "report")
        assert page.locator("h2").all_inner_texts() == list(CLUSTERS) and page.locator("svg").count() == 3 and page.locator("img, script").count() == 0
        assert page.locator("svg").nth(1).locator("rect.bad").count() == len(fleet.times_in("prod-search", AT_RISK, 0, None))
        assert "namespace/<img src=x onerror=alert(1)>" in page.inner_text("body")


@pytest.mark.parametrize(("first", "last", "labels"), [
    (DAY + 61, DAY + 62, ["DATE 01:01:00", "01:01:15", "01:01:30", "01:01:45"]),
    (DAY + 55, DAY + 115, ["DATE 01:00", "01:15", "01:30", "01:45"]),
    (DAY - 7 * HOUR, DAY + 5 * HOUR, ["DATE 18:00", "20:00", "22:00", "DATE 00:00", "02:00", "04:00"]),
    (30, 40 * DAY, ["DATE"] * 7)])
def test_the_time_axis_fits_the_period(fleet, tmp_path, first, last, labels):
    assert report_of(fleet, in_folders(fleet), "prod-ops", "--html", str(tmp_path / "page"), first=first, last=last).code == rig.OK
    found = re.findall(r'text-anchor="middle">(.*?)<', (tmp_path / "page").read_text())
    assert [re.sub(r"\d{4}-\d\d-\d\d", "DATE", label) for label in found] == labels


def test_a_record_that_was_changed_or_removed_never_counts_as_protected(fleet, tmp_path):
    shutil.copytree(fleet.root, tmp_path / "stores")
    stores = {cluster: {"type": "file", "path": str(tmp_path / "stores" / cluster)} for cluster in CLUSTERS}
    honest = report_of(fleet, stores, "-o", "json").json["clusters"][1]
    failing = [path for path in (tmp_path / "stores/prod-search/prod-search=verdicts").rglob("*.json") if b'"risks":["drill_failed"],' in path.read_bytes()]
    for path in failing:
        path.write_bytes(path.read_bytes().replace(b'"risks":["drill_failed"],', b""))
    run = report_of(fleet, stores, "-o", "json")
    assert run.code == DAMAGED and "the report of prod-search is incomplete" in run.err and "does not fit" in run.json["clusters"][1]["problems"][0]
    assert run.json["clusters"][1]["protected_seconds"] < honest["protected_seconds"]
    for path in failing:
        path.unlink()
    assert report_of(fleet, stores, "-o", "json").json["clusters"][1]["protected_seconds"] < honest["protected_seconds"]

    shutil.rmtree(tmp_path / "stores/prod-ops")
    run = report_of(fleet, stores, "-o", "json")
    assert run.code == UNREACHABLE and run.json["clusters"][2]["unknown_seconds"] == fleet.minutes * 60 and run.json["clusters"][0]["protected_share"] > 0.9


def test_a_daemon_and_real_commands_leave_the_records(member, new_keeper, tmp_path):
    keeper = new_keeper([member], stores=2)
    member.put("/registry/secrets/shop/db", "hunter2-hunter2")
    keeper.start()
    wait_for("the verdict", lambda: [one["state"] for one in keeper.json("status")[0]["keepers"]] == ["protected"])
    keeper.ok("drill", "run")
    keeper.restore("latest", "restored")
    keeper.stop()
    keeper.ok("backup")
    [got] = keeper.json("report", "--since", "1h")["clusters"]
    assert got["protected_seconds"] > 0 and got["unknown_seconds"] > 3000 and [one["passed"] for one in got["drills"]] == [True]
    assert [(one["action"], one["succeeded"]) for one in got["restores"]] == [("restore", True)]
    assert "hunter2" not in keeper.ok("report", "--html", str(tmp_path / "page")).out + (tmp_path / "page").read_text() + json.dumps(got)

    # `copy` and `verify` cover them.
    for folder in ("prod=verdicts", "prod=drills"):
        shutil.rmtree(keeper.store(1) / folder)
    keeper.ok("copy")
    for folder in ("prod=verdicts", "prod=drills"):
        path = keeper.objects(1, folder)[0]
        path.write_bytes(path.read_bytes().replace(b'"format"', b'"formal"'))
        assert path.name in keeper.fails(DAMAGED, "verify", "--all").out
        keeper.ok("copy", "--check")
    keeper.ok("verify", "--all")

    # One store is enough.
    keeper.store(0).rename(tmp_path / "away")
    run = keeper.ok("report", "--since=1h")
    assert "warning: store store0" in run.err and "1 of 1 passed  1 (incomplete)" in run.out

    # Without an identity the audit log cannot be read, and the report says so.
    keeper.env = {**os.environ, "TMPDIR": str(tmp_path)}
    run = keeper.plain("report", "--since=1h", f"--store={keeper.store(1)}", f"--trusted-signer={keeper.signer}")
    assert run.code == KEY and "1 of 1 passed" in run.out and "(incomplete)" in run.out, run


def test_the_time_in_which_the_daemon_was_frozen_is_not_protected(member, keeper):
    keeper.start()
    wait_for("the verdict", lambda: [one["state"] for one in keeper.json("status")[0]["keepers"]] == ["protected"])
    keeper.daemon.send_signal(signal.SIGSTOP)
    frozen = time.time()
    member.put("/a", "1")
    wait_for("the policy's limit to pass", lambda: time.time() > frozen + 13)
    thawed = time.time()
    keeper.daemon.send_signal(signal.SIGCONT)
    wait_for("some more verdicts", lambda: time.time() > thawed + 3)
    keeper.stop()
    assert seconds(keeper.json("status")[0]["keepers"][0]["at"]) > thawed
    [got] = keeper.json("report", f"--since=@{int(frozen) + 2}", f"--until=@{int(thawed)}")["clusters"]
    assert got["protected_seconds"] == 0 and got["unknown_seconds"] > 10


def test_a_drill_that_fails_by_hand_is_a_risk_from_then_on(keeper):
    keeper.start()
    wait_for("the verdict", lambda: [one["state"] for one in keeper.json("status")[0]["keepers"]] == ["protected"])
    keeper.fails(UNPROVEN, "drill", "run", "--server", shutil.which("false"))
    failed = time.time()
    wait_for("some more verdicts", lambda: time.time() > failed + 4)
    assert keeper.metric("protected") == 0
    keeper.stop()
    [got] = keeper.json("report", f"--since=@{int(failed) + 1}")["clusters"]
    assert got["protected_seconds"] == 0 and {cause["kind"] for one in got["at_risk"] for cause in one["causes"]} == {"drill_failed"}


def test_the_daemon_looks_for_a_drill_in_a_bucket_once_a_command_has_run(keeper, s3):
    credentials = {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
    keeper.configure(stores=[{"name": "bucket", "type": "s3", "endpoint": s3.url, "bucket": "backups"}], env={**os.environ, **credentials})
    keeper.start()
    wait_for("protection", lambda: keeper.metric("protected") == 1)
    keeper.fails(UNPROVEN, "drill", "run", "--server", shutil.which("false"))
    wait_for("the risk", lambda: keeper.metric("protected") == 0)
    keeper.ok("drill", "run")
    wait_for("protection", lambda: keeper.metric("protected") == 1)
    wait_for("the diary to name both", lambda: any(request.body.count(b'"=drills/') == 2 for request in list(s3.requests) if "=verdicts/" in request.key))


def test_the_daemon_follows_a_drill_with_the_kit_on_another_machine(tmp_path, adopt, cleanup):
    site = Site(tmp_path, adopt).add_cluster("trade")
    (config,) = site.keepers["trade"]
    config.write_text(re.sub(r"(?m)^listen:.*\n", "", config.read_text()) + f"listen: 127.0.0.1:{rig.free_port()}\n")
    daemon = cleanup.enter_context(rig.spawn([rig.KEEPER, "run", "--config", str(config)], env=site.env))
    cleanup.callback(daemon.terminate)

    def recorded():
        status = site.run("status", "--config", config, "-o", "json", code=None).json[0]
        return [risk for keeper in status.get("keepers", []) for risk in keeper.get("risks", [])], status.get("last_drill")

    wait_for("its own drill", lambda: recorded()[1], seconds=120)
    site.run("drill", "run", "--kit", site.kit, "--server", shutil.which("false"), code=UNPROVEN)
    wait_for("the daemon's verdict", lambda: "the last drill failed" in str(recorded()[0]))


def test_a_drill_on_an_idle_cluster_lost_nothing_and_bounds_the_worst_rpo(member, keeper):
    old = int(member.put("/a", "1")["header"]["revision"])
    member.put("/a", "2")
    keeper.ok("backup")
    assert [keeper.json("drill", "run", *flags)["rpo_seconds"] for flags in ([], ["--to", str(old)])] == [0, 0]
    member.put("/a", "3")
    unsaved = keeper.json("drill", "run")["rpo_seconds"]
    assert 0 < unsaved <= keeper.json("report")["clusters"][0]["worst_rpo_seconds"] <= unsaved + 0.001


def test_a_record_that_the_daemon_has_seen_is_missed(keeper, tmp_path):
    keeper.start()
    keeper.fails(UNPROVEN, "drill", "run", "--server", shutil.which("false"))
    keeper.restore("latest", "restored")
    recovery = keeper.state_dir / f"prod=recoveries/{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-token.json"
    recovery.parent.mkdir()
    (tmp_path / "recovery").write_text(json.dumps({"action": "repair", "began": rfc3339(time.time()), "passed": True, "loss": "none"}))
    shutil.move(tmp_path / "recovery", recovery)
    keeper.env = {**os.environ, "TMPDIR": str(tmp_path)}
    elsewhere = (f"--store={keeper.store()}", f"--identity={keeper.recovery}", f"--trusted-signer={keeper.signer}")

    def named():
        records = [path for kind in ("drills", "recoveries", "audit") for path in keeper.objects(kind=f"prod={kind}")]
        diary = keeper.objects(kind="prod=verdicts")[-1].read_text()
        return len(records) == 3 and all(path.name in diary for path in records) and records

    wait_for("the restore in the store", lambda: "restored revision" in keeper.plain("audit", *elsewhere).out, seconds=120)
    records = wait_for("the diary", named, seconds=120)
    keeper.stop()
    for record in records:
        shutil.move(record, tmp_path / "kept")
        for command in ("report", "verify"):
            run = keeper.plain(command, *elsewhere)
            assert run.code == DAMAGED and record.name in run.out, run
        for words in (["report", "--since=3d", "--until=2d"], ["audit"]):
            assert keeper.plain(*words, *elsewhere).code == (DAMAGED if "prod=audit" in record.parts else rig.OK)
        shutil.copy(tmp_path / "kept", record)
    keeper.ok("backup")  # a longer copy of the audit log takes the place of the one that is named
    assert not records[-1].exists()
    for command in ("report", "verify"):
        assert keeper.plain(command, *elsewhere).code == rig.OK

    records[0].unlink()
    keeper.fails(DAMAGED, "verify")
    keeper.ok("verify", "--acknowledge")
    keeper.ok("verify")
    assert "(incomplete)" in keeper.fails(DAMAGED, "report").out


def test_a_restore_is_listed_once_and_before_a_store_has_it(keeper):
    keeper.ok("backup")
    keeper.restore("latest", "restored")

    def actions():
        return [one["action"] for one in keeper.json("report")["clusters"][0]["restores"]]

    assert actions() == ["restore"]
    keeper.ok("backup")
    assert actions() == ["restore"]
    shutil.move(keeper.state_dir / "audit.jsonl", keeper.folder / "log")  # and once under each of two writers
    shutil.rmtree(keeper.state_dir)
    keeper.state_dir.mkdir(0o700)
    shutil.move(keeper.folder / "log", keeper.state_dir / "audit.jsonl")
    keeper.ok("backup")
    assert len(list((keeper.store() / "prod=audit").iterdir())) == 2 and actions() == ["restore"]


def test_the_verdicts_of_another_keeper_are_missed(member, keeper, new_keeper):
    other = new_keeper([member])
    share_store(keeper, other)
    other.start()
    (theirs,) = wait_for("its diary", lambda: {path.parent for path in keeper.objects(kind="prod=verdicts")})
    other.stop()
    keeper.start()
    wait_for("a diary that names it", lambda: any(
        f"=verdicts/{theirs.name}/" in path.read_text() for path in keeper.objects(kind="prod=verdicts") if path.parent != theirs))
    keeper.stop()
    keeper.ok("report")
    shutil.rmtree(theirs)
    for command in ("report", "verify"):
        assert theirs.name in keeper.fails(DAMAGED, command).out


def test_a_command_that_was_interrupted_is_listed(new_fake_kube):
    kube = new_fake_kube()
    keeper = kube.keeper
    kube.add("Secret", "db", data={})
    kube.archive()
    os.mkfifo(pipe := keeper.folder / "kubeconfig")
    undelete = keeper.begin("undelete", "secret/db", "-n", "shop", "--at", "latest", "--kubeconfig", str(pipe), "--yes")
    with open(pipe, "w"):
        undelete.kill()
        undelete.communicate()
    keeper.ok("undelete", "secret/db", "-n", "shop", "--at", "latest")
    assert keeper.run("recover", "--yes", "--ssh", shutil.which("false")).code != rig.OK  # before it changed anything
    assert [(one["action"], one["succeeded"], "unfinished" in one) for one in keeper.json("report")["clusters"][0]["restores"]] == [("undelete", False, True)]


def test_a_bucket_that_is_down_beside_a_folder_is_a_warning(keeper, s3):
    bucket = {"name": "bucket", "type": "s3", "endpoint": s3.url, "bucket": "backups"}
    keeper.configure(stores=[*keeper.stores, bucket], env={**os.environ, "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"})
    keeper.ok("backup")
    keeper.configure(stores=[keeper.stores[0], {**bucket, "endpoint": f"http://127.0.0.1:{rig.free_port()}"}])
    assert keeper.ok("report").err.count("warning: store bucket") == 1


def test_a_missing_part_of_the_audit_log_makes_it_incomplete(keeper):
    keeper.ok("backup")
    add_entries(keeper, 250, "filler", at=time.strftime("%Y-%m-%dT%H:%M:", time.gmtime(time.time() - 120)) + "{:02}.{:09}Z")
    keeper.ok("backup")
    parts = keeper.objects(kind="prod=audit")
    followed = [part for part in parts if any(part.name[:33] in other.read_text() for other in parts if other != part)]
    assert len(followed) == 2
    for part in followed:
        part.unlink()
        assert part.name[:33] in keeper.fails(DAMAGED, "verify").out
        assert "(incomplete)" in keeper.fails(DAMAGED, "report").out
        assert "part of the audit log is missing" in keeper.fails(DAMAGED, "audit", "--stored").err
        keeper.ok("repair")
        keeper.ok("verify")
    keeper.ok("report")


def test_records_are_kept_for_thirteen_months(new_rig):
    r = new_rig("engram")
    keeper, clock = r.keeper, Clock(r)
    keeper.configure(cluster_more="retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}")

    def live_for_a_moment(days_ago):
        clock.set(-days_ago * 86400)
        shutil.rmtree(keeper.state_dir, ignore_errors=True)
        r.client.put("/a", str(days_ago))
        before = set(keeper.objects(kind="prod=verdicts"))
        keeper.start()
        wait_for("a verdict", lambda: set(keeper.objects(kind="prod=verdicts")) - before)
        keeper.stop()
        keeper.ok("backup")
        keeper.ok("drill", "run")
        return {path for folder in ("prod=verdicts", "prod=drills", "prod=audit") for path in keeper.objects(kind=folder)}

    expired = live_for_a_moment(410)
    kept = live_for_a_moment(396) - expired
    live_for_a_moment(0)
    keeper.ok("prune", "--yes")
    keeper.ok("prune", "--yes")
    assert all(path.exists() for path in expired), "this is how a new keeper with a clock that is far ahead sees the others' records"
    add_weekly_records(keeper)
    keeper.ok("prune", "--yes")
    assert len(expired) >= 3 and not any(path.exists() for path in expired)
    assert len(kept) >= 3 and all(path.exists() for path in kept)


def test_bad_input_gets_one_line(keeper, tmp_path):
    for flags, words in [(["--since", "soon"], "--since: "), (["--since", "1h", "--until", "2h"], "is not before"), (["--since", "11y"], "10 years"),
                         (["--html", str(tmp_path)], "regular file"), (["--html", str(tmp_path / "no/page")], "--html: "), (["other"], "no cluster `other`")]:
        run = keeper.fails(USAGE, "report", *flags)
        assert words in run.err and run.err.count("\n") == 1 and run.out == "", run
    assert keeper.json("report")["clusters"][0]["protected_share"] == 0
