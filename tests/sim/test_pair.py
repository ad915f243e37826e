"""A pair declares a silent peer dead early. That moves no client that three gateways would leave alone."""

import pytest

from tests.sim.test_tracking import BOTH_METHODS, moves

pytestmark = pytest.mark.usefixtures("standby")


@BOTH_METHODS
def test_short_faults_move_no_client(method: str) -> None:
    faults = "0 pause g1 +300; 1500 pause g2 +900; 5000 stall g1 +900; 9000 unplug g2 +900"
    assert moves(f"g2 c1; {faults}{method}") == []


@pytest.mark.parametrize("gateways", [2, 3])
def test_host_that_stalls_for_a_second_loses_its_client(gateways: int) -> None:
    assert moves(f"g{gateways} c1; 0 service lan; 0 pause g1 +1100")
