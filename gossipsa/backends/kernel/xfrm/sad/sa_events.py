"""The kernel's notifications of SAs that have carried traffic, or were added, changed or deleted.

The kernel announces an SA's first packet after a pause at once, and further packets when the SA's timer
expires. By default it also announces every second packet, which slows a busy gateway by a fifth. An SA gets
both thresholds from sysctls when it is created. They have no effect unless a program subscribes, and charon
does not.
"""

import errno
import logging
import struct
import time
from pathlib import Path

import trio

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.migrations import decode_migration
from gossipsa.backends.kernel.xfrm.codec.sa_record import Buffer, SaRecord, address_of, decode_usersa_info
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    IPPROTO_ESP,
    AeventId,
    Group,
    UserSaIdField,
    XfrmMessageType,
)
from gossipsa.backends.netlink.framing import HEADER, NETLINK_XFRM, NLM_F_REPLACE, NetlinkFormatError
from gossipsa.backends.netlink.sockets import NetlinkSocket

logger = logging.getLogger(__name__)

_TIMER_TENTHS, _PACKETS = 8, 1 << 20
DELAY_MAX_S = 0.9
"""The longest time from an event to the next, if the SA carries a packet meanwhile. Timers are coarse."""
_TIMER = Path("/proc/sys/net/core/xfrm_aevent_etime")
_SYSCTLS = {_TIMER: _TIMER_TENTHS, _TIMER.with_name("xfrm_aevent_rseqth"): _PACKETS}
_CLOCK_MONOTONIC_COARSE = 6
_WITH_ID = frozenset(map(int, (XfrmMessageType.NEWAE, XfrmMessageType.DELSA)))
_WITH_SA = frozenset(map(int, (XfrmMessageType.NEWSA, XfrmMessageType.UPDSA, XfrmMessageType.EXPIRE)))
_AT_ONCE = 1_024


def has_default_thresholds() -> bool:
    """Tell whether new SAs get gossipsa's thresholds."""
    try:
        return all(int(path.read_bytes()) == value for path, value in _SYSCTLS.items())
    except OSError:
        return False


def set_default_thresholds() -> float:
    """Return how long an existing SA may stay silent, because a new threshold leaves its running timer alone.

    Raises:
        OSError: for example in a container whose `/proc/sys` is read-only.
    """
    found = {path: int(path.read_bytes()) for path in _SYSCTLS}
    for path, value in _SYSCTLS.items():
        if found[path] != value:
            path.write_text(str(value))
            logger.info("changed the sysctl net.core.%s from %d to %d", path.name, found[path], value)
    return DELAY_MAX_S * max(1, found[_TIMER] / _TIMER_TENTHS)


def encode_thresholds(record: SaRecord) -> bytearray:
    """Encode the NEWAE that gives an existing SA those thresholds. Its timer is in the kernel's ticks."""
    info, ticks = record.info, round(_TIMER_TENTHS / 10 / time.clock_getres(_CLOCK_MONOTONIC_COARSE))
    attributes = [("XFRMA_REPLAY_THRESH", _PACKETS), ("XFRMA_ETIMER_THRESH", ticks)]
    marks = [] if record.mark is None else [("XFRMA_MARK", record.mark)]
    body = AeventId(destination=info.destination, spi=info.spi, family=info.family)
    return encode(XfrmMessageType.NEWAE, body, [*attributes, *marks], flags=NLM_F_REPLACE)


class SaEvents(NetlinkSocket):
    """Collects from its construction on, without waking the daemon. Raises KernelError."""

    def __init__(self, *, buffer_bytes: int) -> None:
        groups = (Group.AEVENTS, Group.SA, Group.EXPIRE, Group.MIGRATE)
        super().__init__(NETLINK_XFRM, receive_buffer_bytes=buffer_bytes, groups=groups)

    async def take(self) -> set[SaId] | None:
        """Return the SAs that had an event since the last call, or None if any SA may have had one."""
        named: set[SaId] = set()
        is_complete = True
        while True:
            try:
                for count, message in enumerate(self.receive_short(), 1):
                    ids = decode_named_sas(message)
                    is_complete &= ids is not None
                    named.update(ids or ())
                    if count % _AT_ONCE == 0:
                        await trio.lowlevel.checkpoint()
                return named if is_complete else None
            except NetlinkFormatError:
                is_complete = False
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                is_complete = False
            finally:
                # The notifications of new SAs contain keys.
                self.wipe()
            await trio.lowlevel.checkpoint()


def decode_named_sas(message: Buffer) -> tuple[SaId, ...] | None:
    """Return the ESP SAs that a notification is about, or None if it does not name them, as with a flush.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    try:
        kind = HEADER.unpack_from(message)[1]
        if kind in _WITH_ID:
            destination, spi, family, protocol = UserSaIdField.layout.unpack_from(message, HEADER.size)
        elif kind in _WITH_SA:
            info = decode_usersa_info(message, HEADER.size, len(message))
            destination, spi, family, protocol = info.destination, info.spi, info.family, info.protocol
        elif kind == XfrmMessageType.MIGRATE_STATE:
            migration = decode_migration(message, HEADER.size, len(message))
            return (migration.before, migration.after) if migration else ()
        else:
            return () if kind == XfrmMessageType.POLEXPIRE else None
    except struct.error as error:
        raise NetlinkFormatError("notification about an SA is truncated") from error
    return (SaId(int.from_bytes(spi), address_of(destination, family)),) if protocol == IPPROTO_ESP else ()
