"""The tarball, on this machine, on a bare Debian and on a system without glibc."""
import contextlib
import http.server
import json
import re
import shutil
import ssl
import subprocess
import threading
import time
from pathlib import Path

import pytest
from engram_testing import running
from journey import back_up_restore_and_drill, configure_keeper, engramctl, resolve_names_by_dns, serve
from machine import VERSION, blocks_of, run


def unpack(dist, folder):
    (archive,) = dist("tarball").glob("*.tar.gz")
    folder.mkdir(parents=True)
    run("tar", "-xzf", archive, "-C", folder)
    (top,) = folder.iterdir()
    assert archive.name == f"{top.name}.tar.gz" and top.name.startswith(f"engram-{VERSION}-linux-")
    return top


def test_it_runs_through_links_with_its_own_libraries_only(dist, tmp_path):
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=dist("tarball"))
    top = unpack(dist, tmp_path / "a folder")
    (tmp_path / "first").symlink_to(top / "bin/engram")
    (tmp_path / "etcd").symlink_to("first")

    assert run("./etcd", "--version", cwd=tmp_path, env={"PATH": "/nowhere"}).startswith("etcd Version: ")
    assert run(top / "lib/engram/compat/etcdctl", "version").startswith("etcdctl version: ")
    assert run("engram-keeper", "--version", env={"PATH": str(top / "bin")}).startswith(f"engram-keeper {VERSION} ")
    with running(tmp_path / "data", program=str(tmp_path / "etcd")) as server:
        server.put("key", "value")
        assert run(top / "bin/engramctl", "--endpoints", server.endpoint, "--dial-timeout=60s", "get", "key") == "key\nvalue\n"
        process = Path(f"/proc/{server.process.pid}")
        assert (process / "comm").read_text() == "engram\n"
        libraries = set(re.findall(r" (/.*\.so[.\d]*)$", (process / "maps").read_text(), re.M))
    assert len(libraries) > 5 and {Path(library).parent for library in libraries} == {top / "lib/engram"}

    licences = top / "share/engram/licenses"
    for package in ("libc6", "libssl3", "libgrpc-dev", "libcurl4"):
        (licence,) = (path for path in licences.glob("*.copyright") if path.stem.removesuffix("t64") == package)  # Debian 13's names
        assert f"\n{licence.stem} " in (licences / "README").read_text()

    copied = subprocess.run([shutil.copy(top / "bin/engramctl", tmp_path)], capture_output=True, text=True)
    assert copied.returncode == 127 and "instead of copying it" in copied.stderr
    top.rename(tmp_path / "a:b")
    refused = subprocess.run([tmp_path / "a:b/bin/engram", "--version"], capture_output=True, text=True)
    assert refused.returncode == 127 and "move it to a path without ':'" in refused.stderr


def test_drills_survive_an_upgrade_that_moves_the_link_to_its_folder(dist, tmp_path):
    top = unpack(dist, tmp_path / "old")
    (tmp_path / "current").symlink_to(top)
    (tmp_path / "engram-keeper").symlink_to("current/bin/engram-keeper")
    (tmp_path / "store").mkdir()
    with running(tmp_path / "data") as server:
        server.put("key", "value")
        run("./engram-keeper", "init", f"--endpoints=http://{server.endpoint}", f"--store={tmp_path}/store", f"--dir={tmp_path}/keeper", cwd=tmp_path)
        (tmp_path / "current").unlink()
        (tmp_path / "current").symlink_to(top.rename(tmp_path / "new"))
        for command in (["backup"], ["drill", "run"]):
            run(tmp_path / "engram-keeper", f"--config={tmp_path}/keeper/keeper.yaml", *command)


@pytest.fixture
def foreign(new_machine, dist):
    """A system that has no shell and no library, with links to the unpacked programs on its PATH."""
    machine = new_machine()
    for folder in ("/bin", "/tmp", "/var/lib"):
        machine.path(folder).mkdir(parents=True)
    top = unpack(dist, machine.path("/my programs"))
    for program in top.glob("bin/*"):
        machine.path(f"/bin/{program.name}").symlink_to(f"/{program.relative_to(machine.root)}")
    machine.write("/etc/hosts", "127.0.0.1 localhost member.test store.test\n")
    return machine


@pytest.mark.slow
def test_without_any_system_library_it_serves_backs_up_restores_and_drills(foreign):
    endpoint = back_up_restore_and_drill(foreign)
    assert "key\n" in engramctl(foreign, endpoint.replace("127.0.0.1", "member.test"), "get", "key")

    # A drill finds the server beside the keeper, without help from PATH.
    foreign.path("/bin/engram").unlink()
    foreign.run("engram-keeper", "drill", "run")


