"""Packets that use many sequence numbers and count as one: what that means for limits of numbers.

With the modules esp4_offload and esp6_offload, which newer kernels load by themselves, and with devices that
encrypt, a packet of up to 64 KiB passes an SA whole and is cut up behind it: a number for each segment, and
one packet for the limit. ESP in UDP is spared, unless a device encrypts.

What packets do not bound, bytes do: a packet of n bytes uses at most 1 + n / SEGMENT_BYTES_MIN numbers. So
half of the numbers that are left become a limit of packets, half one of bytes. Both are used up before
the numbers are, and are set anew from time to time; if nobody does that, the SA ends early and never late.
"""

from __future__ import annotations

import errno

from gossipsa.errors import KernelError
from gossipsa.kernel.backend import SetPacketLimit
from gossipsa.kernel.xfrm.offload_modules import had_segmentation
from gossipsa.kernel.xfrm.sa_record import SEGMENT_BYTES_MIN, SaRecord
from gossipsa.kernel.xfrm.uapi import XFRM_INF, UserSaInfo

_PACKET_NUMBERS_MAX = 1024
"""Numbers that the last packet may use, which is still sent if a single byte is left: 512 KiB (BIG TCP)."""

_OFFLOAD_PACKET = 4  # XFRM_OFFLOAD_PACKET


def may_segment(record: SaRecord) -> bool:
    """True if packets of this SA may use several numbers."""
    if record.offload_flags is not None:
        return True
    return record.encapsulation is None and had_segmentation(record.info.family)


def check_numbering(record: SaRecord) -> None:
    """Refuse an SA whose numbers the kernel does not know.

    Raises:
        KernelError: EOPNOTSUPP.
    """
    if record.offload_flags is not None and record.offload_flags & _OFFLOAD_PACKET:
        raise KernelError(
            "the SA uses packet offload, so the network device assigns its sequence numbers and gossipsa "
            "cannot limit them; set the child's `hw_offload` to `crypto` or `no`",
            errno=errno.EOPNOTSUPP,
        )


def limited(change: SetPacketLimit, record: SaRecord) -> UserSaInfo:
    """Return the SA's lifetimes with limits that end it at the number `change.hard`.

    They count from what was counted when the SA was read, so that it does not matter what is sent before they
    are set.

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


def used_part(fence: SetPacketLimit, record: SaRecord) -> float:
    """Return how much an SA has used of what it would get if its limits were set anew: 0 to 1."""
    info = record.info
    whole = max(0, fence.hard - record.sent - _PACKET_NUMBERS_MAX) // 2
    if whole == 0:
        return 0
    left = min(
        info.hard_packets - info.current_packets,
        (info.hard_bytes - info.current_bytes) // SEGMENT_BYTES_MIN,
    )
    return min(1, max(0, 1 - left / whole))
