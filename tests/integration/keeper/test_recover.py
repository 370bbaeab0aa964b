"""`engram-keeper recover` on hosts with real members. tests/lab has the same with Kubernetes."""
import base64
import json
import os
import pty
import re
import shutil
import signal
import subprocess
import time
from datetime import datetime

import pytest
from engram_testing import BIN, free_port, wait_for
from harness.db_file import without_checksums
from harness.ssh_hosts import KEEPER, MANIFESTS, PKI, Plane, new_authority, pod
from rig import UNPROVEN, UNREACHABLE, UNSAFE, USAGE

CHANGES = "*'flock 8'*"  # in each command that changes a host


@pytest.fixture
def new_plane(tmp_path, cleanup):
    return lambda **options: cleanup.enter_context(Plane(tmp_path / "plane", **options))


@pytest.fixture
def plane(new_plane):
    made = new_plane().create()
    made.put("/backed-up")
    made.back_up()
    return made


def check_whole(hosts, keys):
    """One cluster of exactly these hosts, each of which has exactly these keys. Returns its id."""
    clusters = set()
    for host in hosts:
        read = wait_for(f"{host.name} to serve", lambda host=host: host.ctl("get", "--prefix", "/"))
        assert sorted(base64.b64decode(kv["key"]).decode() for kv in read["kvs"]) == sorted(keys)
        members = wait_for("its members", lambda host=host: host.ctl("member", "list"))["members"]
        assert sorted((member["peerURLs"], member.get("isLearner", False)) for member in members) == [([host.peer_url], False) for host in hosts]
        assert not list(host.path(f"{MANIFESTS}.stopped").glob("[!.]*")) and not host.path(f"{host.data_dir}/.restoring").exists()
        clusters.add(read["header"]["cluster_id"])
    (cluster,) = clusters
    return cluster


def treatments(report):
    return [member["treatment"] for member in report["members"]]


def move(plane, old):
    """A new host for the member of `old`, and the flag that says so."""
    new = plane.new_host(old.name)
    new.client_url, new.peer_url = (url.replace(old.address, new.address) for url in (old.client_url, old.peer_url))
    plane.members[plane.members.index(old)] = new
    return f"--host={old.name}={new.destination}"


def test_bad_input_gets_one_line_and_changes_nothing(plane):
    first, second, third = plane.members
    processes = [host.member_process() for host in plane.members]
    healthy = plane.run("--yes")
    assert healthy.returncode == 0 and re.fullmatch(r"Cluster prod is healthy.*\n", healthy.stdout)
    asked = plane.run("--to", 2)
    assert asked.returncode == UNSAFE and "Restore point: revision 2 " in asked.stdout and "add --yes" in asked.stderr

    assert "no such member" in plane.refusal(USAGE, "--host", f"m9={first.destination}")
    assert "NAME=SSH-DESTINATION" in plane.refusal(USAGE, "--host", "m1")
    assert "no ssh destination" in plane.refusal(UNREACHABLE, "--host", "m1=-oProxyCommand=true")
    assert "at least 1s" in plane.refusal(USAGE, "--to", 2, "--timeout", "0s")
    assert "--trusted-signer" in plane.refusal(USAGE, "--trust-any-signer")
    assert "another member" in plane.refusal(UNSAFE, "--host", f"m1={second.destination}", "--host", f"m2={first.destination}")
    with plane.hook(f'[ "$1" != {third.destination} ] || {{ echo "root@$1: Permission denied (publickey)." >&2; exit 255; }}'):
        assert re.search(r"m3 at \S+: cannot be reached: .*Permission denied.*--gone", plane.refusal(UNREACHABLE, "--to", 2))
        assert "split-brain" in plane.refusal(UNSAFE, "--to", 2, "--gone", "m3")
    with plane.hook(f'[ "$1" != {third.destination} ] || echo Welcome'):
        assert re.search(r"m3 at \S+: its login scripts print text.*silence them$", plane.refusal(UNREACHABLE))
    assert "split-brain" in plane.refusal(UNSAFE, "--to", 2, "--host", f"m3={plane.new_host().destination}")

    authority = third.path(f"{PKI}/ca.crt").read_text()
    new_authority(plane.folder / "other")
    third.write(f"{PKI}/ca.crt", (plane.folder / "other/ca.crt").read_text())
    assert "another cluster" in plane.refusal(UNSAFE, "--to", 2)
    third.write(f"{PKI}/ca.crt", authority)

    assert [host.member_process() for host in plane.members] == processes
    assert not any(host.path("/var/lib/engram-recovery").exists() or host.old_data() for host in plane.hosts)
    check_whole(plane.members, ["/backed-up"])


