"""The Debian packages `engram` and `engram-keeper`. Each has a unit, a user and a state directory of its own name."""
import hashlib
import shutil
from pathlib import Path

from libraries import HEADER_ONLY_PACKAGES
from staging import HERE, Build, gzip, run, write

COMPONENTS = {"engram": "server", "engram-keeper": "keeper"}


def library_dependencies(root: Path, work: Path) -> str:
    # dpkg-shlibdeps insists on a source package in its working directory.
    write(work / "debian/control", "Source: engram\n")
    return run("dpkg-shlibdeps", "-O", "--warnings=0", *sorted((root / "usr/bin").iterdir()), cwd=work).strip().removeprefix("shlibs:Depends=")


def build_deb(build: Build, package: str, work: Path, out: Path) -> None:
    root = work / package
    build.install(root, "/usr", [COMPONENTS[package]])
    for page in sorted((root / "usr/share/man/man1").iterdir()):
        gzip(page)
    (root / "usr/share/zsh/site-functions").rename(root / "usr/share/zsh/vendor-completions")
    (root / "usr/share/doc" / package).mkdir(parents=True)
    for library in HEADER_ONLY_PACKAGES:
        shutil.copyfile(f"/usr/share/doc/{library}/copyright", root / "usr/share/doc" / package / f"{library}.copyright")

    files = sorted(path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    write(root / "DEBIAN/md5sums", "".join(f"{hashlib.md5(file.read_bytes()).hexdigest()}  {file.relative_to(root)}\n" for file in files))
    # The keeper's configuration names keys and stores, so it is no file of the package: a purge would delete it.
    if package == "engram":
        write(root / "etc/engram/engram.env", (root / "usr/share/engram/deploy/systemd/engram.env").read_text())
        write(root / "DEBIAN/conffiles", "/etc/engram/engram.env\n")

    control = (HERE / f"debian/{package}.control").read_text().format(
        version=build.version, architecture=build.architecture, libraries=library_dependencies(root, work),
        size_kib=sum(file.stat().st_size // 1024 + 1 for file in files))
    write(root / "DEBIAN/control", control)
    for script in ("postinst", "prerm", "postrm"):
        write(root / "DEBIAN" / script, (HERE / "debian" / script).read_text().replace("@PACKAGE@", package), 0o755)

    run("env", f"SOURCE_DATE_EPOCH={build.timestamp}", "dpkg-deb", "--root-owner-group", "-Zgzip", "-z2", "--build", root, out)


def build_debs(build: Build, work: Path, out: Path) -> None:
    for package in COMPONENTS:
        build_deb(build, package, work, out)
