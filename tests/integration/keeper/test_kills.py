"""The keeper may be killed at any instant."""
import re
import signal
import subprocess
import time

from rig import ALL, KEEPER, Load, check_restored, compare, last_change, rig, rng, spawn, tool, wait_for
from scenarios import scenario


def killed(kind, compactions):
    rounds = 60 if ALL else 8
    with rig(kind, stores=2) as r:
        r1 = rng("moments")
        load = Load(r.member, "load", threads=1, records=100, compactions=compactions)
        for _ in range(rounds):
            r.keeper.start(wait=False)
            # The instant is a number of metric's changes or a moment after the start: whatever comes first.
            until = time.monotonic() + r1.choice([0.05, 0.1, 0.2, 0.4, 0.8])
            wait_for("the instant", lambda: time.monotonic() > until)
            r.keeper.kill()
        r.keeper.start()
        load.until(load.done + 100).finish()
        last = last_change(r, load)
        r.keeper.stop()
        r.keeper.ok("verify", "--all", "--deep")
        windows = r.keeper.windows()
        assert len(windows) == 1, f"nothing happened to the cluster, but its history was split: {windows}"
        windows = windows[0]
        if not compactions:
            assert not windows["holes"] and len(windows["windows"]) == 1, f"nothing was compacted, and yet something was lost: {windows}"
        inside = [n for n in load.records if any(w["first_revision"] <= n <= w["last_revision"] for w in windows["windows"])]
        assert last in inside, windows
        chosen = {last, *r1.sample(inside, min(len(inside), 10 if ALL else 2))}
        for revision in sorted(chosen):
            folder, _ = r.keeper.restore(revision, f"at-{revision}", "--no-bump")
            check_restored(r, load, revision, folder)
        for store in ("store0", "store1"):
            folder, _ = r.keeper.restore(last, f"from-{store}", "--from", store, "--no-bump")
            check_restored(r, load, last, folder)
        return f"{rounds} kills, {load.done} changes, {len(windows['windows'])} windows, {len(windows['holes'])} holes"


@scenario()
def test_killed_at_random_moments_it_loses_nothing(kind):
    print(killed(kind, compactions=False))


@scenario(long=True)
def test_killed_at_random_moments_while_history_is_compacted_away(kind):
    print(killed(kind, compactions=True))


# What changes a file or a folder, or tells somebody.
CHANGES = ("write,pwrite64,pwritev,fsync,fdatasync,sync_file_range,rename,renameat,renameat2,unlink,unlinkat,ftruncate,mkdir,mkdirat,link,linkat,"
           "sendto,sendmsg")


