"""Traffic selectors as the networks that policies are made for."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network

from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector
from gossipsa.kernel.backend import Destination


@lru_cache(maxsize=1 << 16)
def covering_network(selector: TrafficSelector) -> Network:
    """Return the smallest network that holds a selector's addresses: what charon makes a policy for."""
    differing_bits = (int(selector.start) ^ int(selector.end)).bit_length()
    prefix_bits = selector.start.max_prefixlen - differing_bits
    return _network(selector.start, prefix_bits)


def destination_of(network: Network) -> Destination:
    """Return a network as routes have it: one host by its address."""
    return network.network_address if network.prefixlen == network.max_prefixlen else network


def network_of(destination: Destination) -> Network:
    """Undo `destination_of`."""
    if isinstance(destination, IPv4Network | IPv6Network):
        return destination
    return _network(destination, destination.max_prefixlen)


def _network(address: IpAddress, prefix_bits: int) -> Network:
    # Given an address, `ipaddress` writes it as text and reads that again.
    kind = IPv4Network if address.version == 4 else IPv6Network
    return kind((int(address), prefix_bits), strict=False)
