"""Clients that are ahead of their IKE daemon: it waits for a request that a former gateway has answered.

A gateway that dies after it has answered a client, and before it has told its replicas, leaves a record whose
message ID lies behind. The taker's IKE daemon ignores all that the client asks from then on, its rekeys too,
until the client gives the gateway up. But a client whose window is one request sends the next one only when
it has had an answer to that before (RFC 7296 section 2.3): an authentic request says itself what to expect.

The IKE daemon may have answered such a request, and its word be on the way to us: it gets a moment. Nor is it
told anything while it waits for an answer of the client: charon would ask anew under the same message ID, and
take the old answer for the new one.
"""

from __future__ import annotations

import msgspec

from gossipsa.effects import ExpectRequest
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa, IkeSpis
from gossipsa.outbox import Outbox
from gossipsa.replication.replicator import Replicator
from gossipsa.timers import Timers

_WATCHED_MAX = 65_536
_TELLING_NS = 200_000_000
"""The IKE daemon tells within that time what it asks a client, and what it has answered."""


class _Watched(msgspec.Struct):
    """A client, and the message IDs of its requests."""

    client: ClientId
    expected: int
    """What the IKE daemon waits for."""
    answered: int
    """The client has answered all that the IKE daemon asked below this one."""
    ahead: int | None = None
    """Of the last request that it did not wait for, until it is told."""
    told_ns: int = 0
    """When it will have told what it is asking the client now."""


class ExpectedRequests:
    """Watches clients that were put into our IKE daemon until it takes a request of theirs."""

    def __init__(self, *, replicator: Replicator, outbox: Outbox) -> None:
        self._replicator = replicator
        self._outbox = outbox
        self._watched: dict[IkeSpis, _Watched] = {}
        self._timers: Timers[IkeSpis] = Timers()
        """When to tell the IKE daemon of clients that are ahead."""

    def watch(self, client: ClientId) -> None:
        """The IKE daemon has an owned client from its record."""
        owned = self._replicator.get(client)
        if owned is not None:
            ike_sa = owned.record.state.ike_sa
            self._watched[ike_sa.spis] = _Watched(
                client, expected=ike_sa.message_id_responder, answered=ike_sa.message_id_initiator
            )
            if len(self._watched) > _WATCHED_MAX:
                del self._watched[next(iter(self._watched))]

    def asks(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon is about to ask a client something, and will tell us later."""
        owned = self._replicator.get(client)
        watched = self._watched.get(owned.record.state.ike_sa.spis) if owned is not None else None
        if watched is not None:
            watched.told_ns = now_ns + _TELLING_NS

    def hear(self, header: Header, data: bytes, *, now_ns: int) -> None:
        """An IKE message arrived, perhaps of a client that is watched."""
        if not self._watched:
            return
        spis = IkeSpis(header.spi_i, header.spi_r)
        watched = self._watched.get(spis)
        if watched is None or (not header.is_response and header.message_id <= watched.expected):
            return
        ike_sa = self._ike_sa_of(spis, watched)
        if ike_sa is None or not is_authentic(data, ike_sa):
            return
        if not header.is_response:
            if watched.ahead is None:
                self._timers.set(spis, now_ns + _TELLING_NS)
            watched.ahead = header.message_id
        elif header.message_id >= watched.answered:
            watched.answered = header.message_id + 1
            # It may have asked something more at once.
            watched.told_ns = now_ns + _TELLING_NS

    def tick(self, *, now_ns: int) -> None:
        """Tells the IKE daemon what is due."""
        for spis in self._timers.pop_due(now_ns):
            watched = self._watched.get(spis)
            ike_sa = self._ike_sa_of(spis, watched) if watched is not None else None
            if watched is None or watched.ahead is None or ike_sa is None:
                continue
            if ike_sa.message_id_initiator > watched.answered or now_ns < watched.told_ns:
                self._timers.set(spis, now_ns + _TELLING_NS)
                continue
            self._outbox.report("client-ahead", client=watched.client)
            self._outbox.do(ExpectRequest(client=watched.client, message_id=watched.ahead))
            watched.ahead = None

    def next_deadline_ns(self) -> int | None:
        return self._timers.next_deadline_ns()

    def _ike_sa_of(self, spis: IkeSpis, watched: _Watched) -> IkeSa | None:
        """The IKE_SA of a client that is still to be watched."""
        owned = self._replicator.get(watched.client)
        ike_sa = owned.record.state.ike_sa if owned is not None else None
        if ike_sa is None or (ike_sa.spis, ike_sa.message_id_responder) != (spis, watched.expected):
            # Gone, rekeyed, or in step: the IKE daemon has taken a request.
            del self._watched[spis]
            return None
        return ike_sa


def is_recent_request(header: Header, data: bytes, ike_sa: IkeSa) -> bool:
    """True if the client asks something now: no forgery, and nothing that was answered long ago."""
    return (
        not header.is_response
        # Late, or replayed (RFC 7296 section 2.3: a window of one request). Only the answer to the last one
        # that its gateway had may have been lost.
        and header.message_id >= ike_sa.message_id_responder - 1
        and is_authentic(data, ike_sa)
    )


def is_authentic(data: bytes, ike_sa: IkeSa) -> bool:
    """True if the other side sealed the message."""
    try:
        return open_message(data, ike_keys_of(ike_sa)).is_initiator != ike_sa.we_initiated
    except IkeMessageError:
        return False
