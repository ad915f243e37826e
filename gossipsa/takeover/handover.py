"""Planned moves: the owner lives, and consents that another gateway takes a client of its over.

Rule R9. The owner goes on serving until the client has answered the target, and the target sends no ESP
before that answer. The owner keeps to its own sequence numbers and the target to the lanes that it was
granted as a replica, so that both may hold the client's SAs at one time and no number is used twice,
whichever of them dies at whatever moment; nothing has to be taken back when a move fails. The client's answer
is the commit, as in every takeover. Told of it, the owner owns the client no more and burns its lanes, unless
it made the key and never used one of them. Its SAs carry what is still sent through it until the target says
that it serves, or for a moment if it says nothing. Then the owner blocks and deletes them without a DELETE,
and tells the target the numbers that its kernel had received by then: they close the target's replay windows.

The target calls the client with message IDs that our IKE daemon has left out before. A client that answers
without moving answers us, and charon gives an IKE_SA up if it hears an answer to its own next request.

A target that gives up, or falls silent, may have moved the client though it heard no answer. So the owner
tells the client to stay where the owner is, goes above the target's epoch when the client answers, and above
its numbers, which the client's replay window may have reached. Before it says so, our own IKE daemon is put
above the message IDs of what is sent (ike_window.py). A target that holds the client after all, cut off
from us, meets the rules of conflict (conflict.py) like any other. Of a taker that took us for dead, and
leaves the client to us when it hears better, the same is true; but there may be many such clients, and who is
heard need not be told.

A client may rekey at its old gateway between the target's install and its own answer. If word of that
reaches the target before the answer, the target installs the client anew before it lets anything through
(installing.py). What is not closed: word that comes after the answer, and a rekey of the IKE_SA.
Such a client is out of step with the target until it gives its IKE_SA up; the latter is reported as
`handover-out-of-step`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from gossipsa.identifiers import ClientId, Epoch, GatewayName, Holder
from gossipsa.replication.messages import in_parts
from gossipsa.replication.owned_record import OwnedRecord, Rival
from gossipsa.takeover.conflict import Conflicts, has_heard
from gossipsa.takeover.deadlines import Due
from gossipsa.takeover.ike_window import Behind, UsedMessageIds
from gossipsa.takeover.messages import (
    AnswerOffers,
    Offer,
    OfferAnswer,
    OfferClients,
    OfferOutcome,
)
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.redirect import Redirect
from gossipsa.takeover.states import (
    AT_TARGET,
    HANDOVER_TRANSITIONS,
    HandoverEvent,
    HandoverState,
)
from gossipsa.takeover.unheard_calls import FRESH_NS, Call, CalledAway

_MS = 1_000_000
_OFFER_REPEAT_NS = 1_000 * _MS
_RECORD_NS = 50 * _MS
"""A target has a change of the record within that time, mostly."""
_RESERVING_LEVEL = 2
"""A target of level 1 calls clients with the message IDs that our IKE daemon is about to use."""
_UNTAKEN_MAX = 8
"""A client that has yet to take more requests is called by no further ones."""
_TARGET_PATIENCE_NS = 60_000 * _MS
"""Longer than any redirect of a target lasts, with the default settings."""
_UNOFFERED_NS = 5_000 * _MS
"""So long a target has to get the record: meanwhile the client takes no request of our IKE daemon."""
_LEAVING_NS = 2_000 * _MS
"""Longer than a target takes from the client's answer until it serves."""


