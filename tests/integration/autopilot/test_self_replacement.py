"""With autopilot, a member that has lost its data replaces itself, and does nothing where that could do harm."""
import contextlib
import http.client
import json
import os
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from engram_testing import BIN, b64, free_port, wait_for
from harness.cluster import Cluster, Node
from harness.programs import server_program

# The strict check refuses an addition for five seconds after a cluster has formed.
STRICT = ["--election-timeout=500", "--heartbeat-interval=50"]
QUICK = [*STRICT, "--strict-reconfig-check=false"]
AUTOPILOT = "--engram-autopilot"
REPLACED = "autopilot has replaced this member"
SLOW = pytest.mark.slow


def members(node: Node) -> dict[str, Any]:
    """By peer URL."""
    listed = wait_for("the members", lambda: Cluster.try_call(node, "/v3/cluster/member/list", {"linearizable": True}))
    return {member["peerURLs"][0]: member for member in listed["members"]}


def three(cluster: Cluster) -> Cluster:
    cluster.start_new(3, args=[*QUICK, AUTOPILOT])
    cluster.leader().put("kept", "v" * 1000)
    cluster.check_equal()
    return cluster


def await_line(node: Node, text: str) -> None:
    wait_for(text, lambda: node.says(text) or node.died())
    assert node.says(text)


def await_replacement(cluster: Cluster, node: Node, old_id: str) -> None:
    await_line(node, REPLACED)
    node.await_ready()
    now = members(node)
    assert len(now) == len(cluster.nodes) and not any(member.get("isLearner") for member in now.values())
    assert now[node.peer_url]["ID"] != old_id
    assert node.get("kept")["count"] == "1"


@contextlib.contextmanager
def no_failed_writes(nodes: list[Node]) -> Iterator[None]:
    results: list[bool] = []
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.02):
            results.extend(node.try_put(node.name, str(len(results))) for node in nodes)
    for node in nodes:
        wait_for("a leader among the others", lambda node=node: node.try_put("before", "v"))
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()
    assert results and all(results)


def damage_wal(node: Node) -> None:
    node.kill()
    with max(Path(node.data_dir, "member/wal").glob("*.wal")).open("r+b") as file:
        file.seek(200)
        file.write(b"damage" * 10)


def damage_db(node: Node) -> None:
    node.kill()
    with node.db.open("r+b") as file:
        file.write(b"damage" * 2000)


def leave_an_interrupted_first_start(node: Node) -> None:
    """As if it had been wiped, and had crashed in a start that no peer told of its past."""
    node.kill()
    node.db.unlink()
    (segment,) = Path(node.data_dir, "member/wal").glob("*.wal")
    with segment.open("r+b") as file:
        for _ in ("CRC", "metadata", "snapshot"):
            frame = file.read(8)
            file.seek(int.from_bytes(frame[:7], "little") + (frame[7] & 7), os.SEEK_CUR)
        file.truncate()


def lose_and_replace(cluster: Cluster, victim: Node, fault: Callable[[Node], None]) -> None:
    others = [node for node in cluster.nodes if node is not victim]
    old_id = members(others[0])[victim.peer_url]["ID"]
    fault(victim)
    with no_failed_writes(others):
        await_replacement(cluster, victim.start(wait=False), old_id)
    cluster.check_equal()


@pytest.mark.parametrize(("role", "fault"), [("leader", damage_wal), pytest.param("leader", Node.wipe, marks=SLOW),
                                             pytest.param("follower", damage_wal, marks=SLOW), pytest.param("follower", Node.wipe, marks=SLOW)])
