"""Queries a daemon for the web page. All browsers share each answer, for at least a second."""

import re
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.times import now_s
from gossipsa.cli.inspect.client_account import headline, particulars, prospects
from gossipsa.cli.inspect.event_stream import EventStream
from gossipsa.cli.inspect.events import phrase
from gossipsa.cli.inspect.found_client import put_together
from gossipsa.cli.web.client_total import ClientTotal
from gossipsa.cli.web.films import FILMS_MAX, Film, films_of, make_films
from gossipsa.cli.web.history import History, Sample, sample_of
from gossipsa.cli.web.outlook import Outlook, look_out
from gossipsa.cli.web.routine import is_routine
from gossipsa.cli.web.shared_answer import SharedAnswer
from gossipsa.daemon.admin.gateway_answers import TakeoversAnswer
from gossipsa.daemon.events.event_catalogue import level_of
from gossipsa.daemon.events.event_details import detail_in_words
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus, Failover, GatewayStatus, Happening, Unserved

type Ask = Callable[..., dict[str, Any]]
"""Sends an admin request, given its name and arguments, and returns the answer. Raises GossipsaError."""

_INTERVAL_S = 2.0
_CLIENTS_PER_S = 250
"""How many clients the daemon has to describe for the page, on average."""
_TIMELINES_KEPT = 32
_IDENTITIES_KEPT = 65_536
_WITH_PORT = re.compile(r"([\d.]+|\[[\da-f:.]+\]):\d+", re.IGNORECASE)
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


class ClientList(msgspec.Struct, frozen=True):
    """The clients that the queried gateway serves, or has copies of."""

    time: float
    """When they were listed, in Unix seconds."""
    interval_s: float
    """The time until the next list."""
    rows: tuple[ClientRow, ...]


