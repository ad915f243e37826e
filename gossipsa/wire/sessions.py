"""Sealed sessions with the other gateways: nothing else of the mesh ever leaves or enters a gateway.

A message is `version, kind, session index (8 B), counter (8 B), sealed bytes`. Datagrams and stream frames
have counters and replay windows of their own. A session binds one boot of each side.

There are two versions of the handshake, see `handshake`. A gateway is greeted in both at once; a release that
knows only the first one refuses the other. The better session that comes about is used.

A hello that was not answered goes over the stream too, and handshakes are answered by the channel by which
they came: a session comes about wherever one of both passes.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import BootId, GatewayName, Holder
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.conversation import (
    HEADER_BYTES,
    SESSION_AGE_MAX_NS,
    Conversation,
    Payload,
    Session,
    Waiting,
    encoded,
)
from gossipsa.wire.greetings import HANDSHAKES, Greetings
from gossipsa.wire.handshake import HELLO, WELCOME, hint_of_hello
from gossipsa.wire.keyring import Keyring, Peer
from gossipsa.wire.levels import LEVEL, NotAtLevelError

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
"""Longest mesh datagram: fits an Ethernet frame with IPv6 and a tunnel around it."""
FRAME_BYTES_MAX = 1 << 20
"""Longest frame of a mesh stream."""

_TAG_BYTES = 16
OVERHEAD_BYTES = HEADER_BYTES + _TAG_BYTES
DATAGRAM_PAYLOAD_BYTES_MAX = DATAGRAM_BYTES_MAX - OVERHEAD_BYTES
STRANGER_REASON = "stranger"
"""Why a hello is refused whose sender's identity is not known."""
FRAME_PAYLOAD_BYTES_MAX = FRAME_BYTES_MAX - OVERHEAD_BYTES

_MS = 1_000_000
_SESSION_AGE_RENEW_NS = 120_000 * _MS
_SILENCE_NS = 1_000 * _MS
_CONFIRMED_SESSIONS_MAX = 64
_UNCONFIRMED_SESSIONS_MAX = 4
"""For each version, and for each of the two who may have asked for them."""
_QUEUE_MESSAGES_MAX = 64
_QUEUE_BYTES_MAX = 4 << 20

_CHANNELS = {channel.value: channel for channel in Channel}


class MessageTooLongError(CallerError):
    """A payload that does not fit its channel."""


class Outgoing(msgspec.Struct, frozen=True):
    """Bytes to send to a gateway."""

    to: GatewayName
    channel: Channel
    data: bytes


class Opened(msgspec.Struct, frozen=True):
    """A payload that one boot of a gateway sealed for this boot of ours."""

    sender: Holder
    payload: bytes


