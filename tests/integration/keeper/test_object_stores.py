"""The keeper on S3 services that lose uploads or refuse features, as mocks."""
import re
import time

import fake_s3
import pytest
from bucket_rig import back_up_verify_prune_restore, fill_past_one_part, use_bucket
from fake_s3 import Response, Upload, error
from rig import UNREACHABLE
from test_nodes import Node


@pytest.fixture
def r(s3, new_rig):
    made = new_rig("engram", segment=0)
    use_bucket(made, s3.url)
    made.client.put("/a", "1")
    return made


def is_snapshot(request):
    return "/fulls/" in request.key


def completes(request):
    return request.method == "POST" and "uploadId" in request.query


def not_implemented():
    return error(501, "NotImplemented", "not here")


def b2(request):
    return not_implemented() if "if-none-match" in request.headers else None


def b2_of_2024(request):
    if any(name.startswith("x-amz-checksum-") for name in request.headers):
        return error(400, "InvalidArgument", "Unsupported header received")
    return b2(request)


def r2(request):
    return not_implemented() if "partNumber" in request.query and "x-amz-checksum-sha256" in request.headers else None


def assert_backup_fails_and_nothing_is_lost(r, s3):
    failed = r.keeper.fails(UNREACHABLE, "backup", "--timeout", "3s")
    assert "stored" not in failed.out
    spooled = [p.name for p in r.keeper.state_dir.rglob("*.db.zst.age")]
    assert spooled, "the only copy was dropped"
    s3.quirk = lambda request: None
    r.keeper.ok("backup")
    assert r.keeper.json("verify", "--all")["ok"]
    assert any(key.endswith(spooled[0]) for key in s3.objects())


@pytest.mark.parametrize("fault", ["dropped", "cut", "flipped"])
def test_an_acknowledged_put_is_no_backup(r, s3, fault):
    def quirk(request):
        if request.method != "PUT" or not is_snapshot(request):
            return None
        if fault != "dropped" and s3.serve(request).status == 200:
            stored = s3.versions[request.key][-1]
            stored.body = stored.body[:-1] + (b"" if fault == "cut" else bytes([stored.body[-1] ^ 1]))
        return Response()
    s3.quirk = quirk
    assert_backup_fails_and_nothing_is_lost(r, s3)


@pytest.mark.slow
def test_a_completion_with_an_empty_body_is_no_backup(r, s3):
    fill_past_one_part(r)
    s3.quirk = lambda request: Response() if completes(request) else None
    assert_backup_fails_and_nothing_is_lost(r, s3)
    assert not s3.uploads, "the uploads that were never completed stay open"


@pytest.mark.parametrize("service", [pytest.param(b2, marks=pytest.mark.slow), b2_of_2024, r2])
def test_the_keeper_adapts_to_what_a_service_refuses(r, s3, service):
    s3.quirk = service
    back_up_verify_prune_restore(r)
    assert not s3.uploads
    stored = [q for q in s3.requests if q.method == "PUT" and service(q) is None]
    assert all("content-md5" in q.headers or "x-amz-checksum-sha256" in q.headers for q in stored)
    assert len([q for q in stored if "partNumber" in q.query and is_snapshot(q)]) == 2, "parts were sent twice"
    assert ("does not refuse to overwrite" in r.keeper.ok("check").out) == (service is not r2)


@pytest.mark.slow
def test_a_policy_that_hides_missing_keys_does_not_stop_large_uploads(r, s3):
    fill_past_one_part(r)
    s3.quirk = lambda request: Response(403) if request.method == "HEAD" and is_snapshot(request) and request.key not in s3.objects() else None
    r.keeper.ok("backup")


def test_check_fails_where_large_backups_would(r, s3):
    s3.quirk = lambda request: not_implemented() if request.method == "POST" else None
    checked = r.keeper.run("check")
    assert checked.code == UNREACHABLE and "multipart upload, which objects over 16 MiB need" in checked.out, checked


def test_check_warns_without_retention(r):
    assert "retention" not in r.keeper.ok("check").out
    r.keeper.configure(cluster_more="")
    assert "no retention runs" in r.keeper.ok("check").out


def test_virtual_hosted_addressing_and_encryption_headers(r, s3):
    def strict(request):
        if not request.headers["host"].startswith("backups."):
            return error(403, "SecondLevelDomainForbidden")
        creates = "uploads" in request.query and request.key or request.method == "PUT" and "partNumber" not in request.query
        sent = request.headers.get("x-amz-server-side-encryption"), request.headers.get("x-amz-server-side-encryption-aws-kms-key-id")
        return None if sent == (("aws:kms", "key-1") if creates else (None, None)) else error(403, "AccessDenied")
    s3.quirk = strict
    assert "addressing" in r.keeper.run("check").out
    # libcurl takes every name below localhost for loopback, without asking a resolver.
    use_bucket(r, f"http://localhost:{s3.port}/", addressing="virtual-hosted", server_side_encryption="aws:kms", kms_key_id="key-1")
    r.keeper.ok("check")
    r.keeper.ok("backup")


def test_abandoned_uploads_are_swept(r, s3):
    two_days_ago = time.time() - 2 * 86400
    ours = f"prod/{1:016x}-{2:016x}/{3:016x}/fulls/x"
    s3.uploads.update(old=Upload(f"site/{ours}", initiated=two_days_ago), running=Upload(f"site/{ours}2"),
                      other_store=Upload(f"site2/{ours}", initiated=two_days_ago), other_program=Upload("site/video/x", initiated=two_days_ago))
    r.keeper.ok("backup")
    assert set(s3.uploads) == {"running", "other_store", "other_program"}


