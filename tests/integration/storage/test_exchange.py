"""Data directories and snapshots change hands between Engram and real etcd servers, in both directions.

A writer works on a directory under load (puts, transactions, deletions, leases, compactions) and is killed at a random moment.
Then an etcd 3.7.3 and an Engram server each open a copy: both must have everything the writer acknowledged, the same keys,
leases and revision, and the same HashKV at the compacted revision, the newest, and random ones between, before and after one
more restart. Then the directory passes to the next writer.

Environment: ENGRAM_TEST_SEED, ENGRAM_EXCHANGE_ROUNDS (default 1; the longer mode uses more)
"""
import base64
import http.client
import json
import os
import random
import shutil
import subprocess
import threading
from pathlib import Path

import pytest
from engram_testing import BIN, ENGRAM, Server, b64, scratch, wait_for
from rig import program

SEED = int(os.environ.get("ENGRAM_TEST_SEED") or random.SystemRandom().randrange(1 << 32))
ROUNDS = int(os.environ.get("ENGRAM_EXCHANGE_ROUNDS") or 1)
OPERATIONS = 250 * ROUNDS
ENGRAMUTL = f"{BIN}/engramutl"
HASHES = 20
programs = {"engram": ENGRAM}


@pytest.fixture(autouse=True)
def find_programs():
    print(f"ENGRAM_TEST_SEED={SEED}")
    for part, names in (("etcd", ("etcd", "etcdctl", "etcdutl")), ("etcd-last-release", ("etcd-last-release",))):
        programs.update({name: program(part, name) for name in names})


def server_on(kind, folder, **more):
    # Few entries between snapshots of the log, so that several come within a run and old segments are released.
    return Server(folder, program=programs[kind], args=["--snapshot-count=150"], **more)


class Load(threading.Thread):
    """One client that keeps a model of what was acknowledged, and of what the one call in flight may have changed."""

    def __init__(self, server, seed, model, leases):
        super().__init__(daemon=True)
        self.server, self.random = server, random.Random(seed)
        self.model = model      # key -> (value, lease)
        self.leases = leases    # id -> granted TTL
        self.revision = 0       # of the newest acknowledged answer
        self.done = 0
        self.in_flight = set()  # keys that the unanswered call touches
        self.lease_in_flight = None
        self.failure = None
        self.stopping = False
        self.asked = ""

    def run(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.server.client_port, timeout=60)
        try:
            while not self.stopping:
                path, request, effect, touched = self.operation()
                self.in_flight = touched
                self.asked = f"{path} {json.dumps(request)[:300]}"
                try:
                    connection.request("POST", path, json.dumps(request))
                    response = connection.getresponse()
                    body = json.loads(response.read())
                except (OSError, http.client.HTTPException, ValueError):
                    return  # killed
                if response.status != 200:
                    if path.endswith("compaction") and body.get("code") == 11:
                        continue  # the same revision as before
                    raise AssertionError(f"{path} {request}: {response.status} {body}")
                effect()
                self.revision = max(self.revision, int(body["header"]["revision"]))
                self.in_flight, self.lease_in_flight = set(), None
                self.done += 1
        except Exception as error:  # handed to the thread that waits
            self.failure = error
        finally:
            connection.close()

    def key(self):
        return f"{self.random.choice('abcd')}/{self.random.randrange(40):02}"

    def value(self):
        size = self.random.choice([0, 5, 40, 200, 3000, 20000])
        return "%06d" % self.random.randrange(10**6) + "v" * size

    def one_put(self):
        key, value = self.key(), self.value()
        lease = self.random.choice(list(self.leases)) if self.leases and self.random.random() < 0.2 else 0
        request = {"key": b64(key), "value": b64(value), "lease": str(lease)}
        return key, (value, lease), request

    def operation(self):
        kind = self.random.random()
        if kind < 0.5:
            key, value, request = self.one_put()
            return "/v3/kv/put", request, lambda: self.model.update({key: value}), {key}
        if kind < 0.65:
            key = self.key()
            end = self.random.choice(["", "", key[0] + "/3", key[0] + "0"])
            gone = {k for k in self.model if (key <= k < end if end else k == key)}
            return "/v3/kv/deleterange", {"key": b64(key), "range_end": b64(end)}, lambda: self.drop(gone), gone
        if kind < 0.85:
            return self.transaction()
        if kind < 0.91:
            lease, ttl = self.random.randrange(1, 1 << 40), self.random.randrange(1000, 100000)
            self.lease_in_flight = lease
            return "/v3/lease/grant", {"ID": str(lease), "TTL": str(ttl)}, lambda: self.leases.update({lease: ttl}), set()
        if kind < 0.94 and self.leases:
            lease = self.random.choice(list(self.leases))
            gone = {k for k, v in self.model.items() if v[1] == lease}
            self.lease_in_flight = lease

            def revoked():
                self.leases.pop(lease)
                self.drop(gone)
            return "/v3/lease/revoke", {"ID": str(lease)}, revoked, gone
        if kind < 0.97 and self.revision > 30:
            at = self.revision - self.random.choice([0, 1, 10, 25])
            return "/v3/kv/compaction", {"revision": str(at), "physical": self.random.random() < 0.5}, lambda: None, set()
        key, value, request = self.one_put()
        return "/v3/kv/put", request, lambda: self.model.update({key: value}), {key}

    def transaction(self):
        puts = {}
        operations = []
        for _ in range(self.random.randrange(1, 6)):
            key, value, request = self.one_put()
            if key not in puts:
                puts[key] = value
                operations.append({"request_put": request})
        gone = self.key()
        if gone not in puts:
            operations.append({"request_delete_range": {"key": b64(gone)}})
        else:
            gone = None

        def effect():
            self.model.update(puts)
            self.drop({gone})
        return "/v3/kv/txn", {"success": operations}, effect, set(puts) | ({gone} if gone else set())

    def drop(self, keys):
        for key in keys:
            self.model.pop(key, None)

    def until(self, count):
        try:
            wait_for(f"{count} operations", lambda: self.done >= count or not self.is_alive())
        except AssertionError as error:
            raise AssertionError(f"{error}; {self.done} were done, the last request was {self.asked}") from None
        if self.failure:
            raise self.failure
        assert self.done >= count, f"the load ended after {self.done} operations: {self.server.output()[-1500:]}"


