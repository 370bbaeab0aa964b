"""`engram-keeper switch` on hosts with real members and keepers. tests/lab/test_routine_jobs.py has the same with Kubernetes."""
import json
import os
import pty

import pytest
from engram_testing import wait_for
from harness.lab.images import ARCHITECTURE
from harness.newer_build import newer_version, version
from harness.ssh_hosts import MANIFESTS, PKI
from switch_site import ENGRAM, ETCD, MANIFEST, Site, launcher
from test_recover import check_whole, move

USAGE, UNREACHABLE, UNSAFE = 1, 2, 6
# Parts of the commands for a host: noting what puts its member back, waiting for the new server, and the end of its move.
BEGIN, WRITE, PROBE, END = "version.new", "eval", "last_words", "'rm -f \"$state/version\"'"


def fails_as_a_member(program="/opt/bin/engram"):
    """A server that passes every check beforehand."""
    return f'#!/bin/sh\ncase "$*" in *--version*|*unix://*) exec {program} "$@" ;; esac\necho \'{{"level":"fatal","msg":"out of luck"}}\'\nexit 1\n'


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as made:
        yield made


def test_a_switch_is_finished_after_kills_and_a_member_that_fails_is_put_back(site):
    original = [json.loads(host.path(MANIFEST).read_text()) for host in site.hosts]
    with site.writing():
        site.download(server=fails_as_a_member())
        line = site.failure(UNREACHABLE, "--to=engram")
        assert "its server does not start" in line and "out of luck" in line and "undone" in line
        assert site.servers() == [ETCD] * 3
        assert [json.loads(host.path(MANIFEST).read_text()) for host in site.hosts] == original

        engram = site.download()
        site.kill_at(PROBE, "--to=engram")
        assert f"prod runs {engram}" in site.switch("--to=engram")
    assert site.servers() == [engram] * 3
    for host in site.hosts:
        assert host.path(f"{PKI}/cluster-record").exists() and site.status(host)["storageVersion"] == "3.7.0"
        assert not host.path("/opt/.engram-trial").exists()
    assert json.loads(site.switch("--to=engram", "-o", "json"))["result"] == "nothing to do"


@pytest.mark.slow
def test_recover_brings_a_new_host_the_image_of_a_switch(tmp_path):
    with Site(tmp_path, names=("m1",)) as site:
        site.download()
        site.switch("--to=engram")
        plane, name = site.plane, f"etcd:3.7.3-engram.{version()}"
        plane.put("/kept")
        site.hosts[0].sh("engram-keeper backup")
        flag = move(plane, site.hosts[0].wipe())
        (new,) = plane.members
        new.sh(f"mkdir -p {MANIFESTS}")  # as the kubelet's package does
        assert f"m1: it lacks the image localhost/engram/{name}" in plane.refusal(UNREACHABLE, flag)
        assert "--image" in plane.refusal(USAGE, flag, "--image=no name")
        assert "cannot pull" in plane.refusal(UNREACHABLE, flag, f"--image=registry.example/{name}")
        assert not [path for path in new.path("/etc/kubernetes").rglob("*") if path.is_file()]
        report = plane.recover(flag, f"--from={site.folder}")
        assert "-oci.tar" in report["steps"][0]["name"]
        plane.signers += report["new_signers"]
        check_whole(plane.members, ["/kept"])

        new.sh("engram-keeper bundle take; engram-keeper backup")
        new.wipe().start().sh(f"mkdir -p {MANIFESTS}")
        plane.recover("--image=" + site.publish(f"registry.example/{name}", launcher("/opt/bin/engram")))
        check_whole(plane.members, ["/kept"])


def test_bad_input_gets_one_line_and_touches_no_member(site):
    first, second, _ = site.hosts
    assert "give --to engram" in site.refusal(USAGE)
    assert "--to newest" in site.refusal(USAGE, "--to=newest")
    assert "has no image archive" in site.refusal(USAGE, "--to=engram")
    assert "cannot pull" in site.refusal(UNREACHABLE, "--to=engram", f"--image=registry.example/none/etcd:3.7.3-engram.{version()}")
    site.download()
    (archive,) = site.folder.glob("*-oci.tar")
    archive.write_bytes(archive.read_bytes()[:3000])
    assert "copy it again" in site.refusal(USAGE, "--to=engram")

    site.download(server="#!/bin/sh\necho no such flag\nexit 2\n")
    assert "does not start with its member's flags: no such flag" in site.refusal(UNREACHABLE, "--to=engram")
    site.download()
    assert "add --yes" in site.refusal(UNSAFE, "--to=engram", yes=False)
    assert "move-leader" in site.switch("--to=engram", "--print") and site.servers() == [ETCD] * 3

    key = second.path(f"{PKI}/server.key").read_text()
    second.write(f"{PKI}/server.key", first.path(f"{PKI}/server.key").read_text())
    assert "m2: its member would not start again" in site.refusal(UNSAFE, "--to=engram")
    second.write(f"{PKI}/server.key", key)
    second.stop()
    assert f"{second.destination}: cannot be reached" in site.refusal(UNREACHABLE, "--to=engram")