@pytest.mark.parametrize("server", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_one_wiped_member_is_replaced_while_the_others_run_and_then_two_are_restored(new_plane, server):
    plane = new_plane(server=server).create(names=("it's one", 'a "b"; $(touch hacked)', "m3"))
    first, second, third = plane.members
    plane.put("/backed-up")
    plane.back_up()
    cluster, processes = check_whole(plane.members, ["/backed-up"]), [host.member_process() for host in (second, third)]
    if server == "etcd":  # which may rejoin under its old id and catch up by itself
        first.wipe().start()
    else:
        first.wipe(first.data_dir).start()
        wait_for("the first member to found an empty cluster", first.path(f"{first.data_dir}/member/wal").exists)
    second.destination = "root@o'hara $(touch hacked)"
    (plane.folder / "up" / second.destination).write_text(f"{second.pid}\n")

    report = plane.recover("--host", f"{second.name}={second.destination}")
    assert {member["name"]: member["treatment"] for member in report["members"]} == {first.name: "replace", second.name: "keep", third.name: "keep"}
    assert check_whole(plane.members, ["/backed-up"]) == cluster and "rpo_seconds" not in report
    assert [host.member_process() for host in (second, third)] == processes

    # The stores know neither the new member nor this write.
    newest = plane.put("/later")
    wait_for("the survivor to apply it", lambda: (third.ctl("get", "/later") or {}).get("count"))
    second.destination = second.address
    first.wipe().start()
    second.wipe(second.data_dir).start()
    lost_at = time.time()
    third.sh("engram-keeper backup")  # without a quorum, which says nothing of what the others had
    report = plane.recover()
    assert datetime.fromisoformat(report["began"]).timestamp() - report["rpo_seconds"] <= lost_at
    assert (report["action"], report["revision"], report["source"]) == ("restore", newest, "member m3")
    assert (report["revisions_lost"], report["loss_exact"]) == (0, False), "the two others may have had more"
    assert check_whole(plane.members, ["/backed-up", "/later"]) != cluster and third.old_data()
    assert first.path(f"{KEEPER}/signing.key").read_bytes() == third.path(f"{KEEPER}/signing.key").read_bytes() and not report["new_signers"]
    assert first.ctl("get", "/", f"--rev={newest}") is None, "clients must list again"
    assert not list(plane.folder.rglob("hacked")) and not os.path.exists("hacked")


@pytest.mark.parametrize("server", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_a_member_that_serves_other_data_is_replaced(new_plane, server):
    plane = new_plane(server=server).create()
    wrong = plane.members[2]
    plane.put("/the-right-key")
    plane.back_up()
    wait_for("the member to apply the put", lambda: wrong.ctl("get", "/the-right-key"))
    assert wrong.ctl("defrag", parse=str) is not None  # which commits the db
    wrong.stop()
    db = wrong.path(f"{wrong.data_dir}/member/snap/db")
    db.write_bytes(without_checksums(db.read_bytes().replace(b"/the-right-key", b"/the-wrong-key")))
    wrong.start()
    wait_for("it to serve the changed key", lambda: (wrong.ctl("get", "/the-wrong-key") or {}).get("count"))

    checked = plane.run("--check")
    assert checked.returncode == UNPROVEN and "m3: its data differs" in checked.stdout + checked.stderr
    wrong.raise_alarm("CORRUPT")
    assert treatments(plane.recover()) == ["keep", "keep", "replace"]
    plane.put("/writes-work")
    check_whole(plane.members, ["/the-right-key", "/writes-work"])

    plane.members[0].raise_alarm("NOSPACE")
    assert "refuses writes under a NOSPACE alarm" in plane.refusal(UNSAFE)
    assert "refuses writes under a NOSPACE alarm" in plane.refusal(UNPROVEN, "--check")


@pytest.mark.slow
def test_a_recovery_whose_check_failed_is_not_taken_up_again_much_later(plane):
    first = plane.members[0]
    first.write(f"{MANIFESTS}/keeper.yaml", pod("engram-keeper", "--help"))
    assert "keepers: m1" in plane.refusal(UNPROVEN, "--to", 2, "--timeout", "20s")
    first.path(f"{MANIFESTS}/keeper.yaml").unlink()
    assert "Finishing the rollback" in plane.run().stdout
    for host in plane.members:
        journal = host.path("/var/lib/engram-recovery/journal.json")
        assert json.loads(journal.read_text())["closes"] > 0
        journal.write_text(json.dumps({**json.loads(journal.read_text()), "closes": 1}))
    plane.members[2].wipe().start()
    report = plane.recover()
    assert report["action"] == "repair" and "lost" not in report


@pytest.mark.slow
def test_new_hosts_get_the_cluster_and_keepers_from_the_store_alone(new_plane):
    plane = new_plane().create(keeper_pods=True)
    plane.put("/backed-up")
    plane.back_up()
    flags = [move(plane, host.wipe()) for host in list(plane.members)]
    refusal = plane.refusal(UNREACHABLE)
    assert "No route to host" in refusal and all(f"--host m{number}=NEW-HOST" in refusal for number in (1, 2, 3))

    report = plane.recover(*flags)
    check_whole(plane.members, ["/backed-up"])
    assert [check["name"] for check in report["checks"] if check["passed"]] == ["members", "keepers"]
    (signer,) = report["new_signers"]
    assert signer != plane.keys.signer and plane.recover(*flags)["action"] == "nothing"
    # These hosts share one file system with their store.
    wait_for("a keeper's verdict", lambda: [risk.split(",")[0] for risk in json.loads(plane.members[1].sh("engram-keeper status -o json"))[0]["risks"]]
             == ["every store is on the member's disk"])

    # Without the new signer, only the backups from before would be found.
    plane.put("/later")
    plane.back_up()
    wait_for("the keeper to record the report", plane.reports)
    for host in plane.members:
        host.wipe(host.data_dir).start()
    assert "--trusted-signer" in plane.run("--yes", *flags).stderr
    plane.signers.append(signer)
    (recorded,) = json.loads(plane.run("--history", "-o", "json").stdout)
    assert (recorded["token"], recorded["rto_seconds"], recorded["rpo_seconds"]) == (report["token"], report["rto_seconds"], report["rpo_seconds"])
    assert treatments(plane.recover()) == ["restore"] * 3
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "scheme"), [(1, "https://"), (2, "")])
def test_a_keeper_that_stays_learns_the_new_addresses(new_plane, lost, scheme):
    plane = new_plane().create(keeper_pods=True)
    plane.back_up()
    kept = plane.members[0].path("/etc/engram-keeper/keeper.yaml")
    document = json.loads(kept.read_text())
    document["clusters"][0]["metrics_endpoints"] = [f"{host.address}:2381" for host in plane.members]
    kept.write_text(json.dumps(document).replace("https://", scheme))
    old = plane.members[-lost:]
    daemon = "grep -lzx run /proc/[0-9]*/cmdline | xargs -r grep -lz ^engram-keeper"
    before = wait_for("its daemon", lambda: plane.members[0].sh(daemon + " || true"))
    plane.recover(*[move(plane, host.wipe()) for host in old])
    wait_for("its restart", lambda: plane.members[0].sh(daemon + " || true") not in ("", before))
    for host in plane.members:
        config = host.path("/etc/engram-keeper/keeper.yaml").read_text()
        assert all(member.client_url.replace("https://", scheme) in config for member in plane.members), config
        assert not any(f"{gone.address}:" in config for gone in old), config
    plane.members[0].sh("engram-keeper check")


