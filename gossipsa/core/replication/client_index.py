"""Clients by something that they go by, and may share: a peer, a virtual address, an IKE_SA."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Generic, TypeVar

from gossipsa.identifiers import ClientId

K = TypeVar("K", bound=Hashable)


class ClientIndex(Generic[K]):
    """Kept up to date by whoever keeps the records.

    Even an IKE_SA may be that of two clients: a gateway that finds one without its record gives it a new id.
    Whichever of them goes, the other one is still found.
    """

    def __init__(self) -> None:
        self._clients: dict[K, tuple[ClientId, ...]] = {}

    def replace(self, client: ClientId, before: tuple[K, ...], after: tuple[K, ...]) -> None:
        """A client has other keys, each of them once."""
        if before == after:
            return
        for key in before:
            sharing = self._clients.pop(key, ())
            if sharing != (client,) and (others := tuple(each for each in sharing if each != client)):
                self._clients[key] = others
        for key in after:
            self._clients[key] = (*self._clients.get(key, ()), client)

    def of(self, key: K) -> tuple[ClientId, ...]:
        """The clients that have a key, in the order in which they got it."""
        return self._clients.get(key, ())

    def latest(self, key: K) -> ClientId | None:
        """The client that got a key last."""
        clients = self._clients.get(key)
        return clients[-1] if clients else None

    def with_any(self, keys: Iterable[K]) -> tuple[ClientId, ...]:
        """The clients that have one of these keys, each once."""
        clients: tuple[ClientId, ...] = ()
        for key in keys:
            clients += self._clients.get(key, ())
        return clients if len(clients) < 2 else tuple(dict.fromkeys(clients))
