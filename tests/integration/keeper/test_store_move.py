"""`store move` where it does not go straight: copies that were there before, a move that is given up, hosts that miss it, and new credentials."""
import json
import shutil
import signal

import fake_s3
import pytest
from engram_testing import wait_for
from harness.ssh_hosts import KEEPER
from kit_site import digests
from rig import UNREACHABLE, UNSAFE, USAGE
from test_keeper_jobs import ON_HOST, check_protected, job, move_words, value
from test_kit_stays_valid import site  # noqa: F401
from test_protect import daemons, new_plane, operator, set_up_of  # noqa: F401

# ruff: noqa: F811


def move(site, to, *keepers, code=0):
    flags = [f"--keeper={keeper}" for keeper in keepers] or site.keeper_flags()
    return site.run("store", "move", to, "--kit", site.kit, *flags, "--yes", "-o", "json", code=code)


def cut_off_move(site, to):
    """The first keeper is moved, and the second is not."""
    first, second = site.keepers["trade"]
    obstacle = first.parent / "join-command"
    obstacle.unlink(missing_ok=True)
    (obstacle / "full").mkdir(parents=True)
    move(site, to, code=USAGE)
    shutil.rmtree(obstacle)
    assert first.read_text().count(f"{site.folder}/{to}") == 1 and f"{site.folder}/{to}" not in second.read_text()


def check_whole(site, values, kit=None):
    """Each keeper goes on, and every reader has each value at its revision."""
    for number, keeper in enumerate(site.keepers["trade"]):
        values[site.back_up("trade", f"last of {number}", keeper)[0]] = f"last of {number}"
    for source in (["--kit", kit or site.kit], *(["--config", keeper] for keeper in site.keepers["trade"])):
        site.run("verify", "--all", "--deep", *source)
        assert {revision: site.value("trade", "--at", revision, *source) for revision in values} == values


def written_by_each(site, what):
    return {site.back_up("trade", f"{what} {number}", keeper)[0]: f"{what} {number}" for number, keeper in enumerate(site.keepers["trade"])}


def settings_of(host):
    return host.path(f"{KEEPER}/keeper.yaml").read_text()


def kill_move_between_keepers(operator, plane):
    first, second = plane.members
    with plane.hook(f"""case $1$2 in {second.destination}*'does not end: kill process'*) kill -KILL $PPID; exit 255;; esac"""):
        assert operator.run(*job(operator, plane, *move_words(operator), "--yes")).returncode == -signal.SIGKILL
    assert "new" in settings_of(first) and "fleet" in settings_of(second)


@pytest.mark.parametrize("damage", [lambda data: data[:100], lambda data: data[:-1] + bytes([data[-1] ^ 1])], ids=["cut", "flipped"])
def test_a_copy_that_is_there_already_is_completed_unless_it_differs(site, damage):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    shutil.copytree(site.folder / "store", site.folder / "new")
    values |= written_by_each(site, "after the copy")
    cut = site.folder / "new" / site.run("list", "--kit", site.kit, "--store", "new", "-o", "json").json[0]["name"]
    cut.write_bytes(damage(cut.read_bytes()))
    before = [keeper.read_text() for keeper in site.keepers["trade"]]
    assert cut.name in move(site, "new", code=UNSAFE).err and [keeper.read_text() for keeper in site.keepers["trade"]] == before
    cut.unlink()
    move(site, "new")
    shutil.rmtree(site.folder / "store")
    check_whole(site, values, site.folder / "safe/recovery-kit-2")


