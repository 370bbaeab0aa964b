"""Backups to a distant bucket. These tests count requests and hold them back; bench/keeper/offsite measures the times."""
import contextlib
import os
import re
import signal
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import fake_s3
import pytest
import rig
from engram_testing import wait_for
from harness.offsite import Offsite
from harness.traffic import Traffic

STANDS_BY, WORKS_AGAIN = "another keeper keeps the stores current", "no other keeper is seen"


@pytest.fixture
def traffic(member, cleanup, seed):
    made = Traffic(lambda: rig.Client(member.endpoint)).start()
    cleanup.callback(made.stop)
    return made


@pytest.fixture
def new_site(tmp_path, cleanup, member, s3, monkeypatch):
    monkeypatch.setattr(fake_s3, "PAGE", 1000)

    def make(count=1, segment=0.1, **options):
        site = cleanup.enter_context(Offsite(tmp_path, [member.url], s3.port, count=count, segment=segment, **options))
        cleanup.callback(lambda: print(*(keeper.log()[-2500:] for keeper in site.keepers if keeper.daemon), sep="\n---\n"))
        return site
    return make


@contextlib.contextmanager
def holding(relay, wanted_method, part):
    """Holds back such requests, and yields the list of their targets."""
    held, released = [], threading.Event()

    def fault(method, target):
        if method == wanted_method and part in target:
            held.append(target)
            released.wait()
    relay.fault = fault
    try:
        yield held
    finally:
        relay.heal()
        released.set()


@contextlib.contextmanager
def holding_one_segment(relay, wanted_method, attempts):
    """Holds back so many attempts at the next segment, and yields the list of their targets."""
    held, released, lock = [], threading.Event(), threading.Lock()

    def fault(method, target):
        with lock:
            if method != wanted_method or "/archive/live/" not in target or len(held) >= attempts or held[:1] not in ([], [target]):
                return None
            held.append(target)
        released.wait()
        return "down"
    relay.fault = fault
    try:
        yield held
    finally:
        released.set()


def await_segments(site, count):
    wanted = len(site.stored_segments()) + count
    wait_for(f"{count} more segments", lambda: len(site.stored_segments()) >= wanted, seconds=120)


def assert_nothing_is_lost(site, traffic):
    traffic.stop()
    site.await_stored(traffic.acknowledged[-1].revision)
    site.lose_all_hosts()
    assert not traffic.check(*site.restored_keys())
    timeline, = site.on_new_machine("windows", "-o", "json").json
    assert len(timeline["windows"]) == 1, timeline
    site.on_new_machine("verify", "--all", "--deep")


def threads_of(keeper):
    return len(os.listdir(f"/proc/{keeper.daemon.pid}/task"))


def risks_of(keeper):
    return "; ".join(keeper.json("status")[0]["risks"])


@pytest.mark.parametrize("service", ["exact", "no checksum in the response", "ignores If-None-Match"])
def test_a_segment_costs_two_requests_only_where_the_response_is_evidence(new_site, s3, traffic, service):
    def quirk(request):
        if service == "ignores If-None-Match":
            request.headers.pop("if-none-match", None)
        response = s3.serve(request)
        if service == "no checksum in the response" and request.method == "PUT":
            response.headers.clear()
        return response
    s3.quirk = quirk
    site = new_site().start()
    await_segments(site, 20)
    assert_nothing_is_lost(site, traffic)
    _, first, last = site.stored_segments()[-3]
    methods = [one.method for one in site.keepers[0].relay.exchanges if f"{first:016x}-{last:016x}-" in one.target and one.method != "GET"]
    assert methods.count("PUT") == 2 and methods.count("HEAD") // 2 == ["exact", "no checksum in the response", "ignores If-None-Match"].index(service)


def test_uploads_overlap_and_a_store_that_lags_is_named(new_site, traffic):
    site = new_site(own_disks=True).start()
    keeper, = site.keepers
    await_segments(site, 2)
    with holding(keeper.relay, "PUT", "/archive/live/") as held:
        wait_for("uploads side by side", lambda: len(held) >= 8)
        wait_for("the verdict", lambda: keeper.metric("protected") == 0)
        wait_for("`status` to name the store", lambda: "store bucket is too slow" in risks_of(keeper))
        threads = threads_of(keeper)
    wait_for("the threads of the backlog to end", lambda: threads_of(keeper) <= threads - 6)
    wait_for("the verdict to recover", lambda: keeper.metric("protected") == 1)
    assert_nothing_is_lost(site, traffic)


