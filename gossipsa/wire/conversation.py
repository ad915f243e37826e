"""One gateway's sessions with another one, the handshake under way, and what waits for it."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import msgspec

from gossipsa.identifiers import BootId
from gossipsa.ipsec.replay_window import ReplayVerdict, ReplayWindow
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.handshake import SESSION_INDEX_BYTES, Agreement, Cipher, PendingHello
from gossipsa.wire.keyring import Peer
from gossipsa.wire.levels import LEVEL, OLDEST_LEVEL

HEADER_BYTES = 2 + SESSION_INDEX_BYTES + 8
SESSION_AGE_MAX_NS = 180_000_000_000
HELLO_INTERVAL_NS = 100_000_000
_WINDOW_PACKETS = 1024

Payload = bytes | Callable[[int], bytes]
"""What is said, or how it is encoded for a gateway of some level; that may raise NotAtLevelError."""


def encoded(payload: Payload, level: int) -> bytes:
    """Raises NotAtLevelError."""
    return payload if isinstance(payload, bytes) else payload(level)


class _Sealer:
    """What is sent on one channel of a session."""

    __slots__ = ("_cipher", "_counter", "_prefix")

    def __init__(self, cipher: Cipher, prefix: bytes) -> None:
        self._cipher = cipher
        self._counter = 0
        self._prefix = prefix

    def seal(self, payload: bytes) -> bytes:
        self._counter += 1
        header = self._prefix + self._counter.to_bytes(8, "big")
        return header + self._cipher.seal(self._counter, header, payload)


class _Opener:
    """What arrives on one channel of a session."""

    __slots__ = ("_cipher", "_window")

    def __init__(self, cipher: Cipher) -> None:
        self._cipher = cipher
        self._window = ReplayWindow(window_packets=_WINDOW_PACKETS, extended=True)

    def open(self, data: bytes) -> bytes:
        """Raises SealError."""
        header = data[:HEADER_BYTES]
        counter = int.from_bytes(header[-8:], "big")
        is_next = counter == self._window.top_sequence + 1
        if not is_next and (verdict := self._window.check(counter)) is not ReplayVerdict.FRESH:
            raise SealError("replayed" if verdict is ReplayVerdict.DUPLICATE else "too old")
        payload = self._cipher.open(counter, header, data[HEADER_BYTES:])
        self._window = self._window.follow() if is_next else self._window.accept(counter)
        return payload


class Session:
    """One direction pair of keys. Mutable: counters and replay windows.

    Args:
        version: of the handshake that made it.
        hello, welcome: if the peer asked for it: what it said, and what we answered.
    """

    def __init__(
        self, agreement: Agreement, *, version: int, own_index: bytes, now_ns: int,
        hello: bytes = b"", welcome: bytes = b"",
    ) -> None:  # fmt: skip
        peer = agreement.peer
        self.version = version
        self.own_index = own_index
        self.boot: BootId = peer.boot
        self.level = min(peer.level, LEVEL)
        self.number = peer.number if hello else 0
        """Of the hello by which the peer asked for it."""
        self.hello = hello
        self.welcome = welcome
        self._sealers = {
            channel: _Sealer(cipher, bytes((version, channel)) + peer.session_index)
            for channel, cipher in agreement.ours.items()
        }
        self._openers = {channel: _Opener(cipher) for channel, cipher in agreement.theirs.items()}
        self.made_ns = now_ns
        # By the first message that arrives on it: only then the peer is sure to have kept the session.
        self.confirmed = False
        # By one with another boot of the peer: nothing is sent on it any more.
        self.superseded = False

    @property
    def initiated(self) -> bool:
        """True if we asked for it."""
        return not self.hello

    def seal(self, channel: Channel, payload: bytes) -> bytes:
        return self._sealers[channel].seal(payload)

    def open(self, channel: Channel, data: bytes) -> bytes:
        """Raises SealError."""
        return self._openers[channel].open(data)


class Waiting(msgspec.Struct, frozen=True):
    """What cannot be sealed before there is a session."""

    channel: Channel
    payload: Payload
    size_bytes: int


class Conversation:
    """All that Sessions knows about one gateway."""

    def __init__(self, peer: Peer) -> None:
        self.name = peer.name
        self.public_key = peer.identity.exchange_key
        self.sessions: list[Session] = []
        self.pending: dict[int, PendingHello] = {}
        """By version: the hellos that are under way."""
        self.hello_due_ns = 0
        self.hello_interval_ns = HELLO_INTERVAL_NS
        self.hello_tries = 0
        self.asks_for_better = False
        """True if the hello of a worse version was answered, and that of a better one not yet."""
        self.queue: deque[Waiting] = deque()
        self.queue_bytes = 0
        # Of all sessions together: the peer may prefer another one than we do.
        self.heard_ns = 0
        self.spoke_ns = 0
        self._newest: Session | None = None
        """As it was found last; None once anything has changed."""
        self._met_boot: BootId | None = None
        self._met_level = LEVEL

    @property
    def level(self) -> int:
        """What the peer's present boot can read. As long as nothing is known, it is taken for one like us:
        what is said waits for the handshake that tells."""
        return self._met_level

    def meet(self, session: Session) -> None:
        """The peer is sure to be this boot, and of this level at least."""
        if session.superseded:
            return
        if session.boot != self._met_boot:
            self._met_boot, self._met_level = session.boot, OLDEST_LEVEL
        for known in self.sessions:
            self.learn(known)

    def learn(self, session: Session) -> None:
        """Whatever becomes of a session, its greeting told the level of a boot."""
        if session.boot == self._met_boot:
            self._met_level = max(session.level, self._met_level)

    def is_old(self, boot: BootId) -> bool:
        """True for a boot that has been asked for a better session than one of the oldest level before."""
        return boot == self._met_boot and self._met_level == OLDEST_LEVEL

    def newest(self, now_ns: int) -> Session | None:
        """The session to speak on. The initiator has to speak first, so it may have an unconfirmed one."""
        best = self._newest
        if best is not None and now_ns - best.made_ns < SESSION_AGE_MAX_NS:
            return best
        best = None
        for session in self.sessions:
            if (
                (session.confirmed or session.initiated)
                and not session.superseded
                and now_ns - session.made_ns < SESSION_AGE_MAX_NS
                and (best is None or _rank(session) > _rank(best))
            ):
                best = session
        self._newest = best
        return best

    def sessions_changed(self) -> None:
        """One came or went, was confirmed or superseded, or is so no more: another one may be the newest."""
        self._newest = None

    def supersede_other_boots(self, session: Session) -> None:
        """A new boot is spoken to. What an older one still says is heard: if two hosts have one identity, the
        words by which one of them yields."""
        for old in self.sessions:
            if old.boot != session.boot and old.made_ns <= session.made_ns:
                old.superseded = True
        self.sessions_changed()

    def supersede(self, boot: BootId) -> None:
        """The peer has another boot now, of which nothing is known yet."""
        for session in self.sessions:
            if session.boot == boot:
                session.superseded = True
        self.sessions_changed()
        if boot == self._met_boot:
            self._met_boot, self._met_level = None, LEVEL


def _rank(session: Session) -> tuple[bool, int, int]:
    return (session.confirmed, session.version, session.made_ns)
