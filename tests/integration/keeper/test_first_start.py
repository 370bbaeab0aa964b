"""From an installed program to a first backup with `init`, and back from nothing but a store and an identity."""
import json
import shutil
import subprocess

import pytest
from bucket_rig import isolated_environment
from rig import DAMAGED, HOLE, KEEPER, KEY, OK, UNREACHABLE, UNSAFE, USAGE, Run, compare, stand_for_another_host


class Host:
    """Runs commands in a folder of its own, with no configuration but what they are given."""

    def __init__(self, r):
        self.r, self.folder = r, r.folder / "host"
        (self.folder / "tmp").mkdir(parents=True)
        self.env = {**isolated_environment(self.folder), "TMPDIR": str(self.folder / "tmp")}

    def run(self, *words, code=OK):
        command = [KEEPER, *map(str, words)]
        done = subprocess.run(command, cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=300)
        run = Run(command, done.returncode, done.stdout, done.stderr, 0)
        assert run.code == code, run
        return run

    def init_and_back_up(self, store, *flags):
        made = self.run("init", "--endpoints", self.r.member.url, "--store", store, "--dir", "etc", "-o", "json", *flags).json
        self.run("--config", made["config"], "backup")
        return made

    def assert_restores(self, *source):
        self.run("restore", *source, "--data-dir", "restored", "--no-bump")
        compare(self.r.client.state()[1], self.r.on(self.folder / "restored").client().state()[1], "restored")


@pytest.fixture
def host(new_rig):
    r = new_rig("engram", segment=0)
    r.client.put("/a", "1")
    return Host(r)


