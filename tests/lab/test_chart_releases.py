"""The chart under real Helm and kubelets, by the commands of docs/helm.md, while a witness writes. The tests share one cluster."""
import contextlib
import json
import re
import subprocess
import textwrap
import time

import bitnami
import pytest
import rig
import yaml
from engram_testing import BIN, b64, running
from harness.lab import pod_cluster
from harness.lab.release import PASSWORD, Release
from test_docs import blocks

pytestmark = pytest.mark.slow
(PASSWORD_SECRET, INSTALL, TLS_SECRET, UPGRADE, DELETE_PODS, KEEPER_SECRET, PROTECTED, KEEPER_SECRET_AGAIN, EMPTY, DELETE_RECORD, SURVIVOR,
 CHECK_BITNAMI, UNINSTALL_BITNAMI) = map(textwrap.dedent, blocks("docs/helm.md", "bash"))
_, _, SNAPSHOT_VALUES, BITNAMI_VALUES = map(yaml.safe_load, blocks("docs/helm.md", "yaml"))
START_INSTALL, START_UPGRADE = (command.replace(" --wait", "") for command in (INSTALL, UPGRADE))
SECURITY = pytest.mark.parametrize("security", [{}, {"password": True}, {"tls": True}, {"password": True, "tls": True}],
                                   ids=["open", "password", "tls", "both"])
SEGMENT_SECONDS = 10  # of the policy `production`
USER = {"name": "shop", "password": "the shop's password"}


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory):
    with pod_cluster.running(tmp_path_factory.mktemp("chart")) as made:
        yield made


@pytest.fixture
def new_release(kubernetes, tmp_path, cleanup, request):
    failures = request.session.testsfailed

    def make(backups=False, **security):
        release = cleanup.enter_context(Release(kubernetes, tmp_path, **security))
        cleanup.callback(lambda: request.session.testsfailed == failures or print(release.logs()))
        make_secrets(release)
        if backups:
            release.sh(KEEPER_SECRET)
            release.values["backups"] = {"secret": "engram-keeper"}
        return release
    return make


def make_secrets(release):
    for value, command in {"auth": PASSWORD_SECRET, "tls": TLS_SECRET}.items():
        if value in release.values:
            release.sh(command)


def install(release, replicas=3):
    release.values["replicas"] = replicas
    with release.step(f"install {replicas}", replicas):
        release.sh(INSTALL)
    release.witness.await_writes()
    return release


def scale(release, replicas):
    with release.step(f"{release.values['replicas']} -> {replicas}", replicas):
        release.values["replicas"] = replicas
        release.sh(UPGRADE)


def now():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def claim(release, name):
    release.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
                   "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})


def uids(release):
    return {name: pod["metadata"]["uid"] for name, pod in release.pods().items()}


def assert_nobody_serves(release, seconds=10):
    """For long enough that the pods have decided again."""
    before = len(release.witness.acknowledged)
    time.sleep(seconds)
    assert release.ready_pods() == set() and len(release.witness.acknowledged) == before
    release.witness.assert_no_fault()


def assert_has_user(release):
    assert USER["name"] in release.witness.insist("auth/user/list", {})["users"]
    if release.witness.password:
        release.wait("the user to log in", lambda: isinstance(release.witness.post("auth/authenticate", USER), dict))
        assert release.witness.refusals


def assert_loss_within_rpo(release):
    times = [release.witness.times[key] for key in release.lost]
    assert max(times, default=0) - min(times, default=0) <= SEGMENT_SECONDS


def await_backup(release):
    """Returns a number of acknowledged keys that the bucket has."""
    safe = release.witness.await_writes()
    release.wait("protection", lambda: release.run(PROTECTED).returncode == 0 or time.sleep(2))
    last = release.witness.acknowledged[safe - 1]
    release.wait(f"{last} in the bucket", lambda: last in release.run(f"engram-keeper export --kit recovery-kit --at latest --prefix {last}").stdout)
    return safe


def test_install_and_the_same_from_a_template(new_release):
    def objects(release):
        listed = release.sh("kubectl get statefulset,service,pdb,role,rolebinding,serviceaccount -l app.kubernetes.io/instance=etcd -o json")
        found = json.loads(listed.replace(release.namespace, "NAMESPACE"))["items"]
        for one in found:
            one.pop("status", None)
            one["metadata"] = {key: one["metadata"][key] for key in ("name", "labels")}
            for key in ("clusterIP", "clusterIPs"):
                one.get("spec", {}).pop(key, None)
        return found

    installed, applied = new_release(), new_release()
    installed.sh("helm lint --strict engram-*.tgz; helm install etcd engram-*.tgz --dry-run=server")
    installed.sh("helm template etcd engram-*.tgz | kubectl apply --dry-run=server --warnings-as-errors -f -")
    install(installed)
    assert len({pod["spec"]["nodeName"] for pod in installed.pods().values()}) == 2
    with applied.step("helm template | kubectl apply", 3):
        applied.sh("helm template etcd engram-*.tgz | kubectl apply -f -")
    assert len(objects(applied)) == 7 and objects(applied) == objects(installed)


