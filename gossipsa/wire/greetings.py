"""Runs handshakes: sends and retransmits our hellos, and answers the hellos of other gateways."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import MappingProxyType

from gossipsa.identifiers import BootId, GatewayName
from gossipsa.wire import handshake, noise_handshake, old_handshake
from gossipsa.wire._capabilities import OWN_CAPABILITIES
from gossipsa.wire.channel import UNEXPECTED_WELCOME, SealError
from gossipsa.wire.conversation import HELLO_INTERVAL_NS, Conversation, Session
from gossipsa.wire.handshake import Greeting, HandshakeError, Parties
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.levels import LEVEL, OLDEST_LEVEL

_HELLO_INTERVAL_MAX_NS = 1_000_000_000
_BETTER_HELLOS_MAX = 3
"""How many hellos try the newest version after an older one has succeeded. The first may have been lost."""
_NUMBERS_A_SECOND = 1 << 20

HANDSHAKES: MappingProxyType[int, handshake.Handshake] = MappingProxyType(
    {handshake.WIRE_VERSION: old_handshake, handshake.NOISE_VERSION: noise_handshake}
)
"""The handshake implementations by version. A higher version is preferred."""


class Greetings:
    """Runs the handshakes of all supported versions.

    Args:
        versions: the handshake versions that this gateway supports.
        entropy: returns the given number of random bytes, for ephemeral keys and session indexes.
    """

    def __init__(
        self, *, keyring: Keyring, boot: BootId, entropy: Callable[[int], bytes], versions: tuple[int, ...]
    ) -> None:
        self._keyring = keyring
        self._boot = boot
        self._entropy = entropy
        self._versions = sorted(versions, reverse=True)
        self._hint = handshake.key_hint(keyring.mesh, keyring.name, keyring.key_pair.public)
        self._by_index: dict[bytes, Conversation] = {}
        self._by_ephemeral: dict[bytes, Conversation] = {}
        self._number = 0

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
        """Create the session for a hello. Return None if the instance has one of a newer version.

        Raises:
            SealError: the hello is forged or replayed, or its version is disabled in the mesh.
        """
        version = data[0]
        if self._has_ended(version):
            raise SealError("hello of a release from before the last upgrade")
        try:
            heard = HANDSHAKES[version].open_hello(data, self._parties(conversation.name, we_ask=False))
            alike = [session for session in conversation.sessions if session.boot == heard.peer.boot]
            if any(session.version > version for session in alike):
                return None
            if version > handshake.WIRE_VERSION and any(
                session.number >= heard.peer.number for session in alike
            ):
                raise SealError("replayed hello")
            greeting = self._greeting()
            welcome, agreement = heard.answer(greeting, ephemeral_private=self._entropy(32))
        except HandshakeError:
            raise SealError("forged hello") from None
        return Session(
            agreement, version=version, own_index=greeting.session_index, now_ns=now_ns,
            hello=data, welcome=welcome,
        )  # fmt: skip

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
            pending = HANDSHAKES[version].make_hello(
                parties, self._greeting(), own_hint=self._hint, ephemeral_private=self._entropy(32)
            )
            conversation.pending[version] = pending
            self._by_index[pending.session_index] = conversation
            self._by_ephemeral[pending.ephemeral.public] = conversation
        conversation.hello_interval_ns = HELLO_INTERVAL_NS
        conversation.hello_tries = 0

    def _has_ended(self, version: int) -> bool:
        """Return True if this handshake version serves only a protocol level that the trust list disables."""
        return version == handshake.WIRE_VERSION and self._keyring.trust.has_ended(OLDEST_LEVEL)

    @staticmethod
    def _repeat(conversation: Conversation, now_ns: int) -> tuple[bytes, ...]:
        conversation.hello_tries += 1
        conversation.hello_due_ns = now_ns + conversation.hello_interval_ns
        conversation.hello_interval_ns = min(2 * conversation.hello_interval_ns, _HELLO_INTERVAL_MAX_NS)
        return tuple(pending.data for pending in conversation.pending.values())

    def _end(self, conversation: Conversation, version: int) -> None:
        pending = conversation.pending.pop(version)
        del self._by_index[pending.session_index]
        del self._by_ephemeral[pending.ephemeral.public]

    def _greeting(self) -> Greeting:
        """Build a greeting. Its number increases strictly, also across restarts if the clock is right."""
        self._number = max(self._number + 1, self._keyring.calendar.now_s * _NUMBERS_A_SECOND)
        return Greeting(
            self._entropy(handshake.SESSION_INDEX_BYTES), self._boot, LEVEL, self._number, OWN_CAPABILITIES
        )

    def _parties(self, peer: GatewayName, *, we_ask: bool) -> Parties:
        own, mesh = self._keyring.name, self._keyring.mesh
        context = (
            handshake.pair_context(mesh, own, peer) if we_ask else handshake.pair_context(mesh, peer, own)
        )
        return Parties(self._keyring.key_pair, self._keyring.peer(peer).identity.exchange_key, context)
