"""The metrics of etcd's alerts and dashboard (its "mixin") move when what they measure happens; timeouts of peer connections."""
import re
import threading
import time

import pytest
from engram_testing import pause, ROOT, wait_for

HEALTHY = [
    "etcd_server_has_leader", "etcd_server_leader_changes_seen_total", "etcd_server_quota_backend_bytes",
    "etcd_server_proposals_applied_total", "etcd_server_proposals_committed_total",
    "etcd_disk_wal_fsync_duration_seconds_bucket", "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total", "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total", "etcd_network_peer_sent_bytes_total", "etcd_network_peer_round_trip_time_seconds_bucket",
    "grpc_server_started_total", "grpc_server_handled_total", "grpc_server_handling_seconds_bucket", "process_resident_memory_bytes",
]


def series(node, name, label=""):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return [float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith((name + "{", name + " ")) and label in line]


def await_above_zero(node, *names, label=""):
    for name in names:
        wait_for(f"{name} {label} above 0", lambda n=name: sum(series(node, n, label)) > 0 or time.sleep(0.2))


def hex_id(node):
    return f"{int(node.status()['header']['member_id']):x}"


def test_no_metric_of_the_mixin_is_missing_or_stuck(cluster):
    cluster.start_new(3, args=["--metrics=extensive", "--snapshot-count=10", "--snapshot-catchup-entries=1"])
    leader = cluster.leader()
    behind = cluster.followers()[0]
    to, sender = f'To="{hex_id(behind)}"', f'From="{hex_id(behind)}"'
    leader.put("k", "v")
    await_above_zero(leader, *HEALTHY)
    await_above_zero(behind, "etcd_network_peer_round_trip_time_seconds_count", label=f'To="{hex_id(leader)}"')
    assert len(series(leader, "etcd_network_peer_sent_failures_total")) == 2
    for page in ["deploy/alerts/engram.rules.yaml", "docs/monitoring.md"]:
        for name in re.findall(r"\betcd_network_peer_[a-z_]+", (ROOT / page).read_text()):
            assert series(leader, name) or series(leader, name + "_bucket"), f"{page}: the server has no metric {name}"

    behind.kill()
    await_above_zero(leader, "etcd_network_peer_sent_failures_total", label=to)
    await_above_zero(leader, "etcd_network_peer_received_failures_total", label=sender)
    await_above_zero(leader, "etcd_network_disconnected_peers_total")

    for i in range(60):
        wait_for("a write", lambda n=i: leader.try_put(f"k{n}", "v"))
    behind.start()
    await_above_zero(behind, "etcd_network_snapshot_receive_success", "etcd_network_snapshot_receive_total_duration_seconds_count",
                     "etcd_snap_db_save_total_duration_seconds_count", "etcd_snap_db_fsync_duration_seconds_count")
    for node in (leader, behind):
        await_above_zero(node, "etcd_snap_fsync_duration_seconds_sum", "etcd_debugging_snap_save_total_duration_seconds_sum",
                         "etcd_debugging_snap_save_marshalling_duration_seconds_count")
    wait_for("a snapshot to count as sent", lambda: any(sum(series(node, "etcd_network_snapshot_send_success", to)) for node in cluster.nodes))
    assert series(behind, "etcd_network_snapshot_receive_inflights_total") == [0]

    leader = cluster.leader()
    for follower in cluster.followers():
        pause(follower.process)
    threading.Thread(target=leader.try_put, args=("k", "lost"), daemon=True).start()
    await_above_zero(leader, "etcd_server_proposals_pending", "etcd_server_proposals_failed_total")
    wait_for("the leader to step down", lambda: series(leader, "etcd_server_has_leader") == [0])


@pytest.mark.slow
def test_a_silent_peer_is_kept_for_the_read_timeout(cluster):
    patient, usual, silent = (cluster.add_node(name, args=args) for name, args in (("a", ["--raft-read-timeout=10m"]), ("b", []), ("c", [])))
    cluster.start_new(0)
    sender = f'From="{hex_id(silent)}"'
    wait_for("all streams", lambda: all(node.output().count("stream-reader-type") >= 4 for node in (patient, usual)))
    pause(silent.process)
    await_above_zero(usual, "etcd_network_peer_received_failures_total", label=sender)
    time.sleep(2)
    assert series(patient, "etcd_network_peer_received_failures_total", sender) == [0]
