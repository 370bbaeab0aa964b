"""One entry has one effect on Engram and etcd members: random, extreme and malformed requests, and changes of auth.

ENGRAM_TEST_SEED repeats a run; ENGRAM_REQUESTS makes it longer.
"""
import os
import random

import pytest
import rig
from engram_testing import ENGRAM, b64, wait_for
from raw_grpc import field, successes
from server_testing import server_program

pytestmark = pytest.mark.usefixtures("without_autopilot")
KEYS = [b"a", b"b", b"c", b"d", b"\xff"]
EXTREMES = [-(2**63), -2, -1, 0, 1, 2**31, 2**32, 2**32 + 1, 2**63 - 1]
NINE = b"\xff" * 9
# Go's protobuf accepts these, as unknown fields or as a second form of a known one.
ODD_FIELDS = [b"\x78\x81\x80\x00", b"\x7d1234", b"\x7b\x08\x01\x7c", b"\x7b" * 150 + b"\x7c" * 150, b"\x0d1234", b"\x1112345678",
              b"\x7b\x80\x80\x80\x80\x10\x01\x7c", b"\xf8\xff\xff\xff\x0f\x01", b"\x78" + NINE + b"\x01", b"\x7a\x01\xff", b"\x82\x04\x00"]
# And these it does not.
BAD_FIELDS = [b"\x20" + NINE + b"\x02", b"\x78" + NINE + b"\x7f", b"\x7a" + b"\x80" * 9 + b"\x02", b"\xf8" + b"\x80" * 8 + b"\x02\x01", b"\x00\x01",
              b"\x7b\x00\x01\x7c", b"\x7b\x80\x80\x80\x80\x40\x01\x7c", b"\x7b\x78" + NINE + b"\x02\x7c", b"\x7b\x74", b"\x7b", b"\x7c", b"\x7e", b"\x7a\x05x"]


