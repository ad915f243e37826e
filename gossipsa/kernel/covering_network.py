"""Traffic selectors as the networks that policies are made for."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network

from gossipsa.ipsec.traffic_selector import Network, TrafficSelector
from gossipsa.kernel.backend import Destination
from gossipsa.kernel.prefix import Prefix, covering_prefix, host_prefix


def covering_network(selector: TrafficSelector) -> Network:
    """Return the smallest network that holds a selector's addresses: what charon makes a policy for."""
    return _network(covering_prefix(selector))


def destination_of(network: Network) -> Destination:
    """Return a network as routes have it: one host by its address."""
    return network.network_address if network.prefixlen == network.max_prefixlen else network


def network_of(destination: Destination) -> Network:
    """Undo `destination_of`."""
    if isinstance(destination, IPv4Network | IPv6Network):
        return destination
    return _network(host_prefix(destination))


_network = lru_cache(maxsize=1 << 10)(Prefix.to_network)
"""Those of the gateway's side come over and over again, those of a client several times while it moves."""
