import trio

from gossipsa.backends.kernel.xfrm.netlink import NETLINK_ROUTE
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm._sad.tunnel_interfaces import dump_tunnel_interfaces

_ANSWER_WAIT_S = 5.0


def read_interface_ids() -> frozenset[int]:
    """The if_id of each XFRM interface. Raises KernelError."""
    return trio.run(_read_interface_ids)


async def _read_interface_ids() -> frozenset[int]:
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as route:
        return frozenset(each.interface_id for each in await dump_tunnel_interfaces(route)) - {0}
