"""Decides whether a moved client keeps its keys, and for how long.

The rekey after a takeover (rule R8) has four purposes:

1. It repairs a rekey that the failed owner completed, but never replicated. The client has no traffic until
   then, although its IKE_SA works.
2. It ends the period in which the packets since the last replicated counters can be replayed.
3. It gives the owner all lanes of a new key, and leaves a rival in a conflict without any.
4. It bounds the life of a key whose age or limits are unknown. lifetimes.py times the others.

After an exact move (final_states.py), the first does not apply, and `why_rekey` checks the others.
"""

from gossipsa.core.failover.keys.sa_ages import SaAges
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.dates import MS, spi_of
from gossipsa.core.model.final_states import FinalState, KeyAge
from gossipsa.core.model.members import is_running
from gossipsa.core.model.record import ClientRecord
from gossipsa.ipsec.lanes import SHARED_END, SHARED_FIRST

_S = 1_000_000_000
_HALF_SPENT, _LANES_MIN = (SHARED_FIRST + SHARED_END) // 2, 4
"""With fewer numbers, further moves and a failure could leave a standby without any."""
_AGE_MAX_MS = 1 << 40
_COUNTERS_NS = 60 * _S
"""A former owner that removes thousands of clients has sent their last counters within this time."""


class KeptKeys(FailoverComponent):
    """Lists in a `FinalState` the keys that need no rekey, and applies that list at the new owner."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger
        self.dates = SaAges(shared)

    def ages(self, context: ClientContext, now_ns: int) -> tuple[int, tuple[KeyAge, ...]]:
        """Return the age of the IKE_SA, and those of the CHILD_SAs that are owed no rekey, in ms."""
        evidence, dates = context.evidence, self.dates.of(context).values()
        ages = {each.spi: max(0, now_ns // MS - each.at_ms) for each in dates if each.at_ms is not None}
        owed = set(self._replicator.keys_to_replace(context.record))
        if evidence.keeps_keys and evidence.former is None:
            owed -= evidence.kept_spis
        owed.update(context.record.spoiled)
        kept = (key.outbound_spi for key in context.record.keys if key.outbound_spi not in owed)
        return ages.get(spi_of(context.ike_sa), 0), tuple(
            KeyAge(spi, ages[spi]) for spi in kept if spi in ages
        )

    def inherit(self, context: ClientContext, state: FinalState | None, *, stated_ns: int) -> None:
        """Date the SAs of a client that has just been taken over. `state` is from its former owner."""
        ages: dict[int, int] = {}
        if state is not None:
            ages = {each.outbound_spi: each.age_ms for each in state.key_ages}
            if context.attempt.final is not None:
                context.evidence.moved_exactly_ns, context.evidence.kept_spis = (
                    stated_ns,
                    frozenset(ages),
                )
        self.dates.imported(
            context, {spi: stated_ns // MS - min(ms, _AGE_MAX_MS) for spi, ms in ages.items()}
        )

    def awaits_counters(self, context: ClientContext, now_ns: int) -> bool:
        """True while the former owner of an exact move may still close the replay windows."""
        former, moved_ns = context.evidence.former, context.evidence.moved_exactly_ns
        if former is None or moved_ns is None:
            return False
        return is_running(self._peers, former) and now_ns < moved_ns + _COUNTERS_NS

    def why_rekey(self, context: ClientContext) -> str:
        """Return why a client needs a rekey in spite of an exact move, or ""."""
        record, evidence = context.record, context.evidence
        if self._settings.rekey_after_planned_move:
            return "rekey_after_takeover is set"
        if evidence.former is not None:
            return "its former owner has not sent its last sequence numbers"
        dates, limited = self.dates.of(context), self._ike_daemon.configured.limited
        for child in record.state.children:
            if child.outbound_spi not in evidence.kept_spis:
                return "its keys are due for replacement, as after a failover or a restart of gossipsa"
            if (date := dates.get(child.outbound_spi)) is None or date.lifetime is None:
                return "the lifetime of its keys is unknown"
            if date.lifetime.has_other_limits or (context.ike_sa.connection, child.name) in limited:
                return "its keys have a limit in bytes, packets or inactivity"
        if not self._ledger.keeps_spares or not self.has_numbers_to_spare(record):
            return "its keys have too few sequence numbers left for further moves"
        return ""

    def has_numbers_to_spare(self, record: ClientRecord) -> bool:
        for key in record.keys:
            book = self._ledger.book((record.client, key.outbound_spi, key.creator))
            if max(key.ceiling, book.floor) >= _HALF_SPENT or book.lanes.bit_count() < _LANES_MIN:
                return False
        return True
