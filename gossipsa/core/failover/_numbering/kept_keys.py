"""Decides whether a moved client keeps its keys, and for how long.

The rekey after a takeover (rule R8) has four purposes:

1. It repairs a rekey that the failed owner completed, but never replicated. The client has no traffic until
   then, although its IKE_SA works.
2. It ends the period in which the packets since the last replicated counters can be replayed.
3. It gives the owner all lanes of a new key, and leaves a rival in a conflict without any.
4. It bounds the key's life, because the IKE daemon restarts `rekey_time` for an imported SA.

After an exact move (final_states.py), the first does not apply, and `why_rekey` checks the others. Ages
travel as elapsed times, so the gateways' clocks need not agree.
"""

from __future__ import annotations

from collections.abc import Mapping

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model._final_states import FinalState, KeyAge
from gossipsa.core.model.members import is_running
from gossipsa.core.model.record import ClientRecord
from gossipsa.ipsec.lanes import SHARED_END, SHARED_FIRST
from gossipsa.wire._capabilities import Capability

IKE_SA = 0
"""Stands for the IKE_SA among outbound SPIs."""
_MS, _S = 1_000_000, 1_000_000_000
_HALF_SPENT, _LANES_MIN = (SHARED_FIRST + SHARED_END) // 2, 4
"""With fewer numbers, further moves and a failure could leave a standby without any."""
_COUNTERS_NS = 60 * _S
"""A former owner that removes thousands of clients has sent their last counters within this time."""


class KeptKeys(FailoverComponent):
    """Maintains `OwnershipEvidence.negotiated_ns`."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger
        self.rekey_times: Mapping[tuple[str, str], int] = {}
        """As in `RekeyTimesListed`."""

    def changed(self, context: ClientContext, before: ClientRecord | None, now_ns: int | None) -> None:
        """Date the SAs that the IKE daemon has just reported. `now_ns` is None if the report may be old."""
        record, known = context.record, context.whereabouts.negotiated_ns
        if before is not None and before.keys is record.keys:
            return
        spis = {IKE_SA, *(key.outbound_spi for key in record.keys)}
        old = {key.outbound_spi for key in before.keys} if before else set()
        if before is not None and before.state.ike_sa.spis == context.ike_sa.spis:
            old.add(IKE_SA)
        for spi in known.keys() - (old & spis):
            del known[spi]
        if now_ns is not None:
            known.update(dict.fromkeys(spis - old, now_ns))

    def ages(self, context: ClientContext, now_ns: int) -> tuple[int, tuple[KeyAge, ...]]:
        """Return the age of the IKE_SA, and those of the CHILD_SAs that are owed no rekey, in ms."""
        evidence = context.whereabouts
        ages = {spi: max(0, now_ns - at_ns) // _MS for spi, at_ns in evidence.negotiated_ns.items()}
        is_kept = evidence.keeps_keys and evidence.former is None
        owed = () if is_kept else self._replicator.keys_to_replace(context.record)
        return ages.pop(IKE_SA, 0), tuple(KeyAge(*each) for each in ages.items() if each[0] not in owed)

    def inherit(self, context: ClientContext, state: FinalState, *, stated_ns: int) -> None:
        ages = {IKE_SA: state.ike_age_ms}
        if context.attempt.final is not None:
            context.whereabouts.moved_exactly_ns = stated_ns
            ages |= {each.outbound_spi: each.age_ms for each in state.key_ages}
        context.whereabouts.negotiated_ns = {spi: stated_ns - age_ms * _MS for spi, age_ms in ages.items()}

    def awaits_counters(self, context: ClientContext, now_ns: int) -> bool:
        """True while the former owner of an exact move may still close the replay windows."""
        former, moved_ns = context.whereabouts.former, context.whereabouts.moved_exactly_ns
        if former is None or moved_ns is None:
            return False
        return is_running(self._peers, former) and now_ns < moved_ns + _COUNTERS_NS

    def why_rekey(self, context: ClientContext) -> str:
        """Return why a client needs a rekey in spite of an exact move, or ""."""
        record, evidence = context.record, context.whereabouts
        if self._settings.rekey_after_planned_move:
            return "rekey_after_takeover is set"
        if evidence.former is not None:
            return "its former owner has not sent its last sequence numbers"
        for child in record.state.children:
            if child.outbound_spi not in evidence.negotiated_ns:
                return "the age of its keys is unknown, as after a failover or a restart of gossipsa"
            if (context.ike_sa.connection, child.name) not in self.rekey_times:
                return "its keys have a limit other than rekey_time"
        can_share = (self._peers.can(each.gateway, Capability.SHARED_LANES) for each in record.replicas)
        if not self._ledger.keeps_spares or not all(can_share):
            return "a replica runs a version that cannot share sequence numbers"
        if not self.has_numbers_to_spare(record):
            return "its keys have too few sequence numbers left for further moves"
        return ""

    def has_numbers_to_spare(self, record: ClientRecord) -> bool:
        for key in record.keys:
            book = self._ledger.book((record.client, key.outbound_spi, key.creator))
            if max(key.ceiling, book.floor) >= _HALF_SPENT or book.lanes.bit_count() < _LANES_MIN:
                return False
        return True

    def due_ns(self, context: ClientContext) -> dict[int, int]:
        """Return when the `rekey_time` of each inherited SA ends. The IKE daemon times the others."""
        taken, known = context.whereabouts.taken, context.whereabouts.negotiated_ns
        if taken is None:
            return {}
        names = {child.outbound_spi: child.name for child in taken.state.children}
        if taken.state.ike_sa.spis == context.ike_sa.spis:
            names[IKE_SA] = ""
        return {
            spi: known[spi] + seconds * _S
            for spi, name in names.items()
            if spi in known and (seconds := self.rekey_times.get((context.ike_sa.connection, name)))
        }
