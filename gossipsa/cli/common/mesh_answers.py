"""The gateways' answers to a mesh-wide query, and the gateways that gave none."""

from collections.abc import Iterator
from typing import Any

import msgspec

from gossipsa.cli.common.text_table import warning
from gossipsa.plain_text import plural


class MeshAnswers(msgspec.Struct, frozen=True, kw_only=True):
    """The daemon's reply to a query that it forwards to all gateways."""

    answers: dict[str, dict[str, Any]]
    silent: tuple[str, ...] = ()
    not_asked: int = 0
    invalid: tuple[str, ...] = ()

    def gaps(self) -> Iterator[str]:
        """Warnings about the gateways whose answers are missing."""
        if silent := [name for name in self.silent if name not in self.invalid]:
            yield warning(f"{', '.join(silent)} did not answer in time, so this output may be incomplete")
        if self.invalid:
            yield warning(
                f"invalid answer from {', '.join(self.invalid)}: it was ignored. "
                "The event `answer-refused` in this gateway's log gives the reason"
            )
        if self.not_asked:
            yield warning(
                "only the nearest gateways were queried: "
                f"{plural(self.not_asked, 'gateway is', 'gateways are')} left out"
            )
