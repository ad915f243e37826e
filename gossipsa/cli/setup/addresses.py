"""Edits of the table `[addresses]`, expressed as options of the planner."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_network
from typing import Any

from gossipsa.backends.addresses.groups import AddressGroup, Member
from gossipsa.cli.setup.keepalived.translation import Translation
from gossipsa.cli.setup.plan.group_tables import group_tables, obstacle_of, same_link
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.config_files.config_table import read_toml
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import Configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress


def without_addresses(options: SetupOptions) -> SetupOptions:
    settings = tuple(each for each in options.settings if each[0] != "addresses")
    return replace(options, service_addresses=(), standby_for=(), linked=(), settings=settings)


def with_keepalived(
    options: SetupOptions,
    asked: Configuration,
    translation: Translation,
    survey: HostSurvey,
    homes: Mapping[IpAddress, str],
) -> SetupOptions:
    """Add keepalived's groups. The host that has a group now becomes its home, unless it has one.

    Args:
        asked: what the options, the invitation and gossipsa.toml say without keepalived.
    """
    method, groups = asked.address_backend, {each.address: each for each in translation.groups}
    for first, known in method.groups.items():
        ours = groups.setdefault(first, known)
        here, there = ({each.address for each in group.members} for group in (ours, known))
        if here != there and any(each.address == first for each in method.group):
            raise ConfigurationError(
                f"keepalived and the mesh disagree on whether {', '.join(sorted(map(str, here ^ there)))} "
                f"moves with {first}. Give keepalived the same addresses and sync groups on all gateways"
            )
        extra = (each for each in known.members if each.address not in here)
        groups[first] = ours._replace(members=(*ours.members, *extra))
    if method.by != "lan":
        for first, (members, routes) in groups.items():
            groups[first] = AddressGroup(tuple(Member.bare(each.address) for each in members), routes)
    held = (
        []
        if options.standby_for
        else [each for each in groups if survey.has_address(each) and not homes.get(each)]
    )
    own = [
        each for each in asked.gateway.addresses.own if each in groups or not survey.keepalived.manages(each)
    ]
    takes = [
        each
        for each in asked.gateway.addresses.takes
        if not survey.keepalived.manages(each[0]) or each.num_addresses > 1
    ]
    changed = _with_table(
        options,
        linked=None,
        nat=None,
        own=list(map(str, own or held)),
        takes=list(map(str, takes)),
        group=group_tables(groups.values()),
    )
    written = read_toml(options.config) if path_exists(options.config) else {}
    if not translation.notify or "notify" in written:
        return changed
    return replace(changed, settings=(*changed.settings, ("", "notify", translation.notify)))


def without_address(options: SetupOptions, asked: Configuration, address: IpAddress) -> SetupOptions:
    """Remove one address. If it names a group, the next on its link does so from now on."""
    service, method = asked.gateway.addresses, asked.address_backend
    if not service.can_hold(address) and not any(address in each for each in method.companions.values()):
        raise ConfigurationError(
            f"--remove-address {address}: is not in {options.config}. See `gossipsa addresses`"
        )
    heir = same_link(method.group_of(address))[1:2]
    groups = []
    for first, (members, routes) in method.groups.items():
        if first != address or heir:
            kept = sorted(
                (each for each in members if each.address != address),
                key=lambda each: each.address not in heir,
            )
            groups.append(AddressGroup(tuple(kept), routes))
    for route in (route for each in groups for route in each.routes if route.source == address):
        raise ConfigurationError(f'the route "{route}" needs {address}. Change it in {options.config} first')
    changed = _with_table(
        options,
        linked=None,
        nat=None,
        own=[str(new) for each in service.own for new in (heir if each == address else [each])],
        takes=[str(each) for each in service.takes if each != ip_network(address)],
        group=group_tables(groups),
    )
    successor = heir or [each for each in service.members(address)[:1] if each != address]
    notify = [
        {**each, "address": str(*successor)} if each.get("address") == str(address) else each
        for each in read_toml(options.config).get("notify", ())
        if successor or each.get("address") != str(address)
    ]
    setting: Any = ("", "notify", notify or None)
    return replace(changed, settings=(*changed.settings, setting))


def require_devices(configuration: Configuration) -> None:
    """Raises ConfigurationError if this host would have no device for an address or a route."""
    method = configuration.address_backend
    if method.by != "lan" or configuration.xfrm is None:
        return
    for group in map(method.group_of, configuration.gateway.addresses.named):
        if obstacle := obstacle_of(group):
            raise ConfigurationError(
                f"this host could not hold {obstacle}. Nothing was changed. Fix that, or name each address's "
                "device with --set 'addresses.group=[{addresses=[\"ADDRESS/PREFIX dev DEVICE\"]}]'"
            )


def _with_table(options: SetupOptions, **values: Any) -> SetupOptions:
    """Replace keys of `[addresses]`, and the options that add to them. An empty value removes its key."""
    kept = (each for each in options.settings if each[0] != "addresses" or each[1] not in values)
    new: list[Any] = [("addresses", key, value or None) for key, value in values.items()]
    return replace(without_addresses(options), settings=(*kept, *new))
