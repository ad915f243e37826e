"""Chooses the target when a service address moves for a drain, for failback, or to follow lost clients."""

from collections.abc import Container

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.model.members import drops_traffic
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress

_FAILBACKS_COUNTED_MAX = 6
"""Each failback doubles the time for which the home gateway must be healthy, up to this many times."""
_LOST_NS = 5_000_000_000
"""How long an address may follow lost clients. After that, their replicas start to redirect them."""
_ARRIVING_NS = 120_000_000_000
"""How long after its arrival an address waits for pending takeovers before it may move without them."""
_INCOMPLETE_NS = 5_000_000_000
"""How long a standby must be the better holder. Gateways notice a shared fault at different times."""
_JOINING_NS = 1_000_000_000
"""A gateway that joins has by then checked its first copies, or reported that it cannot."""


class PlannedPasses(AddressComponent):
    """Selects targets for planned moves. A target needs the copies of the address's clients."""

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self._alive_since_ns: dict[GatewayName, int] = {}
        self._joined: dict[GatewayName, tuple[GatewayInstance | None, int]] = {}
        """Each live instance, and from when it may be a target."""
        self._better: dict[IpAddress, tuple[GatewayName, int]] = {}
        """By group: the standby that is the better place, and since when."""

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self._alive_since_ns[name] = now_ns
        if (instance := self._peers.instance(name)) != self._joined.get(name, (None, 0))[0]:
            self._joined[name] = instance, now_ns + _JOINING_NS

    def gateway_lost(self, name: GatewayName) -> None:
        self._alive_since_ns.pop(name, None)
        self._joined.pop(name, None)

    def heir(
        self, known: ServiceAddress, now_ns: int, *, but: GatewayName | None = None
    ) -> GatewayName | None:
        """For a drain: the first standby that could serve all clients of the address now."""
        standbys = filter(self._peers.is_healthy_enough, self._standbys.order(known.address))
        return next(
            (name for name in standbys if name != but and self._could_serve_all(known, name, now_ns)), None
        )

    def farthest(
        self, known: ServiceAddress, now_ns: int, *, among: Container[GatewayName] | None = None
    ) -> GatewayName | None:
        """For an address that cannot be reached here: the standby that is least likely to share the fault."""
        unreached = self._standbys.unreached.get(known.address, ())
        well = (name for name in self._standbys.order(known.address) if not self._peers.faults(name))
        able = (name for name in well if _is_in(name, among) and self._could_serve_all(known, name, now_ns))
        return max(able, key=lambda name: (name not in unreached, self._peers.separation(name)), default=None)

    def refuge(
        self, known: ServiceAddress, *, among: Container[GatewayName] | None = None
    ) -> GatewayName | None:
        """For a gateway that cannot serve: the standby that could serve most clients of the address."""
        healthy = filter(self._peers.is_healthy_enough, self._standbys.order(known.address))
        standbys = [name for name in healthy if _is_in(name, among)]
        if not standbys:
            return None
        kept = self._clients.count((known.address,))[known.address].kept
        return max(standbys, key=kept.__getitem__)

    def keeper(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """The first standby with copies of clients that were just lost here, if no others use the address."""
        if not known.keepers or now_ns - known.lost_ns >= _LOST_NS or self._clients.has_any(known.address):
            return None
        return next((name for name in self._standbys.order(known.address) if name in known.keepers), None)

    def better_holder(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """For a group that is incomplete here: a standby that could place all of it."""
        groups, before = self._standbys.groups, self._better.pop(known.address, None)
        to = self.heir(known, now_ns) if known.address in groups.own else None
        # A standby that reports no such group may have the same obstacle.
        if to is None or not groups.has_group(to, known.address) or groups.obstacle(to, known.address):
            return None
        since_ns = max(before[1], known.since_ns) if before and before[0] == to else now_ns
        self._better[known.address] = (to, since_ns)
        return to if now_ns - since_ns >= _INCOMPLETE_NS else None

    def home(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """For failback: the address's home gateway, if it has long been healthy and no session is at risk."""
        home = self._standbys.homes().get(known.address)
        if not self._takeover.return_after_ns or home is None or known.address in self._settings.own:
            return None
        is_unfit = self._peers.faults(home) or self._standbys.groups.obstacle(home, known.address)
        if (is_unfit or drops_traffic(self._peers, home)) and home in self._alive_since_ns:
            self._alive_since_ns[home] = now_ns
        wait_ns = self._takeover.return_after_ns << min(known.failbacks, _FAILBACKS_COUNTED_MAX)
        well_since_ns = self._alive_since_ns.get(home)
        is_well = well_since_ns is not None and now_ns - well_since_ns >= wait_ns
        is_able = is_well and self._peers.takes_clients(home) and self._could_serve_all(known, home, now_ns)
        return home if is_able and not self._clients.awaits_keys(known.address) else None

    def _could_serve_all(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> bool:
        """True if the gateway has copies of all the address's clients, which only the holder can reach."""
        if name in self._joined and now_ns < self._joined[name][1]:
            return False
        if not self._clients.has_copies(known.address, name) or self._clients.has_unchecked(
            known.address, name
        ):
            return False
        is_overdue = now_ns - known.since_ns >= _ARRIVING_NS
        return is_overdue or self._clients.has_copies_of_awaited(known.address, name)


def _is_in(name: GatewayName, among: Container[GatewayName] | None) -> bool:
    return among is None or name in among
