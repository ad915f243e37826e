"""Clients keep their connection when a service address changes holder at an unlucky moment."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.world.cluster import Cluster

pytestmark = pytest.mark.usefixtures("standby")

LATE_REKEY = "g3 c1; 0 service lan; 500 pause g1 +1200; 900 rekey c1 ike"
"""g1 resumes after the takeover, and before the client retransmits its rekey request to the new owner."""


def run(schedule: str, seed: int) -> Cluster:
    """Runs a schedule, and checks that c1 ends up served, with the same IKE_SA as its gateway."""
    outcome = run_schedule(parse_schedule(schedule), seed)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    cluster = outcome.cluster
    client = cluster.clients["c1"]
    gateway = cluster.gateway_of(client)
    assert cluster.serves(gateway, client)
    assert cluster.records()["c1"][gateway.name].ike_spis == str(client.session.state.ike_sa.spis)
    return cluster


def was_reinstalled(cluster: Cluster) -> bool:
    return any("is being reinstalled" in note.text for note in cluster.trace.notes)


def test_client_survives_the_death_of_the_gateway_to_which_its_address_was_passed() -> None:
    """The address fails back to g1, which has the only copy and dies before it reaches the client."""
    run(
        "g2 c1; 0 service lan; 0 return 2500; 0 crash g1 +2000; 1000 divide c1|g1 +9000; 6500 crash g1 +4000",
        1,
    )


@pytest.mark.parametrize("seed", [1, 2])
def test_new_owner_adopts_the_ike_sa_that_the_former_owner_negotiated_late(seed: int) -> None:
    assert was_reinstalled(run(LATE_REKEY, seed))


def test_new_owner_keeps_its_ike_sa_if_the_late_answer_never_reached_the_client() -> None:
    assert not was_reinstalled(run(f"{LATE_REKEY}; 1600 oneway g1 c1 ike +2000", 1))


@pytest.mark.installs_singly
@pytest.mark.parametrize("standbys", [["g2"], ["g2", "g3"]])
def test_standbys_that_cannot_add_the_address_retry_every_five_seconds(standbys) -> None:
    refusals = "".join(f"0 deny {name} +8000; " for name in standbys)
    cluster = run(f"g{len(standbys) + 1} c1; 0 service lan; {refusals}100 crash g1 +13000", 1)
    assert cluster.trace.counts["address-failed"] == 2 * len(standbys)
    assert cluster.gateway_of(cluster.clients["c1"]).name in standbys
