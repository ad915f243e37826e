"""Handshakes and encrypted packets, in packet version 2 only (section 6)."""

from __future__ import annotations

import time
from collections import defaultdict, deque
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, field
from typing import NamedTuple

from examples.observer.form import U64, Bytes8, Bytes16, Garbage, pack, read, unpack
from examples.observer.identity import Acquaintances, Identity, prefixed
from examples.observer.noise import Handshake, open_sealed, seal

VERSION, LEVEL = 2, 2
HELLO, WELCOME, DATAGRAM, FRAME = 1, 2, 3, 4
_FRAME_BIT, _WINDOW = 1 << 63, 1024
_RENEW_S, _END_S = 120.0, 180.0
_UNCONFIRMED_MAX, _WAITING_MAX = 4, 256


class SentGreeting(NamedTuple):
    """The payload of a hello or a welcome."""

    session_index: Bytes8
    boot: Bytes16
    level: U64
    number: U64 = 0


@dataclass
class Window:
    """A replay window. Bit i of `seen` stands for the counter `highest - i`."""

    highest: int = 0
    seen: int = 1

    def accept(self, counter: int) -> None:
        if counter > self.highest:
            self.seen = (self.seen << min(counter - self.highest, _WINDOW)) % (1 << _WINDOW)
            self.highest = counter
        if self.highest - counter >= _WINDOW or self.seen >> self.highest - counter & 1:
            raise Garbage("a packet is replayed")
        self.seen |= 1 << self.highest - counter


@dataclass
class Session:
    """The keys shared with one instance of a gateway."""

    peer: str
    index: bytes
    their_index: bytes
    boot: bytes
    level: int
    number: int
    """The number in the peer's hello; 0 if the observer initiated the session."""
    keys: tuple[bytes, bytes]
    made_s: float
    unconfirmed: tuple[bytes, bytes] | None = None
    """The peer's hello and our welcome, until the peer has sent a packet on the session."""
    sent: dict[int, int] = field(default_factory=lambda: {DATAGRAM: 0, FRAME: 0})
    windows: dict[int, Window] = field(default_factory=lambda: {DATAGRAM: Window(), FRAME: Window()})

    def seal(self, kind: int, payload: bytes) -> bytes:
        self.sent[kind] += 1
        header = bytes((VERSION, kind)) + self.their_index + self.sent[kind].to_bytes(8, "big")
        return header + seal(self.keys[0], self.sent[kind] | _FRAME_BIT * (kind == FRAME), payload)

    def open(self, packet: bytes) -> bytes:
        kind, counter = packet[1], int.from_bytes(packet[10:18], "big")
        if counter >= _FRAME_BIT:
            raise Garbage("a packet counter is out of range")
        payload = open_sealed(self.keys[1], counter | _FRAME_BIT * (kind == FRAME), packet[18:])
        self.windows[kind].accept(counter)
        return payload


@dataclass
class Greeting:
    """A hello that was not answered yet."""

    index: bytes
    handshake: Handshake
    packet: bytes
    due_s: float = 0.0
    wait_s: float = 0.0


