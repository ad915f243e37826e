"""The handshake between two gateways: Noise KK, with the mesh and gateway names as the prologue.

    hello      2, 1, hint of the sender (8 B), ephemeral key (32 B), sealed greeting
    welcome    2, 2, session index of the initiator (8 B), ephemeral key (32 B), sealed greeting

Session keys depend on all four Diffie-Hellman results of the two static and two ephemeral keys. A stolen
static key therefore cannot decrypt recorded traffic (forward secrecy), and impersonates only its own gateway.
A replayed hello may be answered, but the welcome is useless without the ephemeral key, and the responder uses
a session only after it has received a packet on it.

The handshake is bound to the mesh name and both gateway names. It fails between different meshes, and if a
key that was certified under two names is used under the wrong one.

A session uses the two keys from `Split`, one per direction. The nonce is the counter in the packet header,
with the highest bit set on TCP. The two channels thus count independently, and lost datagrams do no harm.
"""

import hashlib
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.errors import PeerError
from gossipsa.identifiers import U64, GatewayName, Secret, SentBoot
from gossipsa.ipsec import crypto
from gossipsa.wire import noise
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.key_pair import KeyPair

VERSION = 2
"""The first byte of every packet of a handshake or a session."""
HELLO = 1
WELCOME = 2
KEY_HINT_BYTES = 8
SESSION_INDEX_BYTES = 8
EPHEMERAL_BYTES = 32
HELLO_HEADER_BYTES = 2 + KEY_HINT_BYTES
WELCOME_HEADER_BYTES = 2 + SESSION_INDEX_BYTES
HANDSHAKE_BYTES_MAX = 256
"""Maximum size of a hello, and of a welcome without ML-KEM (see `hybrid`)."""
LEVEL = 2
"""The protocol level in every greeting. New procedures are announced as `capabilities` instead."""

_STREAM_BIT = 1 << 63


class HandshakeError(PeerError):
    """A hello or welcome that is malformed or was not made with the keys of the gateway it names."""


class Greeting(Value, frozen=True):
    """The encrypted payload of a hello or welcome, in which each side describes itself."""

    session_index: Annotated[bytes, Meta(min_length=SESSION_INDEX_BYTES, max_length=SESSION_INDEX_BYTES)]
    """The index that the other side must put in the header of each packet of the session."""
    boot: SentBoot
    level: Annotated[int, Meta(ge=LEVEL)]
    number: U64 = 0
    """The handshake number. It increases with each hello of a gateway, which exposes replays."""
    capabilities: U64 = 0
    """One bit for each optional procedure that the sender implements."""


_DECODER: Decoder[Greeting] = Decoder(Greeting)


class Parties(msgspec.Struct, frozen=True):
    """The static keys and names of the two sides of a handshake."""

    own: KeyPair
    peer_public: bytes
    context: bytes
    """The `pair_context` of initiator and responder."""


class Cipher:
    """The AEAD cipher for one direction of one channel of a session.

    The header is not associated data. It selects the key and the nonce, so changing it fails authentication.
    """

    __slots__ = ("_first", "_key")

    def __init__(self, key: Secret, first: int) -> None:
        self._key = crypto.ChaCha20Poly1305(key)
        self._first = first

    def seal(self, counter: int, payload: bytes) -> bytes:
        return self._key.encrypt(noise.nonce(self._first | counter), payload, None)

    def open(self, counter: int, sealed: bytes) -> bytes:
        """Verify and decrypt a payload. Raises SealError."""
        if counter >= _STREAM_BIT:
            # Such a counter would alias another nonce, and allow a replay, possibly from the other channel.
            raise SealError("forged")
        try:
            return self._key.decrypt(noise.nonce(self._first | counter), sealed, None)
        except crypto.InvalidTag:
            raise SealError("forged") from None


class Agreement(msgspec.Struct, frozen=True):
    """The result of a handshake: the peer's greeting, and the ciphers for sending and receiving."""

    peer: Greeting
    ours: dict[Channel, Cipher]
    theirs: dict[Channel, Cipher]


class PendingHello(msgspec.Struct, frozen=True):
    """The initiator's state between sending the hello and receiving the welcome."""

    session_index: bytes
    ephemeral: KeyPair
    data: bytes
    """The hello as sent, for retransmission."""
    own: KeyPair
    state: noise.SymmetricState

    def accept(self, welcome: bytes) -> Agreement:
        """Complete the handshake with the peer's welcome. Raises HandshakeError."""
        _check_length(welcome)
        try:
            state, payload = noise.read_second(
                self.state, welcome[WELCOME_HEADER_BYTES:], own=self.own, ephemeral=self.ephemeral
            )
        except noise.NoiseError as error:
            raise HandshakeError(str(error)) from None
        initiator, responder = state.split()
        return Agreement(read_greeting(payload), ciphers_of(initiator), ciphers_of(responder))


