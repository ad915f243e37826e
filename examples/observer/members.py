"""The member table, which changes only on signed statements."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from examples.observer.form import Garbage, array, blob, fields, number, pack, text
from examples.observer.identity import MEMBERSHIP, Acquaintances, is_signed
from examples.observer.kinds import State

BUCKETS = 32
WITNESSES_MIN = 2
MEMBERS_MAX = 1024
FORGET_S = 86_400
"""How long every member remembers those that have died or left."""

_TESTIMONY = fields(text(), blob(64))
_UPDATE = fields(
    text(), blob(16), number(1 << 62), number(State.LEFT),
    array(_TESTIMONY, 3), number(1 << 32), blob(0, 16), number(65_535), blob(0, 288), blob(0, 16),
    blob(0, 512), blob(0, 64), defaults=([], 0, b"", 0, b"", b"", b"", b""),
)  # fmt: skip


class Update(NamedTuple):
    """A claim about one member."""

    member: str
    boot: bytes
    incarnation: int
    state: int
    evidence: list[list[object]]
    age_s: int = 0
    address: bytes = b""
    port: int = 0
    metadata: bytes = b""
    succeeds: bytes = b""
    identity: bytes = b""
    signature: bytes = b""

    @property
    def is_complete(self) -> bool:
        """True if the update includes the member's own signed entry."""
        return len(self.address) in (4, 16) and len(self.signature) == 64

    @property
    def accuses(self) -> bool:
        return self.state in (State.SUSPECT, State.FAILED)

    def own_words(self) -> bytes:
        """The bytes that the member signs."""
        said = (self.member, self.boot, self.incarnation, self.state == State.LEFT, self.address, self.port)
        return pack(("gossipsa member 1", *said, self.metadata, self.succeeds))

    def suspicion(self) -> bytes:
        """The bytes that a witness signs."""
        return pack(("gossipsa suspect 1", self.member, self.boot, self.incarnation))


def read_update(value: object) -> Update:
    """Decode an update. Raises Garbage."""
    update = Update(*_UPDATE(value))
    if update.accuses != bool(update.evidence) or not (update.accuses or update.is_complete):
        raise Garbage("a claim without proof")
    return update


@dataclass
class Member:
    """One other member."""

    words: Update
    """The member's latest signed entry, without accusations."""
    state: int
    since_s: float
    witnesses: dict[str, bytes] = field(default_factory=dict)
    """The members that suspect it, with their signatures."""
    round_trip_s: float | None = None
    """None until this instance of the member has answered a ping."""

    @property
    def is_live(self) -> bool:
        return self.state <= State.SUSPECT

    @property
    def version(self) -> tuple[int, bytes]:
        return self.words.incarnation, self.words.boot

    def claim(self, now_s: float, *, is_complete: bool = True) -> Update:
        """The update that describes this member to others."""
        age_s = 0 if self.is_live else int(now_s - self.since_s)
        if self.state in (State.ALIVE, State.LEFT):
            return self.words._replace(age_s=age_s)
        evidence: list[list[object]] = [[name, signature] for name, signature in self.witnesses.items()]
        words = self.words if is_complete else Update(*self.words[:4], [])
        return words._replace(state=self.state, evidence=evidence[:3], age_s=age_s)


