"""Recognises a client that has reconnected with another virtual IP, while its old session awaits a takeover.

The IKE daemon lacks that session, so the client's INITIAL_CONTACT cannot end it. An identity proves nothing,
because devices may share one. But with the same address and port it is one device, which is awake, and would
answer on the old IKE_SA if it still had that.
"""

from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import Endpoint

_INTERVAL_NS = 200_000_000
_UNANSWERED_NS = 5_000_000_000
"""By then each likely message ID has been sent more than once."""
_SENDINGS_MIN = 4


class Reconnections(FailoverComponent):
    """Matches new connections with takeovers, and ends the old sessions that do not answer."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers, ends: EndedSessions) -> None:
        super().__init__(shared)
        self._takeovers, self._ends = takeovers, ends
        self._newcomers: dict[Endpoint, ClientRecord] = {}
        self._matched_ns = 0
        self._deadlines.on(Due.REPLACED, self._end)

    def connected(self, record: ClientRecord) -> None:
        if self._contexts.has_takeovers:
            self._newcomers[record.state.ike_sa.remote] = record

    def tick(self, *, now_ns: int) -> None:
        """Pass over the takeovers once for all connections that have arrived meanwhile."""
        if not self._newcomers or now_ns < self._matched_ns + _INTERVAL_NS:
            return
        newcomers, self._newcomers, self._matched_ns = self._newcomers, {}, now_ns
        for context in self._contexts.takeovers():
            if (redirect := context.attempt.redirect) and (new := newcomers.get(redirect.remote)):
                self._ask(context, new, now_ns)

    def _ask(self, context: ClientContext, new: ClientRecord, now_ns: int) -> None:
        attempt, old = context.attempt, self._store.get(context.client)
        if old is None or attempt.redirect is None or attempt.consented or _peer(old) != _peer(new):
            return
        if not old.virtual_addresses or self._replicator.index.of_peer(old.state):
            # Its networks show whether it was replaced: see connections.py.
            return
        attempt.may_be_replaced = True
        self._deadlines.set(Due.REPLACED, context, now_ns + _UNANSWERED_NS)
        # The IKE daemon may have deleted what the takeover has installed.
        self._takeovers.redirect_quietly(context, now_ns=now_ns)
        attempt.redirect.begin_again()
        self._takeovers.redirect_now(attempt.redirect.spis, now_ns=now_ns)

    def _end(self, context: ClientContext, now_ns: int) -> None:
        takeover, old = self._contexts.single_takeover(context.client), self._store.get(context.client)
        if takeover is None or old is None or not takeover.attempt.may_be_replaced:
            return
        if takeover.state is not State.REDIRECTING or takeover.attempt.redirecting.sendings < _SENDINGS_MIN:
            # The client has not been asked yet, for example for want of a slot.
            self._deadlines.set(Due.REPLACED, takeover, now_ns + _UNANSWERED_NS)
        else:
            self._outbox.report(
                "client-replaced", client=old.client, gateway=old.owner, reason=EndReason.REPLACED
            )
            self._ends.abandoned(old, EndReason.REPLACED)


def _peer(record: ClientRecord) -> tuple[object, ...]:
    ike_sa = record.state.ike_sa
    return ike_sa.local.address, ike_sa.remote_identity, ike_sa.remote_eap_identity