@pytest.mark.slow
def test_gone_members_come_back_one_at_a_time(new_plane):
    plane = new_plane().create(keeper_pods=True)
    plane.put("/before")
    plane.back_up()
    survivor, *gone = plane.members
    for host in gone:
        host.wipe()
    plane.recover("--gone", "m2", "--gone", "m3")
    for host in gone:
        plane.recover(move(plane, host))
    check_whole(plane.members, ["/before"])
    config = survivor.path("/etc/engram-keeper/keeper.yaml").read_text()
    assert all(member.client_url in config for member in plane.members), config


@pytest.mark.slow
def test_a_rollback_survives_a_second_person_a_kill_at_each_step_and_a_host_that_goes_away(new_plane):
    plane = new_plane().create(wal_dir="/var/lib/wal disk")
    good = plane.put("/good")
    plane.put("/mistake")
    plane.back_up()
    first, second, _ = plane.members

    # The first person's command waits before it changes anything.
    with plane.hook(f'case $2 in {CHANGES}) touch "$folder/waits"; while [ -e "$folder/hook" ]; do sleep 0.1; done; exit 255;; esac'):
        waiting = plane.start_recover("--yes", "--to", good)
        wait_for("the first command", (plane.folder / "waits").exists)
        assert f"(`recover`, process {waiting.pid})" in plane.refusal(UNSAFE, "--to", good)
    waiting.communicate()

    for title in ("Restore the members", "Stop the API", "Move the old data"):
        with plane.start_recover("--yes", "--to", good) as process:
            assert any(re.match(rf"\[.*\] {title}", line) for line in process.stdout), process.stderr.read()
            process.kill()
    with plane.hook(f"""case $1$2 in {second.destination}*'restored member is gone'*) kill -KILL {second.pid}; exit 255;; esac"""):
        assert "m2: cannot be reached" in plane.refusal(UNREACHABLE, "--to", good)
    second.stop()
    second.start()
    assert not any(host.member_process() for host in plane.members), "neither the old cluster nor half of the new one runs"
    for title in ("Start the members", "Check the cluster"):
        with plane.start_recover("--yes", "--to", good) as process:
            assert any(re.match(rf"\[.*\] {title}", line) for line in process.stdout), process.stderr.read()
            process.kill()

    plane.put("/since")
    assert plane.recover("--to", good)["revision"] == good
    check_whole(plane.members, ["/good", "/since"])
    assert all(len(host.old_data()) == 1 and list(host.path(host.data_dir).glob("before-*/wal/*.wal")) for host in plane.members)
    assert plane.recover()["action"] == "nothing" and first.ctl("put", "/x", "x")


