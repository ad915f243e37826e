"""The health summary: its state for each condition, and that every consumer shows the same one."""

import msgspec
import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect.doctor import render
from gossipsa.cli.inspect.status_view import render_status
from gossipsa.core.drain import DrainReason
from gossipsa.daemon.health.summary import assess
from gossipsa.daemon.metrics.metrics import metric_families, render_text
from gossipsa.findings import Check, as_warnings, not_checked, problem, warning
from gossipsa.status import AddressStatus, GatewayStatus, PoolStatus, RefusalStatus, Rehearsal, Unserved
from tests.daemon.doctor.test_mesh_checks import ALIVE, DAY_S, NOW_S, STATUS
from tests.daemon.doctor.test_mesh_diagnosis import diagnosed

OTHER = replace(ALIVE, name="c")
REHEARSAL = Rehearsal(gateway="a", clients=10, carried={"b": 10}, left={})
WELL = replace(STATUS, members=(ALIVE, OTHER), copies={"2": 10}, rehearsal=REHEARSAL)
ADDRESS = AddressStatus(address="192.0.2.9", home="a", holder="a", takers=("b",))


def with_other(**changes: object) -> GatewayStatus:
    return replace(WELL, members=(ALIVE, replace(OTHER, **changes)))


DOWN = with_other(state="failed")
AT_OTHER = replace(ADDRESS, holder="c")
LEFT = with_other(state="left")
REFUSAL = RefusalStatus(gateway="d", address="192.0.2.4:7946", reason="enrolment key used up")
FULL = PoolStatus(name="staff", size=10, leases=10)
CASES = {
    "all is well": (replace(WELL, addresses=(ADDRESS,)), "healthy", ""),
    "full pool": (replace(WELL, pools=(FULL,)), "degraded", "pool-exhausted"),
    "full pool beside another": (replace(WELL, pools=(replace(FULL, has_alternative=True),)), "healthy", ""),
    "pool with lost addresses": (
        replace(WELL, pools=(replace(FULL, leases=3, shortage="none is free"),)),
        "degraded",
        "pool-exhausted",
    ),
    "dead gateway": (DOWN, "degraded", "gateway-down"),
    "dead after a drain": (with_other(state="failed", draining=True), "degraded", "gateway-down"),
    "left after a drain": (with_other(state="left", draining=True), "healthy", ""),
    "shut down": (with_other(state="left", silent=True), "degraded", "gateway-down"),
    "stopped with clients": (with_other(state="left", stranded=3), "degraded", "clients-unprotected"),
    "drained": (with_other(draining=True), "healthy", "draining"),
    "one missed probe": (with_other(state="suspect"), "healthy", "gateway-suspected"),
    "alone": (replace(WELL, members=()), "critical", "no-standby"),
    "just connected": (replace(WELL, copies={"0": 1, "2": 10}, copies_since_s={"0": 0.05}), "healthy", ""),
    "no copy for long": (
        replace(WELL, copies={"0": 1, "2": 9}, copies_since_s={"0": 60.0}),
        "degraded",
        "clients-unprotected",
    ),
    "replication off": (replace(WELL, copies={"0": 10}), "degraded", "clients-unprotected"),
    "refused": (replace(WELL, immovable={"ppk": 1}), "degraded", "clients-unprotected"),
    "one replica of two": (replace(WELL, copies_since_s={"1": 60.0}), "healthy", "few-replicas"),
    "mesh of two": (replace(WELL, members=(ALIVE,), copies_since_s={"1": 60.0}), "healthy", ""),
    "expires soon": (with_other(ends_s=NOW_S + 20 * DAY_S), "healthy", "identity-expires"),
    "expires today": (with_other(ends_s=NOW_S + 7_200), "critical", "identity-expires-now"),
    "expired": (with_other(ends_s=NOW_S - 1), "critical", "identity-refused"),
    "cloned": (replace(WELL, name_lost=True), "critical", "identity-refused"),
    "charon gone": (
        replace(WELL, draining=True, draining_because=(DrainReason.IKE_DAEMON_MISSING.value,)),
        "critical",
        "gateway-fault",
    ),
    "route not moved": (replace(WELL, unfinished_moves=("no table",)), "degraded", "check-problem"),
    "switchover": (replace(WELL, roles={"installing": 4}), "healthy", ""),
    "failover": (replace(DOWN, roles={"installing": 4}), "degraded", "gateway-down failover-in-progress"),
    "failed failover": (replace(DOWN, roles={"held": 4}), "critical", "clients-not-served gateway-down"),
    "address lost": (
        replace(WELL, addresses=(replace(ADDRESS, holder=""),)),
        "critical",
        "address-not-served",
    ),
    "address without standby": (
        replace(WELL, addresses=(replace(ADDRESS, takers=()),)),
        "degraded",
        "address-unprotected",
    ),
    "failed planned move": (replace(WELL, roles={"held": 2}), "critical", "clients-not-served"),
    "retry of a failed move": (
        replace(WELL, roles={"installing": 2}, unserved=2),
        "critical",
        "clients-not-served",
    ),
    "address of a silent host": (
        replace(LEFT, addresses=(replace(AT_OTHER, answers=False),)),
        "critical",
        "address-not-served",
    ),
    "address without gossipsa": (replace(LEFT, addresses=(replace(AT_OTHER, answers=True),)), "healthy", ""),
    "address not probed yet": (replace(LEFT, addresses=(AT_OTHER,)), "degraded", "not-checked"),
    "address without charon": (
        replace(with_other(ike_daemon_down=True, draining=True), addresses=(AT_OTHER,)),
        "critical",
        "address-not-served gateway-fault",
    ),
    "address without uplink": (
        replace(WELL, uplink_down=True, addresses=(ADDRESS,)),
        "critical",
        "address-not-served",
    ),
    "peer without uplink": (
        replace(with_other(uplink_down=True), addresses=(AT_OTHER,)),
        "critical",
        "address-not-served",
    ),
    "unrepaired": (replace(WELL, unrepaired=("client routes: no link",)), "critical", "clients-not-served"),
    "unserved elsewhere": (with_other(has_unserved=True), "critical", "clients-not-served"),
    "refuses a host": (replace(WELL, refusals=(REFUSAL,)), "healthy", "gateway-refused"),
    "is refused": (
        replace(WELL, members=(), refusals=(replace(REFUSAL, refuses_us=True),)),
        "critical",
        "identity-refused no-standby",
    ),
    "starting": (replace(WELL, settled=False), "degraded", "not-checked"),
}


