"""Cases in which undelete meets what a deletion, or a request of its own, has left behind. test_undelete_cases.py runs them."""
from kube_plane import NODES, eventually, serve, template
from undelete_cases import check_bound, partitioned_set, paused_deployment, set_with_idle_partition, volume_in_use

LEFTOVER_CASES = {}


def case(function):
    LEFTOVER_CASES[function.__name__] = function
    return function


def adoption_warnings(space, *words):
    """The objects that both the plan and the report name as adopted."""
    plan, report = ([line.split(" adopts ")[1].split()[0] for line in space.undelete(*words, yes=yes).out.splitlines() if " adopts " in line]
                    for yes in (False, True))
    assert plan == report
    return plan


@case
def orphans_of_another_version_below_a_partition_are_named(space):
    words = set_with_idle_partition(space)[:-1]
    space.delete("StatefulSet", "db", policy="Orphan")
    assert adoption_warnings(space, *words) == []
    space.workload("StatefulSet", "db", "db:bad", updateStrategy={"rollingUpdate": {"partition": 0}})
    space.check_pods({"db:bad": 3})
    space.delete("StatefulSet", "db", policy="Orphan")
    assert adoption_warnings(space, *words) == ["pod/db-0", "pod/db-1"]
    space.check_pods({"db:bad": 2, "db:1": 1})
    for name in ("db-1", "db-0"):
        space.delete("Pod", name)
    space.check_pods({"db:1": 3})


@case
def orphans_that_finished_a_partitioned_rollout_are_named(space):
    partitioned_set(space)
    words = ["sts/db", "-n", space.name, "--at", str(space.plane.revision())]
    space.workload("StatefulSet", "db", "db:2", updateStrategy={"rollingUpdate": {"partition": 1}})
    space.check_pods({"db:1": 1, "db:2": 2})
    space.delete("StatefulSet", "db", policy="Orphan")
    assert adoption_warnings(space, *words) == ["pod/db-1"]


@case
def orphans_that_block_a_rollback_are_named(space):
    space.workload("StatefulSet", "db", "db:1", replicas=2)
    space.check_pods({"db:1": 2})
    eventually("the status", lambda: space.get("StatefulSet", "db")["status"].get("readyReplicas"), 2)
    words = ["sts/db", "-n", space.name, "--at", str(space.plane.revision())]
    space.workload("StatefulSet", "db", "db:broken", replicas=2)
    space.check_pods({"db:1": 1, "db:broken": 1})
    space.delete("StatefulSet", "db", policy="Orphan")
    warned = adoption_warnings(space, *words)
    eventually("the adoption", lambda: space.get("StatefulSet", "db")["status"].get("replicas"), 2)
    space.check_pods({"db:1": 1, "db:broken": 1})
    assert warned == ["pod/db-1"]
    space.delete("Pod", "db-1")
    space.check_pods({"db:1": 2})


@case
def orphans_that_no_controller_replaces_are_named(space):
    kinds = {"DaemonSet": {"updateStrategy": {"type": "OnDelete"}}, "ReplicaSet": {}, "ReplicationController": {}}

    def deploy(tag):
        for kind, spec in kinds.items():
            space.workload(kind, kind.lower(), f"app:{tag}", replicas=1, **spec)
        space.check_pods({f"app:{tag}": len(NODES) + 2})

    deploy("1")
    before = str(space.plane.revision())
    for kind in kinds:
        space.delete(kind, kind.lower())
    space.await_collected()
    deploy("bad")
    for kind in kinds:
        space.delete(kind, kind.lower(), policy="Orphan")
    orphans = sorted("pod/" + pod["metadata"]["name"] for pod in space.pods())
    assert sorted(adoption_warnings(space, "-n", space.name, "--at", before)) == orphans


@case
def orphans_of_a_paused_deployment_are_named(space):
    paused_deployment(space)
    words = ["deploy/web", "-n", space.name, "--at", str(space.plane.revision())]
    space.delete("Deployment", "web", policy="Orphan")
    assert adoption_warnings(space, *words) == []
    space.patch("Deployment", "web", {"spec": {"paused": False, "template": template("web", "web:bad")}})
    space.check_pods({"web:bad": 3})
    space.delete("Deployment", "web", policy="Orphan")
    assert adoption_warnings(space, *words) == ["replicaset/" + one["metadata"]["name"] for one in space.list("ReplicaSet") if one["spec"]["replicas"]]
    space.kubectl("rollout", "resume", "deployment/web")
    space.check_pods({"web:1": 3})


def undelete_with_lost_responses(space, *words):
    """Each write that succeeds gets HTTP 504 the first time, and a deletion does once it is complete. Returns the report."""
    lost = set()

    def forward(request, body):
        response = space.api.raw(request.command, request.path, body, request.headers.get("Content-Type", "application/json"))
        write = (request.command, request.path, body)
        if request.command == "GET" or response[0] >= 300 or "dryRun" in request.path or write in lost:
            return response
        lost.add(write)
        if request.command == "DELETE":
            eventually("the deletion", lambda: not space.api.call("GET", request.path, allowed=(404,)))
        return 504, b"{}"

    with serve(forward) as port:
        out = space.undelete(*words, "--list", "--retry-for", "10m", kubeconfig=space.kubeconfig({"server": f"http://127.0.0.1:{port}"}, {})).out
    assert lost and "nothing to restore" not in out
    return out


@case
def lost_responses_are_reported_as_writes(space):
    volume_in_use(space)
    space.create("Service", "web", spec={"ports": [{"port": 80}]})
    space.create("Job", "work", spec={"template": template("work", "work:1", restartPolicy="Never")})
    running = partitioned_set(space) | {"db:1": 3, "work:1": 1}
    space.check_pods(running)
    space.create("ConfigMap", "held", metadata={"finalizers": ["example.com/cleanup"]}, data={"a": "1"})
    space.patch("PersistentVolumeClaim", "data", {"metadata": {"finalizers": ["kubernetes.io/pvc-protection", "example.com/hold"]}})
    space.delete("Namespace", space.name, wait=False)
    out = undelete_with_lost_responses(space, f"namespace/{space.name}", "--unstick")
    assert "already there" not in out and "had not finished" in out and "retained persistentvolume" in out
    check_bound(space)
    space.check_pods(running)


@case
def lost_responses_leave_a_replaced_deployment_its_pods(space):
    paused_deployment(space)
    before = str(space.plane.revision())
    space.delete("Deployment", "web")
    space.await_collected()
    space.create("Deployment", "web", spec={"selector": {"matchLabels": {"app": "new"}}, "template": template("new", "bad:1")})
    space.check_pods({"bad:1": 1})
    out = undelete_with_lost_responses(space, "deploy/web", "-n", space.name, "--at", before, "--revert", "--replace")
    assert "replaced deployment/web" in out and space.list("ReplicaSet")
    space.check_pods({"web:1": 3})


@case
def a_claim_whose_volume_is_excluded_gets_a_warning(space):
    volume_in_use(space)
    space.delete("PersistentVolumeClaim", "data", wait=False)
    words = ["pvc/data", "-n", space.name, "--unstick"]
    for yes in (False, True):
        assert f"stays Pending while persistentvolume/{space.name}" in space.undelete(*words, "--exclude", "pv", yes=yes).out
    assert space.get("PersistentVolumeClaim", "data")["status"]["phase"] == "Pending"
    assert "stays Pending" not in space.undelete(*words).out
    check_bound(space)