class Sessions:
    """All sessions of the instance `boot`. `send` takes a recipient, DATAGRAM or FRAME, and a packet."""

    def __init__(
        self, acquaintances: Acquaintances, boot: bytes, *,
        draw: Callable[[int], bytes], send: Callable[[str, int, bytes], None],
    ) -> None:  # fmt: skip
        self._acquaintances, self._boot, self._draw, self._send = acquaintances, boot, draw, send
        self._number = 0
        self.by_index: dict[bytes, Session] = {}
        self.current: dict[str, Session] = {}
        """The session on which the observer sends to each gateway."""
        self._greetings: dict[str, Greeting] = {}
        self._waiting: dict[str, deque[tuple[int, bytes]]] = defaultdict(lambda: deque(maxlen=_WAITING_MAX))

    def say(self, name: str, payload: bytes, *, kind: int, now_s: float) -> None:
        """Encrypt and send a payload. Without a session, queue it and start a handshake."""
        session = self.current.get(name)
        if session is None or now_s - session.made_s > _END_S:
            self._waiting[name].append((kind, payload))
        else:
            self._send(name, kind, session.seal(kind, payload))
        if session is None or now_s - session.made_s > _RENEW_S:
            self.greet(name, now_s)

    def greet(self, name: str, now_s: float) -> None:
        """Start a handshake, or resend its hello with exponential backoff."""
        if name not in self._greetings and (peer := self._acquaintances[name]):
            handshake, index = self._handshake(peer, initiates=True), self._draw(8)
            packet = bytes((VERSION, HELLO)) + self._acquaintances.own.hint + self._write(handshake, index)
            self._greetings[name] = Greeting(index, handshake, packet)
        if (greeting := self._greetings.get(name)) and now_s >= greeting.due_s:
            for way in (DATAGRAM, FRAME) if greeting.wait_s else (DATAGRAM,):
                self._send(name, way, greeting.packet)
            greeting.wait_s = min(2 * greeting.wait_s or 0.1, 1.0)
            greeting.due_s = now_s + greeting.wait_s

    def greet_again(self, name: str, kind: int) -> None:
        """Resend a pending hello, now that the peer knows the observer's identity."""
        if name in self._greetings:
            self._send(name, kind, self._greetings[name].packet)

    def greeted(self, ephemeral: bytes) -> bool:
        """True if a pending hello has this ephemeral key."""
        return any(greeting.packet[10:42] == ephemeral for greeting in self._greetings.values())

    def hear(self, packet: bytes, way: int, now_s: float) -> tuple[str, bytes, bytes] | None:
        """Return a packet's sender, instance ID and payload, or None if it has no payload."""
        session = self.by_index.get(packet[2:10])
        if packet[1] == HELLO:
            self._hear_hello(packet, way, now_s)
        elif packet[1] == WELCOME:
            self._hear_welcome(packet, way, now_s)
        elif packet[1] not in (DATAGRAM, FRAME) or session is None or now_s - session.made_s > _END_S:
            raise Garbage("a packet has no session")
        elif self._acquaintances[session.peer] is None:
            raise Garbage("the sender's identity is no longer valid")
        else:
            payload = session.open(packet)
            if session.unconfirmed:
                self._use(session, way)
            return (session.peer, session.boot, payload) if payload else None
        return None

    def _hear_hello(self, packet: bytes, way: int, now_s: float) -> None:
        peer = self._acquaintances.by_hint(packet[2:10])
        if peer is None:
            raise Garbage("a hello is from an unknown gateway")
        theirs = [each for each in self.by_index.values() if each.peer == peer.name]
        welcome = dict(each.unconfirmed for each in theirs if each.unconfirmed).get(packet)
        if welcome is None:
            handshake, index = self._handshake(peer, initiates=False), self._draw(8)
            their_index, boot, level, number = read(SentGreeting, unpack(handshake.read(packet[10:])))
            if any(each.boot == boot and each.number >= number for each in theirs):
                raise Garbage("a hello is replayed")
            welcome = bytes((VERSION, WELCOME)) + their_index + self._write(handshake, index)
            self.by_index[index] = Session(
                peer.name,
                index,
                their_index,
                boot,
                level,
                number,
                handshake.split(),
                now_s,
                (packet, welcome),
            )
            pending = sorted((each for each in theirs if each.unconfirmed), key=lambda each: -each.number)
            for each in pending[_UNCONFIRMED_MAX - 1 :]:
                del self.by_index[each.index]
        self._send(peer.name, way, welcome)

    def _hear_welcome(self, packet: bytes, way: int, now_s: float) -> None:
        index = packet[2:10]
        name = next((name for name, each in self._greetings.items() if each.index == index), None)
        if name is None:
            return  # The hello was repeated, and so was its answer.
        # Use a copy, so that a forged welcome does not spoil the state for the real one.
        handshake = copy(self._greetings[name].handshake)
        their_index, boot, level, _ = read(SentGreeting, unpack(handshake.read(packet[10:])))
        del self._greetings[name]
        self.by_index[index] = Session(name, index, their_index, boot, level, 0, handshake.split(), now_s)
        self._use(self.by_index[index], way)

    def _use(self, session: Session, way: int) -> None:
        """Send on a session that the peer is known to have, and end the outdated ones."""
        session.unconfirmed, self.current[session.peer] = None, session
        for old in [each for each in self.by_index.values() if each.peer == session.peer]:
            if old.made_s < session.made_s - (_END_S if old.boot == session.boot else 0):
                del self.by_index[old.index]
        # The empty payload confirms the session to the peer.
        for kind, payload in ((way, b""), *self._waiting.pop(session.peer, ())):
            self._send(session.peer, kind, session.seal(kind, payload))

    def _handshake(self, peer: Identity, *, initiates: bool) -> Handshake:
        own, key = self._acquaintances.own, self._acquaintances.keys.exchange
        names = (own.name, peer.name) if initiates else (peer.name, own.name)
        prologue = b"".join(map(prefixed, (own.mesh, *names)))
        return Handshake(
            prologue, initiates=initiates, own=key, peer=peer.exchange_key, ephemeral=self._draw(32)
        )

    def _write(self, handshake: Handshake, index: bytes) -> bytes:
        self._number = max(self._number + 1, int(time.time()) << 20)
        return handshake.write(pack(SentGreeting(index, self._boot, LEVEL, self._number)))
