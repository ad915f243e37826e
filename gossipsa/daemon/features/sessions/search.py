"""Searches the session logs of the whole mesh.

The gateways first name the sessions that match. All of them are then asked for each of these, because the
gateway that knows how a session ended may not be one that found it.
"""

import re
from collections.abc import Iterator, Sequence
from functools import reduce
from itertools import batched, groupby
from operator import attrgetter

import trio
from msgspec.structs import replace

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.daemon.admin.session_list import LoggedSession, SessionLeg, SessionList, SessionSearch
from gossipsa.daemon.admin.session_search import search_texts
from gossipsa.daemon.features.sessions.entries import Entry, merge
from gossipsa.daemon.features.sessions.exchange import Exchange
from gossipsa.daemon.features.sessions.messages import (
    FETCHED_MAX,
    FOUND_MAX,
    HELD,
    ID_SHIFT,
    Fetch,
    Find,
    Standing,
)
from gossipsa.daemon.features.sessions.names import wanted_names
from gossipsa.daemon.features.task import Daemon
from gossipsa.identifiers import ClientId

_PATIENCE_S = 5.0
"""No further question is asked after this time, so that the command gets an answer before its timeout."""
_FAILED, _STOPPED = "it is down or cut off", "it is shut down, or its gossipsa is stopped"


class Search:
    """One search."""

    def __init__(self, daemon: Daemon, exchange: Exchange, wanted: SessionSearch) -> None:
        self._exchange, self._wanted = exchange, wanted
        self._since_ms, self._until_ms = _ms(wanted.since, 0), _ms(wanted.until, HELD)
        inspection = daemon.inspection
        self._asked = [inspection.name, *filter(inspection.serves_clients, inspection.live_peers())]
        self._logs: dict[str, float] = {}
        self._gaps: dict[str, str] = {
            name: _STOPPED if inspection.has_left(name) else _FAILED for name in daemon.missing_gateways()
        }

    async def run(self) -> SessionList:
        wanted, until_s = self._wanted, trio.current_time() + _PATIENCE_S
        digits = wanted.about[: len(wanted.about) & ~1]
        find = Find(
            below=(self._until_ms + 1) << ID_SHIFT,
            since_ms=HELD if wanted.current else self._since_ms,
            count=min(wanted.limit + FETCHED_MAX, FOUND_MAX),
            names=tuple(wanted_names(wanted).values()),
            client=bytes.fromhex(digits) if re.fullmatch("[0-9a-fA-F]{8,32}", wanted.about) else b"",
        )
        sessions: dict[ClientId, LoggedSession] = {}
        while True:
            rows = await self._find(find)
            for some in batched(rows, FETCHED_MAX, strict=False):
                sessions |= await self._fetch([client for _, client in some])
                if len(sessions) > wanted.limit or trio.current_time() > until_s:
                    return self._listed(list(sessions.values()), more=True)
            if len(rows) < find.count:
                return self._listed(list(sessions.values()), more=False)
            find = replace(find, below=rows[-1][0])

    async def _find(self, find: Find) -> list[tuple[int, ClientId]]:
        """Return the latest rows of all gateways, with each client's highest ID."""
        rows: list[tuple[int, ClientId]] = []
        for name, answer in (await self._exchange.ask(self._asked, find)).items():
            if answer.problem:
                self._gaps[name] = answer.problem
            if answer.begins_ms is None:
                self._asked.remove(name)
            else:
                self._logs[name] = answer.begins_ms / 1_000
                rows += answer.found
        ids = {client: number for number, client in sorted(rows)}
        return sorted(((number, client) for client, number in ids.items()), reverse=True)[: find.count]

    async def _fetch(self, clients: Sequence[ClientId]) -> dict[ClientId, LoggedSession]:
        told: dict[ClientId, list[tuple[Entry, Standing]]] = {client: [] for client in clients}
        for name, answer in (await self._exchange.ask(self._asked, Fetch(tuple(clients)))).items():
            if answer.problem:
                self._gaps[name] = answer.problem
                self._asked.remove(name)
            for entry, standing in answer.entries:
                if entry.client in told and entry.legs and entry.login:
                    told[entry.client].append((entry, standing))
        sessions = {}
        for client, accounts in told.items():
            if accounts:
                entry = reduce(merge, (each for each, _ in accounts))
                session = describe(entry, max(each for _, each in accounts))
                if self._matches(entry, session):
                    sessions[client] = session
        return sessions

    def _matches(self, entry: Entry, session: LoggedSession) -> bool:
        """Apply the conditions that only the combined entry can decide."""
        if entry.is_duplicate and session.state != "current":
            return False
        if self._wanted.current and session.state not in ("current", "waiting"):
            return False
        end = entry.end if session.state == "ended" else None
        remotes = search_texts(self._wanted.remote)
        return any(
            first_ms <= self._until_ms and last_ms >= self._since_ms
            for remote, first_ms, last_ms in _stays(entry, end.time_ms if end else HELD)
            if not self._wanted.remote or remote in remotes
        )

    def _listed(self, sessions: list[LoggedSession], *, more: bool) -> SessionList:
        latest = sorted(sessions[: self._wanted.limit], key=lambda each: each.start or each.legs[0].time)
        return SessionList(sessions=tuple(latest), more=more, logs=self._logs, gaps=self._gaps)


def describe(entry: Entry, standing: Standing) -> LoggedSession:
    """Describe a combined entry. Only the core's records make a session current, and never the log."""
    assert entry.login is not None
    legs = [next(alike) for _, alike in groupby(entry.legs, key=attrgetter("gateway", "remote"))]
    session = LoggedSession(
        client=entry.client.hex(),
        identity=entry.login.identity,
        connection=entry.login.connection,
        virtual_ips=tuple(map(str, entry.login.virtual_ips)),
        legs=tuple(
            SessionLeg(time=each.time_ms / 1_000, gateway=each.gateway, remote_address=str(each.remote))
            for each in legs
        ),
        state="current",
        start=entry.started_ms / 1_000 or None,
        end=None,
        last_seen=(max(entry.seen_ms, entry.started_ms) or entry.first_ms) / 1_000,
        reason="",
        detail="",
    )
    if standing is Standing.SERVED:
        return session
    end = entry.end
    # A standby may be taking over what a stopping charon has deleted, or what another standby has given up.
    if standing is Standing.ORPHANED and (end is None or not end.is_own or end.reason is EndReason.SHUTDOWN):
        detail = "the session's gateway does not answer, and no other gateway has taken it over yet"
        return replace(session, state="waiting", detail=detail)
    if end is None:
        detail = "no gateway that answered has the session, or saw it end"
        return replace(session, state="unknown", reason=EndReason.UNKNOWN.word, detail=detail)
    session = replace(session, state="ended", reason=end.reason.word, detail=end.reason.text)
    time = end.time_ms / 1_000
    return replace(session, end=time, last_seen=time) if end.is_prompt else session


def _stays(entry: Entry, end_ms: int) -> Iterator[tuple[str, int, int]]:
    """Return each remote address, with the time from which and until which the client used it."""
    times = [entry.first_ms, *(each.time_ms for each in entry.legs[1:])]
    return zip((str(each.remote) for each in entry.legs), times, (*times[1:], end_ms), strict=True)


def _ms(unix_s: float | None, default: int) -> int:
    return default if unix_s is None else int(min(max(unix_s * 1_000, 0), HELD))
