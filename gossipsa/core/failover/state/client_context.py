"""The state that this gateway keeps for one client.

A `ClientContext` is divided into regions, each a class that answers one question:

    Who owns the client?               `state` (states.py); `attempt` during a takeover, `owned` while this
                                       gateway is the owner, `move` during a move. `evidence`,
                                       `open_redirect`, `ended_redirect` and `claims` track competing
                                       gateways.
    What is installed locally?         `installed`
    Which IKE requests are expected?   `ike_window`

Only `ClientContexts` changes `state`. The data of a takeover, a move or an ownership is reset here when that
ends, so no other component has to clean up. A copy with no pending work has no context; it stays packed in
the store.
"""

import msgspec

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.move import Move, Rival
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.failover.state.states import IN_MOVE, IN_TAKEOVER, Event, State
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX, ClientState, IkeSa, IkeSpis, SaCounters

# Who owns the client?


class Contest(msgspec.Struct, frozen=True):
    """An ownership conflict that the client's traffic has yet to decide (conflict.py)."""

    rival: Rival
    since_ns: int


class OwnershipEvidence(msgspec.Struct, gc=False):
    """Evidence of whether an owned client still uses this gateway, and which other gateways may have it."""

    heard_ns: int | None = None
    """When authentic ESP or IKE last arrived from the client."""
    heard_at: tuple[Endpoint, Endpoint] | None = None
    """The source of the client's last request to any gateway, and its address in the record at that time."""
    contest: Contest | None = None
    to_ask: Rival | None = None
    """The rival for which a liveness check is queued: the client is silent here, and also connected there."""
    heard_beside: ClientId | None = None
    """The same peer's connection at another gateway, if this connection stayed active in spite of it."""
    older: frozenset[ClientId] = frozenset()
    """The peer's other connections that were already known when this client connected here."""
    beside: frozenset[ClientId] = frozenset()
    """The peer's other connections that the former owner had at the same time as this one."""
    skipped_ns: int | None = None
    """When a request last arrived whose message ID was ahead. It was not authenticated."""
    taken_ns: int = 0
    """When this gateway became the owner of `taken`."""
    taken: ClientRecord | None = None
    """The former owner's record at the time of the takeover. That gateway may still have its SAs."""
    former: GatewayInstance | None = None
    """The former owner, until it has sent its kernel's last sequence numbers."""
    reclaim_ended_ns: int = 0
    """When the last reclaim of the client ended."""
    stayed_ns: int | None = None
    """When a switchover or a reclaim last ended with the client still here."""
    rekey: SentRequest | None = None
    """The client's last CREATE_CHILD_SA request to this gateway."""
    heard_before_ns: int = 0
    """The previous `heard_ns`. A reading of the counters shows only that packets arrived since then."""
    reclaimed_ns: int = 0
    """When the client last answered a reclaim."""
    failed_moves: int = 0
    """How often the client has stayed here since the last drain began."""
    kept_spis: frozenset[int] = frozenset()
    """The outbound SPIs of the keys that the former owner of an exact move owed no rekey."""
    moved_exactly_ns: int | None = None
    """When the client came here in a planned move without being contacted. None once it needs a rekey."""
    asked_ns: int | None = None
    """When a request last arrived on the client's IKE_SA. It was not authenticated."""
    asked_id: int = -1
    """Its message ID."""
    awaits_response_ns: int = 0
    """Until then, the client may be waiting for a response to a request from before its takeover."""
    may_delete_until_ns: int = 0
    """Until then, the end of a CHILD_SA may be due to such a request."""
    dropped_ns: int | None = None
    """When the kernel last dropped one of its authentic packets."""
    closed: tuple[SaCounters, ...] = ()
    """What another gateway has last reported as received from the client."""
    rekey_wanted_ns: int | None = None
    """Since when a rekey has been waiting for a pause in those requests."""
    undecided: Rival | None = None
    """An unproven rival whose liveness check got no answer here. The client's next packet decides."""
    first_heard_ns: int | None = None
    """The earliest `heard_ns`, once a later one has replaced it."""
    accepted_ns: int = 0
    """When the counters last showed ESP from the client."""

    @property
    def keeps_keys(self) -> bool:
        return self.moved_exactly_ns is not None

    def hear(self, now_ns: int) -> None:
        self.first_heard_ns = self.first_heard_ns or self.heard_ns or now_ns
        self.heard_before_ns, self.heard_ns = self.heard_ns or 0, now_ns

    def is_heard_since(self, since_ns: int) -> bool:
        """True if authentic traffic from the client arrived after `since_ns`."""
        return self.heard_ns is not None and self.heard_ns > since_ns

    def taken_over(self, record: ClientRecord, now_ns: int) -> None:
        """Record that the client has answered a redirect. `record` is the former owner's."""
        self.taken_ns = now_ns
        self.taken, self.former, self.heard_ns = (
            record,
            GatewayInstance(record.owner, record.epoch.boot),
            now_ns,
        )

    def contest_with(self, rival: Rival, since_ns: int) -> None:
        self.contest = Contest(rival, since_ns)

    def end_contest_in_silence(self) -> None:
        """End a conflict during which the client sent nothing. Its earlier traffic no longer counts."""
        self.contest = self.heard_ns = None


