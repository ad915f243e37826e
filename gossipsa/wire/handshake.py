"""The packet format and interfaces that all handshake versions share.

    hello      version, 1, hint of the sender (8 B), ephemeral key (32 B), sealed greeting
    welcome    version, 2, session index of the initiator (8 B), ephemeral key (32 B), sealed greeting

Protocol level 1 uses version 1 (`old_handshake`). All later levels use version 2 (`noise_handshake`).

Session keys depend on all four Diffie-Hellman results of the two static and two ephemeral keys. A stolen
static key therefore cannot decrypt recorded traffic (forward secrecy), and impersonates only its own gateway.
A replayed hello may be answered, but the welcome is useless without the ephemeral key, and the responder uses
a session only after it has received a packet on it.

The handshake is bound to the mesh name and both gateway names. It fails between different meshes, and if a
key that was certified under two names is used under the wrong one.
"""

from __future__ import annotations

import hashlib
from typing import Protocol

import msgspec

from gossipsa.errors import PeerError
from gossipsa.identifiers import BootId, GatewayName
from gossipsa.wire.channel import Channel
from gossipsa.wire.key_pair import KeyPair

HELLO = 1
WELCOME = 2
KEY_HINT_BYTES = 8
SESSION_INDEX_BYTES = 8
EPHEMERAL_BYTES = 32
HELLO_HEADER_BYTES = 2 + KEY_HINT_BYTES
WELCOME_HEADER_BYTES = 2 + SESSION_INDEX_BYTES
HANDSHAKE_BYTES_MAX = 256
"""Maximum size of a hello in any release, and of a welcome without ML-KEM (see `_hybrid`)."""

WIRE_VERSION = 1
"""The version byte of the first handshake, and of all unencrypted first-contact packets."""
NOISE_VERSION = 2
_VERSIONS = (WIRE_VERSION, NOISE_VERSION)


class HandshakeError(PeerError):
    """A hello or welcome that is malformed or was not made with the keys of the gateway it names."""


class Greeting(msgspec.Struct, frozen=True):
    """The encrypted payload in which each side of a handshake describes itself."""

    session_index: bytes
    """The index that the other side must put in the header of each packet of the session."""
    boot: BootId
    level: int = 1
    number: int = 0
    """The handshake number. It increases with each hello of a gateway, which exposes replays."""
    capabilities: int = 0


class Parties(msgspec.Struct, frozen=True):
    """The static keys and names of the two sides of a handshake."""

    own: KeyPair
    peer_public: bytes
    context: bytes
    """The `pair_context` of initiator and responder."""


class Cipher(Protocol):
    """The AEAD cipher for one direction of one channel of a session."""

    def seal(self, counter: int, header: bytes, payload: bytes) -> bytes: ...

    def open(self, counter: int, header: bytes, sealed: bytes) -> bytes:
        """Verify and decrypt a payload. Raises SealError."""


class Agreement(msgspec.Struct, frozen=True):
    """The result of a handshake: the peer's greeting, and the ciphers for sending and receiving."""

    peer: Greeting
    ours: dict[Channel, Cipher]
    theirs: dict[Channel, Cipher]


class PendingHello(Protocol):
    """The initiator's state between sending the hello and receiving the welcome."""

    @property
    def session_index(self) -> bytes: ...

    @property
    def ephemeral(self) -> KeyPair: ...

    @property
    def data(self) -> bytes:
        """The hello as sent, for retransmission."""

    def accept(self, welcome: bytes) -> Agreement:
        """Complete the handshake with the peer's welcome. Raises HandshakeError."""


class HeardHello(Protocol):
    """A received hello that has been authenticated."""

    @property
    def peer(self) -> Greeting: ...

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        """Return the welcome to send and the handshake's result. Raises HandshakeError."""


class Handshake(Protocol):
    """The interface of a module that implements one handshake version."""

    def make_hello(
        self, parties: Parties, greeting: Greeting, *, own_hint: bytes, ephemeral_private: bytes
    ) -> PendingHello:
        """Start a handshake as the initiator.

        Args:
            own_hint: our `key_hint`.
            ephemeral_private: 32 fresh random bytes.
        """

    def open_hello(self, data: bytes, parties: Parties) -> HeardHello:
        """Authenticate a hello. Raises HandshakeError if it is malformed or not from that peer."""


def key_hint(mesh: str, name: GatewayName, public_key: bytes) -> bytes:
    """Return the short hash by which a responder looks up the claimed sender of a hello."""
    named = _texts(mesh, name) + public_key
    return hashlib.blake2b(named, digest_size=KEY_HINT_BYTES, person=b"gossipsa hint").digest()


def pair_context(mesh: str, initiator: GatewayName, responder: GatewayName) -> bytes:
    """Return the handshake's prologue: the names of the mesh, the initiator and the responder."""
    return _texts(mesh, initiator, responder)


def is_hello(data: bytes) -> bool:
    """Return True if the header is that of a hello. The rest is not checked."""
    return len(data) > 1 and data[1] == HELLO and data[0] in _VERSIONS


def is_handshake(data: bytes) -> bool:
    """Return True if the header is that of a hello or welcome. The rest is not checked."""
    return len(data) > 1 and data[1] in (HELLO, WELCOME) and data[0] in _VERSIONS


def hint_of_hello(hello: bytes) -> bytes:
    return hello[2:HELLO_HEADER_BYTES]


def ephemeral_of_hello(hello: bytes) -> bytes:
    return hello[HELLO_HEADER_BYTES : HELLO_HEADER_BYTES + EPHEMERAL_BYTES]


def _texts(*texts: str) -> bytes:
    """Concatenate strings unambiguously, each with a length prefix."""
    return b"".join(len(data).to_bytes(2, "big") + data for data in (text.encode() for text in texts))
