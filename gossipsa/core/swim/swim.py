"""The membership protocol: SWIM (DSN 2002) with Lifeguard (arXiv 1707.00788), as a pure state machine.

Each call into `Swim` is a turn: it passes the input or the time to the components in `Node`, and returns the
events and the packets to send.

`failure_detection` leads from an unanswered probe to a dead member. A suspect refutes by raising its
incarnation (`refutation`). Updates are piggybacked on every packet and gossiped in extra packets
(`dissemination`), and missed ones are recovered by comparing fingerprints (`anti_entropy`). Failed members
are pinged for as long as they stay in the table, which heals partitions (`reconnect`). Signatures limit what
a malicious member can do (`claims`).
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from gossipsa.core.swim.coordinates import Coordinate
from gossipsa.core.swim.credentials import Credentials
from gossipsa.core.swim.member import ClaimKey, Member, MemberView, Place
from gossipsa.core.swim.messages import (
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
from gossipsa.core.swim.node import Node
from gossipsa.core.swim.outputs import ClaimsForged, MeshPath, Outputs, Stalled, UpdatesRefused
from gossipsa.core.swim.settings import HOUR_NS, MILLISECOND_NS, SwimSettings
from gossipsa.core.swim.targets import RandomSource
from gossipsa.core.timers import earliest
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName

PERIODS_A_TURN = 4
"""Protocol periods per round-robin probe, while ring neighbours watch each other and all paths are open."""
GOSSIPED_MAX = 32
"""Updates from a packet with more than this many are not gossiped. Anti-entropy spreads bulk changes."""


def one_site(name: GatewayName) -> str:
    """The default `site_of`, which puts all members in the same site."""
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
        """Create a member with an empty member table.

        Args:
            site_of: returns the site of a live member or of this one. Called for each accepted update.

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
        """The deadline that we last gave the caller; None before the first turn."""
        self._due_ns = 0
        """When the oldest work that waits for a tick became due, or will become due."""
        self._gossip_ns = 0
        self._period_ns = 0
        """When the next protocol period begins."""
        self._periods = 0
        self._deadline_ns: int | None = None
        """The cached result of `next_deadline_ns`; None after a change."""
        self._goodbyes: dict[int, GatewayName] = {}
        """The members that have not acknowledged our leave, by the sequence number of the ping sent
        with it."""

    @property
    def members(self) -> Mapping[GatewayName, MemberView]:
        """All other known members, including those that failed or left, in the order they were added."""
        return {member.name: self._view(member) for member in self._members}

    @property
    def name(self) -> GatewayName:
        return self._name

    @property
    def endpoint(self) -> Endpoint:
        """The address and port that this gateway advertises to the others."""
        return self._own.endpoint

    @property
    def metadata(self) -> bytes:
        """The metadata that this gateway advertises."""
        return self._own.metadata

    @property
    def incarnation(self) -> int:
        return self._own.incarnation

    @property
    def name_lost(self) -> bool:
        """True once a newer host has taken over our name. This instance then sends nothing."""
        return self._node.refutation.name_lost

    @property
    def refuted(self) -> int:
        """How often this instance has learned that it was suspected or declared dead."""
        return self._node.refutation.refuted

    @property
    def health_score(self) -> int:
        """The local health score: 0 if healthy, up to `health_max` after stalls or signs of isolation."""
        return self._health.score

    @property
    def joined(self) -> bool:
        """True once a seed's complete member list has arrived."""
        return self._node.seeds.joined

    def member(self, name: GatewayName) -> MemberView | None:
        member = self._members.get(name)
        return None if member is None else self._view(member)

    def place(self, name: GatewayName) -> Place | None:
        """Return a member's instance ID and endpoint, or None if it is unknown."""
        member = self._members.get(name)
        return None if member is None else (member.boot, member.endpoint)

    def state(self, name: GatewayName) -> MemberState | None:
        """Return a member's state, or None if it is unknown."""
        member = self._members.get(name)
        return None if member is None else member.state

    def claim_about(self, name: GatewayName) -> ClaimKey | None:
        """Return a member's incarnation, instance ID and state, or None if it is unknown."""
        member = self._members.get(name)
        return None if member is None else member.key

    def metadata_of(self, name: GatewayName) -> bytes | None:
        """Return the metadata of a member or of this gateway, or None if the name is unknown."""
        if name == self._name:
            return self.metadata
        member = self._members.get(name)
        return None if member is None else member.metadata

    def rtt_ns(self, name: GatewayName) -> int | None:
        """The smoothed round-trip time to a member; None if it was never measured."""
        member = self._members.get(name)
        return None if member is None else member.round_trip.smoothed_ns

    def path_rtt_ns(self, name: GatewayName) -> int | None:
        """Return the round-trip time to a member without queueing delays, or None if never measured."""
        member = self._members.get(name)
        return None if member is None else member.round_trip.path_ns

    def closed_paths(self, name: GatewayName) -> frozenset[MeshPath]:
        """Return the paths to or from a member that are blocked although it is alive."""
        return self._node.reachability.closed(name)

    def live_instances(self) -> Iterator[GatewayInstance]:
        """Return the instances of the members that are alive or suspected, in the order they were added."""
        return (GatewayInstance(member.name, member.boot) for member in self._members if member.state.live)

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
        """Return the network coordinate of a member or of this gateway, or None if it is unknown."""
        return self._node.coordinates.own if name == self._name else self._node.coordinates.get(name)

    def estimate_rtt_ns(self, one: GatewayName, other: GatewayName) -> int | None:
        """Estimate the round-trip time between two gateways, which may include this one.

        Returns:
            None if either coordinate is unknown.
        """
        here, there = self.coordinate(one), self.coordinate(other)
        if here is None or there is None:
            return None
        return 0 if one == other else int(here.distance_ms(there) * MILLISECOND_NS)

    def join(self, seeds: Sequence[GatewayName], *, now_ns: int) -> Outputs:
        """Request the member list from each seed, until it answers or is known from another seed's list.

        Raises:
            ConfigurationError: there are more than `seeds_max` seeds. No state was changed.
        """
        self._begin(now_ns)
        others = [seed for seed in seeds if seed != self._name]
        self._node.seeds.add(self._shuffled(others), now_ns=self._now_ns)
        self._news.push(self._own.update())
        self._ask_seeds()
        return self._end()

    def handle(self, sender: GatewayName, packet: SwimPacket, *, now_ns: int) -> Outputs:
        """Process a packet from an authenticated sender."""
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
            self._node.prober.allow_for_lag(self._health.patience_ns)
        self._due_ns = self._now_ns
        if not self._own.left:
            self._step()
        return self._end()

    def next_deadline_ns(self) -> int:
        """Return the latest time at which `handle_tick` should be called. It may be in the past."""
        if self._deadline_ns is not None:
            return self._deadline_ns
        if self._node.refutation.name_lost:
            return self._now_ns + HOUR_NS
        if self._scheduled_ns is None:
            return self._now_ns
        self._deadline_ns = self._find_deadline_ns()
        return self._deadline_ns

    def watch(self, names: Collection[GatewayName]) -> None:
        """Set the members to probe at the watch interval. Only the first `watched_max` are used."""
        self._deadline_ns = None
        self._node.watch.replace([name for name in names if name != self._name], now_ns=self._now_ns)

    def check_streams(self, names: Collection[GatewayName]) -> None:
        """Set the members that share client state with us, whose TCP paths are tested periodically."""
        self._node.paths.share_streams(names)

    def reached(self, name: GatewayName, *, now_ns: int, boot: BootId | None = None) -> None:
        """Count other authenticated traffic from a gateway as evidence that it is alive.

        Args:
            boot: the sending instance, if known. Traffic from a new instance does not count for the old one.
        """
        self._now_ns = max(now_ns, self._now_ns)
        member = self._members.get(name)
        if member is not None and boot in (None, member.boot):
            self._detector.heard(member, now_ns=self._now_ns)

    def set_metadata(self, metadata: bytes, *, now_ns: int) -> None:
        """Change our metadata. Gossip starts with the next tick, which is due immediately.

        Raises:
            ConfigurationError: the metadata is longer than METADATA_BYTES_MAX. No state was changed.
        """
        if self._own.describe(metadata):
            self._gossip_own_update(now_ns)

    def move_to(self, endpoint: Endpoint, *, now_ns: int) -> None:
        """Change our advertised endpoint and gossip the change."""
        if self._own.move_to(endpoint):
            self._gossip_own_update(now_ns)

    def reintroduce(self, *, now_ns: int) -> None:
        """Announce our renewed mesh identity. Gossip starts with the next tick, which is due immediately."""
        self._own.reintroduce()
        self._gossip_own_update(now_ns)

    def expel(self, name: GatewayName, *, now_ns: int) -> Outputs:
        """Declare a gateway dead, and ignore its packets and all updates about it.

        Up to `members_max` expelled names are remembered. Beyond that, `Credentials` must reject them. Call
        `readmit` if the gateway gets a new mesh identity.
        """
        self._begin(now_ns)
        if name != self._name:
            self._detector.expel(name)
        return self._end()

    def readmit(self, name: GatewayName) -> None:
        """Undo `expel`, because the gateway has a valid mesh identity again."""
        self._members.readmit(name)

    def leave(self, *, now_ns: int) -> Outputs:
        """Announce that we are leaving, directly to up to `goodbyes_max` members. Later ticks only gossip."""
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
        """True once every member that we notified directly has acknowledged our leave."""
        return self._own.left and not self._goodbyes

    # Each turn starts by checking the clock for a stall, and ends by collecting the outputs.

    def _begin(self, now_ns: int) -> None:
        self._now_ns = now_ns = max(now_ns, self._now_ns)
        self._deadline_ns = None
        if self._scheduled_ns is None:
            self._node.refutation.begin(now_ns=now_ns)
            self._scheduled_ns = self._gossip_ns = self._due_ns = now_ns
            # Randomise the phase, so that members started together do not probe in step.
            self._period_ns = now_ns + int(self._settings.probe_interval_ns * self._node.random.random())
            self._node.exchange.begin(now_ns=now_ns)
            self._node.paths.begin(now_ns=now_ns)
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
        # A deadline in the past was only just set, so it must not count as a stall.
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

    def _gossip_own_update(self, now_ns: int) -> None:
        self._now_ns = max(now_ns, self._now_ns)
        self._deadline_ns = None
        self._news.push(self._own.update())

    # Timer-driven work.

    def _find_deadline_ns(self) -> int:
        gossip_ns = self._gossip_ns if len(self._news) and self._members.live_count else None
        if self._own.left:
            return self._now_ns + HOUR_NS if gossip_ns is None else gossip_ns
        due_ns = earliest(
            gossip_ns,
            self._detector.next_deadline_ns(),
            self._node.exchange.next_deadline_ns(),
            self._node.seeds.next_deadline_ns(),
            self._node.reconnects.next_deadline_ns(),
        )
        if due_ns is None or due_ns > self._period_ns:
            period_ns = self._period_ns + self._period_leeway_ns
            return period_ns if due_ns is None else min(due_ns, period_ns)
        return due_ns

    @property
    def _is_quiet(self) -> bool:
        """True if ring neighbours watch each other and all paths are open."""
        return self._settings.neighbours > 0 and not self._node.reachability.is_troubled

    @property
    def _period_leeway_ns(self) -> int:
        """How long the start of a period may be delayed, to share a wakeup with a neighbour's probe."""
        return self._settings.probe_interval_ns if self._is_quiet else 0

    def _step(self) -> None:
        """Run all work that is due."""
        node, now_ns = self._node, self._now_ns
        self._detector.resume(now_ns=now_ns)
        node.paths.judge(now_ns=now_ns)
        self._detector.declare_failed(now_ns=now_ns)
        if now_ns >= self._period_ns:
            self._begin_period()
        self._detector.probe_watched(now_ns=now_ns)
        self._ask_seeds()
        node.reconnects.ping_next(now_ns=now_ns)
        node.exchange.compare_in_turn(now_ns=now_ns)

    def _begin_period(self) -> None:
        now_ns = self._now_ns
        # A period that starts late is shortened, which keeps the average rate.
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
        self._node.paths.check(now_ns=now_ns)

    def _ask_seeds(self) -> None:
        """Request the member list from the seeds that are due."""
        seeds, outbox = self._node.seeds, self._node.outbox
        for seed in seeds.due(known=self._is_known, now_ns=self._now_ns):
            outbox.request_state(seed, 0, self._own.update())
            if seeds.is_unanswered(seed):
                outbox.request_state(seed, 0, self._own.update(), over_stream=True)

    def _is_known(self, name: GatewayName) -> bool:
        return self._members.get(name) is not None or self._members.expelled(name)

    def _recover_from_stall(self, late_ns: int) -> None:
        """Extend timeouts after a local stall, so that members are not blamed for answers we have
        not read."""
        self._node.events.append(Stalled(late_ns=late_ns))
        self._health.worsen()
        self._node.prober.restart(now_ns=self._now_ns)
        self._node.reachability.forgive()
        for suspect in self._members.in_state(MemberState.SUSPECT):
            if suspect.suspicion is not None:
                suspect.suspicion.postpone(late_ns)

    def _shuffled(self, names: list[GatewayName]) -> list[GatewayName]:
        """Shuffle a long seed list, so that joining members do not all contact the same seeds first."""
        if len(names) > self._settings.join_parallel:
            return sorted(names, key=lambda name: self._node.random.random())
        return names

    # Receiving a packet: apply its updates, record that its sender is alive, then handle its messages.

    def _hear(self, sender: GatewayName, packet: SwimPacket) -> None:
        node, now_ns = self._node, self._now_ns
        if sender == self._name:
            if packet.boot != node.boot:
                node.refutation.tell_clash(packet.boot)
                self._apply_updates(packet.updates, sender, quiet=False)
            return
        if self._members.expelled(sender):
            return
        if self._members.live(sender):
            node.hearing.heard(now_ns=now_ns)
        # Do not gossip a bulk transfer or the member list received on joining: the others have it.
        quiet = len(packet.updates) > GOSSIPED_MAX or (
            not node.seeds.joined and any(isinstance(message, StateReply) for message in packet.messages)
        )
        if packet.updates:
            self._apply_updates(packet.updates, sender, quiet=quiet)
        self._note_sender(sender, packet)
        for message in packet.messages:
            self._handle(sender, packet.boot, message)

    def _apply_updates(self, updates: Sequence[Update], sender: GatewayName, *, quiet: bool) -> None:
        node, now_ns = self._node, self._now_ns
        allowed = node.senders.take(sender, len(updates), now_ns) if updates else 0
        refused = len(updates) - allowed
        # Apply accusations last, because the same packet may introduce their witnesses.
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
            # Send the new instance our entry for its predecessor, so that it can outbid it.
            member.spoken_boot = packet.boot
            node.outbox.open(sender)
        else:
            member.spoken_boot = None
            self._detector.heard(member, now_ns=now_ns)
            node.refutation.pass_on_yielding(member)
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
                node.paths.handle_stream_ping(sender, message, now_ns=now_ns)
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