class ForeignRedirect(msgspec.Struct, frozen=True):
    """A redirect that another gateway sent to the client, because it had declared this gateway dead."""

    redirector: GatewayInstance
    next_message_id: int
    """The message ID that the client expects next, as far as the other gateway knew."""
    ended_ns: int = 0
    """When the other gateway gave the client up, or was lost."""
    was_sent: bool = True
    """False if the other gateway sent no redirect, and only received a request from the client. A roaming
    client tries all gateway addresses that it knows, and stays with the one that answers."""


class OthersClaims(msgspec.Struct, eq=False):
    """The claims granted to other replicas since the owner last raised a ceiling or the epoch changed.

    `TakeoverNumbers` uses them to disregard the ceilings of claims that ended without any packet being sent.
    """

    epoch: Epoch
    known: dict[int, int]
    """The ceilings before any claim, by outbound SPI."""
    open: dict[BootId, tuple[Epoch, dict[int, int]]] = msgspec.field(default_factory=dict)
    """The epoch and ceilings of the latest claim of each instance that may be sending."""
    raised: dict[int, int] = msgspec.field(default_factory=dict)
    """The highest ceilings ever claimed, by outbound SPI. The local copy has been raised to these."""

    def add(self, epoch: Epoch, ceilings: dict[int, int]) -> None:
        """Record a granted claim and its ceilings, by outbound SPI."""
        self.open[epoch.boot] = (epoch, ceilings)
        for outbound_spi, ceiling in ceilings.items():
            self.raised[outbound_spi] = max(ceiling, self.raised.get(outbound_spi, 0))

    def end(self, epoch: Epoch) -> None:
        """Forget a claim, unless the same gateway instance has made another one since."""
        if self.open.get(epoch.boot, (None,))[0] == epoch:
            del self.open[epoch.boot]


# What is installed locally?


class Released(msgspec.Struct):
    """What remains of a client that was released to its replicas, until its next owner is known."""

    epoch: Epoch
    next_message_id: int
    counters: tuple[SaCounters, ...] | None = None
    """The kernel's last counters. None until the SAs are removed."""