def straced(keeper, arguments, out, inject=()):
    """A command of the keeper with every thread of it traced; the process is the keeper's own."""
    no_leak_check = ("-E", "LSAN_OPTIONS=detect_leaks=0")  # it needs to be the tracer itself
    return spawn([tool("strace"), *no_leak_check, "-D", "-f", "-q", "-o", str(out), "-e", f"trace={CHANGES}", "-e", "signal=none", *inject, KEEPER, "--config",
                  str(keeper.config), *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def ended(process, out, seconds=120):
    """Its exit status, once the tracer wrote down the end, too."""
    code = process.wait(timeout=seconds)
    if code == 0:
        wait_for("the end of the trace", lambda: re.search(rf"^{process.pid} +\+\+\+ ", out.read_text(errors="replace"), re.M))
    return code


def kill_at(call, number):
    """strace counts for each thread: the first one to come to its `number`th `call` takes the process along."""
    return ["-e", f"inject={call}:signal=SIGKILL:when={number}"]


def calls_of(trace):
    """[(call, number)]: what some thread did `number` times at least."""
    counts = {}
    for line in trace.read_text(errors="replace").splitlines():
        thread, _, rest = line.partition(" ")
        call = rest.strip().partition("(")[0]
        if call in CHANGES.split(","):
            counts[thread, call] = counts.get((thread, call), 0) + 1
    return sorted({(call, number) for (_, call), most in counts.items() for number in range(1, most + 1)})


def kill_at_some(calls, killed_at):
    """Tries every call with --all, and otherwise random ones until five runs were killed: a run need not come as far as the one that was
    traced. `killed_at(call, number)` returns the exit status. (runs that were killed, runs)"""
    killed = tried = 0
    for call, number in calls if ALL else rng("moments").sample(calls, 20):
        code = killed_at(call, number)
        assert code in (0, -signal.SIGKILL), (call, number, code)
        killed, tried = killed + (code != 0), tried + 1
        if killed == 5 and not ALL:
            break
    assert killed >= 5, f"only {killed} of {tried} runs were killed"
    return killed, tried


@scenario(quick=("engram",))
def test_a_backup_is_killed_at_each_of_its_changes(kind):
    """Each write, sync, rename and removal of a whole `backup` in turn is its last. Afterwards what was there is there, nothing half is taken for a
    backup, and the next backup is whole."""
    with rig(kind, segment=0) as r:
        r.client.put("/first", "1")
        known = {r.keeper.json("backup")["revision"]}
        trace = r.folder / "strace"
        assert ended(straced(r.keeper, ["backup"], trace), trace) == 0, trace.read_text()[-2000:]
        calls = calls_of(trace)
        assert {"rename", "fsync"} & {call for call, _ in calls} and len(calls) > 20, calls

        def killed_at(call, number):
            revision = r.client.put("/tick", f"{call} {number}")
            code = ended(straced(r.keeper, ["backup"], trace, kill_at(call, number)), trace)
            listed = {o["last_revision"] for o in r.keeper.json("list")}
            assert known <= listed, f"killed at {call} {number}, a backup is gone: {known - listed}"
            verified = r.keeper.json("verify", "--all", "--deep")
            assert verified["ok"], (call, number, verified)
            known.add(r.keeper.json("backup")["revision"])
            assert revision in known
            return code

        killed, tried = kill_at_some(calls, killed_at)
        # Threads share the work differently each time, and not each comes as far as in the run that was traced.
        assert killed >= tried * 0.6 or not ALL, f"only {killed} of {tried} runs were killed"
        verified = r.keeper.json("verify", "--all", "--deep")
        assert verified["ok"] and not verified["strangers"], verified
        left = [p for p in r.keeper.state_dir.rglob("*") if p.is_file() and ("spool" in p.parts or "scratch" in p.parts)]
        assert not left, left
        folder, _ = r.keeper.restore("latest", "after")
        compare(r.client.state()[1], r.on(folder).client().state()[1], "after the kills")
        print(f"{killed} kills at {tried} of {len(calls)} changes")


def lived(r, load, segments, trace, inject=()):
    """The exit status of a daemon that is stopped once it has archived so many segments, unless it was killed before."""
    daemon = r.keeper.daemon = straced(r.keeper, ["run"], trace, inject)
    ends = set()

    def enough():
        assert all(thread.is_alive() for thread in load.threads), f"the load ended: {load.failures}"
        metrics = r.keeper.metrics() or {}
        if metrics.get("engram_keeper_guarded") == 1:
            ends.add(metrics["engram_keeper_archived_revision"])
        return daemon.poll() is not None or len(ends) > segments
    wait_for("segments to be archived", enough, seconds=600)
    if daemon.poll() is None:
        daemon.send_signal(signal.SIGTERM)
    return ended(daemon, trace)


@scenario(quick=("engram", "etcd"))
def test_a_daemon_is_killed_at_its_changes(kind):
    """The same of `run`: the archive, the spool, the stores and the log, each from the start of the daemon to its end."""
    most = 25  # times that a thread does the same
    with rig(kind, stores=2, segment=0.1) as r:
        load = Load(r.member, "load", threads=1, records=100, compactions=False, pause=0.005).until(100)
        trace = r.folder / "strace"
        assert lived(r, load, most, trace) == 0
        calls = [(call, number) for call, number in calls_of(trace) if number <= most]
        killed, tried = kill_at_some(calls, lambda call, number: lived(r, load, number, trace, kill_at(call, number)))
        # What it does only once it did, as making folders, does not come again.
        assert killed >= tried / 2 or not ALL, f"only {killed} of {tried} daemons were killed"
        r.keeper.start()
        load.until(load.done + 50).finish()
        last = last_change(r, load)
        r.keeper.stop()
        r.keeper.ok("verify", "--all", "--deep")
        windows = r.keeper.windows()
        assert len(windows) == 1 and not windows[0]["holes"] and len(windows[0]["windows"]) == 1, windows
        for store in ("store0", "store1"):
            folder, _ = r.keeper.restore(last, f"from-{store}", "--from", store, "--no-bump")
            check_restored(r, load, last, folder)
        print(f"{killed} kills at {tried} of {len(calls)} changes")
