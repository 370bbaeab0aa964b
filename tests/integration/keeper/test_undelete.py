"""undelete against a fake API server. test_undelete_kube.py has the real one."""
import json
import sys
from datetime import UTC, datetime

from fake_kube import HANG_UP, key_of, refusal
from rig import HOLE, KEY, UNREACHABLE, UNSAFE, USAGE, Tls, b64, wait_for

ESTABLISHED = {"conditions": [{"type": "Established", "status": "True"}]}


def add_volume(kube, name, policy, **claim):
    uid = kube.add("PersistentVolumeClaim", name, spec={"volumeName": name}, **claim)["metadata"]["uid"]
    kube.add("PersistentVolume", name, spec={"persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": "shop", "name": name, "uid": uid}})


def add_shop(kube):
    kube.add("CustomResourceDefinition", "widgets.example.com", status=ESTABLISHED,
             spec={"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}})
    widget = kube.add("Widget", "w", status={"id": 7})
    kube.add("Secret", "password", owner=widget, data={"a": b64("hunter2")})
    kube.add("ConfigMap", "a", owner=kube.add("ConfigMap", "b"))
    kube.add("Service", "web", spec={"clusterIP": "10.0.0.7"})
    add_volume(kube, "data", "Retain", owner=kube.add("StatefulSet", "db", owner=widget))


def undelete(kube, *words):
    return ["undelete", *words, "--kubeconfig", kube.kubeconfig()]


def actions(run):
    return {one["object"]: one["action"] for one in run.json["objects"]}


def test_a_namespace_comes_back_as_it_was_before_its_deletion_began(new_fake_kube):
    kube = new_fake_kube()
    add_shop(kube)
    wanted = kube.content()
    kube.add("Pod", "db-0", owner=kube.get("StatefulSet", "db"))
    kube.add("Job", "migrate", status={"conditions": [{"type": "Complete", "status": "True"}]})
    before = kube.archive()
    kube.delete_namespace("shop")
    last = kube.archive()

    offline = kube.keeper.ok("undelete", "ns/shop", "-o", "json")
    plan = kube.keeper.ok(*undelete(kube, "namespace/shop", "--at", str(last - 1)))
    assert offline.json["revision"] == before and f"state at revision {before}" in plan.out and "Run again with --yes" in plan.out, plan
    assert not kube.writes

    done = kube.keeper.ok(*undelete(kube, "namespace/shop", "--yes", "-o", "json"))
    assert kube.content() == wanted
    assert actions(done) == actions(offline) and not done.json["warnings"], done
    assert [actions(done)[name] for name in ("persistentvolume/data", "job/migrate", "pod/db-0")] == ["rebind", "skip", "skip"]
    created = [key[2] for method, key in kube.writes if method == "POST"]
    assert created.index("b") < created.index("a") and created.index("password") < created.index("w") < created.index("db")

    kube.archive()
    kube.writes.clear()
    assert "nothing to restore" in kube.keeper.ok(*undelete(kube, "namespace/shop", "--yes")).out and not kube.writes


def test_what_was_deleted_just_before_its_namespace_is_not_silently_left_out(new_fake_kube):
    kube = new_fake_kube()
    add_shop(kube)
    wanted = kube.content()
    for name in (("Widget", "w"), ("Secret", "password")):
        kube.remove(key_of(*name))
    kube.remove(key_of("CustomResourceDefinition", "widgets.example.com"))
    kube.archive()
    assert "`engram-keeper undelete prod widgets.example.com --since" in kube.keeper.ok("undelete", "crd/widgets.example.com").err
    kube.delete_namespace("shop")
    kube.archive()

    warning = kube.keeper.ok(*undelete(kube, "namespace/shop")).err
    assert "2 object(s), such as secret/password -n shop, were deleted just before namespace/shop" in warning
    assert kube.keeper.plain(*warning.split("`")[1].split()[1:], "--yes").code == 0
    assert kube.content() == wanted


def test_a_volume_that_is_about_to_be_reclaimed_is_named_before_any_waiting(new_fake_kube):
    kube = new_fake_kube()
    add_volume(kube, "data", "Delete")
    add_volume(kube, "kept", "Retain")
    kube.edit("Namespace", "shop", {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}})
    kube.archive()

    plan = kube.keeper.ok(*undelete(kube, "namespace/shop")).out
    assert plan.count("kubectl patch") == 1 and """persistentvolume/data -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'""" in plan
    notes = kube.keeper.fails(UNREACHABLE, *undelete(kube, "namespace/shop", "--yes", "--wait", "0s")).err
    assert notes.index("kubectl patch persistentvolume/data") < notes.index("still terminating") and not kube.writes


def test_a_range_is_typed_as_for_changes(new_fake_kube):
    kube = new_fake_kube()
    kube.add("ConfigMap", "a")
    kube.remove(key_of("ConfigMap", "a"))
    last = kube.archive()
    shown = kube.keeper.json("changes", "--deleted")["changes"][0]["time"][:19] + "Z"
    for words in (["--since", "30m"], ["--since", shown, "--until", shown]):
        assert actions(kube.keeper.ok("undelete", *words, "-o", "json")) == {"configmap/a": "create"}
    assert "run again in a moment" in kube.keeper.ok("undelete", "--since", str(last), "--until", str(last + 1)).err


def test_killed_after_any_write_a_later_run_ends_the_same(new_fake_kube):
    kube = new_fake_kube()
    add_shop(kube)
    wanted = kube.content()
    kube.delete_namespace("shop")
    kube.archive()

    # Each run gets one write through, and never hears of it.
    for kills in range(40):
        written = len(kube.writes)

        def lose_response(request, written=written):
            if len(kube.writes) > written:
                return HANG_UP
            answer = kube.answer(request)
            return HANG_UP if len(kube.writes) > written else answer

        kube.intercept = lose_response
        process = kube.keeper.begin(*undelete(kube, "namespace/shop", "--yes"))
        wait_for("a write or the end", lambda process=process, written=written: len(kube.writes) > written or process.poll() is not None)
        process.kill()
        output = process.communicate()[0]
        if len(kube.writes) == written:
            assert process.returncode == 0 and kills >= 10, output
            break
    assert kube.content() == wanted


def test_what_is_live_or_taken_or_lost_is_said_and_not_overwritten(new_fake_kube):
    kube = new_fake_kube()
    add_shop(kube)
    add_volume(kube, "cache", "Delete")
    add_volume(kube, "given", "Retain")
    kube.delete_namespace("shop")
    kube.remove(key_of("PersistentVolume", "cache"))
    given = kube.edit("PersistentVolume", "given", {"spec": {"claimRef": {"namespace": "other"}}})
    kube.add("Service", "squatter", "other", spec={"clusterIP": "10.0.0.7"})
    kube.add("Namespace", "shop")
    newer = kube.add("Secret", "password", data={"a": b64("newer")})
    kube.archive()

    run = kube.keeper.fails(USAGE, *undelete(kube, "namespace/shop", "--yes"))
    for words in ("cluster IP 10.0.0.7", "cache was deleted with its claim", "now belongs to", "secret/password -n shop was created again"):
        assert run.out.count(words) == 1, run
    assert kube.get("Secret", "password") == newer and kube.get("PersistentVolume", "given") == given
    assert kube.get("PersistentVolumeClaim", "cache")["spec"] == {} and not kube.get("PersistentVolume", "cache")
    assert kube.get("Service", "web")["spec"]["clusterIP"] == "10.0.0.99"


def test_refusals_throttling_and_an_outage(new_fake_kube):
    kube = new_fake_kube()
    add_shop(kube)
    wanted = kube.content()
    kube.delete_namespace("shop", finish=False)
    kube.archive()
    command = undelete(kube, "namespace/shop", "--yes")

    stuck = kube.keeper.fails(UNREACHABLE, *command, "--wait", "100ms")
    assert "still terminating" in stuck.out and not [key for _, key in kube.writes if key[1] == "shop"], stuck

    polls = iter(range(1000))

    def finish_deletion_then_go_away(request):
        if request.path.endswith("/shop") and next(polls) == 2:
            kube.remove(key_of("Namespace", "shop"))
        return HANG_UP if kube.get("PersistentVolumeClaim", "data") else None

    kube.intercept = finish_deletion_then_go_away
    gone = kube.keeper.fails(UNREACHABLE, *command, "--retry-for", "300ms")
    assert "waiting" in gone.err and gone.out.count("is unreachable") == 1, gone

    seen = set()

    def throttle_and_refuse(request):
        if request.command == "POST" and request.path not in seen:
            seen.add(request.path)
            return refusal(429, "slow down")
        return refusal(403, "webhook denied hunter2 \x1b[2J") if request.command == "POST" and "/secrets" in request.path else None

    kube.intercept = throttle_and_refuse
    refused = kube.keeper.fails(USAGE, *command)
    assert "webhook denied (hidden) \\x1b[2J" in refused.out and refused.err.count("throttles") == 1, refused
    assert wanted.keys() - kube.objects.keys() == {key_of("Secret", "password")}

    kube.intercept = lambda request: None
    kube.keeper.ok(*command)
    assert kube.content() == wanted


def test_selector_range_and_revert(new_fake_kube):
    kube = new_fake_kube()
    keeper = kube.keeper
    for name in ("early", "web", "db", "late"):
        kube.add("ConfigMap", name, metadata={"labels": {"app": name}}, data={"v": "1"})
    kube.remove(key_of("ConfigMap", "early"))
    since = kube.archive() + 1
    kube.edit("ConfigMap", "db", {"data": {"v": "2"}})
    kube.add("ConfigMap", "brief")
    until = [kube.remove(key_of("ConfigMap", name)) for name in ("web", "db", "brief")][-1]
    kube.remove(key_of("ConfigMap", "late"))
    kube.archive()

    assert actions(keeper.ok(*undelete(kube, "-l", "app=web", "--yes", "-o", "json"))) == {"configmap/web": "create"}
    ranged = keeper.ok(*undelete(kube, "--since", str(since), "--until", str(until), "--yes", "-o", "json"))
    assert actions(ranged) == {"configmap/web": "keep", "configmap/db": "create", "configmap/brief": "create"}
    assert kube.get("ConfigMap", "db")["data"] == {"v": "2"}

    uid = kube.edit("ConfigMap", "db", {"data": {"v": "mistake", "more": "x"}})["metadata"]["uid"]
    kube.archive()
    assert "-  v: mistake" in keeper.ok(*undelete(kube, "cm/db", "-n", "shop", "--revert")).out
    for _ in range(2):
        keeper.ok(*undelete(kube, "cm/db", "-n", "shop", "--revert", "--yes"))
        assert (kube.get("ConfigMap", "db")["data"], kube.get("ConfigMap", "db")["metadata"]["uid"]) == ({"v": "2"}, uid)
        kube.archive()

    # A range that holds only the end of a namespace's deletion.
    wanted = kube.content()
    kube.delete_namespace("shop")
    keeper.ok(*undelete(kube, "--since", str(kube.archive()), "--yes"))
    assert kube.content() == wanted

    # The newest change and the newest deletion are not in the backups.
    kube.archive()
    assert "created again; --at" in keeper.fails(USAGE, *undelete(kube, "cm/db", "-n", "shop", "--revert", "--yes")).err
    kube.edit("ConfigMap", "db", {"data": {"v": "intended"}})
    wanted = kube.content()
    kube.archive()
    keeper.stop()
    kube.edit("ConfigMap", "db", {"data": {"v": "mistake"}})
    assert "newest change" in keeper.fails(HOLE, *undelete(kube, "cm/db", "-n", "shop", "--revert", "--yes")).err
    kube.delete_namespace("shop")
    assert "--at latest" in keeper.fails(HOLE, *undelete(kube, "namespace/shop", "--yes")).err
    keeper.ok(*undelete(kube, "namespace/shop", "--at", "latest", "--yes"))
    assert kube.content() == wanted


def test_an_object_without_its_key_does_not_stop_the_others(new_fake_kube):
    kube = new_fake_kube()
    kube.add("ConfigMap", "a")
    kube.etcd.put("/registry/secrets/shop/db", "k8s:enc:aesgcm:v1:lost:" + "x" * 64)
    kube.delete_namespace("shop")
    kube.archive()
    run = kube.keeper.fails(KEY, *undelete(kube, "namespace/shop", "--yes"))
    assert 'secret/db -n shop: encrypted with aesgcm key "lost"' in run.out and kube.get("ConfigMap", "a"), run


def test_an_earlier_deletion_is_named_and_old_snapshots_are_not_needed(new_fake_kube):
    kube = new_fake_kube()
    kube.add("Secret", "db", data={"a": b64("original")})
    first = kube.remove(key_of("Secret", "db"))
    kube.add("Secret", "db")
    kube.archive()
    kube.keeper.ok("backup")
    kube.remove(key_of("Secret", "db"))
    kube.archive()
    assert f"--until {first} " in kube.keeper.ok("undelete", "--since", str(first)).err

    kube.keeper.stop()
    kube.keeper.objects(kind="fulls")[0].write_bytes(b"damaged")
    assert f"--at {first - 1} restores the earlier one" in kube.keeper.ok("undelete", "secret/db", "-n", "shop").err


def test_the_newest_deletion_may_not_be_archived_yet(new_fake_kube):
    kube = new_fake_kube()
    words = undelete(kube, "secret/db", "-n", "shop", "--yes")

    def create_and_delete(version):
        kube.add("Secret", "db", data={"a": b64(version)})
        kube.remove(key_of("Secret", "db"))

    create_and_delete("archived")
    kube.archive()
    kube.keeper.stop()
    create_and_delete("newest")
    assert "may lack the newest change" in kube.keeper.fails(HOLE, *words).err and not kube.writes

    def start_keeper(request):
        if request.path.endswith("namespaces?limit=1"):
            kube.keeper.start(wait=False)

    kube.intercept = start_keeper
    kube.keeper.ok(*words)
    assert kube.get("Secret", "db")["data"] == {"a": b64("newest")}


def test_a_deletion_before_a_restore_is_in_an_earlier_timeline(new_fake_kube):
    kube = new_fake_kube()
    kube.add("Secret", "db")
    created = kube.archive()
    kube.remove(key_of("Secret", "db"))
    kube.archive()
    kube.keeper.stop()
    old, until = kube.keeper.living()["timeline"], datetime.now(UTC).isoformat()
    kube.rig.replace(kube.keeper.restore("latest", "restored")[0])
    kube.keeper.ok("backup")
    words = ["undelete", "secret/db", "-n", "shop"]
    found = kube.keeper.ok(*words)
    assert "secret/db" in found.out and old in found.err
    assert "secret/db" in kube.keeper.ok(*words, "--since", str(created + 1), "--until", until).out
    assert "secret/db" in kube.keeper.ok(*words, "--timeline", old).out


def test_a_stored_version_that_is_no_longer_served(new_fake_kube):
    kube = new_fake_kube()
    kube.add("CronJob", "old", apiVersion="batch/v1beta1")
    kube.remove(key_of("CronJob", "old"))
    kube.archive()
    kube.keeper.ok(*undelete(kube, "cronjob/old", "-n", "shop", "--yes"))
    assert kube.get("CronJob", "old")["apiVersion"] == "batch/v1"


def test_kubeconfigs(new_fake_kube):
    kube = new_fake_kube(Tls)
    kube.delete_namespace("shop")
    kube.archive()
    folder = kube.rig.folder
    trusted = {"certificate-authority": "pki/ca.pem"}

    def run(user, cluster=trusted, *more):
        return kube.keeper.run("undelete", "namespace/shop", "--kubeconfig", kube.kubeconfig(user, cluster), *more)

    # The plugin's first token has expired.
    (folder / "plugin.py").write_text(
        "import json, os, pathlib, sys\n"
        "assert json.loads(os.environ['KUBERNETES_EXEC_INFO'])['kind'] == 'ExecCredential'\n"
        "used = pathlib.Path(sys.argv[1])\n"
        "print(json.dumps({'status': {'token': os.environ['TOKEN'] if used.exists() else 'expired'}}))\n"
        "used.touch()\n")
    (folder / "token").write_text("token\n")
    plugin = {"command": sys.executable, "args": [str(folder / "plugin.py"), str(folder / "used")], "env": [{"name": "TOKEN", "value": "token"}]}
    certificate = {"client-certificate-data": b64((folder / "pki/client.pem").read_text()), "client-key": "pki/client.key"}
    for user in ({"tokenFile": "token"}, certificate, {"exec": plugin}):
        accepted = run(user)
        assert accepted.code == 0 and "create   namespace/shop" in accepted.out, accepted

    for refused, code, words in ((run({"token": "wrong"}), UNREACHABLE, "rejects the kubeconfig's credentials"),
                                 (run(None, {}), UNREACHABLE, "certificate"),
                                 (run({"exec": {"command": "./missing", "installHint": "install it"}}), UNREACHABLE, "install it"),
                                 (run(None, trusted, "--context", "x"), USAGE, 'no context "x"; it has c')):
        assert refused.code == code and words in refused.err and len(refused.err.splitlines()) == 1, refused

    kube.objects[key_of("Namespace", "kube-system")]["metadata"]["uid"] = "another"
    assert run(None, trusted, "--yes").code == UNSAFE and not kube.writes
    assert json.loads(run(None, trusted, "--yes", "--allow-other-cluster", "-o", "json").out)["applied"] and kube.get("Namespace", "shop")