def test_a_member_replaces_itself(cluster: Cluster, role: str, fault: Callable[[Node], None]) -> None:
    victim = three(cluster).leader() if role == "leader" else three(cluster).followers()[0]
    lose_and_replace(cluster, victim, fault)

    aside = list(Path(victim.data_dir).glob("replaced/member-*/wal/*.wal"))
    assert [b"damage" * 10 in path.read_bytes()[:300] for path in aside] == ([True] if fault is damage_wal else [])
    metrics = victim.http("GET", "/metrics")[2].decode()
    assert "engram_autopilot_recent_replacements 1\n" in metrics
    assert metrics.count("# TYPE engram_autopilot_last_action_timestamp_seconds") == 1
    assert all(f'engram_autopilot_last_action_timestamp_seconds{{action="{action}"}}' in metrics for action in ("compact", "replace"))
    status = subprocess.run([f"{BIN}/engramctl", f"--endpoints={victim.endpoint}", "cluster", "status"], capture_output=True, text=True, check=False)
    assert f"{victim.name}: autopilot's last replace was at 20" in status.stdout
    assert not victim.restart().says("autopilot removed")


def roll_back(copy: Path) -> Callable[[Node], None]:
    def fault(node: Node) -> None:
        node.wipe()
        subprocess.run(["cp", "-a", "--sparse=always", copy, node.data_dir], check=True)
    return fault


def test_a_log_without_entries_is_a_lost_one(cluster: Cluster) -> None:
    victim = three(cluster).followers()[0]
    lose_and_replace(cluster, victim, leave_an_interrupted_first_start)
    assert victim.says("has already been bootstrapped")


@SLOW
def test_a_rolled_back_follower_replaces_itself_also_from_before_its_last_replacement(cluster: Cluster, tmp_path: Path) -> None:
    # Only the leader that it has acknowledged entries to notices, so none other may be elected.
    cluster.start_new(3, args=["--election-timeout=2000", "--strict-reconfig-check=false", AUTOPILOT])
    victim = cluster.followers()[0]
    victim.stop()
    subprocess.run(["cp", "-a", "--sparse=always", victim.data_dir, tmp_path / "copy"], check=True)
    victim.start().put("kept", "v")
    for cause in ("lost-log", "removed"):
        lose_and_replace(cluster, victim, roll_back(tmp_path / "copy"))
        assert victim.says(f'"cause":"{cause}"')


@pytest.mark.parametrize("fault", [Node.wipe, pytest.param(damage_wal, marks=SLOW), pytest.param(damage_db, marks=SLOW)])
def test_beside_etcd_members(cluster: Cluster, fault: Callable[[Node], None]) -> None:
    victim = cluster.add_node("engram", args=[*QUICK, AUTOPILOT])
    cluster.start_new(2, [server_program("etcd")] * 2, args=QUICK if fault is Node.wipe else STRICT)
    victim.put("kept", "v")
    lose_and_replace(cluster, victim, fault)


def test_the_first_node_of_kubeadm_founds_no_second_cluster(new_cluster: Callable[..., Cluster]) -> None:
    cluster = new_cluster(proxied=True).grow(1, args=[*STRICT, AUTOPILOT, "--strict-reconfig-check=false"])
    founder = cluster.nodes[0]
    founder.put("kept", "v")
    for name in ("m2", "m3"):
        cluster.join(name, args=[*QUICK, AUTOPILOT]).await_ready()
    lose_and_replace(cluster, founder, Node.wipe)

    # Nobody reaches it at its start, so it founds a cluster. The others call it by an id that it does not know.
    old_id = members(founder)[founder.peer_url]["ID"]
    founder.wipe()
    founder.proxy.close()
    founder.start().put("stray", "v")
    founder.proxy.open()
    await_line(founder, REPLACED)
    wait_for("the second start", lambda: founder.output().count("ready to serve client requests") == 2)
    await_replacement(cluster, founder, old_id)
    assert "count" not in founder.get("stray")
    assert any(b"stray" in path.read_bytes()[:1 << 20] for path in Path(founder.data_dir).glob("replaced/member-*/wal/*.wal"))


