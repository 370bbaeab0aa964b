"""Keepers that cannot see each other's backups: one history under two names."""
import json

import pytest
from rig import UNPROVEN, UNREACHABLE
from test_membership import put, refound, share_store


def exported_keys(keeper, *flags):
    run = keeper.ok("export", *flags)
    return {json.loads(line)["key"] for line in run.out.splitlines()}, run.err


def keepers_of_a_stale_member_and_the_leader(cluster, new_keeper):
    """The first cannot see the other's backup, which has /new. The second reads both stores."""
    cluster.start_new(3)
    stale, *_ = cluster.followers()
    leader = cluster.leader()
    put(stale, "/old")
    cluster.isolate(stale)
    put(leader, "/new")
    blind, seeing = new_keeper([stale], segment=0), new_keeper([leader], segment=0)
    own = [{**blind.stores[0], "name": "own"}]
    share_store(seeing, blind)
    blind.configure(stores=own)
    seeing.ok("backup")
    seeing.configure(stores=seeing.stores + own)
    return stale, blind, seeing


def test_a_member_that_lags_at_the_first_start_is_no_rollback(new_cluster, new_keeper):
    cluster = new_cluster(proxied=True)
    stale, blind, seeing = keepers_of_a_stale_member_and_the_leader(cluster, new_keeper)
    refused = blind.fails(UNREACHABLE, "backup").err
    assert any(f"{member.url} has a quorum" in refused for member in cluster.nodes), refused
    status = blind.fails(UNPROVEN, "status", "--check").out
    assert "has a quorum" in status and "recover" not in status, status
    assert exported_keys(seeing)[0] == {"/old", "/new"}

    cluster.heal()
    put(stale, "/healed")
    blind.ok("backup")
    assert exported_keys(seeing)[0] == {"/old", "/new", "/healed"}


def test_a_stale_survivor_is_backed_up_at_the_first_start_and_raises_the_alarm(new_cluster, new_keeper):
    cluster = new_cluster(proxied=True)
    stale, blind, seeing = keepers_of_a_stale_member_and_the_leader(cluster, new_keeper)
    for member in cluster.nodes:
        if member is not stale:
            member.kill()
    assert blind.json("backup")["revision"] == 2
    assert "--at 3" in seeing.fails(UNPROVEN, "export").err


@pytest.mark.usefixtures("without_autopilot")
def test_the_keeper_of_a_wiped_member_does_not_put_the_old_cluster_before_a_restored_one(new_cluster, new_keeper):
    old = new_cluster(proxied=True).grow(3)
    first, *others = old.nodes
    revision = put(first, "/old")
    keeper, local = new_keeper(old.nodes, segment=0), new_keeper([first], segment=0)
    share_store(keeper, local)
    local.ok("backup")
    timeline = keeper.living()["timeline"]
    old.kill_all()
    first.proxy.close()
    refound(first)
    local.fails(UNPROVEN, "backup")

    restored = new_cluster().add_node("restored")
    restored.cluster = f"restored={restored.peer_url}"
    keeper.ok("restore", "--timeline", timeline, "--to", str(revision), "--data-dir", str(restored.data_dir), "--name", "restored",
              "--initial-cluster", restored.cluster, "--initial-advertise-peer-urls", restored.peer_url)
    restored.start()
    put(restored, "/restored")
    keeper.configure(endpoints=[restored.url])
    keeper.ok("backup")
    restored.kill()

    for member in others:
        member.start(wait=False)
    others[0].await_ready()
    put(others[0], "/left-behind")
    local.run("backup")
    assert "/left-behind" not in local.fails(UNPROVEN, "export").out


@pytest.mark.usefixtures("without_autopilot")
def test_a_wiped_founder_is_no_quorum_beside_a_survivor(new_cluster, new_keeper):
    first, survivor, third = new_cluster(proxied=True).grow(3).nodes
    put(survivor, "/old")
    third.kill()
    first.kill()
    first.proxy.close()
    refound(first)
    for i in range(30):
        put(first, f"/outgrown/{i}")
    assert new_keeper([survivor], segment=0).json("backup")["revision"] == 2


@pytest.mark.usefixtures("without_autopilot")
def test_a_wiped_majority_is_no_quorum_beside_a_survivor(new_cluster, new_keeper):
    cluster = new_cluster(proxied=True).start_new(3)
    survivor, *others = cluster.nodes
    revision = put(survivor, "/old")
    cluster.isolate(survivor)
    for member in others:
        member.wipe()
    for member in others:
        member.start(wait=False)
    others[0].await_ready()
    assert new_keeper([survivor], segment=0).json("backup")["revision"] == revision
