"""Finds the sessions that were ended on purpose while another installation of them was beginning.

An end normally yields to an owner that the client has confirmed since, because the IKE daemon also deletes
stale IKE_SAs. That is wrong for a deliberate end that crosses a move, a takeover or a reinstallation: the
client may confirm before it gets the DELETE, or may never get that. Such a session must end on every gateway.

Three kinds of deletion are not deliberate:

- A timeout. A freeze or a partition may have caused it. A deletion that comes too early for that is forced.
- A shutdown. It looks like a forced termination, until the IKE daemon exits or stops answering.
- The deletion of a stale IKE_SA, whose client another gateway has been serving for more than a few seconds.
  The IKE daemon finds it inactive, and the operator may clear it away.

A gateway that has long been out of touch cannot tell whether a silent client's IKE_SA is stale. It reports
when the deletion happened (`DatedEnd`), and the next owner compares that with the client's arrival.
"""

from collections.abc import Callable, Iterable

import msgspec

from gossipsa.core.failover.state.isolation import REJOINING_NS
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import DatedEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.identifiers import ClientId

_MS, _S = 1_000_000, 1_000_000_000
_TAKEOVER_NS = 10 * _S
"""A gateway notices within this time that it is out of touch, and its clients' takeovers have begun."""
_STALL_NS = 3 * _S // 2
"""A longer pause between two reviews shows that this daemon has stalled."""
_SHUTDOWN_S, _SHUTDOWN_A_CLIENT_S = 3.0, 0.01
"""After the last deletion of a shutdown, the IKE daemon exits or is reported as hung within this time.

It is counted in reviews, so that a stall of this daemon does not use it up.
"""
_FORCED_KEPT_S = 120
_DATED_KEPT_S = 60
"""A dated end is repeated until the whole mesh has been in touch for this long."""
_HEARD_NS = _TAKEOVER_NS // 2
"""A client counts as heard for one or two periods of this length."""


class Termination(msgspec.Struct):
    """A deletion that may have been deliberate."""

    is_forced: bool
    is_crossed: bool
    """True if another installation of the client is known to have begun."""
    is_deliberate: Callable[[], bool] | None
    """None if the kind of deletion shows that."""
    reviews: int = 0
    last: Ownership | None = None
    """Set if the IKE daemon has begun the deletion, so that it can become a `DatedEnd`."""
    at_ns: int = 0
    may_be_stale: bool = False
    is_closed: bool = False
    """See `DatedEnd`."""


def was_stale(dated: DatedEnd, *, served_since_ns: int, now_ns: int) -> bool:
    """True if the client had long been at its next owner when its former IKE_SA was deleted."""
    return now_ns - dated.age_ms * _MS - served_since_ns > _TAKEOVER_NS


class Terminations:
    """The deletions of the last seconds, and how long this gateway has been out of touch with the mesh."""

    def __init__(self) -> None:
        self._recent: dict[ClientId, Termination] = {}
        self.dated: dict[ClientId, Termination] = {}
        """The terminations that only the client's next owner can judge, the oldest first."""
        self._newly_dated: list[ClientId] = []
        self._reviewed_ns: int | None = None
        self._in_touch_ns: int | None = None
        self._stale_until_ns = 0
        self._shutdown_s = 0.0
        self._heard: set[ClientId] = set()
        self._heard_before: set[ClientId] = set()
        self._heard_since_ns = 0

    def heard(self, client: ClientId, now_ns: int) -> None:
        """Note authentic traffic from an owned client."""
        if self._is_long_apart(now_ns):
            self._heard.add(client)

    def may_be_stale(self, client: ClientId, now_ns: int) -> bool:
        """True if another gateway may have been serving this client for more than a few seconds."""
        return self._is_long_apart(now_ns) and client not in self._heard and client not in self._heard_before

    def _is_long_apart(self, now_ns: int) -> bool:
        """True if this gateway has been out of touch for more than a few seconds, and just afterwards."""
        if self._in_touch_ns is None:
            return True
        return now_ns - self._in_touch_ns > _TAKEOVER_NS or now_ns < self._stale_until_ns

    def add(self, client: ClientId, termination: Termination) -> None:
        self._recent[client] = termination

    def dated_ends(self, clients: Iterable[ClientId], now_ns: int) -> list[DatedEnd]:
        found = filter(None, map(self.dated.get, clients))
        return [DatedEnd(it.last, (now_ns - it.at_ns) // _MS, it.is_closed) for it in found if it.last]

    def take_newly_dated(self) -> list[ClientId]:
        clients, self._newly_dated = self._newly_dated, []
        return clients

    def _date(self, client: ClientId, termination: Termination) -> None:
        termination.reviews = 0
        self.dated[client] = termination
        self._newly_dated.append(client)
        if len(self.dated) > ENDS_MAX:
            del self.dated[next(iter(self.dated))]

    def suspect_shutdown(self) -> None:
        """Note a forced deletion. None counts until the IKE daemon has outlived them all."""
        self._shutdown_s = max(self._shutdown_s + _SHUTDOWN_A_CLIENT_S, _SHUTDOWN_S)

    def crossed(self, client: ClientId) -> None:
        """Note that a record or a message shows the session alive after its deletion."""
        if (termination := self._recent.get(client)) is not None:
            termination.is_crossed = True

    def ike_daemon_exited(self) -> None:
        self._shutdown_s = 0.0
        self._recent = {client: each for client, each in self._recent.items() if not each.is_forced}

    def review(
        self, *, is_in_touch: bool, has_ike_daemon: bool, is_old_loss: bool = False, now_ns: int
    ) -> list[ClientId]:
        """Return the clients whose sessions must end everywhere. Call this every second.

        Args:
            is_old_loss: no gateway has been lost lately. One that is down for days begins no takeover.
        """
        has_stalled = self._reviewed_ns is not None and now_ns - self._reviewed_ns > _STALL_NS
        self._reviewed_ns = now_ns
        if is_in_touch:
            if self._in_touch_ns is not None and now_ns - self._in_touch_ns > _TAKEOVER_NS:
                self._stale_until_ns = now_ns + REJOINING_NS
            self._in_touch_ns = now_ns
            for each in self.dated.values():
                each.reviews += 1
            self.dated = {client: each for client, each in self.dated.items() if each.reviews < _DATED_KEPT_S}
        if (period_ns := now_ns - self._heard_since_ns) >= _HEARD_NS:
            self._heard_before = self._heard if period_ns < _TAKEOVER_NS else set()
            self._heard, self._heard_since_ns = set(), now_ns
        self._shutdown_s = max(0.0, self._shutdown_s - 1)
        may_shut_down = self._shutdown_s > 0 or not has_ike_daemon
        ended = []
        for client, each in tuple(self._recent.items()):
            each.reviews += 1
            is_over = each.reviews * _S > _TAKEOVER_NS
            if is_over and not (each.is_crossed or is_in_touch) and each.last is not None:
                # A gateway behind a long partition may still take the client over.
                each.may_be_stale = True
            each.is_crossed |= each.may_be_stale or has_stalled or not (is_in_touch or is_old_loss)
            if each.is_crossed and each.is_forced and may_shut_down:
                if each.reviews > _FORCED_KEPT_S:
                    del self._recent[client]
            elif each.is_crossed and (each.is_deliberate is None or each.is_deliberate()):
                del self._recent[client]
                if each.may_be_stale:
                    self._date(client, each)
                else:
                    ended.append(client)
            elif is_over:
                del self._recent[client]
        return ended