@pytest.mark.slow
def test_a_folder_of_which_each_host_has_its_own_copy_is_refused(new_plane, operator, tmp_path):
    plane = new_plane(("m1",))
    (host,) = plane.members
    operator.protect(plane)
    folder = tmp_path / "mounted/new"
    folder.parent.mkdir()
    with operator.bucket.lock:
        copy = operator.bucket.objects()
    for key, data in copy.items():
        path = host.path("/root/copy") / key.removeprefix("fleet/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    host.sh(f"mkdir -p {folder.parent}; cp -r /root/copy {folder}")
    before = settings_of(host)
    done = operator.run(*job(operator, plane, "store", "move", folder, "--yes"))
    assert done.returncode == UNREACHABLE and "is not this machine's" in done.stderr and settings_of(host) == before
    assert not list(folder.glob(".store-move-*"))
    check_protected(operator, plane)


@pytest.mark.slow
def test_a_copy_of_the_files_of_a_keeper_that_runs_is_refused(new_plane, operator):
    plane = new_plane(("m1",))
    (host,) = plane.members
    operator.protect(plane)
    copy = shutil.copytree(host.path(KEEPER), operator.folder / "copy") / "keeper.yaml"
    copy.write_text(copy.read_text().replace(KEEPER, str(copy.parent)))
    done = operator.run(*move_words(operator), f"--kit={operator.kit}", f"--keeper={copy}", "--yes")
    assert done.returncode == UNSAFE and "host1" in done.stderr
    check_protected(operator, plane)


def test_a_keeper_that_has_the_old_store_under_another_name_is_refused(site):
    site.add_cluster("trade").back_up("trade", "early")
    (keeper,) = site.keepers["trade"]
    (site.folder / "link").symlink_to("store")
    keeper.write_text(keeper.read_text().replace(f'{site.folder}/store"', f'{site.folder}/link"'))
    assert str(keeper) in move(site, "new", code=USAGE).err and not (site.folder / "new").exists()


def test_a_store_inside_the_old_one_is_refused(site, s3):
    site.env.update(AWS_ENDPOINT_URL=s3.url, AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY=fake_s3.SECRET_KEY)
    site.add_cluster("trade").back_up("trade", "early")
    (site.folder / "link").symlink_to("store")
    before = digests(site.folder / "store/trade"), digests(site.folder / "trade-1")
    for to in ("store/new", "store/trade/new", "link/new"):
        assert "inside" in move(site, to, code=USAGE).err and not (site.folder / to).exists()
    assert before == (digests(site.folder / "store/trade"), digests(site.folder / "trade-1"))
    move(site, "store-2")
    move(site, "s3://backups/old")
    assert "inside" in move(site, "s3://backups/old/new", code=USAGE).err
    move(site, "s3://backups/older")


def test_a_move_that_was_cut_off_is_finished_after_a_theft(site):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    cut_off_move(site, "new")
    values |= written_by_each(site, "between")
    site.kit = site.rotate("--stolen")
    values |= written_by_each(site, "rotated")
    kit = move(site, "new").json["recovery_kit"]
    assert f"{site.folder}/store" not in (site.folder / kit).read_text()
    shutil.rmtree(site.folder / "store")
    check_whole(site, values, kit)


@pytest.mark.slow
def test_a_move_over_ssh_that_was_killed_is_finished_after_a_theft(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    operator.protect(plane)
    kill_move_between_keepers(operator, plane)
    between = plane.put("/between")
    kit = json.loads(operator.ok(*job(operator, plane, "keys", "rotate", "--stolen", "--yes", "-o", "json")))["recovery_kit"]
    kit = json.loads(operator.ok(*job(operator, plane, *move_words(operator), "--yes", "-o", "json", kit=kit)))["recovery_kit"]
    operator.bucket.hide("fleet/")
    check_protected(operator, plane, "prod", f"--kit={kit}")
    assert value(operator, "prod", "/between", between, f"--kit={kit}") == "x"
    operator.ok("verify", "--all", "--deep", f"--kit={kit}")


@pytest.mark.parametrize("new_is", ["there", "lost"])
def test_a_move_is_given_up_by_moving_back(site, new_is):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    cut_off_move(site, "new")
    assert "give it up" in move(site, "third", code=UNSAFE).err
    if new_is == "there":
        values |= written_by_each(site, "between")
    else:
        shutil.rmtree(site.folder / "new")
    back = move(site, "store")
    assert not back.json["new_kit"] and ("is left behind" in back.err) == (new_is == "lost")
    shutil.rmtree(site.folder / "new", ignore_errors=True)
    check_whole(site, values)
    assert site.run("list", "--kit", site.kit).err == ""
    move(site, "new")
    check_whole(site, values)


@pytest.mark.parametrize("to", ["new", "store"])
def test_a_keeper_that_was_put_back_has_written_to_both_stores(site, to):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    first = site.keepers["trade"][0]
    settings = first.read_text()
    cut_off_move(site, "new")
    values |= written_by_each(site, "moved")
    first.write_text(settings)
    values |= written_by_each(site, "put back")
    kit = move(site, to).json["recovery_kit"]
    shutil.rmtree(site.folder / ("store" if to == "new" else "new"))
    check_whole(site, values, kit)


@pytest.mark.slow
def test_a_move_over_ssh_is_given_up_when_the_new_bucket_fails(new_plane, operator):
    plane = new_plane(("m1", "m2"))
    first = plane.members[0]
    operator.protect(plane)
    kill_move_between_keepers(operator, plane)
    between = plane.put("/between")
    first.sh(f"{ON_HOST} backup")
    operator.bucket.quirk = lambda request: fake_s3.error(403, "AccessDenied") if (request.key or request.query.get("prefix", "")).startswith("new/") else None
    assert "give the move up" in operator.run("status", f"--kit={operator.kit}").stderr
    command = job(operator, plane, *move_words(operator, "fleet"), "--yes", "-o", "json")
    done = operator.run(*command, "--timeout=20s")
    assert "is left behind" in done.stderr and "verify --acknowledge" in done.stderr.splitlines()[-1] and "fleet" in settings_of(first)
    assert value(operator, "prod", "/between", between, f"--kit={operator.kit}") == "x"
    first.run(f"{ON_HOST} verify --acknowledge")
    back = json.loads(operator.ok(*command))
    assert back["result"] == "done" and not back["new_kit"]
    check_protected(operator, plane)
    assert value(operator, "prod", "/between", between, f"--kit={operator.kit}") == "x"
    operator.ok("verify", "--all", "--deep", f"--kit={operator.kit}")


@pytest.mark.parametrize("old_is", ["there", "lost"])
def test_a_keeper_that_missed_a_move_follows_when_it_is_repeated(site, old_is):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    first, second = site.keepers["trade"]
    site.kit = move(site, "new", first).json["recovery_kit"]
    if old_is == "there":
        values[site.members["trade"].client().put("/a", "left behind")] = "left behind"
        assert "store move" in site.run("backup", "--config", second).err
    else:
        shutil.rmtree(site.folder / "store")
    assert move(site, "new").json["changed"] == [str(second)]
    shutil.rmtree(site.folder / "store", ignore_errors=True)
    check_whole(site, values)


def test_a_keeper_that_missed_a_move_follows_after_a_theft(site):
    values = written_by_each(site.add_cluster("trade", keepers=2), "early")
    site.kit = move(site, "new", site.keepers["trade"][0]).json["recovery_kit"]
    site.kit = site.rotate("--stolen")
    values |= written_by_each(site, "rotated")
    assert "--from" in move(site, "new", code=USAGE).err
    command = ("store", "move", "new", "--from", "store", "--kit", site.kit, *site.keeper_flags(), "--yes", "-o", "json")
    kit = site.run(*command).json["recovery_kit"]
    assert site.run(*command).json["changed"] == []
    shutil.rmtree(site.folder / "store")
    check_whole(site, values, kit)


@pytest.mark.slow
@pytest.mark.parametrize("comes_back", ["as it was", "empty"])
def test_a_host_that_was_gone_during_a_move_gets_the_new_store(new_plane, operator, comes_back):
    plane = new_plane(units=True)
    operator.protect(plane)
    away = plane.members[-1]
    away.stop()
    command = job(operator, plane, *move_words(operator), "--yes")
    operator.ok(*command, "--gone=m3")
    if comes_back == "empty":
        shutil.rmtree(away.path(KEEPER))
        shutil.rmtree(away.path(f"{away.data_dir}/member"))
        command = job(operator, plane, "recover", "--yes")
    away.start()
    if comes_back == "as it was":
        wait_for("its member and its keeper", lambda: away.ctl("get", "/") and all(daemons(plane)))
        away.sh(f"{ON_HOST} backup")
        wait_for("its verdict", lambda: "run `store move` again" in away.run(f"{ON_HOST} status").stdout, seconds=120)
    operator.ok(*command)
    assert "fleet" not in settings_of(away)
    check_protected(operator, plane)
    operator.ok("verify", "--all", "--deep", f"--kit={operator.kit}")


def test_a_move_to_the_same_bucket_replaces_the_credentials(new_plane, operator):
    plane = new_plane(("m1",))
    (host,) = plane.members
    operator.protect(plane)
    key = operator.folder / "key"
    key.touch(0o600)
    command = job(operator, plane, *move_words(operator, "fleet"), f"--to-option=credentials_file={key}", "--yes", "-o", "json")

    key.write_text("aws_access_key_id = second\naws_secret_access_key = mistyped\n")
    before = set_up_of(host)
    done = operator.run(*command)
    assert done.returncode == UNREACHABLE and len(done.stderr.splitlines()) == 1 and set_up_of(host) == before

    key.write_text(f"aws_access_key_id = second\naws_secret_access_key = {fake_s3.SECRET_KEY}\n")
    replaced = json.loads(operator.ok(*command))
    assert replaced["result"] == "done" and not replaced["new_kit"]
    operator.env["AWS_ACCESS_KEY_ID"] = "second"
    operator.bucket.quirk = lambda request: None if request.access_key == "second" else fake_s3.error(403, "InvalidAccessKeyId")
    check_protected(operator, plane)
    assert json.loads(operator.ok(*command))["result"] == "nothing to do"
