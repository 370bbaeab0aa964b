"""Clients that reach a member by name, in a network of the test's own whose name server it controls."""
import contextlib
import socket
import subprocess
import time

import private_dns
import pytest
import rig
from engram_testing import BIN, Server, scratch, wait_for


class MovingMember(Server):
    address = "127.0.0.2"

    @property
    def endpoint(self):
        return f"{self.address}:{self.client_port}"

    @property
    def by_name(self):
        return f"http://member.test:{self.client_port}"

    def write(self, value):
        subprocess.run([f"{BIN}/engramctl", f"--endpoints={self.endpoint}", "--command-timeout=60s", "put", "key", value], check=True)


@contextlib.contextmanager
def started_member():
    with scratch() as folder, contextlib.ExitStack() as cleanup:
        member = MovingMember(folder / "member").start()
        cleanup.callback(member.kill)
        yield folder, member, cleanup


def a_watch_follows_a_name_that_appears_moves_and_disappears(resolver):
    with started_member() as (folder, member, cleanup), (folder / "events").open("w") as events:
        cleanup.callback(rig.spawn([f"{BIN}/engramctl", f"--endpoints={member.by_name}", "watch", "--rev=1", "key"], stdout=events).kill)

        def sees(value):
            member.write(value)
            wait_for(f"the event {value}", lambda: value in (folder / "events").read_text())

        member.write("unresolved")
        resolver.hosts["member.test"] = member.address
        sees("appeared")
        member.address = resolver.hosts["member.test"] = "127.0.0.3"
        member.restart()
        sees("moved")
        resolver.hosts.clear()
        member.restart()
        sees("disappeared")


def a_keeper_follows_a_name_and_stops_without_a_connection(resolver):
    with started_member() as (folder, member, cleanup):
        keeper = rig.Keeper(folder / "keeper", member.by_name)
        cleanup.callback(keeper.kill)
        resolver.hosts["member.test"] = member.address
        member.write("first")
        keeper.start()
        member.address = resolver.hosts["member.test"] = "127.0.0.3"
        member.restart()
        member.write("moved")
        keeper.archived(3)
        member.kill()
        resolver.hosts.clear()
        assert "member.test" in keeper.fails(rig.UNREACHABLE, "backup").err
        keeper.stop()


def a_keeper_takes_snapshots_past_a_dead_address_and_without_dns(resolver):
    with started_member() as (folder, member, cleanup), socket.create_server(("127.0.0.1", member.client_port)):  # which never responds
        keeper = rig.Keeper(folder / "keeper", member.by_name, full="10s")
        cleanup.callback(keeper.kill)
        resolver.hosts["member.test"] = f"127.0.0.1 {member.address}"
        member.write("first")
        keeper.start()
        resolver.is_down = True
        member.restart()
        member.write("without DNS")
        keeper.archived(3)
        wait_for("a snapshot", lambda: keeper.metric("last_full_revision") == 3)


def engramctl_names_the_name_that_does_not_exist(_):
    done = subprocess.run([f"{BIN}/engramctl", "--endpoints=mistyped.test:2379", "--command-timeout=2s", "get", "key"], capture_output=True, text=True)
    assert "DNS resolution failed for mistyped.test" in done.stderr and done.stderr.endswith("Error: context deadline exceeded\n"), done.stderr


def a_keeper_asks_failing_name_servers_a_few_times_for_each_lookup(resolver):
    resolver.add_second_server()
    with started_member() as (folder, member, cleanup):
        keeper = rig.Keeper(folder / "keeper", member.by_name)
        cleanup.callback(keeper.kill)
        resolver.hosts["member.test"] = member.address
        member.write("first")
        keeper.start()
        resolver.fails = True
        member.kill()
        resolver.queries.clear()
        began = time.monotonic()
        time.sleep(7)
        # A lookup is at most 4 attempts at 2 servers for 2 families, and there are at most two a second.
        assert 0 < resolver.queries.count("member.test") <= 16 * (2 * (time.monotonic() - began) + 2)


def test_failing_name_servers_are_not_flooded():
    private_dns.run(a_keeper_asks_failing_name_servers_a_few_times_for_each_lookup)


def test_an_ipv4_address_may_be_in_brackets(member, tmp_path, cleanup):
    endpoint = f"[127.0.0.1]:{member.client_port}"
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={endpoint}", "--command-timeout=30s", "put", "key", "value"], check=True)
    keeper = rig.Keeper(tmp_path / "keeper", f"http://{endpoint}")
    cleanup.callback(keeper.kill)
    keeper.ok("backup")


@pytest.mark.parametrize("scenario", [a_watch_follows_a_name_that_appears_moves_and_disappears, a_keeper_follows_a_name_and_stops_without_a_connection,
                                      a_keeper_takes_snapshots_past_a_dead_address_and_without_dns, engramctl_names_the_name_that_does_not_exist])
def test_names_are_resolved_at_each_reconnection(scenario):
    private_dns.run(scenario)
