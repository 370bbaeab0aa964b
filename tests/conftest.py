"""What all pytest tests share."""
import pytest
from engram_testing import Skipped


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Reports a test as skipped when it lacks a program that it needs."""
    try:
        return (yield)
    except Skipped as reason:
        pytest.skip(str(reason))
