"""Decides whether gossipsa may send a client an IKE request now. Every sender asks here.

A gateway that was cut off reaches clients again before it has learned where they went. Its request would
bring such a client back to outdated keys, or take it from an owner that never failed.
"""

from __future__ import annotations

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.isolation import Isolation
from gossipsa.identifiers import GatewayName

RECENT_NS = 2_500_000_000
"""Traffic within this time shows that a client may still be here. Counters are read about once a second."""
WAKING_NS = 5_000_000_000
"""A rekey costs Android its IKE_SA while a request of its own is open, such as its liveness check on waking.
If the request or its response was lost, Android repeats it within 4 s."""
_POSTPONED_NS = 8_000_000_000
"""Longer than Android repeats one request. Some clients never pause for `WAKING_NS`."""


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
    if context.whereabouts.is_heard_since(now_ns - RECENT_NS):
        return True
    # The survivor of a pair looks isolated too. So that stops only what would move a client: a reclaim, once
    # its first transmission has had the chance to show that clients are reachable.
    ids = context.window
    is_repeated_reclaim = ids is not None and ids.is_reclaim and ids.rounds > 0
    return not (
        isolation.was_cut_off(now_ns=now_ns) or (is_repeated_reclaim and isolation.is_presumed(now_ns=now_ns))
    )


def postpone_rekey(context: ClientContext, *, now_ns: int) -> int | None:
    """Return until when a rekey has to wait for a pause in the client's requests; None to request it now."""
    evidence, state = context.whereabouts, context.record.state
    wanted_ns, evidence.rekey_wanted_ns = evidence.rekey_wanted_ns or now_ns, None
    if evidence.asked_ns is None or context.installed.unusable or state.is_bare or state.lacks_keys:
        return None
    until_ns = min(evidence.asked_ns + WAKING_NS, wanted_ns + _POSTPONED_NS)
    if now_ns >= until_ns:
        return None
    evidence.rekey_wanted_ns = wanted_ns
    return until_ns