class Requests:
    """Encoded requests on a few keys and leases, so that they meet."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.revision = 1
        self.for_etcd = False
        self.for_etcd36 = False

    def message(self, *fields):
        """`fields` are (number, value, probability)."""
        parts = [field(number, value) for number, value, probability in fields if self.random.random() < probability]
        # etcd 3.6 lets a group with the wrong end into the log, and 3.7 members end on it too: a listed limit.
        bad = [bad for bad in BAD_FIELDS if not (self.for_etcd36 and bad.startswith(b"\x7b"))]
        for strange, probability in ((ODD_FIELDS, 0.05), (bad, 0.015), (parts, 0.03)):
            if strange and self.random.random() < probability:
                parts.insert(self.random.randint(0, len(parts)), self.random.choice(strange))
        return b"".join(parts)

    def number(self, low, high):
        return self.random.choice(EXTREMES) if self.random.random() < 0.15 else self.random.randint(low, high)

    def some_revision(self):
        return self.random.choice([-1, -2, self.number(self.revision - 8, self.revision + 2), self.revision])

    def interval(self, end_field):
        return (1, self.random.choice(KEYS), 1), (end_field, self.random.choice([*KEYS, b"\0", b""]), 0.4)

    def put(self):
        # etcd itself admits txns that it panics on, where a key is deleted and then put with one of the two "ignore" flags.
        ignore = 0 if self.for_etcd else 0.1
        return self.message((1, self.random.choice(KEYS), 0.99), (2, self.random.choice([b"", b"x", b"y"]), 0.7), (3, self.number(1, 3), 0.25),
                            (4, self.number(0, 1), 0.3), (5, self.number(1, 1), ignore), (6, self.number(1, 1), ignore))

    def delete(self):
        return self.message(*self.interval(2), (3, 1, 0.3))

    def range(self):
        return self.message(*self.interval(2), (3, self.number(0, 2), 0.3), (4, self.some_revision(), 0.5), (5, self.number(0, 2), 0.2),
                            (6, self.number(0, 4), 0.2), *((number, self.number(0, 1), 0.1) for number in range(7, 14)))

    def compare(self):
        target = self.random.randint(0, 4)
        operand = target if self.random.random() < 0.8 else self.random.randint(0, 4)
        value = self.random.choice([b"", b"x", b"y"]) if operand == 3 else self.random.choice([self.number(0, 3), self.some_revision()])
        (_, key, _), end = self.interval(64)
        return self.message((1, self.number(0, 4), 0.9), (2, self.number(target, target), 1), (3, key, 1), (4 + operand, value, 0.9), end)

    def operation(self, depth):
        makers = [(1, self.range), (2, self.put), (2, self.put), (3, self.delete)] + [(4, lambda: self.txn(depth + 1))] * (depth < 3)
        chosen = self.random.choices(makers, k=2 if self.random.random() < 0.05 else 1)  # two members of a oneof: the last counts
        return self.message(*((number, make(), 1) for number, make in chosen))

    def txn(self, depth=0):
        compares = [(1, self.compare(), 1) for _ in range(self.random.randint(0, 2))]
        return self.message(*compares, *((branch, self.operation(depth), 1) for branch in (2, 3) for _ in range(self.random.randint(0, 3))))

    def next(self):
        # Leases last longer than the test, and only alarms without an effect are raised.
        makers = [
            (12, "KV/Txn", self.txn), (4, "KV/Put", self.put), (1, "KV/DeleteRange", self.delete),
            (1, "KV/Compact", lambda: self.message((1, self.some_revision(), 1), (2, 1, 0.5))),
            (1, "Lease/LeaseGrant", lambda: self.message((1, self.random.choice([9000, 9_000_000_000, 9_000_000_001]), 1), (2, self.number(1, 3), 1))),
            (0.6, "Lease/LeaseRevoke", lambda: self.message((1, self.number(1, 3), 1))),
            (0.3, "Maintenance/Alarm", lambda: self.message((1, self.random.randint(0, 2), 1), (2, 5, 1), (3, self.random.choice([0, 7, -1]), 1))),
        ]
        _, method, make = self.random.choices(makers, [weight for weight, *_ in makers])[0]
        return method, make()


def state(node):
    """What must be equal on all members once they have applied the same entries."""
    revision = node.get("barrier")["header"]["revision"]
    hashed = node.ok("/v3/maintenance/hashkv", {"revision": revision})
    leases = sorted(lease["ID"] for lease in node.ok("/v3/lease/leases").get("leases", []))
    alarms = sorted((alarm.get("memberID", ""), str(alarm.get("alarm"))) for alarm in node.ok("/v3/maintenance/alarm").get("alarms", []))
    return revision, hashed["hash"], hashed.get("compact_revision"), leases, alarms


@pytest.mark.parametrize("part", ["etcd", "etcd-kubeadm"])
def test_random_and_malformed_requests_have_one_effect_on_all_members(part, seed, cluster):
    count = int(os.environ.get("ENGRAM_REQUESTS", 1000))
    requests = Requests(seed)
    cluster.start_new(3, programs=[ENGRAM, ENGRAM, rig.program(part, "etcd")], args=["--election-timeout=3000"])
    accepted = 0
    for number in range(1, count + 1):
        node = requests.random.choices(cluster.nodes, [2, 2, 1])[0]
        requests.for_etcd = node is cluster.nodes[2]
        requests.for_etcd36 = requests.for_etcd and part == "etcd-kubeadm"
        method, message = requests.next()
        print(number, node.name, method, message.hex())
        accepted += successes(node, method, message)
        assert not any(member.died() for member in cluster.nodes), f"a member ended by request {number}"
        requests.revision = int(node.get("barrier", serializable=True)["header"]["revision"])
        if number % 50 == 0:
            node.put("barrier", str(number))  # etcd cannot hash the revision that it has just compacted
            wait_for(f"equal members after request {number}", lambda: state(cluster.nodes[0]) == state(cluster.nodes[1]) == state(cluster.nodes[2]), 30)
    assert count * 0.3 < accepted < count * 0.9


def auth_state(node):
    users = {name: node.ok("/v3/auth/user/get", {"name": name}).get("roles") for name in node.ok("/v3/auth/user/list").get("users", [])}
    roles = {name: node.ok("/v3/auth/role/get", {"role": name}).get("perm") for name in node.ok("/v3/auth/role/list").get("roles", [])}
    return users, roles, node.ok("/v3/auth/status")["authRevision"]


def test_engram_members_store_users_and_roles_as_etcd_does(cluster):
    def permission(key, end="", kind="READ"):
        return {"name": "reader", "perm": {"key": b64(key), "range_end": b64(end), "permType": kind}}

    refused = [("enable", {}), ("user/delete", {"name": "nobody"}), ("user/add", {"name": "", "password": "x"}), ("role/delete", {"role": "none"}),
               ("user/grant", {"user": "alice", "role": "none"}), ("user/revoke", {"name": "alice", "role": "none"}), ("role/add", {"name": ""}),
               ("role/grant", permission("z", "a")), ("role/grant", {"name": "reader"}), ("role/revoke", {"role": "reader", "key": b64("none")}),
               ("user/changepw", {"name": "alice", "hashedPassword": "no base64"})]
    accepted = [("disable", {}), ("user/add", {"name": "root", "password": "first"}), ("user/add", {"name": "alice", "password": "x"}),
                ("user/add", {"name": "bob", "options": {"no_password": True}}), ("user/add", {"name": "gone", "password": "x"}),
                ("user/delete", {"name": "gone"}), ("user/changepw", {"name": "root", "password": "second"}),
                *(("role/add", {"name": role}) for role in ("reader", "brief", "admin")),
                *(("user/grant", {"user": user, "role": role}) for user in ("alice", "bob") for role in ("reader", "brief", "admin", "reader")),
                ("user/revoke", {"name": "bob", "role": "admin"}), ("role/delete", {"role": "brief"}),
                *(("role/grant", permission(*p)) for p in (("m",), ("a", "c"), ("a", "\0"), ("a", "c", "WRITE"), ("a", "\0", "WRITE"), ("q",))),
                ("role/revoke", {"role": "reader", "key": b64("q")})]
    etcd = server_program("etcd")
    cluster.start_new(3, programs=[etcd, ENGRAM, ENGRAM], args=["--bcrypt-cost=4"])
    reference, ours, _ = cluster.nodes
    for calls, succeed in ((refused, False), (accepted, True), (refused, False)):
        for path, request in calls:
            assert (reference.call(f"/v3/auth/{path}", request)[0] == 200) == succeed, (path, request)
    ours.put("still", "alive")
    cluster.check_equal(cluster.nodes)

    # etcd on what Engram has stored.
    ours.stop()
    ours.program = etcd
    ours.start()
    assert auth_state(ours) == auth_state(reference)
    cluster.nodes[2].stop()
    wait_for("a leader", lambda: ours.try_put("k", "v"))
    ours.ok("/v3/auth/user/grant", {"user": "root", "role": "root"})
    ours.ok("/v3/auth/enable")
    assert ours.ok("/v3/auth/authenticate", {"name": "root", "password": "second"})["token"]
