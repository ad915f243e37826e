"""Anti-entropy: members compare their member tables to recover updates that gossip missed.

Members are assigned to buckets by a hash of their names. A bucket's fingerprint is the sum of the hashes of
its entries, so a change costs one hash whatever the mesh size, and one small packet shows that two tables are
equal. For buckets that differ, the peer lists its versions. Only missing or outdated updates are then
transferred. The hashes are unkeyed: a member's data needs its own signature, so by crafting a collision a
member could only hide its own updates.

Comparisons run soon after a change and back off while nothing changes (`ExchangeBeat`). Requests count
against the sender's rate limit. A sender whose request is refused asks another member.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from hashlib import blake2b

import msgspec

from gossipsa.core.swim.messages import (
    BOOT_TAG_BYTES,
    DIGEST_BUCKETS,
    FINGERPRINT_BYTES,
    DigestReply,
    DigestRequest,
    Fetch,
    MemberState,
    StateRequest,
    Update,
    Version,
)
from gossipsa.core.swim.outputs import UpdatesRefused
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.core.swim.targets import RandomSource
from gossipsa.core.swim.token_bucket import TokenBucket
from gossipsa.identifiers import BootId, GatewayName
lazy from gossipsa.core.swim.node import Node

DECLARATIONS_MAX = 32
"""Maximum number of declarations per comparison about members that the other side considers alive. Each such
declaration makes its receivers probe the member, which then has to refute it."""

_MASK = (1 << (8 * FINGERPRINT_BYTES)) - 1


class _Entry(msgspec.Struct, frozen=True):
    name: GatewayName
    version: Version
    fingerprint: int


class TableDigest:
    """The versions of all members, including the local one, grouped into buckets."""

    def __init__(self) -> None:
        self._buckets: list[dict[int, _Entry]] = [{} for _ in range(DIGEST_BUCKETS)]
        self._sums = [0] * DIGEST_BUCKETS

    def set(self, name: GatewayName, boot: BootId, incarnation: int, state: MemberState) -> None:
        """Record a member's current version. SUSPECT counts as ALIVE, because suspicions are transient."""
        tag = tag_of(name)
        settled = MemberState.ALIVE if state.live else state
        version = Version(tag=tag, boot=boot[:BOOT_TAG_BYTES], incarnation=incarnation, state=settled)
        known = self._buckets[tag % DIGEST_BUCKETS].get(tag)
        if known is not None and known.version == version:
            return
        self.discard(name)
        fingerprint = _fingerprint(tag, boot, incarnation, settled)
        self._buckets[tag % DIGEST_BUCKETS][tag] = _Entry(name, version, fingerprint)
        self._add(tag, fingerprint)

    def discard(self, name: GatewayName) -> None:
        tag = tag_of(name)
        entry = self._buckets[tag % DIGEST_BUCKETS].pop(tag, None)
        if entry is not None:
            self._add(tag, -entry.fingerprint)

    def fingerprints(self) -> bytes:
        """Return the fingerprints of all buckets, concatenated, FINGERPRINT_BYTES each."""
        return b"".join(total.to_bytes(FINGERPRINT_BYTES, "big") for total in self._sums)

    def differing(self, theirs: bytes) -> tuple[int, ...]:
        """Return the buckets whose fingerprints in `theirs` differ from ours."""
        ours = self.fingerprints()
        return tuple(
            bucket for bucket in range(DIGEST_BUCKETS) if _part(ours, bucket) != _part(theirs, bucket)
        )

    def versions(self, buckets: Iterable[int]) -> tuple[Version, ...]:
        """All versions in these buckets."""
        return tuple(entry.version for bucket in buckets for entry in self._buckets[bucket].values())

    def names(self, tags: Iterable[int]) -> tuple[GatewayName, ...]:
        """Return the names for these tags, skipping unknown tags."""
        found = (self._buckets[tag % DIGEST_BUCKETS].get(tag) for tag in tags)
        return tuple(entry.name for entry in found if entry is not None)

    def compare(
        self,
        buckets: Sequence[int],
        theirs: Sequence[Version],
        *,
        about_us: Callable[[GatewayName], bool],
    ) -> Difference:
        """Work out what to send and what to request, given all of a peer's versions in `buckets`.

        Args:
            about_us: returns True for our own name. Verdicts about us are always requested.
        """
        difference = Difference()
        seen: set[int] = set()
        for version in theirs:
            seen.add(version.tag)
            entry = self._buckets[version.tag % DIGEST_BUCKETS].get(version.tag)
            if entry is None:
                difference.wanted.append(version.tag)
            elif entry.version != version:
                _weigh(entry, version, difference, about_us=about_us(entry.name))
        for bucket in set(buckets):
            difference.lacking += [
                entry.name for tag, entry in self._buckets[bucket].items() if tag not in seen
            ]
        return difference

    def _add(self, tag: int, fingerprint: int) -> None:
        bucket = tag % DIGEST_BUCKETS
        self._sums[bucket] = (self._sums[bucket] + fingerprint) & _MASK


