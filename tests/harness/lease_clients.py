"""Many clients that keep leases alive by the rules of etcd's Go client, on one thread."""
import contextlib
import random
import selectors
import socket
import struct
import threading
import time

from raw_grpc import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE, exchange, field, fields, frame, head_and_message

PING, GOAWAY, ACK = 6, 7, 1
REPEAT_SECONDS = 0.5
WINDOW = struct.pack(">I", 1 << 30)


class Client:
    """One keep-alive stream. It renews a lease after a third of its TTL, repeats that until it has a response, and moves on when its stream ends."""

    def __init__(self, owner, leases, turn):
        self.owner, self.turn = owner, turn
        self.requests = {lease: head_and_message("Lease/LeaseKeepAlive", field(1, lease))[1] for lease in leases}
        self.due, self.answered = {}, {}
        self.next_round = time.monotonic() + owner.draw.uniform(0, REPEAT_SECONDS)
        self.socket = None
        self.received = self.messages = self.unsent = self.outgoing = b""
        self.windows = [0, 0]  # of the connection and of the stream

    def connect(self):
        self.turn += 1
        nodes = [*self.owner.nodes]
        if not nodes:
            raise ConnectionError
        node = nodes[self.turn % len(nodes)]
        self.socket = socket.create_connection(("127.0.0.1", node.client_port), timeout=1)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.owner.selector.register(self.socket, selectors.EVENT_READ, self)
        self.received = self.messages = self.unsent = b""
        self.windows = [65535, 65535]
        self.outgoing = (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"\0\4" + WINDOW) + frame(WINDOW_UPDATE, 0, 0, WINDOW) +
                         frame(HEADERS, END_HEADERS, 1, head_and_message("Lease/LeaseKeepAlive", b"")[0]))

    def close(self):
        if self.socket:
            self.owner.selector.unregister(self.socket)
            self.socket.close()
        self.socket = None

    def send_due(self, now):
        self.next_round = now + REPEAT_SECONDS
        self.owner.given_up.update(lease for lease, at in list(self.answered.items()) if now > at + self.owner.ttl)
        if not self.socket:
            self.connect()
        if not self.unsent:  # else the Go client is still blocked in its last round
            self.unsent = b"".join(self.requests[lease] for lease, due in list(self.due.items()) if due <= now)
        self.flush()

    def flush(self):
        while (size := min(len(self.unsent), 16384, *self.windows)) > 0:
            self.outgoing += frame(DATA, 0, 1, self.unsent[:size])
            self.unsent, self.windows = self.unsent[size:], [window - size for window in self.windows]
        with contextlib.suppress(BlockingIOError):
            if self.outgoing:
                self.outgoing = self.outgoing[self.socket.send(self.outgoing):]

    def receive(self):
        data = self.socket.recv(1 << 20)
        if not data:
            raise ConnectionError
        data, at = self.received + data, 0
        while (end := at + 9 + int.from_bytes(data[at:at + 3], "big")) <= len(data):
            self.on_frame(data[at + 3], data[at + 4], data[at + 8], data[at + 9:end])
            at = end
        self.received = data[at:]
        data, at, now = self.messages, 0, time.monotonic()
        while (end := at + 5 + int.from_bytes(data[at + 1:at + 5], "big")) <= len(data):
            self.on_response(dict(fields(data[at + 5:end])), now)
            at = end
        self.messages = data[at:]
        self.flush()

    def on_frame(self, kind, flags, stream, payload):
        if kind in (RST_STREAM, GOAWAY) or (kind == HEADERS and flags & END_STREAM):
            raise ConnectionError
        if kind == DATA:
            self.messages += payload
        elif kind == WINDOW_UPDATE:
            self.windows[stream] += int.from_bytes(payload, "big")
        elif kind == PING and not flags & ACK:
            self.outgoing += frame(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            self.windows[1] += dict(struct.iter_unpack(">HI", payload)).get(4, 65535) - 65535
            self.outgoing += frame(SETTINGS, ACK, 0)

    def on_response(self, response, now):
        lease = response[2]
        if 3 in response:
            self.owner.longest_silence = max(self.owner.longest_silence, now - self.answered.get(lease, now))
            self.due[lease], self.answered[lease] = now + self.owner.ttl / 3, now
        else:
            self.owner.expired.add(lease)
            self.due.pop(lease, None)
            self.answered.pop(lease, None)


class LeaseClients(contextlib.AbstractContextManager):
    """`expired` has the leases that a member reported as gone. `given_up` has those without a response for a whole TTL, which the Go client drops."""

    def __init__(self, nodes, leases, clients, ttl, seed=0):
        self.nodes, self.ttl, self.draw = nodes, ttl, random.Random(seed)
        self.leases = range(1 << 40, (1 << 40) + leases)
        self.expired, self.given_up = set(), set()
        self.longest_silence = self.longest_turn = 0.0  # between two responses for a lease; of this thread, which adds to the first
        self.selector = selectors.DefaultSelector()
        self.clients = [Client(self, self.leases[turn::clients], turn) for turn in range(clients)]
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self):
        self.thread.start()
        for first in range(0, len(self.leases), 500):
            self.grant(range(first, min(first + 500, len(self.leases))))
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()
        for client in self.clients:
            client.close()
        self.selector.close()

    def grant(self, numbers):
        streams = range(1, 2 * len(numbers), 2)
        calls = (head_and_message("Lease/LeaseGrant", field(1, self.ttl) + field(2, self.leases[number])) for number in numbers)
        frames = (frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, body)
                  for stream, (head, body) in zip(streams, calls, strict=True))
        assert all(exchange(self.nodes[0], b"".join(frames), streams)), "a grant failed"
        for number in numbers:
            self.clients[number % len(self.clients)].due[self.leases[number]] = time.monotonic() + self.draw.uniform(0, self.ttl / 3)

    def all_answered_since(self, moment):
        """Whether each lease that is not reported as gone has had a response after that monotonic time."""
        assert self.thread.is_alive()
        return sum(at > moment for client in self.clients for at in list(client.answered.values())) + len(self.expired) >= len(self.leases)

    def run(self):
        while not self.stopping.is_set():
            began = time.monotonic()
            for key, _ in self.selector.select(0.02):
                self.attempt(key.data, key.data.receive)
            now = time.monotonic()
            for client in self.clients:
                if client.next_round <= now:
                    self.attempt(client, client.send_due, now)
            self.longest_turn = max(self.longest_turn, time.monotonic() - began)

    @staticmethod
    def attempt(client, step, *args):
        try:
            step(*args)
        except OSError:
            client.close()
