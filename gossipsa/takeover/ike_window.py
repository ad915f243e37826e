"""The window of one IKE_SA that has changed its gateway: message IDs that client and IKE daemon expect.

`UsedMessageIds`: our IKE daemon must not meet the message IDs of requests that gossipsa itself sent a client.

A client that is told to move takes the request that it expects, and then the next one, if that was sent too.
What it took is known only when it answers, and it ignores whatever it is asked under a message ID that it has
taken. Nor may the IKE daemon hear an answer to the message ID of its own next request: charon gives an IKE_SA
up for that. So it goes on above all that was sent; and the client is sent the rest until it is there too.

A client may sleep for long, and its owner may die meanwhile, or gossipsa begin anew there: the record says
from where on.

`IkeWindows`: an IKE daemon may not be in step with a client that has, or had, another gateway too. Each side
takes the other one's requests in the order of their message IDs (RFC 7296 section 2.2).

- The client may be behind. An IKE daemon that is started anew goes on above all that the former one asked. A
  client that was out of reach when that asked its last question waits for it still, and the new one gives it
  up in the end. So whoever does not answer the first request after a restart is sent one of ours under the
  message ID of the lost one. A client that is found without its record may lack several: an earlier boot of
  ours had the IKE daemon leave them out. If it speaks to us and does not answer even then, it has taken
  requests of another gateway that found it too: the IKE daemon goes on above those.
- The client may repeat its last request. A gateway that has answered it, and told its replicas so, may die
  before the answer arrives. The taker's IKE daemon neither has that answer nor waits for the request, which
  would come until the client gives up: it has to take it once more.
- The client may be ahead. A gateway that dies after it has answered a client, and before it has told its
  replicas, leaves a record whose message ID lies behind. Or another gateway answers it at any time: one that
  had the client for a moment, or stood still and finds a request that waited for it. The IKE daemon ignores
  all that the client asks from then on, its rekeys too, until the client gives the gateway up. But a client
  whose window is one request sends the next one only when it has had an answer to that before (RFC 7296
  section 2.3): an authentic request says itself what to expect. The IKE daemon may have answered such a
  request, and its word be on the way to us: it gets a moment. Nor is it told anything while it waits for an
  answer of the client: charon would ask anew under the same message ID, and take the old answer for the new
  one.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from gossipsa.core.effects import ActivateClient, ExpectRequest, RekeyChild, RekeyUnknownChildren
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint, Holder
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSa
from gossipsa.replication.owned_record import IkeWindow, OwnedRecord
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.sent_request import SentRequest
from gossipsa.takeover.deadlines import Due
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.redirect import Redirect

RESERVED = 2
"""Message IDs for another gateway: one that the client may just have taken from us, and the next one."""
_LEFT_OUT_MAX = 8
"""Message IDs that an earlier boot of ours may have had the IKE daemon leave out, or another gateway used."""
_TELLING_NS = 500_000_000
"""Our IKE daemon hears within that time which message IDs to leave out."""


class Behind(msgspec.Struct, eq=False):
    """A client that has yet to take requests which it was sent."""

    client: ClientId
    redirect: Redirect
    taker: Holder | None
    """Whom it may have obeyed, if it was called back in vain."""
    was_called: bool
    """False if nobody can have called it away."""
    sendings: int = 0
    told_ns: int = 0
    """By then our IKE daemon has heard which message IDs are used: nothing is sent before."""


class UsedMessageIds(Part):
    """Keeps IKE daemon and clients in step after redirects."""

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared)
        self._behind: dict[ClientId, Behind] = {}
        self._deadlines.on(Due.UNTAKEN, self._send)

    def skip(self, client: ClientId, redirect: Redirect) -> bool:
        """Has our IKE daemon go on above the message IDs of a redirect. False if it is there already."""
        owned = self._replicator.get(client)
        message_id = redirect.end_message_id
        if owned is None or owned.record.state.ike_sa.message_id_initiator >= message_id:
            return False
        if owned.record.state.ike_sa.spis != redirect.spis:
            # The client has rekeyed since: the new IKE_SA counts from 0.
            return False
        # Noted here too: an IKE daemon that is away now gets the client back by its record.
        expected = owned.record.state.ike_sa.message_id_responder
        state = owned.record.state.with_message_ids(initiator=message_id, responder=expected)
        self._replicator.change(client, state)
        self._note(client, redirect)
        self._outbox.do(
            ActivateClient(
                client=client,
                epoch=owned.record.epoch,
                state=state,
                message_id_initiator=message_id,
                stays_blocked=bool(owned.installed.unusable),
            )
        )
        return True

    def reserve(self, client: ClientId) -> Redirect | None:
        """Has our IKE daemon leave out the message IDs that another gateway is to call the client with.

        A client that answers without moving answers us. The record tells which: its first untaken ones.

        Returns:
            The exchange by which the client gets over them in the end; None if it has no usable keys.
        """
        owned = self._replicator.get(client)
        assert owned is not None
        ike_sa = owned.record.state.ike_sa
        earlier = self.resume(owned.record)
        left = earlier.message_ids_left() if earlier is not None else range(0)
        known = ike_sa.message_id_initiator
        first = left.start if left else known
        redirect = self.stay_here(owned.record, (first,), earlier)
        if redirect is not None:
            # What our IKE daemon has asked above those that are left, it asks anew above ours.
            redirect.lead_to(max(known + (known > left.stop), first + RESERVED))
            self.skip(client, redirect)
        return redirect

    def catch_up(
        self,
        client: ClientId,
        redirect: Redirect,
        *,
        taker: Holder | None = None,
        was_called: bool = True,
        is_told: bool = True,
        now_ns: int,
    ) -> None:
        """No redirect is under way any more: the client is to take all requests that it was sent.

        Args:
            taker: whom it may have obeyed, if it did not answer us.
            was_called: False if nobody can have called it away.
            is_told: False if our IKE daemon is yet to hear which message IDs are used.
        """
        told_ns = 0 if is_told else now_ns + _TELLING_NS
        self._behind[client] = Behind(client, redirect, taker, was_called, told_ns=told_ns)
        self._note(client, redirect)
        self._send(client, now_ns)

    def recover(self, client: ClientId, *, now_ns: int) -> None:
        """A client was found again after a start of ours: goes on with what its record says."""
        owned = self._replicator.get(client)
        assert owned is not None
        ike_sa, first = owned.record.state.ike_sa, owned.record.first_untaken
        known = ike_sa.message_id_initiator
        if first is None or first.spis != ike_sa.spis or first.message_id >= known:
            return
        end = known
        if known > first.message_id + RESERVED:
            # The last one may be a request of the IKE daemon's own, which must not hear the answer to one of
            # ours. If it is not, the next one of the IKE daemon goes unanswered, and it is made up for then.
            end -= 1
            owned.ike_window = IkeWindow(
                ike_sa=ike_sa.spis, first_asked=known, answered=known, expected=_expected_when_found(owned)
            )
        self.fill(client, range(first.message_id, end), now_ns=now_ns)

    def fill(
        self, client: ClientId, message_ids: range, *, is_first_known: bool = False, now_ns: int
    ) -> None:
        """An owned client may wait for requests with these message IDs: it gets some of ours.

        Args:
            is_first_known: it has taken all before these.
        """
        owned = self._replicator.get(client)
        assert owned is not None
        known = self._behind.get(client)
        if known is not None and known.redirect.spis == owned.record.state.ike_sa.spis:
            known.redirect.lead_to(message_ids.stop)
            return
        redirect = self.stay_here(owned.record, message_ids[:1], was_called=True)
        if redirect is not None:
            redirect.lead_to(message_ids.stop)
            if is_first_known:
                redirect.next_message_id = message_ids.start
            self.catch_up(client, redirect, now_ns=now_ns)

    def leap(self, client: ClientId, *, now_ns: int) -> None:
        """An owned client may expect a later request than our IKE daemon asks: both go on above that."""
        owned = self._replicator.get(client)
        assert owned is not None
        known = owned.record.state.ike_sa.message_id_initiator
        redirect = self.resume(owned.record) or self.stay_here(owned.record, (known,), was_called=True)
        if redirect is not None:
            redirect.lead_to(known + _LEFT_OUT_MAX)
            self.skip(client, redirect)
            self.catch_up(client, redirect, is_told=False, now_ns=now_ns)

    def stay_here(
        self,
        record: ClientRecord,
        message_ids: Sequence[int],
        earlier: Redirect | None = None,
        *,
        was_called: bool = False,
    ) -> Redirect | None:
        """Tells a client that its gateway is where it is; None if it has no usable keys.

        Args:
            message_ids: which the client may expect, the likeliest first.
            was_called: another gateway may have it, and its address too.
        """
        local = record.state.ike_sa.local
        # Until a found client has answered its rekey, nobody knows what an earlier boot left out.
        is_unknown = record.state.is_bare and record.found_ike_sa == record.state.ike_sa.spis
        try:
            return Redirect(
                record.state,
                local=local,
                settings=self._settings,
                entropy=self._entropy,
                message_ids=message_ids,
                further_addresses=self._told_addresses.besides(local.address, record),
                is_at_local=True,
                earlier=earlier,
                paths=self._told_addresses.paths_from(local.address) if was_called else None,
                lost_max=_LEFT_OUT_MAX if is_unknown else 1,
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=record.client, detail=str(error))
            return None

    def resume(self, record: ClientRecord) -> Redirect | None:
        """The redirect that a client is behind with on its IKE_SA, if any: the caller goes on with it."""
        self._deadlines.cancel(Due.UNTAKEN, record.client)
        behind = self._behind.pop(record.client, None)
        is_current = behind is not None and behind.redirect.spis == record.state.ike_sa.spis
        return behind.redirect if behind is not None and is_current else None

    def ike_received(self, client: ClientId, header: Header, data: bytes, *, now_ns: int) -> Behind | None:
        """Perhaps an answer of an owned client that is behind.

        Returns:
            One that was called back in vain, when it has heard it after all.
        """
        behind = self._behind.get(client)
        if behind is None or not header.is_response:
            return None
        redirect = behind.redirect
        expected, was_answered = redirect.next_message_id, redirect.answered_message_id is not None
        is_answer = redirect.hear(data)
        if is_answer and redirect.answered is not None:
            # It may have obeyed somebody else between two requests of ours.
            self._replicator.note_obeyed(client, redirect.answered)
        if redirect.next_message_id > expected:
            self.begin_again(client, now_ns=now_ns)
        return behind if is_answer and not was_answered and behind.was_called else None

    def begin_again(self, client: ClientId, *, now_ns: int) -> None:
        """A client is in reach, or is heard elsewhere: it is asked as often as at first."""
        behind = self._behind.get(client)
        if behind is not None:
            behind.sendings = 0
            self._send(client, now_ns)

    def call_now(self, client: ClientId, *, now_ns: int) -> None:
        """What is sent to a client reaches it, and its answer us, since a moment."""
        if client in self._behind:
            self._send(client, now_ns)

    def _send(self, client: ClientId, now_ns: int) -> None:
        behind = self._behind[client]
        if now_ns < behind.told_ns:
            self._deadlines.set(Due.UNTAKEN, client, behind.told_ns)
            return
        redirect = behind.redirect
        owned = self._replicator.get(client)
        if owned is not None:
            redirect.remote = owned.remote
        requests = redirect.requests_left()
        if not requests or owned is None or owned.record.state.ike_sa.spis != redirect.spis:
            del self._behind[client]
            self._deadlines.cancel(Due.UNTAKEN, client)
            self._replicator.note_untaken(client, None)
            return
        tests = redirect.way_tests()
        for effect in redirect.as_effects(requests if tests is None else tests):
            self._outbox.do(effect)
        # One that keeps silent is asked again, if seldom, as long as it is ours.
        is_often = behind.sendings < len(self._settings.redirect_retransmit_ns)
        wait_ns = (
            self._settings.redirect_retransmit_ns[behind.sendings]
            if is_often
            else self._settings.hold_retry_ns
        )
        behind.sendings += 1
        self._deadlines.set(Due.UNTAKEN, client, now_ns + wait_ns)

    def _note(self, client: ClientId, redirect: Redirect) -> None:
        left = redirect.message_ids_left()
        first = SentRequest(spis=redirect.spis, message_id=left.start) if left else None
        self._replicator.note_untaken(client, first)


_ANSWER_NS = 1_000_000_000
"""A client in reach answers within that time."""
_REKEY_OF_ALL_NS = 3_000_000_000
"""The same when the IKE daemon rekeys all its clients at once."""
_ASKING_NS = 200_000_000
"""The IKE daemon tells within that time what it asks a client, and what it has answered."""


class IkeWindows(Part):
    """Brings clients and IKE daemon into step: see `IkeWindow`."""

    def __init__(self, shared: Shared, *, used_message_ids: UsedMessageIds) -> None:
        super().__init__(shared)
        self._used_message_ids = used_message_ids
        self._ignored: list[ClientId] = []
        """Those of which the IKE daemon is to be told at the end of this run."""
        self._deadlines.on(Due.UNANSWERED, self._make_up_for_lost)
        self._deadlines.on(Due.IGNORED, lambda client, _: self._ignored.append(client))

    def restoring(self, client: ClientId, state: ClientState) -> None:
        """The IKE daemon, started anew, is given a client. What the one before it asked last may be lost."""
        owned = self._replicator.get(client)
        ike_sa = state.ike_sa
        if owned is not None and ike_sa.message_id_initiator:
            owned.ike_window = IkeWindow(ike_sa=ike_sa.spis, first_asked=ike_sa.message_id_initiator)

    def found(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon tells of a client that is new to us. One without CHILD_SAs that we could know was
        there before us, and is asked to rekey them."""
        owned = self._replicator.get(client)
        if owned is None or not owned.record.state.is_bare:
            return
        ike_sa = owned.record.state.ike_sa
        if ike_sa.message_id_initiator:
            asked = ike_sa.message_id_initiator - 1
            owned.ike_window = IkeWindow(ike_sa=ike_sa.spis, first_asked=asked, answered=asked, is_found=True)
            self._deadlines.set(Due.UNANSWERED, client, now_ns + _REKEY_OF_ALL_NS)

    def has(self, client: ClientId) -> None:
        """The IKE daemon has an owned client from its record."""
        owned = self._replicator.get(client)
        if owned is None:
            return
        ike_sa = owned.record.state.ike_sa
        _, before = self._find(client)
        is_found = before is not None and before.is_found
        owned.ike_window = IkeWindow(
            ike_sa=ike_sa.spis,
            first_asked=before.first_asked if before is not None and not is_found else None,
            answered=ike_sa.message_id_initiator,
            expected=ike_sa.message_id_responder,
            is_found=is_found,
        )
        if owned.whereabouts.taken is None and owned.record.state.is_bare:
            self._ask_again(client)

    def asks(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon is about to ask a client something, and will tell us later."""
        owned, (ike_sa, window) = self._replicator.get(client), self._find(client)
        if (
            window is None
            and ike_sa is not None
            and owned is not None
            and _expected_when_found(owned) is not None
        ):
            # An earlier boot may have known of a request that the client has missed.
            window = self._begin(client, ike_sa, now_ns)
            window.first_asked = ike_sa.message_id_initiator or None
        if window is not None:
            window.told_ns = now_ns + _ASKING_NS

    def changed(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon tells of a client: perhaps that it has asked it something."""
        ike_sa, window = self._find(client)
        if ike_sa is None or window is None:
            return
        owned = self._replicator.get(client) if window.is_found else None
        if owned is not None and not owned.record.state.is_bare:
            window.first_asked = None
        if window.taken_below(ike_sa.message_id_responder):
            self._ask_again(client)
        if (
            window.first_asked is not None
            and ike_sa.message_id_initiator > window.first_asked
            and not self._deadlines.has(Due.UNANSWERED, client)
        ):
            self._deadlines.set(Due.UNANSWERED, client, now_ns + _ANSWER_NS)

    def _ask_again(self, client: ClientId) -> None:
        """Told a message ID, the IKE daemon put off what it was asking until it has something else to ask."""
        owned = self._replicator.get(client)
        if owned is None or owned.whereabouts.contest is not None:
            return
        state = owned.record.state
        if state.is_bare:
            # It was found without a record: we learn of its CHILD_SAs by the rekeys that were put off.
            self._outbox.do(RekeyUnknownChildren(client=client))
        for outbound_spi in self._replicator.keys_to_replace(owned.record):
            self._outbox.do(RekeyChild(client=client, state=state, outbound_spi=outbound_spi))

    def hear(self, client: ClientId, header: Header, data: bytes, *, now_ns: int) -> None:
        """An IKE message of an owned client arrived."""
        ike_sa, window = self._find(client)
        if ike_sa is None:
            return
        if header.is_response:
            if (
                window is not None
                and header.message_id >= window.first_unanswered
                and is_authentic(data, ike_sa)
            ):
                self._hear_answer(client, window, header.message_id, now_ns)
        elif self._is_ignored(client, header.message_id) and is_authentic(data, ike_sa):
            if window is None:
                window = self._begin(client, ike_sa, now_ns)
            window.ignored = header.message_id
            if not self._deadlines.has(Due.IGNORED, client):
                self._deadlines.set(Due.IGNORED, client, now_ns + _ASKING_NS)
        elif window is not None and window.made_up_ns is not None:
            is_overdue = now_ns >= window.made_up_ns + _ANSWER_NS and not self._is_contested(client)
            if is_overdue and is_recent_request(header, data, ike_sa):
                window.made_up_ns = None
                self._used_message_ids.leap(client, now_ns=now_ns)

    def hear_from(
        self, client: ClientId, header: Header, data: bytes, source: Endpoint, *, now_ns: int
    ) -> None:
        """An owned client is where its requests come from (RFC 7296 section 2.23)."""
        owned = self._replicator.get(client)
        if owned is not None and source != owned.remote:
            ike_sa = owned.record.state.ike_sa
            if is_recent_request(header, data, ike_sa):
                owned.note_heard_at(source)
                self._used_message_ids.begin_again(client, now_ns=now_ns)

    def _begin(self, client: ClientId, ike_sa: IkeSa, now_ns: int) -> IkeWindow:
        """Of a client that was in step so far, and answers in a moment if the IKE daemon is asking it."""
        owned = self._replicator.get(client)
        assert owned is not None
        window = owned.ike_window = IkeWindow(
            ike_sa=ike_sa.spis,
            answered=ike_sa.message_id_initiator,
            expected=_expected_when_found(owned),
            told_ns=now_ns + _ANSWER_NS,
        )
        return window

    def _hear_answer(self, client: ClientId, window: IkeWindow, message_id: int, now_ns: int) -> None:
        if window.first_asked is not None and message_id >= window.first_asked:
            window.first_asked = None
            self._deadlines.cancel(Due.UNANSWERED, client)
        if message_id >= window.answered:
            window.answered, window.made_up_ns = message_id + 1, None
            # It may have asked something more at once.
            window.told_ns = now_ns + _ASKING_NS

    def _make_up_for_lost(self, client: ClientId, now_ns: int) -> None:
        ike_sa, window = self._find(client)
        if ike_sa is None or window is None or window.first_asked is None:
            return
        if window.is_found:
            if self._is_contested(client):
                # It would come back for what we send, from a gateway that serves it.
                self._deadlines.set(Due.UNANSWERED, client, now_ns + _ANSWER_NS)
                return
            asked = ike_sa.message_id_initiator - 1
            lost = range(max(0, asked - _LEFT_OUT_MAX), asked)
            window.made_up_ns = now_ns
        else:
            lost = range(window.first_asked - 1, window.first_asked)
        window.first_asked = None
        if lost:
            self._used_message_ids.fill(client, lost, is_first_known=True, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Tells the IKE daemon what it does not expect. Comes last in a run of the core, as we have to know
        what the IKE daemon is about to ask."""
        ignored, self._ignored = self._ignored, []
        for client in ignored:
            ike_sa, window = self._find(client)
            if ike_sa is None or window is None or window.ignored is None:
                continue
            if not self._is_ignored(client, window.ignored):
                continue
            if self._may_be_answered(client) or now_ns < window.told_ns:
                self._deadlines.set(Due.IGNORED, client, now_ns + _ASKING_NS)
                continue
            is_repeated = window.ignored < ike_sa.message_id_responder
            self._outbox.report("answer-lost" if is_repeated else "client-ahead", client=client)
            self._outbox.do(ExpectRequest(client=client, message_id=window.ignored, is_repeated=is_repeated))

    def _is_contested(self, client: ClientId) -> bool:
        owned = self._replicator.get(client)
        return owned is not None and owned.whereabouts.contest is not None

    def _may_be_answered(self, client: ClientId) -> bool:
        """True if the IKE daemon waits for an answer that can come. It asks a client that has roamed where
        that is no more, until it takes the client's own requests."""
        owned = self._replicator.get(client)
        assert owned is not None
        return owned.is_asked and owned.remote == owned.record.state.ike_sa.remote

    def _find(self, client: ClientId) -> tuple[IkeSa | None, IkeWindow | None]:
        """The IKE_SA of an owned client, and its window, if that is not the one of an earlier IKE_SA."""
        owned = self._replicator.get(client)
        if owned is None:
            return None, None
        ike_sa, window = owned.record.state.ike_sa, owned.ike_window
        return ike_sa, window if window is not None and window.ike_sa == ike_sa.spis else None

    def _is_ignored(self, client: ClientId, message_id: int) -> bool:
        """True for a request of an owned client that the IKE daemon does not take, and has no answer to."""
        owned, (_, window) = self._replicator.get(client), self._find(client)
        assert owned is not None
        expected = owned.record.state.ike_sa.message_id_responder
        by_record = window.expected if window is not None else _expected_when_found(owned)
        # The last one before it, if the answer was lost with the gateway that gave it.
        return message_id > expected or (message_id == expected - 1 and by_record == expected)


def _expected_when_found(owned: OwnedRecord) -> int | None:
    """`IkeWindow.expected` of an earlier boot of ours, at most."""
    found = owned.installed.found_expecting
    return found.message_id if found is not None and found.spis == owned.record.state.ike_sa.spis else None


def is_recent_request(header: Header, data: bytes, ike_sa: IkeSa) -> bool:
    """True if the client asks something now: no forgery, and nothing that was answered long ago."""
    return (
        not header.is_response
        # Late, or replayed (RFC 7296 section 2.3: a window of one request). Only the answer to the last one
        # that its gateway had may have been lost.
        and header.message_id >= ike_sa.message_id_responder - 1
        and is_authentic(data, ike_sa)
    )


def is_authentic(data: bytes, ike_sa: IkeSa) -> bool:
    """True if the other side sealed the message."""
    try:
        return open_message(data, ike_keys_of(ike_sa)).is_initiator != ike_sa.we_initiated
    except IkeMessageError:
        return False
