"""Divides the traffic that a client's SAs encrypt by the kind of guard that can stop it."""

import socket
from collections.abc import Container, Iterable, Iterator
from itertools import product

import msgspec

from gossipsa.backends.guards.cover import SHORTEST_LENGTH
from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, host_prefix
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, ends_of
from gossipsa.ipsec.traffic_selector import TrafficSelector

_WITH_PORTS = (socket.IPPROTO_TCP, socket.IPPROTO_UDP, socket.IPPROTO_SCTP)
_ALL_PORTS = (0, 65_535)
ANYWHERE = {width: Prefix(width, 0, 0) for width in (32, 128)}


class Match(msgspec.Struct, frozen=True, gc=False):
    """Packets towards a client. A protocol or port of 0 matches any."""

    source: Prefix
    destination: Prefix
    protocol: int = 0
    source_port: int = 0
    destination_port: int = 0


class ClientTraffic(msgspec.Struct, frozen=True, gc=False):
    """All that must reach one client only through its SAs."""

    gateway: Prefix
    """The address to which the client is connected."""
    peer: IpAddress
    inner: tuple[Match, ...]
    """To its virtual IPs and the networks behind it. A guard route stops this."""
    outer: tuple[Match, ...]
    """To its outer address, as in transport mode. IKE and ESP share that route, so this needs a policy."""


def traffic_of(state: ClientState) -> ClientTraffic:
    """Return a client's traffic, without remote networks so wide that a guard would cut off the gateway."""
    ike_sa = state.ike_sa
    leased = [host_prefix(address) for address in ike_sa.virtual_addresses]
    inner = dict.fromkeys(Match(ANYWHERE[each.width], each) for each in leased)
    outer: dict[Match, None] = {}
    for child in state.children:
        for match, _ in _matches(child, leased):
            ends = (ike_sa.remote.address, ends_of(child, ike_sa)[1])
            if any(match.destination.holds(host_prefix(end)) for end in ends):
                outer[match] = None
            else:
                inner[Match(match.source, match.destination)] = None
    return ClientTraffic(host_prefix(ike_sa.local.address), ike_sa.remote.address, tuple(inner), tuple(outer))


def policies_of(state: ClientState) -> dict[SaId, list[Match]]:
    """Return the outbound SAs that carry more than the traffic to a virtual IP, with their policies.

    A policy is left out unless a `Match` describes it exactly.
    """
    leased = [host_prefix(address) for address in state.ike_sa.virtual_addresses]
    return {
        SaId(child.outbound_spi, ends_of(child, state.ike_sa)[1]): [
            it for it, is_exact in matches if is_exact
        ]
        for child in state.children
        if (matches := [*_matches(child, leased)])
    }


def far_side(site: Prefix, local: Iterable[Prefix]) -> list[Prefix]:
    """Return the parts of a site's network that must be guarded from sources outside its local selectors too.

    Source NAT follows the route lookup, and may give any packet a source that the tunnel carries. But local
    selectors that lie within the site's network are on this side of the tunnel.
    """
    within = [each for each in local if site.holds(each)]
    if not within:
        return [site]
    if site in within:
        return []
    halves = (Prefix(site.width, site.length + 1, site.leading << 1 | bit) for bit in (0, 1))
    return [part for half in halves for part in far_side(half, within)]


def _matches(child: ChildSa, leased: Container[Prefix]) -> Iterator[tuple[Match, bool]]:
    """Yield each pair of selectors, and whether the match has its ports exactly."""
    for local, remote in product(child.local_selectors, child.remote_selectors):
        destination = covering_prefix(remote)
        if destination in leased or destination.length < SHORTEST_LENGTH[destination.width]:
            continue
        source = covering_prefix(local)
        if source.width == destination.width:
            protocol = local.protocol or remote.protocol
            ports = (_port(local), _port(remote)) if protocol in _WITH_PORTS else (0, 0)
            is_exact = all(
                port or (it.from_port, it.to_port) == _ALL_PORTS
                for port, it in zip(ports, (local, remote), strict=True)
            )
            yield Match(source, destination, protocol, *ports), is_exact


def _port(selector: TrafficSelector) -> int:
    return selector.from_port if selector.from_port == selector.to_port else 0
