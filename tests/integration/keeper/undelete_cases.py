"""Cases from reports of people who restore Kubernetes objects. Each gets a Space; test_undelete_cases.py runs them."""
import json
import shlex
import ssl
import subprocess
import threading

from kube_plane import NODES, eventually, image_of, serve, template
from rig import UNREACHABLE, UNSAFE, USAGE, b64

CASES, SLOW_CASES = {}, {}
ONE_AT_A_TIME = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
INDEX = "batch.kubernetes.io/job-completion-index"


def case(function):
    CASES[function.__name__] = function
    return function


def slow_case(function):
    """One that takes long, or in which undelete or `changes` goes by a time limit."""
    SLOW_CASES[function.__name__] = function
    return function


def delete_and_undelete_namespace(space):
    space.delete("Namespace", space.name)
    return space.undelete(f"namespace/{space.name}")


def undelete_write_by_write(space, *words):
    """Each run gets one write through and never hears of it: the API server is gone from then on."""
    lock, writes = threading.Lock(), []

    def forward(request, body):
        with lock:
            if writes:
                return None
            response = space.api.raw(request.command, request.path, body, request.headers.get("Content-Type", "application/json"))
            if request.command != "GET" and response[0] < 300:
                writes.append(request.path)
                return None
            return response

    space.plane.archive()
    with serve(forward) as port:
        kubeconfig = space.kubeconfig({"server": f"http://127.0.0.1:{port}"}, {})
        for runs in range(60):
            writes.clear()
            run = space.keeper.run("undelete", *words, "--kubeconfig", kubeconfig, "--yes", "--retry-for", "0s", seconds=600)
            if not writes:
                assert run.code == 0 and runs > 3, run
                return
            assert run.code == UNREACHABLE and "is unreachable" in run.out + run.err, run
    raise AssertionError(f"it keeps writing {writes}")


# What was running.

@case
def a_paused_deployment_runs_its_newest_image(space):
    for image in ("web:1", "web:2"):
        space.workload("Deployment", "web", image)
        space.workload("Deployment", "bare", "bare:1", replicas=1, revisionHistoryLimit=0)
        space.check_pods({image: 3, "bare:1": 1})
    for name in ("web", "bare"):
        space.patch("Deployment", name, {"spec": {"paused": True}})
    delete_and_undelete_namespace(space)
    space.check_pods({"web:2": 3, "bare:1": 1})
    space.kubectl("rollout", "resume", "deployment/web")
    space.kubectl("rollout", "undo", "deployment/web")
    space.check_pods({"web:1": 3, "bare:1": 1})


def paused_deployment(space):
    space.workload("Deployment", "web", "web:1")
    space.check_pods({"web:1": 3}, "web")
    space.patch("Deployment", "web", {"spec": {"paused": True}})


def partitioned_set(space):
    """Returns what it runs."""
    for image, running in (("db:1", {"db:1": 3}), ("db:2", {"db:1": 2, "db:2": 1})):
        space.workload("StatefulSet", "db", image, updateStrategy={"rollingUpdate": {"partition": 2}})
        space.check_pods(running, "db")
    return running


@case
def a_partition_holds(space):
    def by_name():
        return {pod["metadata"]["name"]: image_of(pod) for pod in space.pods()}

    running = partitioned_set(space)
    space.delete("StatefulSet", "db")
    space.await_collected()
    space.undelete("sts/db", "-n", space.name)
    space.check_pods(running)
    space.delete("Pod", "db-0")
    eventually("the pods", by_name, {"db-0": "db:1", "db-1": "db:1", "db-2": "db:2"})
    space.kubectl("rollout", "undo", "sts/db")
    space.check_pods({"db:1": 3})


@slow_case
def rollouts_that_are_stuck_stay_stuck_and_can_be_undone(space):
    kinds = {"Deployment": {"strategy": ONE_AT_A_TIME}, "StatefulSet": {"podManagementPolicy": "Parallel"}, "DaemonSet": {}}
    good = {"deployment:1": 3, "statefulset:1": 3, "daemonset:1": len(NODES)}
    stuck = {"deployment:1": 3, "statefulset:1": 2, "daemonset:1": len(NODES) - 1} | {f"{kind.lower()}:broken": 1 for kind in kinds}
    for tag, running in (("1", good), ("broken", stuck)):
        for kind, spec in kinds.items():
            space.workload(kind, kind.lower(), f"{kind.lower()}:{tag}", **spec)
        space.check_pods(running)
    delete_and_undelete_namespace(space)
    space.check_pods(stuck)
    space.kubectl("rollout", "undo", *(f"{kind}/{kind.lower()}" for kind in kinds))
    space.check_pods(good)


@case
def a_job_that_finished_and_expired_later_is_skipped(space):
    space.create("Job", "migrate", spec={"ttlSecondsAfterFinished": 0, "template": template("migrate", "migrate:1", restartPolicy="Never")})
    space.check_pods({"migrate:1": 1})
    before = space.plane.revision()
    space.finish(space.pods()[0])
    eventually("the Job to expire", lambda: not space.get("Job", "migrate"))
    assert "job/migrate" in space.undelete("-n", space.name, "--at", str(before)).out.split("finished later")[0].splitlines()[-1]
    assert not space.list("Job")


@slow_case
def a_revert_does_not_run_a_finished_job_again(space):
    space.create("Job", "migrate", spec={"ttlSecondsAfterFinished": 0, "template": template("migrate", "migrate:1", restartPolicy="Never")})
    space.check_pods({"migrate:1": 1})
    words = ["job/migrate", "-n", space.name, "--at", str(space.plane.revision()), "--revert", "--replace"]
    space.finish(space.pods()[0])
    eventually("the Job to expire", lambda: not space.get("Job", "migrate"))
    assert "finished later" in space.undelete(*words).out and not space.list("Job")
    uid = space.create("Job", "migrate", spec={"template": template("migrate", "migrate:2", restartPolicy="Never")})["metadata"]["uid"]
    assert "finished later" in space.undelete(*words).out and space.get("Job", "migrate")["metadata"]["uid"] == uid


@slow_case
def a_pod_that_outlived_its_job_is_named(space):
    space.create("Job", "migrate", spec={"template": template("migrate", "migrate:1", restartPolicy="Never")})
    space.check_pods({"migrate:1": 1})
    space.delete("Job", "migrate", policy="Orphan")
    assert f"pod/{space.pods()[0]['metadata']['name']} -n {space.name} outlived" in space.undelete("job/migrate", "-n", space.name, yes=False).out


