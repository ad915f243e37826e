"""A kernel and an IKE daemon that keep a record, and a client whose packets try to get out all the time."""

import errno
import ipaddress
from collections.abc import Awaitable, Callable, Mapping, Sequence
from random import Random
from typing import Any

import msgspec
import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa as IkeActivation
from gossipsa.backends.ike_daemon import Answer as IkeAnswer
from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import (
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    IkeDatagram,
    KernelSa,
    NewSa,
    OutboundBlock,
    SaChanges,
    SaExpireEvent,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.memory.ike_daemon import MemoryIkeDaemon
from gossipsa.backends.memory.sad import MemorySad
from gossipsa.core.model.effects import (
    ActivateClient,
    ExpectRequest,
    InstallClient,
    OutboundNumbers,
    RemoveClient,
)
from gossipsa.errors import ClientNotHeldError, IkeDaemonError, KernelError
from gossipsa.identifiers import CLIENT_ID_BYTES, BootId, ClientId, Endpoint, Epoch, IpAddress
from gossipsa.ipsec.security_association import ClientState
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.client_states import make_client_state

EPOCH = Epoch(7, BootId(b"b" * 16))
FIRST = 2**30 + 5 * 2**20
LAST = FIRST + 2**20 - 1


def make_client(seed: int) -> tuple[ClientId, ClientState]:
    """A client whose CHILD_SA carries what goes to its virtual address, which no other seed has."""
    random = Random(seed)
    state = make_client_state(random)
    address = ipaddress.IPv4Address("10.99.0.0") + seed
    selector = TrafficSelector(protocol=0, from_port=0, to_port=65535, start=address, end=address)
    children = tuple(msgspec.structs.replace(child, remote_selectors=(selector,)) for child in state.children)
    ike_sa = msgspec.structs.replace(state.ike_sa, virtual_addresses=(address,), message_id_initiator=3)
    return (
        ClientId(random.randbytes(CLIENT_ID_BYTES)),
        msgspec.structs.replace(state, ike_sas=(ike_sa,), children=children),
    )


def numbers_of(state: ClientState) -> tuple[OutboundNumbers, ...]:
    return tuple(
        OutboundNumbers(
            outbound_spi=child.outbound_spi,
            inbound_spi=child.inbound_spi,
            sent=FIRST - 1,
            packet_limit=LAST,
            received=500,
            window_bitmap=(),
        )
        for child in state.children
    )


def install_of(client: ClientId, state: ClientState) -> InstallClient:
    return InstallClient(client=client, epoch=EPOCH, state=state, numbers=numbers_of(state))


def activate_of(client: ClientId, state: ClientState) -> ActivateClient:
    return ActivateClient(client=client, epoch=EPOCH, state=state, message_id_initiator=4)


def remove_of(client: ClientId, state: ClientState) -> RemoveClient:
    return RemoveClient(client=client, epoch=EPOCH, state=state)


class RecordingKernel:
    """A `Kernel` on a MemorySad.

    Around every call, a packet for each of `destinations` tries to get out.

    Attributes:
        calls: names of the calls that changed something, in order.
        escaped: sequence numbers that got out, by destination.
        incoming_ike: IKE messages to hand to whoever reads them.
        sent_ike: IKE messages that went out.
        ike_refusals: errors for the next of them.
        without_interface: SAs that belong to an interface that is not there.
        expired: SAs of which it told that their time is over soon.
    """

    def __init__(self) -> None:
        self.sad = MemorySad(random_bytes=Random(1).randbytes)
        self.calls: list[str] = []
        self.destinations: list[IpAddress] = []
        self.escaped: dict[IpAddress, list[int]] = {}
        self._limits = trio.open_memory_channel[SaExpireEvent](100)
        self.incoming_ike, self._ike_messages = trio.open_memory_channel[IkeDatagram](100)
        self.sent_ike: list[tuple[Endpoint, Endpoint, bytes]] = []
        self.ike_refusals: list[KernelError] = []
        self.without_interface: set[SaId] = set()
        self.expired: list[SaId] = []

    def send_traffic(self) -> None:
        for destination in self.destinations:
            sealed = self.sad.seal_outbound(destination, b"payload")
            if sealed is not None:
                number = int.from_bytes(sealed.packet[4:8], "big")
                self.escaped.setdefault(destination, []).append(number)

    async def _record(self, name: str, call: Callable[[Any], Any], items: Sequence[Any]) -> Any:
        self.send_traffic()
        self.calls.append(name)
        await trio.lowlevel.checkpoint()
        answers = call(items)
        self.send_traffic()
        return answers

    async def sas(self) -> tuple[KernelSa, ...]:
        self.send_traffic()
        await trio.lowlevel.checkpoint()
        return self.sad.sas()

    async def sa_changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        return SaChanges(await self.sas())

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        self.send_traffic()
        await trio.lowlevel.checkpoint()
        return self.sad.sas_of(ids)

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        return await self._record("set_numbers", self.sad.set_numbers, changes)  # type: ignore[no-any-return]

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        return await self._record("set_packet_limits", self.sad.set_packet_limits, changes)  # type: ignore[no-any-return]

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        return await self._record("add_sas", self.sad.add_sas, sas)  # type: ignore[no-any-return]

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        return await self._record("replace_sas", self.sad.replace_sas, sas)  # type: ignore[no-any-return]

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        return await self._record("delete_sas", self.sad.withdraw_sas, keys)  # type: ignore[no-any-return]

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        self.send_traffic()
        await trio.lowlevel.checkpoint()
        return self.sad.find_decoys(keys)

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._record("delete_sas", self.sad.delete_sas, ids)  # type: ignore[no-any-return]

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        present = {sa.id for sa in self.sad.sas_of(ids)}
        self.expired += [each for each in ids if each in present]
        gone = KernelError("no such SA", errno=errno.ESRCH)
        return tuple(None if each in present else gone for each in ids)

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return self.sad.delete_sas(ids)

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("block", self.sad.block_outbound, blocks)  # type: ignore[no-any-return]

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("unblock", self.sad.unblock_outbound, blocks)  # type: ignore[no-any-return]

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("block_inbound", self.sad.block_inbound, blocks)  # type: ignore[no-any-return]

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("unblock_inbound", self.sad.unblock_inbound, blocks)  # type: ignore[no-any-return]

    async def blocked_traffic(self) -> BlockedTraffic:
        await trio.lowlevel.checkpoint()
        return self.sad.blocked_traffic()

    async def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("delete_policies", self.sad.delete_unused_policies, destinations)

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("delete_policies", self.sad.delete_outbound_policies, destinations)  # type: ignore[no-any-return]

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        await trio.lowlevel.checkpoint()
        return tuple(
            KernelError("no-interface: for the test", errno=errno.ENODEV)
            if any(carrier in self.without_interface for carrier in route.carriers)
            else None
            for route in routes
        )

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._record("add_routes", self.sad.add_routes, routes)  # type: ignore[no-any-return]

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return await self._record("delete_routes", self.sad.delete_routes, destinations)  # type: ignore[no-any-return]

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        return await self._record("guard_departing", lambda items: (None,) * len(items), routes)  # type: ignore[no-any-return]

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return (None,) * len(destinations)

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._record("delete_ike_routes", lambda items: (None,) * len(items), destinations)  # type: ignore[no-any-return]

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._record("guard_departed", lambda items: (None,) * len(items), routes)  # type: ignore[no-any-return]

    async def routes(self) -> tuple[Destination, ...]:
        await trio.lowlevel.checkpoint()
        return self.sad.routes()

    async def route_generations(self) -> dict[Destination, int]:
        await trio.lowlevel.checkpoint()
        return self.sad.route_generations()

    def limit_events(self) -> trio.MemoryReceiveChannel[SaExpireEvent]:
        return self._limits[1]

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        if self.ike_refusals:
            raise self.ike_refusals.pop()
        self.sent_ike.append((source, destination, data))

    def ike_messages(self) -> trio.MemoryReceiveChannel[IkeDatagram]:
        return self._ike_messages


class RecordingIke(MemoryIkeDaemon):
    """MemoryIkeDaemon that writes into the kernel's record, and refuses what it is told to.

    Attributes:
        refuses: operations that fail: await_configured, import, activate, expect, forget, adopt.
        is_dead: its process ended; the kernel has what it put there.
        unfit: clients that it could not take, and why.
    """

    heeds_expiry = False

    def __init__(self, kernel: RecordingKernel) -> None:
        super().__init__(kernel)
        self._record = kernel
        self.refuses: set[str] = set()
        self.is_dead = False
        self.holds: dict[ClientId, ClientState] = {}
        self.unfit: dict[ClientId, IkeDaemonError] = {}

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[IkeAnswer, ...]:
        await trio.lowlevel.checkpoint()
        return tuple(self.unfit.get(each.client) for each in clients)

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[IkeAnswer, ...]:
        answers = await self._answer("import", clients, super().import_clients)
        self.holds.update(
            (each.client, each.state) for each, answer in zip(clients, answers, strict=True) if answer is None
        )
        return answers

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[IkeAnswer, ...]:
        return await self._answer("await_configured", clients, super().await_configured)

    async def activate_clients(self, clients: Sequence[IkeActivation]) -> tuple[IkeAnswer, ...]:
        return await self._answer("activate", clients, super().activate_clients)

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[IkeAnswer, ...]:
        return await self._answer("expect", requests, super().expect_requests)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[IkeAnswer, ...]:
        strangers = [client for client in clients if self.is_dead or client not in self.holds]
        for client in clients:
            self.holds.pop(client, None)
        answers = await self._answer("forget", clients, super().forget_clients)
        return tuple(
            ClientNotHeldError("nobody has it") if answer is None and client in strangers else answer
            for client, answer in zip(clients, answers, strict=True)
        )

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        if "adopt" in self.refuses:
            raise IkeDaemonError("told to refuse adopt")
        return await super().adopt_clients(clients)

    def restart(self) -> None:
        """Forget everything, as a process that was killed; the kernel keeps its SAs."""
        self._sas.clear()
        self.active.clear()
        self.holds.clear()

    async def _answer(
        self,
        name: str,
        items: Sequence[Any],
        call: Callable[[Sequence[Any]], Awaitable[tuple[IkeAnswer, ...]]],
    ) -> tuple[IkeAnswer, ...]:
        self._record.send_traffic()
        self._record.calls.append(name)
        if name in self.refuses:
            return (IkeDaemonError(f"told to refuse {name}"),) * len(items)
        return await call(items)