@pytest.mark.slow
def test_the_commands_that_plan_prints_replace_a_wiped_first_member(plane):
    first, second, _ = plane.members
    command = json.loads(first.path(f"{MANIFESTS}/etcd.yaml").read_text())["spec"]["containers"][0]["command"]
    first.write(f"{MANIFESTS}/etcd.yaml", "kind: Pod\nspec:\n  containers:\n  - command:\n" + "".join(f"    - {word}\n" for word in command))
    first.wipe(first.data_dir).start()
    wait_for("the member to start without its data", first.path(f"{first.data_dir}/member/wal").exists)
    blocks = second.sh("engram-keeper plan").split("\n## on ")[1:]
    print(*blocks, sep="\n")
    for block in blocks:
        name, commands = block.split("\n", 1)
        {"this host": second, first.name: first}[name].sh(f"set -e; export ETCDCTL_ENDPOINTS={second.client_url} ETCDCTL_CACERT={PKI}/ca.crt\n{commands}")
    check_whole(plane.members, ["/backed-up"])


def test_units_are_replaced_and_restored(new_plane):
    plane = new_plane(units=True).create()
    first, second, third = plane.members
    plane.put("/backed-up")
    plane.back_up()
    third.wipe().start()
    assert treatments(plane.recover()) == ["keep", "keep", "replace"]
    first.wipe().start()
    second.wipe()
    assert treatments(plane.recover("--gone", "m2")) == ["restore", "restore"]
    check_whole([first, third], ["/backed-up"])
    assert treatments(plane.recover("--host", f"m2={second.start().destination}")) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up"])
    assert {path.stat().st_uid for path in first.path(first.data_dir).rglob("*")} == {999} and third.path("/etc/engram.enabled").exists()


@pytest.mark.slow
def test_a_full_disk_and_a_member_that_does_not_stop_leave_the_old_data_in_place(plane):
    first, second, third = plane.members
    plane.put("/later")
    third.wipe(MANIFESTS).wipe(third.data_dir).start().sh(f"mkdir {third.data_dir} && mount -t tmpfs -o size=1m tmpfs {third.data_dir}")
    assert re.search(r"m3: the disk of /var/lib/etcd has 1.0 MiB free", plane.refusal(UNSAFE))
    third.sh(f"mount -o remount,size=1g {third.data_dir}")
    with plane.hook(f"""case $1$2 in {third.destination}*sha256sum*) set -- "$1" "mount -o remount,size=4k {third.data_dir}; $2";; esac"""):
        assert "m3: cannot write to /var/lib/etcd: No space left on device" in plane.refusal(UNREACHABLE, "--to", 2)
    assert first.ctl("get", "/later")["count"] == 1
    third.sh(f"umount {third.data_dir}")

    second.sh("touch /run/deaf")
    assert "m2: its old member still runs" in plane.refusal(UNREACHABLE, "--to", 2, "--timeout", "3s")
    assert not any(host.old_data() for host in plane.members)
    # Without --to, the rollback that was given up is undone.
    assert plane.recover()["action"] == "repair"
    check_whole(plane.members, ["/backed-up", "/later"])

    # Given time, it ends a member that the kubelet does not stop.
    with plane.hook(f"""case $1$2 in {first.destination}*'restored member is gone'*) exit 255;; esac"""):
        plane.refusal(UNREACHABLE, "--to", 2)
    assert not second.member_process()
    plane.recover("--to", 2)
    check_whole(plane.members, ["/backed-up"])


@pytest.mark.slow
def test_a_check_is_recorded_and_signed(plane):
    assert plane.run("--check").returncode == 0
    plane.members[2].stop()
    assert "m3: cannot be reached" in plane.refusal(UNPROVEN, "--check")
    first = plane.members[0]
    first.write(f"{MANIFESTS}/keeper.yaml", json.dumps({"kind": "Pod", "spec": {"containers": [{"command": ["engram-keeper", "run"]}]}}))
    wait_for("both reports", lambda: len(plane.reports()) == 2)
    assert sorted(re.findall(r" check +(\w+)", plane.run("--history").stdout)) == ["FAILED", "passed"]

    source = [f"--store={plane.folder}/store", f"--identity={plane.keys.recovery}", f"--trusted-signer={plane.keys.signer}"]
    first.stop()
    verified = subprocess.run([f"{BIN}/engram-keeper", "verify", "--all", *source], env={"TMPDIR": str(plane.folder)},
                              capture_output=True, text=True)
    assert verified.returncode == 0 and "recoveries" not in verified.stdout + verified.stderr, verified
    report = plane.reports()[0]
    report.write_text(report.read_text().replace('"check"', '"other"'))
    forged = plane.run("--history")
    assert report.name in forged.stderr and "other" not in forged.stdout


@pytest.mark.slow
@pytest.mark.parametrize("disaster", ["one", "two", "rollback"])
def test_a_kill_at_any_command_ends_the_same(plane, disaster):
    """The command that was just sent goes on, as it does behind a real ssh."""
    first, second, third = plane.members
    keys = ["/backed-up"]
    for survived in range(100):
        keys.append(f"/{survived}")
        good = plane.put(keys[-1])
        if disaster == "rollback":
            plane.put("/mistake")
            plane.back_up()
        wait_for("the last member to apply it", lambda: (third.ctl("get", keys[-1]) or {}).get("count"))
        for host in {"one": [first], "two": [first, second], "rollback": []}[disaster]:
            host.wipe().start()
        words = ["--to", good] if disaster == "rollback" else []
        (plane.folder / "count").write_text("")
        with plane.hook(f"""case $2 in {CHANGES}) echo >>"$folder/count"; [ "$(wc -l <"$folder/count")" -le {survived} ] || kill -KILL $PPID;; esac"""):
            status = plane.run("--yes", *words).returncode
        assert status in (0, -signal.SIGKILL)
        if status != 0:
            plane.recover(*words)
        check_whole(plane.members, keys)
        assert disaster == "one" or third.old_data()
        for folder in plane.folder.glob("disks/*/var/lib/etcd/before-*"):
            shutil.rmtree(folder)
        plane.back_up()
        if status == 0:
            assert survived > 8
            return
    pytest.fail("the recovery never ended")


