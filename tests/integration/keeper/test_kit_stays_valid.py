"""One kit, through new clusters, keys and stores, and what a theft changes. The program `age` says who can decrypt."""
# ruff: noqa: F811
import base64
import itertools
import json
import os
import re
import shutil
import signal
import subprocess

import pytest
from kit_site import Site, age, digests, opens
from rig import DAMAGED, KEY, ROOT, UNREACHABLE, UNSAFE, USAGE, scratch, tool
from test_golden_set_up import set_up  # noqa: F401
from test_golden_store import Golden
from test_kills import kill_at


@pytest.fixture
def site(cleanup, adopt):
    return Site(cleanup.enter_context(scratch()), adopt)


def signer_of(keeper):
    return (keeper.parent / "signing.key").read_text().splitlines()[0]


def test_the_first_kit_follows_new_clusters_a_rotation_a_move_and_a_total_loss(site):
    first_day, _ = site.add_cluster("trade", keepers=2).back_up("trade", "first day")
    site.add_cluster("search").back_up("search", "search")
    site.add_cluster("ops", store="elsewhere").back_up("ops", "ops")
    kit, saved = ["--kit", site.kit], site.kit.read_text()

    before = digests(site.folder / "store/trade")
    assert site.rotate() == site.kit and digests(site.folder / "store/trade") == before
    assert len({signer_of(keeper) for keeper in site.keepers["trade"]}) == 2
    site.back_up("trade", "rotated")
    moved = site.run("store", "move", "new", *kit, *site.keeper_flags("trade", "search"), "--yes", "-o", "json").json
    assert moved["new_kit"] and len(moved["changed"]) == 3
    site.back_up("trade", "moved")
    assert site.value("trade", *kit) == "moved"

    lost = shutil.copy(site.folder / "trade-1/identity", site.folder / "lost-identity")
    for keeper in site.keepers["trade"]:
        shutil.rmtree(keeper.parent)
    init = ["init", "--endpoints", site.members["trade"].url, "--name", "trade", "--dir", "fresh", *kit]
    assert "have moved" in site.run(*init, code=USAGE).err
    site.run(*init, "--store", "new")
    fresh = site.folder / "fresh/keeper.yaml"
    _, newest = site.back_up("trade", "after the loss", fresh)
    assert not opens(lost, site.folder / "new", newest) and age([site.kit], (site.folder / "new" / newest).read_bytes())

    assert set(site.run("verify", "--all", "--deep", *kit, "-o", "json").json) == {"trade", "search", "ops"}
    assert site.run("windows", *kit).out.count("cluster ") == 3
    assert "name one of" in site.run("get", "/a", *kit, code=USAGE).err
    shutil.rmtree(site.folder / "store")
    for source in (["--config", fresh], [*kit, "--store", "new"], ["--kit", moved["recovery_kit"]]):
        assert [site.value("trade", "--at", point, *source) for point in (first_day, "latest")] == ["first day", "after the loss"]
    assert site.value("ops", *kit, "--store", "new") == "ops" and site.kit.read_text() == saved


def test_a_node_neither_reads_nor_forges_the_backups_of_another_cluster(site):
    site.add_cluster("trade").add_cluster("search").back_up("trade", "trade")
    site.rotate()
    _, theirs = site.back_up("search", "true")
    node = site.keepers["trade"][0]
    site.run("keys", "rewrap", "--yes", "--identity", site.kit, "--config", node)
    assert opens(site.folder / "search-1/identity", site.folder / "store", theirs)
    assert not opens(node.parent / "identity", site.folder / "store", theirs)

    loot = site.steal(site.keepers["search"][0])
    shutil.copy(node.parent / "signing.key", loot.parent)
    site.back_up("search", "forged", loot)
    assert site.value("search", "--kit", site.kit) == site.value("search", "--config", site.keepers["search"][0]) == "true"


