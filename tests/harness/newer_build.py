"""A newer release without a second build: these programs, with another version in their bytes."""
import subprocess
from pathlib import Path

from engram_testing import BIN


def version(program=f"{BIN}/engram-keeper"):
    return subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout.partition("\n")[0].split(" (")[0].split()[-1]


def newer_version():
    return "9" + version()[1:]


def make_newer(program, to):
    """An optimising compiler may keep a text's first four bytes apart from the rest."""
    old, new = (text[:4].encode() for text in (version(), newer_version()))
    Path(to).write_bytes(Path(program).read_bytes().replace(old, new))
    Path(to).chmod(0o755)
