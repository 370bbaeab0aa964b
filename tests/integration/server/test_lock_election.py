"""The Lock and Election services. Tests with a `kind` run on etcd too, which shows that they expect what etcd does."""
import contextlib
import http.client
import json
import os
import signal
import subprocess

import pytest
from engram_testing import BIN, b64, wait_for
from server_testing import Stream, server_program


@pytest.fixture(params=["engram", "etcd"])
def kind(request):
    return request.param


@pytest.fixture
def server(kind, new_member):
    return new_member(server_program(kind), args=["--unsafe-no-fsync"])


class Pending:
    """A call whose response is read later."""

    def __init__(self, server, path, request, headers=None):
        self.connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=90)
        self.connection.request("POST", path, json.dumps(request), headers or {})

    def result(self):
        with contextlib.closing(self.connection):
            return json.loads(self.connection.getresponse().read())


def grant(server, lease):
    server.ok("/v3/lease/grant", {"ID": lease, "TTL": 600})
    return lease


def queued(server, name):
    return int(server.get(f"{name}/", f"{name}0", count_only=True).get("count", 0))


def enqueue(server, path, name, lease, **more):
    before = queued(server, name)
    pending = Pending(server, path, {"name": b64(name), "lease": grant(server, lease), **more})
    wait_for("the waiter's key", lambda: queued(server, name) > before)
    return pending


def error_of(server, path, request):
    body = server.call(path, request)[1]
    assert body["code"] == 2, body
    return body["message"]


def test_errors_and_edge_values(server):
    assert error_of(server, "/v3/lock/lock", {"name": b64("a"), "lease": 7}) == "etcdserver: requested lease not found"
    assert error_of(server, "/v3/lock/unlock", {}) == "etcdserver: key is not provided"
    assert error_of(server, "/v3/election/leader", {"name": b64("a")}) == "election: no leader"
    for method in ("proclaim", "resign"):
        assert error_of(server, f"/v3/election/{method}", {}) == '"leader" field must be provided'
    server.ok("/v3/lock/unlock", {"key": b64("absent")})

    for name, lease, key in (("a", 0x55, "a/55"), ("", 0x56, "/56"), ("b", -26, "b/-1a")):
        request = {"name": b64(name), "lease": grant(server, lease)}
        assert [server.ok("/v3/lock/lock", request)["key"] for _ in range(2)] == [b64(key)] * 2
    server.ok("/v3/lock/lock", {"name": b64("c")})
    (kv,) = server.get("c/", "c0")["kvs"]
    assert server.ok("/v3/lease/timetolive", {"ID": kv["lease"]})["grantedTTL"] == "60"


def test_waiters_own_in_order_and_one_that_leaves_is_removed(server):
    # Leases descend, so that the order of keys is not the order of arrival.
    first, leaves, second, third = (enqueue(server, "/v3/lock/lock", "l", lease) for lease in (9, 8, 7, 6))
    leaves.connection.close()
    wait_for("the canceled waiter's key to go", lambda: queued(server, "l") == 3)
    released = server.ok("/v3/lock/unlock", {"key": first.result()["key"]})["header"]["revision"]
    owner = second.result()
    assert (owner["key"], owner["header"]["revision"]) == (b64("l/7"), released)
    revoked = server.ok("/v3/lease/revoke", {"ID": 7})["header"]["revision"]
    owner = third.result()
    assert (owner["key"], owner["header"]["revision"]) == (b64("l/6"), revoked)


def test_campaign_proclaim_observe_resign(server):
    first = enqueue(server, "/v3/election/campaign", "e", 2, value=b64("one")).result()["leader"]
    assert first == {"name": b64("e"), "key": b64("e/2"), "rev": "2", "lease": "2"}
    with Stream(server, "/v3/election/observe", {"name": b64("e")}, half_close=True) as observer:
        def observed():
            return observer.next()["result"]["kv"]["value"]

        assert observed() == b64("one")
        second = enqueue(server, "/v3/election/campaign", "e", 1, value=b64("other"))
        server.ok("/v3/election/proclaim", {"leader": first, "value": b64("two")})
        assert observed() == b64("two")
        assert server.ok("/v3/election/campaign", {"name": b64("e"), "lease": 2, "value": b64("three")})["leader"] == first
        assert observed() == server.ok("/v3/election/leader", {"name": b64("e")})["kv"]["value"] == b64("three")

        for _ in range(2):
            server.ok("/v3/election/resign", {"leader": first})
        assert observed() == b64("other")
        assert error_of(server, "/v3/election/proclaim", {"leader": first}) == "election: not leader"
        server.ok("/v3/election/resign", {"leader": second.result()["leader"]})
        enqueue(server, "/v3/election/campaign", "e", 3, value=b64("last")).result()
        assert observed() == b64("last")


