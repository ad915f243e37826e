"""The messages between gateways about service addresses."""

from enum import IntEnum
from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import U16, U32, Epoch, GatewayInstance, IpAddress, SentName
from gossipsa.wire.codec import Value

ADDRESSES_MAX = 64
"""The maximum length of each list in `TellAddresses`."""
_INHERITED_MAX = 16_384
STANDBYS_MAX = 16


class HoldReason(IntEnum):
    """Why a gateway holds an address."""

    HOME = 1
    """This gateway is the address's home gateway."""
    TAKEN = 2
    """The previous holder died."""
    PASSED = 3
    """The previous holder passed the address on."""
    FOUND = 4
    """The address was on the host when gossipsa started."""


class Reach(IntEnum):
    """See `AddressStatus.reach`."""

    CHECKING = 1
    UNCHECKED = 2
    ANSWERS = 3
    DOUBTED = 4
    SILENT = 5


class ProbedMove(IntEnum):
    """Why a holder is passing an address on, if failed probes are the cause."""

    NONE = 0
    TRIAL = 1
    """The next holder returns it if it cannot be reached there either."""
    RETURN = 2


class Probing(Value, frozen=True):
    """The holder's request for probes, and what it knows about the path to its address."""

    reach: Reach
    probers: Annotated[tuple[SentName, ...], Meta(max_length=STANDBYS_MAX)]
    witnesses: Annotated[tuple[SentName, ...], Meta(max_length=STANDBYS_MAX)]
    """The probers that have got through before."""
    idle_s: U32
    """The time since a client's last authentic packet."""
    failed_at: Annotated[tuple[GatewayInstance, ...], Meta(max_length=STANDBYS_MAX)]
    """The earlier holders at which the address was silent, unlike at their successors."""
    move: ProbedMove = ProbedMove.NONE


class AddressClaim(Value, frozen=True):
    """A service address that the sender holds."""

    address: IpAddress
    epoch: Epoch
    """Decides between two holders: the higher epoch keeps the address."""
    reason: HoldReason
    held_s: U32
    """For how many seconds the sender has held the address."""
    standbys: Annotated[tuple[SentName, ...], Meta(max_length=STANDBYS_MAX)] = ()
    """The standbys, in the order in which they take the address over."""
    pinned: bool = False
    """True if the operator has pinned the address to the sender until that gateway dies."""
    used: bool = False
    """True if the sender serves clients at the address."""
    probing: Probing | None = None


class AddressNetwork(Value, frozen=True):
    """A network, or a single address."""

    address: IpAddress
    prefix_bits: Annotated[int, Meta(ge=0, le=128)]


class GroupObstacle(Value, frozen=True):
    """Why a gateway could not place a whole address group."""

    reason: Annotated[str, Meta(max_length=255)]
    """For operators."""
    is_total: bool = False
    """True if it could not even add the first address, and so is no standby."""


class GroupReport(Value, frozen=True):
    """An address group that the sender is configured to hold."""

    addresses: Annotated[tuple[IpAddress, ...], Meta(min_length=1, max_length=ADDRESSES_MAX)]
    """Without link-local addresses. The first stands for the group in the sender's messages."""
    obstacle: GroupObstacle | None = None


class TellAddresses(Value, frozen=True, tag=70, omit_defaults=True):
    """The sender's complete state of service addresses. It replaces the previous message."""

    held: Annotated[tuple[AddressClaim, ...], Meta(max_length=ADDRESSES_MAX)]
    homes: Annotated[tuple[IpAddress, ...], Meta(max_length=ADDRESSES_MAX)]
    """The addresses whose home gateway is the sender (`[addresses] own`)."""
    takes: Annotated[tuple[AddressNetwork, ...], Meta(max_length=ADDRESSES_MAX)]
    """The networks for whose addresses the sender is a standby (`[addresses] takes`)."""
    groups: Annotated[tuple[GroupReport, ...], Meta(max_length=ADDRESSES_MAX)] = ()
    """The sender's groups, and the single addresses that it could not add."""
    more_held: Annotated[tuple[AddressClaim, ...], Meta(max_length=_INHERITED_MAX)] = ()
    """Continues `held`: a survivor has the addresses of several gateways."""
    more_groups: Annotated[tuple[GroupReport, ...], Meta(max_length=_INHERITED_MAX)] = ()
    """Continues `groups`."""


class AskForAddress(Value, frozen=True, tag=71):
    """Standby to the other standbys: liveness probes to this address and its holder are unanswered. Asks for
    their consent to take the address."""

    address: IpAddress
    epoch: Epoch
    """The epoch under which the sender will hold the address."""
    holder: SentName
    """The holder that the sender considers dead."""


class AddressVerdict(IntEnum):
    """The answer to `AskForAddress`."""

    GRANTED = 1
    """The holder does not answer the sender either, and the sender leaves the address to the requester."""
    HOLDER_ANSWERS = 2
    """The holder's IKE daemon answers, so the address must not be taken."""
    OUTBID = 3
    """The sender knows a higher epoch, or is taking the address itself."""


class AnswerForAddress(Value, frozen=True, tag=72):
    """Response to `AskForAddress`."""

    address: IpAddress
    epoch: Epoch
    """The epoch in the request."""
    verdict: AddressVerdict
    known: Epoch
    """The highest epoch that the sender knows for the address."""


class GiveUpAddress(Value, frozen=True, tag=73):
    """Standby to the other standbys: the sender failed to take the address, so the next standby may try."""

    address: IpAddress
    epoch: Epoch


class PassAddress(Value, frozen=True, tag=74):
    """Holder to a standby: the sender has released the address and its clients. The receiver takes them."""

    address: IpAddress
    epoch: Epoch
    """The epoch under which the sender held the address."""


class ReportProbes(Value, frozen=True, tag=124):
    """Prober to holder: what the probes of an address cannot show, or could show only in a forgeable way."""

    address: IpAddress
    epoch: Epoch
    """That of the holder's claim."""
    has_echo: bool
    is_hindered: bool
    """True if the sender's own host has dropped probes or echoes."""
    tested_port: U16
    """The port of the sender's own address at which a test has just arrived, or 0."""


type AddressMessage = (
    ReportProbes | TellAddresses | AskForAddress | AnswerForAddress | GiveUpAddress | PassAddress
)
