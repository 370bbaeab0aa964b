"""Control-plane hosts as folders: each has its own certificates, static pod manifests, keeper and a stand-in for the kubelet."""
import base64
import contextlib
import http.client
import json
import os
import signal
import ssl
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import rig
from engram_testing import BIN, free_port, scratch, wait_for

# Only root can run a server as another user.
SERVICE_USER = 23456 if os.geteuid() == 0 else os.geteuid()
API_TOKEN = "runbook-admin"


def stop(process: subprocess.Popen[bytes] | None) -> None:
    if process is not None:
        process.kill()
        process.wait()


def openssl(folder: Path, *words: str) -> None:
    subprocess.run(["openssl", *words], check=True, capture_output=True, cwd=folder)


NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


def issue(ca: Path, folder: Path, name: str) -> None:
    """Writes member.crt, member.key and ca.crt for one host."""
    folder.mkdir(parents=True)
    openssl(folder, "req", "-x509", *NEW_KEY, "-keyout", "member.key", "-out", "member.crt", "-days", "90", "-subj", f"/CN={name}",
            "-CA", str(ca / "ca.crt"), "-CAkey", str(ca / "ca.key"), "-addext", "subjectAltName=IP:127.0.0.1",
            "-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth")
    (folder / "ca.crt").write_bytes((ca / "ca.crt").read_bytes())
    for path in folder.iterdir():
        os.chown(path, SERVICE_USER, -1)


class Host:
    """As kubeadm sets one up, below a folder whose name has a blank. The WAL has its own directory."""

    def __init__(self, root: Path, name: str, ca: Path, server: str) -> None:
        self.root, self.name, self.server = root, name, server
        self.client_url, self.peer_url = (f"https://127.0.0.1:{free_port()}" for _ in range(2))
        self.kubernetes = root / "etc/kubernetes"
        self.pki, self.manifests = self.kubernetes / "pki", self.kubernetes / "manifests"
        self.data_dir, self.wal_dir = root / "var/lib/etcd", root / "wal disk"
        self.config = root / "keeper.yaml"
        self.process: subprocess.Popen[bytes] | None = None
        self.starts = 0
        self.apiserver: str | None = None  # the program; without one, its manifest is never run
        self.api_port = free_port()
        self.api_process: subprocess.Popen[bytes] | None = None
        issue(ca, self.pki, name)
        self.manifests.mkdir()
        self.data_dir.mkdir(parents=True)
        # A real mount point where this process may mount; elsewhere it only looks like one.
        self.mounted = os.geteuid() == 0 and subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", self.data_dir],
                                                            capture_output=True).returncode == 0
        (self.data_dir / "lost+found").mkdir()
        for path in (root, self.data_dir):
            os.chown(path, SERVICE_USER, -1)

    def write_manifests(self, initial_cluster: str) -> None:
        tls = {"cert-file": "member.crt", "key-file": "member.key", "trusted-ca-file": "ca.crt"}
        etcd = ["etcd", f"--name={self.name}", f"--data-dir={self.data_dir}", f"--wal-dir={self.wal_dir}", f"--initial-cluster={initial_cluster}",
                f"--listen-client-urls={self.client_url}", f"--advertise-client-urls={self.client_url}", f"--listen-peer-urls={self.peer_url}",
                f"--initial-advertise-peer-urls={self.peer_url}", "--client-cert-auth=true", "--peer-client-cert-auth=true",
                *(f"--{side}{flag}={self.pki / file}" for side in ("", "peer-") for flag, file in tls.items())]
        for command in (etcd, ["kube-apiserver", f"--etcd-servers={self.client_url}", f"--etcd-cafile={self.pki}/ca.crt", *self.apiserver_flags()]):
            spec = {"securityContext": {"runAsUser": SERVICE_USER}, "containers": [{"name": command[0], "command": command}]}
            (self.manifests / f"{command[0]}.yaml").write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", "spec": spec}))

    def apiserver_flags(self) -> list[str]:
        """Writes the files that they name."""
        if self.apiserver is None:
            return []
        (self.pki / "tokens.csv").write_text(f"{API_TOKEN},admin,admin,system:masters\n")
        provider = {"aescbc": {"keys": [{"name": "key1", "secret": base64.b64encode(os.urandom(32)).decode()}]}}
        (self.pki / "encryption.yaml").write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                                                              "resources": [{"resources": ["secrets"], "providers": [provider]}]}))
        files = {"etcd-certfile": "member.crt", "etcd-keyfile": "member.key", "tls-cert-file": "member.crt", "tls-private-key-file": "member.key",
                 "service-account-key-file": "member.crt", "service-account-signing-key-file": "member.key", "token-auth-file": "tokens.csv",
                 "encryption-provider-config": "encryption.yaml"}
        return [*(f"--{flag}={self.pki / file}" for flag, file in files.items()), "--bind-address=127.0.0.1", f"--secure-port={self.api_port}",
                "--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/24"]

    def api(self, method: str, path: str, body: Any = None) -> Any:
        """What this host's API server returns; None unless it succeeds."""
        context = ssl.create_default_context(cafile=self.pki / "ca.crt")
        with contextlib.suppress(OSError, http.client.HTTPException), \
                contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.api_port, timeout=60, context=context)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {API_TOKEN}", "Content-Type": "application/json"})
            response = connection.getresponse()
            return json.load(response) if response.status < 300 else None
        return None

    def write_config(self, keys: Any, endpoints: list[str]) -> None:
        self.config.write_text(json.dumps({
            "state_dir": str(self.root / "keeper"), "stores": keys.stores, "signing_key_file": str(keys.sign),
            "encryption": {"recipients": keys.recipients, "identity_file": str(keys.identity)},
            "clusters": [{"name": "prod", "endpoints": endpoints, "policy": "dev", "bundle": {"paths": [str(self.kubernetes)]},
                          "tls": {"ca_file": f"{self.pki}/ca.crt", "cert_file": f"{self.pki}/member.crt", "key_file": f"{self.pki}/member.key"}}]}))

    def sync_pods(self) -> None:
        """Runs etcd while its manifest is there. Like the kubelet it does not hurry, and like a bad day it restarts nothing."""
        try:
            command = json.loads((self.manifests / "etcd.yaml").read_text())["spec"]["containers"][0]["command"]
        except FileNotFoundError:
            self.kill()
            self.process = None
            return
        if self.process is None:
            # Through a descriptor, because the service user may not be able to reach the program.
            with open(self.root / "etcd.log", "ab") as log, open(self.server, "rb") as program:
                self.process = subprocess.Popen(command, executable=f"/proc/self/fd/{program.fileno()}", pass_fds=[program.fileno()],
                                                stdout=log, stderr=log, user=SERVICE_USER, cwd=self.root,
                                                env={**os.environ, "ETCD_ENGRAM_AUTOPILOT": "false"})  # it would race with the runbook
            self.starts += 1

    def sync_apiserver(self) -> None:
        """The same for kube-apiserver."""
        try:
            command = json.loads((self.manifests / "kube-apiserver.yaml").read_text())["spec"]["containers"][0]["command"]
        except FileNotFoundError:
            stop(self.api_process)
            self.api_process = None
            return
        if self.apiserver is not None and self.api_process is None:
            with open(self.root / "kube-apiserver.log", "ab") as log:
                self.api_process = subprocess.Popen(command, executable=self.apiserver, stdout=log, stderr=log, cwd=self.root)

    def kill(self) -> None:
        stop(self.process)

    def close(self) -> None:
        stop(self.api_process)
        self.kill()
        if self.mounted:
            subprocess.run(["umount", self.data_dir], check=True)

    def shell(self, script: str) -> subprocess.CompletedProcess[str]:
        path = f"{BIN}:{Path(rig.program('etcd', 'etcdctl')).parent}:{os.environ['PATH']}"
        with subprocess.Popen(["sh", "-ec", script], env={**os.environ, "PATH": path, "ENGRAM_KEEPER_CONFIG": str(self.config)}, cwd=self.root,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True) as shell:
            try:
                out, err = shell.communicate(timeout=240)
            except subprocess.TimeoutExpired:
                os.killpg(shell.pid, signal.SIGKILL)
                raise
        return subprocess.CompletedProcess(script, shell.returncode, out, err)

    def ok(self, script: str) -> str:
        done = self.shell(script)
        assert done.returncode == 0, f"on {self.name}: {script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def etcdctl(self, words: str) -> str:
        return f"etcdctl --command-timeout 30s --endpoints {self.client_url} --cacert '{self.pki}/ca.crt' --cert '{self.pki}/member.crt' " \
               f"--key '{self.pki}/member.key' {words}"