def state_of(server):
    answer = server.everything()
    leases = {}
    for lease in server.ok("/v3/lease/leases").get("leases", []):
        found = server.ok("/v3/lease/timetolive", {"ID": lease["ID"], "keys": True})
        leases[lease["ID"]] = (found["grantedTTL"], sorted(found.get("keys", [])))
    return {"revision": int(answer["header"]["revision"]), "kvs": answer.get("kvs", []), "leases": leases}


def hash_at(server, revision):
    status, body = server.call("/v3/maintenance/hashkv", {"revision": str(revision)})
    if status != 200:
        return {"error": body["message"]}
    return {name: body.get(name) for name in ("hash", "compact_revision", "hash_revision")}


def compacted(server):
    return int(hash_at(server, 0).get("compact_revision") or 0)


def same_states(name, reference, other, rng):
    """Everything of two servers that opened the same; HashKV only where both hash the same interval."""
    wait_for(f"{name}: the compaction is known on both sides", lambda: compacted(reference) == compacted(other))
    a, b = state_of(reference), state_of(other)
    for part in a:
        if a[part] != b[part]:
            raise AssertionError(f"{name}: {part} differ: {first_difference(a[part], b[part])}")
    newest, oldest = a["revision"], max(1, compacted(reference))
    revisions = {oldest, newest} | {rng.randint(oldest, newest) for _ in range(HASHES)}
    compared = 0
    for revision in sorted(revisions):
        x, y = hash_at(reference, revision), hash_at(other, revision)
        if "error" not in x and "error" not in y and (x["compact_revision"], x["hash_revision"]) != (y["compact_revision"], y["hash_revision"]):
            continue
        assert x == y, f"{name}: HashKV at {revision}: {x} and {y}"
        compared += 1
    assert compared >= len(revisions) - 2, f"{name}: only {compared} of {len(revisions)} hashes could be compared"
    return a


def first_difference(a, b):
    if isinstance(a, dict):
        a, b = sorted(a.items()), sorted(b.items())
    if not isinstance(a, list):
        return f"{a} and {b}"
    for x, y in zip(a, b):
        if x != y:
            return f"{str(x)[:300]} and {str(y)[:300]}"
    return f"{len(a)} and {len(b)} elements"


def holds_acknowledged(name, state, load):
    assert state["revision"] >= load.revision, f"{name}: revision {state['revision']}, acknowledged was {load.revision}"
    found = {kv["key"]: (kv.get("value", ""), int(kv.get("lease", 0))) for kv in state["kvs"]}
    wanted = {b64(k): (b64(v), lease) for k, (v, lease) in load.model.items()}
    open_keys = {b64(k) for k in load.in_flight}
    for key in (found.keys() | wanted.keys()) - open_keys:
        assert found.get(key) == wanted.get(key), f"{name}: key {key}: {str(found.get(key))[:80]}, acknowledged was {str(wanted.get(key))[:80]}"
    leases = {str(i): str(t) for i, t in load.leases.items() if i != load.lease_in_flight}
    have = {i: ttl for i, (ttl, _) in state["leases"].items() if i != str(load.lease_in_flight)}
    assert have == leases, f"{name}: leases {first_difference(have, leases)}"


def compare_copies(name, folder, reference_kind, load, rng):
    """Both kinds open a copy of the directory, and once more after a restart."""
    copies = [(kind, Path(f"{folder}-{kind}-copy")) for kind in (reference_kind, "engram")]
    for _, copy in copies:
        shutil.copytree(folder, copy)
    servers = [server_on(kind, copy) for kind, copy in copies]
    try:
        for server in servers:
            server.start(wait=False)
        for server in servers:
            server_ready(server)
        state = same_states(name, *servers, rng)
        holds_acknowledged(name, state, load)
        for server in servers:
            server.kill(rng.choice([9, 15]))
            server.start(wait=False)
        for server in servers:
            server_ready(server)
        again = same_states(f"{name}, restarted", *servers, rng)
        assert again == state, f"{name}: not the same after a restart"
        return state
    finally:
        for server in servers:
            server.kill()
        for _, copy in copies:
            shutil.rmtree(copy, ignore_errors=True)


