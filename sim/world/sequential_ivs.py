"""The limit of charon's IV generator for AES-GCM and other counter modes."""

from gossipsa.ipsec.security_association import IkeSpis


class SequentialIvs:
    """An IKE_SA's requests and responses share two rising sequences of message IDs."""

    def __init__(self) -> None:
        self._last: dict[IkeSpis, list[int]] = {}

    def take(self, spis: IkeSpis, message_id: int) -> bool:
        """Return False if both sequences have passed the ID."""
        last = self._last.setdefault(spis, [-1, -1])
        for sequence, used in enumerate(last):
            if message_id > used:
                last[sequence] = message_id
                return True
        return False