class Sessions:
    """Seals and opens; makes, renews and forgets sessions. Pure: what must be sent is returned.

    Args:
        entropy: returns that many fresh random bytes; used for ephemeral keys and session indexes.
        versions: of the handshake, that are spoken; see `handshake`.
    """

    def __init__(
        self,
        *,
        keyring: Keyring,
        boot: BootId,
        entropy: Callable[[int], bytes],
        versions: tuple[int, ...] = tuple(HANDSHAKES),
    ) -> None:
        self._keyring = keyring
        self._versions = versions
        self._greetings = Greetings(keyring=keyring, boot=boot, entropy=entropy, versions=versions)
        self._conversations: dict[GatewayName, Conversation] = {}
        self._by_index: dict[bytes, tuple[Conversation, Session]] = {}
        self.queue_drops = 0
        """Messages dropped because too many waited for a handshake, or because the peer cannot read them."""

    def boot_of(self, name: GatewayName, *, now_ns: int) -> BootId | None:
        """The boot of that gateway to which our newest session speaks."""
        conversation = self._conversations.get(name)
        session = conversation.newest(now_ns) if conversation else None
        return session.boot if session else None

    def level(self, name: GatewayName) -> int:
        """What a gateway's present boot can read; ours as long as no handshake has told. See `levels`."""
        conversation = self._conversations.get(name)
        return conversation.level if conversation else LEVEL

    def seal(
        self, to: GatewayName, payload: Payload, *, channel: Channel, now_ns: int
    ) -> tuple[Outgoing, ...]:
        """Returns what to send now: the sealed message, or a hello while the message waits.

        Raises:
            UnknownGatewayError: its identity is not known.
            MessageTooLongError: the payload does not fit the channel.
            NotAtLevelError: the gateway cannot read it.
        """
        conversation = self._conversation(self._keyring.peer(to))
        data = encoded(payload, conversation.level)
        longest = DATAGRAM_PAYLOAD_BYTES_MAX if channel is Channel.DATAGRAM else FRAME_PAYLOAD_BYTES_MAX
        if len(data) > longest:
            raise MessageTooLongError(
                f"a message of {len(data)} bytes is too long for a {channel.name.lower()}"
            )
        session = conversation.newest(now_ns)
        if session is None:
            self._enqueue(conversation, Waiting(channel, payload, len(data)))
            return self._say_hello(conversation, now_ns)
        out = [Outgoing(to, channel, session.seal(channel, data))]
        silent = (
            now_ns - conversation.heard_ns > _SILENCE_NS and now_ns - conversation.spoke_ns <= _SILENCE_NS
        )
        if silent or now_ns - session.made_ns > _SESSION_AGE_RENEW_NS:
            # The peer may have restarted and lost the session: a new handshake tells.
            out.extend(self._say_hello(conversation, now_ns))
        elif hellos := self._greetings.better_hellos(conversation, session, now_ns):
            out.extend(Outgoing(to, channel, hello) for hello in hellos)
        conversation.spoke_ns = now_ns
        return tuple(out)

    def open(
        self, data: bytes, *, now_ns: int, channel: Channel = Channel.DATAGRAM
    ) -> tuple[Opened | None, tuple[Outgoing, ...]]:
        """Opens bytes from the network.

        Args:
            channel: by which they came; handshakes are answered by the same.

        Returns:
            The payload, if there was one, and what to send in consequence.

        Raises:
            SealError: malformed, from a stranger, forged, replayed, or sealed under an old session.
        """
        if len(data) < 2:
            raise SealError("truncated")
        if data[0] not in self._versions:
            raise SealError("unknown version")
        kind = data[1]
        sealed_channel = _CHANNELS.get(kind)
        if sealed_channel is not None:
            if len(data) > (DATAGRAM_BYTES_MAX if sealed_channel is Channel.DATAGRAM else FRAME_BYTES_MAX):
                raise SealError("oversized")
            return self._hear_sealed(sealed_channel, data, now_ns)
        if kind == HELLO:
            return None, self._hear_hello(channel, data, now_ns)
        if kind == WELCOME:
            return None, self._hear_welcome(channel, data, now_ns)
        raise SealError("unknown kind")

    def greeted(self, ephemeral: bytes) -> GatewayName | None:
        """The gateway to which a hello of ours with this ephemeral key is under way."""
        return self._greetings.greeted(ephemeral)

    def greet_again(self, name: GatewayName, *, channel: Channel, now_ns: int) -> tuple[Outgoing, ...]:
        """The hellos that are under way to a gateway, at once and by this channel: now it can understand
        them."""
        conversation = self._conversations.get(name)
        if conversation is None or not conversation.pending:
            return ()
        conversation.hello_due_ns = now_ns
        return tuple(Outgoing(name, channel, hello) for hello in self._greetings.hellos(conversation, now_ns))

    def forget(self, name: GatewayName) -> None:
        """Drops all sessions with a gateway, and what waits for one."""
        conversation = self._conversations.pop(name, None)
        if conversation is None:
            return
        for session in tuple(conversation.sessions):
            self._drop(conversation, session)
        self._greetings.end(conversation)

    def forget_boot(self, name: GatewayName, boot: BootId) -> None:
        """One of two hosts with one identity gave its name up: what is sealed is for the other one again."""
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
        """A gateway restarted: what is said to it from now on is sealed for a later boot than this one."""
        conversation = self._conversations.get(name)
        if conversation is not None:
            conversation.supersede(boot)

    def _conversation(self, peer: Peer) -> Conversation:
        """The conversation with a peer; a new one if it has new keys."""
        known = self._conversations.get(peer.name)
        if known is not None and known.public_key != peer.identity.exchange_key:
            self.forget(peer.name)
            known = None
        if known is None:
            known = self._conversations[peer.name] = Conversation(peer)
        return known

    def _enqueue(self, conversation: Conversation, waiting: Waiting) -> None:
        conversation.queue.append(waiting)
        conversation.queue_bytes += waiting.size_bytes
        while len(conversation.queue) > _QUEUE_MESSAGES_MAX or conversation.queue_bytes > _QUEUE_BYTES_MAX:
            conversation.queue_bytes -= conversation.queue.popleft().size_bytes
            self.queue_drops += 1

    def _flush(self, conversation: Conversation, session: Session) -> tuple[Outgoing, ...]:
        """Seals what waited for a session."""
        out = []
        for waiting in conversation.queue:
            try:
                data = encoded(waiting.payload, conversation.level)
            except NotAtLevelError:
                self.queue_drops += 1
                continue
            out.append(Outgoing(conversation.name, waiting.channel, session.seal(waiting.channel, data)))
        conversation.queue.clear()
        conversation.queue_bytes = 0
        return tuple(out)

    def _say_hello(self, conversation: Conversation, now_ns: int) -> tuple[Outgoing, ...]:
        hellos = self._greetings.hellos(conversation, now_ns)
        # Unanswered datagrams may be filtered, and the stream be open.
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
        # Once the session is confirmed, this is a copy that took longer: its sender has the welcome.
        return () if session.confirmed else (Outgoing(peer.name, channel, session.welcome),)

    def _hear_welcome(self, channel: Channel, data: bytes, now_ns: int) -> tuple[Outgoing, ...]:
        conversation, session = self._greetings.accept(data, now_ns)
        conversation.heard_ns = now_ns
        self._add(conversation, session, now_ns)
        conversation.supersede_other_boots(session)
        conversation.meet(session)
        # The responder may not speak on the session before it is confirmed.
        return self._confirm(conversation, session, channel)

    def _confirm(
        self, conversation: Conversation, session: Session, channel: Channel
    ) -> tuple[Outgoing, ...]:
        """What waited for the session, with an empty message if nothing of it goes by this channel."""
        out = self._flush(conversation, session)
        if any(message.channel is channel for message in out):
            return out
        return (*out, Outgoing(conversation.name, channel, session.seal(channel, b"")))

    def _hear_sealed(
        self, channel: Channel, data: bytes, now_ns: int
    ) -> tuple[Opened | None, tuple[Outgoing, ...]]:
        if len(data) < OVERHEAD_BYTES:
            raise SealError("truncated")
        known = self._by_index.get(data[2 : HEADER_BYTES - 8])
        if known is None or known[1].version != data[0]:
            raise SealError("unknown session")
        conversation, session = known
        identity = self._keyring.identity_of(conversation.name)
        if identity is None or identity.exchange_key != conversation.public_key:
            # Its gateway has other keys now: whoever holds the old ones is not heard any more.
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
            conversation.meet(session)
            if session.initiated:
                out = self._flush(conversation, session)
            else:
                out = self._confirm(conversation, session, channel)
        if not payload:
            return None, out
        return Opened(Holder(conversation.name, session.boot), payload), out

    def _add(self, conversation: Conversation, session: Session, now_ns: int) -> None:
        """Sessions in use go by age only: the peer may be sending on any of them. Of those that nobody has
        confirmed yet, the ones that were asked for last stay: the others may be replayed hellos."""
        for old in tuple(conversation.sessions):
            if now_ns - old.made_ns > SESSION_AGE_MAX_NS:
                self._drop(conversation, old)
        conversation.sessions.append(session)
        conversation.sessions_changed()
        conversation.learn(session)
        self._by_index[session.own_index] = (conversation, session)
        confirmed = [old for old in conversation.sessions if old.confirmed]
        alike = [
            old
            for old in conversation.sessions
            if not old.confirmed and (old.version, old.initiated) == (session.version, session.initiated)
        ]
        alike.sort(key=lambda old: old.number)
        for old in (*confirmed[:-_CONFIRMED_SESSIONS_MAX], *alike[:-_UNCONFIRMED_SESSIONS_MAX]):
            self._drop(conversation, old)

    def _drop(self, conversation: Conversation, session: Session) -> None:
        conversation.sessions.remove(session)
        conversation.sessions_changed()
        del self._by_index[session.own_index]
