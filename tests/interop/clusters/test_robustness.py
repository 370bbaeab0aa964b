"""etcd's robustness checker judges histories of pure and mixed clusters under faults. Each test runs for ENGRAM_ROBUSTNESS_MINUTES, at least one round."""
import collections
import json
import os
import random
import shutil
import signal
import subprocess
import time

import pytest
import rig
from faults import Faults, minutes
from harness.programs import server_program

pytestmark = pytest.mark.slow
FAULTS = ["kill", "pause", "partition", "hang_disk", "move_leader", "replace"]
VALIDATIONS = {"Linearization validation passes", "Watch validation passes", "Serializable validation passes"}
# The checker reads every WAL from its first entry.
WHOLE_LOG = ["--max-wals=0", "--snapshot-count=1000000"]
# The traffic lasts for up to 15 s. Faults end after this long, and the traffic must end as long after that.
PATIENCE_SECONDS = 30


def why_the_traffic_hangs(traffic, log, nodes):
    """Ends it. It has two ways to hang whatever the server does; any other is a failure."""
    traffic.send_signal(signal.SIGQUIT)  # prints its goroutines
    traffic.wait()
    output = log.read_text()
    if "client/v3.(*watcher).Close" in output:
        return "etcd's client deadlocked in Close"
    # A watcher that is told so begins again at the next revision, and waits for an event.
    hashed = nodes[0].ok("/v3/maintenance/hashkv", {"revision": 0})
    assert "Finished simulating Traffic" in output and hashed["compact_revision"] == hashed["header"]["revision"], output[-3000:]
    return "the last revision was compacted"


def check_history(environment, folder):
    """The checker exits with 0 on a violation too; its assertions are in a file."""
    output = folder / "assertions.jsonl"
    run = subprocess.run([rig.program("etcd-robustness", "finally")], env={**environment, "ANTITHESIS_SDK_LOCAL_OUTPUT": str(output)},
                         capture_output=True, text=True)
    assert run.returncode == 0, run.stderr[-3000:]
    records = [json.loads(line).get("antithesis_assert") for line in output.read_text().splitlines()]
    reached = [record for record in records if record and record["hit"]]
    assert not [(record["message"], record["details"]) for record in reached if not record["condition"]], f"the report is in {folder}"
    assert {record["message"] for record in reached} >= VALIDATIONS


def run_round(c, kinds, rng, counts):
    """Returns why the round could not be judged, or None."""
    folder = c.folder
    with c, (folder / "traffic.log").open("w") as log:
        faults = Faults(c, [server_program(kind) for kind in kinds], WHOLE_LOG, rng)
        environment = {**os.environ, "ETCD_ROBUSTNESS_ENDPOINTS": ",".join(node.endpoint for node in c.nodes),
                       "ETCD_ROBUSTNESS_DATA_PATHS": ",".join(node.data_dir for node in c.nodes), "ETCD_ROBUSTNESS_REPORT_PATH": str(folder / "report")}
        # It ends by copying the data directories, and writes no report if a fault changes one meanwhile. The checker reads the real ones.
        (folder / "empty").mkdir()
        no_data = {"ETCD_ROBUSTNESS_DATA_PATHS": ",".join(str(folder / "empty") for _ in c.nodes)}
        traffic = subprocess.Popen([rig.program("etcd-robustness", "traffic")], env={**environment, **no_data}, stdout=log, stderr=log)
        try:
            # It begins by checking that the cluster is empty.
            rig.wait_for("the first write", lambda: c.nodes[0].status()["header"]["revision"] != "1")
            faults_end = time.monotonic() + PATIENCE_SECONDS
            while traffic.poll() is None and time.monotonic() < faults_end:
                fault = min(rng.sample(FAULTS, len(FAULTS)), key=counts.__getitem__)
                had_effect = getattr(faults, fault)(faults.any_member()) is not False
                assert not any(node.died() for node in c.nodes), f"a member ended by itself before or during a {fault}"
                counts[fault] += had_effect
                time.sleep(rng.uniform(0.3, 1.5))
            traffic.wait(PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            return why_the_traffic_hangs(traffic, folder / "traffic.log", c.nodes)
        finally:
            traffic.kill()
            traffic.wait()
        assert traffic.returncode == 0, (folder / "traffic.log").read_text()[-3000:]
        for node in c.nodes:
            assert not node.died(), f"{node.name} ended by itself"
            node.stop()
        check_history(environment, folder)
    return None


@pytest.mark.parametrize("mixed", [False, True], ids=["pure", "mixed"])
def test_histories_are_valid_under_faults(mixed, new_cluster, seed):
    rng, counts, end = random.Random(seed), collections.Counter(), minutes("ENGRAM_ROBUSTNESS_MINUTES")
    while not all(counts[fault] for fault in FAULTS) or time.monotonic() < end:
        c, began = new_cluster(proxied=True), time.monotonic()
        not_judged = run_round(c, ["engram", rng.choice(["engram", "etcd"]), "etcd"] if mixed else ["engram"] * 3, rng, counts)
        if not_judged:
            end += time.monotonic() - began
        c.nodes.clear()  # the report of a failure shows the logs of its own round only
        shutil.rmtree(c.folder)
        counts[not_judged or "rounds"] += 1
    print(dict(counts))
