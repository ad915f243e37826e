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

from gossipsa.core.effects import RemoveClient
from gossipsa.identifiers import ClientId, Epoch, GatewayName
from gossipsa.ipsec.security_association import SaCounters
from gossipsa.replication.messages import CounterUpdate
from gossipsa.replication.owned_record import Contest, OwnedRecord, Rival
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.sent_request import SentRequest, obeyed_later
from gossipsa.takeover.coordinator import Coordinator
from gossipsa.takeover.deadlines import Due
from gossipsa.takeover.messages import (
    AnnounceOwnership,
    AnswerOffers,
    CloseWindows,
    OfferAnswer,
    OfferOutcome,
    Ownership,
)
from gossipsa.takeover.news import Announcer
from gossipsa.takeover.numbers import PacedRekeys
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.states import State
from gossipsa.takeover.unheard_calls import FRESH_NS, PATIENCE_NS, RECENT_NS, remember


class Whose(Enum):
    """Who has a client that another gateway owns too, under a higher epoch than ours."""

    OURS = "it obeyed us last"
    THEIRS = "it obeyed them last"
    BOTH = "both gateways go on hearing it: its peer has two connections"
    CONTESTED = "we hear it, or have yet to see whether we do"
    UNHEARD = "we do not hear it"
    CONNECTED_TWICE = "we do not hear it on this connection, and they may not on theirs"


def whose(owned: OwnedRecord, rival: Rival, *, now_ns: int) -> Whose:
    """The merge rule of ownership. The client's word counts most, then who hears it, then the epoch."""
    has_obeyed_them = obeyed_later(rival.obeyed, owned.record.obeyed)
    if has_obeyed_them is not None:
        return Whose.THEIRS if has_obeyed_them else Whose.OURS
    is_heard = _is_heard(owned, now_ns)
    other = rival.connection if not rival.is_same else None
    if is_heard and other is not None and owned.whereabouts.heard_beside == other.client:
        return Whose.BOTH
    # Under two ids each is told that the other one's epoch is higher: both would yield.
    if is_heard or owned.whereabouts.contest is not None or rival.is_same:
        return Whose.CONTESTED
    is_one_ike_sa = other is None and not _has_rekeyed_since(owned, rival)
    return Whose.UNHEARD if is_one_ike_sa else Whose.CONNECTED_TWICE


class _Released(msgspec.Struct):
    """A client that was left to whoever has a copy."""

    epoch: Epoch
    next_message_id: int
    counters: tuple[SaCounters, ...] | None = None
    """Its last numbers, once it is taken out."""


