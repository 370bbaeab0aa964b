"""The functions of scripts/test, with stand-ins for its steps: the verdict is never better than the truth."""
import subprocess
from pathlib import Path

from engram_testing import ROOT, wait_for


def in_shell(root: Path, script: str) -> subprocess.Popen[str]:
    return subprocess.Popen(["bash", "-c", f'set -euo pipefail; source "$0/steps.sh"; source "$0/report.sh"; {script}; finish', ROOT / "tests/runner"],
                            cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def start(root: Path, steps: str) -> subprocess.Popen[str]:
    return in_shell(root, f'lock_logs; : >"$results"; lane() {{ {steps}; }}; together lane')


def run_part(root: Path, steps: str, earlier: str = "", part: str = "one", parts: str = "one") -> str:
    return in_shell(root, f"part_{part}() {{ {steps}; }}; choose_report {earlier}; run_part {part}; join_report {parts}").communicate()[0]


def commit(root: Path) -> None:
    subprocess.run("git init -q; git add -A; git -c user.name=test -c user.email=test@example.org commit -qm x", shell=True, cwd=root, check=True)


def test_failures_and_skips_are_counted(tmp_path: Path) -> None:
    run = start(tmp_path, "check a false; check b sh -c 'echo no tool; exit 77'; check c echo 'SKIPPED test_x'")
    assert run.communicate()[0].splitlines()[-1] == "1 passed, 1 failed, 2 skipped" and run.returncode == 1


def test_a_result_that_cannot_be_written_fails_the_run(tmp_path: Path) -> None:
    run = start(tmp_path, 'rm "$results"; mkdir "$results"; check a true')
    assert "cannot write" in run.communicate()[0] and run.returncode == 1


def test_a_second_run_is_refused_and_a_terminated_one_leaves_nothing(tmp_path: Path) -> None:
    first = start(tmp_path, "check a sh -c 'echo $$ >pid.new; mv pid.new pid; exec sleep 600'; check b touch later")
    try:
        wait_for("the step", (tmp_path / "pid").exists)
        second = start(tmp_path, "check c true")
        assert "another scripts/test" in second.communicate()[0] and second.returncode == 2
    finally:
        first.terminate()
    first.communicate(timeout=60)
    command_line = Path("/proc", (tmp_path / "pid").read_text().strip(), "cmdline")
    wait_for("the step's end", lambda: not subprocess.run(["cat", command_line], capture_output=True, check=False).stdout)
    assert first.returncode == 1 and not (tmp_path / "later").exists()


def test_all_continues_on_the_same_commit_only_and_remembers_failures(tmp_path: Path) -> None:
    def runs_of_first_step(second: str) -> tuple[int, str]:
        output = run_part(tmp_path, f"check a sh -c 'echo >>build/runs; echo SKIPPED test_x'; check b {second}")
        return len((tmp_path / "build/runs").read_text()), output
    (tmp_path / ".gitignore").write_text("build\n")
    commit(tmp_path)
    assert runs_of_first_step("false")[0] == 1
    runs, output = runs_of_first_step("true")
    assert runs == 1 and "earlier FAILED  b" in output and output.endswith("2 passed, 0 failed, 1 skipped\n")
    (tmp_path / "change").touch()
    assert [runs_of_first_step("true")[0] for _ in range(2)] == [2, 3]
    commit(tmp_path)
    assert runs_of_first_step("true")[0] == 4


def test_the_cause_and_seed_of_a_failure_outlive_its_log(tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("build\n")
    (tmp_path / "output").write_bytes(b"ENGRAM_TEST_SEED=7\nround 1\nE   assert \xff\x1b[2J\0lost\nFAILED test_x\n1 failed\n")
    commit(tmp_path)
    in_shell(tmp_path, """part_one() { check a sh -c 'cat output; false'; check b sh -c 'echo first; echo "last $PWD/x $PWD/y"; echo; false'; }
                          choose_report; run_part one >/dev/null""").communicate()
    output = run_part(tmp_path, "check a true; check b true")
    assert [line.split(maxsplit=2)[2] for line in output.splitlines() if line.startswith("earlier cause")] == [
        "a: ENGRAM_TEST_SEED=7", "a: E   assert   [2J lost", "a: FAILED test_x", "b: last x y"]
    assert output.endswith("2 passed, 0 failed, 0 skipped\n")


def test_the_report_passes_only_when_every_part_has_run_to_its_end(tmp_path: Path) -> None:
    def run(part: str, steps: str) -> str:
        return run_part(tmp_path, steps, part=part, parts="one two")
    (tmp_path / ".gitignore").write_text("build\n")
    commit(tmp_path)
    assert "FAILED  part two has not run to its end" in run("one", "step build-a true; check a true")
    run("two", "check b true; kill -KILL $$")
    assert run("one", "step build-a false").endswith("3 passed, 1 failed, 0 skipped\n")
    assert run("two", "step build-c false; check c true").endswith("3 passed, 2 failed, 0 skipped\n")
    assert run("two", "check b false; check c sh -c 'exit 77'").endswith("3 passed, 0 failed, 1 skipped\n")
    assert run("two", "check b false; check c true").endswith("4 passed, 0 failed, 0 skipped\n")


def test_a_step_does_not_count_if_the_sources_changed_meanwhile(tmp_path: Path) -> None:
    for file in (".gitignore", "log.cc", "README.md"):
        (tmp_path / file).write_text("build\n")
    commit(tmp_path)
    output = run_part(tmp_path, "check a rm README.md; check b rm log.cc; check c true")
    assert "FAILED  b: the checkout is no longer" in output
    subprocess.run(["git", "checkout", "-q", "."], cwd=tmp_path, check=True)
    assert run_part(tmp_path, "check a false; check b false; check c false").endswith("1 passed, 2 failed, 0 skipped\n")


def test_a_new_test_file_reopens_a_complete_part(tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("build\n")
    commit(tmp_path)
    run_part(tmp_path, "check a true")
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_new.py").touch()
    commit(tmp_path)
    assert run_part(tmp_path, "check a false; check new false", "HEAD~").endswith("1 passed, 1 failed, 0 skipped\n")
