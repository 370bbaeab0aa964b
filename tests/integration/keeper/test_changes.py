"""`changes` and the mass-deletion alarm, on a real server and daemon."""
import shlex
import shutil
import signal

import pytest
from fake_kube import key_of
from generated_history import Workload, deployment, kube_object, secret
from rig import DAMAGED, HOLE, OK, SEED, USAGE, rng, wait_for


@pytest.fixture(autouse=True)
def print_seed():
    print("seed", SEED)


@pytest.fixture(autouse=True)
def no_kubeconfig(monkeypatch):
    """Printed commands are run, and must not find the developer's cluster."""
    monkeypatch.setenv("KUBECONFIG", "/dev/null")


def started(r):
    """A workload whose objects exist before the keeper does: their first versions are in the snapshot only."""
    workload = Workload(r.client, SEED)
    workload.create_namespace("shop", ["web", "cart", "mail"])
    workload.create_namespace("pay", ["api"])
    r.keeper.start()
    return workload


def test_an_accident_is_one_line_among_the_noise_and_raises_the_alarm(new_rig):
    r = new_rig("engram")
    keeper, workload = r.keeper, started(r)
    first = workload.churn(300)
    workload.write([deployment("shop", "web", 40, ready=1), secret("pay", "api-credentials", "hunter2")])
    workload.release(("pay", "api"))
    workload.write([kube_object("ConfigMap", "pay", "<b>\x1b[2J")])
    keeper.archived(workload.write([(f"/registry/pods/shop/{app}-{i}", None) for app in ("web", "cart") for i in range(3)]))
    assert keeper.metric("mass_deletion_objects") == 0 and keeper.json("status")[0]["mass_deletions"] == []
    workload.create_namespace("shop", ["web", "cart", "mail"])  # the pods return, and nothing else differs
    began, ended = workload.delete_namespace("shop")
    keeper.archived(ended)

    result = keeper.json("changes")
    assert [(change["change"], change["what"].split(" (")[0]) for change in result["changes"]] == [
        ("deleted", "namespace/shop and 21 objects in it"), ("created", "configmap/<b>\x1b[2J -n pay"),
        ("changed", "deployment/api -n pay"), ("changed", "secret/api-credentials -n pay")]
    deletion = result["changes"][0]
    assert (deletion["revision"], deletion["last_revision"], deletion["resources"]["pods"]) == (began, ended, 9)
    assert result["changes"][2]["detail"] == "image api:1.40 -> api:1.41"
    assert result["hidden"]["leases_and_events"] >= 150 and result["gaps"] == []
    table = keeper.ok("changes", "--since", "30m").out
    assert f"undo: engram-keeper undelete prod namespace/shop --at {began - 1}" in table
    assert "\x1b" not in table and "hunter2" not in table and "aHVudGVyMg" not in table

    assert len(keeper.json("changes", "-n", "pay", "--kind", "deploy")["changes"]) == 1
    assert len(keeper.json("changes", "--deleted")["changes"]) == 1
    assert keeper.json("changes", "--until", str(first))["changes"] == []
    everything = keeper.json("changes", "--all", "--limit", "5")
    assert len(everything["changes"]) == 5 and everything["omitted"] == everything["events"] - 5
    assert len(keeper.plain("changes", "--store", str(keeper.store()), "--identity", str(keeper.identity), "--trusted-signer", keeper.signer,
                            "-o", "json").json["changes"]) == 4
    assert "invalid time" in keeper.fails(USAGE, "changes", "--since", "yesterday-ish").err
    assert "after" in keeper.fails(USAGE, "changes", "--since", "1m", "--until", "2m").err

    # The six pods were deleted before the namespace, so they do not count.
    wait_for("the whole deletion in status", lambda: [one["objects"] for one in keeper.json("status")[0]["mass_deletions"]] == [22])
    keeper.kill(signal.SIGKILL)
    keeper.start()
    assert keeper.metric("mass_deletion_objects") == 22
    assert "MASS DELETION in prod: 22 objects" in keeper.ok("status").out
    (command,) = keeper.json("status")[0]["mass_deletions"][0]["undo"]
    for printed in (command, deletion["undo"]):
        plan = keeper.plain(*shlex.split(printed)[1:])
        assert plan.code == OK and "3 Secrets" in plan.out, plan
    keeper.stop()
    keeper.leaves_nothing_readable()


def test_what_the_archive_lacks_is_said(new_rig):
    r = new_rig("engram", policy_more=", roll_ups: none")
    keeper, workload = r.keeper, started(r)
    keeper.archived(workload.release())
    damaged = max(keeper.store().rglob("*.seg"))
    keeper.stop()
    lost = workload.release()
    r.client.compact(workload.churn(300))
    keeper.start()
    keeper.archived(workload.write([kube_object("ConfigMap", "pay", "later")]))
    keeper.stop()

    run = keeper.ok("changes", "-o", "json")
    assert [gap["first_revision"] for gap in run.json["gaps"]] == [lost] and "are unknown" in run.err
    content = bytearray(damaged.read_bytes())
    content[-20] ^= 1
    damaged.write_bytes(content)
    run = keeper.fails(DAMAGED, "changes", "-o", "json")
    assert len(run.json["gaps"]) == 2 and [change["what"] for change in run.json["changes"]] == ["configmap/later -n pay"]
    assert [o["name"] for o in keeper.json("list", "--all") if o["damaged"]] == [str(damaged.relative_to(keeper.store()))], "it is recorded"


