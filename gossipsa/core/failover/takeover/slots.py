"""Limits how many takeovers run at a time, and queues the other clients.

At most `installs_at_once_max` clients have a slot. A client holds its slot from `installing` until it
answers, or until it has been silent for so long that it would delay the others. Clients wait in three queues:
for room to be claimed, for a slot in which to be installed, and in `ready` for a slot in which to be
contacted.

Other work waits only for a client's first attempt. The retries for sleeping clients may never leave a gap.
"""

from gossipsa.core.failover.state.attempt import Redirecting
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.priority import InstallQueue
from gossipsa.identifiers import ClientId

_BEGUN_AT_ONCE = 16
"""Clients claimed or installed in one run, about 5 ms of work, so that other work is not delayed."""
_ACTIVATING_MAX = 128
_CLAIMS_PER_SLOT = 2
"""Clients claimed ahead for each slot. This keeps the queue filled while further claims are in flight.
Claiming all clients at once would make the first wait for the claims of the last."""
_SENDINGS_WITH_SLOT = 3
"""A client that has not answered this many transmissions of its redirect loses its slot."""
_ANSWERED_WITHIN_NS = 500_000_000
"""Slower responses are not used as timing samples: the client probably missed the first transmission."""


class TakeoverSlots(FailoverComponent):
    """Fires TURN_CAME and SLOT_FREE for the clients that are next."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._unclaimed = InstallQueue()
        """Clients whose turn has come, but for whose claims there is no room yet."""
        self._queue = InstallQueue()
        """Clients in the state `queued`."""
        self._ready: dict[ClientId, ClientContext] = {}
        """Clients in the state `ready`, in the order of their installation."""
        self._untried: set[ClientId] = set()
        """The clients in the first two queues whose takeover has not failed yet."""
        self._has_arrivals = False
        """True if, at the last `fill`, further clients were waiting for their first installation."""
        self._retried: set[ClientId] = set()
        """The clients that hold a slot for a retry."""
        self._redirecting: dict[ClientId, int] = {}
        """Clients in `redirecting` that still hold a slot, and when each was redirected, oldest first."""
        self._answer_ns = 0
        """The latest client's response time. It rises when the clients or this gateway are under load."""
        self._answered_redirect_ns = -1
        """When that client's redirect was first sent."""

        self._contexts.when_left(State.WAITING, self._leave_claim_queue)
        self._contexts.when_entered(State.QUEUED, self._enqueue)
        self._contexts.when_left(State.QUEUED, self._dequeue)
        self._contexts.when_entered(State.READY, self._await_slot)
        self._contexts.when_left(State.READY, self._leave_ready_queue)
        self._contexts.when_left(State.INSTALLING, self._free_slot)
        self._contexts.when_left(State.REDIRECTING, self._free_slot)

    @property
    def is_busy(self) -> bool:
        """True while a client's first attempt holds a slot, or waits in a queue."""
        return bool(self._untried or self._ready) or self._used > len(self._retried)

    @property
    def room(self) -> int:
        """How many more clients may be claimed now."""
        return max(0, _CLAIMS_PER_SLOT * self._settings.installs_at_once_max - self._contexts.claimed)

    @property
    def room_for_many(self) -> int:
        """`room`, or 0 while that is small, so that claims are sent in batches and not for each free slot."""
        room = self.room
        return room if room > self._settings.installs_at_once_max // 2 else 0

    @property
    def has_work(self) -> bool:
        """True if `fill` or `claim_waiting` would do something now."""
        can_fill = self._has_next or self._has_next_ready
        return can_fill or bool(self._unclaimed and self.room)

    @property
    def overdue_ns(self) -> int:
        """How long a response may take under the present load."""
        return 2 * self._answer_ns

    def claim(self, context: ClientContext, now_ns: int) -> None:
        """Claim a client whose turn has come (claims.py), now or as soon as there is room."""
        if self.room:
            self._contexts.fire(context, Event.TURN_CAME, now_ns=now_ns)
        else:
            self._line_up(self._unclaimed, context)

    def claim_waiting(self, *, now_ns: int) -> None:
        """Claim a batch of the clients that have been waiting for room."""
        for _ in range(_BEGUN_AT_ONCE):
            if not (self._unclaimed and self.room):
                break
            self._fire_first(self._unclaimed, Event.TURN_CAME, now_ns)

    def fill(self, *, has_backlog: bool, now_ns: int) -> None:
        """Start installing a batch of queued clients, or else contact ready ones, as far as slots are free.

        Args:
            has_backlog: the turn of further clients has come, and their takeovers have not begun.
        """
        self._has_arrivals = has_backlog or bool(self._untried)
        for _ in range(_BEGUN_AT_ONCE):
            if self._has_next_ready:
                self._contexts.fire(next(iter(self._ready.values())), Event.SLOT_FREE, now_ns=now_ns)
            elif self._has_next:
                context = self._fire_first(self._queue, Event.SLOT_FREE, now_ns)
                if context.state is State.INSTALLING and context.attempt.has_failed:
                    self._retried.add(context.client)
            else:
                break

    def redirected(self, context: ClientContext, now_ns: int) -> None:
        """Keep a client's slot while its redirect is in flight."""
        self._redirecting[context.client] = now_ns
        if context.attempt.has_failed:
            self._retried.add(context.client)

    def transmitted(self, context: ClientContext) -> None:
        """Free a client's slot if it has missed a path test or many requests, or a later one answered."""
        phase = context.attempt.redirecting
        is_passed_over = phase.sendings > 1 and phase.began_ns <= self._answered_redirect_ns
        redirect = context.attempt.redirect
        is_unheard = phase.sendings > 1 and redirect is not None and not redirect.end_message_id
        if is_passed_over or is_unheard or phase.sendings > _SENDINGS_WITH_SLOT:
            self._free_slot(context)

    def answered(self, context: ClientContext, now_ns: int) -> None:
        """Take a client's response time as the current one."""
        phase = context.attempt.phase
        if isinstance(phase, Redirecting) and now_ns - phase.began_ns <= _ANSWERED_WITHIN_NS:
            self._answer_ns = now_ns - phase.began_ns
            self._answered_redirect_ns = phase.began_ns
            self._free_stale_slots(sent_before_ns=now_ns - self.overdue_ns)

    def _free_stale_slots(self, *, sent_before_ns: int) -> None:
        """Free the slots of clients that are silent although later clients have answered.

        Such a client is asleep, distant or behind a NAT, so its silence is no sign of overload here. Its
        redirect is still retransmitted.
        """
        while self._redirecting:
            client, sent_ns = next(iter(self._redirecting.items()))
            if sent_ns >= sent_before_ns:
                return
            del self._redirecting[client]
            self._retried.discard(client)

    @property
    def _used(self) -> int:
        """The number of slots in use."""
        return self._contexts.counts[State.INSTALLING] + len(self._redirecting)

    @property
    def _has_next(self) -> bool:
        """True if a client is queued and a slot is free."""
        return bool(self._queue) and self._used < self._settings.installs_at_once_max

    @property
    def _has_next_ready(self) -> bool:
        """True if a ready client is to be contacted now. Clients without traffic come first."""
        if (
            not self._ready
            or self._ike_daemon.is_importing
            or self._used >= self._settings.installs_at_once_max
        ):
            return False
        if self._contexts.counts[State.ACTIVATING] >= _ACTIVATING_MAX:
            # A crowd needs no responses. Its commits would fill the queues in which clients' requests wait.
            return False
        return not self._has_arrivals and not self._contexts.counts[State.INSTALLING]

    def _await_slot(self, context: ClientContext, _: int) -> None:
        self._ready[context.client] = context

    def _leave_ready_queue(self, context: ClientContext) -> None:
        del self._ready[context.client]

    def _line_up(self, queue: InstallQueue, context: ClientContext) -> None:
        """Retries for silent clients go last, and in turn, or they could displace the others for good."""
        attempt = context.attempt
        is_silent = attempt.has_failed and attempt.remote is None
        queue.add(context.client, activity=-1 if is_silent else self._store.activity(context.client))
        if not attempt.has_failed:
            self._untried.add(context.client)

    def _enqueue(self, context: ClientContext, _: int) -> None:
        self._line_up(self._queue, context)

    def _dequeue(self, context: ClientContext) -> None:
        self._queue.discard(context.client)
        self._untried.discard(context.client)

    def _leave_claim_queue(self, context: ClientContext) -> None:
        self._unclaimed.discard(context.client)
        self._untried.discard(context.client)

    def _free_slot(self, context: ClientContext) -> None:
        self._redirecting.pop(context.client, None)
        self._retried.discard(context.client)

    def _fire_first(self, queue: InstallQueue, event: Event, now_ns: int) -> ClientContext:
        client = queue.first()
        assert client is not None
        context = self._contexts.open(client)
        self._contexts.fire(context, event, now_ns=now_ns)
        return context
