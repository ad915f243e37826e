"""Computes the soft and hard packet limits that keep an SA within its range of sequence numbers.

This works because an SA's packet counter advances together with its sequence number.
"""

from gossipsa.backends.kernel.backend import KernelSa, SaId, SetPacketLimit
from gossipsa.ipsec.lanes import CREATOR_REKEY, LANE_PACKETS, SHARED_END, SHARED_FIRST

SENT_MARGIN = 4096
"""Sequence numbers skipped when an SA is reinstalled. Packets already past the block may be numbered after
the counters are read, and a large packet uses one number per segment.
"""

CREATOR_LAST = SHARED_FIRST - 1
"""The highest sequence number that a key's creator may use without a lane."""


_CREATOR_NEAR = CREATOR_REKEY // 2
"""A creator's SA gets its limit at this number. The next 2^28 numbers last 30 s at 100 Gbit/s, which allows
for many readings of the counters.
"""


def creator_limit(sa: KernelSa) -> SetPacketLimit:
    """Return the limits for a key that this gateway negotiated. The soft limit triggers a rekey.

    Lower limits that the IKE daemon has set are kept. An SA that passed its range while gossipsa was not
    running may continue until it is rekeyed.
    """
    last = CREATOR_LAST if sa.sent < CREATOR_LAST else sa.sent + LANE_PACKETS
    return SetPacketLimit(id=sa.id, soft=CREATOR_REKEY, hard=last, keeps_lower=True)


def needs_limit(sa: KernelSa) -> bool:
    """Return True if an outbound SA is nearing the shared region and has no limit to stop it there.

    With hardware offload the kernel may know only the packet count, not the sequence number.
    """
    return max(sa.sent, sa.packets) >= _CREATOR_NEAR and sa.packet_limit > CREATOR_LAST and not is_in_lane(sa)


def lane_limit(sa: SaId, *, sent: int, last: int) -> SetPacketLimit:
    """Return limits that stop an SA at `last`. The soft limit leaves a quarter of the range to react in."""
    assert sent <= last
    return SetPacketLimit(id=sa, soft=sent + (last - sent) * 3 // 4, hard=last)


def has_safe_limit(sa: KernelSa) -> bool:
    """Return True if the SA's packet limit stops it before the end of the shared region."""
    return sa.packet_limit < SHARED_END


def is_in_lane(sa: KernelSa) -> bool:
    """Return True if an outbound SA was installed by a takeover and is limited to a lane."""
    return sa.sent >= CREATOR_LAST and has_safe_limit(sa)


def last_number_of(sa: KernelSa) -> int:
    """Return the highest number that an outbound SA may send. None is left unless it exceeds `sa.sent`.

    An SA without a packet limit belongs to its creator, which has not set the limit yet.
    """
    return sa.packet_limit if has_safe_limit(sa) else CREATOR_LAST
