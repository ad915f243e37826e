"""Tells the failover code which gateway serves the clients of a service address."""

from collections.abc import Callable, Container

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.paths import PathProbes
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.states import OURS, AddressState
from gossipsa.core.failover.takeover.dead_gateways import IkeVerdict
from gossipsa.core.model.address_messages import HoldReason
from gossipsa.core.model.members import is_running
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress

_CONTESTED_NS = 1_000_000_000
"""How long a claim counts if its sender has not been seen alive yet."""
_ADVERTISED_NS = 500_000_000
"""A gateway that returns from a partition has advertised its addresses within this time."""


class AddressPlaces(AddressComponent):
    """A read-only view of the address table that implements `advertised_addresses.Places`.

    Args:
        can_take: True if we could take an address now.
        entropy: returns that many unpredictable bytes.

    Attributes:
        paths: probes the paths from the addresses on this host to their clients.
        is_in_one_place: as the driver reported in `AddressesThere`.
        has_predecessor: the IKE daemon was serving before this instance started.
        are_routes_exported: as the driver reported in `RoutesExported`.
        trapped: as the driver reported in `TrapsConfigured`.
    """

    def __init__(
        self,
        shared: AddressDependencies,
        *,
        priority: AddressPriority,
        can_take: Callable[[ServiceAddress], bool],
        entropy: Callable[[int], bytes],
    ) -> None:
        super().__init__(shared)
        self._priority = priority
        self._can_take = can_take
        self._now_ns = 0
        self._unheard_until_ns: dict[GatewayName, int] = {}
        self._all_unheard_until_ns = 0
        self.is_in_one_place = False
        self.has_predecessor = False
        self.route_generations = 0
        self.are_routes_exported = False
        self.trapped: Container[IpAddress] = ()
        self.paths = PathProbes(
            is_here=self.is_held_alone,
            is_nowhere_else=self._are_all_reachable,
            moves=shared.moves,
            entropy=entropy,
        )

    def advance(self, now_ns: int) -> None:
        """Set the current time."""
        self._now_ns = now_ns
        self.paths.advance(now_ns)

    def is_here(self, address: IpAddress) -> bool:
        """True if the address is on this host."""
        known = self._known.get(address)
        return known is not None and known.state is AddressState.HELD

    def was_here_at(self, address: IpAddress, at_ns: int) -> bool:
        """True if the address has been on this host ever since that time."""
        return self.is_here(address) and self._known[address].since_ns <= at_ns

    def has_left(self, address: IpAddress) -> bool:
        """True if our clients of an address are to be released.

        A successor must have advertised it, because that may never learn that the address was passed on.
        """
        known = self._known.get(address)
        if known is None:
            return True
        is_passed = known.state is AddressState.YIELDED and known.passed_to and not known.is_cut_off
        if is_passed and any(each in self.trapped for each in self._settings.members(address)):
            # The successor waits for the release before it adds the address.
            return True
        return known.state not in OURS and any(map(self._peers.is_live, known.claims))

    def is_proven(self, address: IpAddress) -> bool:
        """True if we hold the address, and know that clients' packets for it arrive here."""
        return self.is_here(address) and self._known[address].is_proven and not self._uplink.is_down

    def is_used(self, address: IpAddress) -> bool:
        """True if a client of the address has connected to us, or has confirmed us."""
        return self._clients.is_used(address)

    def has_proof(self, address: IpAddress) -> bool:
        """True if a client's packet has just arrived at a held address, or no other gateway can have it."""
        return self.is_held_alone(address) and (
            self._known[address].reason is HoldReason.PASSED
            or any(map(self.is_reached, self._settings.members(address)))
            or (bool(self._standbys.able(address)) and self._are_all_reachable(address))
        )

    def may_serve_unheard(self, address: IpAddress) -> bool:
        """True if the address's clients may be served before any of them has sent a packet (rule R14).

        Without proof, this gateway may be the one that is cut off. Exported client routes would then draw
        traffic away from the owner.
        """
        if not self.is_in_one_place or not self.is_held_alone(address):
            return False
        return self._known[address].is_proven or not self.are_routes_exported

    def route_floor(self, address: IpAddress) -> int:
        """The generation with which a new client's routes beat those of all earlier holders of its address.

        Each move adds two, because a reinstallation raises a client's generation too. An eighth of the
        generations is left for the clients' own moves.
        """
        if not self.is_here(address) or (self.is_in_one_place and not self.are_routes_exported):
            return 0
        return min(2 * self._known[address].epoch.counter - 1, self.route_generations * 7 // 8)

    def group_of(self, address: IpAddress) -> tuple[IpAddress, ...]:
        return self._settings.members(address)

    def answering(self) -> set[IpAddress]:
        """Return the addresses whose holder is out of the mesh's reach, but answers our liveness probes."""
        return {
            each.address
            for each in self._known
            if each.state not in OURS
            and each.liveness is not None
            and each.liveness.verdict(round_trip_ns=0, now_ns=self._now_ns) is IkeVerdict.ANSWERS
        }

    def gateway_returned(self, name: GatewayName, *, now_ns: int) -> None:
        self._unheard_until_ns[name] = now_ns + _ADVERTISED_NS

    def stalled(self) -> None:
        """Distrust what was known before a stall. Any gateway may have taken an address meanwhile."""
        self._all_unheard_until_ns = self._now_ns + _ADVERTISED_NS
        # mark: packets-from-a-stall-ignored
        self.paths.stalled()

    def has_missing_standby(self, address: IpAddress) -> bool:
        """True if a gateway may hold the address unnoticed: it is suspected or dead, or we have just met."""
        if self._now_ns < self._all_unheard_until_ns:
            return True
        peers, unheard = self._peers, self._unheard_until_ns
        known = (name for name in self._standbys.able(address) if peers.instance(name) is not None)
        return not all(
            (peers.is_alive(name) and self._now_ns >= unheard.get(name, 0)) or peers.has_left(name)
            for name in known
        )

    def is_reached(self, address: IpAddress) -> bool:
        """True if only this gateway holds the address, and a client's packet has just arrived there."""
        return self.paths.was_open(address, within_ns=0) and self.is_held_alone(address)

    def is_held_alone(self, address: IpAddress) -> bool:
        """True if the address is on this host and no other gateway claims it.

        With two holders, a response to us might reach the other, which would delete the client's IKE_SA. One
        of the two is about to give the address up.
        """
        if not self.is_here(address):
            return False
        known = self._known[address]
        recent_ns = self._now_ns - _CONTESTED_NS
        if self.is_in_one_place and known.reason is HoldReason.TAKEN:
            # The election has overruled the earlier claims, and our announcement has displaced their senders.
            recent_ns = max(recent_ns, known.since_ns)
        return not any(
            # mark: address-has-two-holders
            self._peers.is_live(name) or known.heard_ns[name] > recent_ns
            for name in known.claims
        )

    def _are_all_reachable(self, address: IpAddress) -> bool:
        """True if all possible holders are reachable, so that a second holder would have advertised itself.

        An instance that inherited the address from its predecessor cannot know which gateways are missing.
        """
        known = self._known[address]
        if known.reason is HoldReason.FOUND and (known.was_left_here or self.has_predecessor):
            # mark: inherited-address-needs-path
            return False
        return all(map(self._peers.is_alive, self._standbys.able(address)))

    def is_served_here(self, address: IpAddress) -> bool:
        """True if we hold the address or are about to, and should therefore take its clients over."""
        known = self._known.get(address)
        if known is None:
            return False
        is_next = known.is_dead and self._can_take(known) and self._priority.is_first(known)
        return known.state in OURS or (known.state in (AddressState.WATCHED, AddressState.ASKED) and is_next)

    def is_served_elsewhere(self, address: IpAddress) -> bool:
        """True if another live gateway holds the address, or would take it."""
        known = self._known.get(address)
        if known is None or self.is_served_here(address):
            return False
        others = (known.rival, *known.claims, *self._priority.standbys_of(known))
        return any(name and name != self._me.gateway and self._peers.is_live(name) for name in others)

    def other_holder(self, address: IpAddress) -> GatewayInstance | None:
        """The live instance that advertises an address which we do not hold."""
        known = self._known.get(address)
        if known is None or known.state in OURS or (name := known.holder) is None:
            return None
        holder = GatewayInstance(name, known.claims[name].epoch.boot)
        return holder if is_running(self._peers, holder) else None

    def could_be_here(self, address: IpAddress) -> bool:
        """True for a service address that we would take if its holder died."""
        return address in self._known and self._settings.can_hold(address)

    def is_service_address(self, address: IpAddress) -> bool:
        """True for a service address of any gateway."""
        return address in self._known

    def moves_with_clients(self, address: IpAddress) -> bool:
        """True if the address's clients need no individual switchover.

        Either we hold the address and it has a standby, or we are passing it on, or another gateway holds it
        and our clients are queued for their release.
        """
        known = self._known.get(address)
        if known is not None and known.state is not AddressState.HELD:
            # A client that followed a redirect would be parted from its address for good.
            return bool(self._standbys.able(address))
        return self.is_here(address) and bool(self._standbys.order(address))

    def can_hold(self, name: GatewayName, address: IpAddress) -> bool:
        """False for a service address that another gateway could not take. True for any other address."""
        return address not in self._known or name in self._standbys.able(address)

    def first_standby(self, address: IpAddress) -> GatewayName | None:
        """The gateway that would get a service address if this one died; None if it would not move."""
        return next(iter(self._standbys.order(address)), None) if self.is_here(address) else None
