"""Decides whether a client is rekeyed now. Every rekey that the core requests passes through `Rekeying`."""

from collections.abc import Iterable
from enum import Enum, auto
from typing import NamedTuple

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import WAKING_NS
from gossipsa.core.failover.state.part import FailoverComponent
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.dates import MS
from gossipsa.core.model.effects import RekeyChild, RekeyIkeSa, RekeyUnknownChildren
from gossipsa.ikev2.rekey_support import refuses_child_rekeys

_POSTPONED_NS = 8_000_000_000
"""Longer than Android repeats one request. Some clients never pause for `WAKING_NS`."""
_RETRY_NS = 1_000_000_000
_AMPLE_MS, _SCANT_MS = 120_000, 20_000
"""If the IKE daemon repeats a request for less than the first, the usual rescue of a sleeper comes too late.
Below the second, a busy gateway may miss even an early one."""
_STEP_MIN_NS, _STEP_MAX_NS = 200_000_000, 12_000_000_000
_JUST_HEARD_NS = 1_000_000_000


class Need(Enum):
    """Why a client is rekeyed. That decides what the rekey waits for."""

    LIMIT = auto()
    """Its key is running out of sequence numbers."""
    BLOCKED = auto()
    """It has no traffic until it has a new key."""
    TIMER = auto()
    """The IKE daemon would rekey it now if it had never moved."""
    TIMER_AFTER_MOVE = auto()
    """The same just after a move, which may have made the client repeat a request."""
    EXPIRY = auto()
    """Its key has reached its hard lifetime, which the kernel too would enforce during a move."""
    REVOKED = auto()
    """A revoked gateway knows its keys, and can take it over until the rekey."""
    EXTRA = auto()
    """A plain gateway would not rekey it, so the rekey must not endanger its session."""


class Obstacle(Enum):
    ENDED = auto()
    NO_IKE_DAEMON = auto()
    MOVING = auto()
    CONTESTED = auto()
    """The client would answer whichever gateway it uses, which would falsify the contest."""
    UNCONFIRMED = auto()
    """The client is presumed. Its confirmation is followed by the rekey."""
    ASLEEP = auto()
    """The end of the message ID repair is followed by the rekey."""
    UNHEARD = auto()
    """The IKE daemon gives up so soon that the client must be awake now. gossipsa asks it."""
    ASKING = auto()
    """The client has just sent a request. A rekey that meets one costs Android its IKE_SA."""
    UNANSWERED = auto()
    """The same for a request from before the takeover. Even a client without traffic waits for that."""


_OF_TIMER = (Obstacle.ENDED, Obstacle.NO_IKE_DAEMON, Obstacle.MOVING, Obstacle.CONTESTED)
_OBSTACLES = {
    Need.LIMIT: (Obstacle.ENDED,),
    Need.BLOCKED: (Obstacle.ENDED, Obstacle.UNCONFIRMED, Obstacle.ASLEEP, Obstacle.UNANSWERED),
    Need.TIMER: _OF_TIMER,
    Need.TIMER_AFTER_MOVE: (*_OF_TIMER, Obstacle.ASKING),
    Need.EXPIRY: (Obstacle.ENDED, Obstacle.NO_IKE_DAEMON),
    Need.REVOKED: (Obstacle.ENDED, Obstacle.CONTESTED),
    Need.EXTRA: (
        Obstacle.ENDED,
        Obstacle.UNCONFIRMED,
        Obstacle.CONTESTED,
        Obstacle.ASKING,
        Obstacle.ASLEEP,
        Obstacle.UNHEARD,
    ),
}


class Wait(NamedTuple):
    obstacle: Obstacle
    until_ns: int | None = None
    """When to ask again, if no event ends the obstacle."""


