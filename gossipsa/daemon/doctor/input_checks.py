"""Finds a firewall that keeps clients from a service address, although it admits the other gateways.

Drills come from a gateway, use UDP port 4500, and go to the standby's own address. A firewall may also admit
only known peers on purpose, so it counts as a problem only if another gateway of the address is more open.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address

from gossipsa.daemon.doctor.firewall_rules import FirewallHook
from gossipsa.daemon.doctor.firewall_verdicts import Packet, may_pass
from gossipsa.daemon.finding_codes import Code, acknowledgement
from gossipsa.findings import Check, Finding, GatewayDigest, problem, warning
from gossipsa.identifiers import Endpoint, IpAddress

_ITEM = "input rules"
_STRANGERS = {4: ip_address("192.88.99.77"), 6: ip_address("2001:2::77")}
"""Global addresses that no real host has (RFC 7526, RFC 5180), so that no rule names them."""


def closed_ports(
    hooks: Sequence[FirewallHook],
    interfaces: Mapping[IpAddress, str],
    ports: Iterable[int],
    *,
    only_understood: bool = False,
) -> dict[str, tuple[str, ...]]:
    """`GatewayDigest.closed`. `interfaces` has the link by which each service address's clients arrive."""
    kinds = {**{f"UDP port {port}": ("udp", port) for port in ports if port}, "ESP": ("esp", 0)}
    return {
        str(address): tuple(
            name
            for name, (protocol, port) in kinds.items()
            if not may_pass(
                hooks,
                Packet(_STRANGERS[address.version], Endpoint(address, port), protocol, link),
                only_understood=only_understood,
            )
        )
        for address, link in interfaces.items()
    }


def doubtful_ports(
    hooks: Sequence[FirewallHook], interfaces: Mapping[IpAddress, str], ports: Iterable[int]
) -> dict[str, tuple[str, ...]]:
    """`GatewayDigest.doubtful`."""
    return closed_ports(hooks, interfaces, ports, only_understood=True)


def compare_closed_ports(gateways: Mapping[str, GatewayDigest]) -> Iterator[Finding]:
    """Report each gateway that drops what another gateway of the same service address admits."""
    for name, digest in gateways.items():
        for address in () if digest.ignores(_ITEM) else digest.closed:
            others = ((other, it) for other, it in gateways.items() if other != name and address in it.closed)
            found = filter(None, (_difference(address, name, digest, *each) for each in others))
            yield from sorted(found, key=lambda each: each.severity)[:1]


def _difference(
    address: str, name: str, ours: GatewayDigest, other: str, theirs: GatewayDigest
) -> Finding | None:
    remedy = f"give both gateways the same input rules. {acknowledgement(_ITEM)}"
    closed = [each for each in ours.closed[address] if each not in theirs.closed[address]]
    unsure = theirs.doubtful.get(address, ())
    if certain := [each for each in closed if each not in unsure]:
        cause = (
            f"its firewall drops {' and '.join(certain)} from clients to {address}, unlike that of {other}: "
            "they cannot connect to it, or have no traffic there"
        )
        return problem(Check.PORTS, cause, remedy, gateway=name)
    doubtful = [
        each for each in ours.doubtful.get(address, ()) if each not in (*unsure, *theirs.closed[address])
    ]
    # Many firewalls admit no ESP, because all clients are behind NAT.
    if possible := [each for each in (*closed, *doubtful) if each != "ESP"]:
        cause = (
            f"its firewall may drop {' and '.join(possible)} from clients to {address}, unlike that of "
            f"{other}. gossipsa does not understand all their rules"
        )
        return warning(Check.PORTS, cause, remedy, gateway=name, code=Code.UNCERTAIN)
    return None