@slow_case
def workloads_without_their_revisions_get_a_warning(space):
    paused_deployment(space)
    running = partitioned_set(space)
    space.delete("Namespace", space.name)
    out = space.undelete(f"namespace/{space.name}", "--exclude", "replicasets", "--exclude", "controllerrevisions").out
    for name in ("deployment/web", "statefulset/db"):
        assert f"{name} -n {space.name} is restored without" in out
    space.check_pods(running)


def half_done_job(space):
    space.create("Job", "work", spec={"completions": 3, "parallelism": 3, "completionMode": "Indexed",
                                      "template": template("work", "work:1", restartPolicy="Never")})
    space.check_pods({"work:1": 3}, "work")
    space.finish(next(pod for pod in space.pods("work") if pod["metadata"]["annotations"][INDEX] == "1"))
    eventually("the completion", lambda: space.get("Job", "work")["status"].get("completedIndexes"), "1")


def check_job_goes_on(space):
    space.check_pods({"work:1": 2}, "work")
    for pod in space.pods("work"):
        space.finish(pod)
    eventually("the Job to complete", lambda: space.get("Job", "work")["status"].get("completionTime"))
    assert [pod["metadata"].get("annotations", {}).get(INDEX) for pod in space.started().values()].count("1") == 1


@case
def a_job_keeps_its_completions(space):
    half_done_job(space)
    assert "keeps its 1 completion" in delete_and_undelete_namespace(space).out
    check_job_goes_on(space)


def chart(space, image, *more):
    spec = {"replicas": 2, "strategy": ONE_AT_A_TIME, "selector": {"matchLabels": {"app": "web"}}, "template": template("web", image)}
    return [space.manifest("Deployment", "web", spec=spec), space.manifest("ConfigMap", "settings", data={"image": image}),
            space.manifest("ClusterRole", space.name), *more]


@case
def helm_upgrades_after_an_uninstall_is_undone(space):
    space.release(*chart(space, "web:1"))
    space.release(*chart(space, "web:2"))
    space.check_pods({"web:2": 2})
    since = space.plane.revision()
    space.helm("uninstall", space.name)
    space.await_collected()
    space.undelete(*space.undo_words(since, "Helm release"))
    space.check_pods({"web:2": 2})
    assert space.release_history() == ["superseded", "deployed"] and space.get("ClusterRole", space.name)
    space.release(*chart(space, "web:3"))
    space.check_pods({"web:3": 2})


@slow_case
def the_command_for_the_deletions_of_an_uninstall_undoes_it_too(space):
    for image in ("web:1", "web:2", "web:3"):
        space.release(*chart(space, image))
    space.check_pods({"web:3": 2})
    since = space.plane.revision()
    space.helm("uninstall", space.name)
    space.await_collected()
    space.undelete(*space.undo_words(since, "objects in namespace"))
    space.check_pods({"web:3": 2})
    assert space.release_history() == ["superseded", "superseded", "deployed"] and space.get("ClusterRole", space.name)


@case
def a_status_with_a_default_is_restored(space):
    space.define_widgets(status={"default": {"phase": "New"}})
    space.create("Widget", "w", spec={"size": 1})
    status = space.patch("Widget", "w/status", {"status": {"phase": "Ready", "id": 7}})["status"]
    space.delete("Widget", "w")
    space.undelete(f"{space.crd}/w", "-n", space.name)
    assert space.get("Widget", "w")["status"] == status


