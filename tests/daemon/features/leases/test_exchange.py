"""How long a gateway waits for another one's share."""

from ipaddress import ip_address

import pytest
import trio

from gossipsa.daemon.features.leases.exchange import Exchange
from gossipsa.daemon.features.leases.ledger import Range
from gossipsa.daemon.features.leases.share import Share


@pytest.mark.parametrize(("dead_s", "waited_s"), [(0.3, 0.3), (5, 1)])
async def test_the_wait_ends_when_the_gateway_is_declared_dead(autojump_clock, dead_s, waited_s):
    questions, _ = trio.open_memory_channel(1)
    exchange = Exchange(lambda _: Share(), questions.send)
    pool = Range(ip_address("10.99.0.1"), 20)
    assert await exchange.ask(["beta"], pool, live=lambda: ["beta"] * (trio.current_time() < dead_s)) == {}
    assert trio.current_time() == pytest.approx(waited_s, abs=0.06)
