#!/usr/bin/env python3
"""Writes the golden archive of a kit that can sign, and of its files in a store: make_kit.py ARCHIVE. See README.md."""
import json
import re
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

    # A keeper of two clusters, and then an identity that has only the keys of one cluster's files.
    config = site.keepers["search"][0]
    second = f'{{name: ops, endpoints: ["{site.members["search"].url}"]}}'
    config.write_text(re.sub(r"(?m)^clusters:\n( *)", lambda found: f"{found[0]}- {second}\n{found[1]}", config.read_text()))
    site.run("keys", "upgrade", "--kit", site.kit, *site.keeper_flags("search"), "--yes")
    site.run("backup", "ops", "--config", config)
    config = site.keepers["trade"][0]
    added = site.run("keys", "generate", "--identity", "added").out.split()[-1]
    config.write_text(re.sub(r'(?m)^( *- *"?)age1\w+', lambda found: found[1] + added, config.read_text(), count=1))
    site.run("keys", "rewrap", "--yes", "--config", config)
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
        subprocess.run(["tar", "-cJf", Path(archive).resolve(), "-C", folder, "safe/recovery-kit", "new", "identity", "added", "expected.json"], check=True)


if __name__ == "__main__":
    main(sys.argv[1])
