"""Settings for all tests: hypothesis profiles, and the markers by which `tests/run` schedules them."""

import contextlib
import functools
import gc
import re
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests import guards

pytest_plugins = ["tests.durations", "tests.resume", "tests.missed_times"]

# No test judges speed. `--hypothesis-profile explore` draws new examples on every run.
settings.register_profile("explore", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("gossipsa", settings.get_profile("explore"), derandomize=True)
settings.load_profile("gossipsa")

_PARALLEL, _ALONE, _VIRTUAL_TIME = "", "alone", "virtual_time"
_MARKERS = {
    # These run daemons or kernels, so they run one at a time.
    **dict.fromkeys(("backends/kernel", "backends/strongswan"), _ALONE),
    **dict.fromkeys(("bench", "cli/demo", "daemon", "system"), _ALONE),
    **dict.fromkeys(("daemon/doctor", "daemon/health", "daemon/settings"), _PARALLEL),
    **dict.fromkeys(("daemon/features/radius", "daemon/features/conntrack"), _PARALLEL),
    # These never wait for a real clock, so their result does not depend on the load.
    **dict.fromkeys(("backends/guards", "core", "hostile", "ikev2", "ipsec", "sim"), _VIRTUAL_TIME),
    **dict.fromkeys(("backends/reconciler", "daemon/features/guards", "vectors", "wire"), _VIRTUAL_TIME),
}
"""The marker for the tests below each directory. The longest matching path counts."""
_WITH_REAL_TIMEOUTS = frozenset({"test_hetzner.py", "test_determinism.py"})
_IN_CI = (
    "tests/sim/test_kept.py",
    "tests/reference/",
    "tests/test_(run|missed_times).py",
    # Real kernels: a redirect, the pair, and two data centres.
    "tests/system/test_takeover.py::.*takeover_one",
    r"tests/system/test_acceptance.py::.*\[lan-",
    r"tests/system/test_fault_matrix.py::.*\[(working-day|two-data-centres)-",
)
"""Patterns for the IDs of the tests that CI runs besides the guards, unless they are marked `long`."""
_GUARDS = tuple(start for each in guards.ALL for start in guards.id_starts(each))
_QUICK = (
    *("core/failover/", "core/mesh/", "core/test_", "ikev2/", "ipsec/", "wire/"),
    *("backends/reconciler/", "daemon/features/leases/", "daemon/health/"),
)
"""Paths that `make check` runs."""
_FOR_RELEASES = (
    *(
        "tests/system/test_fleet.py",
        "tests/system/test_release_upgrade.py",
        "tests/system/test_kubernetes.py",
    ),
    *("tests/system/test_endurance.py", "tests/system/test_interruptions.py::test_no_interruption_repeats"),
    "tests/system/test_flows.py::.*nftables",  # QEMU
)
"""Patterns for the IDs of the tests that `make test-full` leaves to `make test-release`."""
_LAB_PARTS = {
    "lab_matrix": "history",
    "lab_acceptance": "package_for",
    "lab_other": None,
    "lab_scenarios": "run_scenario",
}
"""The parts of `make lab`, each with the fixture that its tests use. The longest jobs come first."""


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "virtual_time: deterministic; runs at low priority, is never retried")
    config.addinivalue_line("markers", "ci: `make test-ci` runs it, even if it is slow or needs the lab")
    config.addinivalue_line("markers", "release: `make test-release` runs it, and `make test-full` does not")
    config.addinivalue_line("markers", "quick: `make check` runs it")
    config.addinivalue_line("markers", "installs_singly: its takeovers may bypass an armed standby")
    for part in _LAB_PARTS:
        config.addinivalue_line("markers", f"{part}: a part of `make lab`")


@contextlib.contextmanager
def _rare_garbage_collection() -> Iterator[None]:
    """Imports and simulations make many objects and little garbage, so collecting it often is wasted."""
    before = gc.get_threshold()
    gc.set_threshold(100_000, *before[1:])
    try:
        yield
    finally:
        gc.set_threshold(*before)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    with _rare_garbage_collection():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    simulates = item.nodeid.startswith(("tests/core/", "tests/sim/"))
    with _rare_garbage_collection() if simulates else contextlib.nullcontext():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    """Mark the tests before pytest selects by marker, and then order the lab's parts."""
    for item in items:
        for marker in filter(None, (*_markers_of(item.path), _lab_part(item))):
            item.add_marker(marker)
        if re.match("|".join(_FOR_RELEASES), item.nodeid):
            item.add_marker("release")
        if f"{item.nodeid} ".startswith(_GUARDS) or re.match("|".join(_IN_CI), item.nodeid):
            item.add_marker("ci")
    yield
    items.sort(key=lambda item: ("", *_LAB_PARTS).index(_lab_part(item)))


@functools.cache
def _markers_of(file: Path) -> tuple[str, str]:
    path = file.relative_to(Path(__file__).parent)
    speed = "quick" if str(path).startswith(_QUICK) else ""
    if path.name in _WITH_REAL_TIMEOUTS:
        return speed, _PARALLEL
    return speed, next((_MARKERS[each] for each in map(str, path.parents) if each in _MARKERS), _PARALLEL)


def _lab_part(item: pytest.Item) -> str:
    if not item.get_closest_marker("lab"):
        return ""
    return next((part for part, fixture in _LAB_PARTS.items() if fixture in item.fixturenames), "lab_other")
