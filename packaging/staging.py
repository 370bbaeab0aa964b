"""What all package formats share: the identity of a build, installing it into a folder, and tar archives."""
import os
import re
import shlex
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
SERVER_PROGRAMS = ["engram", "engramctl", "engramutl"]
PROGRAMS = [*SERVER_PROGRAMS, "engram-keeper"]
TRIPLETS = {"amd64": "x86_64-linux-gnu", "arm64": "aarch64-linux-gnu"}
ETCD_NAMES = {"etcd": "engram", "etcdctl": "engramctl", "etcdutl": "engramutl"}


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Returns the standard output. Ends the packaging if the command fails."""
    done = subprocess.run(command, cwd=cwd, env={**os.environ, "LC_ALL": "C"}, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        raise SystemExit(f"package: exit status {done.returncode} from: {shlex.join(map(str, command))}")
    return done.stdout


@dataclass(frozen=True)
class Build:
    directory: Path
    version: str
    etcd_version: str
    commit: str
    architecture: str  # Debian's name, which is also OCI's for amd64 and arm64
    timestamp: int  # of every packed file
    sysroot: Path  # has the Debian packages that it was built with

    @staticmethod
    def read(directory: Path) -> Build:
        """Takes the versions from the server itself, so that a package cannot be labelled differently from its content."""
        server = directory / "bin/engram"
        architecture = "arm64" if "AArch64" in run("readelf", "--file-header", server) else "amd64"
        native = architecture == run("dpkg", "--print-architecture").strip()
        sysroot = Path("/") if native else directory.with_name(f"sysroot-{architecture}").resolve()
        emulator = [] if native else ["qemu-aarch64", "-L", str(sysroot)]
        lines = dict(re.findall(r"^([^:]+): (.*)$", run(*emulator, server, "--version"), re.M))
        timestamp = int(os.environ.get("SOURCE_DATE_EPOCH", server.stat().st_mtime))
        return Build(directory, lines["engram Version"], lines["etcd Version"], lines["Git SHA"], architecture, timestamp, sysroot)

    @property
    def triplet(self) -> str:
        return TRIPLETS[self.architecture]

    @property
    def created(self) -> str:
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.timestamp))

    @property
    def dpkg_query(self) -> list[str]:
        return ["dpkg-query", f"--admindir={self.sysroot / 'var/lib/dpkg'}"]

    @property
    def gcc_libraries(self) -> list[str]:
        """The libraries that come with the compiler and not from Debian. The cross compiler is Debian's, so its libraries are in the sysroot."""
        return ["libgcc_s.so.1", "libstdc++.so.6"] if self.sysroot == Path("/") else []

    def compiler(self, language: str) -> str:
        """The one that CMake used for "C" or "CXX"."""
        return str(re.findall(rf"^CMAKE_{language}_COMPILER:\w+=(.*)$", (self.directory / "CMakeCache.txt").read_text(), re.M)[0])

    def program(self, name: str) -> Path:
        return self.directory / "bin" / name

    def install(self, root: Path, prefix: str, components: list[str]) -> None:
        for component in components:
            run("env", f"DESTDIR={root}", f"SOURCE_DATE_EPOCH={self.timestamp}",
                "cmake", "--install", self.directory, "--prefix", prefix, "--component", component)
        for program in (root / prefix.lstrip("/") / "bin").iterdir():
            self.strip(program)

    def strip(self, file: Path) -> None:
        """The daemons keep their function names, for stack traces. A compiler may have added its own folder to the search path."""
        run(f"{self.triplet}-strip", "--strip-debug" if file.name in ("engram", "engram-keeper") else "--strip-all", file)
        run("patchelf", "--remove-rpath", file)


def write(path: Path, text: str, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def link(path: Path, target: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def tar(archive: Path, folder: Path, timestamp: int) -> None:
    """Packs what is in `folder`, owned by root and in a fixed order."""
    names = sorted(path.name for path in folder.iterdir())
    run("tar", "--create", "--file", archive, "--directory", folder, "--sort=name",
        "--owner=0", "--group=0", "--numeric-owner", f"--mtime=@{timestamp}", *names)


def gzip(file: Path, level: int = 2) -> Path:
    """Replaces `file` by `file`.gz. Level 9 takes five times as long as 2, for a tenth less."""
    run("gzip", "--no-name", "--force", f"-{level}", file)
    return file.with_name(file.name + ".gz")
