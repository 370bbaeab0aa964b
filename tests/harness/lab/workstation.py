"""An operator's machine: ssh to every host, and the files of a release as they are downloaded. It is no part of the cluster."""
import io
import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from engram_testing import BIN, ROOT

from harness.lab import images
from harness.lab.bucket import CREDENTIALS
from harness.lab.cluster import PROGRAMS
from harness.newer_build import make_newer, newer_version

INSTALL_TARBALL = """mkdir -p /opt/engram
                     tar -xzf engram-*-linux-*.tar.gz -C /opt/engram --strip-components=1
                     ln -sf /opt/engram/bin/* /usr/local/bin/"""


def workstation(lab, bin_dir=BIN):
    """A host with the tarball and both images in /root, the tarball installed as docs/install.md says, and the bucket's credentials."""
    host = lab.network.add_host()
    host.environment = CREDENTIALS
    build = Path(bin_dir, "engram").resolve().parent.parent
    with tempfile.TemporaryDirectory() as work:
        subprocess.run([sys.executable, "-B", ROOT / "packaging/dist.py", build, f"{work}/out", "tarball", "image", "server-image"],
                       check=True, stdout=subprocess.DEVNULL)
        shutil.copytree(f"{work}/out", host.path("/root"), dirs_exist_ok=True, copy_function=shutil.copyfile)
    host.sh(f"chmod 700 .; {INSTALL_TARBALL}")
    return host


def download_newer_release(host, folder):
    """Gives a workstation the tarball and the image of a newer release, in that folder."""
    host.path(folder).mkdir()
    stem = f"engram-{newer_version()}-linux-{images.ARCHITECTURE}"
    with tempfile.TemporaryDirectory() as work:
        shutil.copytree(host.path("/opt/engram"), Path(work, stem), symlinks=True)
        programs = Path(work, stem, "lib/engram/programs")
        for program in PROGRAMS:
            make_newer(programs / program, programs / program)
        subprocess.run(["tar", "-I", "gzip -1", "-cf", host.path(f"{folder}/{stem}.tar.gz"), "-C", work, stem], check=True)
        host.path(f"{folder}/{stem}-oci.tar").write_bytes(images.engram_image(programs)[1])


def install_release(host, folder):
    """The release in that folder takes the place of a workstation's own."""
    host.sh(f"rm -r /opt/engram engram-*; mv {folder}/* .; {INSTALL_TARBALL}")


def write_image_of_another_user(host, path, name):
    """The workstation's image under that name, for a user who may read no certificate: its server passes every check, and does not start in a pod."""
    (original,) = host.path("/root").glob("engram-*-oci.tar")
    with tarfile.open(original) as archive, tempfile.TemporaryDirectory() as work:
        (layer,) = json.load(archive.extractfile("manifest.json"))[0]["Layers"]
        with tarfile.open(fileobj=io.BytesIO(archive.extractfile(layer).read())) as files:
            files.extractall(work)
        programs = {str(file.relative_to(work)): file for folder in ("lib", "lib64") for file in Path(work, folder).rglob("*") if file.is_file()}
        programs["usr/local/bin/etcd"] = Path(work, "usr/local/bin/engram")
        host.path(path).write_bytes(images.oci_archive([name], programs, {"Env": ["PATH=/usr/local/bin"], "User": "65534"}))
