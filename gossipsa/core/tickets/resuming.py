"""The standby's side of tickets: asks a dead gateway's clients for their tickets, and takes them over.

A ticket is turned into a copy of the client's record, and the normal takeover follows: liveness probes, a
claim from all other gateways, and the client's confirmation. A ticket grants no sequence numbers, so no ESP
is sent until the CHILD_SAs are rekeyed.

What an unauthenticated sender can make this gateway do:

    `StandBy` for any client        one reply, no longer than the request
    a ticket with a wrong cookie    one hash, no reply
    a forged ticket                 one hash, one key lookup, and a short reply
    a stolen or replayed ticket     one signature check, at most RESUMES_A_SECOND_MAX times a second
"""

import hashlib
import hmac
from collections import deque
from collections.abc import Callable

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.takeover.standing_by import Standing, StandingBy, Where
from gossipsa.core.mesh.rare_report import RareReport
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import HeardOfTicket
from gossipsa.core.model.members import Members, is_responsive
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.record import TICKET_SEQUENCE, ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.model.ticket import open_ticket, record_of
from gossipsa.core.model.ticket_datagrams import (
    COOKIE_BYTES,
    BringTicket,
    ClearMessage,
    Outcome,
    Result,
    Resume,
    StandBy,
    encode_clear,
    is_signed_resume,
    mark_of,
)
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.tickets.given_keys import GivenKeys
from gossipsa.core.timers import Timers
from gossipsa.identifiers import BootId, ClientId, Endpoint, GatewayInstance, GatewayName

RESUMES_A_SECOND_MAX = 800
"""Tickets decrypted per second: about 0.25 s of work."""

_MS = 1_000_000
_S = 1_000 * _MS
_COOKIE_KEY_BYTES = 32
_COOKIE_NS = 20 * _S
"""The length of a cookie's time slot. A cookie is valid in its own slot and the next."""
_ASKED_NS = (0, 300 * _MS, 1 * _S, 3 * _S)
"""When clients are asked for tickets after their owner's death. Later, each `StandBy` triggers a request."""
_WITH_COPIES_NS = 5 * _S
"""Extra delay for clients that have replicas. By then they have normally failed over, and report that."""
_ASKED_AT_ONCE = 256
_UNDECIDED_NS = 60 * _S
"""How long a record made from a ticket waits for the result of the liveness probes."""
_RETURNED_NS = 5 * _S
"""How long such a record waits for a restarted owner to report whether it has the client."""


