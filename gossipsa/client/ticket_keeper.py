"""Fetches tickets from the gateway that serves a connection, and brings them to another when it is dead.

No IO.

A ticket is what another gateway needs to go on with the connection, sealed for those that may. It is kept in
memory, and it is of use to this helper alone: who brings it signs with a key that was made when the helper
began.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import lru_cache

import msgspec

from gossipsa.client.connection import Connection
from gossipsa.client.datagram import RETRY_NS, AgentDatagram
from gossipsa.client.pinhole_keeper import may_be_gateway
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
_FETCH_INTERVAL_NS = 60 * _S
_FETCH_AGAIN_NS = 1 * _S
"""After no answer. After one without a ticket it is twice as long, and again after the next."""
_SILENT_AFTER = 3
"""Questions without an answer: that gateway is gone, or has an older release."""
_REFUSED_AT_FIRST = 2
"""Answers without a ticket that are nothing to speak of."""
_TRY_NS = 3 * _S
"""So long one gateway may take to say what becomes of a ticket: it is slow while it takes many clients over,
and another one would come between it and them."""
_AGAIN_NS = 1 * _S
"""The ticket is brought to one gateway once in this time, and only if that asks again."""
_CALL_NS = 5 * _S
"""One that took the ticket, and has not called by then, is asked whether it is still at it."""
_CALL_MAX_NS = 20 * _S
"""Then others are tried: perhaps it does not reach this computer."""
_REFUSED_NS = 60 * _S
"""So long a gateway is not tried again that has no use for the ticket."""


class TicketStatus(StrEnum):
    """Of one connection."""

    NONE = "none"
    KEPT = "kept"
    BROUGHT = "brought"
    """Its gateway does not answer, and another one has the ticket now."""


class TicketView(msgspec.Struct, frozen=True):
    """What a user may know."""

    status: TicketStatus = TicketStatus.NONE
    at: IpAddress | None = None
    """The gateway to which the ticket was brought."""
    reason: str = ""
    """Why there is none."""


class _Trial(msgspec.Struct, frozen=True):
    """A gateway to which the ticket was brought."""

    gateway: Endpoint
    asked: BringTicket
    until_ns: int
    """Then it is asked again, or another one."""
    taken_ns: int | None = None
    """When it first said that it will call."""
    is_answered: bool = False
    """It has said so since it was last asked."""


class _Kept:
    """What is known of one connection."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.key: Secret | None = None
        """Shared with the gateway that serves it."""
        self.has_asked_for_key = False
        self.no_key = ""
        """Why it has none."""
        self.fetch_ns = 0
        self.fetched = b""
        """The last question."""
        self.fetched_ns = 0
        self.unanswered = 0
        """Questions since the last answer."""
        self.refused = 0
        """Answers without a ticket, one after the other."""
        self.issued: Issued | None = None
        """The last answer; with the ticket, however long ago that came."""
        self.until_ns = 0
        """So long the ticket holds."""
        self.asking: dict[Endpoint, BringTicket] = {}
        """Gateways that want the ticket, the first one first."""
        self.not_before_ns: dict[Endpoint, int] = {}
        """When gateways may be tried again."""
        self.trial: _Trial | None = None

    @property
    def has_ticket(self) -> bool:
        return self.issued is not None and bool(self.issued.ticket)

    def forget_ticket(self) -> None:
        self.issued = None
        self.forget_trials()

    def forget_trials(self) -> None:
        self.asking = {}
        self.not_before_ns = {}
        self.trial = None


