"""Stores and state directories of earlier releases open whole, and backups into them go on. See tests/data/keeper/README.md."""
import json
import re
import shutil
import tarfile

import pytest
from engram_testing import RECORDED_PORTS
from rig import ROOT, Keeper, Member, compare, scratch
from test_backup_loss import shift_clock


class Golden:
    def __init__(self, folder, archive):
        self.folder, self.archive = folder, archive
        with tarfile.open(ROOT / f"tests/data/keeper/{archive}.tar.xz") as tar:
            tar.extractall(folder, numeric_owner=True, members=[self.owned(member) for member in tar])
        self.expected = json.loads((folder / "expected.json").read_text())
        self.points = {point["what"]: point for point in self.expected["points"]}
        self.member = Member("engram", folder / "cluster")
        self.keeper = Keeper(folder / "keeper", self.member.url, stores=0, segment=0.1)
        self.keeper.configure(stores=[{"name": name, "type": "file", "path": str(folder / name)} for name in ("store0", "store1")],
                              state_dir=folder / "state", sign=folder / "sign", identity=folder / "identity",
                              recipients=self.expected["recipients"], more=f"trusted_signers: {json.dumps(self.expected['signers'])}")

    @staticmethod
    def owned(member):
        member.uid = member.gid = -1  # whoever runs the test
        return member

    def stored_points(self):
        return [point for point in self.expected["points"] if point["what"] != "spooled"]

    def verifies(self):
        verified = self.keeper.json("verify", "--all", "--deep")
        assert verified["ok"] and not verified["strangers"], verified

    def restores(self, point, *flags):
        folder, _ = self.keeper.restore(point["revision"], "restored", "--no-bump", "--timeline", point["timeline"], *flags)
        member = Member("engram", folder)
        member.name = "default"
        try:
            revision, keys = member.start().client().state()
        finally:
            member.kill()
        shutil.rmtree(folder)
        assert revision == point["revision"]
        compare({key: tuple(value) for key, value in point["keys"].items()}, keys, point["what"])


@pytest.fixture(params=["format1", pytest.param("format1-beb01ac", marks=pytest.mark.slow), "format2-7bbe8a13", "format3",
                        pytest.param("format2-e091f35", marks=pytest.mark.slow), pytest.param("format2-4f92a9c7", marks=pytest.mark.slow),
                        pytest.param("format2", marks=pytest.mark.slow), pytest.param("format2-hashed-timelines", marks=pytest.mark.slow)])
def golden(request, cleanup, adopt):
    made = Golden(cleanup.enter_context(scratch()), request.param)
    adopt(made.member)
    cleanup.callback(made.keeper.kill)
    return made


def test_it_verifies_and_restores_without_its_state_directory(golden):
    golden.keeper.configure(state_dir=golden.folder / "new-state")
    golden.verifies()
    objects = golden.keeper.json("list", "--all")
    assert len({o["timeline"] for o in objects}) == len({o["writer"] for o in objects}) == 2
    assert {o["level"] for o in objects} == {0, 1, 2}
    pinned = golden.keeper.json("describe", golden.expected["pinned"])
    assert pinned["pinned"] and pinned["note"] == "before the upgrade", pinned
    assert (pinned["name"] == golden.expected["pinned"]) == (golden.archive == "format3"), "earlier formats rename what they re-wrap"
    for number, point in enumerate(golden.stored_points()):
        golden.restores(point, "--from", f"store{number % 2}")
    golden.keeper.ok("bundle", "extract", "--into", str(golden.folder / "files"))
    assert [path.read_text() for path in (golden.folder / "files").rglob("admin.txt")] == ["a file of the control plane\n"]


def test_after_a_repair_it_restores_without_any_log(golden):
    keeper = golden.keeper
    listed = keeper.json("list", "--all")
    for _ in range(3):
        assert keeper.json("repair")["checkpoint"]
    golden.verifies()
    assert [o for o in keeper.json("list", "--all") if not o["pruned"]] == [o for o in listed if not o["pruned"]]

    keeper.configure(state_dir=golden.folder / "new-state")
    for folder in [*golden.folder.glob("store?/prod/*/*/log"), *golden.folder.glob("store?/prod/checkpoints")]:
        shutil.rmtree(folder)
    for number, point in enumerate(golden.stored_points()):
        golden.restores(point, "--from", f"store{number % 2}")
    assert keeper.living()["timeline"] == golden.points["newest stored"]["timeline"]


def test_backups_go_on_and_a_prune_keeps_what_it_should(golden):
    keeper = golden.keeper
    writer = (keeper.state_dir / "writer").read_text()
    # The keeper calls the old cluster's member at the address that the store records.
    recorded = (path.read_bytes() for path in golden.folder.glob("store0/**/*") if path.is_file())
    assert {int(port) for data in recorded for port in re.findall(rb'client_urls":\["http://127.0.0.1:(\d+)', data)} <= RECORDED_PORTS
    client = golden.member.start().client()
    keeper.start()
    keeper.archived(client.put("/new", "archived"))
    keeper.stop()
    client.put("/new", "in a snapshot")
    keeper.ok("backup")
    revision, keys = client.state()
    newest = {"what": "new", "timeline": golden.points["spooled"]["timeline"], "revision": revision, "keys": keys}
    assert (keeper.state_dir / "writer").read_text() == writer, "the old log was not continued"
    assert golden.points["spooled"]["revision"] in [o["last_revision"] for o in keeper.json("list") if o["kind"] == "full"]

    # A silence counts for one day of the window, so this holds on any date.
    keeper.configure(cluster_more="retention: {window: 30d}")
    keeper.ok("prune", "--yes", "--clock-is-right")
    golden.verifies()
    for point in [*golden.expected["points"], newest]:
        golden.restores(point)

    keeper.configure(cluster_more="retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}")
    assert keeper.json("prune", "--shorten", "--yes", "--clock-is-right")
    golden.verifies()
    for point in (golden.points["pinned"], newest):
        golden.restores(point)


@pytest.mark.parametrize("golden", ["format2-7bbe8a13"], indirect=True)
def test_nothing_expires_by_a_guess_at_the_retention_of_lost_keepers(golden):
    keeper = golden.keeper
    keeper.configure(state_dir=golden.folder / "new-state",
                     cluster_more="retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}")
    shift_clock(keeper, 3 * 86400)
    planned = keeper.ok("prune", "--clock-is-right", "-o", "json")
    assert planned.json == [] and "no backup expires" in planned.err
    assert keeper.json("prune", "--shorten", "--yes", "--clock-is-right")
    assert "no backup expires" not in keeper.ok("prune", "--clock-is-right").err
