"""The cross-built programs and packages, under qemu-user. `scripts/test --all` builds them; ENGRAM_ARM64_BUILD names another build directory."""
import os
import shlex
import shutil
import struct
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from engram_testing import BIN, ROOT
from harness.cluster import Cluster
from harness.programs import debian_packages, once, server_program
from machine import BUILD, VERSION, Machine, run
from oci import unpack_platform

ARM64 = Path(os.environ.get("ENGRAM_ARM64_BUILD", ROOT / "build/arm64"))
PROGRAMS = ["engram", "engramctl", "engramutl", "engram-keeper"]
PAGE_SIZES = [4096, 16384, 65536]
SHARDS = 12
# qemu's default processor has pointer authentication and SVE, which are slow to emulate.
PROCESSOR = ["-cpu", "neoverse-n1"]
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not (ARM64 / "bin/engram").exists(), reason="no arm64 build; run scripts/sysroot and scripts/build arm64")]


def qemu(page_bytes: int = 4096) -> list[str]:
    """With pages larger than the host's, qemu maps a file only up to its present end. So a db must not grow there."""
    return ["qemu-aarch64", *PROCESSOR, "-p", str(page_bytes), "-L", str(ARM64.with_name("sysroot-arm64"))]


def write_script(path: Path, command: list[str]) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    path.chmod(0o755)


def emulated(parent: Path, page_bytes: int = 4096) -> Path:
    """Returns a folder with scripts that stand in for the programs."""
    folder = parent / f"bin-{page_bytes}"
    for program in PROGRAMS:
        write_script(folder / program, [*qemu(page_bytes), str(ARM64 / "bin" / program)])
    return folder


def empty_db(page_bytes: int) -> bytes:
    """What bbolt creates on a system with this page size."""
    pages = []
    for number in (0, 1):
        meta = struct.pack("<4I5Q", 0xED0CDAED, 2, page_bytes, 0, 3, 0, 2, 4, number)
        checksum = 0xCBF29CE484222325
        for byte in meta:
            checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
        pages.append(struct.pack("<QHHI", number, 4, 0, 0) + meta + struct.pack("<Q", checksum))
    return b"".join(page.ljust(page_bytes, b"\0") for page in [*pages, struct.pack("<QH", 2, 0x10), struct.pack("<QH", 3, 2)])


@pytest.mark.parametrize("layer", ["base", "wal", "bolt", "mvcc", "snapshot"])
def test_the_storage_unit_tests_pass(layer: str) -> None:
    """In shards, because qemu never frees its records of a mapping, which take 60 MB for each db that is opened."""
    for shard in range(SHARDS):
        env = {**os.environ, "GTEST_TOTAL_SHARDS": str(SHARDS), "GTEST_SHARD_INDEX": str(shard)}
        assert "[  PASSED  ]" in run(*qemu(), ARM64 / f"bin/{layer}_test", "--gtest_brief=1", env=env)


def test_etcds_golden_directories_open(tmp_path: Path) -> None:
    run(sys.executable, "-m", "pytest", ROOT / "tests/integration/storage/test_etcd_directories.py",
        env={**os.environ, "ENGRAM_BIN_DIR": str(emulated(tmp_path))})


def test_the_keepers_golden_stores_restore(tmp_path: Path) -> None:
    run(sys.executable, "-m", "pytest", ROOT / "tests/integration/keeper/test_golden_store.py", f"--basetemp={tmp_path}/inner",
        "-k", "verifies_and_restores or (backups_go_on and e091f35)", env={**os.environ, "ENGRAM_BIN_DIR": str(emulated(tmp_path))})


def test_checksums_use_the_processors_instructions(tmp_path: Path) -> None:
    run(*qemu(), "-d", "in_asm", "-D", tmp_path / "executed", ARM64 / "bin/engramutl", "snapshot", "restore",
        ROOT / "tests/data/bolt/etcd-3.7-snapshot.db", "--data-dir", tmp_path / "data")
    assert {"crc32cx", "sha256h"} - set((tmp_path / "executed").read_text().split()) == set()


