"""The state that this gateway keeps for one client, and the only code that changes it.

A `ClientContext` is divided into regions, each a class that answers one question:

    Who owns the client?                  `state` (states.py); `attempt` during a takeover, `owned` while
                                          the client is ours, `handover` during a move; `whereabouts`,
                                          the calls and `claims` for other gateways that may have it
    What do IKE daemon and kernel have?   `installed`
    Which IKE requests are expected?      `ike_window` and `behind`

Any part may read the fields, but only a region's own methods assign them (tests/core/failover/test_writers.py
checks this). The state of a takeover, a move or an ownership is reset here when that ends, so no other part
has to clean up. A copy with no pending work has no case; it stays packed in the store.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gossipsa.core.failover.redirect import Redirect
from gossipsa.core.failover.states import IN_MOVE, IN_TAKEOVER, Event, State
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import ClientState, IkeSa, IkeSpis, SaCounters

# Whose is it?


class Rival(msgspec.Struct, frozen=True):
    """Who else owns a client, or claims it, and under which epoch."""

    gateway: GatewayName
    epoch: Epoch
    obeyed: SentRequest | None = None
    """`ClientRecord.obeyed`, if it is known."""
    connection: RecordVersion | None = None
    """Its record, if that is under another id: the client connected anew, here or there."""
    is_same: bool = False
    """That record is of our IKE_SA: its gateway found the client with the IKE daemon when no copy was left,
    and gave it another id. The two cannot live beside each other."""

    @property
    def holder(self) -> GatewayInstance:
        return GatewayInstance(self.gateway, self.epoch.boot)


class Attempt(msgspec.Struct, eq=False):
    """A takeover."""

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
    ranges: dict[int, NumberRange] = msgspec.field(default_factory=dict)
    """Sequence numbers of ours, by outbound SPI."""
    failure: str = ""
    """Why it could not be installed when that was last tried, if it could not."""

    # Who else has to do with it.
    consented: bool = False
    """True for a planned move."""
    released: bool = False
    """True if the owner lives, and has nothing of the client."""
    with_address: IpAddress | None = None
    """Its service address, if it was claimed because that is here, or was about to be."""
    asked: dict[GatewayName, None] = msgspec.field(default_factory=dict)
    """Holders that have yet to answer our claim."""
    claimed_ns: int = 0
    """When they were asked."""
    rival: GatewayName | None = None
    """Another replica that is at it."""
    has_lost_rival: bool = False
    """True if one that was at it fell silent: it may have the client, and copies of that are anywhere."""
    over: bool = False
    """True if it ends once everything is removed."""

    # How the client is called.
    record: ClientRecord | None = None
    """As it was when the client was installed, or called."""
    is_quiet: bool = False
    """True if nothing is installed before the client answers: another connection of the same peer is
    served here, and what belongs to that must not be blocked."""
    quiet_ns: int = 0
    """Since when."""
    spis: tuple[IkeSpis, ...] = ()
    """The IKE_SA on which it may answer, if what it says matters."""
    inbound_spis: tuple[int, ...] = ()
    """Of what was installed for it last."""
    redirect: Redirect | None = None
    remote: Endpoint | None = None
    """Where the client was heard since its owner fell silent."""
    called_ns: int = 0
    sendings: int = 0
    told: bool = False
    """True once the client was told to come, and may have obeyed."""
    held_until_ns: int | None = None
    """None for one that was never held."""

    @classmethod
    def of(cls, record: ClientRecord) -> Attempt:
        """One that has not begun."""
        return cls(record.owner, record.epoch, record.epoch, record.epoch, record.is_brought)

    @property
    def may_be_overtaken(self) -> bool:
        """True if it is so old that others may hold the record in versions that were never seen here."""
        return self.released or self.is_brought or self.has_lost_rival or self.held_until_ns is not None

    @classmethod
    def with_consent(cls, record: ClientRecord) -> Attempt:
        """Return the attempt of a planned move."""
        attempt = cls.of(record)
        attempt.consented = True
        return attempt

    @classmethod
    def after_late_rekey(cls, record: ClientRecord, redirect: Redirect) -> Attempt:
        """Return the attempt that reinstalls an own client on the IKE_SA that `redirect` has reached."""
        attempt = cls.of(record)
        attempt.released, attempt.with_address, attempt.redirect = True, redirect.local.address, redirect
        return attempt

    def raise_epoch(self, known: Epoch, boot: BootId) -> None:
        """Choose an epoch above `known`, above every known claim, and above this attempt's last one."""
        self.epoch = Epoch.above(max(known.counter, self.promised.counter, self.epoch.counter), boot)

    def use_numbers(self, ranges: dict[int, NumberRange]) -> None:
        self.ranges = ranges

    def use_record(self, record: ClientRecord) -> None:
        self.record = record

    def claim(self, replicas: dict[GatewayName, None], *, with_address: IpAddress | None) -> None:
        self.asked, self.with_address = replicas, with_address

    def claim_sent(self, now_ns: int) -> None:
        self.claimed_ns = now_ns

    def stop_waiting_for(self, replica: GatewayName) -> bool:
        """Return True if it was the last replica whose answer to the claim was missing."""
        if replica not in self.asked:
            return False
        del self.asked[replica]
        return not self.asked

    def yield_to(self, rival: GatewayName, epoch: Epoch) -> None:
        self.rival, self.promised = rival, max(self.promised, epoch)

    def rival_lost(self) -> None:
        self.has_lost_rival = True

    def forget_rival(self) -> None:
        self.rival = None

    def owner_released(self) -> None:
        self.released = True

    def end_consent(self) -> None:
        self.consented = False

    def supersede(self) -> None:
        self.over = True

    def fail(self, reason: str) -> None:
        self.failure = reason

    def forget_failure(self) -> None:
        self.failure = ""

    def defer_install(self, now_ns: int) -> None:
        self.is_quiet, self.quiet_ns = True, now_ns

    def listen_on(self, spis: tuple[IkeSpis, ...]) -> None:
        """Only for `ClientContexts.listen`, which also keeps the index."""
        self.spis = spis

    def note_inbound_spis(self, spis: tuple[int, ...]) -> None:
        """Only for `ClientContexts.note_inbound_spis`, which also keeps the index."""
        self.inbound_spis = spis

    def prepare(self, record: ClientRecord, redirect: Redirect) -> None:
        """Start a new round of redirects, built from `record`."""
        self.record, self.redirect, self.sendings = record, redirect, 0

    def redirect_began(self, now_ns: int) -> None:
        self.told, self.called_ns = True, now_ns

    def count_sending(self) -> None:
        self.sendings += 1

    def heard_at(self, source: Endpoint) -> None:
        """An authentic request came from `source`: send further redirects there."""
        self.remote = source
        if self.redirect is not None:
            self.redirect.remote = source

    def hold(self, *, until_ns: int) -> int:
        """Return when the client is given up. Only the first call sets that time."""
        if self.held_until_ns is None:
            self.held_until_ns = until_ns
        return self.held_until_ns


