"""Which certificates the peer and client ports accept, where peer connections come from, and the metrics port without a quorum."""
import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess

import pytest
from engram_testing import Server, free_port, wait_for
from server_testing import http_get, server_program

# Name: (common name, subject alternative names).
CERTIFICATES = {
    "member": ("member", "IP:127.0.0.1,DNS:member.example"),
    "stranger": ("stranger", "IP:127.0.0.1,DNS:stranger.example"),
    "elsewhere": ("member", "IP:127.0.0.9"),
}
KINDS = ["engram", pytest.param("etcd", marks=pytest.mark.slow)]


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pki")

    def make(name, subject, *more):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", f"/CN={subject}",
                        "-keyout", f"{name}.key", "-out", f"{name}.crt", *more], cwd=folder, check=True, capture_output=True)

    make("ca", "ca", "-addext", "keyUsage=keyCertSign,cRLSign")
    make("self-signed", "member", "-addext", "subjectAltName=IP:127.0.0.1")
    for name, (subject, names) in CERTIFICATES.items():
        make(name, subject, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE")
    return folder


def tls_flags(pki, prefix, name="member"):
    return [f"--{prefix}cert-file={pki}/{name}.crt", f"--{prefix}key-file={pki}/{name}.key", f"--{prefix}trusted-ca-file={pki}/ca.crt"]


def is_accepted(pki, port, name):
    context = ssl.create_default_context(cafile=pki / "ca.crt")
    context.load_cert_chain(pki / f"{name}.crt", pki / f"{name}.key")
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=90)) as connection:
        try:
            connection.request("GET", "/version")
            return connection.getresponse().status == 200
        except (ssl.SSLError, ConnectionError):
            return False


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("flag", "accepted"), [
    ("--peer-client-cert-auth", {"member", "stranger"}),
    ("--peer-skip-client-san-verification", {"member", "stranger", "elsewhere"}),
    ("--peer-cert-allowed-cn=other,member", {"member"}),
    ("--peer-cert-allowed-hostname=stranger.example", {"stranger"}),
])
def test_certificates_that_the_peer_port_accepts(kind, flag, accepted, pki, cluster):
    node = cluster.start_new(1, programs=[server_program(kind)], scheme="https", args=[*tls_flags(pki, "peer-"), flag]).nodes[0]
    assert {name for name in (*CERTIFICATES, "self-signed") if is_accepted(pki, node.peer_port, name)} == accepted


def test_certificates_that_the_client_port_accepts(pki, new_member):
    port = free_port()
    args = [*tls_flags(pki, ""), f"--listen-client-urls=https://127.0.0.1:{port}", "--client-cert-allowed-hostname=stranger.example,127.0.0.9"]
    new_member(args=args)
    assert {name for name in (*CERTIFICATES, "self-signed") if is_accepted(pki, port, name)} == {"stranger", "elsewhere"}


@contextlib.contextmanager
def called_by_a_member(cluster, kind, scheme, args):
    """A listening socket that a member takes for its one peer."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(90)
        node = cluster.add_node("m1", program=server_program(kind), scheme=scheme, args=args)
        node.cluster = f"{cluster.names()},m2={scheme}://127.0.0.1:{listener.getsockname()[1]}"
        node.start(wait=False)
        yield listener


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("flag", "peer", "accepted"), [
    ("--peer-cert-allowed-cn=member", "member", True),
    ("--peer-cert-allowed-cn=member", "stranger", False),
    ("--peer-cert-allowed-hostname=member.example", "member", True),
    ("--peer-cert-allowed-hostname=member.example", "stranger", False),
    ("--peer-client-cert-auth", "elsewhere", False),
    ("--peer-auto-tls", "self-signed", False),  # ignored beside certificate files
])
def test_certificates_that_a_member_accepts_from_the_peers_it_calls(kind, flag, peer, accepted, pki, cluster):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki / f"{peer}.crt", pki / f"{peer}.key")
    with called_by_a_member(cluster, kind, "https", [*tls_flags(pki, "peer-"), flag]) as listener:
        def handshake():
            with listener.accept()[0] as connection:
                connection.settimeout(90)
                try:
                    with context.wrap_socket(connection, server_side=True):
                        return "accepted"
                except (ssl.SSLError, ConnectionError) as error:
                    # Without an alert the member has given up on a slow handshake, and calls again.
                    return "refused" if "ALERT" in str(error) else None

        assert wait_for("a handshake", handshake) == ("accepted" if accepted else "refused")


def test_peer_connections_come_from_the_local_address(cluster):
    with called_by_a_member(cluster, "engram", "http", ["--peer-local-addr=127.0.0.7"]) as listener:
        for _ in range(3):
            connection, (source, _) = listener.accept()
            connection.close()
            assert source == "127.0.0.7"


@pytest.mark.parametrize(("address", "reason"), [("127.0.0.1:2380", "must be an IP address"), ("192.0.2.1", "must be an address of this host")])
def test_an_unusable_local_address_is_refused(address, reason, tmp_path, adopt):
    server = adopt(Server(tmp_path / "data", args=[f"--peer-local-addr={address}"])).start(wait=False)
    assert server.process.wait(timeout=90) == 1 and server.says(reason)


def test_the_metrics_port_responds_after_a_restart_without_a_quorum(cluster):
    member, other = cluster.start_new(2).nodes
    cluster.kill_all()
    port = free_port()
    member.args.append(f"--listen-metrics-urls=http://127.0.0.1:{port}")
    member.start(wait=False)
    assert wait_for("the metrics port", lambda: http_get(port, "/livez")) == (200, "ok\n")
    assert "etcd_server_has_leader 0\n" in http_get(port, "/metrics")[1]
    assert http_get(port, "/health?serializable=true")[0] == 200
    assert http_get(port, "/health")[0] == 503
    assert http_get(port, "/readyz?exclude=linearizable_read")[0] == 503

    other.start(wait=False)
    member.await_ready()
    wait_for("readiness", lambda: http_get(port, "/readyz") == (200, "ok\n"))


@pytest.mark.usefixtures("without_autopilot")
def test_each_flag_without_effect_is_logged_once(tmp_path, new_member):
    def warned(args, environment=None):
        server = new_member(args=args, env={**os.environ, **(environment or {})})
        return sorted(json.loads(line)["flag"] for line in server.output().splitlines() if "flag has no effect" in line)

    assert warned(["--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true", "--compact-hash-check-time=1m", "--corrupt-check-time=1h"]) == []
    args = ["--enable-pprof", "--enable-pprof", "--feature-gates=PriorityRequest=true", "--compact-hash-check-time=1m", "--peer-cert-allowed-cn=a"]
    assert warned(args, {"ETCD_MEMORY_MLOCK": "true", "ETCD_BCRYPT_COST": "12"}) == [
        "--compact-hash-check-time", "--enable-pprof", "--feature-gates=PriorityRequest", "--memory-mlock", "--peer-cert-allowed-cn"]

    rotation = '--log-rotation-config-json={"maxsize": 1, "compress": true, "localtime": false}'
    args = ["--config=etcd.yml", "-vv", "--discovery-fallback=proxy", "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=false", rotation]
    assert warned(args) == ["--config", "--discovery-fallback", "--feature-gates=LeaseCheckpointPersist", "--log-rotation-config-json", "--vv"]
    assert warned([rotation, "--enable-log-rotation", f"--log-outputs=stderr,{tmp_path}/log"]) == ["--log-rotation-config-json=compress"]