class TicketKeeper:
    """The tickets of all connections.

    Args:
        key: made anew at each start.
        entropy: for nonces.
    """

    def __init__(self, *, key: SigningKey, entropy: Callable[[int], bytes]) -> None:
        self._key = key
        self._entropy = entropy
        self._kept: dict[IkeSpis, _Kept] = {}

    def see(self, connections: Iterable[Connection]) -> None:
        """These are all connections that there are now."""
        now = {connection.knock.spis: connection for connection in connections}
        before, self._kept = self._kept, {}
        for spis, connection in now.items():
            # After a rekey of the IKE_SA the ticket is of no use: it names the SA that was.
            kept = before.get(spis) or _Kept(connection)
            known, kept.connection = kept.connection, connection
            if known.gateway != connection.gateway:
                # It was taken over. Its new gateway is about to rekey it, and has tickets of its own.
                kept.forget_ticket()
            if (known.gateway, known.knock) != (connection.gateway, connection.knock):
                kept.key, kept.has_asked_for_key = None, False
            if known != connection:
                kept.fetch_ns = kept.unanswered = kept.refused = 0
            if known.local != connection.local:
                kept.forget_trials()
            self._kept[spis] = kept

    def without_key(self) -> Iterator[Connection]:
        """Those whose keys have to be looked up: say what came of it by `take_key`."""
        for kept in self._kept.values():
            if not kept.has_asked_for_key:
                kept.has_asked_for_key = True
                yield kept.connection

    def take_key(self, connection: Connection, key: Secret | None, *, reason: str = "") -> None:
        """The key between a client and its gateway, or why there is none."""
        kept = self._kept.get(connection.knock.spis)
        if kept is not None and kept.connection == connection:
            kept.key, kept.no_key = key, reason
            # Without a reason it was rekeyed just now.
            kept.has_asked_for_key = key is not None or bool(reason)

    def hear(self, source: Endpoint, data: bytes, *, now_ns: int) -> bool:
        """True if that was for us. What nobody asked for is nothing."""
        datagram = peek_datagram(data)
        kept = self._kept.get(datagram.about.spis) if datagram is not None else None
        if datagram is None or kept is None or datagram.is_from_client:
            return False
        if datagram.kind is Issued:
            return self._take_ticket(kept, source, datagram, now_ns)
        if datagram.kind is Outdated:
            return _take_hint(kept, source, datagram)
        match open_clear(datagram):
            case BringTicket() as asked if _is_place(kept, source, asked.gateway):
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
        """What is to be sent now."""
        for kept in self._kept.values():
            if kept.has_ticket and now_ns >= kept.until_ns:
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
                yield AgentDatagram(connection.local, trial.gateway, encode_clear(connection.knock, resume))

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """There was no way to send this: it says nothing about the gateway."""
        for kept in self._kept.values():
            if kept.fetched == unsent.data:
                kept.unanswered -= 1
                kept.fetch_ns = now_ns + RETRY_NS

    def next_deadline_ns(self) -> int | None:
        """When something is to be done next."""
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

    def knocks(self, connection: Connection) -> Mapping[IpAddress, bytes]:
        """With what to knock at gateways where the ticket can be used, the nearest first."""
        kept = self._kept.get(connection.knock.spis)
        if kept is None or kept.issued is None or not kept.issued.ticket:
            return {}
        issued = kept.issued
        insists = kept.unanswered > _SILENT_AFTER
        stand_by = StandBy(owner=issued.owner, has_copies=issued.has_copies, insists=insists)
        data = _encoded(connection.knock, stand_by)
        return {place.address: data for place in issued.places}

    def view(self, connection: Connection) -> TicketView:
        """How it stands with the ticket of a connection."""
        kept = self._kept.get(connection.knock.spis)
        if kept is None:
            return TicketView()
        if kept.trial is not None and kept.trial.taken_ns is not None and kept.unanswered > 1:
            return TicketView(TicketStatus.BROUGHT, at=kept.trial.gateway.address)
        if kept.has_ticket:
            return TicketView(TicketStatus.KEPT)
        # Gateways give each other keys when the first client asks.
        reason = kept.issued.reason if kept.issued is not None and kept.refused > _REFUSED_AT_FIRST else ""
        return TicketView(reason=kept.no_key or reason)

    def _fetch(self, kept: _Kept, key: Secret, now_ns: int) -> AgentDatagram:
        kept.unanswered += 1
        kept.fetched_ns = now_ns
        is_soon = kept.unanswered <= _SILENT_AFTER
        kept.fetch_ns = now_ns + (_FETCH_AGAIN_NS if is_soon else _FETCH_INTERVAL_NS)
        edition = kept.issued.edition if kept.issued is not None else b""
        fetch = FetchTicket(key=self._key.public, edition=edition)
        connection = kept.connection
        kept.fetched = seal(connection.knock, fetch, key=key, nonce=self._entropy(NONCE_BYTES))
        return AgentDatagram(connection.local, connection.gateway, kept.fetched)

    def _take_ticket(self, kept: _Kept, source: Endpoint, datagram: TicketDatagram, now_ns: int) -> bool:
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
        kept.issued = issued
        kept.until_ns = now_ns + issued.lifetime_s * _S
        # Its gateway lives.
        kept.forget_trials()
        kept.refused = 0 if issued.ticket else kept.refused + 1
        kept.fetch_ns = now_ns + min(_FETCH_AGAIN_NS << min(kept.refused, 6), _FETCH_INTERVAL_NS)
        if issued.ticket:
            kept.fetch_ns = now_ns + _FETCH_INTERVAL_NS
        return True


