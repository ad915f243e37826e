"""The rules of `SetNumbers` that all kernel backends share: sequence numbers never decrease.

A number must never be sent twice or accepted twice. Either could happen if a record that is older than the
kernel's state were applied unchecked.
"""

import errno
from collections.abc import Sequence

from gossipsa.backends.kernel.backend import SetNumbers
from gossipsa.errors import KernelError
from gossipsa.ipsec.replay_window import ReplayWindow


def sequence_max(*, esn: bool) -> int:
    """Highest sequence number of an SA."""
    return 2**64 - 1 if esn else 2**32 - 1


def check_numbers(change: SetNumbers, *, kernel_sent: int, esn: bool) -> None:
    """Refuse a change that could reuse sequence numbers. `kernel_sent` is the SA's current oseq.

    Raises:
        KernelError: ERANGE if a number is too large for the SA. EINVAL if `sent` is below the kernel's, or is
            missing for an SA that has sent packets and so may send more during the change.
    """
    highest = max(change.sent or 0, change.received or 0)
    if highest > sequence_max(esn=esn):
        raise KernelError(f"sequence number {highest} is too large for the SA", errno=errno.ERANGE)
    if change.sent is None and kernel_sent:
        raise KernelError("the SA is in use for sending: `sent` must be given", errno=errno.EINVAL)
    if change.sent is not None and change.sent < kernel_sent:
        raise KernelError(
            f"{change.sent} is below the last number sent, {kernel_sent}: numbers would be used twice",
            errno=errno.EINVAL,
        )


def merge_window(current: ReplayWindow, received: int, words: Sequence[int] | None) -> ReplayWindow:
    """Return the union of a replay window and the window in a record.

    Args:
        received: the record's highest received number.
        words: the record's bitmap, as a ring. If it is None or its size differs from the window's, all
            numbers up to `received` count as seen.
    """
    size, mask = current.window_packets, (1 << current.window_packets) - 1
    if words is not None and len(words) == -(-size // 32):
        recorded = ReplayWindow.from_ring(
            words, top_sequence=received, window_packets=size, extended=current.extended
        ).bitmap
    else:
        recorded = (1 << min(size, received)) - 1
    top = max(current.top_sequence, received)
    bitmap = 0
    for seen, seen_top in ((current.bitmap, current.top_sequence), (recorded, received)):
        if top - seen_top < size:
            bitmap |= seen << (top - seen_top)
    return ReplayWindow(
        window_packets=size, extended=current.extended, top_sequence=top, bitmap=bitmap & mask
    )
