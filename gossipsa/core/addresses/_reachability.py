"""Watches whether a service address can be reached while its holder seems well (rule R18).

The holder names some probers in its claim, and judges the result, because only it sees the clients' packets.
A prober counts once it has got through: it is then a witness. Silence is counted in reviews, not in seconds,
so that a stall of the holder is no failure.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from gossipsa.core.addresses._probes import RECEIPT_PORT, AddressProbeReceived, Leg, encode_probe
from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.states import OURS, AddressState
from gossipsa.core.model.address_messages import AddressClaim, Probing, Reach
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.members import is_current
from gossipsa.identifiers import Endpoint, GatewayInstance, GatewayName, IpAddress
from gossipsa.wire._capabilities import Capability

_S = 1_000_000_000
_PROBERS_MAX, _WATCHED_MAX = 3, 256
"""The second bounds the rate of probes, and the size of an advertisement."""
_PROBE_REVIEWS, _FAILED_REVIEWS, _CONVERGING_REVIEWS = 2, 9, 3
"""A review takes place once a second. After a move, routers get more time."""
_IN_FLIGHT_NS = 5 * _S
"""An outage begins up to one interval after the last receipt, and the counters show packets late."""
_PASS_NS, _ARRIVED_NS = 2 * _S, 20 * _S
"""A silent address stays this long, so that all gateways learn of it, and a waiting command acts first."""
_BUSY_S, _IN_USE_S, _UNUSED_S = 3, 120, 86_400
_PAUSES, _PAUSE_FACTOR = 4, 2
"""Clients' packets have stopped when the silence is twice as long as any of the last few pauses."""
_TEXTS = {
    Reach.SILENT: "it has stopped answering other gateways' probes, and no client's packet arrives",
    Reach.DOUBTED: "some probes get no answer, although it is reached by clients or by other probes",
}


@dataclass(slots=True)
class _Watch:
    """One holding of an address."""

    receipt_ns: int
    """The last receipt, or the arrival."""
    heard_ns: int
    """The last authentic packet of a client, also at the former holder."""
    witnesses: set[GatewayName]
    pauses_ns: deque[int] = field(default_factory=lambda: deque(maxlen=_PAUSES))
    """The latest times between two readings with such packets."""
    failed_at: list[GatewayInstance] = field(default_factory=list)
    silent_at: GatewayInstance | None = None
    """The former holder if the address was silent there, until a probe succeeds."""
    missed: dict[GatewayName, int] = field(default_factory=dict)
    """By prober, the reviews since its last receipt."""
    proven: set[GatewayName] = field(default_factory=set)
    reach: Reach = Reach.CHECKING
    since_ns: int = 0


