"""The states of a client that changes its gateway, as tables, and what is known of it meanwhile.

`TRANSITIONS`: the takeover of one client.

    waiting      our turn comes after the nearer replicas'
    claiming     every other holder of the record is asked
    queued       the claim is won; too many clients are being moved to begin with this one
    installing   IKE daemon and kernel get the client, outbound blocked
    redirecting  the client is told, until it answers: its answer decides
    activating   the client is ours; IKE daemon, block and route follow
    yielded      another replica is at it
    removing     what was installed is taken away again
    held         the client did not answer; it is tried again later, or when it speaks


`HANDOVER_TRANSITIONS`: the planned move of one client, as its owner sees it.

    waiting    too many clients are being moved to begin with this one
    offered    the target was asked, and did not answer yet
    moving     the target installs the client and tells it; we serve it as before
    leaving    the target owns the client, and our SAs carry what is still sent through us until it serves
    recalling  the target gave up or fell silent: the client may have obeyed it, and is told to stay

The ends of both are that the client is ours, or somebody else's. A pair that a table lacks changes nothing.

`Attempt`: a takeover, and where it stands. `InstallQueue`: clients whose claims are won; who was active last
comes first. Of a client that sends, somebody notices that nothing comes back; one that sleeps may sleep on.
"""

from __future__ import annotations

import heapq
from collections.abc import Mapping
from enum import Enum
from itertools import count

import msgspec

from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, IpAddress
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.redirect import Redirect


class State(Enum):
    """Where the takeover of a client stands."""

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
    OVER = "over"


class Event(Enum):
    """What can happen to it."""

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
    SLOT_FREE = "slot free"
    INSTALLED = "installed"
    FAILED = "failed"
    ANSWERED = "answered"
    UNANSWERED = "unanswered"
    REFUSED = "refused"
    """The client answered that it does not come, or answered and stayed where it was."""
    ACTIVATED = "activated"
    REMOVED = "removed"
    OWNER_ALIVE = "owner alive"
    SUPERSEDED = "superseded"
    """A record with a higher epoch came: somebody else owns the client."""
    RETRY_DUE = "retry due"
    CLIENT_SPOKE = "client spoke"


_END = {Event.OWNER_ALIVE: State.OVER, Event.SUPERSEDED: State.OVER}

TRANSITIONS: Mapping[State, Mapping[Event, State]] = {
    State.WAITING: {
        Event.TURN_CAME: State.CLAIMING,
        Event.OWNER_CONSENTED: State.QUEUED,
        Event.OUTBID: State.YIELDED,
        **_END,
    },
    State.CLAIMING: {
        Event.UNFIT: State.HELD,
        Event.CLAIM_WON: State.QUEUED,
        Event.CLAIM_DEFERRED: State.WAITING,
        Event.OUTBID: State.YIELDED,
        **_END,
    },
    State.QUEUED: {
        Event.SLOT_FREE: State.INSTALLING,
        **_END,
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
        **_END,
    },
    State.REMOVING: {
        Event.REMOVED: State.HELD,
        Event.FAILED: State.HELD,
    },
    State.HELD: {
        Event.RETRY_DUE: State.WAITING,
        Event.CLIENT_SPOKE: State.WAITING,
        Event.OUTBID: State.YIELDED,
        **_END,
    },
    State.OURS: {},
    State.OVER: {},
}

COMMITTED = frozenset({State.ACTIVATING, State.OURS})
"""The client has answered us."""

CLAIMED = frozenset({State.CLAIMING, State.QUEUED})
"""Other holders are asked for the client, or have granted it; nothing else has been done yet."""

INSTALLED = frozenset({State.INSTALLING, State.REDIRECTING, State.ACTIVATING, State.REMOVING})
"""IKE daemon and kernel have the client, or may have it."""

PAST_CLAIM = frozenset(
    {State.QUEUED, State.INSTALLING, State.REDIRECTING, State.ACTIVATING, State.OURS, State.REMOVING}
)
"""Our claim was won: others must wait for how it ends."""


class HandoverState(Enum):
    """Where the planned move of a client stands."""

    WAITING = "waiting"
    OFFERED = "offered"
    MOVING = "moving"
    LEAVING = "leaving"
    RECALLING = "recalling"
    MOVED = "moved"
    KEPT = "kept"


class HandoverEvent(Enum):
    """What can happen to it."""

    SLOT_FREE = "slot free"
    CANCELLED = "cancelled"
    """The operator wants the client to stay."""
    ACCEPTED = "accepted"
    REFUSED = "refused"
    """The target did nothing."""
    GAVE_UP = "gave up"
    """The client did not answer the target, which took away what it had installed."""
    TAKEN = "taken"
    """The target owns the client: it answered."""
    SERVING = "serving"
    """Traffic and IKE of the client pass at the target."""
    TARGET_LOST = "target lost"
    """It failed, left, began anew, or took too long."""
    ANSWERED = "answered"
    """The client answered us."""
    UNANSWERED = "unanswered"


