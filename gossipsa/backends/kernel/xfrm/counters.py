"""Counters of the events that the XFRM backend lost or could not process."""

import msgspec


class XfrmCounters(msgspec.Struct, kw_only=True):
    """Monotonic counters for metrics."""

    event_overflows: int = 0
    """Times the kernel dropped events; each led to a listing of all SAs."""
    failed_resyncs: int = 0
    """Listings that failed after events were lost."""
    failed_fence_renewals: int = 0
    """Failed renewals of packet limits (see `segmentation`). The affected SAs may expire early."""
    malformed_events: int = 0
    """Events that could not be decoded."""
    dropped_events: int = 0
    """Packet limit events dropped because their queue was full."""
    dropped_ike_messages: int = 0
    """Captured IKE messages dropped because their queue was full."""
    malformed_ike_datagrams: int = 0
    """Datagrams on the IKE ports that were not IKE messages."""
