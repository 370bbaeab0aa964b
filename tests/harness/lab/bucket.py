"""An S3 bucket in the lab's hub: versitygw behind a relay that makes it distant."""
import contextlib
import subprocess

import rig
from engram_testing import wait_for

from harness.lab.hub import ADDRESS
from harness.store_relay import StoreRelay

PORT = 7070  # on the hub's own loopback address
CREDENTIALS = ["AWS_ACCESS_KEY_ID=tester", "AWS_SECRET_ACCESS_KEY=not-a-secret"]


class Bucket:
    """`flags` name it to the keeper. It ends with the network."""

    def __init__(self, network, latency=0.0):
        def listens():
            with contextlib.suppress(ConnectionRefusedError), network.connect("127.0.0.1", PORT, timeout=10):
                return True

        self.data = network.files / "s3/data"  # each folder in it is a bucket
        for folder in (self.data / "backups", network.files / "s3/meta"):
            folder.mkdir(parents=True)
        server = [rig.program("versitygw", "versitygw"), f"--port=127.0.0.1:{PORT}", "--access=tester", "--secret=not-a-secret", "--quiet",
                  "posix", "--sidecar", network.folder / "s3/meta", network.folder / "s3/data"]
        network.at_exit.enter_context(subprocess.Popen(["nsenter", f"--target={network.pid}", "--mount", "--net", "--pid", *server], stdout=subprocess.DEVNULL))
        wait_for("the S3 server", listens)
        self.relay = network.inside(lambda: StoreRelay(PORT, latency, address=ADDRESS))
        network.at_exit.callback(self.relay.close)
        self.flags = f"--store s3://backups/lab --store-option endpoint={self.relay.url}"

    def folder(self, bucket="backups"):
        """Where the objects of the store `s3://BUCKET/lab` are files."""
        return self.data / bucket / "lab"
