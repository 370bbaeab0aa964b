"""`recover` acts on evidence: not on silence, on its own reading of a file, or on data that nothing has checked."""
import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest
from engram_testing import free_port, wait_for
from harness.db_file import without_checksums
from harness.ssh_hosts import HERE, KEEPER, MANIFESTS, PKI, Host, Plane, pod
from rig import BIN, DAMAGED, UNPROVEN, UNREACHABLE, UNSAFE, USAGE
from test_recover import applied, check_whole, damage, hold, treatments

SETTINGS = "/etc/engram/engram.env"
NewPlane = Callable[..., Plane]


@pytest.fixture
def new_plane(tmp_path: Path, cleanup: ExitStack) -> NewPlane:
    return lambda **options: cleanup.enter_context(Plane(tmp_path / "plane", **options))


def backed_up(plane: Plane) -> Plane:
    applied(plane, "/backed-up")
    plane.back_up()
    return plane


def edit(host: Host, path: str, old: str, new: str) -> None:
    text = host.path(path).read_text()
    assert old in text
    host.write(path, text.replace(old, new))


@pytest.mark.parametrize(("key", "checksums", "why"), [(b"/later", True, "it is damaged"), (b"/backed-up", False, "it differs from the backups")])
def test_a_damaged_survivor_is_not_restored_over_the_backup(new_plane: NewPlane, key: bytes, checksums: bool, why: str) -> None:
    plane = backed_up(new_plane().create(names=("m1",)))
    (host,) = plane.members
    plane.put("/later")
    hold(host)
    db = host.path(f"{host.data_dir}/member/snap/db")
    changed = db.read_bytes().replace(key, key.upper())
    db.write_bytes(changed if checksums else without_checksums(changed))
    done = plane.run("--yes", "--to", "latest")
    assert done.returncode == 0 and f"m1: its data is not used: {why}" in done.stdout and "only the unused data of m1" in done.stdout
    check_whole(plane.members, ["/backed-up"])


def test_a_survivor_behind_a_damaged_backup_is_named_and_never_preferred_to_an_intact_one(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create(names=("m1",)))
    (host,) = plane.members
    plane.put("/kept")
    hold(host)
    host.sh(f"cp {host.data_dir}/member/snap/db /root; mv {MANIFESTS}.stopped/etcd.yaml {MANIFESTS}")
    for key in ("/intact", "/lost"):
        plane.put(key)
        plane.back_up()
    hold(host)
    host.sh(f"cd {host.data_dir}/member; rm -r wal snap/*; cp /root/db snap")
    newest = max(plane.folder.glob("store/**/fulls/*.age"), key=lambda path: path.name)
    newest.write_bytes(newest.read_bytes()[:-30] + bytes(30))
    assert "the db of m1 has revision 3" in plane.refusal(DAMAGED, "--to", "latest")
    plane.recover("--to", 4)
    check_whole(plane.members, ["/backed-up", "/kept", "/intact"])


@pytest.mark.slow
def test_a_majority_that_is_down_on_intact_files_is_started(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create())
    plane.put("/in-the-wal")
    for host in plane.members:
        host.stop()
        host.write("/etc/kubelet.back-off", "")
    plane.members[2].wipe()
    for host in plane.members:
        host.start()
    assert treatments(plane.recover()) == ["start", "start", "replace"]
    check_whole(plane.members, ["/backed-up", "/in-the-wal"])


def test_a_host_with_another_time_gets_one_line(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create(names=("m1",)))
    for shift in ("+2", "-2"):
        plane.members[0].sh(f"""echo 'exec /usr/bin/date -d "{shift} hours" "$@"' >/opt/bin/date; chmod +x /opt/bin/date""")
        assert "its clock shows" in plane.refusal(UNREACHABLE, "--to", 2)


def test_a_survivor_can_be_kept_under_an_alarm(new_plane: NewPlane) -> None:
    plane = new_plane().create(names=("m1",))
    (host,) = plane.members
    tls = f"--endpoints={host.client_url} --cacert={PKI}/ca.crt --cert={PKI}/server.crt --key={PKI}/server.key"
    host.sh(f"{{ echo; seq -f 'put /many/%g x' 120; echo; echo; }} | engramctl {tls} txn")
    plane.back_up()
    assert host.ctl("del", "--prefix", "/many/")
    assert host.run("engram-keeper backup").returncode == UNPROVEN
    plane.put("/later")
    hold(host)
    shutil.rmtree(host.path(f"{host.data_dir}/member/wal"))
    assert "--to latest keeps the survivor's data" in plane.refusal(UNPROVEN)
    assert plane.recover("--to", "latest")["source"] == "member m1"
    check_whole(plane.members, ["/later"])


