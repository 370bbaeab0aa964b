"""What all pytest tests share."""
import pytest
from engram_testing import Skipped


def skip_if_a_program_is_missing():
    try:
        return (yield)
    except Skipped as reason:
        pytest.skip(str(reason))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup():
    return (yield from skip_if_a_program_is_missing())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    return (yield from skip_if_a_program_is_missing())