@pytest.mark.parametrize(("path", "message"), [("/v3/lock/lock", "mutex: session is expired"), ("/v3/election/campaign", "election: not leader")])
def test_a_waiter_whose_lease_ends_fails_at_once(path, message, new_member):
    server = new_member(args=["--unsafe-no-fsync"])
    enqueue(server, path, "q", 1).result()
    waiter = enqueue(server, path, "q", 2)
    server.ok("/v3/lease/revoke", {"ID": 2})
    assert waiter.result()["message"] == message


def test_waiters_hold_no_threads_and_leave_no_watchers(new_member):
    server = new_member(args=["--unsafe-no-fsync"])
    def threads():
        return len(os.listdir(f"/proc/{server.process.pid}/task"))

    before = threads()
    waiters = [enqueue(server, "/v3/lock/lock", "l", lease) for lease in range(1, 101)]
    assert threads() < before + 20
    for waiter in waiters[:50]:
        server.ok("/v3/lock/unlock", {"key": waiter.result()["key"]})
    waiters[50].result()
    with Stream(server, "/v3/election/observe", {"name": b64("l")}, half_close=True) as observer:
        observer.next()
    for waiter in waiters[51:]:
        waiter.connection.close()
    wait_for("only the owner to be left", lambda: queued(server, "l") == 1)
    wait_for("no watchers", lambda: b"\netcd_debugging_mvcc_watcher_total 0\n" in server.http("GET", "/metrics")[2])


def test_a_lock_is_shared_between_members_and_with_client_side_locks(cluster):
    one, two, three = cluster.start_new(3, programs=[None, None, server_program("etcd")]).nodes
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={one.endpoint}", "lock", "--ttl=600", "l"], stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline().startswith(b"l/")
            waiters = [enqueue(node, "/v3/lock/lock", "l", lease) for lease, node in enumerate((two, three, one), 1)]
        finally:
            holder.terminate()
    for waiter in waiters:
        key = waiter.result()["key"]
        assert one.ok("/v3/election/leader", {"name": b64("l")})["kv"]["key"] == key
        one.ok("/v3/lock/unlock", {"key": key})


def test_a_member_stops_cleanly_under_waiters_and_observers(new_member):
    server = new_member(args=["--unsafe-no-fsync"])
    waiters = [enqueue(server, "/v3/lock/lock", "l", lease) for lease in range(1, 11)]
    with Stream(server, "/v3/election/observe", {"name": b64("l")}, half_close=True) as observer:
        observer.next()
        assert server.stop() == -signal.SIGTERM
    assert waiters[0].result()["key"] == server.start().get("l/1")["kvs"][0]["key"]


def test_with_auth_a_waiter_that_leaves_is_removed_too(new_member):
    server = new_member(args=["--unsafe-no-fsync"])
    enqueue(server, "/v3/lock/lock", "l", 1).result()
    server.ok("/v3/auth/user/add", {"name": "root", "password": "p"})
    server.ok("/v3/auth/user/grant", {"user": "root", "role": "root"})
    server.ok("/v3/auth/enable")
    assert error_of(server, "/v3/lock/lock", {"name": b64("l"), "lease": 1}) == "etcdserver: user name is empty"
    headers = {"Authorization": server.ok("/v3/auth/authenticate", {"name": "root", "password": "p"})["token"]}

    def count():
        return json.loads(server.http("POST", "/v3/kv/range", json.dumps({"key": b64("l/"), "range_end": b64("l0")}), headers)[2])["count"]

    waiter = Pending(server, "/v3/lock/lock", {"name": b64("l")}, headers)
    wait_for("the waiter's key", lambda: count() == "2")
    waiter.connection.close()
    wait_for("its removal", lambda: count() == "1", seconds=50)  # before its lease ends