class Difference(msgspec.Struct):
    """The result of comparing our member table with a peer's."""

    lacking: list[GatewayName] = msgspec.field(default_factory=list)
    """Members for which the peer lacks our version."""
    wanted: list[int] = msgspec.field(default_factory=list)
    """Tags of the members for which we lack the peer's version."""
    returned: list[GatewayName] = msgspec.field(default_factory=list)
    """Members that the peer considers alive in the incarnation that we have recorded as failed."""
    declarations_sent: int = 0
    declarations_wanted: int = 0


def _weigh(entry: _Entry, theirs: Version, difference: Difference, *, about_us: bool) -> None:
    ours = entry.version
    if (ours.incarnation, ours.boot) == (theirs.incarnation, theirs.boot):
        if ours.state > theirs.state:
            if ours.state is MemberState.FAILED:
                difference.returned.append(entry.name)
                difference.declarations_sent += 1
            if difference.declarations_sent <= DECLARATIONS_MAX:
                difference.lacking.append(entry.name)
            return
        if theirs.state is MemberState.FAILED and not about_us:
            difference.declarations_wanted += 1
        if difference.declarations_wanted <= DECLARATIONS_MAX or about_us:
            difference.wanted.append(theirs.tag)
        return
    # Between two instances with the same incarnation, the full instance IDs decide. A version has only a
    # prefix of the ID, so exchange both updates.
    if ours.incarnation >= theirs.incarnation:
        difference.lacking.append(entry.name)
    if ours.incarnation <= theirs.incarnation:
        difference.wanted.append(theirs.tag)


@lru_cache(maxsize=1 << 14)
def tag_of(name: GatewayName) -> int:
    """Return the 64-bit hash that represents a member's name in a `Version`."""
    return _hash(name.encode(), b"member")


def _fingerprint(tag: int, boot: BootId, incarnation: int, state: MemberState) -> int:
    said = tag.to_bytes(8, "big") + boot + incarnation.to_bytes(8, "big") + bytes((state,))
    return _hash(said, b"version")


def _hash(said: bytes, purpose: bytes) -> int:
    return int.from_bytes(blake2b(said, digest_size=FINGERPRINT_BYTES, person=purpose).digest(), "big")


def _part(fingerprints: bytes, bucket: int) -> bytes:
    return fingerprints[bucket * FINGERPRINT_BYTES : (bucket + 1) * FINGERPRINT_BYTES]


ASKED_MAX = 64
"""Maximum number of comparisons that await a reply."""


class ExchangeBeat:
    """Schedules comparisons and tracks the outstanding requests.

    Every member that learns of a change compares tables soon, which quickly finds the members that gossip
    missed. Each comparison doubles the delay to the next, up to `exchange_interval_ns`.
    """

    def __init__(self, settings: SwimSettings, random: RandomSource) -> None:
        self._settings = settings
        self._random = random
        self._wait_ns = settings.exchange_soon_ns
        self._due_ns = 0
        self._asked: dict[int, GatewayName] = {}
        self._sequence = 0

    def begin(self, *, now_ns: int) -> None:
        """Schedule the first comparison."""
        self._schedule(now_ns)

    def next_deadline_ns(self) -> int:
        return self._due_ns

    def hurry(self, *, now_ns: int) -> None:
        """Reset the backoff after a change, so that the next comparison runs soon."""
        self._wait_ns = self._settings.exchange_soon_ns
        self._due_ns = min(self._due_ns, now_ns + self._jittered(self._wait_ns))

    def due(self, *, now_ns: int) -> bool:
        """Return True if a comparison is due, and schedule the next one."""
        if now_ns < self._due_ns:
            return False
        self._wait_ns = min(2 * self._wait_ns, self._settings.exchange_interval_ns)
        self._schedule(now_ns)
        return True

    def ask(self, name: GatewayName) -> int:
        """Register a request to this member and return its sequence number."""
        self._sequence = (self._sequence + 1) % (1 << 32)
        if len(self._asked) >= ASKED_MAX:
            del self._asked[next(iter(self._asked))]
        self._asked[self._sequence] = name
        return self._sequence

    def answered(self, name: GatewayName, sequence: int) -> bool:
        """Return True for the first reply to a request that we sent to this member."""
        if self._asked.get(sequence) != name:
            return False
        del self._asked[sequence]
        return True

    def _schedule(self, now_ns: int) -> None:
        self._due_ns = now_ns + self._jittered(self._wait_ns)

    def _jittered(self, wait_ns: int) -> int:
        return int(wait_ns * (0.5 + self._random.random()))


EXCHANGES_PER_SECOND = 4
EXCHANGES_BURST = 8
"""Rate limit for unscheduled comparisons, with unknown members and with members that return."""
STATES_PER_SECOND = 16
STATES_BURST = 64
"""Rate limit for sending the full member list. A joining member that is refused asks another seed."""
VERSIONS_AN_UPDATE = 8
"""Number of versions that count as one update against a sender's rate limit."""
FETCHES_PER_SECOND = 64
"""Rate limit for fetching a member's data after an accusation about a newer incarnation than we know."""