class HeardHello(msgspec.Struct, frozen=True):
    """A received hello that has been authenticated."""

    peer: Greeting
    peer_ephemeral: bytes
    peer_public: bytes
    state: noise.SymmetricState

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        """Return the welcome to send and the handshake's result. Raises HandshakeError."""
        try:
            state, message = noise.write_second(
                self.state,
                encode(greeting),
                peer=self.peer_public,
                peer_ephemeral=self.peer_ephemeral,
                ephemeral=KeyPair.from_private(ephemeral_private),
            )
        except noise.NoiseError as error:
            raise HandshakeError(str(error)) from None
        initiator, responder = state.split()
        welcome = bytes((VERSION, WELCOME)) + self.peer.session_index + message
        return welcome, Agreement(self.peer, ciphers_of(responder), ciphers_of(initiator))


def make_hello(
    parties: Parties, greeting: Greeting, *, own_hint: bytes, ephemeral_private: bytes
) -> PendingHello:
    """Start a handshake as the initiator.

    Args:
        own_hint: our `key_hint`.
        ephemeral_private: 32 fresh random bytes.
    """
    own, peer = parties.own, parties.peer_public
    ephemeral = KeyPair.from_private(ephemeral_private)
    start = noise.begin(parties.context, initiator=own.public, responder=peer)
    state, message = noise.write_first(start, encode(greeting), own=own, peer=peer, ephemeral=ephemeral)
    data = bytes((VERSION, HELLO)) + own_hint + message
    return PendingHello(greeting.session_index, ephemeral, data, own, state)


def open_hello(data: bytes, parties: Parties) -> HeardHello:
    """Authenticate a hello. Raises HandshakeError if it is malformed or not from that peer."""
    _check_length(data)
    own, peer = parties.own, parties.peer_public
    start = noise.begin(parties.context, initiator=peer, responder=own.public)
    message = data[HELLO_HEADER_BYTES:]
    try:
        state, payload = noise.read_first(start, message, own=own, peer=peer)
    except noise.NoiseError as error:
        raise HandshakeError(str(error)) from None
    return HeardHello(read_greeting(payload), message[:EPHEMERAL_BYTES], peer, state)


def key_hint(mesh: str, name: GatewayName, public_key: bytes) -> bytes:
    """Return the short hash by which a responder looks up the claimed sender of a hello."""
    named = _texts(mesh, name) + public_key
    return hashlib.blake2b(named, digest_size=KEY_HINT_BYTES, person=b"gossipsa hint").digest()


def pair_context(mesh: str, initiator: GatewayName, responder: GatewayName) -> bytes:
    """Return the handshake's prologue: the names of the mesh, the initiator and the responder."""
    return _texts(mesh, initiator, responder)


def is_hello(data: bytes) -> bool:
    """Return True if the header is that of a hello. The rest is not checked."""
    return len(data) > 1 and data[0] == VERSION and data[1] == HELLO


def is_handshake(data: bytes) -> bool:
    """Return True if the header is that of a hello or welcome. The rest is not checked."""
    return len(data) > 1 and data[0] == VERSION and data[1] in (HELLO, WELCOME)


def hint_of_hello(hello: bytes) -> bytes:
    return hello[2:HELLO_HEADER_BYTES]


def ephemeral_of_hello(hello: bytes) -> bytes:
    return hello[HELLO_HEADER_BYTES : HELLO_HEADER_BYTES + EPHEMERAL_BYTES]


def _texts(*texts: str) -> bytes:
    """Concatenate strings unambiguously, each with a length prefix."""
    return b"".join(len(data).to_bytes(2, "big") + data for data in (text.encode() for text in texts))


def _check_length(data: bytes) -> None:
    least = HELLO_HEADER_BYTES + EPHEMERAL_BYTES + noise.TAG_BYTES
    if not least <= len(data) <= HANDSHAKE_BYTES_MAX:
        raise HandshakeError(
            f"a handshake message must have {least} to {HANDSHAKE_BYTES_MAX} bytes, not {len(data)}"
        )


def read_greeting(payload: bytes) -> Greeting:
    """Decode the payload of a hello or welcome. Raises HandshakeError."""
    try:
        return _DECODER.decode(payload)
    except MessageDecodeError as error:
        raise HandshakeError(str(error)) from None


def ciphers_of(key: Secret) -> dict[Channel, Cipher]:
    """Return the ciphers of one direction."""
    return {Channel.DATAGRAM: Cipher(key, 0), Channel.STREAM: Cipher(key, _STREAM_BIT)}
