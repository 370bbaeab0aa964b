"""The dashboard's HTTP side: who is let in, and that the API says what the commands say."""
import contextlib
import http.client
import json
import os
import re
import signal
import ssl
import subprocess
import urllib.parse

import pytest
from engram_testing import ROOT, scratch
from generated_history import Fleet, secret
from rig import KEEPER, OK, USAGE, Tls, b64, spawn, wait_for


def request(url, path, token=None, method="GET", context=None, **headers):
    """(status, headers, body)"""
    address = urllib.parse.urlsplit(url).netloc
    connection = http.client.HTTPSConnection(address, timeout=60, context=context) if context else http.client.HTTPConnection(address, timeout=60)
    with contextlib.closing(connection):
        connection.request(method, path, headers={**({"Authorization": f"Bearer {token}"} if token else {}), **headers})
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()


def api(fleet, resource, **parameters):
    while True:
        status, _, body = request(fleet.url, f"/api/v1/clusters/prod/{resource}?{urllib.parse.urlencode(parameters)}", fleet.token)
        assert status == 200, body
        result = json.loads(body)["result"]
        if not isinstance(result, dict) or not result.get("pending"):
            return result


@pytest.fixture(scope="module")
def fleet():
    with scratch() as folder, Fleet(folder, ["prod"]) as made:
        workload = made.workloads["prod"]
        workload.churn(600)  # or the cluster would lose half its keys, and become suspect
        made.start()
        workload.write([secret("pay", "api-credentials", "hunter2"), ("/plain/password", b"hunter2")])
        made.began, _ = workload.delete_namespace("shop")
        made.settle()
        yield made


def test_nothing_is_served_without_the_token(fleet):
    for path in ("/", "/main.js", "/nothing", "/?token=wrong", "/api/v1/clusters", f"/api/v1/clusters?token={fleet.token}", "/api/v1/clusters/prod/changes"):
        for token in (None, "0" * 32):
            status, headers, body = request(fleet.url, path, token)
            assert status == 401 and "prod" not in body and "Set-Cookie" not in headers, (path, body)

    status, headers, _ = request(fleet.url, f"/?token={fleet.token}")
    cookie = headers["Set-Cookie"].split(";")[0]
    assert status == 200 and fleet.token not in cookie and "unsafe" not in headers["Content-Security-Policy"]
    assert request(fleet.url, "/main.js", Cookie=cookie)[0] == 200
    assert request(fleet.url, "/api/v1/clusters", Cookie=cookie)[0] == 401
    assert fleet.token not in fleet.log()


