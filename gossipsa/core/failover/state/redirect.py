"""Moves a client to a new gateway address with one INFORMATIONAL exchange under the existing keys.

This redirect is a MOBIKE address update, not an RFC 5685 redirect. The request carries UPDATE_SA_ADDRESSES
and COOKIE2 (RFC 4555 sections 4.2.1 and 4.2.5). A MOBIKE client moves its IKE_SA and all CHILD_SAs to the
request's source address, and echoes the cookie. A response without the cookie belongs to a request of the
dead gateway with the same message ID. Libreswan echoes the cookie only if the request also has NAT detection
payloads (nat_detection.py). A client that never echoes cookies proves that it receives our requests by
answering two consecutive message IDs.

The request also lists our additional addresses, which the client tries if it later changes its own address
(RFC 4555 section 3.6).

A response does not always mean that the client has moved. It may refuse, with UNACCEPTABLE_ADDRESSES or
another error. A client without MOBIKE answers, but keeps sending ESP to its old gateway. It is recognised by
the absence of NAT detection payloads, which a client that moves always returns (RFC 4555 section 3.5).

A client that stays at its service address only has to show that it hears us. RFC 4555 reserves the update for
the initiator, so such a client gets only what a responder may send: the address list and COOKIE2. Any error
that leaves the IKE_SA intact then confirms too, such as Android's TEMPORARY_FAILURE while it is roaming.
Without MOBIKE, it gets the cookie alone.

With a window size of one (RFC 7296 section 2.3), the client expects one of a few message IDs:

- n, the next ID according to the record;
- n - 1, if the dead gateway's last request never arrived, as when it first lost the path to its clients and
  sent liveness checks;
- n - 2 or n - 3, if that happened before a restart of its IKE daemon or gossipsa;
- n + 1 or higher, if the dead gateway sent requests that it could not replicate.

The client ignores any other ID or repeats its cached response, and neither changes its state. So the most
likely ID is tried alone first. Then the odd and the even candidates are sent in alternate rounds, so that the
client accepts at most one request per round, in whatever order they arrive. A cached response reveals that
the client expects the next ID.

The client's response may be lost. Requests are therefore retransmitted unchanged, and a client that accepted
one repeats its response.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import msgspec

from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import (
    NAT_DETECTION_TYPES,
    is_encapsulated,
    nat_detection,
    nat_detection_between,
)
from gossipsa.ikev2.notify import (
    Notify,
    additional_address,
    cookie2,
    no_additional_addresses,
    update_sa_addresses,
)
from gossipsa.ikev2.registry import ExchangeType, NotifyType, describe
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSa, IkeSpis, is_of_mobile_node

COOKIE_BYTES = 16
_AHEAD_MAX = 16
"""The furthest that candidate message IDs go beyond the one in the record."""
_ASKED_SINCE = 7
"""The number of message IDs to try at once if the record is old."""
STAYS = "the client answered, but did not switch to the new address"
BUSY = describe(NotifyType, NotifyType.TEMPORARY_FAILURE)
_NATT_PORT = 4500
_IKE_PORT = 500
_ORIGINAL_INITIATOR = 1 << 6
"""In `IkeSa.conditions`: the gateway initiated the connection. Unlike `we_initiated`, it survives rekeys."""
MOBIKE_SUPPORTED = 1 << 1
"""In `IkeSa.extensions`: charon's EXT_MOBIKE."""
_FATAL_ERRORS = frozenset(
    {
        NotifyType.UNSUPPORTED_CRITICAL_PAYLOAD,
        NotifyType.INVALID_IKE_SPI,
        NotifyType.INVALID_SYNTAX,
        NotifyType.AUTHENTICATION_FAILED,
    }
)
"""After these, the client may no longer have the IKE_SA (RFC 7296 section 2.21)."""


def is_initiated_here(ike_sa: IkeSa) -> bool:
    """True if a gateway, and not its peer, has initiated the connection."""
    return bool(ike_sa.conditions & _ORIGINAL_INITIATOR)


def local_endpoint(remote: Endpoint, address: IpAddress, *, ike_port: int) -> Endpoint:
    """The source endpoint of a redirect, on the port that the client uses (4500 after floating, RFC 3947)."""
    return Endpoint(address, _IKE_PORT if remote.port == _IKE_PORT and ike_port == _NATT_PORT else ike_port)


def with_endpoints(state: ClientState, *, local: Endpoint, remote: Endpoint) -> ClientState:
    """The state of a client as served from `local`, with the client at `remote`."""
    if all(ike_sa.local == local and ike_sa.remote == remote for ike_sa in state.ike_sas):
        return state
    ike_sas = tuple(msgspec.structs.replace(ike_sa, local=local, remote=remote) for ike_sa in state.ike_sas)
    return msgspec.structs.replace(state, ike_sas=ike_sas)


