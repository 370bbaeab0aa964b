"""Endpoints that are not one cluster, and members that are not among the endpoints."""
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import free_port, wait_for
from rig import UNPROVEN, UNSAFE
from test_membership import put, restorable_keys


def test_clusters_of_one_with_equal_ids_are_never_protected(new_cluster: Callable[..., Any], new_keeper: Callable[..., Any], tmp_path: Path) -> None:
    nodes = [new_cluster().add_node("m1") for _ in range(3)]
    for count, node in enumerate(nodes, 1):
        node.cluster = f"m1={nodes[0].peer_url}"
        node.args = [*node.args, f"--initial-advertise-peer-urls={nodes[0].peer_url}"]
        node.start()
        for number in range(count):
            put(node, f"/{count}/{number}")
    assert len({(node.status()["header"]["cluster_id"], node.status()["header"]["member_id"]) for node in nodes}) == 1
    keeper = new_keeper(nodes, segment=0)
    keeper.fails(UNPROVEN, "backup")
    keeper.ok("accept")

    status = keeper.json("status")[0]
    assert not status["protected"] and any("is split" in risk and all(node.url in risk for node in nodes) for risk in status["risks"]), status
    restored = keeper.ok("restore", "--data-dir", str(tmp_path / "restored"), "-o", "json")
    assert not restored.json["loss_exact"] and "is split" in restored.err
    assert "is split" in keeper.fails(UNSAFE, "plan").err
    assert "is split" in keeper.fails(UNSAFE, "recover", "--ssh=false").err

    for node in nodes[:2]:
        node.kill()
    keeper.ok("backup")
    keeper.ok("status", "--check")


def test_backups_go_on_from_members_that_joined_after_init(cluster: Any, new_keeper: Callable[..., Any]) -> None:
    first = cluster.start_new(1).nodes[0]
    keeper = new_keeper([first])
    keeper.start()
    keeper.archived(put(first, "/before"))
    second, _ = (cluster.join(name).await_ready() for name in ("m2", "m3"))
    keeper.ok("backup")
    first.kill()
    keeper.archived(put(second, "/after"))
    assert keeper.json("backup")["keys"] == restorable_keys(keeper) == 2


def test_plan_refuses_what_recover_refuses_and_names_what_it_assumes(new_cluster: Callable[..., Any], new_keeper: Callable[..., Any]) -> None:
    cluster = new_cluster(proxied=True).start_new(3)
    keeper = new_keeper(cluster.nodes, segment=0)
    keeper.ok("backup")
    first, second = (node for node in cluster.nodes if node is not cluster.leader())
    cluster.isolate(first)
    wait_for("it to lose its leader", lambda: not first.status().get("leader"))
    cut_off = keeper.ok("plan", "-o", "json")
    assert cut_off.json["steps"] == [] and "is cut off from the others" in cut_off.err

    first.kill()
    lost = keeper.ok("plan")
    assert "member remove" in lost.out and f"assumes that the data of {first.name} is lost" in lost.err
    assert f"`engram-keeper recover prod --config {keeper.config}`" in lost.out

    cluster.isolate(second)
    wait_for("the quorum to end", lambda: not any(node.status().get("leader") for node in cluster.nodes if node is not first))
    assert "a majority of the members runs on its data" in keeper.fails(UNSAFE, "plan").err
    assert " apply " in keeper.ok("plan", "--to", "latest").out


@pytest.mark.parametrize("setup", ["one endpoint", pytest.param("a user", marks=pytest.mark.slow), "outdated endpoints", "another name"])
def test_plan_and_apply_ask_the_members_that_are_not_among_the_endpoints(cluster: Any, new_keeper: Callable[..., Any], tmp_path: Path,
                                                                         setup: str) -> None:
    first, *_ = cluster.start_new(3).nodes
    keeper = new_keeper([first], segment=0)
    for key in ("/a", "/b"):
        revision = put(first, key)
        keeper.ok("backup")
    if setup == "a user":
        first.ok("/v3/auth/user/add", {"name": "root", "password": "secret"})
        first.ok("/v3/auth/user/grant", {"user": "root", "role": "root"})
        first.ok("/v3/auth/enable")
        (tmp_path / "password").touch(0o600)
        (tmp_path / "password").write_text("secret")
        keeper.configure(cluster_more=f"user: {{name: root, password_file: {tmp_path}/password}}")
    elif setup == "outdated endpoints":
        keeper.configure(endpoints=[first.url, *(f"http://127.0.0.1:{free_port()}" for _ in range(2))])
    elif setup == "another name":
        keeper.configure(endpoints=[f"http://localhost:{first.client_port}"])
    first.kill()
    wait_for("a new leader", lambda: all(node.http("GET", "/health")[0] == 200 for node in cluster.nodes[1:]))
    assert keeper.json("plan")["alive"]
    assert "member remove" in keeper.ok("plan").out
    keeper.ok("plan", "--to", str(revision - 1), "--out", str(tmp_path / "plan"))
    refused = keeper.fails(UNSAFE, "apply", "--plan", str(tmp_path / "plan"), "--name", first.name, "--data-dir", str(tmp_path / "new"))
    assert "still responds" in refused.err and f"the backups reach {revision}" in refused.err

    planned = keeper.ok("plan", "--members", f"copy=http://127.0.0.1:{free_port()}", "--out", str(tmp_path / "copy.plan"))
    copied = keeper.ok("apply", "--plan", str(tmp_path / "copy.plan"), "--name", "copy", "--data-dir", str(tmp_path / "copy"))
    assert "the backed-up cluster still runs" in planned.err and "the backed-up cluster still runs" in copied.err


