"""Adds and removes service addresses on the host, as the core's effects request."""

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.kernel.repair import Repair, Repaired
from gossipsa.core.model.effects import AddressEffect, ListenForClients, ProveAddress, TakeAddress
from gossipsa.core.model.inputs import (
    AddressesThere,
    AddressFailed,
    AddressLeft,
    AddressTaken,
    Input,
    RoutesExported,
)
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.guards.move_guards import MoveGuards
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch, IpAddress
lazy from gossipsa.backends.addresses.backend import AddressBackend
lazy from gossipsa.backends.addresses.client_packets import ClientPackets
lazy from gossipsa.backends.addresses.host import PlacedAddress
lazy from gossipsa.daemon.addresses.filtered_link import FilteredLink
lazy from gossipsa.daemon.addresses.next_hops import NextHops

logger = logging.getLogger(__name__)

LOOK_INTERVAL_S = 2.0
"""How often held addresses are verified without the kernel's notifications."""
_EARLIER_BOOT = BootId(bytes(BOOT_ID_BYTES))


class AddressHolder:
    """Applies address effects, one at a time for each address. Different addresses proceed concurrently.

    Args:
        listed: returns the host's addresses that may be service addresses.
        fixed: returns the gateway's own addresses, which never move.
        tell: passes an input to the core; may block.
        packets: watches for packets from the clients that the core is waiting for.
        pinned: the addresses that the operator pinned during an earlier instance.
        flows_written: returns once the NAT entries that use these addresses are in the kernel.
        is_in_one_place, route_generations: see `AddressesThere`.
        guards: keeps the traffic that an address attracts from leaving unencrypted.
        keep: runs a repair whenever an address may have been removed. The default polls.
        companions: the addresses that the backend moves with each service address.
        next_hops: delays the linked addresses on a LAN.
        exports_routes: tells whether a routing daemon runs; may block.
        link: refuses a new address on a LAN whose packets would not arrive.
        problems: returns why the backend could not complete the groups that it holds.
    """

    def __init__(
        self,
        backend: AddressBackend,
        *,
        settings: AddressSettings,
        listed: Callable[[], Awaitable[list[IpAddress]]],
        fixed: Callable[[], frozenset[IpAddress]],
        tell: Callable[[Input], Awaitable[None]],
        packets: ClientPackets | None = None,
        pinned: tuple[IpAddress, ...] = (),
        counts: Counts | None = None,
        flows_written: Callable[[list[IpAddress]], Awaitable[None]] | None = None,
        is_in_one_place: bool = False,
        guards: MoveGuards | None = None,
        keep: Callable[[Repair], Awaitable[None]] | None = None,
        companions: Mapping[IpAddress, Sequence[IpAddress]] | None = None,
        next_hops: NextHops | None = None,
        exports_routes: Callable[[], bool] | None = None,
        link: FilteredLink | None = None,
        problems: Callable[[], list[str]] = list,
        route_generations: int = 0,
    ) -> None:
        self._route_generations = route_generations
        self._problems = problems
        self._link = link
        self._next_hops = next_hops
        self._exports_routes = exports_routes
        self._keep = keep or _poll
        self._companions = companions or {}
        self._missing: set[IpAddress] = set()
        self._guards = guards
        self._is_in_one_place = is_in_one_place
        self._flows_written = flows_written
        self._counts = counts or Counts()
        self._pinned = pinned
        self._backend = backend
        self._packets = packets
        self._settings = settings
        self._listed = listed
        self._fixed = fixed
        self._tell = tell
        self._wanted: dict[IpAddress, AddressEffect] = {}
        self._busy: dict[IpAddress, None] = {}
        self._held: dict[IpAddress, TakeAddress] = {}
        self._announcing: dict[IpAddress, trio.CancelScope] = {}
        self._changed = trio.Event()

    def submit(self, effect: AddressEffect) -> None:
        """Queue an effect, replacing any pending one for the same address. Never blocks."""
        if isinstance(effect, ListenForClients):
            if self._packets is not None:
                self._packets.listen(effect)
        elif isinstance(effect, ProveAddress):
            if self._next_hops is not None:
                self._next_hops.proven(effect.address)
        else:
            self._wanted[effect.address] = effect
            self._changed.set()

    async def run(self) -> None:
        """Report the service addresses already on the host, then apply effects until cancelled."""
        found = {placed.address: placed.counter for placed in await self._find_present()}
        for address, counter in found.items():
            # The same epoch that the core assigns to an address that it did not add.
            self._held[address] = TakeAddress(address=address, epoch=Epoch(max(counter, 1), _EARLIER_BOOT))
            if self._guards is not None:
                for each in self._settings.members(address):
                    self._guards.address_found(each)
        async with trio.open_nursery() as nursery:
            for address in found:
                self._follow(address, nursery)
            await self._tell(
                AddressesThere(
                    addresses=tuple(found),
                    counters=tuple(found.values()),
                    pinned=self._pinned,
                    is_in_one_place=self._is_in_one_place,
                    can_probe=self._packets is not None,
                    route_generations=self._route_generations,
                )
            )
            if self._packets is not None:
                nursery.start_soon(self._packets.run)
            if self._link is not None:
                nursery.start_soon(self._link.run)
            nursery.start_soon(self._keep, self._repair)
            while True:
                for address in [each for each in self._wanted if each not in self._busy]:
                    self._busy[address] = None
                    nursery.start_soon(self._work, address, nursery)
                await self._changed.wait()
                self._changed = trio.Event()

    def _follow(self, address: IpAddress, nursery: trio.Nursery) -> None:
        """Start what decides whether the address's inner traffic may come here too."""
        if self._next_hops is not None:
            self._next_hops.taken(address, nursery)
        if self._exports_routes is not None:
            nursery.start_soon(self._report_routing, self._exports_routes)

    async def _report_routing(self, check: Callable[[], bool]) -> None:
        await self._tell(RoutesExported(are_exported=await trio.to_thread.run_sync(check)))

    async def _find_present(self) -> tuple[PlacedAddress, ...]:
        """Find the service addresses left by an earlier instance, or added when the host booted."""
        try:
            fixed = self._fixed()
            candidates = [each for each in await self._listed() if self._settings.is_elected(each)]
            return await self._backend.there(each for each in candidates if each not in fixed)
        except GossipsaError:
            # An address missed here is found when it is next taken.
            return ()

    def announce_again(self) -> None:
        """Take the held addresses again, which announces them."""
        for address in self._held.keys() - self._busy.keys() - self._wanted.keys():
            self.submit(self._held[address])

    async def _repair(self) -> Repaired:
        """Take again the held addresses that the host has lost. The next call sees whether they are back."""
        held = self._held.copy()
        there = await self._present(held)
        restored = len(self._missing & there)
        self._missing = {each for each in held.keys() - there if self._held.get(each) is held[each]}
        for address in self._missing.difference(self._busy, self._wanted):
            logger.debug("service address %s is gone from this host; adding it again", address)
            self.submit(held[address])
        # The backend's `there` has already tried to restore these.
        complete = (each for each in there if not (self._next_hops and self._next_hops.is_held_back(each)))
        companions = {each for address in complete for each in self._companions.get(address, ())}
        lacking = self._missing | (companions - await self._present(companions))
        problems = [f"cannot add {', '.join(sorted(map(str, lacking)))}"] if lacking else []
        return Repaired(restored, "; ".join((*problems, *self._problems())))

    async def _present(self, addresses: Collection[IpAddress]) -> set[IpAddress]:
        return {placed.address for placed in await self._backend.there(addresses)} if addresses else set()

    async def _work(self, address: IpAddress, nursery: trio.Nursery) -> None:
        while address in self._wanted:
            effect = self._wanted.pop(address)
            announcing = self._announcing.pop(address, None)
            if announcing is not None:
                announcing.cancel()
            try:
                if isinstance(effect, TakeAddress):
                    await self._prepare(effect)
                    await self._backend.take(address, effect.epoch)
                    self._held[address] = effect
                    self._follow(address, nursery)
                    nursery.start_soon(self._announce, address)
                    answer: Input = AddressTaken(address=address)
                else:
                    self._held.pop(address, None)
                    if self._next_hops is not None:
                        self._next_hops.leaving(address)
                    await self._backend.leave(address)
                    answer = AddressLeft(address=address)
            except GossipsaError as error:
                answer = AddressFailed(address=address, reason=str(error))
            if self._guards is not None and address not in self._held:
                for each in self._settings.members(address):
                    self._guards.address_left(each)
            await self._tell(answer)
        del self._busy[address]
        self._changed.set()

    async def _prepare(self, effect: TakeAddress) -> None:
        """Return once the host is ready for the traffic of an address's group. Raises GossipsaError."""
        members = self._settings.members(effect.address)
        if self._link is not None and effect.address not in self._held:
            await self._link.check(effect.address, is_unclaimed=effect.is_unclaimed)
        if self._flows_written is not None:
            await self._flows_written(list(members))
        if self._guards is not None:
            await self._guards.address_arrives(*members)

    async def _announce(self, address: IpAddress) -> None:
        """Repeat the announcement of a newly taken address, on the backend's schedule."""
        with trio.CancelScope() as scope:
            self._announcing[address] = scope
            started_s = trio.current_time()
            for after_s in self._backend.announced_after_s:
                await trio.sleep_until(started_s + after_s)
                try:
                    await self._backend.announce(address)
                except GossipsaError as error:
                    self._counts.unsent(Count.ANNOUNCEMENTS_UNSENT, f"the neighbours of {address}", error)


async def _poll(repair: Repair) -> None:
    while True:
        await trio.sleep(LOOK_INTERVAL_S)
        with suppress(GossipsaError):
            await repair()
