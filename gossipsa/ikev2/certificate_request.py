"""Begins an EAP login, just far enough to get the responder's certificate (RFC 7296 section 2.16). No IO.

Nothing in this exchange is secret or authenticated, and no session comes of it.
"""

import struct
from collections.abc import Callable, Generator, Iterator, Sequence

from cryptography.hazmat.primitives.asymmetric import ec, x448, x25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from gossipsa.ikev2.keymat import derive_ike_keys
from gossipsa.ikev2.message import Message, decode_message, encode_message, open_message, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import Payload, RawPayload
from gossipsa.ikev2.registry import DiffieHellmanGroup as Group
from gossipsa.ikev2.registry import (
    ExchangeType,
    NotifyType,
    PayloadType,
    PrfTransform,
    ProtocolId,
    TransformType,
)
from gossipsa.ipsec.security_association import Identity
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform

IDENTITY = Identity(2, b"certificate-check.gossipsa")

_CURVES = {Group.ECP_256: ec.SECP256R1(), Group.ECP_384: ec.SECP384R1(), Group.ECP_521: ec.SECP521R1()}
_MODP_BYTES = {each: int(each.name[5:]) // 8 for each in Group if each.name.startswith("MODP_")}
_X509, _KEY_LENGTH = b"\x04", 0x800E
_HEAD = struct.Struct("!BxHBxH")
type _Transform = tuple[int, int, int]
"""Type, number, and the key's length in bits, or 0."""


def request_certificate(
    responder: Identity | None, entropy: Callable[[int], bytes]
) -> Generator[bytes, bytes, bytes]:
    """Yield each request, receive its response, and return the certificate as DER, or nothing.

    Raises:
        GossipsaError, LookupError, ValueError, struct.error: a refusal, or a malformed answer.
    """
    spi_i, spi_r, nonce = entropy(8), bytes(8), entropy(32)

    def request(exchange: int, message_id: int, *payloads: Payload) -> Message:
        return Message(
            spi_i=spi_i,
            spi_r=spi_r,
            exchange=exchange,
            is_initiator=True,
            is_response=False,
            message_id=message_id,
            payloads=payloads,
        )

    group, cookie = Group.ECP_256, list[Notify]()
    # The responder may ask for a cookie, and for another group.
    for _ in range(3):
        public, agree = _key_exchange(group)
        offer = _raw(
            {
                PayloadType.SA: _proposals(),
                PayloadType.KE: struct.pack("!H2x", group) + public,
                PayloadType.NONCE: nonce,
            }
        )
        answer = decode_message((yield encode_message(request(ExchangeType.IKE_SA_INIT, 0, *cookie, *offer))))
        notifies = {each.type: each for each in answer.payloads if isinstance(each, Notify)}
        if NotifyType.COOKIE in notifies:
            cookie = [notifies[NotifyType.COOKIE]]
        elif NotifyType.INVALID_KE_PAYLOAD in notifies:
            group = Group(int.from_bytes(notifies[NotifyType.INVALID_KE_PAYLOAD].data))
        else:
            break
    spi_r, bodies = answer.spi_r, _bodies(answer)
    chosen = {kind: (number, bits) for kind, number, bits in _transforms(bodies[PayloadType.SA])}
    keys = derive_ike_keys(
        prf=chosen[TransformType.PRF][0],
        encryption=chosen[TransformType.ENCR][0],
        encryption_key_bits=chosen[TransformType.ENCR][1] or None,
        integrity=chosen[TransformType.INTEG][0] if TransformType.INTEG in chosen else None,
        nonce_i=nonce,
        nonce_r=bodies[PayloadType.NONCE],
        shared_secret=agree(bodies[PayloadType.KE][4:]),
        spi_i=spi_i,
        spi_r=spi_r,
    )
    names = {PayloadType.ID_I: IDENTITY, PayloadType.ID_R: responder}
    login = {kind: struct.pack("!B3x", each.type) + each.data for kind, each in names.items() if each}
    message = request(ExchangeType.IKE_AUTH, 1, *_raw({**login, PayloadType.CERTREQ: _X509 + bytes(20)}))
    bodies = _bodies(open_message((yield seal_message(message, keys, iv=entropy(keys.suite.iv_bytes))), keys))
    if PayloadType.EAP in bodies:
        # This ends the half-open IKE_SA. charon would ignore an INFORMATIONAL request now.
        message = request(ExchangeType.IKE_AUTH, 2, Notify(type=NotifyType.AUTHENTICATION_FAILED))
        yield seal_message(message, keys, iv=entropy(keys.suite.iv_bytes))
    return bodies.get(PayloadType.CERT, b"").removeprefix(_X509)


def _raw(bodies: dict[PayloadType, bytes]) -> list[RawPayload]:
    return [RawPayload(payload_type=kind, body=body) for kind, body in bodies.items()]


def _bodies(message: Message) -> dict[int, bytes]:
    """The first payload of each type. Later certificates are those of authorities."""
    return {each.payload_type: each.encode_body() for each in reversed(message.payloads)}


def _key_exchange(group: Group) -> tuple[bytes, Callable[[bytes], bytes]]:
    """Return the public value, and a function that turns the responder's into the shared secret."""
    if group in _MODP_BYTES:
        # The generator, so the exponent is 1 and no table of primes is needed.
        return (2).to_bytes(_MODP_BYTES[group]), bytes
    if group is Group.CURVE25519:
        small = x25519.X25519PrivateKey.generate()
        return small.public_key().public_bytes_raw(), lambda it: small.exchange(
            x25519.X25519PublicKey.from_public_bytes(it)
        )
    if group is Group.CURVE448:
        large = x448.X448PrivateKey.generate()
        return large.public_key().public_bytes_raw(), lambda it: large.exchange(
            x448.X448PublicKey.from_public_bytes(it)
        )
    key = ec.generate_private_key(_CURVES[group])
    point = key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    return point[1:], lambda it: key.exchange(
        ec.ECDH(), ec.EllipticCurvePublicKey.from_encoded_point(key.curve, point[:1] + it)
    )


def _proposals() -> bytes:
    """The usual algorithms. Combined-mode ciphers need a proposal of their own."""
    groups = (*_CURVES, Group.CURVE25519, Group.CURVE448, *_MODP_BYTES)
    common: list[_Transform] = [(TransformType.KE, each, 0) for each in groups]
    common += [(TransformType.PRF, each, 0) for each in PrfTransform if "SHA" in each.name]
    integrity = [(TransformType.INTEG, each, 0) for each in IntegrityTransform if "SHA" in each.name]
    cbc = [(TransformType.ENCR, EncryptionTransform.AES_CBC, bits) for bits in (128, 256)]
    combined = [(TransformType.ENCR, EncryptionTransform.AES_GCM_16, bits) for bits in (128, 256)]
    combined.append((TransformType.ENCR, EncryptionTransform.CHACHA20_POLY1305, 0))
    return _proposal(1, [*cbc, *integrity, *common], is_last=False) + _proposal(
        2, [*combined, *common], is_last=True
    )


def _proposal(number: int, transforms: Sequence[_Transform], *, is_last: bool) -> bytes:
    body = b""
    for index, (kind, algorithm, bits) in enumerate(transforms, start=1):
        length = struct.pack("!HH", _KEY_LENGTH, bits) if bits else b""
        body += (
            _HEAD.pack(3 if index < len(transforms) else 0, _HEAD.size + len(length), kind, algorithm)
            + length
        )
    head = (0 if is_last else 2, _HEAD.size + len(body), number, ProtocolId.IKE, 0, len(transforms))
    return struct.pack("!BxHBBBB", *head) + body


def _transforms(proposal: bytes) -> Iterator[_Transform]:
    start = _HEAD.size
    for _ in range(proposal[7]):
        _, length, kind, number = _HEAD.unpack_from(proposal, start)
        yield kind, number, int.from_bytes(proposal[start + _HEAD.size + 2 : start + length])
        start += length
