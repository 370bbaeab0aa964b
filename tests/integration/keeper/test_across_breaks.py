"""Reading commands reach across restores without --timeline, and mark each break."""
import re
import shlex
from datetime import UTC, datetime

import yaml
from generated_history import Workload, deployment, kube_object, secret
from rig import DAMAGED, OK, UNPROVEN, UNSAFE, wait_for
from test_reverts import put_back, save_copy

WEB = ("deploy/web", "-n", "shop")


def follow_into_timeline(r, count):
    wait_for("a snapshot of the new timeline", lambda: len(found := r.keeper.windows()) == count and found[-1]["windows"], seconds=120)


def run_printed(keeper, command):
    run = keeper.plain(*shlex.split(command)[1:])
    assert run.code == OK, run
    return run.out


def test_history_fails_rather_than_leave_out_an_earlier_timeline(new_rig):
    r = new_rig("engram")
    keeper = r.keeper
    keeper.ok("backup")
    keeper.start().archived(old := r.client.put("/plain", "old"))
    segments = keeper.objects(kind="archive")
    r.replace(keeper.restore(old, "restored")[0])
    follow_into_timeline(r, 2)
    keeper.archived(r.client.put("/plain", "new"))
    keeper.stop()
    for segment in segments:
        segment.unlink()
    refused = keeper.fails(DAMAGED, "history", "/plain")
    assert "cannot read the earlier timeline" in refused.err and not refused.out
    assert keeper.json("history", "/plain", *re.search("`(--timeline .*?)`", refused.err)[1].split())


def test_history_and_changes_go_on_before_a_restore(new_rig):
    r = new_rig("engram")
    keeper, write = r.keeper, Workload(r.client, 1).write
    first = write([kube_object("Namespace", "", "shop"), deployment("shop", "web", 1)])
    keeper.start()
    good = write([deployment("shop", "web", 2)])
    bad = write([deployment("shop", "web", 3)])
    write([secret("shop", "lost", "hunter2"), secret("shop", "gone", "hunter2")])
    r.client.put("/plain", "old")
    keeper.archived(last := write([(secret("shop", "gone", "")[0], None)]))
    before = datetime.now(UTC).isoformat()
    r.replace(keeper.restore(good, "restored")[0])
    follow_into_timeline(r, 2)
    assert "image web:1.2 -> web:1.1" in keeper.ok("undelete", *WEB, "--revert", "--change", str(good)).out
    assert "undone already" in keeper.ok("undelete", *WEB, "--revert", "--change", str(bad)).out
    keeper.archived(newest := Workload(r.client, 1).write([deployment("shop", "web", 4)]))
    old, new = (one["timeline"] for one in keeper.windows())

    versions = keeper.json("history", *WEB)
    assert [(one["timeline"], one["revision"]) for one in versions] == [(old, first), (old, good), (old, bad), (new, good), (new, newest)]
    ((mark,),) = (one["breaks_after"] for one in versions if "breaks_after" in one)
    assert versions[2]["breaks_after"] == [mark] and mark["before"]["revision"] == last < mark["after"]["revision"] < newest
    lines = keeper.ok("history", *WEB).out.splitlines()
    assert [line.split()[0] for line in lines[1:]] == [str(first), str(good), str(bad), "--", str(good), str(newest)]
    assert mark["text"] in lines[4] and mark["text"] in keeper.ok("history", *WEB, "--diff").out
    for limit, wanted in ((2, versions[-2:]), (3, versions[-3:])):
        run = keeper.ok("history", *WEB, "--limit", str(limit), "-o", "json")
        assert run.json == wanted and run.err.count("older changes are not shown") == 1
    assert "older changes" not in keeper.ok("history", *WEB, "--limit", "5").err
    assert keeper.json("history", *WEB, "--timeline", new) == versions[3:]
    assert [one["revision"] for one in keeper.json("history", *WEB, "--until", before)] == [first, good, bad]
    assert [one["revision"] for one in keeper.json("history", *WEB, "--until", versions[1]["not_after"])][:2] == [first, good]
    assert re.search(r"^- .*web:1.3\n\+ .*web:1.4$", keeper.ok("history", *WEB, "--show", f"{bad},{newest}").out, re.M)
    assert yaml.safe_load(keeper.ok("history", *WEB, "--show", str(good)).out)["metadata"]["name"] == "web"

    for name in (("secret/lost", "-n", "shop"), ("/plain",)):
        run = keeper.ok("history", *name)
        assert re.search(r"created.*\n-- break in history.*\n.*no version of it after that", run.out) and "no version" not in run.err
    assert "create   secret/gone" in run_printed(keeper, re.search("`(.*)` shows", keeper.ok("history", "secret/gone", "-n", "shop").out)[1])

    changes = keeper.json("changes")
    assert changes["breaks"] == [{**mark, "position": 1}] and changes["gaps"] == []
    assert [one["timeline"] for one in changes["changes"]] == [new] + [old] * (len(changes["changes"]) - 1)
    (deletion,) = (one for one in changes["changes"] if one["change"] == "deleted")
    assert "create   secret/gone" in run_printed(keeper, deletion["undo"])
    assert re.search(r"web:1.4\n.*\n-- break in history.*\n.*deleted  secret/gone", keeper.ok("changes").out)
    fewer = keeper.json("changes", "--limit", "2")
    assert fewer["changes"] == changes["changes"][:2] and fewer["omitted"] == len(changes["changes"]) - 2
    assert keeper.json("changes", "--until", before)["changes"] == changes["changes"][1:]
    assert keeper.json("changes", "--since", mark["after"]["time"], "--timeline", new)["breaks"] == []

    revert = ("undelete", *WEB, "--revert", "--change")
    for change in (good, bad):  # a conflict with what came after the restore, and not with what that discarded
        assert f"the later change of revision {newest} also touched" in keeper.fails(UNSAFE, *revert, str(change)).out
    assert "after the break" in lines[5]

    assert mark["text"] in keeper.ok("diff", versions[2]["not_after"], "latest", *WEB).err
    until = re.search(r"run again with --until (\S+)", keeper.run("undelete", "--since", "1h").err)[1]
    assert "create   secret/gone" in keeper.ok("undelete", "--since", "1h", "--until", until, "--list").out


