"""Monitors the kernel's EXPIRE events for packet limits."""

import errno
from types import TracebackType
from typing import Self

import trio

from gossipsa.backends.kernel.backend import SaExpireEvent, SaId
from gossipsa.backends.kernel.xfrm.codec.sa_record import address_of, decode_usersa_info
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    IPPROTO_ESP,
    XFRM_INF,
    Group,
    UserSaInfo,
    UserSaInfoField,
    XfrmMessageType,
)
from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.netlink.framing import NETLINK_XFRM, NetlinkFormatError, split_messages
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.errors import KernelError

_HARD_OFFSET = UserSaInfoField.layout.size


class ExpiryMonitor:
    """Turns EXPIRE messages into `SaExpireEvent` events.

    If the socket overflows, the monitor lists all SAs and reports every soft limit that has been reached,
    possibly a second time. An SA that was deleted at its hard limit meanwhile is not reported. Callers find
    it missing in their next listing.

    Args:
        limits: the channel for events. If it is full, the event is dropped and counted.
        buffer_bytes: the size of the socket's receive buffer.
    """

    def __init__(
        self,
        associations: SecurityAssociations,
        limits: trio.MemorySendChannel[SaExpireEvent],
        counters: XfrmCounters,
        *,
        buffer_bytes: int,
    ) -> None:
        self._associations = associations
        self._limits = limits
        self._counters = counters
        self._socket = NetlinkSocket(NETLINK_XFRM, receive_buffer_bytes=buffer_bytes, groups=(Group.EXPIRE,))

    async def run(self) -> None:
        """Follow events until cancelled."""
        while True:
            try:
                buffer = await self._socket.receive()
                for message in split_messages(buffer):
                    if message.type == XfrmMessageType.EXPIRE:
                        self._announce(decode_expire(buffer, message.start, message.end))
            except NetlinkFormatError:
                self._counters.malformed_events += 1
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                self._counters.event_overflows += 1
                await self._resync()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._socket.close()

    async def _resync(self) -> None:
        try:
            records = await self._associations.dump_records()
        except KernelError:
            self._counters.failed_resyncs += 1
            return
        for record in records:
            if _has_reached(record.info, hard=False):
                self._announce(SaExpireEvent(record.id, hard=False))

    def _announce(self, event: SaExpireEvent | None) -> None:
        if event is None:
            return
        try:
            self._limits.send_nowait(event)
        except trio.WouldBlock:
            self._counters.dropped_events += 1


def decode_expire(buffer: bytes | bytearray | memoryview, start: int, end: int) -> SaExpireEvent | None:
    """Decode an EXPIRE message. Returns None unless an ESP SA has reached its packet limit.

    Raises:
        NetlinkFormatError: truncated.
    """
    info: UserSaInfo = decode_usersa_info(buffer, start, end)
    if end - start <= _HARD_OFFSET:
        raise NetlinkFormatError("EXPIRE message is truncated")
    hard = bool(buffer[start + _HARD_OFFSET])
    if info.protocol != IPPROTO_ESP or not _has_reached(info, hard=hard):
        return None
    return SaExpireEvent(
        SaId(int.from_bytes(info.spi, "big"), address_of(info.destination, info.family)), hard
    )


def _has_reached(info: UserSaInfo, *, hard: bool) -> bool:
    """True if the packet limit is reached, or the byte limit that accompanies it (see `segmentation`)."""
    packets, bytes_ = (info.hard_packets, info.hard_bytes) if hard else (info.soft_packets, info.soft_bytes)
    return packets != XFRM_INF and (info.current_packets >= packets or info.current_bytes >= bytes_)
