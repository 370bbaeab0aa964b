"""What the released programs link, and the list that tells scanners so."""
import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from urllib.parse import unquote

import pytest
from engram_testing import ROOT
from machine import BUILD, VERSION, Machine, run

SHARED = {"libc", "libm", "libresolv", "libgcc_s", "libstdc++", "libcrypto", "libssl", "libfmt", "libprometheus-cpp-core"}


def loaded_by(file: Path) -> dict[str, Path]:
    return {name: Path(path) for name, path in re.findall(r"^\t(\S+)\.so\S* => (\S+)", run("ldd", file), re.M)}


@pytest.mark.parametrize("program", ["engram", "engramctl", "engramutl"])
def test_the_server_and_its_tools_need_few_libraries(program: str) -> None:
    loaded = loaded_by(BUILD / "bin" / program)
    # What OpenSSL and libstdc++ load is their builders' choice.
    assert {"libc"} < set(loaded) <= SHARED | {*loaded_by(loaded["libcrypto"]), *loaded_by(loaded["libstdc++"])}


def test_the_keeper_loads_no_second_copy_of_a_static_library() -> None:
    # Two copies of Abseil would hash differently.
    assert [name for name in loaded_by(BUILD / "bin/engram-keeper") if re.search("absl|grpc|protobuf|archive|icu", name)] == []


def test_the_sbom_has_the_versions_of_shared_static_and_header_only_libraries(dist: Callable[[str], Path]) -> None:
    (file,) = dist("sbom").glob(f"*-{run('dpkg', '--print-architecture').strip()}.cdx.json")
    listed = {part["name"]: part for part in json.loads(file.read_text())["components"] if part["type"] == "library"}
    for name, source in {"libc6": "glibc", "libkrb5-3": "krb5", "libgrpc-dev": "grpc", "libc-ares-dev": "c-ares", "libjs-dygraphs": "dygraphs"}.items():
        version = run("dpkg-query", "--show", "--showformat=${Version}", name)
        assert listed[name]["version"] == version
        assert unquote(listed[name]["purl"]).startswith(f"pkg:deb/debian/{name}@{version}?") and f"upstream={source}%40" in listed[name]["purl"]


def test_the_notices_name_the_compilers_libraries_and_not_debians(dist: Callable[[str], Path], tmp_path: Path) -> None:
    run("tar", "-xf", *dist("tarball").glob(f"*-{run('dpkg', '--print-architecture').strip()}.tar.gz"), "--strip-components=1", "-C", tmp_path)
    licences = tmp_path / "share/engram/licenses"
    listed = {part["name"]: part["version"] for part in json.loads((licences / "sbom.cdx.json").read_text())["components"]}
    version = run("g++", "-dumpfullversion").strip()
    assert {name: listed[name] for name in listed if re.search(r"gcc|stdc\+\+", name)} == {"libgcc_s": version, "libstdc++": version}
    assert f"/gcc-{version}/" in (licences / "README").read_text()
    assert all(text in (licences / "gcc.copyright").read_text() for text in (version, "1. Grant of Additional Permission."))
    for library in ("libgcc_s.so.1", "libstdc++.so.6"):
        assert not re.search(r"\.symtab|\.debug_", run("readelf", "--wide", "--sections", tmp_path / "lib/engram" / library))


def test_programs_that_name_the_compilers_folder_are_shipped_without_it(new_machine: Callable[[], Machine], tmp_path: Path) -> None:
    """conda-forge's GCC adds an RPATH to whatever it links."""
    programs = ["engram", "engramctl", "engramutl", "engram-keeper"]
    (tmp_path / "bin").mkdir()
    shutil.copy(BUILD / "CMakeCache.txt", tmp_path)
    for program in programs:
        folder = loaded_by(BUILD / "bin" / program)["libstdc++"].parent
        run("patchelf", "--force-rpath", "--set-rpath", folder, "--output", tmp_path / "bin" / program, BUILD / "bin" / program)
    run("python3", "-B", ROOT / "packaging/dist.py", tmp_path, tmp_path / "out", "rootfs")

    machine = new_machine()
    run("cp", "-a", f"{tmp_path}/out/rootfs/.", machine.root)
    assert not re.search("RPATH|RUNPATH", run("readelf", "--dynamic", *machine.root.glob("usr/local/bin/*"), *machine.root.glob("lib/*/libstdc++*")))
    for program in programs:
        assert VERSION in machine.run(program, "--version")
