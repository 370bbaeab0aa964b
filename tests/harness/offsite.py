"""Keepers that share a distant bucket, and a new machine that has only that bucket and the recovery identity."""
import contextlib
import itertools
import re
import shutil
import time
from pathlib import Path

import rig
from bucket_rig import isolated_environment

from harness.store_relay import StoreRelay
from harness.traffic import read_keys


class Offsite(contextlib.ExitStack):
    """Each keeper has a `relay` of its own. They share keys, as after `init --join`, and the first has the lowest writer id."""

    def __init__(self, folder, endpoints, s3_port, bucket="backups", count=3, latency=0.0, bandwidth=None, own_disks=False, **options):
        super().__init__()
        self.folder, self.bucket, self.keepers, self.numbers = Path(folder), bucket, [], itertools.count()
        self.env = {**isolated_environment(self.folder), "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret", "TMPDIR": str(folder)}
        self.relay = self.enter_context(contextlib.closing(StoreRelay(s3_port, latency, bandwidth)))  # the new machine's
        for number in range(count):
            keeper = rig.Keeper(self.folder / f"keeper{number}", endpoints, stores=int(own_disks), **options)
            keeper.relay = self.enter_context(contextlib.closing(StoreRelay(s3_port, latency, bandwidth)))
            self.keepers.append(keeper)
            self.callback(keeper.kill)
            store = {"name": "bucket", "type": "s3", "endpoint": keeper.relay.url, "bucket": bucket, "prefix": "site"}
            shared = {name: getattr(self.keepers[0], name) for name in ("sign", "identity", "recipients")}
            keeper.configure(stores=[store, *keeper.stores], env=dict(self.env), **shared)
            keeper.state_dir.mkdir(mode=0o700)
            (keeper.state_dir / "writer").write_text(f"{number + 1:016x}\n")
        self.signers = [self.keepers[0].signer]

    def start(self):
        for keeper in self.keepers:
            keeper.start()
            rig.wait_for("the first snapshot to be stored", lambda k=keeper: k.metric("protected") == 1, seconds=300)
        return self

    def lose_all_hosts(self):
        """Returns when that was. What was on its way never arrives."""
        for keeper in self.keepers:
            keeper.relay.cut()
        at = time.monotonic()
        for keeper in self.keepers:
            keeper.kill()
        return at

    def on_new_machine(self, *words):
        first = self.keepers[0]
        run = first.plain(*words, f"--store=s3://{self.bucket}/site", f"--store-option=endpoint={self.relay.url}", f"--identity={first.recovery}",
                          *(f"--trusted-signer={signer}" for signer in self.signers), seconds=900)
        assert run.code == rig.OK, str(run)
        return run

    def restored_keys(self, connect=rig.Member.client, read=read_keys):
        """(revision, the traffic's keys) of a member on the newest restore point."""
        folder = self.folder / f"restored{next(self.numbers)}"
        self.on_new_machine("restore", f"--data-dir={folder}", "--no-bump")
        member = rig.Member("engram", folder)
        member.name, member.client = "default", lambda: connect(member)
        try:
            return read(member.start().client())
        finally:
            member.kill()
            shutil.rmtree(folder)

    def stored_segments(self, *keepers):
        """(when the bucket had its manifest, first revision, last revision) of each, in order of arrival."""
        return sorted((one.at, int(found[1], 16), int(found[2], 16)) for keeper in keepers or self.keepers for one in keeper.relay.exchanges
                      if one.method == "PUT" and one.status == 200 and (found := re.search(r"/archive_live_(\w{16})-(\w{16})", one.target)))

    def progress(self):
        """(time, revision) each time the bucket's archive grew without a gap."""
        segments = self.stored_segments()
        reached, waiting, steps = min((first for _, first, _ in segments), default=1) - 1, [], []
        for at, first, last in segments:
            waiting = sorted([*waiting, (first, last)])
            while waiting and waiting[0][0] <= reached + 1:
                reached = max(reached, waiting.pop(0)[1])
            steps.append((at, reached))
        return steps

    def await_stored(self, revision, seconds=120):
        def reached():
            time.sleep(0.1)
            return any(step >= revision for _, step in self.progress()[-1:])
        rig.wait_for(f"revision {revision} to be in the bucket", reached, seconds=seconds)
