"""With the default settings, "protected" means that a drill has passed with the present set-up."""
import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from engram_testing import wait_for
from rig import ENGRAM, KEEPER, KEY, UNPROVEN, Keeper, Rig, encrypted
from test_backup_loss import add_store, shift_clock

NewRig = Callable[..., Rig]
SECRET = "/registry/secrets/default/a"


def status(keeper: Keeper) -> Any:
    return keeper.json("status")[0]


def risks(keeper: Keeper) -> str:
    return "; ".join(status(keeper)["risks"])


def phases(keeper: Keeper) -> dict[str, str]:
    return {phase["name"]: phase["text"] for phase in keeper.json("drill", "run")["phases"]}


def encryption_config(name: str, secret: str) -> str:
    providers = [{"aescbc": {"keys": [{"name": name, "secret": secret}]}}]
    return json.dumps({"kind": "EncryptionConfiguration", "resources": [{"resources": ["secrets"], "providers": providers}]})


@pytest.fixture
def r(new_rig: NewRig) -> Rig:
    made = new_rig("engram", segment=0)
    made.keeper.configure(self_checks=True)
    made.client.put("/a", "1")
    return made


def test_the_daemon_drills_and_verifies_at_once_and_again_for_a_new_store(r: Rig) -> None:
    keeper = r.keeper
    keeper.ok("backup")
    assert keeper.json("drill", "history") == [] and status(keeper)["proof"] == "untested: no drill yet"
    keeper.fails(UNPROVEN, "status", "--check")
    keeper.start()
    wait_for("protection", lambda: keeper.metric("protected") == 1)
    assert "restored and served" in keeper.ok("status", "--check").out
    wait_for("the verification", lambda: "read back all that a store keeps" in keeper.log())
    keeper.stop()

    add_store(keeper, "second")
    keeper.ok("copy")
    assert status(keeper)["protected"] and status(keeper)["proof"] == "untested: the set-up has changed"
    shift_clock(keeper, 3600)
    assert "no drill has passed with store second" in risks(keeper)
    keeper.env = None
    keeper.start()
    wait_for("the second drill", lambda: keeper.metric("tested") == 1)
    assert [one["result"] for one in keeper.json("drill", "history")] == ["passed", "passed"]


def test_an_upgrade_keeps_its_verdict_for_an_hour_and_restarts_do_not_prolong_that(r: Rig) -> None:
    keeper = r.keeper
    keeper.ok("backup")
    (keeper.state_dir / "clusters/prod/tested.json").unlink()  # release 0.3 has none
    keeper.ok("backup")
    assert status(keeper)["protected"] and not status(keeper)["tested"]
    shift_clock(keeper, 3600)
    keeper.ok("backup")
    assert "no drill has passed" in risks(keeper)


def test_keepers_that_share_a_store_run_one_drill_which_serves_one_without_an_identity(new_rig: NewRig) -> None:
    r = new_rig("engram")
    one = r.keeper
    others = [r.another_keeper(name) for name in ("two", "three")]
    for keeper in (one, *others):
        keeper.configure(self_checks=True, stores=one.stores, sign=one.sign, recipients=one.recipients, identity=one.identity)
        keeper.ok("backup")
    keepers = sorted((one, *others), key=lambda keeper: keeper.json("backup")["name"].split("/")[2])
    keepers[-1].configure(identity=None)
    for keeper in keepers:
        keeper.start(wait=False)
    wait_for("protection", lambda: all(keeper.metric("protected") == 1 for keeper in keepers))
    assert len(one.json("drill", "history")) == 1
    assert "a drill failed" not in keepers[-1].log()


def test_a_store_whose_newest_snapshot_is_damaged_does_not_count_as_drilled(r: Rig) -> None:
    add_store(r.keeper, "second")
    r.keeper.ok("backup")
    (copy,) = r.keeper.objects(1, "fulls")
    damaged = bytearray(copy.read_bytes())
    damaged[-1] ^= 1
    copy.chmod(0o600)
    copy.write_bytes(damaged)
    assert "does not count for store second" in r.keeper.ok("drill", "run").err
    assert "the newest snapshot is damaged" in risks(r.keeper)


