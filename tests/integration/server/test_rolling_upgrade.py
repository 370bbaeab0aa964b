"""A cluster moves from the previous release to this one and back, one member at a time, while clients write."""
import concurrent.futures
import itertools
import threading

import pytest
from engram_testing import ENGRAM, b64, wait_for
from harness.programs import release_program

# A stopped member falls behind the log, so snapshots pass between the releases. An overloaded machine causes no election.
ARGS = ["--snapshot-count=50", "--snapshot-catchup-entries=10", "--election-timeout=5000"]


class Client:
    """Writes through one member, except while `resting` is held. Any call that fails ends it."""

    def __init__(self, node, lease):
        self.node, self.lease = node, lease
        self.resting = threading.Lock()
        self.wanted = threading.Event()
        self.wanted.set()
        self.written = {}  # key -> revision

    def run(self, done):
        for i in itertools.count():
            self.wanted.wait()
            if done.is_set():
                return
            with self.resting:
                key = f"k/{self.node.name}/{i}"
                put = {"request_put": {"key": b64(key), "value": b64(key), "lease": self.lease}}
                response = self.node.ok("/v3/kv/txn", {"compare": [{"key": b64(key), "target": "CREATE", "create_revision": 0}], "success": [put]})
                assert response["succeeded"] and self.node.get(key)["count"] == "1"
                assert int(self.node.ok("/v3/lease/keepalive", {"ID": self.lease})["result"]["TTL"]) > 0
                self.written[b64(key)] = response["header"]["revision"]


@pytest.mark.slow
@pytest.mark.parametrize("leader_first", [True, False])
@pytest.mark.parametrize(("release", "flags"), [("e091f35", []), ("4f92a9c7", ["--engram-autopilot"]), ("7bbe8a13", ["--engram-autopilot"])])
def test_a_rolling_upgrade_and_back_fails_no_write(release, flags, leader_first, cluster):
    previous = release_program(release, "engram")
    nodes = cluster.start_new(3, programs=[previous] * 3, args=[*ARGS, *flags]).nodes
    lease = nodes[0].ok("/v3/lease/grant", {"TTL": 30})["ID"]
    clients = {node: Client(node, lease) for node in nodes}
    done = threading.Event()

    def await_writes():
        target = sum(len(client.written) for client in clients.values()) + 100
        wait_for("further writes", lambda: sum(len(client.written) for client in clients.values()) >= target or any(run.done() for run in runs))
        assert not [run.exception() for run in runs if run.done()]

    def replace(node, program):
        clients[node].wanted.clear()
        with clients[node].resting:
            node.stop()
            await_writes()
            node.program = program
            node.start()
        clients[node].wanted.set()
        await_writes()

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        runs = [pool.submit(client.run, done) for client in clients.values()]
        try:
            for program in (ENGRAM, previous):
                while left := [node for node in nodes if node.program != program]:
                    leader = cluster.leader()
                    replace(min(left, key=lambda node: (node is leader) != leader_first), program)
        finally:
            done.set()
            for client in clients.values():
                client.wanted.set()
    for run in runs:
        run.result()

    cluster.check_equal()
    written = {key: revision for client in clients.values() for key, revision in client.written.items()}
    assert {kv["key"]: kv["mod_revision"] for kv in nodes[0].everything()["kvs"]} == written
    assert int(nodes[0].get("k")["header"]["revision"]) == len(written) + 1
