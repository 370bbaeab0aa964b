"""Auth: tokens, certificates, bad input, data directories and clusters. Where a test takes `kind`, etcd has to pass it too.

test_auth_routes.py has the rights that each route needs. ENGRAM_TEST_SEED repeats a run.
"""
import base64
import concurrent.futures
import hmac
import http.client
import json
import os
import random
import re
import ssl
import subprocess
import threading
import time
from pathlib import Path

import pytest
import rig
from auth_testing import FAST, Caller, enable_auth, log_in, span
from engram_testing import BIN, ENGRAM, ROOT, Server, b64, read_each, unpack, wait_for
from server_testing import Stream, server_program

KINDS = ["engram", pytest.param("etcd", marks=pytest.mark.slow)]
BOTH = pytest.mark.parametrize("kind", KINDS)
INVALID, DENIED, OLD = "invalid auth token", "permission denied", "revision of auth store is old"


def seeded():
    print(f"ENGRAM_TEST_SEED={rig.SEED}")
    return random.Random(rig.SEED)


def openssl(folder, *args):
    subprocess.run([rig.tool("openssl"), *args], cwd=folder, check=True, capture_output=True)


def hs256(claims, secret=b"secret", algorithm="HS256"):
    def part(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    text = part(json.dumps({"alg": algorithm}).encode()) + b"." + part(json.dumps(claims).encode())
    return (text + b"." + (part(hmac.digest(secret, text, "sha256")) if secret else b"")).decode()


def hs256_flag(folder):
    (folder / "secret").write_text("secret")
    return f"--auth-token=jwt,sign-method=HS256,priv-key={folder}/secret"


def test_the_manuals_example_runs(tmp_path, new_member):
    (script,) = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "docs/auth.md").read_text(), re.M | re.S)
    for name in ("root", "app"):
        (tmp_path / f"{name}.password").write_text(f"{name}-password\n")
    server = new_member(args=FAST)
    env = {"PATH": f"{BIN}:{os.environ['PATH']}", "ENDPOINT": server.endpoint, "ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
    subprocess.run(["bash", "-euc", script], cwd=tmp_path, env={**os.environ, **env}, check=True, timeout=300)
    assert log_in(server, "app").ok("kv/range", span("/app/key"))["count"] == "1"
    assert log_in(server, "app").error("kv/range", span("/other")) == DENIED


# --- data directories ---

def auth_state(root):
    return {"users": {name: root.ok("auth/user/get", {"name": name}).get("roles", []) for name in root.ok("auth/user/list")["users"]},
            "roles": {name: root.ok("auth/role/get", {"role": name}).get("perm", []) for name in root.ok("auth/role/list")["roles"]},
            "revision": root.ok("auth/status")["authRevision"]}


@pytest.mark.parametrize("version", ["3.6", "3.7"])
def test_etcds_directory_opens_and_its_users_log_in(version, tmp_path, adopt):
    expected = json.loads((ROOT / f"tests/data/etcd/{version}-auth.json").read_text())
    server = adopt(Server(unpack(ROOT / f"tests/data/etcd/{version}-auth.tar.zst", tmp_path / "in"))).start()
    assert Caller(server).error("kv/range", span("/g/1")) == "user name is empty"
    root, alice = log_in(server, "root", "rootpw"), log_in(server, "alice", "alicepw")
    state = auth_state(root)
    assert state["users"] == expected["auth"]["users"] and state["revision"] == expected["auth"]["status"]["authRevision"]
    assert state["roles"]["reader"] == expected["auth"]["roles"]["reader"]
    assert root.ok("kv/range", span("\0", "\0"))["kvs"] == expected["kvs"]
    assert [alice.error("kv/range", span("/g/", "/g0")), alice.error("kv/put", span("/g/1"))] == ["", DENIED]
    assert "no password user" in Caller(server).error("auth/authenticate", {"name": "cn"})


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_etcd_opens_engrams_directory(ending, new_member):
    etcd = server_program("etcd")
    passwords = {"empty": "", "long": "x" * 72, "wide": "pä55wörd✓"}
    server = new_member(args=[*FAST, "--backend-batch-interval=1h"])
    enable_auth(server)
    root = log_in(server, "root")
    for name, password in passwords.items():
        root.ok("auth/user/add", {"name": name, "password": password})
    log_in(server, "alice").ok("kv/put", span("a/1"))
    assert log_in(server, "alice").error("kv/put", span("b")) == DENIED
    before = auth_state(root), root.ok("kv/range", span("\0", "\0"))["kvs"]
    getattr(server, ending)()

    server.program, server.args = etcd, []
    server.start()
    root = log_in(server, "root")
    assert (auth_state(root), root.ok("kv/range", span("\0", "\0"))["kvs"]) == before
    assert all(log_in(server, name, password).token for name, password in passwords.items())


# --- tokens ---

@BOTH
def test_simple_tokens_follow_rights_and_end_with_their_user(kind, new_member):
    server = new_member(program=server_program(kind), args=FAST)
    enable_auth(server)
    root, alice = log_in(server, "root"), log_in(server, "alice")
    prefix, index = alice.token.split(".")
    assert int(index) == int(root.ok("maintenance/status")["raftIndex"]) - 1
    for forged in ("x", f".{index}", f"{prefix}.1", f"{prefix.swapcase()}.{index}", f"bearer {alice.token}", hs256({"username": "root", "revision": 99})):
        assert Caller(server, forged).error("kv/range", span("a/1")) == INVALID, forged
    assert Caller(server, f"Bearer {alice.token}").error("kv/range", span("a/1")) == ""

    root.ok("auth/user/revoke", {"name": "alice", "role": "alice"})
    assert alice.error("kv/put", span("a/1")) == DENIED
    root.ok("auth/user/changepw", {"name": "alice", "password": "new"})
    assert alice.error("maintenance/status") == INVALID
    assert "authentication failed" in Caller(server).error("auth/authenticate", {"name": "alice", "password": "alice-password"})
    alice = log_in(server, "alice", "new")
    root.ok("auth/user/delete", {"name": "alice"})
    root.ok("auth/user/add", {"name": "alice", "password": "new"})
    assert alice.error("maintenance/status") == INVALID


@BOTH
def test_r29_a_watch_with_an_expired_token_is_cancelled_with_a_reason(kind, new_member):
    server = new_member(program=server_program(kind), args=[*FAST, "--auth-token-ttl=1"])
    enable_auth(server)
    alice = log_in(server, "alice")

    def refusal():
        time.sleep(2.2)  # each use restarts the TTL, and etcd looks once a second
        with Stream(server, "/v3/watch", {"create_request": span("a/1")}, alice.headers, half_close=True) as watch:
            result = watch.next()["result"]
        return result.get("canceled") and result

    result = wait_for("the token to expire", refusal)
    assert result["created"] and result["cancel_reason"] == f"rpc error: code = Unauthenticated desc = etcdserver: {INVALID}"


def add_alice_again(root):
    root.ok("auth/user/delete", {"name": "alice"})
    root.ok("auth/user/add", {"name": "alice", "password": "another"})
    root.ok("auth/user/grant", {"user": "alice", "role": "alice"})


@pytest.mark.parametrize("change", [
    lambda root: root.ok("auth/user/delete", {"name": "alice"}),
    lambda root: root.ok("auth/role/delete", {"role": "alice"}),
    lambda root: root.ok("auth/role/revoke", {"role": "alice", **span("a/", "a0")}),
    add_alice_again], ids=["user", "role", "permission", "namesake"])
def test_a_watch_ends_with_its_permission(change, new_member):
    server = new_member(args=FAST)
    enable_auth(server)
    root, alice = log_in(server, "root"), log_in(server, "alice")
    with (Stream(server, "/v3/watch", {"create_request": span("a/1")}, alice.headers) as busy,
          Stream(server, "/v3/watch", {"create_request": span("a/2")}, alice.headers) as idle):
        assert "canceled" not in busy.next()["result"] and "canceled" not in idle.next()["result"]
        change(root)
        root.ok("kv/put", span("a/1"))
        for watch in (busy, idle):
            result = watch.next()["result"]
            assert "events" not in result and result["canceled"] and result["cancel_reason"].endswith(DENIED)


def test_a_watch_without_a_user_ends_when_auth_is_enabled(new_member):
    server = new_member(args=FAST)
    with Stream(server, "/v3/watch", {"create_request": span("a/1")}) as watch:
        assert watch.next()["result"]["created"]
        enable_auth(server)
        log_in(server, "root").ok("kv/put", span("a/1"))
        assert watch.next()["result"].get("cancel_reason", "").endswith("user name is empty")


@pytest.mark.parametrize("tokens", ["simple", "jwt"])
def test_a_watch_outlives_its_token(tokens, new_member, tmp_path):
    server = new_member(args=[*FAST, *([hs256_flag(tmp_path)] if tokens == "jwt" else [])])
    enable_auth(server)
    alice = log_in(server, "alice")
    with Stream(server, "/v3/watch", {"create_request": span("a/1")}, alice.headers) as watch:
        assert "canceled" not in watch.next()["result"]
        log_in(server, "root").ok("auth/user/changepw", {"name": "alice", "password": "another"})
        assert alice.error("kv/range", span("a/1")) in (INVALID, OLD)
        log_in(server, "root").ok("kv/put", span("a/1"))
        assert watch.next()["result"]["events"]


@BOTH
def test_r43_bad_jwts_are_refused(kind, tmp_path, new_member):
    server = new_member(program=server_program(kind), args=[*FAST, hs256_flag(tmp_path)])
    enable_auth(server)
    revision = int(Caller(server).ok("auth/status")["authRevision"])
    good = {"username": "root", "revision": revision}
    cases = [(hs256(good), ""), (hs256({**good, "revision": revision - 1}), OLD), (hs256({**good, "revision": revision + 1}), OLD),
             (hs256({**good, "revision": 0}), "user name is empty"), (hs256({**good, "username": "nobody"}), DENIED)]
    cases += [(hs256(claims), INVALID) for claims in ({}, [], {"username": "root"}, {"revision": revision}, {**good, "username": 1},
                                                      {**good, "revision": str(revision)}, {**good, "exp": 1}, {**good, "exp": "never"},
                                                      {**good, "nbf": 2**33})]
    cases += [(token, INVALID) for token in (hs256(good, b"other"), hs256(good, b""), hs256(good, b"", "none"), hs256(good, algorithm="HS384"), "a.1")]
    for token, error in cases:
        assert Caller(server, token).error("kv/range", span("k")) == error, token

    alice = log_in(server, "alice")
    log_in(server, "root").ok("auth/user/delete", {"name": "alice"})
    assert [alice.error("kv/put", span("a/1")), alice.error("auth/user/list")] == [OLD, "user name not found"]


RSA = ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"]
KEYS = {"HS": ["-algorithm", "ED25519"], "RS": RSA, "PS": RSA, "EdDSA": ["-algorithm", "ED25519"],
        **{f"ES{digest}": ["-algorithm", "EC", "-pkeyopt", f"ec_paramgen_curve:P-{curve}"] for digest, curve in ((256, 256), (384, 384), (512, 521))}}


@pytest.mark.parametrize("method", ["RS256", "PS384", "ES512", "EdDSA", *(
    pytest.param(m, marks=pytest.mark.slow) for m in ("HS256", "HS384", "HS512", "RS384", "RS512", "PS256", "PS512", "ES256", "ES384"))])
def test_engram_and_etcd_accept_each_others_jwts(method, tmp_path, new_member):
    openssl(tmp_path, "genpkey", *(KEYS.get(method) or KEYS[method[:2]]), "-out", "key")
    args = [*FAST, f"--auth-token=jwt,sign-method={method},priv-key={tmp_path}/key", "--election-timeout=100", "--heartbeat-interval=10"]
    etcd = new_member(server_program("etcd"), args=args)
    engram = new_member(args=args)
    enable_auth(etcd)
    enable_auth(engram)
    for issuer, verifier in ((etcd, engram), (engram, etcd)):
        alice = log_in(issuer, "alice").on(verifier)
        assert [alice.error("kv/put", span("a/1")), alice.error("kv/put", span("b"))] == ["", DENIED]
        header, _, signature = alice.token.split(".")
        roots_claims = log_in(issuer, "root").token.split(".")[1]
        assert Caller(verifier, f"{header}.{roots_claims}.{signature}").error("kv/put", span("b")) == INVALID


def test_a_public_key_alone_verifies_and_a_wrong_one_stops_the_start(tmp_path, new_member):
    for name in ("key", "other"):
        openssl(tmp_path, "genpkey", *KEYS["ES256"], "-out", name)
        openssl(tmp_path, "req", "-x509", "-key", name, "-subj", "/CN=jwt", "-out", f"{name}.crt")
    flag = "--auth-token=jwt,sign-method=ES256"
    server = new_member(args=[*FAST, f"{flag},priv-key={tmp_path}/key"])
    enable_auth(server)
    alice = log_in(server, "alice")
    server.args = [f"{flag},pub-key={tmp_path}/key.crt"]
    server.restart()
    assert alice.error("kv/put", span("a/1")) == ""
    assert "verify-only key" in alice.error("auth/authenticate", {"name": "alice", "password": "alice-password"})

    server.stop()
    server.args = [f"{flag},priv-key={tmp_path}/key,pub-key={tmp_path}/other.crt"]
    wait_for("the refusal", server.start(wait=False).died)
    assert server.process.returncode == 1 and server.says("--auth-token: public and private keys don't match")


# --- certificates ---

class TlsServer(Server):
    def command(self):
        return [word.replace(f"http://{self.endpoint}", f"https://{self.endpoint}") for word in super().command()]


@BOTH
def test_a_certificate_names_its_user_over_grpc_but_not_through_the_gateway(kind, tmp_path, adopt):
    folder = rig.Tls(tmp_path / "tls").folder  # its client is CN=client
    openssl(folder, "req", "-new", "-key", "client.key", "-subj", "/O=no common name", "-out", "nameless.csr")
    openssl(folder, "x509", "-req", "-in", "nameless.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-out", "nameless.pem", "-extfile", "san")
    server = adopt(TlsServer(tmp_path / "data", program=server_program(kind), args=[
        *FAST, "--client-cert-auth", f"--trusted-ca-file={folder}/ca.pem", f"--cert-file={folder}/server.pem", f"--key-file={folder}/server.key"]))

    def ctl(certificate, *args):
        run = subprocess.run([f"{BIN}/engramctl", f"--endpoints=https://{server.endpoint}", "--cacert=ca.pem", f"--cert={certificate}.pem", "--key=client.key",
                              "--dial-timeout=60s", "--command-timeout=60s", *args], cwd=folder, capture_output=True, text=True, timeout=120)
        return run.stderr.splitlines()[-1].removeprefix("Error: etcdserver: ") if run.returncode else ""

    def post(certificate, path, headers):
        context = ssl.create_default_context(cafile=folder / "ca.pem")
        context.load_cert_chain(folder / f"{certificate}.pem", folder / "client.key")
        connection = http.client.HTTPSConnection("127.0.0.1", server.client_port, context=context, timeout=120)
        try:
            connection.request("POST", path, json.dumps(span("mine")), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    server.start()
    for command in ("user add root:pw", "user grant-role root root", "user add client --no-password", "user add server --no-password",
                    "user grant-role server root", "role add r", "role grant-permission r readwrite mine", "user grant-role client r", "auth enable"):
        assert ctl("client", *command.split()) == "", command
    assert [ctl("client", "put", "mine", "v"), ctl("client", "put", "other", "v"), ctl("client", "user", "list")] == ["", DENIED, DENIED]
    assert ctl("client", "--user=root:pw", "put", "other", "v") == ""
    assert [ctl("nameless", "get", "mine"), ctl("nameless", "user", "list")] == [DENIED, "user name is empty"]

    for path in ("/v3/kv/range", "/v3beta/kv/range"):
        status, text = post("client", path, {"Accept": "*/*"})
        assert status == 400 and text.startswith("CommonName of client")
    assert "user name is empty" in post("nameless", "/v3/kv/range", {"Accept": "*/*"})[1]
    # Without that header etcd acts as the user in its own certificate.
    assert post("nameless", "/v3/kv/range", {})[0] == (400 if kind == "engram" else 200)


# --- bad input ---

def test_no_password_or_token_is_logged_and_no_password_stored(new_member):
    server = new_member(args=[*FAST, "--log-level=debug"])
    enable_auth(server)
    root, anybody = log_in(server, "root"), Caller(server)
    root.ok("auth/user/changepw", {"name": "alice", "password": "changed-password"})
    root.ok("auth/user/add", {"name": "cn", "password": "unused-password", "options": {"no_password": True}})
    for name, password in (("alice", "wrong-password"), ("swapped-password", "alice"), ("cn", "any-password")):
        assert "authentication failed" in anybody.error("auth/authenticate", {"name": name, "password": password})
    assert anybody.error("auth/user/add", {"name": "eve", "password": "refused-password"}) == "user name is empty"
    assert Caller(server, "forgedtoken.1").error("kv/put", span("k")) == INVALID
    server.stop()
    for secret in ("-password", "$2a$", root.token.split(".")[0], "forgedtoken"):
        assert not server.says(secret), secret
    assert not [path for path in Path(server.data_dir).rglob("*") if path.is_file() and b"-password" in path.read_bytes()]


@pytest.mark.parametrize(("args", "environment"), [
    (["--discovery-user=u:s3cret", "--discovery-password", "-s3cret"], {"ETCD_ROOT_PASSWORD": "s3cret"}),
    (["--discovery-user", "u:s3cret", "-discovery-password=s3cret"], {"ETCD_JWT_SECRET": "s3cret"}),
    ([], {"ETCD_DISCOVERY_USER": "u:s3cret", "ETCD_DISCOVERY_PASSWORD": "s3cret"})])
def test_passwords_in_flags_and_variables_are_not_shown(args, environment, new_member):
    server = new_member(args=args, env={**os.environ, **environment, "ETCD_TYPO": "shown"})
    assert not server.says("s3cret") and b"s3cret" not in server.http("GET", "/debug/vars")[2]
    assert all(server.says(text) for text in ("u:<hidden>", "ETCD_TYPO=shown", *environment))


def test_engramctl_does_not_show_a_password_in_a_mistyped_variable(new_member):
    server = new_member()
    run = subprocess.run([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "get", "k"], capture_output=True, text=True, check=True,
                         env={**os.environ, "ETCDCTL_PASSWD": "s3cret"})
    assert json.loads(run.stderr)["environment-variable"] == "ETCDCTL_PASSWD=<hidden>"


def test_input_that_etcd_does_not_survive_or_answer_is_refused(new_member):
    server = new_member(args=FAST)
    enable_auth(server)
    root = log_in(server, "root")
    for route in ("auth/user/add", "auth/role/add"):
        assert root.error(route, {"name": "x" * 32769}) == "user or role name is longer than 32768 bytes"
        root.ok(route, {"name": "x" * 32768})
    assert root.error("auth/user/add", {"name": "u", "password": "x" * 73}) == "bcrypt: password length exceeds 72 bytes"
    assert root.error("auth/user/add", {"name": "u", "password": "a\0b"}) == "password contains a NUL byte"
    assert "authentication failed" in root.error("auth/authenticate", {"name": "root", "password": "root-password\0x"})
    future = Caller(server, f"{'a' * 16}.{2**63}")
    assert future.error("kv/range", span("k")) == future.error("lease/keepalive", {"ID": 1}) == INVALID
    server.restart()
    assert "x" * 32768 in log_in(server, "root").ok("auth/user/list")["users"]


def test_other_clients_are_served_while_logins_wait(new_member):
    server = new_member(args=FAST)
    enable_auth(server)
    root = log_in(server, "root")
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        assert len(set(pool.map(lambda _: log_in(server, "alice").token, range(80)))) == 80

    # Each of these logins would take hours.
    root.ok("auth/user/changepw", {"name": "alice", "hashedPassword": b64("$2a$28$" + "." * 53)})
    waiting = [http.client.HTTPConnection("127.0.0.1", server.client_port) for _ in range(40)]
    for connection in waiting:
        connection.request("POST", "/v3/auth/authenticate", json.dumps({"name": "alice"}))
    for route, request in (("kv/put", span("k")), ("kv/range", span("\0", "\0")), ("maintenance/hashkv", {}), ("auth/user/list", {})) * 3:
        root.ok(route, request)
    for connection in waiting:
        connection.close()


def cpu_by_thread(server):
    return read_each(f"/proc/{server.process.pid}/task", lambda task: int((task / "schedstat").read_text().split()[0]))


def test_forged_jwts_are_not_verified_on_the_threads_that_serve_clients(tmp_path, new_member):
    openssl(tmp_path, "genpkey", *KEYS["ES384"], "-out", "key")
    server = new_member(args=[*FAST, f"--auth-token=jwt,sign-method=ES384,priv-key={tmp_path}/key"])
    enable_auth(server)
    alice = log_in(server, "alice")
    header, claims, signature = alice.token.split(".")
    before = cpu_by_thread(server)
    for number in range(50):
        assert Caller(server, f"{header}.{claims}{number}.{signature}").error("kv/range", span("a/1")) == INVALID
    # The pool's threads start with its first task.
    assert sum(used for thread, used in cpu_by_thread(server).items() if thread not in before) > 50 * 50_000, "no thread did the work"
    assert alice.error("kv/range", span("a/1")) == ""


@BOTH
def test_each_message_of_a_stream_is_checked_against_its_jwt(kind, tmp_path, new_member):
    server = new_member(program=server_program(kind), args=[*FAST, hs256_flag(tmp_path)])
    enable_auth(server)
    claims = {"username": "alice", "revision": int(Caller(server).ok("auth/status")["authRevision"])}
    watches = "".join(json.dumps({"create_request": {**span(key), "watch_id": id}}) for id, key in enumerate(["a/1", "b", "a/2"], 1))
    for token, reasons in ((hs256(claims), ["", DENIED, ""]), (hs256({**claims, "too long to cache": "x" * 3000}), ["", DENIED, ""]),
                           (hs256({**claims, "exp": 1}), [INVALID] * 3)):
        connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=120)
        connection.request("POST", "/v3/watch", watches, {"Authorization": token})
        response = connection.getresponse()
        assert [json.loads(response.readline())["result"].get("cancel_reason", "").split("etcdserver: ")[-1] for _ in reasons] == reasons
        connection.close()
        assert Caller(server, token).error("lock/lock", {"name": b64(f"a/{len(token)}")}) == reasons[0]


def test_random_permissions_and_ranges_are_judged_as_etcd_judges_them(new_member):
    """Also ranges that end before they begin, and roles with many permissions on one key."""
    draw = seeded()
    letters = "abcdefghijklmnop"
    args = [*FAST, "--unsafe-no-fsync"]
    etcd = new_member(server_program("etcd"), args=args)
    engram = new_member(args=args)
    enable_auth(etcd)
    enable_auth(engram)
    roots, alices = ([log_in(server, name) for server in (etcd, engram)] for name in ("root", "alice"))
    verdicts = set()
    for _ in range(60):
        first = draw.randrange(len(letters) - 2)
        end = draw.choice(["", "", letters[first + 1], letters[first + 2], letters[first] + "x"])
        grant = ("alice", draw.choice(["READ", "WRITE", "READWRITE"]), letters[first], end)
        for root in roots:
            root.grant(*grant)
        assert len({json.dumps(root.ok("auth/role/get", {"role": "alice"})["perm"]) for root in roots}) == 1, grant
        for _ in range(6):
            route, keys = draw.choice(["kv/range", "kv/deleterange"]), (draw.choice(letters), draw.choice([*letters, "", "\0"]))
            theirs, ours = (alice.error(route, span(*keys)) for alice in alices)
            assert ours == theirs, (route, keys)
            verdicts.add(ours)
    assert verdicts == {"", DENIED}


# --- clusters ---

def check_equal(root, nodes):
    root.ok("kv/put", span("barrier"))
    views = []
    for node in nodes:
        there = log_in(node, "root")
        views.append((there.ok("maintenance/hashkv")["hash"], there.ok("kv/range", span("\0", "\0"))["kvs"], auth_state(there)))
    assert all(view == views[0] for view in views)
    return {base64.b64decode(kv["key"]).decode() for kv in views[0][1]}


def test_a_mixed_cluster_enables_auth_under_load(cluster):
    cluster.start_new(3, programs=[server_program("etcd"), ENGRAM, ENGRAM], args=[*FAST, "--election-timeout=3000"])
    outcomes, stop = {}, threading.Event()

    def write(node):
        caller, count = Caller(node), 0
        while not stop.is_set():
            count += 1
            key = f"{'ab'[count % 2]}/{node.name}/{count}"
            outcomes[key] = caller.error("kv/put", span(key))
            if outcomes[key] == "user name is empty":
                caller = log_in(cluster.nodes[cluster.nodes.index(node) - 1], "alice").on(node)  # a token of another member

    def each_gets(error):
        since = len(outcomes)
        wait_for(repr(error), lambda: len({key.split("/")[1] for key, got in list(outcomes.items())[since:] if got == error}) == 3)

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        writers = [pool.submit(write, node) for node in cluster.nodes]
        try:
            each_gets("")
            enable_auth(cluster.nodes[1])
            root = log_in(cluster.nodes[2], "root")
            for node in cluster.nodes:
                each_gets(DENIED)
                root.on(node).grant("alice", "WRITE", "b/", "b0")
                root.on(node).ok("auth/role/revoke", {"role": "alice", **span("b/", "b0")})
            each_gets("")
        finally:
            stop.set()
            for writer in writers:
                writer.result()
    # etcd may look a token up just before it has applied the login.
    assert set(outcomes.values()) <= {"", "user name is empty", DENIED, OLD, INVALID}
    assert INVALID not in {error for key, error in outcomes.items() if "/m1/" not in key}
    assert check_equal(root, cluster.nodes) == {"barrier", *(key for key, error in outcomes.items() if not error)}


@pytest.mark.parametrize("absent_kind", KINDS)
def test_r09_r10_r44_a_member_that_catches_up_by_snapshot_has_the_same_rights(absent_kind, cluster):
    cluster.start_new(3, programs=[ENGRAM, ENGRAM, server_program(absent_kind)], args=[*FAST, "--snapshot-count=10", "--snapshot-catchup-entries=2"])
    first, _, absent = cluster.nodes
    absent.kill()
    wait_for("a leader", lambda: first.try_put("k", "v"))
    enable_auth(first)
    root = log_in(first, "root")
    for _ in range(40):
        root.ok("kv/put", span("k"))
    absent.start()
    assert absent.says("applied snapshot")

    for number in range(2):
        root.grant("alice", "WRITE", f"granted{number}")
        alice = log_in(first, "alice").on(absent)
        if absent_kind == "etcd":
            wait_for("etcd to apply the login", lambda alice=alice: alice.error("maintenance/status") == "")
        assert [alice.error("kv/put", span(f"granted{number}")), alice.error("kv/put", span("k"))] == ["", DENIED]
        absent.kill()
        wait_for("a leader", lambda: root.error("kv/put", span("k")) == "")
        absent.start()
    check_equal(root, cluster.nodes)


def test_requests_that_go_to_the_leader_keep_their_caller(cluster):
    cluster.start_new(2, args=[*FAST, "--election-timeout=3000", "--strict-reconfig-check=false"])
    leader, (follower,) = cluster.leader(), cluster.followers()
    enable_auth(follower)
    root, alice = log_in(leader, "root").on(follower), log_in(leader, "alice").on(follower)
    root.ok("lease/grant", {"ID": 1, "TTL": 600})
    root.ok("kv/put", {**span("secret"), "lease": 1})
    assert alice.error("lease/timetolive", {"ID": 1, "keys": True}) == alice.error("lease/keepalive", {"ID": 1}) == DENIED
    assert root.ok("lease/keepalive", {"ID": 1})["result"]["TTL"] == "600"

    voter = root.ok("maintenance/status")["leader"]
    assert alice.error("cluster/member/promote", {"ID": voter}) == DENIED
    assert root.error("cluster/member/promote", {"ID": voter}) == "can only promote a learner member"
    for caller, status in ((Caller(leader), 500), (alice, 500), (root, 412)):
        connection = http.client.HTTPConnection("127.0.0.1", leader.peer_port, timeout=120)
        connection.request("POST", f"/members/promote/{voter}", headers=caller.headers)
        assert connection.getresponse().status == status
        connection.close()
