"""The recovery kit and the plain snapshot file: what is left to work with when the hosts are gone."""
# ruff: noqa: F811
import json
import shlex
import shutil
import subprocess

import pytest
from engram_testing import BIN, ROOT
from harness.ssh_hosts import KEEPER as CONFIG_DIR
from kit_site import opens
from rig import HOLE, KEEPER, KEY, UNREACHABLE, UNSAFE, USAGE
from test_first_start import host, s3  # noqa: F401
from test_recover import check_whole, move, new_plane  # noqa: F401


def keep_only_the_kit(host, *init):
    shutil.move(host.init_and_back_up(*init)["recovery_kit"], host.folder)
    shutil.rmtree(host.folder / "etc")
    return host.folder / "recovery-kit"


def refusal(host, code, *words):
    (line,) = host.run(*words, code=code).err.splitlines()
    return line


def test_the_kit_and_the_credentials_restore_from_a_bucket(host, s3):
    kit = keep_only_the_kit(host, "s3://backups/site", "--store-option", "checksum=md5")
    assert "checksum=md5" in kit.read_text()
    assert kit.stat().st_mode & 0o777 == 0o600 and "not-a-secret" not in kit.read_text()
    host.env["AWS_ENDPOINT_URL"] = host.r.member.url  # the kit's endpoint counts
    kit.write_bytes(b"\xef\xbb\xbf" + kit.read_bytes().replace(b" ", b"\xc2\xa0").replace(b"\n", b" \r\n\r\n\t"))
    host.assert_restores("--kit", kit)
    host.run("list", "--kit", kit, "--store-option", "region=us-east-1")


def test_advice_that_needs_a_configuration_says_where_to_run_it(host):
    kit = keep_only_the_kit(host, "backups")
    for snapshot in host.folder.glob("backups/**/fulls/*.age"):
        snapshot.unlink()
    commands = [line for line in host.run("status", "--kit", kit).out.splitlines() if "engram-keeper backup" in line]
    assert commands and all(line.endswith("  # on a keeper host") for line in commands)


def test_the_commands_in_the_kit_and_those_that_read_run_with_it(host):
    kit = keep_only_the_kit(host, "back  ups 100%")
    windows, restore, recover = (shlex.split(line[1:])[1:] for line in kit.read_text().splitlines() if line.startswith("#   engram-keeper"))
    for words in (windows, restore, [*recover, "--history"]):
        host.run(*words)
    for words in (["list"], ["status"], ["verify", "--all", "--deep"], ["history", "/a"], ["export"], ["audit"], ["drill", "history"]):
        host.run(*words, "--kit", kit.name)
    assert f"--kit {kit}" in host.run("plan", "--kit", kit.name).out
    host.run("list", "--kit", kit, "--config", "keeper.yaml", code=USAGE)


def test_one_store_of_the_kit_is_enough_and_it_may_move(host):
    kit = keep_only_the_kit(host, "lost", "--store", "shared")
    shutil.rmtree(host.folder / "lost")
    assert "warning: store store:" in host.run("get", "/a", "--kit", kit).err
    assert "DOWN" in host.run("status", "--kit", kit).out
    (host.folder / "shared").rename(host.folder / "moved")
    assert "--store" in refusal(host, UNREACHABLE, "list", "--kit", kit)
    host.assert_restores("--kit", kit, "--store", "moved")


def test_a_kit_that_is_cut_or_of_another_cluster_gets_one_line(host):
    kit = keep_only_the_kit(host, "store")
    shutil.rmtree(host.folder / "store")
    host.init_and_back_up("store")
    for words in (["list"], ["restore", "--data-dir", "restored"], ["recover", "--ssh", "false"]):
        assert "another cluster's kit" in refusal(host, KEY, *words, "--kit", kit)
    whole = kit.read_text()
    kit.write_text(whole.replace("cluster: etcd", "cluster: staging"))
    assert "no backups of `staging`, only of etcd" in refusal(host, HOLE, "list", "--kit", kit)
    for size in (100, whole.index("# END") - 10, whole.index("# END")):
        kit.write_text(whole[:size])
        assert "copy all of the kit again" in refusal(host, KEY, "list", "--kit", kit)


def test_init_replaces_no_kit_and_leaves_out_an_identity_that_it_lacks(host):
    first = host.init_and_back_up("store")
    kept = (host.folder / "etc/recovery-kit").read_text()
    (host.folder / "etc/keeper.yaml").unlink()
    second = host.init_and_back_up("second", "--recipient", host.r.keeper.recipients[1], "--state-dir", "state")
    assert second["recovery_kit"] == first["recovery_kit"] + "-2" and (host.folder / "etc/recovery-kit").read_text() == kept
    host.run("get", "/a", "--kit", second["recovery_kit"], code=KEY)
    host.assert_restores("--kit", second["recovery_kit"], "--identity", host.r.keeper.recovery)


