"""Recognises a deletion that a standby's takeover has caused during a stall of this host.

The client's response to the standby can wait in this host's socket. charon reads it when the host resumes,
and drops the IKE_SA without a word, because the response has the ID of its own next request. The session has
not ended then. Only gossipsa's requests have a cookie, which identifies that response.
"""

from collections.abc import Iterator
from contextlib import suppress

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.core.timers import Timers
from gossipsa.errors import CallerError, PeerError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of

_AFTER_STALL_NS = 2_000_000_000
_READ_NS = 100_000_000
"""charon's report can overtake gossipsa's copy of the response by this much."""


class StalledDeletions:
    """Holds deletions back briefly just after a stall."""

    def __init__(self) -> None:
        self._until_ns = 0
        self._confused: set[ClientId] = set()
        self._held: Timers[ClientId] = Timers()
        self._events: dict[ClientId, ClientDeleted] = {}

    def resume(self, now_ns: int) -> None:
        if now_ns >= self._until_ns + _READ_NS:
            self._confused.clear()
        self._until_ns = now_ns + _AFTER_STALL_NS

    def hear_response(self, context: ClientContext, header: Header, data: bytes, now_ns: int) -> None:
        ike_sa, ids = context.ike_sa, context.window
        lowest = ike_sa.message_id_initiator - 1 if ids is None else ids.passed
        if now_ns >= self._until_ns or header.message_id < lowest:
            return
        with suppress(CallerError, PeerError):
            payloads = open_message(data, ike_keys_of(ike_sa)).payloads
            if any(isinstance(each, Notify) and each.type == NotifyType.COOKIE2 for each in payloads):
                self._confused.add(context.client)

    def hold(self, event: ClientDeleted, now_ns: int) -> bool:
        """Return True if `take_due` will yield this deletion of an owned client."""
        if now_ns >= self._until_ns or event.how not in (Deletion.DROPPED, Deletion.TIMEOUT):
            return False
        self._events[event.client] = event
        self._held.set(event.client, now_ns + _READ_NS)
        return True

    def next_deadline_ns(self) -> int | None:
        return self._held.next_deadline_ns()

    def take_due(self, *, now_ns: int) -> Iterator[tuple[ClientDeleted, bool]]:
        """Yield the deletions whose wait is over, each with True if its client is to be released instead."""
        for client in self._held.pop_due(now_ns):
            yield self._events.pop(client), client in self._confused
