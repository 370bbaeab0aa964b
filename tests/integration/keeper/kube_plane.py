"""A real API server and controller manager with simulated nodes and a keeper, which many threads share: each works in a namespace of its own."""
import collections
import contextlib
import http.client
import json
import shlex
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import programs
from harness.api_server import ApiServer
from harness.cluster import Cluster
from rig import OK, Client, Keeper

NODES = ["node-0", "node-1", "node-2"]
PATIENCE_SECONDS = 400
VERSIONS = {
    "v1": "Namespace Node PersistentVolume ConfigMap Secret Service ServiceAccount Pod PersistentVolumeClaim ReplicationController ResourceQuota",
    "apps/v1": "Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision",
    "batch/v1": "Job CronJob",
    "networking.k8s.io/v1": "Ingress",
    "rbac.authorization.k8s.io/v1": "ClusterRole ClusterRoleBinding",
    "apiextensions.k8s.io/v1": "CustomResourceDefinition",
    "apiregistration.k8s.io/v1": "APIService",
    "admissionregistration.k8s.io/v1": "ValidatingWebhookConfiguration"}
CLUSTER_WIDE = {"Namespace", "Node", "PersistentVolume", "ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "ValidatingWebhookConfiguration",
                "APIService"}


def eventually(what, read, wanted=True):
    """Polls slowly, since all threads share one API server."""
    end, pause = time.monotonic() + PATIENCE_SECONDS, 0.1
    while True:
        late = time.monotonic() > end
        got = read()
        if got if wanted is True else got == wanted:
            return got
        assert not late, f"{what}: wanted {wanted}, got {got}"
        time.sleep(pause := min(1.5 * pause, 1.5))


class Api:
    """The administrator's JSON requests. Thread-safe."""

    def __init__(self, server):
        self.port, self.local = server.port, threading.local()
        self.context = ssl.create_default_context(cafile=server.folder / "certs/apiserver.crt")

    def connect(self, timeout=PATIENCE_SECONDS):
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=self.context, timeout=timeout)

    def raw(self, method, path, body, content_type):
        # The server closes connections that have been idle for long.
        if time.monotonic() - getattr(self.local, "used", float("-inf")) > 30:
            self.local.connection = self.connect()
        self.local.used = time.monotonic()
        self.local.connection.request(method, path, body, {"Authorization": "Bearer admin-token", "Content-Type": content_type})
        response = self.local.connection.getresponse()
        return response.status, response.read()

    def call(self, method, path, body=None, content_type=None, allowed=()):
        """The response, or None for an `allowed` error."""
        content_type = content_type or ("application/merge-patch+json" if method == "PATCH" else "application/json")

        def send():
            # 429: the cache of a new CRD is not ready.
            response = self.raw(method, path, None if body is None else json.dumps(body), content_type)
            return response[0] != 429 and response
        status, text = eventually(f"{method} {path}", send)
        assert status < 300 or status in allowed, f"{method} {path}: {status} {text[:600]}"
        return json.loads(text) if status < 300 else None

    def watch(self, path):
        """Yields each new version, until the server ends."""
        connection = self.connect(timeout=None)
        connection.request("GET", f"{path}?watch=1&timeoutSeconds=86400", headers={"Authorization": "Bearer admin-token"})
        for line in connection.getresponse():
            event = json.loads(line)
            assert event["type"] != "ERROR", event
            if event["type"] != "DELETED":
                yield event["object"]


def image_of(pod):
    return pod["spec"]["containers"][0]["image"]


def is_ready(pod):
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in pod["status"].get("conditions", []))


