"""Skips the tests of earlier releases in a clone without their commits."""

from collections.abc import Generator

import pytest

from tests.releases.earlier_release import NoHistoryError


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, None, None]:
    try:
        return (yield)
    except NoHistoryError as error:
        pytest.skip(str(error))
