"""An S3 service in memory, on loopback, with one versioned bucket. It checks every signature, and every digest that it is sent."""
import base64
import hashlib
import hmac
import http.server
import re
import ssl
import threading
import time
import urllib.parse
import xml.etree.ElementTree as ET
from collections.abc import Callable
from dataclasses import dataclass, field

BUCKET = "backups"
SECRET_KEY = "not-a-secret"  # of every access key
PAGE = 3  # entries of a listing, so that every listing has pages


@dataclass
class Request:
    method: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]  # names in lower case
    body: bytes

    @property
    def access_key(self) -> str:
        return self.headers.get("authorization", "").partition("Credential=")[2].partition("/")[0]


@dataclass
class Response:
    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


@dataclass
class Version:
    body: bytes | None  # None: a delete marker
    metadata: dict[str, str] = field(default_factory=dict)
    part_sizes: list[int] = field(default_factory=list)  # empty unless it came in parts
    has_sha256: bool = False

    def digest(self, algorithm: str) -> tuple[bytes, str]:
        """Of the bytes as they are now, and the suffix of a multipart upload."""
        assert self.body is not None
        if not self.part_sizes:
            return hashlib.new(algorithm, self.body).digest(), ""
        at, digests = 0, b""
        for size in self.part_sizes:
            digests += hashlib.new(algorithm, self.body[at:at + size]).digest()
            at += size
        return hashlib.new(algorithm, digests).digest(), f"-{len(self.part_sizes)}"


@dataclass
class Upload:
    key: str
    headers: dict[str, str] = field(default_factory=dict)
    initiated: float = field(default_factory=time.time)
    parts: dict[int, bytes] = field(default_factory=dict)


def error(status: int, code: str, message: str = "") -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())


def element(name: str, *inside: str, **fields: object) -> str:
    return f"<{name}>" + "".join(f"<{k}>{v}</{k}>" for k, v in fields.items()) + "".join(inside) + f"</{name}>"


def signature_error(request: Request) -> Response | None:
    """Signature Version 4 as S3 checks it: the canonical request is rebuilt from the decoded path, query and headers."""
    found = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=[^/]+/(\d{8}/[^/]+/s3/aws4_request), ?SignedHeaders=([^,]+), ?Signature=(\w+)",
                         request.headers.get("authorization", ""))
    if not found:
        return error(400, "AuthorizationHeaderMalformed")
    scope, names, signature = found[1], sorted(found[2].split(";")), found[3]
    if any(name not in names for name in request.headers if name == "host" or name.startswith("x-amz-")):
        return error(403, "AccessDenied", "a header is not signed")
    body_sha256 = request.headers["x-amz-content-sha256"]
    query = sorted((urllib.parse.quote(name, safe=""), urllib.parse.quote(value, safe="")) for name, value in request.query.items())
    canonical = [request.method, urllib.parse.quote(request.key), "&".join(map("=".join, query)),
                 *(f"{name}:{' '.join(request.headers.get(name, '').split())}" for name in names), "", ";".join(names), body_sha256]
    to_sign = ["AWS4-HMAC-SHA256", request.headers["x-amz-date"], scope, hashlib.sha256("\n".join(canonical).encode()).hexdigest()]
    mac = f"AWS4{SECRET_KEY}".encode()
    for text in (*scope.split("/"), "\n".join(to_sign)):
        mac = hmac.digest(mac, text.encode(), "sha256")
    if mac.hex() != signature:
        return error(403, "SignatureDoesNotMatch")
    return None if body_sha256 == hashlib.sha256(request.body).hexdigest() else error(400, "XAmzContentSHA256Mismatch")


class LoopbackServer:
    """Calls `handle` for each request, one at a time."""

    def __init__(self, handle: Callable[[Request], Response], tls: ssl.SSLContext | None = None) -> None:
        self.lock = lock = threading.Lock()

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def serve(self) -> None:
                path, _, query = self.path.partition("?")
                request = Request(self.command, urllib.parse.unquote(path), dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
                                  {k.lower(): v for k, v in self.headers.items()}, self.rfile.read(int(self.headers.get("content-length", 0))))
                with lock:
                    response = handle(request)
                self.send_response(response.status)
                for name, value in {**response.headers, "content-length": str(len(response.body))}.items():
                    self.send_header(name, value)
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(response.body)

            do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

            def log_message(self, format: str, *args: object) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.socket.listen(128)
        self.port = self.server.server_port
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()


