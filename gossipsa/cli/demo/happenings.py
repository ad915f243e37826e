"""Follows the daemons' event files."""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import msgspec

from gossipsa.cli.demo.mesh_files import GatewayFiles
from gossipsa.daemon.events.event_log import EventLine

_DECODER = msgspec.json.Decoder(EventLine)
_STATE_AFTER = {
    "gateway-alive": "alive",
    "gateway-refuted": "alive",
    "gateway-restarted": "alive",
    "gateway-suspected": "suspected",
    "gateway-failed": "failed",
    "gateway-left": "left",
}


class EventFiles:
    """Collects the events that concern gateways rather than single clients.

    Attributes:
        happenings: those events, in the order in which they were read.
    """

    def __init__(self, gateways: Sequence[GatewayFiles]) -> None:
        self._offsets = {gateway.events: 0 for gateway in gateways}
        self.happenings: list[EventLine] = []

    def look(self) -> None:
        """Read the events that were appended since the last call."""
        for file, offset in self._offsets.items():
            fresh, self._offsets[file] = _complete_lines(file, offset)
            # Events of single clients are too many to search at every redraw.
            self.happenings.extend(line for line in map(_DECODER.decode, fresh) if not line.client)

    def opinions_about(self, gateway: str) -> Counter[str]:
        """How many of the other gateways currently consider this one alive, suspected, failed or left."""
        latest: dict[str, str] = {}
        for happening in self.happenings:
            if happening.gateway == gateway and happening.event in _STATE_AFTER:
                latest[happening.own] = _STATE_AFTER[happening.event]
        return Counter(latest.values())

    def times_of(self, event: str, *, gateway: str, since_ns: int) -> list[int]:
        """The times at which any daemon reported an event about a gateway, ascending.

        Times are of CLOCK_MONOTONIC, which all processes of a host share.
        """
        return sorted(
            happening.monotonic_ns
            for happening in self.happenings
            if happening.event == event
            and happening.gateway == gateway
            and happening.monotonic_ns >= since_ns
        )


def _complete_lines(file: Path, offset: int) -> tuple[list[bytes], int]:
    """The complete lines after `offset`, and the offset of the next line."""
    try:
        with file.open("rb") as opened:
            opened.seek(offset)
            added = opened.read()
    except FileNotFoundError:
        return [], offset
    # A daemon killed in the middle of a line leaves half of one.
    complete = added[: added.rfind(b"\n") + 1]
    return complete.splitlines(), offset + len(complete)
