"""The NAT in front of one client."""

from dataclasses import dataclass, field

from gossipsa.identifiers import IpAddress
from sim.engine.virtual_clock import SECOND_NS

KEEPALIVE = b"\xff"
"""RFC 3948 section 2.3."""
KEEPALIVE_NS = 20 * SECOND_NS


@dataclass(slots=True)
class NatMapping:
    """One public port, which admits packets only from addresses to which the client has sent through it."""

    peers: set[IpAddress] = field(default_factory=set)
    is_announced: bool = True
    """False until the client has sent ESP through a new port. Until then, no gateway can know the port."""
