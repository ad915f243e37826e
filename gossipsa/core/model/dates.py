"""When a client's SAs were negotiated and how long they last, in a form that needs no synchronised clocks.

A date is a reading of one instance's monotonic clock. A gateway that sends a record also says what that clock
shows now, so the receiver can convert the date to its own clock. A delay of that message makes the SAs seem
younger, and never older.
"""

from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import U32, U64, BootId, SentBoot
from gossipsa.ipsec.security_association import CHILDREN_MAX, IkeSa
from gossipsa.wire.codec import Value

CLOCKS_MAX = 4_096
"""The clocks that a gateway remembers. If it has forgotten one, the ages on that clock are unknown."""
MS = 1_000_000

Reading = Annotated[int, Meta(ge=-(1 << 50), le=1 << 50)]
"""In milliseconds. An SA can be older than the clock of the host that it has moved to."""


def spi_of(ike_sa: IkeSa) -> int:
    """Return the number that stands for an IKE_SA among the outbound SPIs of its CHILD_SAs."""
    return int.from_bytes(ike_sa.spis.responder)


class Lifetime(Value, frozen=True):
    """The deadlines that the IKE daemon gave an SA when it negotiated it, counted from then. 0 is never."""

    rekey_s: U32
    """Includes the IKE daemon's random part."""
    hard_s: U32 = 0
    """Always 0 for an IKE_SA, because charon does not list `over_time`."""
    has_other_limits: bool = False
    """True if a CHILD_SA may also be limited by volume or inactivity, which an import does not continue."""


class SaDate(Value, frozen=True):
    spi: U64
    at_ms: Reading | None
    """None if the age is unknown."""
    is_imported: bool = False
    """True if the owner's IKE daemon has not negotiated the SA itself, and so does not know its age."""
    lifetime: Lifetime | None = None
    """None if it is unknown, as in a record that has passed through 0.8.0."""


class SaDates(Value, frozen=True):
    """An SA that is not listed has an unknown age, and is timed by the IKE daemon."""

    clock: SentBoot
    sas: Annotated[tuple[SaDate, ...], Meta(max_length=CHILDREN_MAX + 1)]
    give_up_ms: U32 | None = None
    """As in `RekeyTimesListed`, when the owner's IKE daemon got the IKE_SA, which keeps those settings."""


class ClockReading(Value, frozen=True):
    clock: SentBoot
    now_ms: Reading


class TellClocks(Value, frozen=True, tag=123):
    """Precedes messages with records: what the clocks of their dates show now."""

    readings: Annotated[tuple[ClockReading, ...], Meta(max_length=CLOCKS_MAX)]


class Clocks:
    """How far other instances' clocks are ahead of this one's."""

    def __init__(self, own: BootId) -> None:
        self.own = own
        self._ahead_ms: dict[BootId, int] = {}

    def hear(self, message: TellClocks, *, now_ns: int) -> None:
        """The latest reading counts, because clocks drift, and stop while a host is suspended."""
        for each in message.readings:
            self._ahead_ms.pop(each.clock, None)
            self._ahead_ms[each.clock] = each.now_ms - now_ns // MS
            if len(self._ahead_ms) > CLOCKS_MAX:
                del self._ahead_ms[next(iter(self._ahead_ms))]

    def ahead_ms(self, clock: BootId) -> int | None:
        return 0 if clock == self.own else self._ahead_ms.get(clock)

    def local(self, dates: SaDates | None) -> dict[int, SaDate]:
        """Return the dates on this instance's clock, by SPI."""
        if dates is None:
            return {}
        if (ahead_ms := self.ahead_ms(dates.clock)) == 0:
            return {each.spi: each for each in dates.sas}
        return {
            each.spi: SaDate(
                each.spi,
                None if ahead_ms is None or each.at_ms is None else _bounded(each.at_ms - ahead_ms),
                each.is_imported,
                each.lifetime,
            )
            for each in dates.sas
        }

    def reading(self, clock: BootId, *, now_ns: int) -> ClockReading | None:
        ahead_ms = self.ahead_ms(clock)
        now_ms = None if ahead_ms is None else _bounded(now_ns // MS + ahead_ms)
        return None if now_ms is None else ClockReading(clock, now_ms)


def _bounded(reading_ms: int) -> int | None:
    """Another gateway's absurd reading must not make this one's messages invalid."""
    return reading_ms if abs(reading_ms) <= 1 << 50 else None