HANDOVER_TRANSITIONS: Mapping[HandoverState, Mapping[HandoverEvent, HandoverState]] = {
    HandoverState.WAITING: {
        HandoverEvent.SLOT_FREE: HandoverState.OFFERED,
        HandoverEvent.CANCELLED: HandoverState.KEPT,
        HandoverEvent.TARGET_LOST: HandoverState.KEPT,
    },
    HandoverState.OFFERED: {
        HandoverEvent.ACCEPTED: HandoverState.MOVING,
        HandoverEvent.REFUSED: HandoverState.KEPT,
        HandoverEvent.GAVE_UP: HandoverState.RECALLING,
        HandoverEvent.TAKEN: HandoverState.LEAVING,
        HandoverEvent.TARGET_LOST: HandoverState.RECALLING,
    },
    HandoverState.MOVING: {
        HandoverEvent.GAVE_UP: HandoverState.RECALLING,
        HandoverEvent.TAKEN: HandoverState.LEAVING,
        HandoverEvent.TARGET_LOST: HandoverState.RECALLING,
    },
    HandoverState.LEAVING: {
        HandoverEvent.SERVING: HandoverState.MOVED,
        HandoverEvent.TARGET_LOST: HandoverState.MOVED,
    },
    # An ownership of the target that comes to light now is a conflict: the client decides it by its answer.
    HandoverState.RECALLING: {
        HandoverEvent.ANSWERED: HandoverState.KEPT,
        HandoverEvent.UNANSWERED: HandoverState.KEPT,
    },
    HandoverState.MOVED: {},
    HandoverState.KEPT: {},
}

AT_TARGET = frozenset({HandoverState.OFFERED, HandoverState.MOVING})
"""The target has our consent to own the client."""


_SENDINGS_WITH_SLOT = 3


class Attempt(msgspec.Struct, eq=False):
    """The takeover of one client."""

    client: ClientId
    owner: GatewayName
    """Who is dead, or wants the client moved."""
    base: Epoch
    """Of the owner, as our copy has it."""
    epoch: Epoch
    """Under which we claim the client, and own it if it answers."""
    promised: Epoch
    """The highest one that is known to be claimed."""
    is_brought: bool
    """True if the client brought its record itself."""
    state: State = State.WAITING

    # Who else has to do with it.
    consented: bool = False
    """True for a planned move."""
    released: bool = False
    """True if the owner lives, and has nothing of the client."""
    with_address: IpAddress | None = None
    """Its service address, if it was claimed because that is here, or was about to be."""
    asked: dict[GatewayName, None] = msgspec.field(default_factory=dict)
    """Holders that have yet to answer our claim."""
    rival: GatewayName | None = None
    """Another replica that is at it."""
    has_lost_rival: bool = False
    """True if one that was at it fell silent: it may have the client, and copies of that are anywhere."""
    over: bool = False
    """True if it ends once everything is removed."""

    # What IKE daemon and kernel get.
    record: ClientRecord | None = None
    """As it was when the client was installed, or called."""
    ranges: dict[int, NumberRange] = msgspec.field(default_factory=dict)
    """Sequence numbers of ours, by outbound SPI."""
    installed: ClientState | None = None
    """What IKE daemon and kernel have for the attempt, or will have."""
    is_quiet: bool = False
    """True if nothing is installed before the client answers: another connection of the same peer is
    served here, and what belongs to that must not be blocked."""
    is_installed_late: bool = False
    """True from its answer until IKE daemon and kernel have it, if they had nothing, or something else."""
    failure: str = ""
    """Why it could not be installed when that was last tried, if it could not."""
    lost_by_ike_daemon: bool = False
    """True if the IKE daemon began anew since it got the client."""

    # How the client is called.
    spis: tuple[IkeSpis, ...] = ()
    """The IKE_SA on which it may answer, if what it says matters."""
    redirect: Redirect | None = None
    remote: Endpoint | None = None
    """Where the client was heard since its owner fell silent."""
    claimed_ns: int = 0
    """When others were asked for it last."""
    called_ns: int = 0
    sendings: int = 0
    told: bool = False
    """True once the client was told to come, and may have obeyed."""
    held_until_ns: int | None = None
    """None for one that was never held."""

    @classmethod
    def of(cls, record: ClientRecord) -> Attempt:
        """One that has not begun."""
        epoch = record.epoch
        return cls(record.client, record.owner, epoch, epoch, epoch, record.is_brought)

    @property
    def has_slot(self) -> bool:
        """True while it counts against the clients moved at once; one that keeps silent stops to count."""
        return self.state is State.INSTALLING or (
            self.state is State.REDIRECTING and self.sendings <= _SENDINGS_WITH_SLOT
        )

    @property
    def may_be_overtaken(self) -> bool:
        """True if it is so old that others may hold the record in versions that were never seen here."""
        return self.released or self.is_brought or self.has_lost_rival or self.held_until_ns is not None


class InstallQueue:
    """A priority queue; equals come in the order in which they were added."""

    def __init__(self) -> None:
        self._waiting: dict[ClientId, int] = {}
        """By client, which entry of the heap counts."""
        self._heap: list[tuple[int, int, ClientId]] = []
        self._numbers = count()

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, client: ClientId, *, activity: int) -> None:
        """The client waits, from now on with this activity: higher is more recent."""
        number = next(self._numbers)
        self._waiting[client] = number
        heapq.heappush(self._heap, (-activity, number, client))

    def discard(self, client: ClientId) -> None:
        """The client does not wait, or no longer."""
        self._waiting.pop(client, None)
        if len(self._heap) > 2 * len(self._waiting):
            # No more room for what is gone than for what waits.
            self._heap = [entry for entry in self._heap if self._waiting.get(entry[2]) == entry[1]]
            heapq.heapify(self._heap)

    def first(self) -> ClientId | None:
        """Who is next, and stays until it is discarded; None if nobody waits."""
        while self._heap:
            _, number, client = self._heap[0]
            if self._waiting.get(client) == number:
                return client
            heapq.heappop(self._heap)
        return None
