"""The state actions by name. Each component now binds its own methods."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from gossipsa.core.failover._state.states import IN_MOVE, IN_TAKEOVER, State


class Actions(NamedTuple):
    """The methods that run in one state.

    "claims._claim" is the method `_claim` of the component that called `ClientContexts.attach(self,
    "claims")`. The methods are named in strings because their modules import this one.
    """

    enter: str | None = None
    """Runs when a client enters the state, unless `enter_from` lists the previous state."""
    enter_from: Mapping[State, str] = {}
    """Runs instead of `enter`, depending on the previous state."""
    timeout: str | None = None
    """Runs when the time given to `ClientContexts.wait` has come and the client is still in the state."""
    leave: str | None = None
    """Runs when a client leaves the state, to free its place in a queue or its slot."""


ACTIONS: Mapping[State, Actions] = {
    State.KEPT: Actions(
        enter_from={**dict.fromkeys(IN_TAKEOVER, "takeovers._end"), State.LEAVING: "handovers._take_out"}
    ),
    State.WAITING: Actions(
        enter_from=dict.fromkeys(IN_TAKEOVER, "takeovers._wait"),
        timeout="takeovers._wait_timed_out",
        leave="slots._leave_claim_queue",
    ),
    State.CLAIMING: Actions(enter="claims._claim", timeout="claims._claim_timed_out"),
    State.QUEUED: Actions(enter="slots._enqueue", leave="slots._dequeue"),
    State.INSTALLING: Actions(enter="takeovers._install"),
    State.READY: Actions(enter="slots._await_slot", leave="slots._leave_ready_queue"),
    State.REDIRECTING: Actions(
        enter="takeovers._redirect",
        enter_from={State.READY: "takeovers._redirect_ready"},
        timeout="takeovers._send_redirect",
        leave="slots._free_slot",
    ),
    State.ACTIVATING: Actions(enter="takeovers._commit"),
    State.YIELDED: Actions(enter="retries._yield", timeout="retries._yield_timed_out"),
    State.REMOVING: Actions(
        enter="retries._remove", enter_from={State.ACTIVATING: "retries._disown_and_remove"}
    ),
    State.HELD: Actions(enter="retries._hold", timeout="retries.retry_or_give_up"),
    State.OURS: Actions(
        enter_from=dict.fromkeys(IN_TAKEOVER, "takeovers._serve") | dict.fromkeys(IN_MOVE, "reclaims._keep")
    ),
    State.CHOSEN: Actions(leave="handovers._dequeue"),
    State.OFFERED: Actions(enter="handovers._reserve", timeout="handovers._offer_again"),
    State.MOVING: Actions(enter="handovers._await_target", timeout="handovers._lose_target"),
    State.LEAVING: Actions(enter="handovers._let_go", timeout="handovers._lose_target"),
    State.RECALLING: Actions(enter="reclaims._recall", timeout="reclaims._send_redirect"),
}
