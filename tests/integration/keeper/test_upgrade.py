"""A rolling upgrade: the keeper of an earlier release and this one share a store, and this one takes over its state directory."""
import contextlib
import json
import shutil

import pytest
import rig
from harness.programs import release_program
from test_backup_loss import shift_clock

ONE_SNAPSHOT = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


class Upgrade:
    """Two hosts that trust each other, and what the cluster held after each change."""

    def __init__(self, release, member, first, second, store, monkeypatch):
        self.programs = {"old": release_program(release, "engram-keeper"), "new": rig.KEEPER}
        self.monkeypatch, self.client, self.hosts = monkeypatch, rig.Client(member.url.removeprefix("http://")), (first, second)
        self.states, self.knows_verify = {}, release != "e091f35"
        recipients = first.recipients + second.recipients
        for host, other in ((first, second), (second, first)):
            host.configure(stores=[store], recipients=recipients, member_data_dir=None, more=f"trusted_signers: [{json.dumps(other.signer)}]")

    @contextlib.contextmanager
    def release(self, which):
        if not self.knows_verify:
            for host in self.hosts:
                host.config.write_text(host.config.read_text().replace("    verify: {every: never}\n", ""))
        with self.monkeypatch.context() as patch:
            patch.setattr(rig, "KEEPER", self.programs[which])
            yield

    def change(self):
        revision = self.client.put(f"/key/{len(self.states) % 3}", str(len(self.states)))
        self.states[revision] = self.client.state()[1]
        return revision

    def verify_and_restore(self, host, revisions):
        verified = host.json("verify", "--all", "--deep")
        assert verified["ok"] and not verified["strangers"], verified
        assert len(host.windows()) == 1, "the history was split"
        for revision in revisions:
            folder, _ = host.restore(revision, "restored", "--no-bump")
            server = rig.Member("engram", folder)
            server.name = "default"
            try:
                assert server.start().client().state() == (revision, self.states[revision])
            finally:
                server.kill()
            shutil.rmtree(folder)


@pytest.fixture(params=[pytest.param("e091f35", marks=pytest.mark.slow), pytest.param("4f92a9c7", marks=pytest.mark.slow), "7bbe8a13"])
def upgrade(request, member, new_keeper, store, monkeypatch):
    return Upgrade(request.param, member, new_keeper([member], stores=0), new_keeper([member], stores=0), store, monkeypatch)


def test_daemons_of_both_releases_share_a_store_until_both_are_new(upgrade):
    archived = []
    for releases in (("old", "old"), ("old", "new"), ("new", "new")):
        for which, host in zip(releases, upgrade.hosts, strict=True):
            with upgrade.release(which):
                host.start()
        upgrade.change()
        for which, host in zip(releases, upgrade.hosts, strict=True):
            with upgrade.release(which):
                host.ok("backup")
        archived.append(upgrade.change())
        for host in upgrade.hosts:
            host.archived(archived[-1])
            host.stop()
    assert len({o["writer"] for o in upgrade.hosts[0].json("list", "--all")}) == 2
    upgrade.verify_and_restore(upgrade.hosts[0], archived)


@pytest.mark.parametrize("checkpoints", [0, 3])
def test_the_old_release_deletes_nothing_of_the_new_one_after_its_findings_are_acknowledged(upgrade, checkpoints):
    old, new = upgrade.hosts
    upgrade.change()
    with upgrade.release("old"):
        old.ok("backup")
    theirs = set(new.objects())
    revisions = []
    for _ in range(3):
        revisions.append(upgrade.change())
        new.ok("backup")
    new.start().archived(upgrade.change())
    new.stop()
    for _ in range(checkpoints):
        new.ok("repair")
    before = {path: path.read_bytes() for path in set(new.objects()) - theirs}

    old.configure(cluster_more=ONE_SNAPSHOT)
    with upgrade.release("old"):
        for _ in range(2):
            upgrade.change()
            old.run("backup")
            for command in (["verify", "--acknowledge"], ["prune", "--yes"], ["repair"], ["repair"]):
                print(old.run(*command))
    assert not [path for path, content in before.items() if not path.exists() or path.read_bytes() != content]
    for revision in revisions:
        assert new.restore(revision, f"at-{revision}")[1]["proven"]


def test_a_checkpoint_of_the_old_release_hides_no_pin_of_the_new_one(upgrade):
    old, new = upgrade.hosts
    upgrade.change()
    with upgrade.release("old"):
        old.ok("backup")
    upgrade.change()
    new.configure(policy_more=", roll_ups: [2s, 4s]")
    new.start()
    name = new.json("backup")["name"]
    rig.wait_for("a checkpoint of format 3", lambda: any(new.store().rglob("*.jsonl.3.zst")))
    new.stop()
    new.ok("keep", name)
    with upgrade.release("old"):
        for command in (["repair"], ["verify", "--acknowledge"], ["repair"]):
            old.run(*command)
    assert new.json("describe", name)["pinned"]


def test_checkpoints_of_the_old_release_lose_no_pin_note_or_drill_before_the_new_one_has_any(upgrade):
    old, new = upgrade.hosts
    upgrade.change()
    with upgrade.release("old"):
        theirs = old.json("backup")["name"]
    before = set(new.objects())
    upgrade.change()
    name = new.json("backup")["name"]
    new.ok("keep", name)
    new.ok("keep", theirs)
    new.ok("annotate", name, "before the migration")
    new.ok("drill", "run")
    written = set(new.objects()) - before

    old.configure(cluster_more=ONE_SNAPSHOT)
    shift_clock(old, 3 * 86400)  # so that the new keeper counts as gone, and its log may be shortened
    with upgrade.release("old"):
        for _ in range(3):
            upgrade.change()
            for command in (["backup"], ["verify", "--acknowledge"], ["repair"]):
                print(old.run(*command))
    assert len(list(new.store().rglob("checkpoints/*.jsonl.zst"))) >= 2 and not list(new.store().rglob("*.jsonl.3.zst"))
    assert written <= set(new.objects())
    described = new.json("describe", name)
    assert described["pinned"] and described["note"] == "before the migration" and new.json("describe", theirs)["pinned"]
    assert [one["result"] for one in new.json("drill", "history")] == ["passed"] and new.json("status")[0]["tested"]


@pytest.mark.parametrize("checkpoints", [0, 3])
def test_the_old_release_deletes_nothing_beside_the_new_one_which_keeps_its_pin(upgrade, checkpoints):
    old, new = upgrade.hosts
    pinned = upgrade.change()
    with upgrade.release("old"):
        old.ok("keep", old.json("backup")["name"])
    for _ in range(3):
        upgrade.change()
        new.ok("backup")
    for _ in range(checkpoints):
        new.ok("repair")  # writes one, and shortens the log
    for host in upgrade.hosts:
        host.configure(cluster_more=ONE_SNAPSHOT)

    before = set(new.objects())
    upgrade.change()
    with upgrade.release("old"):
        old.ok("backup")
        assert old.run("prune", "--yes").code != rig.OK
        old.run("repair")
    assert before <= set(new.objects())

    assert new.json("prune", "--shorten", "--yes")
    upgrade.verify_and_restore(new, [pinned, max(upgrade.states)])
