"""The fault matrix, one test for each cell or fixed history. Those of one layout share a kernel.

`.ci/run` runs `IN_CI` on the machine's own system, and `make lab` all cells on both.
"""

import functools
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.chaos import judge as chaos_judge
from tests.lab.acceptance.chaos.draw import of_cell
from tests.lab.acceptance.chaos.history import FIXED, History, playable_cells
from tests.lab.acceptance.chaos.job import run_histories
from tests.lab.acceptance.matrix.faults import CELLS, cells_of
from tests.lab.acceptance.matrix.job import run_cells
from tests.lab.acceptance.matrix.judge import has_only_missed_times, violations
from tests.lab.acceptance.matrix.layouts import LAYOUTS
from tests.lab.conftest import LAB_ENVIRONMENT_NAME
from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab

TWINS = "twins"
"""The chaos lab, whose histories name their own layouts."""
IN_CI = {
    TWINS: ("working-day",),
    "sites": ("charon-restart.owner", "outer-cable.standby"),
}


def _cell(system, layout, name):
    marks = [pytest.mark.xdist_group(f"matrix-{layout}-{system}")]
    if system != systems.own().name or name not in IN_CI.get(layout, ()):
        marks.append(pytest.mark.long)
    return pytest.param(system, layout, name, marks=marks)


def _run(layout, names, **where):
    if layout != TWINS:
        return run_cells(layout, names, **where)
    histories = {name: History(FIXED[name].read_text()) if name in FIXED else of_cell(name) for name in names}
    return run_histories(histories, **where)


@pytest.fixture(scope="session")
def run_layout(request, package_for, tmp_path_factory):
    selected = [item.callspec.params for item in request.session.items if "run_layout" in item.fixturenames]

    @functools.cache
    def run_layout(system_name, layout):
        system = systems.system(system_name)
        if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
            pytest.skip(f"the lab cannot run on {system.name}: {reason}")
        name = f"matrix-{layout}-{system.name}"
        kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
        results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
        cells = [
            each["cell"] for each in selected if (each["system"], each["layout"]) == (system_name, layout)
        ]
        show = functools.partial(print, end="")
        try:
            return results, _run(
                layout, cells, system=system, package=package_for(system), results=results, show=show
            )
        except kernel.JobTimeoutError as error:
            # An exception is not cached, so each further cell would boot the kernel again.
            print(error)
            return results, {}

    return run_layout


@pytest.mark.parametrize(
    ("system", "layout", "cell"),
    [
        _cell(system, layout, name)
        for system in systems.chosen()
        for layout in LAYOUTS
        for name in cells_of(layout)
    ],
)
def test_a_fault_and_its_repair_cost_no_session(run_layout, system, layout, cell):
    results, records = run_layout(system, layout)
    assert cell in records, f"the run ended before this cell; logs are in {results}"
    found = list(violations(CELLS[cell], records[cell]))
    report = "\n".join((*found, f"logs are in {results / cell}"))
    assert not found or has_only_missed_times(CELLS[cell], records[cell]), report
    expect_in_time(not found, report, has_ended=True)


@pytest.mark.parametrize(
    ("system", "layout", "cell"),
    [_cell(system, TWINS, name) for system in systems.chosen() for name in (*FIXED, *playable_cells("pair"))],
)
def test_no_client_fares_worse_than_its_twin_at_a_plain_gateway(run_layout, system, layout, cell):
    results, records = run_layout(system, layout)
    assert cell in records, f"the run ended before this history; logs are in {results}"
    record = records[cell]
    found, report = (
        chaos_judge.violations(record),
        f"{chaos_judge.timeline(record)}\nlogs are in {results / cell}",
    )
    assert all(each.is_missed_time for each in found), report
    expect_in_time(not found, report, has_ended=True)
