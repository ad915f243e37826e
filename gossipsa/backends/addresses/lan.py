"""Address groups on shared LANs: adds their addresses and routes, and announces them by ARP or NDP.

A group's first address is added first and removed last, so it shows whether the host holds the group. Only
its failure fails a takeover. The rest is placed as far as possible, and `there` keeps trying.
"""

import errno
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_network

import trio

from gossipsa.backends.addresses.devices import HostDevices, device_name, has_device
from gossipsa.backends.addresses.group_routes import GROUP_PROTOCOL, GroupRoutes
from gossipsa.backends.addresses.groups import AddressGroup, GroupRoute, Member
from gossipsa.backends.addresses.host import (
    METRIC_FIRST,
    HostAddresses,
    PlacedAddress,
    interface_index,
    is_floating,
)
from gossipsa.backends.netlink.addresses import AddressEntry
from gossipsa.errors import KernelError
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch, IpAddress


class LanBackend:
    """The `AddressBackend` for `by = "lan"`. Its coroutines raise KernelError.

    Args:
        interface: for addresses without a group; empty to use the one whose network contains the address.
        groups: by their first address.
        protocol: the routing protocol number of the groups' routes.

    Attributes:
        held_back: the groups whose next hops are not to be added yet.
    """

    announced_after_s: tuple[float, ...] = (0.1, 0.3, 1.0, 3.0, 10.0)
    """Announcements can be lost, and the previous host may still refresh the neighbours' caches."""

    def __init__(
        self,
        host: HostAddresses,
        *,
        interface: str,
        groups: Mapping[IpAddress, AddressGroup] | None = None,
        protocol: int = GROUP_PROTOCOL,
    ) -> None:
        self.groups = groups or {}
        self.held_back: set[IpAddress] = set()
        self._host = host
        self._name = interface
        self._routes = GroupRoutes(host, protocol)
        self._devices: dict[Member, str] = {}
        """Where the addresses of held groups are. A network manager may remove their subnets for a while."""
        self._problems: dict[IpAddress, list[str]] = {}
        self._changing = trio.Lock()

    def problems(self) -> list[str]:
        """The errors of the last attempt to complete each held group."""
        return [
            each for first, found in self._problems.items() if first not in self.held_back for each in found
        ]

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        group = self._group(address)
        async with self._changing:
            host = await HostDevices.read(self._host.requests)
            try:
                await self._place(group.members[0], host, epoch)
            except KernelError:
                # Another gateway takes the address now, unless it was already here and has clients.
                if not host.placed(group.members[0]):
                    await self._remove(group)
                raise
            await self._complete(group, host, epoch, again=True)

    async def leave(self, address: IpAddress) -> None:
        async with self._changing:
            await self._remove(self._group(address))

    async def announce(self, address: IpAddress) -> None:
        errors = []
        for member in filter(self._devices.__contains__, self._group(address).members):
            try:
                self._host.neighbours.announce(member.address, interface_index(self._devices[member]))
            except KernelError as error:
                errors.append(error)
            await trio.lowlevel.checkpoint()
        if errors:
            raise errors[0]

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the candidates that the host has, and restore what their groups lack."""
        found = []
        async with self._changing:
            host = await HostDevices.read(self._host.requests)
            for group in map(self._group, candidates):
                if entries := host.placed(group.members[0]):
                    found.append(placed := PlacedAddress.of(entries[-1]))
                    self._devices[group.members[0]] = device_name(placed.interface)
                    await self._complete(group, host, Epoch(placed.counter, BootId(bytes(BOOT_ID_BYTES))))
        return tuple(found)

    async def missing(self, address: IpAddress) -> dict[int, IpAddress]:
        """Return, for each interface that lacks addresses of a group, the first of them."""
        host = await HostDevices.read(self._host.requests)
        found: dict[int, IpAddress] = {}
        for member in self._group(address).members:
            if not host.placed(member):
                with suppress(KernelError):
                    found.setdefault(interface_index(await host.device_of(member)), member.address)
        return found

    async def remove_leftovers(self, is_served: Callable[[IpAddress], bool]) -> None:
        """Remove the addresses and routes that were placed under an earlier configuration.

        Args:
            is_served: True for an address that the mesh assigns on its own, and not as part of a group.
        """
        async with self._changing:
            host = await HostDevices.read(self._host.requests)
            held = self._held(host)
            await self._routes.keep_only([route for each in held for route in _routes_of(each, host)])
            wanted = {entry for each in held for member in each.members for entry in host.placed(member)}
            for entry in host.addresses:
                if is_floating(entry.metric) and entry not in wanted and not is_served(entry.address):
                    await self._host.delete(entry)

    def _group(self, address: IpAddress) -> AddressGroup:
        return self.groups.get(address) or AddressGroup((Member.bare(address, self._name),))

    def _held(self, host: HostDevices) -> list[AddressGroup]:
        return [each for each in self.groups.values() if host.placed(each.members[0])]

    async def _place(self, member: Member, host: HostDevices, epoch: Epoch) -> None:
        known = self._devices.get(member, "")
        device = known if has_device(known) else await host.device_of(member)
        if not device:
            raise KernelError(
                f"{member.address} is not in the network of any interface; name its `dev` in a group, or "
                "set `[addresses] interface`",
                errno=errno.ENETUNREACH,
            )
        index = interface_index(device)
        await self._host.add(member.address, index, epoch, prefix_bits=member.prefix_bits)
        self._devices[member] = device
        self._host.neighbours.announce(member.address, index)

    async def _complete(
        self, group: AddressGroup, host: HostDevices, epoch: Epoch, *, again: bool = False
    ) -> None:
        """Add what follows the first address. With `again`, also announce what is already there."""
        first, *others = group.members
        problems = [
            f"{each.address} cannot leave this host, which has no other address in {each.network}; add one"
            for member in group.members
            for each in host.placed(member)
            if not _is_removable(each, member, host)
        ]
        for member in others:
            if entries := host.placed(member):
                self._devices[member] = device_name(entries[-1].interface)
            # An address on the first one's link cannot attract traffic unless the first one does.
            is_due = group.address not in self.held_back or member.device == self._devices[first]
            if again if entries else is_due:
                try:
                    await self._place(member, host, epoch)
                except KernelError as error:
                    problems.append(f"{member.address}: {error}")
        for route in _routes_of(group, host, self._devices):
            try:
                await self._routes.add(route)
            except KernelError as error:
                problems.append(str(error))
        self._problems[group.address] = problems

    async def _remove(self, group: AddressGroup) -> None:
        host = await HostDevices.read(self._host.requests)
        self._problems.pop(group.address, None)
        if any(_routes_of(group, host, self._devices)):
            # Another group may need the same route.
            others = (each for each in self._held(host) if each != group)
            await self._routes.keep_only([route for each in others for route in _routes_of(each, host)])
        for member in reversed(group.members):
            self._devices.pop(member, None)
            for entry in host.placed(member):
                if _is_removable(entry, member, host):
                    await self._host.delete(entry)


def _is_removable(entry: AddressEntry, member: Member, host: HostDevices) -> bool:
    """False for an address of the host's own configuration, if the host would lose its subnet with it."""
    is_ours = is_floating(entry.metric) or entry.prefix_bits in (
        member.prefix_bits,
        entry.address.max_prefixlen,
    )
    return is_ours or bool(host.carrying(ip_network(entry.address)))


def _routes_of(
    group: AddressGroup, host: HostDevices, devices: Mapping[Member, str] | None = None
) -> Iterator[GroupRoute]:
    """The routes to a group's IPv6 subnets, and its configured routes.

    The kernel would not delete its own route to an IPv6 subnet in which the host has another address.
    """
    for member in group.members:
        if member.address.version == 6 and member.prefix_bits < 128:
            placed = (device_name(each.interface) for each in host.placed(member))
            if device := next(placed, (devices or {}).get(member)):
                yield GroupRoute(member.network, device=device, metric=METRIC_FIRST)
    yield from group.routes