class Reachability(AddressComponent):
    """Both roles: this gateway probes for other holders, and watches its own addresses."""

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self.is_enabled = False
        self._sources = (*shared.settings.local_ike_addresses, shared.settings.mesh_endpoint.address)
        self._nat_port = shared.settings.ike_port
        self._watches: dict[IpAddress, _Watch] = {}
        self._former: dict[IpAddress, tuple[GatewayInstance, Probing, int]] = {}
        """The last claim of another gateway, and when it came."""
        self._reviews = self._read_ns = 0

    # The prober

    def hear_claim(self, sender: GatewayInstance, claim: AddressClaim, now_ns: int) -> None:
        self._former.pop(claim.address, None)
        if claim.probing is not None:
            self._former[claim.address] = sender, claim.probing, now_ns
            if claim.probing.reach is Reach.CHECKING:
                self._probe(self._known[claim.address], Leg.PROBE)

    def _probe(self, known: ServiceAddress, leg: Leg, *, echo: bytes = b"") -> None:
        holder, name = known.holder, self._me.gateway
        if not self.is_enabled or holder is None or known.state in OURS or not self._peers.is_live(holder):
            return
        claim = known.claims[holder]
        source = next((each for each in self._sources if each.version == known.address.version), None)
        is_asked = claim.probing is not None and name in claim.probing.probers
        if is_asked and source is not None and echo in (b"", encode_probe(Leg.ECHO, name, claim.epoch)):
            data = encode_probe(leg, name, claim.epoch)
            port = RECEIPT_PORT if leg is Leg.RECEIPT else self._nat_port
            self._outbox.do(
                SendIke(source=Endpoint(source, port), destination=Endpoint(known.address, port), data=data)
            )

    # The holder

    def came(self, known: ServiceAddress, now_ns: int) -> None:
        before = self._watches.pop(known.address, None)
        if not self.is_enabled or len(self._known.held()) > _WATCHED_MAX:
            return
        watch = _Watch(now_ns, now_ns - _UNUSED_S * _S, before.witnesses if before else set())
        self._watches[known.address] = watch
        if (former := self._former.pop(known.address, None)) is not None:
            sender, told, told_ns = former
            watch.failed_at = list(told.failed_at)
            if told.reach is not Reach.SILENT:
                # The same end of the clients' traffic justifies only one move.
                watch.heard_ns = told_ns - told.idle_s * _S
            watch.witnesses.update(told.witnesses)
            watch.silent_at = sender if told.reach is Reach.SILENT else None
            if told.reach is Reach.SILENT or (told.reach is Reach.ANSWERS and told.idle_s <= _BUSY_S):
                # It has never probed this address, but in a pair no other gateway can.
                watch.witnesses.add(sender.gateway)
        watch.missed = dict.fromkeys(self._probers(known), -_CONVERGING_REVIEWS)

    def heard(self, address: IpAddress, now_ns: int) -> None:
        """Note a client's authentic packet."""
        if (watch := self._watches.get(self._known.first(address))) is not None:
            if _S // 2 <= now_ns - watch.heard_ns <= _IN_USE_S * _S:
                watch.pauses_ns.append(now_ns - watch.heard_ns)
            watch.heard_ns = now_ns

    def counters_read(self, now_ns: int) -> None:
        self._read_ns = now_ns

    def receive(self, event: AddressProbeReceived, now_ns: int) -> bool:
        """Return True if the claim has changed."""
        leg = Leg(event.data[0])
        known = self._known.get((event.source if leg is Leg.ECHO else event.destination).address)
        if known is not None and leg is Leg.ECHO:
            self._probe(known, Leg.RECEIPT, echo=event.data)
        if known is None or (watch := self._watch_of(known)) is None:
            return False
        for name in [each for each in watch.missed if event.data == encode_probe(leg, each, known.epoch)]:
            if leg is Leg.PROBE:
                data = encode_probe(Leg.ECHO, name, known.epoch)
                self._outbox.do(SendIke(source=event.destination, destination=event.source, data=data))
            elif leg is Leg.RECEIPT:
                if min(watch.missed.values()) >= _FAILED_REVIEWS:
                    # The other probers are about to get through too.
                    watch.missed = dict.fromkeys(watch.missed, 0)
                watch.missed[name], watch.receipt_ns = 0, now_ns
                watch.proven.add(name)
                watch.witnesses.add(name)
        return self._judge(known, watch, now_ns)

    def review(self, now_ns: int) -> bool:
        """Send the probes that are due, and return True if one of our claims has changed."""
        self._reviews, has_changed = self._reviews + 1, False
        for known in self._known:
            if (watch := self._watch_of(known)) is not None:
                before = watch.missed
                watch.missed = {name: before.get(name, 0) + 1 for name in self._probers(known)}
                watch.failed_at = [each for each in watch.failed_at if is_current(self._peers, each)]
                self._standbys.unreached[known.address] = {each.gateway for each in watch.failed_at}
                has_changed |= self._judge(known, watch, now_ns) or before.keys() != watch.missed.keys()
            elif self._reviews % _PROBE_REVIEWS == 0:
                self._probe(known, Leg.PROBE)
        return has_changed

    def told(self, known: ServiceAddress, now_ns: int) -> Probing | None:
        """Return what our claim says."""
        if (watch := self._watch_of(known)) is None:
            return None
        return Probing(
            reach=watch.reach,
            probers=tuple(watch.missed),
            witnesses=tuple(name for name in watch.missed if name in watch.witnesses),
            idle_s=min((now_ns - watch.heard_ns) // _S, _UNUSED_S),
            failed_at=tuple(watch.failed_at[-_PROBERS_MAX:]),
        )

    def is_lost(self, known: ServiceAddress, now_ns: int) -> bool:
        """True if another gateway should try. Where no client was sending, no packets have stopped."""
        watch = self._watch_of(known)
        if watch is None or watch.reach is not Reach.SILENT or watch.silent_at is not None:
            return False
        pause_ns = max((watch.receipt_ns - watch.heard_ns, *watch.pauses_ns))
        have_stopped = pause_ns <= _IN_USE_S * _S and now_ns - watch.heard_ns >= _PAUSE_FACTOR * pause_ns
        return have_stopped and now_ns >= max(watch.since_ns + _PASS_NS, known.since_ns + _ARRIVED_NS)

    def has_failed_at(self, known: ServiceAddress, name: GatewayName) -> bool:
        watch = self._watch_of(known)
        return watch is not None and any(
            it and it.gateway == name for it in (watch.silent_at, *watch.failed_at)
        )

    def _watch_of(self, known: ServiceAddress) -> _Watch | None:
        return self._watches.get(known.address) if known.state is AddressState.HELD else None

    def _probers(self, known: ServiceAddress) -> list[GatewayName]:
        """The first standbys, then drained gateways. One that a fault has drained may have no path itself."""
        peers, standbys = self._peers, self._standbys
        names = dict.fromkeys((*standbys.last_told(known.address), *standbys.able(known.address)))
        able = (it for it in names if peers.is_alive(it) and peers.can(it, Capability.FINAL_STATES))
        return [name for name in able if not (peers.faults(name) and peers.is_draining(name))][:_PROBERS_MAX]

    def _judge(self, known: ServiceAddress, watch: _Watch, now_ns: int) -> bool:
        before, watch.reach = watch.reach, self._reach(known, watch)
        is_reached = watch.proven or watch.heard_ns > known.since_ns + _IN_FLIGHT_NS
        if is_reached and watch.silent_at is not None and watch.silent_at not in watch.failed_at:
            watch.failed_at.append(watch.silent_at)
        if watch.proven:
            watch.silent_at = None
        if watch.reach is before:
            return False
        watch.since_ns = now_ns
        if watch.reach in _TEXTS:
            self._outbox.report("address-unreachable", detail=f"{known.address}: {_TEXTS[watch.reach]}")
        return True

    def _reach(self, known: ServiceAddress, watch: _Watch) -> Reach:
        awaited = {name for name, missed in watch.missed.items() if missed < _FAILED_REVIEWS}
        failed = watch.witnesses.intersection(watch.missed) - awaited
        if any(name in watch.proven for name in awaited):
            # Probers that have failed together are noticed up to one interval apart.
            is_partial = any(
                watch.missed[it] > _FAILED_REVIEWS + _PROBE_REVIEWS for it in failed & watch.proven
            )
            return Reach.DOUBTED if is_partial else Reach.ANSWERS
        if not failed:
            is_new = any(missed < 0 for missed in watch.missed.values())
            return Reach.CHECKING if is_new or awaited & watch.witnesses else Reach.UNCHECKED
        if watch.heard_ns > watch.receipt_ns + _IN_FLIGHT_NS:
            return Reach.DOUBTED
        is_read = self._read_ns > watch.receipt_ns + _IN_FLIGHT_NS
        return Reach.SILENT if is_read or not self._clients.has_any(known.address) else watch.reach