class Rekeying(FailoverComponent):
    """Keeps no state of its own."""

    def why_not_rekey(self, context: ClientContext, need: Need, *, now_ns: int) -> Wait | None:
        """Return what a rekey has to wait for, or None to request it now."""
        evidence = context.evidence
        wanted_ns = evidence.rekey_wanted_ns or now_ns
        for obstacle in _OBSTACLES[need]:
            if obstacle is Obstacle.ASKING:
                evidence.rekey_wanted_ns = None
                if now_ns < (until_ns := _pause_ns(context, wanted_ns)):
                    evidence.rekey_wanted_ns = wanted_ns
                    return Wait(obstacle, until_ns)
            elif obstacle is Obstacle.UNANSWERED:
                # mark: blocked-rekey-waits-for-response
                if now_ns < evidence.awaits_response_ns:
                    return Wait(obstacle, evidence.awaits_response_ns)
            elif obstacle is Obstacle.UNHEARD:
                is_scant = give_up_ms(context, self._ike_daemon.configured.give_up_ms) < _SCANT_MS
                is_awake = is_awake_since(context, now_ns - _JUST_HEARD_NS)
                if is_scant and not is_awake and not refuses_child_rekeys(context.ike_sa):
                    self._deadlines.set(Due.UNHEARD, context, now_ns)
                    return Wait(obstacle, now_ns + _JUST_HEARD_NS // 2)
            elif self._applies(obstacle, context, now_ns):
                if obstacle is Obstacle.ASLEEP:
                    context.watch_message_ids().owes_rekey = True
                is_timed = need in (Need.TIMER, Need.TIMER_AFTER_MOVE, Need.EXPIRY)
                return Wait(obstacle, now_ns + _RETRY_NS if is_timed else None)
        return None

    def rescue_step_ns(self, context: ClientContext) -> int | None:
        """Return how long each step of a rescue may take, or None if the IKE daemon leaves ample time."""
        total_ms = give_up_ms(context, self._ike_daemon.configured.give_up_ms)
        return None if total_ms >= _AMPLE_MS else min(max(total_ms * MS // 4, _STEP_MIN_NS), _STEP_MAX_NS)

    def _applies(self, obstacle: Obstacle, context: ClientContext, now_ns: int) -> bool:
        match obstacle:
            case Obstacle.ENDED:
                return self._has_ended(context)
            case Obstacle.NO_IKE_DAEMON:
                return self._ike_daemon.is_stopped
            case Obstacle.MOVING:
                return context.state is not State.OURS or self._isolation.was_cut_off(now_ns=now_ns)
            case Obstacle.CONTESTED:
                return context.is_contested
            case Obstacle.UNCONFIRMED:
                return context.owned.is_presumed
            case _:
                return context.is_asleep

    def children(
        self,
        context: ClientContext,
        outbound_spis: Iterable[int],
        need: Need,
        *,
        by_deletion: bool = False,
        now_ns: int,
    ) -> Wait | None:
        """Request rekeys of CHILD_SAs, or return what they wait for.

        A client that is known to refuse is not asked. If it cannot keep its key, the CHILD_SA is deleted, so
        that the client creates another.
        """
        if wait := self.why_not_rekey(context, need, now_ns=now_ns):
            return wait
        state, refuses = context.record.state, refuses_child_rekeys(context.ike_sa)
        if by_deletion or not refuses or need in (Need.LIMIT, Need.BLOCKED):
            for spi in outbound_spis:
                # Android awaits a missing DELETE, and gives up its IKE_SA if it gets another rekey instead.
                deletes = by_deletion or refuses or spi in state.awaiting_delete
                self._outbox.do(RekeyChild(context.client, state, spi, by_deletion=deletes))
        return None

    def unknown_children(self, context: ClientContext, *, now_ns: int) -> Wait | None:
        """Request rekeys of the CHILD_SAs whose keys gossipsa has missed."""
        if not (wait := self.why_not_rekey(context, Need.EXTRA, now_ns=now_ns)):
            self._outbox.do(RekeyUnknownChildren(client=context.client))
        return wait

    def ike_sa(self, context: ClientContext, need: Need, *, now_ns: int) -> Wait | None:
        """Request a rekey of the IKE_SA. An extra one leaves the client time to repeat an ignored request."""
        if need in (Need.REVOKED, Need.EXTRA) and context.has_question:
            return Wait(Obstacle.ASKING, now_ns + WAKING_NS)
        if not (wait := self.why_not_rekey(context, need, now_ns=now_ns)):
            self._outbox.do(RekeyIkeSa(client=context.client, state=context.record.state))
        return wait


def give_up_ms(context: ClientContext, configured_ms: int) -> int:
    """Return how long the IKE daemon repeats a request, at least. gossipsa sees a reload a moment late."""
    dates = context.record.dates
    recorded_ms = None if dates is None else dates.give_up_ms
    return configured_ms if recorded_ms is None else min(configured_ms, recorded_ms)


def is_awake_since(context: ClientContext, since_ns: int) -> bool:
    """True if the client has since sent a packet, or answered the last request."""
    ids = context.window
    has_answered = ids is not None and ids.is_certain and ids.is_in_sync and ids.since_ns > since_ns
    return has_answered or context.evidence.is_heard_since(since_ns)


def _pause_ns(context: ClientContext, wanted_ns: int) -> int:
    """Return until when a rekey waits for a pause in the client's requests."""
    asked_ns, state = context.evidence.asked_ns, context.record.state
    if asked_ns is None or context.installed.unusable or state.is_bare or state.lacks_keys:
        return wanted_ns
    return min(asked_ns + WAKING_NS, wanted_ns + _POSTPONED_NS)
