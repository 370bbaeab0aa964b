"""`engram-keeper protect` on hosts with real members and keepers. tests/lab has the same with Kubernetes."""
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import fake_s3
import pytest
import yaml
from engram_testing import BIN, free_port, wait_for
from harness.programs import release_program
from harness.ssh_hosts import KEEPER, MANIFESTS, PKI, Plane, pod, release
from rig import KEY, UNREACHABLE, UNSAFE, USAGE

POD = f"{MANIFESTS}/engram-keeper.yaml"
CHANGES = "*'flock 8'*"  # in each command that changes a host


class Operator:
    """A machine with the release's files and the bucket's credentials."""

    def __init__(self, folder, bucket):
        self.folder, self.bucket, self.kit = folder, bucket, folder / "recovery-kit"
        self.tarball, self.image = release.write_release(folder)
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder), "AWS_ACCESS_KEY_ID": "operator",
                    "AWS_SECRET_ACCESS_KEY": fake_s3.SECRET_KEY}
        self.stores = ["--store=s3://backups/fleet", f"--store-option=endpoint={bucket.url}"]

    def start(self, *words, env=()):
        return subprocess.Popen([f"{BIN}/engram-keeper", *map(str, words)], cwd=self.folder, env={**self.env, **dict(env)}, text=True,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def run(self, *words, **options):
        with self.start(*words, **options) as process:
            out, err = process.communicate()
        print("$", *words, "\n" + out + err)
        return subprocess.CompletedProcess(words, process.returncode, out, err)

    def ok(self, *words):
        done = self.run(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def words(self, plane, *more, name="prod", stores=None):
        """The hosts share one loopback device, so each keeper listens at its host's address."""
        first = plane.members[0]
        return ["protect", f"--host={first.destination}", plane.ssh_flag(), *(stores or self.stores), f"--name={name}", "--policy=critical",
                f"--listen={first.address}:{plane.keeper_port}", "--timeout=2m", *more]

    def protect(self, plane, *more, **options):
        return json.loads(self.ok(*self.words(plane, "--yes", "-o", "json", *more, **options)))

    def refusal(self, status, plane, *more, env=(), **options):
        """The one line with which it fails, having changed nothing."""
        def state():
            with self.bucket.lock:
                records = [key for key in self.bucket.objects() if "/kit/" in key]
            return [set_up_of(host) for host in plane.hosts], sorted(self.folder.glob("recovery-kit*")), records

        before = state()
        done = self.run(*self.words(plane, "--yes", *more, **options), env=env)
        (line,) = done.stderr.splitlines()
        assert (done.returncode, done.stdout) == (status, "")
        assert state() == before
        return line

    def check_backed_up(self, plane, name="prod", *flags):
        """By each daemon's own word, and by a new write that comes back with nothing but the kit."""
        for host in plane.members:
            metrics = host.sh(f"curl -fsS --noproxy '*' http://{host.address}:{plane.keeper_port}/metrics")
            assert f'engram_keeper_protected{{cluster="{name}"}} 1' in metrics and f'engram_keeper_tested{{cluster="{name}"}} 1' in metrics
        flags = flags or [f"--kit={self.kit}"]
        assert "passed" in [drill["result"] for drill in json.loads(self.ok("drill", "history", name, *flags, "-o", "json"))]
        key = f"/{name}/{os.urandom(4).hex()}"
        revision = plane.put(key)
        wait_for("the write in the backups", lambda: self.run("get", name, key, f"--at={revision}", *flags).stdout.strip() == "x", seconds=120)


def set_up_of(host):
    """All that `protect` writes on a host."""
    folders = ("/etc", "/opt", "/local", "/var/lib/containerd", "/var/lib/engram-recovery")
    return {path: path.lstat().st_mtime_ns for folder in folders for path in host.path(folder).rglob("*") if not path.is_dir() or path.is_symlink()}


def daemons(plane):
    return [host.run("grep -lzx run $(grep -lx engram-keeper /proc/[0-9]*/comm | sed s/comm/cmdline/) /dev/null").stdout for host in plane.members]


def as_kubeadm_node(host):
    """`init` reads the API server's manifest. These hosts cannot run that program."""
    host.sh("umount /opt/programs/kube-apiserver; rm /opt/programs/kube-apiserver")  # a drill would find it beside the keeper
    files = {"cafile": "ca.crt", "certfile": "server.crt", "keyfile": "server.key"}
    host.write(f"{MANIFESTS}/kube-apiserver.yaml",
               pod("kube-apiserver", f"--etcd-servers={host.client_url}", *(f"--etcd-{flag}={PKI}/{file}" for flag, file in files.items())))
    host.write("/var/lib/kubelet/config.yaml", "kind: KubeletConfiguration\n")


@pytest.fixture
def new_plane(tmp_path, cleanup):
    numbers = itertools.count()

    def make(names=("m1", "m2", "m3"), units=False, store=None):
        plane = cleanup.enter_context(Plane(tmp_path / f"plane{next(numbers)}", units=units, bare=True))
        plane.keeper_port = free_port()
        if store:
            (plane.folder / "store").rmdir()
            (plane.folder / "store").symlink_to(store)
        return grow(plane, names)
    return make


def grow(plane, names):
    plane.create(names, keepers=False)
    for host in () if plane.units else plane.members[-len(names):]:
        as_kubeadm_node(host)
    return plane


@pytest.fixture
def operator(tmp_path, cleanup, monkeypatch):
    monkeypatch.setattr(fake_s3, "PAGE", 1000)
    return Operator(tmp_path / "operator", cleanup.enter_context(contextlib.closing(fake_s3.FakeS3())))


@pytest.fixture
def other_disk(tmp_path, cleanup):
    disk = next(folder for folder in ("/dev/shm", "/var/tmp") if os.stat(folder).st_dev != tmp_path.stat().st_dev)
    return Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=disk)))