@slow_case
def a_quota_is_in_force_before_the_first_pod(space):
    space.create("ResourceQuota", "two", spec={"hard": {"pods": "2"}})
    eventually("the quota", lambda: space.get("ResourceQuota", "two")["status"].get("used"))
    space.workload("Deployment", "web", "web:1", replicas=6)
    for i in range(60):
        space.create("Ingress", f"i{i}", spec={"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}})
    space.check_pods({"web:1": 2})
    delete_and_undelete_namespace(space)
    space.check_pods({"web:1": 2})
    assert len(space.list("Ingress")) == 60


def token_data(space):
    return (space.get("Secret", "token") or {}).get("data", {})


def account_with_token(space, **fields):
    """Returns the token."""
    space.create("ServiceAccount", "robot", **fields)
    space.create("Secret", "token", metadata={"annotations": {"kubernetes.io/service-account.name": "robot"}}, type="kubernetes.io/service-account-token")
    return eventually("the token", lambda: token_data(space).get("token"))


@case
def a_token_comes_back_with_its_account(space):
    old = account_with_token(space)
    space.delete("ServiceAccount", "robot")
    eventually("the Secret to go", lambda: not token_data(space))
    assert "gets a new token" in space.undelete("sa/robot", "-n", space.name).out
    assert eventually("the new token", lambda: token_data(space).get("token")) != old


@slow_case
def a_token_fits_the_account_that_exists(space):
    old = account_with_token(space)
    before = str(space.plane.revision())
    space.delete("Secret", "token")
    assert "gets a new token" not in space.undelete("-n", space.name, "--at", before).out
    assert token_data(space)["token"] == old

    space.delete("Secret", "token")
    space.delete("ServiceAccount", "robot")
    assert "needs serviceaccount/robot" in space.undelete("secret/token", "-n", space.name, code=USAGE).out
    space.create("ServiceAccount", "robot")
    assert "gets a new token" in space.undelete("secret/token", "-n", space.name).out
    assert eventually("the new token", lambda: token_data(space).get("token")) != old


@slow_case
def the_token_of_an_operators_account_is_copied(space):
    space.define_widgets()
    old = account_with_token(space, metadata=owned_by(space.create("Widget", "w")))
    space.undelete(f"namespace/{space.name}", "--at", str(space.plane.revision()), "--into-namespace", space.name + "-copy")
    space.name += "-copy"
    assert eventually("the new token", lambda: token_data(space).get("token")) != old
    assert token_data(space)["namespace"] == b64(space.name)
    assert space.get("ServiceAccount", "robot")["metadata"]["ownerReferences"][0]["uid"] == space.get("Widget", "w")["metadata"]["uid"]


@slow_case
def a_record_that_helm_has_trimmed_is_not_deployed_again(space):
    space.release(space.manifest("ConfigMap", "a", data={"v": "1"}))
    before = str(space.plane.revision())
    for value in "23":
        space.release(space.manifest("ConfigMap", "a", data={"v": value}), flags=["--history-max", "2"])
    assert "Helm has deployed another revision" in space.undelete("-n", space.name, "--at", before).out
    assert space.release_history() == ["superseded", "deployed"]
    space.undelete("-n", space.name, "--at", before, "--revert", "--prune")
    assert space.release_history() == ["deployed"] and space.get("ConfigMap", "a")["data"] == {"v": "1"}


# --revert

@case
def a_revert_keeps_what_an_autoscaler_decided(space):
    for image in ("web:1", "web:2"):
        space.workload("Deployment", "web", image, replicas=2)
        space.check_pods({image: 2})
    space.patch("Deployment", "web/scale", {"spec": {"replicas": 6}}, manager="some-autoscaler")
    space.check_pods({"web:2": 6})
    space.undelete("deploy/web", "-n", space.name, "--revert")
    space.check_pods({"web:1": 6})


@case
def a_server_side_apply_works_after_a_revert(space):
    space.workload("Deployment", "web", "web:1", replicas=1)
    space.check_pods({"web:1": 1})
    since = space.plane.revision()
    space.patch("Deployment", "web", {"spec": {"replicas": 2, "template": template("web", "web:bad")}})
    space.check_pods({"web:bad": 2})
    words = space.undo_words(since, "image web:1 -> web:bad")
    assert "revision" not in space.keeper.ok("changes", "--since", str(since + 1), "-n", space.name).out
    versions = space.keeper.json("history", "deploy/web", "-n", space.name)[1:]
    assert ["image" in version["summary"] for version in versions if not version.get("routine")] == [True] and len(versions) > 1
    space.undelete(*words)
    space.check_pods({"web:1": 1})
    space.workload("Deployment", "web", "web:2", replicas=3)
    space.check_pods({"web:2": 3})


@case
def a_bad_helm_upgrade_is_reverted_and_pruned(space):
    space.release(*chart(space, "web:1"))
    space.check_pods({"web:1": 2})
    words = ["-n", space.name, "--at", str(space.plane.revision()), "--revert"]
    space.release(*chart(space, "web:broken", space.manifest("ConfigMap", "added"), claim_manifest(space, "scratch")))
    space.check_pods({"web:1": 2, "web:broken": 1})

    assert f"configmap/added -n {space.name}: added since; --prune deletes it" in space.undelete(*words).out
    assert space.get("ConfigMap", "added") and space.release_history().count("deployed") == 1
    assert "prune    configmap/added" in space.undelete(*words, "--prune", yes=False).out and space.get("ConfigMap", "added")
    assert "never pruned" in space.undelete(*words, "--prune").out
    assert not space.get("ConfigMap", "added") and "deletionTimestamp" not in space.get("PersistentVolumeClaim", "scratch")["metadata"]
    assert space.release_history() == ["deployed"] and space.get("ConfigMap", "settings")["data"] == {"image": "web:1"}
    space.check_pods({"web:1": 2})
    space.release(*chart(space, "web:2"))
    space.check_pods({"web:2": 2})


@case
def an_immutable_secret_needs_replace(space):
    space.create("Secret", "key", immutable=True, data={"a": b64("original")})
    before = str(space.plane.revision())
    space.delete("Secret", "key")
    namesake = space.create("Secret", "key", immutable=True, data={"a": b64("namesake")})
    assert f"--revert and --at {before}" in space.undelete("secret/key", "-n", space.name, "--at", before).out
    words = ["secret/key", "-n", space.name, "--at", before, "--revert"]
    for yes in (False, True):
        assert "needs --replace" in space.undelete(*words, yes=yes, code=USAGE).out
    plan = space.undelete(*words, "--replace", yes=False).out
    assert "replace  secret/key" in plan and b64("original") not in plan and space.get("Secret", "key") == namesake
    space.undelete(*words, "--replace")
    assert space.get("Secret", "key")["data"] == {"a": b64("original")}


@case
def a_revert_to_a_paused_deployment_rolls_back(space):
    paused_deployment(space)
    words = ["deploy/web", "-n", space.name, "--at", str(space.plane.revision()), "--revert"]
    space.patch("Deployment", "web", {"spec": {"paused": False, "template": template("web", "web:bad")}})
    space.check_pods({"web:bad": 3})
    assert "kubectl rollout pause" in space.undelete(*words).out
    space.check_pods({"web:1": 3})
    space.kubectl("rollout", "pause", "deployment/web")
    assert "nothing to restore" in space.undelete(*words).out


@slow_case
def a_revert_says_that_it_cannot_take_back_a_rollout_that_was_let_go(space):
    paused_deployment(space)
    space.patch("Deployment", "web", {"spec": {"template": {"metadata": {"annotations": {"held": "back"}}}}})
    partitioned_set(space)
    before = str(space.plane.revision())
    space.patch("Deployment", "web", {"spec": {"paused": False}})
    space.patch("StatefulSet", "db", {"spec": {"updateStrategy": {"rollingUpdate": {"partition": 0}}}})
    space.check_pods({"db:2": 3}, "db")
    out = space.undelete("-n", space.name, "--at", before, "--revert").out
    for name in ("deployment/web", "statefulset/db"):
        assert f"{name} -n {space.name} was between versions" in out
    assert space.get("Deployment", "web")["spec"]["paused"]


def replace(space, *words):
    """Returns the plan."""
    words = [*words, "-n", space.name, "--revert"]
    assert "needs --replace" in space.undelete(*words, yes=False, code=USAGE).out
    plan = space.undelete(*words, "--replace", yes=False).out
    space.undelete(*words, "--replace")
    return plan


@slow_case
def replaced_workloads_run_what_they_ran(space):
    paused_deployment(space)
    running = partitioned_set(space) | {"web:1": 3}
    before = str(space.plane.revision())
    for kind, name in (("Deployment", "web"), ("StatefulSet", "db")):
        space.delete(kind, name)
        space.await_collected(name)
        space.create(kind, name, spec={"replicas": 3, "selector": {"matchLabels": {"app": f"new-{name}"}}, "template": template(f"new-{name}", "bad:1")})
    space.check_pods({"bad:1": 6})
    assert "its pods are deleted with it" in replace(space, "deploy/web", "--at", before)
    replace(space, "--at", before)
    space.check_pods(running)
    assert not any("engram-keeper/undelete-pending" in one["metadata"].get("annotations", {})
                   for kind in ("Pod", "ReplicaSet", "ControllerRevision", "StatefulSet") for one in space.list(kind))
    space.kubectl("rollout", "undo", "sts/db")
    space.check_pods({"db:1": 3, "web:1": 3})


@slow_case
def a_replaced_set_with_the_same_selector_keeps_its_pods(space):
    space.workload("StatefulSet", "db", "db:1", replicas=2)
    space.check_pods({"db:1": 2})
    before, pods = str(space.plane.revision()), space.started()
    space.delete("StatefulSet", "db", policy="Orphan")
    space.workload("StatefulSet", "db", "db:1", replicas=2, podManagementPolicy="Parallel")
    replace(space, "sts/db", "--at", before)
    restored = space.get("StatefulSet", "db")
    assert restored["spec"]["podManagementPolicy"] == "OrderedReady"
    eventually("the adoption", lambda: {pod["metadata"]["uid"]: [owner["uid"] for owner in pod["metadata"].get("ownerReferences", [])] for pod in space.pods()},
               {uid: [restored["metadata"]["uid"]] for uid in pods})


@slow_case
def immutable_objects_of_other_kinds_are_replaced_but_no_claim(space):
    def create_all(tag):
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": f"role-{tag}"}
        pod = template("bare", f"bare:{tag}", restartPolicy="Never" if tag == "old" else "Always")
        space.create("ConfigMap", "a", immutable=True, data={"tag": tag})
        space.create("Service", "a", spec={"ports": [{"port": 80}], "clusterIP": "None" if tag == "old" else ""})
        space.create("Job", "a", spec={"template": template("job", f"job:{tag}", restartPolicy="Never")})
        space.create("Pod", "a", **pod)
        space.create("ClusterRoleBinding", space.name, roleRef=role)
        space.create("PersistentVolumeClaim", "a", spec=claim_manifest(space, "a", storageClassName=tag)["spec"])
        space.check_pods({f"job:{tag}": 1, f"bare:{tag}": 1})

    create_all("old")
    before = str(space.plane.revision())
    for kind in ("ConfigMap", "Service", "Job", "Pod", "PersistentVolumeClaim"):
        space.delete(kind, "a")
    space.delete("ClusterRoleBinding", space.name)
    create_all("new")
    claim = space.get("PersistentVolumeClaim", "a")["metadata"]["uid"]
    assert "never replaced" in space.undelete("pvc/a", "-n", space.name, "--at", before, "--revert", "--replace", code=USAGE).out
    plan = replace(space, "--at", before, "--exclude", "pvc")
    assert all(f"replace  {kind}/a " in plan for kind in ("configmap", "service", "job", "pod")) and "it runs from the start" in plan
    space.undelete(f"clusterrolebinding/{space.name}", "--at", before, "--revert", "--replace")
    space.check_pods({"job:old": 1, "bare:old": 1})
    assert space.get("ConfigMap", "a")["data"] == {"tag": "old"} and space.get("Service", "a")["spec"]["clusterIP"] == "None"
    assert space.get("ClusterRoleBinding", space.name)["roleRef"]["name"] == "role-old"
    assert space.get("PersistentVolumeClaim", "a")["metadata"]["uid"] == claim


@slow_case
def the_plan_names_the_cleanup_that_a_replacement_sets_off(space):
    space.create("ConfigMap", "a", metadata={"finalizers": ["example.com/cleanup"]}, data={"v": "1"})
    space.patch("ConfigMap", "a", {"immutable": True, "data": {"v": "2"}})
    assert "finalizer example.com/cleanup" in space.undelete("cm/a", "-n", space.name, "--revert", "--replace", yes=False).out


def owned_by(owner):
    """The metadata of a dependent."""
    return {"ownerReferences": [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], **{key: owner["metadata"][key] for key in ("name", "uid")}}]}


