"""Finds a client that has roamed while it had no owner.

The standbys redirect such a client at its old address. The client sends its address update to its former
gateway, which has restarted and released it, or to just one of the standbys. That gateway relays the request
to the client's replicas. They authenticate it, so a former owner needs no keys. Android refuses their
redirects until its update is answered from the old address. So the former owner also keeps the request, for
the copy that a refused replica entrusts to it (custody.py).

If the owner answered the update just before it died, the client only sends ESP. The holder of its service
address recognises the SPI, and sends its request to that source too. Only the response changes the address.
"""

import msgspec

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import REMEMBERED_MAX
from gossipsa.core.failover.state.contact import may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.failover_messages import RELAYED_BYTES_MAX, RelayRequest
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, Endpoint, GatewayInstance, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import peek_header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis

_RELAYS_A_SECOND_MAX = 200
"""An attacker who has seen a client's SPIs can cause a relay."""
_CHECKED_A_SECOND = 1_024
_KEPT_MAX = 1_024
_STARTING_NS = 10_000_000_000


class _Ownerless(msgspec.Struct, frozen=True, gc=False):
    client: ClientId
    remote: IpAddress
    replicas: tuple[GatewayInstance, ...]

    @staticmethod
    def of(record: ClientRecord) -> _Ownerless:
        return _Ownerless(record.client, record.state.ike_sa.remote.address, record.replicas)


class _Request(msgspec.Struct, frozen=True, gc=False):
    header: Header
    data: bytes
    source: Endpoint
    to: IpAddress
    is_early: bool
    """True if it has arrived before its client was released, and so has not been relayed."""


class Relays(FailoverComponent):
    """Sends and receives `RelayRequest`, and follows up ESP from unknown addresses."""

    def __init__(self, shared: FailoverDependencies, *, coordinator: Coordinator) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._released: dict[IkeSpis, _Ownerless] = {}
        self._requests: dict[IkeSpis, _Request] = {}
        """The last request of each client that is released, or may be about to be."""
        self._started_ns: int | None = None
        self._is_starting = True
        """True while clients of the previous instance may still be released."""
        self._relayed = 0
        self._tried: set[ClientId] = set()
        """The clients probed in this second. Probes are limited, because unauthenticated ESP causes them."""

    def released(self, record: ClientRecord) -> None:
        """Listen for a client until it has a new owner."""
        self._released[record.state.ike_sa.spis] = _Ownerless.of(record)
        if len(self._released) > REMEMBERED_MAX:
            del self._released[next(iter(self._released))]

    def every_second(self, *, now_ns: int) -> None:
        self._relayed = 0
        self._tried.clear()
        self._started_ns = self._started_ns or now_ns
        self._is_starting = now_ns < self._started_ns + _STARTING_NS
        for spis in list(self._released)[:_CHECKED_A_SECOND]:
            known = self._released.pop(spis)
            if self._replicator.is_released(known.client):
                self._released[spis] = known
        for spis, request in tuple(self._requests.items()):
            if spis in self._released and request.is_early:
                self.ike_received(request.header, request.data, request.source, request.to)
            elif spis not in self._released and not self._is_starting:
                self._requests.pop(spis, None)

    def ike_received(self, header: Header, data: bytes, source: Endpoint, to: IpAddress) -> None:
        """Relay a request that a client without an owner sends from another address than its record has."""
        if header.is_response or len(data) > RELAYED_BYTES_MAX or self._relayed >= _RELAYS_A_SECOND_MAX:
            return
        if header.exchange == ExchangeType.IKE_SA_INIT:
            # New clients and liveness probes would displace the requests that are kept.
            return
        spis = IkeSpis(header.spi_i, header.spi_r)
        record = self._being_taken(spis)
        known = self._released.get(spis) if record is None else _Ownerless.of(record)
        if record is not None:
            self._requests.pop(spis, None)
        elif known is not None or self._is_starting:
            self._requests[spis] = _Request(header, data, source, to, is_early=known is None)
            if len(self._requests) > _KEPT_MAX:
                del self._requests[next(iter(self._requests))]
        if known is None or known.remote == source.address:
            return
        self._relayed += 1
        for name in (replica.gateway for replica in known.replicas if replica.gateway != self._me.gateway):
            if self._peers.is_live(name):
                self._outbox.send(name, RelayRequest(source=source, data=data))

    def entrusted(self, spis: IkeSpis, *, now_ns: int) -> None:
        """Pass a released client's request to the takeover that has just begun. No other may follow."""
        if self._contexts.listening_on(spis) and (kept := self._requests.pop(spis, None)) is not None:
            self._coordinator.ike_received(kept.header, kept.data, kept.source, to=kept.to, now_ns=now_ns)
            if kept.is_early:
                self.ike_received(kept.header, kept.data, kept.source, kept.to)

    def hear(self, message: RelayRequest, *, now_ns: int) -> None:
        """Pass a relayed request to the client's takeover, as if it had arrived here."""
        try:
            header = peek_header(message.data)
        except IkeMessageError:
            return
        spis = IkeSpis(header.spi_i, header.spi_r)
        if header.is_response or (record := self._being_taken(spis)) is None:
            return
        if self._contexts.detach(record.client) is None:
            return
        context = self._contexts.open(record.client)
        attempt, before = context.attempt, context.attempt.remote
        # A NAT may give the client another port for each gateway, so a known address is left alone.
        if before is not None and before.address == message.source.address:
            return
        if not attempt.spis:
            self._contexts.listen(context, spis)
        self._coordinator.ike_received(header, message.data, message.source, now_ns=now_ns)
        if attempt.remote != before and attempt.redirect is not None:
            attempt.redirect.begin_again()
            self._coordinator.takeovers.redirect_now(spis, now_ns=now_ns)

    def esp_seen(self, spi: int, source: Endpoint, destination: Endpoint, *, now_ns: int) -> None:
        """Send such a client the pending request at the other address from which its SPI has come."""
        ours = self._contexts.ours(self._replicator.index.with_inbound_spi(spi))
        for context in self._contexts.takeovers_with_inbound_spi(spi) if ours is None else [ours]:
            redirect, message_id = self._pending(context)
            if redirect is None or redirect.local != destination or redirect.remote.address == source.address:
                continue
            if context.client in self._tried or not may_contact(context, self._isolation, now_ns=now_ns):
                continue
            if context.state in (State.REDIRECTING, State.OURS):
                self._tried.add(context.client)
                self._outbox.do(redirect.to_candidate(source, message_id))
            elif not context.attempt.failure:
                self._coordinator.takeovers.try_again(context.client, now_ns=now_ns)

    def _pending(self, context: ClientContext) -> tuple[Redirect | None, int | None]:
        """Return the exchange that a client has to answer, and for a presumed client the message ID."""
        if not context.is_ours:
            return context.attempt.redirect, None
        ids = context.window
        is_free = context.state is State.OURS and not context.is_contested and self._ike_daemon.is_running
        if is_free and context.owned.is_presumed and ids is not None and ids.position < ids.passed:
            return ids.redirect, ids.position
        return None, None

    def _being_taken(self, spis: IkeSpis) -> ClientRecord | None:
        record = self._store.of_ike_sa(spis) if self._contexts.has_takeovers else None
        return record if record is not None and self._contexts.is_being_taken(record.client) else None