@pytest.mark.parametrize("db_page_bytes", PAGE_SIZES)
def test_a_directory_moves_between_architectures_and_page_sizes(cluster: Cluster, tmp_path: Path, db_page_bytes: int) -> None:
    etcd = server_program("etcd")
    node = cluster.add_node("m1", program=etcd)
    node.db.parent.mkdir(parents=True)
    node.db.write_bytes(empty_db(db_page_bytes))
    cluster.start_new()
    for turn, program in enumerate([*(f"{emulated(tmp_path, size)}/engram" for size in PAGE_SIZES), f"{BIN}/engram", etcd]):
        for size in (1, 5000, 20000, 70000):
            node.put(f"é{turn}-{size}", "ü" * size)
        before = node.everything()["kvs"], node.ok("/v3/maintenance/hashkv")["hash"]
        node.kill()
        os.truncate(node.db, max(node.db.stat().st_size, 32 << 20))  # see qemu()
        node.program = program
        node.start()
        if turn == 0:
            node.ok("/v3/maintenance/defragment")
        assert (node.everything()["kvs"], node.ok("/v3/maintenance/hashkv")["hash"]) == before
    assert struct.unpack_from("<I", node.db.read_bytes(), 24) == (db_page_bytes,)


def test_members_of_both_architectures_lead_and_follow(cluster: Cluster, tmp_path: Path) -> None:
    tools = emulated(tmp_path)
    cluster.start_new(3, programs=[f"{BIN}/engram", f"{tools}/engram", f"{tools}/engram"],
                      args=["--snapshot-count=10", "--snapshot-catchup-entries=5"])
    for turn, leader in enumerate(cluster.nodes):
        run(tools / "engramctl", "--endpoints", cluster.leader().url, "--dial-timeout=60s", "--command-timeout=60s",
            "move-leader", f"{int(leader.status()['header']['member_id']):x}")
        behind = cluster.nodes[turn - 1]
        behind.kill()
        for number in range(200):
            leader.put(f"{chr(100 + number)}{turn}", "value")
        behind.start()
        cluster.check_equal()
        assert "\netcd_network_snapshot_receive_success{" in run("curl", "-fsS", "--noproxy", "*", f"{behind.url}/metrics")
    assert cluster.nodes[0].everything()["count"] == "600"


@pytest.fixture
def both(shared: Path) -> Path:
    """All formats for both architectures."""
    return Path(os.environ.get("ENGRAM_DIST_DIR")
                or once(shared / "dist-both", lambda out: run("python3", "-B", ROOT / "packaging/dist.py", "--also", ARM64, BUILD, out))).resolve()


def check_programs_start(machine: Machine, folder: str, programs: list[str]) -> None:
    """The loader refuses a file that is aligned for smaller pages."""
    shutil.copy(debian_packages("qemu-user-static") / "usr/bin/qemu-aarch64-static", machine.path("/qemu"))
    versions = [machine.run("/qemu", *PROCESSOR, "-p", "65536", f"{folder}/{program}", "--version", env={"LD_SHOW_AUXV": "1"}) for program in programs]
    assert "linux/arm64" in versions[0]
    assert all(VERSION in text and "AT_PAGESZ: 65536" in " ".join(text.split()) for text in versions)


@pytest.mark.parametrize(("suffix", "programs"), [("oci", PROGRAMS), ("oci-server", PROGRAMS[:3])])
def test_an_image_has_both_platforms(both: Path, new_machine: Callable[[], Machine], suffix: str, programs: list[str]) -> None:
    machines = {"amd64": new_machine(), "arm64": new_machine()}
    for architecture, machine in machines.items():
        unpack_platform(both / f"engram-{VERSION}-linux-amd64-arm64-{suffix}.tar", architecture, machine.root)
        machine.root /= "rootfs"
    assert "linux/amd64" in machines["amd64"].run("etcd", "--version")
    check_programs_start(machines["arm64"], "/usr/local/bin", programs)


@pytest.mark.parametrize(("pattern", "unpack"), [("*_arm64.deb", 'dpkg-deb --extract "$0" .'), ("*.aarch64.rpm", 'rpm2archive -n - <"$0" | tar -x')])
def test_the_packaged_programs_start_in_an_empty_root(both: Path, new_machine: Callable[[], Machine], pattern: str, unpack: str) -> None:
    machine = new_machine()
    for package in both.glob(pattern):
        run("sh", "-c", unpack, package, cwd=machine.root)
    check_programs_start(machine, "/usr/bin", PROGRAMS)


def test_the_tarballs_launcher_starts_the_programs(both: Path, tmp_path: Path) -> None:
    run("tar", "-xf", *both.glob("*-arm64.tar.gz"), "--strip-components=1", "-C", tmp_path)
    for program in PROGRAMS:
        # qemu does not follow an exec.
        link = tmp_path / "lib/engram/loaders" / program
        loader = link.resolve()
        link.unlink()
        write_script(link, ["qemu-aarch64", *PROCESSOR, str(loader)])
        assert VERSION in run("qemu-aarch64", *PROCESSOR, tmp_path / "bin" / program, "--version")
