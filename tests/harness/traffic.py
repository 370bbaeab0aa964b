"""Clients that create, update and delete keys, and the record of what was acknowledged: an oracle that is independent of the product."""
import base64
import http.client
import itertools
import random
import threading
import time
from dataclasses import dataclass

from engram_testing import b64, wait_for
from rig import SEED, CallFailed, revision_of

PREFIX, PREFIX_END = "/traffic/", "/traffic0"
CALL_FAILURES = (OSError, http.client.HTTPException, CallFailed)
KEYS_OF_CLIENT = 40


@dataclass
class Write:
    key: str
    value: str | None  # None: a deletion
    revision: int = 0
    at: float = 0.0  # of the acknowledgement, by time.monotonic()


def read_keys(client, **options):
    """(revision, {key: value}) of the traffic's keys."""
    response = client.call("/v3/kv/range", {"key": b64(PREFIX), "range_end": b64(PREFIX_END), **options})
    return revision_of(response), {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv["value"]).decode() for kv in response.get("kvs", [])}


class Traffic:
    """`connect` returns a rig.Client of any member. A key is not written again after a write whose outcome is unknown."""

    def __init__(self, connect, rate=20, clients=1, value_bytes=200):
        self.connect, self.pause, self.value_bytes = connect, clients / rate, value_bytes
        self.acknowledged, self.unknown = [], {}
        self.last_error = None
        self.keys = [[] for _ in range(clients)]
        self.numbers = itertools.count()
        self.stopping = threading.Event()
        self.threads = []

    def start(self):
        self.stopping.clear()
        self.threads = [threading.Thread(target=self.write, args=(keys,), daemon=True) for keys in self.keys]
        for thread in self.threads:
            thread.start()
        return self

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def write(self, keys):
        draw, client, due = random.Random(f"{SEED} {next(self.numbers)}"), None, time.monotonic()
        while not self.stopping.wait(max(0, due - time.monotonic())):
            due = max(due + self.pause, time.monotonic() - 1)
            creates = len(keys) < KEYS_OF_CLIENT
            key = f"{PREFIX}{next(self.numbers):09}" if creates else keys.pop(draw.randrange(len(keys)))
            write = Write(key, draw.randbytes(self.value_bytes // 2).hex() if creates or draw.random() < 0.8 else None)
            try:
                client = client or self.connect()
                write.revision = client.delete(key) if write.value is None else client.put(key, write.value)
            except CALL_FAILURES as error:
                self.unknown[key], self.last_error = write.value, error
                if client:
                    client.connection.close()
                client, due = None, time.monotonic() + 0.05
                continue
            write.at = time.monotonic()
            self.acknowledged.append(write)
            if write.value is not None:
                keys.append(key)
        if client:
            client.connection.close()

    def await_writes(self, count, seconds=60):
        """Returns the revision of the last one."""
        wanted = len(self.acknowledged) + count
        wait_for(f"{count} more acknowledged writes", lambda: len(self.acknowledged) >= wanted, seconds=seconds)
        return self.acknowledged[-1].revision

    def check(self, revision, keys):
        """Asserts that these are the keys as of `revision`. Returns the acknowledged writes after it. The traffic must be stopped."""
        expected = {write.key: write.value for write in self.acknowledged if write.revision <= revision}
        for key in expected.keys() | keys.keys():
            allowed = [expected.get(key), *([self.unknown[key]] if key in self.unknown else [])]
            assert keys.get(key) in allowed, f"at revision {revision}, {key} is {keys.get(key)!r:.30}, and {expected.get(key)!r:.30} was acknowledged"
        return [write for write in self.acknowledged if write.revision > revision]
