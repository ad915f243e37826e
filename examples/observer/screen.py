"""What an observer shows: a table on a terminal, and elsewhere a line for each change."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING

from examples.observer.identity import Acquaintances
from examples.observer.introductions import Endpoint
from examples.observer.kinds import State
from examples.observer.members import Member
from examples.observer.observer import Observer
from examples.observer.sessions import LEVEL

if TYPE_CHECKING:
    from examples.observer.standby.roles import Roles

_REDRAW_S = 1.0
_HEAD = ("GATEWAY", "STATE", "FOR", "ROUND TRIP", "LEVEL", "SITE", "ZONE", "ADDRESS", "CAPACITY", "COPIES")


class Screen:
    """Writes to standard output."""

    def __init__(self, observer: Observer, acquaintances: Acquaintances, roles: Roles | None = None) -> None:
        self._observer, self._acquaintances, self._roles = observer, acquaintances, roles
        self._drawn_s = 0.0

    def show(self, now_s: float) -> None:
        """Print the changes, or redraw the table if the output is a terminal."""
        happenings = self._observer.happenings
        if not sys.stdout.isatty():
            for name, what in happenings:
                print(time.strftime("%H:%M:%S"), name, what, flush=True)
        elif happenings or now_s - self._drawn_s >= _REDRAW_S:
            self._drawn_s = now_s
            print("\x1b[H\x1b[J" + self.table(now_s), flush=True)
        happenings.clear()

    def table(self, now_s: float) -> str:
        rows = [(*_HEAD, ""), *sorted(self._row(member, now_s) for member in self._observer.members)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        own = self._acquaintances.own
        refused = ", ".join(f"{why} ({count})" for why, count in self._observer.refused.most_common(3))
        title = f"{own.name} in {own.mesh}, {time.strftime('%H:%M:%S')}; refused: {refused or 'nothing'}"
        if self._roles:
            title += f"; copies: {len(self._roles.replica.copies)}; clients: {len(self._roles.owner.served)}"
        return "\n".join((title, "", *("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)))

    def _row(self, member: Member, now_s: float) -> tuple[str, ...]:
        words, metadata = member.words, member.metadata
        identity, session = (
            self._acquaintances[words.member],
            self._observer.sessions.current.get(words.member),
        )
        round_trip = "" if member.round_trip_s is None else f"{1000 * member.round_trip_s:.1f} ms"
        link = (
            (round_trip, str(min(LEVEL, session.level)) if session else "-") if member.is_live else ("", "")
        )
        return (
            words.member, State.word(member.state), f"{now_s - member.since_s:.0f} s", *link,
            *((identity.site, identity.zone) if identity else ("", "")),
            str(Endpoint.of(words.address, words.port)), str(metadata.capacity), str(metadata.copies),
            "draining" if metadata.draining else "",
        )  # fmt: skip
