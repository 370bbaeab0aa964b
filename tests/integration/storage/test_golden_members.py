"""Data directories that released servers wrote open with their side files. See tests/data/engram/README.md."""
import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import ROOT, b64, running, unpack
from harness.cluster import Node
from test_checksums import REBUILT, commit, run
from test_index_file import FULL_LOAD

DATA = ROOT / "tests/data/engram"
ARGS = ["--engram-autopilot", "--snapshot-count=20"]


def contents(node: Any) -> dict[str, Any]:
    everything = node.everything()
    del everything["header"]["raft_term"]
    return {"everything": everything, "hash": node.ok("/v3/maintenance/hashkv")["hash"],
            "leased": sorted(node.ok("/v3/lease/timetolive", {"ID": 7, "keys": True})["keys"])}


def record(node: Node, name: str) -> None:
    node.ok("/v3/lease/grant", {"ID": 7, "TTL": 3600})
    for i in range(50):
        node.put(f"k{i % 8}", str(i), lease=7 * (i % 2))
    node.ok("/v3/kv/compaction", {"revision": 30, "physical": True})
    commit(node)
    node.ok("/v3/kv/deleterange", {"key": b64("k2")})
    (DATA / f"{name}.json").write_text(json.dumps(contents(node)) + "\n")
    (node.kill if name.endswith("killed") else node.stop)()
    subprocess.run(["tar", "--zstd", "-cSf", DATA / f"{name}.tar.zst", "-C", node.data_dir, "member"], check=True)


@pytest.mark.parametrize("end", ["stopped", "killed"])
@pytest.mark.parametrize("release", ["4f92a9c7", "7bbe8a13", "0.4.0"])
def test_it_serves_what_the_release_served(new_member: Callable[..., Node], tmp_path: Path, release: str, end: str) -> None:
    name = f"{release}-{end}"
    if os.environ.get("ENGRAM_RECORD_RELEASE") == release:
        record(new_member(args=ARGS), name)
    directory = unpack(DATA / f"{name}.tar.zst", tmp_path / "golden")
    assert (directory / "member/db-checksums").exists() and (directory / "member/db-index").exists()
    assert run("engramutl", "check", directory).returncode == 0
    with running(directory, args=ARGS) as server:
        assert contents(server) == json.loads((DATA / f"{name}.json").read_text())
        assert not server.says(REBUILT) and not server.says(FULL_LOAD)
        server.put("later", "v")
        assert server.restart().get("later")["count"] == "1"
