"""Every gateway route as nobody, with a bad token, as a user without the right, as one with it and as root. Engram and etcd must both give what the
table says. tests/interop/differential does the same over gRPC, and compares whole responses."""
import re

import pytest
from auth_testing import FAST, Caller, enable_auth, log_in, span
from engram_testing import ROOT, b64
from server_testing import Stream, server_program

DENIED, EMPTY, INVALID = "permission denied", "user name is empty", "invalid auth token"
# Who is let in: bob has no rights on the keys used here, alice has.
CALLERS = ["nobody", "forger", "bob", "alice", "root"]
OPEN, USER, ALICE, ADMIN = CALLERS, CALLERS[2:], CALLERS[3:], CALLERS[4:]
ALICES_LEASE, ROOTS_LEASE, EMPTY_LEASE = 1, 2, 3
STALE_LEADER = {"name": b64("a/vote"), "key": b64("a/vote/1"), "rev": 1, "lease": ALICES_LEASE}


def nested(op):
    """An operation three txns deep, in branches that are not taken."""
    return {"success": [{"request_put": span("a/1")}], "failure": [{"request_txn": {"failure": [{"request_txn": {"failure": [op]}}]}}]}


# Route, request, who is let in, and the error that those get.
TABLE = [
    ("kv/range", span("a/1"), ALICE), ("kv/range", {**span("a/", "a0"), "serializable": True}, ALICE), ("kv/range", span("a/", "a1"), ADMIN),
    ("kv/range", span("a/", "\0"), ADMIN), ("kv/range", {**span("\0", "\0"), "count_only": True}, ADMIN), ("kv/range", span("write-only"), ADMIN),
    ("kv/range", span("a/2", "a/1"), ALICE), ("kv/range", span("z", "\0"), ALICE),
    ("kv/put", span("a/1"), ALICE), ("kv/put", span("read-only"), ADMIN), ("kv/put", span("write-only"), ALICE),
    ("kv/put", {**span("write-only"), "prev_kv": True}, ADMIN), ("kv/put", {**span("a/1"), "lease": ALICES_LEASE}, ALICE),
    ("kv/put", {**span("a/2"), "lease": ROOTS_LEASE}, ADMIN),
    ("kv/deleterange", span("a/3", "a/4"), ALICE), ("kv/deleterange", span("z", "\0"), ADMIN),
    ("kv/deleterange", {**span("write-only"), "prev_kv": True}, ADMIN),
    ("kv/txn", {"compare": [span("a/1")]}, ALICE), ("kv/txn", {"compare": [span("a/", "\0")]}, ADMIN),
    ("kv/txn", {"failure": [{"request_range": span("b")}]}, ADMIN),
    ("kv/txn", nested({"request_put": span("a/5")}), ALICE), ("kv/txn", nested({"request_put": span("b")}), ADMIN),
    ("kv/txn", nested({"request_range": span("b")}), ADMIN), ("kv/txn", nested({"request_delete_range": span("read-only")}), ADMIN),
    ("kv/txn", nested({"request_txn": {"compare": [span("b")]}}), ADMIN), ("kv/txn", nested({"request_put": {**span("a/5"), "lease": ROOTS_LEASE}}), ADMIN),
    ("kv/txn", nested({"request_put": {**span("write-only"), "prev_kv": True}}), ADMIN),
    ("kv/txn", nested({"request_delete_range": {**span("write-only"), "prev_kv": True}}), ADMIN),
    ("kv/compaction", {"revision": 2}, ADMIN),
    ("watch", {"create_request": span("a/", "a0")}, ALICE), ("watch", {"create_request": span("a/", "\0")}, ADMIN), ("watch", {"create_request": {}}, ADMIN),
    ("lease/grant", {"TTL": 600}, USER), ("lease/keepalive", {"ID": ALICES_LEASE}, ALICE), ("lease/keepalive", {"ID": ROOTS_LEASE}, ADMIN),
    ("lease/keepalive", {"ID": EMPTY_LEASE}, USER),
    *(row for lease in ("lease", "kv/lease") for row in (
        (f"{lease}/timetolive", {"ID": ROOTS_LEASE}, USER), (f"{lease}/timetolive", {"ID": ALICES_LEASE, "keys": True}, ALICE),
        (f"{lease}/timetolive", {"ID": ROOTS_LEASE, "keys": True}, ADMIN), (f"{lease}/leases", {}, ADMIN),
        (f"{lease}/revoke", {"ID": 404}, USER, "requested lease not found"))),
    ("lease/revoke", {"ID": ROOTS_LEASE}, ADMIN),
    ("cluster/member/list", {"linearizable": True}, USER), ("cluster/member/remove", {"ID": 1}, ADMIN, "member not found"),
    ("cluster/member/update", {"ID": 1, "peerURLs": ["http://127.0.0.1:1"]}, ADMIN, "member not found"),
    ("cluster/member/promote", {"ID": 1}, ADMIN, "member not found"),
    ("cluster/member/add", {"peerURLs": "OWN", "isLearner": True}, ADMIN, "Peer URLs already exists"),
    ("maintenance/status", {}, USER), ("maintenance/alarm", {"action": "GET"}, USER), ("maintenance/alarm", {"action": "ACTIVATE"}, ADMIN),
    ("maintenance/alarm", {"action": "DEACTIVATE"}, ADMIN), ("maintenance/defragment", {}, ADMIN), ("maintenance/hash", {}, ADMIN),
    ("maintenance/hashkv", {}, ADMIN), ("maintenance/snapshot", {}, ADMIN),
    ("maintenance/transfer-leadership", {"targetID": 1}, ADMIN, "bad leader transferee"),
    ("maintenance/downgrade", {"action": "VALIDATE", "version": "3.1"}, ADMIN, "invalid downgrade target version"),
    ("lock/lock", {"name": b64("a/lock"), "lease": ALICES_LEASE}, ALICE), ("lock/lock", {"name": b64("b"), "lease": EMPTY_LEASE}, ADMIN),
    ("lock/unlock", {"key": b64("a/lock/1")}, ALICE), ("election/campaign", {"name": b64("a/vote"), "lease": ALICES_LEASE}, ALICE),
    ("election/leader", {"name": b64("a/vote")}, ALICE), ("election/observe", {"name": b64("a/vote")}, ALICE),
    ("election/proclaim", {"leader": STALE_LEADER}, ALICE, "election: not leader"), ("election/resign", {"leader": STALE_LEADER}, ALICE),
    ("auth/authenticate", {"name": "bob", "password": "bob-password"}, OPEN), ("auth/status", {}, ["nobody", *USER]), ("auth/enable", {}, ADMIN),
    ("auth/user/add", {"name": "u", "password": "p"}, ADMIN), ("auth/user/changepw", {"name": "u", "password": "q"}, ADMIN),
    ("auth/user/changepw", {"name": "alice", "hashedPassword": "?"}, ADMIN, "auth: authentication failed, password was given for no password user"),
    ("auth/role/add", {"name": "r"}, ADMIN), ("auth/role/grant", {"name": "r", "perm": span("k")}, ADMIN),
    ("auth/user/grant", {"user": "u", "role": "r"}, ADMIN),
    ("auth/user/get", {"name": "alice"}, ALICE), ("auth/user/get", {"name": "u"}, ADMIN), ("auth/user/list", {}, ADMIN),
    ("auth/role/get", {"role": "alice"}, ALICE), ("auth/role/get", {"role": "r"}, ADMIN), ("auth/role/list", {}, ADMIN),
    ("auth/role/revoke", {"role": "r", **span("k")}, ADMIN), ("auth/user/revoke", {"name": "u", "role": "r"}, ADMIN),
    ("auth/role/delete", {"role": "r"}, ADMIN), ("auth/user/delete", {"name": "u"}, ADMIN),
    ("auth/user/delete", {"name": "root"}, ADMIN, "invalid auth management"), ("auth/role/delete", {"role": "root"}, ADMIN, "invalid auth management"),
    ("auth/user/revoke", {"name": "root", "role": "root"}, ADMIN, "invalid auth management"), ("auth/disable", {}, ADMIN),
]