@pytest.fixture
def s3(host, s3):
    host.env.update(AWS_ENDPOINT_URL=s3.url, AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    return s3


def test_a_backup_and_a_drill_lead_to_a_protected_cluster(host):
    printed = host.run("init", "--endpoints", host.r.member.endpoint + "/", "--store", "back ups/", "--dir", "my dir").out
    assert "recovery-kit" in printed and "recovery-identity" in printed and "SECRET" not in printed and "retention" not in printed
    backup = next(line for line in printed.splitlines() if line.endswith(" backup"))
    subprocess.run(backup.replace("engram-keeper", KEEPER, 1), shell=True, check=True, env=host.env, capture_output=True)
    host.run("--config", "my dir/keeper.yaml", "drill", "run")
    assert all("may be on the member's disk" in text for text in (printed, host.run("--config", "my dir/keeper.yaml", "status").out))
    stand_for_another_host(host.folder / "my dir/keeper.yaml")
    status, = host.run("--config", "my dir/keeper.yaml", "status", "-o", "json").json
    assert status["protected"] and status["retention"]["every_seconds"] == 3600, status


def test_backups_resume_in_the_same_store_after_the_keeper_is_lost(host):
    """The steps of "Resume backups" in docs/keeper/disasters.md."""
    old = host.init_and_back_up("store")
    old_revision = host.r.client.revision()
    shutil.copy(old["recovery_kit"], host.folder)
    shutil.rmtree(host.folder / "etc")
    host.r.client.put("/a", "2")

    host.run("init", "--endpoints", host.r.member.url, "--kit", "recovery-kit", "--dir", "new")
    stand_for_another_host(host.folder / "new/keeper.yaml")
    configured = ["--config", "new/keeper.yaml"]
    host.run(*configured, "backup")
    host.run(*configured, "drill", "run")
    host.run(*configured, "status", "--check")
    host.run("verify", "--all", "--deep", "--kit", "new/recovery-kit")
    host.assert_restores("--kit", "recovery-kit")
    host.run(*configured, "verify", "--all", "--deep")
    assert host.run(*configured, "get", "/a", "--at", old_revision).out.split()[-1] == "1"


def test_init_overwrites_nothing_and_can_be_repeated_after_a_failure(host):
    def files():
        return {p.name: p.read_bytes() for p in (host.folder / "etc").iterdir() if p.is_file()}
    init = ["init", "--endpoints", host.r.member.url, "--dir", "etc", "--store"]
    assert "mount" in host.run(*init, "not-mounted/store", code=UNREACHABLE).err
    keys = files()
    assert set(keys) == {"identity", "recovery-identity", "signing.key"}
    host.run(*init, "store", "--name", "a/b", code=USAGE)
    host.run(*init, ".", code=USAGE)
    host.run(*init, "store")
    before = files()
    assert keys.items() < before.items()
    host.run(*init, "another", code=UNSAFE)
    assert files() == before


def test_init_writes_no_configuration_that_fails_its_checks(host, s3):
    failed = host.run("init", "--endpoints", host.r.member.url, "--store", "s3://mistyped", "--dir", "etc", code=UNREACHABLE)
    assert "NoSuchBucket" in failed.out and not (host.folder / "etc/keeper.yaml").exists()


def test_init_reads_a_kubeadm_host(new_rig):
    r = new_rig("engram", tls=True, segment=0)
    host = Host(r)
    kubernetes = host.folder / "root/etc/kubernetes"
    for folder in ("manifests", "pki/etcd", "tmp", "enc"):
        (kubernetes / folder).mkdir(parents=True)
    for name, source in (("etcd/ca.crt", "ca.pem"), ("apiserver-etcd-client.crt", "client.pem"), ("apiserver-etcd-client.key", "client.key")):
        shutil.copy(r.tls.file(source), kubernetes / "pki" / name)
    for name in ("admin.conf", "enc/config.yaml", "tmp/old-data"):
        (kubernetes / name).write_text("x")
    pki = "/etc/kubernetes/pki"
    (kubernetes / "manifests/kube-apiserver.yaml").write_text(json.dumps({"kind": "Pod", "spec": {
        "containers": [{"command": ["kube-apiserver", f"--etcd-servers={r.member.url}", f"--etcd-cafile={pki}/etcd/ca.crt",
                                    f"--etcd-certfile={pki}/apiserver-etcd-client.crt", f"--etcd-keyfile={pki}/apiserver-etcd-client.key",
                                    "--encryption-provider-config=/enc/config.yaml"], "volumeMounts": [{"name": "enc", "mountPath": "/enc"}]}],
        "volumes": [{"name": "enc", "hostPath": {"path": "/etc/kubernetes/enc"}}]}}))
    assert "--endpoints" in host.run("init", "--host-root", "tmp", "--store", "store", "--dir", "etc", code=USAGE).err
    host.run("init", "--host-root", "root", "--store", "store", "--dir", "etc")
    config = (host.folder / "etc/keeper.yaml").read_text()
    bundled = [line.split(str(kubernetes))[1].strip('"') for line in config.splitlines() if line.strip().startswith(f'- "{kubernetes}')]
    assert bundled == ["/manifests", "/pki", "/admin.conf", "/enc/config.yaml"] and r.member.url in config
    host.run("--config", "etc/keeper.yaml", "backup")


def test_a_store_and_the_recovery_identity_are_enough(host):
    r = host.r
    r.keeper.ok("backup")
    shutil.move(r.keeper.store(), host.folder / "moved")
    shutil.move(r.keeper.recovery, host.folder / "key")
    shutil.rmtree(r.keeper.folder)
    stored = sorted((host.folder / "moved").rglob("*"))
    source = ["--store", "moved", "--identity", "key"]
    assert "--trust-any-signer" in host.run("list", *source, code=KEY).err
    assert host.run("verify", "--all", "--deep", *source, "--trusted-signer", r.keeper.signer, "-o", "json").json["read_back"] == 1
    source.append("--trust-any-signer")
    for words in (["list", "prod"], ["describe", "2"], ["windows"], ["status"], ["verify"], ["history", "/a"], ["diff", "2", "2"], ["export"],
                  ["drill", "history"]):
        assert r.keeper.signer.split()[1] in host.run(*words, *source).err, words
    assert host.run("get", "/a", *source).out.strip().endswith("1")
    host.assert_restores(*source)
    assert sorted((host.folder / "moved").rglob("*")) == stored
    assert not [p for p in (host.folder / "tmp").rglob("*") if p.is_file()]
    assert "folder above" in host.run("list", "--store", "moved/prod", code=UNREACHABLE).err
    assert "no backups" in host.run("list", "--store", "tmp", code=HOLE).err
    host.run("list", *source, "--config", "other.yaml", code=USAGE)
    host.run("prune", *source, code=USAGE)


def test_backups_behind_delete_markers_are_reported_and_restored(host, s3):
    made = host.init_and_back_up("s3://backups/site")
    configured = ["--config", made["config"]]
    host.run(*configured, "verify", "--all")
    s3.hide("")
    s3.requests.clear()
    assert "--include-deleted" in host.run(*configured, "verify", "--all", code=DAMAGED).out
    source = ["--store", "s3://backups/site", "--identity", made["recovery_identity"], "--trusted-signer", made["signer"]]
    assert "--include-deleted" in host.run("list", *source, code=HOLE).err
    host.assert_restores(*source, "--include-deleted")
    assert {request.method for request in s3.requests} <= {"GET", "HEAD"}


def test_verify_notices_that_all_backups_of_one_keeper_were_deleted(host, s3):
    configured = ["--config", host.init_and_back_up("s3://backups")["config"]]
    writer = (host.folder / "etc/state/writer").read_text().strip()
    shutil.rmtree(host.folder / "etc/state")
    host.run(*configured, "backup")
    s3.hide(writer)
    assert "delete marker" in host.run(*configured, "verify", code=DAMAGED).out
