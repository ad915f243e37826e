"""This gateway's published metadata: capacity, IKE addresses, drain state, records and failed checks."""

from gossipsa.core.mesh.mesh_message import PROTOCOL_VERSION, GatewayMetadata
from gossipsa.core.model.inputs import FaultsFound
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.identifiers import IpAddress
from gossipsa.wire.codec import encode

_RECORDS_UNTOLD_MAX = 64
_RECORDS_UNTOLD_A_GATEWAY = 4


class OwnMetadata:
    """Tracks the published values, because every change is gossiped to the whole mesh."""

    def __init__(self, settings: GatewaySettings) -> None:
        self._settings = settings
        self._ike_addresses = settings.ike_addresses
        self._is_draining = False
        self._records_told = 0
        self._checks = (0, 0)
        self._faults = FaultsFound()

    def encoded(self) -> bytes:
        """Return the metadata as it is carried in this gateway's membership entry."""
        failed, failing = self._checks
        return encode(
            GatewayMetadata(
                protocol_version=PROTOCOL_VERSION,
                capacity=self._settings.capacity,
                ike_addresses=self._ike_addresses,
                draining=self._is_draining,
                records=self._records_told,
                failed_checks=failed,
                failing_checks=failing,
                ike_daemon_down=self._faults.ike_daemon_down,
                has_unserved=self._faults.has_unserved,
                uplink_down=self._faults.uplink_down,
            )
        )

    def drain(self, *, draining: bool) -> bool:
        """Set the drain state. Returns True if it changed."""
        is_news = draining != self._is_draining
        self._is_draining = draining
        return is_news

    def track(self, *, failed: int, failing: int) -> bool:
        """Set the numbers of failed and failing checks. Returns True if they changed."""
        is_news = (failed, failing) != self._checks
        self._checks = (failed, failing)
        return is_news

    def report(self, faults: FaultsFound) -> bool:
        """Set the faults. Returns True if they changed."""
        before, self._faults = self._faults, faults
        return before != self._faults

    def serve_at(self, addresses: tuple[IpAddress, ...]) -> bool:
        """Set the IKE addresses. Returns True if they changed."""
        is_news = addresses != self._ike_addresses
        self._ike_addresses = addresses
        return is_news

    def count(self, records: int, *, live: int) -> bool:
        """Set the number of records if it changed enough to be published, and return True if so.

        The threshold is an eighth of the published number, plus a margin that grows with the mesh. Every
        update makes the other gateways place their records again, which changes further counts, so with a low
        threshold a mesh of hundreds would never settle.
        """
        untold_max = max(_RECORDS_UNTOLD_MAX, _RECORDS_UNTOLD_A_GATEWAY * live) + self._records_told // 8
        is_news = abs(records - self._records_told) > untold_max
        if is_news:
            self._records_told = records
        return is_news