def test_two_wiped_members_of_three_do_nothing(cluster: Cluster) -> None:
    survivor, *wiped = three(cluster).nodes
    before = members(survivor)
    for node in wiped:
        node.wipe()
    for node in wiped:
        node.start(wait=False)
    for node in wiped:
        await_line(node, "restore a backup")
    assert survivor.ok("/v3/cluster/member/list")["members"] == list(before.values())

    # They remember the survivor while it is away, also across a restart.
    survivor.kill()
    wiped[0].kill()
    wiped[0].start(wait=False)
    for node in wiped:
        wait_for("its decision", lambda node=node: node.says("To found an empty cluster") or node.db.exists())
        assert os.listdir(node.data_dir) == ["replaced"]


@SLOW
def test_two_wiped_members_of_five_both_return(cluster: Cluster) -> None:
    cluster.start_new(5, args=[*STRICT, AUTOPILOT]).leader().put("kept", "v")
    wiped = cluster.nodes[:2]
    for node in wiped:
        node.wipe()
    with no_failed_writes(cluster.nodes[2:]):
        for node in wiped:
            node.start(wait=False)
        for node in wiped:
            await_line(node, REPLACED)
            node.await_ready()
    assert [member.get("isLearner") for member in members(wiped[0]).values()] == [None] * 5
    cluster.check_equal()


@SLOW
def test_a_partition_only_delays_it(new_cluster: Callable[..., Cluster]) -> None:
    cluster = three(new_cluster(proxied=True))
    victim = cluster.followers()[0]
    before = members(victim)
    victim.wipe()
    victim.proxy.close()
    await_line(victim.start(wait=False), "does not call this process")
    assert members(cluster.leader()) == before
    victim.proxy.open()
    await_replacement(cluster, victim, before[victim.peer_url]["ID"])


def kill_at_line(node: Node, line: str) -> None:
    deadline = time.monotonic() + 60
    while not node.says(line):
        assert time.monotonic() < deadline and not node.died()
        time.sleep(0.0005)
    node.kill()


def beside(cluster: Cluster, others: str) -> Node:
    """Starts a member with autopilot and two others without."""
    victim = cluster.add_node("victim", args=[*QUICK, AUTOPILOT])
    cluster.start_new(2, [server_program(others)] * 2, args=QUICK)
    victim.put("kept", "v")
    return victim


@SLOW
@pytest.mark.parametrize(("state", "others"), [("new", "engram"), ("existing", "engram"), ("existing", "etcd")])
@pytest.mark.parametrize("line", ["added this member as a learner", "published local member"])
def test_a_member_that_is_wiped_again_while_it_joins(cluster: Cluster, state: str, others: str, line: str) -> None:
    victim = beside(cluster, others)
    victim.state = state
    old_id = members(victim)[victim.peer_url]["ID"]
    victim.wipe()
    kill_at_line(victim.start(wait=False), line)
    victim.wipe()
    assert not victim.start().status().get("isLearner")
    await_replacement(cluster, victim, old_id)


@SLOW
@pytest.mark.parametrize("others", ["engram", "etcd"])
@pytest.mark.usefixtures("without_autopilot")
def test_wiping_the_corrupt_member_ends_its_alarm(cluster: Cluster, others: str) -> None:
    victim, other = beside(cluster, others), cluster.nodes[1]
    old_id = members(victim)[victim.peer_url]["ID"]
    other.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": old_id, "alarm": "CORRUPT"})
    victim.wipe()
    await_replacement(cluster, victim.start(wait=False), old_id)
    other.put("after", "v")
    assert not other.ok("/v3/lease/leases").get("leases")


@SLOW
def test_it_keeps_its_old_id_while_no_learner_can_be_added(cluster: Cluster) -> None:
    victim, other = beside(cluster, "engram"), cluster.nodes[1]
    learner = other.ok("/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{free_port()}"], "isLearner": True})["member"]
    before = members(other)
    victim.wipe()
    await_line(victim.start(wait=False), "promote or remove")
    assert members(other) == before
    other.ok("/v3/cluster/member/remove", {"ID": learner["ID"]})
    await_replacement(cluster, victim, before[victim.peer_url]["ID"])


