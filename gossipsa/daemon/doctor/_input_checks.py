"""Finds a firewall that keeps clients from a service address, although it admits the other gateways.

Drills come from a gateway, use UDP port 4500, and go to the standby's own address. A firewall may also admit
only known peers on purpose, so it counts as a problem only if another gateway of the address is more open.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address

from gossipsa.daemon.doctor._firewall_verdicts import Packet, may_pass
from gossipsa.daemon.doctor.firewall_rules import FirewallHook
from gossipsa.examination import Check, Finding, GatewayDigest, problem
from gossipsa.identifiers import Endpoint, IpAddress

_STRANGERS = {4: ip_address("192.88.99.77"), 6: ip_address("2001:2::77")}
"""Global addresses that no real host has (RFC 7526, RFC 5180), so that no rule names them."""


def closed_ports(
    hooks: Sequence[FirewallHook], interfaces: Mapping[IpAddress, str], ports: Iterable[int]
) -> dict[str, tuple[str, ...]]:
    """`GatewayDigest.closed`. `interfaces` has the link by which each service address's clients arrive."""
    kinds = {**{f"UDP port {port}": ("udp", port) for port in ports if port}, "ESP": ("esp", 0)}
    return {
        str(address): tuple(
            name
            for name, (protocol, port) in kinds.items()
            if not may_pass(
                hooks, Packet(_STRANGERS[address.version], Endpoint(address, port), protocol, link)
            )
        )
        for address, link in interfaces.items()
    }


def compare_closed_ports(gateways: Mapping[str, GatewayDigest]) -> Iterator[Finding]:
    """Report each gateway that drops what another gateway of the same service address may admit."""
    for name, digest in gateways.items():
        for address, closed in digest.closed.items():
            for other, theirs in gateways.items():
                if only_here := [each for each in closed if each not in theirs.closed.get(address, closed)]:
                    yield problem(
                        Check.PORTS,
                        f"its firewall drops {' and '.join(only_here)} from clients to {address}, unlike "
                        f"that of {other}: they cannot connect to it, or have no traffic there",
                        "give both gateways the same input rules",
                        gateway=name,
                    )
                    break
