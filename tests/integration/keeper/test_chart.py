"""What the Helm chart needs of the keeper: `chart secret`, the pod's variables, `chart backups`, `restore --to proven`, and pods that come and go."""
import contextlib
import shutil
import signal
import socket
import ssl
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest
import yaml
from auth_testing import Caller, enable_auth, log_in, span
from chart_pods import Operator, Pod, files_of
from engram_testing import scratch, wait_for
from fake_s3 import FakeS3, error
from rig import DAMAGED, KEY, OK, UNPROVEN, UNREACHABLE, UNSAFE, USAGE, Tls


class Site:
    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        folder.chmod(0o755)
        self.folder, self.cleanup = folder, cleanup
        self.s3 = FakeS3()
        cleanup.callback(self.s3.close)
        self.operator = Operator(folder / "operator", self.s3)

    def first_secret(self) -> dict[str, str]:
        return self.operator.secret(*self.operator.store)

    def pod(self, secret: dict[str, str], ordinal: int = 0, namespace: str = "one", password: str = "") -> Pod:
        return Pod(self.folder / namespace, f"db-{ordinal}", secret, self.cleanup, password)

    def running_pod(self) -> Pod:
        pod = self.pod(self.first_secret())
        pod.member.start().put("a/1", "first")
        pod.start_sidecar()
        pod.await_protected(["db-0"])
        return pod

    def await_verdicts(self, writers: int) -> None:
        def count() -> int:
            with self.s3.lock:
                return len({key.split("/")[2] for key in self.s3.objects() if "=verdicts/" in key})

        wait_for(f"verdicts of {writers} keepers", lambda: count() >= writers)


@pytest.fixture
def site() -> Iterator[Site]:
    with scratch() as folder, contextlib.ExitStack() as cleanup:
        yield Site(folder, cleanup)


def await_stored(pod: Pod, key: str, value: str) -> None:
    wait_for(f"{key} in the store", lambda: pod.run("get", key).out.strip() == value)


def join(pod: Pod, first: Pod) -> None:
    """The sidecar is there before its member."""
    pod.start_sidecar()
    listed = first.member.ok("/v3/cluster/member/add", {"peerURLs": [pod.member.peer_url]})["members"]
    members = ",".join(f"{member.get('name', pod.name)}={member['peerURLs'][0]}" for member in listed)
    pod.member.joins = [f"--initial-cluster={members}", "--initial-cluster-state=existing"]
    pod.member.start()


def remove(pod: Pod, first: Pod) -> None:
    (member,) = [one for one in first.member.ok("/v3/cluster/member/list")["members"] if one["name"] == pod.name]
    first.member.ok("/v3/cluster/member/remove", {"ID": member["ID"]})


def test_the_secret_has_the_keepers_files_and_no_key_of_the_kit(site: Site) -> None:
    tls = Tls(site.folder / "tls")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls.file("server.pem"), tls.file("server.key"))
    s3 = FakeS3(context)
    site.cleanup.callback(s3.close)
    operator = Operator(site.folder / "private", s3)
    made = operator.run("chart", "secret", "--name", "shop", *operator.store, "--store-option", f"ca_file={tls.ca}")
    assert made.code == OK and f"store the recovery kit {operator.kit}" in made.err, made
    manifest, files = yaml.safe_load(made.out), files_of(made.out)
    assert (manifest["kind"], manifest["metadata"]) == ("Secret", {"name": "engram-keeper"})
    assert sorted(files) == ["identity", "keeper.yaml", "s3-ca.crt", "s3-credentials", "signing.key"]
    config = yaml.safe_load(files["keeper.yaml"])
    assert config["listen"] == ":9380" and {"retention", "verify", "drill"} <= set(config["clusters"][0])
    kit = operator.kit.read_text()
    private = [line.split()[-1] for line in kit.splitlines() if line.startswith(("AGE-SECRET-KEY-", "# signing-key:"))]
    assert len(private) == 2 and not [key for key in private for text in (made.out, made.err, *files.values()) if key in text]
    assert site.pod(files).backups() == "none"

    other = operator.secret(*operator.store, "--store-option", f"ca_file={tls.ca}", name="search")
    assert other["identity"] != files["identity"]
    assert operator.secret("--store-option", f"ca_file={tls.ca}", name="search")["identity"] == other["identity"]
    assert operator.kit.read_text() == kit


def test_a_refused_secret_prints_nothing_and_makes_no_kit(site: Site) -> None:
    operator = site.operator
    endpoint = operator.store[2:]
    for code, why, flags in ((USAGE, "is a directory", ["--store", str(site.folder)]), (USAGE, "give --store", []),
                             (USAGE, "--secret", [*operator.store, "--secret", "My Secret"]),
                             (USAGE, "policy", [*operator.store, "--policy", "often"]), (USAGE, "no --rotate", [*operator.store, "--rotate"]),
                             (UNREACHABLE, "absent", ["--store", "s3://absent/site", *endpoint])):
        refused = operator.run("chart", "secret", "--name", "shop", *flags)
        assert (refused.code, refused.out, operator.kit.exists()) == (code, "", False) and why in refused.err, refused
    del operator.env["AWS_SECRET_ACCESS_KEY"]
    refused = operator.run("chart", "secret", "--name", "shop", *operator.store)
    assert (refused.code, refused.out, operator.kit.exists()) == (KEY, "", False), refused