class Members:
    """The table of all other members."""

    def __init__(self, acquaintances: Acquaintances) -> None:
        self._acquaintances = acquaintances
        self._members: dict[str, Member] = {}

    def __iter__(self) -> Iterator[Member]:
        return iter(self._members.values())

    def get(self, name: str) -> Member | None:
        return self._members.get(name)

    def forget(self, name: str) -> None:
        self._members.pop(name, None)

    def forget_old(self, now_s: float) -> None:
        old = [name for name, each in self._members.items() if now_s - each.since_s >= FORGET_S]
        for name in old:
            if not self._members[name].is_live:
                self.forget(name)

    def live(self, *, least: int = State.SUSPECT) -> list[str]:
        """The names of the members whose state is `least` or better."""
        return [name for name, member in self._members.items() if member.state <= least]

    def hear(self, claim: Update, now_s: float) -> bool:
        """Apply an update, and return whether it changed the table. Raises Garbage if it is forged."""
        known = self._members.get(claim.member)
        version = (claim.incarnation, claim.boot)
        if known is None or version > known.version:
            is_full = known is None and len(self._members) >= MEMBERS_MAX
            if not claim.is_complete or is_full or claim.age_s >= FORGET_S:
                return False
            if not self._speaks(claim):
                return False
            heard = self._adopt(claim, known, now_s)
            # An unknown member is recorded as dead only with two valid witnesses.
            if claim.state == State.FAILED and not self._weigh(heard, claim, now_s) and known is None:
                self.forget(claim.member)
                return False
            if claim.state == State.SUSPECT:
                self._weigh(heard, claim, now_s)
            return True
        if version < known.version:
            return False
        if claim.state == State.LEFT and known.state != State.LEFT and self._speaks(claim):
            self._adopt(claim, known, now_s)
            return True
        return claim.accuses and known.is_live and self._weigh(known, claim, now_s)

    def testify(self, member: Member, now_s: float) -> bool:
        """Add the observer's own suspicion of a member. Returns whether that changed the table."""
        own = self._acquaintances
        signature = own.keys.sign(MEMBERSHIP, member.words.suspicion())
        return member.is_live and self._count(member, {own.own.name: signature}, now_s)

    def fail(self, member: Member, now_s: float) -> None:
        member.state, member.since_s = State.FAILED, now_s

    def _speaks(self, claim: Update) -> bool:
        """True if a trusted member signed this entry about itself. Raises Garbage if it is forged."""
        identity = self._acquaintances.meet(claim.identity)
        if identity is None:
            return False
        words = claim if claim.state == State.LEFT else claim._replace(state=State.ALIVE)
        if identity.name != claim.member or not is_signed(
            identity.signing_key, MEMBERSHIP, words.own_words(), claim.signature
        ):
            raise Garbage("words that their member did not sign")
        return True

    def _adopt(self, claim: Update, known: Member | None, now_s: float) -> Member:
        state = State.LEFT if claim.state == State.LEFT else State.ALIVE
        member = Member(claim._replace(state=state, evidence=[], age_s=0), state, now_s - claim.age_s)
        if known is not None and known.words.boot == claim.boot:
            member.round_trip_s = known.round_trip_s
            member.since_s = known.since_s if known.state == state else member.since_s
        self._members[claim.member] = member
        return member

    def _weigh(self, member: Member, claim: Update, now_s: float) -> bool:
        """Verify an accusation's witnesses. With two, another member's declaration of death is accepted."""
        found = {}
        for name, signature in claim.evidence:
            identity = self._acquaintances[str(name)]
            witness = self._members.get(str(name))
            may_speak = claim.state == State.FAILED or (witness is not None and witness.is_live)
            if identity is None or name == claim.member or name in member.witnesses or not may_speak:
                continue
            assert isinstance(signature, bytes)
            if is_signed(identity.signing_key, MEMBERSHIP, claim.suspicion(), signature):
                found[identity.name] = signature
        is_news = bool(found) and self._count(member, found, now_s)
        if claim.state == State.FAILED and len(member.witnesses) >= WITNESSES_MIN:
            self.fail(member, now_s - claim.age_s)
            return True
        return is_news

    @staticmethod
    def _count(member: Member, found: dict[str, bytes], now_s: float) -> bool:
        if len(member.witnesses) >= 3 or found.keys() <= member.witnesses.keys():
            return False
        if member.state == State.ALIVE:
            member.state, member.since_s = State.SUSPECT, now_s
        member.witnesses |= found
        return True


class Digest:
    """Hashes of the member table by bucket, with which two members find their differences."""

    def __init__(self, claims: Iterable[Update]) -> None:
        self.names: dict[int, str] = {}
        self._versions: dict[int, list[Any]] = {}
        self._sums = [0] * BUCKETS
        for claim in claims:
            tag, state = (
                _hash(claim.member.encode(), b"member"),
                State.ALIVE if claim.state == State.SUSPECT else claim.state,
            )
            said = (
                tag.to_bytes(8, "big") + claim.boot + claim.incarnation.to_bytes(8, "big") + bytes((state,))
            )
            self.names[tag] = claim.member
            self._versions[tag] = [tag, claim.boot[:4], claim.incarnation, state]
            self._sums[tag % BUCKETS] += _hash(said, b"version")

    def fingerprints(self) -> bytes:
        return b"".join((total % (1 << 64)).to_bytes(8, "big") for total in self._sums)

    def differing(self, theirs: bytes) -> list[int]:
        """The buckets whose fingerprints differ from the peer's."""
        ours = self.fingerprints()
        return [at for at in range(BUCKETS) if ours[8 * at : 8 * at + 8] != theirs[8 * at : 8 * at + 8]]

    def versions(self, buckets: list[int]) -> list[list[Any]]:
        return [version for tag, version in self._versions.items() if tag % BUCKETS in buckets]

    def compare(self, buckets: list[int], theirs: list[list[Any]]) -> tuple[list[str], list[int]]:
        """Return the names of the entries to send to the peer, and the tags of those to fetch from it."""
        known = {version[0]: version for version in theirs}
        lacking, wanted = [], [tag for tag in known if tag not in self._versions]
        for ours in self.versions(buckets):
            tag, boot, incarnation, state = ours
            other = known.get(tag)
            if other is None or (incarnation, state) > (other[2], other[3]) or boot != other[1]:
                lacking.append(self.names[tag])
            if other is not None and ((other[2], other[3]) > (incarnation, state) or boot != other[1]):
                wanted.append(tag)
        return lacking, wanted


def _hash(said: bytes, purpose: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(said, digest_size=8, person=purpose).digest(), "big")
