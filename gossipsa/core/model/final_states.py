"""The messages with which a planned move of an address needs no exchange with its clients."""

from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.replication_messages import ListLength
from gossipsa.identifiers import U32, U64, Epoch, SentClient
from gossipsa.ipsec.security_association import CHILDREN_MAX, MessageId, Name
from gossipsa.wire.codec import Value


class KeyAge(Value, frozen=True):
    """The time since a CHILD_SA was negotiated."""

    outbound_spi: U32
    age_ms: U64


class FinalState(Value, frozen=True):
    """What the owner knows of a client that it releases with its service address."""

    client: SentClient
    epoch: Epoch
    sequence: U64
    """The first version of the record that has all that the client has negotiated."""
    digest: Annotated[bytes, Meta(max_length=8)]
    """Of that version, as in `Presumption`."""
    message_id: MessageId
    """The message ID that the client expects in the gateway's next request."""
    doubt: Name
    """Why the client's state may differ from that, for the log. Empty if the state is exact."""
    ike_age_ms: U64
    """The IKE_SA is at least this old."""
    key_ages: Annotated[tuple[KeyAge, ...], Meta(max_length=CHILDREN_MAX)]
    """The CHILD_SAs that are not listed have to be rekeyed."""


class TellFinalStates(Value, frozen=True, tag=121):
    """Owner to the gateway to which it has passed an address, ahead of the clients' `ReleaseRecords`."""

    states: Annotated[tuple[FinalState, ...], ListLength]


class AskForReleases(Value, frozen=True, tag=122):
    """New holder of an address to the former one: these clients await a response, so release them first."""

    clients: Annotated[tuple[SentClient, ...], ListLength]
