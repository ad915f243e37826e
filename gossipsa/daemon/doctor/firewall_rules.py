"""Lists the host's forwarding, NAT and input rules, as iptables-save and nft print them."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network, summarize_address_range

from gossipsa.identifiers import IpNetwork

_TIMEOUT_S = 10.0
_IPTABLES_ADDRESS = re.compile(r"(! )?(?:-([sd])|-m iprange --(s)rc-range|-m iprange --(d)st-range) (\S+)")
_IPTABLES_TARGET = re.compile(r"(?:^| )-[jg] (\S+).*")
_NFT_ADDRESS = re.compile(r"\bip6? ([sd])addr (!= )?(\{[^}]*\}|\S+)")
_NFT_VERDICT = re.compile(
    r"\b(?:(accept|drop|reject|return|masquerade|[sd]nat(?=.* to )|redirect(?= to | *$))\b"
    r"|(?:jump|goto) (\S+)).*"
)
_NFT_HOOK = re.compile(r"type (filter hook forward|nat hook (?:pre|post)routing) .*?(policy drop;)?$")
_NFT_INPUT_HOOK = re.compile(r"type (filter hook input) .*?(policy drop;)?$")
_NOISE = re.compile(r'(?:-m comment --)?\bcomment (?:"[^"]*"|\S+)|\bcounter(?: packets \d+ bytes \d+)?')
_NFT_FAMILIES = {"ip": (4,), "ip6": (6,), "inet": (4, 6)}


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressMatch:
    """A rule's condition on the source or the destination address."""

    text: str
    networks: tuple[IpNetwork, ...] | None
    """None for a named set."""
    is_negated: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallRule:
    """One rule."""

    text: str
    """The rule as iptables-save or nft printed it."""
    chain: str
    target: str
    """A verdict in capitals, such as ACCEPT or MASQUERADE, or the name of a chain."""
    addresses: dict[str, AddressMatch]
    """By `s` for the source and `d` for the destination."""
    conditions: frozenset[str]
    """The words of its other conditions."""


@dataclass(slots=True, kw_only=True)
class FirewallHook:
    """A base chain that filters packets or applies NAT, with the chains of its table."""

    program: str
    """The command that edits it, such as `iptables-legacy -t nat`."""
    versions: tuple[int, ...]
    is_nat: bool
    chain: str
    has_drop_policy: bool
    table: list[FirewallRule] = field(default_factory=list)

    def rules(self) -> list[FirewallRule]:
        """The rules of the base chain, and of every chain that it can jump to."""
        reached = {self.chain}
        while more := {rule.target for rule in self.table if rule.chain in reached} - reached:
            reached |= more
        return [rule for rule in self.table if rule.chain in reached]


def list_firewall(*, is_input: bool = False) -> tuple[list[FirewallHook], list[str]]:
    """The hooks of legacy iptables and of nftables, and why any listing failed.

    Args:
        is_input: list the filters of the host's own packets, instead of those for forwarding and NAT.
    """
    hooks: list[FirewallHook] = []
    failures: list[str] = []
    listed: set[str] = set()
    for name, version, family in (("iptables", 4, "ip"), ("ip6tables", 6, "ip6")):
        programs = [each for each in (f"{name}-legacy", f"{name}-nft") if _find(f"{each}-save")] or [name]
        for program in programs:
            text = _output([f"{program}-save"], failures)
            hooks += iptables_hooks(text, program=program, version=version, is_input=is_input)
            if not program.endswith("-legacy"):
                listed |= {f"{family} {table}" for table in re.findall(r"^\*(\S+)", text, re.MULTILINE)}
    # nft also shows the tables of iptables-nft, but not all of their conditions.
    ruleset = _output(["nft", "--stateless", "--terse", "list", "ruleset"], failures)
    native = nft_hooks(ruleset, is_input=is_input)
    hooks += (hook for hook in native if hook.program.removeprefix("nft ") not in listed)
    if not _find("nft") and not _find("iptables-save"):
        failures.append("neither nft nor iptables-save is installed")
    return hooks, failures


