"""Adds and deletes the routes of address groups. It never replaces or deletes a route of another protocol."""

import errno
from collections.abc import Collection

from gossipsa.backends.addresses.devices import device_name
from gossipsa.backends.addresses.groups import ROUTE_TYPES, GroupRoute
from gossipsa.backends.addresses.host import HostAddresses, interface_index
from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import NLM_F_CREATE
from gossipsa.backends.netlink.routes import TableRoute, list_routes
from gossipsa.backends.packets.ip import FAMILIES

GROUP_PROTOCOL = 119
"""Differs from the protocol of client routes, which routing daemons export."""
_SCOPE_LINK, _SCOPE_ANY = 253, 255
_RTNH_F_ONLINK = 4
_DEFAULT_METRICS = {4: 0, 6: 1024}


class GroupRoutes:
    """The host's routes of one protocol. The methods raise KernelError."""

    def __init__(self, host: HostAddresses, protocol: int) -> None:
        self._host = host
        self._protocol = protocol

    async def add(self, route: GroupRoute) -> None:
        """Add a route unless the host has it."""
        request = rtnl.request(
            "RTM_NEWROUTE",
            NLM_F_CREATE,
            **self._fields(route),
            type=ROUTE_TYPES[route.kind],
            scope=_SCOPE_LINK if route.device and not route.via else 0,
            flags=_RTNH_F_ONLINK if route.is_onlink else 0,
            RTA_OIF=interface_index(route.device) if route.device else None,
            RTA_GATEWAY=route.via,
            RTA_PREFSRC=route.source,
        )
        await self._host.execute(request, f"cannot add the route {route}", done=errno.EEXIST)

    async def keep_only(self, wanted: Collection[GroupRoute]) -> None:
        """Delete all other routes."""
        for version in FAMILIES:
            for found in await list_routes(self._host.requests, version, protocol=self._protocol):
                if not any(_matches(found, each) for each in wanted):
                    request = rtnl.request(
                        "RTM_DELROUTE",
                        **self._fields(found),
                        scope=_SCOPE_ANY,
                        RTA_OIF=found.interface or None,
                        RTA_GATEWAY=found.gateway,
                        RTA_PREFSRC=found.source,
                    )
                    what = f"cannot delete the route to {found.destination}"
                    await self._host.execute(request, what, done=errno.ESRCH)

    def _fields(self, route: GroupRoute | TableRoute) -> dict[str, object]:
        return {
            "family": FAMILIES[route.destination.version],
            "dst_len": route.destination.prefixlen,
            "proto": self._protocol,
            "RTA_DST": route.destination.network_address,
            "RTA_TABLE": route.table,
            "RTA_PRIORITY": route.metric,
        }


def _matches(found: TableRoute, route: GroupRoute) -> bool:
    return (
        (found.destination, found.table) == (route.destination, route.table)
        and (found.gateway, found.source) == (route.via, route.source)
        and found.metric == (route.metric or _DEFAULT_METRICS[route.destination.version])
        and route.device in ("", device_name(found.interface))
    )