def settings(name="settings", **data):
    return kube_object("ConfigMap", "shop", name, metadata={"uid": name}, data=data)


def test_after_a_disk_revert_each_change_is_listed_once(new_rig):
    r = new_rig("engram")
    keeper, name = r.keeper, ("configmap/settings", "-n", "shop")

    def write(*objects):
        return Workload(r.member.client(), 1).write(list(objects))

    keeper.start()
    doomed = [settings(f"doomed-{number}") for number in range(5)]
    write(kube_object("Namespace", "", "shop"), *doomed)
    shared = [write(settings(a=value), ("/plain", value.encode())) for value in "123"]
    keeper.archived(shared[-1])
    save_copy(r, "image")
    lost = [write(settings(a="3", lost=value)) for value in "12345"]
    keeper.archived(lost[-1])
    keeper.stop()
    put_back(r, "image")
    kept = [write(settings(a="3", kept=value)) for value in "12"]
    deletion = write(*((key, None) for key, _ in doomed))
    keeper.start(wait=False)
    follow_into_timeline(r, 2)
    keeper.archived(newest := write(settings("later")))
    old, new = (one["timeline"] for one in keeper.windows())

    versions = keeper.json("history", *name)
    assert [(one["timeline"], one["revision"]) for one in versions] == [(old, one) for one in shared + lost] + [(new, one) for one in [shared[-1], *kept]]
    assert [number for number, one in enumerate(versions) if one.get("taken_over")] == [8]
    assert keeper.json("history", *name, "--limit", "4") == versions[-4:]
    assert keeper.ok("history", *name).out.count("after the break") == 1
    assert [(one["revision"], "taken_over" in one) for one in keeper.json("history", "/plain")] == [*((one, False) for one in shared), (shared[-1], True)]

    changes = keeper.json("changes", "--all")
    after = [one for one in changes["changes"] if one["timeline"] == new]
    assert changes["gaps"] == [] and [(one["revision"], "in_snapshot_only" in one) for one in after] == [
        (newest, False), *[(deletion, True)] * 5, (kept[1], True), (kept[0], True)]
    (burst,) = keeper.json("changes", "--deleted")["changes"]
    assert "5 ConfigMaps" in burst["what"] and "doomed-4" in run_printed(keeper, burst["undo"] + " --list")
    assert "between the break and this time" in keeper.ok("changes").out

    revert = ("undelete", *name, "--revert", "--change")
    assert kept[1] == lost[1] and sorted(re.findall(r"--timeline (\S+)", keeper.fails(UNPROVEN, *revert, str(kept[1])).err)) == sorted([old, new])
    assert "kept" in keeper.ok(*revert, str(kept[1]), "--timeline", new).out
    keeper.ok(*revert, str(shared[-1]))


def test_changes_between_a_break_and_a_compaction_are_a_gap(new_rig):
    r = new_rig("engram")
    r.keeper.start().archived(r.client.put("/before", ""))
    r.keeper.stop()
    r.replace(r.keeper.restore("latest", "restored")[0])
    hidden = r.client.put("/hidden", "")
    r.client.compact(compacted := r.client.put("/other", ""))
    r.client.put("/seen", "")
    r.keeper.start(wait=False)
    follow_into_timeline(r, 2)
    r.keeper.archived(r.client.put("/archived", ""))
    changes = r.keeper.json("changes", "--all")
    assert [(gap["first_revision"], gap["last_revision"]) for gap in changes["gaps"]] == [(hidden, compacted)]
    assert [one["key"] for one in changes["changes"]] == ["/archived", "/seen", "/before"]


def test_a_revision_that_two_timelines_have_names_no_version(new_rig):
    r = new_rig("engram")
    r.keeper.start()
    revisions = []
    for release in (1, 2):
        revisions.append(Workload(r.client, 1).write([deployment("shop", "web", release)]))
        follow_into_timeline(r, release)
        for _ in range(10 if release == 1 else 1):
            last = r.client.put("/other", "")
        r.keeper.archived(last)
        if release == 1:
            r.member.wipe()
            r.client = r.member.start().client()
    assert [one["revision"] for one in r.keeper.json("history", *WEB)] == revisions == [2, 2]
    choices = re.findall(r"--timeline (\S+)", r.keeper.fails(UNPROVEN, "history", *WEB, "--show", "2").err)
    shown = {name: re.search(r"web:1\.(\d)", r.keeper.ok("history", *WEB, "--show", "2", "--timeline", name).out)[1] for name in choices}
    assert shown == dict(zip((one["timeline"] for one in r.keeper.windows()), "12", strict=True))