def test_an_upload_of_the_log_ends_although_records_keep_coming(new_site, traffic):
    site = new_site().start()
    keeper, = site.keepers
    chunks = []

    def outrun(method, target):
        if method == "PUT" and target.endswith(".jsonl") and len(chunks) < 20:
            chunks.append(target)
            await_segments(site, 3)

    def log_rests():
        before = len(chunks)
        await_segments(site, 12)
        return len(chunks) == before
    keeper.relay.fault = outrun
    keeper.ok("backup")
    wait_for("the upload of the log to end", log_rests, seconds=120)
    keeper.relay.heal()
    assert 0 < len(chunks) < 20


def test_segments_do_not_wait_for_a_snapshot(new_site, traffic):
    site = new_site().start()
    keeper, = site.keepers
    with holding(keeper.relay, "PUT", "/fulls/") as held:
        backup = keeper.begin("backup")
        wait_for("the snapshot's upload", lambda: held)
        site.await_stored(traffic.await_writes(60))
        wait_for("an RPO that is shorter than the upload", lambda: keeper.metric("rpo_seconds") < 2)
        assert backup.poll() is None
    assert backup.wait(timeout=60) == rig.OK
    assert_nothing_is_lost(site, traffic)


@pytest.mark.parametrize("fault", ["throttle", "lose response", "down"])
def test_the_backlog_drains_without_a_gap(new_site, traffic, fault):
    site, draw = new_site(latency=0.02).start(), rig.rng(fault)
    relay = site.keepers[0].relay
    relay.fault = lambda method, target: fault if fault == "down" or draw.random() < 0.4 else None
    traffic.await_writes(80)
    relay.heal()
    assert_nothing_is_lost(site, traffic)


def test_the_upload_of_a_snapshot_is_no_risk_while_segments_arrive(new_site, traffic):
    site = new_site(own_disks=True).start()
    keeper, = site.keepers
    with holding(keeper.relay, "PUT", "/fulls/") as held:
        backup = keeper.begin("backup")
        wait_for("the snapshot's upload", lambda: held)
        site.await_stored(traffic.await_writes(40))
        wait_for("no risk", lambda: not risks_of(keeper))
        assert backup.poll() is None
    assert backup.wait(timeout=60) == rig.OK


def test_the_upload_of_a_snapshot_that_ends_a_gap_is_a_risk(new_site, traffic, member):
    site = new_site(own_disks=True).start()
    keeper, = site.keepers
    keeper.stop()
    rig.Client(member.endpoint).compact(traffic.await_writes(10))
    with holding(keeper.relay, "PUT", "/fulls/") as held:
        keeper.start()
        wait_for("the snapshot's upload", lambda: held)
        await_segments(site, 30)
        assert risks_of(keeper)


