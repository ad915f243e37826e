"""The fault matrix, one test for each cell or fixed history. Those of one layout share a kernel.

`.ci/run` runs `IN_CI` on the machine's own system, and `make lab` all cells on both.
"""

import functools
import os
from dataclasses import replace
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.chaos import judge as chaos_judge
from tests.lab.acceptance.chaos.draw import of_cell
from tests.lab.acceptance.chaos.history import FIXED, PLAYABLE_CELLS, History
from tests.lab.acceptance.chaos.job import run_histories
from tests.lab.acceptance.matrix.faults import CELLS, cells_of
from tests.lab.acceptance.matrix.job import run_cells
from tests.lab.acceptance.matrix.judge import violations
from tests.lab.acceptance.matrix.layouts import LAYOUTS
from tests.lab.conftest import LAB_ENVIRONMENT_NAME

pytestmark = pytest.mark.lab

TWINS = "twins"
"""The layout of the chaos lab: a pair with quiet clients, each with a twin at a plain gateway."""
IN_CI = {
    "pair": (
        *("reboot.owner", "charon-restart.owner", "charon-dead.owner", "move-and-back.owner"),
        *("outer-cable.standby", "inner-cable.owner"),
    ),
    "sites": ("charon-restart.owner", "outer-cable.standby"),
}
"""Power cuts are in test_acceptance.py."""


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
    found = list(violations(CELLS[cell], records[cell], others_max_s=CELLS[cell].fault.others_max_s))
    assert not found, "\n".join((*found, f"logs are in {results / cell}"))


@pytest.mark.parametrize(
    ("system", "layout", "cell"),
    [_cell(system, TWINS, name) for system in systems.chosen() for name in (*FIXED, *PLAYABLE_CELLS)],
)
def test_no_client_fares_worse_than_its_twin_at_a_plain_gateway(run_layout, system, layout, cell):
    results, records = run_layout(system, layout)
    assert cell in records, f"the run ended before this history; logs are in {results}"
    record = records[cell]
    lags = record.lags
    if cell in CELLS and (allowed_s := CELLS[cell].fault.others_max_s):
        lags = [each for each in lags if each.behind_s > allowed_s]
    found = chaos_judge.violations(replace(record, lags=lags))
    assert not found, f"{chaos_judge.timeline(record)}\nlogs are in {results / cell}"
