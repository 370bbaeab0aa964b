"""Kubeconfigs that kubectl accepts, and the notice of a mass deletion, against a fake API server."""
import contextlib
import json
import os
import socket
import socketserver
import sys
import threading

import pytest
from fake_kube import fake_kube
from harness.readable import readable
from rig import Tls, wait_for


@pytest.fixture
def kube():
    with fake_kube(Tls) as made:
        yield made


@contextlib.contextmanager
def socks_proxy(port, names):
    """Yields its URL. It appends each name that it is asked for to `names`, and always connects to `port` on loopback."""
    class Handler(socketserver.BaseRequestHandler):
        def read(self, count):
            return self.request.recv(count, socket.MSG_WAITALL)

        def handle(self):
            self.read(self.read(2)[1])
            self.request.sendall(b"\5\0")
            if self.read(4)[3] != 3:  # an address, not a name
                return
            names.append(self.read(self.read(1)[0] + 2)[:-2].decode())
            self.request.sendall(b"\5\0\0\1" + bytes(6))
            with socket.create_connection(("127.0.0.1", port)) as server, contextlib.suppress(ConnectionError):
                while data := (source := readable([server, self.request])[0]).recv(65536):
                    (self.request if source is server else server).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield f"socks5://127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()


def test_what_kubectl_accepts(kube):
    kube.delete_namespace("shop")
    kube.archive()
    folder, trusted = kube.rig.folder, {"certificate-authority": "pki/ca.pem"}
    kube.keeper.env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}

    def check(kubeconfig):
        assert "create   namespace/shop" in kube.keeper.ok("undelete", "namespace/shop", "--kubeconfig", kubeconfig).out

    check(kube.kubeconfig({"token": "token", "exec": {"command": "./missing"}}, trusted))
    check(kube.kubeconfig({"token": "token", "tokenFile": "missing"}, trusted))

    (folder / "plugin.py").write_text("import json, os\n"
                                      "print(json.dumps({'status': json.loads(os.environ['KUBERNETES_EXEC_INFO'])['spec']['cluster']['config']}))\n")
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"token": "token"}}
    check(kube.kubeconfig({"exec": {"command": sys.executable, "args": [str(folder / "plugin.py")], "provideClusterInfo": True}},
                          trusted | {"extensions": [extension]}))

    path = folder / kube.kubeconfig(None, trusted)
    merged = path.read_text().replace(json.dumps({"token": "token"}), "{<<: {token: token}}")
    assert "<<" in merged
    for encoding in ("utf-8", "utf-16"):
        path.write_text(merged, encoding=encoding)
        check(str(path))

    names, port = [], kube.listener.server_port
    with socks_proxy(port, names) as url:
        check(kube.kubeconfig(None, {"server": f"https://localhost:{port}", "proxy-url": url, "insecure-skip-tls-verify": True}))
    assert set(names) == {"localhost"}

    kube.keeper.env["SSL_CERT_FILE"] = str(folder / "pki/ca.pem")
    check(kube.kubeconfig())


def test_the_notice_of_a_mass_deletion_ends_with_the_undelete(kube):
    def notices():
        return kube.keeper.run("status", "-o", "json").json[0].get("mass_deletions")

    for i in range(25):
        kube.add("ConfigMap", f"c{i}")
    kube.delete_namespace("shop")
    kube.archive()
    wait_for("the notice", notices)
    kube.keeper.ok("undelete", "namespace/shop", "--kubeconfig", kube.kubeconfig(None, {"certificate-authority": "pki/ca.pem"}), "--yes")
    wait_for("the notice to end", lambda: not notices())
