"""The lab's container images, as OCI archives. They are made here, so nothing is pulled."""
import hashlib
import io
import json
import platform
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from engram_testing import BIN, ROOT

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
LOADER = "/lib64/ld-linux-x86-64.so.2" if ARCHITECTURE == "amd64" else "/lib/ld-linux-aarch64.so.1"


def tar_of(files):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name.lstrip("/"))
            entry.size, entry.mode = len(content), 0o755
            archive.addfile(entry, io.BytesIO(content))
    return out.getvalue()


def oci_archive(names, programs, config):
    """One image under each of `names`, with the files of `programs`: {path in the image: path here}."""
    files = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def blob(media_type, content):
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        digest = hashlib.sha256(data).hexdigest()
        files[f"blobs/sha256/{digest}"] = data
        return {"mediaType": f"application/vnd.oci.image.{media_type}", "digest": f"sha256:{digest}", "size": len(data)}

    layer = blob("layer.v1.tar", tar_of({inside: Path(here).read_bytes() for inside, here in programs.items()}))
    described = {"architecture": ARCHITECTURE, "os": "linux", "config": config, "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}
    manifest = blob("manifest.v1+json", {"schemaVersion": 2, "config": blob("config.v1+json", described), "layers": [layer]})
    index = {"schemaVersion": 2, "manifests": [{**manifest, "annotations": {"io.containerd.image.name": name}} for name in names]}
    return tar_of({**files, "index.json": json.dumps(index).encode()})


def pause_image(busybox):
    return oci_archive(["localhost/k8s/pause:lab"], {"/bin/sh": busybox, "/bin/sleep": busybox},
                       {"Env": ["PATH=/bin"], "Entrypoint": ["sh", "-c", "trap exit TERM; while :; do sleep 999 & wait; done"]})


def kubernetes_image(version):
    """Serves as every program of the control plane: those are mounted from the node, and need only the loader."""
    names = [f"localhost/k8s/kube-{program}:v{version}" for program in ("apiserver", "controller-manager", "scheduler")]
    return oci_archive(names, {LOADER: LOADER}, {"Env": [f"PATH=/opt/kubernetes/{version}/bin"]})


def etcd_image(name, etcd):
    return oci_archive([name], {"/usr/local/bin/etcd": etcd}, {"Env": ["PATH=/usr/local/bin"]})


def package(bin_dir, kind):
    """What scripts/package makes of these programs: (the file's name, its content)."""
    with tempfile.TemporaryDirectory() as work:
        Path(work, "bin").symlink_to(bin_dir)
        # It names the compiler whose libraries go into the image.
        Path(work, "CMakeCache.txt").symlink_to(Path(BIN, "engram").resolve().parent.parent / "CMakeCache.txt")
        subprocess.run([sys.executable, "-B", ROOT / "packaging/dist.py", work, f"{work}/out", kind], check=True, stdout=subprocess.DEVNULL)
        (file,) = Path(work, "out").glob("engram-*")
        return file.name, file.read_bytes()


def engram_image(bin_dir, kind="image"):
    """The same for an image: (the image's name, the archive)."""
    _, archive = package(bin_dir, kind)
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        (entry,) = json.load(opened.extractfile("index.json"))["manifests"]
    return entry["annotations"]["io.containerd.image.name"], archive