class ClientHandover(msgspec.Struct, eq=False):
    """A planned move, or a call back."""

    target: GatewayInstance
    """To whom it is offered, or who has called it."""
    epoch: Epoch | None = None
    """As offered."""
    began_ns: int = 0
    reserved: Redirect | None = None
    """With message IDs that are left to the target: the client has to get over them if it stays."""
    is_reserved: bool = False
    """Our IKE daemon leaves those out."""
    serves: bool = False
    """The target says that it serves the client. It may say so before it says that it owns it: of that it
    tells when there are copies."""
    left: tuple[ClientRecord, Rival] | None = None
    """Once the target owns it: our last record, and the target's ownership."""

    # How the client is called back.
    is_called: bool = True
    """False if the target never told the client to come, on this IKE_SA."""
    next_message_id: int = 0
    rival: Rival | None = None
    """To whom the client is left unless it answers us."""
    redirect: Redirect | None = None
    sendings: int = 0
    unsent: tuple[bytes, ...] | None = None
    """Requests that wait until our IKE daemon is above their message IDs; None if it is."""

    @property
    def other(self) -> GatewayInstance:
        """Who else may have the client."""
        return self.target if self.rival is None else self.rival.holder

    def left_by(self, gateway: GatewayInstance) -> None:
        """Another gateway leaves the client to us: two must not leave it to each other."""
        if self.rival is not None and self.rival.holder == gateway:
            self.rival = None

    def begin(self, now_ns: int) -> None:
        self.began_ns = now_ns

    def reserve(self, reserved: Redirect | None, *, is_applied: bool) -> None:
        """Leave message IDs to the target. `is_applied`: the IKE daemon skips them already."""
        self.reserved, self.is_reserved = reserved, is_applied

    def reservation_applied(self) -> None:
        self.is_reserved = True

    def drop_reservation(self) -> None:
        self.reserved = None

    def offer(self, epoch: Epoch) -> None:
        self.epoch = epoch

    def target_serves(self) -> None:
        self.serves = True

    def taken_by(self, target: Rival, last_record: ClientRecord) -> None:
        self.left = (last_record, target)

    def note_next_message_id(self, message_id: int) -> None:
        self.next_message_id = message_id

    def meet(self, rival: Rival) -> None:
        """Of several rivals, the one with the highest epoch gets a client that does not answer."""
        if self.rival is None or self.rival.epoch < rival.epoch:
            self.rival = rival

    def reclaim_with(self, redirect: Redirect | None) -> None:
        self.redirect = redirect

    def queue_sending(self, requests: tuple[bytes, ...]) -> None:
        self.unsent = requests
        self.sendings += 1

    def take_unsent(self) -> tuple[bytes, ...]:
        unsent, self.unsent = self.unsent, None
        return unsent or ()