@pytest.mark.parametrize("hangs", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_a_request_that_hangs_is_repeated(new_site, traffic, hangs):
    site = new_site().start()
    with holding_one_segment(site.keepers[0].relay, "PUT", hangs) as put, holding_one_segment(site.relay, "GET", hangs) as get:
        await_segments(site, 10)
        assert_nothing_is_lost(site, traffic)
    assert put and get and "a store failed" not in site.keepers[0].log()


@pytest.mark.parametrize("fault", ["stalls", "throttles", "stalls, and alone has the backups"])
def test_a_restore_leaves_a_failing_bucket_for_the_next_store(new_site, traffic, member, fault):
    site = new_site(own_disks=True).start()
    keeper = site.keepers[0]
    for number in range(12):  # a snapshot that comes in ranges
        rig.Client(member.endpoint).put(f"/large/{number}", os.urandom(500_000).hex())
    keeper.ok("backup")
    await_segments(site, 20)
    traffic.stop()
    keeper.archived(traffic.acknowledged[-1].revision)
    site.await_stored(traffic.acknowledged[-1].revision)
    keeper.stop()
    wanted = keeper.ok("export").out
    alone, asked, released = "alone" in fault, [], threading.Event()
    for snapshot in keeper.store(1).rglob("fulls/*.age") if alone else ():
        snapshot.unlink()

    def fail(method, target):
        if method != "GET" or not ("/fulls/" in target or "/archive/" in target) or "list-type" in target:
            return None
        asked.append(time.monotonic())
        if fault == "throttles":
            return "throttle"
        released.wait(asked[0] + 28 - time.monotonic() if alone else None)  # longer than the keeper's patience
        return None
    keeper.relay.fault = fail
    try:
        restored = keeper.ok("restore", f"--data-dir={site.folder}/restored")
        assert restored.out.count("store bucket failed to give") == 1 and ("damaged" in restored.out) == alone
        assert asked and (fault == "stalls" or keeper.ok("export").out == wanted)
    finally:
        released.set()


@pytest.mark.parametrize(("count", "own_disks"), [(1, True), (2, True), pytest.param(1, False, marks=pytest.mark.slow)])
def test_a_host_dies_while_one_segment_is_overtaken(new_site, traffic, count, own_disks):
    site = new_site(count=count, own_disks=own_disks).start()
    keeper = site.keepers[0]
    await_segments(site, 5)
    with holding_one_segment(keeper.relay, "PUT", 100) as held:
        wait_for("the segment", lambda: held)
        await_segments(site, 10)
        seen = len(keeper.relay.exchanges)
        wait_for("the log to name it", lambda: any(one.method == "PUT" and "/log/" in one.target for one in keeper.relay.exchanges[seen:]), seconds=120)
        keeper.kill()
    if count == 2:
        wait_for("no risk", lambda: not risks_of(site.keepers[1]))
        return
    assert "has not reached the given stores" in site.on_new_machine("restore", f"--data-dir={site.folder}/short").err
    assert site.restored_keys()[0] == int(held[0].rsplit("/", 1)[1][:16], 16) - 1


@pytest.mark.slow
def test_a_reader_slows_down_for_a_bucket_that_limits_its_rate(new_site, traffic):
    site = new_site().start()
    await_segments(site, 60)
    traffic.stop()
    site.await_stored(traffic.acknowledged[-1].revision)
    site.lose_all_hosts()
    served = []

    def four_a_second(method, target):
        if len(served) >= 4 and time.monotonic() - served[-4] < 1:
            return "throttle"
        served.append(time.monotonic())
        return None
    site.relay.fault = four_a_second
    assert not traffic.check(*site.restored_keys())


@pytest.mark.slow
def test_roll_ups_do_not_hide_that_a_clock_was_behind(new_site, traffic):
    site = new_site(count=2, segment=0.5, policy_more=", roll_ups: [20s], parts_stay: 5s")
    behind, right = site.keepers
    clock = site.folder / "clock"
    clock.write_bytes(struct.pack("q", -8 * 10**9))
    behind.env.update(LD_PRELOAD=rig.SHIFTED_CLOCK, ENGRAM_CLOCK_FILE=str(clock))
    site.start()
    began, offset = int(time.time()) + 5, time.time() - time.monotonic()
    traffic.await_writes(900, seconds=200)
    with clock.open("r+b") as file:
        file.write(struct.pack("q", 0))
    wait_for("the roll-ups", lambda: all(keeper.log().count("segments were rolled up") >= 5 for keeper in site.keepers), seconds=400)
    behind.stop()
    right.stop()
    assert right.json("repair")["checkpoint"]
    for moment in range(began, began + 25, 3):
        refusal = right.fails(rig.UNPROVEN, "restore", "--to", f"@{moment}", "--data-dir", str(site.folder / "restored")).err
        earlier = int(re.search(r"the earlier state, revision (\d+)", refusal)[1])
        at, = (write.at + offset for write in traffic.acknowledged if write.revision == earlier)
        assert abs(at - moment) < 3, refusal


@pytest.mark.slow
def test_a_keeper_that_restarts_more_often_than_it_rolls_up_still_does(new_site, s3, traffic):
    site = new_site(policy_more=", roll_ups: [20s]").start()
    keeper, = site.keepers

    def has_rolled_up():
        keeper.kill()
        keeper.start(wait=False)
        time.sleep(15)
        return any("/archive/1/" in one.target for one in keeper.relay.exchanges)
    wait_for("a roll-up", has_rolled_up, seconds=150)
    assert_nothing_is_lost(site, traffic)


@pytest.mark.slow
def test_roll_ups_that_meet_an_outage_do_not_wait_for_the_next_period(new_site, traffic):
    site = new_site().start()
    keeper, = site.keepers
    await_segments(site, 5)
    keeper.stop()
    clock = site.folder / "clock"
    clock.write_bytes(struct.pack("q", 12 * 60 * 10**9))
    keeper.env.update(LD_PRELOAD=rig.SHIFTED_CLOCK, ENGRAM_CLOCK_FILE=str(clock))
    keeper.start()
    keeper.relay.cut()
    wait_for("a failed pass", lambda: "cannot roll up" in keeper.log(), seconds=120)
    keeper.relay.heal()
    wait_for("a roll-up", lambda: "segments were rolled up" in keeper.log(), seconds=120)
    assert_nothing_is_lost(site, traffic)


def test_a_reader_does_not_look_for_clusters_among_the_records(new_site, traffic):
    site = new_site().start()
    wait_for("a verdict", lambda: any(one.method == "PUT" and "verdicts/" in one.target for one in site.keepers[0].relay.exchanges))
    site.on_new_machine("windows")
    assert not [one.target for one in site.relay.exchanges if "max-keys=1&prefix=site/prod=" in one.target]


def test_readers_fetch_ahead(new_site, traffic):
    site = new_site().start()
    await_segments(site, 20)
    site.lose_all_hosts()
    for words in (["changes"], ["verify", "--all"], ["restore", f"--data-dir={site.folder}/ahead"]):
        with ThreadPoolExecutor() as pool, holding(site.relay, "GET", "/archive/live/") as held:
            command = pool.submit(site.on_new_machine, *words)
            wait_for(f"requests of {words[0]} side by side", lambda held=held: len(held) >= 8)
        command.result()


@pytest.mark.parametrize("fate", ["killed", pytest.param("frozen", marks=pytest.mark.slow), pytest.param("cut off", marks=pytest.mark.slow)])
def test_a_keeper_stands_by_only_while_another_does_the_work(new_site, traffic, fate):
    site = new_site(count=2, segment=0.5, full="10s").start()
    first, second = site.keepers
    wait_for("the second keeper to stand by", lambda: STANDS_BY in second.log(), seconds=180)
    wait_for("a long segment", lambda: any(last - begin > 40 for _, begin, last in site.stored_segments(second)), seconds=120)
    wait_for("snapshots of the first alone", lambda: first.log().count("snapshot taken") >= second.log().count("snapshot taken") + 2)
    assert STANDS_BY not in first.log()

    {"killed": first.kill, "frozen": lambda: first.daemon.send_signal(signal.SIGSTOP), "cut off": first.relay.cut}[fate]()
    taken = second.log().count("snapshot taken")
    wait_for("the second keeper to take over", lambda: second.log().rfind(WORKS_AGAIN) > second.log().rfind(STANDS_BY), seconds=120)
    wait_for("its own snapshot", lambda: second.log().count("snapshot taken") > taken, seconds=120)
    wait_for("the verdict", lambda: second.metric("protected") == 1)
    assert_nothing_is_lost(site, traffic)


@pytest.mark.slow
@pytest.mark.parametrize("doubt", ["other recipients", "a bucket of its own"])
def test_in_doubt_a_keeper_does_the_work(new_site, traffic, doubt):
    site = new_site(count=2, segment=0.5, full="10s")
    second = site.keepers[1]
    if doubt == "other recipients":
        second.configure(recipients=second.recipients[1:], identity=None)
    else:
        second.configure(stores=[*second.stores, {**second.stores[0], "name": "more", "prefix": "more"}])
    site.start()
    wait_for("snapshots over two looks at the other keeper", lambda: second.log().count("snapshot taken") >= 5, seconds=120)
    assert STANDS_BY not in second.log()


def test_the_heartbeat_url_is_called_only_while_protected_and_delays_nothing(new_site, member, cleanup, tmp_path):
    calls, released = [], threading.Event()

    def hang(request):
        calls.append(request)
        released.wait()
        return fake_s3.Response(404)
    receiver = cleanup.enter_context(contextlib.closing(fake_s3.LoopbackServer(hang)))
    cleanup.callback(released.set)
    secret, file = os.urandom(8).hex(), tmp_path / "url"
    file.write_text(f"\ufeff {receiver.url}/{secret} \r\n")
    file.chmod(0o600)
    site = new_site(cluster_more=f"heartbeat_url_file: {file}")
    keeper, = site.keepers
    checked = keeper.ok("check")

    with holding(keeper.relay, "PUT", "/fulls/") as held:
        keeper.start()
        wait_for("the snapshot's upload", lambda: held)
        for i in range(8):
            site.await_stored(rig.Client(member.endpoint).put("/a", str(i)))
        assert not calls
    wait_for("the call", lambda: calls)
    keeper.ok("backup")
    released.set()
    wait_for("the warning", lambda: "HTTP status 404" in keeper.log())
    assert [(call.method, call.key) for call in calls] == [("GET", f"/{secret}")]

    file.write_text(f"{secret}\n")
    refused = keeper.fails(rig.UNREACHABLE, "check")
    assert "expected one URL" in refused.out and secret not in checked.out + refused.out + refused.err + keeper.log()