@pytest.mark.parametrize("kit_decrypts", [True, False])
def test_an_added_recipient_gets_no_identity_that_another_cluster_shares(site, kit_decrypts):
    recovery, auditor = (site.folder / name for name in ("recovery", "auditor"))
    of_recovery, of_auditor = (site.run("keys", "generate", "--identity", path).out.split()[-1] for path in (recovery, auditor))
    site.add_cluster("trade", flags=() if kit_decrypts else ("--recipient", of_recovery))
    config, store = site.keepers["trade"][0], site.folder / "store"
    first_day, _ = site.back_up("trade", "first day")
    other = site.steal(config)
    other.write_text(other.read_text().replace("trade", "search"))
    theirs = site.run("backup", "--config", other, "-o", "json").json["name"]
    config.write_text(config.read_text().replace("  identity_file:", f"    - {of_auditor}\n  identity_file:"))

    site.rotate(*() if kit_decrypts else ("--identity", recovery))
    _, newest = site.back_up("trade", "rotated")
    assert opens(auditor, store, newest) and not opens(auditor, store, theirs)
    assert site.value("trade", "--at", first_day, "--config", config) == "first day"
    keyring = max(store.glob("trade=setup/kit/keyring-*"), key=lambda path: path.stat().st_mtime_ns)
    assert age([site.kit if kit_decrypts else recovery], base64.b64decode(json.loads(keyring.read_text().splitlines()[0])["identities"]))


@pytest.mark.parametrize("stolen", ["node", "kit"])
def test_after_a_theft_the_old_keys_open_nothing_new_and_sign_nothing_trusted(site, stolen):
    early, old_backup = site.add_cluster("trade", keepers=2).back_up("trade", "early")
    site.add_cluster("search").back_up("search", "search")
    store = site.folder / "store"
    if stolen == "node":
        thief = site.steal(site.keepers["trade"][0])
        loot = thief.parent / "identity"
    else:
        loot = site.kit
        site.run("init", "--endpoints", site.members["trade"].url, "--name", "trade", "--dir", "loot", "--kit", loot)
        thief = site.folder / "loot/keeper.yaml"

    kit = site.rotate("--stolen")
    assert kit != site.kit
    assert site.run("verify", "--all", "--deep", "--kit", kit).err == ""
    _, new_backup = site.back_up("trade", "true")
    _, of_search = site.back_up("search", "later")
    assert opens(loot, store, old_backup) and not opens(loot, store, new_backup) and not opens(loot, store, of_search)
    assert opens(kit, store, new_backup) and opens(site.folder / "trade-1/identity", store, old_backup)
    assert "was replaced" in site.run("list", "--kit", site.kit, code=None).err
    site.run("init", "--endpoints", site.members["trade"].url, "--name", "trade", "--dir", "by-mistake", "--kit", site.kit, code=KEY)

    _, forged = site.back_up("trade", "forged", thief)
    readers = (["--kit", kit], ["--config", site.keepers["trade"][0]])
    for source in readers:
        assert [site.value("trade", "--at", point, *source) for point in (early, "latest")] == ["early", "true"]
    assert "revoked key" in site.run("verify", "trade", "--kit", kit).err

    # Without the list, the earlier backups must not go unmissed.
    for path in store.glob("trade=setup/kit/list-*"):
        path.unlink()
    site.run("verify", "trade", "--kit", kit, code=DAMAGED)

    # The thief also deletes the revocation and the list, which the keepers put back.
    for path in store.glob("trade=setup/kit/*"):
        path.unlink()
    assert forged not in site.run("list", "trade", "--kit", kit, code=None).out
    site.run("copy", "--config", site.keepers["trade"][1], code=None)
    assert [site.value("trade", "--at", point, "--kit", kit) for point in (early, "latest")] == ["early", "true"]

    # A second theft does not make the first thief's work trusted.
    newest = site.rotate("--stolen")
    assert newest not in (kit, site.kit)
    assert [site.value("trade", "--at", point, "--kit", newest) for point in (early, "latest")] == ["early", "true"]


