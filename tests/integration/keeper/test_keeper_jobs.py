"""`keys rotate` and `store move` on hosts with real members and keepers."""
import contextlib
import itertools
import json
import shutil
import signal
import time

import pytest
from engram_testing import wait_for
from generated_history import Fleet
from harness.ssh_hosts import KEEPER, PKI
from harness.store_relay import StoreRelay
from rig import KEY, UNREACHABLE, UNSAFE, USAGE
from test_protect import CHANGES, POD, Operator, daemons, grow, new_plane, operator, set_up_of, set_up_with_the_last_release  # noqa: F401
from test_recover import check_whole, move

# ruff: noqa: F811

ON_HOST = "/usr/local/bin/engram-keeper"


def job(operator, plane, *words, kit=None):
    return [*words, f"--kit={kit or operator.kit}", plane.ssh_flag(), "--timeout=2m"]


def move_words(operator, prefix="new"):
    return "store", "move", f"s3://backups/{prefix}", f"--to-option=endpoint={operator.bucket.url}"


def keys_of(plane):
    return [host.path(f"{KEEPER}/{name}").read_text() for host in plane.members for name in ("identity", "signing.key")]


def backups_in(operator, prefix):
    return {key.removeprefix(prefix): data for key, data in operator.bucket.objects().items() if key.startswith(prefix) and "/fulls/" in key}


def value(operator, name, key, revision, *flags):
    return operator.run("get", name, key, f"--at={revision}", *flags).stdout.strip()


def check_protected(operator, plane, name="prod", *flags):
    """A job drills on one host, and the other keepers hear of that through the store."""
    def all_know():
        pages = [host.sh(f"curl -fsS --noproxy '*' http://{host.address}:{plane.keeper_port}/metrics") for host in plane.members]
        return all(f'engram_keeper_{metric}{{cluster="{name}"}} 1' in page for page in pages for metric in ("protected", "tested"))

    wait_for("each keeper's verdict", all_know, seconds=120)
    operator.check_backed_up(plane, name, *flags)


