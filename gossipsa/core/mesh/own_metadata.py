"""What this gateway tells all others of itself: its capacity, whether it drains, and how much it holds."""

from __future__ import annotations

from gossipsa.core.mesh.mesh_message import PROTOCOL_VERSION, GatewayMetadata
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.identifiers import IpAddress
from gossipsa.wire.codec import encode

_RECORDS_UNTOLD_MAX = 64
_RECORDS_UNTOLD_A_GATEWAY = 4


class OwnMetadata:
    """Knows what was told last: every change goes to the whole mesh."""

    def __init__(self, settings: GatewaySettings) -> None:
        self._settings = settings
        self._ike_addresses = settings.ike_addresses
        self._is_draining = False
        self._records_told = 0

    def encoded(self) -> bytes:
        """As it travels in our membership entry."""
        return encode(
            GatewayMetadata(
                protocol_version=PROTOCOL_VERSION,
                capacity=self._settings.capacity,
                ike_addresses=self._ike_addresses,
                draining=self._is_draining,
                records=self._records_told,
            )
        )

    def drain(self, *, draining: bool) -> bool:
        """True if that is news."""
        is_news = draining != self._is_draining
        self._is_draining = draining
        return is_news

    def serve_at(self, addresses: tuple[IpAddress, ...]) -> bool:
        """True if it is news that clients reach the IKE daemon there."""
        is_news = addresses != self._ike_addresses
        self._ike_addresses = addresses
        return is_news

    def count(self, records: int, *, live: int) -> bool:
        """True if so many records are worth telling so many gateways: an eighth more or less than was told.

        Each of them places its records anew when it hears, and that changes the counts of others. Told of
        every few records, a mesh of hundreds would never come to rest.
        """
        untold_max = max(_RECORDS_UNTOLD_MAX, _RECORDS_UNTOLD_A_GATEWAY * live) + self._records_told // 8
        is_news = abs(records - self._records_told) > untold_max
        if is_news:
            self._records_told = records
        return is_news
