"""The cluster is its membership: a wiped first member, or a restored copy, is not taken for it."""
import shutil

import pytest
from engram_testing import wait_for
from harness.programs import server_program
from rig import UNPROVEN, USAGE

KEYS = 55


def put(node, key):
    wait_for(f"a write to {node.name}", lambda: node.try_put(key, "v"))
    return int(node.get(key)["header"]["revision"])


def fill(node):
    return max(put(node, f"/registry/pods/{i}") for i in range(KEYS))


def remove(cluster, node, via):
    member_id = node.id or node.status()["header"]["member_id"]
    wait_for(f"the removal of {node.name}", lambda: cluster.try_call(via, "/v3/cluster/member/remove", {"ID": member_id}))
    cluster.nodes.remove(node)


def refound(node):
    """Restarts the first member without its data, on its old flags."""
    node.wipe()
    node.start()


def restorable_keys(keeper):
    return len(keeper.ok("export").out.splitlines())


def share_store(first, second):
    second.configure(stores=first.stores, sign=first.sign, recipients=first.recipients, identity=first.identity)


@pytest.mark.parametrize("kind", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
@pytest.mark.usefixtures("without_autopilot")
def test_a_wiped_first_member_is_named_and_passed_over(new_cluster, new_keeper, kind):
    cluster = new_cluster(proxied=True).start_new(1, programs=[server_program(kind)])
    for name in ("m2", "m3"):
        cluster.join(name, program=server_program(kind)).await_ready()
    first, second, _ = members = list(cluster.nodes)
    fill(second)
    daemon, one_shot, local, late = new_keeper(members), new_keeper(members, segment=0), new_keeper([first], segment=0), new_keeper(members, segment=0)
    daemon.start()
    one_shot.ok("backup")
    local.ok("backup")

    # The others must not reach it, or they would overwrite its log.
    first.proxy.close()
    refound(first)
    for keys, removed in ((KEYS + 1, False), (KEYS + 2, True)):
        if removed:
            remove(cluster, first, second)
            shutil.rmtree(one_shot.state_dir)
            shutil.rmtree(local.state_dir)
        daemon.archived(put(second, f"/after/{keys}"))
        for keeper in (daemon, one_shot, local, late):
            backup = keeper.ok("backup", "-o", "json")
            assert backup.json["keys"] == keys and f"passed over {first.url}" in backup.err, backup
            assert restorable_keys(keeper) == keys
            status = keeper.json("status")[0]
            assert not status["suspect"] and "last_good" not in status and status["passed_over"][0].startswith(first.url), status
            assert len(keeper.windows()) == 1
    assert "is not in one cluster with" in daemon.log()
    assert first.url in one_shot.run("check").out


@pytest.mark.usefixtures("without_autopilot")
def test_a_wiped_first_member_is_passed_over_while_a_break_is_not_accepted(new_cluster, new_keeper):
    gone = new_cluster().start_new(1)
    fill(gone.nodes[0])
    keeper = new_keeper(gone.nodes, segment=0)
    keeper.ok("backup")
    cluster = new_cluster(proxied=True).grow(3)
    gone.kill_all()
    first, second, _ = cluster.nodes
    put(first, "/before")
    keeper.configure(endpoints=[first.url])
    keeper.fails(UNPROVEN, "backup")

    first.proxy.close()
    refound(first)
    put(second, "/after")
    assert keeper.fails(UNPROVEN, "backup", "-o", "json").json["keys"] == 2
    assert first.url in "".join(keeper.json("status")[0].get("passed_over", []))


@pytest.mark.usefixtures("without_autopilot")
def test_the_real_members_take_their_place_back_from_a_wiped_one(new_cluster, new_keeper):
    cluster = new_cluster(proxied=True).grow(3)
    first, *others = members = list(cluster.nodes)
    good = fill(first)
    keeper, local = new_keeper(members, segment=0), new_keeper([first], segment=0)
    share_store(keeper, local)
    keeper.ok("backup")

    cluster.kill_all()
    first.proxy.close()
    refound(first)
    assert local.fails(UNPROVEN, "backup", "-o", "json").json["keys"] == 0
    assert keeper.json("status")[0]["last_good"]["revision"] == good
    keeper.fails(UNPROVEN, "export")

    for node in others:
        node.start(wait=False)
    put(others[0].await_ready(), "/after")
    for one in (keeper, local):
        assert one.json("backup")["keys"] == KEYS + 1
        assert restorable_keys(one) == KEYS + 1
        one.ok("status", "--check")
    assert len(keeper.windows()) == 2


def test_replacing_every_member_needs_no_person(cluster, new_keeper):
    old = cluster.start_new(1).nodes[0]
    fill(old)
    keeper = new_keeper([old], segment=0)
    keeper.ok("backup")
    new = cluster.join("successor").await_ready()
    remove(cluster, old, new)
    wait_for("the removed member to end", old.died)
    put(new, "/after")

    # The keeper has never seen the successor, and the only voter that it knows is empty.
    refound(old)
    keeper.configure(endpoints=[old.url, new.url])
    assert keeper.json("backup")["keys"] == KEYS + 1
    keeper.ok("status", "--check")
    assert len(keeper.windows()) == 1


def test_a_rehearsal_copy_does_not_become_the_latest_backup(cluster, new_cluster, new_keeper):
    production = cluster.start_new(1).nodes[0]
    fill(production)
    keeper = new_keeper([production], segment=0)
    keeper.ok("backup")
    copy = new_cluster().add_node("copy")
    copy.cluster = f"copy={copy.peer_url}"
    keeper.ok("restore", "--data-dir", str(copy.data_dir), "--name", "copy", "--initial-cluster", copy.cluster,
              "--initial-advertise-peer-urls", copy.peer_url)
    copy.start()
    put(copy, "/rehearsal")
    rehearsal = new_keeper([copy], segment=0)
    share_store(keeper, rehearsal)
    assert f"still runs at {production.url}" in rehearsal.fails(USAGE, "backup").err
    assert restorable_keys(keeper) == KEYS

    # Where it cannot reach production, it cannot be told from a real recovery.
    production.kill()
    rehearsal.ok("backup")
    production.start()
    put(production, "/registry/pods/0")
    assert "of another cluster" in keeper.fails(UNPROVEN, "export").err
    keeper.ok("backup")
    assert restorable_keys(keeper) == KEYS
    assert "of another cluster" in rehearsal.fails(UNPROVEN, "export").err
    copy.kill()
    assert restorable_keys(rehearsal) == KEYS
    keeper.ok("status", "--check")