class Installed(msgspec.Struct, gc=False):
    """What the local IKE daemon and kernel have of a client."""

    # During a takeover.
    provisional: ClientState | None = None
    """The SAs that the takeover has installed, or is installing."""
    is_late: bool = False
    """True while SAs are being installed after the client's response, because none or outdated ones were
    installed before."""
    lost_by_ike_daemon: bool = False
    """True if the IKE daemon has restarted since the client was installed."""

    # While this gateway owns the client.
    adopted_ns: int | None = None
    """When the client was adopted from the previous instance. None if it was not."""
    is_lost: bool = False
    """True if neither the IKE daemon nor the kernel serves the client any more (rule J1)."""
    unusable: frozenset[int] = frozenset()
    """Outbound SPIs for which this instance has no lane. Outbound traffic is blocked until their rekey."""
    rekey_wait_ns: int = 0
    """How long to wait for that rekey before requesting it again."""
    raising: dict[int, tuple[NumberRange, int]] | None = None
    """By outbound SPI: the range that the kernel gets once the replicas acknowledge the raised ceiling, and
    the time at which it gets the range without their acknowledgement."""
    ending: EndReason | None = None
    """Why gossipsa has told the IKE daemon to end the session."""

    # After the ownership has ended.
    successor: Rival | None = None
    """The new owner, while the SAs are being removed. It gets their last sequence numbers."""
    released: Released | None = None
    """Set instead of `successor` while the new owner is unknown."""

    rekeys_asked: dict[int, int] | None = None
    """By outbound SPI: how often `PacedRekeys` has asked the running IKE daemon to replace a key."""

    # After a failed activation.
    passive: IkeSa | None = None
    """The IKE_SA as it was when the IKE daemon last failed to activate it."""
    activations_failed: int = 0

    unheard: SentRequest | None = None
    """The client's last request that arrived during a takeover, before the IKE daemon could answer it."""
    owes_child: bool = False
    """True if a move costs the client its CHILD_SAs. It must reconnect unless it creates a new one."""
    expired: frozenset[int] = frozenset()
    """The outbound SPIs of the expired keys that the last installation has left out, or has lost since."""

    def install(self, state: ClientState) -> None:
        self.provisional, self.lost_by_ike_daemon, self.expired = state, False, frozenset()

    def end_takeover(self) -> None:
        self.provisional = None
        self.is_late = self.lost_by_ike_daemon = False

    def count_rekey_requests(self, counts: dict[int, int]) -> None:
        self.rekeys_asked = counts or None

    def raise_ceiling(self, outbound_spi: int, numbers: NumberRange, *, due_ns: int) -> None:
        self.raising = {**(self.raising or {}), outbound_spi: (numbers, due_ns)}

    def ceiling_raised(self, outbound_spi: int) -> None:
        assert self.raising is not None
        del self.raising[outbound_spi]

    def end_ownership(self) -> None:
        self.adopted_ns = self.raising = self.ending = None
        self.is_lost, self.owes_child, self.unusable = False, False, frozenset()
        self.activated()

    def activation_failed(self, ike_sa: IkeSa) -> int:
        """Return how many activations have failed in a row."""
        self.passive = ike_sa
        self.activations_failed += 1
        return self.activations_failed

    def activated(self) -> None:
        self.passive, self.activations_failed = None, 0

    def release(self, record: ClientRecord) -> None:
        self.released = Released(record.epoch, record.state.ike_sa.message_id_initiator)

    def removed(self, counters: tuple[SaCounters, ...]) -> None:
        """Record that the SAs are gone. Keep their last counters if the next owner is still unknown."""
        if self.successor is not None:
            self.successor = None
        elif self.released is not None:
            self.released.counters = counters

    def take_released(self) -> Released | None:
        released, self.released = self.released, None
        return released


# Which IKE requests are expected?


