"""A stand-in for a release of Bitnami's chart: real etcd 3.6 under its names, user and folders, with auth on."""
import json

from harness.lab.cluster import KUBEADM_ETCD

LABELS = {"app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": "etcd", "app.kubernetes.io/component": "etcd"}


def objects(namespace, password):
    domain = f"etcd-headless.{namespace}.svc.cluster.local"
    flags = {"name": "$(POD)", "data-dir": "/bitnami/etcd/data", "listen-client-urls": "http://0.0.0.0:2379", "listen-peer-urls": "http://0.0.0.0:2380",
             "advertise-client-urls": f"http://$(POD).{domain}:2379,http://etcd.{namespace}.svc.cluster.local:2379",
             "initial-advertise-peer-urls": f"http://$(POD).{domain}:2380", "initial-cluster-token": "etcd-cluster-k8s",
             "initial-cluster": ",".join(f"etcd-{ordinal}=http://etcd-{ordinal}.{domain}:2380" for ordinal in range(3))}
    container = {"name": "etcd", "image": KUBEADM_ETCD, "command": ["etcd", *(f"--{flag}={value}" for flag, value in flags.items())],
                 "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
                 "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2379}, "periodSeconds": 2},
                 "volumeMounts": [{"name": "data", "mountPath": "/bitnami/etcd"}],
                 "securityContext": {"runAsUser": 1001, "runAsGroup": 1001, "runAsNonRoot": True, "allowPrivilegeEscalation": False,
                                     "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}}
    claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}}
    ports = [{"name": "client", "port": 2379}, {"name": "peer", "port": 2380}]
    return [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "etcd"}, "stringData": {"etcd-root-password": password}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "etcd"}, "spec": {"selector": LABELS, "ports": ports}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "etcd-headless"},
         "spec": {"selector": LABELS, "ports": ports, "clusterIP": "None", "publishNotReadyAddresses": True}},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "etcd"},
         "spec": {"replicas": 3, "serviceName": "etcd-headless", "podManagementPolicy": "Parallel", "selector": {"matchLabels": LABELS},
                  "template": {"metadata": {"labels": LABELS},
                               "spec": {"enableServiceLinks": False, "securityContext": {"fsGroup": 1001}, "containers": [container]}},
                  "volumeClaimTemplates": [claim]}}]


def install(release, password):
    release.write("old/Chart.yaml", json.dumps({"apiVersion": "v2", "name": "etcd", "version": "12.0.0"}))
    release.write("old/templates/all.yaml", "\n---\n".join(map(json.dumps, objects(release.namespace, password))))
    release.write("password", password)
    release.sh("helm install etcd ./old --wait")
    release.sh(f"""export ETCDCTL_ENDPOINTS={release.pods()["etcd-0"]["status"]["podIP"]}:2379
                   engramctl user add "root:$(cat password)"; engramctl user grant-role root root; engramctl auth enable""")