class SendRedirect(SendIke, frozen=True):
    """A request of a takeover. The driver reports for the client whether it could be sent."""

    client: ClientId


class PathProber(Protocol):
    """Tests whether replies to packets from a moved service address arrive at this gateway."""

    def is_open(self, local: Endpoint, remote: Endpoint) -> bool:
        """True if a packet from the client recently arrived on this path."""

    def test(self, local: Endpoint, remote: Endpoint, spis: IkeSpis) -> tuple[bytes, ...]:
        """The probes to send now, if any."""


class Redirect:
    """The redirect exchange with one client: builds the requests, schedules them and checks responses.

    Args:
        local: our endpoint, which becomes the client's gateway address.
        entropy: returns that many fresh random bytes, for IVs and the cookie.
        message_ids: the IDs to try, the most likely first; None for those that a dead gateway's client may
            expect.
        further_addresses: additional gateway addresses to advertise to the client.
        is_at_local: the client's gateway address already is `local`, so no address changes.
        earlier: an abandoned exchange of ours with the same client.
        paths: probes the path before any authenticated request is sent; None if `local` cannot be routed to
            another gateway.
        is_old: the message ID is uncertain, as in a ticket that may be a minute old. Other IDs are then tried
            from the second transmission on.
        lost_max: how many requests before the first of `message_ids` the client may have missed.
        is_service_address: `local` is a service address.
        may_have_left: the client may have followed another gateway's redirect away from `local`.

    Raises:
        CallerError: keys cannot be derived from the record.
    """

    def __init__(
        self,
        state: ClientState,
        *,
        local: Endpoint,
        settings: TakeoverSettings,
        entropy: Callable[[int], bytes],
        message_ids: Sequence[int] | None = None,
        further_addresses: Sequence[IpAddress] = (),
        is_at_local: bool = False,
        earlier: Redirect | None = None,
        paths: PathProber | None = None,
        is_old: bool = False,
        lost_max: int = 1,
        is_service_address: bool = False,
        may_have_left: bool = False,
    ) -> None:
        ike_sa = state.ike_sa
        self._ike_sa = ike_sa
        self._keys = ike_keys_of(ike_sa)
        self._settings = settings
        self._entropy = entropy
        self.local = local
        self.remote = ike_sa.remote
        """The client's endpoint. Callers update it when the client is seen elsewhere."""
        known = ike_sa.message_id_initiator
        again = earlier if earlier is not None and earlier.spis == ike_sa.spis else None
        # Each attempt tries further IDs: the former owner may have sent requests that it did not replicate.
        end = (
            known + (_ASKED_SINCE if is_old else 3)
            if again is None
            else min(again.end_message_id + 3, known + _AHEAD_MAX)
        )
        self._message_ids = tuple(message_ids or (known, *range(known + 1, end)))
        self._first = min(self._message_ids)
        # An IKE daemon that is dead, or has skipped past our IDs, does not retransmit its last request.
        self._lost = range(max(0, self._first - lost_max), self._first)
        # mark: lost-message-ids-resent
        self._message_ids += tuple(reversed(self._lost))
        self._addresses = tuple(map(additional_address, further_addresses)) or (no_additional_addresses(),)
        self._sendings_a_message_id = 1 if is_old else settings.redirect_sendings_a_message_id
        self._is_at_local = is_at_local
        # On UPDATE_SA_ADDRESSES, charon 5.9.8 moves a mobile node's binding SAs away from its home address,
        # even if no address changes.
        stays = is_at_local and any(map(is_of_mobile_node, state.children))
        self._move = () if stays else (update_sa_addresses(),)
        self._keeps_address = is_at_local and is_service_address
        # The address list alone brings back a strongSwan initiator that has left. A responder needs the
        # update, and so does Libreswan, which follows redirects only without NAT.
        may_have_left = may_have_left or (again is not None and again.local != local)
        self._updates = (
            not self._keeps_address
            or is_initiated_here(ike_sa)
            or (may_have_left and not is_encapsulated(ike_sa))
        )
        if self._keeps_address and not may_have_left and not ike_sa.extensions & MOBIKE_SUPPORTED:
            self._updates, self._addresses = False, ()
        self._paths = paths
        self._tests = 0
        self._cookie = entropy(COOKIE_BYTES)
        self._requests: dict[int, dict[tuple[Notify, ...], bytes]] = {}
        """Encoded requests by message ID and NAT detection payloads, which depend on the client's address."""
        self._plain_answer: int | None = None
        """Message ID of the last answer without our cookie."""
        self._has_doubted = False
        self._is_id_known = False
        """True once a response has revealed which message ID the client expects."""
        self.next_message_id = 0
        """The message ID that the client expects next, judging by its responses so far."""
        if again is not None:
            if again.local == local:
                self._cookie, self._requests = again._cookie, again._requests
            else:
                # A cached response with the earlier cookie would not show that the client has moved here.
                self._requests = {message_id: {} for message_id in again._requests}
            self.next_message_id = again.next_message_id
            if again._is_id_known and again._message_ids[0] >= min(self._message_ids):
                self._is_id_known = True
                self._message_ids = (again._message_ids[0], again._message_ids[0] + 1)
        self._sendings = 0
        self.answered_message_id: int | None = None
        """Message ID of the request with which the client confirmed the redirect."""
        self.refusal: str | None = None
        """Why the client did not move, if its response showed that."""

    def next_sending(self) -> tuple[tuple[bytes, ...], int] | None:
        """The requests to send now and the time to wait for a response; None once the exchange is over."""
        waits_ns = self._settings.redirect_retransmit_ns
        is_over = self.answered_message_id is not None or self.refusal is not None
        if is_over or self._sendings >= len(waits_ns):
            return None
        if (tests := self.path_tests()) is not None:
            self._tests += 1
            return (tests, waits_ns[self._tests - 1]) if self._tests <= len(waits_ns) else None
        likeliest = self._message_ids[0]
        tried = [likeliest]
        turn = self._sendings - self._sendings_a_message_id
        if turn > 1 and self._sendings == len(waits_ns) - 1:
            # Every ID has been tried, so the client is asleep. If it has woken up, no request follows soon.
            turn = 1
        if turn >= 0:
            tried = [each for each in self._message_ids if (each - likeliest - turn) % 2] or tried
        self._sendings += 1
        return tuple(map(self.request, tried)), waits_ns[self._sendings - 1]

    def path_tests(self) -> tuple[bytes, ...] | None:
        """The path probes to send instead of requests; None if responses are known to arrive here."""
        if self._paths is None or self._paths.is_open(self.local, self.remote):
            return None
        return self._paths.test(self.local, self.remote, self.spis)

    @property
    def has_path(self) -> bool:
        """True if responses are known to arrive here."""
        return self._paths is None or self._paths.is_open(self.local, self.remote)

    @property
    def lacks_path(self) -> bool:
        """True if the exchange has ended because no packet of the client has arrived."""
        return self._tests > len(self._settings.redirect_retransmit_ns)

    def await_path(self) -> bool:
        """If the exchange has ended for want of a path, keep listening for it. True if it is open now."""
        return self.lacks_path and self._paths is not None and self.path_tests() is None

    def begin_again(self) -> None:
        """Restart the retransmission schedule, because the client may have just become reachable."""
        self._sendings = self._tests = 0

    def client_is_here(self) -> None:
        """Start again for a client that awaits a response from `local`, and refuses requests until then.

        It has probably followed an earlier request, so the next message IDs are tried early.
        """
        self._sendings_a_message_id = 1
        self.begin_again()

    def for_further_address(self) -> tuple[bytes, ...]:
        """The request to send at once to a new endpoint of the client: the most likely ID
        only."""
        return (self.first_request(),) if self._paths is None else ()

    def to_candidate(self, remote: Endpoint, message_id: int | None = None) -> SendIke:
        """One request, by default the most likely, for an endpoint at which the client may be instead."""
        known, self.remote = self.remote, remote
        data = self.first_request() if message_id is None else self.request(message_id)
        self.remote = known
        return SendIke(source=self.local, destination=remote, data=data)

    def first_request(self) -> bytes:
        """The request with the most likely message ID."""
        return self.request(self._message_ids[0])

    @property
    def answered(self) -> SentRequest | None:
        """The request that the client confirmed, if any."""
        if self.answered_message_id is None:
            return None
        return SentRequest(spis=self.spis, message_id=self.answered_message_id)

    @property
    def spis(self) -> IkeSpis:
        """The SPIs of the IKE_SA."""
        return self._ike_sa.spis

    @property
    def end_message_id(self) -> int:
        """The first message ID above all that this exchange has used."""
        return max(self._requests, default=-1) + 1

    def message_ids_left(self) -> range:
        """The message IDs that the client may not have accepted yet, in ascending order."""
        return range(max(self.next_message_id, self._first), self.end_message_id)

    def as_effects(self, requests: Iterable[bytes]) -> Iterator[SendIke]:
        """Wrap requests in effects that send them to the client."""
        for data in requests:
            yield SendIke(source=self.local, destination=self.remote, data=data)

    def hear(self, data: bytes, *, has_asked: bool = False, is_here: bool = False) -> bool:
        """Process a received IKE message. Returns True if it confirms the redirect.

        Args:
            has_asked: a request of the client has arrived. If that needs no new gateway address, as after a
                reboot, the client is treated like one at a service address.
            is_here: the client has sent an address update to `local`. It is treated likewise.
        """
        try:
            message = open_message(data, self._keys)
        except IkeMessageError:
            return False
        if not message.is_response or message.is_initiator == self._ike_sa.we_initiated:
            return False
        # Any response advances the expected ID, whichever gateway sent the request.
        self.next_message_id = max(self.next_message_id, message.message_id + 1)
        if message.exchange != ExchangeType.INFORMATIONAL or message.message_id not in self._requests:
            if self._is_id_known:
                self._expect(self.next_message_id)
            return False
        # A response without a cookie may be a cached one, to the dead gateway or another standby. But a
        # client caches only its last response, so its response to the next ID must be new. A response with
        # another gateway's cookie means that the client accepted that gateway's request instead of ours.
        cookie = _cookie_in(message)
        is_next = cookie is None and self._plain_answer == message.message_id - 1
        if is_next and not self._has_doubted and _is_for_another(message, self.local):
            # Another standby was one request ahead both times. A NAT at this gateway looks the same.
            is_next, self._has_doubted = False, True
        # mark: foreign-cookie-ignored
        if cookie != self._cookie and not is_next:
            self._plain_answer = message.message_id
            self._expect(self.next_message_id)
            return False
        is_here = is_here or (has_asked and self._is_at_local)
        self.refusal = _error_in(message, only_fatal=self._keeps_address or is_here)
        is_enough = is_here or self._is_at_local
        is_enough |= cookie is not None and self._settings._cookie_confirms_redirect
        if self.refusal is None and not (is_enough or _has_nat_detection(message)):
            self.refusal = STAYS
        if self.refusal is not None:
            self._expect(message.message_id + 1)
            return False
        self.answered_message_id = message.message_id
        return True

    def _expect(self, message_id: int) -> None:
        """Try only `message_id` from now on, because the client has answered all lower IDs."""
        if self._is_id_known and message_id <= self._message_ids[0]:
            return
        if not self._is_id_known:
            # Allow extra transmissions only once, or endless cached responses would keep the exchange alive.
            at_most = len(self._settings.redirect_retransmit_ns)
            at_most -= self._settings.redirect_sendings_a_message_id
            self._sendings = max(0, min(self._sendings, at_most))
        self._is_id_known = True
        self._message_ids = (message_id,)

    def request(self, message_id: int) -> bytes:
        """The request with this message ID, byte-identical (RFC 7296 section 2.1) unless the client moves."""
        requests = self._requests.setdefault(message_id, {})
        # A request that an earlier exchange has sent keeps its form.
        updates = () not in requests if requests else self._updates
        nat = nat_detection(self._ike_sa, source=self.local, destination=self.remote) if updates else ()
        if nat not in requests:
            message = Message(
                spi_i=self._ike_sa.spis.initiator,
                spi_r=self._ike_sa.spis.responder,
                exchange=ExchangeType.INFORMATIONAL,
                is_initiator=self._ike_sa.we_initiated,
                is_response=False,
                message_id=message_id,
                payloads=(
                    *(self._move if updates else ()),
                    *self._addresses,
                    *nat,
                    cookie2(self._cookie),
                ),
            )
            # The IV must not depend on the message ID, which other gateways and instances may use too.
            iv = self._entropy(self._keys.suite.iv_bytes)
            requests[nat] = seal_message(message, self._keys, iv=iv)
        return requests[nat]


