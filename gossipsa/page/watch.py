"""Asks a gateway while somebody looks: each question once for all browsers, at most once a second."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, TypeVar

import msgspec

from gossipsa.cli.client_account import headline, particulars, prospects
from gossipsa.cli.event_phrases import phrase
from gossipsa.cli.event_stream import EventStream
from gossipsa.cli.found_client import put_together
from gossipsa.cli.mesh_answers import MeshAnswers
from gossipsa.cli.times import now_s
from gossipsa.daemon.admin_client import DaemonRefusedError
from gossipsa.daemon.event_levels import level_of
from gossipsa.page.films import Film, make_films
from gossipsa.page.outlook import Outlook, look_out
from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus, GatewayStatus, TakeoverAccount, Unserved

T = TypeVar("T")
Ask = Callable[..., dict[str, Any]]
"""Asks a daemon for something by its name, with arguments, as over the admin socket. Raises GossipsaError."""

_INTERVAL_S = 1.0
_OLD_S = 30.0
"""A takeover that began earlier changes little."""
_EVENTS_KEPT = 500
_LEVELS = {10: "info", 20: "info", 30: "warning", 40: "problem"}


class PageEvent(msgspec.Struct, frozen=True, kw_only=True):
    """One line of the list of events."""

    number: int
    time: float
    """Unix seconds."""
    level: str
    own: str
    """Who reported it."""
    event: str
    text: str
    client: str = ""
    """Its identity, or the beginning of its id."""
    takeover: str = ""


class ClientRow(msgspec.Struct, frozen=True, array_like=True):
    """One client in the list."""

    client: str
    identity: str
    addresses: str
    remote: str
    owner: str
    copies: str
    """Gateways that keep them."""
    trouble: str
    """Why nobody could take it over, or perhaps not; empty if somebody could, or that is not known here."""


class _Kept(Generic[T]):
    """An answer that serves everybody who asks within a while."""

    def __init__(self, find: Callable[[], T], interval_s: float = _INTERVAL_S) -> None:
        self._find = find
        self._interval_s = interval_s
        self._lock = threading.Lock()
        self._due_s = 0.0
        self._found: T | None = None

    def expire(self) -> None:
        """The next one who asks gets a new one."""
        self._due_s = 0.0

    def get(self) -> T:
        with self._lock:
            begun_s = time.monotonic()
            if self._found is None or begun_s >= self._due_s:
                self._found = self._find()
                # What takes long is asked half of the time at most.
                ended_s = time.monotonic()
                self._due_s = max(begun_s + self._interval_s, ended_s + (ended_s - begun_s))
            return self._found


class MeshWatch:
    """What the page shows. For any thread. Each method raises GossipsaError if nobody answers."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._outlook = _Kept(self._look_out)
        self._films = _Kept(self._make_films, interval_s=_OLD_S)
        self._seen: frozenset[tuple[str, str, str]] = frozenset()
        """Who took whom for what."""
        self._filmed = 0.0
        """When the latest takeover began."""
        self._clients = _Kept(self._list_clients, interval_s=5.0)
        self._stream = EventStream(partial(ask, "events"))
        self._events: deque[PageEvent] = deque(maxlen=_EVENTS_KEPT)
        self._news = _Kept(self._hear_news)
        self._number = 0

    def outlook(self) -> Outlook:
        """Whether everybody is served, and the gateways."""
        return self._outlook.get()

    def films(self) -> tuple[Film, ...]:
        """The latest takeovers, the last one last."""
        return self._films.get()

    def clients(self) -> tuple[ClientRow, ...]:
        """Those that the asked gateway serves, or has copies of."""
        return self._clients.get()

    def events(self, after: int) -> list[PageEvent]:
        """What happened since an event that is known, the oldest first."""
        self._news.get()
        return [event for event in tuple(self._events) if event.number > after]

    def explain(self, text: str) -> dict[str, Any]:
        """Everything about the clients that go by a name or an address."""
        answers = msgspec.convert(self._ask("explain", about=text), MeshAnswers)
        clients = [
            {
                "headline": plain(headline(client)),
                "particulars": [(label, plain(each)) for label, each in particulars(client)],
                "prospects": [(plain(each.text), each.is_warning) for each in prospects(client)],
                "history": [
                    (each.time, each.own, plain(phrase(each.event, each.gateway)), plain(each.detail))
                    for each in client.history
                ],
            }
            for client in put_together(answers)
        ]
        return {"clients": clients, "asked": [*answers.answers], "silent": [*answers.silent, *answers.older]}

    def _look_out(self) -> Outlook:
        answers = msgspec.convert(self._ask("members"), MeshAnswers)
        try:
            unserved = self._ask("unserved")["answers"].values()
        except DaemonRefusedError:
            # The running daemon may be older than this command.
            unserved = ()
        statuses = [msgspec.convert(answer, GatewayStatus) for answer in answers.answers.values()]
        seen = frozenset((each.name, other.name, other.state) for each in statuses for other in each.members)
        if seen != self._seen or now_s() - self._filmed < _OLD_S:
            self._seen = seen
            self._films.expire()
        return look_out(
            statuses,
            silent=(*answers.silent, *answers.older),
            unserved=[msgspec.convert(answer, Unserved) for answer in unserved],
            films=self.films(),
            now=now_s(),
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
        """Single clients are told only if something went wrong with them: there may be thousands."""
        news, _ = self._stream.more()
        for unix_s, event in news:
            level = _LEVELS.get(level_of(event.event), "info")
            if event.client and level == "info":
                continue
            self._number += 1
            text = phrase(event.event, event.gateway)
            self._events.append(
                PageEvent(
                    number=self._number,
                    time=round(unix_s, 3),
                    level=level,
                    own=event.own,
                    event=event.event,
                    text=plain(f"{text} ({event.detail})" if event.detail else text),
                    client=plain(event.identity or event.client[:12]),
                    takeover=event.takeover,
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
            )
            for client in clients
        )


def _trouble(client: ClientStatus) -> str:
    if client.movable is False:
        return plain("; ".join(client.refusals.values()) or client.unprotected_because)
    return "its NAT may keep others out" if client.nat == "closed" else ""
