"""Guards the stored client networks once per boot, before the host forwards a packet.

A booting gateway attracts its former clients' traffic: by its pool's announcement, by a linked address, or by
routes that outlived it. A client that has not confirmed a redirect has no route to another gateway, so its
traffic would follow the default route.
"""

from __future__ import annotations

from pathlib import Path

from gossipsa.backends.kernel.xfrm.routing.departure_routes import guard_forwarded
from gossipsa.backends.kernel.xfrm.routing.guard_tables import GuardTables, has_device
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.config_files.config_table import ConfigTable, read_toml
from gossipsa.daemon.config import IDENTITY_FILE, STATE_DIRECTORY
from gossipsa.daemon.features.guards.network_guards import STATE_FILE, load_state
from gossipsa.identifiers import IpNetwork
from gossipsa.key_files import read_identity


async def guard_after_boot(config: Path) -> None:
    """Do nothing if gossipsa has run since the boot, which its device shows.

    Only the guards of this gateway's virtual IPs last, because their clients may sleep for hours. The default
    route may be the right path to another gateway's pool, or to a site for traffic outside its tunnel.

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
    lasting: set[IpNetwork] = set()
    if own := homes.get(read_identity(gateway.take_path("identity_file", IDENTITY_FILE)).name):
        hosts = (each.to_network() for each in own.seen if each.length == each.width)
        lasting.update(each for each in hosts if not each.is_global)
        lasting.update(each.to_network() for each in own.published or ())
    known = {each.to_network() for home in homes.values() for each in (*(home.published or ()), *home.seen)}
    with RequestSocket(NETLINK_ROUTE, timeout_s=5) as requests:
        await guard_forwarded(GuardTables(requests), lasting=lasting, expiring=known - lasting)
