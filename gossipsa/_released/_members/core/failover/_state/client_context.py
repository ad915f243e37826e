"""Setters and flags that assignments and phases have replaced, and the predecessors of `MessageIds`."""

from __future__ import annotations

import msgspec

from gossipsa.core.failover._state import attempt as _attempt
from gossipsa.core.failover._state import move as _move
from gossipsa.core.failover._state.redirect import Redirect
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.ipsec.security_association import IkeSpis


class IkeWindow(msgspec.Struct, gc=False):
    """Tracks the message IDs of a client that may be out of step with the IKE daemon (message_id_sync.py)."""

    ike_sa: IkeSpis
    first_asked: int | None = None
    """The message ID of the IKE daemon's first request after a restart, until the client answers it."""
    left_out: int | None = None
    """The first message ID below `first_asked` that the previous instance may have skipped."""
    is_found: bool = False
    """True if gossipsa restarted and adopted the client without a record, so that it is unknown which
    requests the client has missed."""
    made_up_ns: int | None = None
    """When an adopted client was sent the requests it may have missed. None once it answers."""
    answered: int = 0
    """The client has answered all of the IKE daemon's requests below this message ID."""
    expected: int | None = None
    """The message ID that the IKE daemon expects by the record. None once it has accepted a request."""
    ignored: int | None = None
    """The message ID of the client's last request that the IKE daemon ignored, until it is accepted."""
    told_ns: int = 0
    """The time by which the IKE daemon will have reported any request that it is sending now."""

    def taken_below(self, message_id: int) -> bool:
        """Record that the IKE daemon now expects `message_id`.

        Returns:
            True if it has just accepted the request that it had ignored.
        """
        if message_id == self.expected:
            return False
        self.expected = None
        if self.ignored is None or self.ignored >= message_id:
            return False
        self.ignored = None
        return True

    @property
    def first_unanswered(self) -> int:
        """The lowest message ID whose response would tell something new."""
        return self.answered if self.first_asked is None else min(self.first_asked, self.answered)

    def await_answer_to(self, message_id: int | None) -> None:
        self.first_asked = message_id

    def doubt_skipped(self, message_ids: range) -> None:
        """Record that the previous instance may have skipped these message IDs without sending them."""
        self.left_out, self.first_asked = message_ids.start, message_ids.stop

    def stop_doubting(self) -> None:
        self.first_asked = self.left_out = None

    def note_answer(self, message_id: int) -> None:
        self.answered, self.made_up_ns = message_id + 1, None

    def note_resent(self, at_ns: int | None) -> None:
        self.made_up_ns = at_ns

    def note_ignored(self, message_id: int) -> None:
        self.ignored = message_id

    def await_ike_daemon(self, *, until_ns: int) -> None:
        self.told_ns = until_ns


class OutstandingRequests(msgspec.Struct, eq=False):
    """Requests from gossipsa itself that the client has not processed yet (used_message_ids.py)."""

    redirect: Redirect
    was_called: bool
    """False if no other gateway can have redirected the client."""
    sendings: int = 0
    told_ns: int = 0
    """The time by which the IKE daemon will have skipped the used message IDs. Nothing is sent earlier."""
    is_untold: bool = False
    """True if the IKE daemon may not have skipped them, because the previous instance died at that moment."""

    def count_sending(self) -> None:
        self.sendings += 1

    def restart_sendings(self) -> None:
        self.sendings = 0

    def ike_daemon_checked(self) -> None:
        self.is_untold = False

    def pause(self, *, until_ns: int) -> None:
        self.told_ns = until_ns


def _in_phase(kind, name, default, new):
    """A field that is now part of a phase. Giving it a value enters that phase."""

    def get(self):
        return getattr(self.phase, name) if isinstance(self.phase, kind) else default

    def put(self, value):
        if not isinstance(self.phase, kind) and value != default:
            self.phase = new()
        if isinstance(self.phase, kind):
            setattr(self.phase, name, value)

    return property(get, put)


def _exposed(level):
    def put(self, value):
        below = _attempt.Exposure(level - 1)
        self.exposure = max(self.exposure, level) if value else min(self.exposure, below)

    return property(lambda self: self.exposure >= level, put)


def _unused(name, default):
    return property(lambda self: vars(self).get(name, default), lambda self, v: vars(self).update({name: v}))


def _assign(self, fields):
    for name, value in fields.items():
        if value and name not in ("self", "__class__"):
            setattr(self, name, value)


