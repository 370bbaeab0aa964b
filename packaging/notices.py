"""What a package says about the Debian packages and GCC's libraries inside it: their licences for people, and a CycloneDX list for scanners."""
import json
import re
import shutil
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from staging import Build, run, write


class Bundled(NamedTuple):
    name: str
    version: str
    architecture: str
    source: str
    source_version: str


def describe(build: Build, packages: list[str]) -> list[Bundled]:
    rows = run(*build.dpkg_query, "--show", "--showformat=${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}\n", *packages)
    return [row for line in rows.splitlines() if (row := Bundled(*line.split())).architecture in (build.architecture, "all")]


def gcc_version(build: Build) -> str:
    return run(build.compiler("CXX"), "-dumpfullversion").strip()


def write_gcc_copyright(build: Build, file: Path) -> None:
    # A compiler has no fixed place for its licence. The exception has been the same since GCC 4.4, and every Debian has its text.
    debians = Path("/usr/share/doc/libgcc-s1/copyright")
    exception = re.search(r"^GCC RUNTIME LIBRARY EXCEPTION$.*?^requirements of the license of GCC\.$", debians.read_text(), re.M | re.S)
    if not exception:
        raise SystemExit(f"package: {debians} lacks the GCC Runtime Library Exception; build on Debian 12")
    vendor_and_version = run(build.compiler("CXX"), "--version").splitlines()[0].partition(" ")[2]
    write(file, f"""\
{" and ".join(build.gcc_libraries)} are part of GCC {vendor_and_version}.
Copyright Free Software Foundation, Inc. They are under the GNU General Public License, version 3 or later
(/usr/share/common-licenses/GPL-3), with this exception:

{exception[0]}
""")


def write_sbom(build: Build, name: str, packages: list[str], file: Path) -> None:
    components: list[dict[str, object]] = [{"type": "operating-system", "bom-ref": "debian", "name": "debian", "version": "12"}]
    for package in describe(build, packages):
        # Debian's advisories name the source package.
        upstream = quote(f"{package.source}@{package.source_version}")
        url = f"pkg:deb/debian/{quote(package.name)}@{quote(package.version, ':')}?arch={package.architecture}&distro=debian-12&upstream={upstream}"
        components.append({"type": "library", "bom-ref": url, "name": package.name, "version": package.version, "purl": url})
    for soname in build.gcc_libraries:
        library, version = soname.partition(".")[0], gcc_version(build)
        components.append({"type": "library", "bom-ref": soname, "name": library, "version": version, "purl": f"pkg:generic/gcc@{version}#{quote(library)}",
                           "cpe": f"cpe:2.3:a:gnu:gcc:{version}:*:*:*:*:*:*:*", "licenses": [{"expression": "GPL-3.0-or-later WITH GCC-exception-3.1"}]})
    write(file, json.dumps({
        "bomFormat": "CycloneDX", "specVersion": "1.4", "version": 1,
        "metadata": {"timestamp": build.created, "component": {"type": "application", "name": name, "version": build.version}},
        "components": components,
    }, indent=1) + "\n")


def write_notices(build: Build, name: str, packages: list[str], folder: Path) -> None:
    """Writes each package's copyright file, the licence texts that those refer to, where to get the sources, and the list for scanners."""
    shutil.copytree("/usr/share/common-licenses", folder / "common-licenses", symlinks=True)
    for package in packages:
        shutil.copyfile(build.sysroot / f"usr/share/doc/{package}/copyright", folder / f"{package}.copyright")
    write_sbom(build, name, packages, folder / "sbom.cdx.json")

    sources = "".join(f"{package.name} {package.source}={package.source_version}\n" for package in describe(build, packages))
    if build.gcc_libraries:
        write_gcc_copyright(build, folder / "gcc.copyright")
        version = gcc_version(build)
        sources += f"""
It also has {" and ".join(build.gcc_libraries)} of GCC {version}, stripped. gcc.copyright has their licence and says who built them.
Their source is at https://gcc.gnu.org/pub/gcc/releases/gcc-{version}/.
"""
    write(folder / "README", f"""\
Engram: Copyright the Engram authors.

It is shipped with unmodified parts of these Debian 12 packages. PACKAGE.copyright has the licence of each, and refers
to the texts in Debian's /usr/share/common-licenses, or in common-licenses/ here. The -dev packages are compiled or linked
into the programs. The shared libraries are separate files that you may replace.
The second column is the source: `apt-get source NAME=VERSION` fetches it, as does https://snapshot.debian.org.

{sources}""")