class Contest(msgspec.Struct, frozen=True):
    """Another gateway owns the client too, and it has yet to decide."""

    rival: Rival
    since_ns: int


class OwnershipEvidence(msgspec.Struct, gc=False):
    """Whether a client of ours is here, and who else may have it."""

    heard_ns: int | None = None
    """When it last proved that it speaks to us: by authentic ESP or IKE."""
    heard_at: tuple[Endpoint, Endpoint] | None = None
    """From where it spoke last, to us or to another gateway, and where its record had it then."""
    contest: Contest | None = None
    to_ask: Rival | None = None
    """A gateway to which it has connected too, while it says nothing here: it is to be asked."""
    heard_beside: ClientId | None = None
    """Another gateway's connection of the same peer, in spite of which this one was heard here."""
    older: frozenset[ClientId] = frozenset()
    """Connections of its peer that were known when it connected here."""
    beside: frozenset[ClientId] = frozenset()
    """Other connections of its peer that its former gateway had when it fell silent."""
    taken: ClientRecord | None = None
    """The record as it was taken from its former owner, who may have SAs of it still."""
    former: GatewayInstance | None = None
    """That owner, until it tells the last numbers of its kernel."""
    called_ns: int = 0
    """When it was last told to stay here."""
    stayed_ns: int | None = None
    """When it last stayed though it was to be moved."""

    def is_heard_since(self, since_ns: int) -> bool:
        """True if it spoke to us after that time."""
        return self.heard_ns is not None and self.heard_ns > since_ns

    def hear(self, now_ns: int) -> None:
        self.heard_ns = now_ns

    def note_heard_beside(self, connection: ClientId | None) -> None:
        self.heard_beside = connection

    def taken_over(self, record: ClientRecord, now_ns: int) -> None:
        """The client has answered a redirect. `record` is its former owner's."""
        self.taken, self.former, self.heard_ns = (
            record,
            GatewayInstance(record.owner, record.epoch.boot),
            now_ns,
        )

    def former_owner_reported(self) -> None:
        self.former = None

    def contest_with(self, rival: Rival, since_ns: int) -> None:
        self.contest = Contest(rival, since_ns)

    def end_contest(self) -> None:
        self.contest = None

    def end_contest_in_silence(self) -> None:
        """The client sent nothing during the conflict, so what it sent earlier no longer counts."""
        self.contest = self.heard_ns = None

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


class ForeignRedirect(msgspec.Struct, frozen=True):
    """Another gateway, which took us for dead, has told the client to come."""

    taker: GatewayInstance
    next_message_id: int
    """That the client expects of its gateway, as far as the taker knew."""
    ended_ns: int = 0
    """When the taker left the client to us, or was lost."""
    was_told: bool = True
    """False if the other gateway only heard it: one that has changed its network asks all gateways that it
    knows, and stays with the one that answers."""


