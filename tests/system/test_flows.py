"""A client's connections survive behind a strict firewall, with and without source NAT."""

import pytest

from tests.lab.scenarios.flows import NAT_ADDRESSES
from tests.lab.topology import server_address
from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_WITH_NAT = ["iptables", pytest.param("nftables", marks=pytest.mark.long)]
_ALL = [*_WITH_NAT, pytest.param("redirected", marks=pytest.mark.long)]
_FIRST_TIMEOUT_S = 0.5
"""TCP's first retransmission timeout on the lab's paths, rounded up. Each further one doubles."""


@pytest.fixture
def found(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(f"flows_{request.param}", timeout_s=300)


@pytest.mark.parametrize("found", _ALL, indirect=True)
def test_every_connection_survives_every_move(found: Findings) -> None:
    assert {"power cut", "drain", "second power cut"} <= set(found["resumed"])
    assert found["resumed"] == dict.fromkeys(found["resumed"], found["sessions"])
    assert (found["errors"], found["losses"]) == ({}, [])


@pytest.mark.parametrize("found", _ALL, indirect=True)
def test_a_connection_resumes_with_the_first_retransmission_after_the_tunnel(found: Findings) -> None:
    has_ended = all(resumed == found["sessions"] for resumed in found["resumed"].values())
    for stalls in found["stalls_s"].values():
        limit_s = 2 * stalls["tunnel"] + _FIRST_TIMEOUT_S
        expect_in_time(max(stalls.values()) <= limit_s, stalls, has_ended=has_ended)


@pytest.mark.parametrize("found", _WITH_NAT, indirect=True)
def test_nat_addresses_and_entries_are_only_where_the_client_is(found: Findings) -> None:
    assert found["seen_as"] == sorted(NAT_ADDRESSES.values())
    assert list(found["nat_holders"].values()) == [[found["holder"]]] * len(NAT_ADDRESSES)
    assert found["left_on_drained"] == []


@pytest.mark.parametrize("found", _WITH_NAT, indirect=True)
def test_explain_shows_the_connections_and_doctor_accepts_the_rules(found: Findings) -> None:
    for text in ("Replicated connections:", "tcp", "udp", "icmpv6", f"from {NAT_ADDRESSES[4]}:"):
        assert text in found["explained"]
    assert [each for each in found["firewall_findings"] if "connections" in each["cause"]] == []


@pytest.mark.parametrize("found", _WITH_NAT, indirect=True)
def test_only_translated_packets_are_unencrypted(found: Findings) -> None:
    expected = {frozenset((nat, server_address(version))) for version, nat in NAT_ADDRESSES.items()}
    assert {frozenset(line.split()[2:5:2]) for line in found["clear_text"]} == expected