def init_on(r, s3, *flags, code=0):
    node = Node(r, f"node{code}")
    node.env.update(AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY=fake_s3.SECRET_KEY)
    return node, node.init(f"--store=s3://{fake_s3.BUCKET}/site", f"--store-option=endpoint={s3.url}", *flags, code=code).out


def assert_backups_work(r, node):
    for value in "23":
        revision = r.client.put("/a", value)
        node.run("backup")
    node.run("check")
    node.run("verify", "--all", "--deep")
    assert node.run("restore", "--data-dir", node.root / "restored", "-o", "json").json["revision"] == revision


def test_a_bucket_that_takes_one_write_a_second_to_a_name(r, s3):
    written = {}

    def quirk(request):
        if request.method in ("PUT", "DELETE") and "uploadId" not in request.query or completes(request):
            if time.monotonic() < written.get(request.key, 0) + 1:
                return error(429, "TooManyRequests")
            written[request.key] = time.monotonic()
    s3.quirk = quirk
    assert_backups_work(r, init_on(r, s3)[0])


@pytest.mark.parametrize("fault", ["damaged", "lost"])
def test_a_copy_is_repaired_when_only_the_prune_credentials_may_delete(s3, new_rig, fault):
    r = new_rig("engram", segment=0)
    disk, pruner = r.keeper.stores[0], r.folder / "pruner"
    use_bucket(r, s3.url, prune_credentials_file=str(pruner))
    r.keeper.configure(stores=[disk, *r.keeper.stores])
    s3.quirk = lambda request: error(403, "AccessDenied") if request.method == "DELETE" and request.access_key != "pruner" else None
    r.client.put("/a", "1")
    r.keeper.ok("backup")
    ((key, intact),) = ((key, body) for key, body in s3.objects().items() if key.endswith(".db.zst.age"))
    s3.versions[key][-1].body = intact[::-1] if fault == "damaged" else None

    refused = r.keeper.run("repair")
    assert refused.code != 0 and str(pruner) in refused.out + refused.err, refused
    pruner.write_text(f"aws_access_key_id = pruner\naws_secret_access_key = {fake_s3.SECRET_KEY}\n")
    pruner.chmod(0o600)
    r.keeper.ok("repair")
    assert s3.objects()[key] == intact
    assert {request.method for request in s3.requests if request.access_key == "pruner"} == {"DELETE"}


@pytest.mark.parametrize("by", ["name", "policy"])
def test_a_bucket_that_forbids_overwriting(r, s3, by):
    def quirk(request):
        writes = request.method == "PUT" and "uploadId" not in request.query or completes(request)
        if request.method == "DELETE" or writes and (request.key in s3.objects() if by == "name" else "if-none-match" not in request.headers):
            return error(403, "AccessDenied")
    s3.quirk = quirk
    node, output = init_on(r, s3)
    assert "objects cannot be overwritten" in output
    assert_backups_work(r, node)

    s3.quirk = lambda request: None if request.method in ("GET", "HEAD") else error(403, "AccessDenied")
    node.run("backup", "--timeout=2s", code=UNREACHABLE)


@pytest.mark.parametrize("refusal", [pytest.param((500, "InternalError"), marks=pytest.mark.slow), (412, "PreconditionFailed"), (400, "MissingContentMD5")])
def test_init_names_the_setting_for_a_service_that_needs_md5(r, s3, refusal):
    s3.quirk = lambda request: error(*refusal) if request.method == "PUT" and "content-md5" not in request.headers else None
    flag, = re.findall(r"\((--store-option \S+)\)", init_on(r, s3, code=UNREACHABLE)[1])
    assert_backups_work(r, init_on(r, s3, *flag.split())[0])


@pytest.mark.parametrize("name", ["etcd_backups", "tenant:backups"])
def test_init_takes_the_bucket_names_of_other_services_and_states_the_cost(r, s3, monkeypatch, name):
    monkeypatch.setattr(fake_s3, "BUCKET", name)
    node, output = init_on(r, s3)
    assert re.search(r"a request takes \d+ ms", output) and re.search(r"about [\d.]+ million PUT and LIST", output)
    assert_backups_work(r, node)


@pytest.mark.parametrize("refusal", [(403, "AccessDenied"), (409, "ObjectLockedByBucketPolicy"), (400, "InvalidRequest")], ids=lambda refusal: refusal[1])
def test_prune_reports_what_a_bucket_with_a_locked_object_deleted(s3, r, refusal):
    names = []
    for value in "abc":
        r.client.put("/a", value)
        names.append("site/" + r.keeper.json("backup")["name"])
    s3.quirk = lambda request: error(*refusal) if request.method == "DELETE" and request.key == names[0] else None
    assert re.search(r"\n1 object, .*, deleted; 1 kept; 1 more expired, but not deleted\n", r.keeper.fails(UNREACHABLE, "prune", "--yes").out)
    assert [name in s3.objects() for name in names] == [True, False, True]
    s3.quirk = lambda request: None
    assert "1 kept; 1 leftover of earlier runs deleted" in r.keeper.ok("prune", "--yes").out
    assert names[0] not in s3.objects()
