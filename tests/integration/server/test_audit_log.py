"""The log says who took a snapshot, deleted a range, compacted, or changed alarms, members or auth."""
import contextlib
import http.client
import json
import subprocess

import pytest
from auth_testing import FAST, Caller, enable_auth, log_in, span
from engram_testing import ENGRAM, b64, wait_for
from raw_grpc import field, successes


def records(node, count):
    """The audit records, once there are `count`."""
    def read():
        found = [json.loads(line) for line in node.output().splitlines(keepends=True) if '"logger":"audit"' in line and line.endswith("\n")]
        return found if len(found) >= count else None
    return wait_for(f"{count} audit records", read)


def test_each_privileged_call_names_its_caller_and_no_secret(cluster):
    member, = cluster.start_new(1, args=FAST).nodes
    enable_auth(member)
    root, alice = log_in(member, "root"), log_in(member, "alice")
    before = len(records(member, 8))

    revision = root.ok("kv/put", {"key": b64("a/k"), "value": b64("the-value")})["header"]["revision"]
    for route, request in (("kv/range", span("a", "z")), ("kv/deleterange", span("one")), ("maintenance/alarm", {}), ("auth/user/list", {}),
                           ("cluster/member/list", {}), ("kv/txn", {"success": [{"request_delete_range": span("one")}]})):
        root.ok(route, request)
    alice.ok("kv/deleterange", span("a/", "a0"))
    assert alice.error("kv/deleterange", span("b/", "b0")) == "permission denied"
    root.ok("kv/txn", {"failure": [{"request_txn": {"success": [{"request_delete_range": span("c\n", "d")}]}}]})
    root.ok("kv/compaction", {"revision": revision})
    root.ok("maintenance/snapshot")
    root.ok("maintenance/defragment")
    root.ok("maintenance/alarm", {"action": "DEACTIVATE", "memberID": 255, "alarm": "NOSPACE"})
    learner = root.ok("cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True})["member"]["ID"]
    root.ok("cluster/member/remove", {"ID": learner})
    root.grant("alice", "WRITE", "x-session", "y-session")
    root.ok("auth/user/changepw", {"name": "root", "password": "another-secret"})

    expected = [
        {"msg": "delete range", "user": "alice", "key": "(other)", "range-end": "(other)", "revision-before": int(revision), "result": "OK"},
        {"msg": "delete range", "user": "alice", "level": "warn", "result": "PERMISSION_DENIED"},
        {"msg": "delete range in a txn", "keys": ["(other)"], "range-ends": ["d"]},
        {"msg": "compact", "compact-revision": int(revision)},
        {"msg": "snapshot", "result": "STARTED"}, {"msg": "snapshot"},
        {"msg": "defragment", "result": "STARTED"}, {"msg": "defragment"},
        {"msg": "change alarm", "action": "DEACTIVATE", "member-id": "ff", "alarm": "NOSPACE"},
        {"msg": "add member", "peer-urls": ["http://127.0.0.1:1"], "learner": True},
        {"msg": "remove member", "member-id": f"{int(learner):x}"},
        {"msg": "grant permission", "role-name": "alice", "permission": "WRITE", "key": "(other)", "range-end": "(other)"},
        {"msg": "change password", "user-name": "root"},
    ]
    for record, fields in zip(records(member, before + len(expected))[before:], expected, strict=True):
        assert record.items() >= {"user": "root", "result": "OK", **fields}.items()
        assert record["remote"].startswith("127.0.0.1:")
    for secret in ("-password", "-session", "another-secret", "the-value", "$2a$", root.token, alice.token):
        assert secret not in member.output()


@pytest.mark.parametrize(("subject", "name"), [("/CN=night-shift", "night-shift"), ("/O=operations", "spiffe://example.org/shift")])
def test_a_certificate_is_named_although_auth_is_off(subject, name, cluster, tmp_path):
    certificate, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", subject,
                    "-addext", "subjectAltName=IP:127.0.0.1,URI:spiffe://example.org/shift", "-out", certificate, "-keyout", key],
                   check=True, capture_output=True)
    member = cluster.add_node("m1")
    url = f"https://{member.endpoint}"
    member.args = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--cert-file={certificate}", f"--key-file={key}",
                   f"--trusted-ca-file={certificate}", "--client-cert-auth"]
    cluster.start_new()
    subprocess.run([f"{ENGRAM}ctl", f"--endpoints={url}", f"--cacert={certificate}", f"--cert={certificate}", f"--key={key}",
                    "--dial-timeout=60s", "--command-timeout=60s", "del", "--prefix", "/registry/"], check=True, capture_output=True)
    record, = records(member, 1)
    assert (record["certificate"], record["key"]) == (name, "/registry/")
    assert "user" not in record


def test_a_promotion_through_the_peer_port_names_its_caller(cluster):
    leader, = cluster.start_new(1).nodes
    learner = cluster.join("m2", learner=True).await_ready()

    def promoted():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", leader.peer_port, timeout=120)) as peer:
            peer.request("POST", f"/members/promote/{learner.id}")
            return peer.getresponse().status in (200, 412) and not learner.status().get("isLearner")
    wait_for("the promotion", promoted)
    record = wait_for("its record", lambda: [found for found in records(leader, 1) if found["msg"] != "add member" and found["level"] == "info"])[0]
    assert (record["msg"], record["member-id"]) == ("promote member for a peer", learner.hex_id)
    assert record["remote"].startswith("127.0.0.1:")


def test_range_deletions_are_not_sampled(member):
    assert successes(member, "KV/DeleteRange", field(1, b"a") + field(2, b"b"), 500) == 500
    assert len(records(member, 500)) == 500


def test_compactions_on_one_connection_add_one_line_a_minute(member):
    revision = int(member.put("k", "v")["header"]["revision"])
    assert successes(member, "KV/Compact", field(1, revision), 20) == 1
    Caller(member).ok("kv/deleterange", span("a", "b"))
    assert [record["msg"] for record in records(member, 2)] == ["compact", "delete range"]
