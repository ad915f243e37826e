"""The failure detector. Its methods follow the steps from an unanswered probe to a dead member:

1. A probe starts when it is a member's turn in the round robin (`probe_in_turn`), or when a watched
   member has been silent for its interval (`probe_watched`). `probe.Prober` sends the pings.
2. If the probe fails, we `suspect` the member or `confirm` an existing suspicion.
3. Members that learn of the suspicion may probe the suspect too (`_second_opinion`). A failed probe is an
   independent confirmation and shortens the timeout (Lifeguard; `suspicion.Suspicion`). A successful
   probe is reported to the witnesses (`_contradict`). A pair has no other witness, so a second probe of our
   own takes its place (`_is_own_second_witness`).
4. When the suspicion times out, `declare_failed` declares the member dead, unless we hear no member at all.
5. `accept` applies this and every other verified update to the member table.

Every packet to the suspect carries the suspicion, so that it can refute it (`refutation`). Its higher
incarnation arrives through `claims` and ends the suspicion in `accept`.
"""

from gossipsa.core.swim.coordinates import CoordinateRefusedError
from gossipsa.core.swim.member import Member
from gossipsa.core.swim.messages import (
    EVIDENCE_MAX,
    Ack,
    Heard,
    IndirectAck,
    MemberState,
    Nack,
    Ping,
    PingRequest,
    StreamAck,
    SuspicionConfirmation,
    Update,
)
from gossipsa.core.swim.outputs import CoordinateRefused
from gossipsa.core.swim.probe import Post, Probe
from gossipsa.core.swim.reachability import Transport
from gossipsa.core.swim.suspicion import DeclarationQueue, Suspicion
from gossipsa.identifiers import BootId, GatewayName
lazy from gossipsa.core.swim.node import Node

SOON = 8
"""A watched member may be probed early by 1/SOON of its interval, which batches probes and saves wakeups."""
LOCATED_PER_ROUND = 2
"""Extra pings per protocol period to members whose coordinates are still unknown."""
LISTENED_TO = 3
"""Number of members pinged to test whether we can still receive."""


