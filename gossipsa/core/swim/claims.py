"""Validation of updates (claims) about other members.

A member's own data is accepted only with that member's signature, and a testimony only with the witness's,
whichever member forwards them. A single testimony amounts to a suspicion, even if the update says FAILED. A
declaration needs two witnesses that are live members other than the accused; we count as one if our own probe
failed. A malicious member can therefore only cause a suspicion, which is refuted, or delay the detection of a
failure by a bounded time.

A declaration about a member that we do not suspect is not accepted at once. We probe the member and send it
the declaration, so that it can refute it.

Signatures are verified last, and only for updates that would change something. Verifications are rate-limited
per sender, with a much lower limit for those that fail.
"""

from gossipsa.core.swim import credentials as statements
from gossipsa.core.swim.credentials import Credentials
from gossipsa.core.swim.member import Member, Ruling
from gossipsa.core.swim.messages import EVIDENCE_MAX, MemberState, SuspicionConfirmation, Update
from gossipsa.core.swim.token_bucket import SenderTokenBuckets, TokenBucket
from gossipsa.identifiers import GatewayName
lazy from gossipsa.core.swim.node import Node

VERIFICATIONS_PER_SECOND = 500
"""Sustained signature verifications per second and sender, which take about 5% of a CPU."""
VERIFICATIONS_BURST_MIN = 256
"""The minimum burst. It grows to four times `members_max`, enough for several full member lists."""
FORGERIES_PER_SECOND = 10
FORGERIES_BURST = 50
"""Rate limit for failed verifications. The signatures of a sender that exceeds it are rejected unchecked
until the bucket refills."""


class Verifier:
    """Verifies signatures, and charges the work and any forgeries to the member that sent the packet."""

    def __init__(self, credentials: Credentials, *, members_max: int) -> None:
        self._credentials = credentials
        self._allowances = SenderTokenBuckets(
            per_second=VERIFICATIONS_PER_SECOND,
            burst=max(VERIFICATIONS_BURST_MIN, 4 * members_max),
            senders_max=members_max,
        )
        self._forgeries = SenderTokenBuckets(
            per_second=FORGERIES_PER_SECOND, burst=FORGERIES_BURST, senders_max=members_max
        )
        self._forged: dict[GatewayName, int] = {}
        """Failed verifications by sender, since the last `take_forgeries`."""

    def speaks(self, update: Update, sender: GatewayName, *, identity: bytes, now_ns: int) -> bool:
        """Return True if a complete update is signed by the member that it describes.

        Args:
            identity: the member's known mesh identity, or empty if there is none.
        """
        if not self._may_verify(sender, now_ns):
            return False
        known = bool(identity) and update.identity == identity
        if not known and not self._credentials.admit(update.member, update.identity):
            return self._record_result(sender, False)
        statement = statements.own_words(update)
        return self._record_result(
            sender, self._credentials.verify(update.member, statement, update.signature)
        )

    def testifies(
        self, testimony: SuspicionConfirmation, accusation: Update, sender: GatewayName, *, now_ns: int
    ) -> bool:
        """Return True if the testimony is the witness's valid signature for this accusation."""
        statement = statements.suspicion(accusation.member, accusation.boot, accusation.incarnation)
        return self.signed(testimony.witness, statement, testimony.signature, sender, now_ns=now_ns)

    def signed(
        self, signer: GatewayName, statement: bytes, signature: bytes, sender: GatewayName, *, now_ns: int
    ) -> bool:
        """Return True if `signer` is known and signed the statement that `sender` forwarded."""
        if not self._may_verify(sender, now_ns):
            return False
        return self._record_result(sender, self._credentials.verify(signer, statement, signature))

    @property
    def found_forgeries(self) -> bool:
        """True if `take_forgeries` has something to return."""
        return bool(self._forged)

    def take_forgeries(self) -> dict[GatewayName, int]:
        """Return and reset the number of failed verifications by sender."""
        forged, self._forged = self._forged, {}
        return forged

    def _may_verify(self, sender: GatewayName, now_ns: int) -> bool:
        return bool(self._forgeries.take(sender, 1, now_ns) and self._allowances.take(sender, 1, now_ns))

    def _record_result(self, sender: GatewayName, is_true: bool) -> bool:
        if is_true:
            self._forgeries.give_back(sender, 1)
        else:
            self._forged[sender] = self._forged.get(sender, 0) + 1
        return is_true


