"""A machine whose own kernel has ESP needs no other: the lab's kernels are such machines."""

import sys
from pathlib import Path

import pytest

from tests.lab import clock, kernel, systems
from tests.lab.scenario_job import REPOSITORY, compile_sources


@pytest.mark.lab
@pytest.mark.parametrize("system", systems.chosen())
def test_lab_runs_on_a_kernel_with_esp(system: str, tmp_path: Path) -> None:
    kernel.prepare(systems.system(system))
    compile_sources(systems.system(system))
    lab = [sys.executable, "-m", "tests.lab", "equipment", "--results", str(tmp_path)]
    done = kernel.run_job(
        lab,
        results=tmp_path,
        directory=REPOSITORY,
        timeout_s=150,
        environment={clock.CLOCK_VARIABLE: "real"},
        system=systems.system(system),
    )
    assert done.exit_status == 0, done.console
    assert f"({system}, host)" in done.console
