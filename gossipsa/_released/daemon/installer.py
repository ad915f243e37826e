"""Queues the core's effects on clients and runs them: in order for each client, batched across clients.

Each part of each kind of effect has its own worker. So deleting the SAs of a client that another gateway now
owns never waits for an import.
"""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

import trio
from trio.lowlevel import ParkingLot

from gossipsa.backends.install.client_checker import ClientChecker
from gossipsa.backends.install.client_installer import ClientInstaller, RouteAnew
from gossipsa.backends.install.client_keeper import ClientKeeper
from gossipsa.backends.install.deferred_imports import ImportDeferred
from gossipsa.backends.install.sequence_number_fence import SequenceNumberFence
from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.core.model.effects import (
    ActivateClient,
    AdoptClients,
    CheckClients,
    CloseWindow,
    DeleteUnusedRoutes,
    Effect,
    ExpectRequest,
    InstallClient,
    KeepAddresses,
    MoveNumbers,
    RekeyChild,
    RekeyIkeSa,
    RekeyUnknownChildren,
    RemoveClient,
    Report,
    RestoreClient,
    RouteClient,
    StartForwarding,
    UnblockClient,
)
from gossipsa.core.model.inputs import ClientFailed, Input
from gossipsa.daemon.batch_size import BatchSize
from gossipsa.daemon.gathered_inputs import gather
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

ClientEffect = (
    InstallClient
    | StartForwarding
    | ActivateClient
    | UnblockClient
    | RemoveClient
    | RestoreClient
    | MoveNumbers
    | CloseWindow
    | RouteClient
    | RouteAnew
    | ImportDeferred
    | RekeyChild
    | RekeyIkeSa
    | RekeyUnknownChildren
    | ExpectRequest
)
CLIENT_EFFECTS = (
    InstallClient,
    StartForwarding,
    ActivateClient,
    UnblockClient,
    RemoveClient,
    RestoreClient,
    MoveNumbers,
    CloseWindow,
    RouteClient,
    RekeyChild,
    RekeyIkeSa,
    RekeyUnknownChildren,
    ExpectRequest,
)

Chore = AdoptClients | CheckClients | DeleteUnusedRoutes | KeepAddresses
"""Effects that run independently of the per-client queues."""
_CHORES = (AdoptClients, CheckClients, DeleteUnusedRoutes, KeepAddresses)
SUBMITTED = (*CLIENT_EFFECTS, *_CHORES)

WAITING_MAX = 131_072
"""The limit on queued effects. Beyond it, an effect fails immediately."""

# Batching spreads a fixed cost; for installations see `batch_size`. Restores use small batches, because a
# client is unresponsive until its whole batch is done.
BATCH_MAX: Mapping[type[Effect], int] = {
    StartForwarding: 128,
    ActivateClient: 64,
    UnblockClient: 256,
    RestoreClient: 5,
    RemoveClient: 256,
    MoveNumbers: 256,
    CloseWindow: 256,
    RouteClient: 256,
    RouteAnew: 256,
    ImportDeferred: 32,
    RekeyChild: 64,
    RekeyIkeSa: 8,
    RekeyUnknownChildren: 8,
    ExpectRequest: 256,
}

Part = tuple[type[Effect], int]
"""One stage of an effect: the effect's type, and the index of the procedure."""

TOLD_AT_ONCE_MAX = 256
"""The batch size for activating clients in the IKE daemon. Their ESP traffic is already flowing."""
_ACTIVATION_DELAY_S = 1.0
"""How long activation yields to clients that have no traffic yet. Clients retransmit IKE requests only
after seconds, so the delay is tolerable.
"""
_READY_PER_REDIRECTED = 4
"""Activation stops waiting for redirected clients once this many are ready for each of them, because some
clients never answer.
"""
_SETTLE_PAUSE_S = 0.25
"""The pause between attempts to remove the blocks of abandoned imports."""
_QUIET_S = 0.25
"""Background imports wait until no client has been installed or activated for this long."""
_IMPORTS_WAIT_S = 30.0
"""They wait no longer than this, because nothing follows a client's NAT mapping before its import."""
_IMPORT_RETRY_S = 0.25
_IMPORTS_STALLED_S = 3.0
_ACTIVATION: Part = (ActivateClient, 1)
_UNBLOCKING: frozenset[Part] = frozenset({(StartForwarding, 0), (ActivateClient, 0)})

Procedure = Callable[[Sequence[Any]], Awaitable[tuple[Input, ...]]]


