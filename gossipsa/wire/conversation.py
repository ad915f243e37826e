"""The session state for one peer gateway: its sessions, pending handshake and queued messages."""

from collections import deque

import msgspec

from gossipsa.identifiers import BootId
from gossipsa.ipsec.replay_window import ReplayVerdict, ReplayWindow
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.handshake import SESSION_INDEX_BYTES, VERSION, Agreement, Cipher, HeardHello, PendingHello
from gossipsa.wire.hybrid import HybridHello
from gossipsa.wire.keyring import Peer

HEADER_BYTES = 2 + SESSION_INDEX_BYTES + 8
SESSION_AGE_MAX_NS = 180_000_000_000
HELLO_INTERVAL_NS = 100_000_000
_WINDOW_PACKETS = 1024


class _Sealer:
    """The sending state of one channel of a session: its cipher and counter."""

    __slots__ = ("_cipher", "_counter", "_prefix")

    def __init__(self, cipher: Cipher, prefix: bytes) -> None:
        self._cipher = cipher
        self._counter = 0
        self._prefix = prefix

    def seal(self, payload: bytes) -> bytes:
        self._counter += 1
        header = self._prefix + self._counter.to_bytes(8, "big")
        return header + self._cipher.seal(self._counter, payload)


class _Opener:
    """The receiving state of one channel of a session: its cipher and replay window."""

    __slots__ = ("_cipher", "_window")

    def __init__(self, cipher: Cipher) -> None:
        self._cipher = cipher
        self._window = ReplayWindow(window_packets=_WINDOW_PACKETS, extended=True)

    def open(self, data: bytes) -> bytes:
        """Check a packet against the replay window and decrypt it. Raises SealError."""
        counter = int.from_bytes(data[HEADER_BYTES - 8 : HEADER_BYTES], "big")
        is_next = counter == self._window.top_sequence + 1
        if not is_next and (verdict := self._window.check(counter)) is not ReplayVerdict.FRESH:
            raise SealError("replayed" if verdict is ReplayVerdict.DUPLICATE else "too old")
        payload = self._cipher.open(counter, data[HEADER_BYTES:])
        self._window = self._window.follow() if is_next else self._window.accept(counter)
        return payload


class Session:
    """The keys, counters and replay windows that we share with one instance of a peer.

    Args:
        hello, welcome: the peer's hello and our response, if the peer initiated the session.
    """

    def __init__(
        self, agreement: Agreement, *, own_index: bytes, now_ns: int, hello: bytes = b"", welcome: bytes = b""
    ) -> None:
        peer = agreement.peer
        self.own_index = own_index
        self.boot: BootId = peer.boot
        self.capabilities = peer.capabilities
        self.number = peer.number if hello else 0
        """The handshake number of the peer's hello; 0 if we initiated."""
        self.hello = hello
        self.welcome = welcome
        self.key_share = b""
        """The peer's key share, if the peer initiated a hybrid session."""
        self._sealers = {
            channel: _Sealer(cipher, bytes((VERSION, channel)) + peer.session_index)
            for channel, cipher in agreement.ours.items()
        }
        self._openers = {channel: _Opener(cipher) for channel, cipher in agreement.theirs.items()}
        self.made_ns = now_ns
        # Set when the first packet arrives on the session, which proves that the peer has kept it.
        self.confirmed = False
        # Set when another instance of the peer takes over. Nothing more is sent on this session.
        self.superseded = False

    @property
    def initiated(self) -> bool:
        """True if we initiated the handshake."""
        return not self.hello

    def seal(self, channel: Channel, payload: bytes) -> bytes:
        return self._sealers[channel].seal(payload)

    def open(self, channel: Channel, data: bytes) -> bytes:
        """Verify and decrypt a packet. Raises SealError."""
        return self._openers[channel].open(data)


class Waiting(msgspec.Struct, frozen=True):
    """A message that is queued until a session exists."""

    channel: Channel
    payload: bytes


class Conversation:
    """The state that `Sessions` keeps for one peer gateway."""

    def __init__(self, peer: Peer) -> None:
        self.name = peer.name
        self.public_key = peer.identity.exchange_key
        self.sessions: list[Session] = []
        self.pending: PendingHello | HybridHello | None = None
        """Our unanswered hello."""
        self.offers: dict[bytes, HeardHello] = {}
        """The peer's authenticated hellos that wait for their key shares."""
        self.early_share = b""
        """The last key share that matched no hello, which it may have overtaken. Not authenticated."""
        self.hello_due_ns = 0
        self.hello_interval_ns = HELLO_INTERVAL_NS
        self.hello_tries = 0
        self.queue: deque[Waiting] = deque()
        self.queue_bytes = 0
        # These times cover all sessions, because the peer may send on a different one than we do.
        self.heard_ns = 0
        self.spoke_ns = 0
        self._newest: Session | None = None
        """The cached result of `newest`; None after a change."""

    def newest(self, now_ns: int) -> Session | None:
        """Return the session to send on, or None. It may be unconfirmed if we initiated it."""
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
        """Invalidate the cached `newest`, after a session is added or removed or its flags change."""
        self._newest = None

    def supersede_other_boots(self, session: Session) -> None:
        """Stop sending on older sessions with other instances of the peer.

        Those sessions still receive. If two hosts share an identity, one of them uses its session to announce
        that it gives up the name.
        """
        for old in self.sessions:
            if old.boot != session.boot and old.made_ns <= session.made_ns:
                old.superseded = True
        self.sessions_changed()

    def supersede(self, boot: BootId) -> None:
        """Stop sending to this instance, because the peer has restarted."""
        for session in self.sessions:
            if session.boot == boot:
                session.superseded = True
        self.sessions_changed()


def _rank(session: Session) -> tuple[bool, int]:
    return (session.confirmed, session.made_ns)
