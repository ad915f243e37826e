"""A client that this gateway owns: all that it knows of it, in one object.

`OwnedRecord` has the record, which replicas get, and four regions, each for one question:

    copies        what has each replica of the record?
    installed     what have IKE daemon and kernel of the client?
    whereabouts   is it here, and who else may have it?
    ike_window    which requests do client and IKE daemon expect of each other?

They belong to the ownership, over all epochs of ours, and end with it: nobody has to forget anything of a
client that is gone.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

import msgspec

from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, Holder
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.replication.messages import Amendment, LaneGrant, RecordVersion
from gossipsa.replication.obstacles import Obstacle
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.sent_request import SentRequest

_NONE_IN_USE: Mapping[int, NumberRange] = MappingProxyType({})
_NO_REFUSALS: Mapping[Holder, str] = MappingProxyType({})


class Copy(msgspec.Struct, gc=False):
    """What one replica has of one record: sequence numbers of the record, 0 for none."""

    acknowledged: int = 0
    sent: int = 0
    grants: tuple[LaneGrant, ...] = ()
    """One for each key, those of no lanes too."""
    has_lanes: bool = False
    """True if it had a copy under the epoch before, and so lanes of the keys there were."""


class Installed(msgspec.Struct, gc=False):
    """What IKE daemon and kernel have of a client."""

    found_ns: int | None = None
    """When it was adopted from an earlier boot of ours, if it was."""
    found_expecting: SentRequest | None = None
    """What the IKE daemon waited for then, if it had taken the client over: it may never have answered it."""
    is_lost: bool = False
    """True if neither of them serves it any more."""
    in_use: Mapping[int, NumberRange] = _NONE_IN_USE
    """By outbound SPI, numbers in the shared region that we may have sent."""
    unusable: frozenset[int] = frozenset()
    """Outbound SPIs of keys of which we have no number: nothing is sent before they are replaced."""


class Rival(msgspec.Struct, frozen=True):
    """Who else owns a client, or claims it, and under which epoch."""

    gateway: GatewayName
    epoch: Epoch
    obeyed: SentRequest | None = None
    """`ClientRecord.obeyed`, if it is known."""
    connection: RecordVersion | None = None
    """Its record, if that is under another id: the client connected anew, here or there."""
    is_same: bool = False
    """That record is of our IKE_SA: its gateway found the client with the IKE daemon when no copy was left,
    and gave it another id. The two cannot live beside each other."""

    @property
    def holder(self) -> Holder:
        return Holder(self.gateway, self.epoch.boot)


class Contest(msgspec.Struct, frozen=True):
    """Another gateway owns the client too, and it has yet to decide."""

    rival: Rival
    since_ns: int


class Whereabouts(msgspec.Struct, gc=False):
    """Whether a client is here, and who else may have it."""

    heard_ns: int | None = None
    """When it last proved that it speaks to us: by authentic ESP or IKE."""
    heard_at: tuple[Endpoint, Endpoint] | None = None
    """From where it spoke last, to us or to another gateway, and where its record had it then."""
    contest: Contest | None = None
    heard_beside: ClientId | None = None
    """Another gateway's connection of the same peer, in spite of which this one was heard here."""
    older: frozenset[ClientId] = frozenset()
    """Connections of its peer that were known when it connected here."""
    beside: frozenset[ClientId] = frozenset()
    """Other connections of its peer that its former gateway had when it fell silent."""
    taken: ClientRecord | None = None
    """The record as it was taken from its former owner, who may have SAs of it still."""
    former: Holder | None = None
    """That owner, until it tells the last numbers of its kernel."""
    called_ns: int = 0
    """When it was last told to stay here."""
    stayed_ns: int | None = None
    """When it last stayed though it was to be moved."""