@case
def an_added_object_that_adopted_an_older_one_is_not_pruned(space):
    uid = space.create("Secret", "key", data={"a": b64("original")})["metadata"]["uid"]
    words = ["-n", space.name, "--at", str(space.plane.revision()), "--revert", "--prune"]
    adopter = space.create("ConfigMap", "adopter")
    space.patch("Secret", "key", {"metadata": owned_by(adopter), "data": {"a": b64("bad")}})
    space.create("Secret", "made", metadata=owned_by(space.create("ConfigMap", "maker")))
    out = space.undelete(*words).out
    eventually("the garbage collector", lambda: not space.get("Secret", "made"))
    secret = space.get("Secret", "key")
    assert secret and secret["metadata"]["uid"] == uid and secret["data"] == {"a": b64("original")}
    assert space.get("ConfigMap", "adopter") and f"secret/key -n {space.name} would go with it" in out


@slow_case
def nothing_is_pruned_while_an_object_of_the_backup_cannot_be_read(space):
    # The API server never reads this key, since no CRD defines it.
    space.plane.put(f"/registry/{space.name}.example.com/widgets/{space.name}/w", "k8s:enc:aescbc:v1:lost:0123456789abcdef")
    words = ["-n", space.name, "--at", str(space.plane.revision()), "--revert", "--prune"]
    space.create("ConfigMap", "added")
    space.plane.archive()
    run = space.keeper.run("undelete", *words, "--kubeconfig", space.plane.server.kubeconfig, "--yes", seconds=600)
    assert run.code != 0 and space.get("ConfigMap", "added") and "not pruned while other objects fail" in run.out, run
    space.undelete("configmaps", *words)
    assert not space.get("ConfigMap", "added")


def set_with_idle_partition(space):
    """Returns the words of a revert to it."""
    space.workload("StatefulSet", "db", "db:1", updateStrategy={"rollingUpdate": {"partition": 2}})
    space.check_pods({"db:1": 3})
    eventually("the status", lambda: space.get("StatefulSet", "db")["status"].get("readyReplicas"), 3)
    return ["sts/db", "-n", space.name, "--at", str(space.plane.revision()), "--revert"]


