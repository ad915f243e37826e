"""First contact by address: sends introductions to seeds until they are members, and answers others'.

An introduction is public and can be replayed, so it decides little: it makes a mesh identity known, and says
where to attempt a handshake with a gateway that is not yet a member. The handshake authenticates.

In this module, an attempt is the repeated introduction to one endpoint. An unanswered one is also sent over
TCP, because UDP may be filtered.
"""

from collections.abc import Callable, Iterable
from enum import Enum

import msgspec

from gossipsa.core.mesh.refusals import Refusals, code_of, reason_of
from gossipsa.core.model.effects import SendDatagram, SendFrame
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.token_bucket import TokenBucket
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.status import RefusalStatus
from gossipsa.wire.codec import encode
from gossipsa.wire.introduction import (
    ANSWER,
    INTRODUCTION,
    INTRODUCTION_BYTES,
    NONCE_BYTES,
    Introduction,
    IntroductionError,
    decode_introduction,
    encode_introduction,
    is_endpoint_genuine,
    stranger_notice,
    trust_datagram,
)
from gossipsa.wire.keyring import Keyring, Met
from gossipsa.wire.sessions import Channel

REMEMBERED_MAX = 48
"""How many saved endpoints of members are contacted in addition to the seeds."""

_MS = 1_000_000
_INTERVAL_NS = 100 * _MS
_INTERVAL_MAX_NS = 5_000 * _MS
_CONTACTED_AT_ONCE = 4
_ONCE_ATTEMPTS_MAX = 256
_ONCE_TRIES = 6
_ANSWERS_PER_SECOND = 200
_ANSWERS_BURST = 400
_STREAM_ANSWERS_PER_SECOND = 20
_STREAM_ANSWERS_BURST = 64
"""Lower than for UDP, because each answer needs a TCP connection."""
_HELLOS_PER_SECOND = 500
_HELLOS_BURST = 2_048
"""Each hello costs four Diffie-Hellman operations, and anyone can forge a plausible one."""
_STREAM_HELLOS_PER_SECOND = 50
_STREAM_HELLOS_BURST = 256


class AttemptKind(Enum):
    """Why an endpoint is contacted, which decides for how long."""

    SEED = "seed"
    """A configured seed: contacted unless the gateway that answered there is a live member."""
    REMEMBERED = "remembered"
    """A member's endpoint that the previous instance saved: contacted until this gateway has joined."""
    ONCE = "once"
    """One of the two gateways lacks the other's mesh identity: contacted a few times."""


class _Attempt(msgspec.Struct, kw_only=True):
    endpoint: Endpoint
    kind: AttemptKind
    nonce: bytes
    due_ns: int
    wait_ns: int = _INTERVAL_NS
    tries: int = 0
    answered_by: GatewayName | None = None


class Answered(msgspec.Struct, frozen=True):
    """An answer to one of this gateway's introductions."""

    name: GatewayName
    endpoint: Endpoint
    """The source of the answer or, if it came over TCP, the endpoint that was contacted."""
    kind: AttemptKind
    trust_version: int
    """The version of the answering gateway's trust list."""