def hold(host):
    """Stops the member, as an operator does."""
    host.sh(f"mkdir -p {MANIFESTS}.stopped; mv {MANIFESTS}/etcd.yaml {MANIFESTS}.stopped")
    wait_for("the member to stop", lambda: not host.member_process())


def applied(plane, key):
    revision = plane.put(key)
    for host in plane.members:
        wait_for(f"{host.name} to apply it", lambda host=host: (host.ctl("get", key) or {}).get("count"))
    return revision


def edit_db(host, edit):
    """Leaves the member stopped."""
    assert host.ctl("defrag", parse=str) is not None  # which commits the db
    hold(host)
    db = host.path(f"{host.data_dir}/member/snap/db")
    db.write_bytes(without_checksums(edit(db.read_bytes())))


def release(host):
    host.sh(f"mv {MANIFESTS}.stopped/etcd.yaml {MANIFESTS}")
    wait_for("the member to serve", lambda: host.ctl("get", "/"))


def remove_member(host, through):
    members = wait_for("the members", lambda: through.ctl("member", "list"))["members"]
    (number,) = (member["ID"] for member in members if member["peerURLs"] == [host.peer_url])
    wait_for("the removal", lambda: through.ctl("member", "remove", f"{number:x}"))


def join(plane, host, *flags):
    peers = [other for other in plane.members if other is not host]
    wait_for("the addition", lambda: peers[0].ctl("member", "add", host.name, f"--peer-urls={host.peer_url}", *flags))
    host.set_up_member(peers, {})
    wait_for(f"{host.name} to serve", lambda: host.ctl("get", "/", "--consistency=s"))
    return host


def killed_at(plane, text, *words):
    """Runs a recovery that loses its hosts at the first command with this text."""
    with plane.hook(f"case $2 in *'{text}'*) exit 255;; esac"):
        plane.refusal(UNREACHABLE, *words)


def cut_off(host):
    """Starts the stopped member where its peers do not find it. Returns the manifest as it was."""
    held = host.path(f"{MANIFESTS}.stopped/etcd.yaml")
    manifest = held.read_text()
    held.unlink()
    host.write(f"{MANIFESTS}/etcd.yaml", manifest.replace(f"--listen-peer-urls={host.peer_url}", f"--listen-peer-urls=https://{host.address}:{free_port()}"))
    wait_for("the member to run", host.member_process)
    return manifest


def found_other_half(plane):
    """Leaves the first member stopped, with the data of a cluster of its own that is further than the real one. Returns what --check said of it."""
    first = plane.members[0]
    hold(first)
    shutil.rmtree(first.path(first.data_dir))
    manifest = cut_off(first)
    for number in range(5):
        plane.put(f"/other-half/{number}")
    checked = plane.run("--check")
    hold(first)
    first.write(f"{MANIFESTS}.stopped/etcd.yaml", manifest)
    return checked


@pytest.mark.slow
@pytest.mark.parametrize("server", ["engram", "etcd"])
def test_a_wiped_first_member_fails_the_check_and_is_replaced_even_if_it_was_stopped(new_plane, server):
    plane = new_plane(server=server).create()
    plane.put("/backed-up")
    plane.back_up()
    checked = found_other_half(plane)
    report = plane.recover("--timeout", "20s")
    assert (checked.returncode, treatments(report)) == (UNPROVEN, ["replace", "keep", "keep"])
    assert "m1: its member lists other voters" in checked.stderr
    check_whole(plane.members, ["/backed-up"])


def test_a_stopped_member_with_other_data_is_replaced(plane):
    applied(plane, "/the-right-key")
    edit_db(plane.members[2], lambda db: db.replace(b"/the-right-key", b"/the-wrong-key"))
    assert treatments(plane.recover()) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up", "/the-right-key"])
    hold(plane.members[2])
    assert treatments(plane.recover()) == ["keep", "keep", "start"]


