"""`engramctl make-mirror` copies every key, and deletes only what the source has deleted."""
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
def mirroring(source: Node, target: Node, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", *flags, target.endpoint]) as process:
        try:
            yield process
        finally:
            process.kill()


def await_position(source: Node, target: Node, prefix: str = "") -> None:
    position = f'{int(source.status()["header"]["cluster_id"]):x} {source.get("k")["header"]["revision"]} "{prefix}"'.encode()
    wait_for("the position", lambda: any(base64.b64decode(kv["value"]).startswith(position)
                                         for kv in target.get("\0engram-mirror/", "\0engram-mirror0").get("kvs", [])))


def delete(node: Node, key: str) -> None:
    node.ok("/v3/kv/deleterange", {"key": b64(key)})


def compact(node: Node) -> None:
    node.put("~", "v")
    node.ok("/v3/kv/compaction", {"revision": node.put("~", "v")["header"]["revision"]})


def keys(node: Node) -> list[str]:
    return [base64.b64decode(kv["key"]).decode() for kv in node.get("a", "z").get("kvs", [])]


def test_after_a_compaction_it_deletes_nothing_and_warns(new_member: Callable[..., Node], capfd: pytest.CaptureFixture[str]) -> None:
    source, target = new_member(), new_member()
    target.put("own", "v")
    for key in ("gone", "stays"):
        source.put(key, "v")
    with mirroring(source, target):
        await_position(source, target)
    delete(source, "gone")
    source.put("new", "v")
    compact(source)
    with mirroring(source, target):
        await_position(source, target)
    assert keys(target) == ["gone", "new", "own", "stays"]
    assert "that the source lacks: 2" in capfd.readouterr().err


def test_a_compaction_of_other_keys_hides_no_delete(new_member: Callable[..., Node], capfd: pytest.CaptureFixture[str]) -> None:
    source, target = new_member(), new_member()
    for key in ("k1", "k2"):
        source.put(key, "v")
    with mirroring(source, target, "--prefix=k"):
        await_position(source, target, "k")
    compact(source)
    delete(source, "k1")
    with mirroring(source, target, "--prefix=k"):
        await_position(source, target, "k")
    assert keys(target) == ["k2"]
    assert "the mirror" not in capfd.readouterr().err


def test_mirrors_into_one_prefix_miss_no_delete(new_member: Callable[..., Node]) -> None:
    first, second, target = new_member(), new_member(), new_member()
    mirrors = [(first, "a/"), (first, "b/"), (second, "b/")]
    for deletes in (False, True):
        for i, (source, prefix) in enumerate(mirrors):
            delete(source, f"{prefix}{i}") if deletes else source.put(f"{prefix}{i}", "v")
            with mirroring(source, target, f"--prefix={prefix}", "--dest-prefix=d/"):
                await_position(source, target, prefix)
        assert keys(target) == ([] if deletes else ["d/0", "d/1", "d/2"])


def test_a_start_writes_no_older_value(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    for key in ("changed", "deleted"):
        source.put(key, "old")
    with mirroring(source, target):
        await_position(source, target)
    for node in (source, target):  # as after a failback
        node.put("changed", "new")
        delete(node, "deleted")
    before = target.get("a", "z")["kvs"]
    with mirroring(source, target):
        await_position(source, target)
    assert target.get("a", "z")["kvs"] == before


def test_a_position_of_release_0_3_is_continued(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    header = source.put("k", "v")["header"]
    target.put("k", "v")
    target.put("\0engram-mirror/", f'{int(header["cluster_id"]):x} {header["revision"]} ""')
    delete(source, "k")
    with mirroring(source, target):
        await_position(source, target)
    assert keys(target) == []


def test_a_reconnection_leaves_the_changes_of_the_destination(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    for key in ("changed", "deleted"):
        source.put(key, "v")
    with mirroring(source, target):
        await_position(source, target)
        target.put("changed", "own")
        delete(target, "deleted")
        source.kill()
        source.start()
        source.put("new", "v")
        await_position(source, target)
    assert pairs(target) == {(b64("changed"), b64("own")), (b64("new"), b64("v"))}


def test_a_compacted_rev_is_refused(new_member: Callable[..., Node]) -> None:
    source, target = new_member(), new_member()
    source.put("k", "v")
    compact(source)
    ended = subprocess.run([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", "--rev=2", target.endpoint],
                           check=False, capture_output=True, text=True, timeout=60)
    assert (ended.returncode, keys(target)) == (1, [])
    assert "required revision has been compacted" in ended.stderr


def pairs(node: Node) -> set[tuple[str, str]]:
    return {(kv["key"], kv["value"]) for kv in node.get("a", "z").get("kvs", [])}


@pytest.mark.parametrize("flags", [[], ["--bump-revision=1000", "--mark-compacted"]], ids=["plain", "bumped"])
@pytest.mark.parametrize("mirror", ["stopped", "running"])
def test_no_write_of_a_restored_source_is_skipped(new_member: Callable[..., Node], tmp_path: Path, mirror: str, flags: list[str]) -> None:
    source, target = new_member(), new_member()
    source.put("a", "saved")
    snapshot = save(source, tmp_path / "snapshot.db")
    for key in ["lost"] if flags else ["a", "a", "lost"]:
        source.put(key, "undone")
    with contextlib.ExitStack() as running:
        first = running.enter_context(mirroring(source, target))
        await_position(source, target)
        before = pairs(target)
        if mirror == "stopped":
            running.close()
        source.wipe()
        restore(source, snapshot, *flags)
        source.start()
        for i in range(7):
            source.put(f"n{i}", "v")
        if mirror == "running":
            assert (first.wait(timeout=60), pairs(target)) == (1, before)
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
            await_position(source, target)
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
