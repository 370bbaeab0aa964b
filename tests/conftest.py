"""What all pytest tests share."""
import pytest
import rig


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Reports a test as skipped when the keeper's rig lacks a program that it needs."""
    try:
        return (yield)
    except rig.Skipped as reason:
        pytest.skip(str(reason))
