"""A small Kubernetes API server on loopback. It stores its objects as JSON in an etcd, so that a keeper sees them. It has no controllers."""
import contextlib
import copy
import http.server
import json
import ssl
import threading
import urllib.parse
import uuid

from rig import rig

CLUSTER_SCOPED = {"Namespace", "PersistentVolume", "CustomResourceDefinition"}
API_VERSIONS = {"Deployment": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1", "CustomResourceDefinition": "apiextensions.k8s.io/v1",
                "Widget": "example.com/v1"}
FOLDERS = {"services": "services/specs", "widgets": "example.com/widgets", "customresourcedefinitions": "apiextensions.k8s.io/customresourcedefinitions"}
HANG_UP = object()


def merge(target, patch):
    if not isinstance(patch, dict):
        return patch
    merged = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = merge(merged.get(name), value)
    return merged


def key_of(kind, name, namespace="shop"):
    return kind.lower() + "s", "" if kind in CLUSTER_SCOPED else namespace, name


def refusal(code, message, **more):
    return code, {"kind": "Status", "code": code, "message": message, **more}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def serve(self):
        kube = self.server.kube
        raw = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.body = json.loads(raw) if "json" in self.headers.get("Content-Type", "") else raw
        with kube.lock:
            answer = kube.intercept(self) or kube.answer(self)
        if answer is HANG_UP:
            self.close_connection = True
            return
        text = json.dumps(answer[1]).encode()
        self.send_response(answer[0])
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = do_PUT = do_PATCH = serve

    def log_message(self, *_):
        pass


class Listener(http.server.ThreadingHTTPServer):
    request_queue_size = 64

    def handle_error(self, *_):
        pass  # clients are killed on purpose


