"""The two IKE exchanges of a takeover: the liveness probe (section 12.2) and the redirect (section 13)."""

import hashlib
import struct
from collections.abc import Callable

from examples.observer.standby.ipsec import OVERHEAD_BYTES, ike_keys
from examples.observer.standby.records import PackedEndpoint, Record

_HEADER = struct.Struct("!16sBBBBII")
"""Both SPIs, first payload, version, exchange type, flags, message ID, length."""
_IKE_SA_INIT, _INFORMATIONAL = 34, 37
_INITIATOR, _RESPONSE = 0x08, 0x20
_SA, _KE, _NONCE, _NOTIFY, _SK = 33, 34, 40, 41, 46
_NO_PROPOSAL_CHOSEN, _FIRST_STATUS, _NAT_SOURCE, _NAT_DESTINATION = 14, 16_384, 16_388, 16_389
_NO_ADDITIONAL_ADDRESSES, _UPDATE_SA_ADDRESSES, _COOKIE2 = 16_399, 16_400, 16_401
_NAT_HERE, _NAT_THERE, _NAT_FORCED = 2, 4, 8
_WEAK_PROPOSAL = bytes.fromhex(
    "0000002801010004 0300000801000003 0300000802000001 0300000803000001 0000000804000001"
)
"""3DES, HMAC-MD5, HMAC-MD5-96 and 768-bit MODP."""
_WAITS_S = (0.25, 0.35, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 5.0)
_ROUNDS_ALONE = 4


def probe(spi: bytes, draw: Callable[[int], bytes]) -> bytes:
    """Build an IKE_SA_INIT request that every IKE daemon rejects."""
    body = _chain([(_SA, _WEAK_PROPOSAL), (_KE, b"\0\1\0\0" + draw(96)), (_NONCE, draw(16))])
    return _header(spi + bytes(8), _SA, _IKE_SA_INIT, _INITIATOR, 0, size=len(body)) + body


def is_probe_response(message: bytes) -> bool:
    return len(message) >= _HEADER.size and message[18] == _IKE_SA_INIT and bool(message[19] & _RESPONSE)


def reject_probe(message: bytes) -> bytes | None:
    """Return NO_PROPOSAL_CHOSEN for an IKE_SA_INIT request, and None for any other message."""
    body = _chain([_notify(_NO_PROPOSAL_CHOSEN)])
    if len(message) < _HEADER.size + len(body) or message[18:20] != bytes((_IKE_SA_INIT, _INITIATOR)):
        return None
    return _header(message[:16], _NOTIFY, _IKE_SA_INIT, _RESPONSE, 0, size=len(body)) + body