class _Handover(msgspec.Struct):
    """The planned move of one client."""

    client: ClientId
    target: Holder
    state: HandoverState = HandoverState.WAITING
    epoch: Epoch | None = None
    """As offered."""
    began_ns: int = 0
    is_called: bool = True
    """False if the target never told the client to come, on this IKE_SA."""
    is_reserved: bool = False
    """Our IKE daemon leaves out the message IDs that are left to the target."""
    next_message_id: int = 0
    redirect: Redirect | None = None
    reserved: Redirect | None = None
    """With message IDs that are left to the target: the client has to get over them if it stays."""
    rival: Rival | None = None
    """To whom the client is left unless it answers us."""
    sendings: int = 0
    unsent: tuple[bytes, ...] | None = None
    """Requests that wait until our IKE daemon is above their message IDs; None if it is."""
    serves: bool = False
    """The target says that it serves the client. It may say so before it says that it owns it: of that it
    tells when there are copies."""

    @property
    def other(self) -> Holder:
        """Who else may have the client."""
        return self.target if self.rival is None else self.rival.holder

    def is_at(self, gateway: Holder, epoch: Epoch) -> bool:
        """True if a gateway that speaks of this epoch speaks of our offer."""
        return self.state is not HandoverState.RECALLING and (self.target, self.epoch) == (gateway, epoch)

    def left_by(self, gateway: Holder) -> None:
        """Another gateway leaves the client to us: two must not leave it to each other."""
        if self.rival is not None and self.rival.holder == gateway:
            self.rival = None