def run_runbook(runbook: str, hosts: list[Host], planner: Host) -> str:
    """Gives each block of the text to a shell on the host that its first line names. Returns what they print."""
    by_name = {"this host": planner, **{host.name: host for host in hosts}}
    head, *blocks = runbook.split("\n## on ")
    assert all(line.startswith("#") or not line for line in head.splitlines()), head
    return "".join(by_name[block.split("\n", 1)[0]].ok(block.split("\n", 1)[1]) for block in blocks)


@contextlib.contextmanager
def control_plane(server: str, apiserver: str | None = None) -> Iterator[list[Host]]:
    """Three hosts whose members are healthy and whose bundles are in one store. The last one runs `apiserver`."""
    with scratch() as folder, contextlib.ExitStack() as cleanup:
        folder.chmod(0o755)
        openssl(folder, "req", "-x509", *NEW_KEY, "-keyout", "ca.key", "-out", "ca.crt", "-days", "90", "-subj", "/CN=etcd-ca",
                "-addext", "keyUsage=keyCertSign,cRLSign")
        hosts = [cleanup.enter_context(contextlib.closing(Host(folder / f"host {name}", name, folder, server))) for name in ("cp1", "cp2", "cp3")]
        hosts[-1].apiserver = apiserver
        keys = rig.Keeper(folder / "keys", [])
        for host in hosts:
            host.write_manifests(",".join(f"{h.name}={h.peer_url}" for h in hosts))
            host.write_config(keys, [h.client_url for h in hosts])
        done = threading.Event()

        def kubelets() -> None:
            while not done.wait(0.5):
                for each in hosts:
                    each.sync_pods()
                    each.sync_apiserver()

        thread = threading.Thread(target=kubelets, daemon=True)
        thread.start()
        try:
            for host in hosts:
                wait_for(f"{host.name} to be healthy", lambda host=host: host.shell(host.etcdctl("endpoint health")).returncode == 0, 120)
                host.ok("engram-keeper bundle take")
            yield hosts
        finally:
            done.set()
            thread.join()
