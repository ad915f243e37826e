"""Runs the state machine of `states.py` for every client, and tracks their deadlines and changes.

A component that learns something about a client fires an event. `ClientContexts` makes the transition and
calls the actions that components have bound. At the end of the run, `core/clients/joint_rules.py` examines
every context that changed.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from enum import IntEnum, auto

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Move
from gossipsa.core.failover.state.notifications import Notifications
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.failover.state.states import IN_MOVE, IN_TAKEOVER, INSTALLED, TRANSITIONS, Event, State
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.client_index import ClientIndex
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.timers import Timers
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.ipsec.security_association import ClientState, IkeSpis

REMEMBERED_MAX = 65_536
"""Limit on contexts without pending work, so that other gateways cannot fill the memory. The oldest goes."""
_DUE_AT_ONCE = 64
"""Deadlines handled in one tick, so that other work is not delayed."""
_COUNTED = IN_TAKEOVER | IN_MOVE

Action = Callable[[ClientContext, int], None]
"""Takes a client's context and the time in nanoseconds."""


class Due(IntEnum):
    """The kinds of per-client deadline."""

    STATE = auto()
    """The timeout of the client's state: see `ClientContexts.when_waited`."""
    CONTEST = auto()
    """conflict.py: yield a contested client that has stayed silent."""
    RECLAIM = auto()
    """reclaim.py: reclaim a client that has been silent since another gateway gave it up."""
    UNTAKEN = auto()
    """used_message_ids.py: run the next round of the repair."""
    IGNORED = auto()
    """message_id_sync.py: make the IKE daemon accept a request of the client that it ignores."""
    CEILING = auto()
    """numbers.py: stop waiting for replicas to acknowledge a raised ceiling."""
    NEW_KEYS = auto()
    """core/tickets/awaited_keys.py: ask the IKE daemon again for the rekey that unblocks the client."""
    LATE_REKEY = auto()
    """late_rekeys.py: retransmit the probe on the IKE_SA that the former owner negotiated."""
    ACTIVATION = auto()
    """activation_retries.py: ask the IKE daemon again to activate the client."""
    UNKNOWN_KEYS = auto()
    """quiet_clients.py: find out whether a client with unknown keys is awake."""
    ROAMED = auto()
    """A client has answered from an address that the IKE daemon does not know."""
    OWN_REKEY = auto()
    """quiet_clients.py: suspend a rekey that the client has not answered."""
    UNHEARD = auto()
    """used_message_ids.py: find out whether a client is awake, so that its extra rekey can begin."""
    LATE_UPDATE = auto()
    """late_rekeys.py: reinstall a client with the encapsulation that its former owner negotiated."""
    WOKEN = auto()
    """used_message_ids.py: request the rekeys that have waited for a sleeping client."""
    REPLACED = auto()
    """reconnections.py: end a session on which a device has not answered since it has reconnected."""
    ERASED = auto()
    """late_rekeys.py: import a client again, so that the IKE daemon can answer its request once more."""
    CORRECTED = auto()
    """used_message_ids.py: request the rekeys that have waited for an ignored request."""
    EXPIRY = auto()
    """lifetimes.py: discard a key that reaches its hard lifetime during a takeover."""


class Deadlines:
    """Per-client timers, at most one of each kind.

    `Due.STATE` is cancelled when the state changes. Any other deadline may outlive its reason, so its action
    must check that it still applies.
    """

    def __init__(self) -> None:
        self._timers: Timers[tuple[Due, ClientContext]] = Timers()
        self._actions: dict[Due, Action] = {}

    def on(self, due: Due, action: Action) -> None:
        self._actions[due] = action

    def set(self, due: Due, context: ClientContext, deadline_ns: int) -> None:
        """Set a deadline, replacing the client's earlier one of the same kind."""
        self._timers.set((due, context), deadline_ns)

    def cancel(self, due: Due, context: ClientContext) -> None:
        self._timers.cancel((due, context))

    def has(self, due: Due, context: ClientContext) -> bool:
        return (due, context) in self._timers

    def next_deadline_ns(self) -> int | None:
        return self._timers.next_deadline_ns()

    def tick(self, *, now_ns: int) -> None:
        """Run the due actions, earliest first. They are popped singly because one may cancel the next."""
        for _ in range(_DUE_AT_ONCE):
            found = self._timers.pop_due(now_ns, at_most=1)
            if not found:
                return
            due, context = found[0]
            self._actions[due](context, now_ns)


