"""What we say of ourselves, signed, and what we do about claims about us: refute them, outbid other boots of
our name, or yield to one.

Two hosts may have one identity, and exactly one of them keeps the name. Another boot of our name, under our
own signature, is mostly our own last run. Only what it says after it can have heard of us shows that it
lives. Words say which boot they replace (`Update.succeeds`), and this decides, whoever hears what first:

- A boot that is young, and hears of another one, replaces it by name: it is the newer one.
- A boot that is not, and hears words above its own, speaks above them without replacing anybody: they may be
  those of a dead boot, kept on the other side of a partition. If it hears of that boot above itself again, it
  is alive, and is replaced by name.
- A boot that hears that it was replaced, by words above its own, yields: it says so once, and is silent.

Words only grow, and a boot yields only to higher words that name it: never both yield. Of two, each outbids
the other one once by either way: it ends. Among more, words that replace one may be overtaken by words that
replace another, and are said again.
"""

from __future__ import annotations

from enum import Enum
from ipaddress import ip_address
from typing import TYPE_CHECKING

import msgspec

from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import BootId, Endpoint, GatewayName
from gossipsa.swim import credentials as statements
from gossipsa.swim.allowance import Allowance, SenderAllowances
from gossipsa.swim.claims import words_of
from gossipsa.swim.credentials import Credentials
from gossipsa.swim.member import Member
from gossipsa.swim.messages import INCARNATION_MAX, METADATA_BYTES_MAX, MemberState, Update, Yielded, Yielding
from gossipsa.swim.outputs import MemberYielded, NameClash, NameLost
from gossipsa.swim.settings import SECOND_NS

if TYPE_CHECKING:
    from gossipsa.swim.node import Node

RESTART_STEP = 1 << 20
"""A boot starts at the next multiple of this: above every refutation of the boot before it, known or not."""

REFUTATIONS_BURST = 32
REFUTATIONS_PER_SECOND = 4
"""What one sender can make us say anew; and how often we outbid other boots of our name."""


