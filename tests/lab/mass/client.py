"""One synthetic IKEv2 client behind a NAT. No IO.

It connects with a preshared key, checks liveness, follows redirects, and rekeys its CHILD_SA or lets the
gateway do so. It does not authenticate the gateway, and never reconnects.
"""

import hashlib
import os
import struct
from collections.abc import Callable

from nacl.bindings import crypto_scalarmult, crypto_scalarmult_base

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.address_request import X25519, addresses_in
from gossipsa.ikev2.header import NON_ESP_MARKER, decode_header
from gossipsa.ikev2.keymat import IkeKeys, derive_child_keys
from gossipsa.ikev2.message import Message, decode_message, encode_message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, nat_detection_between
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import Delete, RawPayload
from gossipsa.ikev2.prf import prf, prf_plus
from gossipsa.ikev2.registry import ExchangeType, NotifyType, PayloadType, PrfTransform
from gossipsa.ipsec.esp import EspCipher, peek_esp
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform
from tests.lab.mass.packets import echo_request

IKE_PROPOSAL, ESP_PROPOSAL = "aes256-sha256-x25519", "aes256-sha256"
IDENTITIES, KEY = "*@crowd.example.org", "lab-key-of-the-crowd"

_PRF = PrfTransform.HMAC_SHA2_256
_SUITE = {
    "prf": _PRF,
    "encryption": EncryptionTransform.AES_CBC,
    "encryption_key_bits": 256,
    "integrity": IntegrityTransform.SHA2_256_128,
}
# All clients have one key pair, to spare the processor that they share with the gateways.
_PRIVATE = os.urandom(32)
_PUBLIC = crypto_scalarmult_base(_PRIVATE)
_IKE, _ESP, _IPV4 = 1, 3, 4
_VENDOR_ID, _TS_I, _TS_R = 43, 44, 45
_ALL_TRAFFIC = struct.pack("!B3xBBHHHII", 1, 7, 0, 16, 0, 0xFFFF, 0, 2**32 - 1)
_ADDRESS_REQUEST = struct.pack("!B3xHH", 1, 1, 0)
_STRONGSWAN = hashlib.md5(b"strongSwan", usedforsecurity=False).digest()
_WINDOW = 32


class _Child:
    def __init__(self, their_spi: bytes, sending, receiving) -> None:
        self.their_spi = their_spi
        self.sending, self.receiving = (EspCipher(each, extended=False) for each in (sending, receiving))
        self.sent = self.highest = 0
        self.received: set[int] = set()


