"""Requests the rekeys after a takeover (rule R8), at a limited pace. kept_keys.py says what they are for.

Packets can be replayed until the rekey. So unless the operator has set the pace, a long queue is limited by
the number of unfinished rekeys instead (rekey_window.py).

A client may refuse the rekey. charon does not report that. It retries every 6 to 15 s until the CHILD_SA is
gone, once for each request that it got, and has no command to stop. So a client that is known to refuse is
not asked, the requests for one key are limited, and a key that is still in use after a minute is reported.
Such a key lives on shared lanes (lane_sharing.py). If it has no numbers left, its CHILD_SA is deleted.
"""

from collections import deque

from gossipsa.core.failover.keys.kept_keys import KeptKeys
from gossipsa.core.failover.keys.rekey_window import POLL_NS, WINDOW_MIN, RekeyWindow
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import WAKING_NS
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Need, Obstacle, Rekeying, Wait
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.rekey_support import refuses_child_rekeys

REKEY_REQUESTS_MAX = 3
"""Rekey requests for one key. A request can be lost, so one is not enough."""
REKEY_OVERDUE_NS = 60_000_000_000
_AT_ONCE = 16
"""Rekeys that are requested together share the runs of the core, and the frames to the replicas."""
_DEFAULT_INTERVAL_NS = TakeoverSettings().rekey_interval_ns
_BEHIND_NS = 1_000_000_000


