"""What the gateways of the mesh answered, and which of them could not be asked."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from gossipsa.cli.text_table import warning


class MeshAnswers(msgspec.Struct, frozen=True, kw_only=True):
    """The daemon's answer to what it asks the whole mesh."""

    answers: dict[str, dict[str, Any]]
    silent: tuple[str, ...] = ()
    older: tuple[str, ...] = ()
    not_asked: int = 0
    invalid: tuple[str, ...] = ()

    def gaps(self) -> Iterator[str]:
        """Lines about gateways that may know more."""
        if silent := [name for name in self.silent if name not in self.invalid]:
            yield warning(f"no answer in time from {', '.join(silent)}: this output may be incomplete")
        if self.invalid:
            yield warning(
                f"invalid answer from {', '.join(self.invalid)}: it is left out. "
                "The event `answer-refused` in this gateway's log gives the reason"
            )
        if self.older:
            yield warning(
                f"{', '.join(self.older)} cannot be asked from here before gossipsa is upgraded there"
            )
        if self.not_asked:
            yield warning(f"{self.not_asked} gateways further away were not asked")