class Nodes:
    """The scheduler, the kubelets and a storage provisioner. No pod gets an address.

    A pod whose image has the tag `broken` never starts. Of those with the tag `scarce`, only the first of each owner does."""

    def __init__(self, api):
        self.api, self.failure = api, None
        self.started = collections.defaultdict(dict)  # pods, by namespace and UID
        self.reclaimed = set()  # the volumes whose data a provisioner would have deleted
        self.scarce = {}  # by the owner's UID, that of the pod that may start
        self.newest = {}  # pods, by UID
        self.lost = set()  # the UIDs of pods whose node does not respond
        self.kubelets = [ThreadPoolExecutor(1) for _ in range(8)]
        for name in NODES:
            api.call("POST", "/api/v1/nodes", {"metadata": {"name": name}})
            api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        for path, react in (("/api/v1/pods", self.queue_pod), ("/api/v1/persistentvolumes", self.reclaim)):
            threading.Thread(target=self.follow, args=(path, react), daemon=True).start()

    def follow(self, path, react):
        try:
            for version in self.api.watch(path):
                react(version)
            self.failure = f"the watch of {path} ended"
        except Exception as error:  # reported by Space.check_pods
            self.failure = repr(error)

    def reclaim(self, volume):
        if volume["status"].get("phase") in ("Released", "Failed") and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
            self.reclaimed.add(volume["metadata"]["name"])

    def queue_pod(self, pod):
        def run():
            try:
                if self.newest[uid] is pod and uid not in self.lost:
                    self.run_pod(pod)
            except Exception as error:  # reported by Space.check_pods
                self.failure = repr(error)

        uid = pod["metadata"]["uid"]
        self.newest[uid] = pod
        self.kubelets[hash(uid) % len(self.kubelets)].submit(run)

    def can_start(self, pod):
        metadata, tag = pod["metadata"], image_of(pod).split(":")[-1]
        if tag == "scarce" and "ownerReferences" in metadata:
            return self.scarce.setdefault(metadata["ownerReferences"][0]["uid"], metadata["uid"]) == metadata["uid"]
        return tag not in ("broken", "scarce")

    def run_pod(self, pod):
        """A conflict means that a newer version is on its way."""
        metadata, spec, phase = pod["metadata"], pod["spec"], pod["status"]["phase"]
        path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"

        def report(new_phase):
            ready = {"type": "Ready", "status": str(new_phase == "Running"), "lastTransitionTime": metadata["creationTimestamp"]}
            self.api.call("PATCH", f"{path}/status", {"metadata": {"resourceVersion": metadata["resourceVersion"]},
                                                      "status": {"phase": new_phase, "conditions": [ready]}}, allowed=(404, 409))

        if "deletionTimestamp" in metadata:
            if phase in ("Pending", "Running"):
                report("Failed")
            elif metadata["deletionGracePeriodSeconds"]:
                self.api.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}}, allowed=(404, 409))
        elif "nodeName" not in spec:
            terms = spec.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
            node = terms["nodeSelectorTerms"][0]["matchFields"][0]["values"][0] if terms else NODES[0]
            # 403: its namespace is terminating.
            self.api.call("POST", f"{path}/binding", {"metadata": {"name": metadata["name"], "uid": metadata["uid"]}, "target": {"name": node}},
                          allowed=(403, 404, 409))
        elif phase == "Pending" and self.can_start(pod):
            self.started[metadata["namespace"]][metadata["uid"]] = pod
            report("Running")


class Plane(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder = folder

    def start(self):
        self.helm = programs.helm()
        self.member = self.enter_context(Cluster(self.folder)).start_new(1).nodes[0]
        self.server = self.enter_context(ApiServer(self.folder / "kube", [self.member.url])).start()
        self.api = Api(self.server)
        self.nodes = Nodes(self.api)
        self.server.start_controllers("--controllers=*,-node-lifecycle-controller", "--pvclaimbinder-sync-period=2s")
        self.keeper = Keeper(self.folder / "keeper", self.member.url)
        self.callback(self.keeper.kill)
        self.keeper.start()
        return self

    def revision(self):
        client = Client(self.member.endpoint)
        with contextlib.closing(client.connection):
            return client.revision()

    def put(self, key, value):
        """Behind the API server's back."""
        client = Client(self.member.endpoint)
        with contextlib.closing(client.connection):
            client.put(key, value)

    def archive(self):
        """Waits until the backups have the present, and returns its revision."""
        revision = self.revision()
        eventually("the archive", lambda: (self.keeper.metric("archived_revision") or 0) >= revision)
        eventually("the store", lambda: self.keeper.living()["windows"][-1]["last_revision"] >= revision)
        return revision


def template(name, image, **spec):
    return {"metadata": {"labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": image}], **spec}}


