"""Runs a test of the keeper against Engram and etcd. KEEPER_TEST_ALL=1 makes some of these tests longer."""
import pytest


def scenario(kinds=("engram", "etcd"), quick=("engram",), long=False, s3=False):
    """`kinds`: of clusters it runs against; (None,): it chooses itself. `quick`: those of them that are not slow. `long`: all are.
    `s3`: it needs versitygw."""
    marks = [pytest.mark.scenario, pytest.mark.usefixtures("seed"), *[pytest.mark.versitygw] * s3, *[pytest.mark.slow] * long]
    if kinds != (None,):
        marks.append(pytest.mark.parametrize("kind", [pytest.param(kind, marks=() if kind in quick else pytest.mark.slow) for kind in kinds]))

    def mark(function):
        for each in marks:
            function = each(function)
        return function
    return mark