def test_plan_saves_a_survivor_that_is_not_among_the_endpoints(cluster: Any, new_keeper: Callable[..., Any]) -> None:
    first, second = cluster.start_new(2).nodes
    keeper = new_keeper([first], segment=0)
    keeper.configure(endpoints=[f"http://localhost:{first.client_port}"])
    keeper.ok("backup")
    revision = put(second, "/later")
    first.kill()
    wait_for("the quorum to end", lambda: not second.status().get("leader"))
    assert keeper.json("plan")["revision"] == revision


@pytest.mark.usefixtures("without_autopilot")
def test_the_last_host_of_a_restore_by_hand_sees_the_new_members(cluster: Any, new_keeper: Callable[..., Any], tmp_path: Path) -> None:
    last, *others = cluster.start_new(3).nodes
    keeper = new_keeper([last], segment=0)
    put(last, "/a")
    keeper.ok("backup")
    cluster.kill_all()
    for plan in ("used", "unused"):
        keeper.ok("plan", "--out", str(tmp_path / plan))
    for node in others:
        node.wipe()
        keeper.ok("apply", "--plan", str(tmp_path / "used"), "--name", node.name, "--data-dir", str(node.data_dir))
    for node in others:
        node.start(wait=False)
    others[0].await_ready()
    assert keeper.json("plan", "--to", "latest")["alive"]
    apply = ["apply", "--name", last.name, "--data-dir", str(tmp_path / "new"), "--plan"]
    assert "split-brain risk" in keeper.fails(UNSAFE, *apply, str(tmp_path / "unused")).err
    assert "warning" not in keeper.ok(*apply, str(tmp_path / "used")).err


def test_a_stranger_at_a_former_members_address_does_not_block_a_restore(new_cluster: Callable[..., Any], new_keeper: Callable[..., Any],
                                                                         tmp_path: Path) -> None:
    first, second = new_cluster().start_new(2).nodes
    keeper = new_keeper([first], segment=0)
    keeper.ok("backup")
    first.kill()
    second.kill()
    stranger = new_cluster().add_node("other")
    stranger.client_port, stranger.cluster = second.client_port, f"other={stranger.peer_url}"
    stranger.start()
    assert "add --to latest" in keeper.fails(UNSAFE, "plan").err
    keeper.ok("plan", "--to", "latest", "--out", str(tmp_path / "plan"))
    applied = keeper.ok("apply", "--plan", str(tmp_path / "plan"), "--name", first.name, "--data-dir", str(tmp_path / "new"))
    assert f"something runs at {second.url}" in applied.err


def test_the_daemon_outlives_a_member_that_it_knows_by_another_name(cluster: Any, new_keeper: Callable[..., Any]) -> None:
    first, second, _ = cluster.start_new(3).nodes
    keeper = new_keeper([first])
    keeper.configure(endpoints=[f"http://localhost:{first.client_port}"])
    keeper.start()
    keeper.archived(put(first, "/a"))
    first.kill()
    cluster.leader()
    keeper.archived(put(second, "/b"))


def test_a_restore_waits_for_no_other_member_when_its_endpoints_are_down(cluster: Any, new_keeper: Callable[..., Any]) -> None:
    first, second = cluster.start_new(2).nodes
    keeper = new_keeper([first], segment=0)
    keeper.ok("backup")
    first.kill()
    second.kill()
    with socket.create_server(("127.0.0.1", second.client_port)) as listener:
        keeper.restore("latest", "restored")
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
