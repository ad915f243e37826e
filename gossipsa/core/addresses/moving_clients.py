"""Looks up the clients that are between two owners, in the state that the failover components share."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Protocol

from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.departure_table import DepartureTable
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import IkeSpis


class Moves(Protocol):
    """The queries of `MovingClients`. The simulator also runs service addresses without any clients."""

    def awaited(self) -> Iterable[tuple[IpAddress, tuple[GatewayInstance, ...], int]]: ...

    def sought_spis(self, spis: IkeSpis) -> tuple[int, ...]: ...

    def lacks_any(self, address: IpAddress, former: GatewayName) -> bool: ...

    def has_departures(self, address: IpAddress) -> bool: ...


class MovingClients:
    """A read-only view of the takeovers, imports and departures."""

    def __init__(
        self,
        *,
        contexts: ClientContexts,
        store: RecordStore,
        replicator: Replicator,
        departures: DepartureTable,
    ) -> None:
        self._contexts = contexts
        self._store = store
        self._replicator = replicator
        self._departures = departures

    def awaited(self) -> Iterator[tuple[IpAddress, tuple[GatewayInstance, ...], int]]:
        """Yield the clients that await a takeover, in groups: gateway address, replicas, number of clients.

        Clients that have been held are left out, because their takeover has already failed once.
        """
        begun = {
            context.client: context.attempt.held_until_ns is None for context in self._contexts.takeovers()
        }
        begun |= dict.fromkeys(self._contexts.deferred, True)
        clients = [client for client, is_untried in begun.items() if is_untried]
        copies = [kept for kept in map(self._store.peek, clients) if kept is not None]
        peek = self._store.peek
        copies += [
            kept
            for name, unbegun in self._contexts.unbegun.items()
            for client in unbegun
            if client not in begun and (kept := peek(client)) is not None and kept.owner == name
        ]
        # Records share these two objects. Comparing them by value would dominate the run time.
        keys = [(id(kept.address), id(kept.replicas)) for kept in copies]
        alike = dict(zip(keys, copies, strict=True))
        for key, count in Counter(keys).items():
            # mark: address-waits-for-copies
            yield alike[key].address, alike[key].replicas, count

    def sought_spis(self, spis: IkeSpis) -> tuple[int, ...]:
        """Return the inbound SPIs of an IKE_SA's client, if it has yet to answer this gateway."""
        ours = self._contexts.ours(self._replicator.index.with_ike_sa(spis))
        if ours is None:
            return tuple(
                spi for each in self._contexts.listening_on(spis) for spi in each.attempt.inbound_spis
            )
        return tuple(each.inbound_spi for each in ours.record.state.children if ours.owned.is_presumed)

    def lacks_any(self, address: IpAddress, former: GatewayName) -> bool:
        """True if a client of a service address is not imported, or not even taken over from `former`."""
        copies = filter(None, map(self._store.peek, self._store.clients_of(former)))
        owned = self._replicator.index.at(address)
        return any(kept.address == address for kept in copies) or any(map(self._contexts.is_lacking, owned))

    def has_departures(self, address: IpAddress) -> bool:
        """True if former clients of an address are not known to be in another IKE daemon."""
        return self._departures.has_any_at(address)
