"""Tracks the clients whose agents want to be asked for their tickets if their owner dies.

All that is known of such a client is its last `StandBy` keepalive and where that came from. Entries expire
soon after the last keepalive, so the rate limit on keepalives bounds their number.
"""

from collections import OrderedDict
from collections.abc import Iterator

import msgspec

from gossipsa.core.failover.takeover.pinholes import OPEN_NS
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.ticket_datagrams import StandBy, mark_of
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.ipsec.security_association import IkeSpis

STANDING_BY_MAX = 65_536
"""As many as the rate limit (`KEEPALIVES_A_SECOND_MAX`) admits before the first entries expire."""
_MISSED_NS = 21_000_000_000
"""An agent that is awake sends a keepalive every 20 s."""

type Where = tuple[Endpoint, IkeSpis]
"""Identifies one connection of one client: its endpoint and IKE_SA."""


class Standing(msgspec.Struct, frozen=True, gc=False):
    """A client's last `StandBy` keepalive."""

    about: PinholeKeepalive
    source: Endpoint
    destination: Endpoint
    """Our own endpoint, at which the keepalive arrived."""
    owner: bytes
    """The mark of the client's owner (`mark_of`)."""
    has_copies: bool
    heard_ns: int
    is_overdue: bool = False
    """True if the keepalive before it is missing, as after a sleep."""

    @property
    def where(self) -> Where:
        return self.source, self.about.spis


class StandingBy:
    """All clients that send us `StandBy`, ordered by their last keepalive, oldest first."""

    def __init__(self) -> None:
        self._clients: OrderedDict[Where, Standing] = OrderedDict()
        self._of: dict[bytes, dict[Where, None]] = {}
        """The clients by the mark of their owner."""
        self._stranded: OrderedDict[tuple[bytes, PinholeKeepalive], int] = OrderedDict()
        """The SAs that each restarted owner's previous instance served, and when that is forgotten."""
        self._now_ns = 0

    def __len__(self) -> int:
        return len(self._clients)

    def __contains__(self, where: object) -> bool:
        return where in self._clients

    def get(self, where: Where) -> Standing | None:
        return self._clients.get(where)

    def has_any_of(self, owner: GatewayName) -> bool:
        """True if clients of a gateway could be asked for their tickets."""
        return bool(self._of) and mark_of(owner) in self._of

    def of(self, owner: GatewayName, *, with_copies: bool) -> Iterator[Where]:
        """The clients of a gateway that have replicas or, if `with_copies` is False, those that have none."""
        for where in self._of.get(mark_of(owner), {}):
            if self._clients[where].has_copies == with_copies:
                yield where

    def owner_restarted(self, owner: GatewayName) -> None:
        """Remember the clients that have no replica from which the new instance could learn of them.

        They are forgotten once their agents have had the time to notice that fetches go unanswered.
        """
        for where in self.of(owner, with_copies=False):
            standing = self._clients[where]
            if len(self._stranded) < STANDING_BY_MAX:
                self._stranded.setdefault((standing.owner, standing.about), self._now_ns + OPEN_NS)

    def is_stranded(self, standing: Standing) -> bool:
        """True if the owner has restarted, and has not rekeyed the client like those that it finds."""
        return (standing.owner, standing.about) in self._stranded

    def hear(
        self,
        message: StandBy,
        about: PinholeKeepalive,
        *,
        source: Endpoint,
        destination: Endpoint,
        now_ns: int,
    ) -> Standing:
        """Record a keepalive, and return its entry. If the table is full, the entry is not stored."""
        last = self._clients.get((source, about.spis))
        is_overdue = last is None or now_ns - last.heard_ns > _MISSED_NS
        standing = Standing(about, source, destination, message.owner, message.has_copies, now_ns, is_overdue)
        self._forget(standing.where)
        if len(self._clients) < STANDING_BY_MAX:
            self._clients[standing.where] = standing
            self._of.setdefault(standing.owner, {})[standing.where] = None
        return standing

    def forget_old(self, *, now_ns: int) -> None:
        """Expire the clients that have stopped sending keepalives. Call once a second."""
        self._now_ns = now_ns
        while self._stranded and next(iter(self._stranded.values())) <= now_ns:
            self._stranded.popitem(last=False)
        while self._clients:
            where, standing = next(iter(self._clients.items()))
            if now_ns < standing.heard_ns + OPEN_NS:
                break
            self._forget(where)

    def _forget(self, where: Where) -> None:
        known = self._clients.pop(where, None)
        if known is not None:
            others = self._of[known.owner]
            del others[where]
            if not others:
                del self._of[known.owner]
