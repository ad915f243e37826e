"""Keeps the dates and lifetimes in owned clients' records, and tells other gateways the dates' clocks."""

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import give_up_ms
from gossipsa.core.model.dates import CLOCKS_MAX, MS, Clocks, Lifetime, SaDate, SaDates, TellClocks, spi_of
from gossipsa.core.model.failover_messages import CorrectPresumption, EntrustRecord
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.core.model.outbox import StateMessage
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import PutRecords, ReturnRecords
from gossipsa.identifiers import BootId, GatewayName
from gossipsa.ipsec.security_association import ClientState

_ADOPTION_MS = 10_000
"""The reports on a client show within this time whether it predates them."""
_TOLD_NS = 100 * MS
"""A burst of records needs each clock once. If that frame is lost, so are records, which are sent again."""


class SaAges(FailoverComponent):
    """Maintains `ClientRecord.dates`."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self.clocks = Clocks(shared.me.boot)
        self.was_member = False
        """True if this gateway knows of others, whose clients an earlier instance may have imported."""
        self._told: set[tuple[GatewayName, BootId]] = set()
        self._told_until_ns = 0

    def of(self, context: ClientContext) -> dict[int, SaDate]:
        """Return the dates of an owned client's SAs on this instance's clock, by SPI."""
        return self.clocks.local(context.record.dates)

    def changed(self, context: ClientContext, before: ClientRecord | None, now_ns: int | None) -> None:
        """Date the SAs that the IKE daemon has just reported. `now_ns` is None if the report may be old."""
        record = context.record
        is_adopted = (before is None or before.state.is_bare) and _predates_report(record)
        if before is not None and before.keys is record.keys and not is_adopted:
            return
        known, old = self.of(context), set(_spis(before.state)) if before else ()
        dates = {}
        for spi in _spis(record.state):
            if spi in known:
                dates[spi] = known[spi]
            elif now_ns is not None and spi not in old:
                dates[spi] = SaDate(spi, now_ns // MS)
        is_same = before is None or before.state.ike_sa.spis == context.ike_sa.spis
        if is_adopted and is_same and _is_doubtful(dates.get(spi := spi_of(context.ike_sa)), now_ns):
            dates.pop(spi, None)
            if self.was_member:
                dates[spi] = SaDate(spi, None, is_imported=True)
        self._store_dates(context, dates.values(), is_new=not is_same)

    def listed(self, context: ClientContext, lifetimes: Iterable[ListedLifetime]) -> None:
        """Record the deadlines of the SAs that the IKE daemon has negotiated itself. They never change."""
        dates, state = self.of(context), context.record.state
        names = {spi_of(state.ike_sa): "", **{each.outbound_spi: each.name for each in state.children}}
        new = {}
        for each in lifetimes:
            date = dates.get(each.spi)
            if each.spi in names and (date is None or not (date.is_imported or date.lifetime)):
                is_limited = (state.ike_sa.connection, names[each.spi]) in self._ike_daemon.configured.limited
                lifetime = Lifetime(each.rekey_s, each.hard_s, is_limited)
                new[each.spi] = SaDate(each.spi, each.at_ns // MS, lifetime=lifetime)
        if new:
            self._store_dates(context, (dates | new).values())

    def imported(self, context: ClientContext, stated_ms: Mapping[int, int] | None = None) -> None:
        """Note that the IKE daemon's timers start again for all SAs.

        Args:
            stated_ms: dates from the former owner's `FinalState`, for SAs that the record does not date.
        """
        dates = {spi: SaDate(spi, (stated_ms or {}).get(spi)) for spi in _spis(context.record.state)}
        dates |= {spi: it for spi, it in self.of(context).items() if spi in dates and it.at_ms is not None}
        self._store_dates(context, (replace(each, is_imported=True) for each in dates.values()), is_new=True)

    def adopted(self, context: ClientContext) -> None:
        """Take over the previous instance's dates. A moved client without any was imported."""
        if context.record.dates is None and context.record.former_owners:
            self.imported(context)
        else:
            self._store_dates(context, self.of(context).values())

    def _store_dates(self, context: ClientContext, dates: Iterable[SaDate], *, is_new: bool = False) -> None:
        """`is_new` is true if the IKE daemon has just created the IKE_SA, with its present settings."""
        configured_ms = self._ike_daemon.configured.give_up_ms
        least_ms = configured_ms if is_new else give_up_ms(context, configured_ms)
        self._replicator.date(context.client, SaDates(self.clocks.own, tuple(dates), least_ms))

    def finish(self, *, now_ns: int) -> None:
        """Send the clocks ahead of this run's records."""
        if now_ns >= self._told_until_ns:
            self._told, self._told_until_ns = set(), now_ns + _TOLD_NS
        wanted: dict[GatewayName, dict[BootId, None]] = {}
        for name, message in self._outbox.messages:
            for record in _records_in(message):
                if record.dates is not None and (name, record.dates.clock) not in self._told:
                    wanted.setdefault(name, {})[record.dates.clock] = None
        for name, clocks in wanted.items():
            readings = tuple(filter(None, (self.clocks.reading(each, now_ns=now_ns) for each in clocks)))
            if readings:
                self._outbox.messages.insert(0, (name, TellClocks(readings[:CLOCKS_MAX])))
                self._told.update((name, each.clock) for each in readings[:CLOCKS_MAX])


def _spis(state: ClientState) -> tuple[int, ...]:
    return spi_of(state.ike_sa), *(child.outbound_spi for child in state.children)


def _predates_report(record: ClientRecord) -> bool:
    """True for a client that was adopted without a record. Only its rekeys reveal its CHILD_SAs."""
    ike_sa = record.state.ike_sa
    has_asked = ike_sa.message_id_initiator > (2 if ike_sa.we_initiated else 0)
    return record.epoch.counter == 1 and (has_asked or record.state.lacks_keys)


def _is_doubtful(date: SaDate | None, now_ns: int | None) -> bool:
    """Later on, a client is without a CHILD_SA for other reasons, such as a hard lifetime."""
    if date is None or date.at_ms is None:
        return True
    return not date.is_imported and now_ns is not None and now_ns // MS - date.at_ms < _ADOPTION_MS


def _records_in(message: StateMessage) -> Iterable[ClientRecord]:
    """Return the records that the receiver of a message may come to own."""
    match message:
        case PutRecords(copies=copies):
            return (copy.record for copy in copies)
        case ReturnRecords(records=records):
            return records
        case EntrustRecord(record=record) | CorrectPresumption(newer=ClientRecord() as record):
            return (record,)
    return ()
