"""The daemon's `Buffers` interface on a simulated host."""

import errno
from collections.abc import Sequence

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Answer, ClientRoute, IkeDatagram
from gossipsa.backends.kernel.buffers import Blueprint, ChildSettings
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.kernel.data_paths import NotInstalledError, OwnPolicy, own_reqid
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.memory.sad import Operation
from gossipsa.errors import KernelError
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState
from sim.install.kernel_adapter import ask_kernel
from sim.install.steps import Steps
from sim.world.host import Host


class SimulatedBuffer:
    """Implements `gossipsa.backends.kernel.buffers.Buffer`."""

    def __init__(self, blueprint: Blueprint) -> None:
        self.path, _, self.routes = blueprint

    def set_window(self, inbound_spi: int, received: int, bitmap: tuple[int, ...]) -> None:
        numbers = [
            replace(each, received=received, window_bitmap=bitmap or None)
            if each.sent is None and each.id.spi == inbound_spi
            else each
            for each in self.path.numbers
        ]
        self.path = replace(self.path, numbers=numbers)


class SimulatedDataPaths:
    """Implements `gossipsa.backends.kernel.buffers.Buffers`. It covers every client."""

    worthwhile_from = 0

    def __init__(self, host: Host, steps: Steps) -> None:
        self._host = host
        self._steps = steps

    def covers(self, state: ClientState, settings: tuple[ChildSettings | None, ...]) -> bool:
        return bool(state.children)

    async def encode(self, blueprints: Sequence[Blueprint]) -> list[SimulatedBuffer]:
        return list(map(SimulatedBuffer, blueprints))

    async def send(self, buffers: Sequence[SimulatedBuffer]) -> tuple[Answer, ...]:
        return tuple([await self._add(each) or await self._route(each.routes) for each in buffers])

    async def delete_policies(self, buffers: Sequence[SimulatedBuffer]) -> tuple[Answer, ...]:
        """Always fail, so that the caller deletes them by their traffic."""
        return (KernelError("a simulated buffer names no policy", errno=errno.EOPNOTSUPP),) * len(buffers)

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        own = self._host.kernel.own_policies.items()
        return tuple(OwnPolicy(prefix_of(remote), prefix_of(local), reqid) for remote, (local, reqid) in own)

    async def redeliver(self, datagram: IkeDatagram) -> None:
        self._host.clock.after(
            0, lambda: self._host.receive_ike(datagram.data, datagram.source, datagram.destination)
        )

    async def _route(self, routes: Sequence[ClientRoute] | None) -> Answer:
        if not routes:
            return None
        if not await self._steps.begin("add routes"):
            return KernelError("add routes: injected failure", errno=errno.ENOBUFS)
        answers = ask_kernel(self._host, Operation.ADD_ROUTES, self._host.kernel.add_routes, routes)
        return next(filter(None, answers), None)

    async def _add(self, buffer: SimulatedBuffer) -> Answer:
        path = buffer.path
        kernel, children = self._host.kernel, path.state.children
        if not await self._steps.begin("add policies"):
            return KernelError("add policies: injected failure", errno=errno.ENOBUFS)
        policies = [
            (
                covering_network(remote),
                covering_network(child.local_selectors[0]),
                own_reqid(child.inbound_spi),
            )
            for child in children
            for remote in child.remote_selectors
        ]
        if not kernel.add_own_policies(policies):
            return NotInstalledError("a policy exists", errno=errno.EEXIST)
        if not await self._steps.begin("add SAs"):
            return KernelError("add SAs: injected failure", errno=errno.ENOBUFS)
        sas = [
            replace(sa, reqid=own_reqid(children[index // 2].inbound_spi))
            for index, sa in enumerate(client_sas(path.state))
        ]
        answers = ask_kernel(self._host, Operation.ADD_SAS, kernel.add_sas, sas)
        if not any(answers):
            for child in children:
                self._host.forwards_in_udp[child.inbound_spi] = is_encapsulated(path.state.ike_sa)
            # Linux takes these in the message that adds the SA.
            answers = (*kernel.set_packet_limits(path.limits), *kernel.set_numbers(path.numbers))
        elif buffer.routes is not None:
            # No block keeps the other SAs from sending without their numbers.
            kernel.delete_sas([sa.id for sa, refusal in zip(sas, answers, strict=True) if refusal is None])
        return next(filter(None, answers), None)
