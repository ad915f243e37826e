"""Divides the traffic that a client's SAs encrypt by the kind of guard that can stop it."""

import socket
from itertools import product

import msgspec

from gossipsa.backends.guards.cover import SHORTEST_LENGTH
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, host_prefix
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import ClientState, ends_of
from gossipsa.ipsec.traffic_selector import TrafficSelector

_WITH_PORTS = (socket.IPPROTO_TCP, socket.IPPROTO_UDP, socket.IPPROTO_SCTP)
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
        for local, remote in product(child.local_selectors, child.remote_selectors):
            destination = covering_prefix(remote)
            if destination in leased or destination.length < SHORTEST_LENGTH[destination.width]:
                continue
            source = covering_prefix(local)
            if source.width != destination.width:
                continue
            ends = (ike_sa.remote.address, ends_of(child, ike_sa)[1])
            if any(destination.holds(host_prefix(end)) for end in ends):
                protocol = local.protocol or remote.protocol
                ports = (_port(local), _port(remote)) if protocol in _WITH_PORTS else (0, 0)
                outer[Match(source, destination, protocol, *ports)] = None
            else:
                inner[Match(source, destination)] = None
    return ClientTraffic(host_prefix(ike_sa.local.address), ike_sa.remote.address, tuple(inner), tuple(outer))


def _port(selector: TrafficSelector) -> int:
    return selector.from_port if selector.from_port == selector.to_port else 0