def test_an_identity_that_opens_nothing_is_a_risk_and_a_missing_one_is_named(r: Rig) -> None:
    r.keeper.ok("backup")
    r.keeper.ok("drill", "run")
    r.keeper.identity.unlink()
    assert "UNKNOWN: the keys cannot be used" in r.keeper.fails(KEY, "status").out
    r.keeper.plain("keys", "generate", "--identity", str(r.keeper.identity))
    assert "no identity in identity_file belongs to a recipient" in risks(r.keeper)


def test_a_drill_of_an_older_point_does_not_end_a_failure(r: Rig) -> None:
    r.keeper.configure(cluster_more="drill: {known_keys: [/a]}")
    earlier = r.client.revision()
    r.client.delete("/a")
    r.keeper.ok("backup")
    r.keeper.fails(UNPROVEN, "drill", "run")
    r.keeper.ok("drill", "run", "--to", str(earlier))
    assert "the last drill failed" in risks(r.keeper)
    r.keeper.configure(cluster_more="")
    r.keeper.ok("drill", "run")
    r.keeper.ok("status", "--check")


def test_encrypted_values_need_their_key_in_a_bundle_or_a_persons_word(r: Rig) -> None:
    keeper = r.keeper
    keeper.ok("backup")
    keeper.ok("drill", "run")
    r.client.put(SECRET, "k8s:enc:aescbc:v1:k:" + "y" * 48)
    keeper.ok("backup")
    assert "no bundle has the key" in risks(keeper) and "no drill has passed with key k8s:enc:aescbc:v1:k:" in risks(keeper)
    keeper.fails(UNPROVEN, "drill", "run")
    keeper.configure(cluster_more="encryption_key_elsewhere: true")
    assert phases(keeper)["decryption configuration"] == "not checked: the key is kept elsewhere"
    assert "key kept elsewhere" in keeper.ok("status", "--check").out


def test_a_bundled_key_with_the_right_name_and_another_secret_is_no_protection(r: Rig) -> None:
    config, ours, theirs = r.folder / "encryption.json", "A" * 43 + "=", "B" * 42 + "A="

    def bundle(secret: str) -> None:
        config.write_text(encryption_config("key1", secret))
        r.keeper.ok("bundle", "take")

    r.keeper.configure(cluster_more=f"bundle: {{paths: [{config}]}}")
    r.client.put(SECRET, encrypted("key1", ours))
    bundle(theirs)
    r.keeper.ok("backup")
    failed = r.keeper.fails(UNPROVEN, "drill", "run").out
    assert "the secret of k8s:enc:aescbc:v1:key1: does not decrypt 1 value" in failed and SECRET not in failed
    r.keeper.fails(UNPROVEN, "status", "--check")
    bundle(ours)
    r.keeper.ok("drill", "run")
    r.keeper.ok("status", "--check")


def test_no_text_of_a_users_value_reaches_a_store_and_any_api_servers_key_is_needed(r: Rig) -> None:
    keeper, config, secret = r.keeper, r.folder / "encryption.json", "A" * 43 + "="
    r.client.put("/app/text", "k8s:enc:aescbc:v1:hunter2:and more text")
    r.client.put("/registry/other", "k8s:enc:user:hunter2:x:")
    keeper.ok("backup")
    keeper.ok("drill", "run")
    keeper.ok("status", "--check")

    r.client.put("/custom/secrets/default/a", encrypted("hunter2", secret))
    keeper.ok("backup")
    keeper.fails(UNPROVEN, "drill", "run")
    assert "no bundle has the key" in risks(keeper)
    assert not [path for path in keeper.store().rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]

    config.write_text(encryption_config("hunter2", secret))
    keeper.configure(cluster_more=f"bundle: {{paths: [{config}]}}")
    keeper.ok("bundle", "take")
    keeper.ok("drill", "run")
    keeper.ok("status", "--check")


