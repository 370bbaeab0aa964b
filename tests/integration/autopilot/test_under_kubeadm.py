"""What kubeadm and its kubelet do to a member."""
import http.client
import shutil
from pathlib import Path

from engram_testing import free_port, wait_for
from harness.cluster import Cluster
from test_self_replacement import AUTOPILOT, QUICK, await_line, await_replacement, members, three

READY = "/readyz?exclude=linearizable_read"  # which would take seconds to fail
STARTUP_PROBES = 24  # kubeadm's failureThreshold


def passes(port: int, path: str, agent: str = "kube-probe/1.37") -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path, headers={"User-Agent": agent})
        return connection.getresponse().status == 200
    finally:
        connection.close()


def test_a_long_replacement_passes_the_startup_probe_but_is_not_ready(cluster: Cluster) -> None:
    port = free_port()
    victim = cluster.add_node("victim", args=[*QUICK, AUTOPILOT, f"--listen-metrics-urls=http://127.0.0.1:{port}"])
    cluster.start_new(2, args=[*QUICK, "--snapshot-count=5", "--snapshot-catchup-entries=1"])
    old_id = members(victim)[victim.peer_url]["ID"]
    victim.wipe()
    for node in cluster.running() * 10:
        wait_for("a write", lambda node=node: node.try_put("kept", "v"))
    victim.allow_stalls().env["ENGRAM_STALL_PATH"] = "snap/tmp"
    victim.stall_file.touch()
    victim.start(wait=False)
    wait_for("the leader's db to hang", victim.stall_file.read_text)

    assert not any(passes(port, READY, "curl") for _ in range(STARTUP_PROBES))
    assert any(passes(port, READY) for _ in range(STARTUP_PROBES))
    assert passes(port, "/livez") and not any(passes(port, READY) for _ in range(STARTUP_PROBES))
    victim.stall_file.unlink()
    await_replacement(cluster, victim, old_id)


def test_an_older_copy_of_the_member_directory_loses_no_write(cluster: Cluster, tmp_path: Path) -> None:
    holder, (victim, behind) = three(cluster).leader(), cluster.followers()
    old_id = members(victim)[victim.peer_url]["ID"]
    folder = Path(victim.data_dir, "member")
    victim.pause()
    shutil.copytree(folder, tmp_path / "older")
    victim.resume()
    behind.kill()
    wait_for("a write", lambda: holder.try_put("acknowledged", "v"))
    holder.kill()

    shutil.rmtree(folder)  # as kubeadm does when an upgrade fails
    shutil.copytree(tmp_path / "older", folder)
    wait_for("the member to end", victim.died)
    # These two would be a quorum without the write.
    behind.start(wait=False)
    await_line(victim.start(wait=False), "autopilot cannot replace this member yet")
    holder.start(wait=False)
    await_replacement(cluster, victim, old_id)
    assert victim.get("acknowledged")["count"] == "1"
    cluster.check_equal()
