"""Merges the gateways' accounts of each takeover into one timeline, which the page can replay."""

from collections.abc import Iterable

import msgspec

from gossipsa.cli.inspect.events import phrase
from gossipsa.plain_text import plain, plural
from gossipsa.status import ClientCourse, TakeoverAccount

_FEW = 2
"""In a mesh this small, no second gateway can confirm a failure."""
_AFTER_S = 0.2
_LENGTH_S_MAX = 60.0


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
    """Unix seconds, by the clock of the host that serves the page."""
    length_s: float
    takers: tuple[str, ...]
    moments: tuple[Moment, ...]
    clients: tuple[Course, ...]
    """In the order in which they were redirected."""
    untold: int
    """How many more clients there were, whose times the gateways did not keep."""
    is_vetoed: bool
    """True if charon on the gateway still answered, so that its clients stayed there."""

    @property
    def served(self) -> int:
        """How many clients another gateway took over."""
        return sum(course.served_s is not None for course in self.clients)


def make_films(accounts: Iterable[TakeoverAccount], *, gateways: int, now: float) -> tuple[Film, ...]:
    """One timeline for each takeover that concerned clients, oldest first.

    Args:
        gateways: how many were asked for accounts.
        now: when the accounts were given, in Unix seconds.
    """
    by_takeover: dict[str, list[TakeoverAccount]] = {}
    for account in accounts:
        by_takeover.setdefault(account.takeover, []).append(account)
    # An isolated gateway declares all others dead. Ignore failures that no second gateway saw.
    agreed = (together for together in by_takeover.values() if len(together) > 1 or gateways <= _FEW)
    films = (_make_film(together, now) for together in agreed)
    worthy = (film for film in films if film.clients or film.is_vetoed)
    return tuple(sorted(worthy, key=lambda film: film.begins))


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
    events = {(account.own, moment.event) for account in accounts for moment in account.moments}
    return Film(
        takeover=accounts[0].takeover,
        gateway=accounts[0].gateway,
        begins=round(now - first_s, 3),
        length_s=_length_s(clients, moments),
        takers=tuple(standbys),
        moments=tuple(sorted(moments, key=lambda moment: moment.at_s)),
        clients=tuple(sorted(clients, key=_redirect_time)),
        untold=sum(account.untold for account in accounts),
        is_vetoed=any(event == "takeover-vetoed" for _, event in events)
        and not any(event == "takeover-begun" for _, event in events),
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


def _length_s(clients: list[Course], moments: list[Moment]) -> float:
    """The time until the last client moved, capped so that a late one does not stretch the replay."""
    ends = [at_s for course in clients for at_s in _times(course)] or [moment.at_s for moment in moments]
    return round(min(max(ends, default=0.0) + _AFTER_S, _LENGTH_S_MAX), 3)


def _say(event: str, gateway: str, count: int, detail: str) -> str:
    text = phrase(event, gateway)
    if event == "takeover-begun":
        text = f"{text}: {plural(count, 'copy', 'copies')} on this gateway"
    return plain(f"{text} ({detail})" if detail else text)
