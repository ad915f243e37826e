"""Bugs planted in the daemon's install procedures, in the driver and in the client.

A bug in a procedure is a subclass of the daemon's own class that gets one thing wrong. All else is real code.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from gossipsa.backends.install.backends import Backends, Reasons
from gossipsa.backends.install.client_installer import ClientInstaller, States
from gossipsa.backends.install.client_keeper import ClientKeeper
from gossipsa.backends.install.client_parts import Pair, blocks_of
from gossipsa.backends.install.deferred_imports import DeferredImports
from gossipsa.backends.kernel.backend import UNLIMITED_PACKETS, BlockedTraffic, SetNumbers, SetPacketLimit
from gossipsa.core.addresses.listening import ListenForClients
from gossipsa.core.model import effects
from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import ClientActivated, Input
from gossipsa.identifiers import ClientId, IpAddress
from sim.client import Client
from sim.driver import Driver
from sim.ike_daemon import DaemonSession
from sim.install.ike_adapter import SimulatedIkeAdapter

_Fences = tuple[list[SetPacketLimit], list[SetNumbers]]


class FromZero(Driver):
    """Installs a client with its outbound sequence numbers at zero."""

    class _Installer(ClientInstaller):
        def _fences(self, effect: effects.InstallClient) -> _Fences:
            limits, numbers = super()._fences(effect)
            return limits, [each for each in numbers if each.sent is None]

    installer_class = _Installer


class NoFence(Driver):
    """Sets no hard packet limit."""

    class _Installer(ClientInstaller):
        def _fences(self, effect: effects.InstallClient) -> _Fences:
            limits, numbers = super()._fences(effect)
            return [replace(each, hard=UNLIMITED_PACKETS) for each in limits], numbers

    installer_class = _Installer


class NoWindow(Driver):
    """Installs a client with an empty replay window."""

    class _Installer(ClientInstaller):
        def _fences(self, effect: effects.InstallClient) -> _Fences:
            limits, numbers = super()._fences(effect)
            return limits, [each for each in numbers if each.received is None]

    installer_class = _Installer


class NoBlock(Driver):
    """Unblocks a client at the end of its installation, before it has answered."""

    class _Installer(ClientInstaller):
        async def install(self, batch: Sequence[effects.InstallClient]) -> tuple[Input, ...]:
            answers = await super().install(batch)
            await self._backends.unblock([effect.client for effect in batch])
            return answers

    installer_class = _Installer


class LateBlock(Driver):
    """Blocks traffic one step late: after the IKE daemon has installed SAs that count from zero."""

    class _Backends(Backends):
        async def block(self, blocks: Mapping[ClientId, tuple[Pair, ...]]) -> Reasons:
            return {}

    class _Installer(ClientInstaller):
        async def await_sas(self, states: States) -> Reasons:
            reasons = await Backends.block(self._backends, blocks_of(states)[0])
            return reasons | await super().await_sas(states)

    backends_class = _Backends
    installer_class = _Installer


class IgnoresBlockFailure(Driver):
    """Continues with an installation although the kernel refused the block."""

    class _Backends(Backends):
        async def block(self, blocks: Mapping[ClientId, tuple[Pair, ...]]) -> Reasons:
            await super().block(blocks)
            return {}

    backends_class = _Backends


class AdoptsUnfinishedImports(Driver):
    """Adopts, and so unblocks, a client whose import was interrupted before its numbers were set."""

    class _Backends(Backends):
        async def blocked_traffic(self) -> BlockedTraffic:
            return frozenset()

    class _Adapter(SimulatedIkeAdapter):
        def _is_unfinished_import(self, known: DaemonSession) -> bool:
            return False

    backends_class = _Backends
    ike_adapter_class = _Adapter


class ImportsUnblocked(Driver):
    """Does not block a client that only the kernel carries while the IKE daemon imports it."""

    class _Backends(Backends):
        async def block(self, blocks: Mapping[ClientId, tuple[Pair, ...]]) -> Reasons:
            return await super().block({c: pairs for c, pairs in blocks.items() if c not in self._served})

    backends_class = _Backends


class InboundUnblocked(Driver):
    """Blocks only outbound traffic while the IKE daemon imports a client."""

    class _Backends(Backends):
        async def block_inbound(self, clients: Iterable[ClientId]) -> Reasons:
            return {}

    backends_class = _Backends


class ResumesAfterFailedImport(Driver):
    """Unblocks a client whose deferred import has failed, and leaves the IKE daemon's SAs in place."""

    class _Keeper(ClientKeeper):
        class _Imports(DeferredImports):
            async def _abandon(self, states: States) -> None:
                await self._resume(list(states))

        def __init__(self, backends: Backends, installer: ClientInstaller, **named: Any) -> None:
            super().__init__(backends, installer, **named)
            self.deferred = self._Imports(backends, installer, **named)

    keeper_class = _Keeper


