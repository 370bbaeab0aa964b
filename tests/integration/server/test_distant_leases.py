"""Members that are far apart keep many leases alive, although clients repeat every renewal that is late."""
import os
import resource
import time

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


def distant_pair(cluster, leader_kind, follower_kind, round_trip):
    cluster.peer_latency = round_trip / 2
    leader, follower, _ = cluster.start_new(3, programs=[server_program(kind) for kind in (leader_kind, follower_kind, "etcd")], args=STEADY).nodes
    lead(cluster, leader)
    return leader, follower


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 16384, reason="needs 16,384 open files")
def test_a_follower_opens_more_connections_to_a_distant_etcd_leader(new_cluster):
    leader, follower = distant_pair(new_cluster(proxied=True), "etcd", "engram", 0.4)
    leader.ok("/v3/lease/grant", {"ID": 7, "TTL": 600})
    connections = []
    leader.proxy.change = lambda data: connections.append(len(leader.proxy.connections)) or data

    leases = range(1, 801)
    assert renew_all(follower, leases) == [(lease, 600 if lease == 7 else 0) for lease in leases]
    assert max(connections) > 200


@pytest.mark.slow
@pytest.mark.parametrize(("kinds", "round_trip", "leases", "clients"), [(("etcd", "engram"), 0.4, 2000, 1000), (("engram", "etcd"), 0.2, 40, 10)],
                         ids=["under etcd", "under Engram"])
def test_a_mixed_cluster_keeps_the_leases_that_etcd_keeps(kinds, round_trip, leases, clients, new_cluster, seed):
    """All clients use one follower. With ENGRAM_LEASE_CONTROL=etcd it prints etcd's figures."""
    control = os.environ.get("ENGRAM_LEASE_CONTROL")
    kinds, ttl = (control, control) if control else kinds, 5
    leader, follower = distant_pair(new_cluster(proxied=True), *kinds, round_trip)
    with LeaseClients([follower], leases, clients=clients, ttl=ttl, seed=seed) as renewing:
        time.sleep(4 * ttl)
        alive = len(leader.ok("/v3/lease/leases").get("leases", []))
    print(f"{kinds[1]} under {kinds[0]}: {alive} of {leases} leases are alive; longest silence {renewing.longest_silence:.1f} s")
    assert control or alive == leases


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
