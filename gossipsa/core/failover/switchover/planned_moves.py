"""Selects the clients for switchovers: for a drain, for failback, and on an operator's request.

An operator can move a single client to rehearse a takeover. The gateway that gave the client away then asks
for it back.
"""

from collections import deque
from collections.abc import Callable
from itertools import islice

from gossipsa.core.failover.recovery.departures import Departures
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import RECENT_NS
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.switchover.switchovers import Switchovers
from gossipsa.core.failover.switchover.targets import is_target
from gossipsa.core.failover.takeover.last_resort import LastResort
from gossipsa.core.model.inputs import MoveClient
from gossipsa.core.model.members import drops_traffic
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.release_reasons import SILENT_AT_STOP
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName

_MS = 1_000_000
_DRAIN_INTERVAL_NS = 200 * _MS
_REFILL_INTERVAL_NS = 20 * _MS
"""The interval while clients wait for a slot, so that only `moves_at_once_max` limits the speed."""
_STOP_RETRY_NS = 3_000 * _MS
"""A stop ends the sessions that stay, and gives up long before `hold_retry_ns` has passed."""
_SEARCH_INTERVAL_NS = 1_000 * _MS
_SEARCH_STEP_NS = 100 * _MS
_SEARCHED_AT_ONCE = 256
_SHARING = 6
LOOKED_AT_AT_ONCE = 1_024
"""Clients examined per drain step: about 3 ms of work. Those that cannot move yet are examined repeatedly."""


_REQUEST_INTERVAL_NS = 200 * _MS
_REQUEST_TIMEOUT_NS = 20_000 * _MS
"""How long a requested move is retried, which gives the target time to get a copy."""
_REQUESTS_MAX = 64


