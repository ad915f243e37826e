"""What an observer shows: a table on a terminal, and elsewhere a line for each change."""

import sys
import time

from examples.observer.form import Garbage, array, blob, fields, flag, number, unpack
from examples.observer.identity import Acquaintances
from examples.observer.introductions import Endpoint
from examples.observer.kinds import State
from examples.observer.members import Member
from examples.observer.observer import Observer
lazy from examples.observer.standby.roles import Roles

_METADATA = fields(number(), number(), array(blob(4, 16), 64), flag, number(), defaults=(False, 0))
_REDRAW_S = 1.0
_HEAD = (
    "GATEWAY",
    "STATE",
    "FOR",
    "ROUND TRIP",
    "SITE",
    "ZONE",
    "ADDRESS",
    "CAPACITY",
    "COPIES",
    "",
)


class Screen:
    """Writes to standard output."""

    def __init__(self, observer: Observer, acquaintances: Acquaintances, roles: Roles | None = None) -> None:
        self._roles = roles
        self._observer = observer
        self._acquaintances = acquaintances
        self._drawn_s = 0.0

    def show(self, now_s: float) -> None:
        """Print the changes, or redraw the table if the output is a terminal."""
        happenings = self._observer.happenings
        if sys.stdout.isatty():
            if happenings or now_s - self._drawn_s >= _REDRAW_S:
                happenings.clear()
                self._drawn_s = now_s
                print("\x1b[H\x1b[J" + self.table(now_s), flush=True)
            return
        while happenings:
            name, what = happenings.popleft()
            print(time.strftime("%H:%M:%S"), name, what, flush=True)

    def table(self, now_s: float) -> str:
        rows = [_HEAD, *(self._row(member, now_s) for member in self._observer.members)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        lines = ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]
        own = self._acquaintances.own
        refused = ", ".join(f"{count} {why}" for why, count in self._observer.refused.most_common(3))
        said = f"{own.name} in {own.mesh}, {time.strftime('%H:%M:%S')}; refused: {refused or 'nothing'}"
        if self._roles is not None:
            said += f"; copies: {len(self._roles.replica.copies)}; clients: {len(self._roles.owner.served)}"
        return "\n".join((said, "", lines[0], *sorted(lines[1:])))

    def _row(self, member: Member, now_s: float) -> tuple[str, ...]:
        words = member.words
        identity = self._acquaintances[words.member]
        try:
            _, capacity, _, is_draining, copies = _METADATA(unpack(words.metadata))
        except Garbage:
            capacity, is_draining, copies = "?", False, "?"
        round_trip = "" if member.round_trip_s is None else f"{1000 * member.round_trip_s:.1f} ms"
        return (
            words.member, State.word(member.state), f"{now_s - member.since_s:.0f} s",
            round_trip if member.is_live else "",
            identity.site if identity else "", identity.zone if identity else "",
            str(Endpoint.of(words.address, words.port)), str(capacity), str(copies),
            "draining" if is_draining else "",
        )  # fmt: skip
