"""A client hears its takers, obeys them, and is not heard by them for a while."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.host import Host

pytestmark = pytest.mark.usefixtures("standby")


def _run(schedule: str) -> tuple[Cluster, Client, Host]:
    """The cluster afterwards, its only client, and the gateway that this talks to."""
    outcome = run_schedule(parse_schedule(schedule), 0)
    assert outcome.violation is None, outcome.violation
    (client,) = outcome.cluster.clients.values()
    return outcome.cluster, client, outcome.cluster.gateway_of(client)


@pytest.mark.installs_singly
def test_client_that_obeyed_both_takers_unheard_is_served_once_it_is_heard() -> None:
    """It took three requests of one taker; the next one begins again at the message ID of the record."""
    cluster, client, owner = _run("g3 c1; 400 oneway c1 g2,g3 ike +17500; 500 crash g1 +30000")
    assert cluster.serves(owner, client)
    assert cluster.records()[client.name][owner.name].role == "owner"


@pytest.mark.installs_singly
def test_client_that_is_heard_after_the_ike_daemon_began_anew_is_put_back_into_it() -> None:
    """The kernel kept its SAs; the new IKE daemon never had it."""
    _, client, owner = _run("g2 c1; 400 oneway c1 g2 ike +4000; 500 crash g1 +30000; 2000 charon g2 +500")
    assert owner.name == "g2"
    assert owner.ike_daemon is not None
    known = owner.ike_daemon.find_by_ike_sas(client.session.state)
    assert known is not None
    assert not known.session.is_passive
    assert not client.gave_up


def test_client_that_is_ahead_of_its_record_can_ask_its_new_gateway() -> None:
    """Its gateway answered requests after gossipsa had died there, and then died itself."""
    _, client, owner = _run("g2 c1; 0 kill g1 +20000; 5000 crash g1 +30000")
    assert owner.name == "g2"
    assert not client.session.is_stuck
    assert not client.gave_up


@pytest.mark.installs_singly
def test_client_that_obeyed_unheard_and_roamed_is_served_where_it_is() -> None:
    """Its gateway is dead, and the taker that it speaks to has another address of it on record."""
    cluster, client, owner = _run("g2 c1; 400 oneway c1 g2 ike +17500; 500 crash g1 +30000; 16500 roam c1")
    assert owner.name == "g2"
    assert cluster.serves(owner, client)
    assert cluster.records()[client.name]["g2"].remote == str(client.endpoint)
