"""The number of sessions of each connection."""

from types import SimpleNamespace

from gossipsa.daemon.metrics.connection_sessions import LABELS_MAX, OTHERS, ConnectionSessions


def record(connection):
    ike_sa = SimpleNamespace(connection=connection)
    return connection and SimpleNamespace(state=SimpleNamespace(ike_sa=ike_sa))


def after(*changes):
    sessions = ConnectionSessions()
    for old, new in changes:
        sessions.follow(SimpleNamespace(before=record(old), after=record(new)))
    return sessions


def test_a_loaded_connection_stays_at_zero_and_an_unloaded_one_goes_with_its_last_session():
    sessions = after((None, "shop"), (None, "old"), (None, "staff"), ("staff", "staff"), ("shop", None))
    assert sessions.by_label(["shop", "staff"], []) == {"shop": 0, "staff": 1, "old": 1}
    assert after((None, "old"), ("old", "new")).by_label([], []) == {"new": 1}


def test_ikev1_peers_count():
    assert after().by_label(["legacy"], [SimpleNamespace(connection="legacy")]) == {"legacy": 1}


def test_labels_are_bounded_and_no_session_is_dropped():
    names = [f"branch-{number:04}" for number in range(LABELS_MAX + 5)]
    few = after((None, names[-1])).by_label(names, [])
    assert (len(few), few[names[-1]]) == (LABELS_MAX, 1)
    many = after(*((None, name) for name in names)).by_label(names, [])
    assert (len(many), many[OTHERS], sum(many.values())) == (LABELS_MAX + 1, 5, len(names))
