"""Tells a client whose session cannot continue to reconnect, with an RFC 5685 REDIRECT.

That ends the session, so it needs proof that no gateway serves the client, or the operator's order:

- An owned client has no usable sequence numbers, and is not rekeyed (core/tickets/awaited_keys.py).
- A takeover keeps failing, and the owner has released the client, or its service address is here.
- The IKE daemon cannot import an owned client, and no replica can take it over (imports.py).
- A drain cannot move the client, and was started with `--reconnect` (planned_moves.py).

An owner that is declared dead is no proof: it may be serving the client behind a partition. Nor is a silent
client, which may be asleep.
"""

from collections.abc import Callable, Iterator
from itertools import islice

import msgspec

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.members import is_responsive
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.timers import Timers, earliest
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint, GatewayName, IpAddress
from gossipsa.ikev2.authenticity import is_authentic
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.reconnect import REDIRECT_SUPPORTED, reconnect_requests
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

_S = 1_000_000_000
_FAILING_NS = 15 * _S
"""How long a takeover must fail. By then a brief fault is over, and other replicas have tried."""
_ADDRESS_LEAVES_NS = 10 * _S
"""This long before a client is told to reconnect, its service address may go to another gateway."""
_RETRANSMIT_NS = 1 * _S
_SENDINGS = 4
_PACE_NS = _S // 100
"""The time between two clients. Each costs its next gateway a full handshake."""
_IDLE = (State.HELD, State.YIELDED)
_SPREAD = 4
"""How far the message ID that the client expects may be from the record's."""


class _Order(msgspec.Struct):
    """The REDIRECT to one client."""

    context: ClientContext
    ike_sa: IkeSa
    to: IpAddress
    why: str
    applies: Callable[[ClientContext], bool]
    sendings: int = 0
    rounds: list[dict[int, bytes]] = []
    """The requests by message ID, the even and the odd ones apart, and those sent last in front. In whatever
    order one round arrives, the client accepts at most one request."""
    is_answered: bool = False


