"""Two gateways that both serve a client, each believing that it is the owner: the client decides again.

It happens when two halves of a mesh take one client over. It obeys both in turn, and the order of their
epochs is not the order in which it moved: that of the message IDs of their redirects is (sent_request.py).
Whoever it obeyed last asserts itself above the higher epoch, and the other one yields.

Where message IDs cannot tell, a higher epoch alone takes no client away from a gateway that hears it: that
gateway waits for one more sign of the client, and asserts itself when it comes. If none comes it yields, and
the other one calls the client, unless it hears it. Nothing is at stake meanwhile but time: each of the two
keeps to lanes of its own.

If a client connected anew, elsewhere, the two have it under different ids, on IKE_SAs that say nothing of
each other, and either may take its own for the newer one. So a silent client is asked first, by both: it
answers on the IKE_SA that it has. If it answers nobody, one of them yields before the other one would. If
both go on hearing it the peer has two connections, as a site may, and nothing is contested.
"""

from __future__ import annotations

from enum import Enum

import msgspec

from gossipsa.core.failover.announcer import Announcer
from gossipsa.core.failover.client_context import ClientContext, Rival
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.installing import Removals
from gossipsa.core.failover.numbers import PacedRekeys
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.route_generations import route_of
from gossipsa.core.failover.states import AT_TARGET, Event, State
from gossipsa.core.model.failover_messages import AnnounceOwnership, Ownership
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.sent_request import SentRequest, obeyed_later
from gossipsa.identifiers import ClientId, Epoch, GatewayName

_MS = 1_000_000
RECENT_NS = 2_500 * _MS
"""A client that was heard within this time may still be here: counters are read about once a second."""
FRESH_NS = 1_200 * _MS
"""What is read sooner after a conflict came up may have arrived before."""
PATIENCE_NS = 3_000 * _MS
"""A client that says nothing for so long after a conflict came up is the rival's."""


class ResolvedOwner(Enum):
    """Who has a client that another gateway owns too, under a higher epoch than ours."""

    TARGETS = "we have offered it to them"
    OURS = "it obeyed us last"
    THEIRS = "it obeyed them last"
    BOTH = "both gateways go on hearing it: its peer has two connections"
    CONTESTED = "we hear it, or have yet to see whether we do"
    UNHEARD = "we do not hear it"
    CONNECTED_TWICE = "we do not hear it on this connection, and they may not on theirs"


def resolve_owner(case: ClientContext, rival: Rival, *, now_ns: int) -> ResolvedOwner:
    """The merge rule of ownership. Our own consent counts most, then the client's word, then who hears it,
    then the epoch."""
    # A connection of the client's own making is not what we offered.
    if case.state in AT_TARGET and case.handover.target == rival.holder and rival.connection is None:
        return ResolvedOwner.TARGETS
    has_obeyed_them = obeyed_later(rival.obeyed, case.record.obeyed)
    if has_obeyed_them is not None:
        return ResolvedOwner.THEIRS if has_obeyed_them else ResolvedOwner.OURS
    is_heard = _is_heard(case, now_ns)
    other = rival.connection if not rival.is_same else None
    if is_heard and other is not None and case.whereabouts.heard_beside == other.client:
        return ResolvedOwner.BOTH
    # Under two ids each is told that the other one's epoch is higher: both would yield.
    if is_heard or case.is_contested or rival.is_same:
        return ResolvedOwner.CONTESTED
    return ResolvedOwner.UNHEARD if _has_one_ike_sa(case, rival) else ResolvedOwner.CONNECTED_TWICE