class MessageIds(msgspec.Struct, gc=False):
    """Where the client and the IKE daemon stand on an IKE_SA that has had more than one writer."""

    spis: IkeSpis

    # The gateway's requests (used_message_ids.py).
    reported: int
    """The ID after the IKE daemon's last request or skip."""
    passed: int
    """The IKE daemon ignores responses below this ID, so gossipsa may use those IDs."""
    position: int
    """The ID that the client expects: an estimate, or a lower bound if `is_certain`."""
    is_certain: bool = False
    wanted: int = 0
    """The IKE daemon is to skip all IDs below this one."""
    skipping: int | None = None
    """The ID that the IKE daemon was given, until it has answered."""
    redirect: Redirect | None = None
    """The exchange whose requests fill the gap."""
    is_reclaim: bool = False
    """True if the client may be at another gateway, until it confirms `redirect`."""
    since_ns: int = 0
    """When the client last answered, or the wait for its response began."""
    rounds: int = 0
    has_leapt: bool = False

    # The client's requests (message_id_sync.py).
    uncached: int | None = None
    """The request that the IKE daemon counts as answered, although it has no response to repeat."""
    ignored: int | None = None
    """The last request that the IKE daemon ignored, until it is accepted."""
    quiet_ns: int = 0
    """The time by which the IKE daemon will have reported any request that it is sending now."""

    is_waiting: bool = False
    """True if the client seems to be asleep. Its next packet restarts the repair."""
    owes_rekey: bool = False
    """True if a rekey has waited for the repair."""
    has_suspended: bool = False
    """True if this repair has aborted a request of the IKE daemon."""
    declined_ns: int | None = None
    """Since when the driver has declined to skip, because the IKE daemon is rekeying the IKE_SA."""
    is_put_off: bool = False
    """True until the client's turn (confirmations.py), or until its answer is needed."""
    undelivered_spi: int = 0
    """The inbound SPI of the CHILD_SA from a lost response to `ignored`, if any."""
    is_restored: bool = False
    """True if the IKE daemon has restarted since this IKE_SA was negotiated."""
    first_answered: int = 0
    """The running IKE daemon has answered no request of the client below this ID."""
    is_erased: bool = False
    """True if that daemon has answered `uncached` itself, and a skip has erased its response."""
    request: bytes = b""
    """The request with the ID `ignored`."""
    has_unknown_spi: bool = False
    """True if ESP with an unknown SPI has come from the client's address, so it may have rekeyed."""
    heard: int | None = None
    """The ID in the header of the client's latest request."""
    crossed: int | None = None
    """A request that crossed a skip. The IKE daemon's report of its response may follow the erasure."""
    asked_ns: int | None = None
    """Since when the client has been at `position` without being in sync. Waking does not restart that."""
    is_doubted: bool = False
    """True if the repair was begun because an awake client leaves the IKE daemon's request unanswered."""
    answered: int | None = None
    """The last liveness check that gossipsa has answered while the client waited for its import."""
    response: bytes = b""
    """gossipsa's last response to a liveness check. A retransmission gets it, even from another port."""
    repeated_ns: int = 0
    """By then the IKE daemon has repeated the request that the client has slept through."""
    searches: int = 0
    """How many of the `rounds` have tried a block of distant IDs."""
    rekey_asked_ns: int = 0
    """When gossipsa last requested a rekey."""

    @property
    def end(self) -> int:
        """The ID that the client has to reach."""
        return max(self.reported, self.wanted)

    @property
    def is_in_sync(self) -> bool:
        return self.position == self.end and self.wanted <= self.passed

    @property
    def has_gap(self) -> bool:
        """True if the client may expect an ID that the IKE daemon will never send."""
        return self.position < max(self.passed, self.wanted)

    def want(self, message_id: int) -> None:
        self.wanted = min(max(self.wanted, message_id), MESSAGE_ID_MAX)

    def follow(self, reported: int) -> None:
        """Take over the IKE daemon's ID. A new one means that it may await the response to the one before."""
        if reported != self.reported:
            last = max(0, reported - 1)
            if not self.is_certain:
                self.position = min(self.position, last) if self.has_gap else last
            self.reported, self.passed = reported, min(max(self.passed, last), reported)


