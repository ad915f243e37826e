"""The messages between gateways about the ownership of clients: claims, announcements and switchovers."""

from enum import IntEnum
from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.presumption import Presumption
from gossipsa.core.model.record import ClientRecord, Sequence
from gossipsa.core.model.replication_messages import CounterUpdate, ListLength, RecordVersion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import U32, U64, Endpoint, Epoch, IpAddress, SentClient, SentName
from gossipsa.ipsec.security_association import CHILDREN_MAX, IkeSpis, MessageId
from gossipsa.wire.codec import Value

RELAYED_BYTES_MAX = 1_280
GROUP_CLIENTS_MAX = 2_048


class CeilingClaim(Value, frozen=True):
    """The highest sequence number that the claiming standby will send under one key."""

    outbound_spi: U32
    ceiling: U64


class ClientClaim(Value, frozen=True):
    """The claim for one client."""

    client: SentClient
    epoch: Epoch
    """The epoch under which the standby will own the client."""
    ceilings: Annotated[tuple[CeilingClaim, ...], Meta(max_length=CHILDREN_MAX)]


class Claim(Value, frozen=True, tag=6):
    """Standby to the other replicas: asks for their consent to take these clients over."""

    owner: SentName
    """The owner that the sender considers dead."""
    claims: Annotated[tuple[ClientClaim, ...], ListLength]


class ClaimVerdict(IntEnum):
    """The answer to the claim for one client."""

    GRANTED = 1
    """The sender will not claim a lower epoch, and has recorded the ceilings."""
    OWNER_ALIVE = 2
    """The sender is the owner, or still hears from it. The claimant must wait."""
    OUTBID = 3
    """The sender knows a higher epoch, or its own takeover is already past the claim."""


class ClaimAnswer(Value, frozen=True):
    """The answer to the claim for one client."""

    client: SentClient
    claimed: Epoch
    verdict: ClaimVerdict
    known: Epoch
    """The highest epoch that the sender knows for the client."""


class AnswerClaims(Value, frozen=True, tag=7):
    """Response to `Claim`."""

    answers: Annotated[tuple[ClaimAnswer, ...], ListLength]


class ClaimGroup(Value, frozen=True, tag=102):
    """Standby to the other replicas: one claim for many clients, under the epoch that follows `base`."""

    number: U64
    """Identifies this message in `AnswerGroupClaim`."""
    owner: SentName
    base: Epoch
    """The owner's epoch of all these clients."""
    ceiling: U64
    """The highest sequence number that the sender will use under any of their keys."""
    is_released: bool
    """True if the owner has released the clients or passed their address on, and so may be alive."""
    clients: Annotated[tuple[SentClient, ...], Meta(max_length=GROUP_CLIENTS_MAX)]


class AnswerGroupClaim(Value, frozen=True, tag=103):
    """Response to `ClaimGroup`."""

    number: U64
    is_owner_alive: bool
    """True if the sender still hears from the owner, and grants nothing."""
    exceptions: Annotated[tuple[SentClient, ...], Meta(max_length=GROUP_CLIENTS_MAX)]
    """The clients that must be claimed singly. The others are granted."""


class EndClaims(Value, frozen=True, tag=8):
    """Standby to the other replicas: these clients did not answer the redirect, so the next standby may
    try."""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]


class Ownership(Value, frozen=True):
    """The owner of a client, and the epoch of that ownership."""

    client: SentClient
    owner: SentName
    epoch: Epoch
    last_confirmed: SentRequest | None = None
    """`ClientRecord.last_confirmed`, if known: when the client last confirmed this owner, as an IKE message
    ID."""
    connection: RecordVersion | None = None
    """The owner's record, if that has another client ID because the client reconnected."""
    ike_sa: IkeSpis | None = None
    """The IKE_SA of `connection`. It is the receiver's own if the owner found the client without a record."""
    presumed: Presumption | None = None
    """`ClientRecord.presumed`."""
    is_unproven: bool = False
    """True if nothing shows that `connection` is in use, or is newer than the receiver's."""

    @classmethod
    def of(cls, record: ClientRecord) -> Ownership:
        """Return the ownership that a record states."""
        return cls(
            client=record.client,
            owner=record.owner,
            epoch=record.epoch,
            last_confirmed=record.last_confirmed,
            presumed=record.presumed,
        )

    @classmethod
    def under_another_id(
        cls, old: RecordVersion, record: ClientRecord, *, is_unproven: bool = False
    ) -> Ownership:
        """Return the ownership of `record` for a former owner that knows the client only by the ID in
        `old`."""
        return cls(
            client=old.client,
            owner=record.owner,
            epoch=Epoch.above(old.epoch.counter, record.epoch.boot),
            last_confirmed=record.last_confirmed,
            presumed=record.presumed,
            connection=RecordVersion.of(record),
            ike_sa=record.state.ike_sa.spis,
            is_unproven=is_unproven,
        )


