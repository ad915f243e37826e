"""Guards the stored client networks once per boot, before the host forwards a packet.

A booting gateway attracts its former clients' traffic: by its pool's announcement, by a linked address, or by
routes that outlived it. A client that has not confirmed a redirect has no route to another gateway, so its
traffic would follow the default route. So would the packets of the gateway's own programs.
"""

from pathlib import Path

from gossipsa.backends.guards.cover import cover
from gossipsa.backends.guards.home_networks import NETWORKS_MAX
from gossipsa.backends.kernel.prefix import Prefix, prefix_of
from gossipsa.backends.kernel.xfrm.routing.departure_routes import guard_former_clients
from gossipsa.backends.kernel.xfrm.routing.guard_tables import GuardTables, has_device
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.pool_listing import list_pools
from gossipsa.config_files.config_table import ConfigTable, read_toml
from gossipsa.daemon.config import IDENTITY_FILE, STATE_DIRECTORY
from gossipsa.daemon.features.guards.network_guards import STATE_FILE, load_state
from gossipsa.key_files import read_identity


async def guard_after_boot(config: Path) -> None:
    """Do nothing if gossipsa has run since the boot, which its device shows.

    The guards of this gateway's virtual IPs last, because their clients may sleep for hours. The others
    expire, and let the host's own packets pass: the default route may be the right path to another gateway's
    pool, or to a site for traffic outside its tunnel.

    Raises:
        KernelError: a guard was refused.
        ConfigurationError: the configuration or the identity cannot be read.
    """
    if has_device():
        return
    # The other keys may be invalid, or need the host's addresses.
    gateway = ConfigTable(read_toml(config), file=config).take_table("gateway")
    homes, _ = load_state(gateway.take_path("state_directory", STATE_DIRECTORY) / STATE_FILE)
    if not homes:
        return
    lasting = {each.to_network() for each in _configured_pools()}
    if own := homes.get(read_identity(gateway.take_path("identity_file", IDENTITY_FILE)).name):
        hosts = (each.to_network() for each in own.seen if each.length == each.width)
        lasting.update(each for each in hosts if not each.is_global)
        lasting.update(each.to_network() for each in own.published or ())
    known = {each.to_network() for home in homes.values() for each in (*(home.published or ()), *home.seen)}
    with RequestSocket(NETLINK_ROUTE, timeout_s=5) as requests:
        await guard_former_clients(GuardTables(requests), lasting=lasting, expiring=known - lasting)


def _configured_pools() -> frozenset[Prefix]:
    """The state file lacks these if the gateway has only ever served clients that it had taken over."""
    pools = (pool for pool in list_pools(read_charon_configuration()) if pool.connections)
    return cover((prefix_of(each) for pool in pools for each in pool.networks), at_most=NETWORKS_MAX)
