"""A pytest plugin that records each result at once, so that a run can be watched, stopped and resumed."""

from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record", type=Path, metavar="FILE", help="write a line per test: result, seconds, ID")
    parser.addoption("--resume", action="store_true", help="run only what failed or is missing in --record")


def pytest_configure(config: pytest.Config) -> None:
    file = config.getoption("record")
    if file is None and config.getoption("resume"):
        raise pytest.UsageError("--resume needs the earlier run's file: add --record=FILE")
    if file is not None and not hasattr(config, "workerinput"):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.open("a" if config.getoption("resume") else "w").close()
        config.pluginmanager.register(_Recorder(file))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("resume"):
        lines = (line.split(" ", 2) for line in config.getoption("record").read_text().splitlines())
        # Some lab tests run their scenario before they skip, so those are not repeated either.
        done = {test for result, _, test in lines if result != "failed"}
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in done])
        items[:] = [item for item in items if item.nodeid not in done]


class _Recorder:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._was_empty = not file.read_text()
        self._failures = file.with_name(f"{file.name}.failures")
        """pytest itself explains failures only at the end, which may be hours away."""
        if self._was_empty:
            self._failures.unlink(missing_ok=True)
        self._reports: dict[str, list[pytest.TestReport]] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.setdefault(report.nodeid, []).append(report)
        if report.failed:
            with self._failures.open("a") as text:
                print(f"== {report.nodeid}", report.longreprtext, report.capstdout, sep="\n", file=text)
        if report.when == "teardown":
            reports = self._reports.pop(report.nodeid)
            result = min((each.outcome for each in reports), key=("failed", "skipped", "passed").index)
            with self._file.open("a") as lines:
                print(result, f"{sum(each.duration for each in reports):.1f}", report.nodeid, file=lines)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and not self._was_empty:
            session.exitstatus = pytest.ExitCode.OK
