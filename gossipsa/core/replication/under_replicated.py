"""Tracks the owned clients that have too few acknowledged copies, and since when."""

from collections.abc import Container

from gossipsa.identifiers import ClientId

_IN_FLIGHT_NS = 1_000_000_000
"""Longer than a healthy replica needs to acknowledge a change."""


class UnderReplicated:
    """The clients that lack at least one copy.

    Args:
        wanted: copies wanted per client. With 0, no client is under-replicated.
    """

    def __init__(self, *, wanted: int) -> None:
        self._wanted = wanted
        self.now_ns = 0
        """The time of the latest run of the core."""
        self._with_at_most: tuple[dict[ClientId, int], ...] = tuple({} for _ in range(max(wanted, 1)))
        """Entry n maps the clients with at most n copies to the time when that began, oldest first."""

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
        """Since when the longest-waiting client has been under-replicated."""
        return next(iter(self._with_at_most[-1].values()), None)

    def has_just_changed(self, client: ClientId) -> bool:
        """True if a client has been without a current copy for no longer than an update takes."""
        since_ns = self._with_at_most[0].get(client)
        return since_ns is not None and self.now_ns - since_ns < _IN_FLIGHT_NS

    def note(self, client: ClientId, copies: int, *, now_ns: int) -> None:
        """Set a client's current number of copies."""
        for number, clients in enumerate(self._with_at_most):
            if copies <= number < self._wanted:
                clients.setdefault(client, now_ns)
            else:
                clients.pop(client, None)

    def forget(self, client: ClientId) -> None:
        for clients in self._with_at_most:
            clients.pop(client, None)

    def by_copies(self) -> dict[int, tuple[int, int]]:
        """Map each number of copies to the count of clients with exactly that many, and their oldest time."""
        found = {}
        fewer: dict[ClientId, int] = {}
        for number, clients in enumerate(self._with_at_most):
            if len(clients) > len(fewer):
                since_ns = next(since_ns for client, since_ns in clients.items() if client not in fewer)
                found[number] = (len(clients) - len(fewer), since_ns)
            fewer = clients
        return found
