"""Renews the limits of SAs with segmentation offload before they run out. See `segmentation`."""

import trio

from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.errors import KernelError

_WAIT_MAX_S = 1.0
_WAIT_MIN_S = 0.02
_AIM = 0.25
"""The share of its allowance that the busiest SA should have used at each check."""


async def renew_limits(associations: SecurityAssociations, counters: XfrmCounters) -> None:
    """Renew packet limits until cancelled, at an interval that adapts to the busiest SA."""
    wait_s = _WAIT_MIN_S
    while True:
        if not associations.has_limits_to_renew.is_set():
            await associations.has_limits_to_renew.wait()
            wait_s = _WAIT_MIN_S
        await trio.sleep(wait_s)
        try:
            used = await associations.renew_limits()
        except KernelError:
            counters.failed_fence_renewals += 1
            continue
        wait_s = min(_WAIT_MAX_S, max(_WAIT_MIN_S, wait_s * min(2, _AIM / max(used, 0.01))))