class OthersClaims(msgspec.Struct, eq=False):
    """Claims of other replicas, since the record became what it is: see `TakerNumbers`."""

    epoch: Epoch
    known: dict[int, int]
    """Ceilings without any claim."""
    open: dict[BootId, tuple[Epoch, dict[int, int]]] = msgspec.field(default_factory=dict)
    """Of each claimer that may be sending, its last claim."""
    raised: dict[int, int] = msgspec.field(default_factory=dict)
    """The highest ceilings that were claimed: those in the record, if it has no higher ones."""

    def add(self, epoch: Epoch, ceilings: dict[int, int]) -> None:
        """Record a granted claim and its ceilings, by outbound SPI."""
        self.open[epoch.boot] = (epoch, ceilings)
        for outbound_spi, ceiling in ceilings.items():
            self.raised[outbound_spi] = max(ceiling, self.raised.get(outbound_spi, 0))

    def end(self, epoch: Epoch) -> None:
        """Forget a claim, unless the same gateway instance has made another one since."""
        if self.open.get(epoch.boot, (None,))[0] == epoch:
            del self.open[epoch.boot]


# What have IKE daemon and kernel?


class Released(msgspec.Struct):
    """A client that was left to whoever has a copy."""

    epoch: Epoch
    next_message_id: int
    counters: tuple[SaCounters, ...] | None = None
    """Its last numbers, once it is taken out."""


class Installed(msgspec.Struct, gc=False):
    """What IKE daemon and kernel have of a client."""

    # In a takeover.
    provisional: ClientState | None = None
    """What they have for it, or will have."""
    is_late: bool = False
    """True from its answer until they have it, if they had nothing, or something else."""
    lost_by_ike_daemon: bool = False
    """True if the IKE daemon began anew since it got the client."""

    # While it is ours.
    found_ns: int | None = None
    """When it was adopted from an earlier boot of ours, if it was."""
    found_expecting: SentRequest | None = None
    """What the IKE daemon waited for then, if it had taken the client over: it may never have answered it."""
    found_asking: SentRequest | None = None
    """The IKE daemon's next request by the record that was adopted, until it has told of another one."""
    is_lost: bool = False
    """True if neither of them serves it any more."""
    unusable: frozenset[int] = frozenset()
    """Outbound SPIs of keys of which we have no number: nothing is sent before they are replaced."""
    rekey_wait_ns: int = 0
    """How long the IKE daemon has for that, before it is reminded."""
    raising: dict[int, tuple[NumberRange, int]] | None = None
    """By outbound SPI: numbers that the kernel gets when the replicas know of them, and when at last."""

    # Afterwards.
    successor: Rival | None = None
    """While it is being taken out: its owner, who gets the last numbers."""
    released: Released | None = None
    """The same until it is known who owns it."""

    rekeys_asked: dict[int, int] | None = None
    """By outbound SPI: how often `PacedRekeys` has asked the running IKE daemon to replace a key."""

    def install(self, state: ClientState) -> None:
        self.provisional, self.lost_by_ike_daemon = state, False

    def uninstall(self) -> None:
        self.provisional = None

    def install_late(self) -> None:
        self.is_late = True

    def late_install_done(self) -> None:
        self.is_late = False

    def ike_daemon_restarted(self) -> None:
        self.lost_by_ike_daemon = True

    def end_takeover(self) -> None:
        self.provisional = None
        self.is_late = self.lost_by_ike_daemon = False

    def adopt(self, ike_sa: IkeSa, now_ns: int) -> None:
        """The client was recovered from the previous instance, with this IKE_SA in its record."""
        self.found_ns = now_ns
        self.found_asking = SentRequest(spis=ike_sa.spis, message_id=ike_sa.message_id_initiator)

    def doubt_last_answer(self, ike_sa: IkeSa) -> None:
        """The client may never have received the answer to its last request on this IKE_SA."""
        self.found_expecting = SentRequest(spis=ike_sa.spis, message_id=ike_sa.message_id_responder)

    def ike_daemon_moved_on(self) -> None:
        self.found_asking = None

    def lose(self) -> None:
        self.is_lost = True

    def block_keys(self, outbound_spis: Iterable[int]) -> None:
        self.unusable = frozenset(outbound_spis)

    def unblock_keys(self) -> None:
        self.unusable = frozenset()

    def wait_for_rekey(self, wait_ns: int) -> None:
        self.rekey_wait_ns = wait_ns

    def count_rekey_requests(self, counts: dict[int, int]) -> None:
        self.rekeys_asked = counts or None

    def raise_ceiling(self, outbound_spi: int, numbers: NumberRange, *, due_ns: int) -> None:
        self.raising = {**(self.raising or {}), outbound_spi: (numbers, due_ns)}

    def ceiling_raised(self, outbound_spi: int) -> None:
        assert self.raising is not None
        del self.raising[outbound_spi]

    def end_ownership(self) -> None:
        self.found_ns = self.found_expecting = self.found_asking = self.raising = None
        self.is_lost, self.unusable = False, frozenset()

    def leave_to(self, successor: Rival) -> None:
        self.successor = successor

    def release(self, record: ClientRecord) -> None:
        self.released = Released(record.epoch, record.state.ike_sa.message_id_initiator)

    def removed(self, counters: tuple[SaCounters, ...]) -> None:
        """The SAs are gone. Keep their last counters if the client's next owner is still unknown."""
        if self.successor is not None:
            self.successor = None
        elif self.released is not None:
            self.released.counters = counters

    def take_released(self) -> Released | None:
        released, self.released = self.released, None
        return released