def procedures_by_effect(
    clients: ClientInstaller, keeper: ClientKeeper, numbers: SequenceNumberFence
) -> Mapping[type[Effect], tuple[Procedure, ...]]:
    """Return the procedures that carry out each kind of effect, in order. The simulator runs them too."""
    imports = keeper.deferred.import_clients
    return {
        ImportDeferred: (imports,),
        InstallClient: (clients.install,),
        StartForwarding: (clients.start_forwarding,),
        ActivateClient: (clients.let_through, clients.activate),
        UnblockClient: (clients.unblock,),
        RemoveClient: (clients.cut_off, clients.remove),
        RestoreClient: (keeper.restore,),
        ExpectRequest: (imports, keeper.expect_requests),
        RouteClient: (clients.route,),
        RouteAnew: (clients.route_anew,),
        MoveNumbers: (numbers.move,),
        CloseWindow: (numbers.close_windows,),
        RekeyChild: (imports, numbers.rekey),
        RekeyIkeSa: (imports, numbers.ask_for_rekeys),
        RekeyUnknownChildren: (imports, numbers.ask_for_rekeys),
    }


class ClientOrder:
    """The queue of effects: only each client's oldest effect may start, in order of arrival. No IO."""

    def __init__(self) -> None:
        self._of_client: dict[ClientId, deque[ClientEffect]] = {}
        self._ready: defaultdict[Part, deque[ClientEffect]] = defaultdict(deque)
        self._count = 0

    def __len__(self) -> int:
        """The number of unfinished effects."""
        return self._count

    def __contains__(self, client: object) -> bool:
        """Tell whether a client has an unfinished effect."""
        return client in self._of_client

    def add(self, effect: ClientEffect) -> None:
        waiting = self._of_client.setdefault(effect.client, deque())
        waiting.append(effect)
        self._count += 1
        if len(waiting) == 1:
            self._ready[type(effect), 0].append(effect)

    def has_ready(self, part: Part) -> bool:
        return bool(self._ready[part])

    def count_ready(self, part: Part) -> int:
        return len(self._ready[part])

    def begin(self, part: Part, batch_max: int) -> tuple[ClientEffect, ...]:
        """Take a batch of effects that are ready for a stage. They all concern different clients."""
        ready = self._ready[part]
        return tuple(ready.popleft() for _ in range(min(batch_max, len(ready))))

    def go_on(self, batch: Sequence[ClientEffect], part: Part) -> None:
        """Queue a batch for its next stage."""
        self._ready[part].extend(batch)

    def finish(self, batch: Sequence[ClientEffect]) -> None:
        """Complete a batch, which makes each client's next effect ready."""
        for effect in batch:
            waiting = self._of_client[effect.client]
            waiting.popleft()
            self._count -= 1
            if waiting:
                self._ready[type(waiting[0]), 0].append(waiting[0])
            else:
                del self._of_client[effect.client]


