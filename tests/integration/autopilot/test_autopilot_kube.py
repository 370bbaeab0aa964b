"""Under a real API server, a runaway resource and a rewritten object harm nobody else, and `kubectl delete` ends the incident.

It runs for ENGRAM_RUNAWAY_SECONDS (1800) under a quota of ENGRAM_RUNAWAY_MIB (1024). All rates follow from these two.
"""
import contextlib
import http.client
import itertools
import json
import os
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from engram_testing import wait_for
from harness.api_server import ApiServer
from harness.cluster import Cluster
from test_autopilot_space import MIB, define_widgets, logged, metrics, refused

SECONDS = int(os.environ.get("ENGRAM_RUNAWAY_SECONDS", 1800))
QUOTA = int(os.environ.get("ENGRAM_RUNAWAY_MIB", 1024)) * MIB
COMPACTION_SECONDS = SECONDS // 6  # Kubernetes' own five minutes, by default
DATA = "v" * 120_000
CORE, WIDGETS, LEASES = "/api/v1/namespaces/default", "/apis/example.com/v1/widgets", "/apis/coordination.k8s.io/v1/namespaces/default/leases"
RUNAWAY, REWRITTEN = "/registry/example.com/widgets/", "/registry/configmaps/"


class Client:
    """One connection to the API server. Unlike kubectl it never tries again."""

    def __init__(self, kube: ApiServer) -> None:
        trust = ssl.create_default_context(cafile=kube.folder / "certs/apiserver.crt")
        self.connection = http.client.HTTPSConnection("127.0.0.1", kube.port, context=trust, timeout=120)

    def call(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        self.connection.request(method, path, body and json.dumps(body), {
            "Authorization": "Bearer admin-token", "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
            "Accept": "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1, application/json"})
        response = self.connection.getresponse()
        return response.status, json.load(response)

    def ok(self, method: str, path: str, body: Any = None) -> Any:
        status, response = self.call(method, path, body)
        assert status < 300, (method, path, response)
        return response


@contextlib.contextmanager
def repeating(kube: ApiServer, per_second: float, step: Callable[[Client, int], None], failed: threading.Event) -> Iterator[None]:
    done = threading.Event()

    def run() -> int:
        client, due = Client(kube), time.monotonic()
        for number in itertools.count():
            if done.wait(due - time.monotonic()):
                break
            due = max(due + 1 / per_second, time.monotonic() - 1)
            step(client, number)
        return number
    with ThreadPoolExecutor(1) as pool:
        steps = pool.submit(run)
        steps.add_done_callback(lambda _: steps.exception() and failed.set())
        try:
            yield
        finally:
            done.set()
            print(f"{step.__name__}: {steps.result()} times")


def work(client: Client, number: int) -> None:
    client.ok("PATCH", f"{LEASES}/held", {"spec": {"leaseTransitions": number}})
    client.ok("POST", f"{CORE}/pods", {"metadata": {"name": f"p{number}"}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
    client.ok("POST", f"{CORE}/events", {"metadata": {"name": f"e{number}"}, "involvedObject": {"namespace": "default"}})
    if number >= 20:
        client.ok("DELETE", f"{CORE}/pods/p{number - 20}")


def rewrite(client: Client, number: int) -> None:
    client.ok("PUT", f"{CORE}/configmaps/hot", {"metadata": {"name": "hot"}, "data": {"v": f"{number}{DATA}"}})


def widget(name: str) -> Any:
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name, "finalizers": ["example.com/hold"]}, "data": DATA}


@pytest.mark.slow
def test_a_runaway_and_a_rewriter(cluster: Cluster, new_api_server: Callable[..., ApiServer], new_keeper: Callable[..., Any]) -> None:
    nodes = cluster.start_new(3, args=[f"--quota-backend-bytes={QUOTA}", "--engram-autopilot"]).nodes
    kube = new_api_server(nodes, f"--etcd-compaction-interval={COMPACTION_SECONDS}s", "--disable-admission-plugins=ServiceAccount")
    keeper = new_keeper(nodes, segment=5).start()
    define_widgets(kube)
    admin = Client(kube)
    admin.ok("POST", LEASES, {"metadata": {"name": "held"}})
    admin.ok("POST", f"{CORE}/configmaps", {"metadata": {"name": "hot"}})
    wanted = QUOTA // 5 // len(DATA)
    for i in range(wanted):
        admin.ok("POST", f"{CORE}/secrets", {"metadata": {"name": f"s{i}"}, "stringData": {"v": DATA}})

    created: list[str] = []
    named_at_first_refusal: list[set[str]] = []

    def grow(client: Client, number: int) -> None:
        status, response = client.call("POST", WIDGETS, widget(f"w{number}"))
        if status == 201:
            created.append(f"w{number}")
            return
        assert "database space exceeded" in response["message"], response
        if not named_at_first_refusal:
            named_at_first_refusal.append({prefix for node in nodes for prefix in refused(node)})

    def prefixes_in_first(message: str) -> set[str]:
        return {logged(node, message)[0]["prefix"] for node in nodes if node.says(message)}

    failed = threading.Event()
    rate = 1.5 * QUOTA / len(DATA) / SECONDS
    with repeating(kube, 2, work, failed):
        with repeating(kube, rate, grow, failed), repeating(kube, rate, rewrite, failed):
            failed.wait(SECONDS)
            history = {name.split('"')[1]: value for name, value in metrics(nodes[0]).items() if name.startswith("engram_prefix_history_bytes")}
        assert named_at_first_refusal == [{RUNAWAY}] == [prefixes_in_first("refusing growth")]
        assert prefixes_in_first("compacting early") == {REWRITTEN} == {max(history, key=history.__getitem__)}

        kube.kubectl("delete", "widgets", "--all", "--wait=false", seconds=900)  # by name, kubectl deletes only five a second
        controller = Client(kube)  # of the finalizer
        for name in created:
            controller.ok("PATCH", f"{WIDGETS}/{name}", {"metadata": {"finalizers": None}})
        assert kube.kubectl("get", "widgets", "-o", "name") == ""
        controller.ok("POST", WIDGETS, widget("again"))
        deleted = time.monotonic()
        # The secrets are nearly all of the live data. Kubernetes keeps the history of up to two intervals.
        wait_for("small files", lambda: failed.wait(1) or all(int(node.status()["dbSize"]) <= 1.5 * wanted * len(DATA) for node in nodes),
                 seconds=2 * COMPACTION_SECONDS + 300)
    print(f"{len(created)} widgets; {time.monotonic() - deleted:.0f} s after their deletion the files have",
          [round(int(node.status()["dbSize"]) / wanted / len(DATA), 2) for node in nodes], "times the live data; early compactions:",
          [node.output().count("compacting early") for node in nodes])

    assert not any(node.says("raising alarm") or metrics(node)["engram_watchers_compacted_total"] for node in nodes)
    keeper.archived(int(nodes[0].put("last", "v")["header"]["revision"]))
    assert len(keeper.windows()) == 1 and not keeper.living()["holes"]
