"""The driver's interface: takes effects and observations, and runs the loop and the chores beside it."""

import math
from collections import deque
from collections.abc import Iterable, Sequence, Sized
from functools import partial

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import IkeDatagram, KernelSa, SaId
from gossipsa.backends.reconciler import adoption, repair
from gossipsa.backends.reconciler.arming import Arming, ArmingEffect
from gossipsa.backends.reconciler.calls import SAS_AT_ONCE
from gossipsa.backends.reconciler.entry import (
    Active,
    ImportProgress,
    KernelOnly,
    Passive,
    Serving,
    Step,
    Suspended,
)
from gossipsa.backends.reconciler.lingering import still_lingering
from gossipsa.backends.reconciler.loop import Loop
from gossipsa.backends.reconciler.obstacles import Forecast
from gossipsa.backends.reconciler.orders import Adopted, Changed, ClientEffect
from gossipsa.backends.reconciler.requests import NOT_HELD, keep, keep_last
from gossipsa.backends.reconciler.runtime import Signal, in_slices
from gossipsa.backends.reconciler.sa_table import SaTable
from gossipsa.backends.reconciler.sending import Sending
from gossipsa.core.model import effects
from gossipsa.core.model.effects import AdoptClients, CheckClients, DeleteUnusedRoutes, KeepAddresses, Report
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientFailed,
    ClientsChecked,
    HostWasEmpty,
    IkeDaemonStarted,
    Input,
)
from gossipsa.errors import IkeDaemonError, IkeDaemonUnavailableError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import decode_header
from gossipsa.ipsec.security_association import IkeSpis

Chore = AdoptClients | CheckClients | DeleteUnusedRoutes | KeepAddresses
"""Effects that are not ordered with those of any one client."""
HostEffect = ClientEffect | Chore | ArmingEffect | effects.ForwardArmed

WAITING_MAX = 131_072
"""The limit on unfinished effects. Beyond it, an effect fails at once."""
ADOPTION_WAIT_S = 20.0
"""How long adoption waits for the IKE daemon, so as not to mistake it for one without clients."""
SWEEP_S, _SWEEP_AN_SA_S = 5.0, 0.001
_IMPORTS_STALLED_S = 3.0
_ANSWERED = (effects.InstallClient, effects.ActivateClient, effects.RemoveClient, effects.RestoreClient)


