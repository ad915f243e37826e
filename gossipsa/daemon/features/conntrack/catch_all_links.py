"""Finds the interfaces of route-based tunnels whose remote selector is all addresses."""

import trio

from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import TunnelInterface, dump_tunnel_interfaces
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren

_ALL_ADDRESSES = frozenset({"0.0.0.0/0", "::/0"})
_ANSWER_S = 5.0


def read_catch_all_links() -> list[str]:
    """Return their names. Blocks, and raises KernelError."""
    policies = trio.run(ConfiguredChildren().read)
    scopes = [
        policy.scope
        for connection in read_charon_configuration().connections.values()
        for name, child in connection.children.items()
        if not _ALL_ADDRESSES.isdisjoint(child.remote_selectors)
        if (policy := policies.get((connection.name, name)) or policies.get(("", name)))
    ]
    links = trio.run(_read_links) if scopes else []
    return [
        link.name
        for link in links
        if any(
            scope.is_unique
            or (scope.interface_id and scope.interface_id == link.interface_id)
            or (scope.mark and scope.mark == link.key & scope.mask)
            for scope in scopes
        )
    ]


async def _read_links() -> list[TunnelInterface]:
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_S) as kernel:
        return await dump_tunnel_interfaces(kernel)