def server_ready(server):
    wait_for("ready to serve client requests", lambda: server.says("ready to serve client requests") or server.died())
    assert not server.died(), f"{server.program} ended with {server.process.returncode}: {server.output()[-2000:]}"


def model_of(state):
    """The model as the next writer finds it: what was in flight is decided now."""
    text = lambda encoded: base64.b64decode(encoded).decode()
    return ({text(kv["key"]): (text(kv.get("value", "")), int(kv.get("lease", 0))) for kv in state["kvs"]},
            {int(i): int(ttl) for i, (ttl, _) in state["leases"].items()})


def pass_along(test, writers, reference_kind="etcd"):
    rng = random.Random(f"{SEED} {test}")
    with scratch() as scratch_folder:
        folder = scratch_folder / "data"
        model, leases = {}, {}
        for number, writer in enumerate(writers):
            name = f"{test}: written by {writer} ({number + 1})"
            server = server_on(writer, folder)
            try:
                server.start()
                load = Load(server, rng.randrange(1 << 40), model, leases)
                load.start()
                load.until(rng.randrange(OPERATIONS // 2, OPERATIONS))
                server.kill()
                load.join(60)
                assert load.failure is None, f"{name}: {load.failure}"
            finally:
                server.kill()
            state = compare_copies(name, folder, reference_kind, load, rng)
            model, leases = model_of(state)


def test_directory_from_etcd_to_engram_and_back():
    pass_along("etcd first", ["etcd", "engram", "etcd"] * ROUNDS)


def test_directory_from_engram_to_etcd_and_back():
    pass_along("engram first", ["engram", "etcd", "engram"] * ROUNDS)


def test_directory_from_the_last_release_of_etcd():
    pass_along("last release first", ["etcd-last-release"] * ROUNDS, "etcd-last-release")
    pass_along("last release, then engram", ["etcd-last-release", "engram"])


def tool(program, *arguments):
    run = subprocess.run([program, *arguments], capture_output=True, text=True, timeout=120)
    assert run.returncode == 0, f"{os.path.basename(program)} {' '.join(arguments)}: {run.stdout} {run.stderr[-1500:]}"
    return run.stdout


def snapshot_changes_hands(writer):
    rng = random.Random(f"{SEED} snapshot of {writer}")
    with scratch() as folder:
        source = server_on(writer, folder / "source")
        others = []
        try:
            source.start()
            load = Load(source, rng.randrange(1 << 40), {}, {})
            load.start()
            load.until(OPERATIONS // 2)
            # One snapshot while writes go on, only to be restored; one at rest, to be compared.
            tool(programs["etcdctl"], f"--endpoints={source.endpoint}", "snapshot", "save", f"{folder}/busy.db")
            load.until(load.done + 20)
            load.stopping = True
            load.join(60)
            assert load.failure is None, load.failure
            tool(programs["etcdctl"], f"--endpoints={source.endpoint}", "snapshot", "save", f"{folder}/rest.db")
            tools = {"etcdutl": programs["etcdutl"]}
            if os.path.exists(ENGRAMUTL):
                tools["engramutl"] = ENGRAMUTL
            for file in ("busy.db", "rest.db"):
                said = {name: json.loads(tool(program, "snapshot", "status", f"{folder}/{file}", "-w", "json")) for name, program in tools.items()}
                assert len({json.dumps(s, sort_keys=True) for s in said.values()}) == 1, f"snapshot status of {file}: {said}"
            state = state_of(source)
            said = next(iter(said.values()))
            assert said["revision"] == state["revision"], f"status says {said}, the server is at {state['revision']}"
            holds_acknowledged(f"{writer} itself", state, load)
            for name, program in tools.items():
                for file in ("busy.db", "rest.db"):
                    kind = "engram" if (name == "engramutl") == (file == "rest.db") else "etcd"
                    server = server_on(kind, folder / f"{name}-{file}")
                    peer = f"http://127.0.0.1:{server.peer_port}"
                    tool(program, "snapshot", "restore", f"{folder}/{file}", "--data-dir", server.data_dir, "--name", "m1",
                         "--initial-cluster", f"m1={peer}", "--initial-advertise-peer-urls", peer)
                    others.append((f"{file} of {writer}, restored by {name}, served by {kind}", file, server))
            for _, _, server in others:
                server.start(wait=False)
            for name, file, server in others:
                server_ready(server)
                if file == "rest.db":
                    same_states(name, source, server, rng)
            busy = [server for _, file, server in others if file == "busy.db"]
            for server in busy[1:]:
                same_states("busy.db, restored twice", busy[0], server, rng)
        finally:
            source.kill()
            for _, _, server in others:
                server.kill()


def test_snapshot_from_engram():
    snapshot_changes_hands("engram")


def test_snapshot_from_etcd():
    snapshot_changes_hands("etcd")