@SECURITY
def test_scaling(new_release, security):
    release = install(new_release(**security), 1)
    first = uids(release)["etcd-0"]
    for replicas in (3, 5, 3, 1):
        scale(release, replicas)
    assert uids(release)["etcd-0"] == first
    scale(release, 0)
    scale(release, 3)


@SECURITY
def test_upgrade_drain_and_lost_volumes(new_release, kubernetes, security):
    release = install(new_release(**security))
    members, before, worker = release.members(), uids(release), kubernetes.worker.name
    with release.step("rolling upgrade", 3):
        release.values["image"] = {"tag": "next"}
        release.sh(f"{UPGRADE}kubectl rollout status statefulset/etcd --timeout=5m")
    assert not set(before.values()) & set(uids(release).values())

    assert worker in {pod["spec"]["nodeName"] for pod in release.pods().values()}
    try:
        with release.step("drain", 3):
            release.sh(f"kubectl drain {worker} --delete-emptydir-data --timeout=5m")
    finally:
        release.sh(f"kubectl uncordon {worker}")
    assert worker not in {pod["spec"]["nodeName"] for pod in release.pods().values()}
    assert release.members() == members

    for replicas, ordinals in ((3, [0]), (5, [0, 3])):
        if replicas != release.values["replicas"]:
            scale(release, replicas)
        members = release.members()
        with release.step(f"{len(ordinals)} of {replicas} volumes lost", replicas):
            release.lose_volumes(*ordinals)
        assert {name for name, number in release.members().items() if number != members[name]} == {f"etcd-{ordinal}" for ordinal in ordinals}


@SECURITY
def test_a_survivor_and_then_a_deleted_namespace(new_release, security):
    release = install(new_release(backups=True, **security))
    witness = release.witness
    witness.insist("auth/user/add", USER)

    safe = await_backup(release)
    survivor = release.pods()["etcd-2"]["status"]["podIP"]
    last = {"key": b64(witness.acknowledged[safe - 1]), "serializable": True}
    release.wait("the survivor to have those keys", lambda: "kvs" in (witness.call("kv/range", last, survivor) or {}))
    with release.step("2 of 3 volumes lost", 3):
        release.lose_volumes(0, 1)
        release.await_reason("etcd-2", "engram/survivor=etcd-2")
        release.wait("the survivor to be unready", lambda: not release.ready_pods())
        assert_nobody_serves(release)
        witness.expect_restore(safe)
        release.sh(f"POD=etcd-2\n{SURVIVOR}")
    assert_has_user(release)

    witness.expect_restore(await_backup(release))
    release.sh("kubectl delete namespace $NAMESPACE")
    with release.step("namespace deleted", 3):
        release.create_namespace()
        make_secrets(release)
        release.sh(KEEPER_SECRET_AGAIN + INSTALL)
    assert_loss_within_rpo(release)
    assert_has_user(release)
    await_backup(release)
    kit = release.path("recovery-kit").read_text()
    (identity,) = (line for line in kit.splitlines() if line.startswith("AGE-SECRET-KEY-"))
    assert identity not in release.sh("""kubectl get secret engram-keeper -o go-template='{{range .data}}{{base64decode .}}{{end}}'""")


def test_an_emptied_release_goes_back_to_a_time(new_release):
    release = install(new_release(backups=True), 1)
    safe = await_backup(release)
    time.sleep(5)  # the keeper knows a revision's time only by when it saw it
    point = now()
    time.sleep(5)
    too_late = release.witness.acknowledged[release.witness.await_writes() - 1]
    await_backup(release)
    release.witness.expect_restore(safe)
    with release.step("back to a time", 1):
        release.sh(EMPTY)
        release.values["restore"] = {"to": point, "undoUntil": now()}
        release.sh(INSTALL)
    assert too_late in release.lost
    release.sh(DELETE_RECORD)  # the leader writes it again
    safe = await_backup(release)

    release.lose_volumes(0)
    release.await_reason("etcd-0", "later than restore.undoUntil")
    assert_nobody_serves(release)
    release.witness.expect_restore(safe)
    del release.values["restore"]
    with release.step("the value is taken out", 1):
        release.sh(START_UPGRADE + DELETE_PODS)