class ClientContext(msgspec.Struct, eq=False, gc=False):
    """All state of one client.

    There can be very many contexts, so they are exempt from garbage collection (`gc=False`). Nothing in a
    context may be part of a reference cycle.
    """

    client: ClientId

    state: State = State.REPLICA
    cause: Event = Event.DISOWNED
    """The event that led to `state`."""
    in_takeover: TakeoverAttempt | None = None
    in_ownership: OwnedRecord | None = None
    in_move: Move | None = None
    evidence: OwnershipEvidence = msgspec.field(default_factory=OwnershipEvidence)
    open_redirect: ForeignRedirect | None = None
    """Another gateway's redirect whose outcome that gateway has not reported yet."""
    ended_redirect: ForeignRedirect | None = None
    """Another gateway's abandoned redirect, which a reclaim has yet to undo."""
    claims: OthersClaims | None = None
    twin: ClientRecord | None = None
    """The client's copy, if it was not installed because an owned client has its IKE_SA (rule J5)."""

    installed: Installed = msgspec.field(default_factory=Installed)

    ike_window: MessageIds | None = None
    """None unless the message IDs of the client and the IKE daemon may be out of step."""

    @property
    def attempt(self) -> TakeoverAttempt:
        assert self.in_takeover is not None
        return self.in_takeover

    @property
    def move(self) -> Move:
        assert self.in_move is not None
        return self.in_move

    @property
    def owned(self) -> OwnedRecord:
        """The record under this gateway's latest epoch, and its replication state."""
        assert self.in_ownership is not None
        return self.in_ownership

    @property
    def record(self) -> ClientRecord:
        """The record of an owned client. `ike_sa`, `remote` and `window` also require ownership."""
        return self.owned.record

    @property
    def ike_sa(self) -> IkeSa:
        return self.owned.record.state.ike_sa

    @property
    def remote(self) -> Endpoint:
        """The address at which the client can be reached.

        After the client has roamed, this can be newer than the IKE daemon's view: the IKE daemon may be
        waiting for a response, or ignoring the client's requests.
        """
        known, heard_at = self.ike_sa.remote, self.evidence.heard_at
        return heard_at[0] if heard_at is not None and heard_at[1] == known else known

    def note_heard_at(self, source: Endpoint) -> None:
        """Use `source` as the client's address until the IKE daemon reports another one."""
        self.evidence.heard_at = (source, self.ike_sa.remote)

    @property
    def window(self) -> MessageIds | None:
        """`ike_window`, or None if that belongs to an earlier IKE_SA."""
        window = self.ike_window
        return window if window is not None and window.spis == self.ike_sa.spis else None

    @property
    def is_asked(self) -> bool:
        """True if the IKE daemon is known to be waiting for a response from the client."""
        window = self.window
        return window is not None and self.ike_sa.message_id_initiator > max(window.position, window.passed)

    @property
    def is_put_off(self) -> bool:
        """True for a presumed client that has not been contacted yet."""
        window = self.window
        return window is not None and window.is_put_off

    @property
    def is_asleep(self) -> bool:
        """True while the client leaves gossipsa's requests unanswered. It would ignore the IKE daemon's."""
        window = self.window
        return window is not None and window.is_waiting and window.has_gap

    @property
    def is_skipping(self) -> bool:
        """True until the IKE daemon has skipped the message IDs that gossipsa needs."""
        window = self.window
        return window is not None and window.passed < window.wanted

    def watch_message_ids(self) -> MessageIds:
        """Return `window`. A new one assumes that the client is in sync."""
        if (window := self.window) is None:
            known = self.ike_sa.message_id_initiator
            window = self.ike_window = MessageIds(
                self.ike_sa.spis, reported=known, passed=max(0, known - 1), position=known
            )
        return window

    @property
    def has_question(self) -> bool:
        """True if the client is waiting for a response that it can get only on this IKE_SA."""
        return self.ike_window is not None and self.ike_window.ignored is not None

    @property
    def is_ours(self) -> bool:
        """True while this gateway owns the client. That includes `activating`, but not `leaving`."""
        return self.in_ownership is not None

    @property
    def is_contested(self) -> bool:
        return self.evidence.contest is not None

    @property
    def is_leaving(self) -> bool:
        """True while a former client's SAs await removal. Reports about the client are stale then."""
        return self.state is State.LEAVING or self.installed.successor is not None

    @property
    def is_remembered(self) -> bool:
        """True if the context holds facts that a later takeover or ownership would need."""
        return bool(self.open_redirect or self.ended_redirect or self.claims or self.installed.released)

    def end_what_is_over(self) -> None:
        """Discard the state of a takeover or a move that has ended."""
        if self.in_takeover is not None and self.state not in IN_TAKEOVER:
            self.in_takeover = None
            self.installed.end_takeover()
        if self.in_move is not None and self.state not in IN_MOVE:
            self.in_move = None

    def end_ownership(self) -> None:
        """Discard the ownership state, which is kept across consecutive epochs of this gateway."""
        self.in_ownership = self.ike_window = None
        self.evidence = OwnershipEvidence()
        self.installed.end_ownership()

    def end_redirect_of(self, owners: tuple[GatewayName, ...]) -> None:
        """Forget the redirect of a gateway that has owned the client since. Its success is not reported."""
        if self.open_redirect is not None and self.open_redirect.redirector.gateway in owners:
            self.open_redirect = None

    def take_ended_redirect(self) -> ForeignRedirect | None:
        foreign, self.ended_redirect = self.ended_redirect, None
        return foreign

    def begin_claims(self, record: ClientRecord | PackedRecord) -> OthersClaims:
        """Start to track other gateways' claims, from the ceilings in `record`."""
        self.claims = OthersClaims(record.epoch, {key.outbound_spi: key.ceiling for key in record.keys})
        return self.claims

    def forget_claims(self) -> None:
        self.claims = None

    def take_twin(self) -> ClientRecord | None:
        twin, self.twin = self.twin, None
        return twin
