"""Advertises this gateway's service addresses to the mesh, and places their clients' copies."""

from collections.abc import Iterator

from gossipsa.core.addresses.address import NO_EPOCH, ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.paths import PathProbes
from gossipsa.core.addresses.reachability import Reachability
from gossipsa.core.addresses.served_clients import Copies
from gossipsa.core.addresses.states import AddressState
from gossipsa.core.failover.virtual_ips.unused_routes import SETTLING_NS
from gossipsa.core.model.address_messages import (
    ADDRESSES_MAX,
    AddressClaim,
    AddressNetwork,
    HoldReason,
    TellAddresses,
)
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress

_S = 1_000_000_000
_ANSWER_NS = _S // 2
"""A reachable client confirms a redirect within this time."""
_NAMES_MAX = 8_192
"""How many standbys one message names, so that it fits into a frame even with the longest names."""


class Advertisements(AddressComponent):
    """Collects the gateways that need an advertisement, and sends it at the end of a run of the core."""

    def __init__(
        self,
        shared: AddressDependencies,
        *,
        copies: Copies,
        paths: PathProbes,
        reachability: Reachability,
    ) -> None:
        super().__init__(shared)
        self._copies = copies
        self._reachability = reachability
        self._paths = paths
        self._postponed_ns: dict[GatewayName, int] = {}
        """By gateway, until when its message waits for a client's answer."""
        self._recipients: dict[GatewayName, None] = {}
        self._has_changed = False
        self._turn = 0
        """Round-robin index of the live gateway that gets the periodic repeat."""

    def changed(self) -> None:
        """Queue an advertisement to all live gateways."""
        self._has_changed = True

    def tell(self, name: GatewayName) -> None:
        """Queue an advertisement to one gateway."""
        self._recipients[name] = None

    def review(self) -> None:
        """Repeat the advertisement to one gateway, or to all if standbys changed. Call once a second."""
        live = self._peers.live()
        if live:
            # Without repeats, one lost message could leave an address with two holders forever.
            self._turn = (self._turn + 1) % len(live)
            self.tell(live[self._turn])
        # mark: standby-list-changed
        if self._standbys.has_changed(known.address for known in self._known.held()):
            self.changed()

    def place_copies(self) -> None:
        """Place the copies of each address's clients on its standbys, in priority order.

        For an address that has left this gateway, place them on its new holder.
        """
        places: dict[IpAddress, tuple[GatewayInstance, ...]] = {}
        for known in self._known:
            if known.state is AddressState.HELD:
                names = self._standbys.order(known.address)
            elif known.epoch != NO_EPOCH and (name := known.holder or known.passed_to) is not None:
                names = (name,)
            else:
                continue
            instances = tuple(instance for instance in map(self._peers.instance, names) if instance)
            places.update(dict.fromkeys(self._settings.members(known.address), instances))
        self._copies.place_together(places)

    def next_deadline_ns(self) -> int | None:
        return min(self._postponed_ns.values(), default=None)

    def send(self, *, now_ns: int) -> None:
        """Send the queued advertisements."""
        if self._has_changed:
            self._has_changed = False
            self._recipients.update(dict.fromkeys(self._peers.live()))
            self.place_copies()
        if not self._recipients:
            return
        waiting, self._postponed_ns = self._postponed_ns, {}
        for name in self._rivals_awaiting_answers():
            until_ns = waiting.get(name, now_ns + _ANSWER_NS)
            if name in self._recipients and now_ns < until_ns:
                # mark: address-failback-postponed
                self._postponed_ns[name] = until_ns
        names = [name for name in self._recipients if name not in self._postponed_ns]
        self._recipients = dict.fromkeys(self._postponed_ns)
        if not names:
            return
        message = self._advertisement(now_ns)
        for name in names:
            if name != self._me.gateway:
                self._outbox.send(name, message)

    def _rivals_awaiting_answers(self) -> Iterator[GatewayName]:
        """Yields the other holders of addresses at which our first redirect may be in flight.

        A former holder that returns keeps an address if we report it as unused. A client that confirms our
        redirect just after that report would move here and straight back, so the report waits for the answer.
        No further redirect is sent meanwhile: paths are closed while two live gateways hold an address.
        """
        for known in self._known.held():
            is_redirecting = any(
                self._paths.was_open(each, within_ns=_ANSWER_NS)
                for each in self._settings.members(known.address)
            )
            if is_redirecting and not self._clients.is_used(known.address):
                yield from known.claims

    def _advertisement(self, now_ns: int) -> TellAddresses:
        held, groups = self._known.held(), self._standbys.groups.advertised()
        claims = tuple(
            AddressClaim(
                address=known.address,
                epoch=known.epoch,
                reason=known.reason,
                held_s=(now_ns - known.since_ns) // _S,
                standbys=self._standbys.tell(known.address)[: _NAMES_MAX // len(held)],
                pinned=known.is_pinned,
                used=_may_have_clients(known, now_ns) or self._clients.is_used(known.address),
                probing=self._reachability.told(known, now_ns),
            )
            for known in held
        )
        return TellAddresses(
            held=claims[:ADDRESSES_MAX],
            more_held=claims[ADDRESSES_MAX:],
            groups=groups[:ADDRESSES_MAX],
            more_groups=groups[ADDRESSES_MAX:],
            homes=self._settings.own,
            takes=tuple(
                AddressNetwork(address=network.network_address, prefix_bits=network.prefixlen)
                for network in self._settings.takes
            ),
        )


def _may_have_clients(known: ServiceAddress, now_ns: int) -> bool:
    """True while clients that our previous instance served at the address may still be found."""
    return known.reason is HoldReason.FOUND and known.was_left_here and now_ns - known.since_ns < SETTLING_NS
