"""Backup, verify, prune and restore of a snapshot over 16 MiB on real S3 servers."""
import contextlib
import hashlib
import json
import subprocess

import pytest
from bucket_rig import back_up_verify_prune_restore, isolated_environment, use_bucket
from harness.programs import conda_packages
from rig import free_port, program, spawn, tool, wait_for

pytestmark = pytest.mark.slow
PACKAGES = {"minio": "minio-server=2025.01.20.14.49.07", "rclone": "rclone=1.73.3", "weed": "seaweedfs=4.18"}


def server_of(name):
    return conda_packages(PACKAGES[name].replace("=", "-"), PACKAGES[name]) / "bin" / name


def request(method, url, *headers, body=""):
    """Whether a signed request succeeds."""
    flags = [word for header in (f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}", *headers) for word in ("-H", header)]
    return subprocess.run([tool("curl"), "-sf", "--noproxy", "*", "--max-time", "20", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user",
                           "tester:not-a-secret", "-X", method, *flags, *(["--data-binary", body] if body else []), url], capture_output=True).returncode == 0


@contextlib.contextmanager
def serving(folder, port, command, **environment):
    with open(folder / "server.log", "wb") as log:
        server = spawn(command, stdout=log, stderr=log, cwd=folder, env={**isolated_environment(folder), **environment})
    url = f"http://127.0.0.1:{port}"

    def ready():
        assert server.poll() is None, (folder / "server.log").read_text()[-1500:]
        return request("GET", url + "/")
    try:
        wait_for(command[0], ready, seconds=180)
        yield url
    finally:
        server.kill()
        server.wait()


@pytest.fixture
def r(new_rig):
    made = new_rig("engram", segment=0)
    (made.folder / "data").mkdir()
    return made


def test_versitygw(r):
    port = free_port()
    (r.folder / "data/backups").mkdir()
    with serving(r.folder, port, [program("versitygw", "versitygw"), f"--port=127.0.0.1:{port}", "--access=tester", "--secret=not-a-secret", "posix",
                                  r.folder / "data"]) as url:
        use_bucket(r, url)
        back_up_verify_prune_restore(r)


def test_rclone(r):
    port = free_port()
    (r.folder / "data/backups").mkdir()
    with serving(r.folder, port, [server_of("rclone"), "serve", "s3", f"--addr=127.0.0.1:{port}", "--auth-key=tester,not-a-secret", "data"]) as url:
        use_bucket(r, url)
        back_up_verify_prune_restore(r)


def test_minio_with_object_lock(r):
    port = free_port()
    with serving(r.folder, port, [server_of("minio"), "server", f"--address=127.0.0.1:{port}", f"--console-address=127.0.0.1:{free_port()}", "data"],
                 MINIO_ROOT_USER="tester", MINIO_ROOT_PASSWORD="not-a-secret", MINIO_UPDATE="off", MINIO_BROWSER="off", MINIO_CALLHOME_ENABLE="off",
                 MINIO_DOMAIN="localhost") as url:
        wait_for("the bucket", lambda: request("PUT", f"{url}/backups", "x-amz-bucket-object-lock-enabled: true"))
        assert request("PUT", f"{url}/backups?object-lock=", body="<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
                       "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
        use_bucket(r, f"http://localhost:{port}", addressing="virtual-hosted")
        back_up_verify_prune_restore(r)


def test_minio_with_a_kms_key(r):
    port = free_port()
    with serving(r.folder, port, [server_of("minio"), "server", f"--address=127.0.0.1:{port}", f"--console-address=127.0.0.1:{free_port()}", "data"],
                 MINIO_ROOT_USER="tester", MINIO_ROOT_PASSWORD="not-a-secret", MINIO_UPDATE="off", MINIO_BROWSER="off", MINIO_CALLHOME_ENABLE="off",
                 MINIO_KMS_SECRET_KEY=f"backup-key:{'A' * 43}=") as url:
        wait_for("the bucket", lambda: request("PUT", f"{url}/backups"))
        use_bucket(r, url, server_side_encryption="aws:kms", kms_key_id="backup-key")
        back_up_verify_prune_restore(r)
        use_bucket(r, url, server_side_encryption="aws:kms", kms_key_id="another-key")
        assert r.keeper.run("check").code != 0, "the server did not use the key that was named"


def test_seaweedfs(r):
    ports = {f"{part}.port{grpc}": free_port() for part in ("master", "volume", "filer", "s3") for grpc in ("", ".grpc")}
    (r.folder / "s3.json").write_text(json.dumps({"identities": [
        {"name": "tester", "credentials": [{"accessKey": "tester", "secretKey": "not-a-secret"}], "actions": ["Admin", "Read", "Write", "List"]}]}))
    with serving(r.folder, ports["s3.port"],
                 [server_of("weed"), "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=data", "-s3", "-s3.config=s3.json",
                  "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=64", "-volume.max=30", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock",
                  "-s3.localSocket=s3.sock", *(f"-{flag}={port}" for flag, port in ports.items())]) as url:
        wait_for("the bucket", lambda: request("PUT", f"{url}/backups"))
        # A new server takes one object, and then stalls until it has made its volumes.
        wait_for("volumes", lambda: all(request("PUT", f"{url}/backups/ready/{i}", "content-type: a/b", body="yes") for i in range(3)), seconds=120)
        use_bucket(r, url)
        back_up_verify_prune_restore(r)
