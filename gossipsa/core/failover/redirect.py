"""Telling a client that its gateway has moved: one INFORMATIONAL under the existing keys, and its answer.

The request carries UPDATE_SA_ADDRESSES and COOKIE2 (RFC 4555 sections 4.2.1 and 4.2.5). A client that
supports MOBIKE moves its IKE_SA and all CHILD_SAs to where the request came from, and echoes the cookie: an
answer that does not was meant for a request of the dead gateway with the same message ID. Libreswan echoes it
only to those who ask it about NATs too (nat_detection.py). One that echoes no cookies at all proves that it
hears us by answering two message IDs, one after the other.

A client that changes its own address later looks for its gateway at the addresses that it was told last: so
it is told them with the request (RFC 4555 section 3.6).

Not every answer means that the client has come. It may refuse (UNACCEPTABLE_ADDRESSES, or another error). Or
it knows nothing of MOBIKE, answers whoever asks, and goes on sending ESP to its old gateway: nobody who moves
leaves the question about NATs without an answer (RFC 4555 section 3.5).

Which message ID the client expects is known but for a few (RFC 7296 section 2.3: a window of one request). It
is n, the next one of the record; n - 1, if the last request of the dead gateway never arrived, as when it
lost its way to its clients first and asked them whether they live; n + 1 or more, if there were requests that
it could not report. A client ignores any other, or repeats its cached response, and neither changes its
state. So the likeliest is tried alone, and then every second one at once, and the others, in turns: a client
takes one of those, in whatever order they arrive. A cached response tells which one it expects: the one after
that.

A client may obey and not be heard. It is told again after a while, by the same bytes: whoever took them
repeats its answer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import msgspec

from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, nat_detection
from gossipsa.ikev2.notify import (
    Notify,
    additional_address,
    cookie2,
    no_additional_addresses,
    update_sa_addresses,
)
from gossipsa.ikev2.registry import ExchangeType, NotifyType, describe
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSpis, is_of_mobile_node

COOKIE_BYTES = 16
_AHEAD_MAX = 16
"""By so many requests at most a client is looked for above its record."""
_ASKED_SINCE = 7
"""So many message IDs are tried at once if the record is old."""
STAYS = "the client answered, but did not switch to the new address"
_NATT_PORT = 4500
_IKE_PORT = 500


def local_endpoint(remote: Endpoint, address: IpAddress, *, ike_port: int) -> Endpoint:
    """Where a redirect comes from: the port that the client talks to (RFC 3947: 4500 once it floated)."""
    return Endpoint(address, _IKE_PORT if remote.port == _IKE_PORT and ike_port == _NATT_PORT else ike_port)


def with_endpoints(state: ClientState, *, local: Endpoint, remote: Endpoint) -> ClientState:
    """The state of a client as served from `local`, with the client at `remote`."""
    ike_sas = tuple(msgspec.structs.replace(ike_sa, local=local, remote=remote) for ike_sa in state.ike_sas)
    return msgspec.structs.replace(state, ike_sas=ike_sas)


class SendRedirect(SendIke, frozen=True):
    """A request of a takeover. The driver reports for the client whether it could be sent."""

    client: ClientId


class PathProber(Protocol):
    """Whether what is sent from an address that has moved is answered here."""

    def is_open(self, local: Endpoint, remote: Endpoint) -> bool:
        """True if the client was heard there a moment ago."""

    def test(self, local: Endpoint, remote: Endpoint, spis: IkeSpis) -> tuple[bytes, ...]:
        """What to send, if anything, to find out."""


class Redirect:
    """The exchange with one client: what to send when, and whether it was answered.

    Args:
        local: our own endpoint, the client's new gateway.
        entropy: returns that many fresh random bytes, for IVs and the cookie.
        message_ids: which to try, the likeliest first; None for what a dead gateway's client may expect.
        further_addresses: where else the client may look for its gateway later.
        is_at_local: the client's gateway was at `local` before, so that nothing is to move.
        earlier: an exchange of ours with the same client that was given up.
        paths: to be tried before anything authentic is sent; None if `local` leads nowhere else.
        is_old: what is known of the client is a minute old, as a ticket may be: its gateway may have asked it
            something since.
        lost_max: so many requests before the first of `message_ids` may never have reached the client.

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
    ) -> None:
        ike_sa = state.ike_sa
        self._ike_sa = ike_sa
        self._keys = ike_keys_of(ike_sa)
        self._settings = settings
        self._entropy = entropy
        self.local = local
        self.remote = ike_sa.remote
        """Where the client is; set anew by whoever hears it elsewhere."""
        known = ike_sa.message_id_initiator
        again = earlier if earlier is not None and earlier.spis == ike_sa.spis else None
        # With every try some further ones: its gateway may have asked more than it could tell.
        end = (
            known + (_ASKED_SINCE if is_old else 3)
            if again is None
            else min(again.end_message_id + 3, known + _AHEAD_MAX)
        )
        self._message_ids = tuple(message_ids or (known, *range(known + 1, end)))
        self._first = min(self._message_ids)
        # An IKE daemon that is dead, or has gone on above ours, does not repeat its last request.
        self._lost = range(max(0, self._first - lost_max), self._first)
        # mark: lost-message-ids-resent
        self._message_ids += tuple(reversed(self._lost))
        self._addresses = tuple(map(additional_address, further_addresses)) or (no_additional_addresses(),)
        self._sendings_a_message_id = 1 if is_old else settings.redirect_sendings_a_message_id
        self._is_at_local = is_at_local
        # A charon (5.9.8) that is told of addresses takes the SAs of its bindings away from its home address,
        # though nothing moves.
        stays = is_at_local and any(map(is_of_mobile_node, state.children))
        self._move = () if stays else (update_sa_addresses(),)
        self._paths = paths
        self._tests = 0
        self._cookie = entropy(COOKIE_BYTES)
        self._requests: dict[int, dict[tuple[Notify, ...], bytes]] = {}
        """By message ID, and by what the client is told of NATs: that changes with its address."""
        self._plain_answer: int | None = None
        """Message ID of the last answer without our cookie."""
        self._is_told = False
        """True once an answer told what the client expects."""
        self.next_message_id = 0
        """Message ID that the client expects next, as far as any answer of it tells."""
        if again is not None:
            self._cookie, self._requests = again._cookie, again._requests
            self.next_message_id = again.next_message_id
            if again._is_told and again._message_ids[0] >= min(self._message_ids):
                self._is_told = True
                self._message_ids = (again._message_ids[0], again._message_ids[0] + 1)
        self._end = 0
        self._sendings = 0
        self.answered_message_id: int | None = None
        """Message ID of the request that the client obeyed."""
        self.refusal: str | None = None
        """Why the client does not come, if it said so."""

    def next_sending(self) -> tuple[tuple[bytes, ...], int] | None:
        """The requests to send now and the time to wait for an answer; None if all was tried in vain."""
        waits_ns = self._settings.redirect_retransmit_ns
        is_over = self.answered_message_id is not None or self.refusal is not None
        if is_over or self._sendings >= len(waits_ns):
            return None
        if (tests := self.way_tests()) is not None:
            self._tests += 1
            return (tests, waits_ns[self._tests - 1]) if self._tests <= len(waits_ns) else None
        likeliest = self._message_ids[0]
        tried = [likeliest]
        turn = self._sendings - self._sendings_a_message_id
        if turn >= 0:
            tried = [each for each in self._message_ids if (each - likeliest - turn) % 2] or tried
        self._sendings += 1
        return tuple(map(self._request, tried)), waits_ns[self._sendings - 1]

    def way_tests(self) -> tuple[bytes, ...] | None:
        """What to send in place of requests while their answers might go elsewhere; None if they do not."""
        if self._paths is None or self._paths.is_open(self.local, self.remote):
            return None
        return self._paths.test(self.local, self.remote, self.spis)

    def begin_again(self) -> None:
        """The client may be in reach since a moment: it is told as often as at first."""
        self._sendings = self._tests = 0

    def for_further_address(self) -> tuple[bytes, ...]:
        """What a client gets at once that turns out to hear us elsewhere: the likeliest request alone."""
        return (self._request(self._message_ids[0]),) if self._paths is None else ()

    @property
    def answered(self) -> SentRequest | None:
        """What the client answered, if it did."""
        if self.answered_message_id is None:
            return None
        return SentRequest(spis=self.spis, message_id=self.answered_message_id)

    @property
    def spis(self) -> IkeSpis:
        """The IKE_SA."""
        return self._ike_sa.spis

    @property
    def end_message_id(self) -> int:
        """The first message ID above all that are ours: those of requests, and those below `lead_to`."""
        return max(self._end, max(self._requests, default=-1) + 1)

    def lead_to(self, message_id: int) -> None:
        """The client is to take all below this message ID: nobody else uses them."""
        self._end = message_id

    def message_ids_left(self) -> range:
        """Of the requests that the client may be yet to take, in the order in which it takes them."""
        return range(max(self.next_message_id, self._first), self.end_message_id)

    def requests_left(self) -> tuple[bytes, ...]:
        """Those that the client may be yet to take, in the order in which it takes them."""
        left = self.message_ids_left()
        # mark: lost-requests-offered
        lost = [each for each in self._lost if each >= self.next_message_id] if left else []
        return tuple(map(self._request, (*lost, *left)))

    def as_effects(self, requests: Iterable[bytes]) -> Iterator[SendIke]:
        """Requests, addressed."""
        for data in requests:
            yield SendIke(source=self.local, destination=self.remote, data=data)

    def hear(self, data: bytes) -> bool:
        """True if `data` is the client's answer. Whatever else it is, is ignored."""
        try:
            message = open_message(data, self._keys)
        except IkeMessageError:
            return False
        if not message.is_response or message.is_initiator == self._ike_sa.we_initiated:
            return False
        # Whoever asked: it takes them in their order.
        self.next_message_id = max(self.next_message_id, message.message_id + 1)
        if message.exchange != ExchangeType.INFORMATIONAL or message.message_id not in self._requests:
            return False
        # Without our cookie, it may be a cached answer, to the dead gateway or to another taker. But whoever
        # repeats its last answer has yet to take the next request: that one it answers anew. With the cookie
        # of another gateway it was that one's request which the client took meanwhile.
        cookie = _cookie_in(message)
        # mark: foreign-cookie-ignored
        if cookie != self._cookie and (cookie is not None or self._plain_answer != message.message_id - 1):
            self._plain_answer = message.message_id
            self._expect(message.message_id + 1)
            return False
        self.refusal = _error_in(message)
        if self.refusal is None and not (self._is_at_local or _tells_of_nats(message)):
            self.refusal = STAYS
        if self.refusal is not None:
            self._expect(message.message_id + 1)
            return False
        self.answered_message_id = message.message_id
        return True

    def _expect(self, message_id: int) -> None:
        """The client has answered all below this message ID."""
        if self._is_told and message_id <= self._message_ids[0]:
            return
        if not self._is_told:
            # Time for it, once: whoever answers for ever from its cache is not asked for ever.
            at_most = len(self._settings.redirect_retransmit_ns)
            at_most -= self._settings.redirect_sendings_a_message_id
            self._sendings = max(0, min(self._sendings, at_most))
        self._is_told = True
        self._message_ids = (message_id,)

    def _request(self, message_id: int) -> bytes:
        """The request with a message ID: always the same bytes (RFC 7296 section 2.1), as long as the client
        does not move."""
        requests = self._requests.setdefault(message_id, {})
        nat = nat_detection(self._ike_sa, source=self.local, destination=self.remote)
        if nat not in requests:
            message = Message(
                spi_i=self._ike_sa.spis.initiator,
                spi_r=self._ike_sa.spis.responder,
                exchange=ExchangeType.INFORMATIONAL,
                is_initiator=self._ike_sa.we_initiated,
                is_response=False,
                message_id=message_id,
                payloads=(
                    *self._move,
                    *self._addresses,
                    *nat,
                    cookie2(self._cookie),
                ),
            )
            iv = self._entropy(self._keys.suite.iv_bytes)
            requests[nat] = seal_message(message, self._keys, iv=iv)
        return requests[nat]


def _cookie_in(answer: Message) -> bytes | None:
    """What it echoes; None for a client that echoes nothing, or was not asked to."""
    return next(
        (
            payload.data
            for payload in answer.payloads
            if isinstance(payload, Notify) and payload.type == NotifyType.COOKIE2
        ),
        None,
    )


def _tells_of_nats(answer: Message) -> bool:
    return any(
        isinstance(payload, Notify) and payload.type in NAT_DETECTION_TYPES for payload in answer.payloads
    )


def _error_in(answer: Message) -> str | None:
    """The name of the first error that it reports."""
    for payload in answer.payloads:
        if isinstance(payload, Notify) and payload.is_error:
            return describe(NotifyType, payload.type)
    return None
