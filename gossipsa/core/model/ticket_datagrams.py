"""What a client's helper and gateways say to each other about tickets.

The datagrams pass where IKE passes and concern no IKE daemon, as those of open doors do
(core/model/pinhole_datagrams.py):

    | SPI of the responder | SPI of the initiator | 46 | 0x20 | 37 | flags | ESP SPI | length |
    | kind | 0 | length | body |

The body is MessagePack. Between a client and the gateway that serves it, it is sealed: a nonce stands in
front, and the key follows from the ESP keys under which the client sends. Both have those, and nobody else
has: no local user of the client, no host of the network behind it.

    client -> its gateway      Fetch         sealed    every minute, and when something changes
    client <- its gateway      Issued        sealed    the ticket, and where it can be used
    client <- its gateway      Outdated      sealed    fetch another one now
    client -> another gateway  StandBy                 a knock that says by whom the client is served
    client <- another gateway  BringTicket             that one is dead or unknown: here is a cookie
    client -> another gateway  Resume                  the ticket, and a signature over the cookie
    client <- another gateway  Outcome                 whether the client will be called

Nothing that is not sealed is believed: who is called, answers under the keys of its IKE_SA or not at all.
"""

from __future__ import annotations

import hashlib
import hmac
from enum import IntEnum
from typing import Annotated

import msgspec
from msgspec import Meta
from nacl import bindings
from nacl.exceptions import CryptoError

from gossipsa.core.model.pinhole_datagrams import GATEWAYS_MAX, PinholeKeepalive
from gossipsa.identifiers import U32, GatewayName, IpAddress, Secret
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import HEADER_BYTES, Header, decode_header, encode_header
from gossipsa.ikev2.payloads import GENERIC_HEADER
from gossipsa.ikev2.registry import ExchangeType, PayloadType
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.signing import SIGNATURE_BYTES, SIGNING_KEY_BYTES, Domain, SigningKey, is_signed

TICKET_BYTES_MAX = 1_100
"""So that every datagram with one fits into an Ethernet frame."""
NONCE_BYTES = 24
COOKIE_BYTES = 16
MARK_BYTES = 8
EDITION_BYTES = 8

_KEY_BYTES = 32
_LABEL = b"gossipsa tickets 1"

Mark = Annotated[bytes, Meta(min_length=MARK_BYTES, max_length=MARK_BYTES)]
"""Stands for the name of a gateway."""
Cookie = Annotated[bytes, Meta(min_length=COOKIE_BYTES, max_length=COOKIE_BYTES)]
Edition = Annotated[bytes, Meta(max_length=EDITION_BYTES)]
Ticket = Annotated[bytes, Meta(max_length=TICKET_BYTES_MAX)]


class FetchTicket(Value, frozen=True):
    """Client to the gateway that serves it: may I have a ticket?"""

    key: Annotated[bytes, Meta(min_length=SIGNING_KEY_BYTES, max_length=SIGNING_KEY_BYTES)]
    """Public Ed25519 key of the helper: the ticket is of use to nobody else."""
    edition: Edition = b""
    """Of the ticket that it has, if any."""


class Place(Value, frozen=True):
    """A gateway that can open a ticket."""

    address: IpAddress
    mark: Mark


class Issued(Value, frozen=True):
    """Answer to Fetch."""

    owner: Mark
    """The gateway that serves the client."""
    edition: Edition
    """Changes with whatever matters in the ticket. Empty if there can be none."""
    lifetime_s: U32
    """How long the ticket can be used from now on."""
    places: Annotated[tuple[Place, ...], Meta(max_length=GATEWAYS_MAX)]
    """Where, the nearest first; all of the client's address family."""
    ticket: Ticket = b""
    """Empty if the helper has this edition."""
    reason: Annotated[str, Meta(max_length=255)] = ""
    """Why there is no ticket, in words for a log."""
    has_copies: bool = False
    """True if other gateways can go on with the client by themselves: the ticket is for when they cannot."""


