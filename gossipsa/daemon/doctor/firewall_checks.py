"""Finds firewall rules that serve this gateway's own pools but not those of other gateways. No IO.

A client keeps its virtual IP when it fails over. This compares rules; it does not simulate the firewall.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_network

from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.doctor.firewall_rules import AddressMatch, FirewallHook, FirewallRule
from gossipsa.daemon.finding_codes import acknowledgement
from gossipsa.findings import Check, Finding, GatewayDigest, named, warning
from gossipsa.identifiers import IpAddress, IpNetwork

type _Bounds = tuple[IpAddress, IpAddress]
_SOURCE_NAT = frozenset({"MASQUERADE", "SNAT"})
_DROPS = frozenset({"DROP", "REJECT"})
_NO_VERDICT = frozenset({"", "LOG", "NFLOG", "TCPMSS", "MARK", "CONNMARK", "RETURN"})
_OPAQUE = frozenset({"ipsec", "secpath", "--match-set", "--mark", "mark", "vmap"})
"""Words of conditions that can select the clients of all gateways without naming their pools."""


def check_firewall(
    hooks: Iterable[FirewallHook], gateways: Mapping[str, GatewayDigest], *, own: str
) -> Iterator[Finding]:
    """Report, for each hook, the rules that the clients of other gateways would lack here."""
    pools = {
        name: [bounds for text in digest.pools.values() if (bounds := pool_bounds(text)) is not None]
        for name, digest in gateways.items()
    }
    for hook in () if gateways[own].ignores("forwarding") else hooks:
        rules = hook.rules()
        if not hook.is_nat and not _drops_by_default(hook, rules):
            continue
        lacking: dict[str, None] = {}
        additions: dict[str, None] = {}
        for name in sorted(pools.keys() - {own}):
            for pool in pools[name]:
                ours = [each for each in pools[own] if each[0].version == pool[0].version]
                missing = list(_missing(hook, rules, ours, pool))
                if missing and pool[0].version in hook.versions:
                    lacking[f"{_network_around(pool)} of {name}"] = None
                    additions.update(dict.fromkeys(missing))
        if lacking:
            action = "applies source NAT to the packets of" if hook.is_nat else "forwards the packets of"
            yield warning(
                Check.FIREWALL,
                f"chain {hook.chain} ({hook.program}) {action} this gateway's own clients, but not of pool "
                f"{named(lacking)}: clients that fail over to here may lose that traffic",
                "add these rules, before any rule that drops the packets: "
                + "; ".join(f"`{each}`" for each in additions)
                + f". {acknowledgement('forwarding')}",
            )


def _drops_by_default(hook: FirewallHook, rules: Sequence[FirewallRule]) -> bool:
    for rule in rules:
        is_catch_all = rule.chain == hook.chain and not rule.addresses and not rule.conditions
        if is_catch_all and rule.target in ("ACCEPT", *_DROPS):
            return rule.target in _DROPS
    return hook.has_drop_policy


def _missing(
    hook: FirewallHook, rules: Sequence[FirewallRule], ours: Sequence[_Bounds], pool: _Bounds
) -> Iterator[str]:
    """The rules that name one of our pools and have no counterpart for another pool, rewritten for it."""
    for rule in rules:
        if rule.target not in _SOURCE_NAT if hook.is_nat else rule.target in _DROPS | _NO_VERDICT:
            continue
        for side, match in rule.addresses.items():
            if not any(_names(match, each) for each in ours):
                continue
            if not any(_may_replace(other, rule, side, pool) for other in rules):
                yield rule.text.replace(match.text, str(_network_around(pool)), 1)


def _names(match: AddressMatch, pool: _Bounds) -> bool:
    """True if a condition selects the pool, and is not about some larger network that contains it."""
    around = _network_around(pool)
    return (
        not match.is_negated
        and pool[0] != pool[1]
        and _covers(match, pool)
        and any(
            each.overlaps(around) and each.prefixlen >= min(around.prefixlen, each.max_prefixlen - 8)
            for each in match.networks or ()
            if each.version == around.version
        )
    )


def _may_replace(other: FirewallRule, rule: FirewallRule, side: str, pool: _Bounds) -> bool:
    """True if `other` may do for the pool what `rule` does for ours. Errs on the side of True."""
    if other.target not in (_SOURCE_NAT if rule.target in _SOURCE_NAT else (rule.target, "ACCEPT")):
        return False
    match = other.addresses.get(side)
    if match is not None and match.networks is not None and _covers(match, pool) == match.is_negated:
        return False
    if _is_for_replies(other) and not _is_for_replies(rule):
        return False
    if match is not None:
        return True
    if other.addresses.keys() - rule.addresses.keys():
        return False
    return other.conditions <= rule.conditions or _is_for_replies(other) or bool(other.conditions & _OPAQUE)


def _is_for_replies(rule: FirewallRule) -> bool:
    words = " ".join(rule.conditions).lower()
    return "established" in words and "new" not in words


def _covers(match: AddressMatch, pool: _Bounds) -> bool:
    """True if the networks of a condition hold the pool. Its first and last address may be left out."""
    networks = [each for each in match.networks or () if each.version == pool[0].version]
    first, last = int(pool[0]), int(pool[1])
    reached = first + (last - first > 2)
    for network in sorted(networks, key=lambda each: int(each[0])):
        if int(network[0]) <= reached:
            reached = max(reached, int(network[-1]) + 1)
    return reached > last - (last - first > 2)


def _network_around(pool: _Bounds) -> IpNetwork:
    host_bits = (int(pool[0]) ^ int(pool[1])).bit_length()
    return ip_network(f"{pool[0]}/{pool[0].max_prefixlen - host_bits}", strict=False)
