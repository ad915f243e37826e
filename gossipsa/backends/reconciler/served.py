"""Tracks the traffic of the clients served here, so that work on another client never disturbs it.

A record can outlive its connection. The peer may have reconnected to this gateway under a new client ID while
the gateway is still taking over, or cleaning up, the old client with the same addresses.
"""

from collections.abc import Iterator

from gossipsa.backends.kernel.network_index import NetworkIndex
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import Scope
from gossipsa.backends.reconciler.scopes import Scopes
from gossipsa.backends.reconciler.traffic import Traffic
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class ServedTraffic:
    """The served clients, by their traffic."""

    def __init__(self, scopes: Scopes) -> None:
        self._scopes = scopes
        self._traffic: dict[ClientId, tuple[Traffic, ...]] = {}
        self._by_remote: NetworkIndex[ClientId] = NetworkIndex()
        self._in_scope: dict[tuple[Scope, Prefix], dict[ClientId, None]] = {}
        """Hundreds of route-based tunnels have the same remote network."""

    def __contains__(self, client: object) -> bool:
        return client in self._traffic

    def take(self, client: ClientId, state: ClientState, known: tuple[Traffic, ...] = ()) -> None:
        """Mark a client as served, replacing its previous traffic. The caller may know the new one."""
        if client in self._traffic:
            self.leave(client)
        self._traffic[client] = known or self._scopes.traffic(state)
        for each in self._traffic[client]:
            self._by_remote.add(each.remote, client)
            self._in_scope.setdefault((each.scope, each.remote), {})[client] = None

    def leave(self, client: ClientId) -> None:
        """Forget a client that is gone or being removed."""
        for key in {(each.scope, each.remote) for each in self._traffic.pop(client, ())}:
            self._by_remote.remove(key[1], client)
            del self._in_scope[key][client]
            if not self._in_scope[key]:
                del self._in_scope[key]

    def overlaps(self, traffic: tuple[Traffic, ...]) -> bool:
        """A quick test: if it is False, `users_of` finds no client."""
        return any(self._by_remote.overlapping(each.remote) for each in traffic)

    def users_of(self, traffic: Traffic, *, besides: ClientId | None) -> Iterator[ClientId]:
        """Yield the served clients, other than `besides`, that this traffic would displace."""
        for client in (
            self._by_remote.overlapping(traffic.remote)
            if traffic.policy is None
            else self._in_scope.get((traffic.scope, traffic.remote), ())
        ):
            if client != besides and any(map(traffic.displaces, self._traffic[client])):
                yield client

    def user_of(self, traffic: Traffic, *, besides: ClientId | None) -> ClientId | None:
        return next(self.users_of(traffic, besides=besides), None)
