"""One seeded draw: workloads in random states, a mistake, and the command that `changes` prints for it.

The oracle knows nothing of the keeper. It is the pods that the nodes ran before the mistake, and those that they start afterwards."""
import collections
import random
import time

from kube_plane import NODES, eventually, image_of, template
from undelete_cases import INDEX, ONE_AT_A_TIME


class Part:
    """Something in the namespace. `pods` counts its pods by image, as Kubernetes documents them for its state."""
    is_between_versions = False

    def __init__(self, space, r, name, kind):
        self.space, self.name, self.kind, self.pods = space, name, kind, {}
        self.state = r.choice(self.STATES[kind])

    def expect(self, counts):
        """`counts` is by tag."""
        self.pods = {f"{self.name}:{tag}": count for tag, count in counts.items() if count}
        eventually(f"the pods of {self.name}", lambda: self.space.images(self.name), self.pods)

    def check_restored(self):
        pass

    def check_next_change(self):
        pass


class Workload(Part):
    STATES = {"Deployment": ["new", "rolled", "stuck", "halfway", "paused", "paused when edited", "paused halfway", "recreating", "empty"],
              "StatefulSet": ["new", "rolled", "stuck", "halfway", "partitioned", "edited", "empty"],
              "DaemonSet": ["new", "rolled", "stuck", "edited"],
              "ReplicaSet": ["new", "edited"],
              "ReplicationController": ["new", "edited"]}

    def __init__(self, space, r, name, kind):
        super().__init__(space, r, name, kind)
        self.count = len(NODES) if kind == "DaemonSet" else 0 if self.state == "empty" else r.randint(3, 4)
        self.held = r.randint(1, 2)
        self.spec = {}
        if kind == "Deployment":
            self.spec["strategy"] = {"type": "Recreate"} if self.state == "recreating" else ONE_AT_A_TIME
        if kind == "StatefulSet":
            self.spec["podManagementPolicy"] = r.choice(["OrderedReady", "Parallel"])
        if self.state == "partitioned":
            self.spec["updateStrategy"] = {"rollingUpdate": {"partition": self.held}}
        if self.state == "edited" and kind in ("StatefulSet", "DaemonSet"):
            self.spec["updateStrategy"] = {"type": "OnDelete"}

    def write(self, tag, **more):
        self.spec |= more
        self.space.workload(self.kind, self.name, f"{self.name}:{tag}", self.count, **self.spec)

    def build(self):
        count, state, surge = self.count, self.state, int(self.kind == "Deployment")
        self.write(1)
        self.expect({1: count})
        if state == "paused when edited":
            self.write(1, paused=True)
        tag, pods = {"new": (1, {1: count}), "empty": (2, {}), "rolled": (2, {2: count}), "paused": (2, {2: count}),
                     "stuck": ("broken", {1: count - 1 + surge, "broken": 1}), "recreating": ("broken", {"broken": count}),
                     "halfway": ("scarce", {1: count - 2 + surge, "scarce": 2}), "paused halfway": ("scarce", {1: count - 1, "scarce": 2}),
                     "partitioned": (2, {1: self.held, 2: count - self.held}), "edited": (2, {1: count}), "paused when edited": (2, {1: count})}[state]
        self.write(tag)
        self.expect(pods)
        if state in ("paused", "paused halfway"):
            self.write(tag, paused=True)
        self.is_between_versions = bool(set(pods) - {tag})
        self.await_controller()

    def await_controller(self):
        def has_seen():
            live = self.space.get(self.kind, self.name)
            return live["status"].get("observedGeneration") == live["metadata"]["generation"]
        eventually(f"the controller of {self.name}", has_seen)

    def upgrade_badly(self, tag):
        self.space.patch(self.kind, self.name, {"spec": {"template": template(self.name, f"bad-{self.name}:{tag}")}})
        self.await_controller()

    def check_next_change(self):
        self.write("next", **({"paused": False} if self.kind == "Deployment" else {}))
        if self.kind == "Deployment":
            self.expect({"next": self.count})


