"""The member table, which changes only on signed statements (sections 7.1 and 7.3)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Annotated, NamedTuple

from examples.observer.form import U64, Address, Bytes16, Count, Garbage, Name, Port, pack, read, unpack
from examples.observer.identity import MEMBERSHIP, Acquaintances, is_signed
from examples.observer.kinds import State

WITNESSES_MIN, MEMBERS_MAX = 2, 1024
FORGET_S = 86_400
"""How long a member that has died or left is remembered."""


class Metadata(NamedTuple):
    """What a member publishes about itself. With capacity 0 it receives no copies."""

    protocol_version: U64 = 1
    capacity: U64 = 0
    ike_addresses: Sequence[Address] = ()
    draining: bool = False
    copies: U64 = 0


class Update(NamedTuple):
    """A statement about one member: its own signed entry, an accusation with witnesses, or both."""

    member: Name
    boot: Bytes16
    incarnation: Count
    state: Annotated[int, range(len(State))]
    evidence: Annotated[Sequence[tuple[Name, bytes]], range(4)] = ()
    age_s: U64 = 0
    address: bytes = b""
    port: Port = 0
    metadata: Annotated[bytes, range(289)] = b""
    succeeds: Annotated[bytes, (0, 16)] = b""
    identity: bytes = b""
    signature: bytes = b""

    @property
    def version(self) -> tuple[int, bytes]:
        return self.incarnation, self.boot

    @property
    def is_complete(self) -> bool:
        """True if the update includes the member's own signed entry."""
        return len(self.address) in (4, 16) and len(self.signature) == 64

    @property
    def accuses(self) -> bool:
        return self.state in (State.SUSPECT, State.FAILED)

    def own_words(self) -> bytes:
        """The bytes that the member signs."""
        entry = (self.member, self.boot, self.incarnation, self.state == State.LEFT, self.address, self.port)
        return pack(("gossipsa member 1", *entry, self.metadata, self.succeeds))

    def suspicion(self) -> bytes:
        """The bytes that a witness signs."""
        return pack(("gossipsa suspect 1", self.member, self.boot, self.incarnation))


@dataclass
class Member:
    """One other member."""

    words: Update
    """The member's latest signed entry."""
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
    def metadata(self) -> Metadata:
        try:
            return read(Metadata, unpack(self.words.metadata))
        except Garbage:
            return Metadata()

    def claim(self, now_s: float) -> Update:
        """The complete update that describes this member to others."""
        age_s = 0 if self.is_live else int(now_s - self.since_s)
        return self.words._replace(state=self.state, evidence=list(self.witnesses.items())[:3], age_s=age_s)


class Members:
    """The table of all other members."""

    def __init__(self, acquaintances: Acquaintances) -> None:
        self._acquaintances = acquaintances
        self._members: dict[str, Member] = {}

    def __iter__(self) -> Iterator[Member]:
        return iter(tuple(self._members.values()))

    def get(self, name: str) -> Member | None:
        return self._members.get(name)

    def forget(self, name: str) -> None:
        self._members.pop(name, None)

    def live(self, *, least: int = State.SUSPECT) -> list[str]:
        """The names of the members whose state is `least` or better."""
        return [name for name, member in self._members.items() if member.state <= least]

    def hear(self, claim: Update, now_s: float) -> Member | None:
        """Apply an update. Returns the member if that changed its entry."""
        known = self._members.get(claim.member)
        if known and (claim.version, claim.state == State.LEFT) <= (
            known.words.version,
            known.state == State.LEFT,
        ):
            is_current = claim.version == known.words.version and known.is_live
            return known if is_current and self._weigh(known, claim, now_s) else None
        has_room = known or len(self._members) < MEMBERS_MAX
        if not has_room or claim.age_s >= FORGET_S or not self._is_signed(claim):
            return None
        member = Member(claim, State.LEFT if claim.state == State.LEFT else State.ALIVE, now_s - claim.age_s)
        if known and known.words.boot == claim.boot:
            member.round_trip_s = known.round_trip_s
            member.since_s = known.since_s if known.state == member.state else member.since_s
        self._weigh(member, claim, now_s)
        if not known and claim.state == State.FAILED != member.state:
            return None
        self._members[claim.member] = member
        return member

    def testify(self, member: Member, now_s: float) -> bool:
        """Add the observer's own suspicion of a member. Returns whether that changed the entry."""
        signature = self._acquaintances.keys.sign(MEMBERSHIP, member.words.suspicion())
        return self._add_witness(member, self._acquaintances.own.name, signature, now_s)

    def fail(self, member: Member, now_s: float) -> None:
        member.state, member.since_s = State.FAILED, now_s

    def _is_signed(self, claim: Update) -> bool:
        identity = self._acquaintances.meet(claim.identity) if claim.is_complete else None
        if identity is None or identity.name != claim.member:
            return False
        return is_signed(identity.signing_key, MEMBERSHIP, claim.own_words(), claim.signature)

    def _weigh(self, member: Member, claim: Update, now_s: float) -> bool:
        """Verify an accusation's witnesses. With two, another member's declaration of death is accepted."""
        is_changed = False
        for name, signature in claim.evidence if claim.accuses else ():
            identity = self._acquaintances[name]
            if identity and name != claim.member and (claim.state == State.FAILED or name in self.live()):
                is_valid = is_signed(identity.signing_key, MEMBERSHIP, claim.suspicion(), signature)
                is_changed |= is_valid and self._add_witness(member, name, signature, now_s)
        if claim.state == State.FAILED and len(member.witnesses) >= WITNESSES_MIN:
            self.fail(member, now_s - claim.age_s)
            return True
        return is_changed

    def _add_witness(self, member: Member, name: str, signature: bytes, now_s: float) -> bool:
        if name in member.witnesses or len(member.witnesses) >= 3:
            return False
        if member.state == State.ALIVE:
            member.state, member.since_s = State.SUSPECT, now_s
        member.witnesses[name] = signature
        return True
