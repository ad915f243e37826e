"""Prepares the takeover of each copy before its owner fails (rule R12).

The core chooses the sequence numbers and encrypts the redirect, and the driver encodes the kernel's messages.
All of it stays in memory. Arming reserves no numbers, because most armed clients never fail over. Instead, a
client is disarmed before its copy or its lanes change, and armed again afterwards.
"""

from collections import Counter
from collections.abc import Iterable, Set
from enum import IntEnum, auto
from itertools import islice

import msgspec

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import Redirect, SendRedirect, local_endpoint, with_endpoints
from gossipsa.core.failover.takeover.installing import Installs, outbound_numbers
from gossipsa.core.model.effects import ArmClients, ArmedClient, DisarmClients, PatchWindows
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.timers import BACKLOG_AT_ONCE, Timers, earliest
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import ClientState, SaCounters

_REVIEWED_AT_ONCE = 32
"""About 5 ms of work."""
_RETRIED_A_SECOND = 64


class Stage(IntEnum):
    """How far an armed client has come. From `GROUPED` on, it belongs to a group takeover."""

    OUTDATED = auto()
    """The driver's messages must not be sent."""
    ORDERED = auto()
    ARMED = auto()
    GROUPED = auto()
    REDIRECTED = auto()
    """It was sent its redirect, or a path test."""
    ANSWERED = auto()
    SENT = auto()
    """The driver was told to send the messages. From here on, the ranges are spent."""
    FORWARDED = auto()
    FAILED = auto()


class Method(msgspec.Struct, frozen=True, gc=False):
    """How a client would be taken over."""

    local: IpAddress
    needs_answer: bool
    """False if a packet from any client of the address is evidence enough (rule R10)."""


class Cohort(msgspec.Struct, frozen=True, gc=False):
    """What the clients have in common that one claim can cover."""

    owner: GatewayName
    base: Epoch
    replicas: tuple[GatewayInstance, ...]
    address: IpAddress
    """The gateway address to which they are connected now."""
    method: Method
    ceiling: int


class Armed(msgspec.Struct, eq=False, gc=False):
    """One prepared takeover."""

    record: ClientRecord
    state: ClientState
    """With this gateway's address."""
    ranges: dict[int, NumberRange]
    counters: tuple[SaCounters, ...]
    """The replay windows that the driver has."""
    cohort: Cohort
    exchange: tuple[Redirect, SendRedirect] | None
    """The redirect and its first request, if the method needs an answer."""
    stage: Stage = Stage.ORDERED

    def messages(self) -> object:
        """Return all that the driver's messages depend on, except for the replay windows."""
        state = self.state.with_message_ids(initiator=0, responder=0)
        return state, self.ranges, self.record.route_generation


