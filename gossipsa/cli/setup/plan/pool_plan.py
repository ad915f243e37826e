"""Plans the move of virtual IP pools to charon's ha plugin, whose leases gossipsa can reserve. No IO."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_network
from itertools import combinations

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.pool_listing import HA_POOLS, Pool
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S
from gossipsa.cli.setup.plan.charon_plan import HA, WITHOUT_MONITOR, Wanted
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import Plan
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpNetwork

_ATTR = "charon.plugins.attr"
_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
_RESERVED_NAMES = ("dhcp", "radius", "config", "config4", "config6", "cfg", "modeconfig", "modecfg")
_HOST_BITS_MIN, _HOST_BITS_MAX = 3, 24
"""The ha plugin skips a smaller pool, and uses only the start of a larger one."""
_HEARTBEAT_DELAY_MS = 86_400_000


def parse_pool(text: str) -> tuple[str, IpNetwork]:
    """Parse NAME=NETWORK. Raises ValueError if the ha plugin could not use the pool."""
    name, equals, addresses = text.partition("=")
    if not equals or not _NAME.fullmatch(name):
        raise ValueError("expected NAME=NETWORK, with a name of letters, digits, - and _")
    if name in _RESERVED_NAMES:
        raise ValueError(f"strongSwan reserves the name {name}. Choose another one")
    network = ip_network(addresses)
    if network.max_prefixlen - network.prefixlen < _HOST_BITS_MIN or not network.prefixlen:
        raise ValueError(
            f"the ha plugin needs a prefix length of 1 to {network.max_prefixlen - _HOST_BITS_MIN}"
        )
    return name, network


def ha_pools(survey: HostSurvey, options: SetupOptions) -> dict[str, IpNetwork]:
    """The pools that the ha plugin will have. Raises ConfigurationError if two of them overlap."""
    pools: dict[str, IpNetwork] = {}
    for pool in survey.pools:
        if pool.source is Source.HA:
            with suppress(ValueError):
                pools[pool.name] = ip_network(pool.addresses, strict=False)
    pools.update(options.pools)
    for (name, network), (other, other_network) in combinations(pools.items(), 2):
        if network.overlaps(other_network) and {name, other} & options.pools.keys():
            raise ConfigurationError(
                f"--pool: {name} ({network}) overlaps {other} ({other_network}), so two clients could get "
                "the same address. Choose separate networks"
            )
    return pools


def plan_pools(
    plan: Plan, survey: HostSurvey, options: SetupOptions, *, reserves_leases: bool = False
) -> list[Wanted]:
    """Add the operator's edits to the plan. Returns the settings that charon needs for the pools."""
    pools = ha_pools(survey, options)
    wanted = [
        Wanted(
            f"{HA_POOLS}{name}",
            str(network),
            f"The ha plugin leases the virtual IPs of pool {name}, except those of clients that failed over.",
        )
        for name, network in options.pools.items()
    ]
    replaced = [pool for pool, _ in successors(survey, pools)]
    wanted += _attributes(plan, survey, replaced)
    plan.steps += pool_edits(survey, pools)
    for pool, name in successors(survey, pools):
        new = pools[name]
        plan.warnings.append(
            f"in the ha plugin, pool {name} has {new.num_addresses - 2:,} addresses on this gateway (now "
            f"{pool.size:,}). A client's address can then change at each reconnection and reauthentication. "
            f"Configuration management must not restore the pool in {pool.source}."
        )
        if pool.bounds and not all(any(end in each for each in pool.networks) for end in (new[1], new[-2])):
            plan.warnings.append(
                f"clients will get addresses from {new} instead of {pool}. Make sure that your routes, "
                "firewall and NAT rules cover them."
            )
    if (remaining := unconverted(survey, pools)) and not reserves_leases:
        plan.warnings.append(_proposal(remaining, options))
    return [*wanted, *fallback_settings()] if pools else [WITHOUT_MONITOR]


def pool_edits(survey: HostSurvey, pools: Mapping[str, IpNetwork]) -> Iterator[str]:
    """The edits of swanctl.conf and ipsec.conf that are still needed for connections to use these pools."""
    used = {name for each in survey.files.connections.values() for name in each.pools}
    for pool, name in successors(survey, pools):
        used.add(name)
        users = ", ".join(pool.connections)
        if pool.source is Source.IPSEC_CONF:
            connection = survey.files.connections[pool.connections[0]]
            keyword = "rightsourceip" if connection.local_side == "left" else "leftsourceip"
            yield (
                f"In {pool.file}, replace {pool.addresses} with %{name} in `{keyword}=` (conn {users}). "
                "Do not reload: the restart of charon applies the edit."
            )
        elif pool.file is not None:
            naming = (
                f"Keep `pools = {name}`"
                if name == pool.name
                else f"Replace {pool.name} with {name} in `pools =`"
            )
            yield (
                f"In {pool.file}, delete the section `{pool.name} {{ ... }}` under `pools`, or charon could "
                f"lease an address twice. {f'{naming} in connection {users}. ' if users else ''}"
                "Do not reload: the restart of charon applies the edit."
            )
    for name in pools:
        if name not in used and survey.files.connections:
            yield (
                f"No connection uses pool {name} yet. Set `pools = {name}` in swanctl.conf, or "
                f"`rightsourceip=%{name}` in ipsec.conf."
            )


