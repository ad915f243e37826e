"""`gossipsa verify` finds what a standby would do to a client's packets, and disturbs nothing."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

POOL, POOL_6 = "10.99.1.0/24", "fd99::1:0/112"


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("verify_drills", timeout_s=240)


def _steps(verification: Findings) -> dict[tuple[str, str], tuple[str, str]]:
    return {(it["standby"], it["pool"]): (it["outcome"], it["step"]) for it in verification["results"]}


def test_every_owner_is_tested_with_every_standby_and_pool(findings: Findings) -> None:
    results = findings["healthy"]["results"]
    assert [each["outcome"] for each in results] == ["works"] * 12
    assert len({(each["owner"], each["standby"], each["pool"]) for each in results}) == 12
    assert findings["healthy"]["exit"] == 0


def test_each_fault_is_found_at_its_step(findings: Findings) -> None:
    assert _steps(findings["faulty"]) == {
        ("b", POOL): ("failed", "forward"),
        ("c", POOL): ("failed", "forward-reply"),
        ("b", POOL_6): ("failed", "mtu"),
        ("c", POOL_6): ("failed", "forward"),
    }
    assert (findings["faulty"]["exit"], findings["repaired"]["exit"]) == (1, 0)


def test_the_latest_result_decides_health_and_protection(findings: Findings) -> None:
    def conditions(name: str) -> set[str]:
        return {each["condition"] for each in findings[name]["health"]["reasons"]}

    assert "not-verified" in conditions("before")
    assert "drill-failed" in conditions("faulty status")
    assert findings["faulty status"]["immovable"] == {"drill-failed": 2}
    for name in ("healthy status", "repaired status"):
        assert not {"not-verified", "drill-failed"} & conditions(name)
        assert findings[name]["health"]["protected"] == 2
    assert all("failed at mtu" in findings[name]["text"] for name in ("status", "rehearse", "doctor"))
    assert 'gossipsa_drill_passed{gateway="b"} 0' in findings["metrics"]["text"]


def test_absent_target_fails_the_drills(findings: Findings) -> None:
    """The scenario itself fails if the ICMP errors about this target leave in the clear."""
    steps = _steps(findings["absent target"])
    assert steps["b", POOL] == steps["c", POOL] == ("failed", "routing")


def test_dead_next_hop_of_the_large_packets_fails_the_drill(findings: Findings) -> None:
    """Here too, the scenario fails if ICMP errors leave in the clear."""
    assert _steps(findings["dead next hop"])["b", POOL][0] == "failed"


def test_real_clients_lose_nothing(findings: Findings) -> None:
    assert set(findings["pings_lost"]) == {0}


def test_only_the_block_outlasts_a_healthy_drill(findings: Findings) -> None:
    kernels = findings["without blocks"]
    assert "src " in kernels["before"]["a"]
    assert kernels["at once"] == kernels["before"]


def test_nothing_is_left_even_by_a_killed_standby(findings: Findings) -> None:
    kernels = findings["kernels"]
    assert kernels == dict.fromkeys(
        ("before", "healthy", "faulty", "absent target", "dead next hop", "killed"), kernels["before"]
    )
    assert _steps(findings["killed"])["b", POOL] == ("not-checked", "")


@pytest.mark.long
def test_interfaces_and_proxy_arp(run_scenario: RunScenario) -> None:
    assert _steps(run_scenario("verify_kinds", timeout_s=240)) == {
        ("b", "10.97.1.0/24"): ("works", ""),
        ("c", "10.97.1.0/24"): ("failed", "install"),
        ("b", "10.98.1.0/24"): ("not-checked", ""),
        ("c", "10.98.1.0/24"): ("works", ""),
        ("b", "10.96.1.0/24"): ("works", ""),
        ("c", "10.96.1.0/24"): ("works", ""),
    }


@pytest.mark.long
def test_replies_that_follow_a_service_address_are_relayed(run_scenario: RunScenario) -> None:
    found = run_scenario("verify_cloud", timeout_s=240)
    passed = {(standby, pool): ("works", "") for standby in "bc" for pool in (POOL, POOL_6)}
    assert _steps(found["healthy"]) == passed
    assert all("relayed the replies" in each["notes"][0] for each in found["healthy"]["results"])
    assert _steps(found["faulty"]) == passed | {("c", POOL): ("not-checked", "forward-reply")}
