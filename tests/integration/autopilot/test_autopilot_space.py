"""Autopilot keeps a store with a small quota from filling up."""
import itertools
import json
import random
import subprocess
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from auth_testing import FAST, Caller
from engram_testing import BIN, b64, wait_for
from raw_grpc import field
from server_testing import Stream, server_program

from harness.cluster import Cluster, Node

MIB = 1 << 20
QUOTA = 24 * MIB
PLAIN = [f"--quota-backend-bytes={QUOTA}", "--unsafe-no-fsync"]
AUTOPILOT = [*PLAIN, "--engram-autopilot"]
QUICK = ["--heartbeat-interval=20", "--election-timeout=200"]  # for a lone member: autopilot's times follow the election timeout
VALUE = "v" * 60_000
NewMember = Callable[..., Node]


def admitted(node: Node, key: str, value: str = VALUE) -> bool:
    status, body = node.call("/v3/kv/put", {"key": b64(key), "value": b64(value)})
    assert status == 200 or body["message"] == "etcdserver: mvcc: database space exceeded", body
    return bool(status == 200)


def fill(node: Node, keys: Iterable[str], value: str = VALUE) -> int:
    """Writes until a put is refused, and returns how many were not."""
    for count, key in enumerate(keys):
        assert count * len(value) < 2 * QUOTA
        if not admitted(node, key, value):
            return count
    raise AssertionError("no put was refused")


def numbered(pattern: str) -> Iterable[str]:
    return map(pattern.format, itertools.count())


def metrics(node: Node) -> dict[str, float]:
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}


def refused(node: Node) -> set[str]:
    return {name.split('"')[1] for name, value in metrics(node).items() if name.startswith("engram_prefix_refused") and value}


def actions(node: Node, action: str) -> float:
    return metrics(node)[f'engram_autopilot_actions_total{{action="{action}"}}']


def logged(node: Node, message: str) -> list[dict[str, Any]]:
    wait_for(message, lambda: node.says(message))
    return [json.loads(line) for line in node.output().splitlines() if message in line]


def alarms(node: Node) -> Any:
    return node.ok("/v3/maintenance/alarm").get("alarms", [])


def delete(node: Node, prefix: str) -> str:
    return str(node.ok("/v3/kv/deleterange", {"key": b64(prefix), "range_end": b64(prefix + "~")})["header"]["revision"])


