"""Elects a new holder for a service address whose holder may be dead.

A standby sends liveness probes to the holder's IKE daemon, and asks other standbys, the witnesses, whether
their probes are answered. It asks before its own probes time out, which saves time for probing the paths to
the clients.
"""

from collections.abc import Callable

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.advertisements import Advertisements
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.states import OURS, AddressEvent, AddressState
from gossipsa.core.failover.takeover.dead_gateways import IkeLiveness, IkeVerdict
from gossipsa.core.model.address_messages import AddressVerdict, AnswerForAddress, AskForAddress, HoldReason
from gossipsa.core.model.effects import TakeAddress
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName, IpAddress

_WITNESSES = 2
_RETURNED_NS = 3_000_000_000
_PROBES_PER_VETO = 3
"""How often an IKE daemon that answers is probed during the time for which one answer vetoes a takeover."""


class Election(AddressComponent):
    """Runs the election for all addresses in the states WATCHED and ASKED.

    Args:
        timers: the timeouts of addresses in the state ASKED.
        can_take: True if we could take an address now.
        fire: applies an event to an address's state machine, at a time in nanoseconds.
    """

    def __init__(
        self,
        shared: AddressDependencies,
        *,
        news: Advertisements,
        priority: AddressPriority,
        timers: Timers[IpAddress],
        can_take: Callable[[ServiceAddress], bool],
        fire: Callable[[ServiceAddress, AddressEvent, int], None],
    ) -> None:
        super().__init__(shared)
        self._news = news
        self._priority = priority
        self._timers = timers
        self._can_take = can_take
        self._fire = fire
        self._watched: dict[IpAddress, None] = {}

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(*[self._deadline_ns(self._known[address], now_ns) for address in self._watched])

    def tick(self, *, now_ns: int) -> None:
        """Send the due probes, and advance each election."""
        for address in tuple(self._watched):
            self._watch(self._known[address], now_ns)

    def entered(self, known: ServiceAddress) -> None:
        """Start or stop watching an address after its state changed."""
        if known.state in (AddressState.WATCHED, AddressState.ASKED):
            self._watched[known.address] = None
        else:
            self._watched.pop(known.address, None)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        """Handle an IKE daemon's answer to a liveness probe, which vetoes a takeover in progress."""
        for known in [self._known[each] for each in self._watched]:
            if known.doubted == name and known.liveness is not None:
                known.liveness.hear_answer(address, now_ns=now_ns)
                # mark: address-already-answers
                if known.state is AddressState.ASKED and self._verdict(known, now_ns) is IkeVerdict.ANSWERS:
                    # A standby that we cannot reach may have taken the address first.
                    self._outbox.report(
                        "address-vetoed",
                        gateway=name,
                        detail=f"{address}: the address still answers liveness probes",
                    )
                    self._fire(known, AddressEvent.VETOED, now_ns)

    def doubt(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> None:
        if known.state is AddressState.ELSEWHERE:
            known.doubted = name
            known.is_dead = False
            known.liveness = self.liveness_of(known, name)
            self._fire(known, AddressEvent.DOUBTED, now_ns)

    def liveness_of(self, known: ServiceAddress, name: GatewayName) -> IkeLiveness:
        # A gateway that only wants an unheld address is alive, so do not probe its own addresses.
        addresses = self._peers.ike_addresses(name) if name in known.claims else ()
        return IkeLiveness(
            name,
            tuple(dict.fromkeys((known.address, *addresses))),
            settings=self._takeover,
            uplink=self._uplink,
        )

    def forget(self, known: ServiceAddress) -> None:
        known.doubted = known.liveness = known.rival = known.passed_to = None
        known.is_dead = False
        known.asked.clear()
        known.questions.clear()

    def _watch(self, known: ServiceAddress, now_ns: int) -> None:
        """Send probes, answer other standbys, and ask for the address if it is silent and our turn."""
        assert known.liveness is not None
        for probe in known.liveness.tick(now_ns=now_ns):
            self._outbox.do(probe)
        verdict = self._verdict(known, now_ns)
        if known.state is AddressState.ASKED:
            if verdict is IkeVerdict.SILENT and not known.is_silent:
                self._await_witnesses(known, now_ns)
            return
        if verdict is IkeVerdict.ANSWERS and known.is_dead and (wait_ns := self._priority.wait_ns(known)):
            # Turns count from the end of a veto, which earlier standbys may notice one probe later.
            known.turn_ns = now_ns + wait_ns + self._takeover.ike_veto_ns // _PROBES_PER_VETO
        # If no gateway has died, no client is waiting, and asking early gains nothing.
        is_waited_for = known.doubted != self._me.gateway or self._needs_only_consent(known, now_ns)
        is_early = verdict is IkeVerdict.UNDECIDED and is_waited_for
        is_due = (is_early or verdict is IkeVerdict.SILENT) and self._is_due(known, now_ns)
        if is_due and all(self._priority.is_before(known, asker) for asker in known.questions):
            self._outbid_askers(known)
            self._fire(known, AddressEvent.SILENT, now_ns)
        elif known.questions and (verdict is not IkeVerdict.UNDECIDED or self._are_all_back(known, now_ns)):
            self._answer(known, is_silent=verdict is not IkeVerdict.ANSWERS, now_ns=now_ns)

    def _are_all_back(self, known: ServiceAddress, now_ns: int) -> bool:
        """True if our uplink has just returned, and every possible holder is alive and would be a witness.

        Liveness probes count only once the link has settled, but a holder would now object by itself.
        """
        others = self._standbys.able(known.address)
        return (
            self._uplink.was_down(since_ns=now_ns - _RETURNED_NS)
            and 0 < len(others) <= _WITNESSES
            and all(map(self._peers.is_alive, others))
        )

    def _needs_only_consent(self, known: ServiceAddress, now_ns: int) -> bool:
        """True if we have kept the address's clients through a fault of the link or of a shared switch."""
        is_ours = known.doubted == self._me.gateway and self._clients.has_any(known.address)
        return is_ours and self._are_all_back(known, now_ns)

    def _verdict(self, known: ServiceAddress, now_ns: int) -> IkeVerdict:
        assert known.liveness is not None
        assert known.doubted is not None
        return known.liveness.verdict(round_trip_ns=self._round_trip_ns(known.doubted), now_ns=now_ns)

    def _outbid_askers(self, known: ServiceAddress) -> None:
        """Refuse lower-priority standbys that asked first. We are already taking the clients over."""
        questions, known.questions = known.questions, {}
        known.promised = max((known.promised, *questions.values()))
        for name, epoch in questions.items():
            self._reply(name, known, epoch, AddressVerdict.OUTBID)

    def _is_due(self, known: ServiceAddress, now_ns: int) -> bool:
        # Each gateway has its own verdicts and turns. A later standby that asks first may have no copies.
        is_overtaken = bool(known.questions) and known.doubted not in (self._me.gateway, *known.questions)
        return (is_overtaken or (known.is_dead and now_ns >= known.turn_ns)) and self._can_take(known)

    def _deadline_ns(self, known: ServiceAddress, now_ns: int) -> int | None:
        if known.liveness is None or known.doubted is None:
            return None
        due_ns = known.liveness.next_deadline_ns(
            round_trip_ns=self._round_trip_ns(known.doubted), now_ns=now_ns
        )
        is_waiting = known.is_dead and known.turn_ns > now_ns
        return min(due_ns, known.turn_ns) if is_waiting else due_ns

    def _round_trip_ns(self, name: GatewayName) -> int:
        if name != self._me.gateway:
            return self._peers.round_trip_ns(name)
        # An unknown holder of our address could be the most distant gateway.
        return max((self._peers.round_trip_ns(each) for each in self._peers.live()), default=0)

    def ask(self, known: ServiceAddress, now_ns: int) -> None:
        assert known.doubted is not None
        known.epoch = Epoch.above(known.highest.counter, self._me.boot)
        is_home = known.doubted == self._me.gateway and known.address in self._settings.own
        known.reason = HoldReason.HOME if is_home else HoldReason.TAKEN
        others = self.other_standbys(known)
        if len(others) > _WITNESSES:
            # The first standbys have the copies, and must be able to object.
            others.sort(key=[*self._priority.standbys_of(known), *others].index)
        known.asked = dict.fromkeys(others[:_WITNESSES])
        known.is_silent = False
        question = AskForAddress(address=known.address, epoch=known.epoch, holder=known.doubted)
        for name in known.asked:
            self._outbox.send(name, question)
        if self._verdict(known, now_ns) is IkeVerdict.SILENT:
            self._await_witnesses(known, now_ns)

    def _await_witnesses(self, known: ServiceAddress, now_ns: int) -> None:
        """Our probes have timed out: wait a limited time for the witnesses that have not answered yet."""
        known.is_silent = True
        if not known.asked:
            self._fire(known, AddressEvent.GRANTED, now_ns)
            return
        longest_ns = max(map(self._peers.round_trip_ns, known.asked))
        self._timers.set(known.address, now_ns + 2 * longest_ns + self._takeover.claim_wait_ns)

    def hear_question(self, sender: GatewayInstance, question: AskForAddress, now_ns: int) -> None:
        known = self._known.meet(question.address)
        # The same epoch is acceptable: a witness may have reported it before this request arrived.
        is_higher = question.epoch >= known.highest
        is_ours = known.state in OURS or known.state is AddressState.LEAVING
        if is_ours or not is_higher or question.epoch.boot != sender.boot:
            self._reply(sender.gateway, known, question.epoch, AddressVerdict.OUTBID)
            if is_ours:
                self._news.tell(sender.gateway)
        elif question.holder not in (sender.gateway, self._me.gateway) and self._peers.is_alive(
            question.holder
        ):
            self._reply(sender.gateway, known, question.epoch, AddressVerdict.HOLDER_ANSWERS)
        else:
            self.doubt(known, question.holder, now_ns)
            known.questions[sender.gateway] = question.epoch
            if known.state is AddressState.ASKED and not known.is_silent:
                # Our probes are undecided: go back to watching, and answer once they are decided.
                self._fire(known, AddressEvent.VETOED, now_ns)
            elif known.state is not AddressState.WATCHED:
                # We have asked for the address too, and our probes were not answered.
                self._answer(known, is_silent=True, now_ns=now_ns)

    def _answer(self, known: ServiceAddress, *, is_silent: bool, now_ns: int) -> None:
        """Answer the pending requests. If the holder is silent, grant the one with the highest epoch."""
        questions, known.questions = known.questions, {}
        best = max(questions, key=questions.__getitem__)
        for name, epoch in questions.items():
            if not is_silent:
                self._reply(name, known, epoch, AddressVerdict.HOLDER_ANSWERS)
            elif name != best:
                known.promised = max(known.promised, questions[best])
                self._reply(name, known, epoch, AddressVerdict.OUTBID)
            else:
                known.promised = max(known.promised, epoch)
                known.rival = name
                self._reply(name, known, epoch, AddressVerdict.GRANTED)
        if is_silent:
            self._fire(known, AddressEvent.OUTBID, now_ns)

    def _reply(self, to: GatewayName, known: ServiceAddress, epoch: Epoch, verdict: AddressVerdict) -> None:
        answer = AnswerForAddress(address=known.address, epoch=epoch, verdict=verdict, known=known.highest)
        self._outbox.send(to, answer)

    def hear_answer(self, sender: GatewayInstance, answer: AnswerForAddress, now_ns: int) -> None:
        known = self._known.get(answer.address)
        if known is None or known.epoch != answer.epoch:
            return
        known.promised = max(known.promised, answer.known)
        if known.state is AddressState.HELD and answer.known > known.epoch and not known.claims:
            # The sender remembers the epoch of our previous instance. Another holder would advertise itself.
            known.epoch = Epoch.above(answer.known.counter, self._me.boot)
            self._news.changed()
            self._outbox.do(TakeAddress(address=known.address, epoch=known.epoch))
        elif known.state is not AddressState.ASKED or sender.gateway not in known.asked:
            return
        elif answer.verdict is AddressVerdict.GRANTED:
            self.stop_waiting_for(known, sender.gateway, now_ns)
        elif answer.verdict is AddressVerdict.HOLDER_ANSWERS:
            self._outbox.report(
                "address-vetoed",
                gateway=known.doubted,
                detail=f"{known.address}: {sender.gateway} still reaches the gateway that holds it",
            )
            self._fire(known, AddressEvent.VETOED, now_ns)
        elif known.doubted == self._me.gateway and self._clients.has_any(known.address):
            # The higher epoch may be that of an abandoned election. A real rival asks or advertises next.
            self._fire(known, AddressEvent.VETOED, now_ns)
        else:
            known.rival = sender.gateway
            self._fire(known, AddressEvent.OUTBID, now_ns)

    def stop_waiting_for(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> None:
        if known.state is AddressState.ASKED and name in known.asked:
            del known.asked[name]
            if not known.asked and (known.is_silent or self._needs_only_consent(known, now_ns)):
                self._fire(known, AddressEvent.GRANTED, now_ns)

    def other_standbys(self, known: ServiceAddress) -> list[GatewayName]:
        """The address's live standbys, except this gateway and the suspected holder."""
        others = self._standbys.able(known.address)
        return [name for name in others if name != known.doubted and self._peers.is_live(name)]
