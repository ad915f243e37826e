from gossipsa._released._calls import accept_first_as
from gossipsa.backends.kernel.xfrm._routing.routes import Routes, decode_own_route
from gossipsa.identifiers import IpAddress

accept_first_as(Routes, "delete", "addresses")


def decode_host_route(
    buffer: bytes | bytearray | memoryview, start: int, end: int, *, protocol: int, table: int
) -> IpAddress | None:
    """Decode a route of a dump. None unless it is a host route of this protocol and table."""
    destination = decode_own_route(buffer, start, end, protocol=protocol, table=table)
    return destination if isinstance(destination, IpAddress) else None
