"""The programs that put load on a server, for `compare` and `keeper/run`."""
import contextlib
import hashlib
import json
import os
import subprocess
import time
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
SKIPPED = 77
Skipped = unittest.SkipTest  # which the harness raises too


def fetched(part):
    """The folder of a pinned program of others; see tests/interop/README.md."""
    found = subprocess.run([str(ROOT / "tests/interop/fetch"), "--path", part], capture_output=True, text=True)
    if found.returncode == SKIPPED:
        raise Skipped(found.stdout.strip())
    if found.returncode:
        raise RuntimeError(f"fetch {part}: {found.stderr}")
    return Path(found.stdout.strip())


def built_load():
    """load/, our own client, built again only when a file there changed."""
    source = HERE / "load"
    files = sorted(p for p in source.iterdir() if p.suffix in (".go", ".mod", ".sum"))
    stamp = hashlib.sha256(b"".join(p.name.encode() + b"\0" + p.read_bytes() for p in files)).hexdigest()
    base = os.environ.get("XDG_CACHE_HOME") or os.path.join(os.path.expanduser("~"), ".cache")
    target = Path(os.environ.get("ENGRAM_TEST_CACHE") or os.path.join(base, "engram-tests")) / "bench-load"
    if not (target / "stamp").exists() or (target / "stamp").read_text() != stamp:
        target.mkdir(parents=True, exist_ok=True)
        env = {**os.environ, "GOTOOLCHAIN": "local", "GOWORK": "off", "CGO_ENABLED": "0", "GOFLAGS": "-mod=readonly -trimpath -buildvcs=false"}
        subprocess.run(["go", "build", "-o", str(target / "load"), "."], cwd=source, env=env, check=True)
        (target / "stamp").write_text(stamp)
    return target / "load"


@contextlib.contextmanager
def paced_puts(server, keys):
    """Puts at a steady rate for as long as the block lasts; the dictionary given is filled at its end."""
    process = subprocess.Popen([str(built_load()), "paced", "-endpoint", server.endpoint, f"-keys={keys}"], stdin=subprocess.PIPE,
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    result = {}
    try:
        if process.stdout.readline() != "connected\n":
            raise RuntimeError(f"paced puts: {process.communicate()[1]}")
        yield result
        out, errors = process.communicate("")
        if process.returncode:
            raise RuntimeError(f"paced puts: {errors}")
        result.update(json.loads(out))
    finally:
        process.kill()
        process.wait()


def puts_at_rest(server, keys, seconds):
    with paced_puts(server, keys) as puts:
        time.sleep(seconds)
    return puts
