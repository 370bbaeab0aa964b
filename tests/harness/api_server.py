"""A real kube-apiserver on loopback, with keys and a token of its own."""
import contextlib
import json
import subprocess

from engram_testing import free_port, wait_for
from rig import spawn

from harness.programs import kubernetes


class ApiServer(contextlib.AbstractContextManager):
    def __init__(self, folder, endpoints, flags=()):
        self.folder, self.bin, self.processes = folder, kubernetes() / "bin", []
        self.port = port = free_port()
        folder.mkdir(exist_ok=True)
        subprocess.run(["openssl", "genrsa", "-out", folder / "sa.key", "2048"], check=True, capture_output=True)
        (folder / "tokens.csv").write_text("admin-token,admin,admin,system:masters\n")
        self.kubeconfig = str(folder / "kubeconfig")
        (folder / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{port}", "certificate-authority": "certs/apiserver.crt"}}],
            "users": [{"name": "u", "user": {"token": "admin-token"}}]}))
        self.flags = [
            f"--etcd-servers={','.join(endpoints)}", "--bind-address=127.0.0.1", f"--secure-port={port}", f"--cert-dir={folder}/certs",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc", f"--service-account-key-file={folder}/sa.key",
            f"--service-account-signing-key-file={folder}/sa.key", "--service-cluster-ip-range=10.96.0.0/24", *flags]

    def __exit__(self, *_):
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def launch(self, program, flags):
        with open(self.folder / f"{program}.log", "ab") as log:
            self.processes.append(spawn([self.bin / program, *flags], stdout=log, stderr=log))
        return self.processes[-1]

    def start(self):
        process = self.launch("kube-apiserver", self.flags)
        wait_for("the API server", lambda: process.poll() is not None or self.run("get", "--raw", "/readyz").returncode == 0, seconds=180)
        assert process.poll() is None, (self.folder / "kube-apiserver.log").read_text()[-2000:]
        return self

    def start_controllers(self, *flags):
        self.launch("kube-controller-manager", [
            f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0", f"--service-account-private-key-file={self.folder}/sa.key",
            f"--root-ca-file={self.folder}/certs/apiserver.crt", "--kube-api-qps=500", "--kube-api-burst=1000", f"--flex-volume-plugin-dir={self.folder}/flex",
            *flags])
        return self

    def run(self, *arguments, stdin=None, seconds=180):
        """A kubectl command that has ended."""
        return subprocess.run([self.bin / "kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.folder}/cache", *arguments],
                              input=stdin, capture_output=True, text=True, timeout=seconds)

    def kubectl(self, *arguments, **options):
        done = self.run(*arguments, **options)
        assert done.returncode == 0, f"kubectl {' '.join(arguments)}: {done.stderr}"
        return done.stdout
