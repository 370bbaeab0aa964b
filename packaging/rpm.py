"""The RPM packages. They take their descriptions and scripts from debian/."""
from pathlib import Path

from notices import describe, gcc_version, write_notices
from staging import HERE, Build, run, write
from system_package import COMPONENTS, maintainer_script, stage

KINDS = {"/etc/": "%config(noreplace) ", "/usr/share/licenses/": "%license ", "/usr/share/man/": "%doc "}


def file_list(root: Path) -> str:
    """Folders that are not named after Engram belong to the system."""
    lines = []
    for file in sorted(root.rglob("*")):
        path = f"/{file.relative_to(root)}"
        if not file.is_dir():
            lines.append("".join(kind for folder, kind in KINDS.items() if path.startswith(folder)) + path)
        elif "/engram" in path:
            lines.append(f"%dir {path}")
    return "\n".join(lines)


def build_rpm(build: Build, package: str, work: Path, out: Path) -> None:
    root = work / package
    bundled = stage(build, package, root, library_mode=0o755)
    write_notices(build, package, bundled, root / "usr/share/licenses" / package)

    control = (HERE / f"debian/{package}.control").read_text()
    summary, *description = (line.strip() for line in control.split("Description: ")[1].splitlines())
    relations = [line for line in control.splitlines() if line.startswith(("Recommends: ", "Suggests: "))]
    relations += sorted({f"Provides: bundled({part.source})" for part in describe(build, bundled)})
    if build.gcc_libraries:
        relations.append(f"Provides: bundled(gcc) = {gcc_version(build)}")
    scripts = {name: maintainer_script(name, package).replace("deb-systemd-invoke", "systemctl").replace("%", "%%") for name in ("postinst", "prerm", "postrm")}
    write(work / "spec", (HERE / "rpm.spec").read_text().format(
        package=package, version=build.version, summary=summary, description="\n".join(description), relations="\n".join(relations),
        files=file_list(root), **scripts))

    run("env", f"SOURCE_DATE_EPOCH={build.timestamp}", "rpmbuild", "-bb", "--quiet", "--target", build.triplet.removesuffix("-gnu"), "--buildroot", root,
        "--define", f"_topdir {work}/top", "--dbpath", work / "db", work / "spec")
    (built,) = work.glob(f"top/RPMS/*/{package}-{build.version}-*.rpm")
    run("mv", built, out)


def build_rpms(build: Build, work: Path, out: Path) -> None:
    for package in COMPONENTS:
        build_rpm(build, package, work, out)
