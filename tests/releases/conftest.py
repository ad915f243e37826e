"""Skips the tests of earlier releases in a clone without their commits."""

from collections.abc import Generator

import pytest

from tests.releases.earlier_release import FIFTH, FOURTH, RELEASES, SIXTH, THIRD, NoHistoryError

FOR_SLOW_TESTS = [
    pytest.param(each, marks=[pytest.mark.long] if each in (THIRD, FOURTH, FIFTH, SIXTH) else [])
    for each in RELEASES
]
"""All releases as parameters, of which `make test-all` runs three."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, None, None]:
    try:
        return (yield)
    except NoHistoryError as error:
        pytest.skip(str(error))