def top(node: Node, *args: str, temporary: Path) -> Any:
    done = subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", "--command-timeout=100s", "top", "-w", "json", "--limit=0", *args],
                          capture_output=True, timeout=200, env={"TMPDIR": str(temporary)})
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_a_runaway_is_refused_beside_a_large_steady_prefix(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    runaway = "/registry/example.com/widgets/"
    for i in range(QUOTA * 3 // 4 // len(VALUE)):
        node.put(f"/registry/secrets/ns/{i}", VALUE)
    fill(node, numbered(runaway + "ns/{}"))
    assert refused(node) == {runaway}
    assert [line["prefix"] for line in logged(node, "refusing growth")] == [runaway]
    shown = subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", "cluster", "status"], capture_output=True, text=True, timeout=200)
    assert f"refuses growth of {runaway}" in shown.stdout

    for key in ("/registry/secrets/ns/new", "/registry/pods/ns/new", "/registry/leases/ns/new", "compact_rev_key"):
        node.put(key, "v" * 1000)
    node.ok("/v3/lease/grant", {"TTL": 100})
    assert admitted(node, runaway + "ns/0", VALUE + "deletionTimestamp")
    assert admitted(node, runaway + "ns/0", VALUE[:-20])
    assert not admitted(node, runaway + "ns/0", VALUE + "v" * 1000)
    nested = {"failure": [{"request_txn": {"success": [{"request_put": {"key": b64(runaway + "ns/nested")}}]}}]}
    assert "space exceeded" in node.call("/v3/kv/txn", nested)[1]["message"]

    delete(node, runaway)
    wait_for("the refusal to end", lambda: admitted(node, runaway + "ns/again", "v"))
    assert not refused(node)
    assert not node.says("raising alarm")


def test_a_restart_gives_a_runaway_no_new_share(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    runaway, saved = "/registry/widgets/", Path(node.data_dir, "member/growth")
    revision = node.put("/registry/pods/ns/a", "v")["header"]["revision"]
    node.ok("/v3/kv/compaction", {"revision": revision, "physical": True})  # so the db does not show that writer
    fill(node, numbered(runaway + "{}"))
    wait_for("the saved refusal", lambda: saved.exists() and field(5, 1) in saved.read_bytes())  # CountedGrowth.Prefix.refused
    node.restart()
    assert not admitted(node, runaway + "new")
    node.put("/registry/pods/ns/b", "v")

    delete(node, runaway)
    wait_for("the refusal to end", lambda: admitted(node, runaway + "again") and not saved.exists())


def test_several_runaways_are_all_refused(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    prefixes = {f"/registry/kind{i}/" for i in range(5)}
    for i in range(2 * QUOTA // len(VALUE) // 5):
        if not [prefix for prefix in sorted(prefixes) if admitted(node, f"{prefix}{i}")]:
            break
    assert refused(node) == prefixes
    node.put("/registry/pods/ns/new", "v")
    assert not node.says("raising alarm")


def test_a_runaway_of_new_prefixes_is_refused_in_bounded_memory(new_member: NewMember, tmp_path: Path) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    node.put("/other/app/k", "v" * 10_000)
    for batch in range(1000):
        puts = [{"request_put": {"key": b64(f"/jobs/{batch}-{i}/k"), "value": b64("v" * 1800)}} for i in range(100)]
        if node.call("/v3/kv/txn", {"success": puts})[0] != 200:
            break
    assert refused(node) == {"(other)"}
    node.put("/other/app/new", "v")
    assert not node.says("raising alarm")
    report = top(node, "--sample=0", temporary=tmp_path)
    assert report["folded"] and len(report["prefixes"]) <= 1024
    assert report["total"]["keys"] == 100 * batch + 2 > 5000
    assert "/jobs/" not in str(metrics(node)) + node.output()


def put_all(node: Node, keys: Iterable[str], value: str) -> bool:
    puts = [{"request_put": {"key": b64(key), "value": b64(value)}} for key in keys]
    status, body = node.call("/v3/kv/txn", {"success": puts})
    assert status == 200 or "space exceeded" in body["message"], body
    return bool(status == 200)


def fill_to(node: Node, ratio: float) -> None:
    for i in range(int(QUOTA * ratio) // 61_440):  # the pages of one value
        node.put(f"/steady/data/{i}", VALUE)


def test_a_runaway_over_existing_prefixes_is_refused(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    node.put("/tenants/quiet/k", "v")
    fill_to(node, 0.8)
    for i in range(100):
        if not put_all(node, (f"/tenants/{tenant}/{i}" for tenant in range(100)), "v" * 1800):
            break
    assert refused(node) == {"(other)"} and not node.says("raising alarm")
    node.put("/tenants/quiet/new", "v")


@pytest.mark.slow
def test_deleting_a_runaway_of_new_prefixes_ends_its_refusal(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    fill_to(node, 0.87)
    node.put("/jobs/kept", "v")
    for batch in range(1000):
        if not put_all(node, (f"/jobs/x{batch}-{i}/k" for i in range(100)), "v" * 100):
            break
    assert refused(node) == {"(other)"}
    node.ok("/v3/kv/compaction", {"revision": delete(node, "/jobs/x"), "physical": True})
    wait_for("the refusal to end", lambda: admitted(node, "/jobs/new/k", "v"))


@pytest.mark.slow
def test_the_history_of_small_values_is_not_taken_for_data(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    fill_to(node, 0.7)
    while not node.says("compacting early"):
        for _ in range(20):
            assert put_all(node, (f"a/{i}" for i in range(128)), "1")
        assert metrics(node)["engram_autopilot_data_ratio"] < 0.76


def test_a_store_full_of_wanted_data_meets_the_quota(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    count = fill(node, (f"/registry/kind{i % 100}/{i}" for i in itertools.count()))
    assert alarms(node) and not refused(node)
    assert logged(node, "nearly full of live keys")
    assert actions(node, "compact") == 0
    assert sum(name.startswith("engram_prefix_keys") for name in metrics(node)) == 50
    assert int(node.everything(count_only=True)["count"]) == count

    for kind in range(50):
        delete(node, f"/registry/kind{kind}/")
    wait_for("deleting alone to end the alarm", lambda: not alarms(node))
    node.put("/registry/pods/ns/new", "v")


def test_history_is_compacted_behind_a_watcher_of_another_member(cluster: Cluster) -> None:
    cluster.start_new(3, args=AUTOPILOT)
    leader, follower = cluster.leader(), cluster.followers()[0]
    watch = {"create_request": {"key": b64("/app/marks/k")}}
    with Stream(follower, "/v3/watch", watch, half_close=True) as stream:
        assert stream.next()["result"]["created"]
        for i in range(QUOTA * 3 // 2 // 250_000):
            leader.put("/app/hot/k", "v" * 250_000)
            revision = leader.put("/app/marks/k", str(i))["header"]["revision"]
            assert stream.next()["result"]["events"][0]["kv"]["mod_revision"] == revision
    lines = [line for node in cluster.nodes if node.says("compacting early") for line in logged(node, "compacting early")]
    assert {line["prefix"] for line in lines} == {"(other)"}
    assert not any(node.says("raising alarm") or metrics(node)["engram_watchers_compacted_total"] for node in cluster.nodes)
    cluster.check_equal()


def test_a_watcher_that_does_not_read_cannot_fill_the_store(new_member: NewMember) -> None:
    node = new_member(args=[*AUTOPILOT, "--heartbeat-interval=10", "--election-timeout=100"])
    with Stream(node, "/v3/watch", {"create_request": {"key": b64("/app/hot/k")}}, half_close=True) as stream:
        for _ in range(2 * QUOTA // 250_000):
            node.put("/app/hot/k", "v" * 250_000)
        while not stream.next()["result"].get("canceled"):
            pass
    assert metrics(node)["engram_watchers_compacted_total"] == 1
    assert not node.says("raising alarm")


def test_an_alarm_of_another_cluster_ends(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    node.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 7})  # as in a restored snapshot
    wait_for("the alarm to end", lambda: not alarms(node))


@pytest.mark.slow
def test_the_alarm_of_a_member_that_is_down_ends(cluster: Cluster) -> None:
    leader = cluster.start_new(3, args=[*AUTOPILOT, "--heartbeat-interval=50", "--election-timeout=500"]).leader()
    absent = cluster.followers()[0]
    owner = absent.status()["header"]["member_id"]
    absent.kill()
    leader.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": owner})
    wait_for("the alarm to end", lambda: not alarms(leader))


@pytest.mark.slow
def test_a_member_that_catches_up_raises_no_alarm(cluster: Cluster) -> None:
    leader = cluster.start_new(3, args=AUTOPILOT).leader()
    absent = cluster.followers()[0]
    fill_to(leader, 0.6)
    cluster.check_equal()
    absent.stop()
    for _ in range(10):  # under 64 MiB, so that it gets the log and no snapshot
        for _ in range(16):
            revision = leader.put("/app/hot/k", "v" * 250_000)["header"]["revision"]
        leader.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    absent.start()
    absent.put("/app/other/k", "v")
    cluster.check_equal()
    assert not absent.says("raising alarm")


@pytest.mark.usefixtures("without_autopilot")
def test_a_member_with_a_smaller_quota_raises_the_alarm(cluster: Cluster) -> None:
    small = cluster.add_node("small", args=[f"--quota-backend-bytes={MIB}", "--engram-quota-counts-live-pages"])
    large = cluster.add_node("large", args=PLAIN)
    cluster.start_new()
    for i in range(8):
        admitted(large, f"/app/data/{i}", "v" * 250_000)
    wait_for("the alarm", lambda: not admitted(large, "/app/data/more", "v"))
    assert [alarm["memberID"] for alarm in alarms(large)] == [small.status()["header"]["member_id"]]


@pytest.mark.usefixtures("without_autopilot")
def test_an_alarm_that_history_raised_ends(new_member: NewMember) -> None:
    node = new_member(args=PLAIN + QUICK)
    count = fill(node, itertools.repeat("/app/hot/k"), "v" * 250_000)
    assert alarms(node)
    node.args = AUTOPILOT + QUICK
    node.restart()
    wait_for("the alarm to end", lambda: not alarms(node))
    node.put("/app/other/k", "v")
    assert node.get("/app/hot/k", revision=count * 2 // 3)["kvs"]  # most of the history is kept


def test_members_defragment_in_turn_and_only_while_all_are_up(cluster: Cluster) -> None:
    cluster.start_new(3, args=[*AUTOPILOT, "--heartbeat-interval=50", "--election-timeout=500"])
    leader, absent = cluster.leader(), cluster.followers()[0]
    for i in range(60):
        leader.put(f"/app/data/{i}", "v" * 250_000)
    cluster.check_equal()
    absent.kill()
    revision = delete(leader, "/app/data/")
    leader.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
    lease = leader.ok("/v3/lease/grant", {"TTL": 3})["ID"]  # a clock that runs while the leader does
    wait_for("six election timeouts", lambda: leader.ok("/v3/lease/timetolive", {"ID": lease}).get("TTL") == "-1")
    assert not any(node.says("defragmenting") for node in cluster.nodes)

    absent.start()
    wait_for("small files", lambda: all(int(node.status()["dbSize"]) < MIB for node in cluster.nodes))
    turns = sorted([datetime.fromisoformat(logged(node, text)[0]["ts"]) for text in ("autopilot: defragmenting", "finished defragmenting")]
                   for node in cluster.nodes)
    assert all(earlier[1] <= later[0] for earlier, later in itertools.pairwise(turns)), turns
    cluster.check_equal()


def test_a_slow_wal_holds_up_no_defragmentation(cluster: Cluster) -> None:
    for name in ("m1", "m2", "m3"):
        cluster.add_node(name, args=[f"--quota-backend-bytes={QUOTA}", "--engram-autopilot"]).allow_stalls().env["ENGRAM_STALL_MS"] = "120"
    leader = cluster.start_new().leader()
    for i in range(60):
        leader.put(f"/app/data/{i}", "v" * 250_000)
    slow = cluster.followers()[0]
    slow.stall_file.touch()
    wait_for("a slow WAL", lambda: slow.try_put("tick", "v") and metrics(slow)["engram_member_fitness"] > 0)
    leader.ok("/v3/kv/compaction", {"revision": delete(leader, "/app/data/"), "physical": True})
    wait_for("small files", lambda: slow.try_put("tick", "v") and all(int(node.status()["dbSize"]) < MIB for node in cluster.nodes))


@pytest.mark.slow
def test_half_empty_pages_are_defragmented(new_member: NewMember) -> None:
    node = new_member(args=["--unsafe-no-fsync", "--engram-autopilot", *QUICK])
    for batch in range(521):
        assert put_all(node, (f"/a/live/{batch}-{i}" if i % 5 < 3 else f"/a/hot/{i}" for i in range(120)), "v" * 300)
        if batch % 40 == 0:
            node.ok("/v3/kv/compaction", {"revision": node.get("k")["header"]["revision"], "physical": True})
    before, after = logged(node, "autopilot: defragmenting")[0], logged(node, "finished defragmenting")[0]
    assert after["db-size-bytes"] < 0.9 * before["db-size-in-use-bytes"]


def test_history_is_compacted_under_an_etcd_leader(cluster: Cluster) -> None:
    timing = ["--heartbeat-interval=50", "--election-timeout=500"]
    etcd = cluster.add_node("etcd", program=server_program("etcd"), args=["--unsafe-no-fsync", *timing])
    node = cluster.add_node("engram", args=AUTOPILOT + timing)
    cluster.start_new()
    if cluster.leader() is node:
        node.ok("/v3/maintenance/transfer-leadership", {"targetID": etcd.status()["header"]["member_id"]})
    for _ in range(QUOTA * 5 // 4 // 250_000):
        node.put("/app/hot/k", "v" * 250_000)
    assert actions(node, "compact") > 0 and not node.says("raising alarm")
    cluster.check_equal()


def test_kubernetes_leases_are_admitted_when_growth_is_refused(new_member: NewMember) -> None:
    node = new_member(args=[*AUTOPILOT, *QUICK])
    node.put("/registry/pods/default/p", "v")
    fill(node, numbered("/registry/secrets/default/{}"))
    for number in range(15):  # more than a share of the room that is left
        assert admitted(node, f"/registry/leases/kube-node-lease/{number}")
    assert admitted(node, "/registry/masterleases/127.0.0.1", "v") and not alarms(node)


def test_the_only_application_may_fill_the_quota(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    node.put("app/kv/timestamp", "v")
    node.put("\0engram-mirror/app/", "the position of a mirror that writes these keys")
    fill(node, numbered("app/meta/{}"))
    assert alarms(node) and not node.says("refusing growth")


def test_a_refused_application_can_register_with_a_lease(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK)
    node.put("other/k", "v")
    fill(node, numbered("app/meta/{}"))
    lease = node.ok("/v3/lease/grant", {"TTL": 600})["ID"]
    node.put("app/meta/session/1", "v" * 500, lease=lease)
    assert not admitted(node, "app/meta/unleased", "v") and not alarms(node)
    assert node.call("/v3/kv/put", {"key": b64("app/meta/large"), "value": b64(VALUE), "lease": lease})[0] == 429


def test_a_nearly_full_disk_neither_compacts_nor_refuses(cluster: Cluster, tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=500m", "tmpfs", disk], capture_output=True).returncode:
        pytest.skip("no tmpfs may be mounted")
    try:
        node = cluster.add_node("m1", args=["--engram-autopilot", *QUICK])
        node.data_dir = str(disk / "data")
        cluster.start_new()
        first = node.put("/app/hot/k", "1")["header"]["revision"]
        subprocess.run(["fallocate", "-l", "150M", disk / "ballast"], check=True)
        wait_for("the metric", lambda: metrics(node)['engram_disk_free_bytes{disk="db"}'] < 256 * MIB)
        for number in range(500):
            assert admitted(node, "/app/hot/k") and admitted(node, f"/app/data/{number}", "v")
        assert node.get("/app/hot/k", revision=first)["kvs"][0]["value"] == b64("1") and actions(node, "compact") == 0
        assert not node.says("raising alarm")
    finally:
        cluster.kill_all()
        subprocess.run(["umount", disk], check=True)


def test_top_needs_no_snapshot_and_agrees_with_one(new_member: NewMember, tmp_path: Path, seed: int) -> None:
    node = new_member(args=AUTOPILOT)
    rng = random.Random(seed)
    for step in range(200):
        key = f"/{rng.choice('ab')}/{rng.choice(['x', 'y', chr(27)])}/{rng.randrange(5)}"
        revision = delete(node, key) if rng.random() < 0.3 else node.put(key, "v" * rng.randrange(5000))["header"]["revision"]
        if step == 100:
            node.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
        if step == 150:
            node.restart()
    counted = top(node, "--sample=0", temporary=tmp_path / "missing")
    measured = top(node, "--sample=0", "--depth=2", temporary=tmp_path)
    assert (counted["source"], measured["source"]) == ("counters", "snapshot")
    assert counted["prefixes"] == measured["prefixes"]
    assert top(node, "--sample=10ms", temporary=tmp_path / "missing")["total"]["writes_per_second"] == 0


def test_only_the_prefixes_of_kubernetes_are_named(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT)
    for key in ("/sessions/TOKEN/user", "TOKEN/user", "/registry/secrets/TOKEN/name", "/registry/\x1b/k"):
        node.put(key, "v")
    keys = {name.split('"')[1]: value for name, value in metrics(node).items() if name.startswith("engram_prefix_keys")}
    assert keys == {"(other)": 2, "/registry/secrets/": 1, r"/registry/\\x1b/": 1}
    assert "TOKEN" not in str(metrics(node)) + node.output()


def test_auth_hides_prefixes_and_refusals(new_member: NewMember) -> None:
    node = new_member(args=AUTOPILOT + QUICK + FAST)
    node.put("/other/k", "v")
    fill(node, numbered("/private/data/{}"), "v" * 250_000)
    for name in ("root", "guest"):
        node.ok("/v3/auth/user/add", {"name": name, "password": "p"})
    node.ok("/v3/auth/user/grant", {"user": "root", "role": "root"})
    node.ok("/v3/auth/enable")
    put = {"key": b64("/private/data/new")}
    root, guest = (Caller(node, node.ok("/v3/auth/authenticate", {"name": name, "password": "p"})["token"]) for name in ("root", "guest"))
    assert (root.error("kv/put", put), guest.error("kv/put", put)) == ("mvcc: database space exceeded", "permission denied")
    assert "private" not in str(metrics(node)) and metrics(node)["engram_autopilot_refused_prefixes"] == 1
    done = subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", "--user=guest:p", "top"], capture_output=True, timeout=200)
    assert done.returncode == 1 and b"permission denied" in done.stderr


@pytest.mark.slow
def test_writes_wait_for_a_slow_watcher_of_another_member(cluster: Cluster) -> None:
    cluster.start_new(3, args=[*AUTOPILOT, "--heartbeat-interval=200", "--election-timeout=6000"])  # a watcher may lag 60 s
    leader, follower = cluster.leader(), cluster.followers()[0]
    revisions, delayed_in_a_row = [], 0
    with Stream(follower, "/v3/watch", {"create_request": {"key": b64("/app/hot/k")}}, half_close=True) as stream:
        assert stream.next()["result"]["created"]
        while delayed_in_a_row < 4:  # longer than young history could explain
            before = metrics(leader)["engram_autopilot_delayed_writes_total"]
            revisions.append(leader.put("/app/hot/k", "v" * 250_000)["header"]["revision"])
            delayed_in_a_row = delayed_in_a_row + 1 if metrics(leader)["engram_autopilot_delayed_writes_total"] > before else 0
        seen: list[str] = []
        while len(seen) < len(revisions):
            seen += [event["kv"]["mod_revision"] for event in stream.next()["result"]["events"]]
    assert seen == revisions
    assert actions(leader, "compact") > 0 and not leader.says("raising alarm")


@pytest.mark.slow
def test_many_rewriters_raise_no_alarm_while_a_member_is_down(cluster: Cluster) -> None:
    leader = cluster.start_new(3, args=AUTOPILOT).leader()
    cluster.followers()[0].kill()  # so ten seconds of history are kept
    fill_to(leader, 0.85)

    def rewrite(number: int) -> None:
        while not any(node.says("compacting early") for node in cluster.nodes):
            status, body = leader.call("/v3/kv/put", {"key": b64(f"/app/hot/{number}"), "value": b64("v" * 30_000)})
            assert status == 200 or body["message"] == "etcdserver: too many requests", body
            leader.put(f"/app/leases/{number}", "v")
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(rewrite, range(12)))
    assert not any(node.says("raising alarm") for node in cluster.nodes)
    assert logged(leader, "delaying writes")[0]["prefix"] == "(other)"


def define_widgets(kube: Any) -> None:
    kube.kubectl("create", "-f", "-", stdin=json.dumps({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
                 "versions": [{"name": "v1", "served": True, "storage": True,
                               "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}))
    kube.kubectl("wait", "--for=condition=established", "crd/widgets.example.com")


@pytest.mark.slow
def test_kubectl_delete_ends_a_runaway_with_finalizers(new_member: NewMember, new_api_server: Callable[..., Any]) -> None:
    node = new_member(args=AUTOPILOT)
    kube = new_api_server([node], "--etcd-compaction-interval=5s")
    define_widgets(kube)
    widgets = [{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": f"w{i}", "finalizers": ["example.com/hold"]}, "data": "v" * 250_000}
               for i in range(110)]
    created = kube.run("create", "--validate=false", "-f", "-", stdin="\n".join(map(json.dumps, widgets)))
    assert "database space exceeded" in created.stderr
    assert refused(node) == {"/registry/example.com/widgets/"}
    kube.kubectl("create", "configmap", "works", "--from-literal=a=b")

    kube.kubectl("delete", "widgets", "--all", "--wait=false")
    kube.kubectl("patch", *kube.kubectl("get", "widgets", "-o", "name").split(), "--type=merge", "-p", '{"metadata":{"finalizers":null}}')
    assert kube.kubectl("get", "widgets", "-o", "name") == ""
    kube.kubectl("create", "-f", "-", stdin=json.dumps(widgets[0]))
    assert not node.says("raising alarm")
    wait_for("a small file", lambda: int(node.status()["dbSize"]) < QUOTA // 2, seconds=120)
