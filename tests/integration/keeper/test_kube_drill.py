"""A drill with a real kube-apiserver (ENGRAM_KUBE_APISERVER, or the reference set's) calls nothing that the cluster names."""
import json
import os
import socket

import pytest
from harness.programs import kubernetes
from rig import ENGRAM, UNPROVEN, program

pytestmark = pytest.mark.slow


def metadata(name):
    return {"name": name, "uid": f"uid-{name}", "creationTimestamp": "2026-01-01T00:00:00Z"}


def store_definition(client, plural, kind, stored_versions, url):
    """A custom resource that is stored as v1beta1 and preferred as v1, so that plain listing needs its conversion webhook."""
    names = {"plural": plural, "singular": kind.lower(), "kind": kind, "listKind": f"{kind}List"}
    versions = [{"name": name, "served": True, "storage": name == "v1beta1"} for name in ("v1", "v1beta1")]
    client.put(f"/registry/apiextensions.k8s.io/customresourcedefinitions/{plural}.example.com", json.dumps({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata(f"{plural}.example.com"),
        "spec": {"group": "example.com", "scope": "Cluster", "names": names,
                 "versions": [{**version, "schema": {"openAPIV3Schema": {"type": "object"}}} for version in versions],
                 "conversion": {"strategy": "Webhook", "webhook": {"clientConfig": {"url": url}, "conversionReviewVersions": ["v1"]}}},
        "status": {"acceptedNames": names, "storedVersions": stored_versions,
                   "conditions": [{"type": kind, "status": "True"} for kind in ("NamesAccepted", "Established")]}}))
    for version in stored_versions:
        client.put(f"/registry/example.com/{plural}/{version}",
                   json.dumps({"apiVersion": f"example.com/{version}", "kind": kind, "metadata": metadata(version)}))


def test_webhooks_and_aggregated_apis_are_not_called_and_fail_nothing(new_rig):
    apiserver = os.environ.get("ENGRAM_KUBE_APISERVER") or program("kube", "kube-apiserver")
    r = new_rig("engram", segment=0)
    with socket.create_server(("127.0.0.1", 0)) as live:
        port = live.getsockname()[1]
        store_definition(r.client, "widgets", "Widget", ["v1beta1"], f"https://127.0.0.1:{port}/convert")
        store_definition(r.client, "gadgets", "Gadget", ["v1", "v1beta1"], f"https://127.0.0.1:{port}/convert")
        r.client.put("/registry/services/specs/default/metrics", json.dumps({
            "apiVersion": "v1", "kind": "Service", "metadata": {**metadata("metrics"), "namespace": "default"},
            "spec": {"type": "ExternalName", "externalName": "localhost"}}))
        r.client.put("/registry/apiregistration.k8s.io/apiservices/v1beta1.metrics.k8s.io", json.dumps({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": metadata("v1beta1.metrics.k8s.io"),
            "spec": {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
                     "insecureSkipTLSVerify": True, "service": {"namespace": "default", "name": "metrics", "port": port}}}))
        r.client.put("/registry/example.com/widgets/broken", "this is no widget")
        r.keeper.ok("backup")
        sound = r.client.delete("/registry/example.com/widgets/broken")
        r.keeper.ok("backup")

        def objects_phase(revision):
            drilled = r.keeper.run("drill", "run", "--to", str(revision), "--server", ENGRAM, "--kube-apiserver", apiserver, "-o", "json", seconds=400)
            return drilled, next((phase for phase in drilled.json["phases"] if phase["name"] == "objects"), None)

        drilled, objects = objects_phase(sound)
        assert drilled.code == 0 and objects["text"].endswith("others: metrics.k8s.io/v1beta1, gadgets"), drilled
        drilled, objects = objects_phase(sound - 1)
        assert drilled.code == UNPROVEN and "widgets" in objects["text"], drilled
        live.setblocking(False)
        with pytest.raises(BlockingIOError):
            live.accept()


def test_the_api_server_refuses_anonymous_requests_whatever_the_restored_roles_grant(new_rig):
    apiserver = os.environ.get("ENGRAM_KUBE_APISERVER") or str(kubernetes() / "bin/kube-apiserver")
    r = new_rig("engram", segment=0)
    rbac = "rbac.authorization.k8s.io"
    r.client.put("/registry/clusterrolebindings/open", json.dumps({
        "apiVersion": f"{rbac}/v1", "kind": "ClusterRoleBinding", "metadata": metadata("open"),
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"apiGroup": rbac, "kind": "User", "name": "system:anonymous"}]}))
    r.keeper.ok("backup")
    # The drill starts the controller manager once the API server is ready.
    manager, seen = r.folder / "manager", r.folder / "status"
    manager.write_text(f"""#!/bin/sh
curl -sk --noproxy '*' -o /dev/null -w '%{{http_code}}' "$(grep -o 'https://[0-9.:]*' "${{1#*=}}")/api/v1/secrets" >{seen}
exec {os.path.dirname(apiserver)}/kube-controller-manager "$@"
""")
    manager.chmod(0o755)
    r.keeper.ok("drill", "run", "--server", ENGRAM, "--kube-apiserver", apiserver, "--kube-controller-manager", str(manager), seconds=400)
    assert seen.read_text() == "401"
