"""Answers and announces ARP and neighbour discovery for imported clients, if charon has the `farp` plugin.

`farp` knows only the clients that charon negotiated, and never learns that one has moved away. A gateway
that a client has left filters these `stale_answers`, unless its gossipsa is stopped or its kernel is too old.
The owner therefore also follows each broadcast ARP request for any of its clients with an announcement, which
replaces a wrong answer in the neighbour's cache.
"""

import socket
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, closing
from itertools import islice

import trio
from trio.lowlevel import ParkingLot

from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, Report
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.arrivals.charon_queries import CharonQueries
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.daemon.features.arrivals.neighbour_socket import NeighbourSocket
from gossipsa.daemon.features.arrivals.proxied_networks import ProxiedNetworks
from gossipsa.daemon.features.arrivals.stale_answers import StaleAnswers
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId, IpAddress

ANNOUNCED_AFTER_S = (0.0, 1.0, 3.0)
"""When a client's addresses are announced after its arrival. Announcements can be lost."""
_CORRECTED_AFTER_S = 0.05
_CORRECTIONS_MAX = 4_096
_AT_ONCE, _PAUSE_S = 50, 0.025
"""At most 2,000 clients are announced in a second, so that a mass takeover is no broadcast storm."""
_RETRY_S = 5.0


class NeighbourProxy:
    """Idle, and without sockets, unless charon has the `farp` plugin."""

    def __init__(
        self, owned: OwnedClients, charon: CharonQueries, *, report: Callable[[Report], None]
    ) -> None:
        self._owned = owned
        self._charon = charon
        self._report = report
        self._imported: set[ClientId] = set()
        """The owned clients that `farp` may not know."""
        self._networks: ProxiedNetworks | None = None
        """None while idle."""
        self._rounds: tuple[deque[tuple[float, ClientId]], ...] = tuple(deque() for _ in ANNOUNCED_AFTER_S)
        """For each round of announcements, the clients with the time at which they are due."""
        self._corrections: dict[tuple[IpAddress, str], float] = {}
        """When to announce an address on an interface, earliest first."""
        self._announcer = ParkingLot()
        self._charon_started = trio.Event()
        self.stale = StaleAnswers(charon, fail=self._fail)
        owned.listen(self._follow)

    def charon_started(self) -> None:
        """Check again whether charon has the plugin."""
        self._charon_started.set()

    def restored(self, client: ClientId) -> None:
        """Note that a client was imported into a restarted charon."""
        if self._owned.record(client) is not None:
            self._imported.add(client)

    async def run(self) -> None:
        await self._charon_started.wait()
        while True:
            self._charon_started = trio.Event()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._serve_if_wanted)
                await self._charon_started.wait()
                nursery.cancel_scope.cancel()

    def _follow(self, change: OwnedClientChanged) -> None:
        client, before, after = change.client, change.before, change.after
        # farp finds its entries by reqid, which charon reuses. Once one is stale, it may delete wrong ones.
        stays_in_farp = change.cause is OwnershipCause.MOVED or client in self._imported or bool(self.stale)
        if after is None:
            self._imported.discard(client)
        elif before is None and (change.cause is not OwnershipCause.CONNECTED or after.adopted_ike_sa):
            self._imported.add(client)
        if self._networks is None:
            return
        if after is None:
            if stays_in_farp:
                self.stale.left(self._networks.of(client))
            self._networks.remove(client)
        elif before is None or before.state is not after.state:
            self._networks.put(client, after.state)
            self.stale.arrived(self._networks.of(client))
            if before is None and after.former_owners:
                self._schedule(client)

    def _schedule(self, client: ClientId) -> None:
        for waiting, after_s in zip(self._rounds, ANNOUNCED_AFTER_S, strict=True):
            waiting.append((trio.current_time() + after_s, client))
        self._announcer.unpark_all()

    async def _serve_if_wanted(self) -> None:
        while True:
            try:
                if await self._charon.has_plugin("farp"):
                    await self._serve()
                return
            except IkeDaemonError:
                # charon's absence is reported elsewhere.
                pass
            except OSError as error:
                self._fail(f"cannot open a packet socket: {error}")
            await trio.sleep(_RETRY_S)

    async def _serve(self) -> None:
        with ExitStack() as stack:
            sockets = {version: stack.enter_context(closing(NeighbourSocket(version))) for version in (4, 6)}
            networks = self._networks = ProxiedNetworks()
            stack.callback(self._go_idle)
            for client in [record.client for record in self._owned.records()]:
                if (record := self._owned.record(client)) is not None:
                    networks.put(client, record.state)
                    self.stale.arrived(networks.of(client))
                    if record.former_owners:
                        self._schedule(client)
                await trio.lowlevel.checkpoint()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.stale.run, networks.has)
                for each in sockets.values():
                    nursery.start_soon(self._answer, each, networks)
                await self._announce(sockets, networks)

    def _go_idle(self) -> None:
        self._networks = None
        self._corrections.clear()
        for waiting in self._rounds:
            waiting.clear()

    async def _answer(self, neighbours: NeighbourSocket, networks: ProxiedNetworks) -> None:
        while True:
            try:
                heard = await neighbours.receive()
                target, clients = heard.question.target, set(networks.clients_for(heard.question))
                if (self.stale.asked_for(target) and clients) or clients & self._imported:
                    neighbours.answer(heard)
            except OSError as error:
                self._fail(f"cannot answer a neighbour: {error}")
                continue
            is_contested = clients and heard.is_broadcast and target.version == 4
            if is_contested and len(self._corrections) < _CORRECTIONS_MAX:
                self._corrections.setdefault(
                    (target, heard.interface), trio.current_time() + _CORRECTED_AFTER_S
                )
                self._announcer.unpark_all()

    async def _announce(self, sockets: dict[int, NeighbourSocket], networks: ProxiedNetworks) -> None:
        while True:
            while not (any(self._rounds) or self._corrections):
                await self._announcer.park()
            due = self._take_corrections()
            try:
                if hosts := [host for client in self._take_clients() for host in networks.hosts_of(client)]:
                    for network, index in await connected_networks():
                        on_link = [host for host in hosts if host in network]
                        due += [(host, socket.if_indextoname(index)) for host in on_link]
                        if on_link and network.version == 6:
                            sockets[6].receive_multicast(index)
            except (OSError, KernelError) as error:
                self._fail(f"cannot find the interfaces for announcements: {error}")
            for address, interface in due:
                try:
                    if networks.has(address):
                        sockets[address.version].announce(address, interface)
                except OSError as error:
                    self._fail(f"cannot announce {address} on {interface}: {error}")
            await trio.sleep(_PAUSE_S)

    def _take_corrections(self) -> list[tuple[IpAddress, str]]:
        now_s = trio.current_time()
        due = [key for key, due_s in islice(self._corrections.items(), _AT_ONCE) if due_s <= now_s]
        for key in due:
            del self._corrections[key]
        return due

    def _take_clients(self) -> list[ClientId]:
        """Take a batch of clients whose announcement is due. First announcements go before repetitions."""
        now_s, due = trio.current_time(), list[ClientId]()
        for waiting in self._rounds:
            while waiting and waiting[0][0] <= now_s and len(due) < _AT_ONCE:
                due.append(waiting.popleft()[1])
        return due

    def _fail(self, detail: str) -> None:
        self._report(Report(event="neighbour-proxy-failed", detail=detail))
