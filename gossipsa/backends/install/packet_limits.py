"""Soft and hard packet limits: fences of sequence numbers, since the packet counter counts with them."""

from __future__ import annotations

import msgspec

from gossipsa.backends.kernel.backend import KernelSa, SaId, SetPacketLimit
from gossipsa.ipsec.lanes import CREATOR_REKEY, LANE_PACKETS, SHARED_END, SHARED_FIRST

CREATOR_LAST = SHARED_FIRST - 1
"""Highest number that is the creator's without a lane."""


_CREATOR_NEAR = CREATOR_REKEY // 2
"""Here a creator's key is fenced. The next 2^28 numbers last 30 s at 100 Gbit/s: time for many readings."""


def creator_limit(sa: KernelSa) -> SetPacketLimit:
    """Fences the key of a creator; the soft limit asks for the rekey that makes a new one.

    The IKE daemon may have limits of its own, with a rekey before them. A key that came beyond its numbers in
    hours without gossipsa goes on until it is replaced.
    """
    last = CREATOR_LAST if sa.sent < CREATOR_LAST else sa.sent + LANE_PACKETS
    return SetPacketLimit(id=sa.id, soft=CREATOR_REKEY, hard=last, keeps_lower=True)


def needs_fence(sa: KernelSa) -> bool:
    """True if nothing keeps an outbound SA from using numbers that others may have, and it comes near them.

    A network device that numbers packets itself tells the kernel no numbers, but how many packets there were.
    """
    return max(sa.sent, sa.packets) >= _CREATOR_NEAR and sa.packet_limit > CREATOR_LAST and not is_in_lane(sa)


def lane_limit(sa: SaId, *, sent: int, last: int) -> SetPacketLimit:
    """Fences an SA at `last`. The soft limit leaves the last quarter of the range for what must follow."""
    assert sent <= last
    return SetPacketLimit(id=sa, soft=sent + (last - sent) * 3 // 4, hard=last)


def is_fenced(sa: KernelSa) -> bool:
    """True if the kernel stops the SA before numbers that nobody may use."""
    return sa.packet_limit < SHARED_END


def is_in_lane(sa: KernelSa) -> bool:
    """True if an outbound SA was installed by a taker, and is fenced there."""
    return sa.sent >= CREATOR_LAST and is_fenced(sa)


def last_number_of(sa: KernelSa) -> int:
    """The highest number that an outbound SA in the kernel may send. Not above `sent`: none is left.

    An SA without a fence is its creator's, who did not come to fence it yet.
    """
    return sa.packet_limit if is_fenced(sa) else CREATOR_LAST


def limit_as_before(sa: KernelSa, *, sent: int) -> SetPacketLimit:
    """The limit of an SA that is installed anew and goes on after `sent` with its own numbers."""
    last = last_number_of(sa)
    if sent < CREATOR_REKEY < last:
        # Limits that the IKE daemon has just set count from zero.
        return msgspec.structs.replace(creator_limit(sa), keeps_lower=False)
    return lane_limit(sa.id, sent=sent, last=last)
