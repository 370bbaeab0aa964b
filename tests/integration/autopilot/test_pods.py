"""Real members with --engram-statefulset, under a stand-in for the API server. tests/lab/test_chart_releases.py has the real one."""
import contextlib
import http.server
import json
import os
import shutil
import signal
import ssl
import subprocess
import threading
from pathlib import Path

import private_dns
import pytest
from engram_testing import ENGRAM, Server, b64, scratch, wait_for
from harness import certificates

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
SERVES = "ready to serve client requests"


class Api(http.server.BaseHTTPRequestHandler):
    """The server has `replicas`, `record` and `is_down`."""

    def log_message(self, *_):
        pass

    def reply(self, status, body):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_GET(self):
        assert self.headers["Authorization"] == "Bearer the-token"
        if self.server.is_down:
            self.reply(503, {"message": "it is down"})
        elif self.path == "/apis/apps/v1/namespaces/shop/statefulsets/kv/scale":
            self.reply(200, {"kind": "Scale", "spec": {"replicas": self.server.replicas}})
        else:
            assert self.path == "/api/v1/namespaces/shop/configmaps/kv-record"
            self.reply(*((200, self.server.record) if self.server.record else (404, {"reason": "NotFound"})))

    def do_PATCH(self):
        record = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        version = self.server.record and self.server.record["metadata"]["resourceVersion"]
        if record["metadata"].get("resourceVersion") != version:
            return self.reply(409, {"reason": "Conflict"})
        record["metadata"]["resourceVersion"] = str(int(version or 0) + 1)
        self.server.record = record
        return self.reply(200, record)


class Pod(Server):
    http_timeout = 10

    def __init__(self, folder, ordinal, env):
        super().__init__(folder / f"kv-{ordinal}", args=[f"--engram-root-password-file={folder}/password", "--bcrypt-cost=4"], env=env)
        self.name, self.address = f"kv-{ordinal}", f"127.0.1.{ordinal + 1}"
        self.uid = 0

    def command(self):
        return [self.program, "--engram-statefulset=kv", f"--name={self.name}", f"--engram-pod-uid={self.uid}", f"--data-dir={self.data_dir}",
                f"--listen-client-urls=http://{self.endpoint}", f"--advertise-client-urls=http://{self.endpoint}", f"--listen-peer-urls=http://{self.address}:2380",
                f"--initial-advertise-peer-urls=http://{self.name}.test:2380", *self.args]

    def as_root(self, path, request):
        token = self.ok("/v3/auth/authenticate", {"name": "root", "password": "secret"})["token"]
        status, _, body = self.http("POST", f"/v3/{path}", json.dumps(request), {"Authorization": token})
        assert status == 200, body
        return json.loads(body)

    def voters(self):
        return sorted(one["name"] for one in self.as_root("cluster/member/list", {"linearizable": True})["members"] if not one.get("isLearner"))

    def has_the_key(self):
        return self.call("/v3/kv/range", {"key": b64("key")})[0] != 200 and "kvs" in self.as_root("kv/range", {"key": b64("key")})

    def lose_volume(self):
        self.kill()
        shutil.rmtree(self.data_dir)
        self.uid += 1

    def await_text(self, text):
        wait_for(f"{self.name} to say {text!r}", lambda: self.says(text), seconds=120)


@contextlib.contextmanager
def release(resolver, replicas):
    with scratch() as folder, contextlib.ExitStack() as cleanup:
        pki = certificates.Pki(folder)
        authority = pki.authority("kubernetes")
        serving = pki.issue("api", authority, certificates.names("DNS:api.test"))
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/var/run"], check=True)
        ACCOUNT.mkdir(parents=True)
        for name, text in {"ca.crt": authority.pem, "token": "the-token", "namespace": "shop"}.items():
            (ACCOUNT / name).write_text(text)
        (folder / "password").write_text("secret\r\n")

        api = http.server.HTTPServer(("127.0.0.1", 6443), Api)
        api.replicas, api.record, api.is_down = replicas, None, False
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(pki.file(serving), serving.key.path)
        api.socket = tls.wrap_socket(api.socket, server_side=True)
        threading.Thread(target=api.serve_forever, daemon=True).start()

        pods = [Pod(folder, ordinal, {**os.environ, "KUBERNETES_SERVICE_HOST": "api.test", "KUBERNETES_SERVICE_PORT": "6443"}) for ordinal in range(3)]
        resolver.hosts |= {"api.test": "127.0.0.1"} | {f"{pod.name}.test": pod.address for pod in pods}
        for pod in pods:
            cleanup.callback(lambda pod=pod: pod.process and (pod.kill(), print(pod.name, pod.output()[-3000:])))
        yield api, pods


