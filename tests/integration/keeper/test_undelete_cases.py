"""undelete on a real API server and controller manager, with real Helm.

The cases mostly wait for controllers, so they run side by side on one control plane. ENGRAM_CASES=WORD,WORD selects them by parts of their names."""
import functools
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from kube_plane import Plane, Space
from undelete_cases import CASES, SLOW_CASES, a_namespace_is_let_go_while_an_api_group_is_down
from undelete_draws import draw
from undelete_leftovers import LEFTOVER_CASES

THREADS = 13


@pytest.fixture
def plane(tmp_path):
    with Plane(tmp_path) as made:
        yield made.start()


def run_side_by_side(plane, subtests, cases):
    """`cases` has functions of a Space, by name."""
    def run(number, name):
        cases[name](Space(plane, f"case{number}"))

    words = os.environ.get("ENGRAM_CASES", "").split(",")
    names = [name for name in cases if any(word in name for word in words)]
    if not names:
        pytest.skip("ENGRAM_CASES selects none of its cases")
    with ThreadPoolExecutor(THREADS) as pool:
        futures = {name: pool.submit(run, number, name) for number, name in enumerate(names)}
    for name, future in futures.items():
        with subtests.test(name):
            future.result()


def draws(seeds):
    return {f"draw_{seed}": functools.partial(draw, seed) for seed in seeds}


def test_cases_and_fixed_draws(plane, subtests):
    run_side_by_side(plane, subtests, draws([0, 3, 116]) | CASES)


@pytest.mark.slow
def test_slow_cases(plane, subtests):
    run_side_by_side(plane, subtests, SLOW_CASES | LEFTOVER_CASES)


@pytest.mark.slow
def test_an_api_group_that_is_down(plane):
    """It keeps every namespace from being deleted, so it has a control plane of its own."""
    a_namespace_is_let_go_while_an_api_group_is_down(Space(plane, "metrics"))


@pytest.mark.slow
@pytest.mark.parametrize("batch", range(8))
def test_fresh_draws(plane, subtests, seed, batch):
    """To repeat draw_N, set ENGRAM_TEST_SEED=N and ENGRAM_DRAWS=1, and run batch 0."""
    count = int(os.environ.get("ENGRAM_DRAWS", 25))
    run_side_by_side(plane, subtests, draws(range(seed + batch * count, seed + (batch + 1) * count)))
