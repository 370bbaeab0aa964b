"""Objects and undelete on a real kube-apiserver and controller manager: those on PATH, or else the reference set's."""
import contextlib
import json
import shutil
import subprocess
import threading
import time

import pytest
from rig import KMS_PLUGIN, b64, free_port, program, spawn, wait_for

pytestmark = pytest.mark.slow

KINDS = "cm,secret,sa,svc,deploy,sts,job,cronjob,pvc,role,rolebinding,networkpolicy,resourcequota,pod,widgets"
POD = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "web:1", "resources": {"requests": {"cpu": "100m"}}}]}}
WORKLOAD = {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}, "template": POD}
JOB = {"template": {"spec": {**POD["spec"], "restartPolicy": "Never"}}}
STORAGE = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}


def find(part, name):
    return shutil.which(name) or program(part, name)


def manifest(api_version, kind, name, owner=None, **fields):
    metadata = {"name": name}
    if owner:
        metadata["ownerReferences"] = [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
                                        "uid": owner["metadata"]["uid"]}]
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


class ControlPlane:
    def __init__(self, r, stack):
        self.keeper, self.folder, self.stack, self.endpoint = r.keeper, r.folder, stack, r.member
        self.kubectl_program = find("kube", "kubectl")
        folder, port = r.folder, free_port()
        subprocess.run(["openssl", "genrsa", "-out", folder / "sa.key", "2048"], check=True, capture_output=True)
        (folder / "tokens.csv").write_text("admin-token,admin,admin,system:masters\n")
        self.kubeconfig = str(folder / "kubeconfig")
        (folder / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{port}", "certificate-authority": "certs/apiserver.crt"}}],
            "users": [{"name": "u", "user": {"token": "admin-token"}}]}))

        # Every provider, each for one resource.
        keys = {"keys": [{"name": "k", "secret": b64("k" * 32)}]}
        providers = {"secrets": {"aescbc": keys}, "configmaps": {"aesgcm": keys}, "serviceaccounts": {"secretbox": keys},
                     "widgets.example.com": {"kms": {"apiVersion": "v2", "name": "vault", "endpoint": f"unix://{folder}/kms.sock"}}}
        (folder / "encryption.yaml").write_text(json.dumps({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": [resource], "providers": [provider]} for resource, provider in providers.items()]}))
        self.start("kms", [KMS_PLUGIN, folder / "kms.sock", "ok", "key-1=secret"])
        self.start("apiserver", [
            find("kube", "kube-apiserver"), f"--etcd-servers={r.member.url}", "--bind-address=127.0.0.1", f"--secure-port={port}", f"--cert-dir={folder}/certs",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc", f"--service-account-key-file={folder}/sa.key",
            f"--service-account-signing-key-file={folder}/sa.key", "--service-cluster-ip-range=10.96.0.0/24",
            f"--encryption-provider-config={folder}/encryption.yaml"])
        self.await_("the API server", lambda: self.run("get", "--raw", "/readyz").returncode == 0)
        self.start("controllers", [find("kube-control-plane", "kube-controller-manager"), f"--kubeconfig={self.kubeconfig}", "--leader-elect=false",
                                   "--secure-port=0",
                                   f"--service-account-private-key-file={folder}/sa.key", f"--root-ca-file={folder}/certs/apiserver.crt", "--kube-api-qps=500",
                                   "--kube-api-burst=1000", f"--flex-volume-plugin-dir={folder}/flex"])
        self.keeper.configure(cluster_more=f"bundle: {{paths: [{folder}/encryption.yaml]}}")
        self.keeper.start()
        self.keeper.ok("bundle", "take")

    def start(self, name, command):
        with open(self.folder / f"{name}.log", "wb") as log:
            process = spawn(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.stack.callback(process.communicate)
        self.stack.callback(process.kill)

    def await_(self, what, condition):
        wait_for(what, lambda: condition() or time.sleep(1), seconds=300)

    def run(self, *words, stdin=None):
        command = [self.kubectl_program, "--kubeconfig", self.kubeconfig, "--cache-dir", self.folder / "cache", *words]
        return subprocess.run(command, input=stdin and json.dumps(stdin), capture_output=True, text=True)

    def kubectl(self, *words, stdin=None):
        done = self.run(*words, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def create(self, *objects):
        self.kubectl("create", "-n", "shop", "--validate=false", "-f", "-", stdin={"apiVersion": "v1", "kind": "List", "items": objects})

    def undelete(self, *words):
        self.keeper.archived(self.endpoint.client().revision())
        return ["undelete", *words, "--kubeconfig", self.kubeconfig, "--yes"]

    def shop(self):
        """What users wrote in the namespace, with owners by name if their UIDs are right."""
        items = self.get(KINDS, "-n", "shop")["items"]
        names = {item["metadata"]["uid"]: item["metadata"]["name"] for item in items}
        content = {}
        for item in items:
            metadata = item.pop("metadata")
            if item["kind"] == "Pod" and "ownerReferences" in metadata:
                continue
            if item["kind"] not in ("Widget", "PersistentVolumeClaim"):
                item.pop("status", None)
            if item["kind"] == "PersistentVolumeClaim":
                for condition in item["status"].get("conditions", []):
                    del condition["lastTransitionTime"]  # when the controller saw that a pod uses this claim
            item["owners"] = [names.get(owner["uid"]) for owner in metadata.get("ownerReferences", [])]
            text = json.dumps([item, metadata.get("labels"), metadata.get("annotations")])
            content[item["kind"], metadata["name"]] = json.loads(text.replace(metadata["uid"], "its UID"))
        return content

    def elsewhere(self):
        items = self.get("cm,secret,sa,svc,ns,clusterrole", "-A")["items"]
        return {item["metadata"]["uid"]: item["metadata"]["resourceVersion"] for item in items
                if not {item["metadata"]["name"], item["metadata"].get("namespace")} & {"shop", "busy"}}


def fill_shop(plane):
    plane.kubectl("create", "namespace", "shop")
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}},
               "additionalPrinterColumns": [{"name": "Size", "type": "number", "jsonPath": ".size"}],
               "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True,
                                              "properties": {"size": {"type": "number", "maximum": 1000, "default": 1}}}}}
    plane.create(manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com",
                          spec={"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": [version]}))
    plane.await_("the CRD and the default account",
                 lambda: plane.run("get", "widgets").returncode == plane.run("get", "-n", "shop", "sa/default").returncode == 0)
    plane.kubectl("patch", "-n", "shop", "sa/default", "-p", '{"imagePullSecrets":[{"name":"s0"}]}')
    plane.create(*(manifest("example.com/v1", "Widget", f"w{i}", size=i) for i in range(40)))
    plane.kubectl("patch", "-n", "shop", "widget/w0", "--subresource=status", "--type=merge", "-p", '{"status":{"id":7}}')
    widget = plane.get("-n", "shop", "widget/w0")
    plane.create(manifest("v1", "ConfigMap", "middle", owner=widget))
    plane.create(
        manifest("v1", "Secret", "leaf", owner=plane.get("-n", "shop", "cm/middle"), data={"a": b64("leaf")}),
        *(manifest("v1", "ConfigMap", f"c{i}", data={"a": str(i)}) for i in range(300)),
        *(manifest("v1", "Secret", f"s{i}", data={"a": b64(f"secret {i}")}) for i in range(150)),
        manifest("v1", "PersistentVolume", "data", spec={**STORAGE, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"},
                                                         "persistentVolumeReclaimPolicy": "Retain"}),
        manifest("v1", "PersistentVolumeClaim", "data-db-0", spec={**STORAGE, "resources": {"requests": {"storage": "1Gi"}}}),
        manifest("v1", "Service", "web", spec={"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]}),
        manifest("v1", "Pod", "bare", spec=POD["spec"]),
        manifest("apps/v1", "StatefulSet", "db", spec={**WORKLOAD, "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}, "volumeClaimTemplates": [
            {"metadata": {"name": "data"}, "spec": {**STORAGE, "resources": {"requests": {"storage": "1Gi"}}}}]}),
        manifest("batch/v1", "Job", "running", spec=JOB),
        manifest("batch/v1", "CronJob", "nightly", spec={"schedule": "0 0 29 2 *", "jobTemplate": {"spec": JOB}}),
        manifest("rbac.authorization.k8s.io/v1", "Role", "reader", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]),
        manifest("networking.k8s.io/v1", "NetworkPolicy", "closed", spec={"podSelector": {}}),
        manifest("v1", "ResourceQuota", "limit", spec={"hard": {"services": "5"}}))
    apply_deployment(plane, replicas=1)
    plane.await_("the controllers", lambda: (plane.get("-n", "shop", "pvc/data-db-0")["metadata"].get("ownerReferences") and is_bound(plane)
                                             and "annotations" in plane.get("-n", "shop", "deploy/web")["metadata"]))