def test_a_point_that_was_set_on_a_running_release_undoes_nothing_later(new_release):
    release = install(new_release(backups=True), 1)
    await_backup(release)
    release.values["restore"] = {"to": now(), "undoUntil": now()}
    with release.step("the value does nothing", 1):
        release.sh(f"{UPGRADE}kubectl rollout status statefulset/etcd --timeout=5m")
    safe = await_backup(release)

    release.sh("kubectl delete namespace $NAMESPACE")
    release.create_namespace()
    release.sh(KEEPER_SECRET_AGAIN + START_INSTALL)
    release.await_reason("etcd-0", "later than restore.undoUntil")
    assert_nobody_serves(release)
    release.witness.expect_restore(safe)
    del release.values["restore"]
    with release.step("the value is taken out", 1):
        release.sh(START_UPGRADE + DELETE_PODS)


def test_an_old_volume_in_a_new_namespace_waits_for_the_backups(new_release, tmp_path):
    release = install(new_release(backups=True), 1)
    await_backup(release)
    scale(release, 0)
    subprocess.run(["cp", "-a", release.volume("data-etcd-0") / "data", tmp_path / "old"], check=True)
    scale(release, 1)
    release.witness.expect_restore(await_backup(release))

    release.sh("kubectl delete namespace $NAMESPACE")
    release.create_namespace()
    claim(release, "data-etcd-0")
    subprocess.run(["cp", "-a", tmp_path / "old", release.volume("data-etcd-0") / "data"], check=True)
    release.sh(KEEPER_SECRET_AGAIN + START_INSTALL)
    release.await_reason("etcd-0", "engram/survivor=etcd-0:behind")
    assert_nobody_serves(release)
    with release.step("the backups instead of the old volume", 1):
        release.lose_volumes(0)


def test_bitnamis_volumes_are_taken_over(new_release):
    release = new_release()
    release.witness.stop()
    bitnami.install(release, PASSWORD)
    release.start_witness(PASSWORD)
    with release.step("etcd 3.6", 3):
        release.witness.insist("auth/user/add", USER)
    assert release.witness.insist("maintenance/status", {})["version"].startswith("3.6.")
    release.witness.await_writes()
    members = release.members()

    assert release.sh(CHECK_BITNAMI) == "Retain"
    release.values = dict(BITNAMI_VALUES)
    with release.step("taken over", 3):
        release.sh(UNINSTALL_BITNAMI + INSTALL)
    assert release.members() == members
    assert_has_user(release)
    with release.step("1 of 3 volumes lost", 3):
        release.lose_volumes(0)


def test_a_snapshot_of_etcd_3_5_is_imported(new_release, tmp_path):
    with running(tmp_path / "data", program=rig.program("etcd-3.5", "etcd")) as old:
        assert old.ok("/v3/maintenance/status", {})["version"].startswith("3.5.")
        old.put("/old", "from 3.5")
        old.ok("/v3/auth/user/add", USER)
        subprocess.run([f"{BIN}/engramctl", "--endpoints", old.endpoint, "snapshot", "save", tmp_path / "snapshot.db"], check=True)
    release = new_release(password=True)
    claim(release, "snapshots")
    (release.volume("snapshots") / "snapshot.db").write_bytes((tmp_path / "snapshot.db").read_bytes())
    release.values |= SNAPSHOT_VALUES
    install(release, 1)
    release.lose_volumes(0)
    release.await_reason("etcd-0", "has run with that value")
    release.witness.expect_restore(0)
    with release.step("the file again, by the command as the log shows it", 1):
        release.sh(re.findall(r'run: (kubectl .*)"}', release.sh("kubectl logs etcd-0"))[-1])
    del release.values["restore"]
    scale(release, 3)
    assert release.witness.insist("kv/range", {"key": b64("/old")})["kvs"][0]["value"] == b64("from 3.5")
    assert_has_user(release)


def test_bad_values_install_nothing(new_release):
    release = new_release()
    for values, reason in (({"replicaCount": 3}, "replicaCount"), ({"restore": {"to": "2027-01-08T14:30:00Z"}}, "set backups.secret")):
        release.values = values
        refused = release.run(INSTALL)
        assert refused.returncode != 0 and reason in refused.stderr
    assert release.sh("helm list -q; kubectl get statefulsets,services,pvc -o name") == ""


@contextlib.contextmanager
def unreachable_bucket(kubernetes):
    kubernetes.bucket.relay.cut()
    try:
        yield
    finally:
        kubernetes.bucket.relay.heal()


