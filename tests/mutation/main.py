"""Measures whether the tests would notice a fault in the deciding files. See tests/mutation/README.md."""
import argparse
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import branches
import instrumented
import nearby
import profiles
import trials

PROGRAMS = ["engram", "engram-keeper"]


def record(checkout, options):
    units_only = options.tests and all(part.split()[0] in instrumented.UNIT_TESTS for part in options.tests)
    units = sorted({part.split()[0] for part in options.tests}) if units_only else instrumented.UNIT_TESTS
    instrumented.build(checkout, units if units_only else instrumented.TARGETS)
    tests = nearby.unit_tests(checkout, units) + ([] if units_only else nearby.other_tests(checkout))
    if options.tests:
        tests = [test for test in tests if any(all(word in test for word in part.split()) for part in options.tests)]
    else:
        profiles.forget()
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = sum(pool.map(lambda test: profiles.record(checkout, test), tests))
    print(f"{passed} passed, {len(tests) - passed} failed")
    return 0 < passed == len(tests)


def recorded():
    return profiles.recorded() or sys.exit("no test is recorded: run `tests/mutation/run record` first")


def coverage(checkout, options):
    tests = recorded()
    instrumented.build(checkout, PROGRAMS)
    reports = {file: report for file, report in profiles.export(checkout, tests).items() if not options.files or any(part in file for part in options.files)}
    complete = [branches.check(file, report, verbose=bool(options.files)) for file, report in reports.items()]
    print(*(sum(report["summary"]["branches"][figure] for report in reports.values()) for figure in ("covered", "count")), sep=" of ", end=" branches\n")
    return complete and all(complete)


def mutants(checkout, options):
    seconds_of = recorded()
    sample = {number: mutant for number, mutant in trials.draw(options.seeds, options.count).items() if not options.only or number in options.only}
    original = checkout.with_name("original")
    instrumented.build(original, PROGRAMS)
    nearest = trials.nearest_tests(original, sample, seconds_of)
    instrumented.build(checkout, replaced=trials.sources_with(sample))

    def is_killed(number):
        test = trials.killer(checkout, number, nearest[number], seconds_of, options.seconds)
        outcome = f"by {test}" if test else f"{len(nearest[number])} tests run it"
        print(f"{'killed  ' if test else 'SURVIVED'} {number} {sample[number]}\n         {outcome}", flush=True)
        return test is not None
    with ThreadPoolExecutor(options.jobs) as pool:
        print(f"{sum(pool.map(is_killed, sample))} of {len(sample)} killed")
    return True


def main():
    parser = argparse.ArgumentParser(prog="tests/mutation/run", description=__doc__)
    parser.add_argument("--jobs", type=int, default=4, help="tests that run at once")
    commands = parser.add_subparsers(required=True)
    command = commands.add_parser("record", help="run the nearby tests, and keep what each covers")
    command.add_argument("tests", nargs="*", help="only the tests that have all words of one of these in their command")
    command.set_defaults(run=record)
    command = commands.add_parser("coverage", help="show the branch coverage; fails if a line is neither run nor listed")
    command.add_argument("files", nargs="*", help="parts of paths; also shows their conditions that went only one way")
    command.set_defaults(run=coverage)
    command = commands.add_parser("mutants", help="run the nearest tests on random mutants")
    command.add_argument("seeds", nargs="+", type=int, help="the last one draws the sample, without the mutants of the others")
    command.add_argument("--count", type=int, default=50)
    command.add_argument("--only", type=int, nargs="+", help="numbers within the sample")
    command.add_argument("--seconds", type=int, default=120, help="of tests for each mutant")
    command.set_defaults(run=mutants)
    options = parser.parse_args()
    instrumented.WORK.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=instrumented.WORK) as folder:
        Path(folder).chmod(0o755)
        return 0 if options.run(Path(folder, "checkout"), options) else 1


if __name__ == "__main__":
    sys.exit(main())