@pytest.mark.parametrize("first_run", ["finished", "cut off"])
def test_a_kit_that_a_run_on_another_machine_has_voided_says_so(site, first_run):
    early, _ = site.add_cluster("trade").back_up("trade", "early")
    keeper, elsewhere = site.keepers["trade"][0], site.folder / "elsewhere"
    shutil.copytree(site.kit.parent, elsewhere)
    if first_run == "finished":
        site.rotate("--stolen")
    else:
        obstacle = keeper.parent / "join-command"
        obstacle.unlink()
        (obstacle / "full").mkdir(parents=True)
        saved = {path: path.read_text() for path in (keeper, keeper.parent / "identity", keeper.parent / "signing.key")}
        site.run("keys", "rotate", "--stolen", "--kit", site.kit, *site.keeper_flags(), "--yes", code=USAGE)
        shutil.rmtree(obstacle)
        for path, text in saved.items():  # before it reached the keeper
            path.write_text(text)
    void = site.kit.with_name("recovery-kit-2")

    second = site.run("keys", "rotate", "--stolen", "--kit", elsewhere / "recovery-kit", *site.keeper_flags(), "--yes", "-o", "json")
    assert "void from now on" in second.err
    later, _ = site.back_up("trade", "later")
    assert site.run("verify", "--all", "--deep", "--kit", second.json["recovery_kit"]).err == ""
    assert "is void" in site.run("list", "--kit", void, code=None).err

    # The first machine must not go on with its void kit, which trusts none of the later backups.
    third = site.run("keys", "rotate", "--stolen", "--kit", site.kit, *site.keeper_flags(), "--yes", "-o", "json")
    kit = third.json["recovery_kit"]
    assert kit != str(void) and "void from now on" in third.err
    assert [site.value("trade", "--at", point, "--kit", kit) for point in (early, later)] == ["early", "later"]
    assert site.run("verify", "--all", "--deep", "--kit", kit).err == ""
    assert "is void" in site.run("list", "--kit", second.json["recovery_kit"], code=None).err


def test_the_loss_of_one_list_of_signatures_is_a_finding(site):
    """The second list has what an old key signed while the command ran."""
    site.add_cluster("trade").back_up("trade", "early")
    old_keys, obstacle = site.steal(site.keepers["trade"][0]), site.folder / "trade-1/join-command"
    obstacle.unlink()
    (obstacle / "full").mkdir(parents=True)
    site.run("keys", "rotate", "--stolen", "--kit", site.kit, *site.keeper_flags(), "--yes", code=USAGE)
    site.back_up("trade", "meanwhile", old_keys)
    shutil.rmtree(obstacle)
    kit = site.rotate("--stolen")
    site.back_up("trade", "later")
    site.run("verify", "--kit", kit)
    lists = list(site.folder.glob("store/trade=setup/kit/list-*"))
    assert len(lists) == 2
    for path in lists:
        path.rename(site.folder / "away")
        site.run("verify", "--kit", kit, code=DAMAGED)
        (site.folder / "away").rename(path)


def test_a_cluster_that_cannot_be_read_keeps_no_other_on_stolen_keys(site):
    site.add_cluster("trade").back_up("trade", "trade")
    early, _ = site.add_cluster("search", store="elsewhere").back_up("search", "early")
    thief = site.steal(site.keepers["search"][0])
    old = {name: signer_of(keepers[0]) for name, keepers in site.keepers.items()}
    (site.folder / "elsewhere").rename(site.folder / "away")
    failed = site.run("keys", "rotate", "--stolen", "--kit", site.kit, *site.keeper_flags(), "--yes", "-o", "json", code=UNREACHABLE)
    assert "cluster search keeps its keys" in failed.err.splitlines()[-1]
    kit = failed.json["recovery_kit"]
    _, newest = site.back_up("trade", "renewed")
    assert site.value("trade", "--kit", kit) == "renewed" and not opens(site.kit, site.folder / "store", newest)

    (site.folder / "away").rename(site.folder / "elsewhere")
    for job in ("rotate", "upgrade"):
        assert "--stolen" in site.run("keys", job, "search", "--kit", kit, *site.keeper_flags("search"), "--yes", code=KEY).err
    assert str(site.rotate("--stolen")) == kit and all(signer_of(keepers[0]) != old[name] for name, keepers in site.keepers.items())
    site.back_up("search", "true")
    site.back_up("search", "forged", thief)
    assert [site.value("search", "--at", point, "--kit", kit) for point in (early, "latest")] == ["early", "true"]


def test_commands_with_the_kit_are_audited_and_its_drill_counts(site):
    site.add_cluster("trade").back_up("trade", "1")
    configured = ["--config", site.keepers["trade"][0]]
    assert not site.run("status", *configured, "-o", "json").json[0]["protected"]
    assert site.run("drill", "run", "--kit", site.kit).err == ""
    assert site.run("status", *configured, "-o", "json").json[0]["protected"]
    assert [drill["result"] for drill in site.run("drill", "history", *configured, "-o", "json").json] == ["passed"]
    site.value("trade", "--kit", site.kit)
    entries = site.run("audit", "--stored", *configured, "-o", "json").json
    assert [entry["outcome"] for entry in entries if entry["command"].startswith("get")] == ["", "exit status 0"]
    assert not any(b"get trade" in path.read_bytes() for path in site.folder.glob("store/trade=audit/*/*"))

    shutil.rmtree(site.folder / "store/trade=audit")
    (site.folder / "store/trade=audit").touch()
    refused = site.run("get", "/a", "--kit", site.kit)
    assert refused.out.strip() == "1" and refused.err.count("no audit entry") == 1


