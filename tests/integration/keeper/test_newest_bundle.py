"""The bundle that a recovery gets has the files as the keeper saw them last."""
import os
import re
import subprocess
import time

import pytest
import rig
from bucket_rig import use_bucket
from engram_testing import wait_for
from fake_s3 import error
from harness.programs import release_program
from test_what_is_kept import extracted


class Node:
    def __init__(self, r):
        self.rig, self.keeper, self.manifest = r, r.keeper, r.folder / "manifests/etcd.yaml"
        self.manifest.parent.mkdir()
        self.keeper.configure(cluster_more=f"bundle: {{paths: [{self.manifest.parent}], every: 24h}}")
        self.set_image("old")
        self.keeper.start()
        self.await_bundled()

    def set_image(self, tag):
        self.manifest.write_text(f"kind: Pod\nspec: {{containers: [{{image: 'etcd:{tag}'}}]}}\n")

    def add_scheduler(self):
        manifest = self.manifest.with_name("kube-scheduler.yaml")
        manifest.write_text("kind: Pod\nspec: {containers: [{command: [kube-scheduler]}]}\n")
        self.keeper.ok("bundle", "take")
        return manifest

    def is_incomplete(self):
        return "is incomplete" in self.keeper.run("status").out

    def await_bundled(self):
        wait_for("a bundle", lambda: any(one["kind"] == "bundle" for one in self.keeper.json("list")))
        wait_for("the present manifest", lambda: extracted(self.keeper, self.manifest.name) == [self.manifest.read_text()] or time.sleep(1), seconds=90)

    def await_timelines(self, count):
        wait_for(f"{count} timelines", lambda: len({one["timeline"] for one in self.keeper.json("list")}) == count)

    def restore(self, timelines=2):
        self.keeper.ok("backup")
        self.rig.replace(self.keeper.restore("latest", "restored")[0])
        self.await_timelines(timelines)

    def restart_with_a_new_image(self):
        self.keeper.kill()
        self.set_image("new")
        self.keeper.start(wait=False)


@pytest.mark.parametrize("release", [None, pytest.param("4f92a9c7", marks=pytest.mark.slow)])
def test_after_a_restore_and_a_restart(new_rig, monkeypatch, release):
    with monkeypatch.context() as earlier:
        if release:
            earlier.setattr(rig, "KEEPER", release_program(release, "engram-keeper"))
        node = Node(new_rig("engram"))
        for _ in range(25):  # so that the first timeline has the longer log
            node.keeper.ok("bundle", "take")
        node.restore()
        node.keeper.ok("bundle", "take")
    node.restart_with_a_new_image()
    node.await_bundled()


@pytest.mark.slow
def test_after_a_restart_while_the_store_refused_uploads(new_rig, s3):
    def await_spooled(count):
        wait_for(f"{count} bundles in the spool", lambda: len(list(node.keeper.state_dir.rglob("*.tar.zst.age.facts"))) == count)

    r = new_rig("engram")
    use_bucket(r, s3.url)
    node = Node(r)
    await_spooled(0)
    s3.quirk = lambda request: error(403, "AccessDenied") if request.method == "PUT" else None
    for count in (1, 2, 3):
        node.set_image(count)
        await_spooled(count)
    node.restart_with_a_new_image()
    await_spooled(4)
    s3.quirk = lambda request: None
    await_spooled(0)
    node.await_bundled()


@pytest.mark.slow
def test_after_the_host_stalled(new_rig, tmp_path):
    node, trace = Node(new_rig("engram")), tmp_path / "trace"
    slow_file = ["-P", node.manifest, "-e", "inject=close:delay_enter=2s"]
    with subprocess.Popen(["strace", "-fqq", "-o", trace, "-p", str(node.keeper.daemon.pid), *slow_file]) as strace:
        try:
            wait_for("a slow look at the files", lambda: trace.exists() and "DELAYED" in trace.read_text())
        finally:
            strace.terminate()
    node.set_image("new")
    node.await_bundled()


