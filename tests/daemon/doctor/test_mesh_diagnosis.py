"""Only checks that ran on every gateway appear as fine, and what prevents failover is a problem."""

import msgspec
import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect.doctor import render
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.mesh_diagnosis import Diagnosis, MeshReports, diagnose_mesh
from gossipsa.findings import OF_GATEWAY, Check, ConnectionDigest, Examination, not_checked, problem
from gossipsa.status import ClientStatus, DriftStatus, DrillResult, GatewayStatus, Rehearsal
from tests.daemon.doctor.test_mesh_checks import ALIVE, DIGEST, SALES, STATUS

HERE = Examination(findings=(), digest=replace(DIGEST, takes=()), checked=OF_GATEWAY)
THERE = replace(HERE, digest=replace(HERE.digest, pools={"clients": "10.99.2.0/24"}))


def diagnosed(
    there: Examination = THERE,
    *,
    status: GatewayStatus = STATUS,
    their_status: GatewayStatus = STATUS,
    daemon: Examination = HERE,
) -> Diagnosis:
    statuses = {"b": replace(their_status, name="b", members=(replace(ALIVE, name="a"),))}
    reports = MeshReports(status=status, examinations={"a": daemon, "b": there}, statuses=statuses)
    return diagnose_mesh(HERE, reports, firewall=((), ()))


def problems(diagnosis: Diagnosis) -> list[tuple[str, str]]:
    return [(each.gateway, each.check) for each in diagnosis.findings if each.severity == "problem"]


def test_correct_mesh_passes_but_its_firewall_is_never_called_fine() -> None:
    diagnosis = diagnosed(status=replace(STATUS, drift=DriftStatus(compared=("b",))))
    assert diagnosis.findings == ()
    assert not any(each.required for each in diagnosis.not_checked)
    assert diagnosis.healthy == (*OF_GATEWAY, Check.MESH, Check.CLIENTS)


def test_healthy_mesh_takes_a_few_lines_and_passed_drills_need_no_advice() -> None:
    drill = DrillResult(owner="a", standby="b", outcome="works")
    diagnosis = diagnosed(status=replace(STATUS, drift=DriftStatus(compared=("b",)), drills=(drill,)))
    assert list(render(diagnosis))[1:] == [
        "",
        "15 checks passed on a, b.",
        "Not checked, or only in part: firewall.",
        "1 of 1 drill passed.",
        "`gossipsa doctor --all` has the details.",
    ]
    assert "gossipsa verify" not in "".join(render(diagnosis, with_details=True))
    assert "gossipsa verify" in "".join(render(diagnosed()))


def test_secrets_that_were_not_compared_are_fine_only_here() -> None:
    gap = not_checked(Check.SECRETS, reason="hidden", gateway="b")
    for drift in (None, DriftStatus(compared=("b",), not_compared=(gap,))):
        diagnosis = diagnosed(status=replace(STATUS, drift=drift))
        assert Check.SECRETS in {*diagnosis.healthy_here} - {*diagnosis.healthy}


def test_check_that_another_gateway_skipped_is_fine_only_here() -> None:
    gap = not_checked(Check.CLOCK, reason="adjtimex was refused")
    diagnosis = diagnosed(replace(THERE, checked=tuple({*OF_GATEWAY} - {Check.CLOCK}), not_checked=(gap,)))
    assert Check.CLOCK in {*diagnosis.healthy_here} - {*diagnosis.healthy}
    assert "clock on b: adjtimex was refused" in render(diagnosis, with_details=True)
    assert "\nNot checked, or only in part: clock, " in "\n".join(render(diagnosis))


def test_checks_that_a_gateway_does_not_list_count_as_not_run() -> None:
    answer = {"findings": [], "digest": {"unix_s": DIGEST.unix_s}}
    diagnosis = diagnosed(msgspec.convert(answer, Examination))
    assert not {*diagnosis.healthy} & {*OF_GATEWAY}
    assert not any(each.required for each in diagnosis.not_checked)


def test_live_gateway_that_does_not_report_fails_the_command() -> None:
    diagnosis = diagnose_mesh(HERE, MeshReports(status=STATUS, silent=("b",)), firewall=None)
    assert diagnosis.healthy == (Check.MESH,)
    assert [each.gateway for each in diagnosis.not_checked if each.required] == ["b"]


