"""Fetches tickets from a connection's gateway, and presents them to a standby when that gateway fails.

A ticket holds the state needed to continue the connection, encrypted for the gateways that may take it over.
It is kept only in memory. A stolen ticket is useless, because presenting it requires a signature from the key
that this agent generated at startup.

This module does no IO.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import lru_cache

import msgspec

from gossipsa.agent.connection import Connection
from gossipsa.agent.datagram import RETRY_NS, AgentDatagram
from gossipsa.agent.pinhole_keeper import KEEPALIVE_INTERVAL_NS, may_be_gateway
from gossipsa.core.model.ticket_datagrams import (
    NONCE_BYTES,
    BringTicket,
    FetchTicket,
    Issued,
    Outcome,
    Outdated,
    Result,
    StandBy,
    TicketDatagram,
    encode_clear,
    open_clear,
    open_sealed,
    peek_datagram,
    seal,
    sign_resume,
)
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.wire.signing import SigningKey

_S = 1_000_000_000
_FETCH_INTERVAL_NS = KEEPALIVE_INTERVAL_NS
"""The interval while there is a ticket. Only a fetch shows that an owner has rebooted and lost the client.
It is that of the keepalives, so that a laptop's radio wakes once for both.
"""
_WITHOUT_TICKET_NS = 60 * _S
"""The longest interval while the gateway issues no ticket."""
_FETCH_AGAIN_NS = 1 * _S
"""Retry interval after an unanswered fetch. It doubles with each response that contains no ticket."""
_SILENT_AFTER = 3
"""After this many unanswered fetches, the gateway is assumed to be down."""
_ABANDONED_AFTER = 10
"""A former owner's ticket is dropped after this many unanswered fetches, which take about two minutes."""
_REFUSED_AT_FIRST = 2
"""This many responses without a ticket are normal at first, and are not reported."""
_TRY_NS = 3 * _S
"""How long a gateway may take to respond to a presented ticket. It is slow during a large takeover, and
trying a second gateway would make the two compete.
"""
_AGAIN_NS = 1 * _S
"""Minimum interval for presenting the ticket to the same gateway, which must also have asked again."""
_REDIRECT_WAIT_NS = 5 * _S
"""If a gateway has accepted the ticket but sent no redirect within this time, it is asked again."""
_REDIRECT_WAIT_MAX_NS = 20 * _S
"""After this time without a redirect, other gateways are tried. The first may be unable to reach the
client."""
_REFUSED_NS = 60 * _S
"""How long to avoid a gateway that could not use the ticket."""


class TicketStatus(StrEnum):
    """The state of a connection's ticket."""

    NONE = "none"
    KEPT = "kept"
    BROUGHT = "brought"
    """The connection's gateway does not answer, and another gateway has accepted the ticket."""


class TicketView(msgspec.Struct, frozen=True):
    """The ticket information shown to the user."""

    status: TicketStatus = TicketStatus.NONE
    at: IpAddress | None = None
    """The gateway that accepted the ticket."""
    reason: str = ""
    """Why there is no ticket."""


class _Trial(msgspec.Struct, frozen=True):
    """An attempt to resume the connection at one gateway, by presenting the ticket."""

    gateway: Endpoint
    asked: BringTicket
    until_ns: int
    """When to ask this gateway again, or try another."""
    taken_ns: int | None = None
    """When the gateway first accepted the ticket and promised a redirect."""
    is_answered: bool = False
    """True if the gateway has accepted the ticket since it was last presented."""


