"""Restores the traffic of armed clients in groups, ahead of their own takeovers.

A group is claimed as a whole. Its prepared messages go to the kernel once there is evidence of a path: any
client's packet at the service address (rule R10), or else each client's response to its redirect (rule R7).
Clients that their owner has released with their address need neither (rule R14).

Until then the clients have no context. Each is **detached** from its group afterwards, or as soon as another
component has to act on it. A client with traffic continues in `ready`, one in the middle of its exchange
in `redirecting`, and any other in `waiting`.

A group has no error handling of its own: whatever does not succeed at once is left to the state machine.
"""

from collections import OrderedDict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import count, islice

import msgspec

from gossipsa.core.failover.hot_standby.arming import Armed, Arming, Cohort, Stage
from gossipsa.core.failover.hot_standby.bursts import Burst
from gossipsa.core.failover.hot_standby.group_claims import GroupClaim
from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import Exposure, TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import is_initiated_here
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.late_rekeys import spis_in_use
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.failover.takeover.serving import Reason, why_not_serve
from gossipsa.core.failover.takeover.serving_facts import GroupFacts, Step
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.effects import ForwardArmed, SendIke
from gossipsa.core.model.failover_messages import (
    AnswerGroupClaim,
    ClaimGroup,
    OfferOutcome,
)
from gossipsa.core.model.final_states import AskForReleases
from gossipsa.core.model.inputs import ArmedForwarded
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis

_MS = 1_000_000
_FORWARDED_AT_ONCE = 2_048
_DETACHED_AT_ONCE = 64
_ASKERS_AT_ONCE = 16
_LARGE = _CROWD_ABOVE = 256
_SENT = (Stage.SENT, Stage.FORWARDED)
_PATIENCE_NS = 15_000 * _MS
"""How long a group waits for its address and for a packet there."""
_PROBED = (8, 32, 128, 256)
"""How many clients' paths are tested in each round. Later rounds also detach a few, to send them requests."""
_RELEASING_NS = 3_000 * _MS
"""A former holder that has released no further client for this long is not waited for."""


class Cause(Enum):
    """Why a group's owner no longer serves it."""

    DIED = auto()
    RELEASED = auto()
    PASSED = auto()
    """It has passed the service address on, and is releasing the clients."""


class _Waiting(msgspec.Struct):
    """A group's wait for its claim, its address and the evidence of a path."""

    unsent: list[Armed]
    until_ns: int
    rounds: int = 0
    probe_ns: int | None = None


class _Group(msgspec.Struct, eq=False):
    cohort: Cohort
    clients: dict[ClientId, Armed]
    claim: GroupClaim
    cause: Cause
    address: IpAddress | None
    """The service address at which the clients stay."""
    needs_answer: bool
    """Whether each client's traffic waits for its own response."""
    waiting: _Waiting | None
    unreleased: set[ClientId]
    """Contacting these would start a conflict with their owner, so that waits until `releasing_ns`."""
    releasing_ns: int
    is_large: bool
    forwarded: list[ClientId] = []
    """Clients with traffic that are not yet reported."""
    held_back: dict[ClientId, None] = {}
    """Reported ones that are still unreleased."""
    spoke: set[ClientId] = set()
    """Those that sent a request before their release. They go first."""
    is_stopped: bool = False
    is_owner_back: bool = False


