"""The messages about tickets between a client agent and gateways.

Like pinhole keepalives (`pinhole_datagrams`), they use the IKE ports, and IKE daemons ignore them:

    | SPI of the responder | SPI of the initiator | 46 | 0x20 | 37 | flags | ESP SPI | length |
    | kind | 0 | length | body |

The body is MessagePack. Between the agent and the owner it is encrypted and preceded by a nonce. The key is
derived from the client's outbound ESP keys, which neither a local user of the client nor a host behind it
knows.

    agent -> owner    FetchTicket  encrypted  every 20 s, and after a change
    agent <- owner    Issued       encrypted  the ticket, and the gateways that can open it
    agent <- owner    Outdated     encrypted  fetch a new ticket now
    agent -> standby  StandBy                 a pinhole keepalive that names the owner
    agent <- standby  BringTicket             the owner is dead or unknown; carries a cookie
    agent -> standby  Resume                  the ticket, and a signature over the cookie
    agent <- standby  Outcome                 whether the client will be redirected

Cleartext messages are not trusted. A failover completes only when the client answers the redirect under the
keys of its IKE_SA.
"""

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
"""Small enough that every datagram with a ticket fits into an Ethernet frame."""
NONCE_BYTES = 24
COOKIE_BYTES = 16
MARK_BYTES = 8
EDITION_BYTES = 8

_KEY_BYTES = 32
_LABEL = b"gossipsa tickets 1"

Mark = Annotated[bytes, Meta(min_length=MARK_BYTES, max_length=MARK_BYTES)]
"""A hash of a gateway's name: see `mark_of`."""
Cookie = Annotated[bytes, Meta(min_length=COOKIE_BYTES, max_length=COOKIE_BYTES)]
Edition = Annotated[bytes, Meta(max_length=EDITION_BYTES)]
Ticket = Annotated[bytes, Meta(max_length=TICKET_BYTES_MAX)]


class FetchTicket(Value, frozen=True):
    """Client agent to owner: requests a ticket."""

    key: Annotated[bytes, Meta(min_length=SIGNING_KEY_BYTES, max_length=SIGNING_KEY_BYTES)]
    """The agent's Ed25519 public key. Only this agent can use the ticket."""
    edition: Edition = b""
    """The edition of the ticket that the agent has, if any."""


class Place(Value, frozen=True):
    """A gateway that can open a ticket."""

    address: IpAddress
    mark: Mark


class Issued(Value, frozen=True):
    """Response to `FetchTicket`."""

    owner: Mark
    """The gateway that serves the client."""
    edition: Edition
    """Changes whenever the ticket's relevant content changes. Empty if no ticket can be issued."""
    lifetime_s: U32
    """The ticket's remaining lifetime."""
    places: Annotated[tuple[Place, ...], Meta(max_length=GATEWAYS_MAX)]
    """The gateways that can open the ticket, nearest first, with addresses of the client's family."""
    ticket: Ticket = b""
    """Empty if the agent already has this edition."""
    reason: Annotated[str, Meta(max_length=255)] = ""
    """Why no ticket was issued, as text for the agent's log."""
    has_copies: bool = False
    """True if replicas can take the client over by themselves. The ticket is then only a fallback."""


class Outdated(Value, frozen=True):
    """Owner to client agent, unsolicited: a newer ticket is available."""


class StandBy(Value, frozen=True):
    """Client agent to a gateway that can open its ticket, instead of a pinhole keepalive: asks that gateway
    to request the ticket if the owner is dead."""

    owner: Mark
    """The value of `Issued.owner`."""
    has_copies: bool = False
    """The value of `Issued.has_copies`."""
    insists: bool = False
    """True if the owner does not answer `FetchTicket`. It may have restarted and forgotten the client."""
    padding: bytes = bytes(24)
    """Makes the request at least as long as its response, which prevents amplification attacks."""


class BringTicket(Value, frozen=True):
    """Standby to client agent: the owner is dead or unknown, so present the ticket."""

    gateway: Mark
    """The sender of this message."""
    cookie: Cookie
    """Valid for the client's source address, for about 30 s."""


class Resume(Value, frozen=True):
    """Response to `BringTicket`: presents the ticket."""

    cookie: Cookie
    signature: Annotated[bytes, Meta(min_length=SIGNATURE_BYTES, max_length=SIGNATURE_BYTES)]
    """See `sign_resume`."""
    ticket: Ticket


