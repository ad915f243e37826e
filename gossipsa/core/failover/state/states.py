"""The failover state machine of one client: its states and its transitions.

Another gateway owns the client:

    replica      this gateway has at most a copy of the record, and no pending work

This gateway is taking the client over (takeovers.py, claims.py, slots.py, retries.py):

    waiting      nearer replicas have their turn first
    claiming     the other replicas have been asked for consent
    queued       the claim is won, and the client waits for an installation slot
    installing   the IKE daemon and the kernel receive the SAs, with outbound traffic blocked
    ready        an armed client has traffic (groups.py), and waits for a slot in which to become ours
    redirecting  the redirect is retransmitted until the client answers
    activating   the client has answered and is owned here; the route is added and the block removed
    yielded      another replica is taking the client over
    removing     the takeover has failed, and its SAs are being deleted
    held         the takeover is retried later, or as soon as the client sends an IKE request

This gateway owns the client:

    ours         the client is served here, and no move is in progress

This gateway is switching the client over (switchovers.py) or reclaiming it (reclaim.py):

    chosen       the client is selected for a switchover, and waits for a slot
    offered      the target has been asked, and has not answered
    moving       the target installs and redirects the client, which is still served here
    leaving      the target is the owner; the local SAs forward packets until the target serves the client
    recalling    the client may have followed a gateway that does not serve it, and is redirected back

Only `ClientContexts` changes a state. TRANSITIONS gives the next state for each event; an event that is not
listed for a state is ignored there. The modules named above bind the methods that run in their states.
"""

from collections.abc import Mapping
from enum import Enum


class _Key(Enum):
    # `Enum.__hash__` is written in Python, and each takeover does about a hundred lookups by state or event.
    __hash__ = object.__hash__


class State(_Key):
    """A client's state on this gateway. The module docstring describes each."""

    REPLICA = "replica"
    WAITING = "waiting"
    CLAIMING = "claiming"
    QUEUED = "queued"
    INSTALLING = "installing"
    READY = "ready"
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
    RECLAIMING = "recalling"
    """The value is a role in the status."""


class Event(_Key):
    """An input to a client's state machine."""

    OWNED = "owned"
    """The client connected here, or was adopted after a restart."""
    DISOWNED = "disowned"
    """The client was deleted, released to its replicas, or yielded to another owner."""
    SLOT_FREE = "slot free"
    ANSWERED = "answered"
    PRESUMED = "presumed"
    """The client is silent, and this gateway holds its `lan` or `command` address."""
    UNANSWERED = "unanswered"
    REFUSED = "refused"
    """The client rejected the redirect, or answered without moving. In a switchover: the target declined."""

    # In a takeover.
    BEGUN = "begun"
    """The owner died, released the client or offered it; or another replica claimed the client."""
    TURN_CAME = "turn came"
    OWNER_CONSENTED = "owner consented"
    """The owner asked for a switchover, so no claim is needed."""
    FORWARDED = "forwarded"
    """The client was claimed in a group, and its prepared SAs were sent to the kernel."""
    REDIRECTED = "redirected"
    """The client was claimed in a group, and has not confirmed the redirect of the burst."""
    CLAIM_WON = "claim won"
    CLAIM_DEFERRED = "claim deferred"
    """A replica answered that the owner is still alive."""
    OUTBID = "outbid"
    """Another replica claims the client with a higher epoch, or has already won its claim."""
    RIVAL_ENDED = "rival ended"
    UNFIT = "unfit"
    """This gateway cannot serve the client. Another replica may be able to."""
    INSTALLED = "installed"
    INSTALLED_AHEAD = "installed ahead"
    """The client is installed, and its redirect can wait."""
    FAILED = "failed"
    ACTIVATED = "activated"
    REMOVED = "removed"
    OWNER_ALIVE = "owner alive"
    SUPERSEDED = "superseded"
    """A record with a higher epoch arrived, or the copy was dropped."""
    RETRY_DUE = "retry due"
    CLIENT_SPOKE = "client spoke"
    ABANDONED = "abandoned"
    """The takeover will not be retried."""

    # In a switchover or a reclaim.
    MOVE_WANTED = "move wanted"
    CANCELLED = "cancelled"
    """The operator cancelled the switchover."""
    ACCEPTED = "accepted"
    GAVE_UP = "gave up"
    """Another gateway may have redirected the client, but does not serve it."""
    TAKEN = "taken"
    """The client answered the target, which now owns it."""
    SERVING = "serving"
    """The target handles the client's ESP and IKE traffic."""
    TARGET_LOST = "target lost"
    """The target failed, left, restarted or timed out."""
    INTERRUPTED = "interrupted"
    """A takeover begins from a later owner's copy, which ends the move."""


_ABORT_BEFORE_INSTALL = {Event.OWNER_ALIVE: State.REPLICA, Event.SUPERSEDED: State.REPLICA}
"""Transitions that end a takeover while nothing is installed for it."""
_ABORT_MOVE = {Event.DISOWNED: State.REPLICA, Event.INTERRUPTED: State.OURS}
"""Transitions that end a move for an outside reason."""