@SLOW
def test_a_learner_that_a_person_added_stays_one(cluster: Cluster) -> None:
    victim = three(cluster).nodes[0]
    victim.state = "existing"
    old_id = members(victim)[victim.peer_url]["ID"]
    victim.wipe()
    wait_for("a leader", lambda: cluster.leader().try_put("k", "v") and cluster.nodes[1].try_put("k", "v"))
    cluster.nodes[1].ok("/v3/cluster/member/remove", {"ID": old_id})
    cluster.nodes[1].ok("/v3/cluster/member/add", {"peerURLs": [victim.peer_url], "isLearner": True})
    wait_for("both to know", lambda: all(victim.peer_url in members(node) for node in cluster.nodes[1:]))
    assert victim.start().says("autopilot leaves this member a learner")


def test_a_clone_evicts_nobody(cluster: Cluster) -> None:
    original = three(cluster).nodes[0]
    before = members(original)
    clone = cluster.add_node("clone", args=[*original.args, f"--name={original.name}", f"--initial-advertise-peer-urls={original.peer_url}"])
    clone.cluster = original.cluster
    await_line(clone.start(wait=False), "is running elsewhere")
    assert members(original) == before


def test_a_member_that_a_person_removed_stays_out(cluster: Cluster) -> None:
    victim, other, _ = three(cluster).nodes
    victim.stop()
    other.ok("/v3/cluster/member/remove", {"ID": members(other)[victim.peer_url]["ID"]})
    assert victim.start(wait=False).process.wait(60) == 0
    assert victim.says("stays out") and victim.db.exists()
    victim.wipe()
    assert victim.start(wait=False).process.wait(60) == 1
    assert victim.says("stays out") and len(members(other)) == 2


@SLOW
def test_a_disk_that_keeps_damaging_ends_in_a_refusal(cluster: Cluster) -> None:
    victim = three(cluster).followers()[0]
    for _ in range(3):
        lose_and_replace(cluster, victim, damage_wal)
    before = members(victim)
    damage_wal(victim)
    assert victim.start(wait=False).process.wait(60) == 1
    assert victim.says("replaced 3 times within a day")
    assert members(cluster.leader()) == before
    assert len(list(Path(victim.data_dir).glob("replaced/member-*"))) == 3


@SLOW
@pytest.mark.parametrize("others", ["engram", "etcd"])
def test_with_auth_it_needs_credentials(cluster: Cluster, tmp_path: Path, others: str) -> None:
    victim = cluster.add_node("victim", args=[*QUICK, AUTOPILOT])
    other = cluster.start_new(2, [server_program("etcd") if others == "etcd" else None] * 2, args=[*QUICK, "--bcrypt-cost=4"]).nodes[1]
    other.ok("/v3/auth/role/add", {"name": "root"})
    for name in ("root", "app"):
        other.ok("/v3/auth/user/add", {"name": name, "password": "s3cret"})
    other.ok("/v3/auth/user/grant", {"user": "root", "role": "root"})
    other.ok("/v3/auth/enable")
    victim.wipe()
    await_line(victim.start(wait=False), "--engram-autopilot-credentials-file")

    victim.kill()
    credentials = tmp_path / "credentials"
    credentials.write_text("app:s3cret\n")
    victim.args.append(f"--engram-autopilot-credentials-file={credentials}")
    await_line(victim.start(wait=False), "permission denied")
    credentials.write_text("root:s3cret\n")
    await_line(victim, REPLACED)
    assert not victim.says("s3cret")