class Installer:
    """Queues effects for the kernel and the IKE daemon, and runs the workers that perform them.

    Args:
        answer: passes the result of an effect to the core; may block.
        ike_daemon_seen: set once the IKE daemon has been reached. Adoption waits up to `adoption_wait_s` for
            it, so that a daemon that is not yet reachable is not mistaken for one without clients.
        flows_written: returns once the connection tracking entries of these clients are in the kernel.
    """

    def __init__(
        self,
        *,
        clients: ClientInstaller,
        keeper: ClientKeeper,
        checker: ClientChecker,
        numbers: SequenceNumberFence,
        answer: Callable[[Input], Awaitable[None]],
        ike_daemon_seen: trio.Event,
        report: Callable[[Report], None],
        adoption_wait_s: float = 20.0,
        flows_written: Callable[[list[ClientId]], Awaitable[None]] | None = None,
    ) -> None:
        self._parts = procedures_by_effect(clients, keeper, numbers)
        self._flows_written = flows_written
        self._keeper = keeper
        self._checker = checker
        self._answer = answer
        self._ike_daemon_seen = ike_daemon_seen
        self._report = report
        self._adoption_wait_s = adoption_wait_s
        self._clients = clients
        self._order = ClientOrder()
        self._install_size = BatchSize()
        self._installing = 0
        """The number of installation batches in progress."""
        self._blocked_until_active = 0
        """The number of clients awaiting activation that have no traffic until the IKE daemon rekeys them."""
        self._changed = ParkingLot()
        """Tasks waiting for any batch to finish."""
        self._resting: dict[Part, ParkingLot] = defaultdict(ParkingLot)
        """Idle workers by stage. Waking all of them for each effect would cost more than the effect."""
        self._chores = ParkingLot()
        self._moved_s = -math.inf
        """When a batch of clients was last installed or activated."""
        self._to_adopt: AdoptClients | None = None
        self._has_unused_routes = False
        self._to_keep: KeepAddresses | None = None
        self._to_check: deque[CheckClients] = deque()

    def waiting(self) -> int:
        """The number of unfinished effects."""
        return len(self._order)

    def submit(self, effect: ClientEffect | Chore) -> Input | None:
        """Queue an effect. Never blocks. Returns a failure input if the queue is full."""
        if isinstance(effect, _CHORES):
            self._note_chore(effect)
            return None
        if len(self._order) >= WAITING_MAX:
            self._report(Report(event="effect-refused", client=effect.client, detail=type(effect).__name__))
            if isinstance(effect, InstallClient | ActivateClient | RemoveClient | RestoreClient):
                return ClientFailed(
                    client=effect.client,
                    epoch=effect.epoch,
                    reason="too many kernel and IKE daemon operations are queued",
                )
            return None
        if isinstance(effect, RouteClient) and effect.present:
            self._clients.expect_route(effect)
        self._add(effect)
        return None

    def _add(self, effect: ClientEffect) -> None:
        self._order.add(effect)
        if resting := self._resting[type(effect), 0]:
            resting.unpark_all()

    def _note_chore(self, chore: Chore) -> None:
        match chore:
            case CheckClients():
                self._to_check.append(chore)
            case KeepAddresses():
                self._to_keep = chore
            case DeleteUnusedRoutes():
                self._has_unused_routes = True
            case AdoptClients():
                # Merge: one arrives at startup, and another for each set of records that is recovered late.
                self._to_adopt = chore if self._to_adopt is None else self._to_adopt.merged_with(chore)
        self._chores.unpark_all()

    def follow(self, client: ClientId, state: ClientState) -> None:
        """Queue a route update, behind the client's other effects, if its new state needs one."""
        if self._clients.is_outdated(client, state) and len(self._order) < WAITING_MAX:
            self._add(RouteAnew(client=client, state=state))

    def kernel_only(self) -> int:
        """The number of served clients that the IKE daemon does not have yet."""
        return len(self._clients.kernel_only)

    def hear(self, datagram: IkeDatagram) -> None:
        """Import a client at once if it sends an IKE request that the IKE daemon cannot answer yet."""
        client = self._clients.kernel_only.hear(datagram)
        if client is not None and len(self._order) < WAITING_MAX:
            self._add(ImportDeferred(client=client))

    async def run(self) -> None:
        """Run the workers until cancelled."""
        try:
            await self._clients.abandoned.inherit()
        except KernelError as error:
            self._report(Report(event="adoption-failed", detail=f"cannot list the block policies: {error}"))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._settle_abandoned)
            for kind, procedures in self._parts.items():
                for index in range(len(procedures)):
                    nursery.start_soon(self._work, kind, index)
            # A second worker: the IKE daemon imports one batch while the kernel gets the previous batch's
            # sequence numbers.
            nursery.start_soon(self._work, InstallClient, 0)
            nursery.start_soon(self._import_in_background)
            nursery.start_soon(self._adopt)
            nursery.start_soon(self._delete_unused_routes)
            nursery.start_soon(self._keep_addresses)
            nursery.start_soon(self._check)

    async def idle(self) -> None:
        """Wait until no client effect is queued or in progress."""
        while len(self._order):
            await self._changed.park()

    async def finish_imports(self) -> None:
        """Wait until the IKE daemon has all served clients, or has imported none for some seconds."""
        while left := self.kernel_only():
            with trio.move_on_after(_IMPORTS_STALLED_S):
                while self.kernel_only() >= left:
                    await self._changed.park()
                continue
            return

    async def _import_in_background(self) -> None:
        """Queue the clients that only the kernel carries, one batch at a time, while no takeover needs us."""
        clients = self._clients.kernel_only
        while True:
            while not clients:
                await self._changed.park()
            latest_s = trio.current_time() + _IMPORTS_WAIT_S
            while due := clients.first_due(self._keeper.deferred.background_size):
                quiet_s = min(self._moved_s + _QUIET_S, latest_s)
                if trio.current_time() < quiet_s:
                    await trio.sleep_until(quiet_s)
                    continue
                for client in due:
                    self._add(ImportDeferred(client=client))
                while any(client in self._order for client in due):
                    await self._changed.park()
                if any(map(clients.is_due, due)):
                    await trio.sleep(_IMPORT_RETRY_S)

    async def _work(self, kind: type[Effect], index: int) -> None:
        procedures = self._parts[kind]
        while True:
            while not self._order.has_ready((kind, index)):
                await self._resting[kind, index].park()
            is_install = kind is InstallClient
            if is_install:
                batch_max = self._install_size.take()
            elif (kind, index) == _ACTIVATION:
                batch_max = TOLD_AT_ONCE_MAX
                await self._delay_activation()
            else:
                batch_max = BATCH_MAX[kind]
            batch = self._order.begin((kind, index), batch_max)
            self._installing += is_install
            if (kind, index) == _ACTIVATION:
                self._blocked_until_active -= _count_silent(batch)
            if (kind, index) in _UNBLOCKING and self._flows_written is not None:
                await self._flows_written([effect.client for effect in batch])
            # A started batch is completed or rolled back even during shutdown. Each step has a time limit.
            with trio.CancelScope(shield=True):
                answers = await procedures[index](batch)
            self._installing -= is_install
            if not self._installing and not self._order.has_ready((InstallClient, 0)):
                self._install_size.begin_anew()
            if is_install or (kind, index) in _UNBLOCKING:
                self._moved_s = trio.current_time()
            if (kind, index + 1) == _ACTIVATION:
                batch = self._finish_kernel_only(batch)
            if index + 1 < len(procedures):
                self._order.go_on(batch, (kind, index + 1))
                if (kind, index + 1) == _ACTIVATION:
                    self._blocked_until_active += _count_silent(batch)
            else:
                self._order.finish(batch)
            self._notify()
            for answer in gather(answers):
                await self._answer(answer)

    def _finish_kernel_only(self, batch: Sequence[ClientEffect]) -> tuple[ClientEffect, ...]:
        """Finish the activations that have no part in the IKE daemon, and return the others."""
        clients = self._clients.kernel_only
        finished = [effect for effect in batch if effect.client in clients]
        self._order.finish(finished)
        for effect in finished:
            if clients[effect.client].requests:
                self._add(ImportDeferred(client=effect.client))
        return tuple(effect for effect in batch if effect.client not in clients)

    async def _delay_activation(self) -> None:
        """Delay activation until installations are done and most redirected clients have answered."""
        with trio.move_on_after(_ACTIVATION_DELAY_S):
            while not self._blocked_until_active and (
                self._installing
                or self._order.has_ready((InstallClient, 0))
                or self._clients.called * _READY_PER_REDIRECTED > self._order.count_ready(_ACTIVATION)
            ):
                await self._changed.park()

    async def _adopt(self) -> None:
        while True:
            while self._to_adopt is None:
                await self._chores.park()
            with trio.move_on_after(self._adoption_wait_s):
                await self._ike_daemon_seen.wait()
            chore, self._to_adopt = self._to_adopt, None
            for answer in await self._keeper.adopt(chore):
                await self._answer(answer)
            self._changed.unpark_all()
            self._clients.abandoned.note_adoption()
            await self._clients.abandoned.settle()

    async def _settle_abandoned(self) -> None:
        abandoned = self._clients.abandoned
        while True:
            while not abandoned.has_work:
                await self._changed.park()
            await abandoned.settle()
            await trio.sleep(_SETTLE_PAUSE_S)

    async def _delete_unused_routes(self) -> None:
        while True:
            while not self._has_unused_routes:
                await self._chores.park()
            self._has_unused_routes = False
            await self._keeper.delete_unused_routes()

    async def _keep_addresses(self) -> None:
        while True:
            while self._to_keep is None:
                await self._chores.park()
            effect, self._to_keep = self._to_keep, None
            await self._keeper.keep_addresses(effect)

    async def _check(self) -> None:
        while True:
            while not self._to_check:
                await self._chores.park()
            await self._answer(await self._checker.check(self._to_check.popleft()))

    def _notify(self) -> None:
        """Wake the tasks that can proceed now that a batch has finished."""
        self._changed.unpark_all()
        for part, resting in self._resting.items():
            if self._order.has_ready(part):
                resting.unpark_all()


def _count_silent(batch: Sequence[ClientEffect]) -> int:
    return sum(isinstance(effect, ActivateClient) and effect.stays_blocked for effect in batch)