class Client:
    """Args:
    send: transmits a UDP payload of this client to an endpoint.
    is_strongswan: it follows redirects, and answers the path test. Others stay at their address.
    """

    def __init__(
        self, endpoint: Endpoint, gateway: Endpoint, send: Callable[..., None], *, is_strongswan: bool
    ) -> None:
        self.endpoint, self.gateway, self._send = endpoint, gateway, send
        self.is_strongswan = is_strongswan
        self._spis, self._nonce = IkeSpis(os.urandom(8), bytes(8)), os.urandom(32)
        self._message_id = self._expected_id = 0
        self._response = b""
        self._children: dict[bytes, _Child] = {}
        """By inbound SPI."""
        self._sending = b""
        """The inbound SPI of the CHILD_SA that sends."""
        self._rekeying: tuple[bytes, bytes] | None = None
        """The new SPI and the nonce of its own unanswered rekey."""
        self.replaced: bytes | None = None
        """The inbound SPI of the CHILD_SA that its own rekey has replaced, until it sends the DELETE."""
        self.request: bytes | None = None
        """The unanswered request."""
        self.virtual_ip = None
        self.is_lost = False
        self.rekeys = self.own_rekeys = self.repeated_numbers = 0

    def connect(self) -> None:
        payloads = (
            _proposal(_IKE, b"", (2, _PRF), (4, X25519)),
            _raw(PayloadType.KE, struct.pack("!Hxx", X25519) + _PUBLIC),
            _raw(PayloadType.NONCE, self._nonce),
            *self._nat_detection(self.gateway),
            *[_raw(_VENDOR_ID, _STRONGSWAN)] * self.is_strongswan,
        )
        self.request = encode_message(self._message(ExchangeType.IKE_SA_INIT, 0, payloads))
        self.transmit()

    @property
    def gateways_spi(self) -> int:
        """The SPI of the SA on which this client sends."""
        return int.from_bytes(self._children[self._sending].their_spi)

    def check_liveness(self) -> None:
        """Behind a NAT, strongSwan adds NAT detection payloads. Other clients send none."""
        self._ask(ExchangeType.INFORMATIONAL, *self._nat_detection(self.gateway) * self.is_strongswan)

    @property
    def may_rekey(self) -> bool:
        return len(self._children) == 1

    def rekey(self) -> None:
        self._rekeying = spi, nonce = _new_spi(), os.urandom(32)
        self._ask(
            ExchangeType.CREATE_CHILD_SA,
            Notify(type=NotifyType.REKEY_SA, protocol=_ESP, spi=self._sending),
            _proposal(_ESP, spi, (5, 0)),
            _raw(PayloadType.NONCE, nonce),
            _raw(_TS_I, _ALL_TRAFFIC),
            _raw(_TS_R, _ALL_TRAFFIC),
        )

    def delete_replaced(self) -> None:
        spi, self.replaced = self.replaced, None
        self._children.pop(spi, None)
        self._ask(ExchangeType.INFORMATIONAL, Delete(protocol=_ESP, spis=(spi,)))

    def transmit(self) -> None:
        self._send(self, self.gateway, NON_ESP_MARKER + self.request)

    def ping(self) -> None:
        if child := self._children.get(self._sending):
            child.sent += 1
            spi, iv = int.from_bytes(child.their_spi), child.sent.to_bytes(16)
            packet = child.sending.seal(
                spi=spi, sequence=child.sent, payload=self._echo, next_header=_IPV4, iv=iv
            )
            self._send(self, self.gateway, packet)

    def receive_esp(self, packet: bytes) -> bool:
        """Return True for an echo reply that passes the replay check. A wrong key raises an exception."""
        if (child := self._children.get(packet[:4])) is None:
            return False
        number = peek_esp(packet).sequence_low
        inner = child.receiving.open(packet, sequence=number)[1]
        self.repeated_numbers += number in child.received
        child.received.add(number)
        child.highest = max(number, child.highest)
        return number > child.highest - _WINDOW and inner[20] == 0

    def receive_ike(self, data: bytes, source: Endpoint) -> None:
        header = decode_header(data)
        if source != self.gateway and not self.is_strongswan:
            return
        if header.is_response:
            if self.request and header.message_id == self._message_id:
                self._take_response(header.exchange, data)
        elif header.exchange == ExchangeType.IKE_SA_INIT:
            if self.is_strongswan:
                no_proposal_chosen = bytes.fromhex("29202220 00000000 00000024 00000008 0000000e")
                self._send(self, source, NON_ESP_MARKER + data[:16] + no_proposal_chosen)
        else:
            if header.message_id == self._expected_id:
                payloads = self._answer(open_message(data, self._keys), source)
                self._response = self._sealed(header.exchange, header.message_id, payloads, is_response=True)
                self._expected_id += 1
            if header.message_id == self._expected_id - 1:
                self._send(self, source, NON_ESP_MARKER + self._response)

    def _take_response(self, exchange: int, data: bytes) -> None:
        request, self.request = self.request, None
        self._message_id += 1
        if exchange == ExchangeType.IKE_SA_INIT:
            self._authenticate(request, decode_message(data))
            return
        bodies = _bodies(open_message(data, self._keys))
        if exchange == ExchangeType.IKE_AUTH:
            (self.virtual_ip,) = addresses_in(bodies[PayloadType.CONFIGURATION])
            self._echo = echo_request(self.virtual_ip.packed)
            keys = self._child_keys(self._nonce, self._their_nonce)
            self._children[self._sending] = _Child(bodies[PayloadType.SA][8:12], *keys)
        elif exchange == ExchangeType.CREATE_CHILD_SA:
            (spi, nonce), self._rekeying = self._rekeying, None
            if PayloadType.SA in bodies:
                keys = self._child_keys(nonce, bodies[PayloadType.NONCE])
                self._children[spi] = _Child(bodies[PayloadType.SA][8:12], *keys)
                self.replaced, self._sending = self._sending, spi
                self.own_rekeys += 1

    def _authenticate(self, init_request: bytes, response: Message) -> None:
        bodies = _bodies(response)
        self._spis, self._their_nonce = IkeSpis(response.spi_i, response.spi_r), bodies[PayloadType.NONCE]
        nonces = self._nonce + self._their_nonce
        seed = prf(_PRF, nonces, crypto_scalarmult(_PRIVATE, bodies[PayloadType.KE][4:]))
        keymat = prf_plus(_PRF, seed, nonces + response.spi_i + response.spi_r, 6 * 32)
        d, ai, ar, ei, er, pi = struct.unpack("32s" * 6, keymat)
        self._keys = IkeKeys(**_SUITE, sk_d=d, sk_ai=ai, sk_ar=ar, sk_ei=ei, sk_er=er)
        identity = b"\3\0\0\0" + IDENTITIES.replace("*", str(self.endpoint.address)).encode()
        signed = init_request + self._their_nonce + prf(_PRF, pi, identity)
        self._sending = _new_spi()
        self._ask(
            ExchangeType.IKE_AUTH,
            _raw(PayloadType.ID_I, identity),
            _raw(
                PayloadType.AUTH,
                b"\2\0\0\0" + prf(_PRF, prf(_PRF, KEY.encode(), b"Key Pad for IKEv2"), signed),
            ),
            _raw(PayloadType.CONFIGURATION, _ADDRESS_REQUEST),
            _proposal(_ESP, self._sending, (5, 0)),
            _raw(_TS_I, _ALL_TRAFFIC),
            _raw(_TS_R, _ALL_TRAFFIC),
            Notify(type=NotifyType.MOBIKE_SUPPORTED),
        )

    def _answer(self, request: Message, source: Endpoint) -> list:
        if request.exchange == ExchangeType.CREATE_CHILD_SA:
            if self._rekeying:
                return [Notify(type=NotifyType.TEMPORARY_FAILURE)]
            bodies, spi, nonce = _bodies(request), _new_spi(), os.urandom(32)
            keys = self._child_keys(bodies[PayloadType.NONCE], nonce)
            self._children[spi] = _Child(bodies[PayloadType.SA][8:12], *reversed(keys))
            self.rekeys += 1
            selectors = (_raw(kind, bodies[kind]) for kind in (_TS_I, _TS_R))
            return [_proposal(_ESP, spi, (5, 0)), _raw(PayloadType.NONCE, nonce), *selectors]
        answer, notifies = [], {each.type: each for each in request.payloads if isinstance(each, Notify)}
        for delete in (each for each in request.payloads if isinstance(each, Delete)):
            ours = tuple(spi for spi, child in self._children.items() if child.their_spi in delete.spis)
            for spi in ours:
                del self._children[spi]
            self._sending = next(reversed(self._children), b"")
            answer += [Delete(protocol=_ESP, spis=ours)] * bool(ours)
            self.is_lost |= delete.protocol == _IKE or not self._children
        if NotifyType.COOKIE2 in notifies:
            answer.append(notifies[NotifyType.COOKIE2])
        if not notifies.keys().isdisjoint(NAT_DETECTION_TYPES):
            answer += self._nat_detection(source)
        self.gateway = source
        return answer

    def _child_keys(self, nonce_i: bytes, nonce_r: bytes) -> tuple:
        keys = derive_child_keys(**_SUITE, sk_d=self._keys.sk_d, nonce_i=nonce_i, nonce_r=nonce_r)
        return keys.initiator_to_responder, keys.responder_to_initiator

    def _nat_detection(self, gateway: Endpoint) -> tuple:
        return nat_detection_between(
            self._spis, source=Endpoint(self.endpoint.address, 0), destination=gateway
        )

    def _ask(self, exchange: int, *payloads) -> None:
        self.request = self._sealed(exchange, self._message_id, payloads)
        self.transmit()

    def _sealed(self, exchange: int, message_id: int, payloads, *, is_response: bool = False) -> bytes:
        message = self._message(exchange, message_id, payloads, is_response=is_response)
        return seal_message(message, self._keys, iv=message_id.to_bytes(16))

    def _message(self, exchange: int, message_id: int, payloads, *, is_response: bool = False) -> Message:
        return Message(
            spi_i=self._spis.initiator,
            spi_r=self._spis.responder,
            exchange=exchange,
            is_initiator=True,
            is_response=is_response,
            message_id=message_id,
            payloads=tuple(payloads),
        )


def _new_spi() -> bytes:
    return b"\xa0" + os.urandom(3)


def _raw(kind: int, body: bytes) -> RawPayload:
    return RawPayload(payload_type=kind, body=body)


def _bodies(message: Message) -> dict[int, bytes]:
    return {each.payload_type: each.body for each in message.payloads if isinstance(each, RawPayload)}


def _proposal(protocol: int, spi: bytes, *further: tuple[int, int]) -> RawPayload:
    """AES-256-CBC with SHA-256, and further transforms by type and number (RFC 7296 section 3.3)."""
    body = spi + struct.pack("!BxHBxHHH", 3, 12, 1, _SUITE["encryption"], 0x800E, 256)
    body += b"".join(struct.pack("!BxHBxH", 3, 8, *each) for each in further)
    body += struct.pack("!BxHBxH", 0, 8, 3, _SUITE["integrity"])
    header = struct.pack("!xxHBBBB", 8 + len(body), 1, protocol, len(spi), 2 + len(further))
    return _raw(PayloadType.SA, header + body)