class Release(Workload):
    """Its workload is written by Helm."""
    STATES = {"Deployment": ["new", "rolled", "stuck", "halfway"], "StatefulSet": ["new", "rolled", "partitioned"]}

    def write(self, tag, image=None, added=(), **more):
        space = self.space
        spec = {"replicas": self.count, "selector": {"matchLabels": {"app": self.name}}, **self.spec,
                "template": template(self.name, image or f"{self.name}:{tag}")}
        space.release(space.manifest(self.kind, self.name, spec=spec), space.manifest("ConfigMap", "settings", data={"tag": str(tag)}),
                      space.manifest("ClusterRole", space.name), *added)

    def build(self):
        super().build()
        self.before = self.contents()

    def contents(self):
        return self.space.release_history(), {one["metadata"]["name"]: one["data"] for one in self.space.list("ConfigMap")
                                              if one["metadata"]["name"] in ("settings", "added")}

    def upgrade_badly(self, tag):
        self.write("bad", image=f"bad-{self.name}:{tag}", added=[self.space.manifest("ConfigMap", "added", data={"a": "1"})])
        self.await_controller()

    def check_restored(self):
        assert self.contents() == self.before and self.space.get("ClusterRole", self.space.name)


class Run(Part):
    """Three pods that run to an end, or one bare pod."""
    STATES = {"Job": ["running", "partly done", "partly done, indexed", "finished", "suspended"], "CronJob": ["idle", "running", "partly done", "finished"],
              "Pod": ["running", "finished"]}

    def build(self):
        space, total = self.space, 1 if self.kind == "Pod" else 3
        pod = template(self.name, f"{self.name}:1", restartPolicy="Never")
        job = {"completions": total, "parallelism": total, "template": pod, "suspend": self.state == "suspended",
               "completionMode": "Indexed" if "indexed" in self.state else "NonIndexed"}
        if self.kind == "Pod":
            space.create("Pod", self.name, **pod)
        elif self.kind == "Job":
            space.apply("Job", self.name, spec=job)
        else:
            uid = space.apply("CronJob", self.name, spec={"schedule": "0 0 30 2 *", "jobTemplate": {"spec": job}})["metadata"]["uid"]
            if self.state != "idle":
                owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": self.name, "uid": uid, "controller": True}
                space.create("Job", self.name, metadata={"ownerReferences": [owner]}, spec=job)
        if self.state in ("idle", "suspended"):
            total = 0
        self.expect({1: total})
        self.done = space.pods(self.name)[:total if self.state == "finished" else int("partly" in self.state)]
        for one in self.done:
            space.finish(one)
        self.expect({1: total - len(self.done)})

    def check_restored(self):
        done = {pod["metadata"].get("annotations", {}).get(INDEX) for pod in self.done} - {None}
        assert not done & {pod["metadata"].get("annotations", {}).get(INDEX) for pod in self.space.pods(self.name)}

    def check_next_change(self):
        if self.kind == "Pod" or not self.pods:
            return
        for pod in self.space.pods(self.name):
            self.space.finish(pod)
        eventually("the Job to complete", lambda: "completionTime" in self.space.get("Job", self.name)["status"])
        assert self.space.get("Job", self.name)["status"]["succeeded"] == 3


class Widget(Part):
    """A custom resource, which may own a Deployment as an operator's would."""
    STATES = {"Widget": ["bare", "with status", "with status", "owning"]}

    def build(self):
        space = self.space
        space.define_widgets(status={"default": {"phase": "New"}})
        uid = space.apply("Widget", self.name, spec={"size": 1})["metadata"]["uid"]
        if self.state != "bare":
            space.patch("Widget", f"{self.name}/status", {"status": {"phase": "Ready", "id": 7}}, manager="operator")
        self.before = self.contents()
        if self.state != "owning":
            return
        owner = {"apiVersion": space.versions["Widget"], "kind": "Widget", "name": self.name, "uid": uid, "controller": True}
        space.create("Deployment", self.name, metadata={"ownerReferences": [owner]},
                     spec={"replicas": 2, "selector": {"matchLabels": {"app": self.name}}, "template": template(self.name, f"{self.name}:1")})
        self.expect({1: 2})
        probe = space.create("Widget", "probe")["metadata"]
        space.create("ConfigMap", "probe", metadata={"ownerReferences": [owner | {"name": "probe", "uid": probe["uid"], "blockOwnerDeletion": True}]})
        # This ends only once the garbage collector watches Widgets.
        space.delete("Widget", "probe", policy="Foreground")

    def contents(self):
        widget = eventually("the Widget", lambda: self.space.get("Widget", self.name))
        return widget["spec"], widget["status"]

    def check_restored(self):
        assert self.contents() == self.before
        if self.state == "owning":
            assert self.space.get("Deployment", self.name)["metadata"]["ownerReferences"][0]["uid"] == self.space.get("Widget", self.name)["metadata"]["uid"]

    def check_next_change(self):
        self.space.apply("Widget", self.name, spec={"size": 2})