def test_unprotected_clients_are_a_problem_on_any_gateway() -> None:
    assert problems(diagnosed(their_status=replace(STATUS, immovable={"ppk": 1}))) == [("b", "clients")]
    assert problems(diagnosed(status=replace(STATUS, copies_since_s={"0": 60.0}))) == [("", "clients")]
    assert problems(diagnosed(status=replace(STATUS, copies_since_s={"0": 0.1, "1": 60.0}))) == []
    client = ClientStatus(
        client="00",
        role="owner",
        owner="a",
        epoch="",
        sequence=0,
        remote="",
        virtual_addresses=(),
        children=1,
        replicas=("b",),
        acknowledged=1,
        nat="closed",
        movable=False,
        unprotected_because=IneligibleReason.BEHIND_NAT.because("its NAT may drop the redirect"),
    )
    assert problems(diagnosed(status=replace(STATUS, clients=(client,)))) == [("", "clients")]
    assert problems(diagnosed(their_status=replace(STATUS, address_clashes=("10.9.0.1",)))) == [
        ("b", "pools")
    ]
    cut_off = replace(ALIVE, closed=("datagrams to it", "datagrams from it", "stream"))
    assert problems(diagnosed(status=replace(STATUS, members=(cut_off,)))) == [("", "mesh")]


def test_dead_gateway_fails_the_command() -> None:
    members = (ALIVE, replace(ALIVE, name="c", state="failed"))
    assert problems(diagnosed(status=replace(STATUS, members=members))) == [("c", "mesh")]


def test_daemon_that_cannot_reach_charon_is_a_problem_although_the_command_can() -> None:
    blind = replace(HERE, digest=replace(DIGEST, charon_version=""))
    (finding,) = diagnosed(daemon=blind).findings
    assert "charon.user" in finding.remedy
    outdated = replace(HERE, findings=(problem(Check.POOLS, "unknown pool", "list it"),))
    assert problems(diagnosed(daemon=outdated)) == [("", "pools")]


@pytest.mark.parametrize(
    ("here", "there", "expected"),
    [
        ({}, {"connections": {}}, "problem connections"),
        ({"connections": {"sales": SALES, "lan": ConnectionDigest(children={"lan": "PASS"})}}, {}, ""),
        ({"pools": {"alice": "10.9.0.5-10.9.0.5"}}, {"pools": {"alice": "10.9.0.5-10.9.0.5"}}, ""),
        ({"pools": {"alice": "10.99.2.5-10.99.2.5"}}, {}, "problem pools"),
        ({"forwards": (4, 6)}, {"forwards": (4,)}, ""),
        ({"forwards": (4,)}, {"forwards": ()}, "problem kernel"),
        ({"probe_port": 500}, {"ike_ports": (501, 4501)}, "problem ports"),
        ({"probe_port": 501}, {"ike_ports": (501, 4501)}, ""),
        ({"service_addresses": ("192.0.2.9",)}, {}, "problem addresses"),
        ({"service_addresses": ("192.0.2.9",)}, {"takes": None}, ""),
        ({"service_addresses": ("192.0.2.9",)}, {"takes": ("192.0.2.0/24",)}, ""),
        (
            {"service_addresses": ("192.0.2.9",), "linked": {"192.0.2.9": ("10.0.0.9",)}},
            {"takes": ("192.0.2.0/24",)},
            "problem addresses",
        ),
        *(
            (
                {"connections": {"sales": replace(SALES, local_identity="a.example", reauth_s=reauth_s)}},
                {"connections": {"sales": replace(SALES, local_identity=identity)}},
                expected,
            )
            for identity, reauth_s, expected in (
                ("a.example", 3600, ""),
                ("b.example", 0, "warning connections"),
                ("b.example", 3600, "problem connections"),
            )
        ),
    ],
)
def test_differences_between_gateways(
    here: dict[str, object], there: dict[str, object], expected: str
) -> None:
    digests = {"a": replace(HERE.digest, **here), "b": replace(THERE.digest, **there)}
    assert "".join(f"{each.severity} {each.check}" for each in compare(digests, own="a")) == expected


@pytest.mark.parametrize("is_examined", [True, False])
def test_missing_ha_plugin_is_reported_once_for_each_gateway(is_examined: bool) -> None:
    found = (problem(Check.CHARON, "charon runs without its plugin `ha`", "restart charon"),) * is_examined
    obstacle = "no-ha-plugin: charon runs without its ha plugin"
    rehearsal = Rehearsal(gateway="a", clients=0, carried={}, left={}, by="a", obstacle=obstacle)
    status = replace(STATUS, rehearsal=rehearsal)
    reports = MeshReports(
        status=status,
        examinations={"b": replace(THERE, findings=found)},
        statuses={"b": replace(status, name="b", members=(replace(ALIVE, name="a"),))},
    )
    diagnosis = diagnose_mesh(replace(HERE, findings=found), reports, firewall=None)
    assert "".join(render(diagnosis)).count("charon runs without") == 1
    assert problems(diagnosis) == [("", Check.CHARON), ("b", Check.CHARON)]
