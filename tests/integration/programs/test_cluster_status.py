"""`engramctl cluster status`, with and without --can-stop."""
import json
import subprocess

import pytest
from engram_testing import BIN, wait_for
from harness.cluster import Cluster, Node
from harness.programs import server_program


def status(node: Node, *args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", "cluster", "status", *args], capture_output=True, text=True, check=False)


def test_it_follows_the_members_that_are_up(cluster: Cluster) -> None:
    # A member counts as failed once a WAL write has run for half of this, which on a busy host a short timeout does not rule out.
    first, second, etcd = cluster.start_new(3, [None, None, server_program("etcd")], args=["--election-timeout=4000"]).nodes
    first.put("k", "v")
    shown = json.loads(status(first, "-w", "json").stdout)
    assert (shown["quorum"], shown["failures_survived"]) == (True, 1), shown
    assert {member["name"]: member["fitness"] == "unknown" for member in shown["members"]} == {"m1": False, "m2": False, "m3": True}
    assert [member["name"] for member in shown["members"] if member["role"] == "leader"] == [cluster.leader().name]
    assert [status(first, *args).returncode for args in ([], ["--can-stop=m2"], ["--can-stop=m9"], ["--can-stop="])] == [0, 0, 128, 128]

    second.stop()
    first.put("k", "v")
    assert [status(first, *args).returncode for args in ([], ["--can-stop=m1"], ["--can-stop=m2"], ["--can-stop=m3"])] == [1, 1, 0, 1]
    assert "survives: 0" in status(first).stdout

    etcd.kill()
    lost = status(first, "--can-stop=m2", "--command-timeout=1s")
    assert lost.returncode == 1 and "no healthy quorum" in lost.stdout


def test_a_member_that_runs_on_deleted_files_does_not_count(cluster: Cluster) -> None:
    first, second, _ = cluster.start_new(3, args=["--election-timeout=4000"]).nodes
    second.db.unlink()
    wait_for("the report", lambda: "m2: its files were deleted" in status(first).stdout)
    assert [status(first, *args).returncode for args in ([], ["--can-stop=m1"], ["--can-stop=m2"])] == [1, 1, 0]


@pytest.mark.usefixtures("without_autopilot")
def test_an_alarm_is_unhealthy_and_forbids_no_stop(cluster: Cluster) -> None:
    node = cluster.start_new(3).leader()
    node.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 171})
    text = status(node)
    assert text.returncode == 1 and "Alarm NOSPACE is raised for member ab" in text.stdout
    shown = json.loads(status(node, "-w", "json").stdout)
    assert (shown["alarms"], shown["failures_survived"]) == ([{"member_id": "ab", "alarm": "NOSPACE"}], 1)
    assert (False, "NOSPACE alarm") in [(member["healthy"], member["problem"]) for member in shown["members"]]
    assert status(node, "--can-stop=m2").returncode == 0
