"""Repeats the rekey request for clients that have no traffic until then: they came by ticket, or lack a lane.

A client that is about to rekey its IKE_SA postpones a CHILD_SA rekey (RFC 7296 section 2.25), and the IKE
daemon would wait a long time before retrying. A client that keeps refusing has its CHILD_SA deleted.
"""

from __future__ import annotations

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
    """Repeats the request three times with pauses that double, and deletes the CHILD_SAs after 45 s."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.NEW_KEYS, self._ask_again)

    def asked(self, case: ClientContext, *, now_ns: int) -> None:
        """Schedule the first reminder after a rekey was requested, if the client has unusable keys."""
        if case.installed.unusable:
            case.installed.wait_for_rekey(_FIRST_NS)
            self._deadlines.set(Due.NEW_KEYS, case, now_ns + _FIRST_NS)

    def _ask_again(self, context: ClientContext, now_ns: int) -> None:
        installed = context.installed
        if not installed.unusable or not context.record.keys:
            return
        installed.wait_for_rekey(2 * installed.rekey_wait_ns)
        is_last = installed.rekey_wait_ns > _LONGEST_NS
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
