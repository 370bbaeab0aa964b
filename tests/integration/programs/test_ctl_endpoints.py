"""`engramctl` with several endpoints."""
import json
import subprocess

from engram_testing import BIN, wait_for


def ctl(nodes, *words):
    endpoints = ",".join(node.endpoint for node in nodes)
    run = subprocess.run([f"{BIN}/engramctl", f"--endpoints={endpoints}", *words, "-w", "json"], capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    return json.loads(run.stdout)


def test_puts_spread_over_the_voters_and_pass_over_a_learner(cluster):
    voters = list(cluster.start_new(2).nodes)
    learner = cluster.join("learner", learner=True).await_ready()
    served_by = set()

    def both_have_served():
        served_by.add(ctl([learner, *voters], "put", "k", "v")["header"]["member_id"])
        return len(served_by) == len(voters)

    wait_for("each voter to serve a put", both_have_served)
    assert ctl([learner, *voters], "lease", "grant", "60")["TTL"] == 60