def come_back(plane: Plane, *, back_up: bool) -> None:
    """The first member is recovered alone. Then the others get power again."""
    first, *others = plane.members
    for host in others:
        host.stop()
    plane.recover("--gone", "m2", "--gone", "m3")
    plane.put("/recovered")
    if back_up:
        plane.back_up()
    for host in others:
        host.start()
    wait_for("the old cluster to serve", lambda: others[0].ctl("put", "/stale", "x"))
    process = first.member_process()
    done = plane.run("--yes")
    assert done.returncode == 0 and "still reaches an old member" in done.stderr and first.member_process() == process


@pytest.mark.parametrize("daemons", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_members_that_were_declared_gone_and_return_never_become_latest(new_plane: NewPlane, daemons: bool) -> None:
    plane = backed_up(new_plane().create(keeper_pods=daemons))
    first, second, third = plane.members
    for host in (second, third) if daemons else ():  # or they may follow the recovered member before their own have started
        edit(host, f"{KEEPER}/keeper.yaml", f'"{first.client_url}", ', "")
    come_back(plane, back_up=True)
    assert "the cluster is split" in first.run("engram-keeper status").stdout
    wait_for("a suspect backup", lambda: second.run("engram-keeper backup").returncode == UNPROVEN)
    first.run("engram-keeper backup")
    refused = first.run("engram-keeper export")
    assert refused.returncode == UNPROVEN and "recover --to latest" in refused.stderr
    assert "left behind" in first.run("engram-keeper status").stdout
    assert "split-brain" in plane.refusal(UNSAFE, "--to", "latest")

    third.stop()
    report = plane.recover("--to", "latest", f"--host=m2={second.destination}")
    assert treatments(report) == ["keep", "replace"] and "old cluster" in report["lost"]
    check_whole([first, second], ["/backed-up", "/recovered"])
    for host in (first, second):
        host.sh("engram-keeper backup")
        assert host.sh("engram-keeper get /recovered")


@pytest.mark.slow
def test_the_recovered_member_is_kept_before_its_first_backup(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create())
    _, second, third = plane.members
    come_back(plane, back_up=False)
    report = plane.recover(f"--host=m2={second.destination}", f"--host=m3={third.destination}")
    assert treatments(report) == ["keep", "replace", "replace"] and "what m2 wrote" in report["lost"]
    check_whole(plane.members, ["/backed-up", "/recovered"])

    plane.back_up()
    assert list(plane.folder.glob("store/prod=ended/*.json"))
    source = [f"--store={plane.folder}/store", f"--identity={plane.keys.recovery}", f"--trusted-signer={plane.keys.signer}"]
    verified = subprocess.run([f"{BIN}/engram-keeper", "verify", "--all", *source], env={"TMPDIR": str(plane.folder)},
                              capture_output=True, text=True)
    assert verified.returncode == 0 and "=ended" not in verified.stdout + verified.stderr, verified


@pytest.mark.slow
def test_a_member_behind_a_slow_or_broken_login_is_not_replaced(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create())
    third = plane.members[2]
    with plane.hook(f'[ "$1" != {third.destination} ] || sleep 6'):
        assert plane.recover()["action"] == "nothing"
    with plane.hook(f"case $1$2 in {third.destination}*'exec nc'*) exit 255;; esac"):
        assert "m3 runs on its data, but does not respond" in plane.refusal(UNSAFE, "--timeout", "1s")


def test_the_running_server_goes_before_its_settings(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane(units=True).create(names=("m1",)))
    (host,) = plane.members
    process = host.member_process()
    edit(host, SETTINGS, '"/var/lib/engram"', "/var/lib/engram ")
    done = plane.run("--yes")
    assert "is healthy" in done.stdout and "cannot be changed" not in done.stderr

    edit(host, SETTINGS, "/var/lib/engram ", "/var/lib/elsewhere")
    assert plane.recover()["action"] == "nothing"
    assert "its server uses /var/lib/engram/" in plane.refusal(UNSAFE, "--to", 2, "--timeout", "1s")
    edit(host, SETTINGS, "/var/lib/elsewhere", "/var/lib/engram")
    host.sh("echo ETCD_NAME=other >/etc/more.env; echo '/etc/more.env (ignore_errors=no)' >/run/engram.EnvironmentFiles")
    assert "also reads /etc/more.env" in plane.refusal(UNSAFE, "--to", 2, "--timeout", "1s")
    assert host.member_process() == process

    host.sh(f"rm -r /run/engram.EnvironmentFiles {host.data_dir}/member")
    assert re.search(r"m1 .* has no data +restore", plane.run().stdout)


def renumber_accounts(host: Host) -> None:
    host.write("/etc/passwd", "root:*:0:0::/root:/bin/sh\nother:*:999:999::/:/bin/false\nengram:*:998:998::/:/bin/false\n")
    host.write("/etc/group", "root:x:0:\nother:x:999:\nengram:x:998:\n")


def set_up_by_init(plane: Plane) -> None:
    endpoints = ",".join(host.client_url for host in plane.members)
    for host in plane.members:
        host.path(KEEPER).mkdir(parents=True)
        shutil.copy(plane.keys.sign, host.path(f"{KEEPER}/signing.key"))
        host.sh(f"engram-keeper init --name=prod --systemd --store=/mnt/backups --endpoints={endpoints} --cacert={PKI}/ca.crt --cert={PKI}/server.crt "
                f"--key={PKI}/server.key --listen={host.address}:{free_port()} --recipient={','.join(plane.keys.recipients)} "
                f"--trusted-signer={shlex.quote(plane.keys.signer)}")


@pytest.mark.parametrize("units", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_init_alone_is_enough_to_rebuild_a_host_without_an_api_server(new_plane: NewPlane, units: bool) -> None:
    plane = new_plane(units=units).create(names=("m1",), keepers=False)
    (host,) = plane.members
    set_up_by_init(plane)
    backed_up(plane)
    renumber_accounts(host.wipe().start())
    assert treatments(plane.recover()) == ["restore"]
    check_whole(plane.members, ["/backed-up"])
    assert host.path(f"{PKI}/server.key").stat().st_uid == (998 if units else 0)


@pytest.mark.slow
def test_a_wiped_unit_is_replaced_without_any_bundle(new_plane: NewPlane) -> None:
    plane = new_plane(units=True).create(keepers=False)
    first, _, third = plane.members
    first.set_up_keeper()
    config = json.loads(first.path(f"{KEEPER}/keeper.yaml").read_text())
    del config["clusters"][0]["bundle"]
    first.write(f"{KEEPER}/keeper.yaml", json.dumps(config))
    backed_up(plane)
    renumber_accounts(third.wipe().start())
    assert treatments(plane.recover()) == ["keep", "keep", "replace"]
    check_whole(plane.members, ["/backed-up"])
    assert third.path(f"{PKI}/server.key").stat().st_uid == 998
    assert json.loads(third.path(f"{KEEPER}/keeper.yaml").read_text())["listen"].startswith(f"{third.address}:")

    for host in plane.members:
        host.path(SETTINGS).unlink()
    unknown = plane.run("--yes")
    assert (unknown.returncode, unknown.stdout) == (USAGE, "") and "do not restore" in unknown.stderr


@pytest.mark.slow
def test_a_unit_that_keeps_crashing_is_not_taken_for_stopped(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane(units=True).create())
    third = plane.members[2]
    damage(third)
    third.sh("echo activating >/run/engram.ActiveState")
    assert re.search(r"m3 .* does not stay up +replace", plane.run().stdout)


def test_a_terminal_gets_one_line_and_each_command_is_one_word_of_any_shell(new_plane: NewPlane) -> None:
    plane = backed_up(new_plane().create(names=("m1",)))
    with plane.hook("""printf '%s\\0' "$2" >>"$folder/commands" """):
        plane.recover("--to", 2)
    for command in (plane.folder / "commands").read_text().split("\0")[:-1]:
        assert re.fullmatch(r"sh -c '[^'!\n]*' sh '[^'!\n]*'", command) and "\\\\" not in command
    with_terminal = "import os, subprocess, sys; sys.exit(subprocess.call(sys.argv[1:], stdin=os.openpty()[1]))"
    assert "add -T" in plane.refusal(UNREACHABLE, "--ssh", shlex.join(["python3", "-c", with_terminal, str(HERE / "ssh"), str(plane.folder)]))


def test_a_single_host_on_loopback_needs_no_ssh(new_plane: NewPlane) -> None:
    plane = new_plane()
    host = plane.new_host("m1")
    host.peer_url = f"https://127.0.0.1:{free_port()}"
    plane.members.append(host)
    host.set_up_member([], {})
    host.set_up_keeper()
    host.sh("ln -s /bin/false /opt/bin/ssh")
    backed_up(plane).put("/mistake")
    host.sh("engram-keeper recover --yes --to 2")
    check_whole(plane.members, ["/backed-up"])


def test_a_bundle_follows_the_files_that_the_programs_name(new_plane: NewPlane) -> None:
    plane = new_plane().create(names=("m1",))
    (host,) = plane.members
    files = {"/srv/scheduler.yaml": "clientConnection:\n  kubeconfig: /srv/scheduler.conf\n", "/srv/scheduler.conf": "kind: Config\n"}
    for path, text in files.items():
        host.write(path, text)
    host.write(f"{MANIFESTS}/kube-scheduler.yaml", pod("sh", "-c", "exec sleep 999", "kube-scheduler", "--config=/srv/scheduler.yaml"))
    host.sh("engram-keeper bundle check && engram-keeper bundle take")
    backed_up(plane)
    host.wipe().start()
    plane.recover()
    assert {path: host.path(path).read_text() for path in files} == files