def iptables_hooks(
    text: str, *, program: str, version: int, is_input: bool = False
) -> Iterator[FirewallHook]:
    """The hooks in the output of iptables-save."""
    for table in re.split(r"^\*", text, flags=re.MULTILINE)[1:]:
        name = table.partition("\n")[0]
        chains = (
            {"filter": ["INPUT"]}
            if is_input
            else {"filter": ["FORWARD"], "nat": ["POSTROUTING", "PREROUTING"]}
        )
        for chain in chains.get(name, ()):
            yield FirewallHook(
                program=f"{program} -t {name}",
                versions=(version,),
                is_nat=name == "nat",
                chain=chain,
                has_drop_policy=f"\n:{chain} DROP" in table,
                table=[_iptables_rule(line) for line in table.splitlines() if line.startswith("-A ")],
            )


def nft_hooks(text: str, *, is_input: bool = False) -> Iterator[FirewallHook]:
    """The hooks in the output of `nft list ruleset`."""
    for table in re.split(r"^table ", text, flags=re.MULTILINE)[1:]:
        name = table.partition(" {")[0]
        rules: list[FirewallRule] = []
        hooks = []
        for chain, body in re.findall(
            r"^\tchain (\S+) \{[^\n]*\n(.*?)^\t\}", table, re.MULTILINE | re.DOTALL
        ):
            for line in map(str.strip, body.splitlines()):
                if not line.startswith("type "):
                    rules.append(_nft_rule(line, chain))
                elif base := (_NFT_INPUT_HOOK if is_input else _NFT_HOOK).match(line):
                    hooks.append(
                        FirewallHook(
                            program=f"nft {name}",
                            versions=_NFT_FAMILIES.get(name.partition(" ")[0], ()),
                            is_nat=base[1].startswith("nat"),
                            chain=chain,
                            has_drop_policy=bool(base[2]),
                            table=rules,
                        )
                    )
        yield from hooks


def _iptables_rule(line: str) -> FirewallRule:
    chain, _, rest = _NOISE.sub("", line).removeprefix("-A ").partition(" ")
    target = _IPTABLES_TARGET.search(rest)
    rest = _IPTABLES_TARGET.sub("", rest)
    return FirewallRule(
        text=line,
        chain=chain,
        target=target[1] if target else "",
        addresses={
            each[2] or each[3] or each[4]: _match(each[5], is_negated=bool(each[1]))
            for each in _IPTABLES_ADDRESS.finditer(rest)
        },
        conditions=frozenset(_IPTABLES_ADDRESS.sub("", rest).split()),
    )


def _nft_rule(line: str, chain: str) -> FirewallRule:
    rest = _NOISE.sub("", line)
    verdict = _NFT_VERDICT.search(rest)
    rest = _NFT_VERDICT.sub("", rest)
    return FirewallRule(
        text=line,
        chain=chain,
        target="" if verdict is None else verdict[2] or verdict[1].upper(),
        addresses={
            each[1]: _match(each[3], is_negated=bool(each[2])) for each in _NFT_ADDRESS.finditer(rest)
        },
        conditions=frozenset(_NFT_ADDRESS.sub("", rest).split()),
    )


def _match(text: str, *, is_negated: bool) -> AddressMatch:
    networks: list[IpNetwork] = []
    try:
        for item in text.strip("{} ").split(","):
            first, dash, last = item.strip().partition("-")
            if dash:
                networks += summarize_address_range(ip_address(first), ip_address(last))
            else:
                networks.append(ip_network(first, strict=False))
    except ValueError, TypeError:
        return AddressMatch(text=text, networks=None, is_negated=is_negated)
    return AddressMatch(text=text, networks=tuple(networks), is_negated=is_negated)


def _find(program: str) -> str | None:
    return shutil.which(program, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")


def _output(command: list[str], failures: list[str]) -> str:
    """What a command prints; nothing if it is not installed or fails."""
    program = _find(command[0])
    if program is None:
        return ""
    try:
        done = subprocess.run(
            [program, *command[1:]],
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_TIMEOUT_S,
            check=True,
        )
    except OSError, subprocess.SubprocessError:
        failures.append(f"{command[0]} failed")
        return ""
    return done.stdout
