"""What we found ourselves: silence, after which we bear witness and pass verdicts, and signs of life."""

from __future__ import annotations

from gossipsa.identifiers import GatewayName
from gossipsa.swim.beliefs import Beliefs
from gossipsa.swim.evidence import Evidence
from gossipsa.swim.health import LocalHealth
from gossipsa.swim.hearing import Hearing
from gossipsa.swim.member import Member
from gossipsa.swim.membership import Membership
from gossipsa.swim.messages import EVIDENCE_MAX, Heard, MemberState, Update
from gossipsa.swim.outbox import Outbox
from gossipsa.swim.probe import Probe
from gossipsa.swim.probing import Probing
from gossipsa.swim.settings import SwimSettings
from gossipsa.swim.verdict_times import VerdictTimes


class Findings:
    """Draws the consequences of probes, answered or not, and of suspicions whose time is over."""

    def __init__(
        self,
        *,
        settings: SwimSettings,
        name: GatewayName,
        table: Membership,
        evidence: Evidence,
        health: LocalHealth,
        hearing: Hearing,
        verdicts: VerdictTimes,
        beliefs: Beliefs,
        probing: Probing,
        outbox: Outbox,
    ) -> None:
        self._settings = settings
        self._name = name
        self._table = table
        self._evidence = evidence
        self._health = health
        self._hearing = hearing
        self._verdicts = verdicts
        self._beliefs = beliefs
        self._probing = probing
        self._outbox = outbox

    def heard(self, member: Member, *, now_ns: int) -> None:
        """Something of this boot of a member arrived: it is alive."""
        member.heard_ns = now_ns
        if member.suspicion is not None:
            member.suspicion.heard_by(self._name)

    def answered(self, suspect: Member | None) -> None:
        """It answered us: tell those who suspect it."""
        if suspect is None or not self._settings.second_look:
            return
        if suspect.suspicion is None or suspect.suspicion.contradicted:
            return
        suspect.suspicion.contradicted = True
        heard = Heard(member=suspect.name, boot=suspect.boot, incarnation=suspect.incarnation)
        for witness in suspect.suspicion.witnesses:
            if witness != self._name and self._table.live(witness):
                self._outbox.post(witness, heard)

    def heard_by_another(self, sender: GatewayName, heard: Heard) -> None:
        """A suspect of ours answered somebody else."""
        member = self._table.get(heard.member)
        if (
            member is not None
            and member.suspicion is not None
            and (member.boot, member.incarnation) == (heard.boot, heard.incarnation)
            and self._table.live(sender)
        ):
            member.suspicion.heard_by(sender)

    def silent(self, probe: Probe, *, now_ns: int) -> None:
        """Nobody answered a probe."""
        member = self._table.get(probe.target)
        if member is None or not member.state.live:
            return
        if probe.relays and not probe.nacks:
            self._health.worsen()
        member.silent_ns = now_ns
        if member.rumour is not None:
            self._believe(member, member.rumour, now_ns)
        elif probe.accuse or member.state is MemberState.SUSPECT:
            suspicion = self._beliefs.witness(member, now_ns=now_ns)
            # The relays have looked for themselves meanwhile: theirs are the first confirmations.
            for relay in probe.relays if self._settings.second_look else ():
                self._outbox.tell(relay, suspicion)

    def pass_verdicts(self, *, now_ns: int) -> None:
        """Fail the suspects whose time to refute is over, if there are witnesses enough and we are well."""
        if not self._verdicts.is_due(now_ns=now_ns):
            return
        if not self._verdicts.we_listen(now_ns=now_ns):
            # It may be we who are deaf, or were: whoever answers us now tells that it is not so.
            self._hearing.wait(now_ns=now_ns)
            self._probing.ask_some(now_ns=now_ns)
            return
        for name in self._verdicts.take_due(now_ns=now_ns):
            suspect = self._table.get(name)
            if suspect is None or suspect.suspicion is None:
                continue
            if self._verdicts.falls(suspect, now_ns=now_ns):
                evidence = self._verdicts.proof(suspect)
                if evidence:
                    failed = suspect.accused(MemberState.FAILED, evidence)
                    self._beliefs.accept(failed, None, now_ns=now_ns)
                    continue
                suspect.suspicion.ask_again(now_ns)
                self._probing.probe(suspect, accuse=True, now_ns=now_ns)
            self._verdicts.look(suspect)

    def _believe(self, member: Member, rumour: Update, now_ns: int) -> None:
        """Others passed the verdict, and now we know it first hand."""
        ours = self._evidence.testify(member)
        others = tuple(said for said in rumour.evidence if said.witness != self._name)
        if len(others) >= self._settings.witnesses_min and self._verdicts.we_listen(now_ns=now_ns):
            failed = member.accused(MemberState.FAILED, (ours, *others)[:EVIDENCE_MAX])
            self._beliefs.accept(failed, None, now_ns=now_ns)
            return
        # With us it is two; but who was alone with it did not give the suspect its time, or we hear nobody.
        for testimony in (ours, *others):
            if member.suspicion is None:
                suspected = member.accused(MemberState.SUSPECT, (testimony,))
                self._beliefs.accept(suspected, None, now_ns=now_ns)
            else:
                self._beliefs.confirm(member, testimony, now_ns=now_ns)
