"""Connects the kernel's connection tracking table with the core: reports its entries, and writes others."""

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from math import inf

import trio
from trio.lowlevel import ParkingLot

from gossipsa.backends.kernel.backend import ClientRoute, Kernel
from gossipsa.backends.kernel.conntrack_sysctls import is_tracking_loaded
from gossipsa.core.model.effects import DeleteFlows, OwnedClientChanged, OwnershipCause, Report, WriteFlows
from gossipsa.core.model.inputs import FlowListingBegan, FlowListingEnded, FlowsChanged, FlowsEnabled, Input
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.conntrack.feature import replicates_connections
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
lazy from gossipsa.daemon.features.conntrack.table import ConntrackTable, EventsLostError

_GATHER_S = 0.25
"""The pause after a batch of events. Each batch costs a message to every replica, and a connection that opens
and closes within one is never replicated."""
_CATCH_UP_S = 2.0
"""The delay of a listing that makes up for missed events. By then, more clients have usually arrived."""
_LISTING_PAUSE_S = 10.0
_LISTING_PAUSE_PER_S = 100
"""The table is listed regularly, because some entries produce no events. A large one is listed less often."""
_LOAD_CHECK_S = 2.0
_RETRY_S = 60.0
_TOLD_AT_ONCE = 512
_GUARDED_AT_ONCE = 64
_QUEUED_MAX = 1_000_000
"""The limit on entries that wait to be written or deleted."""


