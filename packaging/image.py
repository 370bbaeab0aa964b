"""The container image: the programs, their libraries, a shell and CA certificates in one layer, written as an OCI archive."""
import hashlib
import json
import os
import shutil
import time
from pathlib import Path

from libraries import Libraries, copy_licences, owners
from staging import ETCD_NAMES, PROGRAMS, Build, gzip, link, run, strip, tar, write

# kubeadm appends "/etcd" to imageRepository. "localhost" keeps a runtime from pulling somebody else's image of that name.
IMAGE_NAME = "localhost/engram/etcd"
# The keeper runs the `*_command` secrets of its configuration with /bin/sh, and runbooks use `kubectl exec ... sh -c`.
SHELL = Path("/bin/dash")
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


def build_rootfs(build: Build, root: Path) -> None:
    for program in PROGRAMS:
        strip(copy_into(root, build.program(program), Path("/usr/local/bin", program)))
    for name, program in ETCD_NAMES.items():
        link(root / "usr/local/bin" / name, program)
    copy_into(root, SHELL, Path("/bin/sh"))

    libraries = Libraries.of([SHELL, *(build.program(program) for program in PROGRAMS)])
    for file in [libraries.loader, *libraries.files.values()]:
        copy_into(root, file, file)

    # Not the build machine's /etc/ssl/certs, which may hold its owner's private CAs.
    authorities = sorted(Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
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
    packages = sorted({*libraries.packages(), *owners([SHELL, authorities[0]])})
    copy_into(root, Path("/etc/os-release"), Path("/etc/os-release"))
    for package in packages:
        write(root / "var/lib/dpkg/status.d" / package, run("dpkg-query", "--status", package))
    copy_licences(packages, root / "usr/local/share/engram/licenses")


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


def build_image(build: Build, work: Path, out: Path) -> None:
    layout = work / "oci"
    (layout / "blobs/sha256").mkdir(parents=True)
    build_rootfs(build, work / "rootfs")
    tar(work / "layer.tar", work / "rootfs", build.timestamp)
    uncompressed_digest = f"sha256:{sha256(work / 'layer.tar')}"
    layer = add_blob(layout, gzip(work / "layer.tar"), "layer.v1.tar+gzip")

    platform = {"architecture": build.architecture, "os": "linux"}
    labels = {"title": "Engram", "version": build.version, "revision": build.commit}
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(build.timestamp))
    config = add_json_blob(layout, {
        **platform,
        "created": created,
        "config": {**RUNTIME_CONFIG, "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()}},
        "rootfs": {"type": "layers", "diff_ids": [uncompressed_digest]},
        "history": [{"created": created, "created_by": "scripts/package"}],
    }, "config.v1+json")
    manifest = add_json_blob(
        layout, {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config, "layers": [layer]}, "manifest.v1+json")

    # containerd and Podman take the image's name from the first annotation, and `docker load` from manifest.json.
    reference = f"{IMAGE_NAME}:{image_tag(build)}"
    names = {"io.containerd.image.name": reference, "org.opencontainers.image.ref.name": image_tag(build)}
    entry = {**manifest, "platform": platform, "annotations": names}
    index = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [entry]}
    write(layout / "index.json", json.dumps(index))
    write(layout / "manifest.json", json.dumps([{"Config": blob_path(config), "RepoTags": [reference], "Layers": [blob_path(layer)]}]))
    write(layout / "oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    tar(out / f"engram-{build.version}-linux-{build.architecture}-oci.tar", layout, build.timestamp)