class Conflicts(FailoverComponent):
    """Does what `resolve_owner` says, and waits for the client's word where that has to decide."""

    def __init__(
        self, shared: FailoverDependencies, *, announcer: Announcer, rekeys: PacedRekeys, removals: Removals
    ) -> None:
        super().__init__(shared)
        self._announcer = announcer
        self._rekeys = rekeys
        self._removals = removals
        self._deadlines.on(Due.CONTEST, self._yield_silent)

    def meet(self, case: ClientContext, rival: Rival, *, now_ns: int) -> bool:
        """Somebody owns a client of ours under a higher epoch.

        Returns:
            True if we yielded; False if the client stays, or we wait for its word.
        """
        match resolve_owner(case, rival, now_ns=now_ns):
            case ResolvedOwner.TARGETS:
                case.handover.taken_by(rival, case.record)
                self._contexts.fire(case, Event.TAKEN, now_ns=now_ns)
            case ResolvedOwner.OURS:
                self.overtake(case, rival, now_ns=now_ns)
            case ResolvedOwner.THEIRS:
                self.give_up(case, rival, now_ns=now_ns, is_certain=True)
            case ResolvedOwner.UNHEARD:
                self.give_up(case, rival, now_ns=now_ns)
            case ResolvedOwner.CONNECTED_TWICE:
                case.whereabouts.note_heard_beside(None)
                self._have_asked(case, rival)
            case ResolvedOwner.CONTESTED:
                self._wait_for_its_word(case, rival, now_ns)
        return not case.is_ours

    def hear(self, case: ClientContext, *, now_ns: int) -> None:
        """An owned client proved that it speaks to us: by authentic ESP or IKE."""
        case.whereabouts.hear(now_ns)
        contest = case.whereabouts.contest
        if contest is not None and now_ns - contest.since_ns >= FRESH_NS:
            self.overtake(case, contest.rival, now_ns=now_ns)

    def hear_claim(self, case: ClientContext, rival: Rival, *, now_ns: int) -> None:
        """Somebody wants a client that we own: tell it, above whatever epoch it knows of if we can.

        While the client has yet to decide between us and another owner, who may have died since, what it said
        before does not count.
        """
        # mark: owner-keeps-heard-client
        if rival.epoch > case.record.epoch and _is_heard(case, now_ns) and not case.is_contested:
            self.overtake(case, rival, now_ns=now_ns)
        self._announcer.tell(rival.gateway, case.client)

    def rival_yielded(self, client: ClientId, gateway: GatewayName, *, now_ns: int) -> None:
        """Another gateway leaves the client to us."""
        case = self._contexts.ours(client)
        contest = case.whereabouts.contest if case is not None else None
        # mark: rekey-after-rival-yields
        if case is not None and contest is not None and contest.rival.gateway == gateway:
            # mark: rival-yields
            self._settle(case)
            self._rekeys.replace_keys(case, now_ns=now_ns)

    def overtake(
        self, case: ClientContext, rival: Rival, *, last_redirect: SentRequest | None = None, now_ns: int
    ) -> None:
        """The client is here: our epoch goes above the rival's.

        The rekey makes an end of it: under a new key nobody else has lanes, and no number is too low.

        Args:
            last_redirect: the one that the client has just answered, if that is how we know.
        """
        record = case.record
        if last_redirect is not None:
            record = msgspec.structs.replace(record, last_redirect=last_redirect)
        contest = case.whereabouts.contest
        self._settle(case)
        counter = max(record.epoch.counter, rival.epoch.counter)
        former = (rival.gateway, *case.owned.former, *(holder.gateway for holder in record.replicas))
        # The rival may have taken the client, and may die before it hears of us: what it left is told to its
        # next boot.
        lost = record.succeeded_by(rival.gateway, rival.epoch)
        self._contexts.own(
            lost.succeeded_by(self._me.gateway, Epoch.above(counter, self._me.boot)), former=former
        )
        # The rival's route may outlive the rival.
        self._outbox.do(route_of(case.record))
        self._outbox.report("owner-asserted", client=record.client, gateway=rival.gateway)
        if contest is not None and contest.rival.gateway != rival.gateway:
            # One with the same id has a lower epoch than ours now, or comes up again. Others never would.
            # mark: rival-told-under-its-id
            self._tell_under_its_id(case, contest.rival)
        if rival.connection is not None:
            self._tell_under_its_id(case, rival)
        elif all(holder.gateway != rival.gateway for holder in case.owned.copies):
            # It may be sending to the client: it does not wait until there are copies.
            self._announcer.tell(rival.gateway, record.client)
        self._rekeys.schedule(record.client, now_ns=now_ns)

    def _tell_under_its_id(self, case: ClientContext, rival: Rival) -> None:
        if rival.connection is None:
            return
        if not rival.is_same:
            case.whereabouts.note_heard_beside(rival.connection.client)
        ownership = Ownership.under_another_id(rival.connection, case.record)
        self._outbox.send(rival.gateway, AnnounceOwnership(ownerships=(ownership,)))

    def give_up(
        self, case: ClientContext, successor: Rival, *, is_certain: bool = False, now_ns: int
    ) -> None:
        """A higher epoch owns the client (rule R5): SAs go first, and no DELETE is sent.

        Args:
            is_certain: the client is there; else it is called, in case that it says nothing here or there.
        """
        # It may yet obey a call of ours that is on its way.
        if not is_certain or case.record.first_untaken is not None:
            self._notices.leave_to(case.record, successor.gateway, successor.connection)
        if case.state is State.ACTIVATING:
            # The takeover takes out what it has put in.
            self._report_yielded(case)
            case.attempt.supersede()
            self._contexts.fire(case, Event.SUPERSEDED, now_ns=now_ns)
        else:
            self._removals.take_out(case, self.disown(case, successor, now_ns=now_ns), successor)

    def disown(self, case: ClientContext, successor: Rival, *, now_ns: int) -> ClientRecord:
        """A higher epoch owns the client, which has yet to be taken out. Returns our last record."""
        self._report_yielded(case)
        return self._contexts.disown(case, successor=successor.gateway, now_ns=now_ns)

    def _report_yielded(self, case: ClientContext) -> None:
        self._outbox.report("client-yielded", client=case.client)
        self._settle(case)

    def _wait_for_its_word(self, case: ClientContext, rival: Rival, now_ns: int) -> None:
        contest = case.whereabouts.contest
        if contest is None:
            self._outbox.report("owner-contested", client=case.client, gateway=rival.gateway)
            # It would answer wherever it is, and that would not be its word.
            self._rekeys.cancel(case.client)
            case.whereabouts.contest_with(rival, now_ns)
            # mark: only-one-gateway-yields
            yields_second = rival.is_same and self._me.gateway > rival.gateway
            self._deadlines.set(Due.CONTEST, case, now_ns + PATIENCE_NS + (FRESH_NS if yields_second else 0))
        elif contest.rival.epoch < rival.epoch:
            case.whereabouts.contest_with(rival, contest.since_ns)

    def _yield_silent(self, case: ClientContext, now_ns: int) -> None:
        contest = case.whereabouts.contest
        if contest is None:
            return
        case.whereabouts.end_contest_in_silence()
        if _has_one_ike_sa(case, contest.rival):
            self.give_up(case, contest.rival, now_ns=now_ns)
        else:
            self._have_asked(case, contest.rival)

    def _have_asked(self, case: ClientContext, rival: Rival) -> None:
        """It is, as soon as it can be (rule J3)."""
        case.whereabouts.queue_check(rival)
        self._contexts.note_changed(case)

    def _settle(self, case: ClientContext) -> None:
        """The client has decided, or need not."""
        case.whereabouts.end_contest()
        self._deadlines.cancel(Due.CONTEST, case)


def _has_one_ike_sa(case: ClientContext, rival: Rival) -> bool:
    """False if the rival has another connection, or we have replaced the IKE_SA on which the client obeyed
    it. A gateway that stood still answers a rekey late: a client that took the answer hears nobody else."""
    if rival.connection is not None and not rival.is_same:
        return False
    earlier = case.record.state.ike_sas[:-1]
    # mark: confirmed-updates-compared
    return rival.obeyed is None or all(each.spis != rival.obeyed.spis for each in earlier)


def _is_heard(case: ClientContext, now_ns: int) -> bool:
    heard_ns = case.whereabouts.heard_ns
    return heard_ns is not None and now_ns - heard_ns <= RECENT_NS
