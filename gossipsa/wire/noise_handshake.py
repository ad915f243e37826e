"""The handshake of protocol level 2 and later: Noise KK, with the mesh and gateway names as the prologue.

The payloads are greetings in MessagePack. Fields added by a later release are skipped. A session uses the two
keys from `Split`, one per direction. The nonce is the counter in the packet header, with the highest bit set
on TCP. The two channels thus count independently, and lost datagrams do no harm.
"""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.identifiers import U64, Secret, SentBoot
from gossipsa.ipsec import crypto
from gossipsa.wire import noise
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.handshake import (
    EPHEMERAL_BYTES,
    HANDSHAKE_BYTES_MAX,
    HELLO,
    HELLO_HEADER_BYTES,
    NOISE_VERSION,
    SESSION_INDEX_BYTES,
    WELCOME,
    WELCOME_HEADER_BYTES,
    Agreement,
    Cipher,
    Greeting,
    HandshakeError,
    Parties,
)
from gossipsa.wire.key_pair import KeyPair

_STREAM_BIT = 1 << 63


class SentGreeting(Value, frozen=True):
    """The payload of a hello or welcome: the wire form of `Greeting`."""

    session_index: Annotated[bytes, Meta(min_length=SESSION_INDEX_BYTES, max_length=SESSION_INDEX_BYTES)]
    boot: SentBoot
    level: Annotated[int, Meta(ge=2)]
    number: U64 = 0
    capabilities: U64 = 0
    """One bit for each optional procedure that the sender implements."""


_DECODER: Decoder[SentGreeting] = Decoder(SentGreeting)


class NoiseCipher:
    """The `Cipher` of one direction and channel.

    The header is not associated data. It selects the key and the nonce, so changing it fails authentication.
    """

    __slots__ = ("_first", "_key")

    def __init__(self, key: Secret, first: int) -> None:
        self._key = crypto.ChaCha20Poly1305(key)
        self._first = first

    def seal(self, counter: int, header: bytes, payload: bytes) -> bytes:
        return self._key.encrypt(noise.nonce(self._first | counter), payload, None)

    def open(self, counter: int, header: bytes, sealed: bytes) -> bytes:
        if counter >= _STREAM_BIT:
            # Such a counter would alias another nonce, and allow a replay, possibly from the other channel.
            raise SealError("forged")
        try:
            return self._key.decrypt(noise.nonce(self._first | counter), sealed, None)
        except crypto.InvalidTag:
            raise SealError("forged") from None


class NoiseHello(msgspec.Struct, frozen=True):
    """The `PendingHello` of the Noise handshake."""

    session_index: bytes
    ephemeral: KeyPair
    data: bytes
    own: KeyPair
    state: noise.SymmetricState

    def accept(self, welcome: bytes) -> Agreement:
        _check_length(welcome)
        try:
            state, payload = noise.read_second(
                self.state, welcome[WELCOME_HEADER_BYTES:], own=self.own, ephemeral=self.ephemeral
            )
        except noise.NoiseError as error:
            raise HandshakeError(str(error)) from None
        initiator, responder = state.split()
        return Agreement(_read(payload), _ciphers(initiator), _ciphers(responder))


class HeardNoiseHello(msgspec.Struct, frozen=True):
    """The `HeardHello` of the Noise handshake."""

    peer: Greeting
    peer_ephemeral: bytes
    peer_public: bytes
    state: noise.SymmetricState

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        try:
            state, message = noise.write_second(
                self.state,
                _write(greeting),
                peer=self.peer_public,
                peer_ephemeral=self.peer_ephemeral,
                ephemeral=KeyPair.from_private(ephemeral_private),
            )
        except noise.NoiseError as error:
            raise HandshakeError(str(error)) from None
        initiator, responder = state.split()
        welcome = bytes((NOISE_VERSION, WELCOME)) + self.peer.session_index + message
        return welcome, Agreement(self.peer, _ciphers(responder), _ciphers(initiator))


def make_hello(
    parties: Parties, greeting: Greeting, *, own_hint: bytes, ephemeral_private: bytes
) -> NoiseHello:
    """Start a handshake as the initiator; see `handshake.Handshake`."""
    own, peer = parties.own, parties.peer_public
    ephemeral = KeyPair.from_private(ephemeral_private)
    start = noise.begin(parties.context, initiator=own.public, responder=peer)
    state, message = noise.write_first(start, _write(greeting), own=own, peer=peer, ephemeral=ephemeral)
    data = bytes((NOISE_VERSION, HELLO)) + own_hint + message
    return NoiseHello(greeting.session_index, ephemeral, data, own, state)


def open_hello(data: bytes, parties: Parties) -> HeardNoiseHello:
    """Authenticate a received hello; see `handshake.Handshake`."""
    _check_length(data)
    own, peer = parties.own, parties.peer_public
    start = noise.begin(parties.context, initiator=peer, responder=own.public)
    message = data[HELLO_HEADER_BYTES:]
    try:
        state, payload = noise.read_first(start, message, own=own, peer=peer)
    except noise.NoiseError as error:
        raise HandshakeError(str(error)) from None
    return HeardNoiseHello(_read(payload), message[:EPHEMERAL_BYTES], peer, state)


def _check_length(data: bytes) -> None:
    least = HELLO_HEADER_BYTES + EPHEMERAL_BYTES + noise.TAG_BYTES
    if not least <= len(data) <= HANDSHAKE_BYTES_MAX:
        raise HandshakeError(
            f"a handshake message must have {least} to {HANDSHAKE_BYTES_MAX} bytes, not {len(data)}"
        )


def _write(greeting: Greeting) -> bytes:
    """Encode a `SentGreeting`. Without capabilities, it is the same as that of version 0.4.0."""
    fields = (greeting.session_index, greeting.boot, greeting.level, greeting.number)
    return encode((*fields, greeting.capabilities) if greeting.capabilities else fields)


def _read(payload: bytes) -> Greeting:
    try:
        sent = _DECODER.decode(payload)
    except MessageDecodeError as error:
        raise HandshakeError(str(error)) from None
    return Greeting(sent.session_index, sent.boot, sent.level, sent.number, sent.capabilities)


def _ciphers(key: Secret) -> dict[Channel, Cipher]:
    return {Channel.DATAGRAM: NoiseCipher(key, 0), Channel.STREAM: NoiseCipher(key, _STREAM_BIT)}