class FlowKeeper:
    """Follows the kernel's table once connection tracking is loaded, and performs the effects on flows.

    Args:
        kernel: installs the guards against cleartext traffic.
        tell: passes an input to the core; may block.
    """

    def __init__(
        self,
        configuration: Configuration,
        kernel: Kernel,
        *,
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
    ) -> None:
        self._settings = configuration.connections
        self._is_enabled = replicates_connections(configuration)
        self._nat_addresses = {
            address: tuple(each for each in group if each != address)
            for group in configuration.gateway.addresses.groups
            for address in group
        }
        self._kernel = kernel
        self._tell = tell
        self._report = report
        self._is_open = False
        self._queue: deque[WriteFlows | DeleteFlows] = deque()
        self._queued = 0
        self._unwritten: Counter[ClientId | IpAddress] = Counter()
        """The number of unfinished `WriteFlows` that each client and service address waits for."""
        self._changed = ParkingLot()
        self._listing_s = inf
        """When the next listing is due at the latest."""
        self._catch_up_s = inf
        """When it is due because clients have arrived."""
        self._waiting = trio.CancelScope()
        """Ends the wait for events when a listing is due."""

    def client_changed(self, change: OwnedClientChanged) -> None:
        """List the table once clients stop arriving. They may have had traffic before they were owned."""
        if change.cause in (OwnershipCause.TAKEN_OVER, OwnershipCause.ADOPTED):
            self._catch_up_s = trio.current_time() + _CATCH_UP_S
            self._waiting.deadline = self._due_s()

    def submit(self, effect: WriteFlows | DeleteFlows) -> None:
        """Queue an effect. Never blocks. A kernel that tracks no connections needs no entries."""
        if not self._is_open:
            return
        if self._queued + len(effect.flows) > _QUEUED_MAX:
            if isinstance(effect, WriteFlows):
                self._report_unwritten(effect.client, len(effect.flows), "too many entries are queued")
            return
        self._queue.append(effect)
        self._queued += len(effect.flows)
        self._unwritten.update(_waiting_for(effect))
        self._changed.unpark_all()

    async def written(self, subjects: Iterable[ClientId | IpAddress]) -> None:
        """Wait until the queued entries of these clients or service addresses are in the kernel."""
        for subject in subjects if self._unwritten else ():
            while subject in self._unwritten:
                await self._changed.park()

    async def run(self) -> None:
        """Run until cancelled. A failure is reported and retried, and never affects failover."""
        if not self._is_enabled:
            return
        await self._tell(
            FlowsEnabled(per_client_max=self._settings.per_client_max, nat_addresses=self._nat_addresses)
        )
        while not is_tracking_loaded():  # noqa: ASYNC110
            await trio.sleep(_LOAD_CHECK_S)
        while True:
            try:
                with closing(ConntrackTable()) as table:
                    await self._serve(table)
            except* KernelError as failures:
                self._report(Report(event="connection-tracking-failed", detail=str(failures.exceptions[0])))
            await trio.sleep(_RETRY_S)

    async def _serve(self, table: ConntrackTable) -> None:
        self._is_open = True
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._perform, table)
                await self._follow(table)
        finally:
            self._is_open, self._queued = False, 0
            self._queue.clear()
            self._unwritten.clear()
            self._changed.unpark_all()

    async def _perform(self, table: ConntrackTable) -> None:
        while True:
            while not self._queue:
                await self._changed.park()
            batch = [self._queue.popleft() for _ in range(min(_GUARDED_AT_ONCE, len(self._queue)))]
            unguarded = await self._guard([each for each in batch if isinstance(each, WriteFlows)])
            for effect in batch:
                if isinstance(effect, DeleteFlows):
                    await table.delete(effect.flows)
                elif effect.client in unguarded:
                    self._report_unwritten(effect.client, len(effect.flows), unguarded[effect.client])
                elif failures := await table.write(effect.flows):
                    cause = failures[0].to_error("cannot create a connection tracking entry")
                    self._report_unwritten(effect.client, len(failures), str(cause))
                self._finish(effect)

    async def _guard(self, effects: list[WriteFlows]) -> dict[ClientId, str]:
        """Keep packets that the entries let in from leaving unencrypted. Return the errors by client."""
        clients = [effect.client for effect in effects for _ in effect.networks]
        routes = [
            ClientRoute(destination=network, towards=network.network_address)
            for effect in effects
            for network in effect.networks
        ]
        answers = await self._kernel.guard_departing(routes) if routes else ()
        return {client: str(error) for client, error in zip(clients, answers, strict=True) if error}

    def _finish(self, effect: WriteFlows | DeleteFlows) -> None:
        self._queued -= len(effect.flows)
        for subject in _waiting_for(effect):
            self._unwritten[subject] -= 1
            if not self._unwritten[subject]:
                del self._unwritten[subject]
                self._changed.unpark_all()

    async def _follow(self, table: ConntrackTable) -> None:
        """Report events and listings in one task, so that a listing never overtakes a newer event."""
        self._listing_s = trio.current_time() + _CATCH_UP_S
        while True:
            changes, has_more = None, False
            try:
                with trio.move_on_at(self._due_s()) as self._waiting:
                    changes, has_more = await table.changes()
            except EventsLostError:
                self._report(Report(event="connection-events-lost"))
                self._listing_s = min(self._listing_s, trio.current_time() + _CATCH_UP_S)
            if changes is not None and (changes.flows or changes.ended):
                await self._tell(changes)
            if trio.current_time() >= self._due_s():
                self._catch_up_s = inf
                took_s = await self._list(table)
                self._listing_s = trio.current_time() + max(_LISTING_PAUSE_S, _LISTING_PAUSE_PER_S * took_s)
            elif not has_more:
                await trio.sleep(_GATHER_S)

    def _due_s(self) -> float:
        return min(self._listing_s, self._catch_up_s)

    async def _list(self, table: ConntrackTable) -> float:
        """Report all entries, once the queued ones are written. Return the seconds that it took."""
        await self.written(tuple(self._unwritten))
        began_s = trio.current_time()
        table.read_timeouts()
        await self._tell(FlowListingBegan())
        flows = await table.listed()
        for start in range(0, len(flows), _TOLD_AT_ONCE):
            await self._tell(FlowsChanged(flows=tuple(flows[start : start + _TOLD_AT_ONCE])))
        await self._tell(FlowListingEnded())
        return trio.current_time() - began_s

    def _report_unwritten(self, client: ClientId, count: int, cause: str) -> None:
        self._report(Report(event="connections-unwritten", client=client, detail=cause, count=count))


def _waiting_for(effect: WriteFlows | DeleteFlows) -> tuple[ClientId | IpAddress, ...]:
    if isinstance(effect, DeleteFlows):
        return ()
    return (effect.client,) if effect.address is None else (effect.client, effect.address)
