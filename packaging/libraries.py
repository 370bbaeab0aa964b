"""The shared libraries that programs load, the Debian packages they come from, and their licences."""
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from staging import run, write

# Compiled into the programs, so ldd cannot see them. Boost is too, but its licence asks for no notice in binaries.
HEADER_ONLY_PACKAGES = ["libjs-dygraphs", "nlohmann-json3-dev"]


@dataclass
class Libraries:
    loader: Path  # as the programs name it
    files: dict[str, Path]  # by soname

    @staticmethod
    def of(programs: list[Path]) -> "Libraries":
        listing = run("env", "-u", "LD_LIBRARY_PATH", "-u", "LD_PRELOAD", "ldd", *programs)
        if missing := re.findall(r"(\S+) => not found", listing):
            raise SystemExit(f"package: missing libraries: {', '.join(sorted(set(missing)))}; run scripts/bootstrap")
        (loader,) = set(re.findall(r"^\t(/\S+) \(", listing, re.M))
        return Libraries(Path(loader), {soname: Path(path) for soname, path in re.findall(r"^\t(\S+) => (\S+) \(", listing, re.M)})

    def packages(self) -> list[str]:
        return owners([self.loader, *self.files.values()])


def owners(files: list[Path]) -> list[str]:
    """The Debian packages that own these files."""
    # /lib is a link to /usr/lib, and dpkg knows each file under only one of its two names. The other makes it exit with 1.
    short_names = {str(file.resolve()).removeprefix("/usr") for file in files}
    search = subprocess.run(["dpkg-query", "--search", *short_names, *(f"/usr{name}" for name in short_names)], capture_output=True, text=True)
    found = {path.removeprefix("/usr"): package for package, path in re.findall(r"^([^\s:]+)(?::\w+)?: (/.*)$", search.stdout, re.M)}
    if unowned := short_names - found.keys():
        raise SystemExit(f"package: no Debian package owns {', '.join(sorted(unowned))}, so its licence is unknown; build with Debian 12's libraries")
    return sorted(set(found.values()))


def copy_licences(packages: list[str], folder: Path) -> None:
    """Writes each package's copyright file, the licence texts that those refer to, and where to get the sources."""
    packages = sorted({*packages, *HEADER_ONLY_PACKAGES})
    shutil.copytree("/usr/share/common-licenses", folder / "common-licenses")
    for package in packages:
        shutil.copyfile(f"/usr/share/doc/{package}/copyright", folder / f"{package}.copyright")

    sources = run("dpkg-query", "--show", "--showformat=${Package} ${source:Package}=${source:Version}\n", *packages)
    write(folder / "README", f"""\
Engram is shipped with unmodified parts of these Debian 12 packages. PACKAGE.copyright has the licence of each, and
common-licenses/ has the texts that they refer to. The shared libraries are separate files that you may replace.
The second column is the source: `apt-get source NAME=VERSION` fetches it, as does https://snapshot.debian.org.

{sources}""")