class LastResort(FailoverComponent):
    """Sends the REDIRECTs, one client at a time."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._failures: dict[ClientId, tuple[int, str]] = {}
        """When to give each failing takeover up, and why."""
        self._failing: Timers[ClientId] = Timers()
        self._orders: dict[IkeSpis, _Order] = {}
        self._due: Timers[IkeSpis] = Timers()
        self._paced_ns = 0

    def reconnect(
        self, context: ClientContext, why: str, *, applies: Callable[[ClientContext], bool], now_ns: int
    ) -> bool:
        """Queue a REDIRECT. Return False if the client does not support it, or no gateway can be named.

        Args:
            applies: whether the reason still holds. Asked before each transmission.
        """
        record = self._record_of(context)
        if record is None or not (ike_sa := record.state.ike_sa).extensions & REDIRECT_SUPPORTED:
            return False
        if ike_sa.spis not in self._orders:
            if (to := self._gateway_for(record)) is None:
                return False
            self._orders[ike_sa.spis] = _Order(context, ike_sa, to, why, applies)
            self._paced_ns = max(now_ns, self._paced_ns + _PACE_NS)
            self._due.set(ike_sa.spis, self._paced_ns)
        return True

    def note_failures(self, *, now_ns: int) -> None:
        """At the end of a run, note which takeovers have failed, and since when."""
        for context in (
            self._contexts.changed() if self._failures or self._contexts.counts[State.HELD] else ()
        ):
            client = context.client
            if context.in_takeover is None:
                self._failures.pop(client, None)
            elif context.state is State.HELD:
                if why := _failure_of(context):
                    self._failures.setdefault(client, (now_ns + _FAILING_NS, why))
                elif context.attempt.redirect is None or not context.attempt.redirect.next_message_id:
                    # The client was installed this time, and has never answered.
                    self._failures.pop(client, None)
                if client in self._failures:
                    self._failing.set(client, max(now_ns, self._failures[client][0]))

    def failing_addresses(self, *, now_ns: int) -> Iterator[IpAddress]:
        """Yield the service addresses of the takeovers that have been failing the longest."""
        for client, (due_ns, _) in islice(self._failures.items(), 256):
            context = self._contexts.single_takeover(client)
            if context is not None and context.attempt.with_address and now_ns >= due_ns - _ADDRESS_LEAVES_NS:
                yield context.attempt.with_address

    def ike_received(self, header: Header, data: bytes) -> None:
        order = self._orders.get(IkeSpis(header.spi_i, header.spi_r))
        if order is not None and order.rounds and header.is_response and header.message_id in order.rounds[0]:
            if order.is_answered or not is_authentic(data, order.ike_sa):
                return
            order.is_answered = True
            if order.context.state in _IDLE and (record := self._record_of(order.context)) is not None:
                # The session has no owner that would report its end.
                self._outbox.report_gone(record, EndReason.NOT_IMPORTED)

    def next_deadline_ns(self) -> int | None:
        return earliest(self._failing.next_deadline_ns(), self._due.next_deadline_ns())

    def tick(self, *, now_ns: int) -> Iterator[ClientContext]:
        """Send the due REDIRECTs, and yield the owned clients that have answered theirs."""
        for client in self._failing.pop_due(now_ns, at_most=64):
            context = self._contexts.single_takeover(client)
            if context is not None and context.state is State.HELD and self._is_abandoned(context):
                why = f"it cannot be taken over: {self._failures[client][1]}"
                self.reconnect(context, why, applies=self._is_abandoned, now_ns=now_ns)
        for spis in self._due.pop_due(now_ns, at_most=16):
            order = self._orders[spis]
            record = self._record_of(order.context)
            if record is None or record.state.ike_sa.spis != spis:
                del self._orders[spis]
            elif order.is_answered:
                # The response may belong to another request, so an owned session is left to the IKE daemon.
                # It ends that on the unexpected response to ours, or on the client's DELETE.
                if order.context.state in _IDLE:
                    self._takeovers.drop_copy(record.client, record.epoch, now_ns=now_ns)
                elif order.context.is_ours:
                    yield order.context
                del self._orders[spis]
            elif self._continue(order, record, now_ns):
                # An unanswered order stays for a while, so that it is not given again at once.
                is_last = order.sendings == _SENDINGS
                self._due.set(spis, now_ns + (self._settings.hold_retry_ns if is_last else _RETRANSMIT_NS))
            else:
                del self._orders[spis]

    def _continue(self, order: _Order, record: ClientRecord, now_ns: int) -> bool:
        """Transmit a REDIRECT, or return False if it is over."""
        context, addresses = order.context, self._advertised_addresses
        if order.sendings == _SENDINGS or not order.applies(context):
            return False
        if not may_contact(context, self._isolation, now_ns=now_ns):
            return True
        order.sendings += 1
        local = order.ike_sa.local
        if context.is_ours:
            remote, paths = context.remote, None
        else:
            remote = context.attempt.remote or order.ike_sa.remote
            local = Endpoint(addresses.serving(record, remote) or local.address, local.port)
            paths = addresses.paths_from(local.address)
        if paths is not None and not paths.is_open(local, remote):
            requests = paths.test(local, remote, order.ike_sa.spis)
        else:
            order.rounds = order.rounds[::-1] or self._rounds(order, record)
            requests = tuple(order.rounds[0].values())
        for data in requests:
            self._outbox.do(SendIke(source=local, destination=remote, data=data))
        return True

    def _rounds(self, order: _Order, record: ClientRecord) -> list[dict[int, bytes]]:
        ike_sa, untaken = record.state.ike_sa, record.first_untaken
        first = last = ike_sa.message_id_initiator
        if untaken is not None and untaken.spis == ike_sa.spis:
            first = max(untaken.message_id, last - 16 * _SPREAD)
        elif order.context.in_takeover is not None and order.context.attempt.redirect is not None:
            first = last = max(last, order.context.attempt.redirect.next_message_id)
        message_ids = range(max(0, first - _SPREAD), min(last + _SPREAD + 1, 1 << 32))
        try:
            requests = tuple(reconnect_requests(ike_sa, order.to, message_ids, self._entropy))
        except CallerError as error:
            self._outbox.report("record-unusable", client=record.client, detail=str(error))
            return [{}]
        self._outbox.report(
            "reconnect-requested", client=record.client, detail=f"to {order.to}, because {order.why}"
        )
        likeliest = (first - message_ids.start) % 2
        return [dict(requests[likeliest::2]), dict(requests[1 - likeliest :: 2])]

    def _is_abandoned(self, context: ClientContext) -> bool:
        """True if this gateway cannot take a client over, and knows that no other gateway serves it."""
        record, peers = self._store.get(context.client), self._peers
        if (
            record is None
            or record.is_from_ticket
            or context.state not in _IDLE
            or context.client not in self._failures
        ):
            return False
        others = (each for each in record.replicas if each != self._me)
        if not all(is_responsive(peers, each) for each in others):
            # That replica may have taken the client over without being able to say so.
            return False
        is_here = self._advertised_addresses.is_address_here(record.state.ike_sa.local.address)
        owner = record.owner
        is_released = context.attempt.released and (owner == self._me.gateway or peers.is_alive(owner))
        return is_released if is_here is None else is_here

    def _gateway_for(self, record: ClientRecord) -> IpAddress | None:
        """The client's service address, or else the address of a gateway that is in service."""
        ike_sa = record.state.ike_sa
        local = ike_sa.local.address
        # The public address in front of a translated service address is unknown.
        is_public = not ike_sa.conditions & NatCondition.GATEWAY_BEHIND_NAT
        if (
            is_public
            and self._advertised_addresses.is_address_here(local)
            and self._accepts(self._me.gateway)
        ):
            return local
        names = (record.owner, *(each.gateway for each in record.replicas), *self._peers.live())
        found = (each for name in names if self._accepts(name) for each in self._peers.ike_addresses(name))
        return next((each for each in found if each.version == local.version), None)

    def _accepts(self, name: GatewayName) -> bool:
        return (
            not self._peers.is_draining(name) if name == self._me.gateway else self._peers.takes_clients(name)
        )

    def _record_of(self, context: ClientContext) -> ClientRecord | None:
        return context.record if context.is_ours else self._store.get(context.client)


def _failure_of(context: ClientContext) -> str:
    """Why a held client's takeover has failed. Empty if the client was only silent."""
    attempt = context.attempt
    if context.cause is Event.UNFIT:
        return "this gateway cannot continue its session"
    return attempt.failure or (attempt.redirect and attempt.redirect.refusal) or ""