class Outdated(Value, frozen=True):
    """The gateway that serves a client, unasked: there is a better ticket, fetch it."""


class StandBy(Value, frozen=True):
    """Client to a gateway at which its ticket can be used, in place of a knock: ask me for my ticket if the
    gateway that serves me is dead."""

    owner: Mark
    """As Issued named it."""
    has_copies: bool = False
    """As Issued had it."""
    insists: bool = False
    """True if that gateway does not answer Fetch: it may have begun anew, and know nothing of the client."""
    padding: bytes = bytes(24)
    """An answer is no longer than the question: nobody is flooded in another's name."""


class BringTicket(Value, frozen=True):
    """Another gateway to a client: yours is dead, or unknown here."""

    gateway: Mark
    """The one that asks."""
    cookie: Cookie
    """Holds for the address from which the client spoke, for about half a minute."""


class Resume(Value, frozen=True):
    """Answer to BringTicket."""

    cookie: Cookie
    signature: Annotated[bytes, Meta(min_length=SIGNATURE_BYTES, max_length=SIGNATURE_BYTES)]
    """See `sign_resume`."""
    ticket: Ticket


class Result(IntEnum):
    """What becomes of a ticket that was brought."""

    CALLING = 1
    """The client is being taken over: its IKE daemon will be called. Nothing else is to be done."""
    OWNER_LIVES = 2
    """The gateway that serves the client is alive, or another one has it by now."""
    BAD_COOKIE = 3
    """It is too old, or the client's address changed. A new one is in `BringTicket`, sent after this."""
    UNKNOWN = 4
    """The ticket cannot be opened here, or was issued to another helper: it is of no use at this gateway."""
    UNFIT = 5
    """The client cannot be served here."""
    BUSY = 6
    """Too many come at once: the same again after a second or more."""


class Outcome(Value, frozen=True):
    """Answer to Resume."""

    cookie: Cookie
    """As in Resume: it tells that whoever answers has seen that."""
    result: Annotated[int, Meta(ge=0, le=255)]
    """A `Result`; one that is unknown means that the ticket is of no use here."""


SealedMessage = FetchTicket | Issued | Outdated
ClearMessage = StandBy | BringTicket | Resume | Outcome

_KINDS: dict[int, type[SealedMessage | ClearMessage]] = {
    # Of the numbers for private use.
    200: FetchTicket,
    201: Issued,
    202: StandBy,
    203: BringTicket,
    204: Resume,
    205: Outcome,
    206: Outdated,
}
_NUMBERS = {kind: number for number, kind in _KINDS.items()}
_FROM_CLIENT = frozenset({FetchTicket, StandBy, Resume})
_SEALED = frozenset({FetchTicket, Issued, Outdated})
_DECODERS: dict[type, Decoder[SealedMessage | ClearMessage]] = {
    kind: Decoder(kind) for kind in _KINDS.values()
}


class TicketDatagram(msgspec.Struct, frozen=True, gc=False):
    """One of those above, not opened yet."""

    about: PinholeKeepalive
    """The client: its IKE_SA, and the SPI under which it sends."""
    kind: type[SealedMessage | ClearMessage]
    head: bytes
    body: bytes

    @property
    def is_from_client(self) -> bool:
        """False for what gateways say."""
        return self.kind in _FROM_CLIENT


def channel_key(encryption_key: bytes, integrity_key: bytes) -> Secret:
    """The key between a client and the gateway that serves it.

    Args:
        encryption_key, integrity_key: of the ESP SA under which the client sends, as the kernel has them:
            with the salt, if there is one; no integrity key with an AEAD cipher.
    """
    extracted = hmac.digest(_LABEL, encryption_key + integrity_key, hashlib.sha256)
    return Secret(hmac.digest(extracted, _LABEL + b"\x01", hashlib.sha256))


def mark_of(gateway: GatewayName) -> bytes:
    """By which gateways are known to helpers: names stay within the mesh."""
    return hashlib.blake2b(gateway.encode(), digest_size=MARK_BYTES, person=b"gossipsa mark").digest()


