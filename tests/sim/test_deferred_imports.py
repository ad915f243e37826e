"""Clients that only the kernel carries after a takeover keep their service, and reach the IKE daemon."""

from collections import Counter

import pytest

from sim.judge.play import play

_AN_HOUR = "0 defer 3600000"
"""No import happens in the background."""


def _events(schedule: str, seed: int = 2) -> Counter[str]:
    outcome = play(schedule, seed)
    assert not outcome.problem
    return Counter(outcome.cluster.trace.counts)


def test_client_is_imported_when_the_ike_daemon_is_needed() -> None:
    events = _events(f"g2 c1; {_AN_HOUR}; 100 crash g1 +5000")
    assert events["client-imported"] == events["client-moved"] == 1
    assert not events["rekey-refused"]


def test_restarted_gossipsa_adopts_a_client_that_only_the_kernel_carries() -> None:
    events = _events(f"g3 c1; {_AN_HOUR}; 100 crash g1 +9000; 950 kill g3 +200")
    assert events["client-adopted"] == events["client-imported"] == events["client-moved"] == 1


@pytest.mark.long
def test_client_of_a_service_address_is_taken_back_after_an_interrupted_import() -> None:
    fault = "0 interrupt any import 5 kill +300"
    events = _events(f"g3 c9; 0 service lan; 0 defer 4000; {fault}; 100 crash g1 +9000", seed=4)
    assert events["interrupted"] == 1
    # Each client of the interrupted batch has lost its SAs, and needs a new key.
    assert events["no-lane"] > 0