class ClientContexts:
    """The contexts of all owned clients, and of other clients with pending work or remembered facts."""

    def __init__(self, replicator: Replicator, notifications: Notifications) -> None:
        self._replicator = replicator
        self._notifications = notifications
        self.deadlines = Deadlines()
        self.deadlines.on(Due.STATE, lambda context, now_ns: self._waited[context.state](context, now_ns))
        self._contexts: dict[ClientId, ClientContext] = {}
        self._changed: dict[ClientId, ClientContext] = {}
        self._remembered: dict[ClientId, None] = {}
        self._released: list[ClientRecord] = []
        self._takeovers: dict[ClientId, ClientContext] = {}
        self._moves: dict[ClientId, ClientContext] = {}
        self._by_ike_sa: ClientIndex[IkeSpis] = ClientIndex()
        self._by_inbound_spi: ClientIndex[int] = ClientIndex()
        self.counts = dict.fromkeys(State, 0)
        """The number of clients in each takeover or move state. Other states are not counted."""
        self._entered: dict[tuple[State | None, State], Action] = {}
        self._waited: dict[State, Action] = {}
        self._left: dict[State, Callable[[ClientContext], object]] = {}
        self.deferred: dict[ClientId, Callable[[ClientId], None]] = {}
        """Clients that are being taken over in a group, here or elsewhere. They have no takeover context
        until `detach` calls their function."""
        self.unbegun: dict[GatewayName, Collection[ClientId]] = {}
        """By dead gateway, the clients whose turn has not come. They have no takeover context either."""
        self.kernel_only: set[ClientId] = set()
        """The clients that the kernel carries, and that the IKE daemon has yet to import."""
        self.refused_imports: dict[ClientId, None] = {}
        """The clients whose last import into the IKE daemon failed, oldest first."""

    def __iter__(self) -> Iterator[ClientContext]:
        return iter(self._contexts.values())

    # Actions

    def when_entered(self, state: State, action: Action, *, since: Iterable[State | None] = (None,)) -> None:
        """Run `action` on entering `state` from one in `since`. None means any state not bound itself."""
        self._entered.update({(before, state): action for before in since})

    def when_waited(self, state: State, action: Action) -> None:
        """Run `action` if a client is still in `state` at the time given to `wait`."""
        self._waited[state] = action

    def when_left(self, state: State, action: Callable[[ClientContext], object]) -> None:
        """Run `action` on leaving `state`, to free the client's slot or its place in a queue."""
        self._left[state] = action

    # Getting a context in order to act on it

    def detach(self, client: ClientId) -> ClientContext | None:
        """Take a client out of its group, if any, and return the context of its takeover, if any.

        This can fire transitions and emit effects.
        """
        if client in self.deferred:
            self.deferred.pop(client)(client)
        return self._takeovers.get(client)

    def open(self, client: ClientId) -> ClientContext:
        """Return the client's context, creating it if necessary, and mark it as changed."""
        self.detach(client)
        context = self._contexts.get(client)
        if context is None:
            context = self._contexts[client] = ClientContext(client)
        self._changed[client] = context
        return context

    # Lookups, which change nothing

    def get(self, client: ClientId) -> ClientContext | None:
        return self._contexts.get(client)

    def ours(self, client: ClientId | None) -> ClientContext | None:
        context = self._contexts.get(client) if client is not None else None
        return context if context is not None and context.in_ownership is not None else None

    def all_ours(self) -> Iterator[ClientContext]:
        return (self._contexts[owned.record.client] for owned in self._replicator.owned())

    def is_being_taken(self, client: ClientId) -> bool:
        """True if the client is being taken over, singly or in a group."""
        return client in self._takeovers or client in self.deferred

    def single_takeover(self, client: ClientId) -> ClientContext | None:
        """Return the context of the client's takeover. A client in a group has none."""
        return self._takeovers.get(client)

    def busy_among(self, clients: Iterable[ClientId]) -> set[ClientId]:
        """Return those of the clients that are owned or being taken over."""
        known, deferred = self._contexts, self.deferred
        return {c for c in clients if c in deferred or (c in known and known[c].state is not State.REPLICA)}

    def takeovers(self) -> Iterator[ClientContext]:
        """Iterate over the takeovers, oldest first. Takeovers that end during the iteration are skipped."""
        return (context for context in tuple(self._takeovers.values()) if context.client in self._takeovers)

    @property
    def has_takeovers(self) -> bool:
        return bool(self._takeovers or self.deferred)

    def moves(self) -> Iterator[ClientContext]:
        """Iterate over the switchovers and reclaims, oldest first. Moves that end meanwhile are skipped."""
        return (context for context in tuple(self._moves.values()) if context.client in self._moves)

    @property
    def moving(self) -> int:
        """The number of switchovers and reclaims in progress."""
        return len(self._moves)

    @property
    def claimed(self) -> int:
        """The number of clients that are being claimed, or are claimed and wait for a slot."""
        return self.counts[State.CLAIMING] + self.counts[State.QUEUED]

    def is_leaving(self, client: ClientId) -> bool:
        """True for a former client, also a released one, about which the IKE daemon's reports are stale."""
        context = self._contexts.get(client)
        return context is not None and (context.is_leaving or context.installed.released is not None)

    def is_lacking(self, client: ClientId) -> bool:
        """True unless the client is owned, and the IKE daemon was last known to answer it."""
        context = self.ours(client)
        if context is None or context.state is State.ACTIVATING:
            return True
        return (
            client in self.kernel_only or context.installed.is_lost or context.installed.passive is not None
        )

    def listen(self, context: ClientContext, *spis: IkeSpis) -> None:
        """Set the IKE_SAs whose incoming messages are passed to this takeover, replacing the earlier ones."""
        self._by_ike_sa.replace(context.client, context.attempt.spis, spis)
        context.attempt.spis = spis

    def listening_on(self, spis: IkeSpis) -> list[ClientContext]:
        return [self._contexts[client] for client in self._by_ike_sa.of(spis)]

    def note_inbound_spis(self, context: ClientContext, *spis: int) -> None:
        """Set the inbound SPIs that this takeover has installed, replacing the earlier ones."""
        self._by_inbound_spi.replace(context.client, context.attempt.inbound_spis, spis)
        context.attempt.inbound_spis = spis

    def takeovers_with_inbound_spi(self, spi: int) -> list[ClientContext]:
        return [self._contexts[client] for client in self._by_inbound_spi.of(spi)]

    def has_inbound_spi(self, spi: int) -> bool:
        """True if a client with a context may have this inbound SPI in the kernel."""
        return bool(self._replicator.index.all_with_inbound_spi(spi) or self._by_inbound_spi.of(spi))

    def states_with_inbound_spi(self, spi: int) -> Iterator[tuple[ClientId, ClientState]]:
        """Yield the clients, owned or being taken over, that have this inbound SPI in the kernel."""
        for client in self._replicator.index.all_with_inbound_spi(spi):
            yield client, self._contexts[client].record.state
        for client in self._by_inbound_spi.of(spi):
            context = self._contexts[client]
            if context.state in INSTALLED and context.installed.provisional is not None:
                yield client, context.installed.provisional
            elif (
                context.cause is Event.REDIRECTED
                and context.attempt.record
                and (sent := context.attempt.redirect)
            ):
                # A client from a burst is installed when its response arrives.
                yield (
                    client,
                    with_endpoints(context.attempt.record.state, local=sent.local, remote=sent.remote),
                )

    # Starting and ending ownerships, takeovers and moves

    def create(
        self, client: ClientId, state: ClientState, *, home: GatewayName | None = None
    ) -> ClientContext:
        """Create the record and the context of a client that connected to the local IKE daemon."""
        return self._note_owned(self._replicator.create(client, state, home=home))

    def own(self, record: ClientRecord, *, former: Iterable[GatewayName] = ()) -> ClientContext:
        """Own a record under a new epoch (see `Replicator.own`). An existing context is kept."""
        return self._note_owned(self._replicator.own(record, former=former))

    def disown(
        self,
        context: ClientContext,
        *,
        successor: GatewayName | None = None,
        is_released: bool = False,
        now_ns: int = 0,
    ) -> ClientRecord:
        """End the ownership (see `Replicator.disown`), and return this gateway's last record."""
        record = context.record
        self._replicator.disown(context.client, successor=successor, is_released=is_released, now_ns=now_ns)
        context.end_ownership()
        self._follow_ownership(context)
        if is_released:
            self._released.append(record)
        return record

    def take_released(self) -> list[ClientRecord]:
        """Return the last records of the clients that were released since the previous call."""
        released, self._released = self._released, []
        return released

    def begin_takeover(self, client: ClientId, attempt: TakeoverAttempt, *, now_ns: int) -> ClientContext:
        """Interrupt any move, and enter `waiting`. The caller must set a timeout or fire an event."""
        context = self.open(client)
        self.fire(context, Event.INTERRUPTED, now_ns=now_ns)
        context.in_takeover = attempt
        self._notifications.client_arriving(client)
        self.fire(context, Event.BEGUN, now_ns=now_ns)
        return context

    def begin_move(self, context: ClientContext, move: Move, event: Event, *, now_ns: int) -> None:
        """Start a switchover or a reclaim of a client in the state `ours`."""
        assert context.state is State.OURS
        context.in_move = move
        self.fire(context, event, now_ns=now_ns)

    # Transitions

    def fire(self, context: ClientContext, event: Event, *, now_ns: int) -> None:
        """Apply an event and run the new state's entry action, which may fire further events.

        An event that `TRANSITIONS` does not list for the current state is ignored.
        """
        before = context.state
        if self._step(context, event):
            action = self._entered.get((before, context.state)) or self._entered.get((None, context.state))
            if action is not None:
                action(context, now_ns)
            if context.state not in IN_TAKEOVER:
                self._follow_ownership(context)

    def wait(self, context: ClientContext, *, until_ns: int) -> None:
        """Run the current state's timeout action at `until_ns`, unless the state changes first."""
        self.deadlines.set(Due.STATE, context, until_ns)

    def _step(self, context: ClientContext, event: Event) -> bool:
        """Make a transition without running the entry action. Return False if the event is ignored."""
        before = context.state
        after = TRANSITIONS[before].get(event)
        if after is None:
            return False
        self.deadlines.cancel(Due.STATE, context)
        if (left := self._left.get(before)) is not None:
            left(context)
        context.state, context.cause = after, event
        self._changed[context.client] = context
        if before in _COUNTED:
            self.counts[before] -= 1
        if after in _COUNTED:
            self.counts[after] += 1
        if after in IN_TAKEOVER:
            self._takeovers[context.client] = context
        else:
            self._takeovers.pop(context.client, None)
        if after in IN_MOVE:
            self._moves[context.client] = context
        else:
            self._moves.pop(context.client, None)
        if context.in_takeover is not None and after not in IN_TAKEOVER:
            self.listen(context)
            self.note_inbound_spis(context)
        return True

    def _note_owned(self, owned: OwnedRecord) -> ClientContext:
        context = self.open(owned.record.client)
        context.in_ownership = owned
        self._notifications.client_arriving(context.client)
        self._follow_ownership(context)
        return context

    def _follow_ownership(self, context: ClientContext) -> None:
        """Make the state agree with the ownership. Takeover states ignore both events, and continue."""
        self._changed[context.client] = context
        self._step(context, Event.OWNED if context.is_ours else Event.DISOWNED)
        context.end_what_is_over()

    # Change tracking

    def note_changed(self, context: ClientContext) -> None:
        """Have the joint rules examine a client although its state and owner have not changed."""
        self._changed[context.client] = context

    def note_copied(self, client: ClientId) -> None:
        """Record that a replica has acknowledged the latest version of an owned client's record."""
        context = self._contexts[client]
        # Only rules J1 and J2 wait for this. Skipping all other clients saves time.
        if context.installed.is_lost or context.installed.raising:
            self._changed[client] = context

    def changed(self) -> tuple[ClientContext, ...]:
        """Return the contexts that changed since the last call of `take_changed`."""
        return tuple(self._changed.values())

    def take_changed(self) -> tuple[ClientContext, ...]:
        changed = self.changed()
        self._changed.clear()
        return changed

    def close_if_over(self, context: ClientContext) -> None:
        """Delete a context that has no pending work and nothing to remember (rule J9)."""
        client = context.client
        if context.state is not State.REPLICA or context.is_leaving or client in self._changed:
            self._remembered.pop(client, None)
        elif context.is_remembered:
            self._remembered[client] = None
            if len(self._remembered) > REMEMBERED_MAX:
                self._forget_oldest()
        elif self._contexts.get(client) is context:
            self._remembered.pop(client, None)
            del self._contexts[client]

    def _forget_oldest(self) -> None:
        client = next(iter(self._remembered))
        del self._remembered[client]
        context = self._contexts.get(client)
        if context is not None and context.state is State.REPLICA and not context.is_leaving:
            del self._contexts[client]
            self._changed.pop(client, None)
            self.deadlines.cancel(Due.RECLAIM, context)
