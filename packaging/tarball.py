"""The tarball: the programs with all their libraries, glibc and its loader included, so that it runs on any distribution."""
import shutil
from pathlib import Path

from libraries import Libraries
from notices import write_notices
from staging import HERE, PROGRAMS, Build, gzip, link, run, tar


def build_tarball(build: Build, work: Path, out: Path) -> None:
    name = f"engram-{build.version}-linux-{build.architecture}"
    root = work / "tarball" / name
    root.parent.mkdir()
    # The units then name /usr/local/bin, where docs/install.md has the programs linked.
    build.install(work / "installed", "/usr/local", ["server", "keeper"])
    (work / "installed/usr/local").rename(root)

    libraries = Libraries.of(build, [build.program(program) for program in PROGRAMS])
    private = root / "lib/engram"
    libraries.copy_to(private)
    write_notices(build, "engram", libraries.packages, root / "share/engram/licenses")

    run(build.compiler("C"), "-O2", "-Wall", "-Wextra", "-Werror", "-static-pie", "-L", build.sysroot / "usr/lib" / build.triplet,
        HERE / "launcher.c", "-o", work / "launcher")
    build.strip(work / "launcher")  # a static program with a search path crashes at its start
    (root / "bin").rename(private / "programs")
    (root / "bin").mkdir()
    for program in PROGRAMS:
        shutil.copy(work / "launcher", root / "bin" / program)
        # The kernel names a process after the file that was executed: so ps and pgrep show the program and not ld.so.
        link(private / "loaders" / program, f"../{libraries.loader.name}")

    tar(out / f"{name}.tar", root.parent, build.timestamp)
    gzip(out / f"{name}.tar")
