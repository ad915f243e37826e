"""The failover state machine of one client: its states, its transitions, and the actions of each state.

A client is another gateway's:

    kept         there is a copy of its record here, or nothing, and nothing is being done about it

It is being taken over (takeovers.py, claims.py):

    waiting      our turn comes after the nearer replicas'
    claiming     every other holder of the record is asked
    queued       the claim is won; too many clients are being moved to begin with this one
    installing   IKE daemon and kernel get the client, outbound blocked
    redirecting  the client is told, until it answers: its answer decides
    activating   the client is ours; IKE daemon, block and route follow
    yielded      another replica is at it
    removing     what was installed is taken away again
    held         the client did not answer; it is tried again later, or when it speaks

It is ours:

    ours         it is served here, and nothing is being done about it

It is being moved by plan, or called back (`moves`):

    chosen       too many clients are being moved to begin with this one
    offered      the target was asked, and did not answer yet
    moving       the target installs the client and tells it; we serve it as before
    leaving      the target owns the client, and our SAs carry what is still sent through us until it serves
    recalling    the client may have obeyed a gateway that does not serve it, and is told to stay

Only `ClientContexts` changes a state. TRANSITIONS gives the next state for each event; an event that is not
listed for a state is ignored there. ACTIONS, below it, gives the methods that run in each state.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple


class _Key(Enum):
    # `Enum` hashes its name, in Python: a client that is taken over is looked up a hundred times.
    __hash__ = object.__hash__


class State(_Key):
    """Where a client stands."""

    KEPT = "kept"
    WAITING = "waiting"
    CLAIMING = "claiming"
    QUEUED = "queued"
    INSTALLING = "installing"
    REDIRECTING = "redirecting"
    ACTIVATING = "activating"
    YIELDED = "yielded"
    REMOVING = "removing"
    HELD = "held"
    OURS = "ours"
    CHOSEN = "chosen"
    OFFERED = "offered"
    MOVING = "moving"
    LEAVING = "leaving"
    RECALLING = "recalling"


class Event(_Key):
    """What can happen to it."""

    OWNED = "owned"
    """It has connected here, or was found after a start."""
    DISOWNED = "disowned"
    """It is deleted, released, or left to a rival."""
    SLOT_FREE = "slot free"
    ANSWERED = "answered"
    UNANSWERED = "unanswered"
    REFUSED = "refused"
    """By the client: it does not come, or has answered and stayed. By a target: it has done nothing."""

    # In a takeover.
    BEGUN = "begun"
    """Its owner is gone, lets go of it or offers it; or another replica claims it."""
    TURN_CAME = "turn came"
    OWNER_CONSENTED = "owner consented"
    """A planned move: the owner lives and wants it. Nobody else needs to be asked."""
    CLAIM_WON = "claim won"
    CLAIM_DEFERRED = "claim deferred"
    """A holder still hears the owner."""
    OUTBID = "outbid"
    """Another replica has a higher epoch, or is further."""
    RIVAL_ENDED = "rival ended"
    UNFIT = "unfit"
    """The client could not be taken over here: another gateway may."""
    INSTALLED = "installed"
    FAILED = "failed"
    ACTIVATED = "activated"
    REMOVED = "removed"
    OWNER_ALIVE = "owner alive"
    SUPERSEDED = "superseded"
    """A record with a higher epoch came, or the copy is gone."""
    RETRY_DUE = "retry due"
    CLIENT_SPOKE = "client spoke"
    ABANDONED = "abandoned"
    """It is not tried again."""

    # In a move.
    MOVE_WANTED = "move wanted"
    CANCELLED = "cancelled"
    """The operator wants the client to stay."""
    ACCEPTED = "accepted"
    GAVE_UP = "gave up"
    """Another gateway that has called the client, or may have, does not serve it."""
    TAKEN = "taken"
    """The target owns the client: it answered."""
    SERVING = "serving"
    """Traffic and IKE of the client pass at the target."""
    TARGET_LOST = "target lost"
    """It failed, left, began anew, or took too long."""
    INTERRUPTED = "interrupted"
    """The copy of a later owner is about to be taken over."""


_UNTOUCHED = {Event.OWNER_ALIVE: State.KEPT, Event.SUPERSEDED: State.KEPT}
"""How a takeover ends while nothing is installed for it."""
_UNMOVED = {Event.DISOWNED: State.KEPT, Event.INTERRUPTED: State.OURS}
"""How a move ends for reasons that are none of its own."""

TRANSITIONS: Mapping[State, Mapping[Event, State]] = {
    State.KEPT: {
        Event.BEGUN: State.WAITING,
        Event.OWNED: State.OURS,
    },
    State.WAITING: {
        Event.TURN_CAME: State.CLAIMING,
        Event.OWNER_CONSENTED: State.QUEUED,
        Event.OUTBID: State.YIELDED,
        **_UNTOUCHED,
    },
    State.CLAIMING: {
        Event.UNFIT: State.HELD,
        Event.CLAIM_WON: State.QUEUED,
        Event.CLAIM_DEFERRED: State.WAITING,
        Event.OUTBID: State.YIELDED,
        **_UNTOUCHED,
    },
    State.QUEUED: {
        Event.SLOT_FREE: State.INSTALLING,
        **_UNTOUCHED,
    },
    State.INSTALLING: {
        Event.INSTALLED: State.REDIRECTING,
        Event.FAILED: State.HELD,
        # Nothing was said to the client yet.
        Event.OWNER_ALIVE: State.REMOVING,
        Event.SUPERSEDED: State.REMOVING,
    },
    State.REDIRECTING: {
        Event.ANSWERED: State.ACTIVATING,
        Event.UNANSWERED: State.REMOVING,
        Event.REFUSED: State.REMOVING,
        Event.FAILED: State.REMOVING,
        # The client may have obeyed already: only its answer, or its silence, decides. An owner that is
        # alive after all learns of the higher epoch and yields.
        Event.SUPERSEDED: State.REMOVING,
    },
    State.ACTIVATING: {
        Event.ACTIVATED: State.OURS,
        Event.FAILED: State.OURS,
        Event.SUPERSEDED: State.REMOVING,
    },
    State.YIELDED: {
        Event.RIVAL_ENDED: State.WAITING,
        Event.RETRY_DUE: State.WAITING,
        Event.CLIENT_SPOKE: State.WAITING,
        **_UNTOUCHED,
    },
    State.REMOVING: {
        Event.REMOVED: State.HELD,
        Event.FAILED: State.HELD,
    },
    State.HELD: {
        Event.RETRY_DUE: State.WAITING,
        Event.CLIENT_SPOKE: State.WAITING,
        Event.OUTBID: State.YIELDED,
        Event.ABANDONED: State.KEPT,
        **_UNTOUCHED,
    },
    State.OURS: {
        Event.MOVE_WANTED: State.CHOSEN,
        Event.GAVE_UP: State.RECALLING,
        # It was found here after a start, though there is a copy of a later owner: its answer decides.
        Event.BEGUN: State.WAITING,
        Event.DISOWNED: State.KEPT,
    },
    State.CHOSEN: {
        Event.SLOT_FREE: State.OFFERED,
        Event.CANCELLED: State.OURS,
        Event.TARGET_LOST: State.OURS,
        **_UNMOVED,
    },
    State.OFFERED: {
        Event.ACCEPTED: State.MOVING,
        Event.REFUSED: State.OURS,
        Event.GAVE_UP: State.RECALLING,
        Event.TARGET_LOST: State.RECALLING,
        Event.TAKEN: State.LEAVING,
        **_UNMOVED,
    },
    State.MOVING: {
        Event.GAVE_UP: State.RECALLING,
        Event.TARGET_LOST: State.RECALLING,
        Event.TAKEN: State.LEAVING,
        **_UNMOVED,
    },
    State.LEAVING: {
        Event.SERVING: State.KEPT,
        Event.TARGET_LOST: State.KEPT,
        Event.INTERRUPTED: State.KEPT,
    },
    # An ownership of the target that comes to light now is a conflict: the client decides it by its answer.
    State.RECALLING: {
        Event.ANSWERED: State.OURS,
        Event.UNANSWERED: State.OURS,
        **_UNMOVED,
    },
}

INSTALLED = frozenset({State.INSTALLING, State.REDIRECTING, State.ACTIVATING, State.REMOVING})
"""IKE daemon and kernel have the client for a takeover, or may have it."""

PAST_CLAIM = INSTALLED | {State.QUEUED}
"""Our claim was won: others must wait for how it ends."""

IN_TAKEOVER = PAST_CLAIM | {State.WAITING, State.CLAIMING, State.YIELDED, State.HELD}

AT_TARGET = frozenset({State.OFFERED, State.MOVING})
"""The target has our consent to own the client."""

IN_MOVE = AT_TARGET | {State.CHOSEN, State.LEAVING, State.RECALLING}


class Actions(NamedTuple):
    """What runs in one state. "claims._claim" is the method `_claim` of the part that called
    `ClientContexts.attach(self, "claims")`. The methods are named in text because their modules import this
    one."""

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
        timeout="takeovers._take_turn_unless_others_do",
        leave="takeovers._stop_awaiting_room",
    ),
    State.CLAIMING: Actions(enter="claims._claim", timeout="claims._go_on_unanswered"),
    State.QUEUED: Actions(enter="takeovers._enqueue", leave="takeovers._dequeue"),
    State.INSTALLING: Actions(enter="takeovers._install"),
    State.REDIRECTING: Actions(
        enter="takeovers._redirect", timeout="takeovers._send_redirect", leave="takeovers._free_slot"
    ),
    State.ACTIVATING: Actions(enter="takeovers._commit"),
    State.YIELDED: Actions(enter="takeovers._yield", timeout="takeovers._retry"),
    State.REMOVING: Actions(enter="takeovers._remove", enter_from={State.ACTIVATING: "takeovers._give_back"}),
    State.HELD: Actions(enter="takeovers._hold", timeout="takeovers._retry_or_give_up"),
    State.OURS: Actions(
        enter_from=dict.fromkeys(IN_TAKEOVER, "takeovers._serve") | dict.fromkeys(IN_MOVE, "reclaims._keep")
    ),
    State.CHOSEN: Actions(leave="handovers._dequeue"),
    State.OFFERED: Actions(enter="handovers._reserve", timeout="handovers._offer_again"),
    State.MOVING: Actions(enter="handovers._await_target", timeout="handovers._lose_target"),
    State.LEAVING: Actions(enter="handovers._let_go", timeout="handovers._lose_target"),
    State.RECALLING: Actions(enter="reclaims._recall", timeout="reclaims._send_redirect"),
}