class OwnClaim:
    """Our own entry in everybody's table. Nobody else raises its incarnation."""

    def __init__(
        self,
        *,
        name: GatewayName,
        boot: BootId,
        endpoint: Endpoint,
        metadata: bytes,
        credentials: Credentials,
        accusers_max: int,
    ) -> None:
        self._credentials = credentials
        self._update = Update(
            member=name,
            boot=boot,
            incarnation=0,
            state=MemberState.ALIVE,
            address=endpoint.address.packed,
            port=endpoint.port,
            metadata=_checked(metadata),
        )
        self._is_signed = False
        self._accusers = SenderAllowances(
            per_second=REFUTATIONS_PER_SECOND, burst=REFUTATIONS_BURST, senders_max=accusers_max
        )
        self._successions = Allowance(per_second=REFUTATIONS_PER_SECOND, burst=REFUTATIONS_BURST)

    @property
    def incarnation(self) -> int:
        return self._update.incarnation

    @property
    def left(self) -> bool:
        return self._update.state is MemberState.LEFT

    @property
    def metadata(self) -> bytes:
        return self._update.metadata

    @property
    def endpoint(self) -> Endpoint:
        return Endpoint(ip_address(self._update.address), self._update.port)

    def update(self) -> Update:
        """Our words, complete."""
        if not self._is_signed:
            self._update = msgspec.structs.replace(
                self._update,
                identity=self._credentials.identity,
                signature=self._credentials.sign(statements.own_words(self._update)),
            )
            self._is_signed = True
        return self._update

    def describe(self, metadata: bytes) -> bool:
        """Say something else of ourselves; False if it is what we say already.

        Raises:
            ConfigurationError: longer than METADATA_BYTES_MAX.
        """
        if _checked(metadata) == self.metadata:
            return False
        self._say(metadata=metadata, incarnation=self.incarnation + 1)
        return True

    def move_to(self, endpoint: Endpoint) -> bool:
        """Say that we are reached elsewhere; False if that is what we say already."""
        address, port = endpoint.address.packed, endpoint.port
        if (address, port) == (self._update.address, self._update.port):
            return False
        self._say(address=address, port=port, incarnation=self.incarnation + 1)
        return True

    def reintroduce(self) -> None:
        """Say the same under the identity that we have now."""
        self._say(incarnation=self.incarnation + 1)

    def leave(self) -> None:
        """Say goodbye: nothing is refuted from now on."""
        self._say(state=MemberState.LEFT)

    def refute(self, accusation: Update, sender: GatewayName, *, now_ns: int) -> bool:
        """Answer a suspicion or verdict about our words of now; False if it is about others, or too many."""
        if self.left or (accusation.boot, accusation.incarnation) != (self._update.boot, self.incarnation):
            return False
        if self.incarnation >= INCARNATION_MAX or not self._accusers.take(sender, 1, now_ns):
            return False
        self._say(incarnation=self.incarnation + 1)
        return True

    def outbid(self, words: Update, *, succeeding: bool, now_ns: int) -> bool:
        """Speak above another boot of our name; False if that is not possible, or too often.

        Args:
            succeeding: name it as the boot that we replace.
        """
        if self.left or words.incarnation + RESTART_STEP > INCARNATION_MAX:
            return False
        if not self._successions.take(1, now_ns):
            return False
        incarnation = (words.incarnation // RESTART_STEP + 1) * RESTART_STEP
        self._say(incarnation=incarnation, succeeds=words.boot if succeeding else self._update.succeeds)
        return True

    def _say(self, **changes: object) -> None:
        self._update = msgspec.structs.replace(self._update, **changes)
        self._is_signed = False


def _checked(metadata: bytes) -> bytes:
    if len(metadata) > METADATA_BYTES_MAX:
        raise ConfigurationError(
            f"this gateway's membership metadata has {len(metadata)} bytes, but the maximum is "
            f"{METADATA_BYTES_MAX}"
        )
    return metadata


YOUNG_NS = 5 * SECOND_NS
"""Age up to which a boot takes others of its name for its predecessors."""
RIVALS_MAX = 16
"""Other boots of our name that are remembered, and told."""


class Answer(Enum):
    """What to do about words of another boot of our name, which are above ours."""

    REPLACE = "replace"
    """Outbid it, and say that we replace it."""
    OUTBID = "outbid"
    """Outbid it, and see whether it lives."""
    CLASH = "clash"
    """It lives: outbid it, and say that we replace it."""
    YIELD = "yield"
    """It replaced us."""


class NameRivals:
    """Other boots of our own name, as one boot meets them."""

    def __init__(self, boot: BootId) -> None:
        self._boot = boot
        self._began_ns: int | None = None
        self._outbid: dict[BootId, None] = {}
        self._told: dict[BootId, None] = {}
        self.successor: BootId | None = None
        """The boot to which we have yielded."""

    def begin(self, now_ns: int) -> None:
        """Our first turn: we are young."""
        if self._began_ns is None:
            self._began_ns = now_ns

    def answer(self, words: Update, *, now_ns: int) -> Answer:
        """Decide about words above ours, whose signature is good."""
        if words.succeeds == self._boot:
            self.successor = words.boot
            return Answer.YIELD
        if words.boot in self._outbid:
            return Answer.CLASH
        if self._began_ns is None or now_ns - self._began_ns < YOUNG_NS:
            return Answer.REPLACE
        _remember(self._outbid, words.boot)
        return Answer.OUTBID

    def is_told(self, boot: BootId) -> bool:
        return boot in self._told

    def clashes(self, boot: BootId) -> bool:
        """True if this boot, which is alive, was not told yet."""
        if boot in self._told:
            return False
        _remember(self._told, boot)
        return True


def _remember(boots: dict[BootId, None], boot: BootId) -> None:
    boots[boot] = None
    if len(boots) > RIVALS_MAX:
        del boots[next(iter(boots))]


YIELDING_TOLD_MAX = 8
"""Members told that we yield our name; each tells the host that keeps it."""
FAREWELL_PASSES = 4
"""How often each tells it: packets get lost, and some still go to the host that is silent now."""


class Refutation:
    """Answers what others say of us, and what another host says in our name."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._rivals = NameRivals(node.boot)

    @property
    def name_lost(self) -> bool:
        """True once we have yielded our name to another boot."""
        return self._rivals.successor is not None

    def begin(self, *, now_ns: int) -> None:
        """Our first turn: our youth begins."""
        self._rivals.begin(now_ns)

    def answer(self, claim: Update, sender: GatewayName, *, now_ns: int) -> None:
        """Somebody claims something about us."""
        ours = self._node.own.update()
        if self.name_lost:
            return
        if claim.boot != self._node.boot and claim.complete and claim.incarnation >= ours.incarnation:
            self._answer_rival(claim, sender, now_ns)
        elif claim.boot != self._node.boot or (claim.accuses and claim.incarnation < ours.incarnation):
            # Out of date already: the sender missed our answer.
            self._node.outbox.tell(sender, ours)
        elif claim.accuses and claim.incarnation == ours.incarnation:
            self._answer_accusation(claim, sender, now_ns)

    def tell_clash(self, boot: BootId) -> None:
        """Report, once, that another boot of our name is alive."""
        if self._rivals.clashes(boot):
            self._node.events.append(NameClash(boot=boot))

    def handle_yielding(self, sender: GatewayName, boot: BootId, farewell: Yielding) -> None:
        """A host gave its name up: the one that keeps it is to be told that there was another one.

        Not at once: our session under this name may be the one with the host that gave it up.
        """
        member = self._node.members.get(sender)
        if member is not None and member.boot != boot:
            self._node.events.append(MemberYielded(name=sender, boot=boot))
            member.rival, member.rival_passes = Yielded(boot=boot, signature=farewell.signature), 0

    def pass_on_farewell(self, member: Member) -> None:
        """A packet of the boot that keeps its name arrived: it is there, and hears us."""
        if member.rival is not None and member.rival.boot != member.boot:
            self._node.outbox.post(member.name, member.rival)
            member.rival_passes += 1
            if member.rival_passes == FAREWELL_PASSES:
                member.rival = None

    def handle_yielded(self, sender: GatewayName, yielded: Yielded, *, now_ns: int) -> None:
        """Another boot of our name gave way to us."""
        statement = statements.yielding(self._node.name, yielded.boot, self._node.boot)
        if self._rivals.is_told(yielded.boot):
            return
        if self._node.verifier.signed(self._node.name, statement, yielded.signature, sender, now_ns=now_ns):
            self.tell_clash(yielded.boot)

    def _answer_accusation(self, accusation: Update, sender: GatewayName, now_ns: int) -> None:
        if not self._node.evidence.accuses_us(accusation, sender, now_ns=now_ns):
            return
        if self._node.own.refute(accusation, sender, now_ns=now_ns):
            self._node.news.push(self._node.own.update())
            self._node.health.worsen()
        self._node.outbox.tell(sender, self._node.own.update())

    def _answer_rival(self, claim: Update, sender: GatewayName, now_ns: int) -> None:
        """Another boot of our name: our last run, or somebody else."""
        ours, words = self._node.own.update(), words_of(claim)
        if (words.incarnation, words.boot) < (ours.incarnation, ours.boot):
            self._node.outbox.tell(sender, ours)
            return
        statement = statements.own_words(words)
        if self._node.own.left or not self._node.verifier.signed(
            self._node.name, statement, words.signature, sender, now_ns=now_ns
        ):
            return
        answer = self._rivals.answer(words, now_ns=now_ns)
        if answer in (Answer.CLASH, Answer.YIELD):
            self.tell_clash(words.boot)
        if answer is Answer.YIELD:
            self._yield_name(words.boot)
        elif self._node.own.outbid(words, succeeding=answer is not Answer.OUTBID, now_ns=now_ns):
            self._node.news.push(self._node.own.update())
            self._node.outbox.tell(sender, self._node.own.update())

    def _yield_name(self, successor: BootId) -> None:
        self._node.events.append(NameLost(successor=successor))
        self._node.news.clear()
        farewell = Yielding(
            successor=successor,
            signature=self._node.credentials.sign(
                statements.yielding(self._node.name, self._node.boot, successor)
            ),
        )
        for name in self._node.rings.told(YIELDING_TOLD_MAX, self._node.members.live):
            self._node.outbox.post(name, farewell)
