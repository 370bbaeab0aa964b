"""A cluster of real processes whose peer connections can be cut, and the faults to run on it."""
import contextlib
import json
import os
import random
import re
import shutil
import signal
import socket
import threading
import time
from pathlib import Path

from engram_testing import free_port, scratch, wait_for
from server_testing import Cluster, Node, server_program


def seeded_random():
    seed = int(os.environ.get("ENGRAM_TEST_SEED", random.randrange(1 << 32)))
    print(f"ENGRAM_TEST_SEED={seed}")
    return random.Random(seed)


def minutes(variable):
    """The end of a run that lasts as many minutes as this environment variable says; by default, now."""
    return time.monotonic() + 60 * float(os.environ.get(variable, "0"))


class PeerProxy:
    """Forwards connections to a member's peer port, and holds back their bytes while either end is in `isolated`, a set of hex member ids."""

    def __init__(self, node, isolated):
        self.node, self.isolated = node, isolated
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.forward, args=(self.listener.accept()[0],), daemon=True).start()

    def forward(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.node.peer_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            head = client.recv(65536, socket.MSG_PEEK).decode("latin-1")
            ends = {self.node.hex_id, *re.findall(r"(?i)x-server-from: (\w+)", head)}
            back = threading.Thread(target=self.copy, args=(server, client, ends), daemon=True)
            back.start()
            self.copy(client, server, ends)
            back.join()

    def copy(self, source, sink, ends):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                while ends & self.isolated:
                    time.sleep(0.02)
                sink.sendall(data)
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class ProxiedNode(Node):
    hex_id = None

    @property
    def peer_url(self):
        return self.proxy.url

    def command(self):
        return [*super().command(), f"--listen-peer-urls=http://127.0.0.1:{self.peer_port}"]

    def await_ready(self):
        super().await_ready()
        self.id = self.status()["header"]["member_id"]
        self.hex_id = f"{int(self.id):x}"
        return self


class FaultyCluster(Cluster):
    """Each fault takes a member, and has been undone when it returns."""

    def __init__(self, folder, rng):
        super().__init__(folder)
        self.rng, self.isolated = rng, set()

    def add_node(self, name, **more):
        node = ProxiedNode(self.folder, name, **more)
        node.proxy = PeerProxy(node, self.isolated)
        self.nodes.append(node)
        return node

    def any_member(self):
        return self.leader() if self.rng.random() < 0.5 else self.rng.choice(self.nodes)

    def outage(self):
        time.sleep(self.rng.uniform(0.1, 2.5))

    def kill(self, node):
        node.kill()
        self.outage()
        node.start(wait=False).await_ready()

    def pause(self, node):
        node.process.send_signal(signal.SIGSTOP)
        self.outage()
        node.process.send_signal(signal.SIGCONT)

    def partition(self, node):
        self.isolated.add(node.hex_id)
        self.outage()
        self.isolated.clear()

    def move_leader(self, node):
        leader = self.leader()
        target = node if node is not leader else self.rng.choice([other for other in self.nodes if other is not leader])
        wait_for("the leader to move", lambda: self.leader().call("/v3/maintenance/transfer-leadership", {"targetID": target.id})[0] == 200)

    def replace(self, node):
        via = self.rng.choice([other for other in self.nodes if other is not node])

        def ids():
            listed = self.try_call(via, "/v3/cluster/member/list", {"linearizable": True})
            return listed and {member["ID"] for member in listed["members"]}

        def change(path, request, count):
            # A call that times out may have taken effect. etcd has no timeout of its own for a change whose proposal is lost.
            via.http("POST", path, json.dumps(request), {"Grpc-Timeout": "10S"} if Path(via.program).name == "etcd" else {})
            return len(ids() or ()) == count

        wait_for("the removal", lambda: change("/v3/cluster/member/remove", {"ID": node.id}, len(self.nodes) - 1))
        node.kill()
        shutil.rmtree(node.data_dir)
        wait_for("the addition", lambda: change("/v3/cluster/member/add", {"peerURLs": [node.peer_url]}, len(self.nodes)))
        for other in self.nodes:
            if other is not node:
                wait_for("every member to know it", lambda other=other: self.try_call(other, "/v3/cluster/member/list", {"linearizable": True}))
        node.state = "existing"
        node.start(wait=False).await_ready()


@contextlib.contextmanager
def faulty_cluster(kinds, rng, args=()):
    programs = [server_program(kind) for kind in kinds]
    with scratch() as folder:
        made = FaultyCluster(folder, rng)
        try:
            yield made.start_new(len(kinds), programs=programs, args=["--strict-reconfig-check=false", *args])
        except AssertionError as error:
            tails = "".join(f"\n--- {node.name}, {node.program}, exit status {node.process.poll()}: {node.output()[-1500:]}" for node in made.nodes)
            raise AssertionError(f"{error}{tails}") from error
        finally:
            made.isolated.clear()
            for node in made.nodes:
                node.kill()
                node.proxy.close()