_encoded = lru_cache(maxsize=4096)(encode_clear)
"""The same is said again and again."""


def _take_hint(kept: _Kept, source: Endpoint, datagram: TicketDatagram) -> bool:
    """Its gateway has a better ticket. Who repeats that has it asked once a second."""
    if kept.key is None or source != kept.connection.gateway or open_sealed(datagram, key=kept.key) is None:
        return False
    kept.fetch_ns = min(kept.fetch_ns, kept.fetched_ns + _FETCH_AGAIN_NS)
    return True


def _is_place(kept: _Kept, source: Endpoint, mark: bytes) -> bool:
    """True if a gateway may ask for the ticket."""
    return (
        kept.issued is not None
        and kept.has_ticket
        and source.port == kept.connection.gateway.port
        and any((place.address, place.mark) == (source.address, mark) for place in kept.issued.places)
    )


def _next_trial(kept: _Kept, now_ns: int) -> _Trial | None:
    """The gateway to which the ticket is brought now."""
    trial = kept.trial
    if not kept.has_ticket:
        return None
    if trial is not None and now_ns < trial.until_ns:
        asked = kept.asking.get(trial.gateway)
        if asked is None or trial.taken_ns is not None or now_ns < kept.not_before_ns.get(trial.gateway, 0):
            return None
        # The ticket was lost on its way.
        return msgspec.structs.replace(trial, asked=asked)
    until_ns = now_ns + _TRY_NS
    if trial is not None and trial.is_answered and trial.taken_ns is not None:
        if now_ns < trial.taken_ns + _CALL_MAX_NS:
            # Others would come between it and the client. If it died meanwhile, it says nothing.
            return msgspec.structs.replace(trial, until_ns=until_ns, is_answered=False)
        kept.trial = None
        kept.not_before_ns[trial.gateway] = now_ns + _REFUSED_NS
    for gateway, asked in kept.asking.items():
        if now_ns >= kept.not_before_ns.get(gateway, 0):
            return _Trial(gateway, asked, until_ns)
    return None


def _take_outcome(kept: _Kept, trial: _Trial, result: int, now_ns: int) -> None:
    if result == Result.CALLING:
        taken_ns = now_ns if trial.taken_ns is None else trial.taken_ns
        kept.trial = msgspec.structs.replace(
            trial, until_ns=now_ns + _CALL_NS, taken_ns=taken_ns, is_answered=True
        )
        # Others ask as soon as they suspect its gateway: that may answer, and then nothing was.
        if not kept.unanswered:
            kept.fetch_ns = now_ns
        return
    kept.trial = None
    if result == Result.BUSY:
        kept.asking.setdefault(trial.gateway, trial.asked)
    elif result != Result.BAD_COOKIE:
        kept.not_before_ns[trial.gateway] = now_ns + _REFUSED_NS
