"""The page's health summary, map and history."""

import msgspec

from gossipsa.cli.web.history import WINDOW_S, History, Sample, sample_of
from gossipsa.cli.web.outlook import Outlook, look_out
from gossipsa.daemon.features.history.entries import with_last_entries
from gossipsa.daemon.health.summary import State, assess
from gossipsa.status import (
    GatewayStatus,
    Rehearsal,
    Unserved,
    UnservedClient,
)
from tests.cli.web.told_mesh import ToldMesh


def outlook(mesh: ToldMesh, *, silent=(), unserved=(), **own: object) -> Outlook:
    statuses = [mesh.status(name) for name in mesh.alive if name not in silent]
    statuses[0] = msgspec.structs.replace(statuses[0], **own)
    return look_out(statuses, silent=silent, unserved=unserved)


def waiting(why: str, count: int = 1) -> Unserved:
    client = UnservedClient(client="00", identity="alice", remote="", owner="dublin", why=why)
    return Unserved(counts={"dublin": {why: count}}, clients=(client,))


def states(mesh: ToldMesh, state: str) -> dict[str, object]:
    """The members of a gateway that sees all others in one state."""
    members = mesh.status(mesh.alive[0]).members
    return {"members": tuple(msgspec.structs.replace(member, state=state) for member in members)}


def test_title_is_the_health_summary_of_the_mesh() -> None:
    mesh, dead = ToldMesh(), ToldMesh(dead=("dublin",))
    assert outlook(mesh).title == "Healthy: 5 of 5 gateways up, 200 of 200 clients protected"
    assert outlook(mesh, silent=("brussels",)).title.endswith("160 clients protected, incomplete checks")
    degraded = outlook(dead, silent=("dublin",))
    assert degraded.title == "Degraded: 4 of 5 gateways up, 200 of 200 clients protected"
    assert (degraded.level, len(degraded.lines)) == ("warning", 1), "a dead gateway need not answer"
    moving = outlook(dead, unserved=[waiting("moving", 30), waiting("moving", 9)])
    assert (moving.level, moving.lines[1].text) == ("warning", "dublin: 39 clients are being taken over")
    stuck = outlook(dead, unserved=[waiting("moving", 30), waiting("ppk")])
    assert (stuck.level, stuck.title[:33]) == ("problem", "Critical: clients without service")
    assert "post-quantum" in stuck.lines[0].text
    assert [client.why for client in stuck.unserved] == ["ppk"], "the more specific report wins"


def test_page_and_status_agree() -> None:
    mesh = ToldMesh()
    own = mesh.status("amsterdam")
    replace = msgspec.structs.replace
    cases: list[tuple[dict[str, object], str]] = [
        (states(mesh, "failed"), "critical"),
        (states(mesh, "suspect"), "healthy"),
        ({"identity": replace(own.identity, refusal="revoked")}, "critical"),
        ({"identity": replace(own.identity, ends_in_s=3_600)}, "critical"),
        ({"immovable": {"ppk": 1}}, "degraded"),
    ]
    for changes, state in cases:
        health = outlook(mesh, **changes).health
        assert health is not None
        assert health.state == assess(replace(own, **changes)).state == state


def test_warning_of_all_gateways_is_stated_once() -> None:
    shown = outlook(ToldMesh(findings=True))
    (line,) = shown.lines
    assert (shown.level, line.severity, line.text[:19]) == ("well", "warning", "amsterdam, brussels")


def test_map_has_service_addresses_and_only_live_standbys() -> None:
    mesh = ToldMesh(dead=("dublin",))
    stale = Rehearsal(gateway="amsterdam", clients=50, carried={"brussels": 30, "dublin": 20}, left={})
    shown = outlook(mesh, rehearsal=stale)
    standbys = {each.name: each.standbys for each in shown.gateways}
    assert (standbys["amsterdam"], standbys["dublin"]) == ({"brussels": 30}, None)
    assert [(each.address, each.holder) for each in shown.addresses] == [("192.0.2.100", "amsterdam")]


def test_history_keeps_every_change_of_state_for_an_hour() -> None:
    history = History()
    healthy, degraded = outlook(ToldMesh()), outlook(ToldMesh(dead=("dublin",)))
    for now, shown in ((1.0, healthy), (2.0, healthy), (3.0, degraded), (4.0, None), (20.0, None)):
        history.add(sample_of(shown, now=now))
    assert [(each.time, each.state, each.gateways_up) for each in history.since(0.0)] == [
        (1.0, "healthy", 5),
        (3.0, "degraded", 4),
        (4.0, "critical", None),
        (20.0, "critical", None),
    ]
    history.add(Sample(time=10.0, state=State.HEALTHY))
    assert [each.time for each in history.since(3.0)] == [4.0, 10.0], "the clock was set back"
    history.add(Sample(time=WINDOW_S + 5.0, state=State.HEALTHY))
    assert [each.time for each in history.since(0.0)] == [10.0, WINDOW_S + 5.0]


def test_partition_between_two_others_is_seen() -> None:
    mesh = ToldMesh()
    statuses: list[GatewayStatus] = [mesh.status(name) for name in mesh.names]
    members = tuple(
        msgspec.structs.replace(member, state="failed") if member.name == "dublin" else member
        for member in statuses[1].members
    )
    statuses[1] = msgspec.structs.replace(statuses[1], members=members)
    told = look_out(statuses, silent=(), unserved=())
    assert {each.name: each.remarks for each in told.gateways}["dublin"] == ("declared dead by brussels",)
    assert (told.level, told.lines[0].text[:13]) == ("warning", "dublin: is up")


def test_neither_a_move_nor_a_harmless_failover_hides_lost_clients() -> None:
    mesh, replace = ToldMesh(dead=("dublin",), held=4), msgspec.structs.replace
    (costly,) = mesh.entries
    earlier, harmless = replace(costly, time=1.0, lost=9), replace(costly, time=costly.time + 1, lost=0)
    entries = [earlier, costly, harmless, replace(harmless, planned=True)]
    status = with_last_entries(mesh.status("amsterdam"), entries)
    assert status.last_failover == costly == with_last_entries(status, entries[:3]).last_move
    shown = look_out([status], silent=(), unserved=(), entries=entries)
    assert [(each.text[-6:], each.planned) for each in shown.latest] == [
        ("4 lost", False),
        ("0 lost", False),
        ("0 lost", True),
    ]


def test_suspected_gateway_that_does_not_answer_is_not_healthy() -> None:
    mesh = ToldMesh()
    assert outlook(mesh, silent=("dublin",), **states(mesh, "suspect")).level == "warning"