class Careless(Driver):
    """Deletes the policies for a removed client's addresses even if another connection uses them."""

    class _Backends(Backends):
        async def forget(self, clients: Iterable[ClientId]) -> tuple[Reasons, tuple[ClientId, ...]]:
            clients = tuple(clients)
            reasons, _ = await super().forget(clients)
            return reasons, clients

        async def delete_policies(self, states: States) -> Reasons:
            return await self.for_traffic(self.kernel.delete_outbound_policies, blocks_of(states)[0])

    backends_class = _Backends


class Greedy(Driver):
    """Removes a client from the IKE daemon only. Its SAs and routes stay in the kernel."""

    class _Installer(ClientInstaller):
        async def cut_off(self, batch: Sequence[effects.RemoveClient]) -> tuple[Input, ...]:
            return ()

        async def _clear_away(
            self, states: States, undeleted: Reasons, *, own: Sequence[ClientId] = ()
        ) -> Reasons:
            reasons, _ = await self._backends.forget(states)
            return reasons

    class _Adapter(SimulatedIkeAdapter):
        def _drop(self, known: DaemonSession) -> None:
            assert self._host.ike_daemon is not None
            self._host.ike_daemon.forget(known)

    installer_class = _Installer
    ike_adapter_class = _Adapter


class KeepsRoutes(Driver):
    """Never deletes a client's routes."""

    class _Backends(Backends):
        async def delete_routes(self, states: States) -> Reasons:
            for client in states:
                self.leave(client)
            return {}

    backends_class = _Backends


class Rude(Driver):
    """Deletes the IKE_SA of a client that it has just taken over."""

    def _answer(self, answers: Iterable[Input]) -> None:
        for answer in answers:
            super()._answer([answer])
            daemon = self.host.ike_daemon
            if isinstance(answer, ClientActivated) and daemon and (known := daemon.find(answer.client)):
                known.session.dismiss()


class NoQuestions(Driver):
    """Sends no liveness probe, so a running IKE daemon cannot veto a takeover."""

    def probe_ike(self, effect: effects.ProbeIke) -> None:
        pass


class Without(Driver):
    """Drops effects of one kind."""

    dropped: type[Effect]

    def carry_out(self, effect: Effect) -> None:
        if not isinstance(effect, self.dropped):
            super().carry_out(effect)


class Mute(Without):
    """Sends nothing over streams."""

    dropped = effects.SendFrame


class Speechless(Without):
    """Sends no redirect."""

    dropped = effects.SendIke


class Deaf(Without):
    """Does not listen for packets from the clients of a service address."""

    dropped = ListenForClients


class WithoutWindow(Client):
    """Has no replay window: accepts every copy of a packet."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._accepted: dict[bytes, int] = {}

    def receive_esp(self, packet: bytes, source: IpAddress) -> None:
        if packet in self._accepted:
            self._world.client_received(self, source, self._accepted[packet])
            return
        received_before = self.payloads_received
        super().receive_esp(packet, source)
        if self.payloads_received > received_before:
            self._accepted[packet] = self.newest_serial
