"""Queries a daemon for the web page. All browsers share each answer, for at least a second."""

import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import msgspec

from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.times import now_s
from gossipsa.cli.inspect.client_account import headline, particulars, prospects
from gossipsa.cli.inspect.event_stream import EventStream
from gossipsa.cli.inspect.events import phrase
from gossipsa.cli.inspect.found_client import put_together
from gossipsa.cli.web.client_total import ClientTotal
from gossipsa.cli.web.films import Film, make_films
from gossipsa.cli.web.history import History, Sample, sample_of
from gossipsa.cli.web.moves import Moves
from gossipsa.cli.web.outlook import Outlook, look_out
from gossipsa.cli.web.routine import is_routine
from gossipsa.daemon.admin.admin_client import DaemonRefusedError
from gossipsa.daemon.events.event_catalogue import level_of
from gossipsa.daemon.events.event_details import detail_in_words
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus, GatewayStatus, TakeoverAccount, Unserved

type Ask = Callable[..., dict[str, Any]]
"""Sends an admin request, given its name and arguments, and returns the answer. Raises GossipsaError."""

_INTERVAL_S = 1.0
_OLD_S = 30.0
"""A takeover that is older than this rarely changes, so it is queried less often."""
_EVENTS_KEPT = 500
_LEVELS = {10: "info", 20: "info", 30: "warning", 40: "problem"}


class PageEvent(msgspec.Struct, frozen=True, kw_only=True):
    """One line of the list of events."""

    number: int
    time: float
    """Unix seconds."""
    level: str
    own: str
    """The gateway that reported the event."""
    event: str
    text: str
    client: str = ""
    """The client's identity, or else the start of its ID."""
    takeover: str = ""
    gateway: str = ""
    """The other gateway that the event is about."""
    routine: bool = False
    """True for protocol details, which the page hides by default."""


class ClientRow(msgspec.Struct, frozen=True, array_like=True):
    """One client in the list."""

    client: str
    identity: str
    addresses: str
    remote: str
    owner: str
    copies: str
    """The client's replicas."""
    trouble: str
    """Why the client is unprotected; empty if it is protected, or if that is not known here."""
    protected: bool | None = None
    """None for a client of another gateway: only the owner knows."""


class _Kept[T]:
    """Caches an answer for an interval."""

    def __init__(self, find: Callable[[], T], interval_s: float = _INTERVAL_S) -> None:
        self._find = find
        self._interval_s = interval_s
        self._lock = threading.Lock()
        self._due_s = 0.0
        self._found: T | None = None

    def expire(self) -> None:
        """Make the next `get` fetch a new answer."""
        self._due_s = 0.0

    def get(self) -> T:
        with self._lock:
            begun_s = time.monotonic()
            if self._found is None or begun_s >= self._due_s:
                self._found = self._find()
                # A slow query must not keep the daemon busy for more than half of the time.
                ended_s = time.monotonic()
                self._due_s = max(begun_s + self._interval_s, ended_s + (ended_s - begun_s))
            return self._found


