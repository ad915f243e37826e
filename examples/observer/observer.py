"""A mesh member: it handles packets and timers, and does no IO (sections 7 and 8)."""

from __future__ import annotations

import os
import random
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from examples.observer.form import Bytes16, Garbage, pack, read, unpack
from examples.observer.identity import MEMBERSHIP, Acquaintances, is_signed, read_trust
from examples.observer.introductions import Endpoint, Introductions
from examples.observer.kinds import Message, Part, State, Unsealed
from examples.observer.members import FORGET_S, WITNESSES_MIN, Member, Members, Metadata, Update
from examples.observer.probing import Prober, some
from examples.observer.sessions import DATAGRAM, FRAME, HELLO, Sessions

PAYLOAD_BYTES_MAX, SHARDS = 1_330, 256
TICK_S = 0.05
_STALL_S, _ROUND_S, _SUSPICION_S, _SYNC_S = 0.3, 0.5, 1.0, 15.0
_FANOUT, _UNAUTHENTICATED_PER_TICK, _RESTART_STEP = 3, 100, 1 << 20

Extension = Callable[[str, bytes, list[Any], float], None]
"""Handles a message about clients. Its arguments: the sender, its instance ID, the message, the time."""


class Observer:
    """A mesh member at the address `own`. `draw` returns the given number of random bytes."""

    def __init__(
        self, acquaintances: Acquaintances, *, own: Endpoint, seeds: Iterable[Endpoint],
        draw: Callable[[int], bytes] = os.urandom,
    ) -> None:  # fmt: skip
        self.name, self.boot = acquaintances.own.name, draw(16)
        self.members = Members(acquaintances)
        self.sessions = Sessions(acquaintances, self.boot, draw=draw, send=self._route)
        self.outgoing: deque[tuple[Endpoint, int, bytes]] = deque(maxlen=1 << 16)
        self.happenings: deque[tuple[str, str]] = deque(maxlen=4096)
        """Changes to display: a name, and what has happened."""
        self.refused: Counter[str] = Counter()
        self.end_reason = ""
        """If not empty, the reason why the observer must exit without announcing that it leaves."""
        self._acquaintances = acquaintances
        self._introductions = Introductions(acquaintances, own=own, seeds=seeds, draw=draw, put=self._put)
        self._prober = Prober(self.members, self._gossip)
        self._extension: Extension | None = None
        self._sources: dict[str, Endpoint] = {}
        """The source of each member's last datagram."""
        self._reply_to: Endpoint | None = None
        self._heard_s: dict[str, float] = {}
        self._shown: dict[str, tuple[bytes, int]] = {}
        self._unprobed: list[str] = []
        self._informant = ""
        """A member that has shown that it knows more than the observer."""
        self._unauthenticated = 0
        self._now_s = self._tick_s = self._awake_s = self._round_s = self._sync_s = 0.0
        address, port = own.packed()
        self._words = Update(self.name, self.boot, 0, State.ALIVE, address=address, port=port)
        self._publish(metadata=pack(Metadata()))

    def extend(self, metadata: Metadata, extension: Extension) -> None:
        """Publish other metadata, and pass the messages about clients on. Call this before the first tick."""
        self._extension = extension
        self._publish(metadata=pack(metadata))

    def send(self, to: str, payload: bytes, now_s: float) -> None:
        """Send an encoded message over TCP, unless the recipient is unknown."""
        if self._acquaintances[to] is not None:
            self.sessions.say(to, payload, kind=FRAME, now_s=now_s)

    def leave(self, now_s: float) -> None:
        """Announce that the observer leaves. Call this several times, because packets can be lost."""
        self._now_s = now_s
        self._publish(state=State.LEFT, fanout=64)

    # Incoming packets

    def hear(self, packet: bytes, source: Endpoint | None, now_s: float) -> None:
        """Handle a UDP datagram, or a TCP frame, whose `source` is None."""
        self._now_s, way = now_s, DATAGRAM if source else FRAME
        try:
            match tuple(packet[:2]):
                case 1, 1 | 2 | 3 | 4:
                    pass  # Gateways send their hello in both packet versions.
                case 1, kind:
                    self._limit_rate()
                    self._hear_unsealed(kind, packet, source, way)
                case 2, _:
                    self._hear_sealed(packet, source, way)
                case _:
                    raise Garbage("a packet has an unknown version")
        except Garbage as error:
            self.refused[str(error)] += 1

    def _limit_rate(self) -> None:
        self._unauthenticated += 1
        if self._unauthenticated > _UNAUTHENTICATED_PER_TICK:
            raise Garbage("too many unauthenticated packets")

    def _hear_unsealed(self, kind: int, packet: bytes, source: Endpoint | None, way: int) -> None:
        if kind == Unsealed.STRANGER and source and self.sessions.greeted(packet[2:]):
            self._introductions.call(source)
        elif kind == Unsealed.TRUST_LIST:
            self._follow(packet[2:])
        elif kind in (Unsealed.INTRODUCTION, Unsealed.ANSWER) and (
            met := self._introductions.hear(packet, source)
        ):
            name, place = met
            self._sources[name] = place
            if kind == Unsealed.ANSWER:
                self._synchronise(name, way)
            self.sessions.greet_again(name, way)

    def _hear_sealed(self, packet: bytes, source: Endpoint | None, way: int) -> None:
        if packet[1] == HELLO:
            self._limit_rate()
            if source and len(packet) > 42 and not self._acquaintances.by_hint(packet[2:10]):
                self._put(source, DATAGRAM, bytes((1, Unsealed.STRANGER)) + packet[10:42])
        # A hello can be replayed, so its source gets the welcome, but is not remembered.
        self._reply_to = source
        try:
            heard = self.sessions.hear(packet, way, self._now_s)
        finally:
            self._reply_to = None
        if heard:
            sender, boot, payload = heard
            if source:
                self._sources[sender], self._heard_s[sender] = source, self._now_s
            self._hear_message(sender, boot, unpack(payload))

    def _hear_message(self, sender: str, boot: bytes, message: Any) -> None:
        trust = self._acquaintances.trust
        match message:
            case [Message.GOSSIP, list(packet), *_]:
                self._hear_gossip(sender, boot, packet)
            case [Message.OFFER_TRUST, int(version), *_]:
                if version < trust.version:
                    self.send(sender, pack([Message.PASS_TRUST, pack(trust)]), self._now_s)
                elif version > trust.version:
                    self.send(sender, pack([Message.OFFER_TRUST, trust.version]), self._now_s)
            case [Message.PASS_TRUST, bytes(trust_list), *_]:
                self._follow(trust_list)
            case [Message.PASS_IDENTITIES, identities, *_]:
                for identity in read(list[bytes], identities):
                    self._acquaintances.meet(identity)
                if self._words.identity != self._acquaintances.encoded:
                    self._publish(incarnation=self._words.incarnation + 1)
            case [int(), *_] if self._extension:
                self._extension(sender, boot, message, self._now_s)
            case [Message.RECALL_RECORDS, *_]:
                # A restarted gateway waits for every member's answer (section 16).
                self.send(sender, pack([Message.RETURN_RECORDS, [], True, SHARDS]), self._now_s)

    def _follow(self, trust_list: bytes) -> None:
        """Adopt a trust list if it succeeds ours, and forget the members that it revokes."""
        known, newer = self._acquaintances, read_trust(trust_list)
        if not known.trust.gives_way_to(newer):
            return
        known.trust = newer
        if not newer.admits(known.own, time.time()):
            self.end_reason = "the identity is revoked, or its authority is retired: issue a new one"
        for name in [member.words.member for member in self.members if not known[member.words.member]]:
            self.members.forget(name)
            del self._shown[name]
            self.happenings.append((name, "revoked"))
        for name in some(self.members.live(), _FANOUT):
            self.send(name, pack([Message.OFFER_TRUST, newer.version]), self._now_s)

    # Membership

    def _hear_gossip(self, sender: str, boot: bytes, packet: list[Any]) -> None:
        named, messages, updates = read(tuple[Bytes16, list[Any], list[Update]], [*packet, [], []])
        if named != boot:
            raise Garbage("a packet names another instance than its session")
        # Accusations go last, because the same packet may introduce their witnesses.
        for update in sorted(updates, key=lambda update: update.accuses):
            self._hear_update(sender, update)
        member = self.members.get(sender)
        if member is None:
            self._informant = sender
        elif member.words.boot != boot or not member.is_live:
            self._gossip(sender, [], [member.claim(self._now_s)])  # The sender will refute this.
        for message in messages:
            self._hear_part(sender, boot, message)

    def _hear_part(self, sender: str, boot: bytes, message: Any) -> None:
        match message:
            case [Part.PING, int(sequence), *_]:
                self._gossip(sender, [[Part.ACK, sequence]])
            case [Part.ACK, int(sequence), *_]:
                self._prober.hear_ack(sender, boot, sequence, self._now_s)
            case [Part.PING_REQUEST, int(sequence), str(target), *_]:
                if target == self.name:
                    self._gossip(sender, [[Part.INDIRECT_ACK, sequence, self.boot]])
                elif target in self.members.live():
                    self._prober.ping(target, self._now_s, (sender, sequence))
                else:
                    self._gossip(sender, [[Part.NACK, sequence]])
            case [Part.INDIRECT_ACK, int(sequence), *_]:
                self._prober.hear_indirect_ack(sequence)
            case [Part.STREAM_PING, int(sequence), *_]:
                silent_ms = int(1000 * (self._now_s - self._heard_s.get(sender, -100.0)))
                self._gossip(sender, [[Part.STREAM_ACK, sequence, min(silent_ms, 65_535)]], way=FRAME)
            case [Part.STATE_REQUEST, int(sequence), *rest]:
                table = [self._words, *(member.claim(self._now_s) for member in self.members)]
                self._gossip(
                    sender, [[Part.STATE_REPLY, sequence]], table, way=FRAME if rest and rest[0] else DATAGRAM
                )
            case [Part.DIGEST_REQUEST, *_]:
                self._gossip(sender, [], [self._words])  # The observer keeps no digest (section 7.4).

    def _hear_update(self, sender: str, claim: Update) -> None:
        known = self.members.get(claim.member)
        if claim.member == self.name:
            self._refute(sender, claim)
        elif member := self.members.hear(claim, self._now_s):
            if known and (known.words.address, known.words.port) != (member.words.address, member.words.port):
                self._sources.pop(claim.member, None)
            self._spread(member)
        elif known and claim.version > known.words.version:
            self._informant = sender

    def _refute(self, sender: str, claim: Update) -> None:
        """Supersede a suspicion, or an earlier instance's entry, with a higher incarnation (section 7.2)."""
        own, key = self._words, self._acquaintances.keys.signing_key
        if own.state == State.LEFT or (claim.version == own.version and not claim.accuses):
            return
        if claim.version == own.version:
            self._publish(incarnation=own.incarnation + 1)
        elif claim.version > own.version and is_signed(key, MEMBERSHIP, claim.own_words(), claim.signature):
            if claim.succeeds == own.boot:
                self.end_reason = "another host uses the same identity: issue one for each"
                return
            above = (claim.incarnation // _RESTART_STEP + 1) * _RESTART_STEP
            self._publish(incarnation=above, succeeds=claim.boot)
        self._gossip(sender, [], [self._words])

    def _publish(self, *, fanout: int = _FANOUT, **changes: Any) -> None:
        """Change the observer's own entry, sign it, and gossip it."""
        words = self._words._replace(identity=self._acquaintances.encoded, **changes)
        self._words = words._replace(signature=self._acquaintances.keys.sign(MEMBERSHIP, words.own_words()))
        for name in some(self.members.live(), fanout):
            self._gossip(name, [], [self._words])

    def _spread(self, member: Member) -> None:
        """Gossip and display a changed entry, and probe the member if it is new or suspected."""
        name = member.words.member
        for other in some([each for each in self.members.live() if each != name], _FANOUT):
            self._gossip(other, [], [member.claim(self._now_s)])
        boot, state = self._shown.get(name, (member.words.boot, len(State)))
        self._shown[name] = member.words.boot, member.state
        if boot != member.words.boot and state <= State.SUSPECT:
            self.happenings.append((name, "restarted"))
        elif state != member.state:
            self.happenings.append((name, State.word(member.state)))
        if member.round_trip_s is None or member.state == State.SUSPECT:
            self._prober.probe(name, self._now_s)

    def _synchronise(self, name: str, way: int = DATAGRAM) -> None:
        """Request a member's whole table, and compare trust lists."""
        self._gossip(name, [[Part.STATE_REQUEST, 0, way == FRAME]], [self._words], way=way)
        offer = pack([Message.OFFER_TRUST, self._acquaintances.trust.version])
        self.sessions.say(name, offer, kind=way, now_s=self._now_s)

    # Outgoing packets

    def _gossip(
        self, to: str, messages: list[Any], updates: Sequence[Update] = (), *, way: int = DATAGRAM
    ) -> None:
        member = self.members.get(to)
        if member and member.state != State.ALIVE:
            # The member needs the accusation to refute it, and a new session if it has restarted.
            updates = updates or [member.claim(self._now_s)]
            self.sessions.greet(to, self._now_s)
        payload = pack([Message.GOSSIP, [self.boot, messages, updates]])
        self.sessions.say(
            to, payload, kind=way if len(payload) <= PAYLOAD_BYTES_MAX else FRAME, now_s=self._now_s
        )

    def _route(self, name: str, way: int, packet: bytes) -> None:
        """Send UDP to the member's last source address, and TCP to the address that it advertises."""
        member, source = self.members.get(name), self._reply_to or self._sources.get(name)
        advertised = Endpoint.of(member.words.address, member.words.port) if member else None
        if place := (source or advertised) if way == DATAGRAM else (advertised or source):
            self._put(place, way, packet)

    def _put(self, place: Endpoint, way: int, packet: bytes) -> None:
        self.outgoing.append((place, way, packet))

    # Timers

    def tick(self, now_s: float) -> None:
        """Run the timers. Call this every TICK_S."""
        if now_s - self._tick_s > _STALL_S:
            # After a stall, a suspect's ack may be waiting unread in the socket.
            self._prober.restart()
            self._awake_s = now_s
        self._now_s = self._tick_s = now_s
        self._unauthenticated = 0
        self._introductions.tick(self.members.live(), now_s)
        if now_s >= self._round_s:
            self._round_s = now_s + _ROUND_S
            self._begin_round()
        for member in self._prober.step(now_s):
            if self._may_testify(member) and self.members.testify(member, now_s):
                self._spread(member)
        for member in self.members:
            if self._is_proven_dead(member):
                self.members.fail(member, now_s)
                self._spread(member)
            elif not member.is_live and now_s - member.since_s >= FORGET_S:
                self.members.forget(member.words.member)

    def _begin_round(self) -> None:
        """Probe the next member, contact a dead one, and from time to time request a member's table."""
        live = self.members.live()
        self._unprobed = [name for name in self._unprobed if name in live] or some(live, len(live))
        if self._unprobed:
            self._prober.probe(self._unprobed.pop(), self._now_s)
        for name in some([each.words.member for each in self.members if each.state == State.FAILED], 1):
            self._gossip(name, [])
        if self._informant or (live and self._now_s >= self._sync_s):
            self._synchronise(self._informant or random.choice(live))
            self._informant, self._sync_s = "", self._now_s + _SYNC_S

    def _may_testify(self, member: Member) -> bool:
        """Silence proves nothing if the member has never answered, or if all others are silent too."""
        others = [name for name in self.members.live(least=State.ALIVE) if name != member.words.member]
        hears_others = any(self._now_s - self._heard_s.get(name, 0.0) < 1.0 for name in others)
        return member.round_trip_s is not None and (hears_others or not others)

    def _is_proven_dead(self, member: Member) -> bool:
        """A suspect is dead after its time to refute. That takes two witnesses, if two are left."""
        if member.state != State.SUSPECT or self._now_s - max(member.since_s, self._awake_s) < _SUSPICION_S:
            return False
        is_alone = self.name in member.witnesses and not self.members.live(least=State.ALIVE)
        return is_alone or len(member.witnesses) >= WITNESSES_MIN
