"""`history` of an object: who changed it, each version whole, and what only snapshots tell."""
import json
import re
import shlex
import subprocess
import zlib

import pytest
import yaml
from generated_history import Workload, deployment, kube_object, secret
from harness import programs
from rig import HOLE, OK, UNSAFE, USAGE, b64, wait_for


def test_any_version_is_shown_whole_or_against_any_other(new_rig):
    r = new_rig("engram")
    workload = Workload(r.client, 1)
    oldest = workload.write([deployment("shop", "web", 1)])
    first_password = workload.write([secret("shop", "db", "hunter2")])
    r.client.compact(r.client.put("/a", "1"))  # so that neither is a restore point
    r.keeper.start()
    second = workload.write([deployment("shop", "web", 2)])
    for ready in range(11):
        workload.write([deployment("shop", "web", 2, ready=ready + 10)])
    newest = workload.write([deployment("shop", "web", 3, ready=20)])
    r.keeper.archived(second_password := workload.write([secret("shop", "db", "hunter3")]))
    web = ("history", "deploy/web", "-n", "shop")

    text = r.keeper.ok(*web).out
    assert [int(line.split()[0]) for line in text.splitlines()[1:-1]] == [oldest, second, newest] and "(11 status updates not shown" in text
    assert len(r.keeper.ok(*web, "--all").out.splitlines()) == 1 + 14 == 1 + len(r.keeper.json(*web))
    assert [one["revision"] for one in r.keeper.json(*web, "--until", str(second), "--limit", "1")] == [second]
    assert not any("manager" in one for one in r.keeper.json(*web))

    assert yaml.safe_load(r.keeper.ok(*web, "--show", str(oldest)).out)["spec"] == json.loads(deployment("shop", "web", 1)[1])["spec"]
    assert r.keeper.ok(*web, "--show", str(second)).out == r.keeper.ok("get", *web[1:], "--at", str(second)).out
    assert re.search(r"^- .*web:1.1\n\+ .*web:1.3$", r.keeper.ok(*web, "--show", f"{oldest},{newest}").out, re.M)
    for shown in (first_password, f"{first_password},{second_password}"):
        run = r.keeper.ok("history", "secret/db", "-n", "shop", "--show", str(shown))
        assert "(hidden" in run.out and b64("hunter") not in run.out + run.err

    assert "no version" in r.keeper.fails(HOLE, *web, "--show", str(second_password)).err
    for wrong in ("soon", "1,2,3"):
        r.keeper.fails(USAGE, *web, "--show", wrong)
    r.keeper.fails(USAGE, "history", "/a", "--show", "4")


def test_an_annotation_with_the_data_of_another_version_is_hidden(new_rig):
    r = new_rig("engram")
    r.keeper.start()
    for password, notes in (("hunter1", {"next": "hunter2"}), ("hunter2", {"previous": "hunter1", "meta.helm.sh/release-name": "shop-db"})):
        last = Workload(r.client, 1).write([kube_object("Secret", "shop", "db", metadata={"annotations": notes}, data={"pw": b64(password)})])
    r.keeper.archived(last)
    name = ("secret/db", "-n", "shop")
    for words in (("get", *name), ("history", *name), ("history", *name, "--diff"), ("changes", "--all")):
        assert "hunter" not in r.keeper.ok(*words).out
    assert "shop-db" in r.keeper.ok("get", *name).out


def test_without_an_archive_a_deletion_has_an_interval_and_a_change_no_author(new_rig):
    r = new_rig("engram", segment=0)
    workload = Workload(r.client, 1)

    def settings(value):
        entry = {"manager": f"\x1b[2Jtool-{value}", "operation": "Update", "time": f"2026-01-01T00:00:0{value}Z"}
        return kube_object("ConfigMap", "shop", "settings", metadata={"managedFields": [entry]}, data={"a": str(value)})

    def snapshot():
        r.client.put("/other", "")
        r.client.compact(revision := r.client.put("/other", ""))
        r.keeper.ok("backup")
        return revision

    workload.write([kube_object("Namespace", "", "shop"), settings(1)])
    snapshot()
    workload.write([settings(2)])
    workload.write([settings(3)])
    snapshot()
    last_with_it = snapshot()
    words = ("history", "configmap/settings", "-n", "shop")
    assert [one["change"] for one in r.keeper.json(*words)] == ["created", "changed"]
    workload.write([(settings(3)[0], None)])
    first_without = snapshot()
    snapshot()

    created, changed, deleted = r.keeper.json(*words)
    shown = [r.keeper.json(*words, "--show", str(created["revision"]), *flags)["metadata"] for flags in ([], ["--show-managed-fields"])]
    assert "managedFields" not in shown[0] and shown[1]["managedFields"][0]["manager"] == created["manager"]
    assert created["manager"] == "\x1b[2Jtool-1" and "manager" not in changed and changed["skipped"] == 1
    taken = {one["last_revision"]: one["last_seen"] for one in r.keeper.json("list")}
    assert deleted["change"] == "deleted" and deleted["in_snapshot_only"] and changed["not_after"] < deleted["not_before"] <= taken[last_with_it]
    assert deleted["not_after"] == taken[first_without]
    text = r.keeper.ok(*words).out
    assert "\x1b" not in text + r.keeper.ok(*words, "--diff").out and f"--at {last_with_it}" in text
    plan = r.keeper.plain(*shlex.split(re.search(r"`engram-keeper (.*)` shows", text)[1]))
    assert plan.code == OK and "configmap/settings" in plan.out, plan

    for value in (4, 5):  # the name is used again, and that object is replaced between two snapshots
        workload.write([(settings(value)[0], None)])
        workload.write([settings(value)])
        snapshot()
    assert [one["change"] for one in r.keeper.json(*words)] == ["created", "changed", "deleted", "created", "deleted", "created"]


