"""What the store and the lane ledger report at once, because prepared takeovers depend on it (rule R12)."""

from typing import Protocol

from gossipsa.identifiers import ClientId


class CopyObserver(Protocol):
    """`core/clients/notification_router.py` implements it."""

    def copy_changed(self, client: ClientId) -> None:
        """A copy is stored, removed or found unfit, or gets a rival or a higher ceiling."""

    def copy_amended(self, client: ClientId) -> None:
        """A copy's replicas change, or the message ID of the gateway's next request."""

    def counters_changed(self, client: ClientId) -> None:
        """A copy may have new counters."""

    def losing_lanes(self, client: ClientId) -> None:
        """Lanes or numbers of a client's keys are about to be given up."""
