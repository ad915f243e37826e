"""A pytest plugin for the only failure that `tests/run` retries: something happened, but took too long.

A missed time does not end its test, so it cannot hide a later assertion. A wait that times out is no missed
time, because what it waits for might never happen.
"""

from collections.abc import Generator
from pathlib import Path

import pytest

from tests.resume import without_group

_missed: list[list[str]] = []
"""While a test runs, its one element has the times that the test has missed."""


class _MissedTimeError(AssertionError):
    pass


def expect_in_time(is_in_time: bool, measured: object, *, has_ended: bool) -> None:
    """Check a duration. If it was too long, the test continues, and fails at its end.

    Args:
        measured: for the failure's message.
        has_ended: the evidence that the wait is over, such as a reply after an outage. An outage that lasts
            until the measurement stops may be a lost session, so it fails at once and is never retried.
    """
    if not is_in_time:
        assert has_ended, f"took too long, and did not end: {measured}"
        assert _missed, f"took too long: {measured}"
        _missed[-1].append(str(measured))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--retryable", type=Path, metavar="FILE", help="list the failed tests, if all only missed a time"
    )


def pytest_configure(config: pytest.Config) -> None:
    if (file := config.getoption("retryable")) and not hasattr(config, "workerinput"):
        file.unlink(missing_ok=True)
        config.pluginmanager.register(_Retryable(file))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol() -> Generator[None, object, object]:
    _missed.append([])
    try:
        return (yield)
    finally:
        _missed.pop()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call() -> Generator[None]:
    yield
    missed, _missed[-1] = _missed[-1], []
    if missed:
        raise _MissedTimeError(f"took too long: {'; '.join(missed)}")


# For a time that a fixture has missed, or a test that then skipped.
pytest_runtest_teardown = pytest_runtest_call


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    report.missed_time = call.excinfo is not None and call.excinfo.type is _MissedTimeError
    return report


class _Retryable:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._tests: list[str] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and getattr(report, "missed_time", False):
            self._tests.append(without_group(report.nodeid))

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        # pytest's count includes collection errors and crashed workers.
        if exitstatus == pytest.ExitCode.TESTS_FAILED and session.testsfailed == len(self._tests):
            self._file.write_text("".join(f"{test}\n" for test in dict.fromkeys(self._tests)))
