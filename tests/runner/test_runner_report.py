"""The report of `scripts/test --all`, in a repository with one small part."""
import subprocess
import sys

import pytest
from engram_testing import ROOT

SCRIPT = f"""set -euo pipefail
for file in steps report parts; do source "$RUNNER/$file.sh"; done
run_pytest() {{ "{sys.executable}" -B -m pytest -p no:cacheprovider "$@"; }}
part_small() {{ each test "$JOBS" tests; }}
choose_report "$@"
run_part small $AGAIN
join_report small ${{OTHER_PARTS:-}}
finish
"""
TESTS = """import os, pytest
@pytest.mark.parametrize("case", ["a/b", "c", "d"])
def test_it(case):
    os.system(f"echo {case} >>build/ran")
    assert case != "c" or os.system(os.environ["STEP_C"]) == 0
"""


class Checkout:
    def __init__(self, folder):
        self.folder = folder
        self.git("init", "-q")
        self.first = self.commit({".gitignore": "build", "src/a.cc": "", "tests/test_a.py": TESTS})

    def git(self, *words):
        return subprocess.check_output(["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false", *words],
                                       cwd=self.folder, text=True).strip()

    def commit(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "-qm", "change")
        return self.git("rev-parse", "--short=12", "HEAD")

    def run(self, *commit, step_c="true", other_parts="", jobs=2, again="", prefix=()):
        settings = [f"RUNNER={ROOT}/tests/runner", f"STEP_C={step_c}", f"OTHER_PARTS={other_parts}", f"JOBS={jobs}", f"AGAIN={again}"]
        return subprocess.run([*prefix, "env", *settings, "bash", "-c", SCRIPT, "test", *commit],
                              cwd=self.folder, capture_output=True, text=True, timeout=300)

    def ran(self):
        return sorted((self.folder / "build/ran").read_text().split())


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_a_report_goes_on_after_a_fix_and_names_its_commit(checkout):
    failed = checkout.run(step_c="false")
    assert failed.returncode == 1 and failed.stdout.endswith("3 passed, 1 failed, 0 skipped\n"), failed
    later = checkout.commit({"src/a.cc": "fixed"})
    assert checkout.run(checkout.first).returncode == 0
    assert checkout.ran() == ["a/b", "c", "c", "d"]
    report = (checkout.folder / f"build/test-logs/report-{checkout.first}.txt").read_text()
    assert "earlier FAILED  a-it-c " in report and report.count(f", at {later}") == 2

    incomplete = checkout.run(checkout.first, other_parts="absent")
    assert incomplete.returncode == 1 and "part absent has not run to its end" in incomplete.stdout
    assert checkout.run(checkout.first, again="again").returncode == 0
    assert checkout.ran() == ["a/b", "a/b", "c", "c", "c", "d", "d"]
    (checkout.folder / "src/a.cc").write_text("uncommitted")
    assert checkout.run(checkout.first).returncode == 2


def test_a_step_does_not_count_if_the_sources_change_under_it(checkout):
    done = checkout.run(step_c="echo changed >src/a.cc")
    assert done.returncode == 1 and "the checkout is no longer" in done.stdout and "ok      a-it-c" not in done.stdout, done


def test_steps_count_although_their_process_ids_are_used_again(checkout):
    namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--mount-proc"]
    if subprocess.run([*namespace, "test", "-w", "/proc/sys/kernel/ns_last_pid"], capture_output=True).returncode != 0:
        pytest.skip("needs a pid namespace")
    # While this step runs alone, the runner's next children get the ids that were used before.
    done = checkout.run(step_c="for id in $(seq 1 4 100); do echo $id >/proc/sys/kernel/ns_last_pid; sleep 0.3; done", jobs=1, prefix=namespace)
    assert done.stdout.endswith("4 passed, 0 failed, 0 skipped\n"), done