class Handovers(Part):
    """All planned moves away from this gateway.

    Args:
        go_above: lets a client's outbound numbers go on above all that a target can have used; takes the
            record and the time in nanoseconds.
    """

    def __init__(
        self,
        shared: Shared,
        *,
        conflicts: Conflicts,
        used_message_ids: UsedMessageIds,
        go_above: Callable[[OwnedRecord, int], None],
    ) -> None:
        super().__init__(shared)
        self._conflicts = conflicts
        self._used_message_ids = used_message_ids
        self._go_above = go_above
        self._handovers: dict[ClientId, _Handover] = {}
        self._waiting: dict[ClientId, None] = {}
        self._deadlines.on(Due.HANDOVER, self._go_on)
        self._offers: dict[GatewayName, list[Offer]] = {}
        self._called_away = CalledAway()

    def __len__(self) -> int:
        """Clients that are to be moved, or being moved, or not quite gone."""
        return len(self._handovers) + self._conflicts.removing

    def __contains__(self, client: object) -> bool:
        return client in self._handovers

    def begin(self, client: ClientId, target: Holder) -> None:
        """Wants an owned client moved. Nothing happens if that is under way."""
        if client not in self._handovers:
            self._handovers[client] = _Handover(client, target)
            self._waiting[client] = None

    def may_try(self, client: ClientId, *, now_ns: int) -> bool:
        """False for a client that is being moved, or stayed not long ago when it was to be."""
        owned = self._replicator.get(client)
        if owned is None or client in self._handovers:
            return False
        stayed_ns = owned.whereabouts.stayed_ns
        return stayed_ns is None or now_ns - stayed_ns >= self._settings.hold_retry_ns

    def cancel_waiting(self, *, now_ns: int) -> None:
        """Those that have not begun stay. What has begun goes on: only the client can end it."""
        for client in tuple(self._waiting):
            self._fire(self._handovers[client], HandoverEvent.CANCELLED, now_ns)

    # What happens

    def gateway_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """It failed, left, or began anew without what it was doing."""
        for handover in tuple(self._handovers.values()):
            if handover.target.gateway == name:
                self._fire(handover, HandoverEvent.TARGET_LOST, now_ns)
        self._called_away.taker_lost(name, now_ns=now_ns)

    def gateway_restarted(self, gateway: Holder, *, now_ns: int) -> None:
        """Its earlier boot may have called back clients that were taken from it, and died before anybody
        heard of that. Those are called that leave our IKE daemon without an answer."""
        self.gateway_lost(gateway.gateway, now_ns=now_ns)
        for owned in self._replicator.owned():
            if owned.is_asked and gateway.gateway in owned.record.former_owners:
                self.left_to_us(owned.record.client, gateway, now_ns=now_ns)

    def hear_answers(self, sender: Holder, message: AnswerOffers, *, now_ns: int) -> None:
        for answer in message.answers:
            handover = self._handovers.get(answer.client)
            owned = self._replicator.get(answer.client)
            if owned is not None and answer.remote is not None:
                owned.note_heard_at(answer.remote)
            if handover is not None and answer.outcome is OfferOutcome.GAVE_UP:
                handover.left_by(sender)
            if handover is None or not handover.is_at(sender, answer.epoch):
                self._hear_of_call(sender, answer, now_ns)
                continue
            match answer.outcome:
                case OfferOutcome.ACCEPTED:
                    self._fire(handover, HandoverEvent.ACCEPTED, now_ns)
                case OfferOutcome.REFUSED:
                    self._fire(handover, HandoverEvent.REFUSED, now_ns)
                case OfferOutcome.GAVE_UP:
                    handover.next_message_id = answer.next_message_id
                    self._fire(handover, HandoverEvent.GAVE_UP, now_ns)
                case OfferOutcome.SERVING:
                    handover.serves = True
                    self._fire(handover, HandoverEvent.SERVING, now_ns)

    def _hear_of_call(self, sender: Holder, answer: OfferAnswer, now_ns: int) -> None:
        """Word of a gateway that takes over, or took over, a client which we did not offer."""
        match answer.outcome:
            case OfferOutcome.CALLED:
                self._called_away.begin(answer.client, Call(sender, answer.next_message_id))
            case OfferOutcome.GAVE_UP:
                self.left_to_us(
                    answer.client,
                    sender,
                    next_message_id=answer.next_message_id,
                    was_told=answer.remote is None,
                    now_ns=now_ns,
                )

    def left_to_us(
        self, client: ClientId, by: Holder, *, next_message_id: int = 0, was_told: bool = True, now_ns: int
    ) -> None:
        """An owned client may have obeyed a gateway that does not serve it: see `Call`."""
        self._called_away.end(client, Call(by, next_message_id, ended_ns=now_ns, was_told=was_told))
        self._conflicts.rival_yielded(client, by.gateway, now_ns=now_ns)
        owned = self._replicator.get(client)
        if owned is not None and self._is_heard_anyway(owned):
            self._called_away.hurry(client)

    def _is_heard_anyway(self, owned: OwnedRecord) -> bool:
        """At an address that moves a client is heard here whomever it obeyed: to listen tells nothing."""
        return self._told_addresses.is_service_address(owned.record.state.ike_sa.local.address)

    def ask(self, client: ClientId, rival: Rival, *, now_ns: int) -> None:
        """An owned client connected to another gateway too, and is silent: it stays if it answers us."""
        owned = self._replicator.get(client)
        if owned is None:
            return
        handover = self._handovers.get(client)
        if handover is not None:
            # It is asked already, or will be if the target does not take it.
            if handover.rival is None or handover.rival.epoch < rival.epoch:
                handover.rival = rival
            return
        handover = _Handover(
            client, rival.holder, state=HandoverState.RECALLING, rival=rival, is_called=False
        )
        self._recall(handover, owned, HandoverEvent.GAVE_UP, now_ns)

    def taken(self, owned: OwnedRecord, rival: Rival, *, now_ns: int) -> bool:
        """Somebody owns a client of ours under a higher epoch.

        Returns:
            True if it has our consent, and the client was given up.
        """
        client = owned.record.client
        handover = self._handovers.get(client)
        if (
            handover is None
            or handover.state not in AT_TARGET
            or handover.target != rival.holder
            # It has a connection of the client's own making, and not what we offered.
            or rival.connection is not None
        ):
            return False
        self._fire(handover, HandoverEvent.TAKEN, now_ns)
        if self._conflicts.disown(owned, rival, now_ns=now_ns):
            if handover.serves:
                self._fire(handover, HandoverEvent.SERVING, now_ns)
        else:
            self._forget(handover)
        self._outbox.report("client-handed-over", client=client, gateway=rival.gateway)
        return True

    def taken_over(self, client: ClientId) -> None:
        """A client is ours anew: a call from when it was ours before has old message IDs."""
        handover = self._handovers.get(client)
        if handover is not None and handover.state is HandoverState.RECALLING:
            self._forget(handover)

    def activated(self, client: ClientId, *, now_ns: int) -> None:
        """Our IKE daemon has heard, or never will, which message ID is the next one."""
        handover = self._handovers.get(client)
        if handover is None:
            return
        handover.is_reserved = True
        if handover.unsent is None:
            return
        if client not in self._replicator:
            self._forget(handover)
        else:
            self._send_unsent(handover)
            self._deadlines.set(Due.HANDOVER, client, now_ns + self._settings.redirect_retransmit_ns[0])

    def ike_received(self, client: ClientId, data: bytes, *, now_ns: int) -> None:
        """Perhaps the answer of a client that was told to stay."""
        handover = self._handovers.get(client)
        if handover is not None and handover.redirect is not None and handover.redirect.hear(data):
            self._fire(handover, HandoverEvent.ANSWERED, now_ns)

    def call_now(self, client: ClientId, *, now_ns: int) -> None:
        """What is sent to a client reaches it, and its answer us, since a moment."""
        handover = self._handovers.get(client)
        if handover is not None and handover.state is HandoverState.RECALLING and handover.unsent is None:
            self._send_redirect(handover, now_ns)

    def answered_late(self, late: Behind, *, now_ns: int) -> None:
        """A client that was called back in vain has heard it after all."""
        owned = self._replicator.get(late.client)
        assert owned is not None
        if late.taker is not None:
            rival = _as_rival(late.taker, owned)
            owned = self._conflicts.overtake(
                owned, rival, last_redirect=late.redirect.answered, now_ns=now_ns
            )
        self._go_above(owned, now_ns)
        self._outbox.report("client-kept", client=late.client, detail="answered late")

    # Time

    def _go_on(self, client: ClientId, now_ns: int) -> None:
        """It has waited long enough in its step."""
        handover = self._handovers.get(client)
        if handover is None:
            return
        if handover.state is HandoverState.LEAVING:
            self._fire(handover, HandoverEvent.TARGET_LOST, now_ns)
        elif client not in self._replicator:
            self._forget(handover)
        elif handover.state is HandoverState.RECALLING:
            self._send_redirect(handover, now_ns)
        elif now_ns >= handover.began_ns + _TARGET_PATIENCE_NS:
            self._fire(handover, HandoverEvent.TARGET_LOST, now_ns)
        elif handover.epoch is None and now_ns >= handover.began_ns + _UNOFFERED_NS:
            self._fire(handover, HandoverEvent.REFUSED, now_ns)
        else:
            self._offer(handover, now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Calls back whoever is not heard: it may have gone to the taker that called it."""
        while self._has_room and (due := self._called_away.pop_due(now_ns)) is not None:
            client, call = due
            owned = self._replicator.get(client)
            if (
                owned is None
                # We have called it since: it is here, or out of reach.
                or owned.whereabouts.called_ns > call.ended_ns
                or (has_heard(owned, since_ns=call.heard_from_ns) and not self._is_heard_anyway(owned))
            ):
                continue
            if client in self._handovers or owned.whereabouts.contest is not None:
                # Its word decides between us and a rival that has it, and may hear it.
                self._called_away.end(client, msgspec.structs.replace(call, ended_ns=now_ns))
                continue
            handover = _Handover(
                client,
                call.taker,
                state=HandoverState.RECALLING,
                next_message_id=call.next_message_id,
            )
            self._recall(handover, owned, HandoverEvent.GAVE_UP, now_ns)

    def next_deadline_ns(self) -> int | None:
        return self._called_away.next_deadline_ns() if self._has_room else None

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: asks whoever may be elsewhere, begins what may begin, and sends offers."""
        for client, rival in self._conflicts.take_silent().items():
            self.ask(client, rival, now_ns=now_ns)
        while self._waiting and self._has_room:
            handover = self._handovers[next(iter(self._waiting))]
            if handover.client in self._replicator:
                self._fire(handover, HandoverEvent.SLOT_FREE, now_ns)
            else:
                self._forget(handover)
        for name, offers in self._offers.items():
            for part in in_parts(offers):
                self._outbox.send(name, OfferClients(offers=part))
        self._offers.clear()

    # The table at work

    @property
    def _has_room(self) -> bool:
        return len(self._handovers) - len(self._waiting) < self._settings.moves_at_once_max

    def _fire(self, handover: _Handover, event: HandoverEvent, now_ns: int) -> None:
        after = HANDOVER_TRANSITIONS[handover.state].get(event)
        owned = self._replicator.get(handover.client)
        if handover.state is HandoverState.LEAVING:
            if after is HandoverState.MOVED:
                self._conflicts.take_out(handover.client)
                self._forget(handover)
        elif owned is None:
            # Deleted, or another gateway's for another reason.
            self._forget(handover)
        elif after is not None:
            handover.state = after
            self._waiting.pop(handover.client, None)
            self._deadlines.cancel(Due.HANDOVER, handover.client)
            match after:
                case HandoverState.OFFERED:
                    handover.began_ns = now_ns
                    if self._peers.level(handover.target.gateway) >= _RESERVING_LEVEL:
                        known = owned.record.state.ike_sa.message_id_initiator
                        handover.reserved = self._used_message_ids.reserve(handover.client)
                        # Those of an earlier offer may be left still: our IKE daemon is told nothing then.
                        handover.is_reserved = owned.record.state.ike_sa.message_id_initiator == known
                    self._offer(handover, now_ns)
                case HandoverState.MOVING:
                    self._deadlines.set(
                        Due.HANDOVER, handover.client, handover.began_ns + _TARGET_PATIENCE_NS
                    )
                case HandoverState.RECALLING:
                    self._recall(handover, owned, event, now_ns)
                case HandoverState.KEPT:
                    self._keep(handover, owned, event, now_ns)
                case HandoverState.LEAVING:
                    self._deadlines.set(Due.HANDOVER, handover.client, now_ns + _LEAVING_NS)

    def _offer(self, handover: _Handover, now_ns: int) -> None:
        owned = self._replicator.get(handover.client)
        assert owned is not None
        if handover.reserved is not None and not (
            handover.is_reserved and handover.target in owned.acknowledged_by()
        ):
            # It does not know yet which message IDs are left to it.
            self._deadlines.set(Due.HANDOVER, handover.client, now_ns + _RECORD_NS)
        elif handover.state is HandoverState.OFFERED:
            record = owned.record
            handover.epoch = record.epoch
            offer = Offer(client=record.client, epoch=record.epoch, sequence=record.sequence)
            self._offers.setdefault(handover.target.gateway, []).append(offer)
            self._deadlines.set(Due.HANDOVER, handover.client, now_ns + _OFFER_REPEAT_NS)

    def _recall(self, handover: _Handover, owned: OwnedRecord, event: HandoverEvent, now_ns: int) -> None:
        self._handovers[handover.client] = handover
        if handover.is_called:
            self._outbox.report(
                "handover-failed", client=handover.client, gateway=handover.target.gateway, detail=event.value
            )
        state = owned.record.state
        if handover.reserved is not None and handover.reserved.spis != state.ike_sa.spis:
            # The client has rekeyed since: nothing was left out on this IKE_SA.
            handover.reserved = None
        if len(state.ike_sas) > 1 and handover.next_message_id > state.ike_sa.message_id_initiator:
            # The other gateway may speak of the IKE_SA before this one.
            handover.next_message_id = 0
        message_ids = self._message_ids(handover, owned, now_ns)
        end = max(message_ids) + 2
        earlier = handover.reserved or self._used_message_ids.resume(owned.record)
        if earlier is not None:
            # Above those our IKE daemon has gone on, the client perhaps has not.
            left = [each for each in earlier.message_ids_left() if each >= handover.next_message_id]
            if len(left) >= _UNTAKEN_MAX:
                message_ids, end = left, earlier.end_message_id
            else:
                # What our IKE daemon has asked above those, the client cannot have taken.
                asked = range(earlier.end_message_id, state.ike_sa.message_id_initiator) if left else ()
                message_ids = tuple(dict.fromkeys((*left, *asked, *message_ids)))
        handover.redirect = self._used_message_ids.stay_here(
            owned.record, message_ids, earlier, was_called=handover.is_called
        )
        if handover.redirect is None:
            self._fire(handover, HandoverEvent.UNANSWERED, now_ns)
            return
        # At once above all that may be tried: what our IKE daemon asks meanwhile must not be among it.
        handover.redirect.lead_to(end)
        self._send_redirect(handover, now_ns)

    def _message_ids(self, handover: _Handover, owned: OwnedRecord, now_ns: int) -> Sequence[int]:
        """Those that the client may expect, the likeliest first."""
        first = max(handover.next_message_id, owned.record.state.ike_sa.message_id_initiator)
        if not handover.is_called or handover.reserved is not None:
            # Nobody else had a reason to ask it anything above that on this IKE_SA.
            return (first,)
        if has_heard(owned, since_ns=now_ns - FRESH_NS):
            return (first, first + 1, first + 2, first + 3)
        # The target may have used up some more than it heard answers to: one at least, if it has the client.
        return (first + 1, first + 2, first, first + 3)

    def _send_redirect(self, handover: _Handover, now_ns: int) -> None:
        owned = self._replicator.get(handover.client)
        assert owned is not None
        assert handover.redirect is not None
        handover.redirect.remote = owned.remote
        sending = handover.redirect.next_sending()
        if sending is None or (handover.rival is not None and handover.sendings >= self._asked_max(handover)):
            self._fire(handover, HandoverEvent.UNANSWERED, now_ns)
            return
        handover.sendings += 1
        handover.unsent, wait_ns = sending
        # Otherwise `activated` follows in any case.
        if not self._used_message_ids.skip(handover.client, handover.redirect):
            self._send_unsent(handover)
            self._deadlines.set(Due.HANDOVER, handover.client, now_ns + wait_ns)

    def _asked_max(self, handover: _Handover) -> int:
        """How often a client is asked that may be a rival's: one of two gateways gives up first."""
        return self._settings.redirect_sendings_a_message_id + 1 + (self._me.gateway > handover.other.gateway)

    def _send_unsent(self, handover: _Handover) -> None:
        if handover.redirect is not None:
            for effect in handover.redirect.as_effects(handover.unsent or ()):
                self._outbox.do(effect)
        handover.unsent = None

    def _keep(self, handover: _Handover, owned: OwnedRecord, event: HandoverEvent, now_ns: int) -> None:
        client, redirect = handover.client, handover.redirect
        rival = handover.rival
        # One that began anew has lost the client too, and one that is cut off may have left it to us.
        name = handover.other.gateway
        is_there = self._peers.holder(name) == handover.other and self._peers.is_live(name)
        if rival is not None and event is HandoverEvent.UNANSWERED and is_there:
            self._forget(handover)
            self._conflicts.give_up(owned, rival, now_ns=now_ns)
            return
        if event is not HandoverEvent.CANCELLED:
            owned.whereabouts.stayed_ns = now_ns
        if redirect is not None:
            if handover.is_called or event is HandoverEvent.ANSWERED:
                # Else it was not looked for under the message IDs that another gateway's call leaves.
                owned.whereabouts.called_ns = now_ns
            if event is HandoverEvent.ANSWERED:
                kept = self._conflicts.overtake(
                    owned,
                    rival or _as_rival(handover.target, owned),
                    last_redirect=redirect.answered,
                    now_ns=now_ns,
                )
                was_left_to_us = client in self._called_away
                if handover.is_called or was_left_to_us or (rival is not None and rival.connection is None):
                    # It may have obeyed another gateway under these keys: its answer ends all calls back.
                    self._go_above(kept, now_ns)
            self._used_message_ids.catch_up(
                client, redirect, taker=handover.target, is_told=handover.unsent is None, now_ns=now_ns
            )
        elif handover.reserved is not None:
            self._used_message_ids.catch_up(client, handover.reserved, was_called=False, now_ns=now_ns)
        self._outbox.report("client-kept", client=client, detail=event.value)
        self._forget(handover)
        if rival is not None and redirect is None:
            # The client has yet to say whose it is.
            self._conflicts.meet(owned, rival, now_ns=now_ns)

    def _forget(self, handover: _Handover) -> None:
        self._handovers.pop(handover.client, None)
        self._waiting.pop(handover.client, None)
        self._deadlines.cancel(Due.HANDOVER, handover.client)


def _as_rival(taker: Holder, owned: OwnedRecord) -> Rival:
    """A gateway that may have taken the client, and did not say so."""
    return Rival(taker.gateway, Epoch(owned.record.epoch.counter + 1, taker.boot))
