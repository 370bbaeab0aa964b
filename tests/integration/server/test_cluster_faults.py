"""Real members through lost quorums, swapped db files and changes of the leader."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

import pytest
from engram_testing import pause, BIN, ENGRAM, ROOT, Server, b64, free_port, wait_for
from harness.programs import server_program
from server_testing import http_get

# Long enough that an overloaded machine causes no election of its own.
STEADY = ["--election-timeout=3000"]


def metric(node, name):
    return sum(float(value) for value in re.findall(rf"^{name}\S* (\S+)$", http_get(node.client_port, "/metrics")[1], re.MULTILINE))


def begin_call(node, path, request):
    """Sends a gateway call and returns its connection without waiting for the response."""
    connection = http.client.HTTPConnection("127.0.0.1", node.client_port, timeout=120)
    connection.request("POST", path, json.dumps(request))
    return connection


def leave_alone(c):
    """Kills all members but one, and returns that one once it has no leader."""
    last, *others = c.nodes
    for node in others:
        node.kill()
    wait_for("the loss of the leader", lambda: "leader" not in last.status())
    return last


def test_two_of_three_new_members_start_again(cluster):
    first, second = cluster.add_node("m1"), cluster.add_node("m2")
    members = f"{cluster.names()},absent=http://127.0.0.1:{free_port()}"

    def start_both():
        for node in (first, second):
            node.cluster = members
            node.start(wait=False)
        for node in (first, second):
            node.await_ready()

    start_both()
    wait_for("the provisional cluster version", lambda: '"etcdcluster":"3.0.0"' in http_get(first.client_port, "/version")[1])
    first.put("k", "v")
    for node in (first, second):
        node.stop()
    start_both()
    assert second.get("k")["kvs"][0]["value"] == b64("v")


def test_a_put_that_its_client_gave_up_is_not_applied_when_a_leader_returns(cluster):
    puts = 'grpc_server_{}_total{{(?=\\S*grpc_method="Put")'
    last = leave_alone(cluster.start_new(3, args=STEADY))
    with contextlib.closing(begin_call(last, "/v3/kv/put", {"key": b64("abandoned")})):
        wait_for("the put to arrive", lambda: metric(last, puts.format("started")) == 1)
    wait_for("the put to be cancelled", lambda: metric(last, puts.format("handled")) == 1)
    cluster.nodes[1].start()
    wait_for("a write", lambda: last.try_put("later", "v"))
    assert "kvs" not in last.get("abandoned")


def test_keep_alives_without_a_leader_hold_up_nothing_else(cluster):
    with contextlib.ExitStack() as stack:
        cluster.start_new(3, args=STEADY)
        lease = cluster.nodes[0].ok("/v3/lease/grant", {"TTL": 600})["ID"]
        cluster.nodes[0].put("k", "v")
        last = leave_alone(cluster)
        for _ in range(20):
            stack.enter_context(contextlib.closing(begin_call(last, "/v3/lease/keepalive", {"ID": lease})))
        keep_alives = 'grpc_server_{}_total{{(?=\\S*grpc_method="LeaseKeepAlive")'
        wait_for("the keep-alives to arrive", lambda: metric(last, keep_alives.format("started")) == 20)
        assert last.everything(serializable=True)["count"] == "1"
        assert last.http("POST", "/v3/maintenance/snapshot", "{}")[0] == 200
        assert metric(last, keep_alives.format("handled")) == 0, "the other calls waited for the keep-alives to time out"


def save_snapshot(node, path):
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", "snapshot", "save", path], check=True, capture_output=True)
    return path


def restore(snapshot, node, data_dir):
    """Restores a data directory with the ids that `node` and its cluster have."""
    subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", snapshot, f"--data-dir={data_dir}", f"--name={node.name}", f"--initial-cluster={node.cluster}",
                    "--initial-cluster-token=test", f"--initial-advertise-peer-urls={node.peer_url}"], check=True, capture_output=True)
    return Path(data_dir) / "member/snap/db"


@pytest.mark.parametrize("origin", ["new", "restored"])
@pytest.mark.usefixtures("without_autopilot")
def test_a_swapped_db_file_is_completed_from_the_log_or_refused(origin, tmp_path, cluster, new_member):
    cluster.start_new(3)
    victim, other, _ = cluster.nodes
    other.put("k", "oldest")
    if origin == "restored":
        oldest = save_snapshot(other, tmp_path / "oldest.db")
        cluster.kill_all()
        for node in cluster.nodes:
            shutil.rmtree(node.data_dir)
            restore(oldest, node, node.data_dir)
            node.start(wait=False)
        for node in cluster.nodes:
            node.await_ready()
        wait_for("a raft snapshot", lambda: victim.says("saved snapshot to disk"))
    other.put("k", "old")
    raw = save_snapshot(other, tmp_path / "raw.db")
    other.put("k", "new")
    stranger = new_member()
    stranger.put("k", "foreign")
    foreign = save_snapshot(stranger, tmp_path / "foreign.db")
    cluster.check_equal()
    victim.stop()

    db = Path(victim.data_dir) / "member/snap/db"
    for wrong in (restore(raw, victim, tmp_path / "restored"), foreign):
        shutil.copy(wrong, db)
        victim.start(wait=False)
        wait_for("the start to end", lambda: victim.died() or victim.says("ready to serve client requests"))
        assert victim.process.returncode == 1 and victim.says("Put back this member's own db file"), wrong
    shutil.copy(raw, db)
    victim.start()
    assert victim.get("k")["kvs"][0]["value"] == b64("new")
    cluster.check_equal(cluster.nodes)


@pytest.mark.usefixtures("without_autopilot")
@pytest.mark.parametrize("compacted", [False, True])
def test_the_db_of_another_cluster_with_the_same_ids_and_terms_is_refused(compacted, member, tmp_path):
    for _ in range(3):
        revision = member.put("k", "foreign")["header"]["revision"]
    if compacted:
        member.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    foreign = save_snapshot(member, tmp_path / "foreign.db")
    member.wipe()
    member.start().put("k", "own")
    own = save_snapshot(member, tmp_path / "own.db")
    for _ in range(10):
        member.put("k", "newest")
    member.stop()

    shutil.copy(foreign, member.db)
    member.start(wait=False)
    wait_for("the start to end", lambda: member.died() or member.says("ready to serve client requests"))
    assert member.process.returncode == 1 and member.says("they have different histories")
    shutil.copy(own, member.db)
    assert member.start().get("k")["kvs"][0]["value"] == b64("newest")


def test_a_copy_of_a_data_directory_starts_only_once_the_original_has_stopped(cluster):
    original = cluster.start_new(3).followers()[0]
    original.stop()
    copy = cluster.add_node("copy")
    copy.cluster = original.cluster
    shutil.copytree(original.data_dir, copy.data_dir)
    original.start()

    assert copy.start(wait=False).process.wait(timeout=30) == 1
    assert copy.says(f"is already running at {original.peer_url}")
    original.stop()
    shutil.rmtree(copy.data_dir)
    shutil.copytree(original.data_dir, copy.data_dir)
    copy.start().put("k", "v")


@pytest.mark.parametrize("change", ["transfer", "stop", "remove", "remove itself"])
def test_a_planned_change_of_the_leader_fails_no_call(change, cluster):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        cluster.start_new(3, args=STEADY)
        leader, followers = cluster.leader(), cluster.followers()
        leader_id = leader.status()["header"]["member_id"]
        done = threading.Event()

        def write(node):
            count = 0
            while not done.is_set():
                node.put("k", "v")
                node.get("k")
                count += 1
            return count

        def revision():
            return int(followers[0].get("k", serializable=True)["header"]["revision"])

        def await_writes():
            target = revision() + 30
            wait_for("further writes", lambda: revision() >= target or any(writer.done() for writer in writers))

        def remove(via):
            # Refused until the members have been connected for some seconds.
            status, body = via.call("/v3/cluster/member/remove", {"ID": leader_id})
            assert status == 200 or "unhealthy cluster" in body["message"], body
            return body if status == 200 else None

        writers = [pool.submit(write, node) for node in followers * 2]
        try:
            await_writes()
            if change == "transfer":
                leader.ok("/v3/maintenance/transfer-leadership", {"targetID": followers[0].status()["header"]["member_id"]})
            elif change == "stop":
                leader.stop()
            else:
                assert len(wait_for("the removal", lambda: remove(leader if change == "remove itself" else followers[0]))["members"]) == 2
                assert leader.process.wait(timeout=60) == 0
            await_writes()
        finally:
            done.set()
        assert sum(writer.result() for writer in writers) + 1 == int(followers[0].get("k")["header"]["revision"])


def start_in_connection_order(cluster):
    """Returns the leader and its followers, of which the first has been connected longest."""
    # With the check at start, the leader takes the restarted follower for unverified until its next heartbeat, and prefers the other.
    cluster.start_new(3, args=[*STEADY, "--engram-autopilot=false"])
    leader, followers = cluster.leader(), cluster.followers()
    followers[1].stop()
    wait_for("the leader to miss a member", lambda: leader.active_peers() == 1)
    followers[1].start()
    # A member may serve before the leader has reconnected to it, and is no candidate for a transfer until then.
    wait_for("both followers to be active", lambda: leader.active_peers() == 2)
    return leader, followers


def test_a_leader_that_stops_passes_over_a_follower_that_stands_still(cluster):
    leader, followers = start_in_connection_order(cluster)
    pause(followers[0].process)
    try:
        leader.put("k", "v")
        leader.stop()
    finally:
        followers[0].process.send_signal(signal.SIGCONT)
    successor = f'{int(followers[1].status()["header"]["member_id"]):x}'
    assert leader.says(f'"transferee-member-id":"{successor}"') and leader.says("leadership transfer finished")
    assert leader.output().count("leadership transfer starting") == 1


def test_a_leader_that_stops_tries_the_next_follower_if_the_first_does_not_take_over(cluster):
    leader, followers = start_in_connection_order(cluster)
    cluster.check_equal()
    # Nothing is written, so its log stays as long as any.
    pause(followers[0].process)
    leader.stop()
    assert leader.says("leadership transfer finished")
    status = followers[1].status()
    assert status["leader"] == status["header"]["member_id"]


def test_sigterm_lets_a_slow_put_finish(tmp_path, new_member):
    stall = tmp_path / "stall"
    preload = {"LD_PRELOAD": str(ROOT / "build/release/bin/libengram_stalled_disk.so"), "ENGRAM_STALL_FILE": str(stall)}
    server = new_member(args=STEADY, env={**os.environ, **preload})
    stall.touch()
    with contextlib.closing(begin_call(server, "/v3/kv/put", {"key": b64("k")})) as put:
        wait_for("the sync to stall", stall.read_text)
        server.process.terminate()
        wait_for("the stop", lambda: server.says("closing etcd server"))
        time.sleep(1)  # longer than streams get
        stall.unlink()
        assert put.getresponse().status == 200
    assert server.process.wait(timeout=30) == -signal.SIGTERM


def test_sigterm_ends_a_member_that_waits_for_its_data_directory(member, adopt):
    second = adopt(Server(member.data_dir)).start(wait=False)
    wait_for("the second server to wait", lambda: second.says("flocked by another process"))
    second.process.terminate()
    assert second.process.wait(timeout=30) == -signal.SIGTERM
    member.put("k", "v")


def test_followers_notice_a_crashed_leader_by_its_closed_port(cluster):
    cluster.start_new(3, args=STEADY)
    leader, followers = cluster.leader(), cluster.followers()
    leader_id = f'{int(leader.status()["header"]["member_id"]):x}'
    established = re.compile(rf'established TCP streaming.*stream-reader-type.*"remote-peer-id":"{leader_id}"')
    wait_for("the streams", lambda: all(len(established.findall(node.output())) >= 2 for node in followers))
    leader.kill()
    wait_for("a write", lambda: followers[0].try_put("k", "v"))
    assert any(node.says("starting an election early") for node in followers)


def freeze_leader(cluster):
    """Returns the old leader and the others, once these have elected another one under a write."""
    leader, followers = cluster.leader(), cluster.followers()
    wait_for("round trips", lambda: all(metric(node, "etcd_network_peer_round_trip_time_seconds_count") >= 4 for node in followers))
    old = leader.status()["header"]["member_id"]
    leader.pause()
    with contextlib.closing(begin_call(followers[0], "/v3/kv/put", {"key": b64("k")})):
        wait_for("another leader", lambda: all(node.status().get("leader", old) != old for node in followers))
    return leader, followers


def test_followers_replace_a_frozen_leader_early(cluster):
    cluster.start_new(3)

    def replaced_early():
        # Followers that stall themselves, as on an overloaded machine, must leave it to the timeout.
        leader, followers = freeze_leader(cluster)
        leader.resume()
        wait_for("a write through the old leader", lambda: leader.try_put("k", "v"))
        return [node for node in followers if node.says("the leader is silent towards a quorum; starting an election early")]

    for node in wait_for("an early election", replaced_early):
        assert metric(node, 'engram_early_elections_total{cause="silent"') >= 1
    cluster.check_equal()


def test_a_frozen_etcd_leader_gets_the_election_timeout(cluster):
    """Once it wakes up, it would revoke the leases that its successor has renewed."""
    etcd = cluster.start_new(3, programs=[server_program("etcd"), ENGRAM, ENGRAM]).nodes[0]
    target = {"targetID": etcd.status()["header"]["member_id"]}
    wait_for("etcd to lead", lambda: cluster.leader() is etcd or cluster.leader().call("/v3/maintenance/transfer-leadership", target) is None)
    leader, followers = freeze_leader(cluster)
    assert leader is etcd and not any(metric(node, "engram_early_elections_total") for node in followers)


@pytest.mark.parametrize("flag", ["--election-timeout=1000", "--heartbeat-interval=100"])
def test_timers_that_were_set_decide_about_a_frozen_leader(flag, cluster):
    _, followers = freeze_leader(cluster.start_new(3, args=[flag]))
    assert not any(metric(node, "engram_early_elections_total") for node in followers)


def test_a_leader_stays_while_only_the_proxy_in_front_of_it_is_down(new_cluster):
    cluster = new_cluster(proxied=True).start_new(3, args=STEADY)
    leader, followers = cluster.leader(), cluster.followers()
    wait_for("the streams", lambda: all(node.output().count("established TCP streaming") >= 8 for node in followers))
    leader.proxy.close()
    wait_for("their end", lambda: all(node.says("lost TCP streaming") for node in followers))
    for _ in range(50):
        leader.put("k", "v")
    assert not any(node.says("starting an election early") for node in followers)


@pytest.mark.parametrize("writes", [[], [{"request_put": {"key": b64("other")}}]], ids=["read-only", "writing"])
def test_a_txn_whose_response_is_too_large_is_refused_without_building_it(writes, new_member):
    server = new_member()
    def peak_kib():
        return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1])

    for i in range(20):
        server.put(f"k{i}", "x" * 1_000_000)
    before = peak_kib()
    status, body = server.call("/v3/kv/txn", {"success": writes + [{"request_range": {"key": b64("k"), "range_end": b64("l")}}] * 127})
    assert status != 200 and "exceed 2 GiB" in body["message"], body
    assert peak_kib() - before < 256 << 10
    assert ("kvs" in server.get("other")) == bool(writes)


def test_a_long_read_only_txn_gives_its_whole_response(new_member):
    server = new_member()
    values = [b64(str(i) * 300_000) for i in range(2)]
    for i, value in enumerate(values):
        server.ok("/v3/kv/put", {"key": b64(f"k{i}"), "value": value})
    descending = {"request_range": {"key": b64("k"), "range_end": b64("l"), "sort_order": "DESCEND"}}
    responses = server.ok("/v3/kv/txn", {"success": [descending] * 3})["responses"]
    assert [[kv["value"] for kv in r["response_range"]["kvs"]] for r in responses] == [values[::-1]] * 3