def test_variables_count_only_in_a_configuration_of_the_chart(site: Site) -> None:
    secret = site.first_secret()
    pod = site.pod(secret)
    pod.member.start()
    pod.ok("check")
    endpoints = pod.env.pop("ENGRAM_KEEPER_ENDPOINTS")
    refused = pod.run("status")
    assert refused.code == USAGE and "ENGRAM_KEEPER_ENDPOINTS is not set" in refused.err, refused

    pod.env |= {"ENGRAM_KEEPER_ENDPOINTS": "no URL", "ENGRAM_KEEPER_STATE_DIR": "relative"}
    assert pod.run("check").code == USAGE
    plain = secret["keeper.yaml"].replace("chart: true", f"state_dir: {pod.volume}/keeper") + f"    endpoints: [{endpoints}]\n"
    pod.apply({**secret, "keeper.yaml": plain})
    pod.ok("check")


@pytest.mark.slow
def test_a_deleted_namespace_comes_back_with_its_data_and_users(site: Site) -> None:
    old = site.pod(site.first_secret(), password="root-password")
    old.start_sidecar()
    site.await_verdicts(1)
    assert old.backups() == "none"
    enable_auth(old.member.start())
    old.await_protected(["db-0"])
    log_in(old.member, "alice").ok("kv/put", {**span("a/1"), "value": "a2VwdA=="})
    await_stored(old, "a/1", "kept")

    # A release in another namespace has the same host names.
    new = site.pod(site.operator.secret(), namespace="two", password="root-password")
    new.start_sidecar()
    site.await_verdicts(2)
    assert new.backups() == "live"
    old.stop()
    assert new.backups() == "until"

    for keeps_state_dir in (False, True):
        if keeps_state_dir:
            new.stop()
            shutil.rmtree(new.member.data_dir)
            new.remount()
            new.start_sidecar()
            assert new.backups() == "until"
        restored = new.restore()
        assert restored.code == OK, restored
        alice = log_in(new.member.start(), "alice")
        assert alice.ok("kv/range", span("a/1"))["kvs"][0]["value"] == "a2VwdA=="
        assert Caller(new.member).error("kv/range", span("a/1")) == "user name is empty"
        new.await_protected(["db-0"])
    assert len(new.ok("windows", "-o", "json").json) == 3
    assert site.operator.run("verify", "--all", "--deep").code == OK


def test_the_backups_end_after_the_last_write_of_any_timeline(site: Site) -> None:
    def write_and_stop(value: str) -> int:
        before = time.time()
        pod.member.ok("/v3/auth/role/add", {"name": value})
        expected_auth_revision = pod.member.ok("/v3/auth/status", {})["authRevision"]
        revision = pod.member.put("a/1", value)["header"]["revision"]
        await_stored(pod, "a/1", value)
        pod.ok("backup")
        pod.stop()
        pod.new_volume()
        word, end, last, auth_revision = pod.ok("chart", "backups").out.split()
        assert (word, last, auth_revision) == ("until", revision, expected_auth_revision)
        assert before <= datetime.fromisoformat(end).timestamp() <= time.time() + 1
        return int(revision)

    pod = site.running_pod()
    assert pod.restore(str(write_and_stop("second"))).code == OK
    pod.member.start()
    pod.start_sidecar()
    write_and_stop("third")


def test_doubt_is_never_none(site: Site) -> None:
    pod = site.running_pod()
    pod.stop()

    def fails(code: int, why: str) -> None:
        done = pod.run("chart", "backups")
        assert (done.code, done.out) == (code, "") and why in done.err.splitlines()[-1], done

    for part in ("", "=verdicts/", "=setup/"):
        site.s3.quirk = lambda request, part=part: error(403, "AccessDenied") if part in request.key + request.query.get("prefix", "") else None
        done = pod.run("chart", "backups")
        assert done.code != OK and not done.out and "AccessDenied" in done.err.splitlines()[-1], done
    site.s3.quirk = lambda request: error(404, "NoSuchBucket")
    fails(UNREACHABLE, "bucket")
    site.s3.quirk = lambda request: None
    assert pod.backups() == "until"

    stranger = Operator(site.folder / "stranger", site.s3)
    assert stranger.run("chart", "secret", "--name", "shop", *stranger.store).code == UNSAFE
    kept, site.s3.versions = site.s3.versions, {}
    fails(KEY, "it was emptied")
    foreign = stranger.secret(*stranger.store)
    site.s3.versions |= kept
    own = site.operator.secret()
    pod.apply(foreign)
    fails(KEY, "do not trust")
    pod.apply(own)
    site.s3.hide("site/shop/")
    fails(DAMAGED, "no snapshot")


