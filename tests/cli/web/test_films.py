"""The page's replays agree with the failover history."""

from msgspec.structs import replace

from gossipsa.cli.web.films import films_of, make_films
from gossipsa.status import ClientCourse, TakeoverAccount, TakeoverMoment
from tests.cli.web.told_mesh import ToldMesh

ENTRY = replace(ToldMesh(dead=("dublin",)).entries[0], time=990.2, duration_s=7.7)


def account(own, *courses):
    moments = (TakeoverMoment(ago_s=10.0, event="gateway-failed"),)
    return TakeoverAccount(takeover="dublin-1", gateway="dublin", own=own, moments=moments, clients=courses)


FIRST = account("a", ClientCourse("1", 8.0, None, 3.0), ClientCourse("2", 8.0, 7.5, None))
SECOND = account("b", ClientCourse("1", 2.5, 2.0, None), ClientCourse("3", 8.0, 7.0, None))


def test_film_has_each_client_at_the_gateway_that_got_furthest_and_the_duration_of_its_entry():
    (film,) = films_of([ENTRY], make_films([FIRST, SECOND], known=(), now=1_000.0))
    assert (film.begins, film.length_s) == (ENTRY.time, ENTRY.duration_s)
    assert [(each.called_s, each.served_s, film.takers[each.taker]) for each in film.clients] == [
        (2.0, 2.5, "a"),
        (2.0, 3.0, "b"),
        (7.5, 7.7, "b"),
    ]


def test_film_outlasts_the_restart_of_its_new_owners():
    films = make_films([FIRST, SECOND], known=(), now=1_000.0)
    for remaining in ([SECOND], []):
        assert make_films(remaining, known=films, now=1_000.0) == films


def test_takeover_without_an_entry_has_no_film():
    films = make_films([FIRST], known=(), now=1_000.0)
    assert films_of([replace(ENTRY, gateway="amsterdam"), replace(ENTRY, time=100.0)], films) == ()