def apply_deployment(plane, replicas):
    plane.kubectl("apply", "-n", "shop", "--server-side", "--field-manager=gitops", "--validate=false", "-f", "-",
                  stdin=manifest("apps/v1", "Deployment", "web", spec={**WORKLOAD, "replicas": replicas}))


def is_bound(plane):
    return plane.get("-n", "shop", "pvc/data-db-0")["status"]["phase"] == "Bound"


def check_objects_equal_kubectl(plane):
    resources = [name for name in plane.kubectl("api-resources", "--verbs=watch", "-o", "name").split() if name != "events.events.k8s.io"]
    served = plane.get(",".join(resources), "-A", "--show-managed-fields")["items"]
    plane.keeper.archived(plane.endpoint.client().revision())
    exported = plane.keeper.json("export", "-A", "--show-secrets", "--show-managed-fields")["items"]
    stored = {(item["metadata"]["uid"], item["metadata"]["resourceVersion"]): item for item in exported}
    compared = 0
    for item in served:
        ours = stored.get((item["metadata"]["uid"], item["metadata"]["resourceVersion"]))
        if ours:  # else it has changed since
            if ours["apiVersion"] != item["apiVersion"] and item["kind"] != "CustomResourceDefinition":
                continue
            assert ours == item
            compared += 1
    print(f"{compared} of {len(served)} objects compared")
    assert compared > 0.95 * len(served)


