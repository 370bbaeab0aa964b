#!/usr/bin/env python3
"""Makes a golden archive with the programs in ENGRAM_BIN_DIR. See README.md.

  make.py ARCHIVE.tar.xz SHIFTED-CLOCK.so
"""
import json
import os
import shutil
import struct
import sys
import tarfile
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "integration/keeper"))
import rig  # type: ignore[import-not-found]

MADE_AT = 1_717_243_200  # 2024-06-01T12:00:00Z: in the past for every reader


class Maker:
    def __init__(self, r: Any, clock_library: str) -> None:
        self.r = r
        self.points: list[dict[str, Any]] = []
        clock = r.folder / "clock"
        clock.write_bytes(struct.pack("q", int((MADE_AT - time.time()) * 1e9)))
        self.a, self.b = r.keeper, r.another_keeper("second", segment=0)
        self.a.env = self.b.env = {**os.environ, "LD_PRELOAD": clock_library, "ENGRAM_CLOCK_FILE": str(clock)}
        self.a.configure(more=f"trusted_signers: [{json.dumps(self.b.signer)}]")
        self.b.configure(stores=self.a.stores, recipients=self.a.recipients, identity=self.a.identity,
                         more=f"trusted_signers: [{json.dumps(self.a.signer)}]")

    def change(self, number: int) -> int:
        client = self.r.client
        client.put(f"/registry/pods/{number % 5}", f"pod {number}", client.grant(900_000) if number % 7 == 3 else 0)
        if number % 4 == 2:
            client.delete(f"/registry/pods/{(number + 2) % 5}")
        return int(client.put(f"/config/{number}", "é" * number))

    def record(self, what: str) -> None:
        revision, keys = self.r.client.state()
        self.points.append({"what": what, "timeline": self.a.living()["timeline"], "revision": revision, "keys": keys})

    def archive(self, numbers: range) -> None:
        for number in numbers:
            self.a.archived(self.change(number))
            if number % 4 == 1:
                self.record("archived")

    def first_timeline(self) -> str:
        """Returns the name of the pinned snapshot."""
        self.change(0)
        self.a.start()
        number = 1
        while not any("/archive/2/" in str(path) for path in self.a.objects()):
            self.archive(range(number, number + 4))
            number += 4
        self.a.stop()
        self.change(number)
        pinned = str(self.b.json("backup")["name"])
        self.record("pinned")
        self.a.ok("keep", pinned)
        self.a.ok("annotate", pinned, "before the upgrade")
        return pinned

    def rewrap(self) -> None:
        fresh = self.a.folder / "rotated"
        self.a.ok("keys", "generate", "--identity", str(fresh))
        self.a.configure(recipients=[fresh.read_text().split(": ")[1].split("\n")[0]])
        self.a.ok("keys", "rewrap", "--yes")
        self.a.configure(identity=fresh)

    def checkpoint(self) -> None:
        if self.a.plain("repair", "--help").code == rig.OK:  # programs of format 1 have none
            self.a.ok("repair")

    def second_timeline(self) -> None:
        folder, _ = self.a.restore("latest", "cluster")
        self.r.replace(folder)
        files = self.r.folder / "kubernetes"
        files.mkdir()
        (files / "admin.txt").write_text("a file of the control plane\n")
        self.a.configure(policy_more=", roll_ups: none")
        self.a.ok("backup")
        self.a.start()
        self.archive(range(100, 103))
        self.a.stop()
        self.a.configure(cluster_more=f"bundle: {{paths: [{files}]}}")
        self.a.run("bundle", "take")
        self.change(103)
        self.a.ok("backup")
        self.a.ok("verify", "--all", "--deep")
        self.record("newest stored")

    def spool(self) -> None:
        """A snapshot that no store takes: a file stands where their folder for uploads should be."""
        self.change(104)
        self.record("spooled")
        for number in range(2):
            shutil.rmtree(self.a.store(number) / ".incoming")
            (self.a.store(number) / ".incoming").touch()
        self.a.fails(rig.UNREACHABLE, "backup", "--timeout", "1s")
        for number in range(2):
            (self.a.store(number) / ".incoming").unlink()


def main(archive: str, clock_library: str) -> None:
    with rig.rig("engram", stores=2, segment=0.1, policy_more=", roll_ups: [2s, 4s], parts_stay: 0s") as r:
        maker = Maker(r, clock_library)
        pinned = maker.first_timeline()
        maker.rewrap()
        maker.checkpoint()
        maker.second_timeline()
        maker.checkpoint()
        maker.spool()
        r.member.kill(15)
        a, b = maker.a, maker.b
        expected = r.folder / "expected.json"
        expected.write_text(json.dumps({"recipients": a.recipients, "signers": [a.signer, b.signer], "pinned": pinned, "points": maker.points}))
        for state in (a.state_dir, b.state_dir):
            for audit in state.glob("audit*"):
                audit.unlink()  # it names the user and the paths of this machine
        contents = {"expected.json": expected, "store0": a.store(0), "store1": a.store(1), "state": a.state_dir, "sign": a.sign,
                    "identity": a.identity, "second-state": b.state_dir, "second-sign": b.sign, "cluster": Path(r.member.data_dir)}
        with tarfile.open(archive, "w:xz") as tar:
            for name, path in contents.items():
                tar.add(path, name)


if __name__ == "__main__":
    main(*sys.argv[1:])
