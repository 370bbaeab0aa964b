"""The keepers of a Helm release as real processes: a host name each, another user than root, and a Secret mounted as a kubelet does."""
import base64
import contextlib
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest
import yaml
from bucket_rig import isolated_environment
from engram_testing import BIN, Server, free_port, wait_for
from fake_s3 import SECRET_KEY, FakeS3
from rig import KEEPER, OK, Run, spawn

POD_USER = 1001


def run(command: list[str], env: dict[str, str]) -> Run:
    began = time.monotonic()
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=120, check=False)
    return Run(command, done.returncode, done.stdout, done.stderr, time.monotonic() - began)


class Operator:
    """The machine with the kit."""

    def __init__(self, folder: Path, s3: FakeS3) -> None:
        folder.mkdir()
        self.kit = folder / "recovery-kit"
        self.store = ["--store", "s3://backups/site", "--store-option", f"endpoint={s3.url}"]
        self.env = {**isolated_environment(folder), "TMPDIR": str(folder), "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": SECRET_KEY}

    def run(self, *words: str) -> Run:
        return run([KEEPER, *words, "--kit", str(self.kit)], self.env)

    def secret(self, *flags: str, name: str = "shop") -> dict[str, str]:
        made = self.run("chart", "secret", "--name", name, "--policy", "critical", *flags)
        assert made.code == OK, made
        return files_of(made.out)


def files_of(manifest: str) -> dict[str, str]:
    return {name: base64.b64decode(content, validate=True).decode() for name, content in yaml.safe_load(manifest)["data"].items()}


class PodMember(Server):
    def __init__(self, name: str, data_dir: Path) -> None:
        super().__init__(data_dir, args=["--bcrypt-cost=4", "--strict-reconfig-check=false"])
        self.name = name
        self.peer_url = f"http://127.0.0.1:{self.peer_port}"
        self.joins: list[str] = []

    def command(self) -> list[str]:
        return [*super().command(), f"--name={self.name}", f"--initial-cluster={self.name}={self.peer_url}", *self.joins]


class Pod:
    def __init__(self, folder: Path, name: str, secret: dict[str, str], cleanup: contextlib.ExitStack, password: str = "") -> None:
        if os.geteuid() != 0 or subprocess.run(["unshare", "--uts", "true"], check=False).returncode:
            pytest.skip("needs root, and namespaces")
        self.name, self.folder = name, folder / name
        self.volume, self.mount = self.folder / "volume", self.folder / "secret"
        self.mount.mkdir(parents=True)
        self.member = PodMember(name, self.volume / "data")
        self.member.log_path = str(self.folder / "member.log")
        self.sidecar: subprocess.Popen[bytes] | None = None
        self.port = free_port()
        self.env = {**isolated_environment(self.folder), "PATH": f"{BIN}:{os.environ['PATH']}", "ENGRAM_KEEPER_CONFIG": str(self.mount / "keeper.yaml"),
                    "ENGRAM_KEEPER_STATE_DIR": str(self.volume / "keeper"), "ENGRAM_KEEPER_ENDPOINTS": f"http://localhost:{self.member.client_port}"}
        if password:
            secret = {**secret, "password": password + "\n"}
            self.env |= {"ENGRAM_KEEPER_USER": "root", "ENGRAM_KEEPER_PASSWORD_FILE": str(self.mount / "password")}
        self.apply(secret)
        self.new_volume()
        cleanup.callback(self.stop, signal.SIGKILL)

    def apply(self, secret: dict[str, str]) -> None:
        """Only the mount's path and the port of the metrics differ from a pod's."""
        version = self.mount / f"..{time.time_ns()}"
        version.mkdir()
        for name, text in secret.items():
            (version / name).write_text(text.replace("/etc/engram-keeper", str(self.mount)).replace('":9380"', f'"127.0.0.1:{self.port}"'))
            os.chown(version / name, 0, POD_USER)
            (version / name).chmod(0o440)
            if not (self.mount / name).is_symlink():
                (self.mount / name).symlink_to(f"..data/{name}")
        (self.mount / "..new").symlink_to(version.name)
        (self.mount / "..new").rename(self.mount / "..data")

    def new_volume(self) -> None:
        if self.volume.exists():
            shutil.rmtree(self.volume)
        self.volume.mkdir()
        self.remount()

    def remount(self) -> None:
        """What fsGroup does."""
        for path in (self.volume, *self.volume.rglob("*")):
            os.chown(path, -1, POD_USER)
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))

    def command(self, *words: str) -> list[str]:
        script = f'hostname {self.name} && exec setpriv --reuid {POD_USER} --regid {POD_USER} --clear-groups --pdeathsig keep "$@"'
        return ["unshare", "--uts", "sh", "-c", script, "sh", KEEPER, *words]

    def run(self, *words: str) -> Run:
        return run(self.command(*words), self.env)

    def ok(self, *words: str) -> Run:
        done = self.run(*words)
        assert done.code == OK, done
        return done

    def backups(self) -> str:
        return str(self.ok("chart", "backups").out.split()[0])

    def start_sidecar(self) -> None:
        with open(self.folder / "sidecar.log", "ab") as log:
            self.sidecar = spawn(self.command("run"), stdout=log, stderr=log, env=self.env)

    def stop(self, sig: int = signal.SIGTERM) -> None:
        if self.sidecar is not None:
            self.sidecar.send_signal(sig)
        if self.member.process is not None:
            self.member.kill(sig)
        if self.sidecar is not None:
            code, self.sidecar = self.sidecar.wait(timeout=60), None
            assert code == (OK if sig == signal.SIGTERM else -sig), (self.folder / "sidecar.log").read_text()[-2000:]

    def restore(self, point: str = "proven") -> Run:
        """As the server does it."""
        staging, url = self.volume / "staging", self.member.peer_url
        done = self.run("restore", "--to", point, "--data-dir", str(staging), "--name", self.name, "--initial-cluster", f"{self.name}={url}",
                        "--initial-advertise-peer-urls", url)
        if done.code == OK:
            Path(self.member.data_dir).mkdir()
            (staging / "member").rename(Path(self.member.data_dir) / "member")
            staging.rmdir()
        return done

    def status(self) -> Any:
        (status,) = self.ok("status", "-o", "json").json
        return status

    def await_protected(self, keepers: list[str], seconds: int = 90) -> None:
        """`keepers` are the hosts of all that are expected: one more would become a risk after three minutes."""
        last = {}

        def is_protected() -> bool:
            assert self.sidecar is not None and self.sidecar.poll() is None, (self.folder / "sidecar.log").read_text()[-2000:]
            time.sleep(0.2)
            last.update(self.status())
            return bool(last["protected"]) and [(one["host"], one["state"]) for one in last["keepers"]] == [(host, "protected") for host in keepers]

        try:
            wait_for("protection", is_protected, seconds)
        except AssertionError as error:
            raise AssertionError(f"{error}: {last.get('risks')} {last.get('keepers')}") from None
