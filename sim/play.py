"""Runs a schedule from its text, and tests its clients at the end."""

from __future__ import annotations

from typing import Any

from sim.fault_kinds import as_shipped
from sim.scenarios.scenario import Outcome, with_fates
from sim.schedule import parse_schedule
from sim.standard import run_schedule


def play(text: str, seed: int = 1, **planted: Any) -> Outcome:
    """Run a schedule as `python -m sim replay` does. `planted` is as for `run_schedule`."""
    return with_fates(run_schedule(as_shipped(parse_schedule(text)), seed, **planted))