def encode_clear(about: PinholeKeepalive, message: ClearMessage) -> bytes:
    """The datagram, without non-ESP marker."""
    body = encode(message)
    return _head(about, type(message), len(body)) + body


def seal(about: PinholeKeepalive, message: SealedMessage, *, key: Secret, nonce: bytes) -> bytes:
    """The datagram, without non-ESP marker. `nonce`: NONCE_BYTES random ones."""
    plain = encode(message)
    head = _head(
        about, type(message), NONCE_BYTES + len(plain) + bindings.crypto_aead_xchacha20poly1305_ietf_ABYTES
    )
    return head + nonce + bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, head, nonce, key)


def peek_datagram(data: bytes) -> TicketDatagram | None:
    """None if `data` is anything else."""
    try:
        header = decode_header(data)
    except IkeMessageError:
        return None
    if (
        header.exchange != ExchangeType.INFORMATIONAL
        or header.next_payload != PayloadType.SK
        or not header.is_response
        or len(data) < HEADER_BYTES + GENERIC_HEADER.size
    ):
        return None
    number, _, length_bytes = GENERIC_HEADER.unpack_from(data, HEADER_BYTES)
    kind = _KINDS.get(number)
    if (
        kind is None
        or length_bytes != len(data) - HEADER_BYTES
        or header.is_initiator != (kind in _FROM_CLIENT)
    ):
        return None
    split = HEADER_BYTES + GENERIC_HEADER.size
    about = PinholeKeepalive(IkeSpis(header.spi_r, header.spi_i), header.message_id)
    return TicketDatagram(about, kind, data[:split], data[split:])


def open_clear(datagram: TicketDatagram) -> ClearMessage | None:
    """None if it is malformed, or a sealed one."""
    message = None if datagram.kind in _SEALED else _decoded(datagram.kind, datagram.body)
    return None if isinstance(message, SealedMessage) else message


def open_sealed(datagram: TicketDatagram, *, key: Secret) -> SealedMessage | None:
    """None if it was not sealed with this key."""
    nonce, sealed = datagram.body[:NONCE_BYTES], datagram.body[NONCE_BYTES:]
    if datagram.kind not in _SEALED or len(sealed) < bindings.crypto_aead_xchacha20poly1305_ietf_ABYTES:
        return None
    try:
        plain = bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, datagram.head, nonce, key)
    except CryptoError:
        return None
    message = _decoded(datagram.kind, plain)
    return message if isinstance(message, SealedMessage) else None


def sign_resume(key: SigningKey, *, asked: BringTicket, ticket: bytes) -> Resume:
    """What the helper answers. `asked.gateway` has to be the mark of the place that asks, by its address."""
    signature = key.sign(Domain.RESUME, asked.cookie + asked.gateway + ticket)
    return Resume(cookie=asked.cookie, signature=signature, ticket=ticket)


def is_signed_resume(resume: Resume, *, gateway: bytes, key: bytes) -> bool:
    """True if the helper with this public key wants to be resumed by the gateway with this mark."""
    return is_signed(key, Domain.RESUME, resume.cookie + gateway + resume.ticket, resume.signature)


def _head(about: PinholeKeepalive, kind: type[SealedMessage | ClearMessage], body_bytes: int) -> bytes:
    length_bytes = GENERIC_HEADER.size + body_bytes
    header = Header(
        spi_i=about.spis.responder,
        spi_r=about.spis.initiator,
        next_payload=PayloadType.SK,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=kind in _FROM_CLIENT,
        is_response=True,
        message_id=about.esp_spi,
        length_bytes=HEADER_BYTES + length_bytes,
    )
    return encode_header(header) + GENERIC_HEADER.pack(_NUMBERS[kind], 0, length_bytes)


def _decoded(kind: type, body: bytes) -> SealedMessage | ClearMessage | None:
    try:
        return _DECODERS[kind].decode(body)
    except MessageDecodeError:
        return None
