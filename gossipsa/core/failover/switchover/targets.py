"""Where a stop moves clients and service addresses. The drain and its prediction both use these rules."""

from gossipsa.core.model.members import Members, is_current
from gossipsa.identifiers import GatewayInstance
from gossipsa.status import AddressStatus


def is_target(peers: Members, standby: GatewayInstance) -> bool:
    """True if a planned move may go to this instance. A takeover asks less: it may be draining."""
    name = standby.gateway
    return peers.takes_clients(name) and peers.is_healthy_enough(name) and is_current(peers, standby)


def address_target(held: AddressStatus) -> str | None:
    """The first standby of an address among those that could serve most of its clients."""
    return max(held.takers, key=lambda name: held.kept.get(name, 0), default=None)
