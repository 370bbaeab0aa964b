"""The fixtures. Each ends its processes when the test ends, and adds their logs to the report of a failure."""
import contextlib
import itertools
import signal
import tempfile
from pathlib import Path

import pytest
import rig
from control_plane_hosts import control_plane
from fake_kube import fake_kube
from fake_s3 import FakeS3

from harness.api_server import ApiServer
from harness.cluster import Cluster
from harness.lab.cluster import Lab
from harness.lab.hosts import Network
from harness.programs import server_program


@pytest.fixture
def cleanup():
    """An ExitStack that is closed at the end of the test."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def seed():
    """The seed of this run, printed so that a failure can be repeated."""
    print(f"ENGRAM_TEST_SEED={rig.SEED}")
    return rig.SEED


@pytest.fixture
def without_autopilot(monkeypatch):
    """Members that the test starts behave as etcd, unless their flags say --engram-autopilot."""
    monkeypatch.setenv("ETCD_ENGRAM_AUTOPILOT", "false")


@pytest.fixture
def new_cluster(tmp_path, cleanup):
    """Makes clusters without members."""
    numbers = itertools.count()

    def make(**options):
        folder = tmp_path / f"cluster{next(numbers)}"
        folder.mkdir()
        made = Cluster(folder, **options)
        cleanup.enter_context(made)
        cleanup.callback(lambda: print(made.log_tails(1500)))
        return made
    return make


@pytest.fixture
def cluster(new_cluster):
    """A cluster without members: call start_new() or grow()."""
    return new_cluster()


@pytest.fixture
def new_member(new_cluster):
    """Starts clusters of one member, with a `program`, `args` and an `env`."""
    def make(program=None, **options):
        return new_cluster().start_new(1, programs=[program], **options).nodes[0]
    return make


@pytest.fixture
def member(new_member):
    """A running Engram cluster of one member."""
    return new_member()


@pytest.fixture
def adopt(cleanup):
    """Takes over a server that needs its own command line or data directory, started or not, and returns it."""
    def end(server):
        if server.process is not None:
            print(f"--- {server.data_dir}, exit status {server.kill()}: {server.output()[-1500:]}")

    def take(server):
        cleanup.callback(end, server)
        return server
    return take


@pytest.fixture
def store(tmp_path):
    """The configuration of an empty directory store, which several keepers can share."""
    (tmp_path / "shared-store").mkdir()
    return {"name": "shared", "type": "file", "path": str(tmp_path / "shared-store")}


@pytest.fixture
def s3():
    """An S3 service in memory, with the bucket `backups`."""
    with contextlib.closing(FakeS3()) as service:
        yield service


@pytest.fixture
def new_keeper(tmp_path, cleanup):
    """Makes keepers of these members, each with its own keys, state directory and store. The options are those of rig.Keeper."""
    numbers = itertools.count()

    def end(made):
        if made.daemon is not None:
            made.kill(signal.SIGKILL)
            print(f"--- {made.folder.name}: {made.log()[-1500:]}")

    def make(members, **options):
        made = rig.Keeper(tmp_path / f"keeper{next(numbers)}", [member.url for member in members], **options)
        cleanup.callback(end, made)
        return made
    return make


@pytest.fixture
def keeper(new_keeper, member):
    """A configured keeper of `member`. start() runs its daemon."""
    return new_keeper([member])


@pytest.fixture
def new_rig(cleanup):
    """Starts one member of "engram" or "etcd", with a client and a configured keeper. The options are those of rig.Rig."""
    def show_logs(made):
        for log in (*made.folder.glob("*.log"), *made.folder.glob("*/daemon.log")):
            print(f"--- {log.relative_to(made.folder)}: {log.read_text(errors='replace')[-1500:]}")

    def make(kind, **options):
        made = cleanup.enter_context(rig.rig(kind, **options))
        cleanup.callback(show_logs, made)
        return made
    return make


@pytest.fixture
def kept_etcd(new_cluster, new_keeper):
    """Starts a proxied cluster of etcd members, the leader first, and makes a keeper that has them as endpoints in that order. Returns both."""
    def make(size, **options):
        made = new_cluster(proxied=True).start_new(size, programs=[server_program("etcd")] * size)
        leader = made.leader()
        made.nodes.sort(key=lambda node: node is not leader)
        return made, new_keeper(made.nodes, **options)
    return make


@pytest.fixture
def new_api_server(tmp_path, cleanup):
    """Starts API servers on these members, with further flags."""
    numbers = itertools.count()

    def make(members, *flags):
        return cleanup.enter_context(ApiServer(tmp_path / f"kube{next(numbers)}", [member.url for member in members], flags)).start()
    return make


@pytest.fixture
def api_server(new_api_server, member):
    """A running kube-apiserver on `member`."""
    return new_api_server([member])


@pytest.fixture
def new_fake_kube(cleanup):
    """Makes a stand-in for kube-apiserver on a member, with a running `keeper`."""
    return lambda tls=None: cleanup.enter_context(fake_kube(tls))


@pytest.fixture
def new_control_plane(cleanup):
    """Makes three hosts with mutual TLS, each with a member and a keeper."""
    return lambda server, apiserver=None: cleanup.enter_context(control_plane(server, apiserver))


@pytest.fixture
def new_lab(tmp_path, cleanup):
    """Makes a lab without nodes, with the programs of this build or of `bin_dir`: call create()."""
    def make(in_memory=True, **options):
        folder = tmp_path if in_memory else Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="engram-lab.", dir="/var/tmp")))
        made = Lab(cleanup.enter_context(Network(folder / "lab", in_memory)), **options)
        cleanup.callback(lambda: print(made.logs()))
        return made
    return make


@pytest.fixture
def lab(new_lab):
    """Three kubeadm control-plane nodes on Engram."""
    return new_lab().create()
