"""Computes safe limits for SAs on which one counted packet can use many sequence numbers.

With the modules esp4_offload and esp6_offload, which Linux loads for an SA with offload, or with a network
device that encrypts, a packet of up to 64 KiB passes the SA whole and is segmented afterwards. Each segment
uses a sequence number, but the packet limit counts only one packet. ESP in UDP is not affected, unless a
device encrypts.

A packet of n bytes uses at most 1 + n / SEGMENT_BYTES_MIN numbers. Half of the remaining numbers therefore
become a packet limit, and the other half a byte limit. These limits run out before the numbers do, so
`limit_renewal` renews them periodically. Without renewal the SA ends early, but never late.
"""

import errno

from gossipsa.backends.kernel.backend import SetPacketLimit
from gossipsa.backends.kernel.xfrm.codec.offload_modules import had_segmentation
from gossipsa.backends.kernel.xfrm.codec.sa_record import SEGMENT_BYTES_MIN, SaRecord
from gossipsa.backends.kernel.xfrm.codec.uapi import OFFLOAD_PACKET, XFRM_INF, UserSaInfo
from gossipsa.errors import KernelError

_PACKET_NUMBERS_MAX = 1024
"""Reserve for the last packet, which is sent even if only one byte is left: up to 512 KiB with BIG TCP."""


def may_segment(record: SaRecord) -> bool:
    """True if packets of this SA may use several numbers."""
    if record.offload_flags is not None:
        return True
    return record.encapsulation is None and had_segmentation(record.info.family)


def check_numbering(record: SaRecord) -> None:
    """Refuse an SA with packet offload, whose sequence numbers the kernel does not know.

    Raises:
        KernelError: EOPNOTSUPP.
    """
    if record.offload_flags is not None and record.offload_flags & OFFLOAD_PACKET:
        raise KernelError(
            "the SA uses packet offload, so the network device assigns its sequence numbers and gossipsa "
            "cannot limit them; set the child's `hw_offload` to `crypto` or `no`",
            errno=errno.EOPNOTSUPP,
        )


def limited(change: SetPacketLimit, record: SaRecord) -> UserSaInfo:
    """Return the SA's info with lifetimes that stop it at sequence number `change.hard`.

    The limits are relative to the counters in `record`, so they stay correct if the SA sends more packets
    before they are set.

    Raises:
        KernelError: see `check_numbering`.
    """
    check_numbering(record)
    info = record.info
    soft_bytes, hard_bytes = info.soft_bytes, info.hard_bytes
    soft, hard = (max(0, number - record.sent) for number in (change.soft, change.hard))
    if may_segment(record):
        hard = max(0, hard - _PACKET_NUMBERS_MAX)
        soft = min(soft, hard)
        by_bytes = [info.current_bytes + number // 2 * SEGMENT_BYTES_MIN for number in (soft, hard)]
        if change.keeps_lower:
            by_bytes = [min(by_bytes[0], soft_bytes), min(by_bytes[1], hard_bytes)]
        soft_bytes, hard_bytes = by_bytes
        soft, hard = soft // 2, hard // 2
    soft_packets, hard_packets = info.current_packets + soft, info.current_packets + hard
    if change.keeps_lower:
        soft_packets, hard_packets = (
            min(soft_packets, info.soft_packets),
            min(hard_packets, info.hard_packets),
        )
    return info._replace(
        soft_bytes=min(soft_bytes, XFRM_INF),
        hard_bytes=min(hard_bytes, XFRM_INF),
        soft_packets=min(soft_packets, XFRM_INF),
        hard_packets=min(hard_packets, XFRM_INF),
    )


def used_part(limit: SetPacketLimit, record: SaRecord) -> float:
    """Return the used share, from 0 to 1, of the allowance that renewing the SA's limits would give."""
    info = record.info
    whole = max(0, limit.hard - record.sent - _PACKET_NUMBERS_MAX) // 2
    if whole == 0:
        return 0
    left = min(
        info.hard_packets - info.current_packets,
        (info.hard_bytes - info.current_bytes) // SEGMENT_BYTES_MIN,
    )
    return min(1, max(0, 1 - left / whole))
