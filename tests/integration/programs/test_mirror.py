"""`engramctl make-mirror` deletes only what it wrote."""
import contextlib
import subprocess
from collections.abc import Callable, Iterator

from engram_testing import BIN, b64, wait_for
from harness.cluster import Node


@contextlib.contextmanager
def mirroring(source: Node, target: Node) -> Iterator[None]:
    with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", target.endpoint]) as process:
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
