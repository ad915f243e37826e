"""What we do about claims about other members: adopt them, weigh them, or doubt them.

What a member says of itself counts under its own signature. A suspicion is weighed by its witnesses. A
verdict about a member that we do not suspect is doubted: the member is probed and told, and it refutes.
"""

from __future__ import annotations

from gossipsa.identifiers import GatewayName
from gossipsa.swim.allowance import Allowance
from gossipsa.swim.beliefs import Beliefs
from gossipsa.swim.evidence import Evidence, words_of
from gossipsa.swim.flapping import Flapping
from gossipsa.swim.member import Member
from gossipsa.swim.membership import Membership, Ruling
from gossipsa.swim.messages import MemberState, Update
from gossipsa.swim.outbox import Outbox
from gossipsa.swim.probing import Probing
from gossipsa.swim.reunion_calls import ReunionCalls
from gossipsa.swim.settings import SwimSettings
from gossipsa.swim.state_exchange import StateExchange
from gossipsa.swim.verdict_times import VerdictTimes
from gossipsa.swim.verifier import Verifier

DOUBTS_PER_SECOND = 64
"""Verdicts that we doubt, and therefore tell to those whom they are about."""


class ClaimsAboutOthers:
    """Judges each claim by what we know, and by whose word it is."""

    def __init__(
        self,
        *,
        settings: SwimSettings,
        table: Membership,
        verifier: Verifier,
        evidence: Evidence,
        flapping: Flapping,
        verdicts: VerdictTimes,
        beliefs: Beliefs,
        probing: Probing,
        calls: ReunionCalls,
        exchange: StateExchange,
        outbox: Outbox,
    ) -> None:
        self._settings = settings
        self._table = table
        self._verifier = verifier
        self._evidence = evidence
        self._flapping = flapping
        self._verdicts = verdicts
        self._beliefs = beliefs
        self._probing = probing
        self._calls = calls
        self._exchange = exchange
        self._outbox = outbox
        self._doubts = Allowance(per_second=DOUBTS_PER_SECOND, burst=DOUBTS_PER_SECOND)

    def hear(self, claim: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> bool:
        """Take in a claim.

        Args:
            quiet: what is adopted is not passed on as news.

        Returns:
            False if it is refused: it is malformed, forged, or there is no room for its member.
        """
        if claim.accuses and self._failed(sender):
            # It may hear nobody, and believe that everybody is silent.
            return True
        match self._table.rule(claim):
            case Ruling.ADOPT:
                return self._adopt(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.WEIGH:
                self._weigh(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.BURY:
                known = self._identity_of(claim.member)
                if not self._verifier.speaks(words_of(claim), sender, identity=known, now_ns=now_ns):
                    return False
                if self._evidence.buries(claim, sender, now_ns=now_ns):
                    self._beliefs.accept(claim, sender, quiet=quiet, now_ns=now_ns)
            case Ruling.MISSING:
                self._exchange.fetch(claim.member, sender, now_ns=now_ns)
            case Ruling.OUTDATED:
                self._calls.call_back(claim.member, now_ns=now_ns)
            case Ruling.REFUSE:
                return False
            case Ruling.STALE:
                pass
        return True

    def _failed(self, name: GatewayName) -> bool:
        member = self._table.get(name)
        return member is not None and member.state is MemberState.FAILED

    def _identity_of(self, name: GatewayName) -> bytes:
        member = self._table.get(name)
        return b"" if member is None else member.identity

    def _adopt(self, claim: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> bool:
        words = words_of(claim)
        known = self._identity_of(claim.member)
        if not self._verifier.speaks(words, sender, identity=known, now_ns=now_ns):
            return False
        self._beliefs.accept(words, sender, quiet=quiet, now_ns=now_ns)
        if claim.accuses:
            self._weigh(claim, sender, quiet=quiet, now_ns=now_ns)
        return True

    def _weigh(self, accusation: Update, sender: GatewayName, *, quiet: bool, now_ns: int) -> None:
        """Somebody suspects or failed a member that we take for alive."""
        member = self._table.get(accusation.member)
        assert member is not None, "ruled WEIGH"
        verdict = accusation.state is MemberState.FAILED
        if verdict and not self._settings.second_look:
            proven = self._evidence.proven(accusation, sender, now_ns=now_ns)
            if len(proven) >= self._settings.witnesses_min:
                failed = member.accused(MemberState.FAILED, proven)
                self._beliefs.accept(failed, sender, quiet=quiet, now_ns=now_ns)
            return
        if verdict and (member.suspicion is None or member.heard_since_suspicion):
            self._doubt(member, accusation, sender, now_ns)
            return
        suspicion = member.suspicion
        counted = () if suspicion is None else suspicion.witnesses
        if suspicion is None or any(suspicion.wants(said.witness) for said in accusation.evidence):
            proven = self._evidence.proven(accusation, sender, counted=counted, now_ns=now_ns)
            if suspicion is not None:
                for testimony in proven:
                    self._beliefs.confirm(member, testimony, now_ns=now_ns)
            elif len(proven) >= self._settings.witnesses_min or any(
                not self._flapping.cries_wolf(said.witness) for said in proven
            ):
                suspected = member.accused(MemberState.SUSPECT, proven)
                self._beliefs.accept(suspected, sender, quiet=quiet, now_ns=now_ns)
        if verdict and suspicion is not None and self._evidence.convicts(member, alone=False):
            suspicion.hear_verdict(now_ns=now_ns)
            self._verdicts.look(member)

    def _doubt(self, member: Member, verdict: Update, sender: GatewayName, now_ns: int) -> None:
        if not self._doubts.take(1, now_ns):
            return
        if member.rumour is None or verdict.incarnation > member.rumour.incarnation:
            proven = self._evidence.proven(verdict, sender, now_ns=now_ns)
            if not proven:
                return
            member.rumour = member.accused(MemberState.FAILED, proven)
        # The rumour goes with this packet, whether or not a probe is under way.
        self._outbox.open(member.name)
        self._probing.probe(member, accuse=False, now_ns=now_ns)
