"""Translates VRRP instances and sync groups into address groups."""

import re
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.addresses.groups import ROUTE_TYPES, AddressGroup, GroupRoute, Member
from gossipsa.cli.setup.keepalived.keywords import Losses
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.doctor.keepalived_conf import Statement
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress

_WITHOUT_EFFECT = re.compile(
    r" (?:(?:label|brd|broadcast|scope|proto|protocol|preferred_lft|track_group) \S+"
    r"|no_track|-?nodad|use_vmac|to|inet6?)(?= )"
)
"""Options of addresses and routes that do not change where packets go."""
_SYNONYMS = {"gw": "via", "oif": "dev", "preference": "metric", "priority": "metric", "default6": "::/0"}
_TABLE_NAMES = Path("/etc/iproute2")


class VrrpGroup(NamedTuple):
    """An address group, and the instances and sync groups that it replaces."""

    sources: tuple[Statement, ...]
    group: AddressGroup


def read_groups(
    root: Statement, survey: HostSurvey, named: Collection[IpAddress], losses: Losses
) -> list[VrrpGroup]:
    """Raises ConfigurationError if it is unclear which addresses belong together.

    Args:
        named: the addresses by which the operator or other gateways know the groups.
    """
    parents = parent_devices(root)
    alone = {each.name: _instance(each, parents, losses) for each in root.named("vrrp_instance")}
    units = []
    for sync in root.named("vrrp_sync_group"):
        parts = [alone.pop(name) for line in sync.inside("group") for name in line.words if name in alone]
        units.append(_merged(parts, sync))
    units = [each for each in (*units, *alone.values()) if each.sources[0].keyword == "vrrp_instance"]
    outer = _outer_addresses(_merged(units).group, survey, parents, named)

    def is_outer(unit: VrrpGroup) -> bool:
        return any(each.address in outer for each in unit.group.members)

    has_next_hops = any(member.address not in outer for each in units for member in each.group.members)
    is_complete = all(
        {each.address in outer for each in unit.group.members} == {True, False} for unit in units
    )
    if not all(map(is_outer, units)) or (has_next_hops and not is_complete):
        # An inner next hop must follow the clients. Without a sync group, equal priorities did that.
        ranked: dict[str, list[VrrpGroup]] = {}
        for unit in units:
            ranked.setdefault(unit.sources[0].value("priority"), []).append(unit)
        units = [_merged(each) for each in ranked.values()]
        if sum(map(is_outer, units)) == 1:
            units = [_merged(units)]
    for source in (each.sources[0] for each in units if not is_outer(each)):
        losses.check()
        raise ConfigurationError(
            f"{source.file}:{source.line}: it is unclear which clients vrrp_instance {source.name} must "
            "follow. Put it into a vrrp_sync_group with their address, on each gateway"
        )

    def rank(member: Member) -> tuple[bool, bool, int, int]:
        """All gateways must choose the same first address, whatever the order of their files."""
        address = member.address
        return address not in named, address not in outer, address.version, int(address)

    return [
        VrrpGroup(sources, AddressGroup(tuple(sorted(members, key=rank)), routes))
        for sources, (members, routes) in units
    ]


def parent_devices(root: Statement) -> dict[str, str]:
    """For each device that keepalived creates, the device below it."""
    return {
        line.name or f"vrrp.{each.value('virtual_router_id')}": each.value("interface")
        for each in root.named("vrrp_instance")
        for line in each.named("use_vmac", "use_ipvlan")
    }


def _outer_addresses(
    whole: AddressGroup, survey: HostSurvey, parents: dict[str, str], named: Collection[IpAddress]
) -> set[IpAddress]:
    """The addresses that connections name; else those towards the default router; else all."""
    members = [each for each in whole.members if not each.address.is_link_local]
    defaults = [each for each in whole.routes if not each.destination.prefixlen]
    devices = {
        each.device
        for each in members
        for route in defaults
        if route.device == each.device or (route.via is not None and route.via in each.network)
    } or {parents.get(each.interface, each.interface) for each in survey.addresses if each.has_default_route}
    accepted = survey.ike_addresses
    outer = [each for each in members if each.address in accepted]
    outer = outer or [each for each in members if each.device in devices] or members
    return {*named, *(each.address for each in outer)}


def _merged(parts: list[VrrpGroup], *more: Statement) -> VrrpGroup:
    members = dict.fromkeys(member for each in parts for member in each.group.members)
    routes = dict.fromkeys(route for each in parts for route in each.group.routes)
    sources = (source for each in parts for source in each.sources)
    return VrrpGroup((*sources, *more), AddressGroup(tuple(members), tuple(routes)))


def _instance(instance: Statement, parents: dict[str, str], losses: Losses) -> VrrpGroup:
    def parsed[Parsed](parse: Callable[[list[str]], Parsed], *keywords: str) -> Iterator[Parsed]:
        for line in instance.inside(*keywords):
            words = _WITHOUT_EFFECT.sub("", f" {' '.join(line.words)} ").split()
            try:
                yield parse([parents.get(each, each) for each in words])
            except ValueError as error:
                losses.refuse(keywords[0], line, str(error))

    def member(words: list[str]) -> Member:
        if "dev" not in words and instance.value("interface"):
            words += ["dev", instance.value("interface")]
        found = Member.parse(" ".join(each for each in words if each != "noprefixroute"))
        return Member.bare(found.address, found.device) if "noprefixroute" in words else found

    members = tuple(parsed(member, "virtual_ipaddress", "virtual_ipaddress_excluded"))
    return VrrpGroup((instance,), AddressGroup(members, tuple(parsed(_route, "virtual_routes"))))


def _route(words: list[str]) -> GroupRoute:
    """keepalived accepts the words of a route in any order."""
    start: list[str] = []
    options: list[str] = []
    remaining = iter(words)
    for word in (_SYNONYMS.get(each, each) for each in remaining):
        if word in ROUTE_TYPES:
            start.insert(0, word)
        elif word == "default":
            start.append(word)
        elif re.fullmatch(r"[0-9a-fA-F]*[.:].*", word):
            start.append(str(ip_network(word, strict=False)))
        else:
            value = "" if word == "onlink" else next(remaining, "")
            options += [word, _table_number(value) if word == "table" else value]
    return GroupRoute.parse(" ".join([*start, *options]))


def _table_number(name: str) -> str:
    numbers = {"main": "254", "default": "253"}
    for file in (_TABLE_NAMES / "rt_tables", *_TABLE_NAMES.glob("rt_tables.d/*.conf")):
        with suppress(OSError, ValueError):
            numbers |= {key: number for number, key in re.findall(r"(?m)^\s*(\d+)\s+(\S+)", file.read_text())}
    return numbers.get(name, name)