def serve(*pods):
    for pod in pods:
        pod.start(wait=False)
    for pod in pods:
        pod.await_text(SERVES)


def grows_shrinks_and_survives(resolver):
    with release(resolver, 3) as (api, pods):
        first, second, third = pods
        serve(*pods)
        first.as_root("kv/put", {"key": b64("key")})
        assert third.has_the_key() and third.voters() == ["kv-0", "kv-1", "kv-2"]

        api.replicas = 1
        for pod in (second, third):
            pod.process.send_signal(signal.SIGTERM)
        for pod in (second, third):
            pod.process.wait(60)
        assert first.voters() == ["kv-0"]

        api.replicas = 2
        serve(second)
        assert second.says("moved this pod's old files aside") and second.has_the_key()

        first.lose_volume()
        first.start(wait=False)
        second.await_text("engram/survivor=kv-1")
        assert not first.says(SERVES)
        api.record["metadata"]["annotations"] = {"engram/survivor": "kv-1"}
        first.await_text(SERVES)
        assert first.has_the_key() and first.voters() == ["kv-0", "kv-1"]
        assert not api.record["metadata"]["annotations"]["engram/survivor"]


def test_pods_found_join_leave_and_go_on_from_a_survivor():
    private_dns.run(grows_shrinks_and_survives)


def needs_the_api_server_only_without_data(resolver):
    with release(resolver, 1) as (api, (pod, *_)):
        api.is_down = True
        pod.start(wait=False).await_text("the API server responds 503: it is down")
        api.is_down = False
        pod.await_text(SERVES)
        pod.as_root("kv/put", {"key": b64("key")})
        api.is_down = True
        assert pod.restart().has_the_key()
        pod.uid += 1
        pod.kill()
        pod.start(wait=False).await_text("it is down")
        assert not pod.says(SERVES)

        api.is_down = False
        pod.lose_volume()
        pod.start(wait=False).await_text("kubectl -n shop delete configmap kv-record")
        assert not pod.says(SERVES)
        api.record = None
        pod.await_text(SERVES)
        assert not pod.has_the_key()


def test_only_a_new_pod_waits_for_the_api_server_and_only_an_empty_one_for_a_person():
    private_dns.run(needs_the_api_server_only_without_data)


def puts_an_old_volume_back(resolver):
    with release(resolver, 1) as (api, (first, second, third)):
        serve(first)
        first.stop()
        old = Path(first.data_dir).rename(f"{first.data_dir}.old")
        api.record, api.replicas = None, 3
        serve(first, second, third)
        first.as_root("kv/put", {"key": b64("key")})

        first.lose_volume()
        old.rename(first.data_dir)
        api.is_down = True
        wait_for("a leader", lambda: second.http("GET", "/health")[0] == 200)
        first.start(wait=False).await_text("it is down")
        assert not first.says(SERVES)
        api.is_down = False
        first.await_text(SERVES)
        assert first.has_the_key()


def test_the_volume_of_an_earlier_cluster_is_not_served_while_the_api_server_is_down():
    private_dns.run(puts_an_old_volume_back)


def puts_a_copy_back(resolver):
    with release(resolver, 1) as (api, pods):
        first = pods[0]
        serve(first)
        first.stop()
        copy = shutil.copytree(first.data_dir, f"{first.data_dir}.copy")
        api.replicas = 3
        serve(*pods)
        first.as_root("kv/put", {"key": b64("key")})
        for pod in pods:
            pod.kill()

        first.lose_volume()
        Path(copy).rename(first.data_dir)
        api.replicas = 1
        api.record["data"]["position"] = "0"  # as it may be for 10 s
        first.start(wait=False).await_text("an old copy, from before kv-2 joined")
        assert not first.says(SERVES)
        api.replicas = 3
        serve(*pods[1:])
        first.await_text(SERVES)
        assert first.has_the_key()


def test_a_copy_from_before_the_others_joined_is_not_served_while_they_are_away():
    private_dns.run(puts_a_copy_back)


def write_and_await_record(api, pod, path="kv/put", request=None):
    before = int(pod.as_root("maintenance/status", {})["raftAppliedIndex"])
    pod.as_root(path, request or {"key": b64("key")})
    wait_for("the record's position", lambda: int(api.record["data"]["position"]) > before)