@pytest.mark.parametrize(("missing", "reason"), [("dns", "etcd-"), ("api_server", "API server"), ("bucket", "backup")], ids=["dns", "api_server", "bucket"])
def test_bad_network_delays_the_founding(new_release, kubernetes, missing, reason):
    release = new_release(backups=missing == "bucket", password=True)
    outage = unreachable_bucket(kubernetes) if missing == "bucket" else kubernetes.unreachable(getattr(pod_cluster, missing.upper()))
    with release.step(f"late {missing}", 3), outage:
        release.sh(START_INSTALL)
        release.await_reason("etcd-0", reason)
        assert_nobody_serves(release)


def test_bad_dns_that_is_stale_founds_nothing(new_release, kubernetes):
    release = install(new_release())
    with release.step("stale DNS", 3), kubernetes.stale_dns():
        release.sh("kubectl delete pvc data-etcd-0 --wait=false; kubectl delete pods --all --grace-period=1")
        release.await_reason("etcd-0", "etcd-")
        assert_nobody_serves(release)


def test_bad_claim_keeps_a_pod_pending_and_the_others_waiting(new_release):
    release = new_release()
    release.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-etcd-2"},
                   "spec": {"storageClassName": "missing", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    with release.step("a pending pod", 3):
        release.sh(START_INSTALL)
        release.await_reason("etcd-0", "etcd-2")
        assert_nobody_serves(release)
        release.lose_volumes(2)


def test_bad_password_keeps_a_pod_from_joining(new_release):
    def set_password(text):
        release.write("password", text)
        # A change of a pod makes its kubelet read the Secret now.
        release.sh(f"{PASSWORD_SECRET.strip()} --dry-run=client -o yaml | kubectl replace -f -; kubectl annotate pods --all --overwrite changed=$RANDOM")

    release = install(new_release(password=True), 1)
    set_password("wrong")
    release.values["replicas"] = 3
    with release.step("a wrong password", 3):
        release.sh(START_UPGRADE)
        release.await_reason("etcd-1", "password")
        release.witness.check()
        assert set(release.members()) == {"etcd-0"}
        set_password(PASSWORD)


def test_tls_comes_to_a_running_release_only_at_one_replica(new_release):
    release = new_release(tls=True)
    secure = release.witness
    contexts = {"tls": secure.tls, "anonymous_tls": secure.anonymous_tls}
    secure.stop()
    release.start_witness(None)
    tls = release.values.pop("tls")
    install(release)
    release.values["tls"] = tls
    release.sh(START_UPGRADE)
    release.await_reason("etcd-2", "knows it as http://")
    time.sleep(10)
    assert release.ready_pods() == {"etcd-0", "etcd-1"}
    del release.values["tls"]
    with release.step("TLS is taken out again", 3):
        release.sh(START_UPGRADE + "kubectl delete pod etcd-2")

    scale(release, 1)
    release.witness.stop()
    kept = release.witness.acknowledged[-1]
    release.values["tls"] = tls
    release.sh(f"{UPGRADE}kubectl rollout status statefulset/etcd --timeout=5m")
    assert kept in release.sh(f"kubectl exec etcd-0 -- engramctl get {kept}; kubectl exec etcd-0 -- engramctl del --prefix /witness/")
    release.start_witness(None, **contexts)
    scale(release, 3)


def test_bad_luck_with_all_volumes_and_no_backups_needs_a_person(new_release):
    release = install(new_release(password=True))
    release.lose_volumes(0, 1, 2)
    release.await_reason("etcd-0", "etcd-record")
    assert_nobody_serves(release)
    before = uids(release)
    release.values["restore"] = {"to": "never"}
    release.sh(START_UPGRADE + DELETE_PODS)
    release.await_reason("etcd-0", "")
    assert uids(release)["etcd-0"] != before["etcd-0"] and "--engram-restore=never" in release.pods()["etcd-0"]["spec"]["containers"][0]["args"]
    assert_nobody_serves(release)

    del release.values["restore"]
    release.witness.expect_restore(0)
    with release.step("a new start", 3):
        release.sh(EMPTY + DELETE_RECORD + INSTALL)


def test_bad_twin_waits_while_another_cluster_backs_up_under_its_name(new_release):
    first, twin = install(new_release(backups=True), 1), new_release()
    await_backup(first)
    twin.values = first.values
    twin.sh(f"cp -p {first.folder}/recovery-kit .\n{KEEPER_SECRET_AGAIN}{START_INSTALL}")
    twin.await_reason("etcd-0", "another running cluster")
    assert_nobody_serves(twin, seconds=30)
    first.witness.check()
