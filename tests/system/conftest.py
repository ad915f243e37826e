"""How the lab's tests get their findings: a scenario runs when a test first asks for it."""

import functools
import inspect
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.job import build_package
from tests.lab.run import SCENARIOS
from tests.lab.shared_kernel import SharedKernel

pytest.register_assert_rewrite("tests.system.takeover_tests")

LAB_ENVIRONMENT_NAME = "GOSSIPSA_LAB"

_SYSTEMS_IN_CI = {"takeover_one": ("debian12", "debian13"), "test_key_exchanges.py": ("debian13",)}
"""By scenario or file. `make lab` runs these on both systems, and the rest only on one."""

SYSTEMS = [
    pytest.param(name, marks=() if name == systems.own().name else pytest.mark.long)
    for name in systems.chosen(on_both=True)
]
"""The parameters of a test that boots its own kernel, and that is `long` on any but the machine's system."""

Findings = dict[str, Any]
type RunScenario = Callable[..., Findings]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave the lab out unless it is asked for: by `-m lab`, or by GOSSIPSA_LAB=1 or =required.

    With =required a machine that cannot run it fails, so that no CI passes by skipping. With workers
    (`-n 2 --dist loadgroup`) kernels run side by side, each with the tests of one file on one system.
    """
    asked_for = "lab" in str(config.getoption("markexpr")) or os.environ.get(LAB_ENVIRONMENT_NAME)
    skip = pytest.mark.skip(reason=f"the lab runs with -m lab or {LAB_ENVIRONMENT_NAME}=1")
    config.hook.pytest_deselected(items=[item for item in items if not _is_on_its_system(item)])
    items[:] = filter(_is_on_its_system, items)
    for item in items:
        if item.get_closest_marker("lab"):
            system = _system_of(item)
            if not item.get_closest_marker("xdist_group"):
                item.add_marker(pytest.mark.xdist_group(f"{item.path.name}-{system}"))
            if system and system not in (_systems_in_ci(item) or (systems.own().name,)):
                item.add_marker(pytest.mark.long)
            if not asked_for:
                item.add_marker(skip)


def _system_of(item: pytest.Item) -> str | None:
    return getattr(item, "callspec", None) and item.callspec.params.get("run_scenario")


def _systems_in_ci(item: pytest.Item) -> tuple[str, ...]:
    keys = (item.callspec.params.get("findings"), item.path.name)
    return next((on for key, on in _SYSTEMS_IN_CI.items() if key in keys), ())


def _is_on_its_system(item: pytest.Item) -> bool:
    return not (system := _system_of(item)) or system in systems.chosen(on_both=bool(_systems_in_ci(item)))


@pytest.fixture(scope="session", params=systems.chosen(on_both=True))
def run_scenario(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[RunScenario]:
    """Return a function that runs a scenario and returns its findings.

    A scenario runs once a session and system, however many tests ask for it.
    GOSSIPSA_LAB_RESULTS names a directory that keeps findings and logs.
    """
    system = systems.system(request.param)
    kept: dict[str, Findings | Exception] = {}
    """By scenario: its findings, or why it has none."""
    directory = Path(os.environ.get("GOSSIPSA_LAB_RESULTS") or tmp_path_factory.getbasetemp()).resolve()
    shared = SharedKernel(system, directory)

    def run(name: str, *, timeout_s: float) -> Findings:
        if name not in kept:
            results = directory / f"{name}-{system.name}"
            if "GOSSIPSA_LAB_RESULTS" not in os.environ:
                results = tmp_path_factory.mktemp(results.name)
            kept[name] = _findings(name, shared, results, timeout_s)
        found = kept[name]
        if isinstance(found, kernel.KernelUnavailableError):
            reason = f"the lab cannot run on {system.name}: {found}"
            if os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
                pytest.skip(reason)
            pytest.fail(f"it is required, and {reason}", pytrace=False)
        if isinstance(found, Exception):
            pytest.fail(f"{name} on {system.name}: {found}", pytrace=False)
        return found

    yield run
    shared.close()


@pytest.fixture(scope="session")
def package_for(tmp_path_factory):
    """Return a function that gives the Debian package for a system."""
    return functools.cache(lambda system: build_package(system, tmp_path_factory.mktemp("package")))


class ScenarioFailedError(Exception):
    """The scenario did not reach its end, or something passed a public link in the clear."""


def _findings(name: str, shared: SharedKernel, results: Path, timeout_s: float) -> Findings | Exception:
    what = f"{name} on {shared.system.name}"
    _say(f"{what}: {inspect.getdoc(SCENARIOS[name])}")
    try:
        done = shared.run_scenario(name, results=results, timeout_s=timeout_s)
    except (kernel.KernelUnavailableError, kernel.JobTimeoutError) as error:
        _say(f"{what}: {error}")
        return error
    print(done.console)
    _say(f"{what}: ended with status {done.exit_status} after {done.wall_s:.0f} s")
    if done.exit_status != 0:
        return ScenarioFailedError(f"ended with status {done.exit_status}:\n{done.console[-4000:]}")
    found: Findings = json.loads((results / f"{name}.json").read_text())
    if "figures" in found:
        _say(f"{what}: {found['figures']}")
    return found


def _say(what: str) -> None:
    """Tell a person who waits, also from a worker of pytest-xdist, whose standard output goes nowhere."""
    print(f"{time.strftime('%H:%M:%S')} {what}", file=sys.stderr, flush=True)
