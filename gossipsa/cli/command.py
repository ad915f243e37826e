"""The description of a command that is available before its module is imported."""

from __future__ import annotations

from typing import NamedTuple

ADVANCED_SUFFIX = " (advanced)"


class Command(NamedTuple):
    """One top-level command.

    Attributes:
        place: `module:function` in this package. The function adds the command's arguments to its parser, and
            sets the default `command` to the function that runs it.
        text: the one-line summary in `gossipsa --help`.
        group: the heading under which `gossipsa --help` lists the command.
    """

    name: str
    place: str
    text: str
    group: str = "Other commands"

    @property
    def is_advanced(self) -> bool:
        """True if most operators never need the command. `gossipsa --help` then gives only its name."""
        return self.group.endswith(ADVANCED_SUFFIX)
