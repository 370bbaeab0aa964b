"""An etcd cluster of several members, any of which can be cut off from the others while its clients still reach it."""
import contextlib
import socket
import threading

from rig import SEED, Keeper, Member, free_port, scratch, spawn, wait_for


class Network:
    """Carries the peer traffic. A connection is known by its target and by the sender's id in its first request."""

    def __init__(self):
        self.isolated = None
        self.listeners, self.connections = [], []

    def serve(self, peer):
        listener = socket.create_server(("127.0.0.1", peer.advertised_port))
        self.listeners.append(listener)
        threading.Thread(target=self.accept, args=(listener, peer), daemon=True).start()

    def accept(self, listener, peer):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.carry, args=(listener.accept()[0], peer), daemon=True).start()

    def blocks(self, peer, request):
        return self.isolated is not None and (peer is self.isolated or f"X-Server-From: {self.isolated.id:x}".encode() in request)

    def carry(self, near, peer):
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", peer.peer_port)) as far:
            request = near.recv(65536)
            self.connections.append((near, peer, request))
            if not self.blocks(peer, request):
                far.sendall(request)
                threading.Thread(target=self.pump, args=(far, near), daemon=True).start()
                self.pump(near, far)

    @staticmethod
    def pump(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def isolate(self, member):
        self.isolated = member
        for near, peer, request in list(self.connections):
            if self.blocks(peer, request):
                with contextlib.suppress(OSError):
                    near.shutdown(socket.SHUT_RDWR)

    def close(self):
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()


class Peer(Member):
    def __init__(self, folder, name, network):
        super().__init__("etcd", folder / name)
        self.name, self.advertised_port, self.id = name, free_port(), None
        network.serve(self)

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.advertised_port}"

    def launch(self, peers, state="new"):
        own = ("--name=", "--initial-cluster=", "--initial-advertise-peer-urls=")
        command = [word for word in self.command() if not word.startswith(own)]
        command += [f"--name={self.name}", f"--initial-advertise-peer-urls={self.peer_url}", f"--initial-cluster-state={state}",
                    "--initial-cluster=" + ",".join(f"{p.name}={p.peer_url}" for p in peers)]
        with open(self.log_path, "ab") as log:
            self.log_start = log.tell()
            self.process = spawn(command, stdout=log, stderr=log)

    def status(self):
        return self.client().call("/v3/maintenance/status")

    def leads(self):
        return int(self.status().get("leader", 0)) == self.id

    def await_quorum(self):
        wait_for(f"{self.name} to answer", self.answers)
        self.id = int(self.status()["header"]["member_id"])


class Cluster:
    def __init__(self, folder):
        self.folder, self.network, self.peers, self.keeper = folder, Network(), [], None

    def add(self):
        self.peers.append(Peer(self.folder, f"m{len(self.peers) + 1}", self.network))
        return self.peers[-1]


@contextlib.contextmanager
def cluster(size, **options):
    """A running cluster, its leader first, and a keeper with the members as endpoints in that order."""
    print("seed", SEED)
    with scratch() as folder:
        made = Cluster(folder)
        try:
            for _ in range(size):
                made.add()
            for peer in made.peers:
                peer.launch(made.peers)
            for peer in made.peers:
                peer.await_quorum()
            made.peers.sort(key=lambda peer: not peer.leads())
            made.keeper = Keeper(folder / "keeper", [peer.url for peer in made.peers], **options)
            yield made
        finally:
            if made.keeper:
                made.keeper.kill()
            for peer in made.peers:
                peer.kill()
            made.network.close()