# Which IKE requests are expected?


class IkeWindow(msgspec.Struct, gc=False):
    """The message IDs that client and IKE daemon expect, since another gateway had the client."""

    ike_sa: IkeSpis
    first_asked: int | None = None
    """Of the first request of an IKE daemon that was started anew, until the client answers it."""
    left_out: int | None = None
    """The first of the message IDs before that one which an earlier boot of ours may have left out."""
    is_found: bool = False
    """True if that IKE daemon went on, and we began anew: nobody knows what the client has yet to take."""
    made_up_ns: int | None = None
    """When such a client was sent what it may have missed, until it answers the IKE daemon."""
    answered: int = 0
    """The client has answered all that the IKE daemon asked below this one."""
    expected: int | None = None
    """What the IKE daemon waits for by the record; None once it has taken a request of the client."""
    ignored: int | None = None
    """Of the client's last request that it did not wait for, until it takes that."""
    told_ns: int = 0
    """When it will have told what it is asking the client now."""

    def taken_below(self, message_id: int) -> bool:
        """The IKE daemon waits for that one now. True if it has just taken what it had ignored."""
        if message_id == self.expected:
            return False
        self.expected = None
        if self.ignored is None or self.ignored >= message_id:
            return False
        self.ignored = None
        return True

    @property
    def first_unanswered(self) -> int:
        """Answers to earlier requests say nothing new."""
        return self.answered if self.first_asked is None else min(self.first_asked, self.answered)

    def await_answer_to(self, message_id: int | None) -> None:
        self.first_asked = message_id

    def doubt_skipped(self, message_ids: range) -> None:
        """The previous instance may have skipped these message IDs without telling the client."""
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
    """Requests of our own that the client was sent, and has yet to take."""

    redirect: Redirect
    was_called: bool
    """False if nobody can have called it away."""
    sendings: int = 0
    told_ns: int = 0
    """By then our IKE daemon has heard which message IDs are used: nothing is sent before."""
    is_untold: bool = False
    """True if it may never have heard: an earlier boot of ours died while it was telling."""

    def count_sending(self) -> None:
        self.sendings += 1

    def restart_sendings(self) -> None:
        self.sendings = 0

    def ike_daemon_checked(self) -> None:
        self.is_untold = False

    def pause(self, *, until_ns: int) -> None:
        self.told_ns = until_ns


