"""An index from a key that clients may share (peer, virtual IP, IKE_SA) to client IDs."""

from collections.abc import Hashable, Iterable, KeysView

from gossipsa.identifiers import ClientId


class ClientIndex[K: Hashable]:
    """A multimap from keys to clients, updated by the class that holds the records.

    Even an IKE_SA can belong to two clients, because a gateway that finds an IKE_SA without a record gives it
    a new client ID. Removing either client leaves the other in the index.
    """

    def __init__(self) -> None:
        self._clients: dict[K, tuple[ClientId, ...]] = {}
        self._shared: dict[K, None] = {}

    def replace(self, client: ClientId, before: tuple[K, ...], after: tuple[K, ...]) -> None:
        """Change a client's keys from `before` to `after`. Neither may contain duplicates."""
        if before == after:
            return
        for key in before:
            sharing = self._clients.pop(key, ())
            if sharing != (client,) and (others := tuple(each for each in sharing if each != client)):
                self._clients[key] = others
            if len(sharing) > 1 and len(self.of(key)) < 2:
                del self._shared[key]
        for key in after:
            if others := self._clients.get(key, ()):
                self._shared[key] = None
            self._clients[key] = (*others, client)

    def of(self, key: K) -> tuple[ClientId, ...]:
        """Return the clients with this key, in insertion order."""
        return self._clients.get(key, ())

    def keys(self) -> KeysView[K]:
        """Return a live view of the keys that some client has."""
        return self._clients.keys()

    def shared_keys(self) -> list[K]:
        """Return the keys that several clients have."""
        return list(self._shared)

    def latest(self, key: K) -> ClientId | None:
        """Return the client most recently added under this key."""
        clients = self._clients.get(key)
        return clients[-1] if clients else None

    def with_any(self, keys: Iterable[K]) -> tuple[ClientId, ...]:
        """Return the clients with any of these keys, without duplicates."""
        clients: tuple[ClientId, ...] = ()
        for key in keys:
            clients += self._clients.get(key, ())
        return clients if len(clients) < 2 else tuple(dict.fromkeys(clients))
