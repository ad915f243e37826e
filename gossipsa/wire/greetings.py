"""Runs handshakes: sends and retransmits our hellos, and answers the hellos of other gateways."""

from collections.abc import Callable

from gossipsa.identifiers import BootId, GatewayName
from gossipsa.wire import handshake, hybrid
from gossipsa.wire.capabilities import OWN_CAPABILITIES, Capability
from gossipsa.wire.channel import UNEXPECTED_WELCOME, SealError
from gossipsa.wire.conversation import HELLO_INTERVAL_NS, Conversation, Session
from gossipsa.wire.handshake import LEVEL, Greeting, HandshakeError, HeardHello, Parties
from gossipsa.wire.keyring import Keyring

_HELLO_INTERVAL_MAX_NS = 1_000_000_000
_NUMBERS_A_SECOND = 1 << 20
_OFFERS_MAX = 4


class Greetings:
    """Runs this gateway's handshakes, as initiator and as responder.

    Args:
        entropy: returns the given number of random bytes, for ephemeral keys and session indexes.
        is_hybrid: see `Sessions`.
    """

    def __init__(
        self,
        *,
        keyring: Keyring,
        boot: BootId,
        entropy: Callable[[int], bytes],
        is_hybrid: bool = False,
    ) -> None:
        self._keyring = keyring
        self._boot = boot
        self._entropy = entropy
        self._hint = handshake.key_hint(keyring.mesh, keyring.name, keyring.key_pair.public)
        self._by_index: dict[bytes, Conversation] = {}
        self._by_ephemeral: dict[bytes, Conversation] = {}
        self._number = 0
        self._wants_hybrid = is_hybrid

    @property
    def is_hybrid(self) -> bool:
        """True if this gateway offers and accepts ML-KEM."""
        return self._wants_hybrid and hybrid.is_available()

    def greeted(self, ephemeral: bytes) -> GatewayName | None:
        """Return the gateway to which we have a pending hello with this ephemeral key, or None."""
        conversation = self._by_ephemeral.get(ephemeral)
        return conversation.name if conversation else None

    def hellos(self, conversation: Conversation, now_ns: int) -> tuple[bytes, ...]:
        """Return the hello to send and any key share, or nothing if no retransmission is due yet."""
        if now_ns < conversation.hello_due_ns:
            return ()
        pending = conversation.pending or self._begin(conversation)
        conversation.hello_tries += 1
        conversation.hello_due_ns = now_ns + conversation.hello_interval_ns
        conversation.hello_interval_ns = min(2 * conversation.hello_interval_ns, _HELLO_INTERVAL_MAX_NS)
        if isinstance(pending, hybrid.HybridHello):
            return pending.data, pending.key_share
        return (pending.data,)

    def end(self, conversation: Conversation) -> None:
        """Abandon any pending hello to this peer."""
        pending, conversation.pending = conversation.pending, None
        if pending is not None:
            del self._by_index[pending.session_index]
            del self._by_ephemeral[pending.ephemeral.public]

    def answer(self, conversation: Conversation, data: bytes, now_ns: int) -> Session | None:
        """Create the session for a hello. Return None if its key share is awaited.

        Raises:
            SealError: the hello is forged or replayed.
        """
        if data in conversation.offers:
            return None
        try:
            heard = handshake.open_hello(data, self._parties(conversation.name, we_ask=False))
        except HandshakeError:
            raise SealError("forged hello") from None
        if self.is_hybrid and heard.peer.capabilities & Capability.HYBRID:
            return self._await_key_share(conversation, data, heard, now_ns)
        return self._welcome(conversation, data, heard, now_ns)

    def answer_key_share(self, conversation: Conversation, data: bytes, now_ns: int) -> Session | None:
        """Create the session for a key share. Return None if its hello has not arrived. Raises SealError."""
        hello = next(
            (each for each in conversation.offers if data.startswith(hybrid.share_header(each))), None
        )
        if hello is None:
            conversation.early_share = data
            return None
        try:
            heard = hybrid.open_key_share(data, conversation.offers[hello])
        except HandshakeError:
            raise SealError("forged hello") from None
        del conversation.offers[hello]
        return self._welcome(conversation, hello, heard, now_ns, key_share=data)

    def _await_key_share(
        self, conversation: Conversation, data: bytes, heard: HeardHello, now_ns: int
    ) -> Session | None:
        offers = conversation.offers
        if len(offers) >= _OFFERS_MAX:
            # Replayed hellos have the lowest numbers.
            del offers[min(offers, key=lambda each: offers[each].peer.number)]
        offers[data] = heard
        if not conversation.early_share.startswith(hybrid.share_header(data)):
            return None
        share, conversation.early_share = conversation.early_share, b""
        return self.answer_key_share(conversation, share, now_ns)

    def _welcome(
        self,
        conversation: Conversation,
        hello: bytes,
        heard: HeardHello | hybrid.HeardHybridHello,
        now_ns: int,
        *,
        key_share: bytes = b"",
    ) -> Session:
        peer = heard.peer
        if any(each.boot == peer.boot and each.number >= peer.number for each in conversation.sessions):
            raise SealError("replayed hello")
        greeting = self._greeting(is_hybrid=bool(key_share))
        try:
            welcome, agreement = heard.answer(greeting, ephemeral_private=self._entropy(32))
        except HandshakeError:
            raise SealError("forged hello") from None
        session = Session(
            agreement, own_index=greeting.session_index, now_ns=now_ns, hello=hello, welcome=welcome
        )
        session.key_share = key_share
        return session

    def accept(self, data: bytes, now_ns: int) -> tuple[Conversation, Session]:
        """Complete our handshake with a welcome and return the new session. Raises SealError."""
        index = data[2 : handshake.WELCOME_HEADER_BYTES]
        conversation = self._by_index.get(index)
        if conversation is None or conversation.pending is None:
            raise SealError(UNEXPECTED_WELCOME)
        try:
            agreement = conversation.pending.accept(data)
        except HandshakeError:
            raise SealError("forged welcome") from None
        self.end(conversation)
        return conversation, Session(agreement, own_index=index, now_ns=now_ns)

    def _begin(self, conversation: Conversation) -> handshake.PendingHello | hybrid.HybridHello:
        parties = self._parties(conversation.name, we_ask=True)
        greeting, private = self._greeting(is_hybrid=self.is_hybrid), self._entropy(32)
        hello = handshake.make_hello(parties, greeting, own_hint=self._hint, ephemeral_private=private)
        pending = hybrid.HybridHello(hello, self._entropy(hybrid.SEED_BYTES)) if self.is_hybrid else hello
        conversation.pending = pending
        self._by_index[pending.session_index] = conversation
        self._by_ephemeral[pending.ephemeral.public] = conversation
        conversation.hello_interval_ns = HELLO_INTERVAL_NS
        conversation.hello_tries = 0
        return pending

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