@slow_case
def a_revert_to_a_partition_rolls_back_the_pods_below_it(space):
    words = set_with_idle_partition(space)
    space.workload("StatefulSet", "db", "db:bad", updateStrategy={"rollingUpdate": {"partition": 0}})
    space.check_pods({"db:bad": 3})
    out = space.undelete(*words).out
    space.check_pods({"db:1": 3})
    assert "is left without its partition" in out
    eventually("the status", lambda: (status := space.get("StatefulSet", "db")["status"])["currentRevision"] == status["updateRevision"])
    space.undelete(*words)
    assert space.get("StatefulSet", "db")["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 2
    space.check_pods({"db:1": 3})


@slow_case
def a_replaced_set_rolls_back_the_pods_below_its_partition(space):
    words = set_with_idle_partition(space)
    space.delete("StatefulSet", "db")
    space.await_collected()
    space.workload("StatefulSet", "db", "db:bad", podManagementPolicy="Parallel")
    space.check_pods({"db:bad": 3})
    for yes in (False, True):
        assert "is left without its partition" in space.undelete(*words, "--replace", yes=yes).out
    space.check_pods({"db:1": 3})


@slow_case
def a_reverted_set_rolls_back_the_orphans_below_its_partition(space):
    """An interrupted replacement leaves the same."""
    words = set_with_idle_partition(space)
    space.delete("StatefulSet", "db", policy="Orphan")
    assert "is left without" not in space.undelete(*words).out
    assert space.get("StatefulSet", "db")["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 2
    space.workload("StatefulSet", "db", "db:bad", updateStrategy={"rollingUpdate": {"partition": 0}})
    space.check_pods({"db:bad": 3})
    space.delete("StatefulSet", "db", policy="Orphan")
    for yes in (False, True):
        assert "is left without its partition" in space.undelete(*words, yes=yes).out
    space.check_pods({"db:1": 3})


@slow_case
def a_hook_that_runs_under_the_name_of_a_finished_one_is_pruned(space):
    def run_hook(image):
        space.create("Job", "hook", spec={"template": template("hook", image, restartPolicy="Never")})
        space.check_pods({image: 1})

    run_hook("migrate:1")
    space.finish(space.pods()[0])
    eventually("the Job to finish", lambda: space.get("Job", "hook")["status"].get("completionTime"))
    words = ["-n", space.name, "--at", str(space.plane.revision()), "--revert"]
    space.delete("Job", "hook")
    run_hook("migrate:bad")
    assert f"job/hook -n {space.name}: added since; --prune deletes it" in space.undelete(*words).out
    assert space.get("Job", "hook")
    space.undelete(*words, "--prune")
    space.check_pods({})


@slow_case
def a_service_that_became_an_external_name_gets_its_address_back(space):
    # Kubernetes assigns the lowest addresses of the range last, so no other case takes this one.
    spec = {"clusterIP": "10.96.0.7", "ports": [{"port": 80}]}
    space.create("Service", "web", spec=spec)
    words = ["svc/web", "-n", space.name, "--at", str(space.plane.revision()), "--revert"]
    mistake = {"spec": {"type": "ExternalName", "externalName": "web.example.com"}}
    space.patch("Service", "web", mistake)
    space.undelete(*words)
    assert space.get("Service", "web")["spec"]["clusterIP"] == spec["clusterIP"]
    space.patch("Service", "web", mistake)
    eventually("the address", lambda: space.api.call("POST", space.path("Service"), space.manifest("Service", "squatter", spec=spec), allowed=(422,)))
    assert "its cluster IP 10.96.0.7 is not available any more" in space.undelete(*words).out
    assert space.get("Service", "web")["spec"]["type"] == "ClusterIP"


@slow_case
def a_revert_says_that_a_set_without_rollouts_was_between_versions(space):
    for image in ("db:1", "db:2"):
        space.workload("StatefulSet", "db", image, replicas=2, updateStrategy={"type": "OnDelete"})
        space.check_pods({"db:1": 2})
    before = str(space.plane.revision())
    space.workload("StatefulSet", "db", "db:bad", replicas=2, updateStrategy={"type": "OnDelete"})
    eventually("the controller", lambda: space.get("StatefulSet", "db")["status"]["observedGeneration"], 3)
    space.delete("Pod", "db-0")
    space.check_pods({"db:1": 1, "db:bad": 1})
    out = space.undelete("sts/db", "-n", space.name, "--at", before, "--revert", "--prune").out
    space.check_pods({"db:1": 1, "db:2": 1})
    assert "was between versions (pods: 2 of db:1)" in out


@slow_case
def a_revert_that_scales_a_set_down_says_that_claims_go(space):
    spec = {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}, "volumeClaimTemplates": [claim_manifest(space, "data")]}
    for replicas in (1, 2):
        space.workload("StatefulSet", "db", "db:1", replicas=replicas, **spec)
        space.check_pods({"db:1": replicas})
    plan = space.undelete("sts/db", "-n", space.name, "--revert", yes=False).out
    space.undelete("sts/db", "-n", space.name, "--revert")
    eventually("the claim to go", lambda: not space.get("PersistentVolumeClaim", "data-db-1"))
    assert "deletes the claims" in plan


@slow_case
def a_job_that_owns_a_claim_is_not_replaced(space):
    space.create("Job", "work", spec={"template": template("work", "work:1", restartPolicy="Never")})
    before = str(space.plane.revision())
    space.delete("Job", "work")
    job = space.create("Job", "work", spec={"template": template("work", "work:2", restartPolicy="Never")})
    space.create("PersistentVolumeClaim", "results", metadata=owned_by(job), spec=claim_manifest(space, "results")["spec"])
    assert "never replaced" in space.undelete("job/work", "-n", space.name, "--at", before, "--revert", "--replace", code=USAGE).out
    assert space.get("Job", "work")["metadata"]["uid"] == job["metadata"]["uid"]


@slow_case
def the_plan_says_that_dependents_lose_a_replaced_owner(space):
    owner = space.create("ConfigMap", "owner", data={"v": "1"})
    uid = space.create("Secret", "owned", metadata=owned_by(owner))["metadata"]["uid"]
    before = str(space.plane.revision())
    space.patch("ConfigMap", "owner", {"immutable": True, "data": {"v": "2"}})
    out = space.undelete("cm/owner", "-n", space.name, "--at", before, "--revert", "--replace").out
    metadata = space.get("Secret", "owned")["metadata"]
    assert metadata["uid"] == uid and "ownerReferences" not in metadata and "is left without an owner" in out


@slow_case
def a_full_quota_that_prevents_a_replacement_is_named(space):
    space.create("Secret", "key", data={"a": b64("original")})
    space.create("ResourceQuota", "limit", spec={"hard": {"count/secrets": "1"}})
    eventually("the quota", lambda: space.get("ResourceQuota", "limit")["status"].get("used"), {"count/secrets": "1"})
    space.patch("Secret", "key", {"immutable": True, "data": {"a": b64("bad")}})
    out = space.undelete("secret/key", "-n", space.name, "--revert", "--replace", code=USAGE).out
    assert "exceeded quota" in out and space.get("Secret", "key")["data"] == {"a": b64("bad")}


# Stuck.

def claim_manifest(space, name, **spec):
    return space.manifest("PersistentVolumeClaim", name, spec={"accessModes": ["ReadWriteOnce"], "storageClassName": "none",
                                                               "resources": {"requests": {"storage": "1Gi"}}, **spec})


def volume_in_use(space):
    """It has the namespace's name and the policy Delete."""
    space.create("PersistentVolume", space.name, metadata={"annotations": {"pv.kubernetes.io/provisioned-by": "disks.example.com"}}, spec={
        "accessModes": ["ReadWriteOnce"], "storageClassName": "none", "capacity": {"storage": "1Gi"}, "persistentVolumeReclaimPolicy": "Delete",
        "claimRef": {"namespace": space.name, "name": "data"}, "csi": {"driver": "disks.example.com", "volumeHandle": space.name}})
    space.create("PersistentVolumeClaim", "data", spec=claim_manifest(space, "data", volumeName=space.name)["spec"])
    check_bound(space)
    space.create("Pod", "db", spec=template("db", "db:1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])["spec"])
    space.check_pods({"db:1": 1})


def check_bound(space):
    def state():
        volume, claim = space.get("PersistentVolume", space.name), space.get("PersistentVolumeClaim", "data")
        return (volume["status"]["phase"], claim["status"]["phase"], volume["spec"]["persistentVolumeReclaimPolicy"],
                volume["spec"]["claimRef"].get("uid") == claim["metadata"]["uid"], "deletionTimestamp" in volume["metadata"] | claim["metadata"])
    eventually("the binding", state, ("Bound", "Bound", "Delete", True, False))
    assert space.name not in space.plane.nodes.reclaimed


@case
def a_terminating_volume_becomes_a_normal_one(space):
    volume_in_use(space)
    space.delete("PersistentVolume", space.name, wait=False)
    assert "Do not delete that claim, or the data is deleted too; --unstick" in space.undelete(f"pv/{space.name}", code=USAGE).out
    plan = space.undelete(f"pv/{space.name}", "--unstick", yes=False).out
    assert "retain   persistentvolume" in plan and "release  persistentvolume" in plan
    assert space.get("PersistentVolume", space.name)["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
    space.undelete(f"pv/{space.name}", "--unstick")
    check_bound(space)


@slow_case
def a_terminating_claim_and_volume_survive_an_outage_after_each_write(space):
    volume_in_use(space)
    space.delete("PersistentVolume", space.name, wait=False)
    space.delete("PersistentVolumeClaim", "data", wait=False)
    undelete_write_by_write(space, "pvc/data", "-n", space.name, "--unstick")
    check_bound(space)


@slow_case
def a_terminating_namespace_is_explained_and_let_go(space):
    volume_in_use(space)
    space.patch("PersistentVolumeClaim", "data", {"metadata": {"finalizers": ["kubernetes.io/pvc-protection", "example.com/hold"]}})
    space.create("ConfigMap", "held", metadata={"finalizers": ["example.com/cleanup"]}, data={"a": "1"})
    space.delete("Namespace", space.name, wait=False)
    eventually("the namespace controller", lambda: "deletionTimestamp" in space.get("ConfigMap", "held")["metadata"])
    out = space.undelete(f"namespace/{space.name}", "--wait", "1s", code=UNREACHABLE).out
    assert f"configmap/held -n {space.name} (finalizer example.com/cleanup)" in out and out.index("held by") < out.index(": needs ")
    assert "release  configmap/held" in space.undelete(f"namespace/{space.name}", "--unstick", yes=False).out
    space.undelete(f"namespace/{space.name}", "--unstick")
    check_bound(space)
    space.check_pods({"db:1": 1})
    assert "deletionTimestamp" not in space.get("ConfigMap", "held")["metadata"]


@slow_case
def a_terminating_crd_is_explained_and_let_go(space):
    space.define_widgets()
    space.patch("CustomResourceDefinition", space.crd, {"metadata": {"finalizers": ["example.com/definition"]}})
    space.create("Widget", "free", spec={"size": 1})
    uid = space.create("Widget", "held", metadata={"finalizers": ["example.com/cleanup"]}, spec={"size": 2})["metadata"]["uid"]
    owner = {"apiVersion": space.versions["Widget"], "kind": "Widget", "name": "held", "uid": uid}
    owned = space.create("ConfigMap", "owned", metadata={"ownerReferences": [owner]})["metadata"]["uid"]
    space.delete("CustomResourceDefinition", space.crd, wait=False)
    eventually("the CRD's controller", lambda: "deletionTimestamp" in space.get("Widget", "held")["metadata"])
    assert "(finalizer example.com/cleanup)" in space.undelete(f"crd/{space.crd}", "--wait", "1s", code=UNREACHABLE).out
    plan = space.undelete(f"crd/{space.crd}", "--unstick", yes=False).out
    assert "for finalizer example.com/cleanup" in plan and "for finalizer example.com/definition" in plan
    space.undelete(f"crd/{space.crd}", "--unstick")
    widgets = {one["metadata"]["name"]: one for one in space.list("Widget") if "deletionTimestamp" not in one["metadata"]}
    assert {name: one["spec"]["size"] for name, one in widgets.items()} == {"free": 1, "held": 2}
    metadata = space.get("ConfigMap", "owned")["metadata"]
    assert metadata["uid"] == owned and [one["uid"] for one in metadata["ownerReferences"]] == [widgets["held"]["metadata"]["uid"]]


@slow_case
def a_namespace_with_a_pod_on_a_lost_node_is_let_go(space):
    volume_in_use(space)
    space.lose_node_of("db")
    space.delete("Namespace", space.name, wait=False)
    eventually("the namespace controller", lambda: "deletionTimestamp" in space.get("Pod", "db")["metadata"])
    assert f"release  pod/db -n {space.name}: goes without waiting for node {NODES[0]}" in space.undelete(f"namespace/{space.name}", "--unstick", yes=False).out
    assert "released pod/db" in space.undelete(f"namespace/{space.name}", "--unstick").out
    check_bound(space)
    space.check_pods({"db:1": 1})


@slow_case
def a_pod_on_a_lost_node_that_blocks_its_set_is_named_and_let_go(space):
    space.workload("StatefulSet", "db", "db:1", replicas=2)
    space.check_pods({"db:1": 2})
    space.lose_node_of("db-0")
    space.delete("StatefulSet", "db")
    eventually("the garbage collector", lambda: not space.pods())
    assert f"pod/db-0 -n {space.name} is still terminating" in space.undelete("sts/db", "-n", space.name).out
    assert "deletionTimestamp" in space.get("Pod", "db-0")["metadata"]
    assert "released pod/db-0" in space.undelete("sts/db", "-n", space.name, "--unstick").out
    space.check_pods({"db:1": 2})


def a_namespace_is_let_go_while_an_api_group_is_down(space):
    def is_blocked():
        return any(one["type"] == "NamespaceDeletionDiscoveryFailure" and one["status"] == "True"
                   for one in space.get("Namespace", space.name)["status"].get("conditions", []))

    volume_in_use(space)
    # Its Service does not exist, so the API server has no address to dial.
    space.create("APIService", "v1.down.example.com", spec={"group": "down.example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 100,
                                                            "service": {"namespace": space.name, "name": "missing"}})
    eventually("the group to be down", lambda: space.api.raw("GET", "/apis/down.example.com/v1", None, "application/json")[0], 503)
    space.patch("PersistentVolumeClaim", "data", {"metadata": {"finalizers": ["kubernetes.io/pvc-protection", "example.com/hold"]}})
    space.delete("Namespace", space.name, wait=False)
    eventually("the namespace controller", is_blocked)
    assert "down.example.com/v1" in space.undelete(f"namespace/{space.name}", "--wait", "1s", code=UNREACHABLE).out
    for yes in (False, True):
        assert "goes without waiting for the API groups that are down" in space.undelete(f"namespace/{space.name}", "--unstick", yes=yes).out
    check_bound(space)
    space.check_pods({"db:1": 1})


def add_webhook(space, resources, client):
    space.create("ValidatingWebhookConfiguration", space.name, webhooks=[{
        "name": "guard.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": client, "timeoutSeconds": 30,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": space.name}},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": resources}]}])
    eventually("the webhook to be asked", lambda: is_guarded(space))


def is_guarded(space):
    return space.api.call("POST", space.path("Secret") + "?dryRun=All", space.manifest("Secret", "probe"), allowed=(400, 403, 500)) is None


def webhook_certificate(space):
    """A server's TLS context, and its caBundle."""
    key, certificate = space.folder / "hook.key", space.folder / "hook.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-out", certificate,
                    "-subj", "/CN=hook", "-addext", f"subjectAltName=DNS:hook.{space.name}.svc,IP:127.0.0.1"], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context, b64(certificate.read_text())


def review(body, allowed):
    response = {"uid": json.loads(body)["request"]["uid"], "allowed": allowed, "status": {"message": "not on Fridays"}}
    return 200, json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}).encode()


