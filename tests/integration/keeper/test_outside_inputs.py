"""The keeper with the settings, limits and names of the systems around it. Every service is a mock on loopback."""
import http.client
import json
import os
import signal
import ssl
import subprocess
import urllib.parse
import urllib.request
import zoneinfo

import pytest
from bucket_rig import isolated_environment
from engram_testing import ENGRAM
from fake_s3 import SECRET_KEY, error
from rig import KEEPER, OK, UNREACHABLE, USAGE, encrypted, revision_of, wait_for


def use_s3(keeper, s3, tmp_path, **more):
    keeper.env = {**isolated_environment(tmp_path), "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "TMPDIR": str(tmp_path)}
    keeper.configure(stores=[{"name": "s3", "type": "s3", "endpoint": s3.url, "bucket": "backups", **more}])


def test_a_key_name_with_colons_is_found_in_the_bundle(member, keeper, tmp_path):
    config = tmp_path / "encryption.json"
    keeper.configure(cluster_more=f"bundle: {{paths: [{config}]}}")

    def configure_key(name):
        key = {"name": name, "secret": "A" * 43 + "="}
        resources = [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}]}]
        config.write_text(json.dumps({"kind": "EncryptionConfiguration", "resources": resources}))

    prefix = "k8s:enc:aescbc:v1:aescbckey-2026-12-10T22:54:38Z:"
    member.put("/registry/secrets/default/a", encrypted("aescbckey-2026-12-10T22:54:38Z", "A" * 43 + "=", iv=b"x:" + b"y" * 14))
    configure_key("aescbckey-2026-12-10T22:54:38Z")
    keeper.ok("bundle", "take")
    assert keeper.json("describe", keeper.json("backup")["name"])["encryptions"] == [prefix]
    keeper.ok("drill", "run", "--server", ENGRAM)

    configure_key("aescbckey-2026-12-10T22:59:00Z")
    checked = keeper.run("bundle", "check")
    assert checked.code != OK and "`aescbckey-2026-12-10T22:54:38Z`" in checked.out, checked


@pytest.mark.parametrize("endpoint", ["endpoint_url = {url}\n",
                                      "endpoint_url = http://127.0.0.1:1\nservices = own\n[services own]\ns3 =\n  endpoint_url = {url}\n"],
                         ids=["profile", "services"])
def test_a_named_profile_gives_keys_endpoint_and_region(keeper, s3, tmp_path, endpoint):
    use_s3(keeper, s3, tmp_path)
    name = keeper.json("backup")["name"]
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text("[default]\nendpoint_url = http://127.0.0.1:1\n[profile lab]\nregion = lab-1\naws_access_key_id = LAB\n"
                                          f"aws_secret_access_key = {SECRET_KEY}\n" + endpoint.format(url=s3.url))
    del keeper.env["AWS_ENDPOINT_URL"]
    # Should the profile be ignored, the default endpoint is reached only through this closed port.
    keeper.env["https_proxy"] = "http://127.0.0.1:1"
    s3.requests.clear()
    listed = keeper.plain("list", "--store=s3://backups", "--store-option=profile=lab", "--trust-any-signer", "-o", "json")
    assert listed.code == OK and name in listed.out, listed
    assert {(q.access_key, q.headers["authorization"].split("/")[2]) for q in s3.requests} == {("LAB", "lab-1")}


