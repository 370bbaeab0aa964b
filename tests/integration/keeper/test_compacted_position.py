"""A keeper resumes on a cluster that is compacted at exactly its last archived revision."""
import shutil

import pytest
from harness.programs import debian_packages
from rig import b64, program, wait_for
from test_blind_keepers import exported_keys

# etcd 3.4 drops the deletions of the revision at which it compacts.
SERVERS = ["engram", pytest.param("etcd", marks=pytest.mark.slow), pytest.param("etcd-3.4", marks=pytest.mark.slow),
           pytest.param("etcd-3.6", marks=pytest.mark.slow)]


def rig_of(new_rig, server, **options):
    if server in ("engram", "etcd"):
        return new_rig(server, **options)
    r = new_rig("etcd", **options)
    r.member.wipe()
    r.member.program = (program("etcd-kubeadm", "etcd") if server == "etcd-3.6"
                        else str(debian_packages("etcd-server", "etcd-client") / "usr/bin/etcd"))
    r.client = r.member.start().client()
    return r


def write(client, puts=(), deletes=()):
    operations = [{"request_put": {"key": b64(key), "value": b64("v")}} for key in puts]
    operations += [{"request_delete_range": {"key": b64(key)}} for key in deletes]
    return int(client.call("/v3/kv/txn", {"success": operations})["header"]["revision"])


def keys_at(keeper, timeline, revision):
    return exported_keys(keeper, "--timeline", timeline, "--at", str(revision))[0]


@pytest.mark.parametrize("server", SERVERS)
def test_the_same_history_goes_on(new_rig, server):
    r = rig_of(new_rig, server)
    client = r.member.client()
    r.keeper.start()
    for change in ({"puts": "abcd"}, {"deletes": "a"}, {"puts": "e", "deletes": "bc"}):
        last = write(client, **change)
        r.keeper.archived(last)
        r.keeper.stop()
        client.compact(last)
        r.keeper.start()
    last = write(client, puts="f")
    r.keeper.archived(last)
    [timeline] = r.keeper.windows()
    assert not timeline["holes"], timeline
    assert keys_at(r.keeper, timeline["timeline"], last) == set("def")


def test_a_large_revision_does_not_grow_the_state_file(new_rig):
    r = new_rig("engram")
    for batch in range(20):
        write(r.client, puts=[f"key/{batch}/{i}" for i in range(100)])
    r.keeper.start()
    last = r.client.delete("key/", "key0")
    r.keeper.archived(last)
    r.keeper.stop()
    [state] = r.folder.glob("**/clusters/*/state.json")
    assert state.stat().st_size < 10_000
    r.client.compact(last)
    r.keeper.start()
    r.keeper.archived(r.client.put("later", "v"))
    [timeline] = r.keeper.windows()
    assert keys_at(r.keeper, timeline["timeline"], last + 1) == {"later"}


@pytest.mark.parametrize("server, other", [
    ("engram", {"puts": ["kept"]}),
    ("engram", {"deletes": ["b"]}),
    pytest.param("etcd", {"deletes": ["b"]}, marks=pytest.mark.slow),
    pytest.param("etcd-3.4", {"puts": ["kept"]}, marks=pytest.mark.slow)])
def test_another_history_is_a_break(new_rig, server, other):
    r = rig_of(new_rig, server)
    write(r.member.client(), puts="abcdefgh")
    r.member.kill()
    shutil.copytree(r.member.data_dir, r.folder / "image")
    r.member.start()
    r.keeper.start()
    last = write(r.member.client(), puts=["lost"], deletes="a")
    r.keeper.archived(last)
    r.keeper.stop()
    first = r.keeper.living()["timeline"]

    r.member.wipe()
    shutil.copytree(r.folder / "image", r.member.data_dir, dirs_exist_ok=True)
    r.member.start()
    client = r.member.client()
    for _ in range(20):
        client.grant(600)  # raises the raft index, as any traffic does
    assert write(client, **other) == last
    client.compact(last)
    r.keeper.start()
    wait_for("the break", lambda: "is not what it was when it was archived" in r.keeper.log())
    newest = write(client, puts=["later"])
    r.keeper.archived(newest)
    second = r.keeper.living()["timeline"]
    assert second != first
    assert keys_at(r.keeper, first, last) == set("bcdefgh") | {"lost"}
    assert keys_at(r.keeper, second, newest) == set(client.state()[1])