class Reconciler:
    """Only the asynchronous methods block.

    Args:
        repairs: the IKE daemon keeps its SAs in this kernel, and can rekey those that are lost.
        arms: offer the core to arm clients, if the host can install them without the IKE daemon.
    """

    def __init__(self, loop: Loop, *, repairs: bool, arms: bool = False) -> None:
        self._loop = loop
        self._host = host = loop.host
        self._repairs = repairs
        self._arms = arms and host.paths is not None
        self._arming = Arming(host, loop.answer)
        self._sending = Sending(loop, self._arming)
        self._forecast = Forecast(host)
        self._has_obstacle = False
        self._swept_s = -math.inf
        self._sas = SaTable(host.runtime)
        self._chores: dict[type[Chore], deque[Chore]] = {
            kind: deque() for kind in (AdoptClients, CheckClients, DeleteUnusedRoutes, KeepAddresses)
        }
        self._has_chore = Signal(host.runtime)
        self._ike_daemon_seen = host.runtime.new_event()
        self._has_adopted_clients = False
        self._removed: set[ClientId] | None = None
        """During an adoption, the clients that the core has given up since it began."""
        self._adopted = host.runtime.new_event()

    async def run(self) -> None:
        """Work until cancelled. A step that has begun is finished first."""
        is_kernel_empty = await adoption.survey(self._host)
        async with self._host.runtime.open_nursery() as nursery:
            for chores in self._chores.values():
                nursery.start_soon(partial(self._do_chores, chores))
            nursery.start_soon(self._lift_inherited_blocks)
            if is_kernel_empty:
                nursery.start_soon(self._report_empty_host)
            if self._forecast.is_watching:
                nursery.start_soon(self._keep_forecast)
            if self._arms:
                nursery.start_soon(self._arming.run)
                nursery.start_soon(self._sending.run)
            await self._loop.run(nursery)

    # What the core wants

    def submit(self, effect: HostEffect) -> Input | None:
        """Take an effect. Return its failure if too many are waiting."""
        host = self._host
        if self._removed is not None:
            match effect:
                case effects.RemoveClient(client=client) | effects.RouteClient(client=client, present=False):
                    self._removed.add(client)
                case Adopted(client=client) if client in self._removed:
                    # The listing is older than the removal.
                    return None
        if isinstance(effect, Chore):
            chores = self._chores[type(effect)]
            if chores and not isinstance(effect, CheckClients):
                earlier = chores.pop()
                if isinstance(earlier, AdoptClients) and isinstance(effect, AdoptClients):
                    effect = earlier.merged_with(effect)
            chores.append(effect)
            self._has_chore.notify()
        elif isinstance(effect, ArmingEffect):
            self._arming.submit(effect)
        elif isinstance(effect, effects.ForwardArmed):
            self._sending.submit(effect)
        elif self._loop.unanswered >= WAITING_MAX:
            host.report(Report(event="effect-refused", client=effect.client, detail=type(effect).__name__))
            if isinstance(effect, _ANSWERED):
                reason = "too many kernel and IKE daemon operations are queued"
                return ClientFailed(client=effect.client, epoch=effect.epoch, reason=reason)
        elif (entry := host.table.entries.get(effect.client)) is not None:
            self._loop.submit(entry, effect)
        elif isinstance(effect, effects.ExpectRequest | effects.RekeyUnknownChildren):
            event = "request-unexpected" if isinstance(effect, effects.ExpectRequest) else "rekey-refused"
            host.report(Report(event=event, client=effect.client, detail=NOT_HELD))
        else:
            self._loop.submit(host.table.open(effect.client, effect.state), effect)
        return None

    def follow(self, change: effects.OwnedClientChanged) -> None:
        """Take the new state of a client that has rekeyed or roamed."""
        before, after = change.before, change.after
        if after is not None and change.cause is not effects.OwnershipCause.TAKEN_OVER:
            entry = self._host.table.entries.get(change.client)
            if entry is not None and (before is None or before.state != after.state):
                self.submit(Changed(client=change.client, state=after.state))

    # What happens on the host

    def ike_daemon_started(self, event: IkeDaemonStarted) -> None:
        self._host.ike_restarts += not event.resumed
        self._has_obstacle = bool(event.obstacle)
        self._has_adopted_clients |= event.resumed
        self._ike_daemon_seen.set()
        self._loop.retry_now()

    def hear(self, datagram: IkeDatagram) -> None:
        """Keep an IKE request that the IKE daemon cannot answer yet, and import its client at once.

        A liveness check is answered instead. An active client's last request is kept too, in case the IKE
        daemon ignores it. The request is not authenticated here. A forged one only brings the import
        forward, or displaces the kept one.
        """
        try:
            header = decode_header(datagram.data)
        except IkeMessageError:
            return
        if header.is_response:
            return
        spis = IkeSpis(header.spi_i, header.spi_r)
        if (entry := self._host.table.by_ike_sa.get(spis)) is None:
            if unsent := self._sending.unsent.get(spis):
                self._keep(unsent, datagram)
            return
        phase = entry.phase
        if isinstance(phase, Active):
            keep_last(phase, datagram)
        elif isinstance(phase, KernelOnly | Suspended | Passive) and phase.importing:
            # The core repeats the response to a check that has been answered.
            if header.message_id != phase.importing.answered and self._keep(phase.importing, datagram):
                self._loop.replan(entry)
        elif (
            isinstance(phase, Passive) and isinstance(entry.goal, Serving) and keep(phase.requests, datagram)
        ):
            self._loop.replan(entry)

    def _keep(self, importing: ImportProgress, datagram: IkeDatagram) -> bool:
        if not importing.requests:
            importing.asked_s = self._host.runtime.now_s()
        return keep(importing.requests, datagram)

    def suspect(self, ids: Iterable[SaId] | None) -> None:
        """Have the clients of these SAs inspected, because the kernel may have lost them. None means all."""
        if not self._repairs or self._has_obstacle:
            # With ESP in user space, for example, the kernel never has the SAs.
            return
        by_sa = self._host.table.by_sa
        for entry in by_sa.values() if ids is None else filter(None, map(by_sa.get, ids)):
            if not entry.is_suspect:
                entry.is_suspect = True
                self._loop.postpone(entry, Step.INSPECT, repair.GRACE_S, failures=0)

    async def kernel_sas(self) -> SaTable:
        """Return all SAs, and now and then use them for the sweep. Raises KernelError."""
        host, sas = self._host, self._sas
        await sas.take(await host.calls.in_time(host.kernel.sa_changes(sas)))
        self.suspect(repair.misaddressed(host, sas.changed))
        if host.runtime.now_s() - self._swept_s >= max(SWEEP_S, len(sas) * _SWEEP_AN_SA_S):
            self._swept_s = host.runtime.now_s()
            async for expected in in_slices(host.runtime, tuple(host.table.by_sa), SAS_AT_ONCE):
                self.suspect([sa_id for sa_id in expected if sa_id not in sas])
            async for entries in in_slices(host.runtime, tuple(host.table.entries.values()), SAS_AT_ONCE):
                for entry in entries:
                    if entry.lingering:
                        entry.lingering = still_lingering(entry, sas)
        return sas

    async def kernel_sas_of(self, ids: Sequence[SaId]) -> dict[SaId, KernelSa]:
        return await self._host.calls.sas(ids)

    # Progress

    @property
    def awaiting_answer(self) -> Sized:
        """The clients that are being taken over, and have not answered yet."""
        return self._host.table.unconfirmed

    @property
    def is_taking_over(self) -> bool:
        return self._loop.is_taking_over

    @property
    def is_importing(self) -> bool:
        return self._loop.is_importing

    def waiting(self) -> int:
        return self._loop.waiting()

    def kernel_only(self) -> int:
        """Return the number of served clients that the IKE daemon does not have."""
        return len(self._host.table.not_imported)

    def absent(self, clients: Iterable[ClientId]) -> set[ClientId]:
        """Return those of the clients that are neither on this host nor on their way to it."""
        return set(clients) - self._host.table.entries.keys()

    def unrepaired(self) -> dict[ClientId, str]:
        """Return the clients that the first rekey has not repaired, with the reason."""
        unusable = self._host.table.unusable
        return {
            entry.client: repair.UNREPAIRED for entry in unusable if entry.failures(Step.REPLACE_KEYS) > 1
        }

    async def lift_surplus_blocks(self) -> None:
        """Raises KernelError."""
        if self._adopted.is_set() and not (self.is_taking_over or self.waiting()):
            for client in await self._host.blocks.remove_surplus():
                detail = "a leftover block was dropping its traffic"
                self._host.report(effects.Report(event="host-repaired", client=client, detail=detail))

    async def idle(self) -> None:
        """Wait until no step is in progress or due now."""
        while self.waiting():
            await self._loop.progress.wait()

    async def finish_imports(self) -> None:
        """Wait until the IKE daemon has all served clients, or has imported none for some seconds."""
        runtime, before = self._host.runtime, math.inf
        while 0 < self.kernel_only() < before:
            before = self.kernel_only()
            with runtime.move_on_at(runtime.now_s() + _IMPORTS_STALLED_S):
                while self.kernel_only() >= before:
                    await self._loop.progress.wait()

    # Chores

    async def _do_chores(self, chores: deque[Chore]) -> None:
        runtime = self._host.runtime
        while True:
            while not chores:
                await self._has_chore.wait()
            if isinstance(chores[0], AdoptClients):
                with runtime.move_on_at(runtime.now_s() + ADOPTION_WAIT_S):
                    await self._ike_daemon_seen.wait()
            await self.do_chore(chores.popleft())

    async def do_chore(self, chore: Chore) -> None:
        match chore:
            case AdoptClients():
                self._removed = set()
                answers = await adoption.adopt(self._host, chore, self.submit)
                self._removed = None
                for answer in answers:
                    await self._loop.answer([answer])
                self._adopted.set()
            case CheckClients():
                await self._loop.answer([await self._check(chore)])
            case KeepAddresses():
                await self._keep_addresses(chore)
            case DeleteUnusedRoutes():
                await adoption.delete_unclaimed(self._host)

    async def _lift_inherited_blocks(self) -> None:
        await self._adopted.wait()
        await adoption.lift_inherited_blocks(self._host, replan=self._loop.retry_now)

    async def _report_empty_host(self) -> None:
        await self._ike_daemon_seen.wait()
        if not self._has_adopted_clients:
            await self._loop.answer([HostWasEmpty()])

    async def _keep_forecast(self) -> None:
        while True:
            await self._forecast.outdated()
            await self._loop.answer([CapabilitiesChanged()])

    async def _check(self, effect: CheckClients) -> ClientsChecked:
        """Find out why clients could not be taken over. Without the IKE daemon, they are left out."""
        reasons = {c: why for c, state in effect.clients if (why := self._forecast.obstacle(c, state))}
        asked = [ImportClient(client=c, state=state) for c, state in effect.clients]
        answers = await self._host.calls.ike_items(self._host.ike.check_clients, asked)
        for each, error in zip(asked, answers, strict=True):
            # The IKE daemon's reason comes first: a connection that it lacks has no scope either.
            if not isinstance(error, IkeDaemonUnavailableError):
                reasons[each.client] = str(error or reasons.get(each.client, ""))
        return ClientsChecked(reasons=tuple(reasons.items()))

    async def _keep_addresses(self, effect: KeepAddresses) -> None:
        # After a failback, the pools do not know the virtual IP of a client that is not imported yet.
        host, addresses = self._host, list(effect.addresses)
        async for entries in in_slices(host.runtime, tuple(host.table.entries.values()), SAS_AT_ONCE):
            for entry in entries:
                if isinstance(entry.phase, KernelOnly | Suspended) and not entry.phase.importing.restores:
                    addresses += entry.state.ike_sa.virtual_addresses
        try:
            await self._host.ike.keep_addresses(tuple(dict.fromkeys(addresses)))
        except IkeDaemonError as error:
            self._host.report(Report(event="addresses-not-kept", detail=str(error)))
