"""Many watchers, each of its own key, that move to another member when their stream ends."""
import contextlib
import http.client
import itertools
import json
import socket
import threading

from engram_testing import b64, wait_for

KEYS_PER_STREAM = 100


class Watchers(contextlib.AbstractContextManager):
    def __init__(self, nodes, count):
        self.nodes, self.keys = nodes, [b64(f"/watched/{i}") for i in range(count)]
        self.seen = dict.fromkeys(self.keys, 0)  # the revision of each key's last event
        self.disorder, self.sockets, self.stopping = [], set(), threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(turn, self.keys[first:first + KEYS_PER_STREAM]), daemon=True)
                        for turn, first in enumerate(range(0, count, KEYS_PER_STREAM))]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for end in self.sockets.copy():
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join(5)

    def run(self, first_turn, keys):
        start = 1
        for turn in itertools.count(first_turn):
            if self.stopping.wait(0.1):
                return
            if nodes := [*self.nodes]:
                with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
                    start = self.watch(nodes[turn % len(nodes)], keys, start)

    def watch(self, node, keys, start):
        """Returns the oldest revision that is not known to be compacted."""
        requests = ({"create_request": {"key": key, "start_revision": max(start, self.seen[key] + 1)}} for key in keys)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.client_port)) as connection:
            connection.request("POST", "/v3/watch", "\n".join(map(json.dumps, requests)))
            self.sockets.add(connection.sock)
            for line in connection.getresponse():
                result = json.loads(line).get("result", {"canceled": True})
                if result.get("canceled"):
                    return int(result.get("compact_revision", start))
                for event in result.get("events", []):
                    key, revision = event["kv"]["key"], int(event["kv"]["mod_revision"])
                    if revision <= self.seen[key]:
                        self.disorder.append((key, self.seen[key], revision))
                    self.seen[key] = revision
        return start

    def check(self, client):
        """Each watcher gets a new write of its key, and has had no event twice or out of order."""
        written = {}
        for first in range(0, len(self.keys), KEYS_PER_STREAM):
            keys = self.keys[first:first + KEYS_PER_STREAM]
            response = client.call("/v3/kv/txn", {"success": [{"request_put": {"key": key}} for key in keys]})
            written.update(dict.fromkeys(keys, int(response["header"]["revision"])))
        wait_for("an event for each watcher", lambda: self.seen == written)
        assert not self.disorder, self.disorder[:5]
