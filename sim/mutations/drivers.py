"""Bugs planted around the reconciler, in the driver and in the client. Each gets one thing wrong."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, ClassVar

from msgspec.structs import replace

from gossipsa.backends.ike_daemon import Answer as IkeAnswer
from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import (
    UNLIMITED_PACKETS,
    Answer,
    BlockedTraffic,
    KernelSa,
    OutboundBlock,
)
from gossipsa.backends.kernel.sa_keys import SaKey
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import block_of, traffic_pairs
from gossipsa.backends.reconciler.entry import Step
from gossipsa.core.model import effects
from gossipsa.core.model.effects import Effect, ListenForClients
from gossipsa.core.model.inputs import ClientActivated, Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from sim.install.ike_adapter import SimulatedIkeAdapter
from sim.install.kernel_adapter import SimulatedKernelAdapter
from sim.world.client import Client
from sim.world.driver import Driver
from sim.world.ike_daemon import DaemonSession

type _AsUsual = Callable[[], Awaitable[None]]


class _WrongNumbers(Driver):
    wrong: ClassVar[dict[str, object]]

    def carry_out(self, effect: Effect) -> None:
        if isinstance(effect, effects.InstallClient):
            effect = replace(effect, numbers=tuple(replace(each, **self.wrong) for each in effect.numbers))
        super().carry_out(effect)


class FromZero(_WrongNumbers):
    """Installs a client with its outbound sequence numbers at zero."""

    wrong: ClassVar = {"sent": 0}


class NoPacketLimit(_WrongNumbers):
    """Sets no packet limit."""

    wrong: ClassVar = {"packet_limit": UNLIMITED_PACKETS}


class NoWindow(_WrongNumbers):
    """Installs a client with an empty replay window."""

    wrong: ClassVar = {"received": 0, "window_bitmap": ()}


class NoBlock(Driver):
    """Unblocks a client at the end of its installation, before it has answered."""

    async def perform(self, step: Step, batch: Batch, as_usual: _AsUsual) -> None:
        await as_usual()
        if step is Step.INSTALL:
            await self.reconciled.blocks.remove(Batch(batch))


class IgnoresBlockFailure(Driver):
    """Continues with an installation although the kernel refused the block."""

    class _Kernel(SimulatedKernelAdapter):
        async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
            try:
                return await super().block_outbound(blocks)
            except KernelError:
                return (None,) * len(blocks)

    kernel_adapter_class = _Kernel


class ImportsRealKeys(Driver):
    """Gives the IKE daemon the real keys, which it installs at sequence number zero."""

    class _Adapter(SimulatedIkeAdapter):
        async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[IkeAnswer, ...]:
            return await super().import_clients([replace(each, with_decoy_keys=False) for each in clients])

    ike_adapter_class = _Adapter


class LiftsInheritedBlocks(Driver):
    """Lifts an earlier instance's blocks at once. Its imports had real keys, as in older versions."""

    class _Kernel(SimulatedKernelAdapter):
        async def blocked_traffic(self) -> BlockedTraffic:
            await self.unblock_outbound([*map(block_of, await super().blocked_traffic())])
            return frozenset()

    kernel_adapter_class = _Kernel
    ike_adapter_class = ImportsRealKeys.ike_adapter_class


class ContinuesFromSample(Driver):
    """Continues an SA from a counter that is some thousand packets old."""

    class _Kernel(SimulatedKernelAdapter):
        async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
            return tuple(
                replace(sa, sent=max(0, sa.sent - 10_000)) if isinstance(sa, KernelSa) else sa
                for sa in await super().withdraw_sas(keys)
            )

    kernel_adapter_class = _Kernel


async def _pretend(_: SimulatedKernelAdapter, items: Sequence[object]) -> tuple[Answer, ...]:
    return (None,) * len(items)


def _kernel_without(*methods: str) -> type[SimulatedKernelAdapter]:
    return type("_Kernel", (SimulatedKernelAdapter,), dict.fromkeys(methods, _pretend))


class KeepsDecoys(Driver):
    """Serves an imported client with the IKE daemon's decoy keys."""

    kernel_adapter_class = _kernel_without("replace_sas")


class ForgetsWindow(Driver):
    """Continues an inbound SA with an empty replay window."""

    class _Kernel(SimulatedKernelAdapter):
        async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
            return tuple(
                replace(sa, received=0, window_bitmap=()) if isinstance(sa, KernelSa) else sa
                for sa in await super().withdraw_sas(keys)
            )

    kernel_adapter_class = _Kernel


class Careless(Driver):
    """Deletes the policies for a removed client's addresses even if another connection uses them."""

    async def perform(self, step: Step, batch: Batch, as_usual: _AsUsual) -> None:
        await as_usual()
        for entry in batch if step is Step.CLEAR else ():
            self.host.kernel.delete_outbound_policies([*map(block_of, traffic_pairs(entry.state))])


class Greedy(Driver):
    """Removes a client from the IKE daemon only. Its SAs and routes stay in the kernel."""

    class _Adapter(SimulatedIkeAdapter):
        def _drop(self, known: DaemonSession) -> None:
            assert self._host.ike_daemon is not None
            self._host.ike_daemon.forget(known)

    kernel_adapter_class = _kernel_without("withdraw_sas", "delete_routes")
    ike_adapter_class = _Adapter


class KeepsRoutes(Driver):
    """Never deletes a client's routes."""

    kernel_adapter_class = _kernel_without("delete_routes")


class Rude(Driver):
    """Deletes the IKE_SA of a client that it has just taken over."""

    async def answer(self, answers: Sequence[Input]) -> None:
        await super().answer(answers)
        for answer in answers:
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
