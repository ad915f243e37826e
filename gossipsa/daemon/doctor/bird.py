"""Finds a BIRD that has missed route changes because its netlink buffer was too small.

BIRD learns gossipsa's routes from the kernel's notifications. Its default buffer holds about 256, one batch
of a takeover. After an overflow it lacks the routes until its next scan, by default up to a minute later.
FRR needs no check: zebra exits on an overflow, and reads all routes when it is restarted.
"""

from collections.abc import Iterator

from gossipsa.backends.netlink.listeners import route_listeners
from gossipsa.daemon.doctor.processes import process_ids
from gossipsa.errors import KernelError
from gossipsa.findings import Check, Outcome, not_checked, warning

BUFFER_BYTES = 64 << 20
"""Room for about 160,000 notifications. The kernel uses memory only for those that are waiting."""
_AMPLE_BYTES = 16 << 20
_REMEDY = (
    f"add `netlink rx buffer {BUFFER_BYTES};` to `protocol kernel` in bird.conf, and run `birdc configure`"
)


def check_bird() -> Iterator[Outcome]:
    """The count of drops lasts until BIRD exits, so it is ignored once the buffer is large."""
    if not (birds := process_ids("bird")):
        return
    try:
        # A process's first netlink socket gets its ID as the port. BIRD binds its listener first.
        listeners = [each for each in route_listeners() if each.port in birds]
    except KernelError as error:
        reason = f"cannot tell whether BIRD has missed route changes: {error}"
        yield not_checked(Check.KERNEL, reason=reason, remedy="load the kernel module netlink_diag")
        return
    if any(each.drops and each.buffer_bytes < _AMPLE_BYTES for each in listeners):
        yield warning(
            Check.KERNEL,
            "the kernel has dropped route notifications for BIRD, whose netlink buffer is too small: after a "
            "failover, BIRD may announce some clients and service addresses up to a minute late",
            _REMEDY,
        )
