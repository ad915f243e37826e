"""What we believe of the others: each change of the table of members, and what follows from it."""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.identifiers import GatewayName
from gossipsa.swim.circle import Circle
from gossipsa.swim.coordinate_map import CoordinateMap
from gossipsa.swim.dissemination import PiggybackQueue
from gossipsa.swim.evidence import Evidence
from gossipsa.swim.flapping import Flapping
from gossipsa.swim.health import LocalHealth
from gossipsa.swim.member import Member
from gossipsa.swim.membership import Membership
from gossipsa.swim.messages import MemberState, Testimony, Update
from gossipsa.swim.outputs import Event
from gossipsa.swim.probe import Prober
from gossipsa.swim.probing import Probing
from gossipsa.swim.reachability import Reachability, Transport
from gossipsa.swim.reunion_calls import ReunionCalls
from gossipsa.swim.ring import RandomSource
from gossipsa.swim.settings import SwimSettings
from gossipsa.swim.sites import SiteRings
from gossipsa.swim.state_exchange import StateExchange
from gossipsa.swim.verdict_times import VerdictTimes
from gossipsa.swim.watch import WatchList


class Beliefs:
    """Adopts claims that were found true, spreads them, and looks for itself at whom they accuse."""

    def __init__(
        self,
        *,
        settings: SwimSettings,
        name: GatewayName,
        table: Membership,
        evidence: Evidence,
        flapping: Flapping,
        verdicts: VerdictTimes,
        health: LocalHealth,
        prober: Prober,
        probing: Probing,
        watch: WatchList,
        coordinates: CoordinateMap,
        reachability: Reachability,
        rings: SiteRings,
        circle: Circle,
        calls: ReunionCalls,
        exchange: StateExchange,
        news: PiggybackQueue,
        events: list[Event],
        random: RandomSource,
        site_of: Callable[[GatewayName], str],
    ) -> None:
        """Args:
        events: what is to be reported is added to it.
        """
        self._settings = settings
        self._name = name
        self._table = table
        self._evidence = evidence
        self._flapping = flapping
        self._verdicts = verdicts
        self._health = health
        self._prober = prober
        self._probing = probing
        self._watch = watch
        self._coordinates = coordinates
        self._reachability = reachability
        self._rings = rings
        self._circle = circle
        self._calls = calls
        self._exchange = exchange
        self._news = news
        self._events = events
        self._random = random
        self._site_of = site_of

    def accept(self, update: Update, sender: GatewayName | None, *, quiet: bool = False, now_ns: int) -> None:
        """Believe a claim.

        Args:
            sender: who told us; None if we found it ourselves.
            quiet: the others know it already.
        """
        known = self._table.get(update.member)
        returned = known is not None and known.state is MemberState.FAILED
        if known is None or (known.boot, known.state.live) != (update.boot, update.state.live):
            self._exchange.hurry(now_ns=now_ns)
        suspicion = None if known is None else known.suspicion
        events = self._table.accept(update, now_ns=now_ns)
        self._events += events
        self._flapping.note(events, returned=returned, suspicion=suspicion, now_ns=now_ns)
        if not quiet:
            self._news.push(update)
        if not update.state.live:
            self._lose(update, now_ns)
            return
        site = self._site_of(update.member)
        self._rings.add(update.member, site)
        self._circle.add(update.member, site)
        self._coordinates.want(update.member)
        member = self._table.get(update.member)
        if member is not None and member.suspicion is not None:
            self._verdicts.look(member)
            self._form_opinion(member, now_ns)
            return
        self._verdicts.discard(update.member)
        if returned:
            # It was cut off, and so were others perhaps: call them, and compare all we know.
            self._calls.call_others(now_ns=now_ns)
            if sender == update.member:
                self._exchange.compare(update.member, now_ns=now_ns)

    def confirm(self, member: Member, testimony: Testimony, *, now_ns: int) -> None:
        """One more witness of a suspicion that we hold."""
        events = self._table.confirm(member.name, testimony, now_ns=now_ns)
        if not events:
            return
        self._events += events
        self._verdicts.look(member)
        coalesce = self._flapping.flaps(member.name)
        evidence = member.testimonies if coalesce else (testimony,)
        self._news.push(member.accused(MemberState.SUSPECT, evidence), coalesce=coalesce)

    def witness(self, member: Member, *, now_ns: int) -> Update:
        """Suspect a member first hand, or confirm the suspicion of others."""
        testimony = self._evidence.testify(member)
        suspicion = member.accused(MemberState.SUSPECT, (testimony,))
        if member.suspicion is not None:
            self.confirm(member, testimony, now_ns=now_ns)
        else:
            self.accept(suspicion, None, now_ns=now_ns)
        return suspicion

    def expel(self, name: GatewayName) -> None:
        """It is no member any more, for good."""
        self._events += self._table.expel(name)
        self._verdicts.discard(name)
        self._prober.cancel(name)
        self._rings.discard(name)
        self._circle.discard(name)
        self._news.drop(name)
        self._flapping.forget(name)

    def _lose(self, update: Update, now_ns: int) -> None:
        """It failed or left."""
        if update.state is MemberState.FAILED:
            self._look_at_neighbours(update.member, now_ns)
        self._prober.cancel(update.member)
        self._rings.discard(update.member)
        self._circle.discard(update.member)
        self._verdicts.discard(update.member)
        if self._reachability.is_open(update.member, Transport.DATAGRAM):
            self._reachability.forget(update.member)
        self._table.disregard(update.member)

    def _form_opinion(self, suspect: Member, now_ns: int) -> None:
        """Somebody suspects this member: agree if we found it silent just now, else ask it ourselves."""
        if not self._settings.second_look:
            return
        if suspect.suspicion is None or self._name in suspect.suspicion.witnesses:
            return
        silent_for_ns = now_ns - suspect.silent_ns
        if silent_for_ns < self._settings.suspicion_max_ns and suspect.heard_ns < suspect.silent_ns:
            self.witness(suspect, now_ns=now_ns)
            return
        # Enough members to confirm, however large the mesh; a member that flaps is not worth them.
        chance = self._settings.second_opinions / max(1, self._table.live_count)
        neighbour = suspect.name in self._watch and not self._health.score
        asked = neighbour or self._random.random() < chance
        if suspect.name in self._watch.close or (asked and not self._flapping.flaps(suspect.name)):
            self._probing.probe(suspect, accuse=False, now_ns=now_ns)

    def _look_at_neighbours(self, failed: GatewayName, now_ns: int) -> None:
        """Deaths come in company: perhaps a site is dark, or the mesh is cut in two right through it."""
        if self._random.random() >= self._settings.second_opinions * self._rings.company(failed):
            return
        for name in self._rings.neighbour(failed, self._table.live):
            member = self._table.get(name)
            if member is not None:
                self._probing.probe(member, accuse=True, now_ns=now_ns)
