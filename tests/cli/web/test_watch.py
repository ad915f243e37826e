"""What the page asks the daemon, and what it makes of the answers."""

from collections import Counter
from types import SimpleNamespace

import msgspec

from gossipsa.cli.common.outcomes import describe_failover
from gossipsa.cli.web.watch import MeshWatch
from gossipsa.status import Happening
from tests.cli.web.told_mesh import ToldMesh


def with_events(*events):
    mesh = ToldMesh(dead=("dublin",))
    happenings = [
        Happening(number=index + 1, ago_s=9 - index, own="amsterdam", **it) for index, it in enumerate(events)
    ]
    answer = {"answers": {"amsterdam": {"boot": "1", "events": msgspec.to_builtins(happenings)}}}
    return MeshWatch(lambda op, **it: answer if op == "events" else mesh.ask(op, **it))


def test_results_are_the_entries_of_the_history():
    mesh = ToldMesh(dead=("dublin", "edinburgh"), held=2)
    outlook = MeshWatch(mesh.ask).outlook()
    assert [each.text for each in outlook.results] == list(map(describe_failover, mesh.entries))
    assert set(outlook.latest) == set(outlook.results)


def test_event_names_a_client_that_any_event_has_named():
    watch = with_events(
        {"event": "client-silent", "client": "ab" * 16},
        {"event": "client-connected", "client": "ab" * 16, "identity": "alice"},
        {"event": "client-silent", "client": "cd" * 16},
    )
    assert [each.client for each in watch.events(0)] == ["alice", "cd" * 6]


def test_clients_that_stay_with_a_living_charon_are_mentioned_until_their_takeover():
    vetoed, begun = ({"event": each, "gateway": "dublin"} for each in ("takeover-vetoed", "takeover-begun"))
    for events, is_mentioned in (([vetoed], True), ([vetoed, begun], False)):
        watch = with_events(*events)
        watch.events(0)
        assert ("charon still answered on dublin" in watch.outlook().lines[0].text) == is_mentioned


def test_remote_address_is_found_with_its_port():
    watch = MeshWatch(ToldMesh().ask)
    assert [len(watch.explain(f"198.51.100.9:{port}")["clients"]) for port in (4500, 500)] == [1, 0]


def test_large_mesh_is_rarely_asked_for_all_its_clients(monkeypatch):
    mesh, asked, now_s = ToldMesh(clients=1_000, dead=("dublin",)), Counter(), 0
    monkeypatch.setattr("gossipsa.cli.web.shared_answer.time", SimpleNamespace(monotonic=lambda: now_s))
    watch = MeshWatch(lambda op, **it: asked.update([op]) or mesh.ask(op, **it))
    for now_s in range(14):  # noqa: B007
        watch.sample()
        watch.clients()
    assert (asked["members"], asked["status"], asked["takeovers"]) == (14, 1, 1)
