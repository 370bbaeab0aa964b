#!/usr/bin/env python3
"""Writes the golden archive of a kit that can sign, and of its files in a store: make_kit.py ARCHIVE. See README.md."""
import json
import shutil
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(TESTS), str(TESTS / "integration"), str(TESTS / "integration/keeper")]

from kit_site import Site  # noqa: E402
from rig import scratch  # noqa: E402


def fill(site: Site) -> None:
    expected = []

    def back_up(name: str, value: str) -> None:
        expected.append([name, site.back_up(name, value)[0], value])

    site.add_cluster("trade", keepers=2).add_cluster("search")
    back_up("trade", "early")
    back_up("search", "search")
    site.rotate()
    back_up("trade", "rotated")
    shutil.move(site.rotate("--stolen"), site.kit)
    site.run("store", "move", "new", "--kit", site.kit, *site.keeper_flags(), "--yes")
    back_up("trade", "moved")
    site.run("drill", "run", "trade", "--kit", site.kit)
    shutil.copy(site.folder / "trade-1/identity", site.folder)
    (site.folder / "expected.json").write_text(json.dumps(expected))


def main(archive: str) -> None:
    with scratch() as folder:
        site = Site(folder, lambda member: None)
        try:
            fill(site)
        finally:
            for member in site.members.values():
                member.kill()
        subprocess.run(["tar", "-cJf", Path(archive).resolve(), "-C", folder, "safe/recovery-kit", "new", "identity", "expected.json"], check=True)


if __name__ == "__main__":
    main(sys.argv[1])