@pytest.mark.slow
@pytest.mark.parametrize("founds_a_cluster", [False, True])
def test_members_that_joined_after_the_only_snapshot_are_found(new_plane, founds_a_cluster):
    plane = new_plane().create(names=("m1",))
    (first,) = plane.members
    plane.put("/backed-up")
    plane.back_up()
    for name in ("m2", "m3"):
        plane.members.append(join(plane, plane.new_host(name)))
        plane.members[-1].set_up_keeper()
        plane.members[-1].sh("engram-keeper bundle take")
    applied(plane, "/later")
    if founds_a_cluster:
        assert "m1: its member lists other voters" in found_other_half(plane).stderr
    first.wipe().start()
    assert treatments(plane.recover()) == ["replace", "keep", "keep"]
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
@pytest.mark.parametrize("survivor", ["runs", "is stopped"])
def test_members_that_were_replaced_by_hand_since_the_snapshot_keep_their_data(plane, survivor):
    first, second, third = plane.members
    for host in (second, third):
        remove_member(host, first)
        join(plane, host.wipe().start())
    newest = applied(plane, "/later")
    if survivor == "runs":
        assert plane.recover()["action"] == "nothing"
    else:
        hold(third)
    first.wipe().start()
    second.wipe().start()
    assert plane.recover()["revision"] == newest
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
def test_a_restore_that_was_cut_off_after_its_commit_point_survives_another_loss(plane):
    first, second, _ = plane.members
    applied(plane, "/later")
    first.wipe().start()
    second.wipe().start()
    killed_at(plane, "restored member is gone")
    first.wipe().start()
    second.wipe().start()
    with plane.hook(f"""case $1$2 in {plane.members[2].destination}*'member/wal/0'*sha256sum*) exit 255;; esac"""):
        plane.refusal(UNREACHABLE)
    plane.recover()
    check_whole(plane.members, ["/backed-up", "/later"])


def age_journals(plane, seconds):
    for host in plane.members:
        path = host.path("/var/lib/engram-recovery/journal.json")
        journal = json.loads(path.read_text())
        per_second = 10 ** (len(str(journal["began"])) - len(str(int(time.time()))))
        path.write_text(json.dumps({**journal, **{field: journal[field] - seconds * per_second for field in ("began", "written")}}))


@pytest.mark.slow
@pytest.mark.parametrize("age", [0, 30 * 86400])
def test_a_restore_that_was_given_up_is_no_part_of_a_later_one(plane, age):
    first, second, third = plane.members
    second.wipe(MANIFESTS).start()
    third.wipe(MANIFESTS).start()
    killed_at(plane, "old member still runs", "--to", "latest")
    for host in (second, third):
        shutil.rmtree(host.path(PKI))
        host.set_up_member([first], {})
    age_journals(plane, age)
    applied(plane, "/later")
    plane.back_up()
    first.wipe().start()
    second.wipe().start()
    lost_at = time.time()
    report = plane.recover()
    assert report["rpo_seconds"] > 0 and datetime.fromisoformat(report["began"]).timestamp() >= int(lost_at)


@pytest.mark.slow
def test_a_restore_that_was_given_up_does_not_lift_the_refusal_of_a_partition(plane):
    for host in plane.members:
        hold(host)
        cut_off(host)
    killed_at(plane, "old member still runs", "--to", "latest")
    assert "has no quorum: check the network" in plane.refusal(UNSAFE, "--timeout", "3s")


@pytest.mark.slow
def test_a_learner_and_a_removed_member_are_named_and_do_not_block_a_repair(plane):
    first, second, third = plane.members
    wait_for("a learner that never starts", lambda: first.ctl("member", "add", "m4", "--learner", f"--peer-urls=https://127.77.0.99:{free_port()}"))
    third.wipe().start()
    assert treatments(plane.recover("--timeout", "20s")) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up"])

    learner = join(plane, plane.new_host("m4"), "--learner")
    assert "m4 at 127.77.0.4 is a learner" in plane.run().stderr
    third.wipe().start()
    assert "--gone m4" in plane.refusal(UNSAFE)
    plane.recover(f"--host=m4={learner.destination}")
    check_whole([*plane.members, learner], ["/backed-up"])

    remove_member(second, first)
    assert "m2 at 127.77.0.2 is no member any more" in plane.run().stderr


@pytest.mark.slow
def test_a_member_is_not_replaced_for_an_expired_certificate(plane):
    third = plane.members[2]
    third.sh(f"cd {PKI}; openssl req -new -config /dev/null -key server.key -subj /CN=member -addext subjectAltName=IP:{third.address} |"
             "openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 0 -out expired.crt; sleep 1; mv expired.crt server.crt")
    process = third.member_process()
    assert re.search(r"m3 .*certificate", plane.refusal(UNSAFE, "--timeout", "3s"))
    assert third.member_process() == process and not third.old_data()


@pytest.mark.slow
def test_a_member_that_applied_a_write_twice_is_replaced(plane):
    third = plane.members[2]
    newest = applied(plane, "/twice")
    one_back = lambda found: found[1] + (int.from_bytes(found[2], "big") - 1).to_bytes(8, "big")  # noqa: E731
    edit_db(third, lambda db: re.sub(rb"(consistent_index)(.{8})", one_back, db, flags=re.S))
    release(third)
    assert third.ctl("get", "/")["header"]["revision"] == newest + 1
    assert "m3: its data differs" in plane.refusal(UNPROVEN, "--check")
    assert treatments(plane.recover()) == ["keep", "keep", "replace"]


