"""A host's packet filter for `FreezeIke`. Like the real one, it outlives gossipsa and expires by itself."""

from gossipsa.core.model.effects import FreezeIke
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis
from sim.engine.virtual_clock import VirtualClock


class SimulatedIkeFilter:
    """What is frozen on one host, and until when."""

    def __init__(self, clock: VirtualClock) -> None:
        self._clock = clock
        self._until_ns: dict[IkeSpis | IpAddress, int] = {}

    def replace(self, effect: FreezeIke) -> None:
        self._until_ns = {subject: self._clock.now_ns + left_ns for subject, left_ns in effect.frozen}

    def delete(self) -> None:
        self._until_ns = {}

    def drops(self, data: bytes, local: IpAddress) -> bool:
        """Return whether a message to or from a local address is dropped."""
        if not self._until_ns:
            return False
        try:
            header = decode_header(data)
        except IkeMessageError:
            return False
        until_ns = self._until_ns.get(IkeSpis(header.spi_i, header.spi_r), 0)
        if header.exchange == ExchangeType.CREATE_CHILD_SA and not header.is_response:
            until_ns = max(until_ns, self._until_ns.get(local, 0))
        return self._clock.now_ns < until_ns
