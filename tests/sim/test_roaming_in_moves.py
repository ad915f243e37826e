"""A client roams into a NAT as a planned move begins, and a busy gateway reads charon's report late."""

import pytest

from gossipsa.core.model.inputs import ClientChanged, IkeFrozen
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.judge.play import play
from sim.world.host import Host


@pytest.mark.parametrize("service", ["sites", "lan"])
@pytest.mark.parametrize("roams_ms", [500, 560])
def test_the_next_owner_gets_the_new_encapsulation(monkeypatch, service, roams_ms):
    feed = Host._feed_soon

    def feed_late(host, event):
        if isinstance(event, ClientChanged | IkeFrozen):
            host._world.clock.after(200 * MILLISECOND_NS, lambda: feed(host, event))
        else:
            feed(host, event)

    monkeypatch.setattr(Host, "_feed_soon", feed_late)
    assert not play(f"g2 c1; 0 service {service}; {roams_ms} roam c1 nat; 560 drain g1 +5000").problem
