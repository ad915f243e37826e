"""Lists the networks behind clients whose CHILD_SAs gossipsa has missed."""

from collections.abc import Iterable
from contextlib import closing

from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.identifiers import ClientId, IpAddress


async def networks_behind(
    settings: CharonSettings, table: ClientTable, clients: Iterable[ClientId]
) -> dict[ClientId, list[IpAddress]]:
    """Use a connection of its own, so that no takeover queues behind the listing."""
    wanted = set(clients)
    with closing(ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)) as commands:
        listed = await CharonListing(commands, listing_sas_max=0).ike_sas()
    starts: dict[ClientId, list[IpAddress]] = {}
    for spis, sa in listed.items():
        if (client := table.client_of(spis)) is not None and client in wanted:
            for _, remote in (child.ranges() for child in sa.children):
                starts.setdefault(client, []).extend(each.first for each in remote if each)
    return starts
