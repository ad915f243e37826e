"""A pytest plugin that marks tests as `slow` by their recorded duration, and records durations.

`durations.txt` lists only the slow tests, so a new test runs in `make test` until it has been timed.
`pytest --store-durations` updates the entries of the tests that pass.
"""

import time
from collections import Counter
from pathlib import Path

import pytest

FILE = Path("tests", "durations.txt")
SLOW_S = 1.0
_GONE = pytest.StashKey[set[str]]()
"""The listed tests that their files no longer have."""
_HEADING = "# Seconds and ID of each test that `make test` leaves out. `make durations` writes this file.\n"


def read(file):
    lines = file.read_text().splitlines() if file.exists() else ()
    entries = (line.split(" ", 1) for line in lines if line and not line.startswith("#"))
    return {test: float(seconds) for seconds, test in entries}


def pytest_addoption(parser):
    parser.addoption("--store-durations", action="store_true", help=f"update {FILE}")


def pytest_configure(config):
    config.addinivalue_line("markers", f"slow: listed in {FILE}; `make test` leaves it to `make test-all`")
    if config.getoption("store_durations"):
        config.pluginmanager.register(_Stopwatch())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(_Store(config.rootpath))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    slow = read(config.rootpath / FILE)
    if config.getoption("store_durations") and not any("::" in each for each in config.args):
        present = {item.nodeid for item in items}
        files = {test.partition("::")[0] for test in present}
        config.stash[_GONE] = {test for test in slow.keys() - present if test.partition("::")[0] in files}
    for item in items:
        if item.nodeid in slow:
            item.add_marker("slow")


def _clock_s():
    """A clock that stops while this thread waits for a processor, so that other load hardly counts."""
    try:
        waited_ns = int(Path("/proc/thread-self/schedstat").read_text().split()[1])
    except OSError:
        waited_ns = 0
    return time.perf_counter() - waited_ns / 1e9


class _Stopwatch:
    """Times each test. The users of a fixture share its cost, since any of them may be the first."""

    def __init__(self):
        self._users = Counter()
        self._fixtures_s = {}
        self._start_s = 0.0

    @staticmethod
    def _fixtures(item):
        return [each[-1] for each in item._fixtureinfo.name2fixturedefs.values()]

    def pytest_collection_finish(self, session):
        self._users.update(fixture for item in session.items for fixture in self._fixtures(item))

    def pytest_runtest_logstart(self):
        self._start_s = _clock_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        start_s = _clock_s()
        value = yield
        if fixturedef.scope != "function" and fixturedef in self._users:
            seconds = _clock_s() - start_s
            self._start_s += seconds
            self._fixtures_s[fixturedef] = seconds / self._users[fixturedef]
        return value

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        report = yield
        if report.when == "call":
            shared_s = sum(self._fixtures_s.get(each, 0) for each in self._fixtures(item))
            report.cost_s = _clock_s() - self._start_s + shared_s
        return report


class _Store:
    def __init__(self, root):
        self._root = root
        self._measured = {}

    def pytest_runtest_logreport(self, report):
        has_run = report.passed or hasattr(report, "wasxfail")
        if has_run and hasattr(report, "cost_s") and "lab" not in report.keywords:
            self._measured[report.nodeid] = report.cost_s

    def pytest_sessionfinish(self, session):
        gone = dict.fromkeys(session.config.stash.get(_GONE, ()), 0)
        known = read(self._root / FILE) | gone | self._measured
        lines = (
            f"{seconds:.1f} {test}\n"
            for test, seconds in sorted(known.items())
            if seconds >= SLOW_S and (self._root / test.partition("::")[0]).exists()
        )
        (self._root / FILE).write_text(_HEADING + "".join(lines))