@pytest.mark.slow
def test_members_that_cannot_be_hashed_are_not_said_to_agree(plane):
    for words in ("user add root:x", "user grant-role root root", "user add member:x", "role add all", "role grant-permission all readwrite --from-key a",
                  "user grant-role member all", "auth enable"):
        assert plane.members[0].ctl(*words.split(), parse=str) is not None
    assert "not compared" in plane.run("--check").stdout
    assert "not compared" in plane.run().stderr


@pytest.mark.slow
def test_a_replacement_that_was_given_up_is_finished_later_unless_it_was_done_by_hand(plane):
    first, second, third = plane.members
    flag = move(plane, third.wipe())
    killed_at(plane, "service restart kubelet", flag)
    age_journals(plane, 30 * 86400)
    plane.put("/later")
    plane.back_up()
    assert re.search(r"m3 +127.77.0.4 .* replace", plane.run().stdout)

    plane.members[2].stop()
    remove_member(plane.members[2], first)
    plane.members[2] = third
    join(plane, third.start())
    assert plane.run("--check").returncode == 0
    assert treatments(plane.recover()) == ["keep"] * 3
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
def test_the_journal_of_a_host_that_returns_does_not_outrank_a_later_one(plane):
    first, second, third = plane.members
    third.wipe().start()
    plane.recover()
    first.stop()
    second.wipe().start()
    third.wipe().start()
    plane.recover("--gone", "m1")
    assert second.ctl("put", "/later", "x")
    assert treatments(plane.recover(f"--host=m1={first.start().destination}")) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up", "/later"])


def test_a_manifest_that_was_left_aside_does_not_replace_a_newer_one(plane):
    first, _, third = plane.members
    old, new = (pod("sh", "-c", "exec sleep 999", "kube-scheduler", f"--version={version}") for version in ("old", "new"))
    for host in (first, third):
        host.write(f"{MANIFESTS}.stopped/kube-scheduler.yaml", old)
        host.write(f"{MANIFESTS}/kube-scheduler.yaml", new)
    third.sh("engram-keeper bundle take")
    third.wipe().start()
    plane.recover()
    assert [host.path(f"{MANIFESTS}/kube-scheduler.yaml").read_text() for host in (first, third)] == [new, new]


@pytest.mark.slow
def test_a_unit_that_systemd_has_given_up_is_replaced(new_plane):
    plane = new_plane(units=True).create()
    third = plane.members[2]
    plane.put("/backed-up")
    plane.back_up()
    damage(third)
    wait_for("the unit to fail", lambda: third.run("systemctl is-active engram").returncode)
    assert treatments(plane.recover("--timeout", "20s")) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up"])


@pytest.mark.slow
def test_a_member_with_a_host_name_is_not_moved_while_it_runs(new_plane):
    plane = new_plane().create(names=("m1", "m2"))
    named, new = plane.new_host("m3"), plane.new_host()
    named.peer_url = f"http://localhost:{free_port()}"
    for host in plane.hosts:
        host.write("/etc/hosts", "127.0.0.1 localhost\n")
    plane.members.append(join(plane, named))
    named.set_up_keeper()
    named.sh("engram-keeper bundle take")
    plane.put("/backed-up")
    plane.back_up()
    # These hosts see each other's ports, which real ones do not.
    with plane.hook(f"""[ "$1" != {new.destination} ] || set -- "$1" "$(printf %s "$2" | sed 's,/proc/net/tcp6*,/dev/null,g')" """):
        line = plane.refusal(UNSAFE, f"--host=m3={new.destination}", "--timeout", "10s")
    assert "split-brain" in line and named.ctl("get", "/")


def test_the_check_fails_on_an_empty_cluster_with_the_old_members(new_plane):
    plane = new_plane().create(names=("m1",))
    (first,) = plane.members
    plane.put("/backed-up")
    plane.back_up()
    first.wipe(first.data_dir).start()
    wait_for("the empty cluster", lambda: first.ctl("get", "/"))
    assert "behind the backups" in plane.refusal(UNPROVEN, "--check")
    assert treatments(plane.recover()) == ["restore"]
    check_whole(plane.members, ["/backed-up"])


