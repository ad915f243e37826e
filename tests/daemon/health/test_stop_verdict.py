"""A stop is judged by the gateways that would get the clients, and by no others."""

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.doctor.keepalived import Keepalived, VrrpAddress
from gossipsa.daemon.doctor.keepalived_checks import check_keepalived
from gossipsa.daemon.health.faults import judged_stop, own_faults
from gossipsa.findings import Check, warning
from gossipsa.status import Difference, DriftStatus, Fault, StopCost
from tests.daemon.doctor.test_examination import configured
from tests.daemon.health.test_faults import DROPPED, OTHER, OWN, STATUS, STOP, WORKS, differing


def judged(stop=STOP, **known):
    return judged_stop(stop, replace(STATUS, **known))


def test_healthy_target_does_not_make_a_loss_safe():
    assert not judged(replace(STOP, safe=False, lost={"ikev1": 1})).safe


def test_gateway_that_gets_only_an_address_is_a_target():
    assert not judged(StopCost(safe=True, addresses={"192.0.2.100": OTHER}), drills=(DROPPED,)).safe


@pytest.mark.parametrize(
    "known", [{"drills": (replace(DROPPED, dropped_by=""),)}, differing(Check.CONNECTIONS, lacking=(OTHER,))]
)
def test_fault_counts_only_on_a_target(known):
    assert not judged(**known).safe
    assert judged(replace(STOP, moved={"third": 1}), **known).safe


def test_clients_at_risk_name_the_standby_that_has_failed_its_drill():
    stop = StopCost(safe=False, at_risk={IneligibleReason.DRILL_FAILED: 1})
    drills = (
        DROPPED,
        replace(DROPPED, standby=OWN, dropped_by=OWN),
        replace(WORKS, standby="third", notes=("x",)),
    )
    verdict = judged(stop, drills=drills)
    assert ([each.partition(":")[0] for each in verdict.faults], verdict.not_checked) == ([OTHER], ())


@pytest.mark.parametrize(
    ("check", "gateways", "lacking"),
    [
        (Check.POOLS, (OWN, OTHER), (OTHER,)),
        (Check.CONNECTIONS, (OWN, OTHER), ()),
        (Check.SECRETS, (OWN, OTHER, "third"), (OWN, OTHER)),
        (Check.SECRETS, (OWN, OTHER, "third"), ("third",)),
        (Check.SECRETS, (OTHER, "third"), ()),
    ],
)
def test_difference_that_locks_no_client_out_allows_a_stop(check, gateways, lacking):
    difference = Difference(check=check, item="x", gateways=gateways, detail="differs", lacking=lacking)
    assert judged(drift=DriftStatus(differences=(difference,), count=1)).safe


def test_untested_target_and_untested_step_are_named():
    verdict = judged(
        replace(STOP, moved={OTHER: 1, "third": 1}), drills=(replace(WORKS, notes=("not checked: the MTU",)),)
    )
    assert verdict.not_checked == ("the MTU", "third: no drill has run")


def test_gateway_passes_on_only_what_no_other_can_see():
    firewall = Fault(
        condition="check-problem", check=Check.FIREWALL, gateway=OWN, cause="", remedy="", by=OWN
    )
    faults = (firewall, replace(firewall, by=OTHER), replace(firewall, check=Check.POOLS))
    findings = (warning(Check.CLOCK, "no NTP", ""),)
    assert own_faults(replace(STATUS, faults=faults, findings=findings)) == (firewall,)


def test_keepalived_that_would_take_the_address_back_makes_a_stop_unsafe(tmp_path):
    running = Keepalived(addresses=(VrrpAddress(address=ip_address("192.0.2.100")),), is_running=True)
    configuration = configured(tmp_path, '[addresses]\nown = ["192.0.2.100"]')
    assert not judged(findings=tuple(check_keepalived(running, configuration, used_by_clients=()))).safe