class Result(IntEnum):
    """A gateway's decision on a presented ticket."""

    REDIRECTING = 1
    """The client is being taken over, and its IKE daemon will get a redirect. The agent need do no more."""
    OWNER_LIVES = 2
    """The owner is alive, or another gateway has taken the client over."""
    BAD_COOKIE = 3
    """The cookie has expired, or the client's address changed. A `BringTicket` with a new one follows."""
    UNKNOWN = 4
    """This gateway cannot open the ticket, or the ticket was issued to another agent."""
    UNFIT = 5
    """This gateway cannot serve the client."""
    BUSY = 6
    """Too many tickets are being presented. The agent should retry after a second or more."""


class Outcome(Value, frozen=True):
    """Response to `Resume`."""

    cookie: Cookie
    """The cookie from `Resume`. It shows that the sender has seen that message."""
    result: Annotated[int, Meta(ge=0, le=255)]
    """A `Result`. An unknown value means that the ticket is of no use at this gateway."""


SealedMessage = FetchTicket | Issued | Outdated
type ClearMessage = StandBy | BringTicket | Resume | Outcome

_KINDS: dict[int, type[SealedMessage | ClearMessage]] = {
    # These payload types are in IKEv2's range for private use.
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
    """A ticket datagram whose body has not been decrypted or decoded yet."""

    about: PinholeKeepalive
    """Identifies the client by its IKE_SA and its outbound ESP SPI."""
    kind: type[SealedMessage | ClearMessage]
    head: bytes
    body: bytes

    @property
    def is_from_client(self) -> bool:
        """True if this kind of message is sent by the client agent, False if by a gateway."""
        return self.kind in _FROM_CLIENT


def channel_key(encryption_key: bytes, integrity_key: bytes) -> Secret:
    """Derive the key that protects messages between a client agent and the owner.

    Args:
        encryption_key, integrity_key: the keys of the client's outbound ESP SA, as the kernel has them. The
            encryption key includes any salt. The integrity key is empty for an AEAD cipher.
    """
    extracted = hmac.digest(_LABEL, encryption_key + integrity_key, hashlib.sha256)
    return Secret(hmac.digest(extracted, _LABEL + b"\x01", hashlib.sha256))


def mark_of(gateway: GatewayName) -> bytes:
    """Return the hash by which client agents know a gateway, so that its name stays within the mesh."""
    return hashlib.blake2b(gateway.encode(), digest_size=MARK_BYTES, person=b"gossipsa mark").digest()


def encode_clear(about: PinholeKeepalive, message: ClearMessage) -> bytes:
    """Encode a cleartext datagram, without the non-ESP marker."""
    body = encode(message)
    return _head(about, type(message), len(body)) + body


def seal(about: PinholeKeepalive, message: SealedMessage, *, key: Secret, nonce: bytes) -> bytes:
    """Encode an encrypted datagram, without the non-ESP marker. `nonce` is `NONCE_BYTES` random bytes."""
    plain = encode(message)
    head = _head(
        about, type(message), NONCE_BYTES + len(plain) + bindings.crypto_aead_xchacha20poly1305_ietf_ABYTES
    )
    return head + nonce + bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, head, nonce, key)


def peek_datagram(data: bytes) -> TicketDatagram | None:
    """Parse the headers of a ticket datagram; None if `data` is not one."""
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
    """Decode a cleartext message; None if it is malformed, or of an encrypted kind."""
    message = None if datagram.kind in _SEALED else _decoded(datagram.kind, datagram.body)
    return None if isinstance(message, SealedMessage) else message


def open_sealed(datagram: TicketDatagram, *, key: Secret) -> SealedMessage | None:
    """Decrypt and decode a message; None if it is malformed or was not encrypted with this key."""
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
    """Build the agent's signed `Resume`. The caller must check `asked.gateway` against the sender's
    `Place`."""
    signature = key.sign(Domain.RESUME, asked.cookie + asked.gateway + ticket)
    return Resume(cookie=asked.cookie, signature=signature, ticket=ticket)


def is_signed_resume(resume: Resume, *, gateway: bytes, key: bytes) -> bool:
    """Return True if the agent with this public key signed `resume` for the gateway with this mark."""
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
