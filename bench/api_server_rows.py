"""The rows of `compare` that run a real kube-apiserver on one member."""
import http.client
import json
import random
import ssl
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

TESTS = Path(__file__).resolve().parent.parent / "tests"
sys.path[:0] = [str(TESTS), str(TESTS / "integration/keeper")]
from harness.api_server import ApiServer  # noqa: E402

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
SECRETS = "/api/v1/namespaces/default/secrets"
CHANGES_PER_SECOND = 50


class Client:
    """One connection, so that no call includes a handshake."""

    def __init__(self, api: Any) -> None:
        context = ssl.create_default_context(cafile=api.folder / "certs/apiserver.crt")
        self.connection = http.client.HTTPSConnection("127.0.0.1", api.port, timeout=30, context=context)

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": "Bearer admin-token", "Content-Type": "application/json"}
        self.connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {text[:500]!r}")
        return json.loads(text)


def change_until(stop: threading.Event, client: Client) -> None:
    client.call("POST", CONFIG_MAPS, {"metadata": {"name": "busy"}})
    began, count = time.monotonic(), 0
    while not stop.wait(max(0.0, began + count / CHANGES_PER_SECOND - time.monotonic())):
        count += 1
        client.call("PUT", f"{CONFIG_MAPS}/busy", {"metadata": {"name": "busy"}, "data": {"count": str(count)}})


def time_list(client: Client) -> float:
    time.sleep(random.uniform(0.02, 0.06))
    began = time.monotonic()
    items = client.call("GET", SECRETS)["items"]
    took = time.monotonic() - began
    if len(items) != 1:
        raise RuntimeError(f"the list has {len(items)} Secrets, not one")
    return took


def measure_consistent_list(tools: object, server: Any, n: Callable[..., int], wanted: set[str]) -> dict[str, float]:
    with ApiServer(Path(server.data_dir) / "api", [f"http://{server.endpoint}"]) as api, ThreadPoolExecutor(1) as pool:
        api.start()
        reader, stop = Client(api), threading.Event()
        reader.call("POST", SECRETS, {"metadata": {"name": "quiet"}})
        changes = pool.submit(change_until, stop, Client(api))
        try:
            times = sorted(time_list(reader) for _ in range(n(300)))
        finally:
            stop.set()
        changes.result()
    return {"p50": statistics.median(times), "p99": times[len(times) * 99 // 100]}
