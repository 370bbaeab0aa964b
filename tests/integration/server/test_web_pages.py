"""A web page in a browser on the member's host cannot use its plain loopback ports."""
import http.client
import json
from collections.abc import Callable

from engram_testing import b64, free_port
from harness.cluster import Node

PUT = json.dumps({"key": b64("k")})
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": b64("sixteen bytes...")}


def status_of(port: int, method: str, path: str, headers: dict[str, str]) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, PUT if method == "POST" else None, headers)
        return connection.getresponse().status
    finally:
        connection.close()


def test_a_foreign_origin_is_refused(new_member: Callable[..., Node]) -> None:
    metrics_port = free_port()
    node = new_member(args=[f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}"])
    port = node.client_port
    pages = [{"Origin": origin} for origin in ("https://page.example", "null", f"http://127.0.0.1:{metrics_port}")]
    pages += [{"Origin": f"http://{name}:{port}", "Host": f"{name}:{port}"} for name in ("rebound.example", "127.0.0.1.example")]
    for page in pages:
        assert status_of(port, "POST", "/v3/kv/put", {**page, "Content-Type": "text/plain"}) == 403  # it needs no preflight
        assert status_of(port, "OPTIONS", "/v3/kv/put", page) == 403
        assert status_of(port, "GET", "/v3/watch", {**page, **UPGRADE}) == 403
        assert status_of(node.peer_port, "POST", "/leases/internal", page) == 403
    assert status_of(metrics_port, "GET", "/metrics", pages[0]) == 403
    assert status_of(node.peer_port, "GET", "/members", {"Host": "rebound.example", "Accept-Language": ""}) == 403
    assert "count" not in node.get("k")

    assert status_of(node.peer_port, "GET", "/members", {}) == 200
    assert status_of(port, "POST", "/v3/kv/put", {"Host": "any.example"}) == 200
    for own in (node.url, f"http://localhost:{port}"):
        assert status_of(port, "GET", "/v3/watch", {"Origin": own, **UPGRADE}) == 101


def test_a_rebound_page_reads_no_metrics(new_member: Callable[..., Node]) -> None:
    metrics_port = free_port()
    node = new_member(args=[f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}", "--cors=http://proxy.example:80"])
    browser = {"Accept-Language": "en"}
    for port, path in ((node.client_port, "/metrics"), (node.client_port, "/debug/vars"), (metrics_port, "/metrics")):
        for name in ("rebound.example", "127.0.0.1.example", "localhost.example"):
            assert status_of(port, "GET", path, {**browser, "Host": f"{name}:{port}"}) == 403
        for host in (f"127.0.0.1:{port}", "[::1]:9", "localhost:9", "proxy.example"):
            assert status_of(port, "GET", path, {**browser, "Host": host}) == 200
        assert status_of(port, "GET", path, {"Host": "scraped.example"}) == 200
    assert status_of(node.client_port, "GET", "/health", {**browser, "Host": "any.example"}) == 200


def test_cors_lets_a_page_in(member: Node) -> None:
    for cors, others in (("https://page.example:443", 403), ("*", 200)):
        member.args = [f"--cors={cors}"]
        member.restart()
        assert status_of(member.client_port, "POST", "/v3/kv/put", {"Origin": "https://page.example"}) == 200
        assert status_of(member.client_port, "POST", "/v3/kv/put", {"Origin": "https://other.example"}) == others
