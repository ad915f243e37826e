"""Repeats the rekey request for clients resumed from a ticket, which have no traffic until they are rekeyed.

A client that is about to rekey its IKE_SA postpones a CHILD_SA rekey (RFC 7296 section 2.25), and the IKE
daemon would wait a long time before retrying.
"""

from __future__ import annotations

from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import RekeyChild

_FIRST_NS = 3_000_000_000
"""Delay before the first reminder: longer than a rekey takes while many clients fail over at once."""
_LONGEST_NS = 60_000_000_000
"""The reminders end before the pause exceeds this. If the client refuses, charon repeats each request
without end, so further reminders would only add to the load."""


class AwaitedKeys(FailoverComponent):
    """Repeats the request five times within 93 s, with pauses that double."""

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
        if not installed.unusable:
            return
        for outbound_spi in sorted(installed.unusable):
            self._outbox.do(
                RekeyChild(client=context.client, state=context.record.state, outbound_spi=outbound_spi)
            )
        installed.wait_for_rekey(2 * installed.rekey_wait_ns)
        if installed.rekey_wait_ns <= _LONGEST_NS:
            self._deadlines.set(Due.NEW_KEYS, context, now_ns + installed.rekey_wait_ns)
        else:
            detail = "the client has no traffic until its CHILD_SAs are rekeyed: see charon's log"
            self._outbox.report("rekey-overdue", client=context.client, detail=detail)