def test_a_ca_bundle_may_hold_only_the_intermediate(keeper, s3, tmp_path):
    def issue(name, issuer, *extensions):
        signer = ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", f"/CN={name}",
                        "-keyout", f"{name}.key", "-out", f"{name}.pem", *signer, *extensions], cwd=tmp_path, check=True, capture_output=True)

    issue("root", None)
    issue("other", None)
    issue("intermediate", "root")
    issue("server", "intermediate", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    accept = s3.server.get_request
    s3.server.get_request = lambda: (context.wrap_socket(accept()[0], server_side=True), ("127.0.0.1", 0))

    use_s3(keeper, s3, tmp_path, endpoint=f"https://127.0.0.1:{s3.port}")
    keeper.env["https_proxy"] = "http://127.0.0.1:1"  # not for loopback
    assert "give the server's CA as the store's ca_file" in keeper.run("check").out
    keeper.env["AWS_CA_BUNDLE"] = str(tmp_path / "other.pem")
    assert "other.pem is not the server's CA" in keeper.run("check").out
    keeper.env["AWS_CA_BUNDLE"] = str(tmp_path / "intermediate.pem")
    keeper.ok("backup")


def test_an_object_in_glacier_is_called_archived(member, keeper, s3, tmp_path):
    use_s3(keeper, s3, tmp_path)
    member.put("/a", "1")
    keeper.ok("backup")
    s3.quirk = lambda q: error(403, "InvalidObjectState") if q.method == "GET" and q.key.endswith(".age") else None
    for command in (["verify", "--all"], ["verify", "--all", "--deep"], ["get", "/a"], ["restore", "--data-dir", str(tmp_path / "restored")]):
        run = keeper.fails(UNREACHABLE, *command)
        said = run.out + run.err
        assert "is archived" in said and not any(word in said.replace(str(tmp_path), "") for word in ("permission", "credentials", "DAMAGED")), run
    s3.quirk = lambda q: None
    assert keeper.json("verify", "--all")["ok"]


@pytest.mark.parametrize("writable", [False, True])
def test_no_web_page_can_read_a_sandbox(member, keeper, writable):
    member.put("/a", "1")
    keeper.ok("backup")
    with keeper.begin("sandbox", "--port", "0", "--at", "latest", "--server", ENGRAM, "-o", "json", *["--writable"] * writable) as sandbox:
        try:
            line = next(line for line in sandbox.stdout if '"endpoint"' in line)
            address = urllib.parse.urlparse(line.split('"')[3]).netloc

            def read(**headers):
                connection = http.client.HTTPConnection(address, timeout=60)
                connection.request("POST", "/v3/kv/range", '{"key": "L2E="}', headers)
                response = connection.getresponse()
                connection.close()
                return response

            assert read().status == read(Host="localhost:1").status == 200
            assert read(Host="rebound.example").status in (403, 421)
            foreign = read(Origin="http://page.example")
            assert foreign.getheader("Access-Control-Allow-Origin") is None and (writable or foreign.status == 403)
        finally:
            sandbox.send_signal(signal.SIGINT)


def test_a_local_time_is_refused_if_its_zone_is_not_installed(member, keeper, tmp_path):
    member.put("/a", "1")
    keeper.ok("backup")
    keeper.env = {**os.environ, "TZ": "Europe/Berlin", "TZDIR": str(tmp_path)}
    assert "no such time zone" in keeper.fails(USAGE, "get", "/a", "--at", "2030-07-01 12:00").err
    for needs_no_zone in ("2030-07-01 12:00 +02:00", "1s ago"):
        assert "time zone" not in keeper.run("get", "/a", "--at", needs_no_zone).err
    keeper.env["TZ"] = "CET-1CEST,M3.5.0,M10.5.0/3"
    assert "2030-07-01T10:00:00Z" in keeper.run("get", "/a", "--at", "2030-07-01 12:00").err
    if "Europe/Berlin" in zoneinfo.available_timezones():
        keeper.env = {**os.environ, "TZ": "Europe/Berlin"}
        assert "2030-07-01T10:00:00Z" in keeper.run("get", "/a", "--at", "2030-07-01 12:00").err


def test_commands_work_in_little_address_space(member, keeper, tmp_path):
    def limited(*arguments):
        run = subprocess.run(["sh", "-c", 'ulimit -v 1500000 && exec "$@"', "sh", KEEPER, "--config", keeper.config, *arguments],
                             capture_output=True, text=True)
        assert run.returncode == OK, run.stderr
        return run.stdout

    member.put("/a", "in the snapshot")
    limited("backup")
    keeper.start()
    keeper.archived(revision_of(member.put("/a", "in the archive")))
    keeper.stop()
    assert "in the archive" in limited("get", "/a")
    limited("restore", "--data-dir", tmp_path / "restored")


def test_totals_are_counters(member, keeper):
    keeper.start()
    keeper.archived(revision_of(member.put("/a", "1")))
    before = wait_for("the event to be counted", lambda: keeper.metric("archived_events_total"))
    keeper.archived(revision_of(member.put("/a", "2")))
    wait_for("one event more", lambda: keeper.metric("archived_events_total") == before + 1)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{keeper.port}/metrics") as page:
        types = [line.split()[2:] for line in page.read().decode().splitlines() if line.startswith("# TYPE engram_keeper_")]
    assert sum(name.endswith("_total") for name, _ in types) >= 7
    assert all((kind == "counter") == name.endswith("_total") for name, kind in types), types