def is_address_update(request: bytes, ike_sa: IkeSa) -> bool:
    """True if an authentic request has UPDATE_SA_ADDRESSES. Unlike a path probe, it goes to one gateway."""
    return update_sa_addresses() in open_message(request, ike_keys_of(ike_sa)).payloads


def _cookie_in(answer: Message) -> bytes | None:
    """The echoed COOKIE2; None if the response has none."""
    return next(
        (
            payload.data
            for payload in answer.payloads
            if isinstance(payload, Notify) and payload.type == NotifyType.COOKIE2
        ),
        None,
    )


def _has_nat_detection(answer: Message) -> bool:
    return any(
        isinstance(payload, Notify) and payload.type in NAT_DETECTION_TYPES for payload in answer.payloads
    )


def _is_for_another(answer: Message, local: Endpoint) -> bool:
    """True if its NAT detection payloads name another destination."""
    _, ours = nat_detection_between(IkeSpis(answer.spi_i, answer.spi_r), source=local, destination=local)
    return _has_nat_detection(answer) and ours not in answer.payloads


def _error_in(answer: Message, *, only_fatal: bool) -> str | None:
    """The name of the first error notification in the response, if any."""
    for payload in answer.payloads:
        if isinstance(payload, Notify) and (
            payload.type in _FATAL_ERRORS if only_fatal else payload.is_error
        ):
            return describe(NotifyType, payload.type)
    return None
