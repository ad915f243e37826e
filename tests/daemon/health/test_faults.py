"""What one answer knows to break clients' traffic or logins, no other calls fine."""

import msgspec
import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect.readiness import obstacles
from gossipsa.daemon.finding_codes import Code, keepalived_addresses
from gossipsa.daemon.health.faults import compared_faults, judged_stop, own_faults
from gossipsa.daemon.health.summary import assess
from gossipsa.daemon.metrics.metrics import metric_families, render_text
from gossipsa.findings import Check, ConnectionDigest, GatewayDigest, problem, warning
from gossipsa.status import Difference, DriftStatus, DrillResult, GatewayStatus, PoolStatus, StopCost
from tests.daemon.doctor.test_mesh_checks import ALIVE, STATUS
from tests.daemon.features.history.test_running_mesh import run
from tests.daemon.health.test_running_mesh import says
from tests.daemon.test_three_gateways import running_mesh, until

OWN, OTHER = STATUS.name, ALIVE.name
STOP = StopCost(safe=True, moved={OTHER: 2})
WORKS = DrillResult(owner=OWN, standby=OTHER, outcome="works")
DROPPED = replace(WORKS, outcome="failed", step="forward", cause="did not forward", dropped_by=OTHER)


def reported(**changes):
    return {"faults": own_faults(replace(STATUS, name=OTHER, members=(), **changes))}


def forwarding(**versions):
    digests = {
        name: GatewayDigest(unix_s=0, charon_version="6", pools={"p": "10.9.0.1"}, forwards=forwards)
        for name, forwards in zip((OWN, OTHER), versions.values(), strict=True)
    }
    return {"faults": compared_faults(digests, own=OWN, is_complete=True)}


def differing(check, lacking=()):
    difference = Difference(check=check, item="x", gateways=(OWN, OTHER), detail="differs", lacking=lacking)
    return {"drift": DriftStatus(differences=(difference,), count=1)}


@pytest.mark.parametrize(
    "known",
    [
        {"drills": (DROPPED,)},
        reported(drills=(replace(DROPPED, owner=OTHER),)),
        reported(findings=(problem(Check.CERTIFICATES, "no private key", ""),)),
        forwarding(own=(4,), other=()),
        differing(Check.SECRETS, lacking=(OTHER,)),
        differing(Check.SECRETS),
    ],
    ids=["own drill", "its own drill", "its examination", "comparison", "missing user", "other password"],
)
def test_a_fault_of_the_standby_is_in_every_answer(known):
    status = replace(STATUS, **known)
    assert assess(status).worst(OTHER) in ("critical", "degraded")
    stop = judged_stop(STOP, status)
    assert not stop.safe
    assert stop.faults
    assert 'gossipsa_health{state="healthy"} 0' in render_text(
        metric_families(status, events={}, driver=(), gauges={})
    )


@pytest.mark.parametrize(
    "known",
    [
        {"drills": (replace(DROPPED, standby=OWN, dropped_by=OWN), WORKS)},
        forwarding(own=(), other=(4,)),
        reported(findings=(warning(Check.CLOCK, "no NTP", ""),)),
        differing(Check.SECRETS, lacking=(OWN,)),
        differing(Check.POOLS),
    ],
    ids=["own path", "own forwarding", "warning", "user missing here", "pool being grown"],
)
def test_a_stop_is_safe_in_spite_of_what_harms_nobody_on_the_standby(known):
    assert judged_stop(STOP, replace(STATUS, **known)).safe


def test_an_intended_difference_is_no_fault():
    site = {"backbone": ConnectionDigest(children={"net": "TUNNEL"})}
    one = GatewayDigest(unix_s=0, charon_version="6", connections=site, marked_children={"branch/net": True})
    other = replace(one, connections={}, marked_children={"branch/net": False})
    assert len(compared_faults({OWN: one, OTHER: other}, own=OWN, is_complete=True)) == 2
    other = replace(other, ignored=("connection backbone", "connection branch: vti"))
    assert not compared_faults({OWN: one, OTHER: other}, own=OWN, is_complete=True)


def test_an_exhausted_pool_is_shown_everywhere_but_stops_only_a_move_that_makes_it_worse():
    full = (PoolStatus(name="p", size=2, leases=2),)
    status = replace(STATUS, **reported(pools=full))
    assert assess(status).state == "degraded"
    assert not judged_stop(STOP, status).safe
    assert judged_stop(STOP, replace(status, pools=full)).safe


def test_a_stop_says_what_no_drill_has_checked():
    assert "[verify] targets" in judged_stop(STOP, STATUS).not_checked[0]
    skipped = judged_stop(STOP, replace(STATUS, drills=(replace(WORKS, outcome="not-checked", cause="why"),)))
    assert (skipped.safe, skipped.not_checked) == (True, (f"{OTHER}: why",))
    assert not judged_stop(STOP, replace(STATUS, drills=(WORKS,))).not_checked


def test_clients_without_replies_are_critical_only_with_a_failed_drill():
    unanswered = replace(STATUS, unanswered=2)
    assert [each.severity for each in assess(unanswered).reasons] == ["warning"]
    failed = replace(unanswered, drills=(replace(DROPPED, standby=OWN, dropped_by=OWN),))
    assert assess(failed).state == "critical"
    assert "clients-not-served" in [each.condition for each in own_faults(failed)]


def test_a_drained_gateway_may_fail_its_drills():
    assert not reported(drills=(replace(DROPPED, owner=OTHER),), draining=True, copies={})["faults"]


def test_readiness_ignores_what_waiting_would_not_change():
    status = replace(STATUS, drills=(DROPPED,), **forwarding(own=(), other=(4,)))
    assert not list(obstacles(status, {}, ()))


async def test_all_gateways_show_a_standbys_fault_until_it_ends(tmp_path, capsys):
    async with running_mesh(tmp_path) as mesh:
        owner, standby, third = mesh.hosts

        async def is_safe():
            return await run(owner, "status", "--safe-to-stop") == 0

        async def is_healthy():
            return (
                assess(msgspec.convert(await third.ask({"op": "status"}), GatewayStatus)).state == "healthy"
            )

        await until(is_safe)
        assert "Not checked: whether" in capsys.readouterr().out
        targets = (await owner.ask({"op": "rehearse"}))["stop"]["moved"]
        if standby.files.name not in targets:
            standby, third = third, standby
        (identity,) = tmp_path.glob(f"**/{standby.files.name}*.identity")
        identity.rename(hidden := identity.with_suffix(".hidden"))

        async def is_unsafe():
            return not await is_safe()

        await until(is_unsafe)
        assert f"NOT SAFE: {standby.files.name}: " in capsys.readouterr().err
        await until(lambda: says(third, identity.name))
        hidden.rename(identity)
        await until(is_safe)
        await until(is_healthy)


def test_a_stop_is_not_safe_while_charon_imports_clients():
    stop = judged_stop(STOP, replace(STATUS, kernel_only=7))
    assert (stop.safe, stop.at_risk) == (False, {"arriving": 7})


def test_stop_is_not_safe_while_its_target_has_a_failed_check():
    assert judged_stop(STOP, STATUS).safe
    assert not judged_stop(STOP, replace(STATUS, members=(replace(ALIVE, failed_checks=1),))).safe


def test_second_manager_is_recognised_by_its_code():
    finding = problem(Check.ADDRESSES, "any wording", "", code=Code.SECOND_MANAGER, about=("192.0.2.9",))
    assert not judged_stop(STOP, replace(STATUS, findings=(finding,))).safe
    assert "192.0.2.9" in keepalived_addresses(finding)
