"""`engramctl make-mirror` copies every key, and deletes only what it wrote."""
import base64
import contextlib
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from engram_testing import BIN, b64, wait_for
from harness.cluster import Node
from test_data_directory import restore, save


@contextlib.contextmanager
def mirroring(source: Node, target: Node, *flags: str) -> Iterator[None]:
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", *flags, target.endpoint]) as process:
        try:
            yield
        finally:
            process.kill()


def await_position(source: Node, target: Node) -> None:
    revision = source.get("k")["header"]["revision"]
    position = b64(f'{int(source.status()["header"]["cluster_id"]):x} {revision} ""')[:-4]
    wait_for("the position", lambda: any(kv["value"].startswith(position) for kv in target.get("\0engram-mirror/").get("kvs", [])))


def test_after_a_compaction_the_destination_keeps_its_own_keys(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    target.put("own-before", "v")
    for key in ("copied", "taken-over", "stays"):
        source.put(key, "v")
    with mirroring(source, target):
        await_position(source, target)
        target.put("own-between", "v")
        source.put("followed", "v")
        await_position(source, target)
    target.put("own-after", "v")
    target.put("taken-over", "own")
    for key in ("copied", "taken-over", "followed"):
        source.ok("/v3/kv/deleterange", {"key": b64(key)})
    source.ok("/v3/kv/compaction", {"revision": source.put("new", "v")["header"]["revision"]})

    with mirroring(source, target):
        await_position(source, target)
    assert [kv["key"] for kv in target.get("a", "z")["kvs"]] == list(map(b64, ["new", "own-after", "own-before", "own-between", "stays", "taken-over"]))


def pairs(node: Node) -> set[tuple[str, str]]:
    return {(kv["key"], kv["value"]) for kv in node.get("a", "z").get("kvs", [])}


@pytest.mark.parametrize("mirror", ["stopped", "running"])
def test_no_write_of_a_restored_source_is_skipped(new_member: Callable[..., Node], tmp_path: Path, mirror: str) -> None:
    source, target = new_member(), new_member()
    source.put("a", "saved")
    snapshot = save(source, tmp_path / "snapshot.db")
    for key in ("a", "a", "lost"):
        source.put(key, "undone")
    with contextlib.ExitStack() as running:
        running.enter_context(mirroring(source, target))
        await_position(source, target)
        if mirror == "stopped":
            running.close()
        source.wipe()
        restore(source, snapshot)
        source.start()
        for i in range(7):
            source.put(f"n{i}", "v")
        if mirror == "stopped":
            running.enter_context(mirroring(source, target))
        wait_for("the keys", lambda: pairs(target) == pairs(source) | {(b64("lost"), b64("undone"))})


@pytest.mark.parametrize("compacted", [False, True])
def test_the_keys_of_a_source_that_was_founded_again_stay(new_member: Callable[..., Node], compacted: bool) -> None:
    source, target = new_member(), new_member()
    for i in range(3):
        source.put(f"a{i}", "v")
    with mirroring(source, target):
        await_position(source, target)
    old = pairs(source)
    source.wipe()
    source.start()
    for compacts in (compacted, True):  # nor does a later compaction delete them
        revision = max(int(source.put(f"b{i}-{compacts}", "v")["header"]["revision"]) for i in range(20))
        if compacts:
            source.ok("/v3/kv/compaction", {"revision": revision})
        with mirroring(source, target):
            wait_for("the position", lambda revision=revision: f" {revision} ".encode() in base64.b64decode(target.get("\0engram-mirror/")["kvs"][0]["value"]))
        assert pairs(target) == pairs(source) | old


@pytest.mark.parametrize("limit", ["--max-request-bytes=250000", "--max-txn-ops=3"])
def test_the_destination_may_have_lower_limits(new_member: Callable[..., Node], limit: str) -> None:
    source, target = new_member(), new_member(args=[limit])
    for i in range(10):
        source.put(f"k{i}", "v" * 100_000)
    with mirroring(source, target):
        await_position(source, target)
    assert pairs(target) == pairs(source)


def test_an_emptied_destination_is_filled_again(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    source.put("k", "v")
    for _ in range(2):
        with mirroring(source, target):
            await_position(source, target)
            wait_for("the key", lambda: pairs(target) == pairs(source))
        target.ok("/v3/kv/deleterange", {"key": b64("k")})


def test_its_users_need_only_the_prefix_even_if_they_may_read_the_position(new_member: Callable[..., Node]) -> None:
    source, target = (new_member(args=["--bcrypt-cost=4"]) for _ in range(2))

    def ctl(node: Node, line: str) -> str:
        return subprocess.run([f"{BIN}/engramctl", f"--endpoints={node.endpoint}", *line.split(" ")], check=True, capture_output=True, text=True).stdout

    for node, rights in ((source, ["read k --prefix"]), (target, ["readwrite k --prefix", "read  --from-key"])):
        for line in ("user add root:p", "user grant-role root root", "user add m:p", "role add m", "user grant-role m m",
                     *(f"role grant-permission m {right}" for right in rights), "auth enable"):
            ctl(node, line)
    with mirroring(source, target, "--prefix=k", "--user=m:p", "--dest-user=m:p"):
        for key in ("k1", "k2"):
            ctl(source, f"--user=root:p put {key} v")
            wait_for(key, lambda key=key: key in ctl(target, f"--user=m:p get {key}"))
