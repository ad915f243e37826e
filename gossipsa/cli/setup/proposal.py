"""Proposes the options for a new gateway.

The command line wins over an existing gossipsa.toml, that over the inviting gateway's settings, and those
over what keepalived and the host suggest.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from ipaddress import ip_address, ip_network

import trio

from gossipsa.backends.packets.hosts import check_ping
from gossipsa.backends.strongswan.files.charon_configuration import split_list
from gossipsa.cli.setup.keepalived.translation import proposed_settings
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.secret import Setting, SetupSecret
from gossipsa.cli.setup.strongswan_edits import ATTR
from gossipsa.config_files.config_table import read_toml
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.daemon.features.drills.pools import drill_pools
from gossipsa.daemon.features.drills.settings import TARGETS_MAX, is_host_address
from gossipsa.identifiers import IpAddress, IpNetwork

_PING_S = 1.0


def propose(survey: HostSurvey, options: SetupOptions, secret: SetupSecret | None) -> SetupOptions:
    """Complete the operator's options. This pings the candidates for drills, and changes nothing."""
    written = read_toml(options.config) if path_exists(options.config) else {}
    decided = {(table, key) for table, keys in written.items() if isinstance(keys, dict) for key in keys}
    decided.update(each[:2] for each in options.settings)
    lans = [network for network, _ in trio.run(connected_networks)]
    has_vrrp = survey.keepalived.is_in_use and bool(survey.keepalived.addresses)
    if not (
        has_vrrp or secret or options.service_addresses or options.standby_for or "addresses" in dict(decided)
    ):
        options = replace(options, service_addresses=_unassigned(survey, lans))
    managed = [ip_network(each.address) for each in survey.keepalived.addresses]
    proposed = [*(proposed_settings(survey) if has_vrrp else ()), *_inherited(secret, [*lans, *managed])]
    if options.address_method == "route" and not secret:
        proposed += [("addresses", "by", "route"), ("addresses", "announce_pools", True)]
    settings = {each[:2]: each for each in proposed if each[:2] not in decided}
    # Drills need targets on all gateways, so the first one decides.
    if not secret and ("verify", "targets") not in decided and (targets := _drill_targets(survey, lans)):
        settings["verify", "targets"] = ("verify", "targets", targets)
    if secret is not None:
        settings["mesh", "seeds"] = ("mesh", "seeds", list(map(str, secret.key.all_seeds)))
    return replace(options, settings=(*settings.values(), *options.settings))


def _unassigned(survey: HostSurvey, lans: list[IpNetwork]) -> tuple[IpAddress, ...]:
    """The address on a LAN at which charon expects clients, if it names only that and the host lacks it."""
    named = tuple(survey.ike_addresses)
    is_floating = (
        len(named) == 1 and not survey.has_address(named[0]) and any(named[0] in lan for lan in lans)
    )
    return named if is_floating else ()


def _inherited(secret: SetupSecret | None, lans: list[IpNetwork]) -> list[Setting]:
    """The inviting gateway's settings, without service addresses that this host could not announce."""
    if secret is None:
        return []
    is_lan = all(value == "lan" for *name, value in secret.settings if name == ["addresses", "by"])
    can_hold = not is_lan or any(each in lan for each in secret.floating_addresses for lan in lans)
    return [each for each in secret.settings if can_hold or each[0] != "addresses"]


def _drill_targets(survey: HostSurvey, lans: list[IpNetwork]) -> list[str]:
    """A host for each pool that answers pings. Empty unless all pools can be tested.

    A scheduled drill that cannot run would leave the mesh degraded.
    """
    if not all(each.reserved or each.is_fixed_address for each in drill_pools(survey.files, (), lans=lans)):
        return []

    @cache
    def answers(address: IpAddress) -> bool:
        return not trio.run(partial(check_ping, address, timeout_s=_PING_S))

    targets = []
    for pool in (each for each in drill_pools(survey.files, ()) if not each.is_fixed_address):
        reachable = (
            each
            for each in _candidates(survey)
            if is_host_address(each)
            and not (survey.has_address(each) or survey.keepalived.manages(each))
            and all(each.version == network.version for network in pool.networks)
            and any(each in network for child in pool.children for network in child.networks)
        )
        if (target := next(filter(answers, reachable), None)) is None:
            return []
        targets.append(str(target))
    return list(dict.fromkeys(targets))[:TARGETS_MAX]


def _candidates(survey: HostSurvey) -> Iterator[IpAddress]:
    """The clients' DNS servers, then the inner routers, then the default router."""
    servers = [
        *(each.attributes.get("dns", "") for each in survey.pools),
        *(server for each in survey.files.connections.values() for server in each.dns),
        survey.settings.get(f"{ATTR}dns", ""),
    ]
    for text in split_list(",".join(servers)):
        with suppress(ValueError):
            yield ip_address(text)
    outer = {each.interface for each in survey.addresses if each.has_default_route}
    yield from (address for address, _ in sorted(survey.routers, key=lambda each: each[1] in outer))
