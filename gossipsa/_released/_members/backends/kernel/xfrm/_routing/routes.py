from gossipsa.backends._netlink.addresses import decode_address
from gossipsa.backends._netlink.routes import RTM_GETROUTE as RTM_GETROUTE
from gossipsa.backends._netlink.routes import decode_route
from gossipsa.backends.kernel.covering_network import destination_of


def decode_default_interface(buffer, start, end):
    """Decode a `tells_route` lookup. Returns the interface if a default route matched, otherwise 0."""
    route = decode_route(buffer, start, end)
    return 0 if route.destination.prefixlen else route.interface


def decode_own_route(buffer, start, end, *, protocol, table):
    """Decode a route of a dump. None if it is not of this protocol and table."""
    route = decode_route(buffer, start, end)
    is_own = route.destination.prefixlen and (route.protocol, route.table) == (protocol, table)
    return destination_of(route.destination) if is_own else None


def decode_attached_network(buffer, start, end):
    """Decode an RTM_NEWADDR message into the address's network. Returns None if it has no address."""
    entry = decode_address(buffer, start, end)
    return entry and entry.network
