"""Members that find each other by name, as pods do, in a network of the test's own whose name server it controls."""
import contextlib
import math
import os
import statistics
import subprocess
import time

import private_dns
import pytest
from engram_testing import ENGRAM, scratch, wait_for
from harness.cluster import Cluster, Node
from harness.programs import server_program

# A lookup without a response then outlasts every wait of these tests.
ENDLESS_LOOKUPS = {**os.environ, "RES_OPTIONS": "timeout:30 attempts:5"}


class Pod(Node):
    """All pods have the same peer port, each at its own address."""

    def __init__(self, folder, name, **more):
        super().__init__(folder, name, **more)
        self.host, self.address = f"{name}.test", f"127.0.1.{name[1:]}"

    @property
    def peer_url(self):
        return f"{self.scheme}://{self.host}:2380"

    def command(self):
        flags = [flag for flag in super().command() if not flag.startswith("--listen-peer-urls")]
        return [*flags, f"--listen-peer-urls={self.scheme}://{self.address}:2380"]


@contextlib.contextmanager
def three_pods(resolver, **more):
    with scratch() as folder, Cluster(folder, node_type=Pod) as cluster:
        for name in ("m1", "m2", "m3"):
            pod = cluster.add_node(name, **{"env": ENDLESS_LOOKUPS, **more})
            resolver.hosts[pod.host] = pod.address
        for pod in cluster.nodes:
            pod.cluster = cluster.names()
        try:
            yield cluster
        except AssertionError as error:
            raise AssertionError(f"{error}{cluster.log_tails(1500)}") from error


def impose(resolver, condition, gone):
    """`gone` is a pod that does not run."""
    if condition == "missing":
        del resolver.hosts[gone.host]
    elif condition == "silent":
        resolver.silent.add(gone.host)
    elif condition in ("slow", "slower"):
        resolver.delay = 0.8 if condition == "slow" else 1.8
    elif condition == "shared":  # each name also leads to an address that all share, and that refuses
        resolver.hosts.update({name: f"127.0.0.9 {address}" for name, address in resolver.hosts.items()})


def start_together(pods):
    for pod in pods:
        pod.start(wait=False)
    for pod in pods:
        pod.await_ready()


def two_of_three_found_restart_and_stop(resolver, condition):
    with three_pods(resolver) as cluster:
        gone, *running = cluster.nodes
        impose(resolver, condition, gone)
        running[0].start(wait=False)
        wait_for("the first pod to list the members", lambda: running[0].says("added remote peer"))
        running[1].start(wait=False)
        for pod in running:
            pod.await_ready()
        wait_for("a write", lambda: running[0].try_put("key", "value"))
        assert not any(pod.says("failed to resolve URL Host") for pod in running)

        running[1].stop()
        assert "kvs" in running[1].start(wait=False).await_ready().get("key", serializable=True)
        for pod in running:
            pod.process.terminate()
            wait_for(f"{pod.name} to stop", pod.died)


@pytest.mark.parametrize("condition", ["missing", "silent", pytest.param("slow", marks=pytest.mark.slow), pytest.param("shared", marks=pytest.mark.slow)])
def test_no_start_or_stop_waits_for_a_name_that_it_does_not_need(condition):
    private_dns.run(two_of_three_found_restart_and_stop, condition)


def a_wiped_pod_replaces_itself(resolver):
    with three_pods(resolver) as cluster:
        *_, wiped = cluster.start_new().nodes
        cluster.nodes[0].put("key", "value")
        wiped.wipe()
        assert "kvs" in wiped.start(wait=False).await_ready().get("key")
        assert not wiped.says("failed to resolve URL Host")


@pytest.mark.slow
def test_a_pod_replaces_itself_under_its_name():
    private_dns.run(a_wiped_pod_replaces_itself)


def pods_share_a_certificate(resolver):
    with scratch() as folder:
        certificate, key = folder / "peer.pem", folder / "peer.key"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=peer", "-out", certificate,
                        "-keyout", key, "-addext", "subjectAltName=DNS:m1.test,DNS:m2.test,DNS:m3.test,DNS:source.test"], check=True, capture_output=True)
        flags = [f"--peer-cert-file={certificate}", f"--peer-key-file={key}", f"--peer-trusted-ca-file={certificate}", "--peer-client-cert-auth"]
        # Connections come from an address that /etc/hosts does not know.
        subprocess.run(["mount", "--bind", "/dev/null", "/etc/hosts"], check=True)
        resolver.hosts["source.test"] = "127.0.0.1"
        resolver.silent.add("arpa")
        with three_pods(resolver, scheme="https", args=flags) as cluster:
            gone, *running = cluster.nodes
            impose(resolver, "silent", gone)
            start_together(running)


