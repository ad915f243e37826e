"""Clients that want to be asked for their tickets if the gateway that serves them dies.

Nothing is known of them but where they knocked from, and what they said: each is forgotten soon after its
last knock. Their number is bounded by how many knocks a second are heard.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator

import msgspec

from gossipsa.core.failover.pinholes import OPEN_NS
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.ticket_datagrams import StandBy, mark_of
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.ipsec.security_association import IkeSpis

STANDING_BY_MAX = 65_536
"""As many as can be heard (`daemon.ike_messages.KNOCKS_A_SECOND_MAX`) before they are forgotten."""

Where = tuple[Endpoint, IkeSpis]
"""One connection of one client."""


class Standing(msgspec.Struct, frozen=True, gc=False):
    """A client that stands by."""

    about: PinholeKeepalive
    source: Endpoint
    destination: Endpoint
    """Where it knocked: our own address."""
    owner: bytes
    """Mark of its gateway."""
    has_copies: bool
    heard_ns: int

    @property
    def where(self) -> Where:
        return self.source, self.about.spis


class StandingBy:
    """All of them; who knocked last is last."""

    def __init__(self) -> None:
        self._clients: OrderedDict[Where, Standing] = OrderedDict()
        self._of: dict[bytes, dict[Where, None]] = {}
        """By the mark of their gateway."""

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
        """Those of a gateway of whom other gateways have copies, or have none."""
        for where in self._of.get(mark_of(owner), {}):
            if self._clients[where].has_copies == with_copies:
                yield where

    def hear(
        self,
        message: StandBy,
        about: PinholeKeepalive,
        *,
        source: Endpoint,
        destination: Endpoint,
        now_ns: int,
    ) -> Standing:
        """A client knocks. With too many, it is answered and not remembered."""
        standing = Standing(about, source, destination, message.owner, message.has_copies, now_ns)
        self._forget(standing.where)
        if len(self._clients) < STANDING_BY_MAX:
            self._clients[standing.where] = standing
            self._of.setdefault(standing.owner, {})[standing.where] = None
        return standing

    def forget_old(self, *, now_ns: int) -> None:
        """Called about each second."""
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
