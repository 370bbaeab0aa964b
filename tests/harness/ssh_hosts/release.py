"""The files of a release for these hosts, named as scripts/package names them. They are small: each program is a script that runs the host's own."""
import gzip
import hashlib
import subprocess

from engram_testing import BIN, ROOT

from harness.lab.images import ARCHITECTURE, oci_archive, tar_of

LAUNCHER = """#!/bin/sh
program=/opt/programs/${0##*/}
[ -e "$program" ] || program=/opt/bin/${0##*/}
exec "$program" "$@"
"""


def version():
    return subprocess.run([f"{BIN}/engram-keeper", "version"], capture_output=True, text=True, check=True).stdout.split()[-1]


def image_name(release=None):
    return f"localhost/engram/etcd:3.7.3-engram.{release or version()}"


def image(name):
    return oci_archive([name], {"/etc/os-release": "/etc/os-release"}, {})


def write_release(folder, architecture=ARCHITECTURE):
    """Returns the paths of the tarball and the image."""
    name = f"engram-{version()}-linux-{architecture}"
    files = {f"{name}/bin/{program}": LAUNCHER.encode() for program in ("engram", "engramctl", "engramutl", "engram-keeper")}
    files[f"{name}/lib/systemd/system/engram-keeper.service"] = (ROOT / "deploy/keeper/engram-keeper.service").read_bytes()
    archives = {folder / f"{name}.tar.gz": gzip.compress(tar_of(files), mtime=0), folder / f"{name}-oci.tar": image(image_name())}
    folder.mkdir(exist_ok=True)
    for path, content in archives.items():
        path.write_bytes(content)
    (folder / "SHA256SUMS").write_text("".join(f"{hashlib.sha256(content).hexdigest()}  {path.name}\n" for path, content in archives.items()))
    return tuple(archives)
