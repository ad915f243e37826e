"""Gossip: updates are piggybacked on outgoing packets, least often sent first, a limited number of times.

This is the infection-style dissemination of SWIM (DSN 2002), section 4.1. `PiggybackQueue` holds the pending
updates. `GossipOutbox` collects the messages of one turn into a packet per receiver, and fills the remaining
space with updates.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice

import msgspec

from gossipsa.core.swim.messages import (
    MESSAGES_MAX,
    Ack,
    MemberState,
    Message,
    Ping,
    StateReply,
    StateRequest,
    StreamAck,
    StreamPing,
    SwimPacket,
    Update,
)
from gossipsa.core.swim.outputs import Send
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.identifiers import BootId, GatewayName

SMALLEST_BYTES = 24
"""A lower bound on the encoded size of an update."""
EXAMINED_MAX = 256
"""Maximum number of queued updates that are considered for one packet."""
MISFITS_MAX = 8
"""A packet counts as full once this many updates did not fit into its remaining space."""
NO_WITNESS = GatewayName("")
TOLD_OFTEN = 1 << 16
"""A send count above any limit, used to mark a receiver that already has an update."""


class _Item(msgspec.Struct, kw_only=True):
    update: Update
    encoded_bytes: int
    witness: GatewayName
    order: int
    """Insertion counter. Of two items that were sent equally often, the newer one goes first."""
    born_round: int
    transmissions: int = 0
    told: dict[GatewayName, int] = msgspec.field(default_factory=dict)


class PiggybackQueue:
    """Updates that are waiting to be gossiped.

    The queue is kept in sending order, so the cost of filling a packet does not depend on its length.
    """

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._items: dict[GatewayName, dict[GatewayName, _Item]] = {}
        """By member, then by witness. Suspicions from different witnesses are gossiped separately. The
        member's own update, which some receivers still need, is kept under NO_WITNESS."""
        self._by_transmissions: list[dict[int, _Item]] = [{}]
        """The items, indexed by how often they have been sent."""
        self._by_age: dict[int, _Item] = {}
        """Oldest first."""
        self._order = 0
        self._round = 0

    def __len__(self) -> int:
        return len(self._by_age)

    def push(self, update: Update, *, coalesce: bool = False) -> None:
        """Queue an update, and drop the queued updates that it supersedes.

        Args:
            coalesce: replace other suspicions of the member and inherit their send count, so that the
                gossip for a suspicion does not grow with the number of witnesses.
        """
        witness = update.evidence[0].witness if update.evidence else NO_WITNESS
        transmissions = 0
        for item in tuple(self._items.get(update.member, {}).values()):
            if coalesce and item.update.state is MemberState.SUSPECT and not _outdated(item.update, update):
                transmissions = max(transmissions, item.transmissions)
                self._remove(item)
            elif item.witness == witness or _outdated(item.update, update):
                self._remove(item)
        self._order += 1
        item = _Item(
            update=update,
            encoded_bytes=encoded_bytes(update),
            witness=witness,
            order=self._order,
            born_round=self._round,
            transmissions=transmissions,
        )
        self._items.setdefault(update.member, {})[witness] = item
        self._by_transmissions[transmissions][item.order] = item
        self._by_age[item.order] = item
        if len(self) > self._settings.queued_updates_max:
            self._remove(self._oldest())

    def known_by(self, teller: GatewayName, update: Update) -> None:
        """Record that `teller` sent us this update, so that it is not sent back."""
        witness = update.evidence[0].witness if update.evidence else NO_WITNESS
        item = self._items.get(update.member, {}).get(witness)
        if item is not None and _version(item.update) == _version(update):
            item.told[teller] = TOLD_OFTEN

    def drop(self, member: GatewayName) -> None:
        """Remove all queued updates about a member."""
        for item in tuple(self._items.get(member, {}).values()):
            self._remove(item)

    def clear(self) -> None:
        self._items.clear()
        self._by_transmissions = [{}]
        self._by_age.clear()

    def take(self, to: GatewayName, *, bytes_max: int, peers: int) -> tuple[Update, ...]:
        """The updates to send to `to` now, within `bytes_max`, counted as sent.

        Args:
            peers: live members other than ourselves.
        """
        if not self._by_age:
            return ()
        limit = self._transmissions_max(peers)
        # A small mesh sends an update to each peer several times, a large one at most once.
        told_max = -(-limit // max(1, peers))
        taken: list[_Item] = []
        misfits = 0
        for item in islice(self._in_order(), EXAMINED_MAX):
            if bytes_max < SMALLEST_BYTES or misfits == MISFITS_MAX:
                break
            # Skip updates about the receiver: it knows its own, and the buddy system delivers accusations.
            known = item.update.member == to and (self._settings.buddy or not item.update.accuses)
            if known or item.told.get(to, 0) >= told_max:
                continue
            if item.encoded_bytes > bytes_max:
                misfits += 1
                continue
            bytes_max -= item.encoded_bytes
            taken.append(item)
        for item in taken:
            item.told[to] = item.told.get(to, 0) + 1
            self._count_transmission(item, limit)
        return tuple(item.update for item in taken)

    def end_round(self, *, peers: int) -> None:
        """Count a gossip round, and expire old updates even if they have not reached their send limit."""
        self._round += 1
        limit = self._transmissions_max(peers)
        while self._by_age and self._round - self._oldest().born_round >= limit:
            self._remove(self._oldest())

    def _transmissions_max(self, peers: int) -> int:
        # (peers + 1).bit_length() is log2 of the number of members, rounded up (and one more at powers of 2).
        return self._settings.retransmissions * (peers + 1).bit_length()

    def _in_order(self) -> Iterator[_Item]:
        return chain.from_iterable(reversed(items.values()) for items in self._by_transmissions)

    def _oldest(self) -> _Item:
        return next(iter(self._by_age.values()))

    def _count_transmission(self, item: _Item, limit: int) -> None:
        if item.transmissions + 1 >= limit:
            self._remove(item)
            return
        del self._by_transmissions[item.transmissions][item.order]
        item.transmissions += 1
        if item.transmissions == len(self._by_transmissions):
            self._by_transmissions.append({})
        self._by_transmissions[item.transmissions][item.order] = item

    def _remove(self, item: _Item) -> None:
        del self._by_age[item.order]
        del self._by_transmissions[item.transmissions][item.order]
        about = self._items[item.update.member]
        del about[item.witness]
        if not about:
            del self._items[item.update.member]


def _version(update: Update) -> tuple[BootId, int, MemberState]:
    return (update.boot, update.incarnation, update.state)


def _outdated(queued: Update, update: Update) -> bool:
    """Return True if `update` makes the queued update redundant."""
    if (queued.boot, queued.incarnation) != (update.boot, update.incarnation):
        return True
    if queued.state is MemberState.ALIVE and not update.complete:
        return False
    return queued.state is not update.state


def encoded_bytes(update: Update) -> int:
    """Size of an update within a packet."""
    return len(msgspec.msgpack.encode(update))


ENVELOPE_BYTES = 26
"""Size of the instance ID and the array headers."""
PACKET_OVERHEAD_BYTES = 48
"""Size of the envelope plus a StateReply."""
MESSAGE_BYTES_MAX = 128
"""An upper bound on the size of a message that is sent together with updates. The longest names a member."""

News = Callable[[GatewayName, int], tuple[Update, ...]]
"""Returns the queued updates for a receiver that fit into a number of bytes."""


class _Letter(msgspec.Struct):
    messages: list[Message] = msgspec.field(default_factory=list)
    trials: list[Message] = msgspec.field(default_factory=list)
    """StreamPing and StreamAck messages, which test TCP and must be sent over it."""
    updates: list[Update] = msgspec.field(default_factory=list)


class GossipOutbox:
    """Collects messages until the end of the turn."""

    def __init__(
        self,
        boot: BootId,
        settings: SwimSettings,
        *,
        stream_only: Callable[[GatewayName], bool] = lambda name: False,
    ) -> None:
        """Create an empty outbox.

        Args:
            stream_only: returns True if UDP to or from a member is known to be blocked.
        """
        self._stream_only = stream_only
        self._boot = boot
        self._room_bytes = settings.encoded_bytes_max - PACKET_OVERHEAD_BYTES
        self._narrow_room_bytes = settings.encoded_bytes_anywhere - PACKET_OVERHEAD_BYTES
        self._datagram_bytes = settings.encoded_bytes_max - ENVELOPE_BYTES
        self._datagrams_max = settings.state_datagrams_max
        self._letters: dict[GatewayName, _Letter] = {}
        self._states: list[Send] = []

    def post(self, to: GatewayName, message: Message) -> None:
        letter = self._letters.get(to)
        if letter is None:
            letter = self._letters[to] = _Letter()
        if isinstance(message, (StreamPing, StreamAck)):
            letter.trials.append(message)
        else:
            letter.messages.append(message)

    def tell(self, to: GatewayName, update: Update) -> None:
        """Send an update to a specific member, in addition to the updates from the gossip queue."""
        letter = self._letters.setdefault(to, _Letter())
        if update not in letter.updates:
            letter.updates.append(update)

    def open(self, to: GatewayName) -> None:
        """Send this member a packet in this turn, even if there are only updates to put in it."""
        self._letters.setdefault(to, _Letter())

    def request_state(
        self, to: GatewayName, sequence: int, own: Update, *, over_stream: bool = False
    ) -> None:
        """Send our own update and request the receiver's member list."""
        request = StateRequest(sequence=sequence, over_stream=over_stream)
        self._send_state(to, (request,), (own,), bulk=over_stream)

    def reply_state(
        self, to: GatewayName, sequence: int, state: Sequence[Update], *, over_stream: bool = False
    ) -> None:
        """Send our full member list in reply to a StateRequest."""
        parts = [list(state)] if over_stream else self._split_state(to, state)
        for index, updates in enumerate(parts):
            reply = StateReply(sequence=sequence, part=index, parts=len(parts))
            self._send_state(to, (reply,), updates, bulk=over_stream)

    def send_claims(self, to: GatewayName, claims: Sequence[Update]) -> None:
        """Send updates that the receiver is known to lack."""
        if claims:
            for updates in self._split_state(to, claims):
                self._send_state(to, (), updates)

    def send_apart(self, to: GatewayName, message: Message, *updates: Update) -> None:
        """Send a message that may be long in a packet of its own."""
        self._send_state(to, (message,), updates)

    def drain(
        self,
        *,
        accusation: Callable[[GatewayName], Update | None],
        news: News | None,
    ) -> list[Send]:
        """Return all packets of this turn and empty the outbox.

        Args:
            accusation: returns the update that a receiver needs to refute, if any. It is added to the
                receiver's packet (Lifeguard's buddy system).
            news: supplies the gossip for each receiver; None if the queue is empty.
        """
        sends: list[Send] = []
        for to, letter in self._letters.items():
            accused = accusation(to)
            told = self._told(letter, accused) if letter.updates or accused is not None else []
            if self._stream_only(to):
                sends += self._over_stream(to, letter, told, news)
                continue
            if letter.trials:
                sends.append(self._send(to, letter.trials[:MESSAGES_MAX], told, bulk=True))
            if len(letter.messages) == 1 and news is None and not told:
                # Fast path for the common case: a single Ping or Ack.
                sends.append(self._send(to, letter.messages))
            else:
                sends += self._as_datagrams(to, letter, told, news)
        self._letters.clear()
        if self._states:
            sends[:0] = self._states
            self._states.clear()
        return sends

    def _as_datagrams(
        self, to: GatewayName, letter: _Letter, told: list[Update], news: News | None
    ) -> Iterator[Send]:
        # Keep packets with messages small enough for any path. Lost gossip arrives by another route, but a
        # lost probe causes a suspicion.
        room_bytes = self._narrow_room_bytes if letter.messages else self._room_bytes
        if told:
            room_bytes -= sum(map(encoded_bytes, told))
        *full, messages = self._split_messages(letter.messages, room_bytes)
        for part in full:
            yield self._send(to, part)
        updates = () if news is None else news(to, room_bytes - sum(map(_size_bytes, messages)))
        if told:
            updates = (*told, *(update for update in updates if update not in told))
        if messages or updates:
            yield self._send(to, messages, updates)

    def _over_stream(
        self, to: GatewayName, letter: _Letter, told: list[Update], news: News | None
    ) -> Iterator[Send]:
        """Send everything over TCP except Ping and Ack, which test UDP."""
        messages = list(letter.trials)
        messages += [message for message in letter.messages if not isinstance(message, Ping | Ack)]
        room_bytes = self._room_bytes - sum(map(encoded_bytes, told))
        queued = () if news is None else news(to, room_bytes)
        updates = (*told, *(update for update in queued if update not in told))
        if messages or updates:
            yield self._send(to, messages[:MESSAGES_MAX], updates, bulk=True)
        datagrams: list[Message] = [message for message in letter.messages if isinstance(message, Ping | Ack)]
        yield from (
            self._send(to, part) for part in self._split_messages(datagrams, self._room_bytes) if part
        )

    def _send(
        self,
        to: GatewayName,
        messages: Sequence[Message],
        updates: Sequence[Update] = (),
        *,
        bulk: bool = False,
    ) -> Send:
        packet = SwimPacket(boot=self._boot, messages=tuple(messages), updates=tuple(updates))
        return Send(to=to, packet=packet, bulk=bulk)

    def _told(self, letter: _Letter, accused: Update | None) -> list[Update]:
        """Return the targeted updates that fit beside one message. The rest are left to gossip."""
        updates = letter.updates if accused is None else [accused, *letter.updates]
        room_bytes = self._room_bytes - MESSAGE_BYTES_MAX
        fitting = []
        for update in updates:
            room_bytes -= encoded_bytes(update)
            if room_bytes < 0:
                break
            fitting.append(update)
        return fitting

    def _split_messages(self, messages: list[Message], bytes_max: int) -> list[tuple[Message, ...]]:
        """Split messages into packets of at most `bytes_max`. The caller adds updates to the last one."""
        if len(messages) < 2:
            return [tuple(messages)]
        parts: list[list[Message]] = [[]]
        room_bytes = bytes_max
        for message in messages:
            size_bytes = _size_bytes(message)
            if parts[-1] and (size_bytes > room_bytes or len(parts[-1]) == MESSAGES_MAX):
                parts.append([])
                room_bytes = bytes_max
            parts[-1].append(message)
            room_bytes -= size_bytes
        return [tuple(part) for part in parts]

    def _split_state(self, to: GatewayName, state: Sequence[Update]) -> list[list[Update]]:
        """Split updates into datagrams, or return a single part for TCP if UDP is blocked or there are too
        many."""
        if self._stream_only(to):
            return [list(state)]
        parts: list[list[Update]] = [[]]
        room_bytes = self._room_bytes
        for update in state:
            size_bytes = encoded_bytes(update)
            if size_bytes > room_bytes:
                parts.append([])
                room_bytes = self._room_bytes
            parts[-1].append(update)
            room_bytes -= size_bytes
        return parts if len(parts) <= self._datagrams_max else [list(state)]

    def _send_state(
        self,
        to: GatewayName,
        messages: tuple[Message, ...],
        updates: Sequence[Update],
        *,
        bulk: bool = False,
    ) -> None:
        packet = SwimPacket(boot=self._boot, messages=messages, updates=tuple(updates))
        size_bytes = sum(map(encoded_bytes, updates)) + sum(map(_size_bytes, messages))
        bulk = bulk or self._stream_only(to) or size_bytes > self._datagram_bytes
        self._states.append(Send(to=to, packet=packet, bulk=bulk))


_ENCODER = msgspec.msgpack.Encoder()


def _size_bytes(message: Message) -> int:
    return len(_ENCODER.encode(message))
