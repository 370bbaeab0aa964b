"""What the released programs link, and the list that tells scanners so."""
import json
import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import unquote

import pytest
from machine import BUILD, run

SHARED = {"libc", "libm", "libresolv", "libgcc_s", "libstdc++", "libcrypto", "libssl", "libfmt", "libprometheus-cpp-core"}


def loaded_by(file: Path) -> dict[str, Path]:
    return {name: Path(path) for name, path in re.findall(r"^\t(\S+)\.so\S* => (\S+)", run("ldd", file), re.M)}


@pytest.mark.parametrize("program", ["engram", "engramctl", "engramutl"])
def test_the_server_and_its_tools_need_few_libraries(program: str) -> None:
    loaded = loaded_by(BUILD / "bin" / program)
    # What OpenSSL loads is the distribution's choice.
    assert {"libc"} < set(loaded) <= SHARED | set(loaded_by(loaded["libcrypto"]))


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
