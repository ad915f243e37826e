"""Whose traffic this gateway carries now: none of it is touched for another client's sake.

A record may outlive its client's connection: the client has connected anew, under another id, perhaps to this
gateway, and here somebody still tries to take the old one over, or clears away what it left.
"""

from __future__ import annotations

from gossipsa.backends.install.client_parts import Pair, traffic_pairs
from gossipsa.backends.kernel.network_index import NetworkIndex
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class ServedClients:
    """What clients send and receive, as networks at both ends."""

    def __init__(self) -> None:
        self._pairs: dict[ClientId, tuple[Pair, ...]] = {}
        self._by_remote: NetworkIndex[ClientId] = NetworkIndex()

    def __contains__(self, client: object) -> bool:
        return client in self._pairs

    def take(self, client: ClientId, state: ClientState) -> None:
        """The client is served here, with these selectors and no others."""
        self.leave(client)
        self._pairs[client] = traffic_pairs(state)
        for remote, _ in self._pairs[client]:
            self._by_remote.add(remote, client)

    def leave(self, client: ClientId) -> None:
        """The client is gone, or being removed."""
        for remote, _ in self._pairs.pop(client, ()):
            self._by_remote.remove(remote, client)

    def user_of(self, pair: Pair, *, besides: ClientId) -> ClientId | None:
        """Another client, traffic of which lies between these networks."""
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
