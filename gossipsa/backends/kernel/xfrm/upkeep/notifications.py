"""Kernel notifications of changes that other programs make.

Socket filters drop the rest inside the kernel, so neither a mass takeover nor a routing daemon's full table
wakes the daemon.
"""

import errno
from collections.abc import Callable, Mapping, Sequence
from socket import htonl, htons

import trio
from pyroute2.netlink import rtnl

from gossipsa.backends.kernel.xfrm.codec.uapi import Group, XfrmMessageType
from gossipsa.backends.netlink import changes
from gossipsa.backends.netlink.framing import (
    HEADER,
    NETLINK_ROUTE,
    NETLINK_XFRM,
    NetlinkFormatError,
)
from gossipsa.backends.netlink.routes import PROTOCOL_STATIC
from gossipsa.backends.netlink.sockets import OWN_SENDER, NetlinkSocket
from gossipsa.backends.packets import bpf

_TYPE_AT, _SENDER_AT = 4, 12
_TABLE_AT, _PROTOCOL_AT = HEADER.size + 4, HEADER.size + 5
_LARGE_TABLE = 252
"""RT_TABLE_COMPAT: stands in a route's header for all table numbers above 255, such as those of guards."""
_ROUTING_GROUPS = changes.LINKS + changes.ADDRESSES + changes.ROUTES + changes.RULES
_READ_AT_ONCE = 512

type _Pattern = tuple[int, Mapping[int, int]]
"""A message type, and the values that the bytes at some offsets must have."""


class Notifications(NetlinkSocket):
    """Receives the messages that match a pattern, unless `own` caused them. Raises KernelError."""

    def __init__(
        self,
        protocol: int,
        groups: Sequence[int],
        patterns: Sequence[_Pattern],
        *,
        own: int,
        buffer_bytes: int,
    ) -> None:
        super().__init__(
            protocol, receive_buffer_bytes=buffer_bytes, groups=groups, only=_filter(patterns, own)
        )

    async def wait(self) -> None:
        """Wait until there is something to `read`."""
        await trio.lowlevel.wait_readable(self._plain)

    async def read(self, take: Callable[[int, int, memoryview], None] = lambda *_: None) -> bool:
        """Pass the type, sender and payload of each waiting message to `take`. False if some were lost."""
        is_complete = True
        while True:
            try:
                for _ in range(_READ_AT_ONCE):
                    if (buffer := self.receive_nowait()) is None:
                        return is_complete
                    length, kind, _, _, sender = HEADER.unpack_from(buffer)
                    take(kind, sender, buffer[HEADER.size : length])
            except NetlinkFormatError:
                is_complete = False
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                is_complete = False
            finally:
                self.wipe()
            await trio.lowlevel.checkpoint()


def routing_notifications(*, protocol: int, own_port: int) -> Notifications:
    """Subscribe to whatever may have cost gossipsa a route, a rule or an address. Raises KernelError.

    IPv4 does not report the routes that vanish with a link or an address, so all such changes count.
    """
    patterns: list[_Pattern] = [
        (rtnl.RTM_DELROUTE, {_PROTOCOL_AT: protocol}),
        (rtnl.RTM_DELROUTE, {_PROTOCOL_AT: PROTOCOL_STATIC, _TABLE_AT: _LARGE_TABLE}),
        *((kind, {}) for kind in (rtnl.RTM_DELRULE, rtnl.RTM_DELADDR, rtnl.RTM_NEWLINK, rtnl.RTM_DELLINK)),
    ]
    return Notifications(
        NETLINK_ROUTE, _ROUTING_GROUPS, patterns, own=own_port, buffer_bytes=changes.BUFFER_BYTES
    )


def xfrm_notifications(*, buffer_bytes: int) -> Notifications:
    """Subscribe to changed policies and to deleted and migrated SAs. Raises KernelError."""
    kinds = (
        *(XfrmMessageType.NEWPOLICY, XfrmMessageType.UPDPOLICY),
        *(XfrmMessageType.DELPOLICY, XfrmMessageType.FLUSHPOLICY),
        *(XfrmMessageType.DELSA, XfrmMessageType.FLUSHSA, XfrmMessageType.MIGRATE_STATE),
    )
    patterns: list[_Pattern] = [(kind, {}) for kind in kinds]
    return Notifications(
        NETLINK_XFRM,
        (Group.SA, Group.POLICY, Group.MIGRATE),
        patterns,
        own=OWN_SENDER,
        buffer_bytes=buffer_bytes,
    )


def _filter(patterns: Sequence[_Pattern], own: int) -> list[bpf.Instruction]:
    """Compile a classic BPF program. It loads in network byte order, whereas netlink uses the host's."""
    program = bpf.if_all([(bpf.LOAD_WORD, _SENDER_AT, htonl(own))], bpf.DROP)
    for kind, fields in patterns:
        tests = [(bpf.LOAD_BYTE, offset, value) for offset, value in fields.items()]
        program += bpf.if_all([(bpf.LOAD_HALF, _TYPE_AT, htons(kind)), *tests], bpf.ACCEPT)
    return [*program, bpf.DROP]
