"""The file of the session log."""

import resource
import signal
import sqlite3
from contextlib import closing

import pytest
from msgspec.structs import replace

from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.daemon.admin.session_list import SessionSearch
from gossipsa.daemon.features.sessions.database import Change, Database, SessionLogError
from gossipsa.daemon.features.sessions.messages import HELD, Find
from gossipsa.daemon.features.sessions.names import wanted_names
from gossipsa.ipsec.security_association import Identity
from tests.daemon.events.test_login_events import STATE, WHOLE
from tests.daemon.features.sessions.test_entries import A1, LOGIN, served


def opened(directory, **limits):
    database = Database(directory, **limits)
    database.begin(now_ms=0)
    return database


def past(number):
    return Change(served(A1, number, client=number.to_bytes(16)), number * 1_000 + 500, None)


def found(database, *, since_ms=0, **wanted):
    names = tuple(wanted_names(SessionSearch(**wanted)).values())
    _, rows = database.find(Find(below=1 << 61, since_ms=since_ms, count=2_000, names=names))
    return [int.from_bytes(client) for _, client in rows]


def rows_in(directory, table):
    with closing(sqlite3.connect(directory / "sessions.db")) as db:
        return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


@pytest.mark.parametrize("name", ["Carol", "carol@example.org", "10.99.0.7", "203.0.113.1"])
def test_session_is_found_by_each_name(tmp_path, name):
    database = opened(tmp_path)
    database.write([past(1)], {})
    assert (found(database, about=name), found(database, about=name[:-1])) == ([1], [])


def test_certificate_is_found_by_its_common_name_and_without_spaces(tmp_path):
    database, name = opened(tmp_path), bytes.fromhex("3018 310a3008060355040a0c0158 310a300806035504030c0179")
    database.write([Change(served(A1, 1, login=replace(LOGIN, ike_identity=Identity(9, name))), 1, None)], {})
    assert [found(database, user=each) for each in ("y", "O=X,CN=y", "X")] == [[0], [0], []]


def test_overlong_name_does_not_damage_the_log(tmp_path):
    ike_sa = replace(STATE.ike_sa, remote_identity=Identity(2, b"x" * 60_000), connection="c" * 999)
    login = SessionFacts.of(replace(WHOLE, state=replace(STATE, ike_sas=(ike_sa,)))).login
    database = opened(tmp_path)
    database.write([Change(served(A1, 1, login=login), 1, None)], {})
    assert database.fetch([bytes(16)])[0].login.identity.startswith("xxx")


def test_next_instance_closes_the_rows_at_their_owners_last_sign_of_life(tmp_path):
    database = opened(tmp_path)
    database.write([Change(served(A1, 1), 1_000, A1.boot)], {A1.boot: 60_000})
    assert found(database, since_ms=HELD) == [0]
    database.begin(now_ms=90_000)
    assert [found(database, since_ms=each) for each in (90_000, 90_001)] == [[0], []]
    assert database.fetch([bytes(16)])[0].seen_ms == 60_000


def test_old_sessions_leave_no_trace_and_current_ones_stay(tmp_path):
    database = opened(tmp_path)
    database.write([past(1), past(2)], {})
    assert database.expire(before_ms=2_000)
    assert not database.expire(before_ms=2_000)
    assert found(database) == [2]
    assert database.expire(before_ms=3_000)
    assert rows_in(tmp_path, "names") == 0
    assert b"carol" not in (tmp_path / "sessions.db").read_bytes()
    database.write([Change(served(A1, 1), 1_000, A1.boot)], {})
    assert not database.expire(before_ms=10**12)


def test_oldest_sessions_make_room(tmp_path):
    database = opened(tmp_path, bytes_max=400_000)
    database.write(map(past, range(2_500)), {})
    while database.expire(before_ms=0):
        pass
    kept = found(database)
    assert (tmp_path / "sessions.db").stat().st_size <= 400_000
    assert kept == list(range(2_499, kept[-1] - 1, -1))
    assert database.find(Find(below=0, since_ms=0, count=1))[0] == past(kept[-1] - 1).time_ms


def test_file_that_cannot_grow_keeps_what_it_has(tmp_path):
    database = opened(tmp_path)
    database.write([past(1)], {})
    limits, handler = resource.getrlimit(resource.RLIMIT_FSIZE), signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, ((tmp_path / "sessions.db").stat().st_size, limits[1]))
    try:
        with pytest.raises(SessionLogError):
            database.write(map(past, range(2, 500)), {})
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        signal.signal(signal.SIGXFSZ, handler)
    assert found(database) == [1]


def test_file_of_a_later_release_is_left_alone(tmp_path):
    database = opened(tmp_path)
    with closing(sqlite3.connect(tmp_path / "sessions.db")) as db:
        db.execute("PRAGMA user_version = 2")
    before = (tmp_path / "sessions.db").read_bytes()
    with pytest.raises(SessionLogError, match="later release"):
        database.begin(now_ms=1)
    assert (tmp_path / "sessions.db").read_bytes() == before