class MeshWatch:
    """The page's data. Thread-safe. Queries raise GossipsaError if the daemon does not answer."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._outlook = _Kept(self._look_out_and_record)
        self._history = History()
        self._films = _Kept(self._make_films, interval_s=_OLD_S)
        self._seen: frozenset[tuple[str, str, str]] = frozenset()
        """Each gateway's view of each other gateway: observer, member and state."""
        self._filmed = 0.0
        """When the latest takeover began."""
        self._clients = _Kept(self._list_clients, interval_s=5.0)
        self._stream = EventStream(partial(ask, "events"))
        self._events: deque[PageEvent] = deque(maxlen=_EVENTS_KEPT)
        self._news = _Kept(self._hear_news)
        self._number = 0
        self._moves = Moves()
        self._total = ClientTotal()

    def outlook(self) -> Outlook:
        """The health summary and the gateways."""
        return self._outlook.get()

    def history(self, after: float = 0.0) -> list[Sample]:
        """The samples since a Unix time, oldest first. Each fresh `outlook` can add one."""
        return self._history.since(after)

    def films(self) -> tuple[Film, ...]:
        """The recent takeovers, oldest first."""
        return self._films.get()

    def clients(self) -> tuple[ClientRow, ...]:
        """The clients that the queried gateway serves, or has copies of."""
        return self._clients.get()

    def events(self, after: int) -> list[PageEvent]:
        """The events with a number above `after`, oldest first."""
        self._news.get()
        return [event for event in tuple(self._events) if event.number > after]

    def explain(self, text: str) -> dict[str, Any]:
        """What all gateways know about the clients with this identity, ID or address."""
        answers = msgspec.convert(self._ask("explain", about=text), MeshAnswers)
        clients = [
            {
                "headline": plain(headline(client)),
                "particulars": [
                    (label, plain(each)) for label, each in particulars(client, with_values=False)
                ],
                "prospects": [(plain(each.text), each.is_warning) for each in prospects(client)],
                "history": [
                    (
                        each.time,
                        each.own,
                        plain(phrase(each.event, each.gateway)),
                        plain(detail_in_words(each.event, each.detail)),
                    )
                    for each in client.history
                ],
            }
            for client in put_together(answers)
        ]
        return {"clients": clients, "asked": [*answers.answers], "silent": [*answers.silent]}

    def _look_out_and_record(self) -> Outlook:
        try:
            outlook = self._look_out()
        except GossipsaError:
            self._history.add(sample_of(None, now=now_s()))
            raise
        self._history.add(sample_of(outlook, now=now_s()))
        return outlook

    def _look_out(self) -> Outlook:
        answers = msgspec.convert(self._ask("members"), MeshAnswers)
        unserved = self._ask("unserved")["answers"].values()
        statuses = [msgspec.convert(answer, GatewayStatus) for answer in answers.answers.values()]
        seen = frozenset((each.name, other.name, other.state) for each in statuses for other in each.members)
        if seen != self._seen or now_s() - self._filmed < _OLD_S:
            self._seen = seen
            self._films.expire()
        with suppress(DaemonRefusedError):
            self._news.get()
        reports = [msgspec.convert(answer, Unserved) for answer in unserved]
        return look_out(
            statuses,
            silent=answers.silent,
            unserved=reports,
            films=self.films(),
            not_asked=answers.not_asked,
            moves=self._moves.results(),
            total=self._total.update(statuses, reports, now_s=time.monotonic()),
        )

    def _make_films(self) -> tuple[Film, ...]:
        try:
            answers = self._ask("takeovers")["answers"].values()
        except DaemonRefusedError:
            return ()
        accounts = (account for answer in answers for account in answer["takeovers"])
        films = make_films(
            [msgspec.convert(account, TakeoverAccount) for account in accounts],
            gateways=len(answers),
            now=now_s(),
        )
        self._filmed = films[-1].begins if films else 0.0
        return films

    def _hear_news(self) -> bool:
        """Fetch new events. Routine events about single clients are skipped, as there may be thousands."""
        news, _ = self._stream.more()
        for unix_s, event in news:
            self._moves.note(unix_s, event)
            level = _LEVELS.get(level_of(event.event), "info")
            if event.client and level == "info":
                continue
            self._number += 1
            text = phrase(event.event, event.gateway)
            detail = detail_in_words(event.event, event.detail)
            self._events.append(
                PageEvent(
                    number=self._number,
                    time=round(unix_s, 3),
                    level=level,
                    own=event.own,
                    event=event.event,
                    text=plain(f"{text} ({detail})" if detail else text),
                    client=plain(event.identity or event.client[:12]),
                    takeover=event.takeover,
                    gateway=event.gateway,
                    routine=is_routine(event, level),
                )
            )
        return True

    def _list_clients(self) -> tuple[ClientRow, ...]:
        clients = msgspec.convert(self._ask("status")["clients"], tuple[ClientStatus, ...])
        return tuple(
            ClientRow(
                client.client,
                plain(client.identity),
                ", ".join(client.virtual_addresses),
                client.remote,
                client.owner,
                ", ".join(client.replicas),
                _trouble(client),
                False if client.nat == "closed" else client.movable,
            )
            for client in clients
        )


def _trouble(client: ClientStatus) -> str:
    if client.movable is False:
        return plain("; ".join(client.refusals.values()) or client.unprotected_because)
    return "its NAT may block the redirect" if client.nat == "closed" else ""