@slow_case
def a_webhook_that_starts_late_is_waited_for(space):
    context, bundle = webhook_certificate(space)
    space.create("Secret", "guarded")
    space.create("Service", "hook", spec={"type": "ExternalName", "externalName": "localhost"})
    space.workload("Deployment", "hook", "hook:1", replicas=1)
    space.check_pods({"hook:1": 1})
    deleted = threading.Event()

    # It responds once its restored pod runs, which is after the Secret's turn.
    with serve(lambda _, body: review(body, True) if deleted.is_set() and len(space.started()) > 1 else None, context) as port:
        add_webhook(space, ["secrets"], {"service": {"namespace": space.name, "name": "hook", "port": port}, "caBundle": bundle})
        space.delete("Namespace", space.name)
        deleted.set()
        assert "retrying" in space.undelete(f"namespace/{space.name}").err
    assert space.get("Secret", "guarded")


@slow_case
def a_webhook_that_guards_its_own_namespace_is_named(space):
    space.create("Secret", "guarded")
    # Headless, so that the API server has no address to dial.
    space.create("Service", "hook", spec={"clusterIP": "None", "selector": {"app": "hook"}, "ports": [{"port": 443}]})
    space.workload("Deployment", "hook", "hook:1", replicas=1)
    space.check_pods({"hook:1": 1})
    add_webhook(space, ["secrets", "services", "pods"], {"service": {"namespace": space.name, "name": "hook"}})
    space.delete("Namespace", space.name)
    for yes in (False, True):
        out = space.undelete(f"namespace/{space.name}", yes=yes, code=USAGE).out
        assert f"validatingwebhookconfiguration/{space.name}: is in the way" in out and out.count("kubectl delete") == 1
    space.kubectl(*shlex.split(out.split("`")[1])[1:])
    eventually("the API server to forget the webhook", lambda: not is_guarded(space))
    space.undelete(f"namespace/{space.name}")
    space.check_pods({"hook:1": 1})
    assert space.get("Secret", "guarded")


