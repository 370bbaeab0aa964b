"""The chart's release `etcd` in a namespace of its own, with an operator's folder and a witness."""
import contextlib
import json
import secrets
import shlex
import ssl
import time
from base64 import b64decode

import yaml
from engram_testing import BIN, wait_for

from harness import certificates
from harness.lab import images
from harness.lab.bucket import CREDENTIALS
from harness.lab.witness import Witness, exchange

PASSWORD = "root's password"
PATIENCE_SECONDS = 300


class Release(contextlib.AbstractContextManager):
    """Nothing is installed yet. The folder has the chart, and with `password` or `tls` the files of those Secrets, which `values` name."""

    def __init__(self, cluster, scratch, password=False, tls=False):
        self.cluster, self.node, self.namespace = cluster, cluster.node, f"test-{secrets.token_hex(3)}"
        self.folder, self.values = f"/root/{self.namespace}", {}
        self.bucket = self.namespace
        (cluster.bucket.data / self.bucket).mkdir()
        config = yaml.safe_load(self.node.path("/etc/kubernetes/admin.conf").read_text())
        config["contexts"][0]["context"]["namespace"] = self.namespace
        self.write("kubeconfig", yaml.safe_dump(config))
        self.path("kubeconfig").chmod(0o600)
        name, chart = images.package(BIN, "chart")
        self.path(name).write_bytes(chart)
        self.write("admin.pem", "".join(b64decode(config["users"][0]["user"][f"client-{part}-data"]).decode() for part in ("certificate", "key")))
        self.api_tls = self.tls_context(self.node.path("/etc/kubernetes/pki/ca.crt"), self.path("admin.pem"))
        self.create_namespace()
        if password:
            self.write("password", PASSWORD)
            self.values["auth"] = {"secret": "etcd-root"}
        self.lost = []  # the acknowledged keys that the last step lost
        self.start_witness(PASSWORD if password else None, **(self.issue_certificates(scratch) if tls else {}))

    def start_witness(self, password, **contexts):
        self.witness = Witness(self.cluster.network, self.addresses, password, **contexts)

    def __exit__(self, *_):
        self.witness.stop()
        self.delete_namespace_at_exit()

    def delete_namespace_at_exit(self):
        self.sh("""kubectl delete statefulsets --all; kubectl delete pods --all --grace-period=1
                   kubectl delete namespace $NAMESPACE --ignore-not-found --wait=false""")

    def create_namespace(self):
        self.sh("kubectl create namespace $NAMESPACE; kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted")

    @staticmethod
    def tls_context(authority, *certificate):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(authority)
        if certificate:
            context.load_cert_chain(*certificate)
        return context

    def issue_certificates(self, scratch):
        pki, service = certificates.Pki(scratch), f"{self.namespace}.svc.cluster.local"
        authority = pki.authority("etcd")
        # No common name, which the JSON gateway would refuse while auth is on.
        nobody = certificates.sequence(certificates.der(0x31, certificates.sequence(certificates.oid("2.5.4.10"), certificates.der(certificates.UTF8, b"lab"))))
        member = pki.issue(nobody, authority, certificates.names(f"DNS:*.etcd-headless.{service}", f"DNS:etcd.{service}", "DNS:localhost"),
                           certificates.extended_usage("server", "client"))
        client = pki.issue(nobody, authority, certificates.extended_usage("client"), key=pki.key(label="client"))
        for name, text in {"ca.crt": authority.pem, "tls.crt": member.pem, "tls.key": member.key.path.read_text()}.items():
            self.write(name, text)
        self.values["tls"] = {"secret": "etcd-tls"}
        return {"tls": self.tls_context(self.path("ca.crt"), pki.file(client), client.key.path), "anonymous_tls": self.tls_context(self.path("ca.crt"))}

    def path(self, name):
        return self.node.path(f"{self.folder}/{name}")

    def write(self, name, text):
        self.node.write(f"{self.folder}/{name}", text)

    def script(self, lines):
        """With the variables of docs/helm.md, and `values` in values.yaml."""
        self.write("values.yaml", yaml.safe_dump(self.values))
        variables = [f"KUBECONFIG={self.folder}/kubeconfig", f"NAMESPACE={self.namespace}", f"BUCKET={self.bucket}", f"S3_URL={self.cluster.bucket.relay.url}"]
        return f"cd {self.folder}; export {shlex.join(variables + CREDENTIALS)}\n{lines}"

    def sh(self, lines):
        return self.node.sh(self.script(lines))

    def run(self, lines):
        return self.node.run(self.script(lines))

    def apply(self, *objects):
        self.write("objects.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        self.sh("kubectl apply -f objects.json")

    def get(self, resource):
        """None if it is not there, or the API server is too busy."""
        path = f"/api/v1/namespaces/{self.namespace}/{resource}"
        found = exchange(self.cluster.network, self.node.address, 6443, path, tls=self.api_tls, host="api.lab", seconds=30)
        return found if isinstance(found, dict) else None

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in wait_for("the list of pods", lambda: self.get("pods"))["items"]}

    def addresses(self):
        service = self.get("services/etcd")
        return service and service["spec"]["clusterIP"], [pod["status"]["podIP"] for pod in self.pods().values() if "podIP" in pod["status"]]

    def ready_pods(self):
        return {name for name, pod in self.pods().items() if "deletionTimestamp" not in pod["metadata"]
                and any(condition["type"] == "Ready" and condition["status"] == "True" for condition in pod["status"].get("conditions", []))}

    def members(self):
        """Their ids by name. A learner has a mark, and so does each further member of a name."""
        found = {}
        for member in self.witness.insist("cluster/member/list", {"linearizable": True})["members"]:
            name = member.get("name", "") + (" (learner)" if member.get("isLearner") else "")
            found[f"{name} ({member['ID']})" if name in found else name] = member["ID"]
        return found

    @staticmethod
    def wait(what, condition):
        return wait_for(what, lambda: condition() or time.sleep(0.5), seconds=PATIENCE_SECONDS)

    def await_members(self, count):
        """Until there are exactly that many pods, all ready, and they are the cluster's voters."""
        names = {f"etcd-{ordinal}" for ordinal in range(count)}
        self.wait(f"{count} ready pods and no others", lambda: set(self.pods()) == names == self.ready_pods())
        self.wait(f"{count} voters and no other members", lambda: count == 0 or set(self.members()) == names)

    def await_reason(self, pod, text):
        """The reason for which the pod waits, once it has this text."""
        def reason():
            lines = self.run(f"kubectl logs {pod} -c engram").stdout.splitlines()
            return next((found for line in reversed(lines) if "this pod waits" in line and text in (found := json.loads(line)["reason"])), None)
        found = self.wait(f"{pod} to say that it waits for {text!r}", lambda: reason() or time.sleep(1))
        print(f"{pod} waits: {found}")
        return found

    def volume(self, claim):
        """The folder of a claim, for this process."""
        name = self.wait(f"a volume for {claim}", lambda: self.get(f"persistentvolumeclaims/{claim}")["spec"].get("volumeName"))
        return self.cluster.network.files / "backup/volumes" / name

    def lose_volumes(self, *ordinals):
        """Their pods die with them, without time to leave. The StatefulSet makes new pods and claims."""
        pods = [f"etcd-{ordinal}" for ordinal in ordinals]
        self.sh(f"kubectl delete pvc --wait=false {' '.join(f'data-{pod}' for pod in pods)}; kubectl delete pod --grace-period=1 {' '.join(pods)}")

    @contextlib.contextmanager
    def step(self, name, members):
        """What is done in it ends with that many members, and with all that was acknowledged."""
        start = time.monotonic()
        yield
        self.await_members(members)
        seconds = time.monotonic() - start
        self.witness.assert_no_fault()
        self.lost = self.witness.check() if members else []
        print(f"{name}: {seconds:.0f} s; {len(self.witness.acknowledged)} writes kept, {len(self.lost)} lost", flush=True)

    def logs(self, lines=60):
        done = self.run(f"""set +e; kubectl get pods,pvc -o wide; kubectl get configmap etcd-record -o yaml; kubectl get events | tail -20
                            for pod in $(kubectl get pods -o name); do
                              for run in --previous=true --previous=false; do kubectl logs $pod --all-containers --prefix --tail={lines} $run 2>/dev/null; done
                            done""")
        return "\n".join(line[:700] for line in done.stdout.splitlines())
