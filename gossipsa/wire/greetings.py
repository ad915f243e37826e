"""Runs handshakes: sends and retransmits our hellos, and answers the hellos of other gateways."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import MappingProxyType

from msgspec.structs import replace

from gossipsa.identifiers import BootId, GatewayName
from gossipsa.wire import handshake, noise_handshake, old_handshake
from gossipsa.wire import hybrid as _hybrid
from gossipsa.wire.capabilities import OWN_CAPABILITIES, Capability
from gossipsa.wire.channel import UNEXPECTED_WELCOME, SealError
from gossipsa.wire.conversation import HELLO_INTERVAL_NS, Conversation, Session
from gossipsa.wire.handshake import Greeting, HandshakeError, Parties
from gossipsa.wire.key_pair import KeyPair
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.levels import LEVEL, OLDEST_LEVEL

_HELLO_INTERVAL_MAX_NS = 1_000_000_000
_BETTER_HELLOS_MAX = 3
"""How many hellos try the newest version after an older one has succeeded. The first may have been lost."""
_NUMBERS_A_SECOND = 1 << 20
_OFFERS_MAX = 4

HANDSHAKES: MappingProxyType[int, handshake.Handshake] = MappingProxyType(
    {handshake.WIRE_VERSION: old_handshake, handshake.NOISE_VERSION: noise_handshake}
)
"""The handshake implementations by version. A higher version is preferred."""


class Greetings:
    """Runs the handshakes of all supported versions.

    Args:
        versions: the handshake versions that this gateway supports.
        entropy: returns the given number of random bytes, for ephemeral keys and session indexes.
        is_hybrid: see `Sessions`.
    """

    def __init__(
        self,
        *,
        keyring: Keyring,
        boot: BootId,
        entropy: Callable[[int], bytes],
        versions: tuple[int, ...],
        is_hybrid: bool = False,
    ) -> None:
        self._keyring = keyring
        self._boot = boot
        self._entropy = entropy
        self._versions = sorted(versions, reverse=True)
        self._hint = handshake.key_hint(keyring.mesh, keyring.name, keyring.key_pair.public)
        self._by_index: dict[bytes, Conversation] = {}
        self._by_ephemeral: dict[bytes, Conversation] = {}
        self._number = 0
        self._wants_hybrid = is_hybrid and handshake.NOISE_VERSION in versions

    @property
    def is_hybrid(self) -> bool:
        """True if this gateway offers and accepts ML-KEM."""
        return self._wants_hybrid and _hybrid.is_available()

    def greeted(self, ephemeral: bytes) -> GatewayName | None:
        """Return the gateway to which we have a pending hello with this ephemeral key, or None."""
        conversation = self._by_ephemeral.get(ephemeral)
        return conversation.name if conversation else None

    def hellos(self, conversation: Conversation, now_ns: int) -> tuple[bytes, ...]:
        """Return the hellos to send, newest version first, or none if no retransmission is due yet."""
        if now_ns < conversation.hello_due_ns:
            return ()
        if not conversation.pending or conversation.asks_for_better:
            self._begin(conversation, [version for version in self._versions if not self._has_ended(version)])
        return self._repeat(conversation, now_ns)

    def better_hellos(self, conversation: Conversation, session: Session, now_ns: int) -> tuple[bytes, ...]:
        """Return the hellos that try to replace a session with one of the newest handshake version.

        A peer that may be too old gets a few attempts. A peer that is known to support the version is retried
        until it answers.
        """
        best = self._versions[0]
        if session.version == best or now_ns < conversation.hello_due_ns:
            return ()
        is_able = conversation.level > OLDEST_LEVEL
        if not is_able and not conversation.asks_for_better:
            return ()
        if not is_able and conversation.hello_tries >= _BETTER_HELLOS_MAX:
            self.end(conversation)
            return ()
        if set(conversation.pending) != {best}:
            self._begin(conversation, (best,))
        return self._repeat(conversation, now_ns)

    def end(self, conversation: Conversation) -> None:
        """Abandon all pending hellos to this peer."""
        for version in tuple(conversation.pending):
            self._end(conversation, version)
        conversation.asks_for_better = False

    def answer(self, conversation: Conversation, data: bytes, now_ns: int) -> Session | None:
        """Create the session for a hello. Return None if a better handshake, or its key share, is awaited.

        Raises:
            SealError: the hello is forged or replayed, or its version is disabled in the mesh.
        """
        version = data[0]
        if self._has_ended(version):
            raise SealError("hello of a release from before the last upgrade")
        if data in conversation.offers:
            return None
        try:
            heard = HANDSHAKES[version].open_hello(data, self._parties(conversation.name, we_ask=False))
        except HandshakeError:
            raise SealError("forged hello") from None
        if self.is_hybrid:
            if not isinstance(heard, noise_handshake.HeardNoiseHello):
                # Otherwise, dropping the hello of version 2 would remove the offer.
                if heard.peer.session_index == _hybrid.offering_index(handshake.ephemeral_of_hello(data)):
                    return None
            elif heard.peer.capabilities & Capability.HYBRID:
                return self._await_key_share(conversation, data, heard, now_ns)
        return self._welcome(conversation, data, heard, now_ns)

    def answer_key_share(self, conversation: Conversation, data: bytes, now_ns: int) -> Session | None:
        """Create the session for a key share. Return None if its hello has not arrived. Raises SealError."""
        hello = next(
            (each for each in conversation.offers if data.startswith(_hybrid.share_header(each))), None
        )
        if hello is None:
            conversation.early_share = data
            return None
        try:
            heard = _hybrid.open_key_share(data, conversation.offers[hello])
        except HandshakeError:
            raise SealError("forged hello") from None
        del conversation.offers[hello]
        return self._welcome(conversation, hello, heard, now_ns, key_share=data)

    def _await_key_share(
        self, conversation: Conversation, data: bytes, heard: noise_handshake.HeardNoiseHello, now_ns: int
    ) -> Session | None:
        offers = conversation.offers
        if len(offers) >= _OFFERS_MAX:
            # Replayed hellos have the lowest numbers.
            del offers[min(offers, key=lambda each: offers[each].peer.number)]
        offers[data] = heard
        if not conversation.early_share.startswith(_hybrid.share_header(data)):
            return None
        share, conversation.early_share = conversation.early_share, b""
        return self.answer_key_share(conversation, share, now_ns)

    def _welcome(
        self,
        conversation: Conversation,
        hello: bytes,
        heard: handshake.HeardHello,
        now_ns: int,
        *,
        key_share: bytes = b"",
    ) -> Session | None:
        version = hello[0]
        alike = [session for session in conversation.sessions if session.boot == heard.peer.boot]
        if any(session.version > version for session in alike):
            return None
        if version > handshake.WIRE_VERSION and any(session.number >= heard.peer.number for session in alike):
            raise SealError("replayed hello")
        greeting = self._greeting(is_hybrid=bool(key_share))
        try:
            welcome, agreement = heard.answer(greeting, ephemeral_private=self._entropy(32))
        except HandshakeError:
            raise SealError("forged hello") from None
        session = Session(
            agreement, version=version, own_index=greeting.session_index, now_ns=now_ns,
            hello=hello, welcome=welcome,
        )  # fmt: skip
        session.key_share = key_share
        return session

    def accept(self, data: bytes, now_ns: int) -> tuple[Conversation, Session]:
        """Complete our handshake with a welcome and return the new session. Raises SealError."""
        version, index = data[0], data[2 : handshake.WELCOME_HEADER_BYTES]
        conversation = self._by_index.get(index)
        pending = conversation.pending.get(version) if conversation else None
        if conversation is None or pending is None or pending.session_index != index:
            raise SealError(UNEXPECTED_WELCOME)
        try:
            agreement = pending.accept(data)
        except HandshakeError:
            raise SealError("forged welcome") from None
        for answered in tuple(conversation.pending):
            if answered <= version:
                self._end(conversation, answered)
        if conversation.is_old(agreement.peer.boot):
            self.end(conversation)
        conversation.asks_for_better = bool(conversation.pending)
        return conversation, Session(agreement, version=version, own_index=index, now_ns=now_ns)

    def _begin(self, conversation: Conversation, versions: Iterable[int]) -> None:
        self.end(conversation)
        parties = self._parties(conversation.name, we_ask=True)
        for version in versions:
            pending = self._make_hello(version, parties)
            conversation.pending[version] = pending
            self._by_index[pending.session_index] = conversation
            self._by_ephemeral[pending.ephemeral.public] = conversation
        conversation.hello_interval_ns = HELLO_INTERVAL_NS
        conversation.hello_tries = 0

    def _make_hello(self, version: int, parties: Parties) -> handshake.PendingHello:
        greeting, private = self._greeting(is_hybrid=self.is_hybrid), self._entropy(32)
        if self.is_hybrid and version == handshake.WIRE_VERSION:
            index = _hybrid.offering_index(KeyPair.from_private(private).public)
            greeting = replace(greeting, session_index=index)
        hello = HANDSHAKES[version].make_hello(
            parties, greeting, own_hint=self._hint, ephemeral_private=private
        )
        if self.is_hybrid and isinstance(hello, noise_handshake.NoiseHello):
            return _hybrid.HybridHello(hello, self._entropy(_hybrid.SEED_BYTES))
        return hello

    def _has_ended(self, version: int) -> bool:
        """Return True if this handshake version serves only a protocol level that the trust list disables."""
        return version == handshake.WIRE_VERSION and self._keyring.trust.has_ended(OLDEST_LEVEL)

    @staticmethod
    def _repeat(conversation: Conversation, now_ns: int) -> tuple[bytes, ...]:
        conversation.hello_tries += 1
        conversation.hello_due_ns = now_ns + conversation.hello_interval_ns
        conversation.hello_interval_ns = min(2 * conversation.hello_interval_ns, _HELLO_INTERVAL_MAX_NS)
        pending = conversation.pending.values()
        shares = (each.key_share for each in pending if isinstance(each, _hybrid.HybridHello))
        return (*(each.data for each in pending), *shares)

    def _end(self, conversation: Conversation, version: int) -> None:
        pending = conversation.pending.pop(version)
        del self._by_index[pending.session_index]
        del self._by_ephemeral[pending.ephemeral.public]

    def _greeting(self, *, is_hybrid: bool) -> Greeting:
        """Build a greeting. Its number increases strictly, also across restarts if the clock is right."""
        self._number = max(self._number + 1, self._keyring.calendar.now_s * _NUMBERS_A_SECOND)
        capabilities = OWN_CAPABILITIES | (Capability.HYBRID.value if is_hybrid else 0)
        return Greeting(
            self._entropy(handshake.SESSION_INDEX_BYTES), self._boot, LEVEL, self._number, capabilities
        )

    def _parties(self, peer: GatewayName, *, we_ask: bool) -> Parties:
        own, mesh = self._keyring.name, self._keyring.mesh
        context = (
            handshake.pair_context(mesh, own, peer) if we_ask else handshake.pair_context(mesh, peer, own)
        )
        return Parties(self._keyring.key_pair, self._keyring.peer(peer).identity.exchange_key, context)