@SLOW
def test_under_mutual_tls(cluster: Cluster, tmp_path: Path) -> None:
    def openssl(*args: str) -> None:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", *args],
                       cwd=tmp_path, check=True, capture_output=True)
    openssl("-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt")
    # The client ports do not take the server's certificate from a client.
    for name, usage in (("server", "serverAuth"), ("peer", "serverAuth,clientAuth")):
        openssl("-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", "-CA", "ca.crt", "-CAkey", "ca.key",
                "-addext", "subjectAltName=IP:127.0.0.1", "-addext", f"extendedKeyUsage={usage}", "-addext", "basicConstraints=CA:FALSE")
    tls = [flag for prefix, name in (("", "server"), ("peer-", "peer"))
           for flag in (f"--{prefix}cert-file={tmp_path}/{name}.crt", f"--{prefix}key-file={tmp_path}/{name}.key",
                        f"--{prefix}trusted-ca-file={tmp_path}/ca.crt", f"--{prefix}client-cert-auth")]
    for name in ("m1", "m2", "m3"):
        node = cluster.add_node(name, scheme="https", args=[*QUICK, AUTOPILOT, *tls])
        node.args += [f"--listen-client-urls=https://{node.endpoint}", f"--advertise-client-urls=https://{node.endpoint}"]
    victim = cluster.start_new().nodes[0]
    victim.wipe()
    await_line(victim.start(wait=False), REPLACED)


def test_a_lone_member_keeps_its_damaged_files(cluster: Cluster) -> None:
    node, = cluster.start_new(1, args=[*QUICK, AUTOPILOT]).nodes
    node.put("k", "v")
    node.stop()
    damage_wal(node)
    assert node.start(wait=False).process.wait(60) == 1
    last_line = node.output().splitlines()[-1]
    assert "may be the only copy" in last_line and "Do not truncate or delete WAL segments" in last_line
    assert node.db.exists() and not Path(node.data_dir, "replaced").exists()
    shutil.rmtree(node.data_dir)
    assert "count" not in node.start().get("k")


@SLOW
@pytest.mark.usefixtures("without_autopilot")
def test_without_autopilot_a_wiped_member_stays_down(cluster: Cluster) -> None:
    victim, other, _ = cluster.start_new(3, args=QUICK).nodes
    wait_for("all to be published", lambda: all(member.get("clientURLs") for member in members(other).values()))
    before = members(other)
    assert b"engram_autopilot" not in victim.http("GET", "/metrics")[2]
    victim.wipe()
    assert victim.start(wait=False).process.wait(60) == 1
    assert victim.says("has already been bootstrapped") and members(other) == before


@SLOW
def test_a_db_that_is_ahead_of_the_others_stays(cluster: Cluster) -> None:
    survivor, *wiped = three(cluster).nodes
    for i in range(50):
        survivor.put("only-here", str(i))
    survivor.stop()
    damage_wal(survivor)
    for node in wiped:
        node.wipe()
    for node in wiped:
        node.start(wait=False)
    before = members(wiped[0].await_ready())
    assert survivor.start(wait=False).process.wait(60) == 1
    assert survivor.says("may hold writes that they") and survivor.db.exists()
    assert members(wiped[0]).keys() == before.keys() and not Path(survivor.data_dir, "replaced").exists()


@SLOW
@pytest.mark.parametrize("snapshot_count", [10, 10000])
def test_the_old_cluster_does_not_undo_a_restore(cluster: Cluster, tmp_path: Path, snapshot_count: int) -> None:
    founder, *old = cluster.grow(3, args=[*QUICK, AUTOPILOT, f"--snapshot-count={snapshot_count}"]).nodes
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={founder.endpoint}", "snapshot", "save", tmp_path / "backup"], check=True, capture_output=True)
    for i in range(100):
        founder.put("old", str(i))
    cluster.kill_all()
    founder.wipe()
    subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", tmp_path / "backup", f"--data-dir={founder.data_dir}", f"--name={founder.name}",
                    f"--initial-cluster={founder.cluster}", f"--initial-advertise-peer-urls={founder.peer_url}", "--initial-cluster-token=test"],
                   check=True, capture_output=True)
    founder.start()
    for i in range(30):
        founder.put("new", str(i))
    for node in old:
        node.start(wait=False)
    assert founder.process.wait(60) == 1
    assert founder.says("autopilot cannot replace it") and not Path(founder.data_dir, "replaced").exists()