class GroupTakeovers(FailoverComponent):
    """Takes the armed clients whose turn has come."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        arming: Arming,
        takeovers: Takeovers,
        numbers: TakeoverNumbers,
        pinholes: NatPinholes,
        redirected_owners: RedirectedOwners,
    ) -> None:
        super().__init__(shared)
        self._arming = arming
        self._takeovers = takeovers
        self._numbers = numbers
        self._redirected_owners = redirected_owners
        self._burst = Burst(shared, pinholes=pinholes)
        self._claim_numbers = count()
        self._groups: list[_Group] = []
        self._group_of: dict[ClientId, _Group] = {}
        self._to_detach: OrderedDict[ClientId, None] = OrderedDict()
        self._asking: dict[ClientId, None] = {}
        """Clients that have sent a request while many others lacked traffic."""
        self._unanswered = 0
        """The number of clients for which the driver has yet to answer `ForwardArmed`."""
        self._now_ns = 0

    # Queries

    def __bool__(self) -> bool:
        return bool(self._groups)

    def is_urgent(self, *, now_ns: int) -> bool:
        """True while traffic is being restored, so that all other work for clients should wait."""
        return bool(self._groups) and (self._unanswered > 0 or self._burst.is_busy)

    def deferred(self) -> Iterator[tuple[GatewayName, State, Mapping[ClientId, object]]]:
        """Yield the clients without a context, in groups, with their owner and state."""
        for group in self._groups:
            started = State.REDIRECTING if group.needs_answer else State.READY
            yield group.cohort.owner, State.CLAIMING if group.waiting else started, group.clients

    def why_not_served(self, client: ClientId) -> Reason | None:
        group = self._group_of.get(client)
        return None if group is None else self._why_not_forward(group)

    def outbids(self, client: ClientId, claimed: Epoch) -> Epoch | None:
        """Return the epoch of the client's group, if that prevails over another replica's claim."""
        group = self._group_of.get(client)
        if group is None or group.is_stopped:
            return None
        return group.claim.epoch if group.claim.is_won or group.claim.epoch > claimed else None

    def contest(self, claim: ClaimGroup, claimed: Epoch) -> set[ClientId]:
        """Return the clients for which a group prevails over another's claim. Groups that lose let theirs go.

        Replicas that disagree on their distance may claim thousands of the same clients at once.
        """
        kept = set()
        for client in filter(self._group_of.__contains__, claim.clients):
            group = self._group_of[client]
            is_plain = (
                group.cause is Cause.DIED and not group.is_stopped and client not in self._arming.disturbed
            )
            if self.outbids(client, claimed) is not None:
                kept.add(client)
            elif is_plain and group.cohort.base == claim.base:
                del self._contexts.deferred[client]
                self._remove(client)
        return kept

    # Forming groups

    def take(
        self, owner: GatewayName, clients: Sequence[ClientId], cause: Cause = Cause.DIED, *, now_ns: int
    ) -> list[ClientId]:
        """Take those of the clients that are armed and still this owner's, in order. Return the rest."""
        for cohort, armed in self._arming.cohorts.items() if clients else ():
            if cohort.owner == owner:
                self._form(cohort, filter(armed.__contains__, clients), cause, now_ns)
        deferred = self._contexts.deferred
        return [client for client in clients if client not in deferred]

    def take_at_addresses(self, owner: GatewayName, due: Container[ClientId], now_ns: int) -> list[ClientId]:
        """Take and return a dead gateway's clients whose service address comes here."""
        taken: list[ClientId] = []
        for cohort, armed in self._arming.cohorts.items():
            if cohort.owner == owner and self._advertised_addresses.is_address_here(cohort.address):
                taken += self._form(cohort, filter(due.__contains__, armed), Cause.DIED, now_ns)
        return taken

    def address_passed(self, owner: GatewayInstance, address: IpAddress, *, now_ns: int) -> None:
        """Take the clients of an address that its holder has given up, ahead of their releases."""
        for cohort, armed in self._arming.cohorts.items():
            is_passed = cohort.base.boot == owner.boot and cohort.address == address
            if is_passed and self._advertised_addresses.is_address_here(address):
                self._form(cohort, armed, Cause.PASSED, now_ns)

    def _form(
        self, cohort: Cohort, candidates: Iterable[ClientId], cause: Cause, now_ns: int
    ) -> list[ClientId]:
        armed, deferred = self._arming.cohorts[cohort], self._contexts.deferred
        if not armed or not self._is_possible(next(iter(armed.values()))):
            return []
        order = [client for client in candidates if client not in deferred]
        if not order:
            return []
        if len(order) > _LARGE:
            # The kernel needs seconds for thousands of clients, and most of them are idle.
            order.sort(key=self._store.activity, reverse=True)
        clients = {client: armed[client] for client in order}
        grouped = Stage.GROUPED
        for client in clients:
            armed.pop(client).stage = grouped
        asked = [each.gateway for each in cohort.replicas] if cause is Cause.DIED else self._peers.live()
        claim = GroupClaim(
            self._shared,
            cohort,
            clients,
            asked=(name for name in asked if cause is not Cause.PASSED or name != cohort.owner),
            is_released=cause is not Cause.DIED,
            numbers=self._claim_numbers,
            now_ns=now_ns,
        )
        addresses = self._advertised_addresses
        address = cohort.address if addresses.is_address_here(cohort.address) else None
        # At a routed address, only the owner's release shows that no other site serves the clients.
        is_vacated = (
            cause is not Cause.DIED
            and address == cohort.method.local
            and addresses.has_one_side(cohort.address)
        )
        for each in clients.values() if is_vacated else ():
            each.exchange = None
        group = _Group(
            cohort,
            clients,
            claim,
            cause,
            address=address,
            needs_answer=cohort.method.needs_answer and not is_vacated,
            waiting=_Waiting(list(clients.values()), now_ns + _PATIENCE_NS),
            unreleased=set(clients if cause is Cause.PASSED else ()),
            releasing_ns=now_ns + _RELEASING_NS,
            is_large=len(clients) + len(self._group_of) > _CROWD_ABOVE,
        )
        self._now_ns = now_ns
        self._groups.append(group)
        self._group_of |= dict.fromkeys(clients, group)
        deferred |= dict.fromkeys(clients, self._detach)
        return list(clients)

    def _is_possible(self, sample: Armed) -> bool:
        record, method = sample.record, sample.cohort.method
        return (
            not self._ike_daemon.is_stopped
            and self._arming.method_for(record) == method
            and self._advertised_addresses.serving(record, record.state.ike_sa.remote) == method.local
            and (method.needs_answer or bool(self._advertised_addresses.is_address_here(method.local)))
        )

    # Inputs

    def released(self, client: ClientId, *, now_ns: int) -> bool:
        """Note that the owner has released a client. Return True if its group has expected that."""
        group = self._group_of.get(client)
        if group is None or group.cause is Cause.DIED:
            return False
        group.unreleased.discard(client)
        group.releasing_ns = now_ns + _RELEASING_NS
        if client in group.held_back:
            self._to_detach[client] = group.held_back.pop(client)
        if client in group.spoke:
            self._asking[client] = None
        return True

    def gateway_alive(self, name: GatewayName) -> None:
        for group in self._groups:
            group.is_owner_back |= group.cohort.owner == name and group.cause is Cause.DIED

    def hear_answer(self, sender: GatewayInstance, answer: AnswerGroupClaim, *, now_ns: int) -> None:
        for group in self._groups:
            if group.claim.hear(sender.gateway, answer, now_ns):
                self._exclude(group, answer.exceptions)

    def ike_received(self, header: Header, data: bytes, source: Endpoint, *, now_ns: int) -> bool:
        """Return True if the message is dealt with. A request detaches its client, which then goes first."""
        for client in self._store.with_responder_spi(header.spi_r):
            if (group := self._group_of.get(client)) is None:
                continue
            if not header.is_response and self._ask_for_release(group, client):
                return True
            if not header.is_response and self._unanswered > _LARGE and group.clients[client].stage in _SENT:
                # A commit for each request would keep the others without traffic.
                self._asking[client] = None
                return True
            if not header.is_response:
                # Outside its group, an unreleased client would have no traffic until its release.
                if client not in group.unreleased or group.clients[client].stage is not Stage.GROUPED:
                    self._contexts.detach(client)
            elif (armed := group.clients[client]).stage is Stage.REDIRECTED:
                self._burst.hear(armed, data, source, now_ns)
                return True
        return False

    def _ask_for_release(self, group: _Group, client: ClientId) -> bool:
        """Return True if a request waits for the final state of its client. The driver keeps the request."""
        owner = group.cohort.owner
        if client not in group.unreleased or group.clients[client].stage not in _SENT:
            return False
        if not self._peers.is_alive(owner):
            return False
        if client not in group.spoke:
            group.spoke.add(client)
            self._outbox.send(owner, AskForReleases((client,)))
        return True

    def path_opened(self, spis: IkeSpis, *, now_ns: int) -> None:
        for client in self._store.with_responder_spi(spis.responder):
            group = self._group_of.get(client)
            if group is not None and group.clients[client].stage is Stage.REDIRECTED and not group.is_stopped:
                self._burst.send_request(group.clients[client], now_ns)

    def forwarded(self, event: ArmedForwarded, *, now_ns: int) -> None:
        results = (
            (event.forwarded, Stage.FORWARDED),
            (event.skipped, Stage.ANSWERED),
            (event.failed, Stage.FAILED),
        )
        for clients, stage in results:
            self._unanswered -= len(clients)
            has_traffic = stage is Stage.FORWARDED
            for client in clients:
                if (group := self._group_of.get(client)) is None:
                    self._takeovers.forwarded(client, has_traffic=has_traffic, now_ns=now_ns)
                    continue
                group.clients[client].stage = stage
                if has_traffic:
                    group.forwarded.append(client)
                else:
                    self._detach_first(client)

    # Progress

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if not self._groups:
            return None
        is_calm = not self.is_urgent(now_ns=now_ns)
        if self._arming.disturbed or (is_calm and (self._asking or self._has_next)):
            return now_ns
        deadlines = [self._burst.next_deadline_ns(now_ns=now_ns)]
        for group in self._groups:
            if (waiting := group.waiting) is not None:
                start_ns = None if self._why_not_forward(group) else now_ns
                deadlines += waiting.until_ns, waiting.probe_ns
                deadlines.append(start_ns if group.claim.is_won else group.claim.due_ns)
            elif (group.forwarded or group.held_back) and is_calm:
                deadlines.append(now_ns if group.forwarded else group.releasing_ns)
        return earliest(*deadlines)

    def finish(self, *, now_ns: int) -> None:
        """Take the next step of every group. Only this method has prepared messages sent."""
        self._now_ns = now_ns
        self._arming.patch_windows()
        if not self._groups:
            return
        while self._arming.disturbed:
            self._contexts.detach(self._arming.disturbed.popitem()[0])
        for group in self._groups:
            reason = None if group.is_stopped else self._why_not_forward(group)
            if reason is not None and not reason.awaits_client:
                self._stop(group)
            elif group.waiting is not None:
                self._start(group, group.waiting, has_path=reason is None)
        self._follow_burst()
        if not self.is_urgent(now_ns=now_ns):
            self._detach_some()

    def _why_not_forward(self, group: _Group) -> Reason | None:
        waiting = group.waiting
        facts = GroupFacts(
            shared=self._shared,
            step=Step.FORWARD,
            now_ns=self._now_ns,
            owner=group.cohort.owner,
            is_released=group.cause is not Cause.DIED,
            address=group.address,
            has_owner_returned=group.is_owner_back,
            is_claim_refused=group.claim.is_owner_vouched_for,
            needs_answers=group.needs_answer,
            has_started=waiting is None,
            has_timed_out=waiting is not None and self._now_ns >= waiting.until_ns,
            has_tested_paths=waiting is not None and waiting.rounds >= len(_PROBED),
        )
        return why_not_serve(facts)

    def _has_lost_address(self, group: _Group) -> bool:
        return group.address is not None and not self._advertised_addresses.is_address_here(group.address)

    def _stop(self, group: _Group) -> None:
        group.is_stopped, group.waiting = True, None
        self._burst.cancel(group.clients.values())
        self._to_detach.update(dict.fromkeys(group.clients))

    def _exclude(self, group: _Group, clients: Iterable[ClientId]) -> None:
        excluded = {group.clients[client]: client for client in clients if client in group.clients}
        if excluded and group.waiting is not None:
            group.waiting.unsent = [armed for armed in group.waiting.unsent if armed not in excluded]
            self._to_detach.update(dict.fromkeys(excluded.values()))

    def _start(self, group: _Group, waiting: _Waiting, *, has_path: bool) -> None:
        cohort = group.cohort
        group.claim.advance(self._now_ns)
        if not has_path:
            self._probe(group, waiting)
            return
        waiting.probe_ns = None
        if not group.claim.is_won:
            return
        if group.cause is Cause.DIED or group.address is None:
            self._redirected_owners.add(GatewayInstance(cohort.owner, cohort.base.boot))
        if group.needs_answer:
            self._burst.add(waiting.unsent)
            waiting.unsent.clear()
        else:
            self._forward(waiting.unsent[:_FORWARDED_AT_ONCE], Stage.GROUPED)
            del waiting.unsent[:_FORWARDED_AT_ONCE]
        if not waiting.unsent:
            # The former holder releases its clients only now that the address is advertised.
            group.waiting, group.releasing_ns = None, self._now_ns + _RELEASING_NS

    def _probe(self, group: _Group, waiting: _Waiting) -> None:
        """Make some clients send a packet to the address."""
        address = group.cohort.address
        paths = self._advertised_addresses.paths_from(address)
        if paths is not None and not self._advertised_addresses.is_held_alone(address):
            # A rival's claim of the address can expire without any input.
            waiting.rounds, waiting.probe_ns = 0, self._now_ns + self._settings.claim_retry_ns
            return
        if paths is None or (waiting.rounds and self._now_ns < (waiting.probe_ns or 0)):
            return
        if waiting.rounds >= len(_PROBED):
            self._exclude(group, tuple(islice(group.clients, _PROBED[0])))
        for armed in islice(group.clients.values(), _PROBED[min(waiting.rounds, len(_PROBED) - 1)]):
            ike_sa = armed.state.ike_sa
            for data in paths.test(ike_sa.local, ike_sa.remote, ike_sa.spis):
                self._outbox.do(SendIke(source=ike_sa.local, destination=ike_sa.remote, data=data))
        waiting.rounds += 1
        waiting.probe_ns = self._now_ns + self._settings.redirect_retransmit_ns[0]

    def _follow_burst(self) -> None:
        burst = self._burst
        self._forward(burst.answered, Stage.ANSWERED)
        burst.answered.clear()
        burst.send(self._now_ns)
        while burst.left:
            self._detach_first(burst.left.pop())

    def _forward(self, candidates: Iterable[Armed], expected: Stage) -> None:
        clients, sent = [], Stage.SENT
        for armed in candidates:
            if armed.stage is expected:
                armed.stage = sent
                clients.append(armed.record.client)
        if clients:
            self._unanswered += len(clients)
            self._outbox.do(ForwardArmed(clients=tuple(clients)))

    # Detaching

    def _detach_first(self, client: ClientId) -> None:
        if client in self._group_of:
            self._to_detach[client] = None
            self._to_detach.move_to_end(client, last=False)

    @property
    def _has_next(self) -> bool:
        """True if a client is to be detached now. One with traffic yields to the imports."""
        if (client := next(iter(self._to_detach), None)) is None or self._asking:
            return False
        if self._group_of[client].clients[client].stage is not Stage.FORWARDED:
            return True
        # A client costs nothing while it waits in its group.
        return not self._ike_daemon.is_importing and self._contexts.counts[State.READY] < _LARGE

    def _detach_some(self) -> None:
        for group in self._groups:
            forwarded, group.forwarded = group.forwarded, []
            if forwarded:
                self._outbox.report("clients-forwarding", gateway=group.cohort.owner, count=len(forwarded))
            for client in filter(group.clients.__contains__, forwarded):
                (group.held_back if client in group.unreleased else self._to_detach)[client] = None
            if self._now_ns >= group.releasing_ns:
                self._to_detach.update(group.held_back)
                group.held_back.clear()
        for client in tuple(islice(self._asking, _ASKERS_AT_ONCE)):
            if (context := self._contexts.detach(client)) is not None and context.state is State.READY:
                self._contexts.fire(context, Event.SLOT_FREE, now_ns=self._now_ns)
        for client in tuple(islice(self._to_detach, _DETACHED_AT_ONCE)) if self._has_next else ():
            self._contexts.detach(client)
        self._groups = [group for group in self._groups if group.clients]

    def _remove(self, client: ClientId) -> tuple[Armed, Stage]:
        """Take a client out of its group and of all queues. Return it with the stage that it had reached."""
        group = self._group_of.pop(client)
        armed = group.clients.pop(client)
        group.held_back.pop(client, None)
        self._to_detach.pop(client, None)
        self._asking.pop(client, None)
        self._arming.end(client)
        stage, armed.stage = armed.stage, Stage.OUTDATED
        return armed, stage

    def _detach(self, client: ClientId) -> None:
        """Give a client the context that it would have if it had come this far by itself."""
        group, now_ns = self._group_of[client], self._now_ns
        armed, stage = self._remove(client)
        attempt = TakeoverAttempt.of(armed.record)
        attempt.epoch = attempt.promised = group.claim.epoch
        attempt.with_address, attempt.ranges = group.address, armed.ranges
        attempt.released = group.cause is not Cause.DIED and client not in group.unreleased
        attempt.is_in_crowd = stage in _SENT and _is_in_crowd(armed, group)
        attempt.is_passed = group.cause is Cause.PASSED
        group.unreleased.discard(client)
        if stage >= Stage.REDIRECTED and armed.exchange is not None:
            attempt.redirect, attempt.exposure = armed.exchange[0], Exposure.REDIRECT
        context = self._contexts.begin_takeover(client, attempt, now_ns=now_ns)
        self._contexts.listen(context, *spis_in_use(armed.state))
        if stage in (Stage.SENT, Stage.FORWARDED):
            self._takeovers.continue_armed(context, self._as_sent(armed), armed.state, now_ns=now_ns)
            if stage is Stage.FORWARDED:
                self._takeovers.forwarded(client, has_traffic=True, now_ns=now_ns)
        elif stage is Stage.REDIRECTED and self._may_have_moved(armed):
            due_ns = self._burst.forget(client, now_ns)
            self._takeovers.continue_redirected(context, self._as_sent(armed), due_ns=due_ns, now_ns=now_ns)
        else:
            if stage is Stage.FAILED:
                attempt.exposure = Exposure.EARLIER_ESP
                self._numbers.spend(attempt, armed.record)
            self._contexts.wait(context, until_ns=now_ns)
        self._catch_up(context, group)

    def _may_have_moved(self, armed: Armed) -> bool:
        """True if the client's response is not overdue, or left open whether it has followed the redirect."""
        assert armed.exchange is not None
        redirect = armed.exchange[0]
        is_open = redirect.answered is None and redirect.refusal is None
        return is_open and (redirect.next_message_id > 0 or self._burst.awaits(armed.record.client))

    def _as_sent(self, armed: Armed) -> ClientRecord:
        """Return the record of the SAs in the kernel, with the newest message IDs."""
        state, copy = armed.record.state, self._store.peek(armed.record.client)
        if copy is not None and copy.responder_spi == state.ike_sa.spis.responder:
            state = state.with_message_ids(
                initiator=copy.message_id_initiator, responder=copy.message_id_responder
            )
        return msgspec.structs.replace(armed.record, state=state, counters=armed.counters)

    def _catch_up(self, context: ClientContext, group: _Group) -> None:
        """Apply what has happened to all takeovers while the client had no context."""
        attempt, copy, now_ns = context.attempt, self._store.peek(context.client), self._now_ns
        if copy is None or copy.epoch != attempt.base:
            self._takeovers.superseded(context.client, None, by=copy.owner if copy else None, now_ns=now_ns)
        elif context.state is not State.WAITING:
            if group.is_owner_back:
                self._notices.report_redirect(context, attempt.owner, OfferOutcome.REDIRECTED)
            if self._has_lost_address(group):
                self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)
        elif not attempt.released and self._peers.is_alive(attempt.owner):
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        elif self._has_lost_address(group):
            self._takeovers.await_turn(context, now_ns)
            for name in group.claim.asked:
                self._notices.end_claim(name, context.client, attempt.ended_claim)


def _is_in_crowd(armed: Armed, group: _Group) -> bool:
    """True if a client with traffic is contacted only after its import (confirmations.py)."""
    if group.needs_answer or not group.is_large:
        return False
    # A gateway replaces a tunnel that it has initiated, unless the peer confirms it soon.
    return not is_initiated_here(armed.state.ike_sa)
