"""Works out whose connections a NAT rule translates, and whether they are replicated. No IO."""

import re
from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network

from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.doctor.firewall_rules import FirewallRule
from gossipsa.daemon.doctor.firewall_verdicts import SOURCE_NAT
from gossipsa.findings import GatewayDigest
from gossipsa.identifiers import IpAddress, IpNetwork

_TO = re.compile(r"(?:--to-(?:source|destination|ports)|\b(?:[sd]nat(?: ip6?)?|redirect) to) (\S+)")
_ADDRESS = re.compile(r"\d+(?:\.\d+){3}|(?<=\[)[0-9a-f:]+(?=\])|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]*")
_OUT_LINK = re.compile(r'(?<!! )(?:-o|\boif|\boifname) "?([^" ]+)')
_DNS = re.compile(r"dport 53\b")
type _Bounds = tuple[IpAddress, IpAddress]


class Fate(Enum):
    """What happens in a failover to the connections that a rule translates."""

    UNRELATED = auto()
    REPLICATED = auto()
    FIXED_SOURCE = auto()
    """Lost, because the replies go to an address that stays on this gateway."""
    FIXED_IKE_ADDRESS = auto()
    """Lost, because the tunnel itself is led through such an address."""
    OTHER_DESTINATION = auto()
    """Lost, because only destinations that move with the client may be translated."""
    UNNAMED_NETWORK = auto()
    """Lost, because the tunnel's selector does not show which connections are its own."""


def fate_of(
    rule: FirewallRule, gateways: Mapping[str, GatewayDigest], *, own: str, catch_all_links: Collection[str]
) -> Fate:
    """Judge a rule of a NAT chain. `catch_all_links` are the interfaces of tunnels for all addresses."""
    pools = _bounds(text for each in gateways.values() for text in each.pools.values())
    if rule.target in ("DNAT", "REDIRECT"):
        return _of_destination_nat(rule, gateways[own], pools)
    if rule.target not in SOURCE_NAT:
        return Fate.UNRELATED
    link = _OUT_LINK.search(rule.text)
    if link and any(fnmatchcase(each, link[1].replace("+", "*")) for each in catch_all_links):
        return Fate.UNNAMED_NETWORK
    return _of_source_nat(rule, gateways[own], pools)


def _of_source_nat(rule: FirewallRule, digest: GatewayDigest, pools: list[_Bounds]) -> Fate:
    sources, destinations, targets = _networks(rule, "s"), _networks(rule, "d"), _targets(rule)
    if sources and all(each.num_addresses == 1 and _moves(str(each[0]), digest) for each in sources):
        # The rule maps a service address to this host's own, as in a cloud. Each gateway has its own mapping.
        return Fate.UNRELATED
    is_from_clients = not sources or _overlap(sources, pools)
    selectors = _named_selectors(digest)
    if _overlap(map(ip_network, targets), selectors):
        # NAT before IPsec gives packets a source inside the tunnel, and a destination on its far side.
        if not is_from_clients or (destinations and not _overlap(destinations, selectors)):
            return Fate.REPLICATED
    elif not is_from_clients:
        return Fate.UNRELATED
    # The addresses of a map are not known.
    is_moving = rule.target == "SNAT" and all(_moves(each, digest) for each in targets)
    return Fate.REPLICATED if is_moving else Fate.FIXED_SOURCE


def _of_destination_nat(rule: FirewallRule, digest: GatewayDigest, pools: list[_Bounds]) -> Fate:
    destinations, to = _networks(rule, "d"), _TO.search(rule.text)
    is_to_moving = any(_moves(str(each[0]), digest) for each in destinations)
    leads_to_moving = any(_moves(each, digest) for each in _targets(rule))
    if to and to[1].rpartition(":")[2] in map(str, digest.ike_ports):
        if not (digest.service_addresses or digest.takes):
            return Fate.UNRELATED
        if destinations and not is_to_moving and all(each.num_addresses == 1 for each in destinations):
            return Fate.FIXED_IKE_ADDRESS if leads_to_moving else Fate.UNRELATED
        # REDIRECT chooses the interface's first address.
        is_replicated = rule.target == "DNAT" and (leads_to_moving or not _targets(rule))
        return Fate.REPLICATED if is_replicated else Fate.FIXED_IKE_ADDRESS
    is_from_clients = (
        _overlap(_networks(rule, "s"), pools)
        or _overlap(destinations, _named_selectors(digest))
        or ("ipsec" in rule.conditions and rule.conditions.isdisjoint(("missing", "!")))
    )
    # A DNS query is over before a failover could matter.
    if is_from_clients and not (is_to_moving or leads_to_moving) and not _DNS.search(rule.text):
        return Fate.OTHER_DESTINATION
    return Fate.UNRELATED


def _networks(rule: FirewallRule, side: str) -> tuple[IpNetwork, ...]:
    """The networks that a rule names as source or destination; empty if it may match any."""
    match = rule.addresses.get(side)
    return () if match is None or match.is_negated else match.networks or ()


def _targets(rule: FirewallRule) -> list[str]:
    to = _TO.search(rule.text)
    return [each for each in _ADDRESS.findall(to[1]) if pool_bounds(each)] if to else []


def _named_selectors(digest: GatewayDigest) -> list[_Bounds]:
    return [each for each in _bounds(digest.local_selectors) if not each[0].is_unspecified]


def _bounds(texts: Iterable[str]) -> list[_Bounds]:
    return list(filter(None, map(pool_bounds, texts)))


def _overlap(networks: Iterable[IpNetwork], ranges: Collection[_Bounds]) -> bool:
    return any(
        network.version == first.version and int(network[0]) <= int(last) and int(first) <= int(network[-1])
        for network in networks
        for first, last in ranges
    )


def _moves(address: str, digest: GatewayDigest) -> bool:
    companions = (*digest.nat.values(), *digest.linked.values(), digest.service_addresses)
    return any(address in each for each in companions) or is_taken(address, digest)


def is_taken(address: str, digest: GatewayDigest) -> bool:
    """Return True if an address lies within a gateway's `[addresses] takes`."""
    try:
        return any(ip_address(address) in ip_network(each) for each in digest.takes or ())
    except ValueError:
        return False