class ClientContext(msgspec.Struct, eq=False, gc=False):
    """One client. There may be very many: nothing in it can be part of a cycle."""

    client: ClientId

    state: State = State.KEPT
    cause: Event = Event.DISOWNED
    """What led to the state."""
    in_takeover: Attempt | None = None
    in_ownership: OwnedRecord | None = None
    in_move: ClientHandover | None = None
    whereabouts: OwnershipEvidence = msgspec.field(default_factory=OwnershipEvidence)
    open_call: ForeignRedirect | None = None
    """One whose end the taker has yet to tell."""
    ended_call: ForeignRedirect | None = None
    """One that we have yet to undo."""
    claims: OthersClaims | None = None
    twin: ClientRecord | None = None
    """Its copy, if that was to be installed and has the IKE_SA of a client of ours."""

    installed: Installed = msgspec.field(default_factory=Installed)

    ike_window: IkeWindow | None = None
    """None for a client that nobody else had, or that was always in step."""
    behind: OutstandingRequests | None = None

    @property
    def attempt(self) -> Attempt:
        assert self.in_takeover is not None
        return self.in_takeover

    @property
    def handover(self) -> ClientHandover:
        assert self.in_move is not None
        return self.in_move

    @property
    def owned(self) -> OwnedRecord:
        """Its record under our latest epoch, and what each replica has of that."""
        assert self.in_ownership is not None
        return self.in_ownership

    @property
    def record(self) -> ClientRecord:
        """Of a client that is ours, as all that follows."""
        return self.owned.record

    @property
    def ike_sa(self) -> IkeSa:
        return self.owned.record.state.ike_sa

    @property
    def remote(self) -> Endpoint:
        """Where the client hears us. One that has roamed is there before the IKE daemon knows: it may be
        waiting for an answer, or ignored."""
        known, heard_at = self.ike_sa.remote, self.whereabouts.heard_at
        return heard_at[0] if heard_at is not None and heard_at[1] == known else known

    def note_heard_at(self, source: Endpoint) -> None:
        """It counts until the IKE daemon tells of another address."""
        self.whereabouts.note_source(source, recorded=self.ike_sa.remote)

    @property
    def window(self) -> IkeWindow | None:
        """`ike_window`, if that is not the one of an earlier IKE_SA."""
        window = self.ike_window
        return window if window is not None and window.ike_sa == self.ike_sa.spis else None

    @property
    def is_asked(self) -> bool:
        """True if the IKE daemon is known to wait for an answer of the client."""
        window = self.window
        return window is not None and self.ike_sa.message_id_initiator > window.answered

    @property
    def has_question(self) -> bool:
        """True if the client waits for an answer that it will get on this IKE_SA alone."""
        return self.ike_window is not None and self.ike_window.ignored is not None

    @property
    def is_ours(self) -> bool:
        """From its answer on, and until a target has it."""
        return self.in_ownership is not None

    @property
    def is_contested(self) -> bool:
        return self.whereabouts.contest is not None

    @property
    def is_leaving(self) -> bool:
        """True while a client that is ours no more is being taken out: what is said of it is late."""
        return self.state is State.LEAVING or self.installed.successor is not None

    @property
    def is_remembered(self) -> bool:
        """True if something is known of it that matters should it be ours, or be taken over, one day."""
        return bool(self.open_call or self.ended_call or self.claims or self.installed.released)

    def end_what_is_over(self) -> None:
        """Of a takeover or a move."""
        if self.in_takeover is not None and self.state not in IN_TAKEOVER:
            self.in_takeover = None
            self.installed.end_takeover()
        if self.in_move is not None and self.state not in IN_MOVE:
            self.in_move = None

    def end_ownership(self) -> None:
        """It has lasted over all epochs of ours."""
        self.in_ownership = self.ike_window = self.behind = None
        self.whereabouts = OwnershipEvidence()
        self.installed.end_ownership()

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

    def take_ended_call(self) -> ForeignRedirect | None:
        call, self.ended_call = self.ended_call, None
        return call

    def begin_claims(self, record: ClientRecord) -> OthersClaims:
        """Start to track other gateways' claims, from the ceilings in `record`."""
        self.claims = OthersClaims(record.epoch, {key.outbound_spi: key.ceiling for key in record.keys})
        return self.claims

    def forget_claims(self) -> None:
        self.claims = None

    def note_twin(self, record: ClientRecord) -> None:
        self.twin = record

    def take_twin(self) -> ClientRecord | None:
        twin, self.twin = self.twin, None
        return twin

    def track_window(self, window: IkeWindow) -> None:
        self.ike_window = window

    def track_outstanding(self, requests: OutstandingRequests) -> None:
        self.behind = requests

    def take_outstanding(self) -> OutstandingRequests | None:
        requests, self.behind = self.behind, None
        return requests