def fallback_settings() -> Iterator[Wanted]:
    """The plugin's watchdog opens the whole pool if gossipsa does not. gossipsa sends no heartbeat."""
    yield Wanted(
        f"{HA}.monitor",
        "yes",
        "After charon starts, the pools lease nothing until gossipsa has reserved the addresses in use.\n"
        f"If gossipsa is not running, charon opens the pools by itself after {POOL_FALLBACK_S} s.",
    )
    yield Wanted(f"{HA}.heartbeat_timeout", str(POOL_FALLBACK_S * 1000), "", is_required=False)
    yield Wanted(f"{HA}.heartbeat_delay", str(_HEARTBEAT_DELAY_MS), "", is_required=False)


def _in_memory(survey: HostSurvey) -> list[Pool]:
    """The pools that forget their leases when charon restarts. A single fixed address is no such pool."""
    return [
        pool for pool in survey.pools if pool.source in (Source.SWANCTL, Source.IPSEC_CONF) and pool.size > 1
    ]


def successors(survey: HostSurvey, pools: Mapping[str, IpNetwork]) -> list[tuple[Pool, str]]:
    """Each in-memory pool that an ha pool replaces, with the name of that ha pool.

    That is the ha pool with its name, or with some of its addresses. An ha pool that is otherwise unused
    replaces the only remaining pool of its address family.
    """
    found, remaining = [], []
    for pool in _in_memory(survey):
        overlapping = (name for name, new in pools.items() if any(map(new.overlaps, pool.networks)))
        if name := pool.name if pool.name in pools else next(overlapping, ""):
            found.append((pool, name))
        elif pool.connections:
            remaining.append(pool)
    used = {name for each in survey.files.connections.values() for name in each.pools}
    unused = [name for name in pools if name not in used and all(name != other for _, other in found)]
    for version in (4, 6):
        old = [pool for pool in remaining if pool.networks and pool.networks[0].version == version]
        new = [name for name in unused if pools[name].version == version]
        if len(old) == len(new) == 1:
            found.append((old[0], new[0]))
    return found


def _attributes(plan: Plan, survey: HostSurvey, replaced: list[Pool]) -> Iterator[Wanted]:
    """Move attributes such as `dns` to the attr plugin, which sends them to every client with a virtual IP.

    An attribute is moved only if every connection with a pool sends it already.
    """
    for key in dict.fromkeys(key for pool in replaced for key in pool.attributes):
        having = [pool for pool in replaced if key in pool.attributes]
        by_connection = {
            frozenset(
                value.strip()
                for pool in having
                if pool.name in connection.pools
                for value in pool.attributes[key].split(",")
            )
            for connection in survey.files.connections.values()
            if connection.pools
        }
        name = f"{_ATTR}.{key.replace('_', '-')}"
        values = (survey.settings.get(name, ""), *(pool.attributes[key] for pool in having))
        merged = dict.fromkeys(each.strip() for value in values for each in value.split(",") if each.strip())
        if len(by_connection) <= 1:
            yield Wanted(name, ", ".join(merged), f"Clients still get `{key}`: ha pools have no attributes.")
            continue
        lost = "; ".join(f"{pool.name}: {pool.attributes[key]}" for pool in having)
        plan.warnings.append(
            f"the attribute `{key}` ({lost}) was NOT carried over, and is lost when you delete the pool's "
            f"section. ha pools have no attributes, and {name} would also apply to connections that have "
            "other values now. Set it there if one value suits all clients. Otherwise keep these leases in "
            "SQL or RADIUS, and delete the ha pool."
        )


def loses_attributes(survey: HostSurvey, replaced: list[Pool]) -> bool:
    """True if some attribute of these pools cannot move to the attr plugin."""
    keys = {key for pool in replaced for key in pool.attributes}
    return len(list(_attributes(Plan(), survey, replaced))) < len(keys)


def unconverted(survey: HostSurvey, pools: Mapping[str, IpNetwork]) -> dict[str, Pool]:
    """The in-memory pools in use that none of these ha pools replaces, each by a name for its ha pool."""
    replaced = [pool for pool, _ in successors(survey, pools)]
    found: dict[str, Pool] = {}
    for pool in _in_memory(survey):
        if pool.connections and pool not in replaced:
            stem = pool.name if _NAME.fullmatch(pool.name) else "clients"
            names = (stem, *(f"{stem}{n}" for n in range(2, 1000)))
            found[next(each for each in names if each not in pools and each not in found)] = pool
    return found


def _proposal(pools: Mapping[str, Pool], options: SetupOptions) -> str:
    arguments, notes = [], []
    for name, pool in pools.items():
        network = network_for(pool)
        arguments.append(f"--pool {name}={network or 'NETWORK'}")
        if network is None or (network,) != pool.networks:
            notes.append(f" An ha pool is one network of 8 addresses or more, which {pool} is not.")
    return (
        f"charon forgets the leases of {', '.join(pool.name for pool in pools.values())} when it restarts, "
        "and can then give a new client the virtual IP of a client that failed over. To prevent this, add "
        "--set ike.reserve_leases=true. Or move the pools to the ha plugin:\n"
        f"  {options.command} {' '.join(arguments)}\n"
        f"Each gateway needs its own network for that: split a pool that they share.{''.join(notes)}"
    )


def network_for(pool: Pool) -> IpNetwork | None:
    """The largest network whose leases all lie in the pool. Its first and last address are not leased."""
    if pool.bounds is None:
        return None
    first, last = pool.bounds
    if (
        "/" in pool.addresses
        and len(pool.networks) == 1
        and pool.networks[0].num_addresses >= 1 << _HOST_BITS_MIN
    ):
        return pool.networks[0]
    for bits in range(_HOST_BITS_MAX, _HOST_BITS_MIN - 1, -1):
        size = 1 << bits
        start = -(-(int(first) - 1) // size) * size
        if start + size - 2 <= int(last):
            return ip_network(f"{type(first)(start)}/{first.max_prefixlen - bits}")
    return None
