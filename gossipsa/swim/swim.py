"""The membership protocol: SWIM (DSN 2002) with Lifeguard (arXiv 1707.00788), as a pure state machine.

Every call is a turn: `Swim` lets the parts of the node do what the call, or the clock, asks for, and returns
what is to be sent and told. What happens to a probe that nobody answers, up to the death of its target,
stands in `failure_detection`, in that order. The suspect hears of it with every packet sent to it, and
refutes by raising its incarnation (`refutation`). News spreads with every packet, and by packets of its own
while there is any (`dissemination`); what it missed is found by comparing fingerprints (`anti_entropy`).

Failed members are called one at a time for as long as they are remembered, and several at once as soon as one
of them returns: so a partition heals (`reunion`). What a member that lies can do is bounded by signatures
(`claims`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from gossipsa.core.timers import earliest
from gossipsa.identifiers import BootId, Endpoint, GatewayName, Holder
from gossipsa.swim.coordinates import Coordinate
from gossipsa.swim.credentials import Credentials
from gossipsa.swim.member import ClaimKey, Member, MemberView, Place
from gossipsa.swim.messages import (
    Ack,
    DigestReply,
    DigestRequest,
    Fetch,
    Heard,
    IndirectAck,
    MemberState,
    Message,
    Nack,
    Ping,
    PingRequest,
    StateReply,
    StateRequest,
    StreamAck,
    StreamPing,
    SwimPacket,
    Update,
    Yielded,
    Yielding,
)
from gossipsa.swim.node import Node
from gossipsa.swim.outputs import ClaimsForged, Outputs, Stalled, UpdatesRefused, Way
from gossipsa.swim.settings import HOUR_NS, MILLISECOND_NS, SwimSettings
from gossipsa.swim.targets import RandomSource

PERIODS_A_TURN = 4
"""With neighbours that look after each other, one probe of the round robin in so many periods is enough, as
long as all ways are open."""
GOSSIPED_MAX = 32
"""Updates that arrive at one time and are passed on as news: what comes in bulk spreads in bulk."""


def one_site(name: GatewayName) -> str:
    """For a mesh whose members are all near each other."""
    return ""


class Swim:
    """One gateway's view of the mesh.

    Every method that takes `now_ns` expects monotonic nanoseconds. Packets come from authenticated senders.
    """

    def __init__(
        self,
        *,
        settings: SwimSettings,
        name: GatewayName,
        boot: BootId,
        endpoint: Endpoint,
        metadata: bytes,
        random: RandomSource,
        credentials: Credentials,
        site_of: Callable[[GatewayName], str] = one_site,
    ) -> None:
        """Build a member that knows nobody.

        Args:
            site_of: the site of a live member, or of ourselves; asked when it says something new.

        Raises:
            ConfigurationError: the metadata is too long.
        """
        self._node = Node(
            settings=settings,
            name=name,
            boot=boot,
            endpoint=endpoint,
            metadata=metadata,
            random=random,
            credentials=credentials,
            site_of=site_of,
        )
        self._settings = settings
        self._name = name
        self._own = self._node.own
        self._members = self._node.members
        self._news = self._node.news
        self._health = self._node.health
        self._detector = self._node.detector
        self._now_ns = 0
        self._scheduled_ns: int | None = None
        """When we asked to be called; None before the first turn."""
        self._due_ns = 0
        """When the oldest thing became due that waits for a tick, or will become due."""
        self._gossip_ns = 0
        self._period_ns = 0
        """When the next protocol period begins."""
        self._periods = 0
        self._deadline_ns: int | None = None
        """The next deadline, if nothing changed since it was found."""
        self._goodbyes: dict[int, GatewayName] = {}
        """Who was told that we leave and has not answered, by the sequence of the ping that went with it."""

    @property
    def members(self) -> Mapping[GatewayName, MemberView]:
        """All other members known, the failed and departed ones included, in order of arrival."""
        return {member.name: self._view(member) for member in self._members}

    @property
    def name(self) -> GatewayName:
        """Our own."""
        return self._name

    @property
    def endpoint(self) -> Endpoint:
        """The address and port that this gateway advertises to the others."""
        return self._own.endpoint

    @property
    def metadata(self) -> bytes:
        """What we say of ourselves."""
        return self._own.metadata

    @property
    def incarnation(self) -> int:
        """Our own."""
        return self._own.incarnation

    @property
    def name_lost(self) -> bool:
        """True once a newer host has taken our name over: we stay silent."""
        return self._node.refutation.name_lost

    @property
    def health_score(self) -> int:
        """0 if we are well; up to `health_max` if we were stalled or seem cut off."""
        return self._health.score

    @property
    def joined(self) -> bool:
        """True once the full state of another member has arrived."""
        return self._node.seeds.joined

    def member(self, name: GatewayName) -> MemberView | None:
        member = self._members.get(name)
        return None if member is None else self._view(member)

    def place(self, name: GatewayName) -> Place | None:
        """Where a member is reached; None if it is unknown."""
        member = self._members.get(name)
        return None if member is None else (member.boot, member.endpoint)

    def state(self, name: GatewayName) -> MemberState | None:
        """What a member is taken for; None if it is unknown."""
        member = self._members.get(name)
        return None if member is None else member.state

    def claim_about(self, name: GatewayName) -> ClaimKey | None:
        """The same, with the boot and incarnation of which it is believed."""
        member = self._members.get(name)
        return None if member is None else member.key

    def metadata_of(self, name: GatewayName) -> bytes | None:
        """What a member, or we, say of ourselves; None if it is unknown."""
        if name == self._name:
            return self.metadata
        member = self._members.get(name)
        return None if member is None else member.metadata

    def rtt_ns(self, name: GatewayName) -> int | None:
        """The smoothed round-trip time to a member; None if it was never measured."""
        member = self._members.get(name)
        return None if member is None else member.round_trip.smoothed_ns

    def path_rtt_ns(self, name: GatewayName) -> int | None:
        """The same without the time for which a busy gateway lets probes wait."""
        member = self._members.get(name)
        return None if member is None else member.round_trip.path_ns

    def closed_ways(self, name: GatewayName) -> frozenset[Way]:
        """Ways to a member, or from it, on which nothing passes though it is alive."""
        return self._node.reachability.closed(name)

    def live_holders(self) -> Iterator[Holder]:
        """The boots of members that are alive or suspected, in order of their arrival."""
        return (Holder(member.name, member.boot) for member in self._members if member.state.live)

    @property
    def live_count(self) -> int:
        """How many other members are alive or suspected."""
        return self._members.live_count

    def is_live(self, name: GatewayName) -> bool:
        """True for a member that is alive or suspected."""
        return self._members.live(name)

    def _view(self, member: Member) -> MemberView:
        return member.view(
            flapping=self._node.flapping.flaps(member.name),
            closed=self._node.reachability.closed(member.name),
        )

    def coordinate(self, name: GatewayName) -> Coordinate | None:
        """Where a member, or we, are in the space of round-trip times; None if it never said so."""
        return self._node.coordinates.own if name == self._name else self._node.coordinates.get(name)

    def estimate_rtt_ns(self, one: GatewayName, other: GatewayName) -> int | None:
        """How long a round trip between two gateways takes; we may be one of them.

        Returns:
            None if one of them never said where it is.
        """
        here, there = self.coordinate(one), self.coordinate(other)
        if here is None or there is None:
            return None
        return 0 if one == other else int(here.distance_ms(there) * MILLISECOND_NS)

    def join(self, seeds: Sequence[GatewayName], *, now_ns: int) -> Outputs:
        """Ask seeds for the full state, each until it answers or is known from others.

        Raises:
            ConfigurationError: more than `seeds_max`. Nothing changed.
        """
        self._begin(now_ns)
        others = [seed for seed in seeds if seed != self._name]
        self._node.seeds.add(self._in_any_order(others), now_ns=self._now_ns)
        self._news.push(self._own.update())
        self._call_seeds()
        return self._end()

    def handle(self, sender: GatewayName, packet: SwimPacket, *, now_ns: int) -> Outputs:
        """Take in a packet of an authenticated sender."""
        if self._node.refutation.name_lost:
            return ()
        self._begin(now_ns)
        self._hear(sender, packet)
        return self._end()

    def handle_tick(self, *, now_ns: int) -> Outputs:
        """Do what is due at `now_ns`. Calling early or often does no harm."""
        if self._node.refutation.name_lost:
            return ()
        self._begin(now_ns)
        if self._settings.stall_ns:
            self._health.late(max(0, self._now_ns - self._due_ns), now_ns=self._now_ns)
        self._due_ns = self._now_ns
        if not self._own.left:
            self._step()
        return self._end()

    def next_deadline_ns(self) -> int:
        """When `handle_tick` wants to be called, at the latest; may lie in the past."""
        if self._deadline_ns is not None:
            return self._deadline_ns
        if self._node.refutation.name_lost:
            return self._now_ns + HOUR_NS
        if self._scheduled_ns is None:
            return self._now_ns
        self._deadline_ns = self._find_deadline_ns()
        return self._deadline_ns

    def watch(self, names: Collection[GatewayName]) -> None:
        """Probe these at the watch interval, and nobody else; the first `watched_max` of them."""
        self._deadline_ns = None
        self._node.watch.replace([name for name in names if name != self._name], now_ns=self._now_ns)

    def check_streams(self, names: Collection[GatewayName]) -> None:
        """State is shared with these over streams: find out when those of the first few stop to work."""
        self._node.ways.share_streams(names)

    def reached(self, name: GatewayName, *, now_ns: int, boot: BootId | None = None) -> None:
        """Other authenticated traffic of this gateway arrived: it is alive.

        Args:
            boot: the boot that sent it, if known: a new boot is no sign of life of the old one.
        """
        self._now_ns = max(now_ns, self._now_ns)
        member = self._members.get(name)
        if member is not None and boot in (None, member.boot):
            self._detector.heard(member, now_ns=self._now_ns)

    def set_metadata(self, metadata: bytes, *, now_ns: int) -> None:
        """Say something else of ourselves; it spreads from the next tick on, which is due at once.

        Raises:
            ConfigurationError: longer than METADATA_BYTES_MAX. Nothing changed.
        """
        if self._own.describe(metadata):
            self._spread_own_words(now_ns)

    def move_to(self, endpoint: Endpoint, *, now_ns: int) -> None:
        """Say that we are reached elsewhere; it spreads as other news of ourselves."""
        if self._own.move_to(endpoint):
            self._spread_own_words(now_ns)

    def reintroduce(self, *, now_ns: int) -> None:
        """Our credentials have a new identity: it spreads from the next tick on, which is due at once."""
        self._own.reintroduce()
        self._spread_own_words(now_ns)

    def expel(self, name: GatewayName, *, now_ns: int) -> Outputs:
        """Take a gateway for failed, for good: what it says and what is said of it counts no more.

        As many expelled ones are remembered as there may be members; beyond that it is up to the credentials
        to admit none of them. One that got other credentials is to be readmitted.
        """
        self._begin(now_ns)
        if name != self._name:
            self._detector.expel(name)
        return self._end()

    def readmit(self, name: GatewayName) -> None:
        """Whatever a gateway was expelled for, its credentials count now."""
        self._members.readmit(name)

    def leave(self, *, now_ns: int) -> Outputs:
        """Say goodbye, directly to as many as possible; ticks go on spreading it, and do nothing else."""
        self._begin(now_ns)
        self._own.leave()
        goodbye = self._own.update()
        self._news.push(goodbye)
        for name in self._node.rings.told(self._settings.goodbyes_max, self._members.live):
            self._node.outbox.tell(name, goodbye)
            _, ping = self._node.prober.ping(name, now_ns=now_ns)
            self._node.outbox.post(name, ping)
            self._goodbyes[ping.sequence] = name
        return self._end()

    @property
    def is_goodbye_heard(self) -> bool:
        """True once all whom we told directly that we leave have answered."""
        return self._own.left and not self._goodbyes

    # A turn: every call begins by looking at the clock and ends by collecting what is to be sent.

    def _begin(self, now_ns: int) -> None:
        self._now_ns = now_ns = max(now_ns, self._now_ns)
        self._deadline_ns = None
        if self._scheduled_ns is None:
            self._node.refutation.begin(now_ns=now_ns)
            self._scheduled_ns = self._gossip_ns = self._due_ns = now_ns
            # Members started together spread over the intervals.
            self._period_ns = now_ns + int(self._settings.probe_interval_ns * self._node.random.random())
            self._node.exchange.begin(now_ns=now_ns)
            self._node.ways.begin(now_ns=now_ns)
        elif 0 < self._settings.stall_ns < now_ns - self._scheduled_ns:
            late_ns = now_ns - max(self._scheduled_ns, self._find_deadline_ns())
            if late_ns > self._settings.stall_ns and not self._own.left:
                self._recover_from_stall(late_ns)

    def _end(self) -> Outputs:
        node, now_ns = self._node, self._now_ns
        self._detector.look_if_few()
        if node.circle.changed:
            node.circle.changed = False
            node.watch.surround(node.circle.around(self._settings.neighbours), now_ns=now_ns)
        has_news = len(self._news) > 0
        peers = self._members.live_count if has_news else 0
        gossiping = peers > 0 and now_ns >= self._gossip_ns
        if gossiping:
            for name in node.rings.told(self._settings.gossip_fanout, self._members.live):
                node.outbox.open(name)
        sends = node.outbox.drain(accusation=self._accusation, news=self._news_for if has_news else None)
        if gossiping:
            self._news.end_round(peers=peers)
            self._gossip_ns = now_ns + self._settings.gossip_interval_ns + self._health.patience_ns
        # What was due in the past became due only now: no reason to think that we were late.
        self._scheduled_ns = max(now_ns, self.next_deadline_ns())
        if self._due_ns >= now_ns or self._scheduled_ns > now_ns:
            self._due_ns = self._scheduled_ns
        if node.verifier.found_forgeries:
            for sender, count in node.verifier.take_forgeries().items():
                node.events.append(ClaimsForged(sender=sender, count=count))
        if not node.events:
            return tuple(sends)
        events = tuple(node.events)
        node.events.clear()
        return (*events, *sends)

    def _news_for(self, to: GatewayName, bytes_max: int) -> tuple[Update, ...]:
        return self._news.take(to, bytes_max=bytes_max, peers=self._members.live_count)

    def _accusation(self, name: GatewayName) -> Update | None:
        member = self._members.get(name)
        if member is None or (member.state is MemberState.SUSPECT and not self._settings.buddy):
            return None
        return member.accusation(now_ns=self._now_ns)

    def _spread_own_words(self, now_ns: int) -> None:
        self._now_ns = max(now_ns, self._now_ns)
        self._deadline_ns = None
        self._news.push(self._own.update())

    # What is done by the clock.

    def _find_deadline_ns(self) -> int:
        gossip_ns = self._gossip_ns if len(self._news) and self._members.live_count else None
        if self._own.left:
            return self._now_ns + HOUR_NS if gossip_ns is None else gossip_ns
        due_ns = earliest(
            gossip_ns,
            self._detector.next_deadline_ns(),
            self._node.exchange.next_deadline_ns(),
            self._node.seeds.next_deadline_ns(),
            self._node.calls.next_deadline_ns(),
        )
        if due_ns is None or due_ns > self._period_ns:
            period_ns = self._period_ns + self._period_leeway_ns
            return period_ns if due_ns is None else min(due_ns, period_ns)
        return due_ns

    @property
    def _is_quiet(self) -> bool:
        """Neighbours look after each other, and all ways are open."""
        return self._settings.neighbours > 0 and not self._node.reachability.is_troubled

    @property
    def _period_leeway_ns(self) -> int:
        """How long a period may wait to begin: whoever has neighbours soon wakes up for one of them."""
        return self._settings.probe_interval_ns if self._is_quiet else 0

    def _step(self) -> None:
        """Do what is due."""
        node, now_ns = self._node, self._now_ns
        self._detector.go_on(now_ns=now_ns)
        node.ways.judge(now_ns=now_ns)
        self._detector.declare_failed(now_ns=now_ns)
        if now_ns >= self._period_ns:
            self._begin_period()
        self._detector.probe_watched(now_ns=now_ns)
        self._call_seeds()
        node.calls.call_next(now_ns=now_ns)
        node.exchange.compare_in_turn(now_ns=now_ns)

    def _begin_period(self) -> None:
        now_ns = self._now_ns
        # One that began late is shorter, so that there are as many.
        begun_ns = max(self._period_ns, now_ns - self._period_leeway_ns)
        self._period_ns = begun_ns + self._settings.probe_interval_ns + self._health.patience_ns
        self._health.end_round()
        for name in self._node.flapping.release(now_ns=now_ns):
            member = self._members.get(name)
            if member is not None:
                self._detector.look_at(member)
        self._periods += 1
        if not self._is_quiet or self._periods % PERIODS_A_TURN == 0:
            self._detector.probe_in_turn(now_ns=now_ns)
        self._detector.locate_some(now_ns=now_ns)
        self._node.ways.check(now_ns=now_ns)

    def _call_seeds(self) -> None:
        """Ask the seeds whose turn it is for their full state."""
        seeds, outbox = self._node.seeds, self._node.outbox
        for seed in seeds.due(known=self._is_known, now_ns=self._now_ns):
            outbox.request_state(seed, 0, self._own.update())
            if seeds.is_unanswered(seed):
                outbox.request_state(seed, 0, self._own.update(), over_stream=True)

    def _is_known(self, name: GatewayName) -> bool:
        return self._members.get(name) is not None or self._members.expelled(name)

    def _recover_from_stall(self, late_ns: int) -> None:
        """Answers may wait unread while the deadlines passed: nobody is to blame for our own absence."""
        self._node.events.append(Stalled(late_ns=late_ns))
        self._health.worsen()
        self._node.prober.restart(now_ns=self._now_ns)
        self._node.reachability.forgive()
        for suspect in self._members.in_state(MemberState.SUSPECT):
            if suspect.suspicion is not None:
                suspect.suspicion.postpone(late_ns)

    def _in_any_order(self, names: list[GatewayName]) -> list[GatewayName]:
        """Many newcomers with the same seeds do not all ask the same ones first."""
        if len(names) > self._settings.join_parallel:
            return sorted(names, key=lambda name: self._node.random.random())
        return names

    # What a packet of another member does: its claims, then what it says about its sender, then its messages.

    def _hear(self, sender: GatewayName, packet: SwimPacket) -> None:
        node, now_ns = self._node, self._now_ns
        if sender == self._name:
            if packet.boot != node.boot:
                node.refutation.tell_clash(packet.boot)
                self._take_in(packet.updates, sender, quiet=False)
            return
        if self._members.expelled(sender):
            return
        if self._members.live(sender):
            node.hearing.heard(now_ns=now_ns)
        # The state that a newcomer asked for is known to the others already.
        quiet = len(packet.updates) > GOSSIPED_MAX or (
            not node.seeds.joined and any(isinstance(message, StateReply) for message in packet.messages)
        )
        if packet.updates:
            self._take_in(packet.updates, sender, quiet=quiet)
        self._note_sender(sender, packet)
        for message in packet.messages:
            self._handle(sender, packet.boot, message)

    def _take_in(self, updates: Sequence[Update], sender: GatewayName, *, quiet: bool) -> None:
        node, now_ns = self._node, self._now_ns
        allowed = node.senders.take(sender, len(updates), now_ns) if updates else 0
        refused = len(updates) - allowed
        # Who bears witness may be known from the same packet.
        for update in sorted(updates[:allowed], key=lambda update: bool(update.evidence)):
            if update.member == self._name:
                node.refutation.answer(update, sender, now_ns=now_ns)
            elif node.claims.hear(update, sender, quiet=quiet, now_ns=now_ns):
                self._news.known_by(sender, update)
            else:
                refused += 1
        if refused:
            node.events.append(UpdatesRefused(sender=sender, count=refused))

    def _note_sender(self, sender: GatewayName, packet: SwimPacket) -> None:
        node, now_ns = self._node, self._now_ns
        member = self._members.get(sender)
        if member is None:
            introduced = (StateRequest, StateReply, DigestRequest, DigestReply)
            if not any(isinstance(message, introduced) for message in packet.messages):
                node.exchange.compare(sender, now_ns=now_ns)
        elif member.boot != packet.boot:
            # It learns with our next packet as what it is known, and outbids it.
            member.spoken_boot = packet.boot
            node.outbox.open(sender)
        else:
            member.spoken_boot = None
            self._detector.heard(member, now_ns=now_ns)
            node.refutation.pass_on_farewell(member)
            if member.state is MemberState.FAILED:
                node.outbox.open(sender)

    def _handle(self, sender: GatewayName, boot: BootId, message: Message) -> None:
        node, now_ns = self._node, self._now_ns
        match message:
            case Ping():
                self._detector.handle_ping(sender, message, now_ns=now_ns)
            case Ack():
                self._detector.handle_ack(sender, boot, message, now_ns=now_ns)
                if self._goodbyes.get(message.sequence) == sender:
                    del self._goodbyes[message.sequence]
            case StreamPing():
                node.ways.handle_stream_ping(sender, message, now_ns=now_ns)
            case StreamAck():
                self._detector.handle_stream_ack(sender, boot, message, now_ns=now_ns)
            case PingRequest():
                self._detector.handle_ping_request(sender, message, now_ns=now_ns)
            case IndirectAck():
                self._detector.handle_indirect_ack(sender, message, now_ns=now_ns)
            case Nack():
                self._detector.handle_nack(sender, message)
            case Heard():
                self._detector.handle_heard(sender, message)
            case StateRequest():
                node.exchange.handle_state_request(sender, message, now_ns=now_ns)
            case StateReply():
                node.seeds.answered(sender, part=message.part, parts=message.parts)
            case DigestRequest():
                node.exchange.handle_digest_request(sender, message, now_ns=now_ns)
            case DigestReply():
                node.exchange.handle_digest_reply(sender, message, now_ns=now_ns)
            case Fetch():
                node.exchange.handle_fetch(sender, message, now_ns=now_ns)
            case Yielding():
                node.refutation.handle_yielding(sender, boot, message)
            case Yielded():
                node.refutation.handle_yielded(sender, message, now_ns=now_ns)
