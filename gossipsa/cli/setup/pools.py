"""Decides how this gateway's pools are kept from leasing the virtual IPs of clients that have moved.

Normally the pools stay as they are, and the daemon reserves leases in them. They move to the ha plugin with
`--pool`, in a mesh that already has ha pools, and if charon must not be asked for placeholder leases. Each
gateway then takes a part of a shared pool, which the operator's routes and firewall rules already cover.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.pools.placeholders import placeholder_obstacle
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import read_if_present
from gossipsa.cli.setup.plan.pool_plan import ha_pools, network_for, parse_pool, unconverted
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.secret import GatewayPools
from gossipsa.config_files.config_table import read_toml
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpNetwork
from gossipsa.key_files import write_file

type Pools = dict[str, IpNetwork]

_FILE = "shared-pools"
_SETTING = ("ike", "reserve_leases")
_HALVED_FROM, _QUARTERED_FROM = 16, 1_024
"""Numbers of addresses. A small pool keeps no room for later gateways, because its clients need it."""


def stored_shared_pools(config: Path) -> Pools:
    """The shared pools, which charon's files no longer show once this gateway has its part."""
    file = config.with_name(_FILE)
    try:
        return dict(map(parse_pool, (read_if_present(file) or "").split()))
    except ValueError as error:
        raise ConfigurationError(f"{file}: {error}. Copy the file from another gateway") from None


def store_shared_pools(config: Path, shared: Pools) -> None:
    """Keep the shared pools for later invitations."""
    if shared != stored_shared_pools(config):
        write_file(
            config.with_name(_FILE), "".join(f"{name}={net}\n" for name, net in shared.items()).encode()
        )


def why_ha_pools(survey: HostSurvey, options: SetupOptions, invited_by: GatewayPools) -> str:
    """Why all pools must move to the ha plugin; empty if they need not."""
    if (chosen := _reserves(options)) is not None:
        return "" if chosen else "ike.reserve_leases is false"
    # An invitation names ha pools as networks, and others as ranges.
    if any("/" in each for pools in invited_by.values() for each in pools or ()):
        return "the other gateways have ha pools"
    return placeholder_obstacle(survey.charon.plugins if survey.charon else (), survey.settings)


def with_reservations(survey: HostSurvey, options: SetupOptions) -> SetupOptions:
    """Turn `ike.reserve_leases` on, unless the operator has decided, or all pools are the ha plugin's."""
    pools = ha_pools(survey, options)
    if _reserves(options) is not None or (pools and not unconverted(survey, pools)):
        return options
    return replace(options, settings=(*options.settings, (*_SETTING, True)))


def _reserves(options: SetupOptions) -> object:
    table = (read_toml(options.config) if path_exists(options.config) else {}).get(_SETTING[0])
    written = table.get(_SETTING[1]) if isinstance(table, dict) else None
    return next((each[2] for each in options.settings if each[:2] == _SETTING), written)


def whole_pools(survey: HostSurvey, options: SetupOptions) -> Pools:
    """The networks of the pools that must still move to the ha plugin. Raises ConfigurationError."""
    found = {}
    for name, pool in unconverted(survey, ha_pools(survey, options)).items():
        if (network := network_for(pool)) is None:
            raise _needs_option(name, f"{pool} contains no network of 8 addresses")
        found[name] = network
    return found


def choose_pools(
    survey: HostSurvey, options: SetupOptions, shared: Pools, others: GatewayPools, *, moves_all: bool
) -> Pools:
    """The ha pools to define or change, including those of `--pool`. Raises ConfigurationError."""
    used = _used(others, shared)
    is_unfinished = (
        not _reserves(options) and shared.keys() & unconverted(survey, ha_pools(survey, options)).keys()
    )
    wanted = whole_pools(survey, options) if moves_all or is_unfinished else {}
    # Files that were copied from another gateway have no such pool, or that gateway's part.
    for pool in survey.pools:
        is_copied = pool.source is Source.HA and any(_users(each, used) for each in pool.networks)
        if pool.name in shared.keys() - options.pools.keys() and (
            is_copied or pool.source is Source.UNDEFINED
        ):
            wanted[pool.name] = shared[pool.name]
    chosen = dict(options.pools)
    for name, whole in wanted.items():
        if whole not in shared.values() and not _users(whole, used):
            chosen[name] = whole
        elif unknown := [gateway for gateway, pools in others.items() if pools is None]:
            raise _needs_option(
                name,
                f"the pools of {', '.join(unknown)} are unknown, because gossipsa or charon is down there",
                "Start or revoke that gateway and run `gossipsa setup --invite` again, or name",
            )
        else:
            chosen[name] = _free_part(name, whole, used)
    for name, network in options.pools.items():
        if users := _users(network, used):
            raise _needs_option(name, f"{network} overlaps a pool of {', '.join(users)}")
    return chosen


type _Used = Mapping[tuple[int, int, int], str]
"""Gateways by the IP version, first address and last address of their pools."""


def _used(others: GatewayPools, shared: Pools) -> _Used:
    used: dict[tuple[int, int, int], str] = {}
    for gateway, pools in others.items():
        for first, last in filter(None, map(pool_bounds, pools or ())):
            # A gateway that still has a whole shared pool chooses its part when its own setup continues.
            if not any(
                each.version == first.version and int(first) <= int(each[1]) and int(last) >= int(each[-2])
                for each in shared.values()
            ):
                used[first.version, int(first), int(last)] = gateway
    return used


def _users(network: IpNetwork, used: _Used) -> list[str]:
    return sorted(
        {
            gateway
            for (version, first, last), gateway in used.items()
            if version == network.version and first <= int(network[-1]) and last >= int(network[0])
        }
    )


def _free_part(name: str, whole: IpNetwork, used: _Used) -> IpNetwork:
    if whole.num_addresses < _HALVED_FROM:
        raise _needs_option(name, f"{whole} is too small to divide")
    parts: list[IpNetwork] = [*whole.subnets(2 if whole.num_addresses >= _QUARTERED_FROM else 1)]
    # A gap was a revoked gateway's part, whose clients may still be connected. It comes last.
    start = max((index for index, part in enumerate(parts) if _users(part, used)), default=0)
    for part in (*parts[start:], *parts[:start]):
        if not _users(part, used):
            return part
    raise _needs_option(name, f"{whole} is used by {', '.join(_users(whole, used))}")


def _needs_option(name: str, cause: str, verb: str = "Name") -> ConfigurationError:
    return ConfigurationError(
        f"pool {name}: {cause}. {verb} a network that no other gateway uses, and that your routes and "
        f"firewall rules cover: --pool {name}=NETWORK"
    )