def write_kit_by_hand(plane):
    """As docs/keeper/kit.md says for keepers that have none. The plane's commands use it from then on."""
    script = (ROOT / "docs/keeper/kit.md").read_text().split("```sh\n")[1].split("```")[0]
    subprocess.run(["sh", "-ec", script], cwd=plane.folder, check=True,
                   env={"CLUSTER": "prod", "STORE": f"{plane.folder}/store", "SIGNER": plane.keys.signer, "IDENTITY": plane.keys.recovery})
    kit, with_keys = plane.folder / "recovery-kit", plane.command
    plane.command = lambda *words: [word for word in with_keys(f"--kit={kit}", *words) if not word.startswith(("--store", "--identity", "--trusted"))]
    return kit


@pytest.mark.slow
def test_a_kit_recovers_on_new_hosts_and_is_renewed(new_plane):
    plane = new_plane().create(keeper_pods=True)
    kit = write_kit_by_hand(plane)
    plane.put("/backed-up")
    plane.back_up()
    flags = [move(plane, old.wipe()) for old in list(plane.members)]
    printed = plane.run("--yes", *flags)
    assert printed.returncode == 0 and printed.stdout.endswith(f"{kit}-2\n")

    (plane.folder / "recovery-kit-2").replace(kit)
    plane.put("/later")
    plane.back_up()
    for member in plane.members:
        member.write(f"{CONFIG_DIR}/recovery-kit", kit.read_text())
        member.wipe(member.data_dir).start()
    plane.members[0].wipe().start()
    assert "recovery_kit" not in plane.recover()
    check_whole(plane.members, ["/backed-up", "/later"])
    assert not plane.members[0].path(f"{CONFIG_DIR}/recovery-kit").exists()


def test_a_kit_that_signs_stays_valid_through_a_total_loss(new_plane):
    plane = new_plane().create(names=("m1",))
    kit = write_kit_by_hand(plane)
    plane.put("/backed-up")
    plane.back_up()
    (old,) = plane.members
    old.write("/root/recovery-kit", kit.read_text())
    old.sh("chmod 600 /root/recovery-kit; systemctl stop engram-keeper")
    (store,) = json.loads(old.path(f"{CONFIG_DIR}/keeper.yaml").read_text())["stores"]
    old.sh(f"engram-keeper keys upgrade --kit /root/recovery-kit --store {store['path']} --keeper {CONFIG_DIR}/keeper.yaml --yes")
    kit.write_text(old.path("/root/recovery-kit-2").read_text())
    lost = shutil.copy(old.path(f"{CONFIG_DIR}/identity"), plane.folder / "lost")

    done = plane.run("--yes", move(plane, old.wipe()))
    assert done.returncode == 0 and "rewrap" not in done.stderr and "endorsed" not in done.stderr and not list(plane.folder.glob("recovery-kit-*")), done
    (new,) = plane.members
    assert new.sh("engram-keeper get /backed-up --at 2").strip() == "x"
    plane.put("/later")
    newest = json.loads(new.sh("engram-keeper backup -o json"))["name"]
    assert opens(kit, plane.folder / "store", newest) and not opens(lost, plane.folder / "store", newest)
    assert subprocess.check_output([KEEPER, "get", "/later", "--kit", kit], text=True, env={"TMPDIR": plane.folder}).strip() == "x"


def test_a_snapshot_file_has_a_point_between_snapshots(new_rig):
    r = new_rig("engram")
    r.keeper.start()
    wanted = r.client.put("/a", "1")
    r.keeper.archived(r.client.put("/later", "2"))
    file = r.folder / "out/snapshot.db"
    (r.folder / "out/snapshot.db.restoring/of-a-killed-run").mkdir(parents=True)
    r.keeper.fails(HOLE, "restore", "--to", "999", "--snapshot-file", str(file))
    r.keeper.fails(USAGE, "restore", "--name", "m1", "--snapshot-file", str(file))
    report = r.keeper.json("restore", "--to", str(wanted), "--snapshot-file", str(file))
    r.keeper.fails(UNSAFE, "restore", "--snapshot-file", str(file))
    assert list(file.parent.iterdir()) == [file] and file.stat().st_mode & 0o777 == 0o600

    status = json.loads(subprocess.check_output([f"{BIN}/engramutl", "snapshot", "status", file, "-w", "json"]))
    assert status["revision"] == report["bumped_to"] > 10**6
    subprocess.run([f"{BIN}/engramutl", "snapshot", "restore", file, "--data-dir", r.folder / "restored"], check=True)
    assert list(r.on(r.folder / "restored").client().state()[1]) == ["/a"]