class Arming(FailoverComponent):
    """Keeps the driver's prepared messages in step with the copies. Idle until `ArmingPossible`.

    Attributes:
        cohorts: the clients in the stage `ARMED`. A group takeover removes those that it takes.
        disturbed: clients of group takeovers whose copy or lanes have changed. Nothing more is sent for them.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        installs: Installs,
        lifetimes: Lifetimes,
        eligibility: Eligibility,
    ) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger
        self._ike_port = shared.settings.ike_port
        self._installs = installs
        self._lifetimes = lifetimes
        self._eligibility = eligibility
        self._is_possible = False
        self.cohorts: dict[Cohort, dict[ClientId, Armed]] = {}
        self.disturbed: dict[ClientId, None] = {}
        self._by_inbound_spi = shared.armed_by_inbound_spi
        self._armed: dict[ClientId, Armed] = {}
        self._to_review: dict[ClientId, None] = {}
        self._excluded: dict[ClientId, None] = {}
        self._refused: dict[ClientId, None] = {}
        self._ordered: dict[ClientId, Armed] = {}
        """The clients of the unanswered `ArmClients`."""
        self._counted: dict[ClientId, None] = {}
        self._discarded: list[ClientId] = []
        self._expiries: Timers[ClientId] = Timers()
        """When the first key of each armed client reaches its hard lifetime."""

    def is_armed(self, client: ClientId) -> bool:
        return (armed := self._armed.get(client)) is not None and armed.stage is Stage.ARMED

    def counts(self, *, without: Set[ClientId] = frozenset()) -> dict[str, int]:
        """Count the armed clients by owner."""
        counts: Counter[str] = Counter()
        for cohort, clients in self.cohorts.items():
            counts[cohort.owner] += len(clients) - len(clients.keys() & without)
        return dict(sorted((+counts).items()))

    # The driver's inputs

    def possible(self, lost: Iterable[ClientId]) -> None:
        if not self._is_possible:
            self._is_possible = True
            self._refused = dict.fromkeys(self._store.clients())
        # The refusals of an unanswered order may predate this input.
        self._to_review |= self._refused | dict.fromkeys(self._ordered)
        self._refused = {}
        for client in lost:
            if (armed := self._armed.get(client)) is not None and armed.stage < Stage.GROUPED:
                self.end(client)

    def confirmed(self, refused: Iterable[ClientId]) -> None:
        ordered, self._ordered = self._ordered, {}
        for client in refused:
            self._forget(client)
            self._refused[client] = None
        for armed in ordered.values():
            if armed.stage is Stage.ORDERED:
                self._enlist(armed)

    # Changes

    def review(self, client: ClientId) -> None:
        """Look at a client again soon. If it is armed, it stays so meanwhile."""
        if self._is_possible:
            self._to_review[client] = None

    def disarm(self, client: ClientId) -> None:
        """Keep a client's messages from being sent, because its copy, lanes or rivals are changing."""
        armed = self._armed.get(client)
        if armed is not None and armed.stage >= Stage.GROUPED:
            self._reserve_if_sent(armed)
            self.disturbed[client] = None
        elif armed is not None or client in self._store or client in self._refused:
            if armed is not None:
                self._delist(armed)
            self.review(client)

    def end(self, client: ClientId) -> None:
        """Forget a client's preparation, because it is used up or lost."""
        armed = self._armed[client]
        self._reserve_if_sent(armed)
        if armed.stage < Stage.SENT:
            self._discarded.append(client)
        self.disturbed.pop(client, None)
        self._forget(client)
        self.review(client)

    def _reserve_if_sent(self, armed: Armed) -> None:
        for key in armed.record.keys if armed.stage >= Stage.SENT else ():
            key_id = (armed.record.client, key.outbound_spi, key.creator)
            self._ledger.reserve(key_id, armed.ranges[key.outbound_spi])

    def note_counters(self, client: ClientId) -> None:
        if client in self._armed:
            self._counted[client] = None

    # Steps

    def patch_windows(self) -> None:
        """Pass new counters on to the driver. This must precede any `ForwardArmed` of the same run."""
        counted, self._counted, patches = self._counted, {}, []
        for client in counted:
            armed, copy = self._armed.get(client), self._store.peek(client)
            if client in self._ordered:
                self._counted[client] = None
            elif armed is not None and copy is not None and Stage.ARMED <= armed.stage < Stage.SENT:
                armed.counters = copy.read_counters()
                patches.append((client, armed.counters))
                for each in armed.counters:
                    # A creator whose gossipsa was stopped may have sent beyond its ceiling.
                    if (mine := armed.ranges.get(each.outbound_spi)) and each.sent >= mine.first:
                        self.disarm(client)
        if patches:
            self._outbox.do(PatchWindows(counters=tuple(patches)))

    def every_second(self, *, now_ns: int) -> None:
        """Retry some excluded clients, and notice when this gateway's addresses have changed."""
        self._to_review |= dict.fromkeys(islice(self._excluded, _RETRIED_A_SECOND))
        for cohort, clients in tuple(self.cohorts.items()):
            if not clients:
                del self.cohorts[cohort]
            elif self.method_for(next(iter(clients.values())).record) != cohort.method:
                self._to_review |= dict.fromkeys(clients)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._to_review and not self._ordered else self._expiries.next_deadline_ns()

    def finish(self, *, now_ns: int) -> None:
        """Arm or disarm a batch of clients."""
        for client in self._expiries.pop_due(now_ns, at_most=BACKLOG_AT_ONCE):
            self.disarm(client)
        if self._ordered or not self._to_review:
            return
        for client in tuple(islice(self._to_review, _REVIEWED_AT_ONCE)):
            del self._to_review[client]
            self._update(client, now_ns)
        if self._discarded:
            self._outbox.do(DisarmClients(clients=tuple(self._discarded)))
            self._discarded.clear()
        if self._ordered:
            self._outbox.do(ArmClients(clients=tuple(map(_for_driver, self._ordered.values()))))

    def _update(self, client: ClientId, now_ns: int) -> None:
        before = self._armed.get(client)
        if before is not None and before.stage >= Stage.GROUPED:
            return
        self._excluded.pop(client, None)
        self._refused.pop(client, None)
        self._forget(client)
        armed = self._prepare(client)
        end_ns = earliest(*self._lifetimes.key_ends(armed.record).values()) if armed else None
        if armed is None or (end_ns is not None and end_ns <= now_ns):
            if before is not None:
                self._discarded.append(client)
            if client in self._store:
                self._excluded[client] = None
            return
        self._armed[client] = armed
        if end_ns is not None:
            self._expiries.set(client, end_ns)
        self._by_inbound_spi |= {child.inbound_spi: client for child in armed.state.children}
        if before is None or before.messages() != armed.messages():
            self._ordered[client] = armed
            return
        self._enlist(armed)
        if before.counters != armed.counters:
            self._counted[client] = None

    # Decisions

    def method_for(self, record: ClientRecord) -> Method | None:
        """Choose the address, and the evidence that the client's traffic waits for."""
        addresses = self._advertised_addresses
        if (local := addresses.could_serve(record)) is None:
            return None
        is_shared = addresses.is_in_one_place and addresses.is_service_address(local)
        stays = is_shared and addresses.is_unmoved(record, local)
        return Method(local, needs_answer=not stays)

    def _prepare(self, client: ClientId) -> Armed | None:
        copy = self._store.peek(client)
        if copy is None or copy.obstacle or copy.is_from_ticket or copy.owner == self._me.gateway:
            return None
        if self._contexts.busy_among((client,)) or not self._eligibility.is_checked(client):
            return None
        if client in self._contexts.refused_imports:
            # Arming it would hide the failure again.
            return None
        record = self._store.get(client)
        assert record is not None
        method, ranges = self.method_for(record), self._free_ranges(record)
        if method is None or not ranges or not record.state.children or self._has_rival(record):
            return None
        if not ranges.keys().isdisjoint(record.spoiled):
            return None
        remote = record.state.ike_sa.remote
        local = local_endpoint(remote, method.local, ike_port=self._ike_port)
        state, exchange = with_endpoints(record.state, local=local, remote=remote), None
        if method.needs_answer:
            try:
                redirect = self._installs.new_redirect(record, state)
            except CallerError:
                return None
            data = redirect.first_request()
            exchange = redirect, SendRedirect(client=client, source=local, destination=remote, data=data)
        ceiling = max(each.last for each in ranges.values())
        cohort = Cohort(copy.owner, copy.epoch, copy.replicas, copy.address, method, ceiling)
        return Armed(record, state, ranges, record.counters, cohort, exchange)

    def _has_rival(self, record: ClientRecord) -> bool:
        """The routes of a stale record would draw traffic away from the peer's live connection."""
        owned = self._replicator.index
        return (
            not self._store.is_unrivalled(record.client)
            or bool(owned.of_peer(record.state) or owned.with_any_address(record.virtual_addresses))
            or any(child.inbound_spi in self._by_inbound_spi for child in record.state.children)
        )

    def _free_ranges(self, record: ClientRecord) -> dict[int, NumberRange]:
        """Return a range for every key, or none at all."""
        ranges = {}
        for key in record.keys:
            counters = record.counters_of(key.outbound_spi)
            book = self._ledger.book((record.client, key.outbound_spi, key.creator))
            if (numbers := book.first_range(max(key.ceiling, counters.sent if counters else 0))) is None:
                return {}
            ranges[key.outbound_spi] = numbers
        return ranges

    def _enlist(self, armed: Armed) -> None:
        armed.stage = Stage.ARMED
        self.cohorts.setdefault(armed.cohort, {})[armed.record.client] = armed

    def _delist(self, armed: Armed) -> None:
        if armed.stage is Stage.ARMED:
            del self.cohorts[armed.cohort][armed.record.client]
        if armed.stage < Stage.GROUPED:
            armed.stage = Stage.OUTDATED

    def _forget(self, client: ClientId) -> None:
        if (armed := self._armed.pop(client, None)) is not None:
            self._delist(armed)
            self._expiries.cancel(client)
            for child in armed.state.children:
                self._by_inbound_spi.pop(child.inbound_spi, None)


def _for_driver(armed: Armed) -> ArmedClient:
    return ArmedClient(
        client=armed.record.client,
        state=armed.state,
        numbers=outbound_numbers(armed.record, armed.ranges),
        route_generation=armed.record.route_generation + 1,
    )
