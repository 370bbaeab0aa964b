"""A rolling upgrade: the keeper of an earlier release and this one share a store, and take over each other's state directories."""
import contextlib
import json
import shutil

import pytest
import rig
from harness.programs import release_program

ONE_SNAPSHOT = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


class Upgrade:
    """Two hosts that trust each other, and what the cluster held after each change."""

    def __init__(self, release, member, first, second, store, monkeypatch):
        self.programs = {"old": release_program(release, "engram-keeper"), "new": rig.KEEPER}
        self.monkeypatch, self.client, self.hosts = monkeypatch, rig.Client(member.url.removeprefix("http://")), (first, second)
        self.states = {}
        recipients = first.recipients + second.recipients
        for host, other in ((first, second), (second, first)):
            host.configure(stores=[store], recipients=recipients, more=f"trusted_signers: [{json.dumps(other.signer)}]")

    @contextlib.contextmanager
    def release(self, which):
        with self.monkeypatch.context() as patch:
            patch.setattr(rig, "KEEPER", self.programs[which])
            yield

    def change(self):
        revision = self.client.put(f"/key/{len(self.states) % 3}", str(len(self.states)))
        self.states[revision] = self.client.state()[1]
        return revision

    def both_verify_and_restore(self, revisions):
        for which, host in zip(("old", "new"), self.hosts, strict=True):
            with self.release(which):
                verified = host.json("verify", "--all", "--deep")
                assert verified["ok"] and not verified["strangers"], (which, verified)
                assert len(host.windows()) == 1, "the history was split"
                for revision in revisions:
                    folder, _ = host.restore(revision, "restored", "--no-bump")
                    server = rig.Member("engram", folder)
                    server.name = "default"
                    try:
                        assert server.start().client().state() == (revision, self.states[revision]), which
                    finally:
                        server.kill()
                    shutil.rmtree(folder)


@pytest.fixture(params=["e091f35", "4f92a9c7"])
def upgrade(request, member, new_keeper, store, monkeypatch):
    return Upgrade(request.param, member, new_keeper([member], stores=0), new_keeper([member], stores=0), store, monkeypatch)


def test_daemons_of_both_releases_share_a_store_and_change_places(upgrade):
    archived = []
    for releases in (("old", "new"), ("new", "old")):
        for which, host in zip(releases, upgrade.hosts, strict=True):
            with upgrade.release(which):
                host.start()
        upgrade.change()
        for which, host in zip(reversed(releases), upgrade.hosts, strict=True):
            with upgrade.release(which):  # the command of one release calls the daemon of the other
                host.ok("backup")
        archived.append(upgrade.change())
        for host in upgrade.hosts:
            host.archived(archived[-1])
            host.stop()
    assert len({o["writer"] for o in upgrade.hosts[0].json("list", "--all")}) == 2
    upgrade.both_verify_and_restore(archived)


@pytest.mark.parametrize(("pins", "prunes"), [("old", "new"), ("new", "old")])
def test_a_prune_by_one_release_keeps_the_pin_of_the_other(upgrade, pins, prunes):
    first, second = upgrade.hosts
    for _ in range(3):
        for which, host in ((pins, first), (prunes, second)):
            upgrade.change()
            with upgrade.release(which):
                host.ok("backup")
    with upgrade.release(pins):
        oldest = min(first.json("list"), key=lambda o: o["last_revision"])
        first.ok("keep", oldest["name"])
        first.ok("repair")  # writes a checkpoint
    second.configure(cluster_more=ONE_SNAPSHOT)
    with upgrade.release(prunes):
        assert second.json("prune", "--yes")
        second.ok("repair")
    upgrade.both_verify_and_restore([oldest["last_revision"], max(upgrade.states)])
