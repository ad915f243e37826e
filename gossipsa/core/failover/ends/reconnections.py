"""Recognises a client that has reconnected with another virtual IP, at an IKE daemon without its old session.

That session awaits a takeover, or is at another gateway, so the client's INITIAL_CONTACT cannot end it. An
identity proves nothing, because devices may share one. But with the same address and port it is one device,
which is awake, and would answer on the old IKE_SA if it still had that.
"""

from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership.conflict import FRESH_NS
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import RECENT_NS
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.dates import MS, Clocks, spi_of
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, Endpoint

_INTERVAL_NS = 200_000_000
_UNANSWERED_NS = 5_000_000_000
"""By then each likely message ID has been sent more than once."""
_SENDINGS_MIN = 4


class Reconnections(FailoverComponent):
    """Matches new connections with takeovers and owned clients, and ends the sessions that do not answer."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        repair: UsedMessageIds,
        ends: EndedSessions,
        clocks: Clocks,
    ) -> None:
        super().__init__(shared)
        self._takeovers, self._repair, self._ends, self._clocks = takeovers, repair, ends, clocks
        self._newcomers: dict[Endpoint, ClientRecord] = {}
        self._elsewhere: dict[ClientId, ClientRecord] = {}
        """By owned client: another gateway's connection from the same address and port."""
        self._matched_ns = 0
        self._deadlines.on(Due.REPLACED, self._end)
        self._store.watchers.append(self._copied)

    def connected(self, record: ClientRecord) -> None:
        if self._contexts.has_takeovers:
            self._newcomers[record.state.ike_sa.remote] = record

    def _copied(self, client: ClientId, record: ClientRecord | None) -> None:
        if record is not None and client not in self._store:
            for owned in self._replicator.index.from_same_endpoint(record.state):
                self._elsewhere[owned] = record

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if self._elsewhere:
            return now_ns
        return self._matched_ns + _INTERVAL_NS if self._newcomers else None

    def tick(self, *, now_ns: int) -> None:
        while self._elsewhere:
            client, copy = self._elsewhere.popitem()
            if (context := self._contexts.ours(client)) is not None:
                self._ask_owned(context, copy, now_ns)
        # One pass over the takeovers serves all connections that have arrived meanwhile.
        if not self._newcomers or now_ns < self._matched_ns + _INTERVAL_NS:
            return
        newcomers, self._newcomers, self._matched_ns = self._newcomers, {}, now_ns
        for context in self._contexts.takeovers():
            if (redirect := context.attempt.redirect) and (new := newcomers.get(redirect.remote)):
                self._ask(context, new, now_ns)

    def _ask_owned(self, context: ClientContext, new: ClientRecord, now_ns: int) -> None:
        # A first copy may be of an old connection, whose device is asleep.
        date = self._clocks.local(new.dates).get(spi_of(new.state.ike_sa))
        if date is None or date.at_ms is None or now_ns - date.at_ms * MS > RECENT_NS:
            return
        if _identities(context.record) != _identities(new) or not context.record.virtual_addresses:
            return
        if context.state is State.OURS and context.client not in self._replicator.index.of_peer(new.state):
            self._deadlines.set(Due.REPLACED, context, now_ns + _UNANSWERED_NS)
            self._repair.confirm(context, now_ns=now_ns)
            self._repair.begin_again(context, now_ns=now_ns)

    def _ask(self, context: ClientContext, new: ClientRecord, now_ns: int) -> None:
        attempt, old = context.attempt, self._store.get(context.client)
        if old is None or attempt.redirect is None or attempt.consented:
            return
        if (
            _identities(old) != _identities(new)
            or old.state.ike_sa.local.address != new.state.ike_sa.local.address
        ):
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
        if context.is_ours:
            self._end_owned(context, now_ns)
            return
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

    def _end_owned(self, context: ClientContext, now_ns: int) -> None:
        """A client that could not be asked stays, because its device may be asleep by the next attempt."""
        ids = context.window
        is_unanswered = ids is not None and not ids.is_in_sync and ids.searches + 1 >= _SENDINGS_MIN
        is_heard = context.evidence.is_heard_since(now_ns - _UNANSWERED_NS + FRESH_NS)
        if is_unanswered and not is_heard and context.state is State.OURS and not context.is_contested:
            self._ends.abandoned(context.record, EndReason.REPLACED)


def _identities(record: ClientRecord) -> tuple[object, ...]:
    ike_sa = record.state.ike_sa
    return ike_sa.remote_identity, ike_sa.remote_eap_identity
