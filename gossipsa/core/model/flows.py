"""Flows: the connection tracking entries of clients, and the messages that replicate them.

The manual calls a flow a connection. In the code, that word already means an IKE connection.

A flow's two tuples are packed into bytes, because a gateway handles thousands of flows a second:

    protocol (1) | source (4 or 16) | destination (4 or 16) | source port (2) | destination port (2)

For ICMP, the identifier takes the place of the source port, and type and code that of the destination port.
"""

from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import U32, U64, Epoch, SentClient
from gossipsa.wire.codec import Value

ICMP, TCP, UDP, ICMPV6 = 1, 6, 17, 58
TCP_ESTABLISHED, TCP_FIN_WAIT, TCP_CLOSE_WAIT = 3, 4, 5
IPV4_TUPLE_BYTES, IPV6_TUPLE_BYTES = 13, 37
FLOWS_A_MESSAGE_MAX = 1_024
"""About 40 kB for IPv4, and a few milliseconds of work for the replica."""

_PROTOCOLS = {IPV4_TUPLE_BYTES: (TCP, UDP, ICMP), IPV6_TUPLE_BYTES: (TCP, UDP, ICMPV6)}
_OPEN_TCP_STATES = (TCP_ESTABLISHED, TCP_FIN_WAIT, TCP_CLOSE_WAIT)

FlowTuple = Annotated[bytes, Meta(min_length=IPV4_TUPLE_BYTES, max_length=IPV6_TUPLE_BYTES)]


class Flow(Value, frozen=True):
    """One connection tracking entry."""

    original: FlowTuple
    """The first packet, before NAT: protocol (1 byte), source and destination address (4 or 16 each), source
    and destination port (2 each). ICMP has its identifier, type and code in place of the ports."""
    reply: FlowTuple
    """A reply as it arrives, in the same form. With NAT, it is not the mirror image of `original`."""
    is_answered: bool
    """True once a reply has been seen."""
    tcp_state: Annotated[int, Meta(ge=0, le=255)]
    """Linux's TCP state: 3 is ESTABLISHED, 4 is FIN_WAIT and 5 is CLOSE_WAIT. 0 for other protocols."""
    mark: U32
    """The connection mark."""

    @property
    def is_open(self) -> bool:
        """True if the entry is well-formed, has a supported protocol, and can still carry data."""
        protocol, size = self.original[0], len(self.original)
        return (
            protocol in _PROTOCOLS.get(size, ())
            and len(self.reply) == size
            and self.reply[0] == protocol
            and (protocol != TCP or self.tcp_state in _OPEN_TCP_STATES)
        )


def addresses_of(packed: bytes) -> tuple[bytes, bytes]:
    """Return the source and the destination address of a tuple."""
    if len(packed) == IPV4_TUPLE_BYTES:
        return packed[1:5], packed[5:9]
    return packed[1:17], packed[17:33]


def source_of(packed: bytes) -> bytes:
    """Return the source address of a tuple."""
    return packed[1:5] if len(packed) == IPV4_TUPLE_BYTES else packed[1:17]


class FlowUpdate(Value, frozen=True):
    """Changes to the connection tracking entries of one client."""

    client: SentClient
    epoch: Epoch
    replaces: bool
    """True if the replica must first forget all entries of the client."""
    flows: Annotated[tuple[Flow, ...], Meta(max_length=FLOWS_A_MESSAGE_MAX)]
    """New and changed entries."""
    ended: Annotated[tuple[FlowTuple, ...], Meta(max_length=FLOWS_A_MESSAGE_MAX)]
    """The original tuples of entries that have ended."""


class UpdateFlows(Value, frozen=True, tag=112):
    """Owner to replica: changes to clients' connection tracking entries. Only one is in flight at a time."""

    number: U64
    """Identifies this message in `AcknowledgeFlows`."""
    updates: Annotated[tuple[FlowUpdate, ...], Meta(max_length=FLOWS_A_MESSAGE_MAX)]


class AcknowledgeFlows(Value, frozen=True, tag=113):
    """Replica to owner: the `UpdateFlows` message with this number was processed."""

    number: U64
    incomplete: Annotated[tuple[SentClient, ...], Meta(max_length=FLOWS_A_MESSAGE_MAX)] = ()
    """The clients whose earlier updates the replica lacks. The owner sends all their entries again."""