def test_a_revert_says_that_a_gap_may_hide_later_changes(new_rig):
    r = new_rig("engram")

    def write(**data):
        return Workload(r.client, 1).write([kube_object("ConfigMap", "shop", "c", metadata={"uid": "1"}, data=data)])

    r.keeper.start()
    write(b="1")
    r.keeper.archived(change := write(b="2"))
    revert = ("undelete", "configmap/c", "-n", "shop", "--revert", "--change", str(change))
    assert "WARNING" not in r.keeper.ok(*revert).out
    r.keeper.stop()
    write(b="3"), write(b="2")
    r.client.compact(write(b="2", z="1"))
    r.keeper.ok("backup")
    assert "2 later version(s) could not be checked" in r.keeper.ok(*revert).out


@pytest.mark.slow
def test_each_change_that_a_real_api_server_wrote_has_its_manager(member, keeper, api_server, tmp_path):
    keeper.start()

    def apply(manager, replicas, *flags):
        wanted = json.loads(deployment("default", "web", 1)[1])
        del wanted["status"], wanted["metadata"]["uid"]
        wanted["spec"]["replicas"] = replicas
        (tmp_path / "web.json").write_text(json.dumps(wanted))
        api_server.kubectl("apply", "--server-side", f"--field-manager={manager}", *flags, "-f", str(tmp_path / "web.json"))

    apply("helm", 1)
    apply("helm", 2)
    api_server.kubectl("set", "image", "deploy/web", "web=web:2")
    api_server.kubectl("set", "image", "deploy/web", "web=web:3")
    for replicas in (5, 6):
        api_server.kubectl("scale", "deploy/web", f"--replicas={replicas}")
    api_server.kubectl("patch", "deploy/web", "--subresource=status", "--field-manager=controller", "--type=merge", "-p", '{"status": {"replicas": 6}}')
    api_server.kubectl("label", "deploy/web", "a=b")
    api_server.kubectl("label", "deploy/web", "a-")
    apply("argo", 7, "--force-conflicts")
    api_server.kubectl("delete", "deploy/web")
    keeper.archived(int(member.put("/last", "")["header"]["revision"]))

    assert [one.get("manager") for one in keeper.json("history", "deploy/web")] == [
        "helm", "helm", "kubectl-set", "kubectl-set", "kubectl", "kubectl", "controller", "kubectl-label", None, "argo", None]


def test_one_change_is_reverted_unless_a_later_one_touched_its_field(new_fake_kube):
    kube = new_fake_kube()
    kube.add("Secret", "db", data={"a": b64("hunter1"), "b": b64("hunter1")})
    changes = [kube.edit("Secret", "db", {"data": {name: b64(value)}})["metadata"]["resourceVersion"]
               for name, value in (("a", "hunter2"), ("b", "hunter2"), ("b", "hunter3"))]
    kube.archive()
    revert = ("undelete", "secret/db", "-n", "shop", "--revert", "--kubeconfig", kube.kubeconfig(), "--change")

    runs = [kube.keeper.fails(UNSAFE, *revert, changes[1], "--yes"), kube.keeper.ok(*revert, changes[0])]
    assert f"revision {changes[2]} also touched data.b" in runs[0].out and "Nothing was changed" in runs[1].out and kube.writes == []
    runs += [kube.keeper.ok(*revert, changes[0], "--yes") for _ in range(2)]
    assert kube.get("Secret", "db")["data"] == {"a": b64("hunter1"), "b": b64("hunter3")} and len(kube.writes) == 1
    assert "undone already" in runs[-1].out and not any(b64("hunter") in run.out + run.err for run in runs)

    assert [one["restored"] for one in kube.keeper.json("audit") if "restored" in one] == [f"the fields that revision {changes[0]} changed"]

    kube.keeper.stop()
    kube.edit("Secret", "db", {"data": {"b": b64("hunter4")}})
    assert "that the backups do not have" in kube.keeper.fails(UNSAFE, *revert, changes[2], "--yes").out
    for wrong in (["0"], [str(int(changes[0]) - 1)], [changes[0], "--at", "2"]):
        kube.keeper.fails(USAGE, *revert, *wrong)
    kube.keeper.fails(HOLE, *revert, "2")
    assert len(kube.writes) == 1