def test_a_peer_is_admitted_although_other_names_of_its_certificate_are_silent():
    private_dns.run(pods_share_a_certificate)


@pytest.mark.parametrize("first", ["engram", pytest.param("etcd", marks=pytest.mark.slow)])
def test_two_members_that_swap_their_peer_addresses_serve(first, cluster):
    one, other, third = cluster.start_new(3, programs=[server_program(first), ENGRAM, ENGRAM]).nodes
    third.put("key", "value")
    cluster.check_equal()
    one.stop()
    other.stop()
    one.peer_port, other.peer_port = other.peer_port, one.peer_port
    for node in (one, other):
        node.cluster = cluster.names()
        node.start(wait=False).await_ready()
    assert "kvs" in other.get("key", serializable=True)


def all_pods_move(resolver):
    with three_pods(resolver) as cluster:
        stored = [pod.peer_url for pod in cluster.start_new().nodes]
        cluster.check_equal()
        cluster.kill_all()
        resolver.hosts.clear()
        for pod in cluster.nodes:
            pod.host = pod.address = pod.address.replace("127.0.1.", "127.0.2.")
        for pod in cluster.nodes:
            pod.cluster = cluster.names()
            pod.start(wait=False)
        first = cluster.nodes[0]
        warning = wait_for("a warning", lambda: [line for line in first.output().splitlines() if "stored-peer-urls" in line])[0]
        assert all(url in warning for url in stored) and "--force-new-cluster" in warning

        # The way out that it names.
        cluster.kill_all()
        first.args.append("--force-new-cluster")
        member = first.start().status()["header"]["member_id"]
        first.ok("/v3/cluster/member/update", {"ID": member, "peerURLs": [first.peer_url]})
        first.args.clear()
        first.restart()
        cluster.nodes = [first]
        resolver.hosts["m4.test"] = "127.0.1.4"
        cluster.join("m4").await_ready()


@pytest.mark.slow
def test_members_that_have_all_moved_name_their_stored_urls_and_the_way_out():
    private_dns.run(all_pods_move)


def seconds_of_each_start(resolver, condition, program):
    """Of founding, of a restart and of a join, while one member does not run."""
    def timed(pods):
        began = time.monotonic()
        start_together(pods)
        return time.monotonic() - began

    with three_pods(resolver, program=program, env=None, args=["--strict-reconfig-check=false"]) as cluster:
        gone = cluster.nodes[-1 if condition == "frozen" else 0]  # a join asks them in this order
        running = [pod for pod in cluster.nodes if pod is not gone]
        resolver.hosts["m4.test"] = "127.0.1.4"
        impose(resolver, condition, gone)
        founding = timed(running)
        if condition == "frozen":
            gone.start().pause()
        restarts = []
        for _ in range(5):  # a restart that outlasts the leader's patience adds an election
            leader = cluster.leader()
            follower, = (pod for pod in running if pod is not leader)
            follower.kill()
            restarts.append(timed([follower]))
        restart, leader = statistics.median(restarts), cluster.leader()
        if condition == "shared" and program != ENGRAM:  # a joining etcd takes the id of another member
            return founding, restart, math.inf
        joiner = cluster.join("m4", learner=True, via=leader, program=program)
        began = time.monotonic()
        joiner.await_ready()
        return founding, restart, time.monotonic() - began


def compare_starts(resolver, condition, etcd):
    medians = {}
    for program in (ENGRAM, etcd):
        runs = [seconds_of_each_start(resolver, condition, program) for _ in range(3)]
        medians[program] = [round(statistics.median(seconds), 1) for seconds in zip(*runs, strict=True)]
    print(f"{condition}, seconds to found, restart and join: Engram {medians[ENGRAM]}, etcd {medians[etcd]}")


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["plain", "missing", "silent", "slow", "slower", "shared", "frozen"])
def test_members_found_restart_and_join_wherever_etcd_does(condition):
    """With -s it prints the times. "frozen" has plain names, and a member that is paused after the founding."""
    private_dns.run(compare_starts, condition, server_program("etcd"))
