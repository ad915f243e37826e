"""The local member's own signed update, the refutation of accusations, and the resolution of name conflicts.

If two hosts use one mesh identity, exactly one must keep the name. A validly signed update from another
instance of our name is usually from our own previous run. That instance is known to be running only if it
reacts to our updates. Each update names the instance that it replaces (`Update.succeeds`), which gives the
same outcome in any order of delivery. On seeing another instance with a higher incarnation:

- A recently started instance assumes that it is the newer one. It raises its incarnation above the other's
  (outbids it), and names the other as replaced.
- An older instance outbids it without naming it, since the update may be from a dead instance and have
  survived behind a partition. If the other instance outbids it again, that one is running, and is named as
  replaced.
- An instance that the update names as replaced yields: it announces this once and stops sending.

Incarnations only grow, and an instance yields only to a higher update that names it, so two instances never
both yield. Between two instances the exchange ends after each has outbid the other at most once in each way.
With more, an update that replaces one instance may be superseded by one that replaces another, and is then
issued again.
"""

from enum import Enum
from ipaddress import ip_address

import msgspec

from gossipsa.core.swim import credentials as statements
from gossipsa.core.swim.claims import words_of
from gossipsa.core.swim.credentials import Credentials
from gossipsa.core.swim.member import Member
from gossipsa.core.swim.messages import (
    INCARNATION_MAX,
    METADATA_BYTES_MAX,
    MemberState,
    Update,
    Yielded,
    Yielding,
)
from gossipsa.core.swim.outputs import MemberYielded, NameClash, NameLost
from gossipsa.core.swim.settings import SECOND_NS
from gossipsa.core.swim.token_bucket import SenderTokenBuckets, TokenBucket
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import BootId, Endpoint, GatewayName
lazy from gossipsa.core.swim.node import Node

RESTART_STEP = 1 << 20
"""A new instance jumps to the next multiple of this, above any refutation by its predecessor, known
or not."""

REFUTATIONS_BURST = 32
REFUTATIONS_PER_SECOND = 4
"""Rate limit for refutations per sender, and for outbidding other instances of our name."""


class OwnClaim:
    """The local member's own update. No other member raises its incarnation."""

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
        self._accusers = SenderTokenBuckets(
            per_second=REFUTATIONS_PER_SECOND, burst=REFUTATIONS_BURST, senders_max=accusers_max
        )
        self._successions = TokenBucket(per_second=REFUTATIONS_PER_SECOND, burst=REFUTATIONS_BURST)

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
        """Return our complete update, signing it if it has changed."""
        if not self._is_signed:
            self._update = msgspec.structs.replace(
                self._update,
                identity=self._credentials.identity,
                signature=self._credentials.sign(statements.own_words(self._update)),
            )
            self._is_signed = True
        return self._update

    def describe(self, metadata: bytes) -> bool:
        """Change our metadata. Return False if it is unchanged.

        Raises:
            ConfigurationError: the metadata is longer than METADATA_BYTES_MAX.
        """
        if _checked(metadata) == self.metadata:
            return False
        self._say(metadata=metadata, incarnation=self.incarnation + 1)
        return True

    def move_to(self, endpoint: Endpoint) -> bool:
        """Change our advertised endpoint. Return False if it is unchanged."""
        address, port = endpoint.address.packed, endpoint.port
        if (address, port) == (self._update.address, self._update.port):
            return False
        self._say(address=address, port=port, incarnation=self.incarnation + 1)
        return True

    def reintroduce(self) -> None:
        """Raise the incarnation, so that the update is reissued with our current mesh identity."""
        self._say(incarnation=self.incarnation + 1)

    def leave(self) -> None:
        """Change our state to LEFT. Accusations are no longer refuted."""
        self._say(state=MemberState.LEFT)

    def refute(self, accusation: Update, sender: GatewayName, *, now_ns: int) -> bool:
        """Raise the incarnation to refute an accusation. Return False if it is stale or rate-limited."""
        if self.left or (accusation.boot, accusation.incarnation) != (self._update.boot, self.incarnation):
            return False
        if self.incarnation >= INCARNATION_MAX or not self._accusers.take(sender, 1, now_ns):
            return False
        self._say(incarnation=self.incarnation + 1)
        return True

    def outbid(self, words: Update, *, succeeding: bool, now_ns: int) -> bool:
        """Raise the incarnation above another instance's. Return False if impossible or rate-limited.

        Args:
            succeeding: also name that instance as the one that we replace.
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
"""The age up to which an instance treats other instances of its name as its predecessors."""
RIVALS_MAX = 16
"""Maximum number of other instances of our name that are remembered."""


class RivalResponse(Enum):
    """The response to an update from another instance of our name that has a higher incarnation."""

    REPLACE = "replace"
    """Outbid the instance and name it as replaced."""
    OUTBID = "outbid"
    """Outbid the instance and wait to see whether it is running."""
    CLASH = "clash"
    """The instance is running: report the conflict, outbid it and name it as replaced."""
    YIELD = "yield"
    """The instance has replaced us: give up the name."""


class NameRivals:
    """Tracks the other instances of our name that this instance has seen."""

    def __init__(self, boot: BootId) -> None:
        self._boot = boot
        self._began_ns: int | None = None
        self._outbid: dict[BootId, None] = {}
        self._told: dict[BootId, None] = {}
        self.successor: BootId | None = None
        """The instance to which we have given up the name."""

    def begin(self, now_ns: int) -> None:
        """Record the start of this instance, from which YOUNG_NS counts."""
        if self._began_ns is None:
            self._began_ns = now_ns

    def answer(self, words: Update, *, now_ns: int) -> RivalResponse:
        """Choose the response to another instance's verified update that supersedes ours."""
        if words.succeeds == self._boot:
            self.successor = words.boot
            return RivalResponse.YIELD
        if words.boot in self._outbid:
            return RivalResponse.CLASH
        if self._began_ns is None or now_ns - self._began_ns < YOUNG_NS:
            return RivalResponse.REPLACE
        _remember(self._outbid, words.boot)
        return RivalResponse.OUTBID

    def is_told(self, boot: BootId) -> bool:
        return boot in self._told

    def clashes(self, boot: BootId) -> bool:
        """Record a conflict with a running instance. Return True if it has not been reported yet."""
        if boot in self._told:
            return False
        _remember(self._told, boot)
        return True