class Space:
    """A new namespace. `name` is also the name of its Helm release, and the API group of its Widgets begins with it."""

    def __init__(self, plane, name):
        self.plane, self.api, self.keeper, self.name = plane, plane.api, plane.keeper, name
        self.folder = plane.folder / name
        self.folder.mkdir()
        self.versions = {kind: version for version, kinds in VERSIONS.items() for kind in kinds.split()} | {"Widget": f"{name}.example.com/v1"}
        self.crd = f"widgets.{name}.example.com"
        self.create("Namespace", name)
        eventually("the default account", lambda: self.get("ServiceAccount", "default"))

    def path(self, kind, name=""):
        version, plural = self.versions[kind], kind.lower() + ("es" if kind.endswith("s") else "s")
        scope = "" if kind in CLUSTER_WIDE else f"/namespaces/{self.name}"
        return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural}{'/' if name else ''}{name}"

    def manifest(self, kind, name, metadata=(), **fields):
        return {"apiVersion": self.versions[kind], "kind": kind, "metadata": {"name": name, **dict(metadata)}, **fields}

    def create(self, kind, name, **fields):
        return self.api.call("POST", self.path(kind), self.manifest(kind, name, **fields))

    def apply(self, kind, name, **fields):
        """Server-side, and without force."""
        return self.api.call("PATCH", self.path(kind, name) + "?fieldManager=gitops", self.manifest(kind, name, **fields), "application/apply-patch+yaml")

    def patch(self, kind, name, patch, manager="kubectl-patch"):
        """`name` may end in a subresource."""
        return self.api.call("PATCH", f"{self.path(kind, name)}?fieldManager={manager}", patch)

    def get(self, kind, name):
        return self.api.call("GET", self.path(kind, name), allowed=(404,))

    def list(self, kind):
        return self.api.call("GET", self.path(kind))["items"]

    def delete(self, kind, name, wait=True, policy="Background"):
        uid = self.get(kind, name)["metadata"]["uid"]
        self.api.call("DELETE", self.path(kind, name), {"propagationPolicy": policy})
        if wait:
            eventually(f"{kind} {name} to go", lambda: (self.get(kind, name) or {}).get("metadata", {}).get("uid") != uid)

    def workload(self, kind, name, image, replicas=3, **spec):
        selector = {"app": name} if kind == "ReplicationController" else {"matchLabels": {"app": name}}
        count = {} if kind == "DaemonSet" else {"replicas": replicas}
        return self.apply(kind, name, spec={**count, "selector": selector, "template": template(name, image), **spec})

    def define_widgets(self, versions=("v1",), status=None):
        """The first version is stored."""
        properties = {"spec": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                      "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True, **(status or {})}}
        self.create("CustomResourceDefinition", self.crd, spec={
            "group": f"{self.name}.example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": version, "served": True, "storage": version == versions[0], "subresources": {"status": {}},
                          "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}} for version in versions]})
        eventually("the CRD", lambda: self.api.call("GET", self.path("Widget"), allowed=(404,)))

    def pods(self, app=None):
        """Those that neither have ended nor are ending."""
        return [pod for pod in self.list("Pod") if "deletionTimestamp" not in pod["metadata"] and pod["status"]["phase"] in ("Pending", "Running")
                and app in (None, pod["metadata"].get("labels", {}).get("app"))]

    def images(self, app=None):
        """How many pods run each image, or cannot start it."""
        return dict(collections.Counter(image_of(pod) if is_ready(pod) or image_of(pod).endswith((":broken", ":scarce")) else "starting"
                                        for pod in self.pods(app)))

    def check_pods(self, images, app=None):
        """Waits for these numbers, and for a second in which they stay."""
        def settled():
            assert self.plane.nodes.failure is None, self.plane.nodes.failure
            first = self.images(app)
            if first != images:
                return first
            time.sleep(1)
            return self.images(app)
        eventually(f"the pods in {self.name}", settled, images)

    def await_collected(self, prefix=""):
        """Waits until nothing is left of what the workloads with such names had made."""
        eventually("the garbage collector", lambda: not any(one["metadata"]["name"].startswith(prefix)
                                                            for kind in ("Pod", "ReplicaSet", "ControllerRevision", "Job") for one in self.list(kind)))

    def finish(self, pod):
        self.patch("Pod", pod["metadata"]["name"] + "/status", {"status": {"phase": "Succeeded"}})

    def lose_node_of(self, name):
        """No kubelet ends this pod."""
        self.plane.nodes.lost.add(self.get("Pod", name)["metadata"]["uid"])

    def started(self):
        return dict(self.plane.nodes.started[self.name])

    def kubectl(self, *words, stdin=None):
        return self.plane.server.kubectl("-n", self.name, *words, stdin=stdin)

    def helm(self, *words):
        done = subprocess.run([self.plane.helm, "--kubeconfig", self.plane.server.kubeconfig, "-n", self.name, *words], capture_output=True, text=True,
                              env={"HOME": str(self.folder)}, timeout=PATIENCE_SECONDS)
        assert done.returncode == 0, f"helm {' '.join(words)}: {done.stderr}"
        return done.stdout

    def release(self, *manifests, flags=()):
        """Installs or upgrades a chart of these."""
        chart = self.folder / "chart"
        (chart / "templates").mkdir(parents=True, exist_ok=True)
        (chart / "Chart.yaml").write_text("apiVersion: v2\nname: chart\nversion: 1.0.0\n")
        (chart / "templates/all.yaml").write_text("\n---\n".join(json.dumps(manifest, indent=1) for manifest in manifests))
        self.helm("upgrade", "--install", "--disable-openapi-validation", self.name, str(chart), *flags)

    def release_history(self):
        return [revision["status"] for revision in json.loads(self.helm("history", self.name, "-o", "json"))]

    def undelete(self, *words, code=OK, yes=True, kubeconfig=None):
        self.plane.archive()
        run = self.keeper.run("undelete", *words, "--kubeconfig", kubeconfig or self.plane.server.kubeconfig, *(["--yes"] if yes else []), seconds=600)
        print(f"{' '.join(words)}\n{run.out}{run.err}")
        assert run.code == code, run
        return run

    def undo_words(self, since, what, *scope):
        """The command that `changes` prints below the newest line with `what` after revision `since`, without its first two words."""
        self.plane.archive()
        lines = self.keeper.ok("changes", "--since", str(since + 1), *(scope or ("-n", self.name))).out.splitlines()
        commands = [after.split("undo: ")[1] for line, after in zip(lines, lines[1:], strict=False)
                    if what in line and "undo: " not in line and "undo: " in after]
        assert commands, f"no command for {what}:\n" + "\n".join(lines)
        return shlex.split(commands[0])[2:]

    def kubeconfig(self, cluster, user):
        path = self.folder / "kubeconfig"
        path.write_text(json.dumps({"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
                                    "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}]}))
        return str(path)


@contextlib.contextmanager
def serve(respond, context=None):
    """An HTTP server on loopback; yields its port. respond(request, body) returns a status and a body, or None to hang up."""
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle_one(self):
            response = respond(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            if response is None:
                self.close_connection = True
                return
            self.send_response(response[0])
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(response[1])))
            self.end_headers()
            self.wfile.write(response[1])

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = handle_one

        def log_message(self, *_):
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server:
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
