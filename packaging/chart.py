"""The Helm chart, as the archive that `helm package` would make."""
import re
import shutil
from pathlib import Path

from image import image_tag
from staging import HERE, Build, gzip, tar

SOURCE = HERE.parent / "deploy/chart"


def build_chart(build: Build, work: Path, out: Path) -> None:
    stated = dict(re.findall(r"^(\w+): (.*)$", (SOURCE / "Chart.yaml").read_text(), re.M))
    for key, wanted in {"version": build.version, "appVersion": image_tag(build)}.items():
        if stated[key] != wanted:
            raise SystemExit(f"package: deploy/chart/Chart.yaml has {key} {stated[key]}; set it to {wanted}")

    # The links to the alert rules become files.
    root = shutil.copytree(SOURCE, work / "chart/engram")
    for path in [root, *root.rglob("*")]:
        path.chmod(0o755 if path.is_dir() else 0o644)
    tar(work / "chart.tar", root.parent, build.timestamp)
    shutil.move(gzip(work / "chart.tar"), out / f"engram-{build.version}.tgz")
