"""A drain whose target runs an earlier release, which does not report its imports."""

import pytest

from gossipsa.core.gateway import Gateway
from tests.releases.earlier_cores import FourthCore
from tests.sim.test_failed_moves import drained, long


@pytest.mark.parametrize(
    ("fault", "gateway"),
    [
        ("620 kill g2 +1000", "g2"),
        long("620 crash g2 +10000", "g1"),
        long("1500 crash g2 +10000", "g1"),
    ],
)
def test_former_owner_keeps_its_record_for_an_earlier_release(fault, gateway):
    def make_core(**arguments):
        return (FourthCore if arguments["keyring"].name == "g2" else Gateway)(**arguments)

    assert drained(f"g2 c1; 0 service lan; {fault}", make_core=make_core)[0] == gateway
