"""The tarball: the programs with all their libraries, glibc and its loader included, so that it runs on any distribution."""
import shutil
from pathlib import Path

from libraries import Libraries, copy_licences
from staging import HERE, PROGRAMS, Build, gzip, link, tar, write


def build_tarball(build: Build, work: Path, out: Path) -> None:
    name = f"engram-{build.version}-linux-{build.architecture}"
    root = work / "tarball" / name
    root.parent.mkdir()
    # The units then name /usr/local/bin, where docs/install.md has the programs linked.
    build.install(work / "installed", "/usr/local", ["server", "keeper"])
    (work / "installed/usr/local").rename(root)

    libraries = Libraries.of([build.program(program) for program in PROGRAMS])
    private = root / "lib/engram"
    shutil.copy(libraries.loader, private / "ld.so")
    for soname, file in libraries.files.items():
        shutil.copy(file, private / soname)
    copy_licences(libraries.packages(), root / "share/engram/licenses")

    (root / "bin").rename(private / "programs")
    for program in PROGRAMS:
        write(root / "bin" / program, (HERE / "launcher.sh").read_text().replace("@PROGRAM@", program), 0o755)
        # The kernel names a process after the file that was executed: so ps and pgrep show the program and not ld.so.
        link(private / "loaders" / program, "../ld.so")

    tar(out / f"{name}.tar", root.parent, build.timestamp)
    gzip(out / f"{name}.tar")