class Evidence:
    """Creates testimonies, and checks those of other members against the member table."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._members = node.members
        self._verifier = node.verifier

    def testify(self, member: Member) -> SuspicionConfirmation:
        """Return our signed testimony that this member failed a probe."""
        if member.suspicion is not None:
            for testimony in member.suspicion.testimonies:
                if testimony.witness == self._node.name:
                    return testimony
        statement = statements.suspicion(member.name, member.boot, member.incarnation)
        return SuspicionConfirmation(
            witness=self._node.name, signature=self._node.credentials.sign(statement)
        )

    def proven(
        self, accusation: Update, sender: GatewayName, *, counted: tuple[GatewayName, ...] = (), now_ns: int
    ) -> tuple[SuspicionConfirmation, ...]:
        """Return the accusation's testimonies that are validly signed by other live members.

        Args:
            counted: witnesses to skip because they are already counted.
        """
        found: dict[GatewayName, SuspicionConfirmation] = {}
        for testimony in accusation.evidence:
            witness = testimony.witness
            if witness in counted or witness in found or witness == accusation.member:
                continue
            # This also skips our own name: a forwarded testimony of ours may be from an earlier instance.
            if not self._members.live(witness):
                continue
            if self._verifier.testifies(testimony, accusation, sender, now_ns=now_ns):
                found[witness] = testimony
        return tuple(found.values())

    def buries(self, declaration: Update, sender: GatewayName, *, now_ns: int) -> bool:
        """Return True if a declaration about an unknown or already dead member has enough valid testimonies.

        Witnesses count even if they have failed since, and so does an earlier instance of this gateway.
        """
        witnesses = set()
        for testimony in declaration.evidence:
            witness = testimony.witness
            if witness in witnesses or witness == declaration.member:
                continue
            known = witness == self._node.name or self._members.get(witness) is not None
            if known and self._verifier.testifies(testimony, declaration, sender, now_ns=now_ns):
                witnesses.add(witness)
        return len(witnesses) >= self._node.settings.witnesses_min

    def convicts(self, suspect: Member, *, alone: bool) -> tuple[SuspicionConfirmation, ...]:
        """Return the testimonies for a declaration, at most EVIDENCE_MAX, or none if there are too few.

        Args:
            alone: no other witness is available, so our own testimony is enough.
        """
        if suspect.suspicion is None:
            return ()
        valid = tuple(
            testimony
            for testimony in suspect.suspicion.testimonies
            if testimony.witness == self._node.name or self._members.live(testimony.witness)
        )
        if len(valid) >= self._node.settings.witnesses_min:
            return valid[:EVIDENCE_MAX]
        ours = tuple(testimony for testimony in valid if testimony.witness == self._node.name)
        return ours if alone else ()

    def accuses_us(self, accusation: Update, sender: GatewayName, *, now_ns: int) -> bool:
        """Return True if an accusation against us is plausible enough to refute.

        An unknown witness counts, because a missed refutation is worse than an unnecessary one.
        """
        for testimony in accusation.evidence:
            if testimony.witness == self._node.name:
                continue
            if self._members.get(testimony.witness) is None:
                return True
            if self._verifier.testifies(testimony, accusation, sender, now_ns=now_ns):
                return True
        return False


def words_of(update: Update) -> Update:
    """Return the member's own signed data from a complete update, without any accusation."""
    if not update.accuses:
        return update
    return Update(
        member=update.member,
        boot=update.boot,
        incarnation=update.incarnation,
        state=MemberState.ALIVE,
        address=update.address,
        port=update.port,
        metadata=update.metadata,
        succeeds=update.succeeds,
        identity=update.identity,
        signature=update.signature,
    )


DOUBTS_PER_SECOND = 64
"""Rate limit for doubted declarations, each of which causes a probe of the accused member."""


