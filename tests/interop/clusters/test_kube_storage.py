"""Kubernetes' own storage tests, with Engram in place of their embedded etcd, ENGRAM_KUBE_STORAGE_RUNS times."""
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import rig
from engram_testing import ENGRAM, ROOT

pytestmark = pytest.mark.slow
PACKAGES = ["pkg/storage/etcd3", "pkg/storage/cacher", "pkg/registry/generic/registry"]
GO = {**os.environ, "GOTOOLCHAIN": "local", "GOWORK": "off", "CGO_ENABLED": "0", "GOFLAGS": "-trimpath", "ENGRAM_PROGRAM": str(ENGRAM)}


def replace_once(text, pattern, replacement):
    text, count = re.subn(pattern, replacement, text, flags=re.DOTALL)
    assert count == 1, f"RunEtcd has changed: {pattern}"
    return text


@pytest.fixture(scope="module")
def module(tmp_path_factory):
    """A copy of k8s.io/apiserver whose RunEtcd starts our program."""
    download = subprocess.run([rig.tool("go"), "mod", "download", "-json", "k8s.io/apiserver"], cwd=ROOT / "tests/interop/modules/kube", env=GO,
                              capture_output=True, text=True, check=True)
    copy = tmp_path_factory.mktemp("apiserver") / "module"
    shutil.copytree(json.loads(download.stdout)["Dir"], copy)
    subprocess.run(["chmod", "-R", "u+w", copy], check=True)

    server = copy / "pkg/storage/etcd3/testserver/test_server.go"
    text = replace_once(server.read_text(), r"e, err := embed\.StartEtcd.*?(?=tlsConfig, err :=)", "endpoints := startProgram(t, cfg)\n")
    server.write_text(replace_once(text, r"e\.Server\.Cluster\(\)\.ClientURLs\(\)", "endpoints"))
    shutil.copy(Path(__file__).with_name("start_program.go.txt"), server.with_name("start_program.go"))
    return copy


@pytest.mark.parametrize("package", PACKAGES)
def test_package_passes(module, package, tmp_path):
    subprocess.run(["go", "test", "-vet=off", "-c", "-o", tmp_path / "tests", f"./{package}"], cwd=module, env=GO, check=True)
    # A process for each run: some tests compare global metrics, and fail when repeated in one.
    for number in range(1, int(os.environ.get("ENGRAM_KUBE_STORAGE_RUNS", "1")) + 1):
        run = subprocess.run([tmp_path / "tests", "-test.v"], cwd=module / package, env=GO, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert run.returncode == 0, "\n".join(re.findall(r".*--- FAIL.*", run.stdout)) + run.stdout[-3000:]
        assert "started Engram" in run.stdout
        print(f"{package}, run {number}: {run.stdout.count('--- PASS')} passed")
