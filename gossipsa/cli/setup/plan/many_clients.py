"""The settings of charon that `gossipsa init` adds on a gateway with thousands of road warriors."""

from collections.abc import Iterable, Iterator

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.settings import (
    HASHED_FROM_CLIENTS,
    POLICY_HASH_BITS,
    PROCESS_ROUTE,
    ROUTING_MARK,
    UNUSED_MARK,
)
from gossipsa.cli.setup.plan.charon_plan import Wanted
from gossipsa.identifiers import IpNetwork

FOR_MANY = (
    Wanted(
        POLICY_HASH_BITS.format(4),
        "0",
        "The kernel finds policies by the client's address, which speeds up large failovers.\n"
        "Remove this before you add a site or a shunt policy that overlaps a pool.",
        is_required=False,
    ),
    Wanted(POLICY_HASH_BITS.format(6), "0", "", is_required=False),
    Wanted(
        PROCESS_ROUTE,
        "no",
        "charon ignores route changes, of which a failover makes one for each client.\n"
        "A changed route then causes no MOBIKE update from this gateway.",
        is_required=False,
    ),
    Wanted(
        ROUTING_MARK,
        UNUSED_MARK,
        "charon looks up one route for each client instead of reading all. No packet has this mark.",
        is_required=False,
    ),
)


def settings_for_many(files: CharonConfiguration, pools: Iterable[IpNetwork]) -> Iterator[Wanted]:
    """Yields none beside a site: its policies could tie, and charon may have to find a new path to it."""
    addresses = sum(pool.num_addresses for pool in pools if pool.version == 4)
    children = [child for each in files.connections.values() for child in each.children.values()]
    is_safe = children and not files.unreadable and not any(child.remote_selectors for child in children)
    if is_safe and addresses >= 2 * HASHED_FROM_CLIENTS:
        # charon would discard the one route that the kernel returns, if it is in such a table.
        needs_dumps = files.settings.get("charon.ignore_routing_tables")
        yield from (each for each in FOR_MANY if not (needs_dumps and each.name == ROUTING_MARK))