class _TicketState:
    """The ticket state of one connection."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.key: Secret | None = None
        """The channel key shared with the serving gateway."""
        self.has_asked_for_key = False
        self.no_key = ""
        """Why the channel key is unavailable."""
        self.fetch_ns = 0
        self.fetched = b""
        """The last fetch request, as sent."""
        self.fetched_ns = 0
        self.unanswered = 0
        """Fetch requests since the last response."""
        self.refused = 0
        """Consecutive responses without a ticket."""
        self.issued: Issued | None = None
        """The last response. If it only confirmed the edition, the earlier ticket is carried over."""
        self.has_moved = False
        """True if the ticket was issued by a former owner."""
        self.until_ns = 0
        """When the ticket expires."""
        self.asking: dict[Endpoint, BringTicket] = {}
        """Gateways that have requested the ticket, in order of arrival."""
        self.not_before_ns: dict[Endpoint, int] = {}
        """The earliest time at which each gateway may be tried again."""
        self.could_not_open: set[Endpoint] = set()
        """Gateways that have failed to open the ticket. Each gets it once more, in case it was damaged."""
        self.trial: _Trial | None = None

    @property
    def has_ticket(self) -> bool:
        return self.issued is not None and bool(self.issued.ticket)

    @property
    def is_owner_silent(self) -> bool:
        return self.unanswered > _SILENT_AFTER

    @property
    def may_present(self) -> bool:
        """True if standbys that ask get the ticket.

        After a move, they keep asking because the former owner is dead, and would compete with the new one.
        """
        return self.has_ticket and (self.is_owner_silent or not self.has_moved)

    def is_expired(self, now_ns: int) -> bool:
        return now_ns >= self.until_ns or (self.has_moved and self.unanswered > _ABANDONED_AFTER)

    def forget_ticket(self) -> None:
        self.issued, self.has_moved = None, False
        self.forget_trials()

    def forget_trials(self) -> None:
        self.asking = {}
        self.not_before_ns = {}
        self.could_not_open = set()
        self.trial = None


class TicketKeeper:
    """Manages the tickets of all connections.

    Args:
        key: the agent's signing key, generated at each start.
        entropy: source of nonces.
    """

    def __init__(self, *, key: SigningKey, entropy: Callable[[int], bytes]) -> None:
        self._key = key
        self._entropy = entropy
        self._kept: dict[IkeSpis, _TicketState] = {}

    def see(self, connections: Iterable[Connection]) -> None:
        """Replace the set of current connections."""
        now = {connection.keepalive.spis: connection for connection in connections}
        before, self._kept = self._kept, {}
        for spis, connection in now.items():
            # A ticket names its IKE_SA, so a rekeyed IKE_SA starts without one.
            kept = before.get(spis) or _TicketState(connection)
            known, kept.connection = kept.connection, connection
            if known.gateway != connection.gateway:
                # The client has moved. Its ticket is still needed if the new owner fails before issuing one.
                kept.has_moved = kept.has_ticket
                kept.forget_trials()
            if (known.gateway, known.keepalive) != (connection.gateway, connection.keepalive):
                kept.key, kept.has_asked_for_key = None, False
            if known != connection:
                kept.fetch_ns = kept.unanswered = kept.refused = 0
            if known.local != connection.local:
                kept.forget_trials()
            self._kept[spis] = kept

    def without_key(self) -> Iterator[Connection]:
        """Yield the connections that need a channel key. Pass each lookup's result to `take_key`."""
        for kept in self._kept.values():
            if not kept.has_asked_for_key:
                kept.has_asked_for_key = True
                yield kept.connection

    def take_key(self, connection: Connection, key: Secret | None, *, reason: str = "") -> None:
        """Store a connection's channel key, or the reason why it is unavailable."""
        kept = self._kept.get(connection.keepalive.spis)
        if kept is not None and kept.connection == connection:
            kept.key, kept.no_key = key, reason
            # No key and no reason means that the SA was just rekeyed, so look it up again.
            kept.has_asked_for_key = key is not None or bool(reason)

    def hear(self, source: Endpoint, data: bytes, *, now_ns: int) -> bool:
        """Process a ticket message. Return False if the packet is unrelated or unsolicited."""
        datagram = peek_datagram(data)
        kept = self._kept.get(datagram.about.spis) if datagram is not None else None
        if datagram is None or kept is None or datagram.is_from_client:
            return False
        if datagram.kind is Issued:
            return self._take_ticket(kept, source, datagram, now_ns)
        if datagram.kind is Outdated:
            return _take_hint(kept, source, datagram)
        match open_clear(datagram):
            case BringTicket() as asked if _may_request_ticket(kept, source, asked.gateway):
                kept.asking[source] = asked
                return True
            case Outcome() as outcome if kept.trial is not None and (
                kept.trial.gateway,
                kept.trial.asked.cookie,
            ) == (source, outcome.cookie):
                _take_outcome(kept, kept.trial, outcome.result, now_ns)
                return True
        return False

    def take_due(self, now_ns: int) -> Iterator[AgentDatagram]:
        """Yield the fetch requests and ticket presentations that are due."""
        for kept in self._kept.values():
            if kept.has_ticket and kept.is_expired(now_ns):
                kept.forget_ticket()
            if kept.key is not None and now_ns >= kept.fetch_ns:
                yield self._fetch(kept, kept.key, now_ns)
            trial = _next_trial(kept, now_ns)
            if trial is not None and kept.issued is not None:
                kept.trial = trial
                kept.asking.pop(trial.gateway, None)
                kept.not_before_ns[trial.gateway] = now_ns + _AGAIN_NS
                resume = sign_resume(self._key, asked=trial.asked, ticket=kept.issued.ticket)
                connection = kept.connection
                yield AgentDatagram(
                    connection.local, trial.gateway, encode_clear(connection.keepalive, resume)
                )

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """Reschedule a fetch that could not be sent. It does not count as unanswered."""
        for kept in self._kept.values():
            if kept.fetched == unsent.data:
                kept.unanswered -= 1
                kept.fetch_ns = now_ns + RETRY_NS

    def next_deadline_ns(self) -> int | None:
        """Return when `take_due` must be called next."""
        deadlines = []
        for kept in self._kept.values():
            if kept.key is not None:
                deadlines.append(kept.fetch_ns)
            trial = kept.trial
            if trial is not None and trial.is_answered:
                deadlines.append(trial.until_ns)
            elif kept.asking:
                begin_ns = trial.until_ns if trial is not None else 0
                deadlines.append(
                    max(begin_ns, min(kept.not_before_ns.get(gateway, 0) for gateway in kept.asking))
                )
                if trial is not None and trial.gateway in kept.asking:
                    deadlines.append(kept.not_before_ns.get(trial.gateway, 0))
        return min(deadlines, default=None)

    def keepalives(self, connection: Connection) -> Mapping[IpAddress, bytes]:
        """Return the pinhole keepalive for each gateway that can use the ticket, nearest first."""
        kept = self._kept.get(connection.keepalive.spis)
        if kept is None or kept.issued is None or not kept.issued.ticket:
            return {}
        issued = kept.issued
        stand_by = StandBy(owner=issued.owner, has_copies=issued.has_copies, insists=kept.is_owner_silent)
        data = _encoded(connection.keepalive, stand_by)
        return {place.address: data for place in issued.places}

    def view(self, connection: Connection) -> TicketView:
        """Return the status of a connection's ticket."""
        kept = self._kept.get(connection.keepalive.spis)
        if kept is None:
            return TicketView()
        if kept.trial is not None and kept.trial.taken_ns is not None and kept.unanswered > 1:
            return TicketView(TicketStatus.BROUGHT, at=kept.trial.gateway.address)
        if kept.has_ticket and not kept.has_moved:
            return TicketView(TicketStatus.KEPT)
        # The first fetches can fail, because gateways exchange ticket keys only when a client first asks.
        reason = kept.issued.reason if kept.issued is not None and kept.refused > _REFUSED_AT_FIRST else ""
        return TicketView(reason=kept.no_key or reason)

    def _fetch(self, kept: _TicketState, key: Secret, now_ns: int) -> AgentDatagram:
        kept.unanswered += 1
        kept.fetched_ns = now_ns
        interval_ns = _FETCH_INTERVAL_NS if kept.has_ticket else _WITHOUT_TICKET_NS
        kept.fetch_ns = now_ns + (interval_ns if kept.is_owner_silent else _FETCH_AGAIN_NS)
        edition = kept.issued.edition if kept.issued is not None else b""
        fetch = FetchTicket(key=self._key.public, edition=edition)
        connection = kept.connection
        kept.fetched = seal(connection.keepalive, fetch, key=key, nonce=self._entropy(NONCE_BYTES))
        return AgentDatagram(connection.local, connection.gateway, kept.fetched)

    def _take_ticket(
        self, kept: _TicketState, source: Endpoint, datagram: TicketDatagram, now_ns: int
    ) -> bool:
        if not kept.unanswered or kept.key is None or source != kept.connection.gateway:
            return False
        issued = open_sealed(datagram, key=kept.key)
        if not isinstance(issued, Issued):
            return False
        kept.unanswered = 0
        places = tuple(place for place in issued.places if may_be_gateway(place.address))
        issued = msgspec.structs.replace(issued, places=places)
        before = kept.issued
        if before is not None and before.ticket and issued.edition == before.edition and not issued.ticket:
            issued = msgspec.structs.replace(issued, ticket=before.ticket)
        # A gateway whose gossipsa has just restarted lacks ticket keys, and the old ticket is still valid.
        if issued.ticket or not kept.has_ticket or kept.refused >= _REFUSED_AT_FIRST:
            kept.issued, kept.has_moved = issued, False
            kept.until_ns = now_ns + issued.lifetime_s * _S
        # The serving gateway is alive, so stop trying others.
        kept.forget_trials()
        kept.refused = 0 if issued.ticket else kept.refused + 1
        kept.fetch_ns = now_ns + min(_FETCH_AGAIN_NS << min(kept.refused, 6), _WITHOUT_TICKET_NS)
        if issued.ticket:
            # Counted from the request, or fetches would drift away from the keepalives.
            kept.fetch_ns = kept.fetched_ns + _FETCH_INTERVAL_NS
        return True


