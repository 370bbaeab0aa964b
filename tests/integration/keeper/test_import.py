"""Snapshots that etcdctl saved are imported, and restore to what the cluster held."""
import gzip
import os
import subprocess
import zipfile

import pytest
from rig import DAMAGED, USAGE, compare, program


@pytest.fixture
def r(new_rig):
    return new_rig("etcd", segment=0, stores=2)


def snapshot(r, name):
    """(bytes of a snapshot after one more put, revision, state)"""
    r.client.put(f"/{name}", name)
    subprocess.run([program("etcd", "etcdctl"), "--endpoints", r.member.url, "snapshot", "save", r.folder / "saved"], check=True, capture_output=True)
    return (r.folder / "saved").read_bytes(), *r.client.state()


def test_plain_gzip_and_zip_files_restore(r):
    paths = [r.folder / name for name in ("z.db", "y.db.gz", "x-1767225600.zip")]
    saved = [snapshot(r, path.name) for path in paths]
    paths[0].write_bytes(saved[0][0])
    paths[1].write_bytes(gzip.compress(saved[1][0]))
    with zipfile.ZipFile(paths[2], "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("x-1767225600", saved[2][0])
    for day, path in enumerate(paths):
        os.utime(path, (1767225600 + day * 86400,) * 2)
    r.client.put("/newest", "1")
    own = r.keeper.json("backup")

    newest = r.keeper.json("import", str(paths[2]))
    imported = r.keeper.json("import", str(paths[1]), str(paths[0])) + newest
    assert [(i["file"], i["revision"], i["new"]) for i in imported] == [(str(p), s[1], True) for p, s in zip(paths, saved, strict=True)]
    assert [i["new"] for i in r.keeper.json("import", "prod", str(paths[1]))] == [False]
    assert r.keeper.json("verify", "prod-imported", "--all", "--deep")["read_back"] == 6
    assert [o["name"] for o in r.keeper.json("list")] == [own["name"]] and r.keeper.json("status")[0]["protected"]

    for one, (_, revision, state) in zip(imported, saved, strict=True):
        point = ["--timeline", one["timeline"]] if one is not imported[-1] else []
        target, report = r.keeper.restore("latest", f"restored-{revision}", "prod-imported", "--no-bump", *point)
        assert report["revision"] == revision
        compare(state, r.on(target).client().state()[1], one["file"])
    r.keeper.leaves_nothing_readable()


def test_of_files_with_one_time_the_highest_revision_is_latest(r):
    paths = [r.folder / name for name in ("9.db", "10.db")]
    for path in paths:
        content, revision, _ = snapshot(r, path.name)
        path.write_bytes(content)
        os.utime(path, (1767225600,) * 2)
    r.keeper.ok("import", *map(str, paths))
    assert r.keeper.restore("latest", "restored", "prod-imported")[1]["revision"] == revision


def test_a_duplicate_is_known_by_its_bytes_whatever_its_time(r):
    first, second = snapshot(r, "a")[0], snapshot(r, "b")[0]
    path = r.folder / "file"
    for content, day, new in ((first, 1, True), (first, 1, False), (gzip.compress(first), 2, False), (second, 1, True)):
        path.write_bytes(content)
        os.utime(path, (1767225600 + day * 86400,) * 2)
        assert [i["new"] for i in r.keeper.json("import", str(path))] == [new]
    assert len(r.keeper.objects(kind="fulls")) == 2
    r.keeper.leaves_nothing_readable()


def test_an_import_is_bumped_above_the_clusters_own_backups(r):
    snapshot(r, "old")
    r.keeper.ok("import", str(r.folder / "saved"))
    r.member.wipe()
    subprocess.run([program("etcd", "etcdutl"), "snapshot", "restore", r.folder / "saved", "--data-dir", r.member.data_dir,
                    "--bump-revision", "50000000", "--mark-compacted"], check=True, capture_output=True)
    r.member.start()
    own = r.keeper.json("backup")
    assert own["revision"] > 50_000_000
    r.member.kill()
    assert r.keeper.restore("latest", "restored", "prod-imported")[1]["bumped_to"] > own["revision"]


def test_imports_follow_a_change_of_keys(r):
    snapshot(r, "a")
    r.keeper.ok("import", str(r.folder / "saved"))
    r.keeper.ok("backup")
    new = r.folder / "new-identity"
    r.keeper.configure(recipients=[r.keeper.plain("keys", "generate", "--identity", str(new)).out.split()[-1]])
    r.keeper.ok("keys", "rewrap", "--yes")
    assert r.keeper.ok("get", "prod-imported", "/a", "--identity", str(new)).out.strip().endswith("a")


def test_what_is_no_whole_snapshot_is_named_and_the_rest_is_imported(r):
    good = snapshot(r, "a")[0]
    files = {"good": good, "empty": b"", "text": b"hello\n" * 999, "cut": good[:-4096], "flipped": good[:9000] + bytes([good[9000] ^ 1]) + good[9001:],
             "cut.gz": gzip.compress(good)[:300]}
    for name, content in files.items():
        (r.folder / name).write_bytes(content)
    run = r.keeper.fails(DAMAGED, "import", "-o", "json", *(str(r.folder / name) for name in files))
    assert [i["file"] for i in run.json] == [str(r.folder / "good")]
    assert sorted(line.split(": ")[1] for line in run.err.splitlines()) == sorted(str(r.folder / name) for name in files if name != "good")
    with zipfile.ZipFile(r.folder / "two.zip", "w") as archive:
        archive.writestr("a", good)
        archive.writestr("b", good)
    assert "several files" in r.keeper.fails(USAGE, "import", str(r.folder / "two.zip")).err
    r.keeper.fails(USAGE, "import", str(r.folder / "missing"))
    assert len(r.keeper.objects(kind="fulls")) == 1
    r.keeper.leaves_nothing_readable()