def test_history_reads_only_the_segments_that_the_index_names(new_rig):
    r = new_rig("engram", policy_more=", roll_ups: none")
    keeper, workload = r.keeper, started(r)
    revisions = []
    for _ in range(2):
        keeper.archived(workload.write([(f"/other/{i}", b"x") for i in range(5100)]))
        unrelated = max(keeper.store().rglob("*.seg"))
        revisions.append(workload.release(("pay", "api")))
        keeper.archived(revisions[-1])
        assert [one["revision"] for one in keeper.json("history", "deploy/api", "-n", "pay")][1:] == revisions
    keeper.stop()
    unrelated.write_bytes(bytes(unrelated.stat().st_size))
    assert len(keeper.json("history", "deploy/api", "-n", "pay")) == 3
    keeper.fails(DAMAGED, "history", "/other/5099")


def test_history_of_a_busy_object_reads_only_its_newest_changes(new_rig):
    r = new_rig("engram", policy_more=", roll_ups: none")
    keeper, workload = r.keeper, started(r)
    keeper.archived(workload.write([(f"/other/{i}", b"x") for i in range(10100)]))
    revisions, draw = [], rng("releases")
    for batch in range(24):
        if batch == 20:  # this version is in a snapshot only
            keeper.stop()
            revisions.append(workload.release(("pay", "api")))
            r.client.compact(workload.churn(300))
            keeper.start()
            wait_for("a snapshot after the gap", lambda lost=revisions[-1]: (keeper.metric("last_full_revision") or 0) > lost)
        revisions += [workload.release(("pay", "api")) for _ in range(draw.randint(1, 3))]
        keeper.archived(revisions[-1])
        if batch == 0:
            oldest = max(keeper.store().rglob("*.seg"))
    keeper.stop()

    def history(limit):
        run = keeper.ok("history", "deploy/api", "-n", "pay", "--limit", str(limit), "-o", "json")
        assert ("older changes are not shown" in run.err) == (limit <= len(revisions)), run
        return [(one["revision"], one["summary"]) for one in run.json]

    wanted = [(revision, f"image api:1.{40 + i} -> api:1.{41 + i}") for i, revision in enumerate(revisions)]
    assert history(1000)[1:] == wanted
    for limit in (1, 7, 20, len(revisions) - 1, len(revisions)):
        assert history(limit) == wanted[-limit:]
    oldest.write_bytes(bytes(oldest.stat().st_size))
    assert history(7) == wanted[-7:]


@pytest.mark.slow
def test_the_daemon_keeps_the_index_current(new_rig):
    r = new_rig("engram", full="10s", policy_more=", roll_ups: none")
    keeper, workload = r.keeper, started(r)
    keeper.archived(workload.write([(f"/other/{i}", b"x") for i in range(10100)]))
    unrelated = max(keeper.store().rglob("*.seg"))
    wait_for("the index", lambda: list(keeper.state_dir.rglob("*.counts")), seconds=120)
    indexed = {path: path.stat().st_ino for path in keeper.state_dir.rglob("*.counts")}
    keeper.archived(revision := workload.release(("pay", "api")))
    wait_for("its update", lambda: {path: path.stat().st_ino for path in keeper.state_dir.rglob("*.counts")} != indexed, seconds=120)
    keeper.stop()
    unrelated.write_bytes(bytes(unrelated.stat().st_size))
    assert keeper.json("history", "deploy/api", "-n", "pay")[-1]["revision"] == revision


def test_where_the_backups_end_and_what_only_a_snapshot_dates_is_said(new_rig):
    r = new_rig("engram")
    keeper, workload = r.keeper, started(r)
    keeper.archived(last := workload.release(("pay", "api")))
    keeper.stop()
    workload.delete_namespace("pay")

    assert f"end at revision {last} " in keeper.ok("changes").err and "end at" not in keeper.ok("changes", "--until", str(last)).err
    run = keeper.ok("history", "deploy/api", "-n", "pay")
    assert [" before 20" in line for line in run.out.splitlines()[1:]] == [True, False] and f"end at revision {last} " in run.err, run
    assert "1 of these versions is known only from snapshots" in keeper.ok("history", "/registry/deployments/pay/api").err


def test_without_an_archive_it_does_not_claim_that_nothing_changed(new_rig):
    r = new_rig("engram", segment=0)
    r.keeper.ok("backup")
    assert "no changes are archived" in r.keeper.fails(HOLE, "changes").err


@pytest.mark.parametrize("bundled", [True, False])
def test_the_undo_command_names_the_kubeconfig_and_runs_as_printed(new_fake_kube, monkeypatch, tmp_path, bundled):
    kube = new_fake_kube()
    admin = shutil.copy(kube.kubeconfig(), tmp_path / "admin.conf")
    kube.add("Namespace", "shop")
    kube.add("Secret", "db")
    kube.delete_namespace("shop")
    kube.archive()
    if bundled:
        kube.keeper.configure(cluster_more=f"bundle: {{paths: [{admin}]}}")
    else:
        monkeypatch.setenv("KUBECONFIG", str(admin))
    assert f"--kubeconfig {admin}" in kube.keeper.ok("history", "secret/db", "-n", "shop").out
    undo = shlex.split(kube.keeper.json("changes", "--deleted")["changes"][0]["undo"])[1:]
    assert "Run again with --yes" in kube.keeper.plain(*undo).out
    assert kube.keeper.plain(*undo, "--yes").code == OK and key_of("Secret", "db") in kube.objects
