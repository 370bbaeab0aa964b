"""The rows of calls.py. A row prepares a server, and returns the work to measure, which returns its number of calls."""
import contextlib
import http.client
import itertools
import json
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from call_client import Connection
from engram_testing import Server, b64, free_port, wait_for
from raw_grpc import field, fields

Work = Callable[[], int]
VALUE = b"v" * 490
LEASE, SMALL_LEASE, BATCH = 1, 2, 100
ALL = field(1, b"/data/") + field(2, b"/data0")


def message(**numbered: bytes | int) -> bytes:
    """message(f1=b"key", f3=10)"""
    return b"".join(field(int(name[1:]), value) for name, value in numbered.items())


def value_of(response: bytes, number: int) -> bytes:
    return bytes(dict(fields(response))[number])


def header_number(response: bytes, number: int) -> int:
    return int(dict(fields(value_of(response, 1)))[number])


def key(number: int) -> bytes:
    return b"/data/%08d" % number


class Subject(contextlib.AbstractContextManager["Subject"]):
    """A server with its data."""

    def __init__(self, program: str, folder: Path, keys: int) -> None:
        self.keys, self.numbers = keys, itertools.count(1000)
        self.server = Server(folder, program, ["--bcrypt-cost=4", "--quota-backend-bytes=8000000000"])

    def __enter__(self) -> Subject:
        with contextlib.ExitStack() as stack:
            stack.callback(self.server.start(wait=False).kill)
            wait_for("the server", lambda: self.server.says("ready to serve client requests") and self.is_up())
            self.grpc = stack.enter_context(contextlib.closing(Connection(self.server.client_port)))
            self.grpc.calls("Lease/LeaseGrant", [message(f1=100000, f2=lease) for lease in (LEASE, SMALL_LEASE)])
            self.grpc.call("KV/Put", message(f1=b"/leased", f3=SMALL_LEASE))
            self.grpc.call("KV/Put", message(f1=b"/large", f2=VALUE * 2000))
            for turn in range(2):
                self.old_revision = self.revision()
                self.write([message(f1=key(n), f2=b"%010d" % ((n + turn) * 7919 % self.keys) + VALUE, f3=LEASE * (n % 2)) for n in range(self.keys)])
            self.grpc.call("Maintenance/Hash")  # which commits the db
            self.cleanup = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup.close()

    def is_up(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(self.server.http("GET", "/health")[0] == 200)
        return False

    def revision(self) -> int:
        return header_number(self.grpc.call("KV/Range", field(1, b"-")), 3)

    def write(self, puts: list[bytes]) -> None:
        self.grpc.calls("KV/Txn", [b"".join(field(2, field(2, put)) for put in puts[n:n + BATCH]) for n in range(0, len(puts), BATCH)], at_once=4)

    def spread(self, count: int = 200) -> list[bytes]:
        return [key(n * self.keys // count) for n in range(count)]

    def fresh(self, count: int = 50) -> list[int]:
        return list(itertools.islice(self.numbers, count))

    def work(self, method: str, requests: list[bytes], at_once: int = 50) -> Work:
        return lambda: len(self.grpc.calls(method, requests, at_once))


Row = Callable[[Subject], Work]
ROWS: dict[str, Row] = {}


def repeated(name: str, method: str, request: bytes = b"", count: int = 200) -> None:
    ROWS[name] = lambda s: s.work(method, [request] * count)


def per_key(name: str, method: str, request: Callable[[Subject, bytes], bytes]) -> None:
    ROWS[name] = lambda s: s.work(method, [request(s, k) for k in s.spread()])


def row(name: str) -> Callable[[Row], Row]:
    return lambda prepare: ROWS.setdefault(name, prepare)


# --- reads. Rows that need the history come before those that compact it. ---

def get_row(option: str, extra: bytes) -> None:
    per_key(f"get{option}", "KV/Range", lambda s, k: field(1, k) + extra)


for option, extra in {"": b"", "/serializable": field(7, 1), "/keys_only": field(8, 1), "/count_only": field(9, 1)}.items():
    get_row(option, extra)
ROWS["get/one_at_a_time"] = lambda s: s.work("KV/Range", [field(1, k) for k in s.spread()], at_once=1)
repeated("get/large", "KV/Range", field(1, b"/large"), 5)
per_key("get/revision", "KV/Range", lambda s, k: message(f1=k, f4=s.old_revision))
per_key("get/missing", "KV/Range", lambda s, k: field(1, k + b"x"))
for option, extra in {"all": b"", "all/keys_only": field(8, 1), "min_mod": message(f3=10, f10=5), "max_mod": message(f3=10, f11=1 << 40),
                      "min_create": message(f3=10, f12=5), "max_create": message(f3=10, f13=1 << 40), "descend": message(f3=10, f5=2),
                      **{f"sort_{target}{limited}": message(f3=limit, f5=1, f6=number) for limited, limit in (("/limit", 10), ("", 0))
                         for number, target in enumerate(("version", "create", "mod", "value"), 1)}}.items():
    repeated(f"range/{option}", "KV/Range", ALL + extra, 1)
for option, extra in {"descend": field(5, 2), "min_mod": field(10, 5), "sort_mod": message(f5=2, f6=3), "sort_create/limit": message(f3=1, f5=1, f6=2),
                      "sort_value": message(f5=1, f6=4)}.items():
    repeated(f"range/keys_only/{option}", "KV/Range", ALL + field(8, 1) + extra, 1)
repeated("range/limit_1", "KV/Range", ALL + field(3, 1), 10)
per_key("range/few", "KV/Range", lambda s, k: message(f1=k, f2=k[:-1] + b"~"))
per_key("stream/few", "KV/RangeStream", lambda s, k: message(f1=k, f2=k[:-1] + b"~"))
repeated("range/count_only", "KV/Range", ALL + field(9, 1), 10)
repeated("range/page", "KV/Range", ALL + field(3, 500), 10)
repeated("range/page/keys_only", "KV/Range", ALL + message(f3=500, f8=1), 10)
ROWS["range/page/revision"] = lambda s: s.work("KV/Range", [ALL + message(f3=500, f4=s.old_revision)] * 10)
ROWS["range/count_only/revision"] = lambda s: s.work("KV/Range", [ALL + message(f4=s.old_revision, f9=1)] * 10)
repeated("stream/all", "KV/RangeStream", ALL, 1)
repeated("stream/keys_only", "KV/RangeStream", ALL + field(8, 1), 1)
per_key("txn/read", "KV/Txn", lambda s, k: field(2, field(1, field(1, k))))
repeated("txn/compare_range", "KV/Txn", field(1, message(f1=1, f2=2, f3=b"/data/", f6=0, f64=b"/data0")), 1)
repeated("txn/compare_range/value", "KV/Txn", field(1, message(f1=3, f2=3, f3=b"/data/", f7=b"", f64=b"/data0")), 1)
ROWS["txn/100_gets"] = lambda s: s.work("KV/Txn", [b"".join(field(2, field(1, field(1, k))) for k in s.spread(BATCH))] * 5)
repeated("txn/read_all", "KV/Txn", field(2, field(1, ALL)), 1)


def watch(s: Subject, creations: list[bytes], events: int, writes: Sequence[bytes] = ()) -> int:
    """Starts the watchers on one stream, and waits for that many events in all."""
    stream = s.grpc.open("Watch/Watch")
    for creation in creations:
        s.grpc.send(stream, field(1, creation))
    waiting = len(creations)
    while waiting or events > 0:
        numbers = [number for number, _ in fields(s.grpc.receive(stream))]
        if 4 in numbers:
            raise RuntimeError("a watch was cancelled")
        waiting, events = waiting - numbers.count(3), events - numbers.count(11)
        if not waiting and writes:
            s.grpc.calls("KV/Put", writes)
            writes = ()
    s.grpc.cancel(stream)
    return len(creations)


def old_watch_rows(option: str, extra: bytes) -> None:
    ROWS[f"watch/old/keys{option}"] = lambda s: lambda: sum(
        watch(s, [message(f1=k, f3=s.old_revision + 1) + extra for k in s.spread()[n::4]], 50) for n in range(4))
    ROWS[f"watch/old/all{option}"] = lambda s: lambda: watch(s, [ALL + field(3, s.old_revision + 1) + extra], s.keys)


for option, extra in {"": b"", "/prev_kv": field(6, 1), "/filter": field(5, 1), "/fragment": field(8, 1)}.items():
    old_watch_rows(option, extra)
ROWS["watch/old/prefixes"] = lambda s: lambda: sum(
    watch(s, [message(f1=k, f2=k + b"x", f3=s.old_revision + 1) for k in s.spread()[n::4]], 50) for n in range(4))
ROWS["watch/old/prefixes/in_turn"] = lambda s: lambda: sum(watch(s, [message(f1=k, f2=k + b"x", f3=s.old_revision + 1)], 1) for k in s.spread(3))
ROWS["watch/create"] = lambda s: lambda: watch(s, [field(1, k) for k in s.spread()], 0)
ROWS["watch/create/progress_notify"] = lambda s: lambda: watch(s, [message(f1=k, f4=1) for k in s.spread()], 0)


def exchanges(s: Subject, method: str, requests: list[bytes]) -> int:
    """Requests on one stream that have a response each."""
    stream = s.grpc.open(method)
    for request in requests:
        s.grpc.send(stream, request)
        if s.grpc.receive(stream) is None:
            raise RuntimeError(f"{method} has ended")
    s.grpc.cancel(stream)
    return len(requests)


def first_responses(s: Subject, method: str, request: bytes, count: int = 50) -> int:
    """Opens streams that do not end, each until its first response."""
    for _ in range(count):
        stream = s.grpc.open(method)
        s.grpc.send(stream, request, last=True)
        if s.grpc.receive(stream) is None:
            raise RuntimeError(f"{method} has ended")
        s.grpc.cancel(stream)
    return count


ROWS["watch/cancel"] = lambda s: lambda: exchanges(s, "Watch/Watch", [field(1, message(f1=b"k", f7=9)), field(2, field(1, 9))] * 50)
ROWS["watch/progress"] = lambda s: lambda: exchanges(s, "Watch/Watch", [field(1, field(1, b"k"))] + [field(3, b"")] * 100)
ROWS["lease/keep_alive"] = lambda s: lambda: exchanges(s, "Lease/LeaseKeepAlive", [field(1, LEASE)] * 200)
repeated("lease/ttl", "Lease/LeaseTimeToLive", field(1, LEASE))
repeated("lease/ttl/one_key", "Lease/LeaseTimeToLive", message(f1=SMALL_LEASE, f2=1))
repeated("lease/ttl/keys", "Lease/LeaseTimeToLive", message(f1=LEASE, f2=1), 1)
repeated("member/list", "Cluster/MemberList")
repeated("member/list/linearizable", "Cluster/MemberList", field(1, 1))
repeated("status", "Maintenance/Status")
repeated("alarm/list", "Maintenance/Alarm")
for method in ("Check", "List"):
    repeated(f"health/{method.lower()}", f"grpc.health.v1.Health/{method}")
ROWS["health/watch"] = lambda s: lambda: first_responses(s, "grpc.health.v1.Health/Watch", b"")
repeated("hash", "Maintenance/Hash", count=1)
repeated("hashkv", "Maintenance/HashKV", count=1)
ROWS["hashkv/revision"] = lambda s: s.work("Maintenance/HashKV", [field(1, s.old_revision)])
repeated("snapshot", "Maintenance/Snapshot", count=1)


def over_http(name: str, path: str, body: dict[str, object] | None = None, count: int = 50, headers: dict[str, str] | None = None) -> None:
    def work(s: Subject) -> int:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", s.server.client_port, timeout=120)) as connection:
            for _ in range(count):
                connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers or {})
                response = connection.getresponse()
                text = response.read()
                if response.status != 200:
                    raise RuntimeError(f"{path}: {response.status} {text[:200]!r}")
        return count
    ROWS[name] = lambda s: lambda: work(s)


JSON_ALL = {"key": b64("/data/"), "range_end": b64("/data0")}
over_http("http/metrics", "/metrics", count=10)
over_http("http/metrics/gzip", "/metrics", count=10, headers={"Accept-Encoding": "gzip"})
for page in ("health", "readyz", "livez", "version"):
    over_http(f"http/{page}", f"/{page}")
over_http("json/get", "/v3/kv/range", {"key": b64(key(0))})
over_http("json/page", "/v3/kv/range", {**JSON_ALL, "limit": 500}, 5)
over_http("json/all", "/v3/kv/range", JSON_ALL, 1)
over_http("json/all/keys_only", "/v3/kv/range", {**JSON_ALL, "keys_only": True}, 1)
over_http("json/get/large", "/v3/kv/range", {"key": b64("/large")}, 2)
over_http("json/lease/keys", "/v3/lease/timetolive", {"ID": LEASE, "keys": True}, 1)
over_http("json/lease/keep_alive", "/v3/lease/keepalive", {"ID": LEASE})
over_http("json/status", "/v3/maintenance/status", {})
over_http("json/snapshot", "/v3/maintenance/snapshot", {}, 1)


@row("json/watch/old/all")
def json_watch(s: Subject) -> Work:
    def work() -> int:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", s.server.client_port, timeout=120)) as connection:
            connection.request("POST", "/v3/watch", json.dumps({"create_request": {**JSON_ALL, "start_revision": s.old_revision + 1}}))
            response, events = connection.getresponse(), 0
            while events < s.keys:
                events += len(json.loads(response.readline())["result"].get("events", ()))
        return 1
    return work


# --- writes, outside /data/ ---

def guarded_put_row(target: str, compared: bytes) -> None:
    per_key(f"txn/if_{target}", "KV/Txn", lambda s, k:
            field(1, message(f1=3, f3=k) + compared) + field(2, field(2, message(f1=b"/put", f2=VALUE))) + field(3, field(1, field(1, k))))


over_http("json/put", "/v3/kv/put", {"key": b64("/put"), "value": b64(VALUE)})
over_http("json/put/large", "/v3/kv/put", {"key": b64("/put"), "value": b64(VALUE * 2000)}, 2)
over_http("json/txn", "/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"/put/{n}"), "value": b64(VALUE)}} for n in range(BATCH)]}, 5)
for option, extra in {"": field(2, VALUE), "/lease": message(f2=VALUE, f3=SMALL_LEASE), "/prev_kv": message(f2=VALUE, f4=1), "/ignore_value": field(5, 1),
                      "/ignore_lease": message(f2=VALUE, f6=1)}.items():
    repeated(f"put{option}", "KV/Put", field(1, b"/leased") + extra)
ROWS["put/one_at_a_time"] = lambda s: s.work("KV/Put", [message(f1=b"/put", f2=VALUE)] * 50, at_once=1)
repeated("put/large", "KV/Put", message(f1=b"/put", f2=VALUE * 2000), 2)
for target, compared in {"version": message(f2=0, f4=0), "create": message(f2=1, f5=0), "mod": message(f2=2, f6=0), "value": message(f2=3, f7=b""),
                         "lease": message(f2=4, f8=-1)}.items():
    guarded_put_row(target, compared)
repeated("txn/nested", "KV/Txn", field(2, field(4, field(2, field(2, message(f1=b"/put", f2=VALUE))))))
repeated("txn/put,read_all", "KV/Txn", field(2, field(2, field(1, b"/put"))) + field(2, field(1, ALL)), 1)
repeated("txn/100_puts", "KV/Txn", b"".join(field(2, field(2, message(f1=b"/put/%d" % n, f2=VALUE))) for n in range(BATCH)), 5)
ROWS["watch/live"] = lambda s: lambda: watch(s, [field(1, b"/put")] * 50, 50 * 50, [message(f1=b"/put", f2=VALUE)] * 50)
ROWS["watch/live/prev_kv"] = lambda s: lambda: watch(s, [message(f1=b"/put", f6=1)] * 50, 50 * 50, [message(f1=b"/put", f2=VALUE)] * 50)


def doomed(s: Subject, count: int, lease: int = 0) -> list[bytes]:
    keys = [b"/doomed/%d" % n for n in range(count)]
    s.write([message(f1=k, f2=VALUE, f3=lease) for k in keys])
    return keys


def leases(s: Subject, count: int = 50) -> list[int]:
    numbers = s.fresh(count)
    s.grpc.calls("Lease/LeaseGrant", [message(f1=100000, f2=n) for n in numbers])
    return numbers


def delete_rows(option: str, extra: bytes) -> None:
    ROWS[f"delete{option}"] = lambda s: s.work("KV/DeleteRange", [field(1, k) + extra for k in doomed(s, 200)])
    ROWS[f"delete/range{option}"] = lambda s: s.work("KV/DeleteRange", [message(f1=doomed(s, s.keys // 10)[0], f2=b"/doomed0") + extra])


delete_rows("", b"")
delete_rows("/prev_kv", field(3, 1))
ROWS["lease/revoke"] = lambda s: s.work("Lease/LeaseRevoke", [field(1, n) for n in leases(s)])


@row("lease/revoke/keys")
def revoke_keys(s: Subject) -> Work:
    lease, = leases(s, 1)
    doomed(s, s.keys // 10, lease)
    return s.work("Lease/LeaseRevoke", [field(1, lease)])


def undone(s: Subject, method: str, requests: list[bytes], undo: str, undoing: Callable[[bytes], bytes]) -> Work:
    """Each call, and then the one that takes it back."""
    return lambda: 2 * len(s.grpc.calls(undo, [undoing(response) for response in s.grpc.calls(method, requests)]))


@row("lease/list")
def list_leases(s: Subject) -> Work:
    leases(s, s.keys // 10 - sum(number == 2 for number, _ in fields(s.grpc.call("Lease/LeaseLeases"))))
    return s.work("Lease/LeaseLeases", [b""] * 5)


ROWS["lease/grant"] = lambda s: s.work("Lease/LeaseGrant", [message(f1=100000, f2=n) for n in s.fresh()])
ROWS["lock,unlock"] = lambda s: undone(s, "v3lockpb.Lock/Lock", [message(f1=b"/lock/%d" % n, f2=SMALL_LEASE) for n in s.fresh()],
                                       "v3lockpb.Lock/Unlock", lambda response: field(1, value_of(response, 2)))
ELECTION = "v3electionpb.Election"
ROWS["election/campaign,resign"] = lambda s: undone(s, f"{ELECTION}/Campaign", [message(f1=b"/vote/%d" % n, f2=SMALL_LEASE) for n in s.fresh()],
                                                    f"{ELECTION}/Resign", lambda response: field(1, value_of(response, 2)))


def elected(s: Subject) -> bytes:
    return value_of(s.grpc.call(f"{ELECTION}/Campaign", message(f1=b"/elected", f2=SMALL_LEASE, f3=b"v")), 2)


ROWS["election/proclaim"] = lambda s: s.work(f"{ELECTION}/Proclaim", [message(f1=elected(s), f2=b"v")] * 50)
ROWS["election/leader"] = lambda s: s.work(f"{ELECTION}/Leader", [field(1, value_of(elected(s), 1))] * 50)


@row("election/observe")
def observe(s: Subject) -> Work:
    request = field(1, value_of(elected(s), 1))
    return lambda: first_responses(s, f"{ELECTION}/Observe", request)


def own_id(s: Subject) -> int:
    return header_number(s.grpc.call("Maintenance/Status"), 2)


ROWS["member/update"] = lambda s: s.work("Cluster/MemberUpdate", [message(f1=own_id(s), f2=b"http://127.0.0.1:%d" % s.server.peer_port)] * 10, at_once=1)
ROWS["member/add,remove"] = lambda s: undone(s, "Cluster/MemberAdd", [message(f1=b"http://127.0.0.1:%d" % free_port(), f2=1)],
                                             "Cluster/MemberRemove", lambda response: field(1, int(dict(fields(value_of(response, 2)))[1])))
ROWS["move_leader/to_itself"] = lambda s: s.work("Maintenance/MoveLeader", [field(1, own_id(s))] * 50)
ROWS["alarm/disarm"] = lambda s: s.work("Maintenance/Alarm", [message(f1=2, f2=1, f3=1)] * 50)
ROWS["alarm/raise,disarm"] = lambda s: undone(s, "Maintenance/Alarm", [message(f1=1, f2=own_id(s), f3=1)], "Maintenance/Alarm",
                                              lambda response: message(f1=2, f2=header_number(response, 2), f3=1))
repeated("downgrade/validate", "Maintenance/Downgrade", field(2, b"3.6"), 50)


def in_turn(s: Subject, calls: Callable[[bytes], Iterator[tuple[str, bytes]]]) -> Work:
    """For calls that need each other. `calls` gets a new name."""
    sequence = [call for n in s.fresh(5) for call in calls(b"name-%d" % n)]
    return lambda: len([s.grpc.call(f"Auth/{method}", request) for method, request in sequence])


def life_of_user(name: bytes) -> Iterator[tuple[str, bytes]]:
    yield from (("UserAdd", message(f1=name, f2=b"a")), ("UserChangePassword", message(f1=name, f2=b"b")), ("UserGrantRole", message(f1=name, f2=b"root")),
                ("UserGet", field(1, name)), ("UserList", b""), ("UserRevokeRole", message(f1=name, f2=b"root")), ("UserDelete", field(1, name)))


def life_of_role(name: bytes) -> Iterator[tuple[str, bytes]]:
    yield from (("RoleAdd", field(1, name)), ("RoleGrantPermission", message(f1=name, f2=message(f1=2, f2=b"a", f3=b"b"))), ("RoleGet", field(1, name)),
                ("RoleList", b""), ("RoleRevokePermission", message(f1=name, f2=b"a", f3=b"b")), ("RoleDelete", field(1, name)))


ROWS["auth/user/each_call"] = lambda s: in_turn(s, life_of_user)
ROWS["auth/role/each_call"] = lambda s: in_turn(s, life_of_role)
repeated("auth/status", "Auth/AuthStatus", count=50)


@row("auth/enable,log_in,disable")
def log_in(s: Subject) -> Work:
    root = message(f1=b"root", f2=b"root")
    if (2, b"root") not in fields(s.grpc.call("Auth/UserList")):
        s.grpc.call("Auth/UserAdd", root)
        s.grpc.call("Auth/UserGrantRole", root)

    def work() -> int:
        s.grpc.call("Auth/AuthEnable")
        s.grpc.token = value_of(s.grpc.call("Auth/Authenticate", root), 2)
        s.grpc.call("Auth/AuthDisable")
        s.grpc.token = b""
        return 3
    return work


@row("compact/physical")
def compact(s: Subject) -> Work:
    doomed(s, s.keys // 10)
    return s.work("KV/Compact", [message(f1=s.revision(), f2=1)])


repeated("defragment", "Maintenance/Defragment", count=1)
