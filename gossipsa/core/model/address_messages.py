"""What gateways say to each other about service addresses."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar

from msgspec import Meta

from gossipsa.identifiers import U32, Epoch, IpAddress, SentName
from gossipsa.wire.codec import Value

ADDRESSES_MAX = 64
"""Held by one gateway, belonging to it, or networks from which it takes some."""
TAKERS_MAX = 16


class HoldReason(IntEnum):
    """Why a gateway holds an address."""

    HOME = 1
    """It belongs there."""
    TAKEN = 2
    """The gateway that held it died."""
    PASSED = 3
    """The gateway that held it passed it on."""
    FOUND = 4
    """The host had it when gossipsa started."""


class AddressClaim(Value, frozen=True):
    """A service address that the sender holds."""

    address: IpAddress
    epoch: Epoch
    """Decides between two holders: the higher epoch keeps the address."""
    reason: HoldReason
    held_s: U32
    """For how many seconds the sender has held the address."""
    takers: Annotated[tuple[SentName, ...], Meta(max_length=TAKERS_MAX)] = ()
    """The standbys, in the order in which they take the address over."""
    pinned: bool = False
    """True if the operator has pinned the address to the sender until that gateway dies."""
    used: bool = False
    """True if the sender serves clients at the address."""


class AddressNetwork(Value, frozen=True):
    """A network, or a single address."""

    address: IpAddress
    prefix_bits: Annotated[int, Meta(ge=0, le=128)]


class TellAddresses(Value, frozen=True, tag=70):
    """The sender's complete state of service addresses. It replaces the previous message."""

    NEW_AT: ClassVar[int] = 2

    held: Annotated[tuple[AddressClaim, ...], Meta(max_length=ADDRESSES_MAX)]
    homes: Annotated[tuple[IpAddress, ...], Meta(max_length=ADDRESSES_MAX)]
    """The addresses whose home gateway is the sender (`[addresses] own`)."""
    takes: Annotated[tuple[AddressNetwork, ...], Meta(max_length=ADDRESSES_MAX)]
    """The networks for whose addresses the sender is a standby (`[addresses] takes`)."""


class AskForAddress(Value, frozen=True, tag=71):
    """Standby to the other standbys: liveness probes to this address and its holder are unanswered. Asks for
    their consent to take the address."""

    NEW_AT: ClassVar[int] = 2

    address: IpAddress
    epoch: Epoch
    """The epoch under which the sender will hold the address."""
    holder: SentName
    """The holder that the sender considers dead."""


class AddressVerdict(IntEnum):
    """Answer to the question for an address."""

    GRANTED = 1
    """Nobody answers, and I leave it to you."""
    HOLDER_ANSWERS = 2
    """Its IKE daemon lives: nobody may take it."""
    OUTBID = 3
    """I know of a higher epoch, or take it myself."""


class AnswerForAddress(Value, frozen=True, tag=72):
    """Response to `AskForAddress`."""

    NEW_AT: ClassVar[int] = 2

    address: IpAddress
    epoch: Epoch
    """The epoch in the request."""
    verdict: AddressVerdict
    known: Epoch
    """The highest epoch that the sender knows for the address."""


class GiveUpAddress(Value, frozen=True, tag=73):
    """Standby to the other standbys: the sender failed to take the address, so the next standby may try."""

    NEW_AT: ClassVar[int] = 2

    address: IpAddress
    epoch: Epoch


class PassAddress(Value, frozen=True, tag=74):
    """Holder to a standby: the sender has released the address and its clients. The receiver takes them."""

    NEW_AT: ClassVar[int] = 2

    address: IpAddress
    epoch: Epoch
    """The epoch under which the sender held the address."""


AddressMessage = TellAddresses | AskForAddress | AnswerForAddress | GiveUpAddress | PassAddress
