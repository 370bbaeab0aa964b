"""Three members under writes, watches, compactions and random kills, for ENGRAM_SOAK_MINUTES and at least ten kills."""
import contextlib
import http.client
import random
import statistics
import threading
import time

import pytest
from engram_testing import b64, wait_for
from faults import minutes
from harness.limits import anonymous_mib
from server_testing import Stream

pytestmark = pytest.mark.slow
KEYS = 2000
# What the allocator, the raft log in memory and pending writes may add to a member's steady state.
GROWTH_MIB_MAX = 24


class Watcher(threading.Thread):
    """Follows one member across its restarts, and stops at the first revision that is missing or repeated."""

    def __init__(self, node, done):
        super().__init__(daemon=True)
        self.node, self.done, self.revision, self.failure = node, done, 1, None

    def run(self):
        while not self.done.wait(0.1) and not self.failure:
            request = {"create_request": {"key": b64("k"), "range_end": b64("l"), "start_revision": self.revision + 1}}
            with contextlib.suppress(OSError, http.client.HTTPException, ValueError), Stream(self.node, "/v3/watch", request) as stream:
                while not self.failure and (message := stream.next()):
                    self.take(message.get("result", {}))

    def take(self, response):
        if "compact_revision" in response:
            self.failure = f"compacted after revision {self.revision}"
        for event in response.get("events", []):
            self.revision += 1
            if int(event["kv"]["mod_revision"]) != self.revision:
                self.failure = f"revision {event['kv']['mod_revision']} in place of {self.revision}"


def write(node, done):
    count = 0
    while not done.wait(0.005):
        count += 1
        node.try_put(f"k{count % KEYS}", "v" * 1000)


def test_memory_stays_flat_and_no_watch_is_stuck(cluster, seed):
    rng, done, end, memory = random.Random(seed), threading.Event(), minutes("ENGRAM_SOAK_MINUTES"), []
    with contextlib.ExitStack() as stack:
        stack.callback(done.set)
        # One member is never killed, or its memory would say nothing.
        survivor, *others = cluster.start_new(3, args=["--snapshot-count=2000", "--snapshot-catchup-entries=200"]).nodes
        watchers = [Watcher(node, done) for node in cluster.nodes]
        for thread in [*watchers, *(threading.Thread(target=write, args=(node, done), daemon=True) for node in cluster.nodes)]:
            thread.start()

        while len(memory) < 10 or time.monotonic() < end:
            victim = rng.choice(others)
            if rng.random() < 0.5:
                cluster.leader().call("/v3/maintenance/transfer-leadership", {"targetID": victim.status()["header"]["member_id"]})
            time.sleep(rng.uniform(0.5, 3))
            victim.kill()
            time.sleep(rng.uniform(0, 3))
            victim.start()

            revision = int(survivor.status()["header"]["revision"])
            wait_for("every watch to catch up", lambda revision=revision: all(w.failure or w.revision >= revision for w in watchers))
            assert [watcher.failure for watcher in watchers] == [None] * 3
            survivor.call("/v3/kv/compaction", {"revision": revision - 1})
            memory.append(anonymous_mib(survivor.process))

        done.set()
        wait_for("the last write", lambda: survivor.try_put("last", "v"))
        cluster.check_equal()
        assert not survivor.died()

    fifth = len(memory) // 5
    early, late = statistics.median(memory[fifth:2 * fifth]), statistics.median(memory[-fifth:])
    print(f"{len(memory)} kills, {revision} revisions; anonymous memory {early:.1f} MiB in the second fifth, {late:.1f} MiB in the last")
    assert late - early < GROWTH_MIB_MAX
