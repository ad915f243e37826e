"""Runs Spin (https://spinroot.com) on the models."""

import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """A Promela file, and the rules that can be disabled in it by defining `WITHOUT_<rule>`."""

    path: Path
    rules: tuple[str, ...]
    ends: bool = False
    """True if every run must terminate, so that the model's final assertions are always reached."""
    is_small: bool = False
    """True if the search takes less time than optimising its program would."""

    @property
    def name(self) -> str:
        return self.path.stem


TAKEOVER = Model(
    path=Path(__file__).with_name("takeover.pml"),
    rules=(
        "REMOVAL",
        "BURNING",
        "ONCE",
        "BOOTS",
        "BLOCK",
        "FENCE",
        "CREATOR_FENCE",
        "EPOCH_OWNER",
        "NEW_KEY",
        "SPENDING",
    ),
)
ADDRESSES = Model(
    path=Path(__file__).with_name("addresses.pml"),
    rules=("VETO", "EPOCH_OWNER", "YIELDING", "LETTING_GO", "TRYING_THE_WAY"),
    ends=True,
)
TICKETS = Model(
    path=Path(__file__).with_name("tickets.pml"),
    rules=("VETO", "CLAIM", "SIGNATURE", "COOKIE", "REPLACEMENT"),
)
RECONCILER = Model(
    path=Path(__file__).with_name("reconciler.pml"),
    rules=(
        "DECOYS",
        "LIMIT",
        "SPENDING",
        "DROPPING_MOVES",
        "DISTRUST_OF_MISSING_SAS",
        "FINAL_COUNTER",
        "KEY_CHECK",
        "WINDOW",
        "FIRST_BLOCK",
        "BLOCK",
        "CONFIRMATION",
        "QUEUEING_BEHIND",
        "ADOPTION_CHECK",
    ),
    is_small=True,
)
SHARED_LANES = Model(
    path=Path(__file__).with_name("shared_lanes.pml"),
    rules=(
        "REMOVAL",
        "NUMBERING",
        "BOOTS",
        "FLOOR",
        "INHERITED_FLOOR",
        "GRANT_FLOOR",
        "RESERVING",
        "SETTING_ASIDE",
        "SEPARATION",
    ),
)
ARMING = Model(
    path=Path(__file__).with_name("arming.pml"),
    rules=(
        "ONCE",
        "SPENDING",
        "RESERVING",
        "DISARMING_FOR_LANE",
        "DISARMING_FOR_CEILING",
        "CEILING",
        "APPLYING_FIRST",
    ),
    is_small=True,
)
PRESUMPTION = Model(
    path=Path(__file__).with_name("presumption.pml"),
    rules=("OVERRULING", "REFUSING", "INHERITING", "REMEMBERING", "CAPABILITY"),
    is_small=True,
)
FOUND_KEYS = Model(
    path=Path(__file__).with_name("found_keys.pml"), rules=("ONCE", "ORIGIN", "RESETTING"), is_small=True
)
MODELS = (TAKEOVER, FOUND_KEYS, SHARED_LANES, ARMING, PRESUMPTION, ADDRESSES, TICKETS, RECONCILER)

_DEPTH_MAX = 1_000_000
_STATES = re.compile(r"^\s*([\d.e+]+) states, stored", re.MULTILINE)
_VIOLATION = re.compile(r"assertion violated (.*?) \(at depth (\d+)\)")
_DEPTH = re.compile(r"depth reached (\d+), errors: (\d+)")
_CYCLE = "non-progress cycle (at depth"


class SpinError(Exception):
    """Spin or the C compiler rejected the model, or the search did not finish."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Search:
    """The result of an exhaustive search of a bounded model."""

    states: int
    depth: int
    violation: str | None
    """The failed assertion and its depth; None if all assertions hold in every state."""


def missing_programs() -> tuple[str, ...]:
    """Return the programs that a search needs and that are not installed."""
    return tuple(name for name in ("spin", "cc") if shutil.which(name) is None)


def search(
    model: Model,
    *,
    without: str | None = None,
    bounds: Mapping[str, int] | None = None,
    looks_for_cycles: bool = False,
    timeout_s: float,
) -> Search:
    """Visit every reachable state of a model, or stop at the first failed assertion.

    Args:
        without: a rule to disable.
        bounds: overrides for the model's bounds, such as CRASHES.
        looks_for_cycles: also report a run that never ends. Takes four times as long.

    Raises:
        SpinError: the search gave no result.
    """
    definitions = [f"-D{name}={value}" for name, value in (bounds or {}).items()]
    definitions += [f"-DWITHOUT_{without}"] if without is not None else []
    searched = ["-DNP", "-DNOREDUCE"] if looks_for_cycles else ["-DSAFETY"]
    with tempfile.TemporaryDirectory(prefix="gossipsa-spin-") as directory:
        for command in (
            ["spin", "-a", *definitions, str(model.path)],
            # With a rule disabled the search is short, and optimising would cost more than it saves.
            ["cc", "-O0" if without or model.is_small else "-O1", *searched, "-o", "pan", "pan.c"],
        ):
            _run(command, directory, timeout_s)
        output = _run(
            ["./pan", *(["-l"] if looks_for_cycles else []), f"-m{_DEPTH_MAX}", "-w24"], directory, timeout_s
        )
    return _read(output)


def _run(command: list[str], directory: str, timeout_s: float) -> str:
    try:
        done = subprocess.run(
            command, cwd=directory, capture_output=True, text=True, timeout=timeout_s, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SpinError(str(error)) from None
    if done.returncode != 0:
        raise SpinError(f"{command[0]} ended with status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def _read(output: str) -> Search:
    states, depth = _STATES.search(output), _DEPTH.search(output)
    if states is None or depth is None or ("Search not completed" in output and depth[2] == "0"):
        raise SpinError(f"the search did not finish: {output}")
    if _CYCLE in output:
        return Search(states=int(float(states[1])), depth=int(depth[1]), violation="a run never ends")
    violation = _VIOLATION.search(output)
    if (violation is None) != (depth[2] == "0"):
        raise SpinError(f"Spin reported an error other than a failed assertion: {output}")
    return Search(
        states=int(float(states[1])),
        depth=int(depth[1]),
        violation=None if violation is None else f"{violation[1].strip()} after {violation[2]} steps",
    )
