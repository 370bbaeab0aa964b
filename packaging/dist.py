"""Packages the programs of a CMake build directory into a new folder. See scripts/package."""
import argparse
import os
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from chart import build_chart
from deb import build_debs
from image import FULL, SERVER, build_image, build_rootfs, sha256
from libraries import Libraries
from notices import write_sbom
from rpm import build_rpms
from staging import PROGRAMS, Build, write
from tarball import build_tarball


def build_sbom(build: Build, _: Path, out: Path) -> None:
    libraries = Libraries.of(build, [build.program(program) for program in PROGRAMS])
    write_sbom(build, "engram", libraries.packages, out / f"engram-{build.version}-linux-{build.architecture}.cdx.json")


PER_ARCHITECTURE: dict[str, Callable[[Build, Path, Path], None]] = {"deb": build_debs, "rpm": build_rpms, "tarball": build_tarball, "sbom": build_sbom}
IMAGES = {"image": FULL, "server-image": SERVER}


def build_format(name: str, builds: list[Build], work: Path, out: Path) -> None:
    for build in builds:
        (work / build.architecture).mkdir()
    if name == "rootfs":
        build_rootfs(FULL, builds[0], out / "rootfs")
    elif name == "chart":
        build_chart(builds[0], work, out)
    elif name in IMAGES:
        build_image(IMAGES[name], builds, work, out)
    else:
        for build in builds:
            PER_ARCHITECTURE[name](build, work / build.architecture, out)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--also", type=Path, action="append", default=[], help="the build directory of another architecture")
    parser.add_argument("build", type=Path)
    parser.add_argument("out", type=Path)
    parser.add_argument("formats", nargs="*", default=[*PER_ARCHITECTURE, *IMAGES, "chart"])
    arguments = parser.parse_args()

    os.umask(0o022)
    builds, out = [Build.read(directory.resolve()) for directory in [arguments.build, *arguments.also]], arguments.out.resolve()
    out.mkdir(parents=True)
    for name in dict.fromkeys(arguments.formats):
        with tempfile.TemporaryDirectory(prefix="engram-package-") as work:
            build_format(name, builds, Path(work), out)

    # Written last: a folder without it is incomplete.
    files = sorted(path for path in out.iterdir() if path.is_file())
    write(out / "SHA256SUMS", "".join(f"{sha256(file)}  {file.name}\n" for file in files))
    for path in sorted(out.iterdir()):
        print(os.path.relpath(path))


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"package: {error}")