class ClientHandover(_move.Move):
    def __init__(
        self,
        target,
        epoch=None,
        began_ns=0,
        reserved=None,
        is_reserved=False,
        serves=False,
        left=None,
        is_called=True,
        next_message_id=0,
        rival=None,
        redirect=None,
        sendings=0,
        unsent=None,
        is_prepared=False,
    ):
        super().__init__(target, is_called=is_called)
        _assign(self, locals())


class Attempt(_attempt.TakeoverAttempt):
    def __init__(
        self,
        owner,
        base,
        epoch,
        promised,
        is_brought,
        ranges=None,
        failure="",
        consented=False,
        released=False,
        with_address=None,
        asked=None,
        claimed_ns=0,
        rival=None,
        has_lost_rival=False,
        over=False,
        record=None,
        is_quiet=False,
        quiet_ns=0,
        spis=(),
        inbound_spis=(),
        redirect=None,
        remote=None,
        called_ns=0,
        sendings=0,
        told=False,
        held_until_ns=None,
        forwards_early=False,
        is_forwarding=False,
        has_forwarded=False,
    ):
        super().__init__(owner, base, epoch, promised, is_brought, held_until_ns=held_until_ns)
        _assign(self, locals())


class Move:
    epoch = _in_phase(_move.Switchover, "epoch", None, _move.Switchover)
    began_ns = _in_phase(_move.Switchover, "began_ns", 0, _move.Switchover)
    serves = _in_phase(_move.Switchover, "serves", False, _move.Switchover)
    left = _in_phase(_move.Switchover, "left", None, _move.Switchover)
    is_prepared = _in_phase(_move.Switchover, "is_prepared", False, _move.Switchover)
    redirect = _in_phase(_move.Reclaiming, "redirect", None, _move.Reclaiming)
    sendings = _in_phase(_move.Reclaiming, "sendings", 0, _move.Reclaiming)
    reserved = _unused("reserved", None)
    is_reserved = _unused("is_reserved", False)
    unsent = _unused("unsent", None)

    def begin(self, now_ns: int) -> None:
        self.began_ns = now_ns

    def offer(self, epoch: Epoch) -> None:
        self.epoch = epoch

    def target_serves(self) -> None:
        self.serves = True

    def taken_by(self, target: Rival, last_record: ClientRecord) -> None:
        self.left = (last_record, target)

    def note_next_message_id(self, message_id: int) -> None:
        self.next_message_id = message_id

    def reclaim_with(self, redirect: Redirect | None) -> None:
        self.redirect = redirect

    def reserve(self, reserved: Redirect | None, *, is_applied: bool) -> None:
        """Leave message IDs to the target. `is_applied`: the IKE daemon skips them already."""
        self.reserved, self.is_reserved = reserved, is_applied

    def reservation_applied(self) -> None:
        self.is_reserved = True

    def drop_reservation(self) -> None:
        self.reserved = None

    def queue_sending(self, requests: tuple[bytes, ...]) -> None:
        self.unsent = requests
        self.sendings += 1

    def take_unsent(self) -> tuple[bytes, ...]:
        unsent, self.unsent = self.unsent, None
        return unsent or ()


class Installed:
    def note_unheard(self, request: SentRequest | None) -> None:
        self.unheard = request

    def uninstall(self) -> None:
        self.provisional = None

    def install_late(self) -> None:
        self.is_late = True

    def late_install_done(self) -> None:
        self.is_late = False

    def ike_daemon_restarted(self) -> None:
        self.lost_by_ike_daemon = True

    def lose(self) -> None:
        self.is_lost = True

    def block_keys(self, outbound_spis: Iterable[int]) -> None:
        self.unusable = frozenset(outbound_spis)

    def unblock_keys(self) -> None:
        self.unusable = frozenset()

    def wait_for_rekey(self, wait_ns: int) -> None:
        self.rekey_wait_ns = wait_ns

    def leave_to(self, successor: Rival) -> None:
        self.successor = successor

    def adopt(self, ike_sa: IkeSa, now_ns: int) -> None:
        """Record that the client was recovered from the previous instance, with this IKE_SA in its record."""
        self.found_ns = now_ns
        self.found_asking = SentRequest(spis=ike_sa.spis, message_id=ike_sa.message_id_initiator)

    def doubt_last_answer(self, ike_sa: IkeSa) -> None:
        """Record that the client may have missed the response to its last request on this IKE_SA."""
        self.found_expecting = SentRequest(spis=ike_sa.spis, message_id=ike_sa.message_id_responder)

    def ike_daemon_moved_on(self) -> None:
        self.found_asking = None


