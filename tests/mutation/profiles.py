"""What each test runs of the deciding files. The profiles are kept, so one test can be measured again without the others."""
import bisect
import hashlib
import json
import os
import subprocess
import tempfile
from pathlib import Path

import nearby
from instrumented import FILES, TREE, WORK

PROFILES = WORK / "profiles"
SECONDS_MAX = 600


def path_of(test):
    return PROFILES / f"{hashlib.sha256(test.encode()).hexdigest()[:16]}.profdata"


def merge(parts, into):
    subprocess.run(["llvm-profdata-22", "merge", "--sparse", "-o", into, *parts], check=True)


def record(checkout, test):
    """A test that fails counts for nothing."""
    PROFILES.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o1777)
        result = nearby.run(checkout, test, SECONDS_MAX, LLVM_PROFILE_FILE=f"{folder}/%m%c.profraw")
        path_of(test).with_suffix(".json").unlink(missing_ok=True)
        if result.passed and (parts := list(Path(folder).iterdir())):  # none if it was skipped
            merge(parts, path_of(test))
            path_of(test).with_suffix(".json").write_text(json.dumps([test, result.seconds]))
    print(f"ok      {test} ({result.seconds:.1f} s)" if result.passed else f"FAILED  {test}\n{result.output}", flush=True)
    return result.passed


def forget():
    for path in PROFILES.glob("*"):
        path.unlink()


def recorded():
    """{test: seconds}"""
    return dict(json.loads(path.read_text()) for path in sorted(PROFILES.glob("*.json")))


def export(checkout, tests):
    """{file: llvm-cov's report} for these tests together."""
    with tempfile.NamedTemporaryFile() as merged:
        merge(map(path_of, tests), merged.name)
        # It always warns of mismatched data, since each program has its own `main`. A function that has changed counts as not run.
        run = subprocess.run(["llvm-cov-22", "export", "--skip-functions", f"--instr-profile={merged.name}", "engram", "--object=engram-keeper",
                              *(TREE / file for file in FILES)], cwd=checkout / "build/release/bin", capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    return {os.path.relpath(file["filename"], TREE): file for file in json.loads(run.stdout)["data"][0]["files"]}


def has_run(report, position):
    """Whether the code at this line and column has."""
    segments = report["segments"]
    return segments[bisect.bisect_right(segments, position, key=lambda segment: (segment[0], segment[1])) - 1][2] > 0
