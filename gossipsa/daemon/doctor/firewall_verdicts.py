"""Works out what firewall rules may do to a packet. A condition that is not understood may go either way."""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import NamedTuple

from gossipsa.daemon.doctor.firewall_rules import FirewallHook, FirewallRule
from gossipsa.identifiers import Endpoint, IpAddress

_PROTOCOLS = frozenset({"tcp", "udp", "icmp", "icmpv6", "ipv6-icmp", "esp", "ah", "vrrp", "igmp"})
_PORT_WORDS = frozenset({"--dport", "--dports", "dport"})
_PORTS = re.compile(r"dports? (\{[\d, ]+\}|[\d,]+)(?= |$)")
_INTERFACES = re.compile(r"(! )?(?:-i|iif|iifname) (!= )?(\{[^}]*\}|[^@ ]\S*)")
_OPAQUE = re.compile(r"\b(vmap|queue|NFQUEUE)\b| \. ")
"""A rule with a map, a queue or a concatenation may give any verdict."""
_SYNTAX = frozenset({"-p", "-m", "multiport", "meta", "l4proto", "th", "ip", "protocol", "{", "}", ""})
_POLICY_WORDS = frozenset({"policy", "--dir", "--pol", "in", "out", "ipsec", "none"})
_DROPS = frozenset({"DROP", "REJECT"})
SOURCE_NAT = frozenset({"MASQUERADE", "SNAT"})
_VERDICTS = _DROPS | SOURCE_NAT | {"ACCEPT", "RETURN"}


class Packet(NamedTuple):
    """The first packet of a connection."""

    source: IpAddress
    destination: Endpoint
    protocol: str
    interface: str = ""
    """Where it arrives unencrypted, for the gateway itself. Empty if it comes out of a client's tunnel."""


def may_pass(hooks: Iterable[FirewallHook], packet: Packet, *, only_understood: bool = False) -> bool:
    """False if one of the filters is certain to drop the packet. `only_understood` skips all other rules."""
    return not any(
        verdicts(hook, hook.chain, packet, only_understood=only_understood)
        <= _DROPS | ({"RETURN"} if hook.has_drop_policy else set())
        for hook in hooks
        if not hook.is_nat and packet.source.version in hook.versions
    )


def verdicts(hook: FirewallHook, chain: str, packet: Packet, *, only_understood: bool = False) -> set[str]:
    """The verdicts that a chain may give. Reaching its end is RETURN. The kernel allows no loops."""
    chains: dict[str, list[FirewallRule]] = {}
    for rule in hook.table:
        chains.setdefault(rule.chain, []).append(rule)

    def walk(name: str) -> set[str]:
        possible: set[str] = set()
        for rule in chains.get(name, ()):
            if _OPAQUE.search(rule.text):
                possible |= set() if only_understood else {"ACCEPT", "DROP"}
                continue
            if (matches := _matches(rule, packet)) is False or (matches is None and only_understood):
                continue
            is_verdict = rule.target in _VERDICTS
            outcomes = {rule.target} if is_verdict else walk(rule.target)
            is_goto = " -g " in rule.text or "goto " in rule.text
            continues = not is_verdict and not is_goto and "RETURN" in outcomes
            possible |= outcomes - {"RETURN"} if continues else outcomes
            if matches and not continues:
                return possible
        return possible | {"RETURN"}

    return walk(chain)


def _matches(rule: FirewallRule, packet: Packet) -> bool | None:
    """Whether a rule applies to the packet; None if it has a condition that is not understood."""
    is_certain = True
    for side, match in rule.addresses.items():
        address = packet.source if side == "s" else packet.destination.address
        if match.networks is None:
            is_certain = False
        elif any(address in network for network in match.networks) == match.is_negated:
            return False
    words = {part.lower() for word in rule.conditions for part in word.split(",")} - _SYNTAX
    if packet.interface and (found := _INTERFACES.search(rule.text)):
        names = re.findall(r'[^\s{},"]+', found[3].replace("+", "*"))
        if any(fnmatchcase(packet.interface, each) for each in names) == bool(found[1] or found[2]):
            return False
        words -= set(re.split(r"[\s,]", found[0].lower())) - {"!", "!="}
    if words & {"!", "!="}:
        return None
    if (ports := _PORTS.search(rule.text)) and str(packet.destination.port) not in re.findall(
        r"\d+", ports[1]
    ):
        return False
    if "established" in words and "new" not in words:
        return False
    if words & _PROTOCOLS and packet.protocol not in words:
        return False
    words -= _PROTOCOLS
    if "--pol" in words and not words >= {"in", "out"}:
        # A client's packet arrived encrypted, and leaves unencrypted.
        if ("in" in words and not packet.interface) != ("ipsec" in words):
            return False
        words -= _POLICY_WORDS
    if words & _PORT_WORDS and all(word.isdecimal() for word in words - _PORT_WORDS):
        if str(packet.destination.port) not in words:
            return False
        words = set()
    return True if is_certain and not words else None