TRANSITIONS: Mapping[State, Mapping[Event, State]] = {
    State.REPLICA: {
        Event.BEGUN: State.WAITING,
        Event.OWNED: State.OURS,
    },
    State.WAITING: {
        Event.TURN_CAME: State.CLAIMING,
        Event.ABANDONED: State.REPLICA,
        Event.OWNER_CONSENTED: State.QUEUED,
        Event.FORWARDED: State.INSTALLING,
        Event.REDIRECTED: State.REDIRECTING,
        Event.OUTBID: State.YIELDED,
        **_ABORT_BEFORE_INSTALL,
    },
    State.CLAIMING: {
        Event.UNFIT: State.HELD,
        Event.CLAIM_WON: State.QUEUED,
        Event.CLAIM_DEFERRED: State.WAITING,
        Event.OUTBID: State.YIELDED,
        **_ABORT_BEFORE_INSTALL,
    },
    State.QUEUED: {
        Event.SLOT_FREE: State.INSTALLING,
        **_ABORT_BEFORE_INSTALL,
    },
    State.INSTALLING: {
        Event.INSTALLED: State.REDIRECTING,
        Event.INSTALLED_AHEAD: State.READY,
        Event.FAILED: State.HELD,
        # No redirect has been sent yet, so the takeover can still be aborted.
        Event.OWNER_ALIVE: State.REMOVING,
        Event.SUPERSEDED: State.REMOVING,
    },
    State.READY: {
        Event.SLOT_FREE: State.REDIRECTING,
        Event.CLIENT_SPOKE: State.REDIRECTING,
        Event.UNANSWERED: State.REMOVING,
        Event.FAILED: State.REMOVING,
        Event.OWNER_ALIVE: State.REMOVING,
        Event.SUPERSEDED: State.REMOVING,
    },
    State.REDIRECTING: {
        Event.ANSWERED: State.ACTIVATING,
        Event.PRESUMED: State.ACTIVATING,
        Event.UNANSWERED: State.REMOVING,
        Event.REFUSED: State.REMOVING,
        Event.FAILED: State.REMOVING,
        # OWNER_ALIVE is ignored here: the client may already have moved, so only its response or a timeout
        # decides. An owner that is alive after all learns of the higher epoch and yields.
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
        **_ABORT_BEFORE_INSTALL,
    },
    State.REMOVING: {
        Event.REMOVED: State.HELD,
        Event.FAILED: State.HELD,
    },
    State.HELD: {
        Event.RETRY_DUE: State.WAITING,
        Event.CLIENT_SPOKE: State.WAITING,
        Event.OUTBID: State.YIELDED,
        Event.ABANDONED: State.REPLICA,
        **_ABORT_BEFORE_INSTALL,
    },
    State.OURS: {
        Event.MOVE_WANTED: State.CHOSEN,
        Event.GAVE_UP: State.RECLAIMING,
        # The client was adopted after a restart, but a later owner's copy exists. A redirect decides.
        Event.BEGUN: State.WAITING,
        Event.DISOWNED: State.REPLICA,
    },
    State.CHOSEN: {
        Event.SLOT_FREE: State.OFFERED,
        Event.CANCELLED: State.OURS,
        Event.TARGET_LOST: State.OURS,
        **_ABORT_MOVE,
    },
    State.OFFERED: {
        Event.ACCEPTED: State.MOVING,
        Event.REFUSED: State.OURS,
        Event.GAVE_UP: State.RECLAIMING,
        Event.TARGET_LOST: State.RECLAIMING,
        Event.TAKEN: State.LEAVING,
        **_ABORT_MOVE,
    },
    State.MOVING: {
        Event.GAVE_UP: State.RECLAIMING,
        Event.TARGET_LOST: State.RECLAIMING,
        Event.TAKEN: State.LEAVING,
        **_ABORT_MOVE,
    },
    State.LEAVING: {
        Event.SERVING: State.REPLICA,
        Event.TARGET_LOST: State.REPLICA,
        Event.INTERRUPTED: State.REPLICA,
    },
    # TAKEN is ignored here. If the target turns out to own the client, the client's response decides.
    State.RECLAIMING: {
        Event.ANSWERED: State.OURS,
        Event.UNANSWERED: State.OURS,
        **_ABORT_MOVE,
    },
}

AWAITING_CLIENT = frozenset({State.READY, State.REDIRECTING})
"""States in which the SAs are installed, and the client has not answered yet."""

INSTALLED = AWAITING_CLIENT | {State.INSTALLING, State.ACTIVATING, State.REMOVING}
"""States in which the IKE daemon and the kernel may have SAs that a takeover installed."""

PAST_CLAIM = INSTALLED | {State.QUEUED}
"""States after this gateway has won its claim. Other replicas must wait for the outcome."""

IN_TAKEOVER = PAST_CLAIM | {State.WAITING, State.CLAIMING, State.YIELDED, State.HELD}

AT_TARGET = frozenset({State.OFFERED, State.MOVING})
"""States in which the target has this gateway's consent to own the client."""

IN_MOVE = AT_TARGET | {State.CHOSEN, State.LEAVING, State.RECLAIMING}