_encoded = lru_cache(maxsize=4096)(encode_clear)
"""Cached, because the same keepalives are sent repeatedly."""


def _take_hint(kept: _TicketState, source: Endpoint, datagram: TicketDatagram) -> bool:
    """Fetch early because the gateway has a newer ticket. Replayed hints cause at most one fetch a second."""
    if kept.key is None or source != kept.connection.gateway or open_sealed(datagram, key=kept.key) is None:
        return False
    kept.fetch_ns = min(kept.fetch_ns, kept.fetched_ns + _FETCH_AGAIN_NS)
    return True


def _may_request_ticket(kept: _TicketState, source: Endpoint, mark: bytes) -> bool:
    """Return True if the sender is one of the gateways that may request the ticket."""
    return (
        kept.issued is not None
        and kept.may_present
        and source.port == kept.connection.gateway.port
        and any((place.address, place.mark) == (source.address, mark) for place in kept.issued.places)
    )


def _next_trial(kept: _TicketState, now_ns: int) -> _Trial | None:
    """Return the attempt for which the ticket must be sent now, if any."""
    trial = kept.trial
    if not kept.has_ticket:
        return None
    if trial is not None and now_ns < trial.until_ns:
        asked = kept.asking.get(trial.gateway)
        if asked is None or trial.taken_ns is not None or now_ns < kept.not_before_ns.get(trial.gateway, 0):
            return None
        # The gateway has asked again, so the ticket was lost in transit.
        return msgspec.structs.replace(trial, asked=asked)
    until_ns = now_ns + _TRY_NS
    if trial is not None and trial.is_answered and trial.taken_ns is not None:
        if now_ns < trial.taken_ns + _REDIRECT_WAIT_MAX_NS:
            # Ask the same gateway again, since another would compete with it. If it has died, this times out.
            return msgspec.structs.replace(trial, until_ns=until_ns, is_answered=False)
        kept.trial = None
        kept.not_before_ns[trial.gateway] = now_ns + _REFUSED_NS
    for gateway, asked in kept.asking.items():
        if now_ns >= kept.not_before_ns.get(gateway, 0):
            return _Trial(gateway, asked, until_ns)
    return None


def _take_outcome(kept: _TicketState, trial: _Trial, result: int, now_ns: int) -> None:
    if result == Result.REDIRECTING:
        taken_ns = now_ns if trial.taken_ns is None else trial.taken_ns
        kept.trial = msgspec.structs.replace(
            trial, until_ns=now_ns + _REDIRECT_WAIT_NS, taken_ns=taken_ns, is_answered=True
        )
        # Standbys ask as soon as they suspect the owner. Probe the owner in case it is a false alarm.
        if not kept.unanswered:
            kept.fetch_ns = now_ns
        return
    kept.trial = None
    if result == Result.UNKNOWN and trial.gateway not in kept.could_not_open:
        kept.could_not_open.add(trial.gateway)
        kept.asking.setdefault(trial.gateway, trial.asked)
    elif result == Result.BUSY:
        kept.asking.setdefault(trial.gateway, trial.asked)
    elif result not in (Result.BAD_COOKIE, Result.OWNER_LIVES):
        kept.not_before_ns[trial.gateway] = now_ns + _REFUSED_NS
