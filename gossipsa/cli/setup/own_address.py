"""Recognises a floating address that this host still depends on, and says how to free it.

That is the usual start of a single gateway whose clients are to keep their address. Once the address had
moved, the host would lose its subnet, its routes and the operator's session.
"""

from collections.abc import Collection, Iterator
from contextlib import closing

import trio

from gossipsa.backends.addresses.devices import device_name
from gossipsa.backends.addresses.host import HostAddresses
from gossipsa.backends.netlink.addresses import IFA_F_SECONDARY, AddressEntry
from gossipsa.backends.netlink.routes import CONFIGURED_PROTOCOLS, MAIN_TABLE, TableRoute, list_routes
from gossipsa.cli.setup.host_state import configured_addresses
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress

PAGE = "docs/deployments/one-gateway.md"


def require_free(survey: HostSurvey, floating: Collection[IpAddress], *, is_lan: bool = True) -> None:
    """Raises ConfigurationError, with the steps to take, if this host cannot do without an address.

    Args:
        is_lan: the addresses move by ARP or NDP. The other methods cannot remove one that has a prefix.
    """
    entries = [each for each in configured_addresses() if not survey.keepalived.manages(each.address)]
    fixed = [each for each in entries if each.is_global and each.address not in floating]
    for entry in (each for each in entries if each.address in floating):
        if steps := list(_steps(entry, fixed, is_lan=is_lan)):
            raise ConfigurationError(
                "\n  ".join(
                    [
                        f"{entry.address} is this host's own address on {device_name(entry.interface)}, so "
                        "it cannot move to another gateway yet. Nothing was changed. Clients can keep it if "
                        "the host gets another fixed address first:",
                        *(f"{number}. {step}" for number, step in enumerate(steps, start=1)),
                        f"Then run this command again. See {PAGE}",
                    ]
                )
            )


def _steps(entry: AddressEntry, fixed: list[AddressEntry], *, is_lan: bool) -> Iterator[str]:
    """Nothing if the host can do without the address."""
    old, bits, device = entry.address, entry.prefix_bits, device_name(entry.interface)
    has_prefix = bits < old.max_prefixlen
    heirs = [
        each.address
        for each in fixed
        if (each.interface, each.address.version) == (entry.interface, old.version)
        and (not has_prefix or each.address in entry.network)
    ]
    routes = trio.run(_configured_routes, old.version)
    sourced = [each for each in routes if each.source == old]
    is_routed = any(each.gateway and each.interface == entry.interface for each in routes)
    needs_heir = not heirs and (has_prefix or is_routed)
    # The kernel sends from the primary address of a subnet, and deletes the others with it.
    is_primary = has_prefix and old.version == 4 and not entry.flags & IFA_F_SECONDARY
    loses_prefix = is_primary or (has_prefix and not is_lan)
    if not (needs_heir or sourced or loses_prefix):
        return
    new = heirs[0] if heirs else "NEW"
    if not heirs:
        yield (
            f"Choose an unused address NEW{f' in {entry.network}' if has_prefix else ''}, and add it:\n"
            f"       ip address add NEW/{bits} dev {device}"
        )
    yield f"Log in again at {new}. Point monitoring and firewall rules for this host there too."
    yield (
        f"In this host's network configuration, replace {old} by {new}, as a static address. "
        "Do not restart the network."
    )
    commands = [_with_source(each, new) for each in sourced]
    if is_primary:
        commands.append(f"sysctl -w net/ipv4/conf/{device}/promote_secondaries=1")
    if loses_prefix:
        commands.append(
            f"ip address del {old}/{bits} dev {device} && "
            f"ip address add {old}/{old.max_prefixlen} dev {device}"
        )
    if commands:
        yield "\n       ".join(
            [f"Make {new} the host's main address, and keep {old} for clients:", *commands]
        )


def _with_source(route: TableRoute, source: object) -> str:
    """The kernel deletes a route together with its source address."""
    options = {
        "via": route.gateway,
        "dev": device_name(route.interface),
        "src": source,
        "metric": route.metric,
        "table": route.table != MAIN_TABLE and route.table,
    }
    words = (f"{key} {value}" for key, value in options.items() if value)
    return " ".join((f"ip route replace {route.destination}", *words))


async def _configured_routes(version: int) -> list[TableRoute]:
    with closing(HostAddresses()) as host:
        return [
            route
            for protocol in CONFIGURED_PROTOCOLS
            for route in await list_routes(host.requests, version, protocol=protocol)
        ]
