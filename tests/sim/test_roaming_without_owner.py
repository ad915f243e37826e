"""A client roams after its owner has died, and before a standby has reached it."""

import pytest

from gossipsa.core.failover.ownership.relays import Relays
from gossipsa.core.model.failover_messages import RelayRequest
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.scenarios.scenario import with_fates
from sim.world.ike_session import IkeSession

pytestmark = pytest.mark.usefixtures("standby")


@pytest.mark.parametrize(("gateways", "down_ms"), [(2, 3_000), (3, 3_000), (3, 16_000)])
@pytest.mark.parametrize("roams_ms", [501, 700, 900])
@pytest.mark.installs_singly
def test_restarted_owner_leads_the_standbys_to_the_client(gateways, down_ms, roams_ms):
    schedule = parse_schedule(f"g{gateways} c1; 500 crash g1 +{down_ms}; {roams_ms} roam c1")
    outcome = with_fates(run_schedule(schedule, 1))
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.SERVED}


@pytest.mark.parametrize(("is_authentic", "owner"), [(True, "g2"), (False, "g1")])
@pytest.mark.installs_singly
def test_standby_follows_only_a_relayed_request_that_is_authentic(monkeypatch, is_authentic, owner):
    heard, hear = [], Relays.hear

    def damage(relays, message, *, now_ns):
        heard.append(message)
        for data in (b"", message.data if is_authentic else message.data[:-4] + bytes(4)):
            hear(relays, RelayRequest(source=message.source, data=data), now_ns=now_ns)

    monkeypatch.setattr(Relays, "hear", damage)
    outcome = run_schedule(parse_schedule("g2 c1; 500 crash g1 +3000; 700 roam c1"), 1)
    assert heard
    assert outcome.violation is None
    assert outcome.cluster.gateway_of(outcome.cluster.clients["c1"]).name == owner


@pytest.mark.parametrize(("gateways", "down_ms"), [(2, 100), (2, 2_000), (2, 7_000), (3, 2_000), (3, 6_000)])
@pytest.mark.parametrize("arming", ["", "0 arm off;"])
@pytest.mark.parametrize("standby", ["armed"], indirect=True)
@pytest.mark.installs_singly
def test_restarted_owner_answers_the_update_of_a_client_that_refuses_the_standbys(gateways, down_ms, arming):
    """Android transmits its update for the last time after 7.5 s.

    The fixture's unarmed driver cannot pass a kept request to the IKE daemon, as the Linux backend does.
    """
    faults = f"0 quirk c1 android; 490 roam c1; 500 crash g1 +{down_ms}"
    schedule = parse_schedule(f"g{gateways} c1; {arming} {faults}")
    outcome = with_fates(run_schedule(schedule, 1))
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.SERVED}
    assert outcome.cluster.gateway_of(outcome.cluster.clients["c1"]).name == "g1"


@pytest.mark.parametrize(("roams_ms", "to"), [(600, ""), (4_000, ""), (1_500, "nat")])
@pytest.mark.parametrize("standby", ["armed"], indirect=True)
def test_client_that_omits_its_update_after_a_reclaim_is_followed(monkeypatch, roams_ms, to):
    """strongSwan sends only its path probe if a request reaches its new address before the response does."""
    monkeypatch.setattr(IkeSession, "update_addresses", IkeSession.check_peer)
    faults = f"490 sleep c1 +{roams_ms - 491}; 500 drain g1 +200; {roams_ms} roam c1 {to}"
    outcome = with_fates(run_schedule(parse_schedule(f"g2 c1; {faults}"), 1))
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.SERVED}
