"""Repeats the rekey request for clients that have no traffic until then: they came by ticket, or lack a lane.

A client that is about to rekey its IKE_SA postpones a CHILD_SA rekey (RFC 7296 section 2.25), and the IKE
daemon would wait a long time before retrying. A client that keeps refusing is told to reconnect,
or has its CHILD_SA deleted if it does not support that.
"""

from __future__ import annotations

from gossipsa.core.failover._last_resort import LastResort
from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import RekeyChild
from gossipsa.ikev2.rekey_support import refuses_child_rekeys

_FIRST_NS = 3_000_000_000
"""Delay before the first reminder: longer than a rekey takes while many clients fail over at once."""
_LONGEST_NS = 30_000_000_000
"""The reminders end before the pause exceeds this. If the client refuses, charon repeats each request
without end, so further reminders would only add to the load."""


class AwaitedKeys(FailoverComponent):
    """Repeats the request three times with pauses that double, and gives up after 45 s."""

    def __init__(self, shared: FailoverDependencies, *, last_resort: LastResort | None = None) -> None:
        super().__init__(shared)
        self._last_resort = last_resort
        self._deadlines.on(Due.NEW_KEYS, self._ask_again)

    def asked(self, case: ClientContext, *, now_ns: int) -> None:
        """Schedule the first reminder after a rekey was requested, if the client has unusable keys."""
        if case.installed.unusable:
            case.installed.rekey_wait_ns = _FIRST_NS
            self._deadlines.set(Due.NEW_KEYS, case, now_ns + _FIRST_NS)

    def _ask_again(self, context: ClientContext, now_ns: int) -> None:
        installed = context.installed
        if not installed.unusable or not context.record.keys:
            return
        installed.rekey_wait_ns = 2 * installed.rekey_wait_ns
        is_last = installed.rekey_wait_ns > _LONGEST_NS
        why = "it has no sequence numbers left, and was not rekeyed. charon's log shows why the rekey failed"
        if (
            is_last
            and self._last_resort
            and self._last_resort.reconnect(context, why, applies=_is_blocked, now_ns=now_ns)
        ):
            if installed.rekey_wait_ns <= 2 * _LONGEST_NS:
                self._outbox.report("rekey-overdue", client=context.client, detail=why)
            # A client that misses the request gets another one.
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + _LONGEST_NS)
            return
        by_deletion = is_last or refuses_child_rekeys(context.ike_sa)
        for outbound_spi in sorted(installed.unusable):
            self._outbox.do(
                RekeyChild(
                    client=context.client,
                    state=context.record.state,
                    outbound_spi=outbound_spi,
                    by_deletion=by_deletion,
                )
            )
        if not is_last:
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + installed.rekey_wait_ns)
        else:
            detail = (
                "the client has no traffic and was not rekeyed, so its CHILD_SAs are deleted. If it creates "
                "no new ones, reconnect it. charon's log shows why the rekey failed"
            )
            self._outbox.report("rekey-overdue", client=context.client, detail=detail)


def _is_blocked(context: ClientContext) -> bool:
    """True for an owned client without usable keys, unless another gateway may be serving it."""
    return context.is_ours and bool(context.installed.unusable) and not context.is_contested