def _remember(boots: dict[BootId, None], boot: BootId) -> None:
    boots[boot] = None
    if len(boots) > RIVALS_MAX:
        del boots[next(iter(boots))]


YIELDING_TOLD_MAX = 8
"""Number of members that we notify when we give up our name. Each notifies the host that keeps it."""
YIELDING_PASSES = 4
"""How often a member forwards that notice. Packets may be lost, or still go to the host that yielded."""


class Refutation:
    """Handles updates about the local member: accusations, and updates from other instances of our name."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.refuted = 0
        """How many accusations this instance has refuted."""
        self._rivals = NameRivals(node.boot)

    @property
    def name_lost(self) -> bool:
        """True once we have given up our name to another instance."""
        return self._rivals.successor is not None

    def begin(self, *, now_ns: int) -> None:
        """Record the start of this instance."""
        self._rivals.begin(now_ns)

    def answer(self, claim: Update, sender: GatewayName, *, now_ns: int) -> None:
        """Respond to an update about ourselves."""
        ours = self._node.own.update()
        if self.name_lost:
            return
        if claim.boot != self._node.boot and claim.complete and claim.incarnation >= ours.incarnation:
            self._answer_rival(claim, sender, now_ns)
        elif claim.boot != self._node.boot or (claim.accuses and claim.incarnation < ours.incarnation):
            # The update is stale, so the sender has missed our current one.
            self._node.outbox.tell(sender, ours)
        elif claim.accuses and claim.incarnation == ours.incarnation:
            self._answer_accusation(claim, sender, now_ns)

    def tell_clash(self, boot: BootId) -> None:
        """Report, once per instance, that another instance of our name is running."""
        if self._rivals.clashes(boot):
            self._node.events.append(NameClash(boot=boot))

    def handle_yielding(self, sender: GatewayName, boot: BootId, yielding: Yielding) -> None:
        """Store a host's notice that it gave up its name, to forward to the host that keeps the name.

        The notice is not forwarded at once, because our session for this name may still be with the host that
        gave it up.
        """
        member = self._node.members.get(sender)
        if member is not None and member.boot != boot:
            self._node.events.append(MemberYielded(name=sender, boot=boot))
            member.rival, member.rival_passes = Yielded(boot=boot, signature=yielding.signature), 0

    def pass_on_yielding(self, member: Member) -> None:
        """Forward a stored Yielded notice, now that a packet has arrived from the instance that kept the
        name."""
        if member.rival is not None and member.rival.boot != member.boot:
            self._node.outbox.post(member.name, member.rival)
            member.rival_passes += 1
            if member.rival_passes == YIELDING_PASSES:
                member.rival = None

    def handle_yielded(self, sender: GatewayName, yielded: Yielded, *, now_ns: int) -> None:
        """Verify and report a notice that another instance gave up our name to us."""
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
            self.refuted += 1
        self._node.outbox.tell(sender, self._node.own.update())

    def _answer_rival(self, claim: Update, sender: GatewayName, now_ns: int) -> None:
        """Respond to an update from another instance of our name: our previous run, or another host."""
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
        if answer in (RivalResponse.CLASH, RivalResponse.YIELD):
            self.tell_clash(words.boot)
        if answer is RivalResponse.YIELD:
            self._yield_name(words.boot)
        elif self._node.own.outbid(words, succeeding=answer is not RivalResponse.OUTBID, now_ns=now_ns):
            self._node.news.push(self._node.own.update())
            self._node.outbox.tell(sender, self._node.own.update())

    def _yield_name(self, successor: BootId) -> None:
        self._node.events.append(NameLost(successor=successor))
        self._node.news.clear()
        yielding = Yielding(
            successor=successor,
            signature=self._node.credentials.sign(
                statements.yielding(self._node.name, self._node.boot, successor)
            ),
        )
        for name in self._node.rings.told(YIELDING_TOLD_MAX, self._node.members.live):
            self._node.outbox.post(name, yielding)
