"""What `recover` gives a rebuilt host, what it takes from a crashed one, and what a rehearsal leaves alone."""
import json
import re
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from engram_testing import free_port, wait_for
from fake_s3 import SECRET_KEY, FakeS3
from harness.ssh_hosts import KEEPER, MANIFESTS, Host, Plane
from rig import UNREACHABLE, UNSAFE
from test_recover import check_whole, hold, move
from test_recover_evidence import backed_up, edit
from test_recover_works import ENCRYPTION, add_api_server

CONFIG = f"{KEEPER}/keeper.yaml"


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[Plane]:
    with Plane(tmp_path / "plane") as made:
        yield made


def config_of(host: Host) -> Any:
    return json.loads(host.path(CONFIG).read_text())


def write_secret(host: Host, name: str, text: str) -> str:
    host.write(f"{KEEPER}/{name}", text)
    host.path(f"{KEEPER}/{name}").chmod(0o600)
    return f"{KEEPER}/{name}"


def keys(access_key: str) -> str:
    return f"aws_access_key_id = {access_key}\naws_secret_access_key = {SECRET_KEY}\n"


def add_bucket(host: Host, s3: FakeS3) -> None:
    config = config_of(host)
    config["stores"].append({"name": "off-site", "type": "s3", "endpoint": s3.url, "bucket": "backups",
                             "credentials_file": write_secret(host, "s3-credentials", keys("own"))})
    host.write(CONFIG, json.dumps(config))


def encryption(*names: str) -> str:
    secrets = [{"name": name, "secret": name[0] * 32} for name in names]
    return json.dumps({"kind": "EncryptionConfiguration", "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": secrets}}]}]})


def test_a_rebuilt_host_gets_its_own_configuration_with_the_keys_in_use(plane: Plane, s3: FakeS3) -> None:
    first, second, third = plane.create().members
    add_bucket(third, s3)
    for host in plane.members:
        url = write_secret(host, "heartbeat", f"{s3.url}/{host.name}")
        edit(host, CONFIG, '"policy"', f'"heartbeat_url_file": "{url}", "policy"')
        host.write(ENCRYPTION, encryption("retired"))
        add_api_server(host, f"--encryption-provider-config={ENCRYPTION}")
    backed_up(plane)
    own = config_of(third)
    third.wipe()

    # While it is away, and before any bundle has that.
    first.sh("engram-keeper keys generate --identity /root/new")
    recipient = first.path("/root/new").read_text().split()[3]
    for host in (first, second):
        edit(host, CONFIG, plane.keys.recipients[1], recipient)
        host.write(ENCRYPTION, encryption("new"))
    third.start()
    plane.recover()
    assert config_of(third)["stores"] == own["stores"] and third.path(f"{KEEPER}/s3-credentials").read_text() == keys("own")
    assert third.path(f"{KEEPER}/heartbeat").read_text() == f"{s3.url}/m3"
    assert config_of(third)["encryption"]["recipients"] == [plane.keys.recipients[0], recipient]
    assert json.loads(third.path(ENCRYPTION).read_text())["resources"][0]["providers"][0]["aescbc"]["keys"][0]["name"] == "new"
    third.sh("engram-keeper backup")
    assert any("/fulls/" in key for key in s3.objects())


@pytest.mark.parametrize("temporary", [False, True])
def test_a_host_gets_at_most_the_one_key_that_the_plan_names(plane: Plane, s3: FakeS3, tmp_path: Path, temporary: bool) -> None:
    (host,) = plane.create(names=("m1",)).members
    # A bundle that names the credentials and lacks them.
    host.path(f"{KEEPER}/running.yaml").write_text(host.path(CONFIG).read_text())
    add_bucket(host, s3)
    host.sh(f"engram-keeper backup; engram-keeper --config {KEEPER}/running.yaml bundle take")
    credentials = tmp_path / "credentials"
    credentials.touch(0o600)
    credentials.write_text(f"[admin]\n{keys('ADMIN')}[default]\n{keys('operator')}" + "aws_session_token = TOKEN\n" * temporary)
    host.wipe().start()
    done = plane.run("--yes", "--store=s3://backups", f"--store-option=endpoint={s3.url}", f"--store-option=credentials_file={credentials}")
    assert done.returncode == 0
    given = host.path(f"{KEEPER}/s3-credentials")
    if temporary:
        assert not given.exists() and "s3-credentials, which no bundle has" in done.stderr
    else:
        assert given.read_text() == f"[default]\n{keys('operator')}" and "gets the access key" in done.stderr


@pytest.mark.parametrize("server", ["engram", "etcd"])
def test_writes_that_only_a_survivors_wal_has_are_kept(tmp_path: Path, server: str) -> None:
    with Plane(tmp_path / "plane", server=server) as plane:
        (host,) = backed_up(plane.create(names=("m1",), backend_batch_interval="1h")).members
        lease = host.ctl("lease", "grant", "600")["ID"]
        assert host.ctl("put", "/leased", "x", f"--lease={lease:x}")
        written = [f"/acknowledged/{number}" for number in range(5)]
        for key in written:
            plane.put(key)
        host.stop()
        assert written[-1].encode() not in host.path(f"{host.data_dir}/member/snap/db").read_bytes()
        host.path(f"{MANIFESTS}.stopped").mkdir()
        shutil.move(host.path(f"{MANIFESTS}/etcd.yaml"), host.path(f"{MANIFESTS}.stopped"))
        host.start()
        assert plane.recover("--to", "latest")["source"] == "member m1"
        check_whole(plane.members, ["/backed-up", "/leased", *written])
        assert host.ctl("lease", "timetolive", f"{lease:x}")["granted-ttl"] == 600