class IkeWindow(msgspec.Struct, gc=False):
    """The message IDs that client and IKE daemon expect, since another gateway had the client: see
    `takeover/ike_window.py`."""

    ike_sa: IkeSpis
    first_asked: int | None = None
    """Of the first request of an IKE daemon that was started anew, until the client answers it."""
    is_found: bool = False
    """True if that IKE daemon went on, and we began anew: nobody knows what the client has yet to take."""
    made_up_ns: int | None = None
    """When such a client was sent what it may have missed, until it answers the IKE daemon."""
    answered: int = 0
    """The client has answered all that the IKE daemon asked below this one."""
    expected: int | None = None
    """What the IKE daemon waits for by the record; None once it has taken a request of the client."""
    ignored: int | None = None
    """Of the client's last request that it did not wait for, until it takes that."""
    told_ns: int = 0
    """When it will have told what it is asking the client now."""

    @property
    def has_question(self) -> bool:
        """True if the client waits for an answer that it will get on this IKE_SA alone."""
        return self.ignored is not None

    def taken_below(self, message_id: int) -> bool:
        """The IKE daemon waits for that one now. True if it has just taken what it had ignored."""
        if message_id == self.expected:
            return False
        self.expected = None
        if self.ignored is None or self.ignored >= message_id:
            return False
        self.ignored = None
        return True

    @property
    def first_unanswered(self) -> int:
        """Answers to earlier requests say nothing new."""
        return self.answered if self.first_asked is None else min(self.first_asked, self.answered)


class OwnedRecord(msgspec.Struct, gc=False):
    """One client. There may be very many: nothing in it can be part of a cycle."""

    record: ClientRecord

    shard: int
    placed_in: int
    """The shard whose replicas keep its copies: its own, or that of another connection of the same peer."""
    since: int
    """The sequence number since which nothing but the replicas and message IDs has changed."""
    copies: dict[Holder, Copy]
    former: tuple[GatewayName, ...] = ()
    """Gateways that owned or kept it before, and may not know who owns it now."""
    refusals: Mapping[Holder, str] = _NO_REFUSALS
    """Who could not take the client over, and why: replicas, and others that were tried."""

    installed: Installed = msgspec.field(default_factory=Installed)
    whereabouts: Whereabouts = msgspec.field(default_factory=Whereabouts)
    ike_window: IkeWindow | None = None
    """None for a client that nobody else had, or that was always in step."""

    @property
    def is_copied(self) -> bool:
        """True if every replica has acknowledged it under its present epoch, in whatever version."""
        return bool(self.copies) and all(copy.acknowledged for copy in self.copies.values())

    @property
    def is_asked(self) -> bool:
        """True if the IKE daemon is known to wait for an answer of the client."""
        window, ike_sa = self.ike_window, self.record.state.ike_sa
        return (
            window is not None
            and window.ike_sa == ike_sa.spis
            and ike_sa.message_id_initiator > window.answered
        )

    @property
    def remote(self) -> Endpoint:
        """Where the client hears us. One that has roamed is there before the IKE daemon knows: it may be
        waiting for an answer, or ignored."""
        known, heard_at = self.record.state.ike_sa.remote, self.whereabouts.heard_at
        return heard_at[0] if heard_at is not None and heard_at[1] == known else known

    def note_heard_at(self, source: Endpoint) -> None:
        """It counts until the IKE daemon tells of another address."""
        self.whereabouts.heard_at = (source, self.record.state.ike_sa.remote)

    def acknowledged_by(self) -> tuple[Holder, ...]:
        """Who has its latest version."""
        sequence = self.record.sequence
        return tuple(holder for holder, copy in self.copies.items() if copy.acknowledged == sequence)

    def takers(self) -> tuple[Holder, ...]:
        """Who has its latest version, and could take the client over."""
        return tuple(holder for holder in self.acknowledged_by() if holder not in self.refusals)

    def usable_copies(self) -> int:
        """How many could take the client over with its latest version."""
        if self.refusals:
            return len(self.takers())
        return [copy.acknowledged for copy in self.copies.values()].count(self.record.sequence)

    def obstacle(self) -> Obstacle | None:
        """Why the client cannot be moved: what the first of its replicas says, if all of them refuse it. None
        if it can be moved, or if that is yet to be found out."""
        if not self.refusals or not self.copies or not all(holder in self.refusals for holder in self.copies):
            return None
        first = next(holder for holder in self.record.replicas if holder in self.copies)
        return Obstacle.of(self.refusals[first])

    def amendment(self) -> Amendment:
        """All that is new to a replica that has it in version `since` or a later one."""
        record = self.record
        ike_sa = record.state.ike_sa
        return Amendment(
            client=record.client,
            epoch=record.epoch,
            sequence=record.sequence,
            since=self.since,
            message_id_initiator=ike_sa.message_id_initiator,
            message_id_responder=ike_sa.message_id_responder,
        )