class MeshWatch:
    """The page's data. Thread-safe. Queries raise GossipsaError if the daemon does not answer."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._size = 0
        """The most clients and copies that any gateway has."""
        self._outlook = SharedAnswer(self._look_out_and_record)
        self._history = History()
        self._entries: tuple[Failover, ...] = ()
        self._films = SharedAnswer(self._make_films, self._interval_s)
        self._timelines: list[Film] = []
        self._filmed: tuple[Failover, ...] = ()
        self._unfilmed: tuple[Failover, ...] = ()
        self._clients = SharedAnswer(self._list_clients, self._interval_s)
        self._stream = EventStream(partial(ask, "events"))
        self._events: deque[PageEvent] = deque(maxlen=_EVENTS_KEPT)
        self._news = SharedAnswer(self._hear_news)
        self._number = 0
        self._identities: dict[str, str] = {}
        """By client ID. A standby's events do not name a client that it has never served."""
        self._vetoed: frozenset[str] = frozenset()
        """The dead gateways whose charon still answers."""
        self._total = ClientTotal()

    def sample(self) -> None:
        """Record what the gateways may have forgotten by the time a browser asks."""
        self.outlook()
        self._news.get()
        self.films()

    def outlook(self) -> Outlook:
        """The health summary and the gateways."""
        return self._outlook.get()

    def history(self, after: float = 0.0) -> list[Sample]:
        """The samples since a Unix time, oldest first. Each fresh `outlook` can add one."""
        return self._history.since(after)

    def films(self) -> tuple[Film, ...]:
        """The recent takeovers, oldest first."""
        return self._films.get()

    def clients(self) -> ClientList:
        return self._clients.get()

    def events(self, after: int) -> list[PageEvent]:
        """The events with a number above `after`, oldest first."""
        self._news.get()
        return [
            replace(event, client=self._identities.get(event.client, event.client[:12]))
            for event in tuple(self._events)
            if event.number > after
        ]

    def explain(self, text: str) -> dict[str, Any]:
        """What all gateways know about the clients with this identity, ID or address."""
        asked, endpoint = now_s(), _WITH_PORT.fullmatch(text)
        answers = msgspec.convert(self._ask("explain", about=endpoint[1] if endpoint else text), MeshAnswers)
        clients = [
            {
                "row": client.status and _row(client.status),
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
            if not endpoint or (client.status and client.status.remote == text.lower())
        ]
        return {
            "time": asked,
            "interval_s": self._interval_s(),
            "clients": clients,
            "asked": [*answers.answers],
            "silent": [*answers.silent],
        }

    def _look_out_and_record(self) -> Outlook:
        try:
            outlook = self._look_out()
        except GossipsaError:
            self._history.add(sample_of(None, now=now_s()))
            raise
        self._history.add(sample_of(outlook, now=now_s()))
        return outlook

    def _interval_s(self) -> float:
        """The time between two queries whose cost for the daemon grows with the number of clients."""
        return max(_INTERVAL_S, self._size / _CLIENTS_PER_S)

    def _look_out(self) -> Outlook:
        # Each query waits for a gateway that has just failed, so they run side by side.
        with ThreadPoolExecutor(1) as pool:
            unserved = pool.submit(self._ask, "unserved")
            answers = msgspec.convert(self._ask("members"), MeshAnswers)
        statuses = [msgspec.convert(answer, GatewayStatus) for answer in answers.answers.values()]
        reports = [msgspec.convert(answer, Unserved) for answer in unserved.result()["answers"].values()]
        self._size = max(sum(status.roles.values()) for status in statuses)
        self._entries = msgspec.convert(self._ask("history"), FailoverHistory).entries
        return look_out(
            statuses,
            silent=answers.silent,
            unserved=reports,
            entries=self._entries,
            vetoed=self._vetoed,
            not_asked=answers.not_asked,
            total=self._total.update(statuses, reports, now_s=time.monotonic()),
        )

    def _make_films(self) -> tuple[Film, ...]:
        """Ask for the timelines once after each failover, so that the query does not compete with it."""
        entries = tuple(each for each in self._entries if not each.planned)[-FILMS_MAX:]
        is_over = entries == self._unfilmed or not any(each.unconfirmed for each in entries)
        self._unfilmed = entries
        if is_over and entries != self._filmed:
            answers = self._ask("takeovers")["answers"].values()
            accounts = (each for it in answers for each in msgspec.convert(it, TakeoversAnswer).takeovers)
            self._timelines = make_films(accounts, known=self._timelines, now=now_s())[-_TIMELINES_KEPT:]
            self._filmed = entries
        return films_of(entries, self._timelines)

    def _hear_news(self) -> bool:
        """Fetch new events. Routine events about single clients are skipped, as there may be thousands."""
        news, _ = self._stream.more()
        for unix_s, event in news:
            self._note(event)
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
                    client=event.client,
                    takeover=event.takeover,
                    gateway=event.gateway,
                    routine=is_routine(event, level),
                )
            )
        return True

    def _note(self, event: Happening) -> None:
        if event.identity:
            self._identities[event.client] = plain(event.identity)
            if len(self._identities) > _IDENTITIES_KEPT:
                del self._identities[next(iter(self._identities))]
        if event.event == "takeover-vetoed":
            self._vetoed |= {event.gateway}
        elif event.event in ("takeover-begun", "gateway-alive", "gateway-restarted"):
            self._vetoed -= {event.gateway}

    def _list_clients(self) -> ClientList:
        listed = now_s()
        clients = msgspec.convert(self._ask("status")["clients"], tuple[ClientStatus, ...])
        self._size = max(self._size, len(clients))
        return ClientList(listed, self._interval_s(), tuple(map(_row, clients)))


def _row(client: ClientStatus) -> ClientRow:
    return ClientRow(
        client.client,
        plain(client.identity),
        ", ".join(client.virtual_addresses),
        client.remote,
        client.owner,
        ", ".join(client.replicas),
        _trouble(client),
        False if client.nat == "closed" else client.movable,
    )


def _trouble(client: ClientStatus) -> str:
    if client.movable is False:
        return plain("; ".join(client.refusals.values()) or client.unprotected_because)
    return "its NAT may block the redirect" if client.nat == "closed" else ""