@pytest.mark.parametrize("case", CASES)
def test_status_doctor_and_metrics_agree(case: str) -> None:
    status, state, conditions = CASES[case]
    health = assess(status)
    assert (health.state, [each.condition for each in health.reasons]) == (state, conditions.split())
    assert next(render_status(status, all_clients=False)) == health.summary
    metrics = render_text(metric_families(status, events={}, driver=(), gauges={}))
    assert f'gossipsa_health{{state="{state}"}} 1' in metrics
    diagnosis = diagnosed(status=status)
    assert next(render(diagnosis)).startswith(f"{state.capitalize()}: ")
    has_problem = any(each.severity == "problem" for each in diagnosis.findings)
    assert has_problem == (state != "healthy" and conditions != "not-checked")


def test_summary_counts_as_protected_only_what_was_confirmed() -> None:
    assert assess(DOWN).summary == "Degraded: 2 of 3 gateways up, 10 of 10 local clients protected"
    assert assess(CASES["just connected"][0]).summary.endswith(
        "10 of 11 local clients protected (1 not confirmed yet)"
    )
    assert assess(CASES["alone"][0]).summary == (
        "Critical: no standby, 1 of 1 gateway up, 10 of 10 local clients unprotected"
    )


def test_what_was_not_checked_is_not_healthy() -> None:
    skipped = as_warnings([not_checked(Check.KERNEL, reason="no permission", required=True)])
    assert assess(replace(WELL, findings=tuple(skipped))).state == "degraded"
    bare = {
        key: value
        for key, value in msgspec.to_builtins(WELL).items()
        if key in ("name", "boot", "identity", "members", "clients", "copies", "counts")
    }
    health = assess(msgspec.convert(bare, GatewayStatus))
    assert (health.state, health.protected) == ("degraded", 0)


def test_finding_of_many_gateways_is_one_reason_whatever_their_order() -> None:
    clock = warning(Check.CLOCK, "the clock is not synchronised", "run NTP")
    a, b, c = (replace(WELL, name=name, findings=(clock,)) for name in "abc")
    health = assess(a, others=[c, b])
    assert [(each.gateways, each.severity) for each in health.reasons] == [(("a", "b", "c"), "warning")]
    assert (health.state, health) == ("healthy", assess(a, others=[b, c]))
    assert assess(replace(WELL, findings=(problem(Check.KERNEL, "no ESP", ""),))).state == "critical"
    assert assess(replace(WELL, findings=(problem(Check.POOLS, "unknown", ""),))).state == "degraded"


def test_fault_of_charon_is_reported_once() -> None:
    unfit = replace(WELL, rehearsal=replace(REHEARSAL, obstacle="ike-daemon: no plugin `ha`"))
    assert [each.cause for each in assess(unfit).reasons] == ["no client can fail over: no plugin `ha`"]
    finding = problem(Check.CHARON, "charon runs without `ha`", "restart charon")
    assert [each.remedy for each in assess(unfit, findings=[finding]).reasons] == ["restart charon"]


def test_clients_of_a_dead_gateway_are_counted_across_the_mesh() -> None:
    reports = [Unserved(counts={"c": {"silent": count}}, clients=()) for count in (2, 3)]
    health = assess(replace(DOWN, roles={"held": 5}), others=(), unserved=reports)
    assert (health.state, health.reasons[0].cause[:24]) == ("critical", "5 clients did not answer")


def test_clients_lost_in_a_planned_move_are_critical_on_the_web_page() -> None:
    no_dead_owner = [Unserved(counts={}, clients=())]
    assert (
        assess(WELL, others=[replace(WELL, name="b", unserved=2)], unserved=no_dead_owner).state == "critical"
    )


def test_undrain_is_advised_only_for_the_operators_drain() -> None:
    def advises(status: GatewayStatus) -> bool:
        return any("undrain" in each.remedy for each in assess(status).reasons)

    assert not advises(with_other(draining=True))
    for why in DrainReason:
        assert advises(replace(WELL, draining=True, draining_because=(why.value,))) == (
            why is DrainReason.OPERATOR
        )


def test_remedy_names_the_command_that_lists_unprotected_clients() -> None:
    other = replace(CASES["refused"][0], name="b")
    assert "`gossipsa clients --unprotected` there" in assess(WELL, others=[other]).reasons[0].remedy
