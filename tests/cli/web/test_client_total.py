"""The page's total of clients."""

from gossipsa.cli.web.client_total import ClientTotal
from gossipsa.cli.web.outlook import look_out
from gossipsa.status import Unserved
from tests.cli.web.told_mesh import ToldMesh


def statuses(**arguments):
    mesh = ToldMesh(**arguments)
    return [mesh.status(name) for name in mesh.alive]


def test_total_stays_during_a_failover_and_then_follows_the_reports():
    total, survivors = ClientTotal(), statuses(clients=32, dead=("edinburgh",))
    assert total.update(statuses(), (), now_s=0) == 200
    assert total.update(statuses()[:4], (), now_s=1) == 200, "silent, but not yet declared dead"
    assert total.update(survivors, (), now_s=2) == 200, "no takeover has begun"
    held = Unserved(counts={"edinburgh": {"silent": 7}}, clients=())
    assert total.update(survivors, [held], now_s=10) == 167
    assert total.update(survivors, (), now_s=11) == 160
    shown = look_out(survivors, silent=(), unserved=(), total=200)
    assert shown.title == "Degraded: 4 of 5 gateways up, 160 of 200 clients protected"


def test_clients_of_a_gateway_that_returns_are_not_counted_twice():
    total, survivors = ClientTotal(), statuses(dead=("edinburgh",))
    assert total.update(survivors, (), now_s=0) == 200
    both = [*survivors, statuses()[4]]
    assert total.update(both, (), now_s=1) == 200
    assert "200 of 200 clients" in look_out(both, silent=(), unserved=(), total=200).title
    mistaken = Unserved(counts={"amsterdam": {"silent": 23}}, clients=())
    assert total.update(statuses(), [mistaken], now_s=10) == 200
