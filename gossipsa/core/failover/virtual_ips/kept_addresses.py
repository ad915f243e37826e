"""Tells the IKE daemon which addresses of its pools are in use at other gateways.

An IKE daemon that starts has forgotten its leases. The pools of charon's ha plugin lease nothing before the
first list, so that list is sent as soon as all reachable gateways have had time to report their addresses.
"""

from collections.abc import Iterable

from gossipsa.core.model.effects import KeepAddresses
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import IpAddress

_MS = 1_000_000
HEARING_NS = 1_500 * _MS
"""How long to wait for a gateway's list. It is sent within a second; the rest allows for the network."""
_FIRST_LIST_DELAY_MAX_NS = 10_000 * _MS
"""The longest delay of the first list, even if further gateways keep appearing."""
_REPEAT_NS = 60_000 * _MS
"""Interval at which an unchanged list is resent, so that the IKE daemon can catch up."""


class KeptAddresses:
    """Decides when to send the IKE daemon the list of addresses to reserve."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._first_ns: int | None = None
        self._came_ns = 0
        """When a gateway last became reachable."""
        self._told: frozenset[IpAddress] | None = None
        """The list as last sent; None before the first."""
        self._sent_ns = 0

    def gateway_alive(self, *, now_ns: int) -> None:
        self._came_ns = now_ns

    def ike_daemon_started(self, own: Iterable[IpAddress]) -> None:
        """Reserve the addresses again, including those of our own clients, which are not restored yet."""
        if self._told is not None:
            self._outbox.do(KeepAddresses(addresses=tuple(self._told.union(own))))

    def tell(self, held: frozenset[IpAddress], *, now_ns: int) -> None:
        """Send the list if it is due. Call once a second, after adoption has settled.

        Args:
            held: addresses from our pools that other gateways' clients use.
        """
        if self._first_ns is None:
            # Clients that we have just released are reported by the gateways that now take them over.
            self._first_ns = self._came_ns = now_ns
        if self._told is None and now_ns < min(
            self._came_ns + HEARING_NS, self._first_ns + _FIRST_LIST_DELAY_MAX_NS
        ):
            return
        if (held is not self._told and held != self._told) or now_ns - self._sent_ns >= _REPEAT_NS:
            self._told, self._sent_ns = held, now_ns
            self._outbox.do(KeepAddresses(addresses=tuple(held)))