def await_quiet(space):
    def pods():
        return [pod["metadata"]["resourceVersion"] for pod in space.list("Pod")]

    def is_quiet():
        first = pods()
        time.sleep(1)
        return pods() == first
    eventually("the pods to settle", is_quiet)


def revisions(space):
    """What `kubectl rollout undo` chooses from."""
    return {one["metadata"]["name"] for kind in ("ReplicaSet", "ControllerRevision") for one in space.list(kind)}


def make_mistake(space, r, mistake, victim):
    """Returns the words of its line in `changes`, and the flags that find that line."""
    if mistake == "namespace":
        space.delete("Namespace", space.name)
        return [f"namespace/{space.name}"]
    if mistake in ("upgrade", "helm upgrade"):
        victim.upgrade_badly(tag := r.choice(["2", "broken"]))
        if tag == "broken" and victim.kind == "StatefulSet" and victim.state in ("new", "rolled", "partitioned"):
            # Only a pod that the backups know can be pruned.
            eventually("the broken pod", lambda: f"bad-{victim.name}:broken" in space.images(victim.name))
        await_quiet(space)
        return ["Helm release" if mistake == "helm upgrade" else f"{victim.kind.lower()}/{victim.name} "]

    if mistake == "crd":
        space.delete("CustomResourceDefinition", space.crd)
        line = [f"/{space.crd}", "--deleted"]
    elif mistake == "uninstall":
        space.helm("uninstall", space.name)
        line = ["Helm release"]
    else:
        space.delete(victim.kind, victim.name, policy=r.choice(["Background", "Background", "Foreground"]) if victim.kind != "Widget" else "Background")
        # A Widget's Deployment has its name, and a line of its own.
        line = [f"{space.crd if victim.kind == 'Widget' else ''}/{victim.name} "]
    space.await_collected(victim.name)
    return line


def draw(seed, space):
    r = random.Random(seed)
    mistake = r.choice(["object", "object", "object", "namespace", "namespace", "crd", "uninstall", "upgrade", "helm upgrade"])
    ordinary = [Workload] * 3 + [Run]
    first = {"crd": Widget, "uninstall": Release, "helm upgrade": Release, "upgrade": Workload}.get(mistake) or r.choice([*ordinary, Widget, Release])
    types = [first] + r.choices(ordinary, k=3 if mistake == "namespace" else 1)
    parts = [one(space, r, f"app{i}", r.choices(list(one.STATES), [len(states) for states in one.STATES.values()])[0]) for i, one in enumerate(types)]
    story = f"{space.name}: {mistake} of " + "; ".join(f"{type(part).__name__} {part.kind} ({part.state})" for part in parts)
    print(f"draw_{seed} in {story}")
    try:
        check_mistake_is_undone(space, r, mistake, parts)
    except AssertionError as error:
        error.add_note(story)
        raise


def check_mistake_is_undone(space, r, mistake, parts):
    victim = parts[0]
    for part in parts:
        part.build()
    pods = {image: count for part in parts for image, count in part.pods.items()}
    space.check_pods(pods)
    history, since = revisions(space), space.plane.revision()

    words = space.undo_words(since, *make_mistake(space, r, mistake, victim))
    earlier = space.started()
    out = space.undelete(*words).out
    # A revert cannot put pods back between two versions, and must say so.
    warned = "was between versions" in out
    assert not warned or ("upgrade" in mistake and victim.is_between_versions), out
    # With OnDelete, the upgrade has not touched them.
    if warned and victim.spec.get("updateStrategy") != {"type": "OnDelete"}:
        space.check_pods(parts[1].pods, parts[1].name)
    else:
        space.check_pods(pods)
        started = collections.Counter(image_of(pod) for uid, pod in space.started().items() if uid not in earlier)
        assert "upgrade" in mistake or all(count <= pods.get(image, 0) for image, count in started.items()), f"{started} were started for {pods}"
    assert revisions(space) >= history

    for part in parts:
        part.check_restored()
    for part in parts:
        part.check_next_change()
