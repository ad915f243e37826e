"""Raises the alarm for an owned client that is not served, limits its repairs, and ends the alarm.

This is the backstop for causes that no other part knows. Each use therefore points to a fault in gossipsa,
or to another program that has changed the client's state.
"""

from collections.abc import Iterator
from itertools import chain

import msgspec

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.spoiled_keys import SpoiledKeys, is_blocked
from gossipsa.core.failover.ownership.quiet_clients import QuietClients
from gossipsa.core.failover.repair.dropped_packets import DroppedPackets
from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.core.failover.repair.stuck_exchanges import AWAKE_NS, StuckExchanges
from gossipsa.core.failover.repair.symptoms import Evidence, Symptom
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import EspObserved
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.empty_messages import is_empty
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.rekey_support import refuses_child_rekeys

_S = 1_000_000_000
REPAIRS_MAX, _REPAIR_NS = 2, 8 * _S
"""For one client, until it has shown no symptom for `_FORGOTTEN_NS`; and the time that each one gets."""
_FORGOTTEN_NS = 300 * _S
_REPORTED_NS = 2 * _S
_AT_ONCE = 4
"""Repairs per reading of the counters."""
_STUCK_MAX = 16
"""More stuck exchanges than this point to an overload or to the network, which repairs would not help."""


class _Episode(msgspec.Struct):
    evidence: Evidence
    seen_ns: int = 0
    since_ns: int | None = None
    """None once the alarm has ended."""
    repairs: int = 0
    repaired_ns: int = 0
    repair: str = ""