@pytest.mark.slow
def test_it_resolves_names_whatever_modules_the_system_names(foreign):
    foreign.write("/etc/nsswitch.conf", "hosts: files myhostname mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns\n")
    resolve_names_by_dns(foreign)


@pytest.mark.slow
def test_the_daemon_starts_itself_for_a_scheduled_drill(foreign):
    endpoint = serve(foreign, "/var/lib/member")
    engramctl(foreign, endpoint, "put", "key", "value")
    foreign.path("/var/backups/etcd").mkdir(parents=True)
    configure_keeper(foreign, "dev.yaml")
    config = foreign.path("/etc/engram-keeper/keeper.yaml")
    config.write_text(config.read_text().replace("policy: dev\n", "policy: dev\n    drill: {every: 10m}\n"))

    daemon = foreign.start("engram-keeper", "run")
    (schedule,) = daemon.wait_until("the schedule is saved", lambda: list(foreign.path("/var/lib/engram-keeper").rglob("drill.json")))
    assert daemon.stop() == 0
    # As if the daemon had been stopped for longer than the interval.
    schedule.write_text(json.dumps({"counted_from": time.time_ns() - 3600 * 10**9}))

    daemon = foreign.start("engram-keeper", "run")
    assert daemon.wait_until("a drill has run", lambda: foreign.keeper_metric("engram_keeper_drill_success")) == "1"


@contextlib.contextmanager
def https_server(certificate, key):
    """Yields its port and the list of requests that arrived. It denies them all."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def deny(self):
            requests.append(self.path)
            self.send_error(403)
        do_GET = do_HEAD = do_PUT = do_DELETE = deny

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_port, requests
        finally:
            server.shutdown()


@pytest.mark.slow
def test_it_trusts_the_ca_certificates_of_another_distribution_and_runs_a_secrets_command(foreign, busybox, tmp_path):
    shutil.copy(busybox, foreign.path("/bin/cat"))
    for name in ("store", "other"):
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
            "-addext", "subjectAltName=DNS:store.test", "-keyout", tmp_path / f"{name}.key", "-out", tmp_path / f"{name}.crt")
    foreign.run("engram-keeper", "keys", "generate", "--signing", "/sign")
    foreign.write("/it's $ecret", "aws_access_key_id = id\naws_secret_access_key = secret\n")

    with https_server(tmp_path / "store.crt", tmp_path / "store.key") as (port, requests):
        foreign.write("/etc/engram-keeper/keeper.yaml", foreign.localise(f"""
            encryption: none
            signing_key_file: /sign
            stores: [{{name: s3, type: s3, endpoint: "https://store.test:{port}", bucket: backups, credentials_command: [/bin/cat, "/it's $ecret"]}}]
            clusters: [{{name: prod, endpoints: ["http://127.0.0.1:2379"]}}]
        """))
        for trusted in ("other", "store"):
            foreign.write("/etc/pki/tls/certs/ca-bundle.crt", (tmp_path / f"{trusted}.crt").read_text())
            listed = subprocess.run(foreign.command(["engram-keeper", "list"]), capture_output=True, text=True, timeout=300)
            assert bool(requests) == (trusted == "store"), listed.stderr

        requests.clear()
        foreign.path("/etc/pki/tls/certs/ca-bundle.crt").unlink()
        foreign.write("/cas/store.crt", (tmp_path / "store.crt").read_text())
        run("openssl", "rehash", foreign.path("/cas"))
        listed = subprocess.run(foreign.command(["engram-keeper", "list"], env={"SSL_CERT_DIR": "/cas"}), capture_output=True, text=True, timeout=300)
        assert requests, listed.stderr


@pytest.mark.slow
def test_on_a_bare_debian_it_installs_as_documented_and_its_units_start(debian, dist):
    for file in [*dist("tarball").glob("*.tar.gz"), dist("tarball") / "SHA256SUMS"]:
        shutil.copy(file, debian.root)
    for block in [blocks_of("docs/install.md", "Install Engram")[0], *blocks_of("docs/install.md", "Tarball")]:
        debian.shell(block)

    debian.start_unit("engram")
    assert engramctl(debian, debian.localise("127.0.0.1:2379"), "put", "key", "value") == "OK\n"
    back_up_restore_and_drill(debian)
    daemon = debian.start_unit("engram-keeper")
    daemon.wait_until("the cluster is backed up", debian.backs_up)