def test_a_plan_is_dropped_if_the_cluster_came_back_while_it_was_being_read(plane):
    applied(plane, "/later")
    for host in plane.members:
        hold(host)
        host.sh(f"mv {host.data_dir} /unmounted")
    keyboard, terminal = pty.openpty()
    with subprocess.Popen(plane.command(), env={**os.environ, "TMPDIR": str(plane.folder)}, stdin=terminal, stdout=subprocess.PIPE, text=True) as process:
        assert any("Check the cluster" in line for line in process.stdout)
        shown = time.monotonic()
        for host in plane.members:
            host.sh(f"mv /unmounted {host.data_dir}; mv {MANIFESTS}.stopped/etcd.yaml {MANIFESTS}")
        check_whole(plane.members, ["/backed-up", "/later"])
        wait_for("a person's time to answer", lambda: time.monotonic() > shown + 2)
        os.write(keyboard, b"yes\n")
        print(process.stdout.read())
    os.close(keyboard)
    os.close(terminal)
    assert process.returncode == 0
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
@pytest.mark.parametrize("server", ["engram", "etcd"])
def test_the_survivor_of_a_restore_by_hand_keeps_its_data(new_plane, server):
    plane = new_plane(server=server).create()
    first, second, _ = plane.members
    plane.put("/backed-up")
    plane.back_up()
    assert first.ctl("snapshot", "save", str(plane.folder / "saved"), parse=str) is not None
    cluster = ",".join(f"{host.name}={host.peer_url}" for host in plane.members)
    for host in plane.members:
        host.wipe(host.data_dir)
        subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", plane.folder / "saved", f"--name={host.name}", f"--data-dir={host.path(host.data_dir)}",
                        f"--initial-cluster={cluster}", f"--initial-advertise-peer-urls={host.peer_url}"], check=True, capture_output=True)
    for host in plane.members:
        host.start()
    newest = applied(plane, "/later")
    first.wipe().start()
    second.wipe().start()
    assert plane.recover()["revision"] == newest
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
@pytest.mark.parametrize("server", ["engram", "etcd"])
def test_a_forgotten_force_new_cluster_does_not_split_the_restored_cluster(new_plane, server):
    plane = new_plane(server=server).create()
    first, second, third = plane.members
    applied(plane, "/backed-up")
    plane.back_up()
    first.wipe().start()
    second.wipe().start()
    manifest = third.path(f"{MANIFESTS}/etcd.yaml").read_text()
    third.write(f"{MANIFESTS}/etcd.yaml", manifest.replace('"etcd", ', '"etcd", "--force-new-cluster", '))
    wait_for("the survivor to serve alone", lambda: third.ctl("get", "/"))
    done = plane.run("--yes", "--to", "latest", "--timeout", "30s")
    assert done.returncode == 0 and "--force-new-cluster" in done.stderr
    check_whole(plane.members, ["/backed-up"])


def damage(host):
    host.stop()
    host.path(f"{host.data_dir}/member/snap/db").write_bytes(b"damaged" * 9999)
    host.start()


@pytest.mark.slow
@pytest.mark.parametrize("server", ["engram", "etcd"])
def test_a_second_loss_during_a_replacement_is_restored(new_plane, server):
    plane = new_plane(server=server).create()
    first, _, third = plane.members
    plane.put("/backed-up")
    plane.back_up()
    applied(plane, "/later")
    damage(third)
    killed_at(plane, "its old member runs again")
    first.wipe().start()
    plane.recover()
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.slow
@pytest.mark.parametrize("replaced", [False, True])
def test_an_outvoted_member_is_a_survivor_only_after_its_replacement(plane, replaced):
    *others, wrong = plane.members
    keys = ["/backed-up", "/the-right-key"]
    applied(plane, keys[-1])
    plane.back_up()
    edit_db(wrong, lambda db: db.replace(b"/the-right-key", b"/the-wrong-key"))
    release(wrong)
    killed_at(plane, "its old member runs again")
    if replaced:
        journal = wrong.path("/var/lib/engram-recovery/journal.json")
        unfinished = journal.read_text()
        plane.recover()
        journal.write_text(unfinished)
        keys.append("/later")
        applied(plane, keys[-1])
    for host in others:
        host.wipe().start()
    plane.recover()
    check_whole(plane.members, keys)


@pytest.mark.slow
def test_a_stopped_member_that_the_quorum_needs_and_that_does_not_start_leads_to_a_restore(new_plane):
    plane = new_plane(units=True).create()
    _, second, third = plane.members
    plane.put("/backed-up")
    plane.back_up()
    applied(plane, "/later")
    third.wipe().start()
    damage(second)
    wait_for("the unit to fail", lambda: second.run("systemctl is-active engram").returncode)
    plane.recover("--timeout", "20s")
    check_whole(plane.members, ["/backed-up", "/later"])


@pytest.mark.parametrize("server", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_a_copy_of_the_manifest_starts_no_member(new_plane, server):
    plane = new_plane(server=server).create()
    first, second, third = plane.members
    for host in (first, third):
        host.sh(f"cp {MANIFESTS}/etcd.yaml {MANIFESTS}/etcd.yaml.bak; engram-keeper bundle take")
    plane.put("/backed-up")
    plane.back_up()
    applied(plane, "/later")
    first.wipe().start()
    second.wipe().start()
    plane.recover()
    check_whole(plane.members, ["/backed-up", "/later"])
    assert third.path(f"{MANIFESTS}/.etcd.yaml.bak").exists() and not first.path(f"{MANIFESTS}/etcd.yaml.bak").exists()


def test_the_data_that_an_attempt_left_does_not_count_against_the_room(new_plane):
    plane = new_plane().create(names=("m1",))
    (first,) = plane.members
    for _ in range(20):
        assert first.ctl("put", "/backed-up", "x" * 100_000)
    plane.back_up()
    hold(first)
    first.sh(f"mount -t tmpfs -o size=131m tmpfs {first.data_dir}")  # the WAL and one copy of the db
    killed_at(plane, "new/marker")
    plane.recover()
    assert first.ctl("get", "/backed-up")["count"] == 1
