"""The sh blocks of docs/keeper/disasters.md run as written."""
import os
import re
import shutil
import subprocess

from manual_host import write_kit
from rig import BIN, ROOT


def test_the_commands_of_the_recovery_page_run(new_rig):
    blocks = re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs/keeper/disasters.md").read_text(), re.M | re.S)
    r = new_rig("engram", segment=0)
    good = r.client.put("/registry/configmaps/shop/prices", "three apples")
    r.client.delete("/registry/configmaps/shop/prices")
    r.client.put("/later", "x")
    r.keeper.ok("backup")
    r.member.kill()
    env = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "GOOD": str(good)}

    def run(script, **variables):
        done = subprocess.run(["sh", "-ec", script], env={**env, **variables}, cwd=r.folder, capture_output=True, text=True, timeout=240)
        assert done.returncode == 0, done
        return done.stdout

    look_back, plan, restore = (run(block, ENGRAM_KEEPER_CONFIG=str(r.keeper.config), DATA_DIR=str(r.folder / "one")) for block in blocks[:3])
    assert "three apples" in look_back and "deleted   /registry/configmaps/shop/prices" in look_back
    assert re.findall(r"to revision (\d+)", plan) == [str(good + 2), str(good)]
    assert "ready" in restore and list(r.on(r.folder / "one").client().state()[1]) == ["/later"]

    [from_nothing] = blocks[3:]
    shutil.rmtree(r.keeper.state_dir)
    for lost in (r.keeper.config, r.keeper.sign, r.keeper.identity):
        lost.unlink()
    write_kit(r.keeper, r.folder / "recovery-kit")
    env.update(TMPDIR=str(r.folder), ENGRAM_KEEPER_DATA_DIR=str(r.folder / "site"))
    [apply] = [line for line in run(from_nothing).splitlines() if " apply " in line]
    assert str(r.folder / "site") in apply
    run(apply)
    assert list(r.on(r.folder / "site").client().state()[1]) == ["/later"]
