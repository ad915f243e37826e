"""Finds stateful firewalls and NAT whose state a failover would lose. No IO."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_network

from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.doctor.firewall_rules import FirewallHook, FirewallRule
from gossipsa.examination import Check, Finding, GatewayDigest, named, warning
from gossipsa.identifiers import IpAddress

_STATE_WORDS = frozenset({"--ctstate", "--state", "--ctstatus", "ct"})
_SNAT_TO = re.compile(r"(?:--to-source|\bsnat(?: ip6?)? to) (\S+)")
_NAT_ADDRESS = re.compile(r"\d+(?:\.\d+){3}|(?<=\[)[0-9a-f:]+(?=\])|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]*")
_SEE = "see docs/client-routes.md"


def check_tracking_events(events: int | None) -> Iterator[Finding]:
    """Check net.netfilter.nf_conntrack_events; None if the kernel tracks no connections."""
    if events == 0:
        yield warning(
            Check.KERNEL,
            "net.netfilter.nf_conntrack_events is 0, so new connections are replicated only when gossipsa "
            "next lists them, at least 10 s later",
            "set it to 1, with sysctl and in /etc/sysctl.d",
        )


def compare_nat(gateways: Mapping[str, GatewayDigest], *, own: str) -> Iterator[Finding]:
    """Report the gateways that may hold a service address, but would not take the same NAT addresses."""
    for home, digest in sorted(gateways.items()):
        for address in digest.service_addresses:
            for name, other in sorted(gateways.items()):
                is_standby = any(_is_in(address, network) for network in other.takes or ())
                if is_standby and other.nat.get(address, ()) != digest.nat.get(address, ()):
                    yield warning(
                        Check.ADDRESSES,
                        f"its NAT addresses for service address {address} differ from those of {home}, so "
                        "translated connections break when the address moves",
                        "use the same `nat` under [addresses] on both gateways",
                        gateway="" if name == own else name,
                    )


def check_connections(
    hooks: Iterable[FirewallHook], gateways: Mapping[str, GatewayDigest], *, own: str
) -> Iterator[Finding]:
    """Report this host's rules that depend on state which would not reach a client's next owner."""
    ours = gateways[own]
    without = [
        name
        for name, digest in sorted(gateways.items())
        if not digest.replicates_connections and (name == own or digest.charon_version)
    ]
    for hook in hooks:
        rules = [rule for rule in hook.rules() if _is_stateful(hook, rule, gateways)]
        where = f"chain {hook.chain} ({hook.program})"
        if rules and without:
            yield warning(
                Check.FIREWALL,
                f"{where} {'applies source NAT' if hook.is_nat else 'filters by connection state'}, but "
                f"connections are not replicated by {named(without)}: open connections can break in a "
                "failover to or from there",
                f"remove `replicate = false` under [connections] there; {_SEE}",
            )
        if fixed := [f"`{rule.text}`" for rule in rules if hook.is_nat and not _is_moving_nat(rule, ours)]:
            yield warning(
                Check.FIREWALL,
                f"{where} translates clients to an address that stays on this gateway, so those connections "
                f"break in a failover: {named(fixed)}",
                f"use SNAT to an address that `nat` under [addresses] moves with the service address; {_SEE}",
            )


def _is_stateful(hook: FirewallHook, rule: FirewallRule, gateways: Mapping[str, GatewayDigest]) -> bool:
    if not hook.is_nat:
        return bool(rule.conditions & _STATE_WORDS)
    if rule.target not in ("MASQUERADE", "SNAT"):
        return False
    source = rule.addresses.get("s")
    if source is None or source.networks is None or source.is_negated:
        return True
    pools = filter(None, (pool_bounds(text) for each in gateways.values() for text in each.pools.values()))
    return any(
        network.version == first.version and int(network[0]) <= int(last) and int(first) <= int(network[-1])
        for first, last in pools
        for network in source.networks
    )


def _is_moving_nat(rule: FirewallRule, digest: GatewayDigest) -> bool:
    """True if a rule translates only to addresses that move, or to a map whose addresses are not known."""
    target = _SNAT_TO.search(rule.text)
    if target is None:
        return rule.target == "SNAT"
    companions = (*digest.nat.values(), *digest.linked.values(), digest.service_addresses)
    moving = {address for each in companions for address in each}
    return all(
        text in moving or any(_is_in(text, network) for network in digest.takes or ())
        for text in _NAT_ADDRESS.findall(target[1])
    )


def _is_in(address: str, network: str) -> bool:
    try:
        parsed: IpAddress = ip_address(address)
        return parsed in ip_network(network)
    except ValueError:
        return False
