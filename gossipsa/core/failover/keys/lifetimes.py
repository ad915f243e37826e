"""Runs the IKE daemon's timers for imported SAs, whose age it does not know (rule R19).

An import restarts the timers for rekeys and hard lifetimes, with the settings of that moment. So gossipsa
does for each imported SA what the IKE daemon would have done, at the deadlines in the record. These requests
time out as the IKE daemon's own do, which removes a client that has vanished.

A key whose hard lifetime ends before the IKE daemon can act on that is discarded, or is not installed at all.

An SA whose deadlines are unknown is left to the IKE daemon's timers, and gets an extra rekey: an IKE_SA here,
and a CHILD_SA in kept_keys.py.
"""

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from gossipsa.core.failover.keys.sa_ages import SaAges
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Need, Rekeying, is_awake_since
from gossipsa.core.model.dates import MS, Lifetime, spi_of
from gossipsa.core.model.effects import DiscardKey, ExpireChild
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.timers import BACKLOG_AT_ONCE, Timers, earliest
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.security_association import ClientState

_S = 1_000_000_000
_REQUESTS_MAX, _REPEAT_MIN_NS = 3, 10 * _S
"""A change of message IDs or a restart can lose a request. charon repeats a refused one by itself."""
_GRACE_NS = 2 * _S
"""A rekey that gossipsa could not request in time gets this long before the hard lifetime ends the SA."""
_MOVED_NS = 10 * _S
"""A client has repeated the requests that its move has delayed by then."""
_GIVEN_UP_S = 165
"""How long charon repeats a request by default."""
_UNDATED_NS = 60 * _S
"""The longest delay of an extra rekey. A client that has come by ticket may still retransmit a request to
its former gateway, which can be answered only on the old IKE_SA."""
_AWAKE_NS = 5 * _S
_LACKING_NS = 10 * _S
"""A deferred import restarts the timers itself. This covers an activation that is retried."""
_UNKNOWN = Lifetime(0)
WATCHED_NS = 60 * _S
"""The longest deadline for the keys of a takeover, which may end without cancelling it."""


class _Sa(NamedTuple):
    spi: int
    is_child: bool
    is_imported: bool
    at_ns: int | None
    """None if the deadlines are unknown."""
    lifetime: Lifetime

    def _after(self, seconds: int) -> int | None:
        return self.at_ns + seconds * _S if self.at_ns is not None and seconds else None

    @property
    def rekey_ns(self) -> int | None:
        return self._after(self.lifetime.rekey_s)

    @property
    def end_ns(self) -> int | None:
        return self._after(self.lifetime.hard_s)

    @property
    def abandoned_ns(self) -> int | None:
        """A rekey interval is added, because a client that is merely idle may not answer path tests."""
        rekey_s = self.lifetime.rekey_s
        asked_s = rekey_s or self.lifetime.hard_s
        return self._after(asked_s and max(2 * rekey_s, asked_s + _GIVEN_UP_S))

    @property
    def margin_ns(self) -> int:
        """The time over which the requests for a rekey are spread."""
        rekey_s, hard_s = self.lifetime.rekey_s, self.lifetime.hard_s
        return max(0, hard_s - rekey_s) * _S if hard_s else rekey_s * _S // 10


class _Progress(msgspec.Struct):
    """What has been done about one SA since its import."""

    since_ns: int
    asked_ns: int | None = None
    """When its rekey was first requested."""
    requests: int = 0
    endings: int = 0
    ended_ns: int = 0
    """How often, and when last, its end was requested."""
    turn_ns: int | None = None
    """When an IKE_SA with unknown deadlines gets its extra rekey."""
    is_silent: bool = False
    """True while that waits for a sign of the client."""
    is_lacking: bool = False
    """True while the timers wait for the IKE daemon to get the client."""