class AntiEntropy:
    """Starts comparisons of the member table, and answers those of other members."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._members = node.members
        self._beat = ExchangeBeat(node.settings, node.random)
        self._exchanges = TokenBucket(per_second=EXCHANGES_PER_SECOND, burst=EXCHANGES_BURST)
        self._states = TokenBucket(per_second=STATES_PER_SECOND, burst=STATES_BURST)
        self._fetches = TokenBucket(per_second=FETCHES_PER_SECOND, burst=FETCHES_PER_SECOND)

    def begin(self, *, now_ns: int) -> None:
        """Schedule the first comparison."""
        self._beat.begin(now_ns=now_ns)

    def hurry(self, *, now_ns: int) -> None:
        """Bring the next comparison forward after a change."""
        self._beat.hurry(now_ns=now_ns)

    def next_deadline_ns(self) -> int:
        return self._beat.next_deadline_ns()

    def compare_in_turn(self, *, now_ns: int) -> None:
        """If a comparison is due, drop expired members and compare with the next member in the
        round robin."""
        if not self._beat.due(now_ns=now_ns):
            return
        self._members.forget(now_ns=now_ns)
        for name in self._node.rings.compared(self._members.live):
            self._request_digest(name)

    def compare(self, name: GatewayName, *, now_ns: int) -> None:
        """Start an unscheduled comparison with this member, subject to a rate limit."""
        if self._exchanges.take(1, now_ns):
            self._node.outbox.tell(name, self._node.own.update())
            self._request_digest(name)

    def fetch(self, member: GatewayName, teller: GatewayName, *, now_ns: int) -> None:
        """Request a member's signed data from `teller`, which mentioned it. Subject to a rate limit."""
        if self._fetches.take(1, now_ns):
            self._node.outbox.send_apart(teller, Fetch(tags=(tag_of(member),)))

    def handle_state_request(self, sender: GatewayName, request: StateRequest, *, now_ns: int) -> None:
        """Send the full member list to a joining member."""
        wanted = 1 + len(self._members)
        if not self._allowed(sender, wanted, now_ns) or not self._states.take(1, now_ns):
            self._refuse(sender)
            return
        state = (self._node.own.update(), *(member.update(now_ns=now_ns) for member in self._members))
        self._node.outbox.reply_state(sender, request.sequence, state, over_stream=request.over_stream)

    def handle_digest_request(self, sender: GatewayName, request: DigestRequest, *, now_ns: int) -> None:
        """Reply with the buckets that differ and our versions in them."""
        digest = self._own_digest()
        buckets = digest.differing(request.fingerprints)
        versions = digest.versions(buckets)
        if not self._allowed(sender, 1 + len(versions) // VERSIONS_AN_UPDATE, now_ns):
            self._refuse(sender)
            return
        # A peer whose table differs may not know us, so include our own update.
        us = (self._node.own.update(),) if buckets else ()
        reply = DigestReply(sequence=request.sequence, buckets=buckets, versions=versions)
        self._node.outbox.send_apart(sender, reply, *us)

    def handle_digest_reply(self, sender: GatewayName, reply: DigestReply, *, now_ns: int) -> None:
        """Send the updates that the peer lacks, and request those that we lack."""
        if not self._beat.answered(sender, reply.sequence) or not reply.buckets:
            return
        difference = self._own_digest().compare(
            reply.buckets, reply.versions, about_us=lambda name: name == self._node.name
        )
        for name in difference.returned:
            self._node.reconnects.ping_returned(name, now_ns=now_ns)
        self._node.outbox.send_claims(sender, self._claims_about(difference.lacking, now_ns))
        if difference.wanted:
            self._node.outbox.send_apart(sender, Fetch(tags=tuple(difference.wanted)))

    def handle_fetch(self, sender: GatewayName, fetch: Fetch, *, now_ns: int) -> None:
        """Send the requested updates."""
        if not self._allowed(sender, 1 + len(fetch.tags), now_ns):
            self._refuse(sender)
            return
        self._node.outbox.send_claims(
            sender, self._claims_about(self._own_digest().names(fetch.tags), now_ns)
        )

    def _request_digest(self, name: GatewayName) -> None:
        request = DigestRequest(sequence=self._beat.ask(name), fingerprints=self._own_digest().fingerprints())
        self._node.outbox.send_apart(name, request)

    def _own_digest(self) -> TableDigest:
        """Return the table's digest, after refreshing our own entry in it."""
        own = self._node.own.update()
        self._members.digest.set(own.member, own.boot, own.incarnation, own.state)
        return self._members.digest

    def _claims_about(self, names: Iterable[GatewayName], now_ns: int) -> list[Update]:
        claims = []
        for name in names:
            member = self._members.get(name)
            if name == self._node.name:
                claims.append(self._node.own.update())
            elif member is not None:
                claims.append(member.update(now_ns=now_ns))
        return claims

    def _allowed(self, sender: GatewayName, updates: int, now_ns: int) -> bool:
        """Charge a request to the sender's rate limit. Return False if it exceeds the limit."""
        return self._node.senders.take(sender, updates, now_ns) == updates

    def _refuse(self, sender: GatewayName) -> None:
        self._node.events.append(UpdatesRefused(sender=sender, count=0))
