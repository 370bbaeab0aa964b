"""What the keeper takes for the cluster's data, and for a break in its history."""
import os
import signal
import time
from datetime import UTC, datetime

import pytest
from engram_testing import b64, wait_for
from harness.db_file import without_checksums
from rig import UNPROVEN, Client, Member
from test_storage import Proxy, block, unblock


def client_of(node):
    return Client(node.endpoint)


@pytest.mark.usefixtures("without_autopilot")
def test_a_wrong_old_value_is_found_although_the_cluster_compacts_between_snapshots(cluster, new_keeper):
    cluster.start_new(3)
    leader, (right, wrong) = cluster.leader(), cluster.followers()
    client = client_of(leader)
    client.put("/old", "the right value")
    assert client_of(wrong).state()[1]
    wrong.kill(signal.SIGTERM)
    wrong.db.write_bytes(without_checksums(wrong.db.read_bytes().replace(b"the right value", b"the wrong value")))
    wrong.start()
    keeper = new_keeper([right], segment=0)
    keeper.ok("backup")

    client.compact(client.put("/new", "1"))
    keeper.configure(endpoints=[wrong.url, right.url])
    backup = keeper.fails(UNPROVEN, "backup", "-o", "json").json
    assert "is not what member" in backup["suspect"] and not backup["proven"], backup
    keeper.fails(UNPROVEN, "export")


def test_the_daemon_proves_a_snapshot_across_a_compaction(member, keeper):
    client = client_of(member)
    client.put("/old", "1")
    keeper.start()
    client.put("/compacted", "2")
    keeper.archived(client.put("/tick", "3"))
    client.compact(client.revision())
    keeper.archived(client.put("/tick", "4"))
    assert keeper.json("backup")["proven"]


def test_routine_clean_up_and_expiring_keys_stop_nothing(member, new_keeper):
    keeper, client = new_keeper([member], segment=0), client_of(member)
    lease = client.grant(3600)
    for i in range(10):
        client.put(f"/registry/secrets/{i}", "s")
        client.put(f"/registry/certificatesigningrequests/{i}", "c")
    for i in range(30):
        client.put(f"locks/{i}", "l", lease)
    keeper.ok("backup")
    client.delete("/registry/certificatesigningrequests/", "/registry/certificatesigningrequests0")
    client.call("/v3/lease/revoke", {"ID": str(lease)})
    keeper.ok("backup")
    keeper.ok("prune", "--yes")
    assert len(keeper.ok("export").out.splitlines()) == 10

    client.delete("/registry/secrets/", "/registry/secrets0")
    keeper.fails(UNPROVEN, "backup")


def test_a_time_between_two_sets_of_users_gives_the_earlier_ones_only_if_asked(member, new_keeper, adopt):
    keeper, client = new_keeper([member], segment=0), client_of(member)
    client.put("/key", "1")
    client.call("/v3/auth/user/add", {"name": "alice", "password": "secret"})
    keeper.ok("backup")
    before = int(time.time()) + 1
    wait_for("the next second", lambda: time.time() > before + 0.1)
    client.call("/v3/auth/user/delete", {"name": "alice"})
    keeper.ok("backup")

    then = datetime.fromtimestamp(before, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    assert "users or roles changed" in keeper.fails(UNPROVEN, "restore", "--to", then, "--data-dir", str(keeper.folder / "refused")).err
    folder, _ = keeper.restore(then, "restored", "--unproven")
    restored = adopt(Member("engram", folder))
    restored.name = "default"
    assert restored.start().client().call("/v3/auth/user/list")["users"] == ["alice"]


def test_a_snapshot_that_a_compaction_overtakes_is_stored_unproven(member, new_keeper, cleanup):
    keeper, client = new_keeper([member], segment=0, cluster_more="hashkv_by_rpc: true"), client_of(member)
    link = Proxy(member.client_port, rate=64 << 10)  # a minute for the download
    cleanup.callback(link.close)
    keeper.configure(endpoints=[f"http://127.0.0.1:{link.port}"])
    for i in range(4):
        client.call("/v3/kv/put", {"key": b64(f"/large/{i}"), "value": b64("v" * 1_000_000)})
    backup = keeper.begin("backup")
    wait_for("the download", lambda: any(path.stat().st_size for path in keeper.state_dir.rglob("snapshot.db.part")))
    client.put("/later", "1")
    client.compact(client.put("/later", "2"))
    link.rate = None
    out = backup.communicate(timeout=120)[0]
    assert backup.returncode == 0 and "not proven yet" in out, out
    assert len(keeper.ok("export").out.splitlines()) == 4


def test_revisions_that_another_keeper_archived_are_no_gap(member, keeper, new_keeper):
    other, client = new_keeper([member]), client_of(member)
    other.configure(stores=keeper.stores, sign=keeper.sign, recipients=keeper.recipients, identity=keeper.identity)
    client.put("/key", "first")
    keeper.start()
    other.start()
    keeper.archived(client.put("/key", "both"))
    keeper.stop()
    revision = max(client.put("/key", str(i)) for i in range(10))
    other.archived(revision)
    client.compact(revision)

    keeper.start()
    keeper.archived(client.put("/key", "after the reboot"))
    assert keeper.metric("holes_total") == 0 and "revisions were lost" not in keeper.log()
    assert not keeper.living()["holes"]


@pytest.mark.slow
def test_a_full_spool_is_not_offered_a_snapshot_again_until_it_has_room(member, new_keeper):
    keeper = new_keeper([member], segment=0, full="10s", more="spool_max: 256MiB", cluster_more="snapshot_bandwidth: unlimited")
    client = client_of(member)
    for i in range(90):
        client.put(f"/large/{i}", os.urandom(1 << 20))
    keeper.start()
    block(keeper.store())
    wait_for("the spool to be full", lambda: "is full" in keeper.log(), seconds=300)
    sent = member.output().count("sending database snapshot")
    assert sent
    time.sleep(25)  # nothing must happen, for more than two of the usual retries
    assert member.output().count("sending database snapshot") == sent

    unblock(keeper.store())
    revision = client.put("/after", "1")
    wait_for("a snapshot", lambda: keeper.metric("last_full_revision") == revision, seconds=300)
