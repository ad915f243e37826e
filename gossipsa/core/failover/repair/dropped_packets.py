"""Finds the clients whose authentic packets the kernel drops.

A sample counts only if the record's key authenticates it, and no gateway is known to have accepted its
sequence number. Only a replay window that has been seen to work is taken as such knowledge.
Several samples must follow each other, while the kernel accepts nothing under that SPI.
A client without any CHILD_SA has no key to check. Its packets can raise the alarm, but start no repair.
"""

from collections.abc import Iterator
from contextlib import suppress

import msgspec

from gossipsa.core.failover.repair.symptoms import Evidence, Symptom
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.inputs import EspObserved, EspSample
from gossipsa.core.model.record import ClientRecord
from gossipsa.errors import CallerError, PeerError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.sa_keys import child_keys_of
from gossipsa.ipsec.esp import open_esp, peek_esp
from gossipsa.ipsec.security_association import ChildSa, ClientState

_S = 1_000_000_000
_SAMPLES_MIN, _SPAN_NS = 3, 4_500_000_000
"""Leaves a retransmitted address update, and the specific repairs, time to act first."""
_GAP_NS, _LOST_NS = 60 * _S, 300 * _S
_LOST_MAX = 256
_DUMMY = 59
"""The next header of a packet that only hides a pause, and is meant to be dropped (RFC 4303 section 2.6)."""


class _Series(msgspec.Struct):
    first_ns: int
    last_ns: int = 0
    sequence: int = 0
    count: int = 0
    has_passed_firewall: bool = False

    def add(self, now_ns: int) -> bool:
        """Count a sample, and return True once the series is long enough."""
        self.last_ns, self.count = now_ns, self.count + 1
        return self.count >= _SAMPLES_MIN and now_ns - self.first_ns >= _SPAN_NS


class _Ended(msgspec.Struct):
    """A CHILD_SA that the IKE daemon has removed, with the last record that had it."""

    record: ClientRecord
    at_ns: int
    in_exchange: bool
    """The client or the operator may have deleted it, so it must not be created again."""


class DroppedPackets(FailoverComponent):
    """Follows the samples by inbound SPI."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._series: dict[int, _Series] = {}
        self._lost: dict[int, _Ended] = {}
        self._childless: dict[ClientId, _Series] = {}

    def children_ended(
        self, before: ClientRecord, state: ClientState, *, in_exchange: bool, now_ns: int
    ) -> None:
        """Keep the keys of the CHILD_SAs that have ended without a successor. The client may not know."""
        # Ordinary deletions must not take all the room.
        room = _LOST_MAX // 2 if in_exchange else _LOST_MAX
        for child in before.state.children:
            if child not in state.children:
                # Earlier samples were sent while the CHILD_SA still existed.
                self._series.pop(child.inbound_spi, None)
            if not _has_like(state, child) and len(self._lost) < room:
                self._lost[child.inbound_spi] = _Ended(before, now_ns, in_exchange)

    def note_exchange(self, client: ClientId, *, since_ns: int) -> None:
        for each in self._lost.values():
            if each.record.client == client and each.at_ns >= since_ns:
                each.in_exchange = True

    def is_known(self, spi: int) -> bool:
        return spi in self._lost or self._contexts.has_inbound_spi(spi)

    def persists_without_child(self, context: ClientContext, sample: EspSample, now_ns: int) -> bool:
        """Count a packet with an unknown SPI that seems to be a client's. True once such packets persist."""
        is_awaited = context.installed.owes_child or context.record.state.uncarried
        if is_awaited or sample.has_sa or sample.destination.address != context.ike_sa.local.address:
            return False
        return self._childless.setdefault(context.client, _Series(now_ns)).add(now_ns)

    def take(self, event: EspObserved, now_ns: int) -> Iterator[tuple[ClientContext, Evidence | None]]:
        """Yield the sender of each authentic new packet, with the evidence once that is enough."""
        self._series = {
            spi: each
            for spi, each in self._series.items()
            if spi not in event.accepted and now_ns - each.last_ns < _GAP_NS
        }
        self._lost = {spi: each for spi, each in self._lost.items() if self._is_needed(each, now_ns)}
        self._childless = {
            client: each for client, each in self._childless.items() if now_ns - each.last_ns < _GAP_NS
        }
        for sample in event.dropped:
            for client in self._replicator.index.all_with_inbound_spi(sample.spi):
                if (context := self._contexts.ours(client)) is not None:
                    yield from self._judge(context, context.record, sample, now_ns)
            if (lost := self._lost.get(sample.spi)) and (context := self._contexts.ours(lost.record.client)):
                yield from self._judge(context, lost.record, sample, now_ns)

    def _is_needed(self, ended: _Ended, now_ns: int) -> bool:
        client = ended.record.client
        is_here = client in self._replicator or self._contexts.is_being_taken(client)
        return is_here and now_ns - ended.at_ns < _LOST_NS

    def _judge(
        self, context: ClientContext, record: ClientRecord, sample: EspSample, now_ns: int
    ) -> Iterator[tuple[ClientContext, Evidence | None]]:
        child = next((each for each in record.state.children if each.inbound_spi == sample.spi), None)
        is_lost = record is not context.record
        if child is None or sample.destination.address != context.ike_sa.local.address:
            return
        if is_lost and _has_like(context.record.state, child):
            return
        counters = record.counters_of(child.outbound_spi)
        window = counters.received if counters else 0
        closed = (each.received for each in context.evidence.closed if each.inbound_spi == sample.spi)
        series = self._series.get(sample.spi) or _Series(now_ns)
        floor = max(sample.accepted if sample.has_sa else window, series.sequence, *closed)
        sequence = _number_of(sample, near=floor)
        is_new = sequence > floor or series.sequence < sequence < sample.doubtful
        if not is_new or not _is_authentic_traffic(record.state, child, sample.packet, sequence):
            return
        self._series[sample.spi] = series
        series.sequence, is_enough = sequence, series.add(now_ns)
        series.has_passed_firewall |= not sample.is_from_link
        if not series.has_passed_firewall:
            symptom = Symptom.FILTERED
        elif is_lost and self._lost[sample.spi].in_exchange:
            symptom = Symptom.DELETED
        elif not sample.has_sa:
            symptom = Symptom.NO_CHILD_SA if is_lost else Symptom.NO_SA
        else:
            symptom = Symptom.DROPPED if sequence > window else Symptom.BELOW_WINDOW
        yield context, Evidence(symptom, child, sample) if is_enough else None


def _has_like(state: ClientState, child: ChildSa) -> bool:
    traffic = child.local_selectors, child.remote_selectors
    return any((each.local_selectors, each.remote_selectors) == traffic for each in state.children)


def _number_of(sample: EspSample, *, near: int) -> int:
    """Return the packet's 64-bit sequence number, or 0 if it is too short to have one."""
    with suppress(CallerError, PeerError):
        return peek_esp(sample.packet).sequence_low | (near >> 32 << 32)
    return 0


def _is_authentic_traffic(state: ClientState, child: ChildSa, packet: bytes, sequence: int) -> bool:
    with suppress(CallerError, PeerError):
        if parent := next((each for each in state.ike_sas if each.spis == child.ike_spis), None):
            keys = child_keys_of(parent, child)
            inbound = keys.responder_to_initiator if child.we_initiated else keys.initiator_to_responder
            opened = open_esp(packet, inbound, sequence_high=sequence >> 32 if child.esn else None)
            return opened.next_header != _DUMMY
    return False
