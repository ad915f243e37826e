"""The chaos lab plays the fixed histories, each cell of the fault matrix, and some seeds."""

import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.chaos import cells
from tests.lab.acceptance.chaos.draw import draw
from tests.lab.acceptance.chaos.history import FIXED, History
from tests.lab.acceptance.chaos.job import run_and_summarise
from tests.lab.acceptance.chaos.judge import explanation, violations
from tests.lab.acceptance.matrix.faults import cells_of
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = pytest.mark.lab

CELLS_IN_CI = ("charon-restart.owner", "outer-cable.standby")
HISTORIES = {
    **cells.chains("pair", cells_of("pair")),
    **cells.chains("sites", [name for name in cells_of("sites") if name not in CELLS_IN_CI]),
    **cells.chains("routed", cells_of("routed")),
    "sites-cells-in-ci": cells.of_cells("sites", CELLS_IN_CI),
    **{name: History(file.read_text()) for name, file in FIXED.items()},
    "seed-without-slowdown": draw(4, clients=8, faults=4, mesh="pair"),
    "seed-one-address": draw(7, clients=10, faults=5, mesh="one-address"),
    "seed-mixed": draw(5, clients=6, faults=4, mesh="mixed"),
}
SHORT = ("working-day", "two-data-centres", "sites-cells-in-ci")


def _case(name, system):
    marks = [pytest.mark.xdist_group(f"{name}-{system}")]
    if system != systems.own().name or name not in SHORT:
        marks.append(pytest.mark.long)
    return pytest.param(name, system, marks=marks)


@pytest.mark.parametrize(
    ("history", "system_name"),
    [_case(name, system) for name in HISTORIES for system in systems.chosen(on_both=name == "working-day")],
)
def test_no_client_fares_worse_than_its_twin(history, system_name, tmp_path):
    system = systems.system(system_name)
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    results = Path(os.environ.get("GOSSIPSA_LAB_RESULTS") or tmp_path).resolve() / f"{history}-{system.name}"
    record = run_and_summarise(
        history, HISTORIES[history], system=system, results=results, show=lambda text: None
    )
    if violations(record):
        pytest.fail(f"logs are in {results}\n{explanation(record)}", pytrace=False)
