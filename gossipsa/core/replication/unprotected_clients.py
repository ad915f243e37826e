"""Tracks the owned clients that no gateway could take over, with reasons and changes."""

from collections import Counter
from collections.abc import Mapping

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import ClientId


class UnprotectedClients:
    """The clients that every replica and every substitute has refused.

    Attributes:
        changes: how often a client has entered or left this set.
    """

    def __init__(self) -> None:
        self._obstacles: dict[ClientId, IneligibleReason] = {}
        self._counts: Counter[IneligibleReason] = Counter()
        self._news: dict[ClientId, bool] = {}
        """Changes since the last `take_news`: True if a client became unprotected, False for the reverse."""
        self.changes = 0

    def __len__(self) -> int:
        return len(self._obstacles)

    def __contains__(self, client: object) -> bool:
        return client in self._obstacles

    @property
    def counts(self) -> Mapping[IneligibleReason, int]:
        """The number of unprotected clients per reason."""
        return self._counts

    @property
    def has_news(self) -> bool:
        return bool(self._news)

    def note(self, client: ClientId, obstacle: IneligibleReason | None) -> None:
        """Set why a client cannot fail over. None means that it can, or that this is not known yet."""
        known = self._obstacles.get(client)
        if known is obstacle:
            return
        self._uncount(client)
        if obstacle is not None:
            self._obstacles[client] = obstacle
            self._counts[obstacle] += 1
        if known is None or obstacle is None:
            self._turn(client, is_unprotected=obstacle is not None)

    def forget(self, client: ClientId) -> None:
        """Remove a client that is no longer ours, without reporting a change."""
        self._uncount(client)
        self._news.pop(client, None)

    def take_news(self) -> tuple[dict[IneligibleReason, list[ClientId]], list[ClientId]]:
        """Return the clients that became unprotected since the last call, by reason, and those that
        recovered.
        """
        news, self._news = self._news, {}
        stuck: dict[IneligibleReason, list[ClientId]] = {}
        for client, is_unprotected in news.items():
            if is_unprotected:
                stuck.setdefault(self._obstacles[client], []).append(client)
        return stuck, [client for client, is_unprotected in news.items() if not is_unprotected]

    def _turn(self, client: ClientId, *, is_unprotected: bool) -> None:
        """Record a change. Two opposite changes cancel out."""
        self.changes += 1
        if self._news.pop(client, None) is None:
            self._news[client] = is_unprotected

    def _uncount(self, client: ClientId) -> None:
        known = self._obstacles.pop(client, None)
        if known is not None:
            self._counts[known] -= 1
            if not self._counts[known]:
                del self._counts[known]
