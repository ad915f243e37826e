"""Recognises a client that has reconnected with another virtual IP, while its old session awaits a takeover.

The IKE daemon lacks that session, so the client's INITIAL_CONTACT cannot end it. An identity proves nothing,
because devices may share one. But with the same address and port it is one device, which is awake, and would
answer on the old IKE_SA if it still had that.
"""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover._takeover.takeovers import Takeovers
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, Endpoint

_UNANSWERED_NS = 5_000_000_000
"""By then each likely message ID has been sent more than once."""


class Reconnections(FailoverComponent):
    """Matches new connections with takeovers, in one pass for all that have arrived."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._newcomers: dict[Endpoint, ClientRecord] = {}
        self._asked: dict[ClientId, tuple[int, ClientRecord]] = {}
        """By old session: when its response is overdue, and the new connection."""

    def connected(self, record: ClientRecord) -> None:
        if self._contexts.has_takeovers:
            self._newcomers[record.state.ike_sa.remote] = record

    def take_replaced(self, *, now_ns: int) -> Iterator[tuple[ClientRecord, ClientRecord]]:
        """Yield each old session that has not answered, with its replacement."""
        newcomers, self._newcomers = self._newcomers, {}
        for context in self._contexts.takeovers() if newcomers else ():
            if (redirect := context.attempt.redirect) and (new := newcomers.get(redirect.remote)):
                self._ask(context, new, now_ns)
        for client in [client for client, (due_ns, _) in self._asked.items() if now_ns >= due_ns]:
            _, new = self._asked.pop(client)
            takeover, old = self._contexts.single_takeover(client), self._store.get(client)
            if takeover and old and takeover.attempt.may_be_replaced and not takeover.attempt.failure:
                yield old, new

    def _ask(self, context: ClientContext, new: ClientRecord, now_ns: int) -> None:
        attempt, old = context.attempt, self._store.get(context.client)
        if old is None or attempt.redirect is None or attempt.consented or _peer(old) != _peer(new):
            return
        if not old.virtual_addresses or self._replicator.index.of_peer(old.state):
            # Its networks show whether it was replaced: see connections.py.
            return
        attempt.may_be_replaced = True
        self._asked.setdefault(context.client, (now_ns + _UNANSWERED_NS, new))
        # The IKE daemon may have deleted what the takeover has installed.
        self._takeovers.call_quietly(context, now_ns=now_ns)
        attempt.redirect.begin_again()
        self._takeovers.call_now(attempt.redirect.spis, now_ns=now_ns)


def _peer(record: ClientRecord) -> tuple[object, ...]:
    ike_sa = record.state.ike_sa
    return ike_sa.local.address, ike_sa.remote_identity, ike_sa.remote_eap_identity
