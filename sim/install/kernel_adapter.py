"""The daemon's `Kernel` interface on a simulated host."""

import errno
from collections.abc import Callable, Mapping, Sequence
from typing import NoReturn

from gossipsa.backends.kernel.backend import (
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    KernelSa,
    NewSa,
    OutboundBlock,
    SaChanges,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.memory.sad import Operation
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.traffic_selector import Network
from sim.install.steps import Steps
from sim.timers.timed_kernel import TimedKernel
from sim.world.host import Host


def ask_kernel[T, R](
    host: Host, operation: Operation, call: Callable[[Sequence[T]], R], items: Sequence[T]
) -> R:
    """Call the host's kernel, which first refuses as many items as `refuse` faults have ordered."""
    refusals = host.refusals.get(operation)
    if operation is Operation.REPLACE_SAS:
        # This message sets numbers and limits too.
        refusals = host.refusals.get(Operation.SET_NUMBERS) or host.refusals.get(Operation.SET_PACKET_LIMITS)
    for _ in items:
        if refusals:
            host.kernel.refuse_next(operation, refusals.popleft())
            host.has_refused = True
    return call(items)


class SimulatedKernelAdapter:
    """Implements `gossipsa.backends.kernel.backend.Kernel`. Each request that reaches the kernel is a step.

    Simulated hosts have no interfaces and no default route, so route checks and guards do nothing.
    """

    def __init__(self, host: Host, steps: Steps) -> None:
        self._host = host
        self._kernel = host.kernel
        self._steps = steps

    async def sas(self) -> tuple[KernelSa, ...]:
        await self._begin("list SAs")
        return self._kernel.sas()

    async def sa_changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        return SaChanges(await self.sas())

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        await self._begin("read SAs")
        return self._kernel.sas_of(ids)

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        return await self._change(Operation.SET_NUMBERS, self._kernel.set_numbers, changes)

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        return await self._change(Operation.SET_PACKET_LIMITS, self._kernel.set_packet_limits, changes)

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        return await self._change(Operation.ADD_SAS, self._kernel.add_sas, sas)

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        return await self._change(Operation.REPLACE_SAS, self._kernel.replace_sas, sas)

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        return await self._change(Operation.DELETE_SAS, self._kernel.withdraw_sas, keys)

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        await self._begin("read keys")
        return self._kernel.find_decoys(keys)

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._change(Operation.DELETE_SAS, self._kernel.delete_sas, ids)

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._expire(ids, is_hard=False)

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._expire(ids, is_hard=True)

    async def _expire(self, ids: Sequence[SaId], *, is_hard: bool) -> tuple[Answer, ...]:
        """An IKE daemon without timers is asked directly instead: see its adapter's `heeds_expiry`."""
        if not isinstance(self._kernel, TimedKernel):
            raise KernelError("the simulated kernel cannot expire SAs", errno=errno.EOPNOTSUPP)
        await self._begin("expire SAs")
        present = set(self._kernel.sa_ids())
        for sa_id in ids:
            self._kernel.expire(sa_id, is_hard=is_hard)
        return tuple(
            None if each in present else KernelError("no such SA", errno=errno.ESRCH) for each in ids
        )

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._change(Operation.BLOCK_OUTBOUND, self._kernel.block_outbound, blocks)

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._change(Operation.UNBLOCK_OUTBOUND, self._kernel.unblock_outbound, blocks)

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._change(Operation.BLOCK_INBOUND, self._kernel.block_inbound, blocks)

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._change(Operation.UNBLOCK_INBOUND, self._kernel.unblock_inbound, blocks)

    async def blocked_traffic(self) -> BlockedTraffic:
        await self._begin("list blocks")
        return self._kernel.blocked_traffic()

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        delete = self._kernel.delete_outbound_policies
        return await self._change(Operation.DELETE_OUTBOUND_POLICIES, delete, destinations)

    async def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        delete = self._kernel.delete_unused_policies
        return await self._change(Operation.DELETE_OUTBOUND_POLICIES, delete, destinations)

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._change(Operation.ADD_ROUTES, self._kernel.add_routes, routes)

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return await self._change(Operation.DELETE_ROUTES, self._kernel.delete_routes, destinations)

    async def routes(self) -> tuple[Destination, ...]:
        await self._begin("list routes")
        return self._kernel.routes()

    async def route_generations(self) -> Mapping[Destination, int]:
        await self._begin("list routes")
        return self._kernel.route_generations()

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return (None,) * len(routes)

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[Network], destinations: Sequence[Network]
    ) -> None:
        return

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        return (None,) * len(routes)

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return (None,) * len(routes)

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return (None,) * len(destinations)

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return (None,) * len(destinations)

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        self._host.send_ike_message(source, destination, data)

    def limit_events(self) -> NoReturn:
        raise AssertionError("a simulated host passes limit events to the core itself")

    def ike_messages(self) -> NoReturn:
        raise AssertionError("a simulated host passes IKE messages to the core itself")

    async def _change[T, R](
        self, operation: Operation, call: Callable[[Sequence[T]], R], items: Sequence[T]
    ) -> R:
        await self._begin(operation.value)
        return ask_kernel(self._host, operation, call, items)

    async def _begin(self, request: str) -> None:
        if not await self._steps.begin(request):
            raise KernelError(f"{request}: injected failure", errno=errno.ENOBUFS)
