"""Merges the gateways' accounts of each takeover into one timeline, which the page can replay."""

from collections.abc import Iterable, Sequence

import msgspec
from msgspec.structs import replace

from gossipsa.cli.inspect.events import phrase
from gossipsa.plain_text import plain, plural
from gossipsa.status import ClientCourse, Failover, TakeoverAccount

FILMS_MAX = 8
_TOGETHER_S = 15.0
"""How far the times of a takeover and of its entry in the history may differ, also because of the clocks."""


class Moment(msgspec.Struct, frozen=True, array_like=True):
    """An event that a gateway reported about the dead gateway."""

    at_s: float
    """Seconds from the start of the timeline."""
    own: str
    text: str


class Course(msgspec.Struct, frozen=True, array_like=True):
    """When one client was redirected, served or failed, in seconds from the start; None if it was not."""

    called_s: float | None
    served_s: float | None
    held_s: float | None
    taker: int
    """The index in `Film.takers` of the standby that worked on the client."""


class Film(msgspec.Struct, frozen=True, kw_only=True):
    """The timeline of one takeover."""

    takeover: str
    gateway: str
    """The dead gateway."""
    begins: float
    """Unix seconds."""
    length_s: float
    takers: tuple[str, ...]
    moments: tuple[Moment, ...]
    clients: tuple[Course, ...]
    """In the order in which they were redirected."""
    entry: Failover | None = None
    """The entry of the history. It has the true numbers, also after a restart has erased clients' times."""


def make_films(accounts: Iterable[TakeoverAccount], *, known: Iterable[Film], now: float) -> list[Film]:
    """One timeline for each takeover that concerned clients, oldest first.

    Args:
        known: earlier timelines. They are kept where the gateways no longer know as much.
        now: when the accounts were given, in Unix seconds.
    """
    by_takeover: dict[str, list[TakeoverAccount]] = {}
    for account in accounts:
        by_takeover.setdefault(account.takeover, []).append(account)
    films = (*known, *(_make_film(together, now) for together in by_takeover.values()))
    best = {film.takeover: film for film in sorted(films, key=lambda film: len(film.clients)) if film.clients}
    return sorted(best.values(), key=lambda film: film.begins)


def films_of(entries: Iterable[Failover], films: Sequence[Film]) -> tuple[Film, ...]:
    """The timelines of these entries of the history, each with the time and duration of its entry."""
    found = {}
    for entry in entries:
        near = (film for film in films if _is_of(film, entry))
        if film := min(near, key=lambda film: abs(film.begins - entry.time), default=None):
            found[film.takeover] = _fitted(film, entry)
    return tuple(found.values())


def _is_of(film: Film, entry: Failover) -> bool:
    is_then = -_TOGETHER_S < entry.time - film.begins < film.length_s + _TOGETHER_S
    return is_then and film.gateway == entry.gateway


def _fitted(film: Film, entry: Failover) -> Film:
    # A timeline begins much earlier than its entry if charon outlived gossipsa.
    skipped_s = entry.time - film.begins if entry.time - film.begins > _TOGETHER_S else 0.0

    def fit(at_s: float) -> float:
        return round(min(max(0.0, at_s - skipped_s), entry.duration_s), 3)

    def fit_course(course: Course) -> Course:
        times = (course.called_s, course.served_s, course.held_s)
        called_s, served_s, held_s = (None if at_s is None else fit(at_s) for at_s in times)
        return Course(called_s, served_s, held_s, course.taker)

    return replace(
        film,
        begins=entry.time,
        length_s=entry.duration_s,
        moments=tuple(replace(moment, at_s=fit(moment.at_s)) for moment in film.moments),
        clients=tuple(map(fit_course, film.clients)),
        entry=entry,
    )


def _make_film(accounts: list[TakeoverAccount], now: float) -> Film:
    courses = _courses(accounts)
    standbys = sorted({own for own, _ in courses})
    ages = [moment.ago_s for account in accounts for moment in account.moments]
    ages += [age for _, course in courses for age in (course.called_s, course.served_s) if age is not None]
    first_s = max(ages, default=0.0)

    def since_first(age_s: float | None) -> float | None:
        return None if age_s is None else round(first_s - age_s, 3)

    clients = [
        Course(
            since_first(course.called_s),
            since_first(course.served_s),
            since_first(course.held_s),
            standbys.index(own),
        )
        for own, course in courses
    ]
    moments = [
        Moment(
            round(first_s - moment.ago_s, 3),
            account.own,
            _say(moment.event, account.gateway, moment.count, moment.detail),
        )
        for account in accounts
        for moment in account.moments
    ]
    return Film(
        takeover=accounts[0].takeover,
        gateway=accounts[0].gateway,
        begins=round(now - first_s, 3),
        length_s=max((at_s for course in clients for at_s in _times(course)), default=0.0),
        takers=tuple(standbys),
        moments=tuple(sorted(moments, key=lambda moment: moment.at_s)),
        clients=tuple(sorted(clients, key=_redirect_time)),
    )


def _courses(accounts: list[TakeoverAccount]) -> list[tuple[str, ClientCourse]]:
    """For each client, the standby that got furthest with it, and that standby's times."""
    best: dict[str, tuple[str, ClientCourse]] = {}
    for account in accounts:
        for course in account.clients:
            known = best.get(course.client)
            if known is None or _progress(course) > _progress(known[1]):
                best[course.client] = (account.own, course)
    return list(best.values())


def _progress(course: ClientCourse) -> tuple[bool, bool]:
    return (course.served_s is not None, course.held_s is None)


def _redirect_time(course: Course) -> float:
    return min(_times(course), default=0.0)


def _times(course: Course) -> list[float]:
    return [at_s for at_s in (course.called_s, course.served_s, course.held_s) if at_s is not None]


def _say(event: str, gateway: str, count: int, detail: str) -> str:
    text = phrase(event, gateway)
    if event == "takeover-begun":
        text = f"{text}: {plural(count, 'copy', 'copies')} on this gateway"
    return plain(f"{text} ({detail})" if detail else text)