@SLOW
def test_a_separate_wal_directory_keeps_its_other_files(cluster: Cluster, tmp_path: Path) -> None:
    wal = tmp_path / "wal"
    victim = cluster.add_node("victim", args=[*QUICK, AUTOPILOT, f"--wal-dir={wal}"])
    cluster.start_new(2, args=QUICK)
    victim.put("kept", "v")
    victim.stop()
    (wal / "notes").write_text("mine")

    def lose_wal(node: Node) -> None:
        node.stop()
        for segment in wal.glob("*.wal"):
            segment.unlink()
    lose_and_replace(cluster, victim, lose_wal)
    lose_and_replace(cluster, victim, damage_db_and_wal(wal))
    assert (wal / "notes").exists() and list(wal.glob("replaced-*/*.wal"))


def damage_db_and_wal(wal: Path) -> Callable[[Node], None]:
    def fault(node: Node) -> None:
        damage_db(node)
        for segment in wal.glob("*.wal"):
            segment.write_bytes(b"damage" * 100)
    return fault


@SLOW
def test_a_partition_between_removal_and_addition(new_cluster: Callable[..., Cluster]) -> None:
    cluster = three(new_cluster(proxied=True))
    leader = cluster.leader()
    victim, away = cluster.followers()
    victim.args = [*victim.args, "--max-learners=2"]  # more than the others allow
    old_id = members(victim)[victim.peer_url]["ID"]
    # Takes the only place for a learner, which holds the replacement between its two ids.
    learner = leader.ok("/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{free_port()}"], "isLearner": True})["member"]
    victim.wipe()
    await_line(victim.start(wait=False), "promote or remove other learners")
    victim.kill()
    leader.ok("/v3/cluster/member/remove", {"ID": learner["ID"]})
    cluster.isolate(away)
    await_line(victim.start(wait=False), "have no quorum")
    cluster.heal()
    await_replacement(cluster, victim, old_id)
    cluster.check_equal()


@SLOW
@pytest.mark.parametrize("line", ["data is lost", "removed this member's old id", "files aside", "as a learner", "published local member"])
def test_killed_after_each_step(cluster: Cluster, line: str) -> None:
    victim, other, _ = three(cluster).nodes
    old_id = members(other)[victim.peer_url]["ID"]
    damage_wal(victim)
    kill_at_line(victim.start(wait=False), line)
    victim.start()
    assert members(victim)[victim.peer_url]["ID"] != old_id
    assert [member.get("isLearner") for member in members(victim).values()] == [None] * 3
    assert len(list(Path(victim.data_dir).glob("replaced/member-*"))) == 1
    cluster.check_equal()


@contextlib.contextmanager
def load(nodes: list[Node], per_second: int, failures: list[tuple[float, object]]) -> Iterator[dict[str, str]]:
    """Updates keys through `nodes`, and notes when each call that fails began. Gives each key's value if its last update was acknowledged."""
    writers = 8
    written: dict[str, str] = {}
    done = threading.Event()

    def write(key: str, node: Node) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.client_port, timeout=60)) as connection:
            due = time.monotonic()
            while not done.wait(due - time.monotonic()):
                due += writers / per_second
                begun = time.monotonic()
                try:
                    connection.request("POST", "/v3/kv/put", json.dumps({"key": b64(key), "value": b64(str(due))}))
                    response = json.load(connection.getresponse())
                except (OSError, ValueError, http.client.HTTPException) as error:
                    response = {"error": repr(error)}
                if "header" in response:
                    written[key] = str(due)
                else:
                    failures.append((begun, response))
                    written.pop(key, None)
    threads = [threading.Thread(target=write, args=(f"load/{i}", nodes[i % len(nodes)])) for i in range(writers)]
    for thread in threads:
        thread.start()
    try:
        wait_for("each writer", lambda: failures or len(written) == writers)
        yield written
    finally:
        done.set()
        for thread in threads:
            thread.join()


