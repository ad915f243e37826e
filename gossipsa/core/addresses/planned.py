"""Where an address that is here goes by plan: to a taker when this gateway is emptied, or has lost its
clients; or back home."""

from __future__ import annotations

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.identifiers import GatewayName

_RETURNS_COUNTED_MAX = 6
"""Each return doubles the time for which the home has to have been well, so often at most."""
_LOST_NS = 5_000_000_000
"""Later the replicas are about to call lost clients by redirects."""
_ARRIVING_NS = 120_000_000_000
"""So long after it came an address waits for clients that it would leave behind, at most."""


class PlannedPasses(AddressComponent):
    """Its clients go along, so whoever gets it has copies of all of them."""

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self._alive_since_ns: dict[GatewayName, int] = {}

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self._alive_since_ns[name] = now_ns

    def gateway_lost(self, name: GatewayName) -> None:
        self._alive_since_ns.pop(name, None)

    def heir(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """The first one that could take it now."""
        takers = self._takers.order(known.address)
        return next((name for name in takers if self._could_serve_all(known, name, now_ns)), None)

    def keeper(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """Who could go on with clients that were lost here, if nobody else is served at the address."""
        if not known.keepers or now_ns - known.lost_ns >= _LOST_NS or self._clients.has_any(known.address):
            return None
        return next((name for name in self._takers.order(known.address) if name in known.keepers), None)

    def home(self, known: ServiceAddress, now_ns: int) -> GatewayName | None:
        """Where it belongs, if that has been well for long enough."""
        home = self._takers.homes().get(known.address)
        if not self._takeover.return_after_ns or home is None or known.address in self._settings.own:
            return None
        wait_ns = self._takeover.return_after_ns << min(known.returns, _RETURNS_COUNTED_MAX)
        well_since_ns = self._alive_since_ns.get(home)
        is_well = well_since_ns is not None and now_ns - well_since_ns >= wait_ns
        is_able = is_well and self._peers.takes_clients(home) and self._could_serve_all(known, home, now_ns)
        return home if is_able else None

    def _could_serve_all(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> bool:
        """Only who has the address can call its clients, and only those of which it has a copy."""
        if not self._clients.has_copies(known.address, name):
            return False
        is_overdue = now_ns - known.since_ns >= _ARRIVING_NS
        return is_overdue or self._clients.has_copies_of_awaited(known.address, name)
