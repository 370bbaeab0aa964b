"""The Debian packages."""
import hashlib
import shutil
from email.utils import formatdate
from pathlib import Path

from notices import describe, write_notices
from staging import HERE, Build, gzip, run, write
from system_package import COMPONENTS, maintainer_script, stage

MAINTAINER = "Engram maintainers <maintainers@engram.invalid>"


def write_documents(build: Build, package: str, bundled: list[str], folder: Path) -> None:
    write_notices(build, package, bundled, folder)
    shutil.rmtree(folder / "common-licenses")
    (folder / "README").rename(folder / "copyright")
    date = formatdate(build.timestamp).replace("-0000", "+0000")
    write(folder / "changelog", f"{package} ({build.version}) stable; urgency=medium\n\n  * Built from commit {build.commit}.\n\n -- {MAINTAINER}  {date}\n")
    gzip(folder / "changelog", 9)


def build_deb(build: Build, package: str, work: Path, out: Path) -> None:
    root = work / package
    bundled = stage(build, package, root, library_mode=0o644)
    (root / "usr/share/zsh/site-functions").rename(root / "usr/share/zsh/vendor-completions")
    write_documents(build, package, bundled, root / "usr/share/doc" / package)

    files = sorted(path for path in root.glob("usr/**/*") if path.is_file() and not path.is_symlink())
    write(root / "DEBIAN/md5sums", "".join(f"{hashlib.md5(file.read_bytes()).hexdigest()}  {file.relative_to(root)}\n" for file in files))
    if package == "engram":
        write(root / "etc/needrestart/conf.d/engram.conf", (HERE / "debian/needrestart.conf").read_text())
        write(root / "DEBIAN/conffiles", "/etc/engram/engram.env\n/etc/needrestart/conf.d/engram.conf\n")

    sources = sorted({f"{part.source} (= {part.source_version})" for part in describe(build, bundled)})
    control = (HERE / f"debian/{package}.control").read_text().format(
        version=build.version, architecture=build.architecture, maintainer=MAINTAINER, sources=", ".join(sources),
        size_kib=sum(file.stat().st_size // 1024 + 1 for file in files))
    write(root / "DEBIAN/control", control)
    for script in ("postinst", "prerm", "postrm"):
        write(root / "DEBIAN" / script, maintainer_script(script, package), 0o755)

    run("env", f"SOURCE_DATE_EPOCH={build.timestamp}", "dpkg-deb", "--root-owner-group", "-Zgzip", "-z2", "--build", root, out)


def build_debs(build: Build, work: Path, out: Path) -> None:
    for package in COMPONENTS:
        build_deb(build, package, work, out)
