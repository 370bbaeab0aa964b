"""The libraries of programs, and the Debian packages they come from. All is read from ELF headers, so it works for any architecture."""
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from staging import Build, run

# Compiled into the programs without a trace in their ELF headers.
HEADER_ONLY_PACKAGES = {"engram": ["nlohmann-json3-dev"], "engram-keeper": ["libjs-dygraphs", "nlohmann-json3-dev"]}
# Parts of glibc that the host's nsswitch.conf or its NSS modules may load. Those of another glibc do not work with ours.
GLIBC_PARTS = ["libdl.so.2", "libnss_compat.so.2", "libpthread.so.0", "libresolv.so.2", "librt.so.1"]


def find(build: Build, pattern: str) -> list[Path]:
    if pattern in build.gcc_libraries:
        # For a file that it does not have, GCC prints the bare name.
        file = Path(run(build.compiler("CXX"), f"-print-file-name={pattern}").strip())
        if not file.is_absolute():
            raise SystemExit(f"package: {build.compiler('CXX')} has no {pattern}; build with a GCC that has its shared libraries")
        return [file]
    for folder in ("lib", "usr/lib"):
        if found := sorted((build.sysroot / folder / build.triplet).glob(pattern)):
            return found
    raise SystemExit(f"package: no {pattern} for {build.architecture}; run scripts/bootstrap")


@dataclass
class Libraries:
    build: Build
    loader: Path  # as the programs name it
    files: dict[str, Path]  # the shared libraries by soname, with the loader
    packages: list[str]  # Debian's, of those and of what is linked statically

    @staticmethod
    def of(build: Build, programs: list[Path]) -> Libraries:
        headers = run("readelf", "--wide", "--program-headers", "--dynamic", "--notes", *programs)
        (loader,) = map(Path, set(re.findall(r"program interpreter: (.*)\]", headers)))
        # cmake/static.cmake writes this note.
        archives = [file for names in re.findall(r'"archives":"(.*?)"', headers) for name in names.split() for file in find(build, f"lib{name}.a")]

        files: dict[str, Path] = {}
        while wanted := {loader.name, *GLIBC_PARTS, *re.findall(r"\(NEEDED\).*\[(.*)\]", headers)} - files.keys():
            files |= {soname: find(build, soname)[0] for soname in wanted}
            headers = run("readelf", "--wide", "--dynamic", *(files[soname] for soname in wanted))
        header_only = [package for program in programs for package in HEADER_ONLY_PACKAGES.get(program.name, [])]
        debians = [file for soname, file in files.items() if soname not in build.gcc_libraries]
        return Libraries(build, loader, files, sorted({*owners(build, [*debians, *archives]), *header_only}))

    def copy_to(self, folder: Path, mode: int = 0o644) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        for soname, file in self.files.items():
            shutil.copyfile(file, folder / soname)
            if soname in self.build.gcc_libraries:
                self.build.strip(folder / soname)
            (folder / soname).chmod(0o755 if soname == self.loader.name else mode)


def owners(build: Build, files: list[Path]) -> list[str]:
    """The Debian packages that own these files."""
    # /lib is a link to /usr/lib, and dpkg knows each file under only one of its two names. The other makes it exit with 1.
    short_names = {f"/{file.resolve().relative_to(build.sysroot)}".removeprefix("/usr") for file in files}
    search = subprocess.run([*build.dpkg_query, "--search", *short_names, *(f"/usr{name}" for name in short_names)], capture_output=True, text=True)
    found = {path.removeprefix("/usr"): package for package, path in re.findall(r"^([^\s:]+)(?::\w+)?: (/.*)$", search.stdout, re.M)}
    if unowned := short_names - found.keys():
        raise SystemExit(f"package: no Debian package owns {', '.join(sorted(unowned))}, so its licence is unknown; build with Debian 12's libraries")
    return sorted(set(found.values()))
