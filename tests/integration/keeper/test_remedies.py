"""Raises each risk that a command ends, and runs that command as `status` prints it."""
import os
import re
import shutil
import subprocess

import pytest
from engram_testing import BIN
from test_backup_loss import add_store, shift_clock


def no_backup(r):
    for path in (r.keeper.state_dir, r.keeper.store(0) / "prod", r.keeper.store(1) / "prod"):
        shutil.rmtree(path)
    return "no backup that can be restored"


def overdue(r):
    shift_clock(r.keeper, 3 * 3600)
    return "the policy allows"


def diverged(r):
    r.member.wipe()
    r.member.start()
    return "has diverged"


def keys_lost(r):
    r.client.delete("/a/", "/a0")
    r.keeper.run("backup")
    return "keys are gone"


def new_store(r):
    add_store(r.keeper, "third")
    return "missing in a store"


def snapshot_damaged(r):
    r.keeper.objects(0, "fulls")[-1].unlink()
    return "the newest snapshot is damaged"


def object_lost(r):
    r.keeper.ok("backup")
    for store in (0, 1):
        r.keeper.objects(store, "fulls")[0].unlink()
    return "no intact copy"


def log_damaged(r):
    shutil.rmtree(r.keeper.state_dir)
    for store in (0, 1):
        r.keeper.objects(store, "log")[0].write_text("x")
    return "in the logs"


def drill_failed_and_annotated(r):
    r.keeper.run("drill", "run", "--server", "/bin/false")
    for report in r.keeper.json("list", "--all"):
        if report["kind"] == "drill":
            r.keeper.ok("annotate", report["name"], "passed")
    return "the last drill failed"


def checks_overdue(r):
    r.keeper.configure(full="7d", cluster_more="verify: {every: 1h}\ndrill: {every: 1h}\nretention: {window: none}")
    shift_clock(r.keeper, 3 * 3600)
    return "that is scheduled every"


def no_bundle(r):
    r.keeper.configure(cluster_more=f"verify: {{every: 1h}}\nbundle: {{paths: [{r.keeper.config}]}}")
    return "there is no bundle"


@pytest.mark.parametrize("cause", [no_backup, overdue, diverged, keys_lost, new_store, snapshot_damaged, object_lost, log_damaged,
                                   drill_failed_and_annotated, checks_overdue, no_bundle])
def test_the_printed_command_ends_the_risk(new_rig, cause):
    r = new_rig("engram", segment=0, stores=2)
    for i in range(20):
        r.client.put(f"/a/{i}", "1")
    r.keeper.ok("backup")
    risk = cause(r)

    def follow(wanted):
        commands = [command for text, command in re.findall(r"^- (.*)\n    (.*)$", r.keeper.ok("status").out, re.M) if wanted in text]
        for command in commands:
            subprocess.run(command, shell=True, env={**(r.keeper.env or os.environ), "PATH": f"{BIN}:/usr/bin"}, timeout=120)
        return commands
    assert follow(risk)
    assert risk not in r.keeper.ok("status").out
    follow("")
    r.keeper.ok("status", "--check")
