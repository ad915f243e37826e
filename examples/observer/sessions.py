"""Handshakes and encrypted packets, in packet version 2 only: see docs/internals/protocol.md."""

import time
from collections import deque
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, field

from examples.observer.form import Garbage, blob, fields, number, pack, unpack
from examples.observer.identity import Acquaintances, Identity, prefixed
from examples.observer.noise import Handshake, open_sealed, public_key, seal

VERSION, LEVEL, CAPABILITIES = 2, 2, 0
HELLO, WELCOME, DATAGRAM, FRAME = 1, 2, 3, 4
HANDSHAKE_BYTES_MAX = 256
_HEADER_BYTES = 18
_STREAM_BIT = 1 << 63
_WINDOW = 1024
_RENEW_S, _END_S, _SILENCE_S = 120.0, 180.0, 1.0
_UNCONFIRMED_MAX = 4
_WAITING_MAX = 32
_GREETING = fields(blob(8), blob(16), number(least=2), number(), defaults=(0,))


class Window:
    """A replay window for packet counters."""

    def __init__(self) -> None:
        self._highest = 0
        self._seen: set[int] = set()

    def check(self, counter: int) -> None:
        """Raise Garbage if a packet counter is replayed or outside the window."""
        if counter >= _STREAM_BIT or counter in self._seen or counter <= self._highest - _WINDOW:
            raise Garbage("replayed")

    def note(self, counter: int) -> None:
        self._seen.add(counter)
        self._highest = max(self._highest, counter)
        if len(self._seen) > 2 * _WINDOW:
            self._seen = {each for each in self._seen if each > self._highest - _WINDOW}


@dataclass
class Session:
    """The keys shared with one instance of a gateway."""

    peer: str
    boot: bytes
    index: bytes
    their_index: bytes
    keys: tuple[bytes, bytes]
    made_s: float
    number: int = 0
    """The number in the peer's hello; 0 if the observer initiated the session."""
    hello: bytes = b""
    welcome: bytes = b""
    is_confirmed: bool = False
    sent: dict[int, int] = field(default_factory=lambda: {DATAGRAM: 0, FRAME: 0})
    windows: dict[int, Window] = field(default_factory=lambda: {DATAGRAM: Window(), FRAME: Window()})

    def seal(self, kind: int, payload: bytes) -> bytes:
        self.sent[kind] += 1
        counter = self.sent[kind]
        header = bytes((VERSION, kind)) + self.their_index + counter.to_bytes(8, "big")
        return header + seal(self.keys[0], _nonce(kind, counter), payload)

    def open(self, packet: bytes) -> bytes:
        kind, counter = packet[1], int.from_bytes(packet[10:_HEADER_BYTES], "big")
        self.windows[kind].check(counter)
        payload = open_sealed(self.keys[1], _nonce(kind, counter), packet[_HEADER_BYTES:])
        self.windows[kind].note(counter)
        return payload


def _nonce(kind: int, counter: int) -> int:
    return counter | _STREAM_BIT if kind == FRAME else counter


@dataclass
class Greeting:
    """A hello that was not answered yet."""

    peer: str
    index: bytes
    ephemeral: bytes
    handshake: Handshake
    packet: bytes
    due_s: float = 0.0
    wait_s: float = 0.1
    tries: int = 0


Send = Callable[[str, int, bytes], None]
"""Sends a packet. The arguments are the recipient, DATAGRAM or FRAME, and the packet."""


