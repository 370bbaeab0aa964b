"""The machine that the manual's examples assume: their ports, paths, addresses and clock times. Only for use inside private_dns.run.

It is 02:25 local time. The namespace `shop` was created at 01:55, a Deployment changed at 02:05, and the namespace and a CRD were deleted at 02:17.
"""
import contextlib
import os
import re
import shutil
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bucket_rig import isolated_environment
from fake_kube import FakeKube, key_of
from fake_s3 import FakeS3, Version
from rig import BIN, ROOT, SHIFTED_CLOCK, Keeper, Member, scratch

CONFIG_DIR = Path("/etc/engram-keeper")
STORE = Path("/mnt/backups")
NOW_MINUTES = 2 * 60 + 25


def hide_the_real_host() -> None:
    """Empty folders where the examples write, and 10.0.0.0/8 on this namespace's loopback interface."""
    subprocess.run(["sh", "-ec", """
        mount -t tmpfs tmpfs /var/lib
        mount -t tmpfs tmpfs /mnt
        mkdir /mnt/etc
        mount --rbind /etc /mnt/etc
        mount -t tmpfs tmpfs /etc
        for path in /mnt/etc/*; do
          case $path in */engram-keeper | */kubernetes) ;; *) ln -s "$path" /etc ;; esac
        done
        ip address add 10.0.0.1/8 dev lo"""], check=True)


def write_kit(keeper: Keeper, path: Path) -> None:
    path.touch(0o600)
    path.write_text(f"# BEGIN ENGRAM RECOVERY KIT\n# cluster: prod\n# store: {keeper.store()}\n# signer: {keeper.signer}\n"
                    f"{keeper.recovery.read_text().split()[-1]}\n# END ENGRAM RECOVERY KIT\n")


class Host:
    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.folder = folder
        member = Member("engram", folder / "member", args=["--listen-client-urls=http://127.0.0.1:2379,http://10.0.0.9:2379"])
        member.client_port = 2379
        cleanup.callback(member.start().kill)
        self.client = member.client()

        STORE.mkdir()
        self.keeper = Keeper(CONFIG_DIR, member.url, stores=0, more=f"dashboard: {{token_file: {CONFIG_DIR}/dashboard-token}}")
        self.keeper.configure(stores=[{"name": "disk", "type": "file", "path": str(STORE)}])
        cleanup.callback(self.keeper.kill)
        (CONFIG_DIR / "dashboard-token").touch(0o600)
        (CONFIG_DIR / "dashboard-token").write_text(os.urandom(32).hex())

        self.kube = FakeKube(self)
        Path("/etc/kubernetes").mkdir()
        shutil.copy(self.kube.kubeconfig(), "/etc/kubernetes/admin.conf")
        self.s3 = FakeS3()
        cleanup.callback(self.s3.close)
        east_minutes = (NOW_MINUTES - int(time.time()) // 60) % (24 * 60)
        self.env = {**isolated_environment(folder), "PATH": f"{BIN}:{os.environ['PATH']}", "TZ": f"LOC-{east_minutes // 60}:{east_minutes % 60:02}",
                    "AWS_ENDPOINT_URL": self.s3.url, "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret",
                    "ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
        self.make_history()

    def make_history(self) -> None:
        kube, keeper, clock = self.kube, self.keeper, self.folder / "clock"
        clock.touch()

        def minutes_ago(minutes: int) -> None:
            with open(clock, "r+b") as file:
                file.write(struct.pack("=q", -minutes * 60 * 10**9))

        minutes_ago(30)
        for namespace in ("kube-system", "shop"):
            kube.add("Namespace", namespace)
        kube.add("CustomResourceDefinition", "widgets.example.com",
                 spec={"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}})
        kube.add("Widget", "w")
        kube.add("Secret", "db", data={"password": "eA=="})
        kube.add("Deployment", "web", metadata={"labels": {"app": "web"}}, spec={"replicas": 1})
        keeper.env = {**os.environ, "LD_PRELOAD": SHIFTED_CLOCK, "ENGRAM_CLOCK_FILE": str(clock)}
        keeper.start()

        def at(minutes: int, change: Any) -> int:
            # A daemon that sees no jump of its clock dates the change exactly.
            keeper.stop()
            minutes_ago(minutes)
            keeper.start()
            change()
            return int(kube.archive())

        self.env["GOOD"] = str(at(20, lambda: kube.edit("Deployment", "web", {"spec": {"replicas": 2}})))
        at(8, lambda: (kube.delete_namespace("shop"), kube.remove(key_of("CustomResourceDefinition", "widgets.example.com"))))
        self.after_the_deletion = set(kube.objects)
        keeper.stop()
        keeper.env = None
        keeper.ok("backup")

    @contextlib.contextmanager
    def ready_for(self, command: str) -> Iterator[tuple[str, Path]]:
        """Sets up what the text around `command` assumes. Yields it with its placeholders filled in, and a folder to run it in."""
        cwd = Path(tempfile.mkdtemp(dir=self.folder))
        shutil.copy(self.kube.kubeconfig(), cwd / "admin.conf")
        if self.keeper.recovery.exists():
            write_kit(self.keeper, cwd / "recovery-kit")
        for key in reversed([key for key in self.kube.objects if key not in self.after_the_deletion]):
            self.kube.remove(key)
        self.kube.writes.clear()

        if command.startswith("engram-keeper init"):
            shutil.rmtree(CONFIG_DIR)
        if command.startswith("curl") or "status --check" in command or "undelete" in command:
            self.keeper.start()
        if "--revert" in command:
            self.kube.add("Namespace", "shop")
            self.kube.add("Deployment", "web", spec={"replicas": 2})
            self.kube.edit("Deployment", "web", {"spec": {"replicas": 0}})
            self.kube.archive()
        if "s3://" in command:
            for path in filter(Path.is_file, STORE.rglob("*")):
                self.s3.versions[f"site/{path.relative_to(STORE)}"] = [Version(path.read_bytes()), Version(None)]
        if " KEY " in command:
            command = command.replace(" KEY ", " /a-key ")
            self.client.put("/a-key", "a value")
        if re.search("48211|REVISION", command):
            command = re.sub("48211|REVISION", str(self.keeper.json("backup")["revision"]), command)
        if "old-snapshot.db" in command:
            shutil.copy(ROOT / "tests/data/bolt/etcd-3.7-snapshot.db", cwd / "old-snapshot.db")
        if " bundle " in command:
            (self.folder / "file").write_text("text")
            self.keeper.configure(cluster_more=f"bundle: {{paths: [{self.folder}/file]}}")
            self.keeper.ok("bundle", "take")
        if "SEGMENT" in command:
            segment = next(one["name"] for one in self.keeper.json("list", "--all") if one["kind"] == "segment")
            command = command.replace("SEGMENT", segment)
        for placeholder, value in {"--kubeconfig FILE": "--kubeconfig admin.conf", "BUCKET/PREFIX": "backups/site", "DIR": "restored"}.items():
            command = re.sub(rf"{placeholder}\b", value, command)

        yield command, cwd
        assert bool(self.kube.writes) == ("undelete" in command and "--yes" in command), f"{command} wrote {self.kube.writes}"
        self.keeper.kill()


@contextlib.contextmanager
def manual_host(resolver: Any) -> Iterator[Host]:
    resolver.hosts["m1.example.com"] = "10.0.0.1"
    resolver.services["_etcd-server._tcp.example.com"] = [("m1.example.com", 2380)]
    hide_the_real_host()
    with scratch() as folder, contextlib.ExitStack() as cleanup:
        yield Host(folder, cleanup)
