"""A set-up that changes: further keepers, new stores and new keys; and what hosts and pods do to its files."""
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from bucket_rig import isolated_environment
from engram_testing import wait_for
from fake_s3 import FakeS3, LoopbackServer, Request, Response
from rig import DAMAGED, KEEPER, KEY, UNREACHABLE, UNSAFE, USAGE, Rig
from test_nodes import Node

KEEP_ONE = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")


@pytest.fixture
def r(new_rig: Callable[..., Rig]) -> Rig:
    made = new_rig("engram", segment=0)
    made.client.put("/a", "1")
    return made


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def in_namespace(node: Node, script: str) -> str:
    """Its mounts end with it."""
    done = subprocess.run(["unshare", "--mount", "bash", "-ec", script], cwd=node.root, env={**node.env, "PATH": os.environ["PATH"]},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_the_longest_retention_holds_until_it_is_shortened(r: Rig) -> None:
    first = r.keeper
    first.configure(full="5m", cluster_more="retention: {window: 7d}")
    for value in "234":
        r.client.put("/a", value)
        first.ok("backup")
    second = r.another_keeper("second", segment=0, cluster_more=KEEP_ONE)
    second.configure(stores=first.stores, sign=first.sign, identity=first.identity, recipients=first.recipients)
    second.start()
    wait_for("its retention to run", lambda: second.metric("retention_last_timestamp_seconds"))
    second.stop()
    assert second.json("prune", "--yes") == [] and first.ok("get", "/a", "--at", "3").out.split()[-1] == "2"
    assert "prune --shorten" in second.ok("status").err and "--shorten" not in first.ok("status").err

    would_go = second.json("prune", "--shorten")
    assert would_go and second.json("prune") == []
    assert second.json("prune", "--shorten", "--yes") == would_go
    assert "--shorten" not in second.ok("status").err
    first.ok("backup")
    assert "window 7d" in second.ok("status").err, "a keeper that still asks for more says so again"


def test_only_a_trusted_key_shortens_the_retention(r: Rig) -> None:
    r.keeper.configure(full="5m", cluster_more="retention: {window: 7d}")
    for value in "23":
        r.client.put("/a", value)
        r.keeper.ok("backup")
    r.keeper.configure(cluster_more=KEEP_ONE)
    (record,) = r.keeper.store().glob("prod=setup/retention/*")
    record.rename(record.with_name("9-0-1-0-0-0-1.json"))
    record.write_text("damaged")
    assert r.keeper.json("prune", "--yes") == []
    assert r.keeper.json("prune", "--shorten", "--yes") and "--shorten" not in r.keeper.ok("status").err


def test_a_replaced_identity_opens_no_new_backup(r: Rig) -> None:
    """The steps of "Replace an identity" and "Resume backups" in docs/keeper/disasters.md."""
    old, joining, new = (Node(r, name) for name in ("old", "joining", "new"))
    made = old.init("--store", r.folder / "shared", "-o", "json").json
    old.run("backup")
    stolen, kit, identity = Path(made["recovery_kit"]), r.folder / "kit", r.folder / "new-identity"
    old.plain("keys", "generate", "--identity", identity)
    before, after = (re.findall(r"age1\w+", Path(path).read_text())[0] for path in (made["recovery_identity"], identity))
    shutil.copy(stolen, kit)
    edit(kit, "# END", identity.read_text().split()[-1] + "\n# END")
    assert "--recipient" in new.init("--kit", kit, code=KEY).err, "no backup shows yet which of the two is in use"
    edit(old.dir / "keeper.yaml", before, after)
    old.run("backup")

    assert "may have been replaced" in new.init("--kit", stolen, code=KEY).err
    assert "may have been replaced" in joining.join(made["join_command"], old, code=KEY).err
    renewed = new.init("--kit", kit, "-o", "json").json
    r.client.put("/a", "secret")
    new.run("backup")
    new.plain("get", "/a", "--kit", stolen, "--trusted-signer", renewed["signer"], code=KEY)
    assert "secret" in new.plain("get", "/a", "--kit", renewed["recovery_kit"]).out
    new.plain("verify", "--all", "--deep", "--kit", renewed["recovery_kit"])


def test_a_move_takes_everything_along_and_the_old_kit_follows(r: Rig, s3: FakeS3) -> None:
    node, lost = Node(r, "node"), Node(r, "lost")
    old, config = r.folder / "old", node.dir / "keeper.yaml"
    node.env.update(AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    kit = node.init("--store", old, "-o", "json").json["recovery_kit"]
    node.run("backup")
    node.run("restore", "--snapshot-file", r.folder / "file.db")
    node.run("import", r.folder / "file.db")
    node.run("backup")
    shutil.rmtree(node.dir / "state")  # with its audit log
    (node.dir / "state/etcd=recoveries").mkdir(parents=True)
    (node.dir / "state/etcd=recoveries/20260810T021406Z-0123abcd.json").write_text('{"action": "restore"}')
    r.keeper.configure(stores=[{"name": "store", "type": "file", "path": str(old)}], sign=node.dir / "signing.key", identity=node.dir / "identity",
                       recipients=re.findall(r"age1\w+", config.read_text()), state_dir=node.dir / "state")
    edit(r.keeper.config, "name: prod", "name: etcd")
    r.keeper.start()
    wait_for("the report", lambda: list(old.glob("etcd=recoveries/*")))
    r.keeper.stop()

    bucket = f"stores:\n  - {json.dumps({'name': 'new', 'type': 's3', 'endpoint': s3.url, 'bucket': 'backups'})}\n"
    edit(config, "stores:\n", bucket)
    node.run("copy")
    config.write_text(re.sub(r"stores:\n.*?(?=clusters:)", bucket, config.read_text(), flags=re.S))
    r.client.put("/a", "after the move")
    node.run("backup")
    assert len(node.run("recover", "--history", "-o", "json").json) == 1
    assert " import " in node.run("audit", "--stored").out
    node.run("verify", "etcd-imported", "--all")

    followed = node.plain("get", "/a", "--kit", kit)
    assert "after the move" in followed.out and "also reading s3://backups" in followed.err
    lost.env.update(AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY="not-a-secret")
    assert "which the kit lacks" in lost.init("--kit", kit, code=USAGE).err
    node.env["AWS_SECRET_ACCESS_KEY"] = "wrong"
    assert "may have newer backups" in node.plain("restore", "--kit", kit, "--data-dir", r.folder / "stale", code=UNREACHABLE).err
    assert node.plain("get", "/a", "--kit", kit, "--store", old).out.split()[-1] == "1"


def test_verify_finds_a_damaged_record_and_repair_replaces_it(new_rig: Callable[..., Rig]) -> None:
    keeper = new_rig("engram", segment=0, stores=2).keeper
    keeper.ok("backup")
    (record,) = keeper.store().glob("prod=setup/retention/*")
    intact = record.read_bytes()
    record.write_bytes(intact[:-9])
    assert record.name in keeper.fails(DAMAGED, "verify", "--all").out
    keeper.ok("repair")
    assert record.read_bytes() == intact
    for store in range(2):
        (keeper.store(store) / record.relative_to(keeper.store())).write_text("damaged")
    keeper.fails(DAMAGED, "verify", "--all")
    keeper.ok("verify", "--acknowledge")
    keeper.ok("verify", "--all")


def test_the_name_of_another_machine_is_no_folder(r: Rig, tmp_path: Path) -> None:
    for location in ("s3:backups", "user@host:dir", "host:/srv/backups", "s3:/backups", r"\\server\share"):
        done = subprocess.run([KEEPER, "init", "--endpoints", r.member.url, "--dir", "etc", "--store", location], cwd=tmp_path, capture_output=True,
                              text=True, check=False)
        assert done.returncode == USAGE and "s3://BUCKET/PREFIX" in done.stderr and not list(tmp_path.iterdir()), done


@needs_root
def test_nothing_is_written_beneath_a_disk_that_was_unmounted(r: Rig) -> None:
    store = r.keeper.store()
    output = in_namespace(Node(r, "node"), f"""keeper() {{ {KEEPER} --config {r.keeper.config} "$@"; }}
        mount -t tmpfs none {store}; keeper backup; cp -a {store} saved; umount {store}
        keeper backup --timeout 1s && exit 1; keeper copy && exit 1; [ -z "$(ls -A {store})" ]
        mount -t tmpfs none {store}; cp -a saved/. {store}; keeper backup; cp -a {store}/. saved; umount {store}
        cp -a saved/. {store}; keeper backup""")
    assert f"the disk of {store} is not mounted" in output


@needs_root
def test_the_pod_bundles_a_file_that_was_replaced(r: Rig) -> None:
    node = Node(r, "node")
    file = node.root / "var/lib/kubelet/config.yaml"
    file.parent.mkdir(parents=True)
    file.write_text("maxPods: 110\n")
    node.init("--store", node.disk, "--static-pod")
    node.write_api_server(r, root=str(node.root))
    targets = dict(re.findall(r'name: (host-\d+), mountPath: "([^"]+)"', node.pod.read_text()))
    sources = dict(re.findall(r'name: (host-\d+)\n +hostPath: \{path: "([^"]+)"', node.pod.read_text()))
    views = [name for name in targets if targets[name] != sources[name] and Path(sources[name]).exists()]

    program = Path(KEEPER).resolve()

    def bundled(mounted: list[str], value: int) -> str:
        """In a root like the pod's, where the kubelet's folder is empty but for what is mounted into it."""
        binds = "".join(f"mkdir -p pod{targets[name]}; mount --bind {sources[name]} pod{targets[name]}\n" for name in mounted)
        return in_namespace(node, f"""mkdir -p pod; mount -t tmpfs none pod
            for path in /usr /lib /lib64 /etc /proc /dev {program.parent} {r.folder}; do
              [ ! -e $path ] || {{ mkdir -p pod$path; mount --bind $path pod$path; }}
            done
            mount -t tmpfs none pod{file.parent}; touch pod{file}; mount --bind {file} pod{file}
            {binds}
            sed -i 's/: .*/: {value}/' {file}
            keeper() {{ chroot pod {program} --config {node.dir}/keeper.yaml "$@"; }}
            keeper bundle take || true; keeper bundle extract --into {node.root}/{value} || true; cat {value}{file} || true""")

    assert "maxPods: 200" in bundled(views, 200)
    of_an_earlier_manifest = bundled([], 300)
    assert "restart the keeper's pod" in of_an_earlier_manifest


def test_init_keeps_its_name_in_a_store_and_refuses_it_to_others(r: Rig) -> None:
    first, second = Node(r, "first"), Node(r, "second", "s" * 200)
    for _ in range(2):
        first.init("--store", r.folder / "shared")
        (line,) = second.init("--store", r.folder / "shared", code=UNSAFE).err.splitlines()
        assert "--name" in line and not (second.dir / "signing.key").exists()
        (first.dir / "keeper.yaml").unlink()
    second.init("--store", r.folder / "shared", "--name", "other")


def test_keys_on_a_volume_with_an_fs_group_are_read(r: Rig) -> None:
    for key in (r.keeper.sign, r.keeper.identity):
        key.chmod(0o660)
    r.keeper.ok("backup")


def test_a_kit_may_come_from_a_pipe_but_not_twice(r: Rig) -> None:
    node = Node(r, "node")
    kit = Path(node.init("--store", node.disk, "-o", "json").json["recovery_kit"])
    node.run("backup")
    for text, wanted in ((kit.read_text(), "1\n"), (kit.read_text() + "#" * 70_000, "more than 65536 bytes\n")):
        done = subprocess.run([KEEPER, "get", "/a", "--kit", "/dev/stdin"], input=text, env=node.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, check=False)
        assert done.stdout.endswith(wanted)
    assert "one --kit" in node.plain("verify", "--kit", node.dir / "identity", "--kit", kit, code=USAGE).err


def test_a_bucket_may_have_capitals(r: Rig, s3: FakeS3, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fake_s3.BUCKET", "ShopBackups")
    r.keeper.env = {**isolated_environment(r.folder), "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
    r.keeper.configure(stores=[{"name": "s3", "type": "s3", "endpoint": s3.url, "bucket": "ShopBackups"}])
    r.keeper.ok("backup")


@pytest.mark.parametrize(("variables", "proxied"), [
    ({"HTTP_PROXY": "PROXY"}, True),
    ({"HTTP_PROXY": "PROXY", "NO_PROXY": "*.corp, 0.0.0.0:PORT"}, False),
    ({"http_proxy": "PROXY", "no_proxy": "0.0.0.0:PORT"}, False),
    ({"http_proxy": "PROXY", "no_proxy": "0.0.0.0:1"}, True),
    ({"http_proxy": "PROXY", "no_proxy": "corp,*"}, False)])
def test_proxy_variables_as_other_tools_take_them(tmp_path: Path, s3: FakeS3, cleanup: Any, variables: dict[str, str], proxied: bool) -> None:
    """0.0.0.0 leads to this test's service, and is no loopback address, which would never be proxied."""
    asked: list[Request] = []

    def refuse(request: Request) -> Response:
        asked.append(request)
        return Response(403)

    proxy = LoopbackServer(refuse)
    cleanup.callback(proxy.close)
    env = {name: value for name, value in isolated_environment(tmp_path).items() if not name.lower().endswith("_proxy")}
    env |= {name: value.replace("PROXY", proxy.url).replace("PORT", str(s3.port)) for name, value in variables.items()}
    env |= {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret", "TMPDIR": str(tmp_path)}
    subprocess.run([KEEPER, "list", "--store", "s3://backups", "--store-option", f"endpoint=http://0.0.0.0:{s3.port}"], env=env, capture_output=True,
                   check=False)
    assert (bool(asked), bool(s3.requests)) == (proxied, not proxied)