@pytest.mark.slow
def test_more_bad_input(site):
    first, second, third = site.hosts
    site.download(server="#!/bin/sh\nexec /opt/bin/etcd --version\n")
    assert f"is {ETCD}, not Engram" in site.refusal(USAGE, "--to=engram")
    site.download(server='#!/bin/sh\ncase "$*" in *--version*) exec /opt/bin/engram "$@" ;; esac\nexit 1\n')
    assert "passes on the keeper's own server" in site.refusal(UNREACHABLE, "--to=engram")
    assert json.loads(first.sh("engram-keeper drill history -o json"))[-1]["result"] == "passed"

    site.download()
    other = "arm64" if ARCHITECTURE == "amd64" else "amd64"
    second.write("/opt/uname", f'#!/bin/sh\n[ "$1" = -m ] && echo {"aarch64" if other == "arm64" else "x86_64"} || /usr/bin/uname "$@"\n')
    second.sh("install /opt/uname /opt/bin")
    assert f"m2: its processor is {other}" in site.refusal(UNSAFE, "--to=engram")
    second.sh("rm /opt/bin/uname")

    third.sh("mkdir /var/lib/engram-recovery/incoming -p; mount -t tmpfs -o size=4k tmpfs /var/lib/engram-recovery/incoming")
    assert "make room" in site.refusal(UNSAFE, "--to=engram")
    third.sh("umount /var/lib/engram-recovery/incoming")
    with site.plane.hook(f'[ "$1" != {third.destination} ] || exec sleep 15'):
        assert "no response within" in site.refusal(UNREACHABLE, "--to=engram", "--timeout=1s")

    stranger = site.plane.new_host("stranger")
    stranger.set_up_member([], {})
    wait_for("the other cluster", lambda: stranger.ctl("get", "/"))
    assert "another cluster" in site.refusal(UNSAFE, "--to=engram", f"--host={stranger.destination}")

    # The first operator is still reading the plan.
    terminal, typed = pty.openpty()
    with site.start("--to=engram", yes=False, stdin=typed) as reading:
        assert reading.stdout.readline().startswith("Switch prod")
        assert f"`switch`, process {reading.pid}" in site.refusal(UNSAFE, "--to=engram")
        os.write(terminal, b"no\n")
        assert reading.wait() == UNSAFE
    os.close(terminal)
    os.close(typed)

    third.sh(": >/etc/kubelet.back-off")
    wait_for("the member to stop", lambda: not third.member_process())
    assert "m3: its member does not respond" in site.refusal(UNSAFE, "--to=engram")


@pytest.mark.slow
def test_it_stops_before_the_last_member_of_3_6_and_the_way_back_is_then_direct(site):
    engram = site.download()
    terminal, typed = pty.openpty()
    os.write(terminal, b"yes\nno\n")
    with site.writing():
        done = site.run("--to=engram", yes=False, stdin=typed)
        assert done.returncode == UNSAFE and "is the last member on etcd 3.6" in done.stdout and "stopped at the question" in done.stderr
        assert sorted(site.servers()) == [engram, engram, ETCD]
        assert "Downgrade" not in site.switch("--to=etcd")
    assert site.servers() == [ETCD] * 3
    os.close(terminal)
    os.close(typed)


@pytest.mark.slow
def test_there_and_back_with_a_kill_in_every_step(site):
    original = [json.loads(host.path(MANIFEST).read_text()) for host in site.hosts]
    engram = site.download()
    with site.writing():
        for pattern, after in (("'images import'", "*"), ("--version", "'images mount'"), ("'backup prod'", "*"), ("'drill run'", "*"), (BEGIN, "*"),
                               (WRITE, BEGIN), (PROBE, "*"), (END, "*"), (PROBE, END), (END, END), ("'backup prod'", END)):
            site.kill_at(pattern, "--to=engram", after=after)
        site.switch("--to=engram")
        assert site.servers() == [engram] * 3

        site.kill_at("'drill run'", "--to=etcd")
        assert site.status(site.hosts[0])["downgradeInfo"]["enabled"]
        assert "Cancel the downgrade" in site.switch("--to=engram")
        assert {site.status(host)["storageVersion"] for host in site.hosts} == {"3.7.0"}

        broken = site.publish("registry.example/broken/etcd:3.6.5-0", fails_as_a_member("/opt/bin/etcd"))
        assert "undone" in site.failure(UNREACHABLE, "--to=etcd", f"--image={broken}")
        assert site.servers() == [engram] * 3
        site.kill_at(PROBE, "--to=etcd", after=END)
        site.switch("--to=etcd")
    assert site.servers() == [ETCD] * 3
    assert [json.loads(host.path(MANIFEST).read_text()) for host in site.hosts] == original