class Conflicts(Part):
    """The conflicts that wait for a client's word, and the clients that are taken out after one."""

    def __init__(
        self, shared: Shared, *, coordinator: Coordinator, announcer: Announcer, rekeys: PacedRekeys
    ) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._announcer = announcer
        self._rekeys = rekeys
        self._deadlines.on(Due.CONTEST, self._yield_silent)
        self._leaving: dict[ClientId, tuple[ClientRecord, Rival]] = {}
        """Clients that we own no more, and still have: our last record, and who owns them."""
        self._removing: dict[ClientId, Rival] = {}
        self._released: dict[ClientId, _Released] = {}
        self._to_ask: dict[ClientId, Rival] = {}

    def hear(self, client: ClientId, *, now_ns: int) -> None:
        """An owned client proved that it speaks to us: by authentic ESP or IKE."""
        owned = self._replicator.get(client)
        if owned is None:
            return
        owned.whereabouts.heard_ns = now_ns
        contest = owned.whereabouts.contest
        if contest is not None and now_ns - contest.since_ns >= FRESH_NS:
            self.overtake(owned, contest.rival, now_ns=now_ns)

    def meet(self, owned: OwnedRecord, rival: Rival, *, now_ns: int) -> bool:
        """Somebody owns a client of ours under a higher epoch.

        Returns:
            True if we yielded; False if we wait for the client's word.
        """
        match whose(owned, rival, now_ns=now_ns):
            case Whose.OURS:
                self.overtake(owned, rival, now_ns=now_ns)
            case Whose.THEIRS:
                self.give_up(owned, rival, now_ns=now_ns, is_certain=True)
                return True
            case Whose.UNHEARD:
                self.give_up(owned, rival, now_ns=now_ns)
                return True
            case Whose.CONNECTED_TWICE:
                owned.whereabouts.heard_beside = None
                self._to_ask[owned.record.client] = rival
            case Whose.CONTESTED:
                self._wait_for_its_word(owned, rival, now_ns)
        return False

    def _wait_for_its_word(self, owned: OwnedRecord, rival: Rival, now_ns: int) -> None:
        client, contest = owned.record.client, owned.whereabouts.contest
        if contest is None:
            self._outbox.report("owner-contested", client=client, gateway=rival.gateway)
            # It would answer wherever it is, and that would not be its word.
            self._rekeys.cancel(client)
            owned.whereabouts.contest = Contest(rival, now_ns)
            yields_second = rival.is_same and self._me.gateway > rival.gateway
            self._deadlines.set(
                Due.CONTEST, client, now_ns + PATIENCE_NS + (FRESH_NS if yields_second else 0)
            )
        elif contest.rival.epoch < rival.epoch:
            owned.whereabouts.contest = Contest(rival, contest.since_ns)

    def hear_claim(self, owned: OwnedRecord, rival: Rival, *, now_ns: int) -> None:
        """Somebody wants a client that we own: tell it, above whatever epoch it knows of if we can.

        While the client has yet to decide between us and another owner, who may have died since, what it said
        before does not count.
        """
        client = owned.record.client
        if (
            rival.epoch > owned.record.epoch
            and _is_heard(owned, now_ns)
            and owned.whereabouts.contest is None
        ):
            self.overtake(owned, rival, now_ns=now_ns)
        self._announcer.tell(rival.gateway, client)

    def overtake(
        self,
        owned: OwnedRecord,
        rival: Rival,
        *,
        last_redirect: SentRequest | None = None,
        now_ns: int,
    ) -> OwnedRecord:
        """The client is here: our epoch goes above the rival's.

        The rekey makes an end of it: under a new key nobody else has lanes, and no number is too low.

        Args:
            last_redirect: the one that the client has just answered, if that is how we know.
        """
        record = owned.record
        if last_redirect is not None:
            record = msgspec.structs.replace(record, last_redirect=last_redirect)
        # Another one that is open is with a lower epoch than ours will be, or comes up again.
        self._settle(owned)
        counter = max(record.epoch.counter, rival.epoch.counter)
        former = (rival.gateway, *owned.former, *(holder.gateway for holder in record.replicas))
        # The rival may have taken the client, and may die before it hears of us: what it left is told to its
        # next boot.
        lost = record.succeeded_by(rival.gateway, rival.epoch)
        epoch = Epoch.above(counter, self._me.boot)
        asserted = self._replicator.own(lost.succeeded_by(self._me.gateway, epoch), former=former)
        self._outbox.report("owner-asserted", client=record.client, gateway=rival.gateway)
        if rival.connection is not None:
            if not rival.is_same:
                owned.whereabouts.heard_beside = rival.connection.client
            ownership = Ownership.under_another_id(rival.connection, asserted.record)
            self._outbox.send(rival.gateway, AnnounceOwnership(ownerships=(ownership,)))
        elif all(holder.gateway != rival.gateway for holder in asserted.copies):
            # It may be sending to the client: it does not wait until there are copies.
            self._announcer.tell(rival.gateway, record.client)
        self._rekeys.schedule(record.client, now_ns=now_ns)
        return asserted

    def rival_yielded(self, client: ClientId, gateway: GatewayName, *, now_ns: int) -> None:
        """Another gateway leaves the client to us."""
        owned = self._replicator.get(client)
        contest = owned.whereabouts.contest if owned is not None else None
        if owned is not None and contest is not None and contest.rival.gateway == gateway:
            self._settle(owned)
            self._rekeys.replace_keys(client, now_ns=now_ns)

    def take_silent(self) -> dict[ClientId, Rival]:
        """Clients that are to be asked whether they are here: they connected twice, and say nothing."""
        silent, self._to_ask = self._to_ask, {}
        return silent

    def is_leaving(self, client: ClientId) -> bool:
        """True while a client that is ours no more is being taken out: what is said of it is late."""
        return client in self._leaving or client in self._removing

    @property
    def removing(self) -> int:
        """How many clients are being taken out."""
        return len(self._removing)

    def removed(self, client: ClientId, counters: tuple[SaCounters, ...]) -> None:
        """The client was taken out, or could not be: its owner learns the last numbers, if there are any."""
        if client in self._removing:
            self._close_windows(client, self._removing.pop(client), counters)
        elif client in self._released:
            self._released[client].counters = counters

    def released(self, record: ClientRecord) -> None:
        """Its client is being taken out, and whoever has a copy may take it."""
        remember(
            self._released, record.client, _Released(record.epoch, record.state.ike_sa.message_id_initiator)
        )

    def succeeded(self, client: ClientId, owner: Rival) -> None:
        """A client that was ours has another owner."""
        released = self._released.pop(client, None)
        if released is None:
            return
        if owner.epoch < released.epoch:
            # We had taken the client from it, and nobody else is left to say so.
            left = OfferAnswer(
                client=client,
                epoch=owner.epoch,
                outcome=OfferOutcome.GAVE_UP,
                next_message_id=released.next_message_id,
            )
            self._outbox.send(owner.gateway, AnswerOffers(answers=(left,)))
        if released.counters is None:
            self._removing[client] = owner
        else:
            self._close_windows(client, owner, released.counters)

    def _close_windows(self, client: ClientId, owner: Rival, counters: tuple[SaCounters, ...]) -> None:
        if counters:
            update = CounterUpdate(client=client, epoch=owner.epoch, counters=counters)
            self._outbox.send(owner.gateway, CloseWindows(updates=(update,)))

    def _yield_silent(self, client: ClientId, now_ns: int) -> None:
        owned = self._replicator.get(client)
        contest = owned.whereabouts.contest if owned is not None else None
        if owned is None or contest is None:
            return
        owned.whereabouts.contest = owned.whereabouts.heard_ns = None
        rival = contest.rival
        if (rival.connection is not None and not rival.is_same) or _has_rekeyed_since(owned, rival):
            self._to_ask[client] = rival
        else:
            self.give_up(owned, rival, now_ns=now_ns)

    def give_up(self, owned: OwnedRecord, successor: Rival, *, is_certain: bool = False, now_ns: int) -> None:
        """A higher epoch owns the client (rule R5): SAs go first, and no DELETE is sent.

        Args:
            is_certain: the client is there; else it is called, in case that it says nothing here or there.
        """
        # It may yet obey a call of ours that is on its way.
        if not is_certain or owned.record.first_untaken is not None:
            self._coordinator.leave_to(owned.record, successor.gateway, successor.connection)
        if self.disown(owned, successor, now_ns=now_ns):
            self.take_out(owned.record.client)

    def disown(self, owned: OwnedRecord, successor: Rival, *, now_ns: int) -> bool:
        """A higher epoch owns the client: from here on it is leaving.

        Returns:
            True if it has yet to be taken out; False if a takeover that ends does that.
        """
        record = owned.record
        self._outbox.report("client-yielded", client=record.client)
        self._settle(owned)
        # One that waits for us to let go is of the rival's record: it goes on.
        if self._coordinator.state_of(record.client) is State.ACTIVATING:
            self._coordinator.superseded(record.client, None, now_ns=now_ns)
            return False
        self._leaving[record.client] = (record, successor)
        self._replicator.disown(record.client, successor=successor.gateway, now_ns=now_ns)
        return True

    def take_out(self, client: ClientId) -> None:
        """Deletes what kernel and IKE daemon have of a client that is leaving."""
        record, self._removing[client] = self._leaving.pop(client)
        self._outbox.do(RemoveClient(client=record.client, epoch=record.epoch, state=record.state))

    def _settle(self, owned: OwnedRecord) -> None:
        """The client has decided, or need not."""
        owned.whereabouts.contest = None
        self._deadlines.cancel(Due.CONTEST, owned.record.client)


def has_heard(owned: OwnedRecord, *, since_ns: int) -> bool:
    """True if a client spoke to us after that time."""
    heard_ns = owned.whereabouts.heard_ns
    return heard_ns is not None and heard_ns > since_ns


def _has_rekeyed_since(owned: OwnedRecord, rival: Rival) -> bool:
    """True if we have replaced the IKE_SA on which the client obeyed the rival. A gateway that stood still
    answers a rekey late: a client that took the answer hears nobody else from then on."""
    earlier = owned.record.state.ike_sas[:-1]
    return rival.obeyed is not None and any(each.spis == rival.obeyed.spis for each in earlier)


def _is_heard(owned: OwnedRecord, now_ns: int) -> bool:
    heard_ns = owned.whereabouts.heard_ns
    return heard_ns is not None and now_ns - heard_ns <= RECENT_NS