@SLOW
@pytest.mark.parametrize("others", ["engram", "etcd"])
def test_round_after_round_under_load(cluster: Cluster, tmp_path: Path, seed: int, others: str) -> None:
    """ENGRAM_REPLACE_ROUNDS (30) losses of a member with ENGRAM_REPLACE_MIB (2048) of data, under ENGRAM_REPLACE_RATE (500) updates a second."""
    rounds, mib, rate = (int(os.environ.get(f"ENGRAM_REPLACE_{name}", default)) for name, default in (("ROUNDS", 30), ("MIB", 2048), ("RATE", 500)))
    quota = f"--quota-backend-bytes={(2 * mib + 2048) << 20}"
    victim = cluster.add_node("victim", args=[quota, AUTOPILOT])
    cluster.start_new(2, [server_program("etcd") if others == "etcd" else None] * 2, args=[quota] if others == "etcd" else [quota, AUTOPILOT])
    rest = cluster.nodes[1:]
    draw = random.Random(seed)
    value = b64(draw.randbytes(8000))
    for i in range(mib):
        victim.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"data/{i}/{j}"), "value": value}} for j in range(128)]})

    # All members share one disk here. Copying gigabytes under load would stall their syncs for longer than a request may take.
    copy, newer = tmp_path / "copy", tmp_path / "newer"

    def swap_in_copy(node: Node) -> None:
        node.kill()
        Path(node.data_dir).rename(newer)
        copy.rename(node.data_dir)

    for number in range(rounds):
        name, fault = [("wiped", Node.wipe), ("damaged", damage_wal), ("rolled back", swap_in_copy)][number % 3]
        role = ["follower", "stopped leader", "killed leader"][(number + number // 3) % 3]
        leads = role != "follower"
        if name == "rolled back":
            victim.stop()
            subprocess.run(["cp", "-a", "--sparse=always", victim.data_dir, copy], check=True)
            victim.start()
        subprocess.run(["sync", "--file-system", tmp_path], check=True)
        wanted = victim if leads else draw.choice(rest)
        target = {"targetID": wanted.status()["header"]["member_id"]}
        wait_for("the leader", lambda: cluster.leader() is wanted or cluster.leader().call("/v3/maintenance/transfer-leadership", target) is None)  # noqa: B023
        victim.put("round", str(number))

        failures: list[tuple[float, object]] = []
        with load(rest, rate, failures) as written:
            begun = led_since = time.monotonic()
            if role == "stopped leader":
                victim.stop()
            elif role == "killed leader":
                victim.kill()
                wait_for("the next leader", lambda: all(node.status().get("leader") not in (None, target["targetID"]) for node in rest))  # noqa: B023
                led_since = time.monotonic()
            fault(victim)
            started = time.monotonic()
            victim.start(wait=False)
            wait_for("its vote", lambda: victim.died() or (victim.try_status() and victim.try_put("back", "v")))
            assert not victim.died()
            took = time.monotonic() - started
        print(f"round {number}: {name} as {role}, votes after {took:.1f} s; {len(failures)} calls failed")
        # A leader that is killed takes the writes with it that were sent to it, whatever its disk holds.
        assert all(role == "killed leader" and begun - 1 < at < led_since for at, _ in failures), failures
        # The next leader does not know what a rolled-back one had acknowledged, and completes its log.
        assert victim.says(REPLACED) or (leads and name == "rolled back")
        assert [member.get("isLearner") for member in members(victim).values()] == [None] * 3
        assert {key: victim.get(key)["kvs"][0]["value"] for key in written} == {key: b64(value) for key, value in written.items()}
        at = {"revision": victim.get("back")["header"]["revision"]}
        assert len({node.ok("/v3/maintenance/hashkv", at)["hash"] for node in cluster.nodes if node.get("back")}) == 1
        # With the journal goes the limit of three in a day.
        shutil.rmtree(Path(victim.data_dir, "replaced"), ignore_errors=True)
        if name == "rolled back":
            shutil.rmtree(newer)