@pytest.mark.slow
def test_no_second_member_is_touched_while_a_slow_kubelet_has_yet_to_restart_the_first(site):
    mirrored = site.publish("mirror.example/etcd:3.6.5-0", launcher("/opt/bin/etcd"))
    for host in site.hosts:
        host.sh(": >/run/kubelet.slow")
    site.kill_at(PROBE, "--to=etcd", f"--image={mirrored}")
    assert sum(mirrored in site.definition(host) for host in site.hosts) == 1
    assert "its old server was not stopped" in site.failure(UNREACHABLE, "--to=etcd", f"--image={mirrored}", "--timeout=15s")
    assert not any(mirrored in site.definition(host) for host in site.hosts)

    # Nor is a restart awaited for a manifest that was never written.
    site.kill_at(WRITE, "--to=etcd", f"--image={mirrored}", after=BEGIN)
    site.switch("--to=etcd")


@pytest.mark.slow
def test_a_member_that_serves_is_not_put_back_while_another_is_down(site):
    engram = site.download()
    site.kill_at(END, "--to=engram")
    (moved,) = (host for host, server in zip(site.hosts, site.servers(), strict=True) if server == engram)
    other = next(host for host in site.hosts if host is not moved)
    process, stop = moved.member_process(), other.path("/etc/kubelet.back-off")
    await_stop = f"while curl -ks --noproxy '*' {other.client_url}; [ $? != 7 ]; do sleep 0.2; done >/dev/null"
    with site.plane.hook(f"case $2 in *{PROBE}*) : >{stop}; {await_stop} ;; esac"):
        assert f"is not restarted while {other.name} is down" in site.failure(UNREACHABLE, "--to=engram", "--timeout=15s")
    assert moved.member_process() == process
    stop.unlink()
    wait_for("the other member", lambda: other.ctl("get", "/"))
    site.switch("--to=engram")
    assert site.servers() == [engram] * 3


@pytest.mark.slow
def test_units_go_to_a_newer_release_with_their_keepers_and_to_etcd_and_back(tmp_path):
    with Site(tmp_path, units=True) as site, site.writing():
        site.download(newer=True, server=f'#!/bin/sh\n[ $# = 0 ] || exec {site.shared}/engram "$@"\nexit 1\n')
        assert "its server does not start" in site.failure(UNREACHABLE, "--to=engram")
        assert site.servers() == [ENGRAM.format(version())] * 3

        newer = site.download(newer=True)
        site.kill_at("'restart --no-block'", f"--to={newer_version()}")
        site.switch(f"--to={newer_version()}")
        assert site.servers() == [newer] * 3
        for host in site.hosts:
            assert str(site.shared) in host.sh("readlink $(grep -slx engram-keeper /proc/[0-9]*/comm | sed s/comm/exe/)")

        site.switch("--to=etcd")
        assert site.servers() == [ETCD] * 3
        site.switch(f"--to={version()}")
        assert site.servers() == [ENGRAM.format(version())] * 3


@pytest.mark.slow
def test_a_lone_member_goes_there_and_back(tmp_path):
    with Site(tmp_path, names=["m1"]) as site:
        site.plane.put("/kept")
        site.download(server=fails_as_a_member())
        assert "undone" in site.failure(UNREACHABLE, "--to=engram")
        engram = site.download()
        site.kill_at(PROBE, "--to=engram")
        site.switch("--to=engram")
        assert site.servers() == [engram]
        site.switch("--to=etcd")
        assert site.servers() == [ETCD] and site.hosts[0].ctl("get", "/kept")["count"] == 1


@pytest.mark.slow
def test_elsewhere_it_prints_the_steps(site):
    site.download()
    for host in site.hosts:
        host.sh(f"systemctl stop kubelet; mv {MANIFEST} /root")
    done = site.run("--to=engram")
    assert done.returncode == USAGE and "nothing was changed" in done.stderr
    assert "Move m3 to Engram" in done.stdout and "endpoint hashkv" in done.stdout
    assert site.servers() == [ETCD] * 3 and not any(host.path("/var/lib/engram-recovery").exists() for host in site.hosts)