class UnservedClients(FailoverComponent):
    """Runs with each reading of the counters."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        repairs: Repairs,
        quiet: QuietClients,
        spoiled: SpoiledKeys,
        lifetimes: Lifetimes,
    ) -> None:
        super().__init__(shared)
        self._repairs, self._quiet = repairs, quiet
        self._spoiled, self._lifetimes = spoiled, lifetimes
        self._packets = DroppedPackets(shared)
        self.exchanges = StuckExchanges(shared, shared.exchanges)
        self._differing: dict[ClientId, int] = {}
        self._damaged: dict[ClientId, int] = {}
        """Since when the driver has reported each difference, and each damage."""
        self._episodes: dict[ClientId, _Episode] = {}
        self._read_ns = 0
        """When the previous reading arrived."""

    def symptom_of(self, client: ClientId) -> str:
        """Return why a client is not served, or ""."""
        episode = self._episodes.get(client)
        return episode.evidence.symptom.value if episode and episode.since_ns is not None else ""

    def symptoms(self) -> Iterator[str]:
        return filter(None, map(self.symptom_of, filter(self._is_here, self._episodes)))

    def changed(self, context: ClientContext, before: ClientRecord | None, now_ns: int) -> None:
        """Look at the IKE daemon's report of a client."""
        state = context.record.state
        if state.uncarried and _is_protected(context):
            self._differing.setdefault(context.client, now_ns)
        if before is not None and len(state.children) < len(before.state.children):
            has_asked = now_ns < context.evidence.may_delete_until_ns
            in_exchange = has_asked or self._shared.exchanges.was_asked(state.ike_sa.spis)
            self._packets.children_ended(before, state, in_exchange=in_exchange, now_ns=now_ns)

    def hear_request(self, context: ClientContext, header: Header, data: bytes, now_ns: int) -> None:
        self.exchanges.hear_request(context, header, data, now_ns)
        if not is_empty(data):
            # This may be a DELETE, whose result the IKE daemon reports before or after it.
            context.evidence.may_delete_until_ns = now_ns + _REPORTED_NS
            self._packets.note_exchange(context.client, since_ns=now_ns - _REPORTED_NS)

    def observed(self, event: EspObserved, *, now_ns: int) -> None:
        gathered = chain(self._gather_unknown(event, now_ns), self._gather(event, now_ns))
        found = {
            context: each
            for context, each in gathered
            if self._is_watched(context) and not self._is_expiry(context, each, now_ns)
        }
        self._read_ns = now_ns
        for context in self._spoiled.observed(event):
            self._notifications.client_blocked(context, now_ns)
        for context in self._spoiled.blocked():
            if not self._lifetimes.has_expired(context, now_ns=now_ns):
                found[context] = Evidence(Symptom.SET_BACK)
        for context, evidence in found.items():
            self._raise(context, evidence, now_ns)
        for client, episode in tuple(self._episodes.items()):
            if now_ns - episode.seen_ns >= _FORGOTTEN_NS or not self._is_here(client):
                del self._episodes[client]
            elif (ours := self._contexts.ours(client)) is not None and ours not in found:
                self._end_if_served(ours, episode, event, now_ns)
        is_general = sum(each.symptom is Symptom.IGNORED for each in found.values()) > _STUCK_MAX
        started = 0
        for context, evidence in found.items():
            if started < _AT_ONCE and not (is_general and evidence.symptom is Symptom.IGNORED):
                started += self._repair(context, self._episodes[context.client], now_ns)

    def _is_here(self, client: ClientId) -> bool:
        return client in self._replicator or self._contexts.is_being_taken(client)

    def _gather_unknown(self, event: EspObserved, now_ns: int) -> Iterator[tuple[ClientContext, Evidence]]:
        """Match packets with unknown SPIs by their source. They cannot be authenticated."""
        senders = {
            (each.source.address, each.is_in_udp and each.source.port): each
            for each in event.dropped
            if not self._packets.is_known(each.spi)
        }
        for context in tuple(self._contexts.all_ours()) if senders else ():
            is_bare = context.record.state.is_bare
            if not (context.owned.is_presumed or is_bare or _may_have_other_keys(context, now_ns)):
                continue
            address, port = context.remote.address, context.remote.port
            if (sample := senders.get((address, port)) or senders.get((address, False))) is None:
                continue
            if context.owned.is_presumed:
                self._quiet.unknown_spi_seen(context, now_ns)
            elif self._packets.persists_without_child(context, sample, now_ns):
                yield context, Evidence(Symptom.DELETED)

    def _gather(self, event: EspObserved, now_ns: int) -> Iterator[tuple[ClientContext, Evidence]]:
        """Later evidence says more about the repair, and replaces earlier evidence of the same client."""
        for client, since_ns in tuple(self._differing.items()):
            context = self._contexts.ours(client)
            if context is None or not (parts := context.record.state.uncarried):
                del self._differing[client]
            elif context.evidence.is_heard_since(max(since_ns + _S, now_ns - AWAKE_NS)):
                is_whole = not all(each.inbound_spi for each in parts)
                yield context, Evidence(Symptom.NO_IKE_SA if is_whole else Symptom.DIFFERS)
        if self._ike_daemon.is_importing or not self._ike_daemon.is_running or event.has_ike_overflow:
            self.exchanges.forget()
        yield from (
            each for each in self.exchanges.review(now_ns) if not self._contexts.is_lacking(each[0].client)
        )
        for context, expected in self.exchanges.unanswered(now_ns):
            # The client's line may be the cause, and its traffic flows. So there is no alarm.
            if self._is_watched(context) and not self._is_busy(context):
                self._repairs.search(context, expected, now_ns)
        self._damaged = {client: self._damaged.get(client, now_ns) for client in sorted(event.damaged)}
        for context in filter(None, map(self._contexts.ours, self._damaged)):
            # A client that has just fallen asleep cannot answer the rekey that replaces its SA.
            if context.evidence.is_heard_since(max(self._damaged[context.client] - _S, now_ns - AWAKE_NS)):
                yield context, Evidence(Symptom.NO_SA)
        for context, evidence in self._packets.take(event, now_ns):
            self._notifications.packet_dropped(context, now_ns)
            context.evidence.dropped_ns = now_ns
            if evidence is not None:
                yield context, evidence
        for context in filter(None, map(self._contexts.ours, sorted(event.refused))):
            # The kernel also refuses to send from an address that the host does not have yet.
            if self._advertised_addresses.was_here_at(context.ike_sa.local.address, self._read_ns):
                yield context, Evidence(Symptom.REFUSED)

    def _is_expiry(self, context: ClientContext, evidence: Evidence, now_ns: int) -> bool:
        """The IKE daemon replaces an expired CHILD_SA. Until then, its packets are meant to be dropped."""
        if evidence.child is not None and evidence.child.outbound_spi in context.installed.expired:
            return True
        return evidence.symptom is Symptom.NO_SA and self._lifetimes.has_expired(context, now_ns=now_ns)

    def _is_watched(self, context: ClientContext) -> bool:
        is_here = self._advertised_addresses.is_ours(context.ike_sa.local.address)
        return is_here and not context.installed.is_lost and _is_protected(context)

    def _raise(self, context: ClientContext, evidence: Evidence, now_ns: int) -> None:
        episode = self._episodes.setdefault(context.client, _Episode(evidence))
        episode.evidence, episode.seen_ns = evidence, now_ns
        if episode.since_ns is None:
            episode.since_ns, episode.repair = now_ns, ""
            self._outbox.report("client-not-served", client=context.client, detail=evidence.symptom.value)

    def _end_if_served(
        self, context: ClientContext, episode: _Episode, event: EspObserved, now_ns: int
    ) -> None:
        state, child = context.record.state, episode.evidence.child
        if episode.since_ns is None or context.client in self._differing or context.installed.unusable:
            return
        if episode.evidence.symptom is Symptom.SET_BACK:
            is_served, episode.repair = not is_blocked(context), "a rekey"
        elif episode.evidence.symptom is Symptom.IGNORED:
            is_served = context.evidence.is_heard_since(episode.seen_ns)
        else:
            concerned = (each for each in state.children if child is None or each.name == child.name)
            is_served = any(each.inbound_spi in event.accepted for each in concerned)
        if is_served:
            how = f"after {episode.repair}" if episode.repair else "without a repair"
            detail = f"{how}, {round((now_ns - episode.since_ns) / _S)} s after the alarm"
            self._outbox.report("client-served-again", client=context.client, detail=detail)
            episode.since_ns = None

    def _repair(self, context: ClientContext, episode: _Episode, now_ns: int) -> bool:
        if episode.repairs >= REPAIRS_MAX or (episode.repairs and now_ns < episode.repaired_ns + _REPAIR_NS):
            return False
        if self._is_busy(context):
            return False
        if context.owned.is_presumed and (sample := episode.evidence.sample) is not None:
            # Its former owner may have accepted these packets. Only an answer shows that the client is here.
            self._quiet.ask_at(context, sample, now_ns)
            return False
        if repair := self._repairs.start(
            context, episode.evidence, is_first=not episode.repairs, now_ns=now_ns
        ):
            episode.repairs, episode.repaired_ns, episode.repair = episode.repairs + 1, now_ns, repair
        return bool(repair)

    def _is_busy(self, context: ClientContext) -> bool:
        """True while a move, a conflict or an import can explain the evidence, and may cure it."""
        if (
            context.state is not State.OURS
            or context.is_contested
            or context.open_redirect
            or context.ended_redirect
        ):
            return True
        if self._ike_daemon.is_importing or not self._ike_daemon.is_running:
            return True
        address, addresses = context.ike_sa.local.address, self._advertised_addresses
        if addresses.is_service_address(address) and not addresses.is_held_alone(address):
            return True
        return (
            self._contexts.is_lacking(context.client) or self._shared.address_stops.get(address) is not None
        )


def _is_protected(context: ClientContext) -> bool:
    """True if the record has all that an import needs, although it may differ from the real SAs."""
    reasons = {IneligibleReason.of(each.what) for each in context.record.state.uncarried}
    return {context.owned.obstacle(), *reasons} <= {None, IneligibleReason.SA_DIFFERS}


def _may_have_other_keys(context: ClientContext, now_ns: int) -> bool:
    """True if a moved client seems to send no ESP, and no rekey has replaced its possibly outdated CHILD_SA.

    Its liveness checks say nothing about that.
    """
    seen = context.evidence
    arrived_ns = max(seen.first_heard_ns or seen.heard_ns or 0, seen.reclaimed_ns)
    if not context.record.former_owners or now_ns - max(arrived_ns, seen.accepted_ns) < AWAKE_NS:
        return False
    return refuses_child_rekeys(context.ike_sa)
