"""Tracks the traffic of the clients served here, so that work on another client never disturbs it.

A record can outlive its connection. The peer may have reconnected to this gateway under a new client ID while
the gateway is still taking over, or cleaning up, the old client with the same addresses.
"""

from __future__ import annotations

from gossipsa.backends.install.client_parts import Pair, traffic_pairs
from gossipsa.backends.kernel.network_index import NetworkIndex
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class ServedClients:
    """The served clients' traffic, as pairs of remote and local networks."""

    def __init__(self) -> None:
        self._pairs: dict[ClientId, tuple[Pair, ...]] = {}
        self._by_remote: NetworkIndex[ClientId] = NetworkIndex()

    def __contains__(self, client: object) -> bool:
        return client in self._pairs

    def take(self, client: ClientId, state: ClientState) -> None:
        """Mark a client as served, replacing its previous traffic selectors."""
        self.leave(client)
        self._pairs[client] = traffic_pairs(state)
        for remote, _ in self._pairs[client]:
            self._by_remote.add(remote, client)

    def leave(self, client: ClientId) -> None:
        """Forget a client that is gone or being removed."""
        for remote, _ in self._pairs.pop(client, ()):
            self._by_remote.remove(remote, client)

    def user_of(self, pair: Pair, *, besides: ClientId | None) -> ClientId | None:
        """Return a served client other than `besides` whose traffic overlaps `pair`, if there is one."""
        remote, local = pair
        for client in self._by_remote.overlapping(remote):
            if client != besides and any(
                remote.overlaps(its_remote) and _may_meet(local, its_local)
                for its_remote, its_local in self._pairs[client]
            ):
                return client
        return None


def _may_meet(first: Prefix | None, second: Prefix | None) -> bool:
    return first is None or second is None or first.overlaps(second)
