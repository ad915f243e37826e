"""Decides whether gossipsa may send a client an IKE request now. Every sender asks here.

A gateway that was cut off reaches clients again before it has learned where they went. Its request would
bring such a client back to outdated keys, or take it from an owner that never failed.
"""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.identifiers import GatewayName

RECENT_NS = 2_500_000_000
"""Traffic within this time shows that a client may still be here. Counters are read about once a second."""
WAKING_NS = 5_000_000_000
"""A rekey costs Android its IKE_SA while a request of its own is open, such as its liveness check on waking.
If the request or its response was lost, Android repeats it within 4 s."""


def may_contact_clients_of(
    owner: GatewayName, isolation: Isolation, *, are_released: bool, now_ns: int
) -> bool:
    """`may_contact` for clients that are being taken over. Those in an armed group have no context."""
    return are_released or now_ns >= isolation.paused_until_ns(owner)


def may_contact(context: ClientContext, isolation: Isolation, *, now_ns: int) -> bool:
    """True unless another gateway may be serving a client that is owned or being taken over here."""
    if not context.is_ours:
        attempt = context.in_takeover
        return attempt is not None and may_contact_clients_of(
            attempt.owner, isolation, are_released=attempt.released, now_ns=now_ns
        )
    if context.evidence.is_heard_since(now_ns - RECENT_NS):
        return True
    # The survivor of a pair looks isolated too. So that stops only what would move a client: a reclaim, once
    # its first transmission has had the chance to show that clients are reachable.
    ids = context.window
    is_repeated_reclaim = ids is not None and ids.is_reclaim and ids.rounds > 0
    return not (
        isolation.was_cut_off(now_ns=now_ns) or (is_repeated_reclaim and isolation.is_presumed(now_ns=now_ns))
    )
