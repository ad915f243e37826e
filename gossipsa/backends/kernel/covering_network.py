"""Converts between traffic selectors, policy networks and route destinations."""

from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network

from gossipsa.backends.kernel.backend import Destination
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, host_prefix
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector


def covering_network(selector: TrafficSelector) -> Network:
    """Return the smallest network that contains a selector's range, as charon uses in its policy."""
    return _network(covering_prefix(selector))


def destination_of(network: Network) -> Destination:
    """Convert a network to a route destination, in which a single host is a plain address."""
    return network.network_address if network.prefixlen == network.max_prefixlen else network


def network_of(destination: Destination) -> Network:
    """Convert a route destination to a network."""
    if isinstance(destination, IPv4Network | IPv6Network):
        return destination
    return _network(host_prefix(destination))


_network = lru_cache(maxsize=1 << 10)(Prefix.to_network)
"""Cached, because the gateway's networks recur constantly, and a client's several times per move."""
