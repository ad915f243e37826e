"""The failure detector: from a probe that nobody answers to the death of a member, in the order in which it
goes.

1. A member has its turn in the round robin (`probe_in_turn`), or is one that we look after and is silent for
   its interval (`probe_watched`): a probe starts. `probe.Prober` spaces its pings and asks relays.
2. The probe fails, `_unanswered`: we `suspect` the member, or confirm the suspicion of others.
3. Everybody who hears of a suspicion may look for itself, `_second_opinion`: failures are independent
   confirmations and shorten the timeout (Lifeguard; `suspicion.Suspicion`), and answers contradict it
   (`_contradict`).
4. The timeout of the suspicion ends, `declare_failed`: the member is dead for us, unless we are deaf
   ourselves.
5. `accept` changes the table and draws the consequences, for deaths as for all other claims found true.

The suspect hears of it with every packet sent to it, and refutes (`refutation`); the higher incarnation comes
back through `claims`, and ends the suspicion in `accept`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossipsa.identifiers import BootId, GatewayName
from gossipsa.swim.coordinates import CoordinateRefusedError
from gossipsa.swim.member import Member
from gossipsa.swim.messages import (
    EVIDENCE_MAX,
    Ack,
    Heard,
    IndirectAck,
    MemberState,
    Nack,
    Ping,
    PingRequest,
    StreamAck,
    Testimony,
    Update,
)
from gossipsa.swim.outputs import CoordinateRefused
from gossipsa.swim.probe import Post, Probe
from gossipsa.swim.reachability import Transport
from gossipsa.swim.suspicion import Suspicion, VerdictQueue

if TYPE_CHECKING:
    from gossipsa.swim.node import Node

SOON = 8
"""Who is due within that part of its interval is probed together with others: we wake up more rarely."""
LOCATED_PER_ROUND = 2
"""Members asked out of turn where they are, each round, as long as there are any who never said it."""
LISTENED_TO = 3
"""Members asked, each time, for a sign that we hear."""


class FailureDetector:
    """Probes the others, suspects the silent, and declares them failed."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._settings = node.settings
        self._members = node.members
        self._prober = node.prober
        self._health = node.health
        self._timeouts = VerdictQueue()
        """Of suspicions: when to look at each suspect."""
        self._few_alive = 0
        """Members that are alive and not suspected, so far as their number matters to verdicts."""

    def next_deadline_ns(self) -> int | None:
        """When a probe goes on, a watched member is to be probed, or a suspicion ends; None without any."""
        due_ns = self._prober.next_deadline_ns()
        verdict_ns = self._next_verdict_ns()
        if verdict_ns is not None and (due_ns is None or verdict_ns < due_ns):
            due_ns = verdict_ns
        multiplier, patience_ns = self._health.multiplier, self._health.patience_ns
        find, probes = self._members.get, self._prober.probes
        for name, beat in self._node.watch.beats.items():
            member = find(name)
            if member is not None and member.state.live and name not in probes:
                watched_ns = beat.due_ns(heard_ns=member.heard_ns, multiplier=multiplier) + patience_ns
                if due_ns is None or watched_ns < due_ns:
                    due_ns = watched_ns
        return due_ns

    # 1. Probes.

    def probe_in_turn(self, *, now_ns: int) -> None:
        """Probe whose turn it is in the round robin."""
        for name in self._node.rings.probed(
            lambda name: self._members.live(name) and name not in self._prober
        ):
            member = self._members.get(name)
            if member is not None:
                self.probe(member, accuse=True, now_ns=now_ns, locate=True)

    def locate_some(self, *, now_ns: int) -> None:
        """Ask some who never said where they are."""
        for name in self._node.coordinates.take_wanted(LOCATED_PER_ROUND, self._members.live):
            if name not in self._prober:
                self._post([self._prober.ping(name, now_ns=now_ns, locate=True)])

    def probe_watched(self, *, now_ns: int) -> None:
        """Probe watched members that were silent for their interval."""
        watch = self._node.watch
        multiplier = self._health.multiplier
        for name, beat in watch.beats.items():
            member = self._members.get(name)
            if member is None or not member.state.live or name in self._prober.probes:
                continue
            due_ns = beat.due_ns(heard_ns=member.heard_ns, multiplier=multiplier)
            if now_ns >= due_ns + self._health.patience_ns - beat.interval_ns // SOON:
                watch.beaten(name, now_ns=now_ns)
                self.probe(member, accuse=True, now_ns=now_ns)

    def probe(self, member: Member, *, accuse: bool, now_ns: int, locate: bool = False) -> None:
        """Probe this one, unless we left.

        Args:
            accuse: suspect it if it is silent, whoever else suspects it.
            locate: ask where it is.
        """
        if self._node.own.left:
            return
        posts = self._prober.start(
            member.name,
            ack_wait_ns=member.round_trip.ack_wait_ns(self._settings) + self._health.patience_ns,
            multiplier=self._health.multiplier,
            accuse=accuse,
            now_ns=now_ns,
            locate=locate,
            stream_attempt=self._node.ways.stream_attempt(member.name),
        )
        self._post(posts)

    def go_on(self, *, now_ns: int) -> None:
        """Take the next steps of the probes under way; those whose attempts are used up failed."""
        posts, failed = self._prober.due(relays_for=self._relays_for, now_ns=now_ns)
        self._post(posts)
        for probe in failed:
            self._unanswered(probe, now_ns)

    def _relays_for(self, target: GatewayName) -> list[GatewayName]:
        return self._node.rings.relays(
            target, self._settings.relays, lambda name: name != target and self._is_alive(name)
        )

    def _is_alive(self, name: GatewayName) -> bool:
        """And not suspected."""
        member = self._members.get(name)
        return member is not None and member.state is MemberState.ALIVE

    def _post(self, posts: list[Post]) -> None:
        for to, message in posts:
            self._node.outbox.post(to, message)

    # The messages of probes: ours, and those of others.

    def handle_ping(self, sender: GatewayName, ping: Ping, *, now_ns: int) -> None:
        """Answer, and say where we are if that is asked."""
        self._node.ways.hear_datagram(sender, now_ns=now_ns)
        coordinate = self._node.coordinates.own.encode() if ping.locate else b""
        self._node.outbox.post(sender, Ack(sequence=ping.sequence, coordinate=coordinate))

    def handle_ack(self, sender: GatewayName, boot: BootId, ack: Ack, *, now_ns: int) -> None:
        """Somebody whom we asked is there."""
        self._node.ways.hear_datagram(sender, now_ns=now_ns)
        answer, posts = self._prober.acked(sender, ack.sequence, boot, now_ns=now_ns)
        self._post(posts)
        member = self._members.get(sender)
        if answer is None or member is None:
            return
        self._node.ways.datagram_answered(sender, now_ns=now_ns)
        member.round_trip.sample(answer.rtt_ns, now_ns=now_ns)
        if ack.coordinate:
            self._hear_coordinate(sender, ack.coordinate, answer.rtt_ns)
        if member.boot == boot:
            self._contradict(member)

    def handle_stream_ack(self, sender: GatewayName, boot: BootId, ack: StreamAck, *, now_ns: int) -> None:
        """The same, over the stream."""
        answer, posts = self._prober.acked(
            sender, ack.sequence, boot, now_ns=now_ns, transport=Transport.STREAM
        )
        self._post(posts)
        member = self._members.get(sender)
        if answer is None or member is None or not member.state.live:
            return
        self._node.ways.stream_answered(sender, ack, now_ns=now_ns)
        if member.boot == boot:
            self._contradict(member)

    def handle_ping_request(self, sender: GatewayName, request: PingRequest, *, now_ns: int) -> None:
        """Ask a member on behalf of another one."""
        if request.target == self._node.name:
            self._node.outbox.post(sender, IndirectAck(sequence=request.sequence, boot=self._node.boot))
            return
        target = self._members.get(request.target)
        if target is None or not target.state.live or self._node.own.left:
            self._node.outbox.post(sender, Nack(sequence=request.sequence))
            return
        posts = self._prober.relay(
            target.name,
            requester=sender,
            sequence=request.sequence,
            ack_wait_ns=target.round_trip.ack_wait_ns(self._settings) + self._health.patience_ns,
            multiplier=self._health.multiplier,
            now_ns=now_ns,
        )
        self._post(posts)

    def handle_indirect_ack(self, relay: GatewayName, ack: IndirectAck, *, now_ns: int) -> None:
        """A relay got an answer of the member that we probe."""
        target = self._prober.relayed(relay, ack.sequence)
        if target is None:
            return
        self._node.watch.beaten(target, now_ns=now_ns)
        member = self._members.get(target)
        if member is not None and member.suspicion is not None and member.boot == ack.boot:
            member.suspicion.heard_by(relay)

    def handle_nack(self, relay: GatewayName, nack: Nack) -> None:
        """A relay got no answer, but is there itself."""
        self._prober.nacked(relay, nack.sequence)

    def handle_heard(self, sender: GatewayName, heard: Heard) -> None:
        """A suspect of ours answered somebody else."""
        member = self._members.get(heard.member)
        if (
            member is not None
            and member.suspicion is not None
            and (member.boot, member.incarnation) == (heard.boot, heard.incarnation)
            and self._members.live(sender)
        ):
            member.suspicion.heard_by(sender)

    def heard(self, member: Member, *, now_ns: int) -> None:
        """Something of this boot of a member arrived: it is alive."""
        member.heard_ns = now_ns
        if member.suspicion is not None:
            member.suspicion.heard_by(self._node.name)

    def _contradict(self, member: Member) -> None:
        """It answered us: tell those who suspect it."""
        if not self._settings.second_look:
            return
        if member.suspicion is None or member.suspicion.contradicted:
            return
        member.suspicion.contradicted = True
        heard = Heard(member=member.name, boot=member.boot, incarnation=member.incarnation)
        for witness in member.suspicion.witnesses:
            if witness != self._node.name and self._members.live(witness):
                self._node.outbox.post(witness, heard)

    def _hear_coordinate(self, sender: GatewayName, encoded: bytes, rtt_ns: int) -> None:
        try:
            self._node.coordinates.hear(sender, encoded, rtt_ns=rtt_ns)
        except CoordinateRefusedError as error:
            self._node.events.append(CoordinateRefused(sender=sender, reason=str(error)))

    # 2. A probe that nobody answered.

    def _unanswered(self, probe: Probe, now_ns: int) -> None:
        member = self._members.get(probe.target)
        if member is None or not member.state.live:
            return
        if probe.relays and not probe.nacks:
            # Lifeguard: relays that are silent too may mean that it is we who do not hear.
            self._health.worsen()
        member.silent_ns = now_ns
        if member.rumour is not None:
            self._believe(member, member.rumour, now_ns)
        elif probe.accuse or member.state is MemberState.SUSPECT:
            suspicion = self.suspect(member, now_ns=now_ns)
            # The relays have looked for themselves meanwhile: theirs are the first confirmations.
            for relay in probe.relays if self._settings.second_look else ():
                self._node.outbox.tell(relay, suspicion)

    def suspect(self, member: Member, *, now_ns: int) -> Update:
        """Suspect a member first hand, or confirm the suspicion of others."""
        testimony = self._node.evidence.testify(member)
        suspicion = member.accused(MemberState.SUSPECT, (testimony,))
        if member.suspicion is not None:
            self.confirm(member, testimony, now_ns=now_ns)
        else:
            self.accept(suspicion, None, now_ns=now_ns)
        return suspicion

    def confirm(self, member: Member, testimony: Testimony, *, now_ns: int) -> None:
        """One more witness of a suspicion that we hold."""
        events = self._members.confirm(member.name, testimony, now_ns=now_ns)
        if not events:
            return
        self._node.events += events
        self.look_at(member)
        coalesce = self._node.flapping.flaps(member.name)
        evidence = member.testimonies if coalesce else (testimony,)
        self._node.news.push(member.accused(MemberState.SUSPECT, evidence), coalesce=coalesce)

    def _believe(self, member: Member, rumour: Update, now_ns: int) -> None:
        """Others declared it failed, and now we know it first hand."""
        ours = self._node.evidence.testify(member)
        others = tuple(said for said in rumour.evidence if said.witness != self._node.name)
        if len(others) >= self._settings.witnesses_min and self._we_hear(now_ns):
            failed = member.accused(MemberState.FAILED, (ours, *others)[:EVIDENCE_MAX])
            self.accept(failed, None, now_ns=now_ns)
            return
        # With us it is two; but who was alone with it did not give the suspect its time, or we hear nobody.
        for testimony in (ours, *others):
            if member.suspicion is None:
                self.accept(member.accused(MemberState.SUSPECT, (testimony,)), None, now_ns=now_ns)
            else:
                self.confirm(member, testimony, now_ns=now_ns)

    # 3. Others suspect a member.

    def _second_opinion(self, suspect: Member, now_ns: int) -> None:
        """Agree if we found it silent just now, else ask it ourselves: some of us, however many we are."""
        if not self._settings.second_look:
            return
        if suspect.suspicion is None or self._node.name in suspect.suspicion.witnesses:
            return
        silent_for_ns = now_ns - suspect.silent_ns
        if silent_for_ns < self._settings.suspicion_max_ns and suspect.heard_ns < suspect.silent_ns:
            self.suspect(suspect, now_ns=now_ns)
            return
        # Enough members to confirm, however large the mesh; a member that flaps is not worth them.
        chance = self._settings.second_opinions / max(1, self._members.live_count)
        neighbour = suspect.name in self._node.watch and not self._health.score
        asked = neighbour or self._node.random.random() < chance
        if suspect.name in self._node.watch.close or (asked and not self._node.flapping.flaps(suspect.name)):
            self.probe(suspect, accuse=False, now_ns=now_ns)

    # 4. The timeout of a suspicion.

    def declare_failed(self, *, now_ns: int) -> None:
        """Fail the suspects whose time to refute is over, if there are witnesses enough and we are well."""
        due_ns = self._next_verdict_ns()
        if due_ns is None or now_ns < due_ns:
            return
        if not self._we_hear(now_ns):
            # It may be we who are deaf, or were: whoever answers us now tells that it is not so.
            self._node.hearing.wait(now_ns=now_ns)
            for name in self._node.rings.told(LISTENED_TO, self._is_alive):
                self._post([self._prober.ping(name, now_ns=now_ns)])
            return
        for name in self._timeouts.due(now_ns=now_ns):
            suspect = self._members.get(name)
            if suspect is None or suspect.suspicion is None:
                continue
            if now_ns >= self._verdict_ns(suspect, suspect.suspicion):
                evidence = self._node.evidence.convicts(suspect, alone=self._alone())
                if evidence:
                    self.accept(suspect.accused(MemberState.FAILED, evidence), None, now_ns=now_ns)
                    continue
                suspect.suspicion.ask_again(now_ns)
                self.probe(suspect, accuse=True, now_ns=now_ns)
            self.look_at(suspect)

    def look_at(self, suspect: Member) -> None:
        """Something may have brought the end of its suspicion forward."""
        if suspect.suspicion is not None:
            self._timeouts.look(suspect.name, at_ns=self._verdict_ns(suspect, suspect.suspicion))

    def look_if_few(self) -> None:
        """The fewer there are to confirm a suspicion, the sooner it ends, down to the lone survivor's."""
        few = min(self._members.count(MemberState.ALIVE), self._settings.confirmations + 1)
        if few != self._few_alive:
            self._few_alive = few
            for suspect in self._members.in_state(MemberState.SUSPECT):
                self.look_at(suspect)

    def _next_verdict_ns(self) -> int | None:
        """None if nobody is suspected."""
        deadline_ns = self._timeouts.next_deadline_ns()
        return None if deadline_ns is None else max(deadline_ns, self._node.hearing.wait_until_ns)

    def _we_hear(self, now_ns: int) -> bool:
        """True if others are silent while we hear somebody, or if there is nobody else to be heard."""
        return self._alone() or self._node.hearing.works(now_ns=now_ns)

    def _alone(self) -> bool:
        """True if nobody but us is left who is not suspected."""
        return not self._members.count(MemberState.ALIVE)

    def _verdict_ns(self, suspect: Member, suspicion: Suspicion) -> int:
        """When the suspect fails, or when others are asked again because it cannot be declared failed."""
        # The accusation has to reach the suspect, and its answer us; who passed the verdict waited for that.
        patience_ns = 0 if suspicion.verdict_heard else 2 * self._health.patience_ns
        deadline_ns = patience_ns + suspicion.deadline_ns(
            others=self._members.count(MemberState.ALIVE) + 1,
            patient=self._node.flapping.flaps(suspect.name),
        )
        if self._node.evidence.convicts(suspect, alone=False):
            return deadline_ns
        if self._node.evidence.convicts(suspect, alone=self._alone()):
            lost = self._members.count(MemberState.SUSPECT)
            return max(deadline_ns, self._node.hearing.lone_ns(lost=lost))
        return max(deadline_ns, suspicion.ask_ns)

    # 5. What we believe changes.

    def accept(self, update: Update, sender: GatewayName | None, *, quiet: bool = False, now_ns: int) -> None:
        """Believe a claim that was found true.

        Args:
            sender: who told us; None if we found it ourselves.
            quiet: the others know it already.
        """
        node, name = self._node, update.member
        known = self._members.get(name)
        returned = known is not None and known.state is MemberState.FAILED
        if known is None or (known.boot, known.state.live) != (update.boot, update.state.live):
            node.exchange.hurry(now_ns=now_ns)
        suspicion = None if known is None else known.suspicion
        events = self._members.accept(update, now_ns=now_ns)
        node.events += events
        node.flapping.note(events, returned=returned, suspicion=suspicion, now_ns=now_ns)
        if not quiet:
            node.news.push(update)
        if not update.state.live:
            self._lost(update, now_ns)
            return
        site = node.site_of(name)
        node.rings.add(name, site)
        node.circle.add(name, site)
        node.coordinates.want(name)
        member = self._members.get(name)
        if member is not None and member.suspicion is not None:
            self.look_at(member)
            self._second_opinion(member, now_ns)
            return
        self._timeouts.discard(name)
        if returned:
            # It was cut off, and so were others perhaps: call them, and compare all we know.
            node.calls.call_others(now_ns=now_ns)
            if sender == name:
                node.exchange.compare(name, now_ns=now_ns)

    def expel(self, name: GatewayName) -> None:
        """It is no member any more, for good."""
        self._node.events += self._members.expel(name)
        self._timeouts.discard(name)
        self._prober.cancel(name)
        self._node.rings.discard(name)
        self._node.circle.discard(name)
        self._node.news.drop(name)
        self._node.flapping.forget(name)

    def _lost(self, update: Update, now_ns: int) -> None:
        """A member failed or left."""
        node, name = self._node, update.member
        if update.state is MemberState.FAILED:
            self._look_at_neighbours(name, now_ns)
        self._prober.cancel(name)
        node.rings.discard(name)
        node.circle.discard(name)
        self._timeouts.discard(name)
        if node.reachability.is_open(name, Transport.DATAGRAM):
            node.reachability.forget(name)
        self._members.disregard(name)

    def _look_at_neighbours(self, failed: GatewayName, now_ns: int) -> None:
        """Deaths come in company: perhaps a site is dark, or the mesh is cut in two right through it."""
        rings = self._node.rings
        if self._node.random.random() >= self._settings.second_opinions * rings.company(failed):
            return
        for name in rings.neighbour(failed, self._members.live):
            member = self._members.get(name)
            if member is not None:
                self.probe(member, accuse=True, now_ns=now_ns)