class Lifetimes(FailoverComponent):
    """Has one deadline for each owned client."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        ages: SaAges,
        ids: UsedMessageIds,
    ) -> None:
        super().__init__(shared)
        self._ages, self._ids = ages, ids
        self._rekeying = Rekeying(shared)
        self._timers: Timers[ClientId] = Timers()
        self._progress: dict[ClientId, dict[int, _Progress]] = {}
        self._next_turn_ns = 0
        self._deadlines.on(Due.EXPIRY, self._watch_takeover)

    def settings_changed(self, now_ns: int) -> None:
        """Look at all clients again. The settings decide whether an IKE_SA gets an extra rekey."""
        for client in self._progress:
            self._timers.set(client, now_ns)

    def imported(self, context: ClientContext, *, now_ns: int) -> None:
        """Start the timers of a client that the IKE daemon has imported, for this instance or another."""
        client = context.client
        sas = [sa for sa in self._sas(context) if sa.is_imported]
        self._progress[client] = {sa.spi: _Progress(now_ns) for sa in sas}
        self._deadlines.cancel(Due.EXPIRY, context)
        # Until then, a takeover has more urgent work.
        due_ns = now_ns + (_S if self._contexts.is_lacking(client) else 0)
        self._timers.set(client, min([due_ns, *(max(now_ns, sa.end_ns or due_ns) for sa in sas)]))

    def changed(self, context: ClientContext, before: ClientRecord | None, now_ns: int) -> None:
        """Time the SAs that the IKE daemon has just negotiated."""
        if before is None or before.dates is not context.record.dates:
            self._progress.setdefault(context.client, {})
            self._timers.set(context.client, now_ns + _S)

    def heard(self, context: ClientContext, now_ns: int) -> None:
        progress = self._progress.get(context.client)
        if progress is not None and any(each.is_silent for each in progress.values()):
            self._timers.set(context.client, now_ns)

    def activated(self, client: ClientId, now_ns: int) -> None:
        """Resume the timers that were due before the IKE daemon had the client."""
        if any(each.is_lacking for each in self._progress.get(client, {}).values()):
            self._timers.set(client, now_ns)

    def forget(self, client: ClientId) -> None:
        self._timers.cancel(client)
        self._progress.pop(client, None)

    def is_waiting_for(self, context: ClientContext) -> bool:
        """True while a timer's request is open. Nothing may keep the IKE daemon from giving it up."""
        progress = self._progress.get(context.client, {})
        return any(
            (each := progress.get(sa.spi)) and sa.at_ns is not None and (each.requests or each.endings)
            for sa in self._sas(context)
        )

    def is_due(self, context: ClientContext, now_ns: int) -> bool:
        """True if a plain gateway would have begun to rekey or delete an SA."""
        times = (sa.rekey_ns or sa.end_ns for sa in self._sas(context))
        return any(due_ns is not None and now_ns >= due_ns for due_ns in times)

    def has_expired(self, context: ClientContext, *, now_ns: int) -> bool:
        """True if a CHILD_SA has reached its hard lifetime, also one that the IKE daemon times itself."""
        sas = (sa for sa in self._sas(context) if sa.is_child)
        return any((end_ns := sa.end_ns) is not None and now_ns >= end_ns - _S for sa in sas)

    def spoil_overdue(self, context: ClientContext, *, now_ns: int) -> None:
        """Spoil the keys that have expired while the client had no owner."""
        for sa in tuple(self._sas(context)):
            if sa.is_child:
                self._note_expiry(context, sa, now_ns)

    def key_ends(self, record: ClientRecord) -> dict[int, int]:
        """Return when the keys of a record or a copy reach their hard lifetimes, by outbound SPI."""
        return {sa.spi: end for sa in self._sas_in(record) if sa.is_child and (end := sa.end_ns) is not None}

    def abandoned_ns(self, record: ClientRecord) -> int | None:
        """Return when a plain gateway would long have given up a client that has stayed silent."""
        return earliest(*(sa.abandoned_ns for sa in self._sas_in(record)))

    def next_deadline_ns(self) -> int | None:
        return self._timers.next_deadline_ns()

    def tick(self, *, now_ns: int) -> None:
        for client in self._timers.pop_due(now_ns, at_most=BACKLOG_AT_ONCE):
            context, known = self._contexts.ours(client), self._progress.pop(client)
            if context is None:
                continue
            sas = tuple(self._sas(context))
            progress = {sa.spi: known.get(sa.spi) or _Progress(now_ns) for sa in sas if sa.is_imported}
            self._progress[client] = progress
            due = [self._run(context, sa, progress[sa.spi], now_ns) for sa in sas if sa.is_imported]
            due += (self._note_expiry(context, sa, now_ns) for sa in sas if sa.is_child)
            if due_ns := earliest(*due):
                self._timers.set(client, max(due_ns, now_ns + 1))

    def _sas(self, context: ClientContext) -> Iterator[_Sa]:
        return self._sas_in(context.record)

    def _sas_in(self, record: ClientRecord) -> Iterator[_Sa]:
        """Yield each SA that has an entry among the dates."""
        dates, ike_sa = self._ages.clocks.local(record.dates), record.state.ike_sa
        children = [each.outbound_spi for each in record.state.children]
        for spi in (spi_of(ike_sa), *children):
            if (date := dates.get(spi)) is not None:
                at_ns = None if date.at_ms is None or date.lifetime is None else date.at_ms * MS
                yield _Sa(spi, spi in children, date.is_imported, at_ns, date.lifetime or _UNKNOWN)

    def _note_expiry(self, context: ClientContext, sa: _Sa, now_ns: int) -> int | None:
        """Keep this owner and the next from using a key whose CHILD_SA outlives it."""
        if (end_ns := sa.end_ns) is None or now_ns < end_ns:
            return end_ns
        if sa.spi not in context.record.spoiled:
            self._replicator.spoil(context.client, sa.spi)
        if sa.is_imported and not self._progress[context.client][sa.spi].endings:
            self._discard(context, context.record.state, sa.spi)
        return None

    def _watch_takeover(self, context: ClientContext, now_ns: int) -> None:
        if (state := context.installed.provisional) is None or (record := context.attempt.record) is None:
            return
        ends = self.key_ends(record)
        for spi in [spi for spi in ends if ends[spi] <= now_ns]:
            self._discard(context, state, spi)
            del ends[spi]
        if ends:
            self._deadlines.set(Due.EXPIRY, context, min(now_ns + WATCHED_NS, *ends.values()))

    def _discard(self, context: ClientContext, state: ClientState, outbound_spi: int) -> None:
        installed = context.installed
        for child in state.children:
            if child.outbound_spi == outbound_spi and outbound_spi not in installed.expired:
                installed.expired |= {outbound_spi}
                if context.is_ours:
                    installed.unusable |= {outbound_spi}
                decoy = msgspec.structs.replace(child, nonce_i=self._entropy(len(child.nonce_i)))
                self._outbox.do(DiscardKey(context.client, state, decoy))

    def _run(self, context: ClientContext, sa: _Sa, progress: _Progress, now_ns: int) -> int | None:
        """Do what is due for one SA, and return when to look at it again."""
        progress.is_lacking = self._contexts.is_lacking(context.client)
        if progress.is_lacking:
            return now_ns + _LACKING_NS
        if progress.endings:
            return self._end(context, sa, progress, now_ns)
        if sa.at_ns is None and not sa.is_child:
            return self._replace_undated(context, progress, now_ns)
        rekey_ns = self._rekey(context, sa, progress, now_ns)
        return earliest(rekey_ns, self._expire(context, sa, progress, now_ns))

    def _rekey(self, context: ClientContext, sa: _Sa, progress: _Progress, now_ns: int) -> int | None:
        if (due_ns := sa.rekey_ns) is None or progress.requests >= _REQUESTS_MAX:
            return None
        pause_ns = max(_REPEAT_MIN_NS, sa.margin_ns // _REQUESTS_MAX)
        if progress.asked_ns is not None:
            due_ns = progress.asked_ns + progress.requests * pause_ns
        if now_ns < due_ns:
            return due_ns
        need = Need.TIMER_AFTER_MOVE if now_ns < progress.since_ns + _MOVED_NS else Need.TIMER
        if progress.requests and context.is_asked:
            wait = None
        elif sa.is_child:
            wait = self._rekeying.children(context, (sa.spi,), need, now_ns=now_ns)
        else:
            wait = self._rekeying.ike_sa(context, need, now_ns=now_ns)
        if wait is not None:
            return wait.until_ns
        progress.asked_ns, progress.requests = progress.asked_ns or now_ns, progress.requests + 1
        return progress.asked_ns + progress.requests * pause_ns

    def _expire(self, context: ClientContext, sa: _Sa, progress: _Progress, now_ns: int) -> int | None:
        if (end_ns := sa.end_ns) is None:
            return None
        if sa.lifetime.rekey_s and sa.margin_ns:
            if progress.asked_ns is None:
                return None
            end_ns = max(end_ns, progress.asked_ns + min(sa.margin_ns, _GRACE_NS))
        return end_ns if now_ns < end_ns else self._end(context, sa, progress, now_ns)

    def _end(self, context: ClientContext, sa: _Sa, progress: _Progress, now_ns: int) -> int | None:
        """End a CHILD_SA that has expired. Like a rekey, that is repeated if the SA stays."""
        if progress.endings >= _REQUESTS_MAX:
            return None
        if now_ns < progress.ended_ns + _REPEAT_MIN_NS and progress.endings:
            return progress.ended_ns + _REPEAT_MIN_NS
        if progress.endings and context.is_asked:
            return now_ns + _REPEAT_MIN_NS
        if wait := self._rekeying.why_not_rekey(context, Need.EXPIRY, now_ns=now_ns):
            return wait.until_ns
        self._outbox.do(ExpireChild(context.client, context.record.state, sa.spi))
        progress.endings, progress.ended_ns = progress.endings + 1, now_ns
        return now_ns + _REPEAT_MIN_NS

    def _replace_undated(self, context: ClientContext, progress: _Progress, now_ns: int) -> int | None:
        """Rekey an IKE_SA with unknown deadlines in its turn, once the client is known to be awake."""
        if (delay_ns := self._undated_delay_ns(context)) is None or progress.requests >= _REQUESTS_MAX:
            return None
        if progress.turn_ns is None:
            if now_ns < progress.since_ns + delay_ns:
                return progress.since_ns + delay_ns
            progress.turn_ns = max(now_ns, self._next_turn_ns)
            self._next_turn_ns = progress.turn_ns + self._settings.rekey_interval_ns
        if now_ns < progress.turn_ns:
            return progress.turn_ns
        progress.is_silent = not is_awake_since(context, now_ns - _AWAKE_NS)
        if progress.is_silent:
            # Unlike the rekey, gossipsa's own request never times out.
            if self._rekeying.why_not_rekey(context, Need.TIMER, now_ns=now_ns) is None:
                self._ids.confirm(context, now_ns=now_ns)
            return now_ns + (self._settings.hold_retry_ns if context.is_asleep else _S)
        if context.is_asked:
            return now_ns + _S
        if wait := self._rekeying.ike_sa(context, Need.EXTRA, now_ns=now_ns):
            return wait.until_ns or now_ns + _AWAKE_NS
        progress.turn_ns, progress.requests = now_ns + _UNDATED_NS, progress.requests + 1
        return progress.turn_ns

    def _undated_delay_ns(self, context: ClientContext) -> int | None:
        """Return how soon after its import such an IKE_SA is rekeyed; None for never.

        One from a ticket is replaced even if the connection has no rekeys: the ticket has crossed the public
        network, and other gateways can decrypt it.
        """
        taken = context.evidence.taken
        is_from_ticket = taken is not None and taken.is_from_ticket
        if refuses_child_rekeys(context.ike_sa) and not is_from_ticket:
            return None
        if not (rekey_s := self._ike_daemon.configured.seconds.get(context.ike_sa.connection)):
            return _UNDATED_NS if is_from_ticket and self._settings.rekey_after_takeover else None
        delay_ns = min(_UNDATED_NS, rekey_s * _S // 20)
        earlier = context.record.former_owners if taken is None else (taken.home, *taken.former_owners)
        if not is_from_ticket and (self._me.gateway in earlier or (taken is None and earlier)):
            # This IKE daemon may still have the timers from the client's earlier stay.
            return min(delay_ns, self._settings.rekey_delay_ns)
        return delay_ns
