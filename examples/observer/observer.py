"""The logic of a mesh member: it handles packets and timers, and does no IO."""

import os
import random
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable
from math import ceil, log2
from typing import Any

from examples.observer.form import Form, Garbage, array, blob, fields, flag, number, pack, text, unpack
from examples.observer.identity import MEMBERSHIP, Acquaintances, is_signed
from examples.observer.introductions import Endpoint, Introductions
from examples.observer.kinds import Message, Part, State, Unsealed
from examples.observer.members import WITNESSES_MIN, Digest, Members, Update, read_update
from examples.observer.probing import Prober
from examples.observer.sessions import DATAGRAM, FRAME, Sessions

PAYLOAD_BYTES_MAX = 1_330
TICK_S = 0.05
_STALL_S = 0.3
_ROUND_S = 0.5
_SUSPICION_S = 1.0
_COMPARE_S = 10.0
_RESTART_STEP = 1 << 20
_SHARDS = 256
_METADATA = pack([1, 0, []])
"""Protocol version, capacity, addresses of the IKE daemon."""

_sequence = number((1 << 32) - 1)
_PACKET = fields(blob(16), array(lambda each: each, 256), array(read_update, 8192), defaults=([], []))
_VERSION = fields(number(), blob(4), number(1 << 62), number(State.LEFT))
_MESSAGES: dict[int, Form] = {
    Part.PING: fields(_sequence, flag, defaults=(False,)),
    Part.ACK: fields(_sequence),
    Part.PING_REQUEST: fields(_sequence, text()),
    Part.INDIRECT_ACK: fields(_sequence, blob(16)),
    Part.STATE_REQUEST: fields(_sequence, flag, defaults=(False,)),
    Part.STREAM_PING: fields(_sequence),
    Part.DIGEST_REQUEST: fields(_sequence, blob(256)),
    Part.DIGEST_REPLY: fields(_sequence, array(number(31), 32), array(_VERSION, 8192), defaults=([], [])),
    Part.FETCH: fields(array(number(), 8192)),
}

type Extension = Callable[[str, bytes, list[Any], float], None]
"""Handles a message about clients. Its arguments: the sender, its instance ID, the message, the time."""


class Allowance:
    """A token bucket that holds one second's worth of tokens."""

    def __init__(self, per_second: float) -> None:
        self._per_second = self._left = per_second
        self._at_s = 0.0

    def take(self, now_s: float) -> bool:
        """Take a token. Returns False if the bucket is empty."""
        self._left = min(self._per_second, self._left + (now_s - self._at_s) * self._per_second)
        self._at_s = now_s
        is_left = self._left >= 1
        self._left -= is_left
        return is_left