@slow_case
def the_plan_has_what_admission_will_refuse(space):
    context, bundle = webhook_certificate(space)
    for kind in ("Secret", "ConfigMap"):
        space.create(kind, "a")
    before = str(space.plane.revision())
    for kind in ("Secret", "ConfigMap"):
        space.delete(kind, "a")
    with serve(lambda _, body: review(body, False), context) as port:
        add_webhook(space, ["secrets"], {"url": f"https://127.0.0.1:{port}/", "caBundle": bundle})
        for yes in (False, True):
            assert not space.get("ConfigMap", "a")
            out = space.undelete("-n", space.name, "--at", before, yes=yes, code=USAGE).out
            assert 'webhook "guard.example.com" denied the request: not on Fridays' in out
    assert space.get("ConfigMap", "a")


@slow_case
def a_resource_in_a_version_that_is_not_served_is_restored(space):
    space.versions["Widget"] += "alpha1"
    space.define_widgets(versions=("v1alpha1", "v1"))
    space.create("Widget", "w", spec={"size": 1})
    space.delete("Widget", "w")
    old, new = space.get("CustomResourceDefinition", space.crd)["spec"]["versions"]
    space.patch("CustomResourceDefinition", space.crd, {"spec": {"versions": [old | {"served": False, "storage": False}, new | {"storage": True}]}})
    eventually("the old version to go", lambda: not space.api.call("GET", space.path("Widget"), allowed=(404,)))
    space.versions["Widget"] = space.versions["Widget"].removesuffix("alpha1")
    space.undelete(f"{space.crd}/w", "-n", space.name)
    assert space.get("Widget", "w")["spec"] == {"size": 1}


@slow_case
def workloads_survive_an_outage_after_each_write(space):
    half_done_job(space)
    for image, running in (("db:1", {"db:1": 2}), ("db:2", {"db:1": 1, "db:2": 1})):
        space.workload("StatefulSet", "db", image, replicas=2, updateStrategy={"rollingUpdate": {"partition": 1}})
        space.check_pods(running, "db")
    space.delete("Namespace", space.name)
    undelete_write_by_write(space, f"namespace/{space.name}")
    space.check_pods(running, "db")
    check_job_goes_on(space)
    space.workload("StatefulSet", "db", "db:3", replicas=2, updateStrategy={"rollingUpdate": {"partition": 0}})
    space.check_pods({"db:3": 2})


# Choosing.