def outcome(caller, route, request):
    """The error, or "". Of a stream that does not end by itself, that of its first message."""
    if route not in ("watch", "election/observe"):
        return caller.error(route, request)
    with Stream(caller.server, f"/v3/{route}", request, caller.headers, half_close=True) as stream:
        message = stream.next()
    if message is None:
        return "empty"
    return (message["error"]["message"] if "error" in message else message["result"].get("cancel_reason", "")).rpartition("etcdserver: ")[2]


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_r40_r41_each_route_lets_in_only_who_may(kind, new_member):
    server = new_member(program=server_program(kind), args=[*FAST, "--unsafe-no-fsync"])
    enable_auth(server)
    root = log_in(server, "root")
    root.add_user("bob", ("READWRITE", "bob"))
    for permission in (("READ", "read-only"), ("WRITE", "write-only"), ("READ", "z", "\0")):
        root.grant("alice", *permission)
    for lease, key in ((ALICES_LEASE, "a/leased"), (ROOTS_LEASE, "secret"), (EMPTY_LEASE, None)):
        root.ok("lease/grant", {"ID": lease, "TTL": 3600})
        if key:
            root.ok("kv/put", {"key": b64(key), "lease": lease})
    callers = [Caller(server), Caller(server, "forged.1"), log_in(server, "bob"), log_in(server, "alice"), root]
    for path in ("/health", "/livez", "/readyz", "/metrics", "/version", "/debug/vars"):
        assert server.http("GET", path)[0] == 200, path

    wrong = []
    for route, request, let_in, *error in TABLE:
        if request.get("peerURLs") == "OWN":
            request = {**request, "peerURLs": [f"http://127.0.0.1:{server.peer_port}"]}
        for name, caller in zip(CALLERS, callers, strict=True):
            expected = "".join(error) if name in let_in else {"nobody": EMPTY, "forger": INVALID}.get(name, DENIED)
            if kind == "etcd" and route == "election/observe" and expected:
                expected = "empty"  # docs/differences.md
            if (got := outcome(caller, route, request)) != expected:
                wrong.append(f"{name} {route} {request}: {got!r}, not {expected!r}")
    assert not wrong, "\n".join(wrong)


def test_the_table_has_every_route():
    routes = set(re.findall(r'{"/v3/([a-z/-]+)", "', (ROOT / "src/server/api/gateway.cc").read_text()))
    assert routes == {row[0] for row in TABLE}
