"""dist.py BUILD OUT [FORMAT...]: packages the programs of the CMake build directory BUILD into the folder OUT. See scripts/package."""
import os
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from deb import build_debs
from image import build_image, build_rootfs, sha256
from staging import Build, write
from tarball import build_tarball

FORMATS: dict[str, Callable[[Build, Path, Path], None]] = {
    "deb": build_debs,
    "tarball": build_tarball,
    "image": build_image,
    "rootfs": lambda build, _, out: build_rootfs(build, out / "rootfs"),
}


def main() -> None:
    os.umask(0o022)
    build, out = Build.read(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
    out.mkdir(parents=True)
    for name in dict.fromkeys(sys.argv[3:] or ["deb", "tarball", "image"]):
        with tempfile.TemporaryDirectory(prefix="engram-package-") as work:
            FORMATS[name](build, Path(work), out)

    # Written last: a folder without it is incomplete.
    files = sorted(path for path in out.iterdir() if path.is_file())
    write(out / "SHA256SUMS", "".join(f"{sha256(file)}  {file.name}\n" for file in files))
    for path in sorted(out.iterdir()):
        print(os.path.relpath(path))


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"package: {error}")
