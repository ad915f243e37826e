"""Clients with fewer acknowledged copies than wanted: how many they have, and since when no more."""

from __future__ import annotations

from collections.abc import Container

from gossipsa.identifiers import ClientId


class UnderReplicated:
    """Those who lack one or more.

    Args:
        wanted: copies of each client; with 0 nobody lacks any.
    """

    def __init__(self, *, wanted: int) -> None:
        self._wanted = wanted
        self._with_at_most: tuple[dict[ClientId, int], ...] = tuple({} for _ in range(max(wanted, 1)))
        """By number of copies: clients with so many or fewer, and since when, the oldest first."""

    def __len__(self) -> int:
        return len(self._with_at_most[-1])

    def __contains__(self, client: object) -> bool:
        return client in self._with_at_most[-1]

    @property
    def without_any(self) -> Container[ClientId]:
        """Clients that have no copy at all."""
        return self._with_at_most[0]

    @property
    def since_ns(self) -> int | None:
        """Since when the worst of them lacks any."""
        return next(iter(self._with_at_most[-1].values()), None)

    def note(self, client: ClientId, copies: int, *, now_ns: int) -> None:
        """A client has so many now."""
        for number, clients in enumerate(self._with_at_most):
            if copies <= number < self._wanted:
                clients.setdefault(client, now_ns)
            else:
                clients.pop(client, None)

    def forget(self, client: ClientId) -> None:
        """A client is not ours any more."""
        for clients in self._with_at_most:
            clients.pop(client, None)

    def by_copies(self) -> dict[int, tuple[int, int]]:
        """By number of copies: how many clients have just so many, and since when the worst of them has had
        no more."""
        found = {}
        fewer: dict[ClientId, int] = {}
        for number, clients in enumerate(self._with_at_most):
            if len(clients) > len(fewer):
                since_ns = next(since_ns for client, since_ns in clients.items() if client not in fewer)
                found[number] = (len(clients) - len(fewer), since_ns)
            fewer = clients
        return found
