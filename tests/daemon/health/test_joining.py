"""What the other gateways say while a new gateway's charon is not ready."""

import pytest
from msgspec.structs import replace

from gossipsa.daemon.health.faults import judged_stop, own_faults
from gossipsa.daemon.health.summary import assess
from gossipsa.examination import Check, problem
from tests.daemon.doctor.test_mesh_checks import ALIVE, NOW_S
from tests.daemon.health.test_faults import STOP
from tests.daemon.health.test_summary import AT_OTHER, OTHER, WELL

NEW = replace(OTHER, issued_s=NOW_S - 5)
ITS_STATUS = replace(
    WELL,
    name=NEW.name,
    identity=replace(WELL.identity, issued_s=NEW.issued_s),
    members=(ALIVE, replace(ALIVE, name=WELL.name)),
    findings=(problem(Check.CHARON, "charon runs without its plugin `ha`", "restart charon"),),
)


@pytest.fixture(params=["without its plugin", "restarting"])
def seen(request):
    def status(new=NEW, standby=ALIVE, **changes):
        is_down = request.param == "restarting"
        members = (standby, replace(new, ike_daemon_down=is_down))
        return replace(WELL, members=members, faults=() if is_down else own_faults(ITS_STATUS), **changes)

    return status


def test_a_new_gateway_degrades_a_protected_mesh_and_is_no_target_for_a_stop(seen):
    assert assess(seen()).state == "degraded"
    assert not judged_stop(replace(STOP, addresses={"192.0.2.9": NEW.name}), seen()).safe


def test_the_answer_is_the_same_for_the_whole_mesh(seen):
    assert assess(seen(), others=[ITS_STATUS]).state == "degraded"


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"new": replace(NEW, issued_s=NOW_S - 61)}, id="setup was not finished, or a reboot"),
        pytest.param({"standby": replace(ALIVE, state="failed")}, id="the only standby"),
        pytest.param({"standby": replace(ALIVE, draining=True)}, id="the other is drained"),
        pytest.param({"standby": replace(ALIVE, issued_s=NEW.issued_s)}, id="identities were renewed"),
        pytest.param({"addresses": (AT_OTHER,)}, id="it holds an address"),
    ],
)
def test_a_gateway_that_clients_may_rely_on_stays_critical(seen, changes):
    assert assess(seen(**changes)).state == "critical"


def test_the_new_gateway_itself_is_critical():
    assert assess(ITS_STATUS).state == "critical"
