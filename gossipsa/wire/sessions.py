"""Encrypted sessions with other gateways. They carry all mesh traffic after first contact.

A packet is `version, kind, session index (8 B), counter (8 B), ciphertext`. UDP datagrams and TCP frames have
separate counters and replay windows. A session belongs to one instance on each side.

An unanswered hello is retransmitted over TCP too, and a handshake is answered on the channel on which it
arrived. A session can therefore be established if either UDP or TCP works.
"""

from collections.abc import Callable

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName
from gossipsa.wire.capabilities import OWN_CAPABILITIES, Capability
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.conversation import (
    HEADER_BYTES,
    SESSION_AGE_MAX_NS,
    Conversation,
    Session,
    Waiting,
)
from gossipsa.wire.greetings import Greetings
from gossipsa.wire.handshake import HELLO, VERSION, WELCOME, hint_of_hello
from gossipsa.wire.hybrid import is_key_share
from gossipsa.wire.keyring import Keyring, Peer

__all__ = [
    "DATAGRAM_BYTES_MAX",
    "DATAGRAM_PAYLOAD_BYTES_MAX",
    "FRAME_BYTES_MAX",
    "FRAME_PAYLOAD_BYTES_MAX",
    "OVERHEAD_BYTES",
    "STRANGER_REASON",
    "Channel",
    "MessageTooLongError",
    "Opened",
    "Outgoing",
    "SealError",
    "Sessions",
]

DATAGRAM_BYTES_MAX = 1400
"""Maximum size of a mesh datagram. It fits an Ethernet frame with IPv6 and tunnel headers."""
FRAME_BYTES_MAX = 1 << 20
"""Maximum size of a frame on a mesh TCP connection."""

_TAG_BYTES = 16
OVERHEAD_BYTES = HEADER_BYTES + _TAG_BYTES
DATAGRAM_PAYLOAD_BYTES_MAX = DATAGRAM_BYTES_MAX - OVERHEAD_BYTES
STRANGER_REASON = "stranger"
"""The `SealError` reason for a hello from a gateway whose identity is unknown."""
FRAME_PAYLOAD_BYTES_MAX = FRAME_BYTES_MAX - OVERHEAD_BYTES

_MS = 1_000_000
_SESSION_AGE_RENEW_NS = 120_000 * _MS
_SILENCE_NS = 1_000 * _MS
_CONFIRMED_SESSIONS_MAX = 64
_UNCONFIRMED_SESSIONS_MAX = 4
"""The limit applies separately to each initiating side."""
_QUEUE_MESSAGES_MAX = 64
_QUEUE_BYTES_MAX = 4 << 20

_RETIRED_HELLO = bytes((1, HELLO))
"""Version 0.8.0 sends one beside each hello unless the trust list forbids that. It is no fault."""
_CHANNELS = {channel.value: channel for channel in Channel}


class MessageTooLongError(CallerError):
    """A payload that does not fit its channel."""


class Outgoing(msgspec.Struct, frozen=True):
    """Bytes to send to a gateway."""

    to: GatewayName
    channel: Channel
    data: bytes


class Opened(msgspec.Struct, frozen=True):
    """A decrypted payload, with the authenticated gateway instance that sent it."""

    sender: GatewayInstance
    payload: bytes


