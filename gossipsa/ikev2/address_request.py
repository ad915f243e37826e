"""The initiator of a childless IKE_SA (RFC 6023) that only asks for virtual IPs. No IO.

It authenticates with a preshared key and a postquantum preshared key (RFC 8784).
"""

import hmac
import struct
from collections.abc import Callable, Iterator
from ipaddress import ip_address

from nacl.bindings import crypto_scalarmult, crypto_scalarmult_base

from gossipsa.identifiers import IpAddress, Secret
from gossipsa.ikev2.errors import IkeAuthenticationError, IkeMessageError
from gossipsa.ikev2.keymat import IkeKeys
from gossipsa.ikev2.message import Message, decode_message, encode_message, open_message, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import Payload, RawPayload
from gossipsa.ikev2.prf import prf, prf_plus
from gossipsa.ikev2.registry import ExchangeType, NotifyType, PayloadType, PrfTransform
from gossipsa.ipsec.security_association import Identity, IkeSpis
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform

X25519, MODP_2048 = 31, 14
PROPOSALS = {X25519: "aes256-sha256-x25519", MODP_2048: "aes256-sha256-modp2048"}
"""In strongSwan's notation. Neither key exchange is in every build of charon."""

_MODP_2048_PRIME = int(
    "FFFFFFFFFFFFFFFFC90FDAA22168C234C4C6628B80DC1CD129024E088A67CC74020BBEA63B139B22514A08798E3404DD"
    "EF9519B3CD3A431B302B0A6DF25F14374FE1356D6D51C245E485B576625E7EC6F44C42E9A637ED6B0BFF5CB6F406B7ED"
    "EE386BFB5A899FA5AE9F24117C4B1FE649286651ECE45B3DC2007CB8A163BF0598DA48361C55D39A69163FA8FD24CF5F"
    "83655D23DCA3AD961C62F356208552BB9ED529077096966D670C354E4ABC9804F1746C08CA18217C32905E462E36CE3B"
    "E39E772C180E86039B2783A2EC07A28FB5C55DF06F4C52C9DE2BCBF6955817183995497CEA956AE515D2261898FA0510"
    "15728E5A8AACAA68FFFFFFFFFFFFFFFF",
    16,
)
_PRF = PrfTransform.HMAC_SHA2_256
_KEY_BYTES = 32
"""Of all seven keys of these proposals."""
_USE_PPK, _PPK_IDENTITY = 16435, 16436
_PPK_ID_FIXED, _SHARED_KEY, _CFG_REQUEST = b"\2", b"\2\0\0\0", b"\1\0\0\0"
_ATTRIBUTE = struct.Struct("!HH")
_ADDRESS_BYTES = {1: 4, 8: 16}
"""For INTERNAL_IP4_ADDRESS and INTERNAL_IP6_ADDRESS."""
_REQUESTS = {4: _ATTRIBUTE.pack(1, 4) + b"\xff" * 4, 6: _ATTRIBUTE.pack(8, 17) + b"\xff" * 16 + b"\x80"}
"""They name an address that is in no pool. Asked for any address, charon would repeat its first one."""