def test_a_replaced_secret_needs_a_drill_and_each_point_gets_the_one_that_opens_it(r: Rig) -> None:
    keeper, config, old, new = r.keeper, r.folder / "encryption.json", "A" * 43 + "=", "B" * 42 + "A="

    def bundle(secret: str) -> Any:
        config.write_text(encryption_config("key1", secret))
        keeper.ok("bundle", "take")
        return [one["name"] for one in keeper.json("list") if one["kind"] == "bundle"][-1]

    keeper.configure(cluster_more=f"bundle: {{paths: [{config}]}}")
    first = bundle(old)
    r.client.put(SECRET, encrypted("key1", old))
    before = r.client.put(SECRET + "2", encrypted("key1", old))
    keeper.ok("backup")
    keeper.ok("drill", "run")
    second = bundle(new)
    assert "no drill has passed with secret" in risks(keeper)
    keeper.ok("drill", "run")  # with the first bundle, as a recovery would
    keeper.ok("status", "--check")

    mixed = r.client.put(SECRET, encrypted("key1", new))
    keeper.ok("backup")
    keeper.fails(UNPROVEN, "drill", "run")
    after = r.client.put(SECRET + "2", encrypted("key1", new))
    keeper.ok("backup")
    r.member.kill()
    plans = {to: keeper.json("plan", "--to", str(to), "--members", "m1=http://10.0.0.1:2380") for to in (before, mixed, after)}
    assert [(plans[to]["bundle"], plans[to]["undecryptable"]) for to in (before, after)] == [(first, []), (second, [])]
    assert "leaves 1 value unreadable" in plans[mixed]["undecryptable"][0]


def test_without_a_daemon_an_idle_cluster_is_compared_with_its_backup(new_rig: NewRig) -> None:
    r = new_rig("engram")
    r.client.put("/a", "1")
    r.keeper.ok("backup")
    shift_clock(r.keeper, 60)
    r.keeper.ok("status", "--check")
    r.client.call("/v3/auth/user/add", {"name": "bob", "options": {"no_password": True}})
    assert "may have other data or users" in risks(r.keeper)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
def test_without_the_memory_for_a_server_a_drill_does_all_the_rest(r: Rig) -> None:
    r.keeper.ok("backup")
    (r.folder / "meminfo").write_text("MemAvailable: 1000 kB\n")
    script = f"mount --bind {r.folder}/meminfo /proc/meminfo; {KEEPER} --config {r.keeper.config} drill run"
    drill = subprocess.run(["unshare", "--mount", "bash", "-ec", script], capture_output=True, text=True, check=True)
    assert "not started: there is not enough memory for it" in drill.stdout
    assert "restored, no server started" in r.keeper.ok("status", "--check").out


def test_a_drill_uses_a_server_that_can_open_the_data_or_none(r: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    keeper, programs = r.keeper, r.folder / "bin"
    programs.mkdir()
    shutil.copy(KEEPER, programs)  # the keeper also looks beside itself
    monkeypatch.setattr("rig.KEEPER", str(programs / "engram-keeper"))
    keeper.env = {**os.environ, "PATH": str(programs)}
    keeper.ok("backup")

    def install(name: str, version: str, command: str) -> None:
        Path(programs / name).write_text(f'#!/bin/sh\n[ $1 = --version ] && echo "etcd Version: {version}" && exit\n{command}\n')
        Path(programs / name).chmod(0o755)

    assert phases(keeper)["server"] == "not started: neither engram nor etcd is installed"
    assert "restored, no server started" in keeper.ok("status", "--check").out
    install("engram", "3.6.0", "exit 1")
    assert phases(keeper)["server"] == "not started: no installed server opens data of etcd 3.7.0"

    # All else is checked all the same.
    keeper.configure(cluster_more="drill: {known_keys: [/a, /b]}")
    r.client.put(SECRET, "k8s:enc:aescbc:v1:k:" + "y" * 48)
    keeper.ok("backup")
    failed = keeper.fails(UNPROVEN, "drill", "run", "-o", "json")
    assert failed.json["findings"] == ["known keys", "decryption configuration"] and "/b is missing" in json.dumps(failed.json), failed

    keeper.configure(cluster_more="encryption_key_elsewhere: true")
    install("etcd", "3.10.0", f'exec {ENGRAM} "$@"')
    assert phases(keeper)["start, healthy, leader"].startswith("etcd ")