class Sessions:
    """Encrypts and decrypts messages, and creates, renews and expires sessions.

    It does no IO: the methods return the packets to send.

    Args:
        entropy: returns the given number of random bytes, for ephemeral keys and session indexes.
        is_hybrid: add ML-KEM with each peer that does the same; see `hybrid`. Encapsulation draws from
            OpenSSL's generator, so the packets are then not reproducible from `entropy`.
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
        self._greetings = Greetings(keyring=keyring, boot=boot, entropy=entropy, is_hybrid=is_hybrid)
        self._conversations: dict[GatewayName, Conversation] = {}
        self._by_index: dict[bytes, tuple[Conversation, Session]] = {}

    def boot_of(self, name: GatewayName, *, now_ns: int) -> BootId | None:
        """Return the instance ID of the gateway's current session, or None if there is no session."""
        conversation = self._conversations.get(name)
        session = conversation.newest(now_ns) if conversation else None
        return session.boot if session else None

    def is_older(self, name: GatewayName, *, now_ns: int) -> bool:
        """True if a gateway's current session shows that it lacks a procedure of this release."""
        conversation = self._conversations.get(name)
        session = conversation.newest(now_ns) if conversation else None
        return session is not None and bool(OWN_CAPABILITIES & ~session.capabilities)

    def is_hybrid(self, name: GatewayName, *, now_ns: int) -> bool | None:
        """Return whether the current session with a gateway used ML-KEM; None if there is no session."""
        conversation = self._conversations.get(name)
        session = conversation.newest(now_ns) if conversation else None
        if session is None:
            return None
        return self._greetings.is_hybrid and bool(session.capabilities & Capability.HYBRID)

    def seal(self, to: GatewayName, payload: bytes, *, channel: Channel, now_ns: int) -> tuple[Outgoing, ...]:
        """Encrypt a message and return the packets to send. Without a session, queue it and send hellos.

        Raises:
            UnknownGatewayError: the gateway's identity is not known.
            MessageTooLongError: the payload does not fit the channel.
        """
        conversation = self._conversation(self._keyring.peer(to))
        longest = DATAGRAM_PAYLOAD_BYTES_MAX if channel is Channel.DATAGRAM else FRAME_PAYLOAD_BYTES_MAX
        if len(payload) > longest:
            raise MessageTooLongError(
                f"a message of {len(payload)} bytes is too long for a {channel.name.lower()}"
            )
        session = conversation.newest(now_ns)
        if session is None:
            self._enqueue(conversation, Waiting(channel, payload))
            return self._send_hellos(conversation, now_ns)
        out = [Outgoing(to, channel, session.seal(channel, payload))]
        silent = (
            now_ns - conversation.heard_ns > _SILENCE_NS and now_ns - conversation.spoke_ns <= _SILENCE_NS
        )
        if silent or now_ns - session.made_ns > _SESSION_AGE_RENEW_NS:
            # Renew an old session. A silent peer may have restarted and lost the session.
            out.extend(self._send_hellos(conversation, now_ns))
        conversation.spoke_ns = now_ns
        return tuple(out)

    def open(
        self, data: bytes, *, now_ns: int, channel: Channel = Channel.DATAGRAM
    ) -> tuple[Opened | None, tuple[Outgoing, ...]]:
        """Process a packet from the network.

        Args:
            channel: the channel on which it arrived. Handshakes are answered on the same one.

        Returns:
            The decrypted payload, if there is one, and the packets to send in response.

        Raises:
            SealError: the packet is malformed, forged, replayed, from an unknown gateway, or for an
                unknown or expired session.
        """
        if len(data) < 2:
            raise SealError("truncated")
        if data.startswith(_RETIRED_HELLO):
            return None, ()
        if data[0] != VERSION:
            raise SealError("unknown version")
        kind = data[1]
        sealed_channel = _CHANNELS.get(kind)
        if sealed_channel is not None:
            if len(data) > (DATAGRAM_BYTES_MAX if sealed_channel is Channel.DATAGRAM else FRAME_BYTES_MAX):
                raise SealError("oversized")
            return self._handle_sealed(sealed_channel, data, now_ns)
        if kind == HELLO:
            return None, self._hear_hello(channel, data, now_ns)
        if is_key_share(data):
            return None, self._hear_key_share(channel, data, now_ns)
        if kind == WELCOME:
            return None, self._hear_welcome(channel, data, now_ns)
        raise SealError("unknown kind")

    def greeted(self, ephemeral: bytes) -> GatewayName | None:
        """Return the gateway to which we have a pending hello with this ephemeral key, or None."""
        return self._greetings.greeted(ephemeral)

    def greet_again(self, name: GatewayName, *, channel: Channel, now_ns: int) -> tuple[Outgoing, ...]:
        """Retransmit the pending hello at once on this channel, now that the gateway knows our identity."""
        conversation = self._conversations.get(name)
        if conversation is None or conversation.pending is None:
            return ()
        conversation.hello_due_ns = now_ns
        return tuple(Outgoing(name, channel, hello) for hello in self._greetings.hellos(conversation, now_ns))

    def forget(self, name: GatewayName) -> None:
        """Drop all sessions with a gateway, its pending hello and its queued messages."""
        conversation = self._conversations.pop(name, None)
        if conversation is None:
            return
        for session in tuple(conversation.sessions):
            self._drop(conversation, session)
        self._greetings.end(conversation)

    def forget_boot(self, name: GatewayName, boot: BootId) -> None:
        """Drop the sessions with an instance that gave up its name, and resume those with the other host."""
        conversation = self._conversations.get(name)
        if conversation is None:
            return
        for session in tuple(conversation.sessions):
            if session.boot == boot:
                self._drop(conversation, session)
        for session in conversation.sessions:
            session.superseded = False
        conversation.sessions_changed()

    def supersede_boot(self, name: GatewayName, boot: BootId) -> None:
        """Stop sending to this instance of a gateway, because the gateway has restarted."""
        conversation = self._conversations.get(name)
        if conversation is not None:
            conversation.supersede(boot)

    def _conversation(self, peer: Peer) -> Conversation:
        """Return the conversation with a peer, starting a new one if the peer's keys have changed."""
        known = self._conversations.get(peer.name)
        if known is not None and known.public_key != peer.identity.exchange_key:
            self.forget(peer.name)
            known = None
        if known is None:
            known = self._conversations[peer.name] = Conversation(peer)
        return known

    def _enqueue(self, conversation: Conversation, waiting: Waiting) -> None:
        conversation.queue.append(waiting)
        conversation.queue_bytes += len(waiting.payload)
        while len(conversation.queue) > _QUEUE_MESSAGES_MAX or conversation.queue_bytes > _QUEUE_BYTES_MAX:
            conversation.queue_bytes -= len(conversation.queue.popleft().payload)

    def _flush(self, conversation: Conversation, session: Session) -> tuple[Outgoing, ...]:
        """Encrypt the messages that were queued for a session."""
        out = tuple(
            Outgoing(conversation.name, waiting.channel, session.seal(waiting.channel, waiting.payload))
            for waiting in conversation.queue
        )
        conversation.queue.clear()
        conversation.queue_bytes = 0
        return out

    def _send_hellos(self, conversation: Conversation, now_ns: int) -> tuple[Outgoing, ...]:
        hellos = self._greetings.hellos(conversation, now_ns)
        # Retransmit over TCP too, in case UDP is filtered.
        channels = (Channel.DATAGRAM,) if conversation.hello_tries == 1 else tuple(Channel)
        return tuple(Outgoing(conversation.name, channel, hello) for channel in channels for hello in hellos)

    def _hear_hello(self, channel: Channel, data: bytes, now_ns: int) -> tuple[Outgoing, ...]:
        peer = self._keyring.peer_of_hint(hint_of_hello(data))
        if peer is None:
            raise SealError(STRANGER_REASON)
        conversation = self._conversation(peer)
        session = next((session for session in conversation.sessions if session.hello == data), None)
        if session is None:
            session = self._greetings.answer(conversation, data, now_ns)
            if session is None:
                return ()
            self._add(conversation, session, now_ns)
        elif session.key_share:
            # The welcome is much longer than the hello, so only a retransmitted key share gets it again.
            return ()
        # If the session is confirmed, this is a delayed duplicate: the initiator already has the welcome.
        return () if session.confirmed else (Outgoing(peer.name, channel, session.welcome),)

    def _hear_key_share(self, channel: Channel, data: bytes, now_ns: int) -> tuple[Outgoing, ...]:
        peer = self._keyring.peer_of_hint(hint_of_hello(data))
        if peer is None:
            # The hello gets the notice for unknown gateways.
            return ()
        conversation = self._conversation(peer)
        session = next((session for session in conversation.sessions if session.key_share == data), None)
        if session is None:
            session = self._greetings.answer_key_share(conversation, data, now_ns)
            if session is None:
                return ()
            self._add(conversation, session, now_ns)
        return () if session.confirmed else (Outgoing(peer.name, channel, session.welcome),)

    def _hear_welcome(self, channel: Channel, data: bytes, now_ns: int) -> tuple[Outgoing, ...]:
        conversation, session = self._greetings.accept(data, now_ns)
        conversation.heard_ns = now_ns
        self._add(conversation, session, now_ns)
        conversation.supersede_other_boots(session)
        # Send at once, because the responder cannot use the session until it receives a packet on it.
        return self._confirm(conversation, session, channel)

    def _confirm(
        self, conversation: Conversation, session: Session, channel: Channel
    ) -> tuple[Outgoing, ...]:
        """Flush the queue, adding an empty message if needed to confirm the session on this channel."""
        out = self._flush(conversation, session)
        if any(message.channel is channel for message in out):
            return out
        return (*out, Outgoing(conversation.name, channel, session.seal(channel, b"")))

    def _handle_sealed(
        self, channel: Channel, data: bytes, now_ns: int
    ) -> tuple[Opened | None, tuple[Outgoing, ...]]:
        if len(data) < OVERHEAD_BYTES:
            raise SealError("truncated")
        known = self._by_index.get(data[2 : HEADER_BYTES - 8])
        if known is None:
            raise SealError("unknown session")
        conversation, session = known
        identity = self._keyring.identity_of(conversation.name)
        if identity is None or identity.exchange_key != conversation.public_key:
            # The gateway has new keys, so reject traffic from whichever host still has the old ones.
            self.forget(conversation.name)
            raise SealError("superseded keys")
        if now_ns - session.made_ns > SESSION_AGE_MAX_NS:
            raise SealError("old session")
        payload = session.open(channel, data)
        if not session.superseded:
            conversation.heard_ns = now_ns
        out: tuple[Outgoing, ...] = ()
        if not session.confirmed:
            session.confirmed = True
            conversation.sessions_changed()
            conversation.supersede_other_boots(session)
            if session.initiated:
                out = self._flush(conversation, session)
            else:
                out = self._confirm(conversation, session, channel)
        if not payload:
            return None, out
        return Opened(GatewayInstance(conversation.name, session.boot), payload), out

    def _add(self, conversation: Conversation, session: Session, now_ns: int) -> None:
        """Add a session, and drop expired and surplus ones.

        Confirmed sessions are kept until they expire, up to a generous limit, because the peer may send on
        any of them. Of the unconfirmed ones, those with the highest handshake numbers are kept, because the
        others may come from replayed hellos.
        """
        for old in tuple(conversation.sessions):
            if now_ns - old.made_ns > SESSION_AGE_MAX_NS:
                self._drop(conversation, old)
        conversation.sessions.append(session)
        conversation.sessions_changed()
        self._by_index[session.own_index] = (conversation, session)
        confirmed = [old for old in conversation.sessions if old.confirmed]
        alike = [
            old for old in conversation.sessions if not old.confirmed and old.initiated == session.initiated
        ]
        alike.sort(key=lambda old: old.number)
        for old in (*confirmed[:-_CONFIRMED_SESSIONS_MAX], *alike[:-_UNCONFIRMED_SESSIONS_MAX]):
            self._drop(conversation, old)

    def _drop(self, conversation: Conversation, session: Session) -> None:
        conversation.sessions.remove(session)
        conversation.sessions_changed()
        del self._by_index[session.own_index]
