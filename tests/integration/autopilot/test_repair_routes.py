"""The repair routes serve a member, known by its certificate, its address or a call back, and nobody else."""
import contextlib
import http.client
import ssl

import pytest
from auth_testing import FAST, enable_auth
from engram_testing import wait_for
from harness.certificates import LOOPBACK, Pki, extended_usage, names
from harness.cluster import Node
from harness.programs import release_program

pytestmark = pytest.mark.usefixtures("without_autopilot")
REPLACED = "replaced the db with one that a majority"


def ids_of(node):
    header = node.status()["header"]
    return {"X-Etcd-Cluster-ID": f"{int(header['cluster_id']):x}", "X-Server-From": f"{int(header['member_id']):x}"}


def statuses(donor, headers, source="127.0.0.1", context=None):
    """What the routes respond to a caller at `source` that claims these ids."""
    options = {"timeout": 60, "source_address": (source, 0), **({"context": context} if context else {})}
    connect = http.client.HTTPSConnection if context else http.client.HTTPConnection
    found = set()
    for route in ("db", "state"):
        with contextlib.closing(connect("127.0.0.1", donor.peer_port, **options)) as connection:
            connection.request("GET", f"/engram/repair/{route}", headers=headers)
            found.add(connection.getresponse().status)
    return found


def holding(pki=None, certificate=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(pki.file(certificate), certificate.key.path)
    return context


def assert_repairs(victim):
    victim.stop()
    victim.db.write_bytes(b"garbage" * 4096)
    victim.args.append("--engram-auto-repair")
    assert victim.start().says(REPLACED)


class NodeOnAnotherAddress(Node):
    """Its connections to 127.0.0.1 come from 127.0.0.1, as on a host with several addresses."""

    @property
    def peer_url(self):
        return f"{self.scheme}://127.0.0.2:{self.peer_port}"

    def command(self):
        return [*super().command(), f"--listen-peer-urls={self.peer_url}"]


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_without_verified_certificates_the_address_decides(scheme, cluster):
    flags, context = (["--peer-auto-tls"], holding()) if scheme == "https" else ([], None)
    victim = NodeOnAnotherAddress(cluster.folder, "victim", scheme, args=flags)
    cluster.nodes.append(victim)
    donor = cluster.start_new(2, scheme=scheme, args=flags).nodes[1]
    ids = ids_of(victim)

    assert statuses(donor, ids, "127.0.0.9", context) == {403}
    assert statuses(donor, ids, "127.0.0.1", context) == {403}
    assert donor.says("refused a repair request") and donor.says('"remote-addr":"127.0.0.9:')
    assert not donor.says("sending the db")
    assert statuses(donor, ids, "127.0.0.2", context) == {200}
    assert '"remote-addr":"127.0.0.2:' in next(line for line in donor.output().splitlines() if "sending the db" in line)
    assert_repairs(victim)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_with_auth_only_the_process_at_the_members_url_is_served(scheme, cluster):
    flags, context = (["--peer-auto-tls"], holding()) if scheme == "https" else ([], None)
    donor, victim, third = cluster.start_new(3, scheme=scheme, args=[*FAST, *flags]).nodes
    ids = ids_of(victim)
    enable_auth(donor)
    wait_for("auth on every member", lambda: all(node.call("/v3/kv/range", {"key": "aw==", "serializable": True})[0] != 200 for node in cluster.nodes))
    made_up = [{}, {"X-Engram-Repair-Token": "0" * 32}, {"X-Engram-Repair-Token": "short"}]
    for token in made_up:
        assert statuses(donor, {**ids, **token}, context=context) == {403}

    # Without the third member the repair cannot end, so the victim is there to be asked.
    third.stop()
    victim.stop()
    victim.db.write_bytes(b"garbage" * 4096)
    victim.args.append("--engram-auto-repair")
    victim.start(wait=False)
    wait_for("the repair to begin", lambda: victim.says("cannot replace the db yet"))
    assert statuses(donor, {**ids, **made_up[1]}, context=context) == {403}
    victim.kill()
    third.start()
    assert victim.start().says(REPLACED)


def test_a_client_of_the_same_ca_is_no_member(cluster, tmp_path):
    pki = Pki(tmp_path)
    ca = pki.authority("ca")
    peers = [pki.issue(f"peer-{i}", ca, LOOPBACK) for i in range(3)]
    donor, victim, _ = [cluster.add_node(f"m{i}", scheme="https", args=[*FAST, *pki.flags([peer], [ca], "peer-")]) for i, peer in enumerate(peers)]
    cluster.start_new()
    ids = ids_of(victim)

    assert statuses(donor, ids, context=holding(pki, pki.issue("anybody", ca, extended_usage("client")))) == {403}
    assert statuses(donor, ids, "127.0.0.9", holding(pki, pki.issue("elsewhere", ca, names("IP:127.0.0.9")))) == {403}
    enable_auth(donor)
    assert statuses(donor, ids, context=holding(pki, pki.issue("alice", ca, LOOPBACK))) == {403}
    assert donor.says('"common-name":"alice"') and not donor.says("sending the db")
    assert_repairs(victim)


def test_members_whose_client_certificates_name_no_host(cluster, tmp_path):
    pki = Pki(tmp_path)
    ca = pki.authority("ca")
    flags = pki.flags([pki.issue("peer", ca, LOOPBACK, extended_usage("server"))], [ca], "peer-")
    clients = [pki.issue(f"outgoing-{i}", ca, extended_usage("client")) for i in range(3)]
    outgoing = [[f"--peer-client-cert-file={pki.file(own)}", f"--peer-client-key-file={own.key.path}"] for own in clients]
    donor, victim, _ = [cluster.add_node(f"m{i}", scheme="https", args=[*flags, *own]) for i, own in enumerate(outgoing)]
    cluster.start_new()
    ids = ids_of(victim)
    assert statuses(donor, ids, "127.0.0.9", holding(pki, clients[1])) == {403}
    assert_repairs(victim)


@pytest.mark.slow
@pytest.mark.parametrize("old", ["victim", "donors"])
def test_repair_beside_the_previous_release(old, cluster):
    previous = release_program("7bbe8a13", "engram")
    victim = cluster.start_new(3, programs=[previous, None, None] if old == "victim" else [None, previous, previous]).nodes[0]
    assert_repairs(victim)
