"""Watches whether a service address can be reached while its holder seems well (rule R18).

The holder names some probers in its claim, and judges the result, because only it sees the clients' packets.
A prober counts once it has got through: it is then a witness. Silence is counted in reviews, not in seconds,
so that a stall of the holder is no failure.

A prober's failure may be its own. So the address moves only to a standby that a test has just reached, and
returns if that has not helped.
"""

from collections import Counter, deque
from dataclasses import dataclass, field
from typing import NamedTuple

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.prober import PROBE_REVIEWS, TEST_REVIEWS, Prober
from gossipsa.core.addresses.probes import RECEIPT_PORT, Leg, encode_probe
from gossipsa.core.addresses.states import AddressState
from gossipsa.core.model.address_messages import AddressClaim, ProbedMove, Probing, Reach, ReportProbes
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import AddressProbeReceived
from gossipsa.core.model.members import drops_traffic, is_current
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress

_S = 1_000_000_000
_PROBERS_MAX, _WATCHED_MAX = 3, 256
"""The second bounds the rate of probes, and the size of an advertisement."""
_SUSPECT_REVIEWS, _FAILED_REVIEWS, _CONVERGING_REVIEWS = 5, 9, 3
"""The standbys are tested before the verdict, so that a move need not wait. After a move, routers get more
time."""
_HINDERED_NS = (_FAILED_REVIEWS + _CONVERGING_REVIEWS) * _S
_SLOW_PROBES_NS = (2 * TEST_REVIEWS + 1) * _S
_RETRY_REVIEWS = 2 * PROBE_REVIEWS
_TRIAL_NS = 30 * _S
_GUESSES_MAX = 64
"""A tag has only 16 bits. After so many wrong ones, a holding accepts no new witness."""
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


class _Tested(NamedTuple):
    first_review: int
    last_review: int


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
    accepted_ns: int = 0
    """Like `heard_ns`, for the packets that the kernel here has accepted."""
    legs: dict[GatewayName, set[Leg]] = field(default_factory=dict)
    """What each prober that is no witness yet has got through."""
    probed_ns: int = 0
    """When a probe last arrived, with or without a receipt."""
    guesses: int = 0
    hindered_ns: dict[GatewayName, int] = field(default_factory=dict)
    """By prober, until when its silence means nothing."""
    tested: dict[tuple[GatewayName, int], _Tested] = field(default_factory=dict)
    """By standby and port, the tests that have lately arrived."""
    answered: set[tuple[GatewayName, int]] = field(default_factory=set)
    """Those whose answer has arrived here."""
    suspect_reviews: int = 0
    came_by: ProbedMove = ProbedMove.NONE
    leaves_by: ProbedMove = ProbedMove.NONE


