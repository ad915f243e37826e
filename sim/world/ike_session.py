"""One end of a client's IKE session, used by both the client and the gateway's IKE daemon.

It follows RFC 7296: one request is in flight at a time and is retransmitted until answered, a repeated
request from any source gets the cached response, and unexpected message IDs are ignored. An imported session
is passive, and ignores everything until it is activated.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from random import Random
from typing import Protocol

import msgspec

from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.keymat import IkeKeys
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, NatCondition, nat_detection_between
from gossipsa.ikev2.notify import Notify, update_sa_addresses
from gossipsa.ikev2.payloads import Delete, Payload
from gossipsa.ikev2.registry import ExchangeType, NotifyType, PayloadType, ProtocolId
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IkeSpis
from sim.engine.virtual_clock import MILLISECOND_NS, Scheduled, VirtualClock
from sim.world import negotiation
from sim.world.habits import REFUSING_REKEYS, Quirk
from sim.world.sequential_ivs import SequentialIvs

CHARON_WAITS_NS = tuple(int(4_000 * MILLISECOND_NS * 1.8**count) for count in range(6))
"""The wait after each transmission of a request, with charon's defaults. It gives up after 165 s."""
SHORT_WAITS_NS = tuple(int(1_000 * MILLISECOND_NS * 1.8**count) for count in range(7))
_CLIENT_WAITS_NS = (*SHORT_WAITS_NS, *(45_000 * MILLISECOND_NS,) * 2)
"""A client retransmits sooner than charon, and gives up after the same time."""
_ANDROID_WAITS_NS = tuple(ms * MILLISECOND_NS for ms in (500, 1_000, 2_000, 4_000, 8_000))
_AWAITS_DELETE_NS = 180_000 * MILLISECOND_NS
"""How long Android waits for the DELETE that ends the peer's rekey."""
_STUCK_SENDINGS = 4
RETRY_MIN_NS, RETRY_MAX_NS = 5_000 * MILLISECOND_NS, 15_000 * MILLISECOND_NS
"""charon's RETRY_INTERVAL and RETRY_JITTER."""

_PRIVATE_ENDPOINT = Endpoint(ip_address("192.168.1.2"), 4500)
_MOVING = frozenset(
    {
        NotifyType.UPDATE_SA_ADDRESSES,
        NotifyType.ADDITIONAL_IP4_ADDRESS,
        NotifyType.ADDITIONAL_IP6_ADDRESS,
        NotifyType.NO_ADDITIONAL_ADDRESSES,
    }
)


class SessionOwner(Protocol):
    """What a session needs of the client, or of the IKE daemon, that it belongs to."""

    def send_ike(self, data: bytes, remote: Endpoint) -> None: ...

    def add_child(self, session: IkeSession, child: ChildSa, *, with_outbound: bool) -> None:
        """Install a new CHILD_SA. Without `with_outbound`, the old one keeps sending."""

    def add_outbound(self, session: IkeSession, child: ChildSa) -> None: ...

    def remove_child(self, session: IkeSession, child: ChildSa) -> None: ...

    def session_changed(self, session: IkeSession) -> None:
        """`session.state` has changed."""

    def session_moved(self, session: IkeSession, remote: Endpoint) -> None:
        """The peer sent an authenticated address update from `remote`."""

    def session_dismissed(self, session: IkeSession) -> None:
        """The other side deleted the IKE_SA."""

    def session_gave_up(self, session: IkeSession) -> None:
        """A request was still unanswered after the last retransmission."""

    def session_confused(self, session: IkeSession) -> None:
        """The peer responded to a request that this side did not send."""


@dataclass(slots=True, kw_only=True)
class _Request:
    """A queued request, and the handler for its response."""

    exchange: ExchangeType
    build: Callable[[], tuple[Payload, ...] | None]
    """Returns the payloads, or None if the request is no longer needed."""
    complete: Callable[[Message], None]
    is_rekey: bool = False
    deletes_child: bool = False
    updates_addresses: bool = False
    deletes_ike_sa: bool = False
    rekeys_ike_sa: bool = False


@dataclass(slots=True, kw_only=True)
class _InFlight:
    request: _Request
    spis: IkeSpis
    message_id: int
    data: bytes
    sendings: int = 0
    sent_ns: tuple[int, ...] = ()
    timer: Scheduled | None = None


