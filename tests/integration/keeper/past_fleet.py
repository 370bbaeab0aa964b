"""Weeks of a fleet's past. The keeper's own code writes the records (past_writer.cc); this keeps its own, a row for each minute."""
import hashlib
import json
import subprocess
import time

import rig

MINUTE, HOUR, DAY = 1, 60, 1440  # in minutes
PROTECTED, AT_RISK, UNKNOWN = "protected", "at risk", "unknown"
NODES = ("node1", "node2", "node3")


class PastKeeper:
    def __init__(self, fleet, cluster, host):
        self.cluster, self.host = cluster, host
        self.state_dir, self.config = (fleet.folder / f"{cluster}-{host}{ending}" for ending in ("", ".yaml"))
        self.state_dir.mkdir()
        self.config.write_text(fleet.config_text(self.state_dir, {cluster: {"type": "file", "path": str(fleet.store(cluster))}}))
        self.runs = self.expected = self.rpo_grows = self.store_is_down = False
        self.risks, self.rpo, self.last, self.timeline = {}, 0, 0, "first"

    def add_retention_entries(self, at, count):
        log = self.state_dir / "audit.jsonl"
        with open(log, "ab+") as f:
            f.seek(max(0, f.tell() - 4096))
            last = f.read().splitlines(keepends=True)[-1:]
            previous = hashlib.sha256(last[0]).hexdigest() if last else "0" * 64
            for number in range(count):
                line = json.dumps({"at": rfc3339(at)[:-1] + f".{number:03}Z", "who": "root (0)", "command": f"(retention of {self.cluster})",
                                   "outcome": "deleted 12 objects, 123456789 bytes", "previous": previous}).encode() + b"\n"
                f.write(line)
                previous = hashlib.sha256(line).hexdigest()


def rfc3339(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


class PastFleet:
    """It ends at the last midnight, UTC. `keys` is a rig.Keeper, and `root` gets a store for each cluster."""

    def __init__(self, folder, root, keys, clusters, days):
        self.folder, self.root, self.keys, self.minutes = folder, root, keys, days * DAY
        self.began = (int(time.time()) // 86400 - days) * 86400
        folder.mkdir()
        for cluster in clusters:
            self.store(cluster).mkdir()
        self.keepers = {cluster: [PastKeeper(self, cluster, host) for host in NODES] for cluster in clusters}
        self.events = {}
        self.rows = {cluster: [] for cluster in clusters}  # (state, kinds of risks, RPO at its end in seconds)
        self.drills = {cluster: [] for cluster in clusters}
        self.now = 0

    def store(self, cluster):
        return self.root / cluster

    def config_text(self, state_dir, stores):
        return json.dumps({"state_dir": str(state_dir), "signing_key_file": str(self.keys.sign),
                           "encryption": {"recipients": self.keys.recipients, "identity_file": str(self.keys.identity)},
                           "stores": [{"name": name, **store} for name, store in stores.items()],
                           "clusters": [{"name": name, "endpoints": ["http://127.0.0.1:1"], "stores": [name]} for name in stores]})

    def time(self, minute):
        return self.began + minute * 60

    def at(self, minute, action, /, *arguments, **options):
        self.events.setdefault(minute, []).append(lambda: action(*arguments, **options))

    def tell(self, keeper, what, **fields):
        self.writer.stdin.write(json.dumps({"at": self.time(self.now), "do": what, "config": str(keeper.config), **fields}) + "\n")
        self.writer.stdin.flush()
        assert self.writer.stdout.readline() == "\n", (what, fields)

    # what may happen

    def say(self, keepers, risks=None, rpo=2, rpo_grows=False, store_is_down=False, timeline=None):
        """Also starts them."""
        for keeper in keepers:
            keeper.risks, keeper.rpo, keeper.rpo_grows, keeper.timeline = risks or {}, rpo, rpo_grows, timeline or keeper.timeline
            self.tell(keeper, "say" if keeper.runs else "start", host=keeper.host, timeline=keeper.timeline, risks=keeper.risks, rpo=rpo,
                      rpo_grows=rpo_grows, store_is_down=store_is_down)
            keeper.runs = keeper.expected = True

    def end(self, keepers, how="kill"):
        for keeper in keepers:
            if keeper.runs:
                self.tell(keeper, how)
                keeper.runs, keeper.last = False, self.now

    def retire(self, keeper):
        self.tell(keeper, "retire", last=self.time(keeper.last))
        keeper.expected = False

    def drill(self, cluster, passed, rto, rpo, of_keepers=None):
        self.tell(self.keepers[cluster][0], "drill", passed=passed, rto=rto, rpo=rpo, revision=1000 + self.now)
        self.drills[cluster].append((self.time(self.now), passed, rto, of_keepers or rpo))

    def live(self):
        with rig.spawn([str(rig.ROOT / "build/release/bin/engram_past_writer")], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as self.writer:
            everyone = [keeper for keepers in self.keepers.values() for keeper in keepers]
            for minute in range(self.minutes):
                self.now = minute
                for event in self.events.get(self.now, []):
                    event()
                if self.now % DAY == 0:
                    for keeper in everyone:
                        keeper.add_retention_entries(self.time(self.now), 48)
                for cluster, keepers in self.keepers.items():
                    self.rows[cluster].append(self.row_of(keepers))
            self.now = self.minutes
            self.end(everyone)
            for keeper in everyone:
                self.tell(keeper, "copy audit")

    def row_of(self, keepers):
        running = [keeper for keeper in keepers if keeper.runs]
        if not running:
            return UNKNOWN, frozenset(), None
        kinds = {kind for keeper in running for kind in keeper.risks}
        if any(keeper.expected and not keeper.runs and self.now >= keeper.last + 3 for keeper in keepers):
            kinds.add("keeper_silent")
        for keeper in running:
            keeper.rpo += 60 * keeper.rpo_grows
        return AT_RISK if kinds else PROTECTED, frozenset(kinds), min(keeper.rpo for keeper in running)

    def times_in(self, cluster, state, first, last):
        """(from, to, kinds of risks) for each unbroken time in that state."""
        times = []
        for minute, (own, kinds, _) in enumerate(self.rows[cluster][first:last], first):
            if own != state:
                continue
            if not times or times[-1][1] != self.time(minute):
                times.append([self.time(minute), 0, set()])
            times[-1][1] = self.time(minute + 1)
            times[-1][2] |= kinds
        return [tuple(one) for one in times]