class FakeS3(LoopbackServer):
    """`quirk` sees each signed request first: it may answer in the service's place, or call `serve` and change the outcome."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self.versions: dict[str, list[Version]] = {}  # oldest first
        self.uploads: dict[str, Upload] = {}
        self.requests: list[Request] = []
        self.quirk: Callable[[Request], Response | None] = lambda request: None
        super().__init__(self.handle, tls)

    def objects(self) -> dict[str, bytes]:
        return {key: body for key, versions in sorted(self.versions.items()) if (body := versions[-1].body) is not None}

    def forget_history(self) -> None:
        """Or listings get slower for as long as a test runs."""
        with self.lock:
            self.requests.clear()
            self.versions = {key: versions[-1:] for key, versions in self.versions.items() if versions[-1].body is not None}

    def hide(self, part_of_key: str) -> None:
        for key in self.objects():
            if part_of_key in key:
                self.versions[key].append(Version(None))

    def handle(self, request: Request) -> Response:
        if refusal := signature_error(request):
            return refusal
        if not request.headers["host"].startswith(f"{BUCKET}."):
            if request.key.split("/")[1] != BUCKET:
                return error(404, "NoSuchBucket")
            request.key = request.key[len(BUCKET) + 1:]
        request.key = request.key[1:]
        self.requests.append(request)
        return self.quirk(request) or self.serve(request)

    def serve(self, request: Request) -> Response:
        for header, algorithm in (("x-amz-checksum-sha256", "sha256"), ("content-md5", "md5")):
            if header in request.headers and base64.b64decode(request.headers[header], validate=True) != hashlib.new(algorithm, request.body).digest():
                return error(400, "BadDigest")
        if not request.key:
            return self.of_bucket(request.query)
        if "uploads" in request.query:
            upload_id = str(len(self.requests))
            self.uploads[upload_id] = Upload(request.key, request.headers)
            return Response(body=element("InitiateMultipartUploadResult", UploadId=upload_id).encode())
        if "uploadId" in request.query:
            return self.of_upload(request)
        if request.method == "PUT":
            return self.store(request, Version(request.body, request.headers, has_sha256="x-amz-checksum-sha256" in request.headers))
        if request.method == "DELETE":
            self.versions.setdefault(request.key, []).append(Version(None))
            return Response(204)
        return self.read(request)

    def store(self, request: Request, version: Version) -> Response:
        if "if-none-match" in request.headers and self.versions.get(request.key, [Version(None)])[-1].body is not None:
            return error(412, "PreconditionFailed")
        self.versions.setdefault(request.key, []).append(version)
        if version.part_sizes:
            return Response(body=b"<CompleteMultipartUploadResult/>")
        checksum = {name: value for name, value in request.headers.items() if name == "x-amz-checksum-sha256"}
        return Response(headers={"etag": f'"{version.digest("md5")[0].hex()}"', **checksum})

    def of_upload(self, request: Request) -> Response:
        upload = self.uploads.get(request.query["uploadId"])
        if upload is None:
            return error(404, "NoSuchUpload")
        if request.method == "PUT":
            upload.parts[int(request.query["partNumber"])] = request.body
            return Response(headers={"etag": f'"{hashlib.md5(request.body).hexdigest()}"'})
        del self.uploads[request.query["uploadId"]]
        if request.method == "DELETE":
            return Response(204)
        parts = [upload.parts[int(part.findtext("PartNumber", ""))] for part in ET.fromstring(request.body)]
        return self.store(request, Version(b"".join(parts), upload.headers, part_sizes=[len(part) for part in parts],
                                           has_sha256="x-amz-checksum-algorithm" in upload.headers))

    def read(self, request: Request) -> Response:
        if request.key not in self.versions:
            return error(404, "NoSuchKey")
        version = self.versions[request.key][int(request.query.get("versionId", -1))]
        if version.body is None:
            return Response(404, error(404, "NoSuchKey").body, {"x-amz-delete-marker": "true"})
        headers = {name: value for name, value in version.metadata.items() if name.startswith("x-amz-meta-")}
        md5, suffix = version.digest("md5")
        headers["etag"] = f'"{md5.hex()}{suffix}"'
        if version.has_sha256 and "x-amz-checksum-mode" in request.headers:
            headers["x-amz-checksum-sha256"] = base64.b64encode(version.digest("sha256")[0]).decode() + suffix
        if "range" not in request.headers:
            return Response(200, version.body, headers)
        first, last = request.headers["range"].removeprefix("bytes=").split("-")
        part = version.body[int(first):int(last) + 1 if last else None]
        if not part:
            return error(416, "InvalidRange")
        return Response(206, part, {"content-range": f"bytes {first}-{int(first) + len(part) - 1}/{len(version.body)}"})

    def of_bucket(self, query: dict[str, str]) -> Response:
        prefix = query.get("prefix", "")
        if "versioning" in query:
            return Response(body=element("VersioningConfiguration", Status="Enabled").encode())
        if "object-lock" in query:
            return error(404, "ObjectLockConfigurationNotFoundError")
        if "versions" in query:
            return self.list_versions(prefix, query.get("key-marker", ""), int(query.get("version-id-marker", 0)))
        if "uploads" in query:
            uploads = [element("Upload", Key=u.key, UploadId=i, Initiated=time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(u.initiated)))
                       for i, u in self.uploads.items() if u.key.startswith(prefix)]
            return Response(body=element("ListMultipartUploadsResult", *uploads).encode())
        after = query.get("continuation-token", query.get("start-after", ""))
        found = sorted((key, body) for key, versions in self.versions.items()
                       if key > after and key.startswith(prefix) and (body := versions[-1].body) is not None)
        page = found[:min(PAGE, int(query["max-keys"]))]
        return Response(body=element("ListBucketResult", *(element("Contents", Key=key, Size=len(body)) for key, body in page),
                                     IsTruncated=str(len(page) < len(found)).lower(), NextContinuationToken=page[-1][0] if page else "").encode())

    def list_versions(self, prefix: str, after_key: str, after_id: int) -> Response:
        found = [(key, number, version) for key, versions in sorted(self.versions.items()) for number, version in reversed(list(enumerate(versions)))
                 if key.startswith(prefix) and (key > after_key or (key == after_key and number < after_id))]
        page = found[:PAGE]
        entries = [element("DeleteMarker", Key=key, VersionId=number) if version.body is None
                   else element("Version", Key=key, VersionId=number, Size=len(version.body)) for key, number, version in page]
        more = {"IsTruncated": "true", "NextKeyMarker": page[-1][0], "NextVersionIdMarker": page[-1][1]} if len(found) > PAGE else {}
        return Response(body=element("ListVersionsResult", *entries, **more).encode())
