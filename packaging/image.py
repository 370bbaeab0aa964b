"""The container images, as OCI archives: programs, their libraries, CA certificates and time zones, in one layer for each platform."""
import hashlib
import json
import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from libraries import Libraries
from notices import write_notices
from staging import ETCD_NAMES, PROGRAMS, SERVER_PROGRAMS, Build, gzip, link, run, tar, write


@dataclass(frozen=True)
class Image:
    name: str  # kubeadm appends "/etcd" to imageRepository. "localhost" keeps a runtime from pulling somebody else's image of that name.
    file_suffix: str
    programs: list[str]
    has_shell: bool  # for users' scripts, such as a `*_command` of the keeper's configuration
    compression: str  # zstd needs containerd 1.5 or Docker 23


FULL = Image("localhost/engram/etcd", "oci", PROGRAMS, has_shell=True, compression="gzip")
# `engram-keeper init` derives the other name from this one.
SERVER = Image("localhost/engram-server/etcd", "oci-server", SERVER_PROGRAMS, has_shell=False, compression="zstd")
# The Containerfile repeats these.
RUNTIME_CONFIG = {"Env": ["PATH=/usr/local/bin:/usr/bin:/bin"], "Cmd": ["/usr/local/bin/etcd"], "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}}}


def image_tag(build: Build) -> str:
    """kubeadm reads the tag as the semantic version of etcd."""
    return f"{build.etcd_version}-engram.{build.version}"


def copy_into(root: Path, file: Path, path: Path) -> Path:
    target = root / path.relative_to("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(file, target)
    target.chmod(0o755 if os.access(file, os.X_OK) else 0o644)  # whatever the umask of the build was
    return target


def build_rootfs(image: Image, build: Build, root: Path) -> None:
    programs = [copy_into(root, build.program(program), Path("/usr/local/bin", program)) for program in image.programs]
    for file in programs:
        build.strip(file)
    for name, program in ETCD_NAMES.items():
        link(root / "usr/local/bin" / name, program)
    packages = ["ca-certificates", "tzdata"]
    if image.has_shell:
        programs.append(copy_into(root, build.sysroot / "bin/dash", Path("/bin/sh")))
        packages.append("dash")

    libraries = Libraries.of(build, programs)
    libraries.copy_to(root / "lib" / build.triplet)
    link(root / libraries.loader.relative_to("/"), f"../lib/{build.triplet}/{libraries.loader.name}")
    shutil.copytree(build.sysroot / "usr/share/zoneinfo", root / "usr/share/zoneinfo", symlinks=True,
                    ignore=shutil.ignore_patterns("localtime", "posix", "right", "*.*"))

    # Not the build machine's /etc/ssl/certs, which may hold its owner's private CAs.
    authorities = sorted(build.sysroot.glob("usr/share/ca-certificates/mozilla/*.crt"))
    write(root / "etc/ssl/certs/ca-certificates.crt", "".join(file.read_text().rstrip() + "\n" for file in authorities))
    link(root / "usr/lib/ssl/cert.pem", "../../../etc/ssl/certs/ca-certificates.crt")

    write(root / "etc/passwd", "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/sh\n")
    write(root / "etc/group", "root:x:0:\nnogroup:x:65534:\n")
    write(root / "etc/hosts", "127.0.0.1 localhost\n::1 localhost\n")  # a container runtime replaces it
    write(root / "etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
    for folder, mode in {"tmp": 0o1777, "root": 0o700, "dev": 0o755, "proc": 0o755, "var/lib": 0o755}.items():
        (root / folder).mkdir(parents=True)
        (root / folder).chmod(mode)

    # Vulnerability scanners read these two, as in Distroless images.
    packages += libraries.packages
    copy_into(root, Path("/etc/os-release"), Path("/etc/os-release"))
    for package in packages:
        write(root / "var/lib/dpkg/status.d" / package, run(*build.dpkg_query, "--status", package))
    write_notices(build, image.name, packages, root / "usr/local/share/engram/licenses")


def sha256(file: Path) -> str:
    with file.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def add_blob(layout: Path, file: Path, media_type: str) -> dict[str, object]:
    """Moves a file into the layout and returns its descriptor."""
    blob = file.rename(layout / "blobs/sha256" / sha256(file))
    return {"mediaType": f"application/vnd.oci.image.{media_type}", "digest": f"sha256:{blob.name}", "size": blob.stat().st_size}


def add_json_blob(layout: Path, content: object, media_type: str) -> dict[str, object]:
    write(layout / "blob.json", json.dumps(content))
    return add_blob(layout, layout / "blob.json", media_type)


def blob_path(descriptor: dict[str, object]) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def compress(layer: Path, compression: str) -> Path:
    if compression == "gzip":
        return gzip(layer)
    # A window of 32 MiB finds the code that the programs have in common.
    run("zstd", "--quiet", "-19", "--long=25", layer)
    return layer.with_name(layer.name + ".zst")


def add_platform(image: Image, build: Build, work: Path, layout: Path) -> tuple[dict[str, object], dict[str, object]]:
    """Returns the descriptor of the platform's manifest, and its entry for Docker's manifest.json."""
    build_rootfs(image, build, work / "rootfs")
    tar(work / "layer.tar", work / "rootfs", build.timestamp)
    uncompressed_digest = f"sha256:{sha256(work / 'layer.tar')}"
    layer = add_blob(layout, compress(work / "layer.tar", image.compression), f"layer.v1.tar+{image.compression}")

    platform = {"architecture": build.architecture, "os": "linux"}
    labels = {"title": "Engram", "version": build.version, "revision": build.commit}
    config = add_json_blob(layout, {
        **platform,
        "created": build.created,
        "config": {**RUNTIME_CONFIG, "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()}},
        "rootfs": {"type": "layers", "diff_ids": [uncompressed_digest]},
        "history": [{"created": build.created, "created_by": "scripts/package"}],
    }, "config.v1+json")
    manifest = add_json_blob(
        layout, {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config, "layers": [layer]}, "manifest.v1+json")
    return {**manifest, "platform": platform}, {"Config": blob_path(config), "Layers": [blob_path(layer)]}


def index_of(*manifests: object) -> dict[str, object]:
    return {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests}


def build_image(image: Image, builds: list[Build], work: Path, out: Path) -> None:
    layout, first = work / "oci", builds[0]
    (layout / "blobs/sha256").mkdir(parents=True)
    manifests, for_docker = zip(*(add_platform(image, build, work / build.architecture, layout) for build in builds), strict=True)
    # A name stands for one descriptor, so several platforms need an index of their own.
    entry = manifests[0] if len(builds) == 1 else add_json_blob(layout, index_of(*manifests), "index.v1+json")

    # containerd and Podman take the image's name from the first annotation, and `docker load` from manifest.json, which has no platforms.
    reference = f"{image.name}:{image_tag(first)}"
    names = {"io.containerd.image.name": reference, "org.opencontainers.image.ref.name": image_tag(first)}
    write(layout / "index.json", json.dumps(index_of({**entry, "annotations": names})))
    write(layout / "manifest.json", json.dumps([{**for_docker[0], "RepoTags": [reference]}]))
    write(layout / "oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    architectures = "-".join(build.architecture for build in builds)
    tar(out / f"engram-{first.version}-linux-{architectures}-{image.file_suffix}.tar", layout, first.timestamp)
