"""Tells the IKE daemon which addresses of its pools are in use at other gateways.

An IKE daemon that starts has forgotten its leases. The pools of charon's ha plugin lease nothing before the
first list, so that list is sent as soon as all reachable gateways have had time to report their addresses.
"""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.core.model.effects import KeepAddresses
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import IpAddress

_MS = 1_000_000
HEARING_NS = 1_500 * _MS
"""A gateway reports within a second; the rest is for the network."""
_HEARING_MAX_NS = 10_000 * _MS
"""Gateways that come into sight one after the other do not keep our pools shut for longer."""
_REPEAT_NS = 60_000 * _MS
"""What the IKE daemon could not do at once it does later: said again, it costs nothing."""


class KeptAddresses:
    """Tells the IKE daemon."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._first_ns: int | None = None
        self._came_ns = 0
        """When a gateway came into sight last."""
        self._told: frozenset[IpAddress] | None = None
        """None until the first word."""
        self._told_ns = 0

    def gateway_alive(self, *, now_ns: int) -> None:
        self._came_ns = now_ns

    def ike_daemon_started(self, own: Iterable[IpAddress]) -> None:
        """It has forgotten all leases, also those of our own clients, which are yet to be put back."""
        if self._told is not None:
            self._outbox.do(KeepAddresses(addresses=tuple(self._told.union(own))))

    def tell(self, held: frozenset[IpAddress], *, now_ns: int) -> None:
        """Called about each second, once it is known which clients an earlier boot left here.

        Args:
            held: addresses of our pools that clients of other gateways have.
        """
        if self._first_ns is None:
            # Clients that we have just released are reported by the gateways that now take them over.
            self._first_ns = self._came_ns = now_ns
        if self._told is None and now_ns < min(self._came_ns + HEARING_NS, self._first_ns + _HEARING_MAX_NS):
            return
        if (held is not self._told and held != self._told) or now_ns - self._told_ns >= _REPEAT_NS:
            self._told, self._told_ns = held, now_ns
            self._outbox.do(KeepAddresses(addresses=tuple(held)))