class FailureDetector:
    """Probes other members, suspects those that do not answer, and declares them dead."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._settings = node.settings
        self._members = node.members
        self._prober = node.prober
        self._health = node.health
        self._timeouts = DeclarationQueue()
        """When to check each suspicion next."""
        self._few_alive = 0
        """The last count of unsuspected live members, capped where it stops affecting timeouts."""

    def next_deadline_ns(self) -> int | None:
        """Return the time of the next probe step, watch probe or suspicion timeout, or None."""
        due_ns = self._prober.next_deadline_ns()
        declaration_ns = self._next_declaration_ns()
        if declaration_ns is not None and (due_ns is None or declaration_ns < due_ns):
            due_ns = declaration_ns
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
        """Probe the next member in the round robin."""
        for name in self._node.rings.probed(
            lambda name: self._members.live(name) and name not in self._prober
        ):
            member = self._members.get(name)
            if member is not None:
                self.probe(member, accuse=True, now_ns=now_ns, locate=True)

    def locate_some(self, *, now_ns: int) -> None:
        """Ping a few members whose network coordinates are unknown."""
        for name in self._node.coordinates.take_wanted(LOCATED_PER_ROUND, self._members.live):
            if name not in self._prober:
                self._post([self._prober.ping(name, now_ns=now_ns, locate=True)])

    def probe_watched(self, *, now_ns: int) -> None:
        """Probe the watched members that have been silent for their interval."""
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
        """Start a probe of a member, unless we have left the mesh.

        Args:
            accuse: raise a suspicion if the probe fails, even if the member is not suspected yet.
            locate: request the member's network coordinate.
        """
        if self._node.own.left:
            return
        posts = self._prober.start(
            member.name,
            ack_wait_ns=member.round_trip.ack_wait_ns(self._settings),
            multiplier=self._health.multiplier,
            accuse=accuse,
            now_ns=now_ns,
            locate=locate,
            stream_attempt=self._node.paths.stream_attempt(member.name),
        )
        self._post(posts)

    def resume(self, *, now_ns: int) -> None:
        """Advance the probes in progress, and handle those that have run out of attempts."""
        posts, failed = self._prober.due(relays_for=self._relays_for, now_ns=now_ns)
        self._post(posts)
        for probe in failed:
            self._unanswered(probe, now_ns)

    def _relays_for(self, target: GatewayName) -> list[GatewayName]:
        return self._node.rings.relays(
            target, self._settings.relays, lambda name: name != target and self._is_alive(name)
        )

    def _is_alive(self, name: GatewayName) -> bool:
        """Return True if the member is alive and not suspected."""
        member = self._members.get(name)
        return member is not None and member.state is MemberState.ALIVE

    def _post(self, posts: list[Post]) -> None:
        for to, message in posts:
            self._node.outbox.post(to, message)

    # Handlers for probe messages.

    def handle_ping(self, sender: GatewayName, ping: Ping, *, now_ns: int) -> None:
        """Send an Ack, with our coordinate if it was requested."""
        self._node.paths.hear_datagram(sender, now_ns=now_ns)
        coordinate = self._node.coordinates.own.encode() if ping.locate else b""
        self._node.outbox.post(sender, Ack(sequence=ping.sequence, coordinate=coordinate))

    def handle_ack(self, sender: GatewayName, boot: BootId, ack: Ack, *, now_ns: int) -> None:
        """End the probe of the sender, and update its round-trip time and coordinate."""
        self._node.paths.hear_datagram(sender, now_ns=now_ns)
        answer, posts = self._prober.acked(sender, ack.sequence, boot, now_ns=now_ns)
        self._post(posts)
        member = self._members.get(sender)
        if answer is None or member is None:
            return
        self._node.paths.datagram_answered(sender, now_ns=now_ns)
        member.round_trip.sample(answer.rtt_ns, now_ns=now_ns)
        if ack.coordinate:
            self._record_coordinate(sender, ack.coordinate, answer.rtt_ns)
        if member.boot == boot:
            self._contradict(member)

    def handle_stream_ack(self, sender: GatewayName, boot: BootId, ack: StreamAck, *, now_ns: int) -> None:
        """End the probe of the sender, and record that TCP to it works."""
        answer, posts = self._prober.acked(
            sender, ack.sequence, boot, now_ns=now_ns, transport=Transport.STREAM
        )
        self._post(posts)
        member = self._members.get(sender)
        if answer is None or member is None or not member.state.live:
            return
        self._node.paths.stream_answered(sender, ack, now_ns=now_ns)
        if member.boot == boot:
            self._contradict(member)

    def handle_ping_request(self, sender: GatewayName, request: PingRequest, *, now_ns: int) -> None:
        """Probe a member on behalf of the sender."""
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
            ack_wait_ns=target.round_trip.ack_wait_ns(self._settings),
            multiplier=self._health.multiplier,
            now_ns=now_ns,
        )
        self._post(posts)

    def handle_indirect_ack(self, relay: GatewayName, ack: IndirectAck, *, now_ns: int) -> None:
        """Process a relay's report that the target of our probe answered."""
        target = self._prober.relayed(relay, ack.sequence)
        if target is None:
            return
        self._node.watch.beaten(target, now_ns=now_ns)
        member = self._members.get(target)
        if member is not None and member.suspicion is not None and member.boot == ack.boot:
            member.suspicion.heard_by(relay)

    def handle_nack(self, relay: GatewayName, nack: Nack) -> None:
        """Record that a relay is reachable, although the target has not answered it."""
        self._prober.nacked(relay, nack.sequence)

    def handle_heard(self, sender: GatewayName, heard: Heard) -> None:
        """Count a report that a suspect answered the sender as evidence against the suspicion."""
        member = self._members.get(heard.member)
        if (
            member is not None
            and member.suspicion is not None
            and (member.boot, member.incarnation) == (heard.boot, heard.incarnation)
            and self._members.live(sender)
        ):
            member.suspicion.heard_by(sender)

    def heard(self, member: Member, *, now_ns: int) -> None:
        """Record that a packet arrived from the member's current instance."""
        member.heard_ns = now_ns
        if member.suspicion is not None:
            member.suspicion.heard_by(self._node.name)

    def _contradict(self, member: Member) -> None:
        """Notify the witnesses of a suspicion, once, that the suspect has answered us."""
        if not self._settings.second_look:
            return
        if member.suspicion is None or member.suspicion.contradicted:
            return
        member.suspicion.contradicted = True
        heard = Heard(member=member.name, boot=member.boot, incarnation=member.incarnation)
        for witness in member.suspicion.witnesses:
            if witness != self._node.name and self._members.live(witness):
                self._node.outbox.post(witness, heard)

    def _record_coordinate(self, sender: GatewayName, encoded: bytes, rtt_ns: int) -> None:
        try:
            self._node.coordinates.hear(sender, encoded, rtt_ns=rtt_ns)
        except CoordinateRefusedError as error:
            self._node.events.append(CoordinateRefused(sender=sender, reason=str(error)))

    # 2. A probe fails.

    def _unanswered(self, probe: Probe, now_ns: int) -> None:
        member = self._members.get(probe.target)
        if member is None or not member.state.live:
            return
        if probe.relays and not probe.nacks:
            # Lifeguard: if the relays are silent too, the fault may be local.
            self._health.worsen()
        member.silent_ns = now_ns
        if member.rumour is not None:
            self._confirm_declaration(member, member.rumour, now_ns)
        elif probe.accuse or member.state is MemberState.SUSPECT:
            is_repeated = member.suspicion is not None and self._node.name in member.suspicion.witnesses
            suspicion = self.suspect(member, now_ns=now_ns)
            # The relays have probed the member too, so they can confirm the suspicion first.
            for relay in probe.relays if self._settings.second_look else ():
                self._node.outbox.tell(relay, suspicion)
            if member.suspicion is not None and self._is_own_second_witness():
                member.suspicion.failed_again = is_repeated
                self.look_at(member)
                if not is_repeated:
                    self.probe(member, accuse=True, now_ns=now_ns)

    def _is_own_second_witness(self) -> bool:
        """Return True if a second failed probe confirms our own suspicion, because the mesh is a pair.

        The last two of a larger mesh are no pair: a member that loses one peer after another is probably
        being cut off. Repeated false alarms show a lossy path, on which two probes prove too little.
        """
        is_pair = len(self._members) == 1
        return is_pair and self._settings.second_look and not self._node.flapping.cries_wolf(self._node.name)

    def suspect(self, member: Member, *, now_ns: int) -> Update:
        """Testify against a member that failed our probe, starting or confirming a suspicion."""
        testimony = self._node.evidence.testify(member)
        suspicion = member.accused(MemberState.SUSPECT, (testimony,))
        if member.suspicion is not None:
            self.confirm(member, testimony, now_ns=now_ns)
        else:
            self.accept(suspicion, None, now_ns=now_ns)
        return suspicion

    def confirm(self, member: Member, testimony: SuspicionConfirmation, *, now_ns: int) -> None:
        """Add a witness to an existing suspicion, and gossip its testimony."""
        events = self._members.confirm(member.name, testimony, now_ns=now_ns)
        if not events:
            return
        self._node.events += events
        self.look_at(member)
        coalesce = self._node.flapping.flaps(member.name)
        evidence = member.testimonies if coalesce else (testimony,)
        self._node.news.push(member.accused(MemberState.SUSPECT, evidence), coalesce=coalesce)

    def _confirm_declaration(self, member: Member, rumour: Update, now_ns: int) -> None:
        """Act on a declaration that we doubted, now that our own probe has failed too."""
        ours = self._node.evidence.testify(member)
        others = tuple(said for said in rumour.evidence if said.witness != self._node.name)
        if len(others) >= self._settings.witnesses_min and self._can_receive(now_ns):
            failed = member.accused(MemberState.FAILED, (ours, *others)[:EVIDENCE_MAX])
            self.accept(failed, None, now_ns=now_ns)
            return
        # Only suspect the member: a lone witness has not given it time to refute, or we hear no member.
        for testimony in (ours, *others):
            if member.suspicion is None:
                self.accept(member.accused(MemberState.SUSPECT, (testimony,)), None, now_ns=now_ns)
            else:
                self.confirm(member, testimony, now_ns=now_ns)

    # 3. Others suspect a member.

    def _second_opinion(self, suspect: Member, now_ns: int) -> None:
        """Confirm a suspicion if our own probe failed recently. Otherwise, possibly probe the suspect."""
        if not self._settings.second_look:
            return
        if suspect.suspicion is None or self._node.name in suspect.suspicion.witnesses:
            return
        silent_for_ns = now_ns - suspect.silent_ns
        if silent_for_ns < self._settings.suspicion_max_ns and suspect.heard_ns < suspect.silent_ns:
            self.suspect(suspect, now_ns=now_ns)
            return
        # About `second_opinions` members probe, whatever the mesh size. A flapping member is probed only by
        # the members that watch it closely.
        chance = self._settings.second_opinions / max(1, self._members.live_count)
        neighbour = suspect.name in self._node.watch and not self._health.score
        asked = neighbour or self._node.random.random() < chance
        if suspect.name in self._node.watch.close or (asked and not self._node.flapping.flaps(suspect.name)):
            self.probe(suspect, accuse=False, now_ns=now_ns)

    # 4. The timeout of a suspicion.

    def declare_failed(self, *, now_ns: int) -> None:
        """Declare dead the suspects that have timed out, if there are enough witnesses and we can receive."""
        due_ns = self._next_declaration_ns()
        if due_ns is None or now_ns < due_ns:
            return
        if not self._can_receive(now_ns):
            # We may be the one that is cut off. Postpone declarations, and ping a few members to find out.
            self._node.hearing.wait(now_ns=now_ns)
            for name in self._node.rings.told(LISTENED_TO, self._is_alive):
                self._post([self._prober.ping(name, now_ns=now_ns)])
            return
        for name in self._timeouts.due(now_ns=now_ns):
            suspect = self._members.get(name)
            if suspect is None or suspect.suspicion is None:
                continue
            if now_ns >= self._declaration_ns(suspect, suspect.suspicion):
                evidence = self._node.evidence.convicts(suspect, alone=self._alone())
                if evidence:
                    self.accept(suspect.accused(MemberState.FAILED, evidence), None, now_ns=now_ns)
                    continue
                suspect.suspicion.ask_again(now_ns)
                self.probe(suspect, accuse=True, now_ns=now_ns)
            self.look_at(suspect)

    def look_at(self, suspect: Member) -> None:
        """Reschedule the check of a suspicion, whose timeout may have changed."""
        if suspect.suspicion is not None:
            self._timeouts.look(suspect.name, at_ns=self._declaration_ns(suspect, suspect.suspicion))

    def look_if_few(self) -> None:
        """Reschedule all suspicions if the number of possible witnesses has changed their timeouts."""
        few = min(self._members.count(MemberState.ALIVE), self._settings.confirmations + 1)
        if few != self._few_alive:
            self._few_alive = few
            for suspect in self._members.in_state(MemberState.SUSPECT):
                self.look_at(suspect)

    def _next_declaration_ns(self) -> int | None:
        """Return when the next suspicion is checked, or None if no member is suspected."""
        deadline_ns = self._timeouts.next_deadline_ns()
        return None if deadline_ns is None else max(deadline_ns, self._node.hearing.wait_until_ns)

    def _can_receive(self, now_ns: int) -> bool:
        """Return True if we have recently heard a live member, or if all other members are
        suspected or dead."""
        return self._alone() or self._node.hearing.works(now_ns=now_ns)

    def _alone(self) -> bool:
        """Return True if all other members are suspected or dead."""
        return not self._members.count(MemberState.ALIVE)

    def _declaration_ns(self, suspect: Member, suspicion: Suspicion) -> int:
        """Return when to declare the suspect dead or, if witnesses are lacking, when to probe it again."""
        # Allow for our lag twice: for the accusation and for the refutation. If another member has issued the
        # declaration, it has already waited for both.
        patience_ns = 0 if suspicion.declaration_heard else 2 * self._health.patience_ns
        confirmed = (
            suspicion.failed_again and not suspect.heard_since_suspicion and self._is_own_second_witness()
        )
        deadline_ns = patience_ns + suspicion.deadline_ns(
            others=self._members.count(MemberState.ALIVE) + 1,
            patient=self._node.flapping.flaps(suspect.name),
            confirmed=confirmed,
        )
        if confirmed:
            # On a lossy path, a probe can fail although other packets arrive. Require unbroken silence.
            suspected_ns = suspect.heard_ns + self._settings.watch_interval_ns + self._settings.probe_min_ns
            deadline_ns = max(deadline_ns, suspected_ns + self._settings.suspicion_min_ns)
        if self._node.evidence.convicts(suspect, alone=confirmed):
            return deadline_ns
        if self._node.evidence.convicts(suspect, alone=self._alone()):
            lost = self._members.count(MemberState.SUSPECT)
            return max(deadline_ns, self._node.hearing.lone_ns(lost=lost))
        return max(deadline_ns, suspicion.ask_ns)

    # 5. The member table changes.

    def accept(self, update: Update, sender: GatewayName | None, *, quiet: bool = False, now_ns: int) -> None:
        """Apply a verified update to the member table and to everything that depends on it.

        Args:
            sender: the member that sent the update; None if it originated here.
            quiet: do not gossip the update, because the other members already have it.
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
            # A partition may have healed: ping other failed members, and compare member tables.
            node.reconnects.ping_others(now_ns=now_ns)
            if sender == name:
                node.exchange.compare(name, now_ns=now_ns)

    def expel(self, name: GatewayName) -> None:
        """Remove a member and ignore it until it is readmitted."""
        self._node.events += self._members.expel(name)
        self._timeouts.discard(name)
        self._prober.cancel(name)
        self._node.rings.discard(name)
        self._node.circle.discard(name)
        self._node.news.drop(name)
        self._node.flapping.forget(name)

    def _lost(self, update: Update, now_ns: int) -> None:
        """Clean up after a member has failed or left."""
        node, name = self._node, update.member
        if update.state is MemberState.FAILED:
            self._probe_same_site(name, now_ns)
        self._prober.cancel(name)
        node.rings.discard(name)
        node.circle.discard(name)
        self._timeouts.discard(name)
        if node.reachability.is_open(name, Transport.DATAGRAM):
            node.reachability.forget(name)
        self._members.disregard(name)

    def _probe_same_site(self, failed: GatewayName, now_ns: int) -> None:
        """Possibly probe another member of the failed member's site, which may be down or partitioned."""
        rings = self._node.rings
        if self._node.random.random() >= self._settings.second_opinions * rings.company(failed):
            return
        for name in rings.neighbour(failed, self._members.live):
            member = self._members.get(name)
            if member is not None:
                self.probe(member, accuse=True, now_ns=now_ns)