def test_an_earlier_kit_follows_a_move_or_fails(site):
    site.add_cluster("trade").back_up("trade", "stale")
    move = ["store", "move", "new", "--kit", site.kit, *site.keeper_flags()]
    site.run(*move)
    assert not (site.folder / "new").exists()
    site.run(*move, "--yes")
    old = {name: digest for name, digest in digests(site.folder / "store").items() if "=setup/stores/" not in name and "=audit/" not in name}
    assert old.items() <= digests(site.folder / "new").items()
    assert site.run("audit", "--stored", "--config", site.keepers["trade"][0], "-o", "json").json[-1]["outcome"] == "exit status 0"
    assert site.run(*move, "--yes", "-o", "json").json["changed"] == []
    site.back_up("trade", "newest")
    site.run("verify", "--all", "--deep", "--config", site.keepers["trade"][0])
    assert site.value("trade", "--kit", site.kit) == "newest"
    assert "have moved" in site.run("get", "/a", "--kit", site.kit, "--store", "store").err
    (site.folder / "new").rename(site.folder / "away")
    assert "have moved" in site.run("get", "/a", "--kit", site.kit, code=UNREACHABLE).err


def test_backups_move_between_buckets_and_survive_a_theft_there(site, s3):
    site.env.update(AWS_ENDPOINT_URL=s3.url, AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    site.add_cluster("trade", store="s3://backups/old").members["trade"].client().put("/noise", os.urandom(1 << 20))
    for name in "bc":  # a snapshot that is too large to be copied in memory
        site.members["trade"].client().put(f"/noise/{name}", os.urandom(1 << 20))
    early, _ = site.back_up("trade", "early")
    site.run("store", "move", "s3://backups/new", "--kit", site.kit, *site.keeper_flags(), "--yes")
    site.back_up("trade", "moved")
    assert site.value("trade", "--kit", site.kit) == "moved"
    kit = site.rotate("--stolen")
    site.back_up("trade", "rotated")
    assert "s3://backups/old" not in kit.read_text()
    site.run("verify", "--all", "--deep", "--kit", kit)
    assert [site.value("trade", "--at", point, "--kit", kit) for point in (early, "latest")] == ["early", "rotated"]


def test_the_name_of_a_new_bucket_is_enough_at_the_service_of_the_old_one(site, s3):
    site.env.update(AWS_ENDPOINT_URL="http://127.0.0.1:1", AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    site.add_cluster("trade", store="s3://backups/old", flags=("--store-option", f"endpoint={s3.url}")).back_up("trade", "early")
    site.run("store", "move", "s3://backups/new", "--to-option", f"endpoint={s3.url}", "--kit", site.kit, *site.keeper_flags(), "--yes")
    site.back_up("trade", "moved")
    assert site.value("trade", "--kit", site.kit, "--store", "s3://backups/new") == "moved"


def test_a_kit_follows_stores_that_were_swapped_all_at_once(site):
    site.add_cluster("trade").back_up("trade", "stale")
    config = site.keepers["trade"][0]
    (site.folder / "swapped").mkdir()
    config.write_text(config.read_text().replace(f'{site.folder}/store"', f'{site.folder}/swapped"'))
    site.back_up("trade", "newest")
    assert site.value("trade", "--kit", site.kit) == "newest"


def test_a_former_store_that_refuses_to_name_its_successor_is_tried_until_it_does(site):
    site.add_cluster("trade").back_up("trade", "stale")
    config, records = site.keepers["trade"][0], site.folder / "store/trade=setup/stores"
    shutil.rmtree(records)
    records.touch()  # root may write to a read-only folder
    (site.folder / "swapped").mkdir()
    config.write_text(config.read_text().replace(f'{site.folder}/store"', f'{site.folder}/swapped"'))
    for _ in range(2):
        assert "a kit reads stale backups" in site.run("backup", "--config", config).err
    records.unlink()
    site.back_up("trade", "newest")
    assert site.value("trade", "--kit", site.kit) == "newest"
    assert "stale" not in site.run("backup", "--config", config).err


def test_a_wrong_kit_or_a_store_in_use_changes_nothing(site):
    site.add_cluster("trade").back_up("trade", "1")
    other = site.run("init", "--endpoints", site.members["trade"].url, "--name", "trade", "--store", "taken", "--dir", "other", "-o", "json").json
    site.back_up("trade", "2", other["config"])
    untouched = [site.folder / name for name in ("trade-1", "taken", "store/trade", "store/trade=setup")]
    before = [digests(folder) for folder in untouched]
    assert "other backups" in site.run("store", "move", "taken", "--kit", site.kit, *site.keeper_flags(), "--yes", code=UNSAFE).err
    assert [digests(folder) for folder in untouched] == before
    for flags in ([], ["--stolen"]):
        assert "another cluster's kit" in site.run("keys", "rotate", *flags, "--kit", other["recovery_kit"], *site.keeper_flags(), "--yes", code=KEY).err
    assert digests(untouched[0]) == before[0] and digests(untouched[3]) == before[3]


def test_a_name_of_the_kit_is_not_given_to_a_second_cluster_in_another_store(site):
    site.add_cluster("trade").back_up("trade", "1")
    init = ["init", "--endpoints", site.members["trade"].url, "--name", "trade", "--store", "elsewhere", "--dir", "other", "--kit", site.kit]
    assert "has a cluster `trade` already" in site.run(*init, code=UNSAFE).err and not (site.folder / "other/identity").exists()
    shutil.rmtree(site.folder / "store")
    site.run(*init)


def test_one_configuration_of_several_clusters_gets_one_kit(site):
    site.add_cluster("trade")
    config = site.keepers["trade"][0]
    config.write_text(config.read_text() + f'  - {{name: search, endpoints: ["{site.members["trade"].url}"]}}\n')
    for name in ("trade", "search"):
        site.run("backup", name, "--config", config)
    assert "also back up `search`" in site.run("verify", "--kit", site.kit).err
    site.run("keys", "upgrade", "--kit", site.kit, *site.keeper_flags(), "--yes")
    site.rotate()
    site.run("store", "move", "search", "new", "--kit", site.kit, *site.keeper_flags(), "--yes")
    site.members["trade"].client().put("/a", "later")
    for name in ("trade", "search"):
        site.run("backup", name, "--config", config)
        site.run("verify", name, "--all", "--deep", "--config", config)
        assert site.value(name, "--kit", site.kit) == "later"
    assert not (site.folder / "new/trade").exists()


def test_the_identity_of_a_keeper_of_two_clusters_reaches_no_node_of_one(site):
    site.add_cluster("trade")
    central, store = site.keepers["trade"][0], site.folder / "store"
    alone = central.read_text()
    central.write_text(alone + f'  - {{name: search, endpoints: ["{site.members["trade"].url}"]}}\n')
    site.run("keys", "upgrade", "--kit", site.kit, *site.keeper_flags(), "--yes")
    early = site.members["trade"].client().put("/a", "early")
    _, theirs = (site.run("backup", name, "--config", central, "-o", "json").json["name"] for name in ("trade", "search"))

    node = site.steal(central)
    for key in ("identity", "signing.key"):
        (node.parent / key).unlink()
    site.run("keys", "generate", "--signing", node.parent / "signing.key")
    own = site.run("keys", "generate", "--identity", node.parent / "identity").out.split()[-1]
    node.write_text(alone.replace(str(central.parent), str(node.parent)).replace(re.findall(r"age1\w+", alone)[0], own))
    site.keepers["trade"].append(node)
    before = digests(store / "trade=setup")
    for job in ("rotate", "upgrade"):
        assert "opens `search`" in site.run("keys", job, "--kit", site.kit, *site.keeper_flags(), "--yes", code=UNSAFE).err
    assert digests(store / "trade=setup") == before
    assert "opens other clusters too" in site.run("keys", "upgrade", "--kit", site.kit, "--keeper", node, "--yes", code=UNSAFE).err

    central.write_text(alone)
    assert "keys rewrap" in site.run("keys", "rotate", "trade", "--kit", site.kit, *site.keeper_flags(), "--yes").err
    site.run("keys", "rewrap", "--yes", "--identity", site.kit, "--config", node)
    for flags in (["trade"], ["--stolen"]):
        kit = site.rotate(*flags)
        assert site.value("trade", "--at", early, "--config", node) == "early"
        assert opens(kit, store, theirs) and not opens(node.parent / "identity", store, theirs)


def test_a_set_up_of_release_0_3_is_upgraded_and_its_kit_goes_on_working(set_up, adopt):
    folder, member = set_up
    site = Site(folder, adopt)
    site.members["etcd"], site.keepers["etcd"] = member.start(), [folder / "etc/keeper.yaml"]
    shutil.move(folder / "etc/recovery-kit", site.kit)
    old = site.kit
    before = digests(folder / "store")
    site.value("etcd", "--kit", old)
    assert "keys upgrade" in site.run("store", "move", "new", "--kit", old, *site.keeper_flags(), "--yes", code=KEY).err
    assert digests(folder / "store") == before, "an old kit has no right to write"

    upgrade = ["keys", "upgrade", "--kit", old, *site.keeper_flags(), "--yes", "-o", "json"]
    site.kit = type(old)(site.run(*upgrade).json["recovery_kit"])
    assert site.run(*upgrade).json == {"recovery_kit": str(site.kit), "new_kit": True, "changed": []}
    site.back_up("etcd", "upgraded")
    site.run("drill", "run", "--kit", site.kit)
    assert site.run("verify", "--all", "--deep", "--kit", old).err == "" and site.value("etcd", "--kit", old) == "upgraded"

    _, of_search = site.add_cluster("search").back_up("search", "search")
    assert not opens(old, folder / "store", of_search)
    site.rotate()
    site.run("store", "move", "new", "--kit", site.kit, *site.keeper_flags(), "--yes")
    site.back_up("etcd", "moved")
    for source in (["--kit", site.kit], ["--config", site.keepers["etcd"][0]]):
        assert [site.value("etcd", "--at", point, *source) for point in (2, "latest")] == ["1", "moved"]
    assert "have moved" in site.run("get", "/a", "--kit", old, code=UNREACHABLE).err


def test_an_upgrade_gives_no_node_the_recovery_identity(set_up, adopt):
    """Other clusters may share it. Here it alone opens the old backups, as after a total loss."""
    folder, member = set_up
    site = Site(folder, adopt)
    config, identity = folder / "etc/keeper.yaml", folder / "etc/identity"
    site.members["etcd"], site.keepers["etcd"] = member.start(), [config]
    shutil.move(folder / "etc/recovery-kit", site.kit)
    (old,) = site.run("list", "--config", config, "-o", "json").json
    identity.unlink()
    fresh = site.run("keys", "generate", "--identity", identity).out.split()[-1]
    config.write_text(config.read_text().replace(re.findall(r"age1\w+", config.read_text())[0], fresh))

    assert "keys rewrap" in site.run("keys", "upgrade", "--kit", site.kit, *site.keeper_flags(), "--yes").err
    site.run("keys", "rewrap", "--yes", "--identity", site.kit, "--config", config)
    site.rotate(kit=folder / "safe/recovery-kit-2")
    assert site.value("etcd", "--at", 2, "--config", config) == "1"
    assert opens(site.kit, folder / "store", old["name"]) and not opens(identity, folder / "store", old["name"])


def test_a_rewrapped_store_of_release_0_3_survives_a_theft_and_a_move(site, cleanup):
    """It has two signers, two stores, roll-ups and checkpoints. The kit is written as docs/keeper/kit.md says."""
    golden = Golden(site.folder, "format2-7bbe8a13")
    site.adopt(golden.member)
    cleanup.callback(golden.keeper.kill)
    lines = ["BEGIN ENGRAM RECOVERY KIT", "cluster: prod", *(f"store: {site.folder}/store{n}" for n in range(2))]
    lines += [f"signer: {one}" for one in golden.expected["signers"]]
    site.kit.touch(0o600)
    site.kit.write_text("".join(f"# {line}\n" for line in lines) + (site.folder / "identity").read_text().splitlines()[-1] + "\n# END ENGRAM RECOVERY KIT\n")
    site.keepers["prod"] = [golden.keeper.config]
    kit = site.rotate("--stolen")
    assert "use the new kit" in site.run("recover", "--kit", site.kit, "--to", "latest", "--ssh", "false", code=KEY).err
    site.run("store", "move", "new", "--from", "store1", "--kit", kit, *site.keeper_flags(), "--yes")
    site.run("verify", "--all", "--deep", "--kit", kit, "--store", "new")
    golden.verifies()
    golden.restores(golden.stored_points()[1], "--from", "store1")

    golden.member.start()
    golden.keeper.start().archived(golden.member.client().put("/a", "archived"))
    golden.keeper.stop()
    golden.keeper.ok("repair")
    golden.verifies()
    assert site.value("prod", "--kit", kit) == "archived"


def test_the_backups_of_a_keeper_that_records_no_retention_are_kept(set_up, adopt):
    folder, member = set_up
    site = Site(folder, adopt)
    site.members["etcd"] = member.start()
    site.run("init", "--endpoints", member.url, "--kit", "etc/recovery-kit", "--dir", "short", "--policy", "dev")
    config = folder / "short/keeper.yaml"
    for record in folder.glob("store/etcd=setup/retention/*"):
        record.unlink()
    short = "    retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}\n"
    config.write_text(config.read_text().split("    retention:")[0] + short)
    (old,) = site.run("list", "--config", config, "-o", "json").json
    for value in "23":
        site.back_up("etcd", value, config)
    planned = site.run("prune", "--config", config, "-o", "json")
    assert old["name"] not in planned.out and "prune --shorten" in planned.err
    assert old["name"] in site.run("prune", "--shorten", "--config", config, "-o", "json").out


@pytest.mark.parametrize("archive", ["kit-0.4", "kit-0.4-file-keys"])
def test_a_kit_and_a_store_of_release_0_4_open(site, archive):
    """See tests/data/keeper/README.md."""
    subprocess.run(["tar", "--no-same-owner", "-xf", ROOT / f"tests/data/keeper/{archive}.tar.xz", "-C", site.folder], check=True)
    source = ["--kit", site.kit, "--store", "new"]
    assert set(site.run("verify", "--all", "--deep", *source, "-o", "json").json) - {"ops"} == {"trade", "search"}
    for name, revision, value in json.loads((site.folder / "expected.json").read_text()):
        assert site.value(name, "--at", revision, *source) == value
    assert site.value("trade", "--at", 2, *source[2:], "--identity", "identity", "--trust-any-signer") == "early"
    assert len(site.run("drill", "history", "trade", *source, "-o", "json").json) == 1
    assert "drill run" in site.run("audit", "trade", *source).out
    if archive == "kit-0.4":
        return
    assert site.value("ops", *source) == "search"
    assert site.value("trade", "--at", 2, *source[2:], "--identity", "added", "--trust-any-signer") == "early"
    next(site.folder.glob("new/trade=setup/kit/list-*")).unlink()
    site.run("verify", "trade", *source, code=DAMAGED)


@pytest.mark.parametrize("job, step", [(["keys", "rotate", "--stolen"], 5), (["store", "move", "new"], 7), *(
    pytest.param(job, 1, marks=pytest.mark.slow) for job in (["keys", "rotate", "--stolen"], ["keys", "rotate"], ["store", "move", "new"]))])
def test_a_job_that_is_killed_is_finished_by_running_it_again(site, job, step):
    """It is killed as each file in turn gets its name: in the safe, in a store, or at a keeper."""
    early, _ = site.add_cluster("trade", keepers=2).back_up("trade", "early")
    parts = ("safe", "store", "new", "trade-1", "trade-2")
    for part in set(parts) - {"new"}:
        shutil.copytree(site.folder / part, site.folder / "saved" / part)
    command = [*job, "--kit", site.kit, *site.keeper_flags(), "--yes", "-o", "json"]
    kills = 0
    for call in ("renameat2", "rename"):
        for number in itertools.count(1, step):
            for part in parts:
                shutil.rmtree(site.folder / part, ignore_errors=True)
            shutil.copytree(site.folder / "saved", site.folder, dirs_exist_ok=True)
            strace = [tool("strace"), "-E", "LSAN_OPTIONS=detect_leaks=0", "-f", "-q", "-o", "/dev/null", "-e", f"trace={call}", *kill_at(call, number)]
            code = site.run(*command, before=strace, code=None).code
            if code == 0:
                break
            assert code == -signal.SIGKILL, (call, number)
            kills += 1
            between, _ = site.back_up("trade", "between")
            kit = site.run(*command).json["recovery_kit"]
            site.back_up("trade", "after", site.keepers["trade"][0])
            for source in (["--kit", kit], ["--config", site.keepers["trade"][1]]):
                site.run("verify", "--all", "--deep", *source)
            assert [site.value("trade", "--at", point, "--kit", kit) for point in (early, between, "latest")] == ["early", "between", "after"], (call, number)
    assert kills >= 12 // step