def test_a_survivor_with_a_damaged_wal_still_gives_its_db(plane: Plane) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    plane.put("/later")
    hold(host)
    (wal,) = host.path(f"{host.data_dir}/member/wal").glob("*.wal")
    with wal.open("r+b") as file:
        file.write(b"damage" * 20)
    assert "only the unused WAL of m1" in plane.recover("--to", "latest")["lost"]
    check_whole(plane.members, ["/backed-up", "/later"])


def test_the_advice_for_a_lone_member_that_was_wiped_and_refilled_works(plane: Plane) -> None:
    (host,) = plane.create(names=("m1",)).members
    for _ in range(5):
        plane.put("/backed-up")
    plane.back_up()
    host.wipe(host.data_dir).start()
    plane.put("/refilled")
    host.run("engram-keeper backup")
    assert "add --to latest" in plane.refusal(UNSAFE)
    with plane.hook("case $2 in *'did not arrive whole'*) kill -KILL $PPID;; esac"):
        assert plane.run("--yes", "--to", "latest").returncode == -signal.SIGKILL
    plane.recover("--to", "latest")
    check_whole(plane.members, ["/backed-up"])


def stored(plane: Plane) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in (plane.folder / "store").rglob("*") if path.is_file()}


def test_a_rehearsal_leaves_the_stores_and_the_clusters_hosts_alone(plane: Plane) -> None:
    (production,) = backed_up(plane.create(names=("m1",))).members
    assert "only on hosts without a member" in plane.refusal(UNSAFE, "--rehearsal", "--to", 2)
    production.write(f"{MANIFESTS}/engram-keeper.yaml", json.dumps({"kind": "Pod", "spec": {"containers": [{"command": ["engram-keeper", "run"]}]}}))
    production.sh("systemctl stop kubelet; engram-keeper bundle take")
    production.stop()  # as if behind a firewall
    before, flag = stored(plane), move(plane, production)
    (spare,) = plane.members
    assert "add --rehearsal" in plane.run(flag).stdout
    assert plane.recover("--rehearsal", flag)["passed"]
    check_whole(plane.members, ["/backed-up"])
    assert plane.run("--check", flag).returncode == 0
    assert "holds a rehearsal" in plane.refusal(UNSAFE, flag, "--to", 2)
    assert stored(plane) == before and not spare.path(KEEPER).exists() and not spare.path(f"{MANIFESTS}/engram-keeper.yaml").exists()
    assert not spare.path("/var/lib/engram-keeper").exists()


def test_no_timeline_ends_while_this_machine_reaches_the_old_cluster(plane: Plane) -> None:
    """No daemon runs, and the spare host does not reach production's peer URL."""
    (production,) = backed_up(plane.create(names=("m1",), listen_peer_urls=f"https://127.77.0.1:{free_port()}")).members
    flag = move(plane, production)
    assert "reaches the old cluster" in plane.refusal(UNSAFE, flag, "--timeout=30s")
    assert not list(plane.folder.glob("store/prod=ended/*")) and len(list(plane.folder.glob("store/prod/*-*"))) == 1
    production.stop()
    assert plane.recover(flag)["passed"]


def test_a_store_that_the_keepers_have_left_is_not_restored_in_silence(plane: Plane) -> None:
    (host,) = backed_up(plane.create(names=("m1",))).members
    edit(host, CONFIG, "/mnt/backups", "/mnt/newer")
    hold(host)
    host.sh(f"rm -r {host.data_dir}/member")
    assert "has moved to /mnt/newer" in plane.refusal(UNREACHABLE)
    assert "Restore point: revision 2 " in plane.run("--to", "latest").stdout


@pytest.mark.slow
@pytest.mark.parametrize("archives", [True, False])
def test_no_keeper_starts_while_the_old_cluster_is_still_backed_up(plane: Plane, archives: bool) -> None:
    """The spare host does not reach production's peer URL, and its idle keeper is heard of only late in the recovery."""
    (production,) = backed_up(plane.create(names=("m1",), listen_peer_urls=f"https://127.77.0.1:{free_port()}")).members
    if not archives:
        edit(production, f"{KEEPER}/keeper.yaml", '"critical"', '"dev"')
    production.sh("systemctl start engram-keeper")
    if archives:
        wait_for("the archive", lambda: any(b'"watched_revision":2' in head.read_bytes() for head in plane.folder.glob("store/prod/*/*/log/head*")))
    else:
        wait_for("a verdict", lambda: any(re.search(rb'"timeline":"\w', one.read_bytes()) for one in plane.folder.glob("store/prod=verdicts/*/*")))
    assert "a keeper saw the old cluster" in plane.refusal(UNSAFE, move(plane, production), "--timeout=30s")
    assert not list(plane.folder.glob("store/prod=ended/*")) and len(list(plane.folder.glob("store/prod/*-*"))) == 1