@slow_case
def a_copy_in_another_namespace_leaves_out_what_is_excluded(space):
    volume_in_use(space)
    space.create("Service", "web", spec={"type": "NodePort", "ports": [{"port": 80}]})
    for name in ("web", "mailer"):
        space.workload("Deployment", name, f"{name}:1", replicas=1)
    space.create("Secret", "key")
    space.check_pods({"db:1": 1, "web:1": 1, "mailer:1": 1})
    original, copy = space.name, space.name + "-copy"
    out = space.undelete(f"namespace/{original}", "--at", str(space.plane.revision()), "--into-namespace", copy,
                         "--exclude", "deploy/mailer", "--exclude", "secrets").out
    assert "asks for a new, empty volume" in out and "excluded" in out
    check_bound(space)
    space.check_pods({"db:1": 1, "web:1": 1, "mailer:1": 1})
    space.name = copy
    space.check_pods({"db:1": 1, "web:1": 1})
    assert not space.list("Secret") and space.get("Service", "web") and "volumeName" not in space.get("PersistentVolumeClaim", "data")["spec"]
    for words, message in ((["--into-namespace", "No"], "lower-case"), (["--into-namespace", original], "leave the flag out"),
                           (["--exclude", "nonsense"], "--exclude"), (["--prune"], "--prune needs --revert"), (["--replace"], "--replace needs --revert")):
        assert message in space.keeper.fails(USAGE, "undelete", f"namespace/{original}", "--at", str(space.plane.archive()), *words).err


# Rights.

def bind_user(space, role):
    """The user has the namespace's name."""
    # A controller gathers the rules of these roles, and those of `view` into `edit`.
    verbs = {"view": {"get"}, "edit": {"get", "create"}}.get(role, set())
    eventually("the role's rules", lambda: verbs <= {verb for rule in space.get("ClusterRole", role).get("rules") or []
                                                     if "statefulsets" in rule.get("resources", []) for verb in rule["verbs"]})
    space.create("ClusterRoleBinding", space.name, subjects=[{"kind": "User", "name": space.name}],
                 roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role})


def user_kubeconfig(space, may_read="yes"):
    server = space.plane.server
    eventually("the user's rights", lambda: server.run("auth", "can-i", "get", "ns", "--as", space.name).stdout.strip(), may_read)
    return space.kubeconfig({"server": f"https://127.0.0.1:{server.port}", "certificate-authority": str(server.folder / "certs/apiserver.crt")},
                            {"token": "admin-token", "as": space.name})


@case
def a_user_who_may_only_read_gets_a_plan(space):
    bind_user(space, "view")
    for name in ("deleted", "changed"):
        space.create("ConfigMap", name, data={"v": "1"})
    words = ["configmaps", "-n", space.name, "--at", str(space.plane.revision()), "--revert", "--prune"]
    space.delete("ConfigMap", "deleted")
    space.patch("ConfigMap", "changed", {"data": {"v": "2"}})
    space.create("ConfigMap", "added")
    kubeconfig = user_kubeconfig(space)
    plan = space.undelete(*words, kubeconfig=kubeconfig, yes=False).out
    assert all(line in plan for line in ("create   configmap/deleted", "revert   configmap/changed", "prune    configmap/added"))
    assert plan.count("the plan was not checked") == 1
    assert "cannot create resource" in space.undelete(*words, kubeconfig=kubeconfig, code=USAGE).out


@slow_case
def a_user_with_the_role_edit_restores_workloads(space):
    bind_user(space, "edit")
    space.workload("StatefulSet", "web", "web:1", replicas=1)
    running = partitioned_set(space)
    space.check_pods(running | {"web:1": 1})
    for name in ("web", "db"):
        space.delete("StatefulSet", name)
    space.await_collected()
    kubeconfig = user_kubeconfig(space)
    assert "may not restore it" in space.undelete("sts/web", "-n", space.name, kubeconfig=kubeconfig).out
    # Without its revisions, this one would run something else.
    assert "needs controllerrevision/db-" in space.undelete("sts/db", "-n", space.name, kubeconfig=kubeconfig, code=USAGE).out
    space.undelete("sts/db", "-n", space.name)
    space.check_pods(running | {"web:1": 1})


@slow_case
def a_user_with_the_role_edit_restores_a_running_cron_job(space):
    bind_user(space, "edit")
    job = {"template": template("work", "work:1", restartPolicy="Never")}
    uid = space.create("CronJob", "work", spec={"schedule": "0 0 30 2 *", "jobTemplate": {"spec": job}})["metadata"]["uid"]
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "work", "uid": uid, "controller": True}
    uid = space.create("Job", "work", metadata={"ownerReferences": [owner]}, spec=job)["metadata"]["uid"]
    space.check_pods({"work:1": 1})
    active = {"apiVersion": "batch/v1", "kind": "Job", "namespace": space.name, "name": "work", "uid": uid}
    space.patch("CronJob", "work/status", {"status": {"active": [active]}})
    space.delete("CronJob", "work")
    space.await_collected()
    assert "without its status" in space.undelete("cronjob/work", "-n", space.name, kubeconfig=user_kubeconfig(space)).out
    assert not space.get("CronJob", "work")["spec"]["suspend"]


# Messages.

@slow_case
def an_administrator_who_is_locked_out_is_told_so(space):
    bind_user(space, "cluster-admin")
    space.delete("ClusterRoleBinding", space.name)
    kubeconfig = user_kubeconfig(space, may_read="no")
    error = space.undelete(f"clusterrolebinding/{space.name}", kubeconfig=kubeconfig, code=UNSAFE).err
    assert "super-admin.conf" in error and "--allow-other-cluster" not in error


@slow_case
def a_service_that_lost_its_port_names_the_new_one(space):
    spec = space.create("Service", "web", spec={"type": "NodePort", "ports": [{"port": 80}]})["spec"]
    space.delete("Service", "web")
    # The port is released a moment after the deletion.
    eventually("the port", lambda: space.api.call("POST", space.path("Service"), allowed=(422,),
                                                  body=space.manifest("Service", "squatter", spec={"type": "NodePort", "ports": spec["ports"]})))
    out = space.undelete("svc/web", "-n", space.name).out
    for service in (spec, space.get("Service", "web")["spec"]):
        assert f"node port {service['ports'][0]['nodePort']}" in out


@case
def get_leads_to_what_was_deleted_and_can_be_applied(space):
    space.apply("ConfigMap", "a", data={"v": "1"})
    space.delete("ConfigMap", "a")
    hint = space.keeper.fails(USAGE, "get", "cm/a", "-n", space.name, "--at", str(space.plane.archive())).err
    assert f"`engram-keeper undelete prod configmap/a -n {space.name} " in hint
    words = ["get", "cm/a", "-n", space.name, "--at", hint.split("--at ")[1].split()[0]]
    assert "--for-apply" in space.keeper.ok(*words).err
    space.create("ConfigMap", "a", data={"v": "2"})
    space.kubectl("apply", "--validate=false", "-f", "-", stdin=space.keeper.ok(*words, "--for-apply").out)
    assert space.get("ConfigMap", "a")["data"] == {"v": "1"}