class AddressRequest:
    """One handshake. Call the methods in their order; those that take a response raise IkeMessageError.

    Args:
        name: the responder's identity, an FQDN, which also names the PPK.
        key: serves as both preshared keys.
    """

    def __init__(
        self, spi: bytes, *, name: str, key: Secret, group: int, random: Callable[[int], bytes]
    ) -> None:
        self.spis = IkeSpis(spi, bytes(8))
        self._name, self._key, self._group, self._random = name.encode(), key, group, random
        self._nonce, self._private = random(32), random(32)
        self._cookies: list[Notify] = []

    def init_request(self) -> bytes:
        transforms = struct.pack("!BxHBxHHH", 3, 12, 1, EncryptionTransform.AES_CBC, 0x800E, 256)
        for more, kind, number in (
            (3, 2, _PRF),
            (3, 3, IntegrityTransform.SHA2_256_128),
            (0, 4, self._group),
        ):
            transforms += struct.pack("!BxHBxH", more, 8, kind, number)
        proposal = struct.pack("!xxHBBBB", 8 + len(transforms), 1, 1, 0, 4) + transforms
        message = self._message(
            ExchangeType.IKE_SA_INIT,
            *self._cookies,
            _payload(PayloadType.SA, proposal),
            _payload(PayloadType.KE, struct.pack("!Hxx", self._group) + self._power(None)),
            _payload(PayloadType.NONCE, self._nonce),
            Notify(type=_USE_PPK),
        )
        self._init_request = encode_message(message)
        return self._init_request

    def take_init_response(self, response: bytes) -> bool:
        """Return False if the responder wants a cookie, so that `init_request` must be called again."""
        message = decode_message(response)
        self._cookies = [each for each in _notifies(message) if each.type == NotifyType.COOKIE]
        if self._cookies:
            return False
        self._init_response, self._their_nonce = response, _body(message, PayloadType.NONCE)
        self.spis = IkeSpis(message.spi_i, message.spi_r)
        nonces = self._nonce + self._their_nonce
        seed = prf(_PRF, nonces, self._power(_body(message, PayloadType.KE)[4:]))
        keymat = prf_plus(_PRF, seed, nonces + message.spi_i + message.spi_r, 7 * _KEY_BYTES)
        d, ai, ar, ei, er, self._sk_pi, self._sk_pr = (
            Secret(keymat[start : start + _KEY_BYTES]) for start in range(0, len(keymat), _KEY_BYTES)
        )
        self._keys = IkeKeys(
            prf=_PRF,
            encryption=EncryptionTransform.AES_CBC,
            encryption_key_bits=256,
            integrity=IntegrityTransform.SHA2_256_128,
            sk_d=d,
            sk_ai=ai,
            sk_ar=ar,
            sk_ei=ei,
            sk_er=er,
        )
        return True

    def auth_request(self, identity: Identity, *, version: int, count: int) -> bytes:
        ours = bytes((identity.type, 0, 0, 0)) + identity.data
        message = self._message(
            ExchangeType.IKE_AUTH,
            _payload(PayloadType.ID_I, ours),
            _payload(PayloadType.ID_R, b"\2\0\0\0" + self._name),
            _payload(PayloadType.AUTH, self._auth(self._init_request + self._their_nonce, self._sk_pi, ours)),
            _payload(PayloadType.CONFIGURATION, _CFG_REQUEST + _REQUESTS[version] * count),
            Notify(type=_PPK_IDENTITY, data=_PPK_ID_FIXED + self._name),
        )
        return seal_message(message, self._keys, iv=self._random(16))

    def take_auth_response(self, response: bytes) -> list[IpAddress]:
        """Authenticate the responder, and return the addresses that it has leased."""
        message = open_message(response, self._keys)
        expected = self._auth(
            self._init_response + self._nonce, self._sk_pr, _body(message, PayloadType.ID_R)
        )
        if not hmac.compare_digest(_body(message, PayloadType.AUTH), expected):
            raise IkeAuthenticationError("the responder has another key")
        if any(each.type == NotifyType.INTERNAL_ADDRESS_FAILURE for each in _notifies(message)):
            return []
        return list(addresses_in(_body(message, PayloadType.CONFIGURATION)))

    def _power(self, public: bytes | None) -> bytes:
        """Our public value, or the secret that we share with the owner of `public`."""
        if self._group == MODP_2048:
            base = 2 if public is None else int.from_bytes(public)
            return pow(base, int.from_bytes(self._private), _MODP_2048_PRIME).to_bytes(256)
        if public is None:
            return crypto_scalarmult_base(self._private)
        try:
            return crypto_scalarmult(self._private, public.ljust(32))
        except RuntimeError:
            raise IkeMessageError("the responder's public value is invalid") from None

    def _auth(self, signed: bytes, sk_p: bytes, identity: bytes) -> bytes:
        signed += prf(_PRF, prf_plus(_PRF, self._key, sk_p, _KEY_BYTES), identity)
        return _SHARED_KEY + prf(_PRF, prf(_PRF, self._key, b"Key Pad for IKEv2"), signed)

    def _message(self, exchange: ExchangeType, *payloads: Payload) -> Message:
        return Message(
            spi_i=self.spis.initiator,
            spi_r=self.spis.responder,
            exchange=exchange,
            is_initiator=True,
            is_response=False,
            message_id=int(exchange is ExchangeType.IKE_AUTH),
            payloads=payloads,
        )


def addresses_in(configuration: bytes) -> Iterator[IpAddress]:
    """Yield the virtual IPs in the body of a Configuration payload."""
    rest = configuration[4:]
    while len(rest) >= _ATTRIBUTE.size:
        kind, size = _ATTRIBUTE.unpack_from(rest)
        value, rest = rest[_ATTRIBUTE.size :][:size], rest[_ATTRIBUTE.size + size :]
        if kind in _ADDRESS_BYTES and len(value) >= _ADDRESS_BYTES[kind]:
            yield ip_address(value[: _ADDRESS_BYTES[kind]])


def _payload(kind: PayloadType, body: bytes) -> RawPayload:
    return RawPayload(payload_type=kind, body=body)


def _notifies(message: Message) -> list[Notify]:
    return [each for each in message.payloads if isinstance(each, Notify)]


def _body(message: Message, kind: PayloadType) -> bytes:
    for each in message.payloads:
        if each.payload_type == kind:
            return each.encode_body()
    errors = [each.type for each in _notifies(message) if each.is_error]
    raise IkeMessageError(f"the response has no {kind.name} payload (error notifications: {errors})")