class Introductions:
    """Sends and answers introductions, through the outbox.

    Args:
        own: this gateway's mesh endpoint, which is never contacted.
        entropy: returns the given number of unpredictable bytes.
    """

    def __init__(
        self, *, keyring: Keyring, own: Endpoint, entropy: Callable[[int], bytes], outbox: Outbox
    ) -> None:
        self._keyring = keyring
        self._own = own
        self._entropy = entropy
        self._outbox = outbox
        self._attempts: dict[Endpoint, _Attempt] = {}
        self._by_nonce: dict[bytes, _Attempt] = {}
        self._shows_trust = True
        self.refusals = Refusals()
        self._is_stopped = False
        self._own_signature = keyring.sign_endpoint(own)
        self._answers = {
            Channel.DATAGRAM: TokenBucket(per_second=_ANSWERS_PER_SECOND, burst=_ANSWERS_BURST),
            Channel.STREAM: TokenBucket(per_second=_STREAM_ANSWERS_PER_SECOND, burst=_STREAM_ANSWERS_BURST),
        }
        self._hellos = {
            Channel.DATAGRAM: TokenBucket(per_second=_HELLOS_PER_SECOND, burst=_HELLOS_BURST),
            Channel.STREAM: TokenBucket(per_second=_STREAM_HELLOS_PER_SECOND, burst=_STREAM_HELLOS_BURST),
        }

    def move_to(self, own: Endpoint) -> None:
        """Use a new mesh endpoint in introductions."""
        self._own = own
        self.reintroduce()

    def reintroduce(self) -> None:
        """Sign this gateway's endpoint again, after it or the mesh identity has changed."""
        self._own_signature = self._keyring.sign_endpoint(self._own)

    @property
    def is_alone(self) -> bool:
        """True if there is no endpoint to contact other than this gateway's own."""
        return not self._attempts

    def start(self, *, seeds: Iterable[Endpoint], remembered: Iterable[Endpoint], now_ns: int) -> None:
        """Schedule introductions to the seeds and the saved endpoints, a few at a time."""
        wanted = dict.fromkeys(seeds, AttemptKind.SEED)
        for endpoint in list(remembered)[:REMEMBERED_MAX]:
            wanted.setdefault(endpoint, AttemptKind.REMEMBERED)
        for index, (endpoint, kind) in enumerate(wanted.items()):
            self._add(endpoint, kind, now_ns + index // _CONTACTED_AT_ONCE * _INTERVAL_NS)

    def set_seeds(self, seeds: Iterable[Endpoint], *, now_ns: int) -> None:
        """Replace the seeds. Unchanged seeds keep their retry interval; new ones are contacted at once."""
        if self._is_stopped:
            return
        wanted = dict.fromkeys(seeds)
        for attempt in tuple(self._attempts.values()):
            if attempt.endpoint in wanted:
                attempt.kind = AttemptKind.SEED
            elif attempt.kind is AttemptKind.SEED:
                self._end(attempt)
        for index, endpoint in enumerate([seed for seed in wanted if seed not in self._attempts]):
            self._add(endpoint, AttemptKind.SEED, now_ns + index // _CONTACTED_AT_ONCE * _INTERVAL_NS)

    def stop(self) -> None:
        """Stop contacting other gateways, for good."""
        self._is_stopped = True
        self._attempts.clear()
        self._by_nonce.clear()

    def introduce(self, endpoint: Endpoint, *, now_ns: int) -> None:
        """Start introducing this gateway to an endpoint, unless that is already in progress."""
        once = sum(attempt.kind is AttemptKind.ONCE for attempt in self._attempts.values())
        if endpoint not in self._attempts and once < _ONCE_ATTEMPTS_MAX:
            self._add(endpoint, AttemptKind.ONCE, now_ns)

    def acquainted(self, endpoint: Endpoint) -> None:
        """End a one-off attempt at an endpoint from which an authenticated packet has arrived."""
        attempt = self._attempts.get(endpoint) if self._attempts else None
        if attempt is not None and attempt.kind is AttemptKind.ONCE:
            self._end(attempt)

    def tick(self, *, joined: bool, is_live: Callable[[GatewayName], bool], now_ns: int) -> None:
        """Send the introductions that are due, and end the attempts that are no longer needed."""
        for attempt in tuple(self._attempts.values()):
            if attempt.kind is AttemptKind.REMEMBERED and joined:
                self._end(attempt)
            elif attempt.kind is AttemptKind.SEED and attempt.answered_by and is_live(attempt.answered_by):
                # Give all live seeds the same deadline, so that one tick checks them all.
                attempt.due_ns, attempt.wait_ns = now_ns + _INTERVAL_MAX_NS, _INTERVAL_NS
            elif now_ns >= attempt.due_ns:
                if attempt.kind is AttemptKind.ONCE and attempt.tries >= _ONCE_TRIES:
                    self._end(attempt)
                else:
                    self._say(attempt, now_ns)

    def next_deadline_ns(self) -> int | None:
        return min([attempt.due_ns for attempt in self._attempts.values()], default=None)

    def hear_introduction(
        self, data: bytes, source: Endpoint | None, *, now_ns: int
    ) -> tuple[Met, Endpoint] | None:
        """Handle and answer another gateway's introduction.

        Args:
            source: the source of the UDP packet; None if the introduction came over TCP.

        Returns:
            The gateway and the endpoint to which the answer went; None if the introduction was dropped.

        Raises:
            IntroductionError: the introduction is malformed, or its endpoint's signature is wrong.
        """
        introduction = decode_introduction(data)
        channel = Channel.STREAM if source is None else Channel.DATAGRAM
        if not self._answers[channel].take(1, now_ns):
            whence = "a TCP connection" if source is None else str(source)
            self._outbox.report("introduction-dropped", detail=f"rate limit exceeded, from {whence}")
            return None
        met = self._keyring.meet(introduction.identity)
        if met is None:
            return None
        if source is None and not is_endpoint_genuine(met.identity, introduction):
            raise IntroductionError("the introduction is not signed by the gateway that it names")
        there = introduction.endpoint if source is None else source
        self._note(met, there, met.refusal, refuses_us=False, now_ns=now_ns)
        # The sender's newer trust list may end the refusal.
        refusal = code_of(met.refusal) if introduction.trust_version <= self._keyring.trust.version else 0
        # Answer even if the sender's authority is unknown here, since the sender may have a newer trust list
        # to pass on. Send only one packet in reply: the trust list or the answer, in turns.
        if not (self._shows_trust and self._pass_trust(met, introduction, there, channel)):
            self._send(ANSWER, introduction.nonce, there, channel, refusal=refusal)
        self._shows_trust = not self._shows_trust
        return met, there

    def hear_answer(self, data: bytes, source: Endpoint | None, *, now_ns: int) -> Answered | None:
        """Handle the answer to an introduction. Returns None unless it is from another, trusted gateway.

        Args:
            source: the source of the UDP packet; None if the answer came over TCP.

        Raises:
            IntroductionError: the answer is malformed or unsolicited.
        """
        introduction = decode_introduction(data)
        attempt = self._by_nonce.get(introduction.nonce)
        if attempt is None:
            raise IntroductionError("unsolicited answer")
        met = self._keyring.meet(introduction.identity, is_seed=attempt.kind is AttemptKind.SEED)
        if met is None:
            return None
        self._note(met, attempt.endpoint, met.refusal, refuses_us=False, now_ns=now_ns)
        self._note(met, attempt.endpoint, reason_of(introduction.refusal), refuses_us=True, now_ns=now_ns)
        if self._is_own(met):
            # All gateways may share one seed list, so a seed can be this gateway itself.
            self._end(attempt)
            return None
        there = attempt.endpoint if source is None else source
        self._pass_trust(met, introduction, there, Channel.STREAM if source is None else Channel.DATAGRAM)
        if not met.is_admitted:
            return None
        attempt.answered_by = met.identity.name
        attempt.due_ns = max(attempt.due_ns, now_ns + _INTERVAL_NS)
        if attempt.kind is not AttemptKind.SEED:
            self._end(attempt)
        return Answered(met.identity.name, there, attempt.kind, introduction.trust_version)

    def _is_own(self, met: Met) -> bool:
        return met.identity.name == self._keyring.name and met.identity.has_keys_of(self._keyring.own)

    def _note(self, met: Met, there: Endpoint, reason: str, *, refuses_us: bool, now_ns: int) -> None:
        if not self._is_own(met):
            name = met.identity.name
            outcome = RefusalStatus(gateway=name, address=str(there), reason=reason, refuses_us=refuses_us)
            self.refusals.note(outcome, now_ns=now_ns)

    def admits_hello(self, channel: Channel, *, now_ns: int) -> bool:
        """Return True if the rate limit allows another handshake hello to be processed."""
        return bool(self._hellos[channel].take(1, now_ns))

    def answer_stranger(self, hello: bytes, source: Endpoint, *, now_ns: int) -> None:
        """Answer the hello of an unknown gateway with a notice that asks it to introduce itself.

        Raises:
            IntroductionError: `hello` is not a handshake hello.
        """
        notice = stranger_notice(hello)
        if self._answers[Channel.DATAGRAM].take(1, now_ns):
            self._outbox.do(SendDatagram(destination=source, data=notice))

    def _pass_trust(
        self, met: Met, introduction: Introduction, destination: Endpoint, channel: Channel
    ) -> bool:
        """Send the trust list to a gateway that has an older one, and may need ours to open a session.

        Returns:
            True if the list was sent. A list that is longer than an introduction is not: the gateway must get
                it over a session, or from the operator.
        """
        trust = self._keyring.trust
        if introduction.trust_version < trust.version and trust.has_known(met.identity.authority):
            data = trust_datagram(encode(trust))
            if len(data) <= INTRODUCTION_BYTES:
                self._put(data, destination, channel)
                return True
        return False

    def _say(self, attempt: _Attempt, now_ns: int) -> None:
        attempt.due_ns = now_ns + attempt.wait_ns
        attempt.wait_ns = min(2 * attempt.wait_ns, _INTERVAL_MAX_NS)
        attempt.tries += 1
        self._send(INTRODUCTION, attempt.nonce, attempt.endpoint, Channel.DATAGRAM)
        if attempt.tries > 1:
            self._send(INTRODUCTION, attempt.nonce, attempt.endpoint, Channel.STREAM)

    def _send(
        self, kind: int, nonce: bytes, destination: Endpoint, channel: Channel, *, refusal: int = 0
    ) -> None:
        introduction = Introduction(
            nonce=nonce,
            trust_version=self._keyring.trust.version,
            identity=self._keyring.identity,
            endpoint=self._own,
            signature=self._own_signature,
            refusal=refusal,
        )
        self._put(encode_introduction(kind, introduction), destination, channel)

    def _put(self, data: bytes, destination: Endpoint, channel: Channel) -> None:
        if channel is Channel.DATAGRAM:
            self._outbox.do(SendDatagram(destination=destination, data=data))
        else:
            self._outbox.do(SendFrame(to=None, destination=destination, data=data))

    def _add(self, endpoint: Endpoint, kind: AttemptKind, due_ns: int) -> None:
        if endpoint == self._own:
            return
        attempt = _Attempt(endpoint=endpoint, kind=kind, nonce=self._entropy(NONCE_BYTES), due_ns=due_ns)
        self._attempts[endpoint] = attempt
        self._by_nonce[attempt.nonce] = attempt

    def _end(self, attempt: _Attempt) -> None:
        del self._attempts[attempt.endpoint]
        del self._by_nonce[attempt.nonce]