class ClientContext:
    def enter(self, state: State, cause: Event) -> None:
        """Only for `ClientContexts`, which follows the transition table. The same holds for the next three
        methods."""
        self.state, self.cause = state, cause

    def begin_takeover(self, attempt: Attempt) -> None:
        self.in_takeover = attempt

    def begin_move(self, handover: ClientHandover) -> None:
        self.in_move = handover

    def begin_ownership(self, owned: OwnedRecord) -> None:
        self.in_ownership = owned

    def note_open_call(self, call: ForeignRedirect | None) -> None:
        self.open_call = call

    def note_ended_call(self, call: ForeignRedirect) -> None:
        self.ended_call = call

    def note_twin(self, record: ClientRecord) -> None:
        self.twin = record

    def track_window(self, window: IkeWindow) -> None:
        from gossipsa.core.failover._state.client_context import MessageIds

        known = max(window.answered, window.first_asked or 0)
        self.ike_window = MessageIds(
            window.ike_sa,
            reported=known,
            passed=max(0, known - 1),
            position=known,
            uncached=None if window.expected is None else window.expected - 1,
            ignored=window.ignored,
            quiet_ns=window.told_ns,
        )

    def track_outstanding(self, requests: OutstandingRequests) -> None:
        self.behind = requests

    def take_outstanding(self) -> OutstandingRequests | None:
        requests, self.behind = self.behind, None
        return requests


class OwnershipEvidence:
    def hear(self, now_ns: int) -> None:
        self.heard_ns = now_ns

    def note_heard_beside(self, connection: ClientId | None) -> None:
        self.heard_beside = connection

    def former_owner_reported(self) -> None:
        self.former = None

    def end_contest(self) -> None:
        self.contest = None

    def queue_check(self, rival: Rival) -> None:
        self.to_ask = rival

    def check_started(self) -> None:
        self.to_ask = None

    def note_older(self, connections: Iterable[ClientId]) -> None:
        self.older = frozenset(connections)

    def note_beside(self, connections: Iterable[ClientId]) -> None:
        self.beside = frozenset(connections)

    def reclaimed(self, now_ns: int) -> None:
        self.called_ns = now_ns

    def stayed(self, now_ns: int) -> None:
        self.stayed_ns = now_ns

    def note_source(self, source: Endpoint, *, recorded: Endpoint) -> None:
        self.heard_at = (source, recorded)


class TakeoverAttempt:
    asked = _in_phase(_attempt.Claiming, "asked", {}, lambda: _attempt.Claiming({}))
    rival = _in_phase(_attempt.Yielded, "rival", None, lambda: _attempt.Yielded(None))
    called_ns = _in_phase(_attempt.Redirecting, "began_ns", 0, lambda: _attempt.Redirecting(0))
    sendings = _in_phase(_attempt.Redirecting, "sendings", 0, lambda: _attempt.Redirecting(0))
    told = _exposed(_attempt.Exposure.REDIRECT)
    has_forwarded = _exposed(_attempt.Exposure.EARLIER_ESP)
    is_forwarding = _exposed(_attempt.Exposure.ESP)
    forwards_early = _unused("forwards_early", False)
    quiet_ns = property(lambda self: self.deferred_ns or 0, lambda self, ns: self.defer_install(ns))
    is_quiet = property(
        lambda self: self.is_deferred,
        lambda self, value: setattr(self, "deferred_ns", self.quiet_ns if value else None),
    )

    def claim(self, replicas: dict[GatewayName, None], *, with_address: IpAddress | None) -> None:
        self.asked, self.with_address = replicas, with_address

    def owner_released(self) -> None:
        self.released = True

    def use_record(self, record: ClientRecord) -> None:
        self.record = record

    def claim_sent(self, now_ns: int) -> None:
        self.claimed_ns = now_ns

    def rival_lost(self) -> None:
        self.has_lost_rival = True

    def forget_rival(self) -> None:
        self.rival = None

    def end_consent(self) -> None:
        self.consented = False

    def supersede(self) -> None:
        self.over = True

    def fail(self, reason: str) -> None:
        self.failure = reason

    def forget_failure(self) -> None:
        self.failure = ""

    def listen_on(self, spis: tuple[IkeSpis, ...]) -> None:
        """Only for `ClientContexts.listen`, which also keeps the index."""
        self.spis = spis

    def note_inbound_spis(self, spis: tuple[int, ...]) -> None:
        """Only for `ClientContexts.note_inbound_spis`, which also keeps the index."""
        self.inbound_spis = spis

    def plan_forwarding(self, *, is_early: bool) -> None:
        self.forwards_early = is_early

    def count_sending(self) -> None:
        self.sendings += 1
