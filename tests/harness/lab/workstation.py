"""An operator's machine: ssh to every host, and the files of a release as they are downloaded. It is no part of the cluster."""
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from engram_testing import BIN, ROOT

from harness.lab.bucket import CREDENTIALS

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