@pytest.mark.slow
def test_the_middle_change_of_three_managers_is_reverted_on_a_real_api_server(member, keeper, api_server, tmp_path):
    keeper.start()

    def apply(manager, **spec):
        (tmp_path / "part.json").write_text(json.dumps({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}))
        return json.loads(api_server.kubectl("apply", "--server-side", f"--field-manager={manager}", "-f", str(tmp_path / "part.json"), "-o", "json"))

    def release(number):
        spec = json.loads(deployment("default", "web", number)[1])["spec"]
        (tmp_path / "chart/templates").mkdir(parents=True, exist_ok=True)
        (tmp_path / "chart/Chart.yaml").write_text(f"{{apiVersion: v2, name: web, version: 1.0.{number}}}")
        (tmp_path / "chart/templates/web.yaml").write_text(yaml.safe_dump(
            {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {name: spec[name] for name in ("selector", "template")}}))
        subprocess.run([programs.helm(), "--kubeconfig", api_server.kubeconfig, "upgrade", "--install", "web", tmp_path / "chart"],
                       check=True, env={"HOME": str(tmp_path)})
        return json.loads(api_server.kubectl("get", "deploy/web", "-o", "json"))

    release(1)
    middle = release(2)["metadata"]["resourceVersion"]
    apply("kubectl", minReadySeconds=5, template={"spec": {"containers": [{"name": "web", "env": [{"name": "A", "value": "1"}]}]}})
    api_server.start_controllers("--controllers=deployment-controller")
    wait_for("the controller", lambda: '"observedGeneration": 3' in api_server.kubectl("get", "deploy/web", "-o", "json"))
    keeper.archived(int(member.put("/last", "")["header"]["revision"]))

    keeper.ok("undelete", "deploy/web", "--revert", "--change", middle, "--kubeconfig", str(api_server.kubeconfig), "--yes")
    spec = json.loads(api_server.kubectl("get", "deploy/web", "-o", "json"))["spec"]
    (container,) = spec["template"]["spec"]["containers"]
    assert (container["image"], container["env"], spec["minReadySeconds"]) == ("web:1.1", [{"name": "A", "value": "1"}], 5)
    keeper.archived(int(release(3)["metadata"]["resourceVersion"]))  # without a conflict
    versions = keeper.json("history", "deploy/web")
    assert [one.get("manager") for one in versions if not one.get("routine")] == ["helm", "helm", "kubectl", "engram-keeper-undelete", "helm"]
    assert {one.get("manager") for one in versions if "status" in one["summary"]} == {"kube-controller-manager"}

    api_server.kubectl("create", "configmap", "c", "--from-literal=a=1")
    changes = [api_server.kubectl("patch", "configmap/c", "-p", patch, "-o", "jsonpath={.metadata.resourceVersion}")
               for patch in ('{"data": {"a": "2"}}', '{"immutable": true}')]
    keeper.archived(int(changes[1]))
    plan = keeper.run("undelete", "configmap/c", "--revert", "--change", changes[0], "--kubeconfig", str(api_server.kubeconfig))
    assert plan.code != OK and "immutable" in plan.out, plan


def compressed(plain):
    """As kube-apiserver 1.38 frames a value of 128 to 16,383 bytes."""
    head, body = b"\0k8s\1", bytes([len(plain) & 127 | 128, len(plain) >> 7]) + zlib.compress(plain, wbits=-15)
    checksum = 0xFFFFFFFF
    for byte in head + body:
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ 0x82F63B78 * (checksum & 1)
    return head + (checksum ^ 0xFFFFFFFF).to_bytes(4, "little") + body


def test_compressed_values_are_read_like_any_other(new_rig):
    r = new_rig("engram")
    write = Workload(r.client, 1).write
    write([kube_object("Namespace", "", "shop"), deployment("shop", "web", 1)])
    r.keeper.start()
    for release, ready in ((1, 3), (2, 3), (2, 4)):
        key, value = deployment("shop", "web", release, ready)
        last = write([(key, compressed(value))])
    r.keeper.archived(last)
    assert [one["detail"] for one in r.keeper.json("changes")["changes"]] == ["image web:1.1 -> web:1.2"]
    r.keeper.archived(write([(key, None)]))
    assert "image web:1.1 -> web:1.2" in r.keeper.ok("history", "deploy/web", "-n", "shop").out
    assert "create   deployment/web" in r.keeper.ok("undelete", "deploy/web", "-n", "shop").out
