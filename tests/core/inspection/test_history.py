"""The daemon's short memory of events, for operators who ask what happened just now."""

from gossipsa.core.inspection.history import CLIENTS_MAX, EVENTS_MAX, History
from gossipsa.core.model.effects import Report
from gossipsa.identifiers import ClientId, GatewayName

SECOND = 1_000_000_000
HERE, DEAD = GatewayName("here"), GatewayName("dead")


def client(number: int) -> ClientId:
    return ClientId(number.to_bytes(16, "big"))


def note(history: History, event: str, number: int | None = None, *, at_s: int = 0, names=(), takeover=""):
    report = Report(event=event, gateway=DEAD, client=None if number is None else client(number))
    history.note(report, takeover=takeover, names=names, now_ns=at_s * SECOND)


def test_events_are_told_from_a_number_on_with_their_age():
    history = History(HERE)
    for second in range(5):
        note(history, f"event-{second}", at_s=second)
    told = tuple(history.since(3, now_ns=10 * SECOND))
    assert [(each.number, each.event, each.ago_s, each.own) for each in told] == [
        (4, "event-3", 7.0, HERE),
        (5, "event-4", 6.0, HERE),
    ]
    assert len(tuple(history.since(5, now_ns=0))) == 0
    assert len(tuple(history.since(99, now_ns=0))) == 5, "the number is of an earlier boot"
    assert [each.number for each in history.since(0, now_ns=0, most=2)] == [4, 5]


def test_events_of_many_clients_do_not_displace_their_cause():
    history = History(HERE)
    note(history, "gateway-failed")
    for number in range(EVENTS_MAX):
        note(history, "client-moved", number)
    assert [each.number for each in history.since(0, now_ns=0, most=3)] == [1, EVENTS_MAX, EVENTS_MAX + 1]


def test_client_that_is_gone_is_known_by_its_name_and_its_takeover():
    history = History(HERE)
    note(history, "redirect-sent", 1, at_s=1, takeover="dead-1")
    note(history, "client-activated", 1, at_s=2, names=("alice", "10.0.0.1"), takeover="dead-1")
    note(history, "client-rekeyed", 1, at_s=3)
    assert history.served_since_ns(client(1)) == 2 * SECOND
    assert history.names_of(client(1)) == ("alice", "10.0.0.1")
    assert [event.identity for event in history.of_client(client(1), now_ns=0)] == ["alice"] * 3
    assert history.takeover_of(client(1)) == ""
    assert history.served_since_ns(client(2)) is None


def test_memory_is_bounded():
    history = History(HERE)
    for number in range(CLIENTS_MAX + 10):
        note(history, "client-connected", number)
    note(history, "client-connected", 10)
    note(history, "client-connected", CLIENTS_MAX + 10)
    assert len(history.clients()) == CLIENTS_MAX
    assert client(10) in history, "something happened to it again"
    assert client(11) not in history
    assert len(tuple(history.since(0, now_ns=0))) == EVENTS_MAX
    for _ in range(100):
        note(history, "client-ahead", 10)
    assert len(history.of_client(client(10), now_ns=0)) == 16
