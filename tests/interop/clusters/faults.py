"""The faults that long runs draw for a cluster of real processes."""
import json
import os
import time
from pathlib import Path

from engram_testing import wait_for

# What hangs: the WAL, the db, or all of the data directory.
DISKS = [".wal", "/snap/db", "/member/"]


def minutes(variable):
    """The end of a run that lasts as many minutes as this environment variable says; by default, now."""
    return time.monotonic() + 60 * float(os.environ.get(variable, "0"))


def is_etcd(node):
    return Path(node.program).name == "etcd"


def attempt(node, path, request):
    """Whether the call succeeded. Engram must respond by itself; etcd waits forever if a membership proposal is lost or a leader transfer fails."""
    return node.http("POST", path, json.dumps(request), {"Grpc-Timeout": "10S"} if is_etcd(node) else {})[0] == 200


class Faults:
    """Starts members of these programs in a `proxied` cluster. Each fault takes a member, and has been undone when it returns."""

    def __init__(self, cluster, programs, args, rng):
        self.cluster, self.rng = cluster, rng
        for number, program in enumerate(programs, 1):
            node = cluster.add_node(f"m{number}", program=program, args=["--strict-reconfig-check=false", *args]).allow_stalls()
            node.env["ENGRAM_STALL_PATH"] = rng.choice(DISKS)
        cluster.start_new()

    def any_member(self):
        return self.cluster.leader() if self.rng.random() < 0.5 else self.rng.choice(self.cluster.nodes)

    def other_than(self, node):
        return self.rng.choice([other for other in self.cluster.nodes if other is not node])

    def outage(self):
        time.sleep(self.rng.uniform(0.1, 2.5))

    def kill(self, node):
        node.kill()
        self.outage()
        node.start(wait=False).await_ready()

    def pause(self, node):
        node.pause()
        self.outage()
        node.resume()

    def partition(self, node):
        self.cluster.isolate(node)
        self.outage()
        self.cluster.heal()

    def hang_disk(self, node):
        """Returns False if the member synced nothing meanwhile. etcd's syncs cannot be stalled, so an Engram member takes its place."""
        if is_etcd(node):
            node = self.rng.choice([other for other in self.cluster.nodes if not is_etcd(other)])
        node.stall_file.touch()
        time.sleep(self.rng.uniform(0.5, 8))
        hung = node.stall_file.read_text() != ""
        crashes = self.rng.random() < 0.25
        if crashes:
            node.kill()
        node.stall_file.unlink()
        if crashes:
            node.start(wait=False).await_ready()
        return hung

    def move_leader(self, node):
        target = node if node is not self.cluster.leader() else self.other_than(node)
        wait_for("the leader to move", lambda: attempt(self.cluster.leader(), "/v3/maintenance/transfer-leadership", {"targetID": target.id}))

    def replace(self, node):
        nodes, via = self.cluster.nodes, self.other_than(node)

        def members(member):
            listed = self.cluster.try_call(member, "/v3/cluster/member/list", {"linearizable": True})
            return listed["members"] if listed else []

        def change(path, request, count):
            # A call that times out may have taken effect.
            attempt(via, path, request)
            return len(members(via)) == count

        wait_for("the removal", lambda: change("/v3/cluster/member/remove", {"ID": node.id}, len(nodes) - 1))
        node.wipe()
        wait_for("the addition", lambda: change("/v3/cluster/member/add", {"peerURLs": [node.peer_url]}, len(nodes)))
        wait_for("every member to know it", lambda: all(members(other) for other in nodes if other is not node))
        node.state = "existing"
        node.start(wait=False)
        if is_etcd(node):
            # After a snapshot etcd counts itself as behind until it applies an entry, and refuses even to publish itself. The traffic may have ended.
            wait_for(f"{node.name} to start", lambda: node.says("ready to serve client requests") or node.says("too many requests") or node.died())
            if node.says("too many requests"):
                wait_for("an entry", lambda: attempt(via, "/v3/cluster/member/update", {"ID": via.id, "peerURLs": [via.peer_url]}))
        node.await_ready()