@pytest.mark.slow
def test_a_store_that_hangs_ends_the_command_and_not_the_sidecar(site: Site) -> None:
    secret = site.first_secret()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        secret["keeper.yaml"] = secret["keeper.yaml"].replace(site.s3.url, f"http://127.0.0.1:{silent.getsockname()[1]}")
        pod = site.pod(secret)
        pod.start_sidecar()
        done = pod.run("chart", "backups")
        assert (done.code, done.out) == (UNREACHABLE, ""), done
        assert pod.sidecar is not None and pod.sidecar.poll() is None


@pytest.mark.slow
def test_a_secret_that_is_made_again_does_not_harm_a_running_release(site: Site) -> None:
    pod = site.running_pod()
    pod.apply(site.operator.secret())
    for value in ("while running", "after a restart"):
        pod.member.put("a/1", value)
        await_stored(pod, "a/1", value)
        pod.ok("backup")
        pod.ok("drill", "run")
        pod.await_protected(["db-0"])
        pod.stop()
        pod.start_sidecar()
        pod.member.start()
    assert site.operator.run("verify", "--all", "--deep").code == OK


@pytest.mark.slow
@pytest.mark.parametrize("flags", [["--rotate"], ["--rotate", "--stolen"]], ids=["routine", "stolen"])
def test_new_keys_read_the_earlier_backups_and_go_on(site: Site, flags: list[str]) -> None:
    pod = site.running_pod()
    stolen = "--stolen" in flags
    identity = (pod.mount / "identity").read_text()
    if stolen:
        pod.stop()
    secret = site.operator.secret(*flags)
    assert secret["identity"] != identity
    if stolen:
        assert pod.run("chart", "backups").code == KEY
        site.operator.kit = site.operator.kit.with_name("recovery-kit-2")
    pod.apply(secret)
    pod.stop()
    pod.start_sidecar()
    pod.member.start().put("a/1", "second")
    await_stored(pod, "a/1", "second")
    pod.await_protected(["db-0"])
    pod.stop()

    fresh = site.pod(site.operator.secret(), namespace="two")
    assert fresh.backups() == "until"
    assert fresh.ok("get", "a/1", "--at", "2").out.strip() == "first"
    fresh.ok("verify", "--all", "--deep")
    verified = site.operator.run("verify", "--all", "--deep")
    assert verified.code == OK, verified


@pytest.mark.slow
def test_a_wiped_cluster_is_not_restored_unasked_and_the_reason_is_one_line(site: Site) -> None:
    pod = site.running_pod()
    pod.member.kill()
    shutil.rmtree(pod.member.data_dir)
    pod.member.args += ["--engram-autopilot=false", "--initial-cluster-token=another"]
    pod.member.start()
    wait_for("a suspect snapshot", lambda: any(one.get("suspect") for one in pod.ok("list", "-o", "json").json))
    pod.stop()
    refused = pod.restore()
    assert refused.code == UNPROVEN and refused.err.splitlines()[-1].startswith("engram-keeper: refusing"), refused
    assert "last good point" in refused.err.splitlines()[-1]


@pytest.mark.parametrize("sig", [signal.SIGTERM, pytest.param(signal.SIGKILL, marks=pytest.mark.slow)], ids=["stopped", "killed"])
def test_the_keeper_of_a_removed_member_is_not_missed(site: Site, sig: int) -> None:
    first = site.running_pod()
    second = site.pod(site.operator.secret(), 1)
    join(second, first)
    first.await_protected(["db-0", "db-1"])
    remove(second, first)
    second.stop(sig)
    first.await_protected(["db-0"], seconds=240)
    assert site.operator.run("status", "--check").code == OK


@pytest.mark.slow
def test_protection_returns_after_a_lost_volume_and_after_a_scale_to_zero(site: Site) -> None:
    first = site.running_pod()
    secret = site.operator.secret()
    pods = [first, site.pod(secret, 1), site.pod(secret, 2)]
    names = [pod.name for pod in pods]
    for pod in pods[1:]:
        join(pod, first)
    first.await_protected(names)

    lost = pods[2]
    former = first.status()["keepers"][2]["id"]
    lost.stop(signal.SIGKILL)
    lost.new_volume()
    remove(lost, first)
    join(lost, first)
    wait_for("the former keeper to stop counting", lambda: time.sleep(1) or former not in str(first.status()["keepers"]), seconds=240)
    lost.await_protected(names)

    for pod in pods:
        pod.stop()
    for pod in pods:
        pod.remount()
        pod.start_sidecar()
        pod.member.start(wait=False)
    for pod in pods:
        pod.await_protected(names)

    # A keeper whose member is still listed is missed.
    lost.stop()
    wait_for("the risk", lambda: time.sleep(1) or "db-2" in str(first.status()["risks"]), seconds=240)