class AnnounceOwnership(Value, frozen=True, tag=9):
    """Owner to former owners and rivals: states who owns these clients. Repeated until acknowledged."""

    ownerships: Annotated[tuple[Ownership, ...], ListLength]


class AcknowledgeOwnership(Value, frozen=True, tag=10):
    """Response to `AnnounceOwnership`: the sender has accepted these ownerships."""

    ownerships: Annotated[tuple[Ownership, ...], ListLength]


class CorrectPresumption(Value, frozen=True, tag=110):
    """To a presumed owner, instead of an acknowledgement: its copy is stale."""

    client: SentClient
    epoch: Epoch
    """The epoch of the presumed ownership."""
    newer: ClientRecord | None
    """The sender's copy, or nil if the session has ended at the sender."""


class EntrustRecord(Value, frozen=True, tag=111):
    """Standby to any gateway: keep this record of a client without an owner, and try to take it over."""

    record: ClientRecord
    """Its replicas are the instances that have it now, including the receiver."""
    is_released: bool
    """True if the owner has released the client, and so may be alive."""
    remaining_s: U32
    """When to give the client up."""


class Offer(Value, frozen=True):
    """A client to be switched over, and the version of its record that the target must have."""

    client: SentClient
    epoch: Epoch
    sequence: Sequence


class OfferClients(Value, frozen=True, tag=30):
    """Owner to replica: asks it to take these clients over in a switchover. Repeated until answered."""

    offers: Annotated[tuple[Offer, ...], ListLength]


class OfferOutcome(IntEnum):
    """The state of an offer at its target."""

    ACCEPTED = 1
    """The target is installing and redirecting the client."""
    REFUSED = 2
    """The target declined, and has done nothing."""
    GAVE_UP = 3
    """The client did not answer, and the target has removed its SAs. Also sent without an offer, by a standby
    that leaves the client to a live owner, or by a gateway that receives the client's packets."""
    SERVING = 4
    """The client answered, and the target carries its traffic. The former owner can delete its SAs."""
    REDIRECTED = 5
    """Sent without an offer: a standby redirected the client before it learned that the owner is alive. The
    client's answer decides, and the result follows as GAVE_UP or `AnnounceOwnership`."""


class OfferAnswer(Value, frozen=True):
    """The state of the switchover of one client."""

    client: SentClient
    epoch: Epoch
    """The epoch in the offer."""
    outcome: OfferOutcome
    next_message_id: MessageId = 0
    """With GAVE_UP or CALLED: the message ID that the client expects next from its gateway, if known."""
    remote: Endpoint | None = None
    """With GAVE_UP: the client's endpoint, if the sender receives packets from it."""


class AnswerOffers(Value, frozen=True, tag=31):
    """Target to owner: the progress of a switchover. Success is reported with `AnnounceOwnership`."""

    answers: Annotated[tuple[OfferAnswer, ...], ListLength]


class CloseWindows(Value, frozen=True, tag=32):
    """To the owner: the last sequence numbers that the sender received, to update the owner's replay windows.
    Sent by a former owner, or by a standby that held the service address."""

    updates: Annotated[tuple[CounterUpdate, ...], ListLength]


class ReportRedirects(Value, frozen=True, tag=34):
    """To an owner: an earlier instance of the sender declared the owner dead, and may have redirected its
    clients."""


class RelayRequest(Value, frozen=True, tag=101):
    """To the replicas of a client without an owner: an IKE request that came from a new address."""

    source: Endpoint
    data: Annotated[bytes, Meta(max_length=RELAYED_BYTES_MAX)]
    """The message without the non-ESP marker. The sender need not have authenticated it."""


class AskImports(Value, frozen=True, tag=104):
    """Former owner to the gateways that may have its clients: has your IKE daemon imported them?"""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]
    """The sender's last version of each record."""


class TellImports(Value, frozen=True, tag=105):
    """The answer to `AskImports`. It repeats the versions asked about, except for moves in progress."""

    imported: Annotated[tuple[RecordVersion, ...], ListLength]
    """The sender owns these clients under a higher epoch, and its IKE daemon answers them."""
    unknown: Annotated[tuple[RecordVersion, ...], ListLength]
    """The sender has no record of these clients."""


class HeldAddress(Value, frozen=True):
    """A virtual IP in use, with a digest of its client's identities."""

    address: IpAddress
    peer: bytes


class HoldAddresses(Value, frozen=True, tag=33):
    """Owner to the home gateway of moved clients: do not lease these virtual IPs to other clients."""

    held: tuple[HeldAddress, ...]
    first: bool
    """True in the first message of a list. The list replaces the sender's previous list."""
