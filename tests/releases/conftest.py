"""Skips the tests that need the previous release in a clone without its commit."""

from collections.abc import Generator

import pytest

from tests.releases.earlier_release import NoHistoryError


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    try:
        return (yield)
    except NoHistoryError as error:
        pytest.skip(str(error))
