"""Members that are far apart keep many leases alive, although clients repeat every renewal that is late."""
import os
import resource
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from engram_testing import ENGRAM, wait_for
from harness.lease_clients import LeaseClients
from harness.programs import release_program, server_program
from raw_grpc import field, fields, stream_responses
from test_leases import lead

STEADY = ["--election-timeout=3000"]


def renew_all(node, leases):
    """(lease, TTL) of each response."""
    responses = (dict(fields(response)) for response in stream_responses(node, "Lease/LeaseKeepAlive", [field(1, lease) for lease in leases]))
    return [(response[2], response.get(3, 0)) for response in responses]


def test_a_follower_forwards_many_renewals_in_few_requests(new_cluster):
    cluster = new_cluster(proxied=True)
    cluster.peer_latency = 0.035
    leader, follower = cluster.start_new(3, args=STEADY).leader(), cluster.followers()[0]
    leader.ok("/v3/lease/grant", {"ID": 7, "TTL": 600})
    requests = []
    leader.proxy.change = lambda data: requests.append(data.count(b"POST /leases ")) or data

    leases = range(1, 2001)
    assert renew_all(follower, leases) == [(lease, 600 if lease == 7 else 0) for lease in leases]
    assert 0 < sum(requests) < len(leases) / 4


@pytest.mark.parametrize("other", ["etcd", pytest.param("7bbe8a13", marks=pytest.mark.slow)])
def test_renewals_pass_both_ways_beside_a_member_that_knows_no_batches(other, cluster):
    program = server_program("etcd") if other == "etcd" else release_program(other, "engram")
    plain, batching, _ = cluster.start_new(3, programs=[program, ENGRAM, ENGRAM]).nodes
    for lease in range(1, 6):
        plain.ok("/v3/lease/grant", {"ID": lease, "TTL": 600 + lease})
    leases = [i % 7 for i in range(1, 300) if i % 7]

    for leader, follower in ((plain, batching), (batching, plain), (plain, batching)):
        lead(cluster, leader)
        assert renew_all(follower, leases) == [(lease, 600 + lease if lease < 6 else 0) for lease in leases]


def distant_pair(cluster, leader_kind, follower_kind, round_trip, voters=3):
    cluster.peer_latency = round_trip / 2
    kinds = [leader_kind, follower_kind] + ["etcd"] * (voters - 2)
    leader, follower, *_ = cluster.start_new(voters, programs=[server_program(kind) for kind in kinds], args=STEADY).nodes
    lead(cluster, leader)
    return leader, follower


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 8192, reason="needs 8,192 open files")
def test_under_a_distant_etcd_leader_more_leases_get_more_connections_and_repeats_get_none(new_cluster):
    round_trip = 1
    leader, follower = distant_pair(new_cluster(proxied=True), "etcd", "engram", round_trip)
    leader.ok("/v3/lease/grant", {"ID": 7, "TTL": 600})
    connections = []  # at each request
    leader.proxy.change = lambda data: connections.extend([len(leader.proxy.connections)] * data.count(b"POST /leases ")) or data

    leases = range(1, 201)
    assert renew_all(follower, leases) == [(lease, 600 if lease == 7 else 0) for lease in leases]
    assert max(connections) > 150

    connections.clear()
    began = time.monotonic()
    with ThreadPoolExecutor(8) as pool:
        repeats = [time.sleep(0.05) or pool.submit(renew_all, follower, [7]) for _ in range(8)]
    assert all(repeat.result() == [(7, 600)] for repeat in repeats)
    assert len(connections) <= (time.monotonic() - began) / round_trip


@pytest.mark.slow
@pytest.mark.parametrize("voters", [3, 5])
def test_a_distant_etcd_follower_keeps_its_clients_leases(voters, new_cluster, seed):
    """Under etcd, a client can have five of them. With ENGRAM_LEASE_CONTROL=etcd it prints etcd's figures."""
    kind, leases, ttl = os.environ.get("ENGRAM_LEASE_CONTROL", "engram"), 40, 5
    leader, follower = distant_pair(new_cluster(proxied=True), kind, "etcd", 0.2, voters)
    with LeaseClients([follower], leases, clients=10, ttl=ttl, seed=seed) as clients:
        time.sleep(4 * ttl)
        alive = len(leader.ok("/v3/lease/leases").get("leases", []))
    print(f"under {kind}: {alive} of {leases} leases are alive; longest silence {clients.longest_silence:.1f} s")
    assert kind == "etcd" or alive == leases


def freeze(cluster):
    leader = cluster.leader()
    leader.pause()
    time.sleep(3)
    leader.resume()


def kill(cluster):
    leader = cluster.leader()
    leader.kill()
    time.sleep(3)
    leader.start()


def move(cluster):
    lead(cluster, cluster.followers()[0])


@pytest.mark.slow
@pytest.mark.parametrize("round_trip_ms", [70, 200])
def test_no_lease_ends_through_freezes_kills_and_moves_of_the_leader(round_trip_ms, new_cluster, seed):
    """With ENGRAM_LEASE_CONTROL=etcd it prints etcd's figures. The other variables make it smaller."""
    kind, ttl = os.environ.get("ENGRAM_LEASE_CONTROL", "engram"), 10
    leases, faults = int(os.environ.get("ENGRAM_LEASES", "10000")), int(os.environ.get("ENGRAM_LEASE_FAULTS", "10"))
    cluster = new_cluster(proxied=True)
    cluster.peer_latency = round_trip_ms / 2000
    cluster.start_new(3, programs=[server_program(kind)] * 3)

    with LeaseClients(cluster.nodes, leases, clients=int(os.environ.get("ENGRAM_LEASE_CLIENTS", "1000")), ttl=ttl, seed=seed) as clients:
        for fault in ([freeze, kill, move] * faults)[:faults]:
            fault(cluster)
            time.sleep(ttl + 3)  # a new leader adds up to two election timeouts
            print(f"{kind}, {round_trip_ms} ms, {fault.__name__}: {len(clients.expired)} expired, {len(clients.given_up)} without a response for a TTL")
            print(f"  longest silence {clients.longest_silence:.1f} s; the clients' thread lagged by up to {clients.longest_turn:.1f} s")
            clients.longest_silence = clients.longest_turn = 0.0
        calm = time.monotonic()
        wait_for("a renewal of each lease", lambda: clients.all_answered_since(calm))
        alive = len(cluster.leader().ok("/v3/lease/leases").get("leases", []))

    print(f"{kind}, {round_trip_ms} ms: {alive} of {leases} leases are alive")
    assert kind == "etcd" or (alive, len(clients.given_up)) == (leases, 0)