def test_other_hosts_origins_and_methods_are_refused(fleet):
    for headers in ({"Host": "rebound.example"}, {"Origin": "http://other.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}):
        status, answer, body = request(fleet.url, "/api/v1/clusters", fleet.token, **headers)
        assert status == 403 and json.loads(body)["error"] and "Access-Control-Allow-Origin" not in answer, headers
    assert request(fleet.url, "/api/v1/clusters", fleet.token, Origin=fleet.url[:-1])[0] == 200
    assert request(fleet.url, "/api/v1/clusters/prod/undelete", fleet.token, method="POST")[0] == 405
    assert request(f"http://127.0.0.1:{fleet.port}", "/healthz")[::2] == (200, "ok\n")


@pytest.mark.parametrize(("path", "status"), [
    ("none/status", 404), ("prod/none", 404), ("prod/changes?namespce=pay", 400), ("prod/changes?since=soon", 400), ("prod/changes?limit=-1", 400),
    ("prod/changes?kind=%zz", 400), ("prod/changes?all=maybe", 400), ("prod/point?at=999999999", 404), ("prod/history", 400), ("prod/undelete", 400),
    ("prod/search?text=+", 400), ("prod/search?text=a&since=soon", 400), ("prod/drill?report=../../identity", 404)])
def test_a_bad_request_gets_one_message(fleet, path, status):
    got, _, body = request(fleet.url, f"/api/v1/clusters/{path}", fleet.token)
    assert got == status and list(json.loads(body)) == ["error"], body


def test_the_api_agrees_with_the_commands_and_shows_no_secret(fleet):
    assert api(fleet, "changes")["changes"] == fleet.json("changes")["changes"]
    assert api(fleet, "status").keys() == fleet.json("status")[0].keys()
    assert [one["name"] for one in api(fleet, "backups")] == [one["name"] for one in fleet.json("list")]
    assert api(fleet, "point", at=fleet.began - 1)["revision"] == fleet.began - 1
    assert sum(minute[2] for minute in api(fleet, "activity")["minutes"]) == 25  # the namespace, and 6 times 4 objects without the pods
    assert api(fleet, "sizes")["points"][0]["namespaces"]["shop"]["keys"] == 42

    shown = json.dumps([api(fleet, "history", key="/registry/secrets/pay/api-credentials"), api(fleet, "history", key="/plain/password"),
                        api(fleet, "changes", all="true"), api(fleet, "undelete", object="namespace/shop")])
    assert "hidden" in shown and "web-credentials" in shown
    assert not [text for text in ("hunter2", b64("hunter2"), b64("password-of-api"), b64("password-of-web")) if text in shown]
    cached = [path.read_bytes() for path in (fleet.state_dir / "cache").rglob("*") if path.is_file()]
    assert len(cached) >= 3 and all(content.startswith(b"age-encryption.org/") for content in cached)
    fleet.leaves_nothing_readable()


def test_a_drill_report_is_served_only_if_it_is_intact(fleet):
    report = fleet.json("drill", "run")
    name = wait_for("the drill", lambda: api(fleet, "drills"))[0]["report"]
    assert api(fleet, "drill", report=name) == report
    stored = fleet.store() / name
    original = stored.read_bytes()
    stored.write_bytes(original.replace(b"true", b"null"))
    assert request(fleet.url, f"/api/v1/clusters/prod/drill?report={name}", fleet.token)[0] == 409
    stored.write_bytes(original)


def test_every_documented_resource_exists(fleet):
    resources = re.findall(r"^\| `([a-z]+)` \|", (ROOT / "docs/keeper/api.md").read_text(), re.M)
    assert len(resources) >= 13
    for resource in resources:
        assert "takes:" in request(fleet.url, f"/api/v1/clusters/prod/{resource}?x=1", fleet.token)[2], resource


def test_ui_serves_a_bare_store_over_tls(fleet, tmp_path):
    tls = Tls(tmp_path / "tls")
    source = ["ui", "--store", str(fleet.store()), "--identity", str(fleet.identity), "--trusted-signer", fleet.signer]
    assert "IP:PORT" in fleet.fails(USAGE, "ui", "--listen", "127.0.0.1:99999").err
    assert "already in use" in fleet.fails(USAGE, "ui", "--listen", f"127.0.0.1:{fleet.dashboard_port}").err

    ui = spawn([KEEPER, *source, "--tls-cert", tls.file("server.pem"), "--tls-key", tls.file("server.key")], stdout=subprocess.PIPE, text=True,
               env={**os.environ, "TMPDIR": str(tmp_path)})
    try:
        url, token = next(found for line in ui.stdout if (found := re.search(r"(https://\S+)\?token=(\S+)", line))).groups()
        context = ssl.create_default_context(cafile=tls.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        status, _, body = request(url, "/api/v1/clusters/prod/changes?deleted=true", token, context=context)
        assert status == 200 and f"--store {fleet.store()}" in json.loads(body)["result"]["changes"][0]["undo"], body
        assert request(url, "/api/v1/clusters", fleet.token, context=context)[0] == 401
    finally:
        ui.send_signal(signal.SIGINT)
        ui.communicate(timeout=60)
    assert ui.returncode == OK
