"""Every program accepts and refuses the certificates that etcd does. The same table runs against both."""
import contextlib
import dataclasses
import http.client
import os
import socket
import ssl
import subprocess

import pytest
import rig
from certificate_table import FROM_SERVER, ON_CLIENT_PORT, ON_PEER_PORT, Table
from engram_testing import BIN, wait_for
from harness.certificates import LOOPBACK, Pki, openssl
from harness.programs import server_program

KINDS = ["engram", pytest.param("etcd", marks=pytest.mark.slow)]


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    return Table(Pki(tmp_path_factory.mktemp("pki")))


@pytest.fixture
def pki(tmp_path):
    return Pki(tmp_path)


def presenting(pki, chain, protocol):
    """A context that sends any chain as it is, and verifies nothing."""
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(pki.file(*chain), chain[0].key.path)
    return context


def port_accepts(pki, port, chain):
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=presenting(pki, chain, ssl.PROTOCOL_TLS_CLIENT), timeout=90)) as connection:
        try:
            connection.request("GET", "/version")
            return connection.getresponse().status == 200
        except (ssl.SSLError, ConnectionError):
            return False


def caller_accepts(pki, listener, chain, protocol):
    """Whether the next connection goes on to send a request."""
    context = presenting(pki, chain, ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols([protocol])
    listener.settimeout(90)
    with listener.accept()[0] as connection:
        connection.settimeout(90)
        try:
            with context.wrap_socket(connection, server_side=True) as secured:
                return secured.recv(1) != b""
        except (ssl.SSLError, ConnectionError):
            return False


def wrong_verdicts(cases, where, accepts):
    return {case.name: "accepted" if verdict else "refused" for case in cases if (verdict := accepts(case)) != (where in case.accepted)}


def secure_client_port(node):
    node.args += [f"--{flag}-client-urls=https://{node.endpoint}" for flag in ("listen", "advertise")]
    return node


@pytest.mark.parametrize("kind", KINDS)
def test_what_the_ports_accept(kind, table, cluster):
    pki, own = table.pki, [table.leaf(table.root)]
    flags = [*pki.flags(own, table.trusted), *pki.flags(own, table.trusted, "peer-")]
    node = secure_client_port(cluster.add_node("m1", program=server_program(kind), scheme="https", args=flags))
    cluster.start_new()
    assert wrong_verdicts(table.cases_for(kind), ON_CLIENT_PORT, lambda case: port_accepts(pki, node.client_port, case.chain)) == {}
    assert wrong_verdicts(table.cases_for(kind), ON_PEER_PORT, lambda case: port_accepts(pki, node.peer_port, case.chain)) == {}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_what_a_member_accepts_from_the_peers_that_it_calls(kind, host, table, cluster):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node = cluster.add_node("m1", program=server_program(kind), scheme="https", args=table.pki.flags([table.leaf(table.root)], table.trusted, "peer-"))
        node.cluster = f"{cluster.names()},other=https://{host}:{listener.getsockname()[1]}"
        node.start(wait=False)
        # The calls of a first start have a short timeout.
        while not node.says("added remote peer"):
            caller_accepts(table.pki, listener, table.cases[0].chain, "http/1.1")
        cases = [case for case in table.cases_for(kind) if case.host == host]
        assert wrong_verdicts(cases, FROM_SERVER, lambda case: caller_accepts(table.pki, listener, case.chain, "http/1.1")) == {}


@pytest.mark.parametrize("kind", KINDS)
def test_what_the_client_accepts(kind, table, tmp_path, monkeypatch):
    program = f"{BIN}/engramctl" if kind == "engram" else rig.program("etcd", "etcdctl")
    monkeypatch.chdir(tmp_path)

    def accepts(case):
        # The file name of a Unix socket stands for a host name that need not resolve.
        tcp = case.host == "127.0.0.1"
        name = f"{case.host}:{table.cases.index(case) + 1}"
        with socket.create_server(("127.0.0.1", 0)) if tcp else socket.create_server(name, family=socket.AF_UNIX) as listener:
            endpoint = f"https://127.0.0.1:{listener.getsockname()[1]}" if tcp else f"unixs://{name}"
            command = [program, f"--endpoints={endpoint}", f"--cacert={table.pki.file(*case.trusted)}", "--dial-timeout=90s", "--command-timeout=90s"]
            with subprocess.Popen([*command, "get", "k"], stderr=subprocess.DEVNULL) as client:
                try:
                    return caller_accepts(table.pki, listener, case.chain, "h2")
                finally:
                    client.kill()

    assert wrong_verdicts(table.cases_for(kind), FROM_SERVER, accepts) == {}


def ctl(node, *args, env=None):
    return subprocess.run([f"{BIN}/engramctl", f"--endpoints=https://{node.endpoint}", *args], env={**os.environ, **(env or {})}, capture_output=True,
                          text=True, timeout=120)


def identity(pki, certificate):
    return [f"--cert={pki.file(certificate)}", f"--key={certificate.key.path}"]


def test_a_cluster_whose_ca_file_holds_only_the_intermediate(pki, cluster):
    issuing = pki.authority("issuing", pki.authority("root"))
    own = pki.issue("member", issuing, LOOPBACK)
    nodes = [secure_client_port(cluster.add_node(name, scheme="https", args=[*pki.flags([own], [issuing]), *pki.flags([own], [issuing], "peer-")]))
             for name in ("m1", "m2")]
    cluster.start_new()
    flags = [f"--cacert={pki.file(issuing)}", "--command-timeout=60s", *identity(pki, own)]
    assert ctl(nodes[0], *flags, "put", "k", "v").stdout == "OK\n"
    assert ctl(nodes[1], *flags, "get", "k").stdout == "k\nv\n"


def test_the_client_says_what_is_wrong_and_honours_the_variables_for_system_roots(pki, cluster, tmp_path):
    root = pki.authority("root")
    own = pki.issue("member", root, LOOPBACK)
    node = secure_client_port(cluster.add_node("m1", args=pki.flags([own], [root])))
    cluster.start_new()
    wrong_ca, right_ca = (f"--cacert={pki.file(ca)}" for ca in (pki.authority("other"), root))

    for flags, cause in (([wrong_ca, *identity(pki, own)], "x509: certificate signed by unknown authority"),
                         ([right_ca], "client certificate is probably missing")):
        wait_for(cause, lambda flags=flags, cause=cause: cause in ctl(node, *flags, "--command-timeout=1s", "get", "k").stderr)
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints=https://{node.endpoint}", wrong_ca, "watch", "k"], stderr=subprocess.PIPE, text=True) as watch:
        try:
            assert "certificate signed by unknown authority" in watch.stderr.readline()
        finally:
            watch.kill()

    (tmp_path / "roots").mkdir()
    (tmp_path / "roots/any-name").write_text(root.pem)
    for variables in ({"SSL_CERT_FILE": pki.file(root), "SSL_CERT_DIR": tmp_path / "none"},
                      {"SSL_CERT_FILE": tmp_path / "none", "SSL_CERT_DIR": tmp_path / "roots"}):
        assert ctl(node, *identity(pki, own), "--command-timeout=60s", "put", "k", "v", env=variables).stdout == "OK\n"


def test_a_running_watch_reconnects_with_a_renewed_certificate(pki, cluster, tmp_path):
    root = pki.authority("root")
    old, new = (pki.issue("client", None, key=pki.key(label=label)) for label in ("old", "new"))
    own = pki.issue("member", root, LOOPBACK)
    node = secure_client_port(cluster.add_node("m1", args=pki.flags([own], [old])))
    cluster.start_new()
    cert_file, key_file, events = pki.file(old), tmp_path / "client.key", tmp_path / "events"
    key_file.write_text(old.key.path.read_text())
    flags = [f"--cacert={pki.file(root)}", f"--cert={cert_file}", f"--key={key_file}", "--command-timeout=60s"]

    def is_watched(value):
        assert ctl(node, *flags, "put", "k", value).stdout == "OK\n"
        return wait_for(f"the event {value}", lambda: value in events.read_text())

    command = [f"{BIN}/engramctl", f"--endpoints=https://{node.endpoint}", *flags, "watch", "k", "--rev=1"]
    with events.open("w") as out, subprocess.Popen(command, stdout=out) as watch:
        try:
            assert is_watched("before")
            cert_file.write_text(new.pem)
            key_file.write_text(new.key.path.read_text())
            node.args.append(f"--trusted-ca-file={pki.file(new)}")
            node.restart()
            assert is_watched("after")
        finally:
            watch.kill()


@pytest.mark.parametrize("kind", KINDS)
def test_own_keys_and_file_layouts_that_a_server_takes(kind, pki, cluster):
    root = pki.authority("root")
    own = pki.issue("member", root, LOOPBACK)
    cert_file, key_file = pki.file(own), pki.file(own)
    key_file.write_text(own.key.path.read_text())
    node = secure_client_port(cluster.add_node("m1", program=server_program(kind), args=[f"--cert-file={cert_file}", f"--key-file={key_file}"]))
    cluster.start_new()

    def serves(key_kind, layout, version):
        new = pki.issue("member", root, LOOPBACK, key=pki.key(key_kind))
        for path, text in zip((cert_file, key_file), layout(new.pem, new.key.path), strict=True):
            path.write_text(text)
        context = presenting(pki, [own], ssl.PROTOCOL_TLS_CLIENT)
        context.maximum_version = version
        with socket.create_connection(("127.0.0.1", node.client_port), timeout=90) as connection, context.wrap_socket(connection) as secured:
            return secured.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(new.pem)

    def traditional(key):
        return openssl("pkey", "-in", key, "-traditional").decode()

    for key_kind in ("EC:P-384", "EC:P-521", "ED25519", "RSA:1024", "RSA:2048"):
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            assert serves(key_kind, lambda pem, key: (pem, key.read_text()), version), (key_kind, version)
    layouts = {
        "one file for both": lambda pem, key: (key.read_text() + pem, pem + key.read_text()),
        "text around the blocks, and CRLF": lambda pem, key: [f"Bag Attributes\n{text}the end".replace("\n", "\r\n") for text in (pem, key.read_text())],
        "parameters before the key": lambda pem, key: (pem, openssl("ecparam", "-name", "prime256v1").decode() + traditional(key)),
        "PKCS 8 under the old label": lambda pem, key: (pem, key.read_text().replace("PRIVATE KEY", "EC PRIVATE KEY")),
        "the old format under the label of PKCS 8": lambda pem, key: (pem, traditional(key).replace("EC PRIVATE KEY", "PRIVATE KEY")),
        "no line breaks in the base64": lambda pem, key: (pem.replace("\n", "").replace("E-----M", "E-----\nM").replace("-----END", "\n-----END") + "\n",
                                                          key.read_text()),
    }
    assert [name for name, layout in layouts.items() if not serves("EC:P-256", layout, ssl.TLSVersion.TLSv1_3)] == []


def test_the_client_names_a_key_that_is_too_short_for_it(pki):
    own = pki.issue("client", None, key=pki.key("RSA:1024"))
    result = subprocess.run([f"{BIN}/engramctl", "--endpoints=https://127.0.0.1:0", "--insecure-skip-tls-verify", *identity(pki, own), "get", "k"],
                            capture_output=True, text=True, timeout=120)
    assert "RSA key of 1024 bits" in result.stderr


def test_a_trusted_certificate_block_counts_only_for_the_uses_that_it_allows(pki, cluster):
    wanted = {"-addtrust clientAuth": True, "-addreject emailProtection": True, "-addreject clientAuth": False, "-addreject anyExtendedKeyUsage": False,
              "-addtrust serverAuth": False}
    roots = {setting: pki.authority(setting) for setting in wanted}
    trusted = [dataclasses.replace(root, pem=openssl("x509", "-in", pki.file(root), *setting.split()).decode()) for setting, root in roots.items()]
    node = secure_client_port(cluster.add_node("m1", args=pki.flags([pki.issue("own", trusted[0], LOOPBACK)], trusted)))
    cluster.start_new()
    assert {setting: port_accepts(pki, node.client_port, [pki.issue("leaf", root, LOOPBACK)]) for setting, root in roots.items()} == wanted