class IkeSession:
    """One side of the SAs of one client.

    Args:
        state: as this side sees it.
    """

    def __init__(
        self,
        state: ClientState,
        *,
        owner: SessionOwner,
        clock: VirtualClock,
        random: Random,
        is_passive: bool = False,
        waits_ns: tuple[int, ...] = _CLIENT_WAITS_NS,
    ) -> None:
        self.state = state
        self.is_passive = is_passive
        self.quirks: frozenset[Quirk] = frozenset()
        self.reconnect: Callable[[IpAddress], None] = lambda _: None
        """Called with the gateway that a REDIRECT names (RFC 5685)."""
        self.is_behind_nat = self.ignores_requests = False
        self._waits_ns = waits_ns
        self._is_suspended = False
        self._owner = owner
        self._clock = clock
        self._random = random
        self._keys: dict[IkeSpis, IkeKeys] = {}
        self._answered: dict[IkeSpis, tuple[int, bytes, bytes]] = {}
        # strongSwan repeats an answer only to the very bytes that it answered (since 5.9.7), others to any
        # request with that message ID.
        self._compares_requests = bool(random.getrandbits(1))
        self._waiting: deque[_Request] = deque(maxlen=16)
        self._in_flight: _InFlight | None = None
        self._closed = False
        self.ivs: SequentialIvs | None = None
        """Set for a gateway's side."""
        self._replaced: dict[int, int] = {}
        """When the peer rekeyed each CHILD_SA that it has yet to delete, by outbound SPI."""
        self._is_wedged = False
        """True once a DELETE or an IKE rekey was aborted. charon then stays DELETING or REKEYING."""
        self._expired: set[int] = set()
        self._closing: set[int] = set()
        """The outbound SPIs of the CHILD_SAs that this side has begun to delete."""
        self.pattern = state.children[-1] if state.children else None
        """A CHILD_SA that serves as the template for new ones."""
        self.abandoned_ns = 0
        """The last transmission of the request that was given up."""
        self.has_dismissed = False
        """True if a DELETE was in flight or queued then."""
        self.rekeying_since_ns: int | None = None
        """When our CREATE_CHILD_SA request was first sent, if one is in flight."""

    @property
    def is_stuck(self) -> bool:
        """True if a request of ours goes unanswered: neither side can rekey until it is given up."""
        return self._in_flight is not None and self._in_flight.sendings >= _STUCK_SENDINGS

    @property
    def is_giving_up(self) -> bool:
        """True if the last retransmission of a request has gone unanswered."""
        request = self._in_flight
        if request is None or request.sendings < len(self._own_waits_ns):
            return False
        return self._clock.now_ns - request.sent_ns[-1] > self._own_waits_ns[-1] // 2

    @property
    def _own_waits_ns(self) -> Sequence[int]:
        return _ANDROID_WAITS_NS if Quirk.ANDROID in self.quirks else self._waits_ns

    @property
    def has_sent_delete(self) -> bool:
        return self._in_flight is not None and self._in_flight.request.deletes_ike_sa

    @property
    def is_deleting(self) -> bool:
        """True if a DELETE of the IKE_SA is in flight or queued."""
        in_flight = (self._in_flight.request,) if self._in_flight else ()
        return any(each.deletes_ike_sa for each in (*in_flight, *self._waiting))

    @property
    def is_deleting_child(self) -> bool:
        """True if a DELETE of a CHILD_SA is in flight or queued."""
        in_flight = (self._in_flight.request,) if self._in_flight else ()
        return any(each.deletes_child for each in (*in_flight, *self._waiting))

    @property
    def is_rekeying_ike_sa(self) -> bool:
        return self._in_flight is not None and self._in_flight.request.rekeys_ike_sa

    @property
    def is_updating(self) -> bool:
        """True if an address update is in flight or queued."""
        in_flight = (self._in_flight.request,) if self._in_flight else ()
        return any(each.updates_addresses for each in (*in_flight, *self._waiting))

    @property
    def is_asking(self) -> bool:
        return self._in_flight is not None

    @property
    def asked_ns(self) -> int | None:
        """When the request in flight was first transmitted."""
        return self._in_flight.sent_ns[0] if self._in_flight and self._in_flight.sent_ns else None

    def sendings_since(self, since_ns: int) -> int:
        """Return how often the request in flight was transmitted after that time."""
        return sum(sent_ns > since_ns for sent_ns in self._in_flight.sent_ns) if self._in_flight else 0

    # Exchanges that this side initiates.

    def check_peer(self) -> None:
        """Send an empty INFORMATIONAL request, unless another request is in flight."""
        if self._in_flight is None:
            self.probe(self._report)

    def probe(self, answered: Callable[[], None]) -> None:
        """Queue an empty INFORMATIONAL request, and call `answered` on its response."""
        self._ask(
            _Request(
                exchange=ExchangeType.INFORMATIONAL,
                build=lambda: (),
                complete=lambda _: answered(),
            )
        )

    def rekey_child(self, outbound_spi: int) -> None:
        """Rekey a CHILD_SA, if it still exists by then. Like charon, retry after a rekey collision."""
        old = self._child(outbound_spi)
        if old is not None:
            self._ask_for_child(old, is_rekey=True)

    def note_expiry(self, outbound_spi: int) -> None:
        """Note a hard expiry. charon then creates the CHILD_SA again, so a refused rekey does not stop it."""
        if self._child(outbound_spi) is not None:
            self._expired.add(outbound_spi)

    def delete_child(self, outbound_spi: int) -> None:
        """Delete a CHILD_SA without replacing it."""
        if (child := self._child(outbound_spi)) is not None:
            self._delete_child(child)

    def create_missing_child(self) -> None:
        """Request a CHILD_SA if there is none, unless another request is in flight."""
        if not self.state.children and self._in_flight is None and self.pattern is not None:
            self._ask_for_child(self.pattern, is_rekey=False)

    def _ask_for_child(self, pattern: ChildSa, *, is_rekey: bool) -> None:
        """Request a CHILD_SA with the selectors of `pattern`, which it replaces if `is_rekey`."""
        inbound_spi = negotiation.new_esp_spi(self._random)
        nonce_i, was_sent = negotiation.new_nonce(self._random), False

        def build() -> tuple[Payload, ...] | None:
            nonlocal inbound_spi, was_sent
            if was_sent:
                # charon starts an aborted task afresh.
                inbound_spi = negotiation.new_esp_spi(self._random)
            was_sent = True
            asked = (
                negotiation.sa_payload(inbound_spi.to_bytes(negotiation.ESP_SPI_BYTES, "big")),
                negotiation.nonce_payload(nonce_i),
            )
            if not is_rekey:
                return asked
            old = self._child(pattern.outbound_spi)
            # charon drops a second rekey task, because the CHILD_SA is no longer INSTALLED.
            if old is None or old.outbound_spi in self._closing:
                return None
            own_spi = old.inbound_spi.to_bytes(negotiation.ESP_SPI_BYTES, "big")
            return (Notify(type=NotifyType.REKEY_SA, protocol=ProtocolId.ESP, spi=own_spi), *asked)

        def complete(answer: Message) -> None:
            old = self._child(pattern.outbound_spi) if is_rekey else pattern
            spi = negotiation.body_of(answer.payloads, PayloadType.SA)
            if old is None or len(spi) != negotiation.ESP_SPI_BYTES:
                if old is not None:
                    self._refused_child(old, answer, is_rekey=is_rekey)
                self._report()
                return
            child = negotiation.rekeyed_child(
                old,
                ike_spis=self.state.ike_sa.spis,
                inbound_spi=inbound_spi,
                outbound_spi=int.from_bytes(spi, "big"),
                nonce_i=nonce_i,
                nonce_r=negotiation.body_of(answer.payloads, PayloadType.NONCE),
                we_initiated=True,
            )
            self._set_children((*self.state.children, child))
            self._owner.add_child(self, child, with_outbound=True)
            self._report()
            if is_rekey:
                # charon's rekey task stays active, so its DELETE precedes the queued requests.
                queued, self._waiting = self._waiting, deque()
                self._delete_child(old)
                self._waiting += queued

        self._ask(
            _Request(exchange=ExchangeType.CREATE_CHILD_SA, build=build, complete=complete, is_rekey=True)
        )

    def _refused_child(self, pattern: ChildSa, answer: Message, *, is_rekey: bool) -> None:
        if has_notify(answer, NotifyType.TEMPORARY_FAILURE):
            self._clock.after(
                self._random.randrange(RETRY_MIN_NS, RETRY_MAX_NS),
                lambda: self._ask_for_child(pattern, is_rekey=is_rekey),
            )
        elif is_rekey and has_notify(answer, NotifyType.CHILD_SA_NOT_FOUND):
            # RFC 7296 section 2.25.1: the peer has lost the CHILD_SA. charon drops it and creates a new one.
            self._remove_child(pattern.outbound_spi)
            self._ask_for_child(pattern, is_rekey=False)
        elif pattern.outbound_spi in self._expired:
            self._expired.remove(pattern.outbound_spi)
            self._delete_child(pattern)
            self._ask_for_child(pattern, is_rekey=False)

    def rekey_ike(self) -> None:
        """Rekey the IKE_SA. No Delete is sent for the old one."""
        spi = self._random.randbytes(negotiation.IKE_SPI_BYTES)
        nonce_i = negotiation.new_nonce(self._random)
        exchange_i = self._random.randbytes(32)

        def complete(answer: Message) -> None:
            spi_r = negotiation.body_of(answer.payloads, PayloadType.SA)
            if len(spi_r) == negotiation.IKE_SPI_BYTES:
                self._replace_ike_sa(
                    spi_i=spi,
                    spi_r=spi_r,
                    nonce_i=nonce_i,
                    nonce_r=negotiation.body_of(answer.payloads, PayloadType.NONCE),
                    exchange_i=exchange_i,
                    exchange_r=negotiation.body_of(answer.payloads, PayloadType.KE),
                    we_initiated=True,
                )
            else:
                self._refused_ike_rekey()
            self._report()

        payloads: tuple[Payload, ...] = (
            negotiation.sa_payload(spi),
            negotiation.nonce_payload(nonce_i),
            negotiation.exchange_payload(exchange_i),
        )
        self._ask(
            _Request(
                exchange=ExchangeType.CREATE_CHILD_SA,
                build=lambda: payloads,
                complete=complete,
                is_rekey=True,
                rekeys_ike_sa=True,
            )
        )

    def _refused_ike_rekey(self) -> None:
        """Only a session with timers tries again."""

    def update_addresses(self) -> None:
        """Notify the peer of this side's new address (RFC 4555 section 3.5)."""
        self._ask(
            _Request(
                exchange=ExchangeType.INFORMATIONAL,
                build=lambda: (update_sa_addresses(), *self._nat_detection(self.state.ike_sa.remote)),
                updates_addresses=True,
                complete=lambda _: self._report(),
            )
        )

    def dismiss(self, *, is_urgent: bool = False) -> None:
        """Delete the IKE_SA, once the peer has answered or the request has timed out."""
        if is_urgent:
            self._waiting.clear()
        self._ask(
            _Request(
                exchange=ExchangeType.INFORMATIONAL,
                build=lambda: (Delete(protocol=ProtocolId.IKE),),
                complete=lambda _: self._owner.session_dismissed(self),
                deletes_ike_sa=True,
            )
        )

    def close(self) -> None:
        """End the session without notifying the peer."""
        self._closed = True
        self._waiting.clear()
        self._finish()

    def suspend(self) -> None:
        """Stop transmitting requests, as a sleeping device does."""
        self._is_suspended = True
        if self._in_flight is not None and self._in_flight.timer is not None:
            self._in_flight.timer.cancel()

    def resume(self) -> None:
        """End `suspend`, and transmit the request in flight."""
        self._is_suspended = False
        if self._in_flight is not None:
            self._transmit(self._in_flight)

    def activate(self, message_id_initiator: int) -> None:
        """Make a passive session active, with this message ID for its next request."""
        self.is_passive = False
        self._abort()
        self._set_current(message_id_initiator=message_id_initiator)

    def expect(self, message_id: int, *, is_repeated: bool, undelivered_spi: int = 0) -> None:
        """Set the message ID of the peer's next request: a later one, or the last one if `is_repeated`."""
        if not message_id:
            # charon's ha plugin takes 0 for a missing value.
            return
        in_flight = self._in_flight
        self._abort()
        if in_flight is not None and in_flight.spis == self.state.ike_sa.spis:
            # The next request reuses this message ID, because charon advances it only on a response.
            self._set_current(message_id_initiator=in_flight.message_id)
        expected = self.state.ike_sa.message_id_responder
        if message_id > expected or (is_repeated and message_id == expected - 1):
            for child in self.state.children:
                if is_repeated and child.inbound_spi == undelivered_spi:
                    self._remove_child(child.outbound_spi)
            self._set_current(message_id_responder=message_id)
            self._report()

    def set_remote(self, remote: Endpoint) -> None:
        """Set the peer's endpoint in all IKE_SAs."""
        ike_sas = tuple(msgspec.structs.replace(ike_sa, remote=remote) for ike_sa in self.state.ike_sas)
        self.state = msgspec.structs.replace(self.state, ike_sas=ike_sas)

    def set_local(self, local: Endpoint) -> None:
        """Set the local endpoint in all IKE_SAs."""
        ike_sas = tuple(msgspec.structs.replace(ike_sa, local=local) for ike_sa in self.state.ike_sas)
        self.state = msgspec.structs.replace(self.state, ike_sas=ike_sas)

    # Incoming messages.

    def receive(self, header: Header, data: bytes, source: Endpoint) -> None:
        """Handle a message for one of the session's IKE_SAs."""
        spis = IkeSpis(header.spi_i, header.spi_r)
        ike_sa = self._ike_sa(spis)
        if self._closed or self.is_passive or ike_sa is None:
            return
        try:
            message = open_message(data, self.keys(ike_sa))
        except IkeMessageError:
            return
        if message.is_initiator == ike_sa.we_initiated:
            return  # our own, reflected
        if message.is_response:
            self._receive_response(spis, message)
        elif not self.ignores_requests:
            self._receive_request(ike_sa, message, data, source)

    def knows(self, spis: IkeSpis) -> bool:
        return self._ike_sa(spis) is not None

    def keys(self, ike_sa: IkeSa) -> IkeKeys:
        """Keys of one of the session's IKE_SAs."""
        if ike_sa.spis not in self._keys:
            self._keys[ike_sa.spis] = ike_keys_of(ike_sa)
        return self._keys[ike_sa.spis]

    def _receive_response(self, spis: IkeSpis, message: Message) -> None:
        in_flight = self._in_flight
        current = self.state.ike_sa
        awaited = (
            (in_flight.spis, in_flight.message_id)
            if in_flight is not None
            else (current.spis, current.message_id_initiator)
        )
        if (spis, message.message_id) != awaited:
            return
        if in_flight is None or message.exchange != in_flight.request.exchange:
            # charon deletes the IKE_SA if another sender has used the message ID of its next request. It logs
            # "received INFORMATIONAL response, but expected EXCHANGE_TYPE_UNDEFINED".
            self._finish()
            self._owner.session_confused(self)
            return
        self._finish()
        in_flight.request.complete(message)
        self._next()

    def _receive_request(self, ike_sa: IkeSa, message: Message, data: bytes, source: Endpoint) -> None:
        spis = ike_sa.spis
        answered = self._answered.get(spis)
        if answered is not None and message.message_id == answered[0]:
            if data == answered[1] or not self._compares_requests:
                self._owner.send_ike(answered[2], source)
            return
        if spis != self.state.ike_sa.spis or message.message_id != ike_sa.message_id_responder:
            return
        self._set_current(message_id_responder=message.message_id + 1)
        before = self.state.ike_sa
        exchange = message.exchange
        payloads: tuple[Payload, ...] | None
        if exchange == ExchangeType.CREATE_CHILD_SA and self._garbles_refusal(message):
            exchange, payloads = ExchangeType.INFORMATIONAL, (Notify(type=NotifyType.TEMPORARY_FAILURE),)
        else:
            payloads = self._answer(message, source)
        if payloads is None or not self._takes_iv(spis, message.message_id):
            return
        answer = self._seal(before, exchange, message.message_id, payloads, is_response=True)
        self._answered = {spis: (message.message_id, data, answer)}
        # Like charon's ha plugin, report the message ID before sending the response.
        self._report()
        self._owner.send_ike(answer, source)

    def _garbles_refusal(self, request: Message) -> bool:
        """True in the states in which Android refuses a rekey with the wrong exchange type."""
        if Quirk.ANDROID not in self.quirks:
            return False
        rekeyed = (
            it.spi for it in request.payloads if isinstance(it, Notify) and it.type == NotifyType.REKEY_SA
        )
        return (
            self._in_flight is not None
            or any(self._clock.now_ns < at_ns + _AWAITS_DELETE_NS for at_ns in self._replaced.values())
            or any(self._child(int.from_bytes(spi)) is None for spi in rekeyed)
        )

    def _takes_iv(self, spis: IkeSpis, message_id: int) -> bool:
        """Return False if the message cannot be encrypted. charon then deletes the IKE_SA."""
        if self.ivs is None or self.ivs.take(spis, message_id):
            return True
        self._owner.session_confused(self)
        return False

    def _nat_detection(self, destination: Endpoint) -> tuple[Notify, Notify]:
        """Hash both endpoints. `local` is the public one, which a host behind a NAT does not know."""
        ike_sa = self.state.ike_sa
        source = _PRIVATE_ENDPOINT if self.is_behind_nat else ike_sa.local
        return nat_detection_between(ike_sa.spis, source=source, destination=destination)

    def _detect_nat(self, update: Message, source: Endpoint) -> None:
        """Note whether an address update has come through a NAT."""
        ike_sa = self.state.ike_sa
        seen, _ = nat_detection_between(ike_sa.spis, source=source, destination=ike_sa.local)
        conditions = 0 if seen in update.payloads else NatCondition.CLIENT_BEHIND_NAT.value
        current = msgspec.structs.replace(ike_sa, conditions=conditions)
        self.state = msgspec.structs.replace(self.state, ike_sas=(*self.state.ike_sas[:-1], current))

    def _answer(self, message: Message, source: Endpoint) -> tuple[Payload, ...] | None:
        is_roaming = self._in_flight is not None and self._in_flight.request.updates_addresses
        if is_roaming and Quirk.BUSY_ROAMING in self.quirks:
            return (Notify(type=NotifyType.TEMPORARY_FAILURE),)
        if message.exchange == ExchangeType.INFORMATIONAL:
            return self._answer_informational(message, source)
        if message.exchange != ExchangeType.CREATE_CHILD_SA:
            return (Notify(type=NotifyType.INVALID_SYNTAX),)
        if self.rekeying_since_ns is not None or self._is_wedged:
            # RFC 7296 section 2.25: a rekey collision.
            return (Notify(type=NotifyType.TEMPORARY_FAILURE),)
        if len(negotiation.body_of(message.payloads, PayloadType.SA)) == negotiation.IKE_SPI_BYTES:
            if self._in_flight is not None and self._in_flight.request.deletes_child:
                # RFC 7296 section 2.25.2. The Delete could not be answered once the old IKE_SA is gone.
                return (Notify(type=NotifyType.TEMPORARY_FAILURE),)
            return self._answer_ike_rekey(message)
        return self._answer_child(message)

    def _answer_informational(self, message: Message, source: Endpoint) -> tuple[Payload, ...] | None:
        answer: list[Payload] = []
        if Quirk.NO_MOBIKE in self.quirks and any(has_notify(message, kind) for kind in _MOVING):
            return ()
        if any(has_notify(message, kind) for kind in NAT_DETECTION_TYPES):
            # Answer NAT detection payloads, as RFC 4555 section 3.5 requires and stock clients do.
            answer += self._nat_detection(source)
            self._detect_nat(message, source)
        for payload in message.payloads:
            if isinstance(payload, Notify) and payload.type == NotifyType.COOKIE2:
                if Quirk.NO_COOKIE not in self.quirks:
                    answer.append(payload)
            elif isinstance(payload, Notify) and payload.type in _MOVING:
                if source != self.state.ike_sa.remote:
                    self._owner.session_moved(self, source)
            elif isinstance(payload, Notify) and payload.type == NotifyType.REDIRECT:
                self.reconnect(ip_address(payload.data[2:]))
            elif isinstance(payload, Delete) and payload.protocol == ProtocolId.IKE:
                empty = self._seal(
                    self.state.ike_sa, message.exchange, message.message_id, (), is_response=True
                )
                self._owner.send_ike(empty, source)
                self._owner.session_dismissed(self)
                return None
            elif isinstance(payload, Delete) and payload.protocol == ProtocolId.ESP:
                for spi in payload.spis:
                    removed = self._remove_child(int.from_bytes(spi, "big"))
                    if removed is not None:
                        own_spi = removed.inbound_spi.to_bytes(negotiation.ESP_SPI_BYTES, "big")
                        answer.append(Delete(protocol=ProtocolId.ESP, spis=(own_spi,)))
        return tuple(answer)

    def _answer_child(self, message: Message) -> tuple[Payload, ...]:
        old = self.pattern
        is_rekey = False
        for payload in message.payloads:
            if isinstance(payload, Notify) and payload.type == NotifyType.REKEY_SA:
                is_rekey = True
                old = self._child(int.from_bytes(payload.spi, "big"))
        spi = negotiation.body_of(message.payloads, PayloadType.SA)
        if old is None or len(spi) != negotiation.ESP_SPI_BYTES:
            return (Notify(type=NotifyType.CHILD_SA_NOT_FOUND),)
        if is_rekey and old.outbound_spi in self._closing:
            # RFC 7296 section 2.25.1.
            return (Notify(type=NotifyType.TEMPORARY_FAILURE),)
        if is_rekey and self.quirks & REFUSING_REKEYS:
            return (Notify(type=NotifyType.NO_PROPOSAL_CHOSEN),)
        nonce_r = negotiation.new_nonce(self._random)
        child = negotiation.rekeyed_child(
            old,
            ike_spis=self.state.ike_sa.spis,
            inbound_spi=negotiation.new_esp_spi(self._random),
            outbound_spi=int.from_bytes(spi, "big"),
            nonce_i=negotiation.body_of(message.payloads, PayloadType.NONCE),
            nonce_r=nonce_r,
            we_initiated=False,
        )
        self._set_children((*self.state.children, child))
        if is_rekey:
            self._replaced[old.outbound_spi] = self._clock.now_ns
        # Keep sending under the old SA until the initiator deletes it, which shows that it has the new one.
        self._owner.add_child(self, child, with_outbound=not is_rekey)
        return (
            negotiation.sa_payload(child.inbound_spi.to_bytes(negotiation.ESP_SPI_BYTES, "big")),
            negotiation.nonce_payload(nonce_r),
        )

    def _answer_ike_rekey(self, message: Message) -> tuple[Payload, ...]:
        spi = self._random.randbytes(negotiation.IKE_SPI_BYTES)
        nonce_r = negotiation.new_nonce(self._random)
        exchange_r = self._random.randbytes(32)
        self._replace_ike_sa(
            spi_i=negotiation.body_of(message.payloads, PayloadType.SA),
            spi_r=spi,
            nonce_i=negotiation.body_of(message.payloads, PayloadType.NONCE),
            nonce_r=nonce_r,
            exchange_i=negotiation.body_of(message.payloads, PayloadType.KE),
            exchange_r=exchange_r,
            we_initiated=False,
        )
        return (
            negotiation.sa_payload(spi),
            negotiation.nonce_payload(nonce_r),
            negotiation.exchange_payload(exchange_r),
        )

    # Sending requests.

    def _ask(self, request: _Request) -> None:
        self._waiting.append(request)
        self._next()

    def _next(self) -> None:
        while (
            self._in_flight is None
            and self._waiting
            and not (self.is_passive or self._closed or self._is_wedged)
        ):
            request = self._waiting.popleft()
            payloads = request.build()
            if payloads is None:
                continue
            ike_sa = self.state.ike_sa
            message_id = ike_sa.message_id_initiator
            if not self._takes_iv(ike_sa.spis, message_id):
                return
            data = self._seal(ike_sa, request.exchange, message_id, payloads, is_response=False)
            self._in_flight = _InFlight(request=request, spis=ike_sa.spis, message_id=message_id, data=data)
            if request.is_rekey:
                self.rekeying_since_ns = self._clock.now_ns
            self._set_current(message_id_initiator=message_id + 1)
            self._report()
            self._transmit(self._in_flight)

    def _transmit(self, in_flight: _InFlight) -> None:
        if self._in_flight is not in_flight or self._is_suspended:
            return
        if in_flight.spis != self.state.ike_sa.spis:
            # The peer has rekeyed the IKE_SA. The old one takes its unanswered request with it when deleted.
            self._put_off()
            self._next()
            return
        waits_ns = self._own_waits_ns
        if in_flight.sendings == len(waits_ns):
            self.abandoned_ns, self.has_dismissed = in_flight.sent_ns[-1], self.is_deleting
            self._finish()
            self._owner.session_gave_up(self)
            self._next()
            return
        wait_ns = waits_ns[in_flight.sendings]
        in_flight.sendings += 1
        in_flight.sent_ns = (*in_flight.sent_ns, self._clock.now_ns)
        in_flight.timer = self._clock.after(wait_ns, lambda: self._transmit(in_flight))
        self._owner.send_ike(in_flight.data, self.state.ike_sa.remote)

    def _abort(self) -> None:
        """Do what charon does when it is given a message ID."""
        self._answered.pop(self.state.ike_sa.spis, None)
        if self._in_flight is not None:
            self._is_wedged |= self._in_flight.request.deletes_ike_sa or self.is_rekeying_ike_sa
        self._put_off()

    def _put_off(self) -> None:
        """Requeue the request in flight."""
        if self._in_flight is not None:
            self._waiting.appendleft(self._in_flight.request)
            self._finish()

    def _finish(self) -> None:
        if self._in_flight is not None and self._in_flight.timer is not None:
            self._in_flight.timer.cancel()
        self._in_flight = None
        self.rekeying_since_ns = None

    def _delete_child(self, child: ChildSa) -> None:
        self._closing.add(child.outbound_spi)
        own_spi = child.inbound_spi.to_bytes(negotiation.ESP_SPI_BYTES, "big")

        def complete(_: Message) -> None:
            self._remove_child(child.outbound_spi)
            self._report()

        self._ask(
            _Request(
                exchange=ExchangeType.INFORMATIONAL,
                build=lambda: (Delete(protocol=ProtocolId.ESP, spis=(own_spi,)),),
                complete=complete,
                deletes_child=True,
            )
        )

    # State.

    def _seal(
        self,
        ike_sa: IkeSa,
        exchange: int,
        message_id: int,
        payloads: tuple[Payload, ...],
        *,
        is_response: bool,
    ) -> bytes:
        keys = self.keys(ike_sa)
        message = Message(
            spi_i=ike_sa.spis.initiator,
            spi_r=ike_sa.spis.responder,
            exchange=exchange,
            is_initiator=ike_sa.we_initiated,
            is_response=is_response,
            message_id=message_id,
            payloads=payloads,
        )
        return seal_message(message, keys, iv=self._random.randbytes(keys.suite.iv_bytes))

    def _ike_sa(self, spis: IkeSpis) -> IkeSa | None:
        return next((ike_sa for ike_sa in self.state.ike_sas if ike_sa.spis == spis), None)

    def _child(self, outbound_spi: int) -> ChildSa | None:
        return next((child for child in self.state.children if child.outbound_spi == outbound_spi), None)

    def _remove_child(self, outbound_spi: int) -> ChildSa | None:
        child = self._child(outbound_spi)
        if child is None:
            return None
        self._replaced.pop(outbound_spi, None)
        remaining = tuple(other for other in self.state.children if other is not child)
        self._owner.remove_child(self, child)
        self._set_children(remaining)
        for other in remaining:
            self._owner.add_outbound(self, other)
        return child

    def _set_children(self, children: tuple[ChildSa, ...]) -> None:
        needed = {child.ike_spis for child in children} | {self.state.ike_sa.spis}
        ike_sas = tuple(ike_sa for ike_sa in self.state.ike_sas if ike_sa.spis in needed)
        self.state = msgspec.structs.replace(self.state, ike_sas=ike_sas, children=children)

    def _set_current(
        self, *, message_id_initiator: int | None = None, message_id_responder: int | None = None
    ) -> None:
        current = self.state.ike_sa
        if message_id_initiator is not None:
            current = msgspec.structs.replace(current, message_id_initiator=message_id_initiator)
        if message_id_responder is not None:
            current = msgspec.structs.replace(current, message_id_responder=message_id_responder)
        ike_sas = (*self.state.ike_sas[:-1], current)
        self.state = msgspec.structs.replace(self.state, ike_sas=ike_sas)

    def _replace_ike_sa(
        self,
        *,
        spi_i: bytes,
        spi_r: bytes,
        nonce_i: bytes,
        nonce_r: bytes,
        exchange_i: bytes,
        exchange_r: bytes,
        we_initiated: bool,
    ) -> None:
        old = self.state.ike_sa
        new = negotiation.rekeyed_ike_sa(
            old,
            old_sk_d=self.keys(old).sk_d,
            spi_i=spi_i,
            spi_r=spi_r,
            nonce_i=nonce_i,
            nonce_r=nonce_r,
            exchange_i=exchange_i,
            exchange_r=exchange_r,
            we_initiated=we_initiated,
        )
        self.state = msgspec.structs.replace(self.state, ike_sas=(*self.state.ike_sas, new))

    def _report(self) -> None:
        if not self._closed:
            self._owner.session_changed(self)


def has_notify(message: Message, kind: NotifyType) -> bool:
    return any(isinstance(payload, Notify) and payload.type == kind for payload in message.payloads)
