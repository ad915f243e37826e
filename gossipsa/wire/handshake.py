"""What the handshakes of all protocol levels have in common.

    hello      version, 1, hint of the sender (8 B), ephemeral key (32 B), sealed greeting
    welcome    version, 2, session index of the initiator (8 B), ephemeral key (32 B), sealed greeting

There are two versions: 1 of level 1 (`old_handshake`), and 2 of all later levels (`noise_handshake`).

Keys of a session come from all four exchanges of two static and two ephemeral keys: a stolen static key
opens nothing that was recorded (forward secrecy), and speaks for its own gateway only. A replayed hello may
be answered, but the answer is of no use without the ephemeral key: the answerer takes a session up only when
the first sealed message arrives on it.

Mesh and names of both are part of what is agreed upon: gateways of two meshes never understand each other,
and a key that was certified under two names opens nothing under the wrong one.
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
"""Of a hello or welcome of any release."""

WIRE_VERSION = 1
"""Of the first handshake, and of everything that is said in the clear."""
NOISE_VERSION = 2
_VERSIONS = (WIRE_VERSION, NOISE_VERSION)


class HandshakeError(PeerError):
    """A hello or welcome that is malformed or was not made with the keys of the gateway it names."""


class Greeting(msgspec.Struct, frozen=True):
    """What each side says of itself, under seal."""

    session_index: bytes
    """Stands in front of what the other side sends in the session."""
    boot: BootId
    level: int = 1
    number: int = 0
    """Grows with every hello of a gateway."""


class Parties(msgspec.Struct, frozen=True):
    """Who speaks with whom."""

    own: KeyPair
    peer_public: bytes
    context: bytes
    """The `pair_context` of initiator and responder."""


class Cipher(Protocol):
    """Seals or opens what goes one way on one channel of a session."""

    def seal(self, counter: int, header: bytes, payload: bytes) -> bytes: ...

    def open(self, counter: int, header: bytes, sealed: bytes) -> bytes:
        """Raises SealError."""


class Agreement(msgspec.Struct, frozen=True):
    """What a side has after the handshake."""

    peer: Greeting
    ours: dict[Channel, Cipher]
    theirs: dict[Channel, Cipher]


class PendingHello(Protocol):
    """What an initiator remembers between hello and welcome."""

    @property
    def session_index(self) -> bytes: ...

    @property
    def ephemeral(self) -> KeyPair: ...

    @property
    def data(self) -> bytes:
        """The hello as sent, for retransmission."""

    def accept(self, welcome: bytes) -> Agreement:
        """Opens the welcome that answers this hello. Raises HandshakeError."""


class HeardHello(Protocol):
    """A genuine hello of a peer."""

    @property
    def peer(self) -> Greeting: ...

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        """Returns the welcome as well. Raises HandshakeError."""


class Handshake(Protocol):
    """One version of it: a module."""

    def make_hello(
        self, parties: Parties, greeting: Greeting, *, own_hint: bytes, ephemeral_private: bytes
    ) -> PendingHello:
        """Asks a gateway for a session.

        Args:
            own_hint: our `key_hint`.
            ephemeral_private: 32 fresh random bytes.
        """

    def open_hello(self, data: bytes, parties: Parties) -> HeardHello:
        """Raises HandshakeError: malformed, or not from that gateway."""


def key_hint(mesh: str, name: GatewayName, public_key: bytes) -> bytes:
    """Short name of an identity, by which a responder finds the gateway that a hello claims to come from."""
    named = _texts(mesh, name) + public_key
    return hashlib.blake2b(named, digest_size=KEY_HINT_BYTES, person=b"gossipsa hint").digest()


def pair_context(mesh: str, initiator: GatewayName, responder: GatewayName) -> bytes:
    """Who means to speak with whom, and in which mesh: what a handshake begins with."""
    return _texts(mesh, initiator, responder)


def is_hello(data: bytes) -> bool:
    """By its header alone."""
    return len(data) > 1 and data[1] == HELLO and data[0] in _VERSIONS


def is_handshake(data: bytes) -> bool:
    """By its header alone: a hello, or a welcome."""
    return len(data) > 1 and data[1] in (HELLO, WELCOME) and data[0] in _VERSIONS


def hint_of_hello(hello: bytes) -> bytes:
    return hello[2:HELLO_HEADER_BYTES]


def ephemeral_of_hello(hello: bytes) -> bytes:
    return hello[HELLO_HEADER_BYTES : HELLO_HEADER_BYTES + EPHEMERAL_BYTES]


def _texts(*texts: str) -> bytes:
    """Texts that cannot run into each other."""
    return b"".join(len(data).to_bytes(2, "big") + data for data in (text.encode() for text in texts))
