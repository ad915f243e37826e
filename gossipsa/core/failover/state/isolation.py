"""Knows whether this gateway is cut off: at its uplink, or beyond the router, where no check sees a fault.

Its clients then fail over and get new keys. When the path returns, they are reachable before the mesh has
rejoined, and a retransmitted reclaim would bring them back to the outdated keys.
"""

from collections.abc import Collection

from gossipsa.core.model.uplink import Uplink
from gossipsa.identifiers import GatewayName

REJOINING_NS = 5_000_000_000
"""After a partition, gateways find each other and learn which clients have moved within this time."""
_TOGETHER_NS = 10_000_000_000
"""Gateways that are declared dead within this time may have been lost to one fault."""
_SILENCE_NS = 3_000_000_000
"""A reachable client answers a reclaim within this time, and the counters no longer show older traffic."""


class Isolation:
    """Isolation is presumed if half of the mesh or more is lost at once, and no client is heard either."""

    def __init__(self, uplink: Uplink) -> None:
        self._uplink = uplink
        self._unwitnessed: dict[GatewayName, int] = {}
        """The dead gateways that no other gateway could vouch for, each with the end of its pause, or 0."""
        self._failed_ns: dict[GatewayName, int] = {}
        self._start_ns: int | None = None
        self._end_ns: int | None = None

    def was_cut_off(self, *, now_ns: int) -> bool:
        """True while the uplink is down, and for `REJOINING_NS` afterwards."""
        return self._uplink.was_down(since_ns=now_ns - REJOINING_NS)

    def is_in_doubt(self, name: GatewayName) -> bool:
        """True if a dead gateway's silence may be due to this one's isolation, and has not ended."""
        return self._unwitnessed.get(name) == 0

    def paused_until_ns(self, name: GatewayName) -> int:
        """Until when nothing is sent to a dead gateway's clients, because its IKE daemon answers again.

        The pause is limited, because the answer may come from a rebooted host that has no clients.
        """
        return self._unwitnessed.get(name, 0)

    def left_alone(self, dead: Collection[GatewayName]) -> None:
        self._unwitnessed = dict.fromkeys(dead, 0) | self._unwitnessed

    def ike_answered(self, name: GatewayName, *, now_ns: int) -> None:
        self._unwitnessed[name] = now_ns + REJOINING_NS

    def forget(self, name: GatewayName) -> None:
        self._unwitnessed.pop(name, None)

    def is_presumed(self, *, now_ns: int) -> bool:
        """True while this gateway seems cut off, and for `REJOINING_NS` afterwards."""
        has_ended = self._end_ns is not None and now_ns >= self._end_ns
        return self._start_ns is not None and now_ns >= self._start_ns and not has_ended

    @property
    def last_failed(self) -> Collection[GatewayName]:
        """The gateways that were lost in the latest fault. They may be back."""
        return self._failed_ns.keys()

    def has_just_lost(self, *, now_ns: int) -> bool:
        """True if a gateway has been declared dead so recently that its fault may still be spreading."""
        return any(now_ns - failed_ns < _TOGETHER_NS for failed_ns in self._failed_ns.values())

    def gateway_failed(self, name: GatewayName, *, live: Collection[GatewayName], now_ns: int) -> None:
        """`live` has the other gateways that remain."""
        is_presumed = self.is_presumed(now_ns=now_ns)
        self._failed_ns = {
            other: failed_ns
            for other, failed_ns in self._failed_ns.items()
            if other not in live and (is_presumed or now_ns - failed_ns < _TOGETHER_NS)
        } | {name: now_ns}
        if len(self._failed_ns) > len(live):
            self._start_ns, self._end_ns = now_ns if is_presumed else now_ns + _SILENCE_NS, None

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        if name in self._failed_ns and self._end_ns is None:
            self._end_ns = now_ns + REJOINING_NS if self.is_presumed(now_ns=now_ns) else now_ns

    def gateway_restarted(self, name: GatewayName) -> None:
        """A lost gateway that returns as a new instance had really failed."""
        if name in self._failed_ns:
            self._start_ns = None

    def client_heard(self, *, now_ns: int) -> None:
        if self._end_ns is None and self._start_ns is not None and now_ns >= self._start_ns:
            self._end_ns = now_ns + REJOINING_NS
