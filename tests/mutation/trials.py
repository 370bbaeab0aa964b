"""Draws mutants, and runs the nearest tests on each."""
import random

import nearby
import profiles
import syntax
from instrumented import FILES, ROOT, UNIT_TESTS

LINES_AROUND = 3


def draw(seeds, count):
    """The sample of the last seed. It has none of the earlier seeds' mutants."""
    left = [mutant for file in FILES for mutant in syntax.mutants(file, (ROOT / file).read_bytes())]
    print(f"seed {seeds[-1]}: {count} of {len(left)} mutants")
    for seed in seeds:
        # Without the line number, so that a sample outlasts changes elsewhere.
        left.sort(key=lambda mutant, seed=seed: random.Random(f"{seed} {mutant.identity}").random())
        sample, left = left[:count], left[count:]
    return dict(enumerate(sample, 1))


def sources_with(sample):
    return {file: syntax.with_switches((ROOT / file).read_bytes(), {number: mutant for number, mutant in sample.items() if mutant.file == file})
            for file in {mutant.file for mutant in sample.values()}}


def nearest_tests(checkout, sample, seconds_of):
    """For each mutant, the tests that run it. First come unit tests, and then those that are quick and run something near it that few others run."""
    statements = {file: syntax.statements((ROOT / file).read_bytes()) for file in FILES}
    places = {number: {position: set() for position in [mutant.position, *statements[mutant.file]] if abs(position[0] - mutant.position[0]) <= LINES_AROUND}
              for number, mutant in sample.items()}
    for test in seconds_of:
        reports = profiles.export(checkout, [test])
        for number, mutant in sample.items():
            for position, tests in places[number].items():
                if profiles.has_run(reports[mutant.file], position):
                    tests.add(test)

    def ordered(near, position):
        def rank(test):
            return test.split()[0] not in UNIT_TESTS, seconds_of[test] * min(len(tests) for tests in near.values() if test in tests)
        return sorted(near[position], key=rank)
    return {number: ordered(places[number], mutant.position) for number, mutant in sample.items()}


def killer(checkout, number, tests, seconds_of, budget):
    """The first test that fails twice with the mutant, and passes in between without it; None if the budget or the tests run out."""
    for test in tests:
        def run(mutant, test=test):
            return nearby.run(checkout, test, 20 + 4 * seconds_of[test], ENGRAM_MUTANT=str(mutant))
        result = run(number)
        if not result.passed:
            if run(0).passed and not run(number).passed:
                return test
            print(f"unreliable, so not counted: {test}\n{result.output}", flush=True)
        budget -= result.seconds
        if budget <= 0:
            break
    return None