class Reachability(AddressComponent):
    """Watches the addresses that this gateway holds, and has `Prober` probe the others."""

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self.is_enabled = False
        self._prober = Prober(shared)
        self._ports = frozenset((RECEIPT_PORT, shared.settings.ike_port))
        self._watches: dict[IpAddress, _Watch] = {}
        self._former: dict[IpAddress, tuple[GatewayInstance, Probing, int]] = {}
        """The last claim of another gateway, and when it came."""
        self._reviews = self._read_ns = 0

    def hear_claim(self, sender: GatewayInstance, claim: AddressClaim, now_ns: int) -> None:
        self._former.pop(claim.address, None)
        if claim.probing is not None:
            self._former[claim.address] = sender, claim.probing, now_ns
            if self.is_enabled:
                self._prober.hear_claim(self._known[claim.address], claim)

    def hindered(self, now_ns: int) -> None:
        self._prober.hindered()
        for watch in self._watches.values():
            watch.hindered_ns = dict.fromkeys(watch.missed, now_ns + _HINDERED_NS)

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
            watch.came_by = told.move
            was_lost = told.reach is Reach.SILENT or told.move is ProbedMove.RETURN
            watch.silent_at = sender if was_lost else None
            if was_lost or (told.reach is Reach.ANSWERS and told.idle_s <= _BUSY_S):
                # It has never probed this address, but in a pair no other gateway can.
                watch.witnesses.add(sender.gateway)
        watch.missed = dict.fromkeys(self._probers(known), -_CONVERGING_REVIEWS)

    def heard(self, address: IpAddress, now_ns: int, *, is_accepted: bool = True) -> None:
        """Note a client's authentic packet, or any packet that an SA at the address has accepted."""
        if (watch := self._watches.get(self._known.first(address))) is not None:
            if _S // 2 <= now_ns - watch.heard_ns <= _IN_USE_S * _S:
                watch.pauses_ns.append(now_ns - watch.heard_ns)
            watch.heard_ns = now_ns
            if is_accepted:
                watch.accepted_ns = now_ns

    def counters_read(self, now_ns: int) -> None:
        self._read_ns = now_ns

    def receive(self, event: AddressProbeReceived, now_ns: int) -> bool:
        """Return True if the claim has changed."""
        leg = Leg(event.data[0])
        if leg in (Leg.ECHO, Leg.TEST) and self.is_enabled:
            self._prober.receive(event)
        known = self._known.get(event.destination.address)
        if leg is Leg.THANKS and known is None:
            self._note_answer(event)
        if leg not in (Leg.PROBE, Leg.RECEIPT) or known is None or (watch := self._watch_of(known)) is None:
            return False
        names = [each for each in watch.missed if event.data == encode_probe(leg, each, known.epoch)]
        watch.guesses += not names
        for name in names:
            data = encode_probe(Leg.ECHO if leg is Leg.PROBE else Leg.THANKS, name, known.epoch)
            self._outbox.do(SendIke(source=event.destination, destination=event.source, data=data))
            watch.probed_ns = now_ns
            self._note(watch, name, leg, now_ns)
        return self._judge(known, watch, now_ns)

    def _note_answer(self, event: AddressProbeReceived) -> None:
        for address, watch in self._watches.items():
            for name in watch.missed if watch.suspect_reviews else ():
                if event.data == encode_probe(Leg.THANKS, name, self._known[address].epoch):
                    watch.answered.add((name, event.destination.port))

    def hear_report(self, sender: GatewayName, report: ReportProbes, now_ns: int) -> bool:
        """Return True if the claim has changed."""
        known = self._known.get(report.address)
        if known is None or (watch := self._watch_of(known)) is None:
            return False
        if report.epoch != known.epoch or sender not in watch.missed:
            return False
        if report.has_echo:
            self._note(watch, sender, Leg.ECHO, now_ns)
        if report.is_hindered:
            watch.hindered_ns[sender] = now_ns + _HINDERED_NS
        if report.tested_port in self._ports:
            before = watch.tested.get(key := (sender, report.tested_port))
            watch.tested[key] = _Tested(before.first_review if before else self._reviews, self._reviews)
        return self._judge(known, watch, now_ns)

    def _note(self, watch: _Watch, name: GatewayName, leg: Leg, now_ns: int) -> None:
        """A stranger who could make a witness could also make it fail. So the mesh has to confirm one."""
        if name not in watch.witnesses:
            legs = watch.legs.setdefault(name, set())
            legs.add(leg)
            if watch.guesses > _GUESSES_MAX or not legs >= {Leg.PROBE, Leg.ECHO, Leg.RECEIPT}:
                return
        elif leg is not Leg.RECEIPT:
            return
        if min(watch.missed.values()) >= _FAILED_REVIEWS:
            # The other probers are about to get through too.
            watch.missed = dict.fromkeys(watch.missed, 0)
        watch.missed[name], watch.receipt_ns = 0, now_ns
        watch.proven.add(name)
        watch.witnesses.add(name)

    def review(self, now_ns: int) -> bool:
        """Send the probes that are due, and return True if one of our claims has changed."""
        self._reviews, has_changed = self._reviews + 1, False
        for known in self._known:
            if (watch := self._watch_of(known)) is not None:
                before = watch.missed
                watch.missed = {name: before.get(name, 0) + 1 for name in self._probers(known)}
                watch.failed_at = [each for each in watch.failed_at if is_current(self._peers, each)]
                self._standbys.unreached[known.address] = {each.gateway for each in watch.failed_at}
                self._test_standbys(known, watch)
                has_changed |= self._judge(known, watch, now_ns) or before.keys() != watch.missed.keys()
        if self.is_enabled:
            self._prober.review(self._reviews)
        return has_changed

    def _test_standbys(self, known: ServiceAddress, watch: _Watch) -> None:
        """Test while the address may be lost. A test that is lost is repeated once."""
        missed = [count for name, count in watch.missed.items() if name in watch.witnesses]
        is_suspect = min(missed, default=0) >= _SUSPECT_REVIEWS and not _is_vetoed(watch)
        turn, watch.suspect_reviews = watch.suspect_reviews % TEST_REVIEWS, watch.suspect_reviews + 1
        oldest = self._reviews - TEST_REVIEWS - 1
        watch.tested = {
            key: it for key, it in watch.tested.items() if is_suspect and it.last_review >= oldest
        }
        if not is_suspect:
            watch.suspect_reviews = 0
            watch.answered.clear()
        elif turn == 0 or watch.suspect_reviews == 2:
            for name in watch.missed:
                arrived = frozenset(port for each, port in watch.tested if each == name and turn)
                self._prober.test(name, known.address, known.epoch, but=arrived)

    def reached(self, known: ServiceAddress) -> frozenset[GatewayName]:
        """Return the standbys that tests have just reached on both IKE ports, and that would help.

        If a standby's answers are missing, it may be unable to send, or this host to receive. Then the
        clients must have stopped together with the probes. One that has failed its drill would not help.
        """
        if (watch := self._watch_of(known)) is None:
            return frozenset()
        is_ours = watch.heard_ns >= watch.receipt_ns - _S
        return frozenset(
            name
            for name in self._tested(watch)
            if is_ours or all((name, port) in watch.answered for port in self._ports)
            if not drops_traffic(self._peers, name)
        )

    def _tested(self, watch: _Watch) -> set[GatewayName]:
        """A standby that has only now been reached gets time to probe again."""
        since = self._reviews - _RETRY_REVIEWS
        counts = Counter(name for (name, _), it in watch.tested.items() if it.first_review <= since)
        return {name for name, count in counts.items() if count == len(self._ports)}

    def has_failed_trial(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """Return the former holder if a move for failed probes has not helped."""
        watch = self._watch_of(known)
        if watch is None or watch.came_by is not ProbedMove.TRIAL or watch.silent_at is None:
            return None
        has_failed = watch.reach in _TEXTS and not _is_reached(known, watch)
        is_due = has_failed and now_ns >= known.since_ns + _TRIAL_NS
        return watch.silent_at.gateway if is_due and is_current(self._peers, watch.silent_at) else None

    def leaving(self, known: ServiceAddress, move: ProbedMove) -> None:
        """Have the claim tell the next holder why it gets the address."""
        if (watch := self._watch_of(known)) is not None:
            watch.leaves_by = move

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
            move=watch.leaves_by,
        )

    def is_lost(self, known: ServiceAddress, now_ns: int) -> bool:
        """True if another gateway should try. Where no client was sending, no packets have stopped."""
        watch = self._watch_of(known)
        if watch is None or watch.reach is not Reach.SILENT or watch.silent_at is not None:
            return False
        pause_ns = max((watch.receipt_ns - watch.heard_ns, *watch.pauses_ns))
        have_stopped = pause_ns <= _IN_USE_S * _S and now_ns - watch.heard_ns >= _PAUSE_FACTOR * pause_ns
        return have_stopped and now_ns >= max(watch.since_ns + _PASS_NS, known.since_ns + _ARRIVED_NS)

    def may_fail_at(self, known: ServiceAddress, name: GatewayName) -> bool:
        """True if the address was silent at that gateway, or its IKE ports may have been closed.

        Its probes use these ports, so even the loss of the latest one counts.
        """
        if (watch := self._watch_of(known)) is None:
            return False
        is_mute = name in watch.witnesses and watch.missed.get(name, 0) > PROBE_REVIEWS
        return is_mute or any(it and it.gateway == name for it in (watch.silent_at, *watch.failed_at))

    def _watch_of(self, known: ServiceAddress) -> _Watch | None:
        return self._watches.get(known.address) if known.state is AddressState.HELD else None

    def _probers(self, known: ServiceAddress) -> list[GatewayName]:
        """The first standbys, then drained gateways. One that a fault has drained may have no path itself."""
        peers, standbys = self._peers, self._standbys
        names = dict.fromkeys((*standbys.last_told(known.address), *standbys.able(known.address)))
        able = filter(peers.is_alive, names)
        return [name for name in able if not (peers.faults(name) and peers.is_draining(name))][:_PROBERS_MAX]

    def _judge(self, known: ServiceAddress, watch: _Watch, now_ns: int) -> bool:
        before, watch.reach = watch.reach, self._reach(known, watch, now_ns)
        is_better = _is_reached(known, watch) and watch.came_by is not ProbedMove.RETURN
        if is_better and watch.silent_at is not None and watch.silent_at not in watch.failed_at:
            watch.failed_at.append(watch.silent_at)
        if watch.proven:
            watch.silent_at = None
        if watch.reach is before:
            return False
        watch.since_ns = now_ns
        if watch.reach in _TEXTS:
            self._outbox.report("address-unreachable", detail=f"{known.address}: {_TEXTS[watch.reach]}")
        return True

    def _reach(self, known: ServiceAddress, watch: _Watch, now_ns: int) -> Reach:
        awaited = {name for name, missed in watch.missed.items() if missed < _FAILED_REVIEWS}
        hindered = {name for name, until_ns in watch.hindered_ns.items() if now_ns < until_ns}
        failed = watch.witnesses.intersection(watch.missed) - awaited - hindered
        if any(name in watch.proven for name in awaited):
            # Probers that have failed together are noticed up to one interval apart.
            is_partial = any(
                watch.missed[it] > _FAILED_REVIEWS + PROBE_REVIEWS for it in failed & watch.proven
            )
            return Reach.DOUBTED if is_partial else Reach.ANSWERS
        if not failed:
            is_new = any(missed < 0 for missed in watch.missed.values())
            return Reach.CHECKING if is_new or awaited & watch.witnesses else Reach.UNCHECKED
        if _is_vetoed(watch):
            return Reach.DOUBTED
        if (
            watch.proven
            and watch.probed_ns > max(watch.receipt_ns + _IN_FLIGHT_NS, now_ns - _SLOW_PROBES_NS)
            and not self._tested(watch)
        ):
            # Probes still arrive here, and nothing arrives at the standbys.
            return Reach.DOUBTED
        is_read = self._read_ns > watch.receipt_ns + _IN_FLIGHT_NS
        return Reach.SILENT if is_read or not self._clients.has_any(known.address) else watch.reach


def _is_vetoed(watch: _Watch) -> bool:
    return watch.heard_ns > watch.receipt_ns + _IN_FLIGHT_NS


def _is_reached(known: ServiceAddress, watch: _Watch) -> bool:
    return bool(watch.proven) or watch.accepted_ns > known.since_ns + _IN_FLIGHT_NS
