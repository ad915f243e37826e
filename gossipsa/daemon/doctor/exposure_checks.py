"""Warns if clients can reach a cloud's metadata service or a mesh port as if they were this gateway. No IO.

The rules are only read: no packet is sent. A packet counts as blocked only if the rules leave no doubt.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address

from gossipsa.config_files.config_table import parse_endpoint
from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.doctor.firewall_rules import FirewallHook
from gossipsa.daemon.doctor.firewall_verdicts import SOURCE_NAT, Packet, may_pass, verdicts
from gossipsa.findings import Check, Finding, GatewayDigest, named, warning
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.status import MemberStatus

_METADATA_SERVICE = Endpoint(ip_address("169.254.169.254"), 80)


def check_exposure(
    hooks: Sequence[FirewallHook], digest: GatewayDigest, members: Iterable[MemberStatus]
) -> Iterator[Finding]:
    """Check what the clients from this gateway's pools can reach within their traffic selectors."""
    if any(may_pass(hooks, each) for each in _packets(digest, _METADATA_SERVICE, ("tcp",))):
        yield warning(
            Check.FIREWALL,
            "no rule was found that keeps clients from link-local addresses, where a cloud's metadata "
            "service offers this host's user data and credentials",
            "add `-A FORWARD -d 169.254.0.0/16 -j DROP` before the rules that accept clients' packets",
        )
    exposed: dict[int, list[str]] = {}
    for member in members:
        # A remembered gateway may have no address.
        with suppress(ValueError):
            endpoint = parse_endpoint(member.address)
            packets = _packets(digest, endpoint, ("tcp", "udp"))
            if any(may_pass(hooks, each) and _is_translated(hooks, each) for each in packets):
                exposed.setdefault(endpoint.port, []).append(member.name)
    for port, names in exposed.items():
        rules = " and ".join(f"`-A FORWARD -p {each} --dport {port} -j DROP`" for each in ("udp", "tcp"))
        yield warning(
            Check.FIREWALL,
            f"no rule was found that keeps clients from the mesh port of {named(names)}, where source NAT "
            "makes them look like this gateway",
            f"add {rules} before the rules that accept clients' packets",
        )


def _packets(digest: GatewayDigest, destination: Endpoint, protocols: Sequence[str]) -> Iterator[Packet]:
    address = destination.address

    def ranges(texts: Iterable[str]) -> list[tuple[IpAddress, IpAddress]]:
        return [each for each in map(pool_bounds, texts) if each and each[0].version == address.version]

    if any(int(first) <= int(address) <= int(last) for first, last in ranges(digest.local_selectors)):
        for first, _ in ranges(digest.pools.values()):
            yield from (Packet(first, destination, protocol) for protocol in protocols)


def _is_translated(hooks: Iterable[FirewallHook], packet: Packet) -> bool:
    return any(
        verdicts(hook, hook.chain, packet) & SOURCE_NAT
        for hook in hooks
        if hook.is_nat and packet.source.version in hook.versions
    )
