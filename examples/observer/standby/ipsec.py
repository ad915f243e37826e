"""The keys of a record (section 9.3), and ESP with an AEAD cipher (RFC 4106, RFC 7634)."""

import hmac
import struct

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from examples.observer.standby.records import ChildSa, IkeSa, Record

PRFS = {5: "sha256", 6: "sha384", 7: "sha512"}
_AES_GCM_16, _CHACHA20_POLY1305 = 20, 28
CIPHERS = {(_AES_GCM_16, 128), (_AES_GCM_16, 256), (_CHACHA20_POLY1305, 256), (_CHACHA20_POLY1305, 0)}
"""Encryption transforms, with their key lengths."""
_SALT_BYTES, _IV_BYTES = 4, 8
OVERHEAD_BYTES = _IV_BYTES + 16


class Cipher:
    """One direction of an SA. `key` ends with the salt."""

    def __init__(self, encryption: int, key: bytes) -> None:
        self.key = key
        self._aead = (AESGCM if encryption == _AES_GCM_16 else ChaCha20Poly1305)(key[:-_SALT_BYTES])

    def encrypt(self, iv: bytes, plaintext: bytes, header: bytes) -> bytes:
        return iv + self._aead.encrypt(self.key[-_SALT_BYTES:] + iv, plaintext, header)

    def decrypt(self, data: bytes, header: bytes) -> bytes | None:
        """Return the plaintext of `IV | ciphertext | ICV`, or None if it is not authentic."""
        if len(data) < OVERHEAD_BYTES:
            return None
        try:
            return self._aead.decrypt(self.key[-_SALT_BYTES:] + data[:_IV_BYTES], data[_IV_BYTES:], header)
        except InvalidTag:
            return None


def ike_keys(sa: IkeSa) -> tuple[bytes, Cipher, Cipher]:
    """Return SK_d, the cipher for our messages, and the cipher for the client's."""
    nonces, prf = sa.nonce_i + sa.nonce_r, PRFS[sa.old_prf or sa.prf]
    if sa.old_sk_d is None:
        skeyseed = hmac.digest(nonces, sa.shared_secret, prf)
    else:
        skeyseed = hmac.digest(sa.old_sk_d, sa.shared_secret + nonces + (sa.additional_secrets or b""), prf)
    keymat = _prf_plus(prf, skeyseed, nonces + sa.spis.initiator + sa.spis.responder)
    sk_d_bytes = hmac.new(b"", digestmod=PRFS[sa.prf]).digest_size
    return keymat[:sk_d_bytes], *_ciphers(sa, keymat[sk_d_bytes:])


def child_keys(record: Record, child: ChildSa) -> tuple[Cipher, Cipher]:
    """Return the outbound and the inbound cipher."""
    parent = next(sa for sa in record.state.ike_sas if sa.spis == child.ike_spis)
    seed = (child.shared_secret or b"") + child.nonce_i + child.nonce_r + (child.additional_secrets or b"")
    return _ciphers(child, _prf_plus(PRFS[parent.prf], ike_keys(parent)[0], seed))


def _ciphers(sa: IkeSa | ChildSa, keymat: bytes) -> tuple[Cipher, Cipher]:
    size = (sa.encryption_key_bits or 256) // 8 + _SALT_BYTES
    initiator, responder = (Cipher(sa.encryption, keymat[at : at + size]) for at in (0, size))
    return (initiator, responder) if sa.we_initiated else (responder, initiator)


def _prf_plus(prf: str, key: bytes, seed: bytes) -> bytes:
    """Five rounds of prf+ (RFC 7296 section 2.13), which is enough for all of `PRFS` and `CIPHERS`."""
    blocks = [b""]
    for number in range(1, 6):
        blocks.append(hmac.digest(key, blocks[-1] + seed + bytes((number,)), prf))
    return b"".join(blocks)


class Tunnel:
    """A CHILD_SA that sends only the sequence numbers in `numbers` (rule R3)."""

    def __init__(self, record: Record, child: ChildSa, numbers: range) -> None:
        self.child = child
        self._outbound, self._inbound = child_keys(record, child)
        self._numbers = numbers
        self.sent = numbers.start - 1
        counters = (each for each in record.counters if each.outbound_spi == child.outbound_spi)
        self.received = max((each.received for each in counters), default=0)

    def decrypt(self, packet: bytes) -> tuple[bytes, int] | None:
        """Return the payload and its next header. The replay window has size 1, so late packets are lost."""
        sequence = int.from_bytes(packet[4:8], "big")
        if self.child.esn:
            sequence = self.received + (sequence - self.received) % (1 << 32)
        if not self.received < sequence < 1 << 64:
            return None
        plaintext = self._inbound.decrypt(packet[8:], self._header(self.child.inbound_spi, sequence))
        if plaintext is None or len(plaintext) < 2:
            return None
        self.received = sequence
        return plaintext[: -2 - plaintext[-2]], plaintext[-1]

    def encrypt(self, payload: bytes, next_header: int) -> bytes | None:
        """Return an ESP packet, or None at the packet limit."""
        if self.sent + 1 not in self._numbers:
            return None
        self.sent += 1
        padding = bytes(range(1, 1 + -(len(payload) + 2) % 4))
        plaintext = payload + padding + bytes((len(padding), next_header))
        # No other instance has this sequence number, so it is a safe IV (section 10.4).
        iv, header = self.sent.to_bytes(_IV_BYTES, "big"), self._header(self.child.outbound_spi, self.sent)
        return header[:4] + header[-4:] + self._outbound.encrypt(iv, plaintext, header)

    def _header(self, spi: int, sequence: int) -> bytes:
        return struct.pack("!IQ" if self.child.esn else "!II", spi, sequence)
