"""What a deleted IKE_SA means for its session: one record of each deletion, and one table of outcomes.

An end normally yields to an owner that the client has confirmed since, because the IKE daemon also deletes
stale IKE_SAs. That is wrong for a deliberate end that crosses a move, a takeover or a reinstallation: the
client may confirm before it gets the DELETE, or may never get that. Such a session must end on every gateway.

A gateway that has long been out of touch cannot tell whether a silent client's IKE_SA is stale. It reports
when the deletion happened (`DatedEnd`), and the next owner compares that with the client's arrival.
"""

from enum import IntEnum

import msgspec

from gossipsa.core.failover.state.isolation import REJOINING_NS
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import DatedEnd, EndKind
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import Deletion
from gossipsa.identifiers import ClientId

_MS, _S = 1_000_000, 1_000_000_000
TAKEOVER_NS = 10 * _S
"""A gateway notices within this time that it is out of touch, and its clients' takeovers have begun."""
_STALL_NS = 3 * _S // 2
"""A longer pause between two reviews shows that this daemon has stalled."""
KEPT_S = 60
"""A dated end is repeated until the whole mesh has been in touch for this long."""


class Situation(IntEnum):
    """What this gateway knows of a client's other possible owners. The columns of `OUTCOMES`."""

    ONLY_OWNER = 0
    GATEWAY_MISSING = 1
    """The client may be silent because a gateway behind a partition has taken it over."""
    IN_DOUBT = 2
    """A rival claims the client, or this gateway seems isolated."""
    FORMER_OWNER = 3
    """The client has probably failed over, and only its stale IKE_SA has ended here."""


_DOUBT, _CLOSED, _TERMINATED = EndKind.DOUBTFUL, EndKind.CLOSED, EndKind.TERMINATED
OUTCOMES = {
    Deletion.TERMINATED: (EndReason.TERMINATED, (_TERMINATED, _TERMINATED, _TERMINATED, _DOUBT)),
    Deletion.ACKNOWLEDGED: (EndReason.TERMINATED, (_CLOSED, _CLOSED, _DOUBT, _DOUBT)),
    Deletion.CLIENT: (EndReason.CLIENT, (_CLOSED, _CLOSED, _DOUBT, _DOUBT)),
    Deletion.DROPPED: (EndReason.UNKNOWN, (_CLOSED, _CLOSED, _DOUBT, _DOUBT)),
    Deletion.TIMEOUT: (EndReason.TIMEOUT, (_CLOSED, _DOUBT, _DOUBT, _DOUBT)),
    Deletion.UNSEEN: (EndReason.UNKNOWN, (_TERMINATED, _TERMINATED, _DOUBT, _DOUBT)),
    Deletion.SHUTDOWN: (EndReason.SHUTDOWN, (_DOUBT, _DOUBT, _DOUBT, _DOUBT)),
}
"""By cause: the reason unless a better one is known, and the kind of end in each situation."""
TERMINATIONS = (Deletion.TERMINATED, Deletion.ACKNOWLEDGED)
DELIBERATE = (*TERMINATIONS, Deletion.CLIENT, Deletion.UNSEEN)
"""The causes that also end a session which is moving. A freeze or a partition can provoke the others."""


class Deleted(msgspec.Struct, gc=False):
    """One deletion of an IKE_SA. It contains no key and no identity."""

    cause: Deletion
    reason: EndReason
    at_ns: int
    kind: EndKind = EndKind.DOUBTFUL
    last: Ownership | None = None
    """None until the deletion is matched with a client."""
    peer: frozenset[bytes] = frozenset()
    """See `peer_keys`. Only `EarlyEnds` sets it."""
    reviews: int = 0


class Deletions:
    """The deliberate deletions that a move may yet cross, and how long this gateway has been out of touch.

    Attributes:
        watched: the deletions of the last seconds.
        dated: those that only the client's next owner can judge, the oldest first.
    """

    def __init__(self) -> None:
        self.watched: dict[ClientId, Deleted] = {}
        self.dated: dict[ClientId, Deleted] = {}
        self._reviewed_ns: int | None = None
        self._in_touch_ns: int | None = None
        self._stale_until_ns = 0

    def is_long_apart(self, now_ns: int) -> bool:
        """True if this gateway has been out of touch for more than a few seconds, and just afterwards."""
        if self._in_touch_ns is None:
            return True
        return now_ns - self._in_touch_ns > TAKEOVER_NS or now_ns < self._stale_until_ns

    def date(self, client: ClientId, deleted: Deleted) -> None:
        self.dated[client], deleted.reviews = deleted, 0
        if len(self.dated) > ENDS_MAX:
            del self.dated[next(iter(self.dated))]

    def dated_end(self, client: ClientId, now_ns: int) -> DatedEnd | None:
        if (it := self.dated.get(client)) is None or it.last is None:
            return None
        return DatedEnd(it.last, (now_ns - it.at_ns) // _MS, it.cause not in TERMINATIONS, it.reason)

    def review(
        self, *, is_in_touch: bool, is_old_loss: bool, now_ns: int
    ) -> tuple[list[ClientId], dict[ClientId, Deleted]]:
        """Return the clients whose deletions a takeover may have crossed, and the deletions to date.

        Call this every second.

        Args:
            is_old_loss: no gateway has been lost lately. One that is down for days begins no takeover.
        """
        has_stalled = self._reviewed_ns is not None and now_ns - self._reviewed_ns > _STALL_NS
        self._reviewed_ns = now_ns
        if is_in_touch:
            if self._in_touch_ns is not None and self._in_touch_ns < now_ns - TAKEOVER_NS:
                self._stale_until_ns = now_ns + REJOINING_NS
            self._in_touch_ns = now_ns
            for each in self.dated.values():
                each.reviews += 1
            self.dated = {client: each for client, each in self.dated.items() if each.reviews < KEPT_S}
        if has_stalled or not (is_in_touch or is_old_loss):
            return list(self.watched), {}
        old = [client for client, each in self.watched.items() if now_ns - each.at_ns > TAKEOVER_NS]
        over = {client: self.watched.pop(client) for client in old}
        # A gateway behind a long partition may still take the client over.
        return [], {} if is_in_touch else over
