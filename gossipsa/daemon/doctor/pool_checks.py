"""Checks the pools of virtual IPs of one gateway. No IO."""

from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_network

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.files.pool_listing import HA_POOLS, Pool
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.remedies import RESTART_CHARON, RUN_INIT
from gossipsa.findings import Check, Finding, named, problem, warning

_FIXED_ADDRESSES = {
    "dhcp": "set charon.plugins.dhcp.identity_lease = yes, and reserve each address on the DHCP server",
    "radius": "return a fixed Framed-IP-Address instead of one from the server's pool",
}
_FIXED_IN_SQL = "give the SQL pool static leases (timeout 0)"


def pools_in_use(charon: CharonFacts) -> tuple[Pool, ...]:
    """The pools that charon may lease from. A connection that is in no file may use any pool."""
    may_use_any = bool(charon.unexplained_connections)
    return tuple(pool for pool in charon.all_pools if pool.connections or may_use_any)


def check_pools(charon: CharonFacts, *, reserves_leases: bool = False) -> Iterator[Finding]:
    """Check that each pool has free addresses, and cannot lease the address of a client that failed over.

    A pool of one address is the fixed address of one client, and needs neither. With
    `reserves_leases`, charon also counts placeholders, so the daemon reports a full pool.
    """
    for name in () if reserves_leases else charon.full_pools:
        if name not in charon.pools or charon.pools[name].size > 1:
            yield problem(
                Check.POOLS,
                f"pool {name!r} has no address left: new clients get INTERNAL_ADDRESS_FAILURE",
                "add a pool to the connection, and run `swanctl --load-all`",
            )
    for pool in pools_in_use(charon):
        if pool.source in (Source.SWANCTL, Source.IPSEC_CONF) and pool.size > 1:
            if reserves_leases and _successor(charon, pool) is None:
                continue
            yield problem(
                Check.POOLS,
                f"pool {pool.name!r} of {pool.file or pool.source} forgets its leases when charon restarts, "
                "and gossipsa does not reserve addresses in it: after a failover, a new client can get the "
                "virtual IP of a client that moved",
                _conversion(charon, pool),
            )
        elif pool.source is Source.EXTERNAL:
            yield warning(
                Check.POOLS,
                f"gossipsa cannot keep the leases of pool {pool.name!r}: unless each identity has a fixed "
                "address, a new client can get the virtual IP of a client that moved",
                f"{_FIXED_ADDRESSES.get(pool.name, _FIXED_IN_SQL)}. gossipsa cannot check that. Or use a "
                "pool of swanctl.conf",
            )
        elif pool.source is Source.HA and not pool.size:
            yield problem(
                Check.POOLS,
                f"{HA_POOLS}{pool.name} is {pool.addresses!r}, which is not a network",
                "write it as a network, such as 10.99.1.0/24",
            )
        elif pool.source is Source.UNDEFINED and charon.has_known_settings:
            yield problem(
                Check.POOLS,
                f"pool {pool.name!r} of connection {named(pool.connections)} is not defined or not loaded: "
                "clients get no virtual IP from it",
                "define it in swanctl.conf and reload, or correct the name",
            )
        if pool.source in (Source.HA, Source.IPSEC_CONF) and 1 < pool.size <= charon.ike_sas:
            yield warning(
                Check.POOLS,
                f"pool {pool.name!r} may be full: it has {pool.size} addresses, and charon has at least as "
                "many IKE_SAs",
                "enlarge it if charon's log shows INTERNAL_ADDRESS_FAILURE",
            )


def _successor(charon: CharonFacts, pool: Pool) -> str | None:
    """The pool of the `ha` plugin that is meant to replace an ordinary one."""
    successors = (
        each.name
        for each in charon.all_pools
        if each.source is Source.HA
        and (each.name == pool.name or any(a.overlaps(b) for a in each.networks for b in pool.networks))
    )
    return next(successors, None)


def _conversion(charon: CharonFacts, pool: Pool) -> str:
    """The steps that remain to make an ordinary pool safe."""
    if (name := _successor(charon, pool)) is None:
        return "set `[ike] reserve_leases = true` on all gateways, and restart gossipsa"
    if pool.source is Source.IPSEC_CONF:
        edit = f"replace {pool.addresses} with %{name} in {pool.file}, and "
    elif pool.file is not None:
        edit = f"delete the section `{pool.name}` under `pools` in {pool.file}, use `pools = {name}`, and "
    else:
        edit = ""
    return f"the `ha` plugin's pool {name!r} replaces it: {edit}{RESTART_CHARON}"


def check_ha_pools(ours: CharonSettings, settings: Mapping[str, str]) -> Iterator[Finding]:
    """Check that gossipsa knows each pool of the `ha` plugin: it opens only those."""
    unknown = []
    for name, value in settings.items():
        try:
            if name.startswith(HA_POOLS) and ip_network(value, strict=False) not in ours.address_pools:
                unknown.append(value)
        except ValueError:
            continue
    if unknown:
        yield problem(
            Check.POOLS,
            f"charon leases from {named(sorted(unknown))}, which is missing from gossipsa's configuration: "
            "gossipsa neither enables the pool nor reserves addresses in it",
            "list the same networks in ike.address_pools of gossipsa.toml, and restart gossipsa",
        )
    opens_itself = is_enabled(settings.get("charon.plugins.ha.monitor"), default=True) or settings.get(
        "charon.plugins.ha.autobalance", "0"
    ) not in ("", "0")
    if not opens_itself and any(name.startswith(HA_POOLS) for name in settings):
        yield warning(
            Check.POOLS,
            "if charon starts while gossipsa is not running, the pools of its `ha` plugin lease no address",
            f"{RUN_INIT} to add the settings that let charon enable the pools by itself",
        )


def check_routes(pools: Mapping[str, Pool], *, unreachable: Collection[str]) -> Iterator[Finding]:
    """Check that packets for clients have a route. Linux looks for one before it applies IPsec policies.

    Args:
        unreachable: the first addresses of the pools to which the host has no route.
    """
    for name, pool in sorted(pools.items()):
        if pool.base in unreachable:
            yield problem(
                Check.POOLS,
                f"the host has no route to pool {name!r}, and charon installs none (install_routes = no): "
                "packets for clients are dropped",
                f"run `ip route add NETWORK dev INTERFACE` with the network around {pool.base} and the "
                "interface that leads to the clients",
            )