class PlannedMoves(FailoverComponent):
    """Starts switchovers, a few at a time, for drains, failback and requested moves."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        switchovers: Switchovers,
        last_resort: LastResort,
        departures: Departures,
    ) -> None:
        super().__init__(shared)
        self._switchovers = switchovers
        self._last_resort = last_resort
        self._departures = departures
        self.reconnects = False
        """Whether the drain tells the clients that it cannot move to reconnect."""
        self._is_draining = False
        self._is_empty = False
        self._drain_position = 0
        """The drain's position in the list of our clients."""
        self._stop_retry_ns: int | None = None
        """When the drain before a stop tries its remaining clients again; None without a stop."""
        self._stop_began_ns = 0
        self._patient_until_ns = 0
        """Until when the drain waits for a standby to check its copy."""
        self._back_since_ns: dict[GatewayName, int] = {}
        self._failing_back: deque[ClientId] = deque()
        self._unsearched: deque[ClientId] = deque()
        self._due_ns: int | None = None
        self._requests: dict[ClientId, tuple[GatewayName | None, int]] = {}
        """Requested moves: the target, and the deadline for retries."""
        self._requests_due_ns = 0

    def drain(self, *, draining: bool, now_ns: int) -> None:
        """Start or stop draining this gateway."""
        self._is_draining = draining
        self._is_empty = False
        self._patient_until_ns = now_ns + self._settings.hold_retry_ns if draining else 0
        self._failing_back.clear()
        self._due_ns = now_ns
        if not draining:
            self._switchovers.cancel_waiting(now_ns=now_ns)
            self._replicator.dismiss_guests()

    def prepare_stop(self, *, is_stopping: bool, now_ns: int) -> None:
        """Note whether the IKE daemon is about to be stopped."""
        self._stop_began_ns = now_ns
        self._stop_retry_ns = now_ns + _STOP_RETRY_NS if is_stopping else None
        self._patient_until_ns = min(self._patient_until_ns, now_ns + _STOP_RETRY_NS)

    def release_silent(self, release: Callable[[ClientContext, str], None], *, now_ns: int) -> None:
        """Leave the clients that may be asleep to their standbys, which keep trying as after a failure.

        The stopping IKE daemon would end their sessions. The others hear its DELETE, and reconnect.
        """

        def release_one(client: ClientId, _: int) -> None:
            context = self._contexts.ours(client)
            if context is None:
                return
            seen = context.evidence
            is_awake = seen.is_heard_since(now_ns - RECENT_NS) or seen.reclaimed_ns > self._stop_began_ns
            standbys = context.owned.copies.keys() - context.owned.refusals
            is_tied = self._advertised_addresses.binds_clients(context.ike_sa.local.address)
            if not (is_awake or is_tied) and any(self._peers.is_live(each.gateway) for each in standbys):
                release(context, SILENT_AT_STOP)

        self._backlog.begin(release_one, self._replicator.clients(), now_ns=now_ns)

    @property
    def is_stopping(self) -> bool:
        return self._stop_retry_ns is not None

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """Restart the time for which a gateway must be healthy before clients fail back to it."""
        self._back_since_ns[name] = now_ns
        if self._settings.return_after_ns and self._due_ns is None:
            self._due_ns = now_ns

    def gateway_lost(self, name: GatewayName) -> None:
        self._back_since_ns.pop(name, None)

    def wish(self, event: MoveClient, *, now_ns: int) -> None:
        """Queue a requested move. Ignored if we do not own the client, or too many moves are queued."""
        if event.client in self._replicator and len(self._requests) < _REQUESTS_MAX:
            self._requests[event.client] = (event.to, now_ns + _REQUEST_TIMEOUT_NS)
            self._requests_due_ns = now_ns

    def tick(self, *, now_ns: int) -> None:
        if self._due_ns is not None and now_ns >= self._due_ns:
            self._due_ns = None
            if self._is_draining:
                self._drain(now_ns)
            elif self._settings.return_after_ns:
                self._fail_back(now_ns)
        if self._requests and now_ns >= self._requests_due_ns:
            self._requests_due_ns = now_ns + _REQUEST_INTERVAL_NS
            self._start_requested(now_ns)

    def next_deadline_ns(self) -> int | None:
        return earliest(self._due_ns, self._requests_due_ns if self._requests else None)

    @property
    def _room(self) -> int:
        """How many more switchovers may be queued."""
        return 2 * self._moves_at_once - len(self._switchovers)

    def _drain(self, now_ns: int) -> None:
        self._due_ns = now_ns + _DRAIN_INTERVAL_NS
        if (
            not len(self._replicator)
            and not len(self._switchovers)
            and not self._departures.has_unconfirmed()
        ):
            if not self._is_empty:
                self._outbox.report("drained")
            self._is_empty = True
            return
        # New clients can still connect, until the operator stops directing them here.
        self._is_empty = False
        room = self._room
        first = self._drain_position if self._drain_position < len(self._replicator) else 0
        self._drain_position = first + LOOKED_AT_AT_ONCE
        for owned in islice(self._replicator.owned(), first, self._drain_position):
            if room <= 0:
                # No slot is free: resume with this batch next time.
                self._drain_position, self._due_ns = first, now_ns + _REFILL_INTERVAL_NS
                break
            client = owned.record.client
            if self.reconnects and self._reconnect(client, now_ns):
                continue
            if self._advertised_addresses.moves_with_address(owned.record):
                continue
            if client not in self._replicator.unprotected and self._switchovers.may_try(
                client, now_ns=now_ns
            ):
                target = self._first_standby(owned, now_ns)
                if target is not None:
                    self._switchovers.begin(client, target, now_ns=now_ns)
                    room -= 1
                elif not self._replicator.keeps_copies:
                    # In a mesh without copies, create a temporary replica for the switchover.
                    self._invite_one(client)
                    room -= 1
        # Only after a whole pass, so that failing clients do not take the slots of untried ones.
        is_pass_complete = self._drain_position >= len(self._replicator)
        if is_pass_complete and self._stop_retry_ns is not None and now_ns >= self._stop_retry_ns:
            self._stop_retry_ns = now_ns + _STOP_RETRY_NS
            self._switchovers.forget_failures(now_ns=now_ns)

    def _reconnect(self, client: ClientId, now_ns: int) -> bool:
        """Tell a client to reconnect if it cannot be moved. Return True if that is in progress."""
        context, why = self._contexts.ours(client), "the drain cannot move it"
        if context is None or not self._must_reconnect(context):
            return False
        return self._last_resort.reconnect(context, why, applies=self._must_reconnect, now_ns=now_ns)

    def _must_reconnect(self, context: ClientContext) -> bool:
        stays = context.client in self._replicator.unprotected or context.client in self._switchovers.declined
        is_idle = context.state is State.OURS and context.record.first_untaken is None
        return self.reconnects and stays and is_idle

    def _invite_one(self, client: ClientId) -> None:
        """Make one of the nearest gateways a replica of the client, spreading clients among them."""
        instances = [self._peers.instance(name) for name in self._peers.live() if name != self._me.gateway]
        fit = [instance for instance in instances if instance is not None and self._is_fit(instance)]
        nearest = sorted(fit, key=lambda instance: self._peers.round_trip_ns(instance.gateway))[:_SHARING]
        if nearest:
            self._replicator.invite(client, nearest[client[0] % len(nearest)])

    def _first_standby(self, owned: OwnedRecord, now_ns: int) -> GatewayInstance | None:
        """The first replica whose current copy would let it take the client over.

        One that cannot check its copy probably lacks its IKE daemon, and is tried only as a last resort.
        """
        standbys = owned.standbys()
        fit = [replica for replica in owned.record.replicas if replica in standbys and self._is_fit(replica)]
        last_resort = (
            fit[0] if fit and (now_ns >= self._patient_until_ns or self._peers.is_evacuating()) else None
        )
        return next((replica for replica in fit if not owned.copies[replica].is_unchecked), last_resort)

    def _is_fit(self, instance: GatewayInstance) -> bool:
        return is_target(self._peers, instance)

    def _fail_back(self, now_ns: int) -> None:
        """Fail back clients whose home gateway is healthy: one for each interval, or as many as fit."""
        if not self._failing_back:
            self._search(now_ns)
        if not self._failing_back:
            self._due_ns = now_ns + (_SEARCH_STEP_NS if self._unsearched else _SEARCH_INTERVAL_NS)
            return
        interval_ns = self._settings.return_interval_ns
        self._due_ns = now_ns + (interval_ns or _REFILL_INTERVAL_NS)
        for _ in range(1 if interval_ns else min(self._room, len(self._failing_back))):
            self._fail_back_one(self._failing_back.popleft(), now_ns)

    def _fail_back_one(self, client: ClientId, now_ns: int) -> None:
        owned = self._replicator.get(client)
        home = self._home_of(owned.record, now_ns) if owned is not None else None
        if owned is None or home is None or not self._switchovers.may_try(client, now_ns=now_ns):
            return
        if not self._move(owned, home, now_ns) and home not in owned.refusals:
            self._failing_back.append(client)

    def _search(self, now_ns: int) -> None:
        """Search the next batch of clients from other home gateways for failback candidates."""
        if not self._unsearched:
            self._unsearched.extend(record.client for record in self._replicator.away())
        for _ in range(min(_SEARCHED_AT_ONCE, len(self._unsearched))):
            client = self._unsearched.popleft()
            owned = self._replicator.get(client)
            has_home = owned is not None and self._home_of(owned.record, now_ns) is not None
            if has_home and self._switchovers.may_try(client, now_ns=now_ns):
                self._failing_back.append(client)

    def _home_of(self, record: ClientRecord, now_ns: int) -> GatewayInstance | None:
        """The home gateway to fail the client back to.

        None if this gateway is the home, the home has not been healthy for long enough, or the client will
        return with its service address.
        """
        name = record.home
        since_ns = self._back_since_ns.get(name)
        if (
            since_ns is None
            or name == self._me.gateway
            or self._advertised_addresses.moves_with_address(record)
        ):
            return None
        if (
            not self._peers.takes_clients(name)
            or self._peers.faults(name)
            or drops_traffic(self._peers, name)
        ):
            self._back_since_ns[name] = now_ns
            return None
        return self._peers.instance(name) if now_ns - since_ns >= self._settings.return_after_ns else None

    def _start_requested(self, now_ns: int) -> None:
        for client, (to, until_ns) in tuple(self._requests.items()):
            owned = self._replicator.get(client)
            if owned is not None and now_ns < until_ns:
                target = self._first_standby(owned, now_ns) if to is None else self._peers.instance(to)
                if target is None or not self._is_fit(target) or not self._move(owned, target, now_ns):
                    continue
            del self._requests[client]

    def _move(self, owned: OwnedRecord, to: GatewayInstance, now_ns: int) -> bool:
        """Start a switchover. Returns False if the target needs a copy first, or refuses the client."""
        client = owned.record.client
        if to in owned.standbys():
            return self._switchovers.begin(client, to, now_ns=now_ns)
        if to not in owned.refusals:
            # Add the target as an extra replica.
            self._replicator.invite(client, to)
        return False
