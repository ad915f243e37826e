"""With one fault, a client is lost only if its newest keys or address never reached a surviving gateway."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from sim.grid.schedules import FAULTS

_COMMAND = "import sys; from sim.__main__ import main; sys.exit(main())"
_NO_NEW_CHILD_SA = """
from gossipsa.core.failover.late_rekeys import LateRekeys
LateRekeys._recreate = lambda *_: None
# The former owner must resume before the new owner has rekeyed.
from sim.grid import schedules
schedules.FAULTS["pause"] = "pause g1 +1000"
"""


def grid(options: str, *, planted: str = "") -> subprocess.CompletedProcess[str]:
    """The grid forks, so it gets a process without the test runner's threads."""
    command = [sys.executable, "-c", planted + _COMMAND, "grid", *options.split()]
    return subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("gateways", "fault"), [*((2, each) for each in FAULTS), (3, "crash"), (3, "drain"), (3, "pause")]
)
def test_no_client_is_lost_avoidably(gateways: int, fault: str) -> None:
    done = grid(f"--gateways {gateways} --faults {fault}")
    assert done.returncode == 0, done.stdout + done.stderr
    assert " schedules: 0 failed" in done.stdout


def test_broken_client_that_no_checker_objects_to_fails_the_grid() -> None:
    done = grid("--faults pause --gateways 2 --methods lan --clients busy", planted=_NO_NEW_CHILD_SA)
    assert done.returncode == 1
    assert "FAILED: no traffic" in done.stdout
