"""Connection tracking entries for tests."""

from ipaddress import ip_address

from gossipsa.core.model.flows import ICMP, ICMPV6, TCP, TCP_ESTABLISHED, Flow

_ECHO_TYPES = {ICMP: (8, 0), ICMPV6: (128, 129)}


def flow(
    source: object,
    destination: object,
    port: int = 40_000,
    *,
    protocol: int = TCP,
    snat: tuple[object, int] | None = None,
    dnat: object = None,
    mark: int = 0,
) -> Flow:
    """An answered flow to port 443. For ICMP, `port` is the identifier."""
    seen_as, seen_port = snat or (source, port)
    if protocol in _ECHO_TYPES:
        request, reply = _ECHO_TYPES[protocol]
        forth, back = (port, request << 8), (seen_port, reply << 8)
    else:
        forth, back = (port, 443), (443, seen_port)
    return Flow(
        original=_tuple(protocol, source, destination, forth),
        reply=_tuple(protocol, dnat or destination, seen_as, back),
        is_answered=True,
        tcp_state=TCP_ESTABLISHED if protocol == TCP else 0,
        mark=mark,
    )


def _tuple(protocol: int, source: object, destination: object, ports: tuple[int, int]) -> bytes:
    addresses = ip_address(str(source)).packed + ip_address(str(destination)).packed
    return bytes([protocol]) + addresses + b"".join(port.to_bytes(2) for port in ports)