class Sessions:
    """All sessions.

    Args:
        boot: the instance ID, which is random for each start.
        draw: returns the given number of random bytes.
        send: sends a packet to a gateway.
    """

    def __init__(
        self, acquaintances: Acquaintances, boot: bytes, *, draw: Callable[[int], bytes], send: Send
    ) -> None:
        self._acquaintances = acquaintances
        self._boot = boot
        self._draw = draw
        self._send = send
        self._number = 0
        self._sessions: dict[bytes, Session] = {}
        self._greetings: dict[str, Greeting] = {}
        self._waiting: dict[str, deque[tuple[int, bytes]]] = {}
        self._heard_s: dict[str, float] = {}
        self._spoke_s: dict[str, float] = {}

    def say(self, name: str, payload: bytes, *, kind: int, now_s: float) -> None:
        """Encrypt and send a payload. Without a session, queue it and start a handshake."""
        session = self._best(name, now_s)
        if session is None:
            self._waiting.setdefault(name, deque(maxlen=_WAITING_MAX)).append((kind, payload))
            self._greet(name, now_s)
            return
        self._send(name, kind, session.seal(kind, payload))
        was_spoken_to = now_s - self._spoke_s.get(name, now_s) <= _SILENCE_S
        is_silent = now_s - self._heard_s.get(name, session.made_s) > _SILENCE_S
        self._spoke_s[name] = now_s
        if now_s - session.made_s > _RENEW_S or (is_silent and was_spoken_to):
            self._greet(name, now_s)

    def greet_again(self, name: str, kind: int) -> None:
        """Resend a pending hello, now that the peer knows the observer's identity."""
        if name in self._greetings:
            self._send(name, kind, self._greetings[name].packet)

    def has(self, index: bytes) -> bool:
        """True if a session has this index. Only the session's peer knows it."""
        return index in self._sessions

    def greeted(self, ephemeral: bytes) -> bool:
        """True if a pending hello has this ephemeral key."""
        return any(greeting.ephemeral == ephemeral for greeting in self._greetings.values())

    def forget(self, name: str) -> None:
        for session in [each for each in self._sessions.values() if each.peer == name]:
            del self._sessions[session.index]
        self._greetings.pop(name, None)
        self._waiting.pop(name, None)

    def hear(self, packet: bytes, way: int, now_s: float) -> tuple[str, bytes, bytes] | None:
        """Return a packet's sender, instance ID and payload, or None for a handshake. Raises Garbage."""
        match packet[1]:
            case 1:
                self._hear_hello(packet, way, now_s)
            case 2:
                self._hear_welcome(packet, way, now_s)
            case 3 | 4:
                session = self._sessions.get(packet[2:10])
                if session is None or now_s - session.made_s > _END_S:
                    raise Garbage("of no session")
                payload = session.open(packet)
                self._heard_s[session.peer] = now_s
                if not session.is_confirmed:
                    self._confirm(session, way)
                return (session.peer, session.boot, payload) if payload else None
            case _:
                raise Garbage("of an unknown kind")
        return None

    def _best(self, name: str, now_s: float) -> Session | None:
        """The newest session that the peer is known to have."""
        usable = [
            each
            for each in self._sessions.values()
            if each.peer == name and (each.is_confirmed or not each.hello) and now_s - each.made_s < _END_S
        ]
        return max(usable, key=lambda each: (each.is_confirmed, each.made_s), default=None)

    def _greet(self, name: str, now_s: float) -> None:
        """Start a handshake, or resend its hello with exponential backoff."""
        greeting = self._greetings.get(name)
        if greeting is None:
            peer = self._acquaintances[name]
            if peer is None:
                return
            ephemeral, index = self._draw(32), self._draw(8)
            handshake = self._handshake(peer, initiates=True, ephemeral=ephemeral)
            own = self._acquaintances.own
            message = handshake.write(self._own_greeting(index))
            packet = bytes((VERSION, HELLO)) + self._acquaintances.hint(own) + message
            greeting = self._greetings[name] = Greeting(name, index, public_key(ephemeral), handshake, packet)
        if now_s >= greeting.due_s:
            greeting.due_s = now_s + greeting.wait_s
            greeting.wait_s = min(2 * greeting.wait_s, 1.0)
            greeting.tries += 1
            self._send(name, DATAGRAM, greeting.packet)
            if greeting.tries > 1:
                self._send(name, FRAME, greeting.packet)

    def _own_greeting(self, index: bytes) -> bytes:
        """The handshake's payload. Its number increases with the clock and with each handshake."""
        self._number = max(self._number + 1, int(time.time()) << 20)
        return pack([index, self._boot, LEVEL, self._number, CAPABILITIES])

    def _handshake(self, peer: Identity, *, initiates: bool, ephemeral: bytes) -> Handshake:
        own = self._acquaintances.own
        names = (own.name, peer.name) if initiates else (peer.name, own.name)
        prologue = b"".join(map(prefixed, (own.mesh, *names)))
        return Handshake(
            prologue, initiates=initiates, own=self._acquaintances.keys.exchange, peer=peer.exchange_key,
            ephemeral=ephemeral,
        )  # fmt: skip

    def _hear_hello(self, packet: bytes, way: int, now_s: float) -> None:
        name = self._acquaintances.by_hint(packet[2:10])
        peer = self._acquaintances[name] if name else None
        if peer is None or len(packet) > HANDSHAKE_BYTES_MAX:
            raise Garbage("a hello of a stranger")
        theirs = [each for each in self._sessions.values() if each.peer == peer.name]
        session = next((each for each in theirs if each.hello == packet), None)
        if session is None:
            handshake = self._handshake(peer, initiates=False, ephemeral=self._draw(32))
            their_index, boot, _, number = _GREETING(unpack(handshake.read(packet[10:])))
            if any(each.boot == boot and each.number >= number for each in theirs):
                raise Garbage("a hello that is older than another one")
            index = self._draw(8)
            message = handshake.write(self._own_greeting(index))
            session = Session(
                peer.name, boot, index, their_index, handshake.split(), now_s,
                number=number, hello=packet, welcome=bytes((VERSION, WELCOME)) + their_index + message,
            )  # fmt: skip
            self._add(session, now_s)
        if not session.is_confirmed:
            self._send(peer.name, way, session.welcome)

    def _hear_welcome(self, packet: bytes, way: int, now_s: float) -> None:
        greeting = next((each for each in self._greetings.values() if each.index == packet[2:10]), None)
        if greeting is None:
            return  # The hello was repeated, and so was its answer.
        if len(packet) > HANDSHAKE_BYTES_MAX:
            raise Garbage("a welcome that is too long")
        # Use a copy, so that a forged welcome does not spoil the state for the real one.
        handshake = copy(greeting.handshake)
        their_index, boot, _, _ = _GREETING(unpack(handshake.read(packet[10:])))
        del self._greetings[greeting.peer]
        keys = handshake.split()
        session = Session(greeting.peer, boot, greeting.index, their_index, keys, now_s)
        self._add(session, now_s)
        self._heard_s[session.peer] = now_s
        self._supersede(session)
        self._flush(session, way)

    def _add(self, session: Session, now_s: float) -> None:
        self._sessions[session.index] = session
        unconfirmed = [
            each
            for each in self._sessions.values()
            if each.peer == session.peer and each.hello and not each.is_confirmed
        ]
        unconfirmed.sort(key=lambda each: each.number)
        old = [each for each in self._sessions.values() if now_s - each.made_s > _END_S]
        for each in (*unconfirmed[:-_UNCONFIRMED_MAX], *old):
            self._sessions.pop(each.index, None)

    def _confirm(self, session: Session, way: int) -> None:
        """Mark a session as confirmed, because the peer has sent a packet on it."""
        session.is_confirmed = True
        self._supersede(session)
        if session.hello:
            self._flush(session, way)

    def _supersede(self, session: Session) -> None:
        """Drop the sessions with earlier instances of the same gateway."""
        for old in [each for each in self._sessions.values() if each.peer == session.peer]:
            if old.boot != session.boot and old.made_s <= session.made_s:
                del self._sessions[old.index]

    def _flush(self, session: Session, way: int) -> None:
        """Send the queued payloads, or an empty one, which confirms the session to the peer."""
        waiting = self._waiting.pop(session.peer, deque())
        for kind, payload in waiting:
            self._send(session.peer, kind, session.seal(kind, payload))
        if all(kind != way for kind, _ in waiting):
            self._send(session.peer, way, session.seal(way, b""))
