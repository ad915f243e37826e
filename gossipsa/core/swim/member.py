"""The member table: each member's state, the precedence of updates, and the events that changes cause."""

from collections.abc import Callable, Iterator
from enum import Enum
from functools import lru_cache
from ipaddress import ip_address

import msgspec

from gossipsa.core.swim.anti_entropy import TableDigest
from gossipsa.core.swim.messages import EVIDENCE_MAX, MemberState, SuspicionConfirmation, Update, Yielded
from gossipsa.core.swim.outputs import (
    Event,
    MemberFailed,
    MemberJoined,
    MemberLeft,
    MemberRefuted,
    MemberRestarted,
    MemberSuspected,
    MeshPath,
    MetadataChanged,
)
from gossipsa.core.swim.settings import NEVER_NS, SECOND_NS, SwimSettings
from gossipsa.core.swim.suspicion import Suspicion
from gossipsa.identifiers import BootId, Endpoint, GatewayName

LEAST_FOR_NS = 30_000_000_000
"""The minimum round-trip time is kept for one to two such windows, which outlasts the load of a takeover."""


class RoundTrip(msgspec.Struct):
    """The round-trip time estimator for one member (RFC 6298)."""

    smoothed_ns: int | None = None
    """None before the first answer."""
    variation_ns: int = 0
    least_ns: int = 0
    """The minimum of the samples since `since_ns`."""
    least_before_ns: int = 0
    since_ns: int = 0

    @property
    def path_ns(self) -> int | None:
        """The recent minimum, which estimates the network's delay without queueing at either end."""
        if self.smoothed_ns is None:
            return None
        return min(self.least_ns, self.least_before_ns, self.smoothed_ns)

    def sample(self, rtt_ns: int, *, now_ns: int) -> None:
        """Add a measured round-trip time."""
        if self.smoothed_ns is None:
            self.smoothed_ns = self.least_ns = self.least_before_ns = rtt_ns
            self.variation_ns, self.since_ns = rtt_ns // 2, now_ns
            return
        if now_ns >= self.since_ns + LEAST_FOR_NS:
            self.least_before_ns, self.least_ns, self.since_ns = self.least_ns, rtt_ns, now_ns
        elif rtt_ns < self.least_ns:
            self.least_ns = rtt_ns
        self.variation_ns += (abs(self.smoothed_ns - rtt_ns) - self.variation_ns) // 4
        self.smoothed_ns += (rtt_ns - self.smoothed_ns) // 8

    def ack_wait_ns(self, settings: SwimSettings) -> int:
        """Return how long to wait for an Ack from this member."""
        if self.smoothed_ns is None:
            return settings.ack_wait_initial_ns
        # RFC 6298 adds at least the clock granularity. Here the limit is the daemon's scheduling latency.
        slack_ns = max(4 * self.variation_ns, settings.ack_wait_min_ns // 4)
        return min(max(self.smoothed_ns + slack_ns, settings.ack_wait_min_ns), settings.ack_wait_max_ns)


type ClaimKey = tuple[int, BootId, MemberState]


def claim_key(update: Update) -> ClaimKey:
    """Return an update's precedence. The greater key wins, regardless of the order of arrival.

    The incarnation is compared before the state, as in SWIM (DSN 2002), section 4.2. A new instance starts
    far above the incarnations of its predecessor. If two instances have the same incarnation, the instance ID
    decides until the running one notices and raises its incarnation.
    """
    return (update.incarnation, update.boot, update.state)


Place = tuple[BootId, Endpoint]
"""An instance ID and the endpoint that the instance advertises."""


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """An immutable snapshot of a member, for use outside this package."""

    name: GatewayName
    boot: BootId
    state: MemberState
    incarnation: int
    metadata: bytes
    endpoint: Endpoint
    rtt_ns: int | None
    """Smoothed round-trip time; None if never measured."""
    since_ns: int
    """When the member entered this state, on the local clock."""
    suspected_since_ns: int | None
    witnesses: tuple[GatewayName, ...]
    """The members that have testified against it."""
    heard_ns: int
    """When we last received a packet from it; far in the past if we never did."""
    flapping: bool = False
    """True if it repeatedly fails and returns, or is suspected. See `suspicion.FlapDamping`."""
    closed: frozenset[MeshPath] = frozenset()
    """The paths to or from the member that are blocked although it is alive."""
    identity: bytes = b""
    """Its encoded mesh identity."""


class Member(msgspec.Struct, kw_only=True):
    """The table entry for another gateway. Members that failed or left are kept for `forget_ns`."""

    name: GatewayName
    boot: BootId
    incarnation: int
    state: MemberState
    endpoint: Endpoint
    metadata: bytes
    since_ns: int
    identity: bytes = b""
    signature: bytes = b""
    """The member's signature over its own data."""
    succeeds: bytes = b""
    evidence: tuple[SuspicionConfirmation, ...] = ()
    """The testimonies of the declaration. Present only in state FAILED."""
    suspicion: Suspicion | None = None
    """Present exactly in state SUSPECT."""
    rumour: Update | None = None
    """A declaration from other members that we doubt. We probe the member and send it this to refute."""
    spoken_boot: BootId | None = None
    """The instance ID in its last packet, if that differs from `boot`: a restart not yet announced."""
    rival: Yielded | None = None
    """The notice that another host gave up this name, to be forwarded when the member is next heard."""
    rival_passes: int = 0
    """How often `rival` has been forwarded."""
    round_trip: RoundTrip = msgspec.field(default_factory=RoundTrip)
    heard_ns: int = NEVER_NS
    """When we last received a packet from this instance."""
    silent_ns: int = NEVER_NS
    """When one of our probes of it last failed."""

    @property
    def key(self) -> ClaimKey:
        return (self.incarnation, self.boot, self.state)

    @property
    def words(self) -> tuple[int, BootId]:
        """The version of the member's own data. A greater value is newer."""
        return (self.incarnation, self.boot)

    @property
    def testimonies(self) -> tuple[SuspicionConfirmation, ...]:
        """The testimonies against the member, limited to what fits into an update."""
        return (self.evidence if self.suspicion is None else self.suspicion.testimonies)[:EVIDENCE_MAX]

    @property
    def heard_since_suspicion(self) -> bool:
        return self.suspicion is not None and self.heard_ns > self.suspicion.started_ns

    def update(self, *, now_ns: int) -> Update:
        """Return a complete update with the member's current state."""
        age_s = 0 if self.state.live else max(0, (now_ns - self.since_ns) // 1_000_000_000)
        return Update(
            member=self.name,
            boot=self.boot,
            incarnation=self.incarnation,
            state=self.state,
            evidence=self.testimonies,
            age_s=age_s,
            address=self.endpoint.address.packed,
            port=self.endpoint.port,
            metadata=self.metadata,
            succeeds=self.succeeds,
            identity=self.identity,
            signature=self.signature,
        )

    def accusation(self, *, now_ns: int) -> Update | None:
        """Return the update that this member should receive so that it can refute it, or None."""
        if self.spoken_boot is not None:
            # A new instance needs the complete update, to verify its predecessor's data by the signature.
            return self.update(now_ns=now_ns)
        if self.rumour is not None:
            return self.rumour
        if self.suspicion is None and not self.evidence:
            return None
        return self.accused(self.state, self.testimonies) if self.testimonies else None

    def accused(self, state: MemberState, evidence: tuple[SuspicionConfirmation, ...]) -> Update:
        """Build a suspicion or declaration about the member's current incarnation."""
        return Update(
            member=self.name,
            boot=self.boot,
            incarnation=self.incarnation,
            state=state,
            evidence=evidence,
        )

    def view(self, *, flapping: bool = False, closed: frozenset[MeshPath] = frozenset()) -> MemberView:
        return MemberView(
            name=self.name,
            boot=self.boot,
            state=self.state,
            incarnation=self.incarnation,
            metadata=self.metadata,
            endpoint=self.endpoint,
            rtt_ns=self.round_trip.smoothed_ns,
            since_ns=self.since_ns,
            suspected_since_ns=None if self.suspicion is None else self.suspicion.started_ns,
            witnesses=() if self.suspicion is None else self.suspicion.witnesses,
            heard_ns=self.heard_ns,
            closed=closed,
            flapping=flapping,
            identity=self.identity,
        )


def endpoint_of(update: Update) -> Endpoint:
    """The endpoint of a complete update."""
    return _endpoint(update.address, update.port)


@lru_cache(maxsize=1 << 13)
def _endpoint(address: bytes, port: int) -> Endpoint:
    return Endpoint(ip_address(address), port)


class MemberChange(Enum):
    """The kind of event that a state transition causes."""

    JOINED = "joined"
    SUSPECTED = "suspected"
    REFUTED = "refuted"
    FAILED = "failed"
    LEFT = "left"


_ALIVE, _SUSPECT, _FAILED, _LEFT = MemberState

TRANSITIONS: dict[tuple[MemberState | None, MemberState], tuple[MemberChange, ...]] = {
    (None, _ALIVE): (MemberChange.JOINED,),
    (None, _SUSPECT): (MemberChange.JOINED, MemberChange.SUSPECTED),
    (None, _FAILED): (),
    (None, _LEFT): (),
    (_ALIVE, _ALIVE): (),
    (_ALIVE, _SUSPECT): (MemberChange.SUSPECTED,),
    (_ALIVE, _FAILED): (MemberChange.FAILED,),
    (_ALIVE, _LEFT): (MemberChange.LEFT,),
    (_SUSPECT, _ALIVE): (MemberChange.REFUTED,),
    # The incarnation was raised in between: refuted, and suspected again.
    (_SUSPECT, _SUSPECT): (MemberChange.REFUTED, MemberChange.SUSPECTED),
    (_SUSPECT, _FAILED): (MemberChange.FAILED,),
    (_SUSPECT, _LEFT): (MemberChange.LEFT,),
    (_FAILED, _ALIVE): (MemberChange.JOINED,),
    (_FAILED, _SUSPECT): (MemberChange.JOINED, MemberChange.SUSPECTED),
    (_FAILED, _FAILED): (),
    (_FAILED, _LEFT): (MemberChange.LEFT,),
    (_LEFT, _ALIVE): (MemberChange.JOINED,),
    (_LEFT, _SUSPECT): (MemberChange.JOINED, MemberChange.SUSPECTED),
    (_LEFT, _FAILED): (),
    (_LEFT, _LEFT): (),
}
"""The changes to report for each pair of old state (None if unknown) and new state."""


class Ruling(Enum):
    """How to treat an update, decided before its signatures are verified."""

    ADOPT = "adopt"
    """Newer data from the member itself. If the signature is valid, accept and gossip it."""
    WEIGH = "weigh"
    """A suspicion or declaration about the current incarnation of a live member."""
    BURY = "bury"
    """A declaration about an unknown member, or a newer declaration about a member that has failed or
    left."""
    MISSING = "missing"
    """A suspicion or declaration about a newer incarnation than we have. Fetch the member's data."""
    STALE = "stale"
    """The update is not newer than our entry, or cannot be used."""
    OUTDATED = "outdated"
    """The sender considers alive an incarnation that we recorded as failed, which suggests a partition."""
    REFUSE = "refuse"
    """The update is malformed, its member is expelled, or the table is full."""


class Membership:
    """The table of all other members, by name. It iterates in the order in which members were added."""

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._members: dict[GatewayName, Member] = {}
        self._expelled: dict[GatewayName, None] = {}
        self._by_state: dict[MemberState, dict[GatewayName, Member]] = {state: {} for state in MemberState}
        self._accused: dict[GatewayName, dict[GatewayName, None]] = {}
        """The members that each witness has testified against."""
        self.digest = TableDigest()
        """The digest of all members. `AntiEntropy` adds our own entry."""
        # Bound directly to the dict's method for speed: it is called about a dozen times per packet.
        self.get: Callable[[GatewayName], Member | None] = self._members.get

    def __len__(self) -> int:
        return len(self._members)

    def __iter__(self) -> Iterator[Member]:
        return iter(self._members.values())

    def live(self, name: GatewayName) -> bool:
        member = self._members.get(name)
        return member is not None and member.state.live

    def in_state(self, state: MemberState) -> tuple[Member, ...]:
        """Return the members in this state, in the order in which they entered it."""
        return tuple(self._by_state[state].values())

    def count(self, state: MemberState) -> int:
        return len(self._by_state[state])

    @property
    def live_count(self) -> int:
        return len(self._by_state[_ALIVE]) + len(self._by_state[_SUSPECT])

    def rule(self, update: Update) -> Ruling:
        """Classify an update about another member, without changing the table."""
        if update.member in self._expelled or (update.address and not update.complete):
            return Ruling.REFUSE
        if update.accuses != bool(update.evidence) or not (update.accuses or update.complete):
            return Ruling.REFUSE
        member = self._members.get(update.member)
        if member is None:
            return self._rule_stranger(update)
        if update.accuses:
            return self._rule_accusation(member, update)
        if claim_key(update) > member.key:
            return Ruling.ADOPT
        same = member.words == (update.incarnation, update.boot)
        if same and member.state is MemberState.FAILED and update.state is MemberState.ALIVE:
            return Ruling.OUTDATED
        return Ruling.STALE

    def _rule_stranger(self, update: Update) -> Ruling:
        if not update.complete or update.age_s * SECOND_NS >= self._settings.forget_ns:
            return Ruling.STALE
        if len(self) < self._settings.members_max or (update.state.live and self._oldest_dead() is not None):
            return Ruling.BURY if update.state is MemberState.FAILED else Ruling.ADOPT
        return Ruling.REFUSE

    def _rule_accusation(self, member: Member, update: Update) -> Ruling:
        words = (update.incarnation, update.boot)
        if words < member.words:
            return Ruling.STALE
        if words == member.words:
            return Ruling.WEIGH if member.state.live else Ruling.STALE
        if not update.complete:
            return Ruling.MISSING
        if update.state is MemberState.FAILED and not member.state.live:
            return Ruling.BURY
        return Ruling.ADOPT

    def accept(self, update: Update, *, now_ns: int) -> list[Event]:
        """Apply a verified update: the member's own data, the first suspicion of it, or a declaration."""
        member = self._members.get(update.member)
        if member is None:
            return self._admit(update, now_ns)
        old_boot, old_state = member.boot, member.state
        events: list[Event] = []
        if update.boot != old_boot:
            events.append(MemberRestarted(name=member.name, old_boot=old_boot, new_boot=update.boot))
            # Whether the old boot was suspected no longer matters.
            old_state = MemberState.ALIVE if old_state.live else old_state
        described = (member.metadata, member.endpoint)
        self._adopt(member, update, now_ns)
        events += [_event(change, member) for change in TRANSITIONS[(old_state, member.state)]]
        if old_state.live and member.state.live and described != (member.metadata, member.endpoint):
            events.append(MetadataChanged(name=member.name, boot=member.boot, metadata=member.metadata))
        return events

    def confirm(self, name: GatewayName, testimony: SuspicionConfirmation, *, now_ns: int) -> list[Event]:
        """Add a witness to a suspicion. Return no event if it is a duplicate or there are enough."""
        member = self._members[name]
        if member.suspicion is None or not member.suspicion.confirm(testimony, now_ns=now_ns):
            return []
        self._accused.setdefault(testimony.witness, {})[name] = None
        return [_event(MemberChange.SUSPECTED, member)]

    def expel(self, name: GatewayName) -> list[Event]:
        """Remove a member, and refuse updates about it until it is readmitted."""
        self._expelled[name] = None
        if len(self._expelled) > self._settings.members_max:
            del self._expelled[next(iter(self._expelled))]
        member = self._members.get(name)
        if member is None:
            return []
        events = [_event(MemberChange.FAILED, member)] if member.state.live else []
        self._remove(name)
        self.disregard(name)
        return events

    def disregard(self, witness: GatewayName) -> None:
        """Withdraw the testimonies of a member that can no longer be a witness."""
        for name in self._accused.pop(witness, {}):
            suspicion = self._members[name].suspicion
            if suspicion is not None:
                suspicion.disregard(witness)

    def readmit(self, name: GatewayName) -> None:
        """Accept updates about an expelled member again."""
        self._expelled.pop(name, None)

    def expelled(self, name: GatewayName) -> bool:
        return name in self._expelled

    def forget(self, *, now_ns: int) -> tuple[GatewayName, ...]:
        """Drop members that failed or left long ago."""
        gone = tuple(
            member.name
            for state in (_FAILED, _LEFT)
            for member in self._by_state[state].values()
            if now_ns - member.since_ns >= self._settings.forget_ns
        )
        for name in gone:
            self._remove(name)
        return gone

    def _admit(self, update: Update, now_ns: int) -> list[Event]:
        if len(self) >= self._settings.members_max:
            oldest = self._oldest_dead()
            assert oldest is not None, "ruled REFUSE otherwise"
            self._remove(oldest.name)
        member = Member(
            name=update.member,
            boot=update.boot,
            incarnation=update.incarnation,
            state=update.state,
            endpoint=endpoint_of(update),
            metadata=update.metadata,
            since_ns=now_ns,
        )
        self._members[member.name] = member
        self._adopt(member, update, now_ns)
        return [_event(change, member) for change in TRANSITIONS[(None, member.state)]]

    def _adopt(self, member: Member, update: Update, now_ns: int) -> None:
        if update.state is not member.state or not update.state.live:
            member.since_ns = now_ns - update.age_s * SECOND_NS
        member.boot = update.boot
        member.incarnation = update.incarnation
        member.state = update.state
        if update.complete:
            member.endpoint = endpoint_of(update)
            member.metadata = update.metadata
            member.succeeds = update.succeeds
            member.identity = update.identity
            member.signature = update.signature
        if member.spoken_boot == member.boot:
            member.spoken_boot = None
        # A doubted declaration is settled once it is refuted by a higher incarnation, or accepted.
        if member.rumour is not None and claim_key(member.rumour) <= member.key:
            member.rumour = None
        self._clear_suspicion(member)
        if member.state is MemberState.SUSPECT:
            member.suspicion = Suspicion(testimony=update.evidence[0], now_ns=now_ns, settings=self._settings)
            for testimony in update.evidence[1:]:
                member.suspicion.confirm(testimony, now_ns=now_ns)
            for witness in member.suspicion.witnesses:
                self._accused.setdefault(witness, {})[member.name] = None
        member.evidence = update.evidence if member.state is MemberState.FAILED else ()
        for state, members in self._by_state.items():
            if state is member.state:
                members[member.name] = member
            else:
                members.pop(member.name, None)
        self.digest.set(member.name, member.boot, member.incarnation, member.state)

    def _clear_suspicion(self, member: Member) -> None:
        """Clear the member's suspicion and remove it from the index by witness."""
        for witness in () if member.suspicion is None else member.suspicion.witnesses:
            accused = self._accused.get(witness, {})
            accused.pop(member.name, None)
            if not accused:
                self._accused.pop(witness, None)
        member.suspicion = None

    def _remove(self, name: GatewayName) -> None:
        member = self._members.pop(name)
        self._clear_suspicion(member)
        del self._by_state[member.state][name]
        self.digest.discard(name)

    def _oldest_dead(self) -> Member | None:
        dead = (*self._by_state[_FAILED].values(), *self._by_state[_LEFT].values())
        return min(dead, key=lambda member: member.since_ns, default=None)


def _event(change: MemberChange, member: Member) -> Event:
    name, boot = member.name, member.boot
    match change:
        case MemberChange.JOINED:
            return MemberJoined(name=name, boot=boot)
        case MemberChange.SUSPECTED:
            witnesses = 0 if member.suspicion is None else len(member.suspicion.witnesses)
            return MemberSuspected(name=name, boot=boot, witnesses=witnesses)
        case MemberChange.REFUTED:
            return MemberRefuted(name=name, boot=boot)
        case MemberChange.FAILED:
            return MemberFailed(name=name, boot=boot)
        case MemberChange.LEFT:
            return MemberLeft(name=name, boot=boot)