def test_a_namespace_and_a_crd_come_back(new_rig):
    r = new_rig("engram")
    with contextlib.ExitStack() as stack:
        plane, keeper = ControlPlane(r, stack), r.keeper
        fill_shop(plane)
        check_objects_equal_kubectl(plane)
        plane.kubectl("create", "configmap", "busy")
        wanted, untouched = plane.shop(), plane.elsewhere()
        assert len(wanted) >= 500

        stop = threading.Event()

        def change_elsewhere():
            while not stop.wait(2):
                plane.kubectl("annotate", "--overwrite", "cm/busy", f"at={time.time()}")

        changer = threading.Thread(target=change_elsewhere)
        changer.start()
        stack.callback(changer.join)
        stack.callback(stop.set)

        def check_settled():
            plane.await_("the claim and the rollout", lambda: is_bound(plane) and plane.get("-n", "shop", "rs")["items"])
            now = plane.shop()
            for name in wanted.keys() | now.keys():
                assert now.get(name) == wanted.get(name), f"{name}\nwas {wanted.get(name)}\nis  {now.get(name)}"
            assert plane.elsewhere() == untouched

        plane.kubectl("delete", "namespace", "shop")
        run = keeper.ok(*plane.undelete("namespace/shop"))
        print(f"{run.out}{len(wanted)} objects in {run.seconds:.1f} s")
        time.sleep(60)  # for the garbage collector to do harm
        check_settled()

        # The old field manager is not in conflict with the restore, and its mistake can be reverted.
        apply_deployment(plane, replicas=2)
        assert "replicas 2 -> 1" in keeper.ok(*plane.undelete("deploy/web", "-n", "shop", "--revert")).out

        plane.kubectl("delete", "namespace", "shop", "--wait=false")
        process = keeper.begin(*plane.undelete("namespace/shop"))
        wait_for("the first ConfigMap to be back", lambda: process.poll() is not None or int(r.client.call(
            "/v3/kv/range", {"key": b64("/registry/namespaces/shop")}).get("kvs", [{}])[0].get("version", 0)) == 1 and r.client.call(
            "/v3/kv/range", {"key": b64("/registry/configmaps/shop/c0")}).get("kvs"), seconds=300)
        process.kill()
        output = process.communicate()[0]
        assert process.returncode < 0, output
        keeper.ok(*plane.undelete("namespace/shop"))
        check_settled()

        plane.kubectl("delete", "crd", "widgets.example.com")
        run = keeper.ok("undelete", "crd/widgets.example.com", "--kubeconfig", plane.kubeconfig, "--yes")  # without waiting for the archive
        print(f"{run.out}in {run.seconds:.1f} s")
        time.sleep(60)
        check_settled()

        # Addresses that were given away meanwhile.
        service = plane.get("-n", "shop", "svc/web")["spec"]
        plane.kubectl("delete", "-n", "shop", "svc/web")
        plane.create(manifest("v1", "Service", "squatter", spec=service))
        run = keeper.ok(*plane.undelete("svc/web", "-n", "shop"))
        assert service["clusterIP"] in run.out and str(service["ports"][0]["nodePort"]) in run.out, run