class Redirect:
    """Redirects one client to `local`, and searches for the message ID that the client expects."""

    def __init__(self, record: Record, local: PackedEndpoint, draw: Callable[[int], bytes]) -> None:
        self._sa, self._local, self._draw = record.ike_sa, local, draw
        _, self._ours, self._theirs = ike_keys(self._sa)
        self._cookie = draw(16)
        first = known = self._sa.message_id_initiator
        if record.first_untaken is not None and record.first_untaken.spis == self._sa.spis:
            first = max(known - 16, min(known, record.first_untaken.message_id))
        self._candidates = [*range(first, known + 3), *range(max(0, first - 3), first)]
        self._requests: dict[int, bytes] = {}
        self.rounds = 0
        self.expected = 0
        """The message ID that the client expects, if a response has revealed it. Otherwise 0."""
        self.confirmed = 0
        """The message ID of the request that the client confirmed."""
        self.is_refused = False

    @property
    def unused_message_id(self) -> int:
        return max(self._requests) + 1

    def next_round(self) -> tuple[list[bytes], float] | None:
        """Return the requests to send and the time to wait, or None if the client is given up."""
        if self.is_refused or self.rounds == len(_WAITS_S):
            return None
        tried = [self.expected or self._candidates[0]]
        if self.rounds >= _ROUNDS_ALONE and not self.expected:
            # Consecutive IDs are in different rounds, so the client accepts at most one request in each.
            tried = [each for each in self._candidates if (each - tried[0] - self.rounds) % 2]
        self.rounds += 1
        return [self.request(each) for each in tried], _WAITS_S[self.rounds - 1]

    def request(self, message_id: int) -> bytes:
        """Build a request. A retransmission is identical to the first transmission."""
        if message_id not in self._requests:
            sa, spis = self._sa, b"".join(self._sa.spis)
            payloads = [
                _notify(_UPDATE_SA_ADDRESSES),
                _notify(_NO_ADDITIONAL_ADDRESSES),
                _notify(_NAT_SOURCE, _nat_hash(spis, self._local, sa.conditions & (_NAT_HERE | _NAT_FORCED))),
                _notify(_NAT_DESTINATION, _nat_hash(spis, sa.remote, sa.conditions & _NAT_THERE)),
                _notify(_COOKIE2, self._cookie),
            ]
            plaintext = _chain(payloads) + b"\0"
            size = 4 + OVERHEAD_BYTES + len(plaintext)
            header = _header(spis, _SK, _INFORMATIONAL, _INITIATOR * sa.we_initiated, message_id, size=size)
            header += struct.pack("!BxH", _NOTIFY, size)
            # Other gateways encrypt with this key too, so the IV is random (section 10.4).
            self._requests[message_id] = header + self._ours.encrypt(self._draw(8), plaintext, header)
        return self._requests[message_id]

    def hear(self, message: bytes) -> bool:
        """Process an IKE message. Returns True if it confirms the redirect."""
        plaintext = self._theirs.decrypt(message[32:], message[:32])
        if not plaintext or not message[19] & _RESPONSE:
            return False
        message_id, notifies = int.from_bytes(message[20:24], "big"), _notifies(message[28], plaintext)
        self.expected = min(max(self.expected, message_id + 1), (1 << 32) - 17)
        if message_id not in self._requests or notifies.get(_COOKIE2) != self._cookie:
            return False
        self.confirmed = message_id
        self.is_refused = min(notifies) < _FIRST_STATUS or not notifies.keys() & {
            _NAT_SOURCE,
            _NAT_DESTINATION,
        }
        return not self.is_refused


def _header(spis: bytes, first: int, exchange: int, flags: int, message_id: int, *, size: int) -> bytes:
    return _HEADER.pack(spis, first, 0x20, exchange, flags, message_id, _HEADER.size + size)


def _chain(payloads: list[tuple[int, bytes]]) -> bytes:
    """Encode payloads, which are given by type and body."""
    following = [kind for kind, _ in payloads[1:]] + [0]
    pairs = zip(following, payloads, strict=True)
    return b"".join(struct.pack("!BxH", kind, 4 + len(body)) + body for kind, (_, body) in pairs)


def _notify(kind: int, data: bytes = b"") -> tuple[int, bytes]:
    return _NOTIFY, struct.pack("!xxH", kind) + data


def _notifies(kind: int, chain: bytes) -> dict[int, bytes]:
    """Return the data of the Notify payloads by type. `kind` is the type of the first payload."""
    found = {}
    while kind and 4 <= (size := int.from_bytes(chain[2:4], "big")) <= len(chain):
        if kind == _NOTIFY and size >= 8:
            found[int.from_bytes(chain[6:8], "big")] = chain[8 + chain[5] : size]
        kind, chain = chain[0], chain[size:]
    return found


def _nat_hash(spis: bytes, endpoint: PackedEndpoint, is_behind_nat: int) -> bytes:
    """Hash an endpoint. With port 0 the hash matches no packet, so the client still detects a NAT."""
    port = 0 if is_behind_nat else endpoint.port
    return hashlib.sha1(spis + endpoint.address + port.to_bytes(2, "big"), usedforsecurity=False).digest()