def test_new_keys_and_a_new_store_leave_the_first_kit_valid(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    first, second = plane.members
    first_day = plane.put("/first-day")
    operator.protect(plane)
    remark = "# Ask the platform team before a change.\n"
    second.write(f"{KEEPER}/keeper.yaml", remark + second.path(f"{KEEPER}/keeper.yaml").read_text())
    kit, old_keys, snapshots = operator.kit.read_text(), keys_of(plane), backups_in(operator, "fleet/")

    def refusal(status, *words):
        before = [set_up_of(host) for host in plane.hosts], daemons(plane)
        done = operator.run(*job(operator, plane, *words, "--yes"))
        (line,) = done.stderr.splitlines()
        assert done.returncode == status and before == ([set_up_of(host) for host in plane.hosts], daemons(plane))
        return line

    with plane.hook(f'[ "$1" != {second.destination} ] || set -- nowhere "$2"'):
        assert "--gone m2" in refusal(UNREACHABLE, "keys", "rotate")
    assert "no member m9" in refusal(USAGE, "keys", "rotate", "--gone=m9")
    assert "nowhere" in refusal(UNREACHABLE, "store", "move", "/mnt/nowhere/backups")
    assert "drill run" in operator.ok(*job(operator, plane, "keys", "rotate", "--print"))
    assert operator.run(*job(operator, plane, "keys", "rotate")).returncode == UNSAFE and keys_of(plane) == old_keys

    rotated = json.loads(operator.ok(*job(operator, plane, "keys", "rotate", "--yes", "-o", "json")))
    assert rotated["result"] == "done" and not rotated["new_kit"] and not set(keys_of(plane)) & set(old_keys)
    assert snapshots and snapshots.items() < backups_in(operator, "fleet/").items(), "none is rewritten, and the drill's is new"
    assert not list(first.path(KEEPER).glob(".*"))

    moved = json.loads(operator.ok(*job(operator, plane, *move_words(operator), "--yes", "-o", "json")))
    assert moved["new_kit"] and backups_in(operator, "fleet/").items() < backups_in(operator, "new/").items()
    left = backups_in(operator, "fleet/")
    check_protected(operator, plane)
    assert operator.kit.read_text() == kit and backups_in(operator, "fleet/") == left
    assert second.sh(f"{ON_HOST} get /first-day --at {first_day}") == "x\n"
    assert second.path(f"{KEEPER}/keeper.yaml").read_text().startswith(remark)
    entries = json.loads(operator.ok("audit", "--stored", f"--kit={moved['recovery_kit']}", "-o", "json"))
    assert [entry["outcome"] for entry in entries if entry["command"].startswith("store move s3://")] == ["", "exit status 0"]
    running = daemons(plane)
    assert json.loads(operator.ok(*job(operator, plane, *move_words(operator), "-o", "json")))["result"] == "nothing to do"
    assert daemons(plane) == running


@pytest.mark.slow
def test_bad_input_gets_one_line_and_changes_nothing(new_plane, operator, tmp_path):
    plane, strange = new_plane(("m1",)), new_plane(("s1",))
    (host,), stranger = plane.members, Operator(tmp_path / "stranger", operator.bucket)
    operator.protect(plane)
    stranger.protect(strange, stores=["--store=s3://backups/strange", operator.stores[1]])
    commands = (("keys", "rotate"), ("keys", "rotate", "--stolen"), move_words(operator))

    def state():
        with operator.bucket.lock:
            records = [key for key in operator.bucket.objects() if "/kit/" in key or key.startswith("new/") and "/fulls/" in key]
        return set_up_of(host), daemons(plane), records, list(tmp_path.glob("*/recovery-kit-*"))

    def check_refused(status, why, *flags, kit=None, env=()):
        for words in commands:
            before, done = state(), operator.run(*job(operator, plane, *words, "--yes", kit=kit), *flags, env=env)
            (line,) = done.stderr.splitlines()
            assert done.returncode == status and why in line and state() == before

    check_refused(UNREACHABLE, "SignatureDoesNotMatch", env={"AWS_SECRET_ACCESS_KEY": "wrong"})
    check_refused(KEY, "kit", *operator.stores, kit=stranger.kit)
    with a_full_host(operator, plane) as refusal:
        check_refused(*refusal)
    with plane.hook("exec sleep 15"):
        check_refused(UNREACHABLE, "no response within", "--timeout=1s")
    foreign = plane.new_host("foreign")
    foreign.set_up_member([], {})
    wait_for("the other cluster", lambda: foreign.ctl("get", "/"), seconds=120)
    check_refused(UNSAFE, "another cluster", f"--host={foreign.destination}")


@pytest.mark.slow
def test_keepers_that_are_started_in_another_way_are_left_alone(new_plane, operator):
    plane = new_plane(("m1",))
    operator.protect(plane)
    (host,) = plane.members
    host.path(POD).unlink()
    before = set_up_of(host), operator.kit.read_text()
    for words in (("keys", "rotate"), move_words(operator)):
        done = operator.run(*job(operator, plane, *words, "--yes"))
        assert done.returncode == USAGE and "nothing was changed" in done.stderr and f"--keeper {KEEPER}/keeper.yaml" in done.stdout
    assert before == (set_up_of(host), operator.kit.read_text()) and not backups_in(operator, "new/")


@pytest.mark.slow
def test_a_keeper_that_cannot_use_the_new_store_is_put_back(new_plane, operator):
    plane = new_plane(("m1",))
    operator.protect(plane)
    (host,) = plane.members
    settings = host.path(f"{KEEPER}/keeper.yaml").read_text()
    spoil = f"""case $2 in *'does not end: kill it'*) sed -i 's/prefix: "*new"*/prefix: [/' {host.path(KEEPER)}/keeper.yaml;; esac"""
    with plane.hook(spoil):
        done = operator.run(*job(operator, plane, *move_words(operator), "--yes"), "--timeout=20s")
    assert done.returncode == UNREACHABLE and "the step was undone" in done.stderr and host.path(f"{KEEPER}/keeper.yaml").read_text() == settings
    operator.ok(*job(operator, plane, *move_words(operator), "--yes"))
    check_protected(operator, plane)


@pytest.mark.slow
@pytest.mark.parametrize(("what", "units"), [("rotate", True), ("stolen", False), ("move", False)])
def test_a_job_that_is_killed_anywhere_is_finished_by_running_it_again(new_plane, operator, what, units):
    plane = new_plane(("m1",), units=units)
    first_day = plane.put("/first-day")
    operator.protect(plane)
    old_keys = keys_of(plane)
    words = {"rotate": ("keys", "rotate"), "stolen": ("keys", "rotate", "--stolen"), "move": move_words(operator)}[what]
    command = job(operator, plane, *words, "--yes")

    # At the start of each step in turn, and then before each command that changes the host.
    killed = set()
    while not any("drill" in title for title in killed):
        with operator.start(*command) as process:
            titles = (line.split("] ")[1] for line in process.stdout if line.startswith("["))
            killed.add(next(title for title in titles if title not in killed))
            process.kill()
        wait_for("a keeper", lambda: all(daemons(plane)))
    assert len(killed) >= 4
    assert operator.run(*command).returncode == 0
    kits = sorted(operator.folder.glob("recovery-kit*"))
    assert len(kits) == (1 if what == "rotate" else 2), kits

    command = job(operator, plane, *(move_words(operator, "newer") if what == "move" else words), "--yes", kit=kits[-1])
    for survived in itertools.count():
        (plane.folder / "count").write_text("")
        with plane.hook(f"""case $2 in {CHANGES}) echo >>"$folder/count"; [ "$(wc -l <"$folder/count")" -le {survived} ] || kill -KILL $PPID;; esac"""):
            done = operator.run(*command)
        if done.returncode != -signal.SIGKILL:
            break
        wait_for("a keeper", lambda: all(daemons(plane)))
    assert done.returncode == 0 and survived > 3

    kits = sorted(operator.folder.glob("recovery-kit*"))
    assert len(kits) == (1 if what == "rotate" else 3), kits
    kit = f"--kit={kits[-1] if what == 'stolen' else operator.kit}"
    check_protected(operator, plane, "prod", kit)
    assert value(operator, "prod", "/first-day", first_day, kit) == "x"
    assert (keys_of(plane) == old_keys) == (what == "move")
    operator.ok("verify", "--all", "--deep", kit)


@pytest.mark.slow
def test_stolen_keys_are_replaced_while_the_old_ones_still_write(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    operator.protect(plane)
    written = {}
    with operator.start(*job(operator, plane, "keys", "rotate", "--stolen", "--yes", "-o", "json")) as process:
        while process.poll() is None:
            key = f"/during/{len(written)}"
            written[key] = plane.put(key)
        out, err = process.communicate()
    assert process.returncode == 0, err
    kit = f"--kit={json.loads(out)['recovery_kit']}"
    check_protected(operator, plane, "prod", kit)
    operator.ok("verify", "--all", "--deep", kit)
    for key, revision in list(written.items())[::max(1, len(written) // 10)]:
        assert value(operator, "prod", key, revision, kit) == "x"


@pytest.mark.slow
def test_a_store_that_only_its_node_reaches_stays_trusted_after_a_theft(new_plane, operator):
    """The bucket was emptied and filled again, so its logs have other signatures."""
    plane = new_plane(("m1",), units=True)
    (host,) = plane.members
    first_day = plane.put("/first-day")
    operator.protect(plane, stores=["--store=/var/lib/own-backups", *operator.stores])
    host.sh("systemctl stop engram-keeper")
    wait_for("its keeper to stop", lambda: not any(daemons(plane)))
    operator.bucket.hide("fleet/prod/")
    host.sh(f"{ON_HOST} backup; {ON_HOST} copy; systemctl start engram-keeper")
    wait_for("its keeper", lambda: all(daemons(plane)))

    done = operator.run(*job(operator, plane, "keys", "rotate", "--stolen", "--yes"))
    assert done.returncode == 0 and "not trusted" not in done.stderr
    host.sh(f"{ON_HOST} verify --all --deep; {ON_HOST} restore --from store --to {first_day} --data-dir /root/restored")


@pytest.mark.slow
@pytest.mark.parametrize("what", ["stolen", "move"])
def test_the_keeper_of_a_member_that_is_gone_is_retired(new_plane, operator, what):
    plane = new_plane()
    operator.protect(plane)
    plane.members.pop().stop()
    words = ("keys", "rotate", "--stolen") if what == "stolen" else move_words(operator)
    assert "retired the keeper of host3" in operator.ok(*job(operator, plane, *words, "--gone=m3", "--yes"))
    store = "fleet/" if what == "stolen" else "new/"
    assert len([key for key in operator.bucket.objects() if key.startswith(store) and key.endswith("-retired.json")]) == 1


@pytest.mark.slow
def test_a_second_operator_is_refused_whatever_the_job(new_plane, operator):
    plane = new_plane(("m1",))
    operator.protect(plane)
    with plane.hook(f'case $2 in {CHANGES}) touch "$folder/waits"; while [ -e "$folder/hook" ]; do sleep 0.1; done;; esac'):
        first = operator.start(*job(operator, plane, "keys", "rotate", "--yes"))
        wait_for("the first job", (plane.folder / "waits").exists)
        for words in (move_words(operator), ("recover", "--to=1")):
            done = operator.run(*job(operator, plane, *words, "--yes"))
            assert done.returncode == UNSAFE and "another job is running" in done.stderr and "`keys rotate`" in done.stderr
    first.communicate()
    assert first.returncode == 0


def joint_ssh(*planes):
    """One ssh for planes whose hosts have different numbers."""
    for plane in planes[1:]:
        for host in plane.hosts:
            shutil.copy(plane.folder / "up" / host.destination, planes[0].folder / "up")


def two_clusters(new_plane, operator):
    """`prod` and `search`, of one kit. The ssh of the first reaches both."""
    prod, other = new_plane(("m1",)), new_plane(())
    other.new_host().stop()
    grow(other, ("s1",))
    other.hosts = other.members[:]
    operator.protect(prod)
    operator.protect(other, f"--kit={operator.kit}", name="search")
    joint_ssh(prod, other)
    return prod, other


@pytest.mark.slow
def test_a_fleet_goes_through_a_rotation_a_move_and_a_theft(new_plane, operator):
    prod, other = new_plane(("m1", "m2", "m3")), new_plane((), units=True)
    for _ in range(6):
        other.new_host().stop()
    other.create(("s1",), keepers=False)
    other.hosts = other.members[:]
    first_day = prod.put("/first-day")
    operator.protect(prod)
    operator.protect(other, f"--kit={operator.kit}", name="search")
    joint_ssh(prod, other)

    old_keys = keys_of(prod) + keys_of(other)
    with prod.hook(f'[ "$1" != {other.members[0].destination} ] || set -- nowhere "$2"'):
        assert "cluster search" in operator.run(*job(operator, prod, "keys", "rotate", "--yes")).stderr
    assert keys_of(prod) + keys_of(other) == old_keys
    operator.ok(*job(operator, prod, "keys", "rotate", "--yes"))
    assert not set(keys_of(prod) + keys_of(other)) & set(old_keys)
    operator.ok(*job(operator, prod, *move_words(operator), "--yes"))
    check_protected(operator, other, "search")
    assert value(operator, "prod", "/first-day", first_day, f"--kit={operator.kit}") == "x"

    # The thief has m3, whose keeper goes on, and the kit.
    stolen = prod.members.pop()
    loot = keys_of(prod)
    kit = json.loads(operator.ok(*job(operator, prod, "keys", "rotate", "--stolen", "--gone=m3", "--yes", "-o", "json")))["recovery_kit"]
    assert not set(keys_of(prod)) & set(loot)
    check_protected(operator, other, "search", f"--kit={kit}")
    stolen.sh(f"{ON_HOST} backup")
    wait_for("the thief's log", lambda: "revoked key" in operator.run("list", "prod", f"--kit={kit}").stderr, seconds=120)
    check_protected(operator, prod, "prod", f"--kit={kit}")
    stolen.path(POD).unlink()
    wait_for("its keeper to stop", lambda: not stolen.run("grep -lx engram-keeper /proc/[0-9]*/comm").stdout)
    prod.members[0].ctl("member", "remove", f"{stolen.ctl('endpoint', 'status')[0]['Status']['header']['member_id']:x}", parse=str)
    secret = prod.put("/after-the-theft")
    prod.members[0].sh(f"{ON_HOST} backup")
    assert stolen.sh(f"{ON_HOST} get /first-day --at {first_day} --trust-any-signer") == "x\n"
    assert stolen.run(f"{ON_HOST} get /after-the-theft --at {secret} --trust-any-signer").stdout == ""
    assert value(operator, "prod", "/after-the-theft", secret, f"--kit={operator.kit}", "--trust-any-signer") == ""
    assert value(operator, "prod", "/after-the-theft", secret, f"--kit={kit}") == "x"


@pytest.mark.slow
def test_a_cluster_that_fails_keeps_no_other_on_stolen_keys(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    loot, command = keys_of(prod) + keys_of(other), job(operator, prod, "keys", "rotate", "--stolen", "--yes", "-o", "json")

    with prod.hook(f"""case $1$2 in {prod.members[0].destination}*'drill run'*) set -- nowhere "$2";; esac"""):
        done = operator.run(*command)
    assert done.returncode == UNREACHABLE and "cluster prod" in done.stderr.splitlines()[-1]
    renewed = keys_of(prod) + keys_of(other)
    assert not set(renewed) & set(loot)
    kit = json.loads(operator.ok(*command))["recovery_kit"]
    assert keys_of(prod) + keys_of(other) == renewed and len(list(operator.folder.glob("recovery-kit*"))) == 2
    check_protected(operator, other, "search", f"--kit={kit}")


@pytest.mark.slow
def test_a_cluster_whose_hosts_are_down_keeps_no_other_on_stolen_keys(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    loot, command = keys_of(prod) + keys_of(other), job(operator, prod, "keys", "rotate", "--stolen", "--yes")

    with prod.hook(f'[ "$1" != {prod.members[0].destination} ] || set -- nowhere "$2"'):
        done = operator.run(*command)
    assert done.returncode == UNREACHABLE and "cluster prod keeps its keys" in done.stderr.splitlines()[-1]
    renewed, kit = keys_of(other), f"--kit={operator.kit}-2"
    assert not set(renewed) & set(loot)
    meanwhile = prod.put("/meanwhile")
    prod.members[0].sh(f"{ON_HOST} backup")

    operator.ok(*command)
    assert not set(keys_of(prod)) & set(loot) and keys_of(other) == renewed and len(list(operator.folder.glob("recovery-kit*"))) == 2
    check_protected(operator, prod, "prod", kit)
    check_protected(operator, other, "search", kit)
    assert value(operator, "prod", "/meanwhile", meanwhile, kit) == "x"


@contextlib.contextmanager
def waiting_job(operator, plane, *words):
    """A job that holds the plane's lock, and waits before it restarts the keeper. It must succeed afterwards."""
    (host,), gate = plane.members, plane.folder / "gate"
    wait = f"case $1$2 in {host.destination}*engram-keeper.restart*) : >{gate}.reached; until [ -e {gate} ]; do sleep 0.1; done;; esac"
    with plane.hook(wait), operator.start(*job(operator, plane, *words, "--yes")) as process:
        try:
            wait_for("that step", gate.with_suffix(".reached").exists, seconds=120)
            yield
        finally:
            gate.touch()
        out, err = process.communicate()
    assert process.returncode == 0, out + err


@contextlib.contextmanager
def a_full_host(operator, plane):
    (host,) = plane.members
    host.sh("mount -t tmpfs -o size=64k small /var/lib/engram-recovery/jobs")
    yield UNSAFE, "make room"
    host.sh("umount /var/lib/engram-recovery/jobs")


@contextlib.contextmanager
def a_locked_host(operator, plane):
    """The other job goes on with the old kit after the new one was written."""
    with waiting_job(operator, plane, "keys", "rotate", "prod"):
        yield UNSAFE, "another job is running"


@contextlib.contextmanager
def a_broken_configuration(operator, plane):
    file = plane.members[0].path(f"{KEEPER}/keeper.yaml")
    settings = file.read_text()
    file.write_text("stores: [")
    yield USAGE, "keeper.yaml"
    file.write_text(settings)


@contextlib.contextmanager
def a_keeper_that_is_no_pod(operator, plane):
    pod = plane.members[0].path(POD)
    manifest = pod.read_text()
    pod.unlink()
    yield USAGE, "--print"
    plane.members[0].write(POD, manifest)
    wait_for("its keeper", lambda: all(daemons(plane)))


@pytest.mark.slow
@pytest.mark.parametrize("obstacle", [a_full_host, a_locked_host, a_broken_configuration, a_keeper_that_is_no_pod])
def test_a_cluster_that_fails_a_check_keeps_no_other_on_stolen_keys(new_plane, operator, obstacle):
    prod, other = two_clusters(new_plane, operator)
    loot, command = keys_of(other), job(operator, prod, "keys", "rotate", "--stolen", "--yes")

    with obstacle(operator, prod) as (status, why):
        done = operator.run(*command)
    last = done.stderr.splitlines()[-1]
    assert done.returncode == status and "cluster prod keeps its keys" in last and why in last
    renewed, kit = keys_of(other), f"--kit={operator.kit}-2"
    assert not set(renewed) & set(loot)
    check_protected(operator, other, "search", kit)
    loot, meanwhile = keys_of(prod), prod.put("/meanwhile")
    prod.members[0].sh(f"{ON_HOST} backup")

    operator.ok(*command)
    assert not set(keys_of(prod)) & set(loot) and keys_of(other) == renewed and len(list(operator.folder.glob("recovery-kit*"))) == 2
    check_protected(operator, prod, "prod", kit)
    assert value(operator, "prod", "/meanwhile", meanwhile, kit) == "x"
    assert operator.run("verify", "--all", "--deep", kit).stderr == ""


@pytest.mark.slow
def test_a_cluster_that_was_left_out_is_not_taken_for_done_when_a_later_one_is_unfinished(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    loot, command = keys_of(prod) + keys_of(other), job(operator, prod, "keys", "rotate", "--stolen", "--yes")
    with prod.hook(f"""case $1$2 in {prod.members[0].destination}*|*'drill run'*) set -- nowhere "$2";; esac"""):
        assert operator.run(*command).returncode == UNREACHABLE
    operator.ok(*command)
    assert not set(keys_of(prod) + keys_of(other)) & set(loot) and len(list(operator.folder.glob("recovery-kit*"))) == 2


def after_theft(operator, plane, kit=None):
    return job(operator, plane, "keys", "rotate", "--stolen", "--yes", "-o", "json", kit=kit)


@pytest.mark.slow
def test_a_cluster_that_was_left_out_gets_the_keys_of_the_newest_kit(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    second, third = (operator.folder / f"recovery-kit-{number}" for number in (2, 3))
    with a_locked_host(operator, prod):
        assert operator.run(*after_theft(operator, prod)).returncode == UNSAFE
    assert "use the earlier kit" in operator.run("status", "prod", f"--kit={second}").stderr
    done = operator.run(*after_theft(operator, prod, second))
    assert done.returncode == KEY and "use the earlier kit" in done.stderr.splitlines()[-1]

    loot, away = keys_of(prod), third.rename(operator.folder / "away")
    before = set_up_of(prod.members[0])
    done = operator.run(*after_theft(operator, prod))
    assert done.returncode == KEY and f"{second} was replaced" in done.stderr and keys_of(prod) == loot and not third.exists()
    assert set_up_of(prod.members[0]) == before and "[1/" not in done.stdout + done.stderr
    away.rename(third)

    done = operator.run(*after_theft(operator, prod))
    assert done.returncode == 0 and json.loads(done.stdout)["recovery_kit"] == str(third) and "void" not in done.stderr
    secret = prod.put("/after-both")
    prod.members[0].sh(f"{ON_HOST} backup")
    assert value(operator, "prod", "/after-both", secret, f"--kit={second}", "--trust-any-signer") == ""
    assert value(operator, "prod", "/after-both", secret, f"--kit={third}") == "x"
    assert operator.run("verify", "--all", "--deep", f"--kit={third}").stderr == ""


@pytest.mark.slow
def test_the_new_kit_finds_a_cluster_that_moved_while_it_was_left_out(new_plane, operator):
    prod, _ = two_clusters(new_plane, operator)
    with a_locked_host(operator, prod):
        assert operator.run(*after_theft(operator, prod)).returncode == UNSAFE
    operator.ok(*job(operator, prod, "store", "move", "prod", *move_words(operator)[2:], "--yes"))
    kit = json.loads(operator.ok(*after_theft(operator, prod)))["recovery_kit"]
    revision = prod.put("/moved")
    prod.members[0].sh(f"{ON_HOST} backup")
    for one in (kit, f"{operator.kit}-2"):
        assert value(operator, "prod", "/moved", revision, f"--kit={one}") == "x"
    assert operator.run("verify", "--all", "--deep", f"--kit={kit}").stderr == ""


@pytest.mark.slow
def test_the_backups_made_under_a_lost_kit_stay_trusted_in_every_cluster(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    operator.ok(*after_theft(operator, prod))
    meanwhile = other.put("/meanwhile")
    other.members[0].sh(f"{ON_HOST} backup")

    before = set_up_of(prod.members[0])
    assert operator.run(*job(operator, prod, "keys", "rotate", "--yes")).returncode == KEY
    assert set_up_of(prod.members[0]) == before

    (operator.folder / "recovery-kit-2").unlink()
    kit = "--kit=" + json.loads(operator.ok(*after_theft(operator, prod)))["recovery_kit"]
    operator.ok("verify", "--all", "--deep", kit)
    assert value(operator, "search", "/meanwhile", meanwhile, kit) == "x"


@pytest.mark.slow
def test_a_wrong_flag_or_a_second_run_after_a_theft_changes_no_cluster(new_plane, operator):
    prod, other = two_clusters(new_plane, operator)
    loot, command = keys_of(other), job(operator, prod, "keys", "rotate", "--stolen", "--yes")
    done = operator.run(*command, "prod", "--gone=m9")
    assert done.returncode == USAGE and "no member m9" in done.stderr and keys_of(other) == loot
    with waiting_job(operator, prod, "keys", "rotate", "--stolen"):
        done = operator.run(*command)
        assert done.returncode == UNSAFE and "another job is running" in done.stderr and keys_of(other) == loot
    assert not set(keys_of(other)) & set(loot) and len(list(operator.folder.glob("recovery-kit*"))) == 2


@pytest.mark.slow
def test_a_cluster_whose_store_is_away_keeps_no_other_on_stolen_keys(new_plane, operator):
    plane = new_plane(("m1",))
    operator.protect(plane)
    end = "# kit-signer:"
    operator.kit.write_text(operator.kit.read_text().replace(end, f"# cluster: away\n# store: {operator.folder}/not-mounted\n{end}"))
    loot = keys_of(plane)
    done = operator.run(*job(operator, plane, "keys", "rotate", "--stolen", "--yes"))
    assert done.returncode == UNREACHABLE and "cluster away keeps its keys" in done.stderr.splitlines()[-1]
    assert not set(keys_of(plane)) & set(loot) and "recovery-kit-2" in done.stdout
    check_protected(operator, plane, "prod", f"--kit={operator.folder}/recovery-kit-2")


@pytest.mark.slow
def test_a_stolen_keeper_that_writes_on_does_not_stop_a_recovery(new_plane, operator):
    plane = new_plane(("m1",), units=True)
    (host,) = plane.members
    operator.protect(plane)
    host.sh(f"cp -a {KEEPER} /root/loot; sed -i 's,{KEEPER}/,/root/loot/,; s,/var/lib/engram-keeper,/root/loot/state,' /root/loot/keeper.yaml")
    kit = json.loads(operator.ok(*job(operator, plane, "keys", "rotate", "--stolen", "--yes", "-o", "json")))["recovery_kit"]
    plane.put("/trusted")
    host.sh(f"{ON_HOST} backup; systemctl stop engram-keeper")
    wait_for("its keeper to stop", lambda: not any(daemons(plane)))
    plane.put("/forged")
    host.sh(f"{ON_HOST} backup --config /root/loot/keeper.yaml")

    # A signer that the kit has never known may mean that the kit is out of date.
    host.sh(f"cd /root/loot; rm -r signing.key state; {ON_HOST} keys generate --signing signing.key; {ON_HOST} backup --config keeper.yaml")
    host.sh("systemctl stop engram")
    wait_for("its member to stop", lambda: not host.member_process())
    host.sh(f"rm -r {host.data_dir}/member")
    command = job(operator, plane, "recover", "--yes", kit=kit)
    assert operator.run(*command).returncode == KEY
    operator.bucket.hide(host.sh("cat /root/loot/state/writer").strip())
    done = operator.run(*command)
    assert done.returncode == 0 and "revoked key" in done.stderr
    check_whole(plane.members, ["/trusted"])


@pytest.mark.slow
def test_a_cluster_that_is_lost_during_a_revocation_is_recovered_whole_and_not_with_the_stolen_kit(new_plane, operator):
    plane = new_plane(("m1",), units=True)
    (old,) = plane.members
    operator.protect(plane)
    with (operator.start(*job(operator, plane, "keys", "rotate", "--stolen", "--yes")) as process,
          plane.hook(f"""case $2 in *engram-keeper.restart*) [ ! -e {operator.kit}-2 ] || {{ kill -KILL {process.pid}; exit 255; }};; esac""")):
        process.communicate()
    assert process.returncode == -signal.SIGKILL
    kit = operator.folder / "recovery-kit-2"
    plane.put("/meanwhile")
    old.sh(f"{ON_HOST} backup")
    assert "`keys rotate --stolen` is unfinished" in operator.run("status", f"--kit={kit}").stderr
    old.stop()

    flag = move(plane, old)
    (new,) = plane.members
    plane.issue(new.path(PKI), new.address)
    new.sh(f"chown -R engram {PKI}")
    for given, words, why in ((operator.kit, ["--to=latest"], "use the new kit"), (kit, [], "--gone")):
        done = operator.run(*job(operator, plane, "recover", flag, "--yes", *words, kit=given))
        assert done.returncode == KEY and why in done.stderr.splitlines()[-1] and not new.path(f"{KEEPER}/keeper.yaml").exists()
    assert "the revoked keys have backed up is left out" in operator.run(*job(operator, plane, "recover", flag, "--to=latest", kit=kit)).stdout

    # The new kit is lost too.
    kit.unlink()
    done = operator.run(*job(operator, plane, "keys", "rotate", "--stolen", "--gone=m1", "--yes"))
    assert done.returncode == 0 and "void from now on" in done.stderr
    assert json.loads(operator.ok(*job(operator, plane, "recover", flag, "--yes", "-o", "json", kit=kit)))["passed"]
    check_whole(plane.members, ["/meanwhile"])
    secret = plane.put("/after-the-recovery")
    new.sh(f"{ON_HOST} backup")
    assert value(operator, "prod", "/after-the-recovery", secret, f"--kit={kit}") == "x"
    assert value(operator, "prod", "/after-the-recovery", secret, f"--kit={operator.kit}", "--trust-any-signer") == ""


@pytest.mark.slow
def test_a_cluster_without_hosts_keeps_no_other_on_stolen_keys(new_plane, operator):
    prod, other = new_plane(("m1",)), new_plane(())
    other.new_host().stop()
    grow(other, ("s1",))
    other.hosts = other.members[:]
    first_day = other.put("/first-day")
    operator.protect(prod)
    operator.protect(other, f"--kit={operator.kit}", name="search")
    other.members[0].stop()
    loot = keys_of(prod)
    kit = json.loads(operator.ok(*job(operator, prod, "keys", "rotate", "--stolen", "--gone=s1", "--yes", "-o", "json")))["recovery_kit"]
    assert not set(keys_of(prod)) & set(loot)
    assert operator.run("verify", "--all", "--deep", f"--kit={kit}").stderr == ""
    assert value(operator, "search", "/first-day", first_day, f"--kit={kit}") == "x"


@pytest.mark.slow
def test_the_first_kit_recovers_a_cluster_after_a_rotation_and_a_move(new_plane, operator):
    plane = new_plane(("m1",), units=True)
    (old,) = plane.members
    first_day = plane.put("/first-day")
    operator.protect(plane)
    operator.ok(*job(operator, plane, "keys", "rotate", "--yes"))
    operator.ok(*job(operator, plane, *move_words(operator), "--yes"))
    (operator.folder / "recovery-kit-2").unlink()
    old.ctl("del", "/first-day")
    plane.put("/last-day")
    old.sh(f"{ON_HOST} backup")
    old.stop()

    flag = move(plane, old)
    (new,) = plane.members
    plane.issue(new.path(PKI), new.address)  # the bundle of a unit has no key of a CA
    new.sh(f"chown -R engram {PKI}")
    assert json.loads(operator.ok(*job(operator, plane, "recover", flag, "--yes", "-o", "json")))["passed"]
    check_whole(plane.members, ["/last-day"])
    assert sorted(operator.folder.glob("recovery-kit*")) == [operator.kit]
    timeline = json.loads(operator.ok("list", f"--kit={operator.kit}", "-o", "json"))[0]["timeline"]
    assert value(operator, "prod", "/first-day", first_day, f"--kit={operator.kit}", f"--timeline={timeline}") == "x"
    assert new.sh(f"{ON_HOST} get /first-day --at {first_day} --timeline {timeline}") == "x\n"


@pytest.mark.slow
def test_a_rewrapped_set_up_of_the_last_release_goes_through_a_rotation_a_move_and_a_theft(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    first, second = plane.members
    first_day, shell = set_up_with_the_last_release(plane, operator)
    added = first.sh(f"{shell}; engram-keeper keys generate --identity /root/added").split()[-1]
    first.sh(f"{shell}; sed -i '/^  identity_file:/i\\    - {added}' {KEEPER}/keeper.yaml; engram-keeper keys rewrap --yes")
    assert any("-w" in name for name in backups_in(operator, "fleet/"))

    operator.protect(plane)
    (operator.kit,) = operator.folder.glob("recovery-kit-*")
    operator.ok(*job(operator, plane, "keys", "rotate", "--yes"))
    operator.ok(*job(operator, plane, *move_words(operator), "--yes"))
    check_protected(operator, plane)
    assert value(operator, "prod", "/first-day", first_day, f"--kit={operator.kit}") == "x"

    kit = f"--kit={json.loads(operator.ok(*job(operator, plane, 'keys', 'rotate', '--stolen', '--yes', '-o', 'json')))['recovery_kit']}"
    check_protected(operator, plane, "prod", kit)
    operator.ok("verify", "--all", "--deep", kit)
    assert value(operator, "prod", "/first-day", first_day, kit) == second.sh(f"{ON_HOST} get /first-day --at {first_day}").strip() == "x"


@pytest.mark.slow
def test_a_month_of_backups_gets_new_keys_and_none_is_rewritten(operator, cleanup, tmp_path):
    """The bucket is 100 ms away."""
    with Fleet(tmp_path, ["prod"]) as month:
        month.generate(days=30, steps=720, changes_per_step=10, snapshots=60)
        month.stop()
    keeper, config = (f"--keeper={month.config}", "--yes", "-o", "json"), f"--config={month.config}"
    operator.kit.touch(0o600)
    operator.kit.write_text(f"# BEGIN ENGRAM RECOVERY KIT\n# cluster: prod\n# store: {month.store()}\n# signer: {month.signer}\n"
                            f"{month.recovery.read_text().splitlines()[-1]}\n# END ENGRAM RECOVERY KIT\n")
    kit = json.loads(operator.ok("keys", "upgrade", f"--kit={operator.kit}", *keeper))["recovery_kit"]
    relay = StoreRelay(int(operator.bucket.url.rpartition(":")[2]))
    cleanup.callback(relay.close)
    kit = json.loads(operator.ok("store", "move", "s3://backups/fleet", f"--to-option=endpoint={relay.url}", f"--kit={kit}", *keeper))["recovery_kit"]
    export = ("export", config, "--at=200", "--prefix=/registry/namespaces/")
    before, identity, objects = operator.ok(*export), month.identity.read_text(), len(operator.bucket.objects())

    relay.latency, earlier, began = 0.1, len(relay.exchanges), time.monotonic()
    operator.ok("keys", "rotate", f"--kit={kit}", *keeper)
    requests, relay.latency = relay.exchanges[earlier:], 0
    print(f"{objects} objects; `keys rotate` took {time.monotonic() - began:.0f} s and {len(requests)} requests")
    assert {one.target.split("/")[3] for one in requests if one.method == "PUT"} <= {"prod=setup", "prod=audit"}
    assert month.identity.read_text() != identity
    assert before and operator.ok(*export) == before
