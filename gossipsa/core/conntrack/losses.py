"""Counts the flows that would not survive a failover, and reports each cause at most once a minute."""

from collections import Counter
from enum import Enum

from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import ClientId

_INTERVAL_NS = 60_000_000_000


class Loss(Enum):
    """Why a flow is not at a replica. The value is the detail of the event."""

    FIXED_NAT = "they are translated to an address that does not move with the client"
    OWNER_FULL = "the limit for one client, or for all clients, is reached"
    UNDELIVERED = "a replica did not acknowledge them in time, and gets them again"
    OUT_OF_SCOPE = "they involve addresses that are not the client's, or not in `[addresses] nat` here"
    REPLICA_FULL = "this replica's limit for one client, or for all clients, is reached"


class Losses:
    """Sums up losses between reports. A report names the client of the latest one."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._counts: Counter[Loss] = Counter()
        self._latest: dict[Loss, ClientId] = {}
        self._due_ns: dict[Loss, int] = {}

    def add(self, loss: Loss, client: ClientId, count: int = 1) -> None:
        self._counts[loss] += count
        self._latest[loss] = client

    def report(self, *, now_ns: int) -> None:
        for loss in [each for each in self._counts if now_ns >= self._due_ns.get(each, now_ns)]:
            self._due_ns[loss] = now_ns + _INTERVAL_NS
            client, count = self._latest[loss], self._counts.pop(loss)
            if loss in (Loss.OUT_OF_SCOPE, Loss.REPLICA_FULL):
                self._outbox.report("connections-refused", client=client, detail=loss.value, count=count)
            else:
                self._outbox.report("connections-unreplicated", client=client, detail=loss.value, count=count)
