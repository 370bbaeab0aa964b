"""The tests that are near the deciding files, and how one of them is run. CI runs all of them. A test is named by its command."""
import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

SERVER = "auto_repair autopilot_space checksums cluster_faults cluster_record corruption data_directory disputes self_replacement starting"
KEEPER = """backup_loss blind_keepers breaks cluster_view damage_sweep dispute faulty_disks folder_stores full_disks golden_store import leftovers
listed_cases membership quorum recover recover_autopilot recover_evidence recover_survivors remedies repair restore_hosts routine runbook
several_keepers status_lines verdict what_counts what_is_kept wrong_data
clocks journey captures timelines storage tampering keys errors kills past recovery rollups"""
SIMULATIONS = ["engram_sim --seeds 8", "engram_sim --autopilot --seeds 6", "keeper_sim --seeds 10", "keeper_sim --wide --seeds 3"]


@dataclass
class Result:
    passed: bool
    seconds: float
    output: str


def environment(checkout, **more):
    return {**os.environ, "PATH": f"{checkout}/build/release/bin:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "ENGRAM_TEST_SEED": "1", "ENGRAM_SEED": "1", "GTEST_FAIL_FAST": "1", **more}


def lines_of(checkout, *command):
    return subprocess.check_output(command, cwd=checkout, env=environment(checkout), text=True).splitlines()


def unit_tests(checkout, programs):
    return [f"{program} --gtest_filter={line}*" for program in programs for line in lines_of(checkout, program, "--gtest_list_tests") if line.endswith(".")]


def other_tests(checkout):
    files = [str(path.relative_to(checkout)) for name in f"{SERVER} {KEEPER}".split() for path in Path(checkout).glob(f"tests/integration/*/test_{name}.py")]
    cases = [line for line in lines_of(checkout, "pytest", "--collect-only", "-q", "-m", "not slow and not browser and not versitygw", *files) if "::" in line]
    return [*SIMULATIONS, *(f"pytest {shlex.quote(case)}" for case in cases)]


def run(checkout, test, seconds, **variables):
    """A test that takes longer than `seconds` has failed."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as output:
        os.chmod(folder, 0o1777)  # some tests change their user
        process = subprocess.Popen(shlex.split(test), cwd=checkout, env=environment(checkout, TMPDIR=folder, **variables), stdin=subprocess.DEVNULL,
                                   stdout=output, stderr=output, process_group=0)
        try:
            passed = process.wait(seconds) == 0
        except subprocess.TimeoutExpired:
            passed = False
            process.send_signal(signal.SIGINT)  # so that its fixtures clean up
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(20)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        output.seek(max(0, output.tell() - 3000))
        return Result(passed, time.monotonic() - began, output.read().decode(errors="replace"))