class Observer:
    """A mesh member. It queues packets in `outgoing`, and membership changes in `happenings`.

    Args:
        own: the address at which the gateways reach the observer.
        seeds: the addresses of some gateways.
        draw: returns the given number of random bytes.
    """

    def __init__(
        self, acquaintances: Acquaintances, *, own: Endpoint, seeds: Iterable[Endpoint],
        draw: Callable[[int], bytes] = os.urandom,
    ) -> None:  # fmt: skip
        self.name = acquaintances.own.name
        self.members = Members(acquaintances)
        self.outgoing: deque[tuple[Endpoint, int, bytes]] = deque(maxlen=4096)
        self.happenings: deque[tuple[str, str]] = deque(maxlen=4096)
        self.refused: Counter[str] = Counter()
        self.end_reason = ""
        """If not empty, the reason why the observer must exit without announcing that it leaves."""
        self._acquaintances = acquaintances
        self._extension: Extension | None = None
        self._own = own
        self.boot = draw(16)
        self._sessions = Sessions(acquaintances, self.boot, draw=draw, send=self._send)
        self._places: dict[str, Endpoint] = {}
        self._source: Endpoint | None = None
        """The source of the datagram that is being handled."""
        self._introductions = Introductions(acquaintances, own=own, seeds=seeds, draw=draw, put=self._put)
        self._prober = Prober(self.members, lambda to, messages, now_s: self._say(to, messages, now_s=now_s))
        self._news: dict[str, int] = {}
        self._turn: list[str] = []
        self._heard_s: dict[str, float] = {}
        self._told: dict[str, tuple[bytes, int]] = {}
        self._round_s = self._compare_s = self._tick_s = self._awake_s = 0.0
        self._hellos, self._strangers = Allowance(200), Allowance(200)
        self._updates, self._answers = Allowance(2_000), Allowance(4)
        address, port = own.packed()
        self._words = Update(
            self.name, self.boot, 0, State.ALIVE, [], 0, address, port,
            metadata=_METADATA, identity=acquaintances.encoded,
        )  # fmt: skip
        self._say_of_ourselves()

    def extend(self, metadata: object, extension: Extension) -> None:
        """Publish other metadata, and pass the messages about clients on. Call this before the first tick."""
        self._extension = extension
        self._say_of_ourselves(metadata=pack(metadata))

    def send(self, to: str, payload: bytes, now_s: float) -> None:
        """Send an encoded message over TCP, unless the recipient is unknown."""
        if self._acquaintances[to] is not None and to != self.name:
            self._sessions.say(to, payload, kind=FRAME, now_s=now_s)

    def may_send_long_frames(self, head: bytes) -> bool:
        """Whether a frame's header names a session. Only members may send frames longer than a datagram."""
        return head[:2] == bytes((2, FRAME)) and self._sessions.has(head[2:10])

    # Incoming packets

    def hear(self, packet: bytes, source: Endpoint | None, now_s: float) -> None:
        """Handle a UDP datagram, or a TCP frame, whose `source` is None."""
        try:
            self._hear(packet, source, now_s)
        except Garbage as error:
            self.refused[str(error)] += 1

    def _hear(self, packet: bytes, source: Endpoint | None, now_s: float) -> None:
        if len(packet) < 2:
            raise Garbage("nothing")
        match packet[0], packet[1]:
            case 1, 1 | 2 | 3 | 4:
                pass  # Gateways send their hello in both packet versions. Only version 2 is handled.
            case 1, (5 | 6 | 7 | 8) as kind:
                self._take(self._strangers, now_s)
                self._hear_unsealed(kind, packet, source, now_s)
            case 2, kind:
                if kind == 1:
                    self._take(self._hellos, now_s)
                    self._answer_stranger(packet, source)
                self._source = source
                try:
                    heard = self._sessions.hear(packet, DATAGRAM if source else FRAME, now_s)
                finally:
                    self._source = None
                if heard is not None:
                    if source is not None:
                        self._places[heard[0]] = source
                    self._hear_message(*heard, now_s)
            case _:
                raise Garbage("of another version")

    @staticmethod
    def _take(allowance: Allowance, now_s: float) -> None:
        if not allowance.take(now_s):
            raise Garbage("too much at once")

    def _answer_stranger(self, hello: bytes, source: Endpoint | None) -> None:
        if self._acquaintances.by_hint(hello[2:10]) is None and source and len(hello) > 42:
            self._put(source, DATAGRAM, bytes((1, Unsealed.STRANGER)) + hello[10:42])

    def _hear_unsealed(self, kind: int, packet: bytes, source: Endpoint | None, now_s: float) -> None:
        if kind == Unsealed.STRANGER and source and self._sessions.greeted(packet[2:]):
            self._introductions.call(source)
        elif kind == Unsealed.TRUST_LIST:
            self._follow(packet[2:], now_s)
        elif kind in (Unsealed.INTRODUCTION, Unsealed.ANSWER):
            met = self._introductions.hear(packet, source)
            if met is None:
                return
            self._places[met.name] = met.place
            if met.is_seed:
                self._offer_trust(met.name, now_s, kind=met.way)
                request = [Part.STATE_REQUEST, 0, met.way == FRAME]
                self._say(met.name, [request], [self._words], now_s=now_s, kind=met.way)
            self._sessions.greet_again(met.name, met.way)

    def _hear_message(self, sender: str, boot: bytes, payload: bytes, now_s: float) -> None:
        match unpack(payload):
            case [Message.GOSSIP, packet, *_]:
                said_boot, messages, updates = _PACKET(packet)
                if said_boot != boot:
                    raise Garbage("of another boot than its session")
                # Accusations go last, because the same packet may introduce their witnesses.
                for update in sorted(updates, key=lambda update: bool(update.evidence)):
                    self._take(self._updates, now_s)
                    self._hear_update(sender, update, now_s)
                self._note(sender, boot, now_s)
                for message in messages:
                    self._hear_gossip(sender, boot, message, now_s)
            case [Message.RECALL_RECORDS, *_] if self._extension is None:
                # A restarted gateway waits for every member's answer, so send an empty one.
                said = [Message.RETURN_RECORDS, [], True, _SHARDS]
                self._sessions.say(sender, pack(said), kind=FRAME, now_s=now_s)
            case [Message.OFFER_TRUST, int(version), *_]:
                own = self._acquaintances.trust.version
                if version != own:
                    passed = [Message.PASS_TRUST, self._acquaintances.encoded_trust]
                    said = passed if version < own else [Message.OFFER_TRUST, own]
                    self._sessions.say(sender, pack(said), kind=FRAME, now_s=now_s)
            case [Message.PASS_TRUST, bytes(trust_list), *_]:
                self._follow(trust_list, now_s)
            case [Message.PASS_IDENTITIES, identities, *_]:
                for identity in array(blob(0, 512), 64)(identities):
                    if self._acquaintances.renew(identity):
                        self._say_of_ourselves(incarnation=self._words.incarnation + 1, identity=identity)
            case [int(), *_] as other:
                # Replication, takeover or a later version's message. A mere member ignores it.
                if self._extension is not None:
                    self._extension(sender, boot, other, now_s)
            case _:
                raise Garbage("no message")

    def _follow(self, trust_list: bytes, now_s: float) -> None:
        before = self._acquaintances.trust
        gone = self._acquaintances.follow(trust_list)
        if self._acquaintances.trust is before:
            return
        if not self._acquaintances.trust.admits(self._acquaintances.own, time.time()):
            self.end_reason = "the identity is revoked, or its authority is trusted no more: issue a new one"
        live = self.members.live()
        for name in random.sample(live, min(3, len(live))):
            self._offer_trust(name, now_s)
        for name in gone:
            self.members.forget(name)
            self._told.pop(name, None)
            self._sessions.forget(name)
            self.happenings.append((name, "revoked"))

    def _offer_trust(self, name: str, now_s: float, *, kind: int = DATAGRAM) -> None:
        """Announce our trust list version. The peer then requests our list, or sends its newer one."""
        offer = pack([Message.OFFER_TRUST, self._acquaintances.trust.version])
        self._sessions.say(name, offer, kind=kind, now_s=now_s)

    def _note(self, sender: str, boot: bytes, now_s: float) -> None:
        """Record that the sender is alive. If our table disagrees, send it the entry so that it refutes."""
        self._heard_s[sender] = now_s
        member = self.members.get(sender)
        if member is None:
            self._compare(sender, now_s)
        elif member.words.boot != boot or not member.is_live:
            self._say(sender, [], [member.claim(now_s)], now_s=now_s)

    def _hear_gossip(self, sender: str, boot: bytes, message: Any, now_s: float) -> None:
        if type(message) is not list or not message or type(message[0]) is not int:
            raise Garbage("no message")
        kind = message[0]
        form = _MESSAGES.get(kind)
        if form is None:
            return
        match kind, form(message[1:]):
            case Part.PING, [sequence, _]:
                # The network coordinate is optional, and the observer has none.
                self._say(sender, [[Part.ACK, sequence]], now_s=now_s)
            case Part.ACK, [sequence]:
                self._hear_ack(sender, boot, sequence, now_s)
            case Part.PING_REQUEST, [sequence, target]:
                if target == self.name:
                    self._say(sender, [[Part.INDIRECT_ACK, sequence, self.boot]], now_s=now_s)
                else:
                    self._prober.run_errand(sender, sequence, target, now_s)
            case Part.INDIRECT_ACK, [sequence, _]:
                self._prober.hear_indirect_ack(sequence)
            case Part.STATE_REQUEST, [sequence, over_stream]:
                claims = [self._words, *(member.claim(now_s) for member in self.members)]
                self._tell(sender, [[Part.STATE_REPLY, sequence]], claims, now_s, over_stream=over_stream)
            case Part.STREAM_PING, [sequence]:
                silent_ms = int(1000 * (now_s - self._heard_s.get(sender, -100.0)))
                said = [Part.STREAM_ACK, sequence, min(silent_ms, 65_535)]
                self._say(sender, [said], now_s=now_s, kind=FRAME)
            case Part.DIGEST_REQUEST, [sequence, fingerprints]:
                digest = self._digest(now_s)
                buckets = digest.differing(fingerprints)
                reply = [Part.DIGEST_REPLY, sequence, buckets, digest.versions(buckets)]
                self._tell(sender, [reply], [self._words] if buckets else [], now_s)
            case Part.DIGEST_REPLY, [_, buckets, versions]:
                lacking, wanted = self._digest(now_s).compare(buckets, versions)
                self._tell(
                    sender, [[Part.FETCH, wanted]] if wanted else [], self._claims(lacking, now_s), now_s
                )
            case Part.FETCH, [tags]:
                names = self._digest(now_s).names
                self._tell(
                    sender, [], self._claims([names[tag] for tag in tags if tag in names], now_s), now_s
                )

    def _hear_ack(self, sender: str, boot: bytes, sequence: int, now_s: float) -> None:
        """Handle an ack, and notify the members that suspect its sender."""
        member = self._prober.hear_ack(sender, boot, sequence, now_s)
        if member is not None:
            for witness in member.witnesses:
                if witness != self.name:
                    self._say(witness, [[Part.HEARD, sender, boot, member.words.incarnation]], now_s=now_s)

    # Membership updates

    def _hear_update(self, sender: str, claim: Update, now_s: float) -> None:
        if claim.member == self.name:
            self._hear_of_ourselves(sender, claim, now_s)
            return
        known = self.members.get(claim.member)
        if known and not claim.is_complete and (claim.incarnation, claim.boot) > known.version:
            tag = next(iter(Digest([claim]).names))
            self._say(sender, [[Part.FETCH, [tag]]], now_s=now_s)
        elif self.members.hear(claim, now_s):
            if claim.address and known and known.words[6:8] != (claim.address, claim.port):
                self._places.pop(claim.member, None)
            self._spread(claim.member, now_s)

    def _hear_of_ourselves(self, sender: str, claim: Update, now_s: float) -> None:
        """Refute a suspicion, or an entry of an earlier instance, by signing a higher incarnation."""
        own = self._words
        version = (claim.incarnation, claim.boot)
        if own.state == State.LEFT or (version == (own.incarnation, own.boot) and not claim.accuses):
            return
        if version >= (own.incarnation, own.boot):
            if not self._answers.take(now_s):
                return
            if claim.boot == own.boot:
                self._say_of_ourselves(incarnation=own.incarnation + 1)
            elif claim.succeeds == own.boot:
                # Another host uses this mesh identity and has superseded this instance.
                self.end_reason = "another host uses the same identity: issue one for each"
                return
            elif claim.is_complete:
                words = claim if claim.state == State.LEFT else claim._replace(state=State.ALIVE)
                key = self._acquaintances.keys.signing_key
                if not is_signed(key, MEMBERSHIP, words.own_words(), claim.signature):
                    raise Garbage("words that we did not sign")
                above = (claim.incarnation // _RESTART_STEP + 1) * _RESTART_STEP
                self._say_of_ourselves(incarnation=above, succeeds=claim.boot)
        self._say(sender, [], [self._words], now_s=now_s)

    def _say_of_ourselves(self, **changes: Any) -> None:
        """Change our own membership entry, sign it, and queue it for gossip."""
        words = self._words._replace(**changes)
        signature = self._acquaintances.keys.sign(MEMBERSHIP, words.own_words())
        self._words = words._replace(signature=signature)
        self._news[self.name] = self._passes()

    def _spread(self, name: str, now_s: float) -> None:
        """Display a member's change, queue it for gossip, and probe the member if it is new or suspected."""
        self._news[name] = self._passes()
        member = self.members.get(name)
        if member is None:
            return
        boot, state = self._told.get(name, (b"", -1))
        self._told[name] = member.words.boot, member.state
        if boot not in (b"", member.words.boot) and state <= State.SUSPECT:
            self.happenings.append((name, "restarted"))
        elif state != member.state:
            self.happenings.append((name, State.word(member.state)))
        is_untested = member.is_live and member.round_trip_s is None
        if is_untested or (member.state == State.SUSPECT and self.name not in member.witnesses):
            self._prober.probe(name, now_s)

    def _passes(self) -> int:
        """How many times each update is gossiped."""
        return 2 * ceil(log2(len(self.members.live()) + 2))

    def _claims(self, names: Iterable[str], now_s: float) -> list[Update]:
        found = [self.members.get(name) for name in names]
        own = [self._words] if self.name in names else []
        return own + [member.claim(now_s) for member in found if member is not None]

    def _digest(self, now_s: float) -> Digest:
        return Digest([self._words, *(member.claim(now_s) for member in self.members)])

    # Outgoing packets

    def _put(self, place: Endpoint, way: int, packet: bytes) -> None:
        self.outgoing.append((place, way, packet))

    def _send(self, name: str, way: int, packet: bytes) -> None:
        """Send UDP to the member's last source address, and TCP to the address that it advertises."""
        member, heard_at = self.members.get(name), self._places.get(name)
        said = Endpoint.of(member.words.address, member.words.port) if member else None
        place = (self._source or heard_at or said) if way == DATAGRAM else (said or heard_at)
        if place is not None:
            self._put(place, way, packet)

    def _say(
        self,
        to: str,
        messages: list[Any],
        updates: Iterable[Update] = (),
        *,
        now_s: float,
        kind: int = DATAGRAM,
    ) -> None:
        """Send a packet with piggybacked updates. An accused member also gets the accusation."""
        member = self.members.get(to)
        told = list(updates)
        if member is not None and member.state in (State.SUSPECT, State.FAILED) and not told:
            told.append(member.claim(now_s, is_complete=False))
        said = [Message.GOSSIP, [self.boot, messages, told]]
        room = PAYLOAD_BYTES_MAX - len(pack(said))
        for name in sorted(self._news, key=self._news.__getitem__, reverse=True):
            known = self.members.get(name)
            claim = known.claim(now_s, is_complete=False) if known else self._words
            if known is None and name != self.name:
                del self._news[name]
            elif name != to and claim not in told and len(pack(claim)) <= room:
                told.append(claim)
                room -= len(pack(claim))
                self._news[name] -= 1
                if self._news[name] <= 0:
                    del self._news[name]
        if messages or told:
            self._sessions.say(to, pack(said), kind=kind, now_s=now_s)

    def _tell(
        self, to: str, messages: list[Any], claims: list[Update], now_s: float, *, over_stream: bool = False
    ) -> None:
        """Send messages without piggybacking, over TCP if they do not fit a datagram."""
        if messages or claims:
            payload = pack([Message.GOSSIP, [self.boot, messages, claims]])
            kind = FRAME if over_stream or len(payload) > PAYLOAD_BYTES_MAX else DATAGRAM
            self._sessions.say(to, payload, kind=kind, now_s=now_s)

    def _compare(self, name: str, now_s: float) -> None:
        fingerprints = self._digest(now_s).fingerprints()
        self._tell(name, [[Part.DIGEST_REQUEST, 0, fingerprints]], [self._words], now_s)

    def leave(self, now_s: float) -> None:
        """Announce that the observer leaves. Call this several times, because packets can be lost."""
        if self._words.state != State.LEFT:
            self._say_of_ourselves(state=State.LEFT)
        for name in self.members.live()[:64]:
            self._say(name, [], [self._words], now_s=now_s)

    # Timers

    def tick(self, now_s: float) -> None:
        """Run the timers. Call this every TICK_S."""
        late_s, self._tick_s = now_s - self._tick_s, now_s
        if late_s > _STALL_S:
            # After a stall, a suspect's ack may be waiting unread in the socket.
            self._prober.restart()
            self._awake_s = now_s
        self._introductions.tick(self._is_live, now_s)
        if now_s >= self._round_s:
            self._round_s = now_s + _ROUND_S
            self._begin_round(now_s)
        for member in self._prober.step(now_s):
            # Silence proves nothing if this member never answered, or if all others are silent too.
            name = member.words.member
            may_testify = member.round_trip_s is not None and self._hears_others(name, now_s)
            if may_testify and self.members.testify(member, now_s):
                self._spread(name, now_s)
        self._pass_verdicts(now_s)
        if self._news:
            live = self.members.live()
            for name in random.sample(live, min(3, len(live))):
                self._say(name, [], now_s=now_s)

    def _is_live(self, name: str) -> bool:
        member = self.members.get(name)
        return member is not None and member.is_live

    def _hears_others(self, but: str, now_s: float) -> bool:
        """True if a member other than `but` was heard within a second, or no other is alive."""
        others = [name for name in self.members.live(least=State.ALIVE) if name != but]
        return not others or any(now_s - self._heard_s.get(name, 0.0) < 1.0 for name in others)

    def _begin_round(self, now_s: float) -> None:
        """Probe the next member, contact one dead member, and periodically compare member tables."""
        self.members.forget_old(now_s)
        live = self.members.live()
        self._turn = [name for name in self._turn if name in live] or random.sample(live, len(live))
        if self._turn:
            self._prober.probe(self._turn.pop(), now_s)
        failed = [member.words.member for member in self.members if member.state == State.FAILED]
        if failed:
            self._say(random.choice(failed), [], now_s=now_s)
        if live and now_s >= self._compare_s:
            self._compare_s = now_s + _COMPARE_S * (0.5 + random.random())
            self._compare(random.choice(live), now_s)
            self._offer_trust(random.choice(live), now_s)

    def _pass_verdicts(self, now_s: float) -> None:
        """Declare overdue suspects dead. That needs two witnesses, unless no other member is alive."""
        is_alone = not self.members.live(least=State.ALIVE)
        for member in self.members:
            waited_s = now_s - max(member.since_s, self._awake_s)
            is_due = member.state == State.SUSPECT and waited_s >= _SUSPICION_S
            is_proven = len(member.witnesses) >= WITNESSES_MIN or (is_alone and self.name in member.witnesses)
            if is_due and is_proven:
                self.members.fail(member, now_s)
                self._spread(member.words.member, now_s)