def puts_a_copy_with_the_same_members_back(resolver, change):
    with release(resolver, 1) as (api, (pod, *_)):
        serve(pod)
        pod.stop()
        copy = shutil.copytree(pod.data_dir, f"{pod.data_dir}.copy")
        serve(pod)
        write_and_await_record(api, pod, change, {"name": "shop"} if change == "auth/role/add" else None)

        pod.kill()
        newer = shutil.copytree(pod.data_dir, f"{pod.data_dir}.newer")
        pod.lose_volume()
        Path(copy).rename(pod.data_dir)
        api.record["metadata"]["annotations"] = {"engram/survivor": "kv-0"}
        api.is_down = True
        pod.start(wait=False).await_text("it is down")
        api.is_down = False
        pod.await_text("engram/survivor=kv-0:behind")
        assert not pod.says(SERVES) and not pod.says("became leader")
        api.record["metadata"]["annotations"] = {"engram/survivor": "kv-0:behind"}
        pod.await_text(SERVES)
        assert not pod.has_the_key()

        pod.lose_volume()
        Path(newer).rename(pod.data_dir)
        pod.start(wait=False).await_text("kubectl -n shop delete configmap kv-record")
        assert pod.says("from before a survivor went on") and not pod.says(SERVES)
        api.record = None
        pod.await_text(SERVES)


@pytest.mark.parametrize("change", ["kv/put", "auth/role/add"])
def test_an_older_copy_with_the_same_members_waits_for_a_person(change):
    private_dns.run(puts_a_copy_with_the_same_members_back, change)


def puts_two_of_three_copies_back(resolver):
    with release(resolver, 3) as (api, pods):
        *older, newest = pods
        serve(*pods)
        for pod in older:
            pod.process.send_signal(signal.SIGSTOP)
            shutil.copytree(pod.data_dir, f"{pod.data_dir}.copy")
            pod.process.send_signal(signal.SIGCONT)
        write_and_await_record(api, newest)
        for pod in pods:
            pod.kill()
        for pod in older:
            pod.lose_volume()
            Path(f"{pod.data_dir}.copy").rename(pod.data_dir)
            pod.start(wait=False)
        for pod in older:
            pod.await_text("kv-2 does not respond")
        assert not any(pod.says("became leader") for pod in older)
        newest.start(wait=False)
        for pod in pods:
            pod.await_text(SERVES)
            assert pod.has_the_key()


def test_a_majority_of_old_copies_elects_the_newest_volume():
    private_dns.run(puts_two_of_three_copies_back)


def names_a_survivor_that_was_down(resolver):
    with release(resolver, 3) as (api, (first, second, third)):
        serve(first, second, third)
        third.stop()
        write_and_await_record(api, first)
        for pod in (first, second):
            pod.kill()
        api.record["metadata"]["annotations"] = {"engram/survivor": "kv-2"}
        for pod in (first, second):
            shutil.rmtree(pod.data_dir)
            pod.start(wait=False)
        third.start(wait=False).await_text("engram/survivor=kv-2:behind")
        assert not third.says(SERVES)
        api.record["metadata"]["annotations"] = {"engram/survivor": "kv-2:behind"}
        for pod in (third, first, second):
            pod.await_text(SERVES)
        assert not first.has_the_key()


def test_a_survivor_that_lacks_writes_needs_more_than_the_routine_step():
    private_dns.run(names_a_survivor_that_was_down)


@pytest.mark.parametrize(("flags", "reason"), [
    ("--engram-root-password-file=/password", "--engram-root-password-file needs --engram-statefulset"),
    ("--engram-statefulset=kv --name=kv-01", "must be that of a pod of --engram-statefulset"),
    ("--engram-statefulset=kv --name=kv-0", "must be one URL whose host begins with"),
    ("--engram-statefulset=kv --force-new-cluster", "--force-new-cluster does not go with"),
    ("--engram-statefulset=kv --engram-autopilot=false", "needs autopilot"),
    ("--engram-statefulset=kv --engram-restore=yesterday", "with --engram-backups, also a time"),
    ("--engram-statefulset=kv --engram-undo-until=now", "must be a time such as"),
    ("--engram-statefulset=kv --name=kv-0 --initial-advertise-peer-urls=http://kv-0.test:2380", "needs --engram-pod-uid"),
    ("--engram-statefulset=kv --name=kv-0 --engram-pod-uid=1 --initial-advertise-peer-urls=http://kv-0.test:2380", "needs a pod with a service account")])
def test_wrong_flags_change_nothing(tmp_path, flags, reason):
    done = subprocess.run([ENGRAM, *flags.split()], cwd=tmp_path, env={}, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and reason in done.stderr.splitlines()[-1]
    assert not list(tmp_path.iterdir())
