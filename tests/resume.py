"""A pytest plugin that records each result at once, so that a run can be watched, stopped and resumed.

`python -m tests.resume FILE...` sums up such records, also while they grow.
"""

import re
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from sim.campaigns.results import Source

_LINE = re.compile(r"^(passed|failed|skipped|removed) ([\d.]+) (\S+) (.+)\n", re.MULTILINE)


class Result(NamedTuple):
    outcome: str
    seconds: float
    commit: str


def read(file: Path, *, after_line: int = 0) -> dict[str, Result]:
    """Return the latest result of each test."""
    lines = _LINE.findall(file.read_text())[after_line:]
    latest = {test: Result(outcome, float(seconds), commit) for outcome, seconds, commit, test in lines}
    return {test: result for test, result in latest.items() if result.outcome != "removed"}


def without_group(test: str) -> str:
    """Remove what pytest-xdist appends to the ID of a test in a group."""
    return re.sub(r"@[^\]]*$", "", test)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--record", type=Path, metavar="FILE", help="list each test's result, seconds, commit, ID"
    )
    parser.addoption("--resume", action="store_true", help="run only what failed or is missing in --record")
    parser.addoption(
        "--final-after", type=int, metavar="LINE", help="with --resume: repeat no test listed after this line"
    )


def pytest_configure(config: pytest.Config) -> None:
    file = config.getoption("record")
    if file is None and config.getoption("resume"):
        raise pytest.UsageError("--resume needs the earlier run's file: add --record=FILE")
    if file is not None and not hasattr(config, "workerinput"):
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch()
        except OSError as error:
            remedy = "If a run as root has created it, use: sudo chown -R $USER out"
            raise pytest.UsageError(f"cannot write {file}: {error.strerror}. {remedy}") from None
        config.pluginmanager.register(_Recorder(file, resumes=config.getoption("resume")))


def _forget_removed(config: pytest.Config, items: list[pytest.Item]) -> None:
    """A failed test that has been renamed or deleted would otherwise stay failed."""
    if any("::" in each for each in config.args):
        return
    present = {without_group(item.nodeid) for item in items}
    files = set(map(_file_of, present))
    record = config.getoption("record")
    for test, result in read(record).items():
        is_known = _file_of(test) in files or not (config.rootpath / _file_of(test)).exists()
        if result.outcome == "failed" and is_known and test not in present:
            with record.open("a") as lines:
                print("removed 0", result.commit, test, file=lines)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    if config.getoption("resume"):
        _forget_removed(config, items)
    yield
    if config.getoption("resume"):
        results = read(config.getoption("record"))
        passed = {test for test, result in results.items() if result.outcome == "passed"}
        files = set(map(_file_of, passed))
        line = config.getoption("final_after")
        final = {} if line is None else read(config.getoption("record"), after_line=line)

        def is_done(item: pytest.Item) -> bool:
            test = without_group(item.nodeid)
            # A skipped test may have lacked a program. But in a lab file that could run, a skip means
            # that the test does not apply, and finding that out again would cost a whole scenario.
            is_skipped = test in results and results[test].outcome == "skipped"
            is_lab = item.get_closest_marker("lab") is not None
            return test in passed or test in final or (is_skipped and is_lab and _file_of(test) in files)

        config.hook.pytest_deselected(items=list(filter(is_done, items)))
        items[:] = [item for item in items if not is_done(item)]


def _file_of(test: str) -> str:
    return test.partition("::")[0]


def unfinished(record: Path) -> Path:
    """This file exists until a run has collected all its tests and reached its end. It gets their number."""
    return record.with_name(f"{record.name}.unfinished")


class _Recorder:
    def __init__(self, file: Path, *, resumes: bool) -> None:
        self._file = file
        self._is_resumed = self._keeps_files = resumes and bool(file.read_text())
        self._commit = Source.current().commit
        self._failures = file.with_name(f"{file.name}.failures")
        """pytest itself explains failures only at the end, which may be hours away."""
        self._reports: dict[str, list[pytest.TestReport]] = {}
        self._has_collected_all = True
        self._planned: int | None = None

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._has_collected_all = False
            unfinished(self._file).touch()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.pytest_xdist_node_collection_finished([item.nodeid for item in session.items])

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._planned = len({*map(without_group, ids), *(read(self._file) if self._is_resumed else ())})

    def pytest_runtest_logstart(self) -> None:
        if self._planned is not None:
            unfinished(self._file).write_text(str(self._planned))
            self._planned = None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not self._keeps_files:
            # Only now, so that a mistyped command erases nothing.
            self._file.write_text("")
            self._failures.unlink(missing_ok=True)
            self._keeps_files = True
        self._reports.setdefault(report.nodeid, []).append(report)
        if report.failed:
            with self._failures.open("a") as text:
                print(f"== {report.nodeid}", report.longreprtext, report.capstdout, sep="\n", file=text)
        # The report about a crashed worker belongs to no phase.
        if report.when not in ("setup", "call"):
            reports = self._reports.pop(report.nodeid)
            result = min((each.outcome for each in reports), key=("failed", "skipped", "passed").index)
            with self._file.open("a") as lines:
                print(
                    result,
                    f"{sum(each.duration for each in reports):.1f}",
                    self._commit,
                    without_group(report.nodeid),
                    file=lines,
                )

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._is_resumed:
            session.exitstatus = pytest.ExitCode.OK
        has_ended = session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
        is_cut_short = session.shouldfail or session.config.getoption("collectonly")
        if has_ended and self._has_collected_all and not is_cut_short:
            unfinished(self._file).unlink(missing_ok=True)


def summary(file: Path) -> str:
    results = read(file)
    counts = Counter(each.outcome for each in results.values())
    outcomes = ", ".join(f"{counts[each]} {each}" for each in ("passed", "failed", "skipped"))
    outcomes += ", NOT FINISHED" * unfinished(file).exists()
    minutes = sum(each.seconds for each in results.values()) / 60
    commits = ", ".join(dict.fromkeys(each.commit for each in results.values()))
    failed = (f"  FAILED {test}" for test, each in results.items() if each.outcome == "failed")
    return "\n".join((f"{file}: {outcomes}; {minutes:.0f} min in all workers; commits: {commits}", *failed))


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit("usage: python -m tests.resume FILE..., with the records in out/results or out/test")
    try:
        print(*(summary(Path(name)) for name in sys.argv[1:]), sep="\n")
    except OSError as error:
        sys.exit(
            f"cannot read {error.filename}: {error.strerror}; name a run's records, which are in out/results"
        )
