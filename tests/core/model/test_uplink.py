"""Another gateway's silence counts only while our own packets can have reached it."""

import pytest

from gossipsa.core.model.uplink import Uplink

CHECK_NS = 200_000_000


@pytest.mark.parametrize(
    ("failures", "has_bounced", "waits_for_arp"),
    [(0, False, False), (1, False, False), (2, False, True), (1, True, True), (0, True, True)],
)
def test_silence_after_a_lost_carrier_counts_only_once_arp_has_recovered(
    failures, has_bounced, waits_for_arp
):
    uplink, counts = Uplink(), []
    for number in range(-failures, 10):
        now_ns = number * CHECK_NS
        uplink.checked(works=number >= 0, has_bounced=has_bounced and number == 0, now_ns=now_ns)
        counts.append(uplink.has_worked(since_ns=0, for_ns=CHECK_NS, now_ns=now_ns))
    assert (counts.index(True) - failures) * CHECK_NS == (1_800_000_000 if waits_for_arp else CHECK_NS)
