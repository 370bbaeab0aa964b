"""The configuration, keys, state and recovery kit that a released `init` wrote go on working. See tests/data/keeper/README.md."""
import subprocess

import pytest
from engram_testing import BIN, ROOT
from rig import KEEPER, Member, scratch


@pytest.fixture
def set_up(cleanup, adopt):
    folder = cleanup.enter_context(scratch())
    subprocess.run(["tar", "--no-same-owner", "-xf", ROOT / "tests/data/keeper/set-up-7bbe8a13.tar.xz", "-C", folder], check=True)
    member = Member("engram", folder / "cluster")
    adopt(member)
    for file in (folder / "etc/keeper.yaml", folder / "etc/recovery-kit"):
        moved = file.read_text().replace("/tmp/set-up/bin", str(BIN)).replace("/tmp/set-up", str(folder))
        file.write_text(moved.replace("http://127.0.0.1:28115", member.url))
    return folder, member


def keeper(*words):
    done = subprocess.run([KEEPER, *map(str, words)], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done
    return done.stdout


def test_the_kit_opens_the_old_backup_and_a_new_one(set_up):
    folder, member = set_up
    kit, configured = ["--kit", folder / "etc/recovery-kit"], ["--config", folder / "etc/keeper.yaml"]
    keeper("verify", "--all", "--deep", *kit)
    assert keeper("get", "/a", "--at", "latest", *kit).strip() == "1"

    member.start().client().put("/a", "2")
    keeper("backup", *configured)
    keeper("verify", "--all", "--deep", *configured)
    assert [keeper("get", "/a", "--at", point, *kit).strip() for point in (2, "latest")] == ["1", "2"]