@pytest.mark.slow
@pytest.mark.parametrize("then_restored", [False, True])
def test_after_the_real_cluster_has_returned(new_rig, then_restored):
    r = new_rig("engram")
    node = Node(r)
    scheduler = node.add_scheduler()
    r.keeper.stored()
    r.member.kill()
    wiped = r.on(r.folder / "empty", port=r.member.client_port, token="other")
    node.await_timelines(2)
    node.set_image("new")
    node.await_bundled()
    away = r.folder / ("elsewhere" if then_restored else "manifests.stopped") / scheduler.name
    os.renames(scheduler, away)
    wiped.kill()
    r.keeper.archived(r.member.start().client().put("/a", "1"))
    r.keeper.ok("backup")
    if then_restored:
        node.restore(timelines=3)
        away.rename(scheduler)
    node.await_bundled()


def test_after_the_real_cluster_has_returned_without_a_daemon(new_rig):
    r = new_rig("engram", segment=0)
    node = Node(r)
    r.keeper.stop()
    r.member.kill()
    wiped = r.on(r.folder / "empty", port=r.member.client_port, token="other")
    r.keeper.fails(rig.UNPROVEN, "backup")
    node.set_image("new")
    r.keeper.ok("bundle", "take")
    wiped.kill()
    r.member.start()
    r.keeper.ok("backup")
    assert extracted(r.keeper, node.manifest.name) == [node.manifest.read_text()]


@pytest.mark.slow
def test_a_file_that_changes_all_the_time_does_not_hold_other_changes_back(new_rig):
    def renew():
        node.manifest.with_name("client.conf").write_text(f"kind: Config\ncurrent-context: c{time.time_ns()}\n")

    node = Node(new_rig("engram"))
    renew()
    node.set_image("new")
    wait_for("the new manifest", lambda: extracted(node.keeper, node.manifest.name) == [node.manifest.read_text()] or renew() or time.sleep(1),
             seconds=90)


@pytest.mark.slow
def test_a_manifest_that_is_moved_away_for_a_restore_stays_bundled(new_rig, tmp_path):
    node = Node(new_rig("engram"))
    scheduler = node.add_scheduler()
    away = scheduler.rename(tmp_path / "away")
    node.restore()
    node.set_image("new")
    time.sleep(20)  # several looks at the files
    assert extracted(node.keeper, scheduler.name) and not node.is_incomplete()
    away.rename(scheduler)
    node.await_bundled()


@pytest.mark.parametrize("intended", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_a_bundle_that_lost_a_program_is_incomplete(new_rig, tmp_path, intended):
    node = Node(new_rig("engram"))
    scheduler = node.add_scheduler()
    away = scheduler.rename(tmp_path / "away")
    node.restart_with_a_new_image()
    wait_for("the risk", node.is_incomplete)
    assert extracted(node.keeper, scheduler.name)
    if intended:
        node.keeper.ok("annotate", re.search(r"\S+/bundles/\S+", node.keeper.ok("bundle", "take").err)[0], "it runs elsewhere now")
    else:
        away.rename(scheduler)
    node.await_bundled()
    assert bool(extracted(node.keeper, scheduler.name)) != intended
    wait_for("the end of the risk", lambda: not node.is_incomplete())


@pytest.mark.slow
def test_a_deleted_key_causes_no_bundle_and_delays_none(new_rig):
    node = Node(new_rig("engram"))
    key = node.manifest.with_name("ca.key")
    subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", key], check=True)
    wait_for("the new key", lambda: extracted(node.keeper, key.name) or time.sleep(1), seconds=90)
    scheduler = node.add_scheduler()
    key.unlink()
    os.renames(scheduler, f"{scheduler.parent}.stopped/{scheduler.name}")
    node.restore()
    time.sleep(20)  # several looks at the files
    assert extracted(node.keeper, key.name)
    node.set_image("new")
    node.await_bundled()