def test_bad_input_gets_one_line_and_changes_nothing(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    first, second = plane.members

    def refusal(status, *words, **options):
        return operator.refusal(status, plane, *words, **options)

    assert "--name" in refusal(USAGE, name="../prod")
    assert "policy" in refusal(USAGE, "--policy=fast")
    assert "--listen" in refusal(USAGE, "--listen=everywhere")
    assert "--image" in refusal(USAGE, f"--image={operator.image}")
    assert "s3://BUCKET/PREFIX" in refusal(USAGE, stores=["--store=s3:backups"])
    assert "absolute" in refusal(USAGE, stores=["--store=backups"])
    assert "mount its disk" in refusal(UNREACHABLE, stores=["--store=/mnt/nfs/backups"])
    assert "its member's disk" in refusal(USAGE, stores=["--store=/var/backups"])

    assert "SignatureDoesNotMatch" in refusal(KEY, env={"AWS_SECRET_ACCESS_KEY": "wrong"})
    assert "temporary" in refusal(KEY, env={"AWS_SESSION_TOKEN": "token"})
    (operator.folder / "notes").touch(mode=0o600)
    (operator.folder / "notes").write_text("no kit\n")
    assert "notes" in refusal(KEY, "--kit=notes")
    assert "missing/kit" in refusal(USAGE, "--kit=missing/kit")

    (operator.folder / "empty").mkdir()
    assert "lacks the image" in refusal(UNREACHABLE, "--from=empty")
    release.write_release(operator.folder / "cut")[1].write_bytes(operator.image.read_bytes()[:2000])
    assert "copy it again" in refusal(USAGE, "--from=cut")
    release.write_release(operator.folder / "other", architecture="s390x")
    assert re.search("m1: its processor is .*--from", refusal(UNREACHABLE, "--from=other"))

    with plane.hook(f'[ "$1" != {second.destination} ] || set -- nowhere "$2"'):
        assert f"{second.destination}: cannot be reached" in refusal(UNREACHABLE)
    second.sh("mkdir -p /var/lib/engram-keeper && mount -t tmpfs -o size=1m small /var/lib/engram-keeper")
    assert "make room" in refusal(UNSAFE)
    second.sh("umount /var/lib/engram-keeper")
    with socket.create_server((second.address, plane.keeper_port)):
        assert "m2: something listens" in refusal(UNSAFE)
    stranger = plane.new_host("stranger")
    stranger.set_up_member([], {})
    wait_for("the other cluster", lambda: stranger.ctl("get", "/"), seconds=120)
    assert "another cluster" in refusal(UNSAFE, f"--host={stranger.destination}")

    # Only a pull shows whether a registry has an image.
    done = operator.run(*operator.words(plane, "--yes", "--image=registry.test/engram/etcd:1"))
    assert done.returncode == UNREACHABLE and "cannot pull registry.test/engram/etcd:1" in done.stderr and done.stderr.count("\n") == 1
    assert not operator.kit.exists() and not first.path(KEEPER).exists() and not list(first.path("/opt").glob("engram*"))

    before = set_up_of(first)
    assert "engram-keeper init --name prod" in operator.ok(*operator.words(plane, "--print"))
    assert operator.run(*operator.words(plane)).returncode == UNSAFE, "nobody has said yes"
    stranger.path(f"{MANIFESTS}/etcd.yaml").unlink()
    by_hand = operator.run("protect", f"--host={stranger.destination}", plane.ssh_flag(), *operator.stores, "--yes")
    assert by_hand.returncode == USAGE and "--endpoints URLS" in by_hand.stdout and "nothing was changed" in by_hand.stderr
    assert set_up_of(first) == before and not operator.kit.exists() and not operator.bucket.objects()


def kill_at_a_new_step(operator, words, killed):
    """Returns whether it ran to its end."""
    with operator.start(*words) as process:
        for line in process.stdout:
            print(line, end="")
            if (step := re.match(r"\[\d+/\d+\] (.*)", line)) and step[1] not in killed:
                killed.append(step[1])
                process.send_signal(signal.SIGKILL)
                return False
        assert process.wait() == 0, process.stderr.read()
        return True


def test_a_job_that_is_killed_at_each_step_protects_the_cluster_and_a_second_run_changes_nothing(new_plane, operator, tmp_path):
    plane = new_plane(("m1", "m2"))
    words, killed = operator.words(plane, "--yes"), []
    while not kill_at_a_new_step(operator, words, killed):
        plane.put("/meanwhile")
    assert len(killed) >= 7, killed
    operator.check_backed_up(plane)

    secrets = [line.split()[-1] for line in operator.kit.read_text().splitlines() if line.startswith(("AGE-SECRET-KEY-", "# signing-key: "))]
    assert len(secrets) == 2 and operator.kit.stat().st_mode & 0o777 == 0o600
    for host in plane.members:
        found = subprocess.run(["grep", "-rlF", *(f"-e{secret}" for secret in secrets), host.disk], capture_output=True, text=True)
        assert found.stdout == "", "the kit has touched a node"
        assert {path.name for path in host.path(KEEPER).glob("[!.]*")} == {"identity", "signing.key", "s3-credentials", "keeper.yaml"}
        assert not list(host.path("/var/lib/engram-recovery/incoming").iterdir())

    # From another machine, which has only the kit.
    other = Operator(tmp_path / "other", operator.bucket)
    assert "does not exist" in other.refusal(KEY, plane)
    shutil.copy(operator.kit, other.kit)
    other.tarball.unlink()
    other.image.unlink()
    before = [set_up_of(host) for host in plane.members], daemons(plane)
    assert other.protect(plane)["result"] == "nothing to do"
    assert ([set_up_of(host) for host in plane.members], daemons(plane)) == before
    assert "--name prod" in other.refusal(UNSAFE, plane, name="other")
    assert "`store move`" in other.refusal(UNSAFE, plane, stores=["--store=s3://backups/new", other.stores[1]])


@pytest.mark.slow
def test_a_job_that_is_killed_after_each_change_of_a_host_is_finished_by_the_next(new_plane, operator):
    """Each run gets one command further than the one before, beside the journal's."""
    plane = new_plane(("m1", "m2"))
    count, words = plane.folder / "count", operator.words(plane, "--yes")
    for allowed in itertools.count(2):
        count.write_text("")
        kill = f'[ "$(wc -l <{count})" -le {allowed} ] || {{ kill -KILL "$(cat {count}.pid)"; exit 255; }}'
        with plane.hook(f"case $2 in {CHANGES}) echo >>{count}; {kill} ;; esac"), operator.start(*words) as process:
            count.with_suffix(".pid").write_text(str(process.pid))
            print(*process.communicate(), sep="")
        if process.returncode != -signal.SIGKILL:
            break
    assert process.returncode == 0 and allowed > 5
    operator.check_backed_up(plane)


def test_a_second_operator_is_refused_and_three_clusters_share_one_kit(new_plane, operator, tmp_path):
    trade, search, ops = new_plane(("trade",)), new_plane(("search",), units=True), new_plane(("ops",))
    rival, gate = Operator(tmp_path / "rival", operator.bucket), trade.folder / "gate"
    with trade.hook(f"case $2 in {CHANGES}) : >{gate}.reached; until [ -e {gate} ]; do sleep 0.1; done ;; esac"), \
            operator.start(*operator.words(trade, "--yes", name="trade")) as first:
        try:
            wait_for("the first change", gate.with_suffix(".reached").exists)
            assert re.search(f"`protect`, process {first.pid}", rival.refusal(UNSAFE, trade, name="trade"))
        finally:
            gate.touch()
        out, err = first.communicate()
    assert first.returncode == 0 and "trade is protected by 1 keeper" in out, out + err
    kit = operator.kit.read_bytes()

    assert "another --name" in operator.refusal(UNSAFE, ops, name="trade")
    elsewhere = ["--store=s3://backups/elsewhere", operator.stores[1]]
    assert "`trade` already, in s3://backups/fleet" in operator.refusal(UNSAFE, ops, name="trade", stores=elsewhere)
    (ops.folder / "store/.registry").mkdir()
    (ops.folder / "store/.registry/registry.test_etcd:1").write_bytes(release.image("registry.test/etcd:1"))
    (operator.folder / "profiles").touch(mode=0o600)
    (operator.folder / "profiles").write_text("[admin]\naws_access_key_id = admin\naws_secret_access_key = of-the-admin\n"
                                              f"[keepers]\naws_access_key_id = keepers\naws_secret_access_key = {fake_s3.SECRET_KEY}\n")
    with operator.start(*operator.words(search, "--yes", name="search")) as second:
        plan = operator.protect(ops, "--image=registry.test/etcd:1", "--store-option=credentials_file=profiles,profile=keepers", name="ops")
        print(*second.communicate(), sep="")
    assert second.returncode == 0
    assert "access key keepers" in json.dumps(plan) and "admin" not in ops.members[0].path(f"{KEEPER}/s3-credentials").read_text()
    assert search.members[0].path("/etc/systemd/system/engram-keeper.service").exists()

    assert operator.kit.read_bytes() == kit and list(operator.folder.glob("recovery-kit*")) == [operator.kit]
    for name, plane in {"trade": trade, "search": search, "ops": ops}.items():
        operator.check_backed_up(plane, name)
    assert sorted(one["cluster"] for one in json.loads(operator.ok("status", f"--kit={operator.kit}", "-o", "json"))) == ["ops", "search", "trade"]


@pytest.mark.slow
def test_a_folder_that_only_the_nodes_reach_covers_a_new_node_a_reset_one_and_a_stopped_keeper(new_plane, operator, other_disk):
    plane, stores = new_plane(("m1", "m2"), store=other_disk), ["--store=/mnt/backups/etcd"]
    mounted_here = [f"--kit={operator.kit}", f"--store={other_disk}/etcd"]
    operator.protect(plane, stores=stores)
    operator.check_backed_up(plane, "prod", *mounted_here)

    kept = daemons(plane)[0]
    grow(plane, ("m3",))
    plane.members[1].path(POD).unlink()  # as `kubeadm reset` does
    wait_for("the keeper to end", lambda: not daemons(plane)[1])
    assert operator.protect(plane, stores=stores)["keepers"] == 3
    operator.check_backed_up(plane, "prod", *mounted_here)
    assert daemons(plane)[0] == kept

    wrong = Operator(operator.folder / "wrong", operator.bucket)
    wrong.protect(new_plane(("other",)))
    assert "another recovery kit" in wrong.refusal(KEY, plane, stores=stores)


@pytest.mark.slow
def test_no_node_gets_the_identity_of_a_keeper_of_several_clusters(new_plane, operator):
    plane = new_plane(("m1",))
    (host,), central = plane.members, operator.folder / "central/keeper.yaml"
    tls = [f"--{flag}={host.path(f'{PKI}/{file}')}" for flag, file in (("cacert", "ca.crt"), ("cert", "server.crt"), ("key", "server.key"))]
    operator.ok("init", f"--endpoints={host.client_url}", *tls, "--name=prod", *operator.stores, f"--dir={central.parent}")
    shutil.move(central.parent / "recovery-kit", operator.kit)
    central.write_text(central.read_text() + f'  - {{name: search, endpoints: ["{host.client_url}"]}}\n')
    operator.ok("keys", "upgrade", f"--kit={operator.kit}", f"--keeper={central}", "--yes")
    assert "opens other clusters too" in operator.refusal(UNSAFE, plane)


def set_up_with_the_last_release(plane, operator):
    """Gives the operator its kit. Returns the revision of /first-day, and what a script needs to run that release."""
    earlier = Path(release_program("7bbe8a13", "engram-keeper")).resolve()
    shell = f"export PATH=/usr/local/bin:$PATH AWS_ACCESS_KEY_ID=earlier AWS_SECRET_ACCESS_KEY={fake_s3.SECRET_KEY}"
    command = f"engram-keeper init {' '.join(operator.stores)} --name prod --policy critical --static-pod"
    for host in plane.members:
        shutil.copy(earlier, host.path("/local/bin"))
        host.path("/root/image.tar").write_bytes(release.image(release.image_name("0.3.0")))
        host.sh("ctr -n k8s.io images import image.tar")
        if host is not plane.members[0]:
            shutil.copytree(plane.members[0].path(KEEPER), host.path(KEEPER), ignore=shutil.ignore_patterns("[!j]*"))
        command = json.loads(host.sh(f"{shell}; {command} --listen {host.address}:{plane.keeper_port} -o json"))["join_command"]
        wait_for("the earlier keeper", lambda host=host: host.run(f"{shell}; engram-keeper status --check").returncode == 0, seconds=120)
    shutil.move(plane.members[0].path(f"{KEEPER}/recovery-kit"), operator.kit)
    first_day = plane.put("/first-day")
    plane.members[0].sh(f"{shell}; engram-keeper backup")
    return first_day, shell


@pytest.mark.slow
def test_a_set_up_of_the_last_release_is_adopted(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    first_day, _ = set_up_with_the_last_release(plane, operator)
    assert "/engram-host" not in plane.members[0].path(POD).read_text()

    words, killed = operator.words(plane, "--yes"), []
    while not kill_at_a_new_step(operator, words, killed):
        assert any(daemons(plane)), "the cluster stays backed up"
    operator.kit, = operator.folder.glob("recovery-kit-*")
    operator.check_backed_up(plane)
    assert operator.ok("get", "/first-day", f"--at={first_day}", f"--kit={operator.kit}").strip() == "x"
    for host in plane.members:
        (container,) = yaml.safe_load(host.path(POD).read_text())["spec"]["containers"]
        assert container["image"] == release.image_name()
        assert "/engram-host/var/lib/kubelet" in [mount["mountPath"] for mount in container["volumeMounts"]]
        assert "earlier" in host.path(f"{KEEPER}/s3-credentials").read_text()
    assert operator.protect(plane)["result"] == "nothing to do"
