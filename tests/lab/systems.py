"""The systems that the lab runs on: releases of Debian, each with a kernel and strongSwan of its own.

A machine that runs one of the releases is that system itself. The others are made, and live in a directory.
"""

import dataclasses
import functools
import os
import platform
from collections.abc import Sequence
from pathlib import Path

from tests.lab.debian_root import DebianRoot
from tests.lab.interpreter import pinned_python, python_directories

SYSTEMS_ENVIRONMENT_NAME = "GOSSIPSA_LAB_SYSTEMS"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class System:
    """One system.

    Attributes:
        name: as people choose it.
        root: where it is, or None for the machine itself.
    """

    name: str
    root: DebianRoot | None

    def command(self, argv: Sequence[str], *, shared: Sequence[Path] = ()) -> list[str]:
        """Return the command that runs argv there; it sees these directories and Python's."""
        if self.root is None:
            return list(argv)
        return self.root.command(argv, shared=[*shared, *python_directories()])

    @property
    def suite(self) -> str:
        return _SUITES[self.name]

    @property
    def python(self) -> str:
        return str(pinned_python())


_SUITES = {"debian12": "bookworm", "debian13": "trixie", "sid": "sid"}
NAMES = tuple(_SUITES)
_RELEASED = ("debian12", "debian13")
"""Debian unstable changes daily, so the lab runs there only on request."""


@functools.cache
def system(name: str) -> System:
    """Return the system of that name, which need not be made yet."""
    is_this_machine = _release() == name
    return System(name=name, root=None if is_this_machine else DebianRoot(name=name, suite=_SUITES[name]))


def own() -> System:
    """Return the system that is this machine, or the first where it is none of them."""
    return next((system(name) for name in NAMES if system(name).root is None), system(NAMES[0]))


def chosen(*, on_both: bool = False) -> tuple[str, ...]:
    """Return the systems for a test: those that GOSSIPSA_LAB_SYSTEMS lists, or else the machine's own.

    Args:
        on_both: the test depends on the versions of Linux, strongSwan or Debian, so both releases run it.

    Raises:
        ValueError: there is no such system.
    """
    wanted = os.environ.get(SYSTEMS_ENVIRONMENT_NAME)
    names = (
        tuple(name.strip() for name in wanted.split(","))
        if wanted
        else _RELEASED
        if on_both
        else (own().name,)
    )
    unknown = [name for name in names if name not in NAMES]
    if unknown:
        raise ValueError(
            f"{SYSTEMS_ENVIRONMENT_NAME}: no system {', '.join(unknown)}; there are {', '.join(NAMES)}"
        )
    return names


def _release() -> str:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return ""
    return f"{release.get('ID', '')}{release.get('VERSION_ID', '')}"
