"""Clients that came by tickets have no traffic before their keys are replaced: their IKE daemon is reminded.

One that is about to rekey its IKE_SA puts a rekey of its CHILD_SAs off (RFC 7296 section 2.25), and an IKE
daemon waits long before it tries again.
"""

from __future__ import annotations

from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import RekeyChild

_FIRST_NS = 3_000_000_000
"""Longer than rekeys take while many clients come at once."""
_LONGEST_NS = 60_000_000_000
"""The reminders end before the pause exceeds this. If the client refuses, charon repeats each request
without end, so further reminders would only add to the load."""


class AwaitedKeys(FailoverComponent):
    """Repeats the request five times within 93 s, with pauses that double."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.NEW_KEYS, self._ask_again)

    def asked(self, case: ClientContext, *, now_ns: int) -> None:
        """The IKE daemon was asked to replace the keys of a client, if that has any that cannot be used."""
        if case.installed.unusable:
            case.installed.wait_for_rekey(_FIRST_NS)
            self._deadlines.set(Due.NEW_KEYS, case, now_ns + _FIRST_NS)

    def _ask_again(self, case: ClientContext, now_ns: int) -> None:
        installed = case.installed
        if not installed.unusable:
            return
        for outbound_spi in sorted(installed.unusable):
            self._outbox.do(
                RekeyChild(client=case.client, state=case.record.state, outbound_spi=outbound_spi)
            )
        installed.wait_for_rekey(2 * installed.rekey_wait_ns)
        if installed.rekey_wait_ns <= _LONGEST_NS:
            self._deadlines.set(Due.NEW_KEYS, case, now_ns + installed.rekey_wait_ns)
        else:
            detail = "the client has no traffic until its CHILD_SAs are rekeyed: see charon's log"
            self._outbox.report("rekey-overdue", client=case.client, detail=detail)