class MemberClaims:
    """Applies received updates about other members, after checking them against the table and their
    signatures."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._settings = node.settings
        self._members = node.members
        self._evidence = node.evidence
        self._doubts = TokenBucket(per_second=DOUBTS_PER_SECOND, burst=DOUBTS_PER_SECOND)

    def hear(self, claim: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> bool:
        """Process one update about another member.

        Args:
            quiet: do not gossip the update if it is accepted.

        Returns:
            False if the update is refused: it is malformed or forged, or the member table is full.
        """
        if claim.accuses and self._failed(sender):
            # Ignore accusations from a failed member. It may be unable to receive, and so suspect everyone.
            return True
        match self._members.rule(claim):
            case Ruling.ADOPT:
                return self._adopt(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.WEIGH:
                self._weigh(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.BURY:
                known = self._identity_of(claim.member)
                if not self._node.verifier.speaks(words_of(claim), sender, identity=known, now_ns=now_ns):
                    return False
                if self._evidence.buries(claim, sender, now_ns=now_ns):
                    self._node.detector.accept(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.MISSING:
                self._node.exchange.fetch(claim.member, sender, now_ns=now_ns)
            case Ruling.OUTDATED:
                self._node.reconnects.ping_returned(claim.member, now_ns=now_ns)
            case Ruling.REFUSE:
                return False
            case Ruling.STALE:
                pass
        return True

    def _failed(self, name: GatewayName) -> bool:
        member = self._members.get(name)
        return member is not None and member.state is MemberState.FAILED

    def _identity_of(self, name: GatewayName) -> bytes:
        member = self._members.get(name)
        return b"" if member is None else member.identity

    def _adopt(self, claim: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> bool:
        words = words_of(claim)
        known = self._identity_of(claim.member)
        if not self._node.verifier.speaks(words, sender, identity=known, now_ns=now_ns):
            return False
        self._node.detector.accept(words, sender, quiet=quiet, now_ns=now_ns)
        if claim.accuses:
            self._weigh(claim, sender, quiet=quiet, now_ns=now_ns)
        return True

    def _weigh(self, accusation: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> None:
        """Process a suspicion or declaration about a member that we consider live."""
        member = self._members.get(accusation.member)
        assert member is not None, "ruled WEIGH"
        is_declaration = accusation.state is MemberState.FAILED
        if is_declaration and not self._settings.second_look:
            proven = self._evidence.proven(accusation, sender, now_ns=now_ns)
            if len(proven) >= self._settings.witnesses_min:
                failed = member.accused(MemberState.FAILED, proven)
                self._node.detector.accept(failed, sender, quiet=quiet, now_ns=now_ns)
            return
        if is_declaration and (member.suspicion is None or member.heard_since_suspicion):
            self._doubt(member, accusation, sender, now_ns)
            return
        suspicion = member.suspicion
        counted = () if suspicion is None else suspicion.witnesses
        if suspicion is None or any(suspicion.wants(said.witness) for said in accusation.evidence):
            proven = self._evidence.proven(accusation, sender, counted=counted, now_ns=now_ns)
            if suspicion is not None:
                for testimony in proven:
                    self._node.detector.confirm(member, testimony, now_ns=now_ns)
            elif len(proven) >= self._settings.witnesses_min or any(
                not self._node.flapping.cries_wolf(said.witness) for said in proven
            ):
                suspected = member.accused(MemberState.SUSPECT, proven)
                self._node.detector.accept(suspected, sender, quiet=quiet, now_ns=now_ns)
        if is_declaration and suspicion is not None and self._evidence.convicts(member, alone=False):
            suspicion.hear_declaration(now_ns=now_ns)
            self._node.detector.look_at(member)

    def _doubt(self, member: Member, declaration: Update, sender: GatewayName, now_ns: int) -> None:
        if not self._doubts.take(1, now_ns):
            return
        if member.rumour is None or declaration.incarnation > member.rumour.incarnation:
            proven = self._evidence.proven(declaration, sender, now_ns=now_ns)
            if not proven:
                return
            member.rumour = member.accused(MemberState.FAILED, proven)
        # Send the member a packet, which will carry the declaration, even if a probe is already in progress.
        self._node.outbox.open(member.name)
        self._node.detector.probe(member, accuse=False, now_ns=now_ns)
