"""The messages between gateways about tickets: ticket keys, and clients found after a restart."""

from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.replication_messages import ListLength, RecordVersion
from gossipsa.core.model.ticket import TicketKey
from gossipsa.identifiers import U32, SentClient
from gossipsa.ipsec.security_association import IkeSpis, MessageId
from gossipsa.wire.codec import Value

PEER_KEYS_MAX = 64
_PEER_KEY_BYTES = 8


class AskForTicketKey(Value, frozen=True, tag=90):
    """Owner to a possible standby: requests a key with which to encrypt tickets for that standby.

    Repeated until answered, and again within an hour.
    """


class GiveTicketKey(Value, frozen=True, tag=91):
    """Response to `AskForTicketKey`. The key is valid only for the instance that requested it."""

    key: TicketKey
    lifetime_s: U32
    """For how long the sender can decrypt tickets under this key."""


class TicketClient(Value, frozen=True):
    """Describes a client so that a gateway that knows it under another client ID can recognise it."""

    version: RecordVersion
    ike_sa: IkeSpis
    next_message_id: MessageId
    """The message ID of the gateway's next request on that IKE_SA."""
    peer: Annotated[
        tuple[Annotated[bytes, Meta(min_length=_PEER_KEY_BYTES, max_length=_PEER_KEY_BYTES)], ...],
        Meta(max_length=PEER_KEYS_MAX),
    ]
    """One digest of the client's identities for each network behind it."""


class ReportAdopted(Value, frozen=True, tag=92):
    """Owner to all gateways, in a mesh without replicas: clients that the sender adopted from its IKE daemon
    after a restart. The receiver checks whether it has one of them too. Repeated until acknowledged."""

    clients: Annotated[tuple[TicketClient, ...], ListLength]


class AcknowledgeAdopted(Value, frozen=True, tag=93):
    """Response to `ReportAdopted`."""

    clients: Annotated[tuple[SentClient, ...], ListLength]