class PacedRekeys(FailoverComponent):
    """Requests rekeys in the order in which the clients were scheduled."""

    def __init__(self, shared: FailoverDependencies, *, ids: UsedMessageIds) -> None:
        super().__init__(shared)
        self._ids = ids
        self.keys = KeptKeys(shared)
        self._waiting: Timers[ClientId] = Timers()
        self._rekeying = Rekeying(shared)
        self._next_ns = 0
        self._window = RekeyWindow(shared)
        self._requested: deque[tuple[int, ClientId, int]] = deque()
        """Each key's first request, oldest first: when it is overdue, the client, and the outbound SPI."""
        self._hurried: Timers[ClientId] = Timers()
        """Like `_waiting`, for the clients that go first."""

    @property
    def _may_speed_up(self) -> bool:
        settings = self._settings
        return not settings.has_rekey_interval and settings.rekey_interval_ns == _DEFAULT_INTERVAL_NS

    def speed(self, now_ns: int) -> float:
        """Return the window as a multiple of its minimum; 0 if further clients would have to wait."""
        due_ns = self._hurried.next_deadline_ns()
        keeps_up = self._may_speed_up and (due_ns is None or now_ns < due_ns + _BEHIND_NS)
        return self._window.size(now_ns) / WINDOW_MIN if keeps_up else 0

    def schedule(self, client: ClientId, *, now_ns: int) -> None:
        if self._settings.rekey_after_takeover and client not in self._waiting:
            self._waiting.set(client, now_ns + self._settings.rekey_delay_ns)

    def replace_keys(self, context: ClientContext, *, now_ns: int) -> None:
        """Rekey the CHILD_SAs whose keys other gateways had, once the IKE daemon has the client.

        Requests are counted from zero again, because an earlier IKE daemon may have died during the rekey.
        Keys that block outbound traffic are rekeyed at once, and the others are scheduled.
        """
        context.installed.count_rekey_requests({})
        if context.owned.is_presumed:
            self._ask_if_short(context, now_ns)
            return
        if context.installed.unusable:
            self._rekeying.children(context, sorted(context.installed.unusable), Need.BLOCKED, now_ns=now_ns)
        if self._replicator.keys_to_replace(context.record):
            self.schedule(context.client, now_ns=now_ns)

    def _ask_if_short(self, context: ClientContext, now_ns: int) -> None:
        if context.installed.unusable or any(
            map(context.owned.lacks_numbers, context.owned.acknowledged_by())
        ):
            self._ids.confirm_presumed(context, now_ns=now_ns)

    def hurry(self, client: ClientId, *, now_ns: int) -> None:
        """Let a scheduled client that has just woken up go first."""
        if client in self._waiting:
            self._waiting.cancel(client)
            if client not in self._hurried:
                self._hurried.set(client, now_ns + WAKING_NS)

    def cancel(self, client: ClientId) -> None:
        """Cancel the client's scheduled rekey."""
        self._waiting.cancel(client)
        self._hurried.cancel(client)

    def repeat_missed(self, *, now_ns: int) -> None:
        """Schedule the unfinished rekeys again. The IKE daemon may have hung before that was noticed."""
        for context in self._contexts.all_ours():
            if context.installed.rekeys_asked and self._replicator.keys_to_replace(context.record):
                self.schedule(context.client, now_ns=now_ns)

    def _open_queues(self) -> tuple[Timers[ClientId], ...]:
        """A hung IKE daemon accepts no request, and keeps its keys when it resumes. So the rekeys wait."""
        return () if self._ike_daemon.is_hung else (self._hurried, self._waiting)

    def tick(self, *, now_ns: int) -> None:
        """Report overdue rekeys, and request the next ones."""
        self._report_overdue(now_ns)
        for queue in self._open_queues():
            if now_ns < self._next_ns:
                return
            if self._may_speed_up and len(queue) > WINDOW_MIN:
                self._fill_window(queue, now_ns)
                continue
            due = queue.pop_due(now_ns, at_most=min(_AT_ONCE, 1 + len(queue) // _AT_ONCE))
            sent = sum(self._rekey_if_needed(each, now_ns) for each in map(self._contexts.ours, due) if each)
            self._next_ns = now_ns + sent * self._settings.rekey_interval_ns

    def _fill_window(self, queue: Timers[ClientId], now_ns: int) -> None:
        if self._window.room(now_ns) < _AT_ONCE:
            self._next_ns = now_ns + POLL_NS
            return
        for context in filter(None, map(self._contexts.ours, queue.pop_due(now_ns, at_most=_AT_ONCE))):
            if self._rekey_if_needed(context, now_ns):
                self._window.add(context, now_ns)

    def _rekey_if_needed(self, context: ClientContext, now_ns: int) -> bool:
        """Return True if the client counts towards the pace."""
        client = context.client
        self.cancel(client)
        if context.evidence.keeps_keys:
            return self._check_kept_keys(context, now_ns)
        wait = self._request(context, now_ns)
        if wait is not None and wait.until_ns is not None:
            self._hurried.set(client, wait.until_ns)
            return False
        if wait is not None and wait.obstacle is Obstacle.UNCONFIRMED:
            self._ask_if_short(context, now_ns)
        return True

    def _check_kept_keys(self, context: ClientContext, now_ns: int) -> bool:
        client = context.client
        if self.keys.awaits_counters(context, now_ns):
            self._waiting.set(client, now_ns + WAKING_NS)
            return False
        if not self._replicator.keys_to_replace(context.record) or not (why := self.keys.why_rekey(context)):
            return False
        context.evidence.moved_exactly_ns = None
        if refuses_child_rekeys(context.ike_sa):
            return self._rekey_if_needed(context, now_ns)
        self._outbox.report("move-not-silent", client=client, detail=why)
        # The client may be asleep, so the rekey follows its confirmation.
        self._replicator.presume(client, is_presumed=True)
        self._ids.confirm_presumed(context, now_ns=now_ns)
        return True

    def next_deadline_ns(self) -> int | None:
        overdue_ns = self._requested[0][0] if self._requested else None
        due_ns = earliest(*(queue.next_deadline_ns() for queue in self._open_queues()))
        return earliest(None if due_ns is None else max(due_ns, self._next_ns), overdue_ns)

    def _request(self, context: ClientContext, now_ns: int) -> Wait | None:
        before = context.installed.rekeys_asked or {}
        asked = {spi: before.get(spi, 0) + 1 for spi in self._replicator.keys_to_replace(context.record)}
        spis = (spi for spi, times in asked.items() if times <= REKEY_REQUESTS_MAX)
        if wait := self._rekeying.children(context, spis, Need.EXTRA, now_ns=now_ns):
            return wait
        context.installed.count_rekey_requests(asked)
        first = [spi for spi in asked if spi not in before]
        if not refuses_child_rekeys(context.ike_sa):
            self._requested += ((now_ns + REKEY_OVERDUE_NS, context.client, spi) for spi in first)
        elif first:
            detail = (
                "Windows clients behind a NAT refuse a rekey by the gateway, so the client keeps its "
                "keys until it starts a rekey itself"
            )
            self._outbox.report("rekey-skipped", client=context.client, detail=detail)
        return None

    def _report_overdue(self, now_ns: int) -> None:
        while self._requested and self._requested[0][0] <= now_ns:
            _, client, spi = self._requested.popleft()
            context = self._contexts.ours(client)
            if context is None or spi not in (context.installed.rekeys_asked or ()):
                continue
            if any(key.outbound_spi == spi for key in context.record.keys) and not context.is_asleep:
                detail = (
                    f"CHILD_SA with outbound SPI {spi:08x} was not rekeyed within "
                    f"{REKEY_OVERDUE_NS // 10**9} s. If the client refuses, charon's log shows why"
                )
                self._outbox.report("rekey-overdue", client=client, detail=detail)