class PresentedTickets:
    """Asks client agents for their tickets, and turns the tickets into records."""

    def __init__(
        self,
        *,
        me: GatewayInstance,
        peers: Members,
        given_keys: GivenKeys,
        standing_by: StandingBy,
        store: RecordStore,
        replicator: Replicator,
        coordinator: Coordinator,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._me = me
        self._mark = mark_of(me.gateway)
        self._peers = peers
        self._given_keys = given_keys
        self._standing_by = standing_by
        self._store = store
        self._replicator = replicator
        self._coordinator = coordinator
        self._outbox = outbox
        self._entropy = entropy
        self._cookie_key = b""
        """Generated on first use."""
        self._rounds: Timers[tuple[GatewayName, bool, int]] = Timers()
        """Rounds of requests, by dead gateway, whether the clients have copies, and round number."""
        self._to_ask: deque[Where] = deque()
        self._presented: dict[ClientId, int] = {}
        """Clients whose records were made from tickets, and when each record expires if unused."""
        self._refused = RareReport("ticket-refused", outbox)
        self._second = 0
        self._opened = 0
        """Tickets presented in the current second."""

    # Membership changes

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        """Ask a suspected gateway's clients that have no replicas for their tickets.

        The tickets are then here when the gateway is declared dead. A false suspicion costs each client one
        datagram.
        """
        if self._may_ask(name):
            self._ask_in(name, has_copies=False, turn=0, now_ns=now_ns)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        """Ask all clients of a dead gateway for their tickets."""
        if self._may_ask(name):
            for has_copies in (False, True):
                self._ask_in(name, has_copies=has_copies, turn=0, now_ns=now_ns)

    def _may_ask(self, name: GatewayName) -> bool:
        return self._standing_by.has_any_of(name) and self._given_keys.owner_of(mark_of(name)) is not None

    def gateway_alive(self, name: GatewayName) -> None:
        """Stop asking for the tickets of a gateway that is alive after all."""
        for has_copies in (False, True):
            for turn in range(len(_ASKED_NS)):
                self._rounds.cancel((name, has_copies, turn))

    def _ask_in(self, name: GatewayName, *, has_copies: bool, turn: int, now_ns: int) -> None:
        later_ns = _WITH_COPIES_NS if has_copies else 0
        self._rounds.set((name, has_copies, turn), now_ns + later_ns + _ASKED_NS[turn])

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._to_ask else self._rounds.next_deadline_ns()

    def tick(self, *, now_ns: int) -> None:
        """Send the next batch of due ticket requests."""
        for name, has_copies, turn in self._rounds.pop_due(now_ns):
            self._to_ask.extend(self._standing_by.of(name, with_copies=has_copies))
            if turn + 1 < len(_ASKED_NS):
                gap_ns = _ASKED_NS[turn + 1] - _ASKED_NS[turn]
                self._rounds.set((name, has_copies, turn + 1), now_ns + gap_ns)
        for _ in range(min(_ASKED_AT_ONCE, len(self._to_ask))):
            standing = self._standing_by.get(self._to_ask.popleft())
            if standing is not None and not self._is_known(standing.about):
                self._ask(standing, now_ns)

    def forget_superfluous(self, *, now_ns: int) -> None:
        """Drop records made from tickets whose owner or its IKE daemon is alive. Call once a second."""
        for client, until_ns in tuple(self._presented.items()):
            copy = self._store.peek(client)
            if copy is None or copy.sequence != TICKET_SEQUENCE:
                del self._presented[client]
            elif self._coordinator.state_of(client) is not None:
                self._presented[client] = now_ns + _UNDECIDED_NS
            elif self._is_served_by(copy.owner, copy.epoch.boot) or now_ns >= until_ns:
                self._store.drop(client, copy.epoch)
            elif self._peers.is_alive(copy.owner):
                # The owner has restarted, and will soon report whether it has the client.
                self._presented[client] = min(until_ns, now_ns + _RETURNED_NS)

    def forget_all(self, *, now_ns: int) -> None:
        """Drop all records made from tickets, because this gateway was revoked."""
        for client in self._presented:
            copy = self._store.peek(client)
            if copy is not None and copy.sequence == TICKET_SEQUENCE:
                self._coordinator.takeovers.drop_copy(client, copy.epoch, now_ns=now_ns)
        self._presented.clear()

    # Messages from client agents

    def stand_by(self, message: StandBy, event: HeardOfTicket, *, now_ns: int) -> None:
        """Handle a keepalive. Ask for the ticket at once if the owner is gone or has lost the client."""
        about = event.datagram.about
        standing = self._standing_by.hear(
            message, about, source=event.source, destination=event.destination, now_ns=now_ns
        )
        owner = self._given_keys.owner_of(message.owner)
        if owner is None or self._is_known(about):
            return
        if message.insists or not self._peers.is_alive(owner) or self._standing_by.is_stranded(standing):
            self._ask(standing, now_ns)

    def resume(self, message: Resume, event: HeardOfTicket, *, now_ns: int) -> ClientId | None:
        """Verify a presented ticket, and start the takeover. Returns the client if its record is new here."""
        about = event.datagram.about
        if not self._is_cookie(message.cookie, about, event.source, now_ns):
            return None
        if not self._is_within_rate_limit(now_ns):
            self._answer(event, message, Result.BUSY)
            return None
        opened = open_ticket(message.ticket, self._given_keys.find)
        if opened is None:
            self._answer(event, message, Result.UNKNOWN)
            return None
        owner, body = opened
        is_theirs = is_signed_resume(message, gateway=self._mark, key=body.agent_key)
        if not is_theirs or body.ike_sa.spis != about.spis:
            self._refused.count(owner.gateway, 1, now_ns=now_ns)
            self._answer(event, message, Result.UNKNOWN)
            return None
        record = record_of(body, owner=owner, remote=event.source, entropy=self._entropy)
        result, is_new = self._take(record, now_ns)
        self._answer(event, message, result)
        return record.client if is_new else None

    def _take(self, record: ClientRecord, now_ns: int) -> tuple[Result, bool]:
        """Store the record and start the takeover. Returns the result, and whether the record is new here."""
        client = record.client
        if client in self._replicator or self._coordinator.state_of(client) is not None:
            return Result.REDIRECTING, False
        known = self._store.get(client)
        newest = known if known is not None and known.version >= record.version else record
        if self._is_served_by(newest.owner, newest.epoch.boot):
            return Result.OWNER_LIVES, False
        if newest is record:
            if not record.is_sound or not self._store.has_room(record):
                return Result.UNFIT, False
            self._store.put(RecordCopy(record=record))
            self._presented[client] = now_ns + _UNDECIDED_NS
            self._outbox.report("ticket-taken", client=client, gateway=record.owner)
        if not self._coordinator.resume(newest, now_ns=now_ns):
            return Result.UNFIT, newest is record
        return Result.REDIRECTING, newest is record

    def _is_served_by(self, owner: GatewayName, boot: bytes) -> bool:
        """True if this instance of the owner is alive."""
        return is_responsive(self._peers, GatewayInstance(owner, BootId(boot)))

    def _is_known(self, about: PinholeKeepalive) -> bool:
        """True if we serve the client or have its copy, so that its ticket is not needed."""
        if self._store.of_ike_sa(about.spis) is not None:
            return True
        return self._replicator.index.with_inbound_spi(about.esp_spi) is not None

    # Cookies and answers

    def _ask(self, standing: Standing, now_ns: int) -> None:
        cookie = self._cookie(now_ns // _COOKIE_NS, standing.about, standing.source)
        self._send(
            standing.destination,
            standing.source,
            standing.about,
            BringTicket(gateway=self._mark, cookie=cookie),
        )

    def _answer(self, event: HeardOfTicket, message: Resume, result: Result) -> None:
        outcome = Outcome(cookie=message.cookie, result=result)
        self._send(event.destination, event.source, event.datagram.about, outcome)

    def _send(
        self, source: Endpoint, destination: Endpoint, about: PinholeKeepalive, message: ClearMessage
    ) -> None:
        self._outbox.do(SendIke(source=source, destination=destination, data=encode_clear(about, message)))

    def _cookie(self, slot: int, about: PinholeKeepalive, source: Endpoint) -> bytes:
        self._cookie_key = self._cookie_key or self._entropy(_COOKIE_KEY_BYTES)
        said = b"".join(
            (
                slot.to_bytes(8, "big"),
                source.port.to_bytes(2, "big"),
                about.spis.initiator,
                about.spis.responder,
                source.address.packed,
            )
        )
        return hashlib.blake2b(said, key=self._cookie_key, digest_size=COOKIE_BYTES).digest()

    def _is_cookie(self, cookie: bytes, about: PinholeKeepalive, source: Endpoint, now_ns: int) -> bool:
        slot = now_ns // _COOKIE_NS
        return any(
            hmac.compare_digest(cookie, self._cookie(each, about, source))
            for each in (slot, slot - 1)
            if each >= 0
        )

    def _is_within_rate_limit(self, now_ns: int) -> bool:
        second = now_ns // _S
        if second != self._second:
            self._second, self._opened = second, 0
        self._opened += 1
        return self._opened <= RESUMES_A_SECOND_MAX