class FakeKube:
    def __init__(self, r, tls=None):
        self.rig, self.keeper, self.etcd = r, r.keeper, r.client
        self.objects, self.writes = {}, []
        self.lock = threading.RLock()
        self.intercept = lambda request: None  # may answer in its place
        self.token = "token"
        self.listener = Listener(("127.0.0.1", 0), Handler)
        self.listener.kube = self
        if tls:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tls.ca)
            context.load_cert_chain(tls.file("server.pem"), tls.file("server.key"))
            context.verify_mode = ssl.CERT_OPTIONAL
            self.listener.socket = context.wrap_socket(self.listener.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.listener.server_port}"
        threading.Thread(target=self.listener.serve_forever, args=(0.05,), daemon=True).start()

    def kubeconfig(self, user=None, cluster=None):
        path = self.rig.folder / "kubeconfig"
        path.write_text(json.dumps({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": self.url, **(cluster or {})}}], "users": [{"name": "u", "user": user or {"token": "token"}}]}))
        return str(path)

    # What a test does to the cluster.

    def add(self, kind, name, namespace="shop", owner=None, metadata=None, **fields):
        key = key_of(kind, name, namespace)
        metadata = {"name": name, "uid": str(uuid.uuid4()), **({"namespace": key[1]} if key[1] else {}), **(metadata or {})}
        if owner:
            metadata["ownerReferences"] = [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True,
                                            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]}]
        return self.store(key, {"apiVersion": API_VERSIONS.get(kind, "v1"), "kind": kind, "metadata": metadata, **fields})

    def get(self, *name):
        return self.objects.get(key_of(*name))

    def edit(self, kind, name, patch):
        return self.store(key_of(kind, name), merge(copy.deepcopy(self.get(kind, name)), patch))

    def remove(self, key):
        with self.lock:
            del self.objects[key]
            return self.etcd.delete(self.etcd_key(key))

    def delete_namespace(self, name, finish=True):
        self.edit("Namespace", name, {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}})
        for key in [key for key in self.objects if key[1] == name]:
            self.remove(key)
        if finish:
            self.remove(key_of("Namespace", name))

    def archive(self):
        with self.lock:
            revision = self.etcd.revision()
        self.keeper.archived(revision)
        return revision

    def content(self):
        """Every object, with owners and claims by name if their UIDs are right."""
        names = {value["metadata"]["uid"]: key for key, value in self.objects.items()}
        content = copy.deepcopy(self.objects)
        for value in content.values():
            for reference in [value["metadata"], *value["metadata"].get("ownerReferences", []), value.get("spec", {}).get("claimRef", {})]:
                reference["uid"] = names.get(reference.get("uid"))
                reference.pop("resourceVersion", None)
            if not value["metadata"].get("annotations"):
                value["metadata"].pop("annotations", None)
        return content

    # The server.

    def etcd_key(self, key):
        return "/".join(filter(None, ["/registry", FOLDERS.get(key[0], key[0]), *key[1:]]))

    def store(self, key, value):
        with self.lock:
            value["metadata"].pop("resourceVersion", None)
            value["metadata"]["resourceVersion"] = str(self.etcd.put(self.etcd_key(key), json.dumps(value)))
            self.objects[key] = value
            return value

    def answer(self, request):
        certified = isinstance(request.connection, ssl.SSLSocket) and request.connection.getpeercert()
        if not certified and request.headers.get("Authorization") != f"Bearer {self.token}":
            return refusal(401, "Unauthorized")
        parts = [urllib.parse.unquote(part) for part in request.path.split("?")[0].split("/")]
        parts = parts[3 if parts[1] == "api" else 4:]
        if not parts:  # discovery: every group has v1 only
            group = request.path.split("/")[2]
            known = {f"/apis/{group}": {"versions": [{"groupVersion": f"{group}/v1"}]}, f"/apis/{group}/v1": {"resources": [{"name": "cronjobs"}]}}
            return (200, known[request.path]) if request.path in known else refusal(404, "not found")
        namespace, parts = (parts[1], parts[2:]) if parts[0] == "namespaces" and len(parts) > 2 else ("", parts)
        if request.command == "POST":
            return self.create((parts[0], namespace, request.body["metadata"]["name"]), request.body)
        if parts == ["namespaces"]:
            return 200, {"kind": "NamespaceList", "metadata": {"resourceVersion": str(self.etcd.revision())}, "items": []}
        key = (parts[0], namespace, parts[1])
        if key not in self.objects:
            return refusal(404, "not found")
        if request.command == "GET":
            return 200, self.objects[key]
        if request.body["metadata"]["resourceVersion"] != self.objects[key]["metadata"]["resourceVersion"]:
            return refusal(409, "the object has been modified")
        self.writes.append((request.command, key))
        return 200, self.store(key, request.body if request.command == "PUT" else merge(self.objects[key], request.body))

    def create(self, key, value):
        if key[1] and "deletionTimestamp" in self.objects.get(("namespaces", "", key[1]), {"metadata": {"deletionTimestamp": 0}})["metadata"]:
            return refusal(403, "the namespace is missing or terminating")
        if key[0] == "widgets" and not self.get("CustomResourceDefinition", "widgets.example.com"):
            return refusal(404, "no such resource")
        if key[0] == "services":
            taken = [other["spec"]["clusterIP"] for other_key, other in self.objects.items() if other_key[0] == "services"]
            if value["spec"].setdefault("clusterIP", "10.0.0.99") in taken:
                return refusal(422, "provided IP is already allocated", details={"causes": [{"field": "spec.clusterIPs"}]})
        if key in self.objects:
            return refusal(409, "already exists")
        if "resourceVersion" in value["metadata"]:
            return refusal(400, "resourceVersion should not be set")
        value["metadata"]["uid"] = str(uuid.uuid4())
        value.pop("status", None)
        if key[0] == "customresourcedefinitions":
            value["status"] = {"conditions": [{"type": "Established", "status": "True"}]}
        self.writes.append(("POST", key))
        return 201, self.store(key, value)


@contextlib.contextmanager
def fake_kube(tls=None):
    """With the namespaces kube-system and shop, and a keeper that runs. `tls` makes certificates in a folder."""
    with rig("engram") as r:
        r.certificates = tls and tls(r.folder / "pki")
        kube = FakeKube(r, r.certificates)
        try:
            kube.add("Namespace", "kube-system")
            kube.add("Namespace", "shop")
            r.keeper.start()
            yield kube
        finally:
            kube.listener.shutdown()
            kube.listener.server_close()
