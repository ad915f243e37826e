"""With one fault, a client is lost only if its newest keys or address never reached a surviving gateway."""

import datetime
import subprocess
import sys
import zlib
from pathlib import Path

import pytest

from sim.grid.schedules import ROWS, Row

_COMMAND = "import sys; from sim.__main__ import main; sys.exit(main())"
_NO_NEW_CHILD_SA = """
from gossipsa.core.failover.takeover.reinstallations import Reinstallations
assert Reinstallations.recreate
Reinstallations.recreate = lambda *_, **__: True
# The former owner must resume before the new owner has rekeyed.
from sim.grid import schedules
schedules.FAULTS["pause"] = "pause g1 +1000"
"""


def grid(options: str, *, planted: str = "") -> subprocess.CompletedProcess[str]:
    """The grid forks, so it gets a process without the test runner's threads."""
    command = [sys.executable, "-c", planted + _COMMAND, "grid", *options.split()]
    return subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)


_IN_CI = {
    (
        "lan",
        2,
        "busy",
    ): "crash kill charon leave drain pause unplug cutoff switch long-hang target-crash target-kill",
    ("lan", 2, "phone"): "crash drain long-switch standby-unplug target-crash",
    ("lan", 2, "ended"): "long-drain unplug corrupt-encapsulation",
    ("lan", 3, "busy"): "crash drain",
    ("redirect", 2, "busy"): "crash kill charon drain pause unplug cutoff target-crash",
    ("redirect", 2, "ended"): "long-drain",
    ("redirect", 2, "phone"): "crash",
    ("redirect", 3, "busy"): "crash pause",
    ("route", 2, "busy"): "crash drain",
    ("route", 2, "phone"): "target-pause",
    ("route", 3, "phone"): "long-hang cutoff",
    ("tickets", 2, "busy"): "crash drain pause",
}
"""The faults that are not marked `long`, by method, gateways and client."""
_WEEKS = 4
"""`make test-full` runs each of the other rows once in this many weeks."""


def _case(row: Row) -> object:
    is_in_ci = row.fault in _IN_CI.get((row.method, row.gateways, row.client), "").split()
    name = f"{row.method}-{row.gateways}-{row.client}-{row.fault}"
    marks = [] if is_in_ci else [pytest.mark.long]
    if not is_in_ci and (zlib.crc32(name.encode()) + datetime.date.today().toordinal() // 7) % _WEEKS:
        marks.append(pytest.mark.release)
    return pytest.param(row, id=name, marks=marks)


@pytest.mark.parametrize("row", [_case(row) for row in ROWS])
def test_no_client_is_lost_avoidably(row: Row) -> None:
    done = grid(
        f"--methods {row.method} --gateways {row.gateways} --clients {row.client} --faults {row.fault}"
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert " schedules: 0 failed" in done.stdout


def test_broken_client_that_no_checker_objects_to_fails_the_grid() -> None:
    done = grid("--faults pause --gateways 2 --methods lan --clients busy", planted=_NO_NEW_CHILD_SA)
    assert done.returncode == 1
    assert "FAILED: no traffic" in done.stdout
