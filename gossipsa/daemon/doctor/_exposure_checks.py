"""Warns if clients can reach a cloud's metadata service or a mesh port as if they were this gateway. No IO.

The rules are only read: no packet is sent. A packet counts as blocked only if the rules leave no doubt.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import NamedTuple

from gossipsa._input.config_table import parse_endpoint
from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.doctor.firewall_rules import FirewallHook, FirewallRule
from gossipsa.examination import Check, Finding, GatewayDigest, named, warning
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.status import MemberStatus

_METADATA_SERVICE = Endpoint(ip_address("169.254.169.254"), 80)
_PROTOCOLS = frozenset({"tcp", "udp", "icmp"})
_PORT_WORDS = frozenset({"--dport", "--dports", "dport"})
_SYNTAX = frozenset({"-p", "-m", "multiport", "meta", "l4proto", "th", "{", "}", ""})
_POLICY_WORDS = frozenset({"policy", "--dir", "--pol", "in", "out", "ipsec", "none"})
_DROPS = frozenset({"DROP", "REJECT"})
_SOURCE_NAT = frozenset({"MASQUERADE", "SNAT"})
_VERDICTS = _DROPS | _SOURCE_NAT | {"ACCEPT", "RETURN"}


class _Packet(NamedTuple):
    """The first packet of a connection that a client opens through its tunnel."""

    source: IpAddress
    destination: Endpoint
    protocol: str


def check_exposure(
    hooks: Sequence[FirewallHook], digest: GatewayDigest, members: Iterable[MemberStatus]
) -> Iterator[Finding]:
    """Check what the clients from this gateway's pools can reach within their traffic selectors."""
    if any(_is_forwarded(hooks, each) for each in _packets(digest, _METADATA_SERVICE, ("tcp",))):
        yield warning(
            Check.FIREWALL,
            "no rule was found that keeps clients from link-local addresses, where a cloud's metadata "
            "service offers this host's user data and credentials",
            "add `-A FORWARD -d 169.254.0.0/16 -j DROP` before the rules that accept clients' packets",
        )
    exposed: dict[int, list[str]] = {}
    for member in members:
        # An older daemon does not report its members' addresses.
        with suppress(ValueError):
            endpoint = parse_endpoint(member.address)
            packets = _packets(digest, endpoint, ("tcp", "udp"))
            if any(_is_forwarded(hooks, each) and _is_translated(hooks, each) for each in packets):
                exposed.setdefault(endpoint.port, []).append(member.name)
    for port, names in exposed.items():
        rules = " and ".join(f"`-A FORWARD -p {each} --dport {port} -j DROP`" for each in ("udp", "tcp"))
        yield warning(
            Check.FIREWALL,
            f"no rule was found that keeps clients from the mesh port of {named(names)}, where source NAT "
            "makes them look like this gateway",
            f"add {rules} before the rules that accept clients' packets",
        )


def _packets(digest: GatewayDigest, destination: Endpoint, protocols: Sequence[str]) -> Iterator[_Packet]:
    address = destination.address

    def ranges(texts: Iterable[str]) -> list[tuple[IpAddress, IpAddress]]:
        return [each for each in map(pool_bounds, texts) if each and each[0].version == address.version]

    if any(int(first) <= int(address) <= int(last) for first, last in ranges(digest.local_selectors)):
        for first, _ in ranges(digest.pools.values()):
            yield from (_Packet(first, destination, protocol) for protocol in protocols)


def _is_forwarded(hooks: Iterable[FirewallHook], packet: _Packet) -> bool:
    return not any(
        _verdicts(hook, hook.chain, packet) <= _DROPS | ({"RETURN"} if hook.has_drop_policy else set())
        for hook in hooks
        if not hook.is_nat and packet.source.version in hook.versions
    )


def _is_translated(hooks: Iterable[FirewallHook], packet: _Packet) -> bool:
    return any(
        _verdicts(hook, hook.chain, packet) & _SOURCE_NAT
        for hook in hooks
        if hook.is_nat and packet.source.version in hook.versions
    )


def _verdicts(hook: FirewallHook, chain: str, packet: _Packet) -> set[str]:
    """The verdicts that a chain may give. Reaching its end is RETURN. The kernel allows no loops."""
    chains: dict[str, list[FirewallRule]] = {}
    for rule in hook.table:
        chains.setdefault(rule.chain, []).append(rule)

    def walk(name: str) -> set[str]:
        possible: set[str] = set()
        for rule in chains.get(name, ()):
            if (matches := _matches(rule, packet)) is False:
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


def _matches(rule: FirewallRule, packet: _Packet) -> bool | None:
    """Whether a rule applies to the packet; None if it has a condition that is not understood."""
    is_certain = True
    for side, match in rule.addresses.items():
        address = packet.source if side == "s" else packet.destination.address
        if match.networks is None:
            is_certain = False
        elif any(address in network for network in match.networks) == match.is_negated:
            return False
    words = {part.lower() for word in rule.conditions for part in word.split(",")} - _SYNTAX
    if words & {"!", "!="}:
        return None
    if "established" in words and "new" not in words:
        return False
    if words & _PROTOCOLS and packet.protocol not in words:
        return False
    words -= _PROTOCOLS
    if "--pol" in words and not words >= {"in", "out"}:
        # The packet arrived encrypted, and leaves unencrypted.
        if ("in" in words) != ("ipsec" in words):
            return False
        words -= _POLICY_WORDS
    if words & _PORT_WORDS and all(word.isdecimal() for word in words - _PORT_WORDS):
        if str(packet.destination.port) not in words:
            return False
        words = set()
    return True if is_certain and not words else None
