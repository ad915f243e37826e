"""The installed package on gateways that were set up by the manual, through two power cuts.

`.ci/run` runs the deployment `lan`, and `make lab` all.
"""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE, SWITCH_OVER
from tests.lab.acceptance.job import run_drill
from tests.missed_times import expect_in_time
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = pytest.mark.lab

OUTAGE_MAX_S = 2.0
BGP_DELAY_S = 1.0
"""How much longer a flow may take whose route comes from a BGP session inside its tunnel."""
CUTS = ("first cut", "second cut")
LONG = DEPLOYMENTS.keys() - {"lan", "bird"}


def _drill(deployment, system):
    name = f"{deployment}-{system}"
    marks = [pytest.mark.xdist_group(f"acceptance-{name}")]
    if system != systems.own().name or deployment in LONG:
        marks.append(pytest.mark.long)
    return pytest.param((deployment, system), id=name, marks=marks)


@pytest.fixture(
    scope="module",
    params=[
        _drill(each, system) for each in DEPLOYMENTS for system in systems.chosen(on_both=each == "tutorial")
    ],
)
def found(request, package_for, tmp_path_factory):
    deployment, system = request.param[0], systems.system(request.param[1])
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    name = f"acceptance-{deployment}-{system.name}"
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    done = run_drill(deployment, system=system, package=package_for(system), results=results)
    assert done.exit_status == 0, f"logs are in {results}\n{done.console[-8000:]}"
    findings = json.loads((results / FINDINGS_FILE).read_text())
    return {
        **findings,
        "delay_s": DEPLOYMENTS[deployment].api_delay_s + DEPLOYMENTS[deployment].script_delay_s,
        "had_clients": SWITCH_OVER in DEPLOYMENTS[deployment].sections(),
    }


def test_installing_and_joining_disturbs_no_client(found):
    if not found["had_clients"]:
        pytest.skip("the page begins with gateways that have no clients")
    assert found["sessions_kept_by_installation"]
    traffic = found["traffic"]["installation"]
    assert all(flow["sent"] > 10 for flow in traffic.values())
    assert {name: flow["lost"] for name, flow in traffic.items()} == dict.fromkeys(traffic, 0)


@pytest.mark.parametrize("phase", [*CUTS, "reboot", "end"])
def test_every_flow_resumes_within_two_seconds(found, phase):
    limit_s = OUTAGE_MAX_S + (found["delay_s"] if phase in CUTS else 0)
    for name, flow in found["traffic"][phase].items():
        extra_s = BGP_DELAY_S if name in found.get("bgp_flows", ()) else 0
        expect_in_time(
            flow["outage_s"] <= limit_s + extra_s, (name, flow), has_ended=flow.get("has_resumed", False)
        )


@pytest.mark.parametrize("phase", CUTS)
def test_the_power_cut_hit_a_gateway_with_clients(found, phase):
    assert any(flow["lost"] for flow in found["traffic"][phase].values())


def test_no_client_reconnects(found):
    assert found["newcomers_seen"] == 2, "the capture misses handshakes"
    assert found["handshakes"] == []
    assert found["sessions_kept"] == dict.fromkeys(CUTS, True)


def test_the_gateways_initiate_each_tunnel_once_and_verify_names_it_as_untested(found):
    if "initiated" not in found:
        pytest.skip("the gateways initiate no tunnel")
    assert found["initiated"] == {"cloud1": 1, "cloud2": 1, "branch": 1}
    assert "site-to-site tunnels were not tested: branch, cloud1, cloud2" in found["verify"]


def test_bgp_replaces_the_static_route_on_the_new_holder(found):
    if "bgp_routes" not in found:
        pytest.skip("no tunnel has BGP inside")
    assert "172.31.1.0/24 via 169.254.10.1 dev vti1" in found["bgp_routes"]
    assert "172.31.2.0/24 via 169.254.11.1 dev vti2" in found["bgp_routes"]


def test_nothing_leaves_in_the_clear(found):
    assert found["clear_text"] == []


def test_no_sequence_number_is_used_twice(found):
    assert found["esp_packets"] > 500
    assert found["repeated_sequence_numbers"] == []


def test_no_two_clients_have_one_virtual_ip(found):
    addresses = found["addresses"]["end"]
    assert len(set(addresses.values())) == len(addresses), addresses


def test_doctor_passes_only_once_clients_are_protected(found):
    before = {"before the restart": 1} if found["had_clients"] else {}
    assert found["doctor"] == {**before, "first cut": 0, "second cut": 0}


@pytest.mark.parametrize(
    ("fault", "step", "fix"),
    [
        ("forward rule", "forward", "allow forwarding from and to 10.99.1.0/24"),
        ("masquerade", "nat", "masquerade 10.99.1.0/24"),
        ("next hop", "network", "next hop self"),
        ("route filter", "return-route", "route filter"),
        ("reverse path", "reverse-path", "net.ipv4.conf.eth1.rp_filter=2"),
        ("mtu", "mtu", "the same MTU"),
    ],
)
def test_verify_finds_a_fault_before_the_failover(found, fault, step, fix):
    if not found["faults"]:
        pytest.skip("the deployment has no faults")
    seen = found["faults"][fault]
    faulty, sound = seen["results"]["brussels"], seen["results"]["frankfurt"]
    assert (faulty["outcome"], faulty["step"], sound["outcome"]) == ("failed", step, "works")
    assert fix in faulty["remedy"]
    assert (seen["broken"]["exit"], seen["repaired"]["exit"]) == (1, 0)
    assert found["kernel_sas"]["first cut"]["brussels"] > 2, "the repaired standby took over no client"


def test_updown_scripts_work_in_the_sandbox(found):
    if "updown" not in found:
        pytest.skip("the deployment has no updown scripts")
    updown = found["updown"]
    assert updown["failures"] == []
    assert {"ipsec _updown iptables", "/usr/local/sbin/log-session"} == set(updown["run_by_gossipsa"])
    assert sorted(updown["logged"]["up-client"]) == sorted(updown["logged"]["down-client"])
    assert updown["rules_before"] > 0 == updown["rules_left"]


def test_radius_sessions_are_whole_and_doctor_names_a_standby_that_would_lose_them(found):
    if "radius" not in found:
        pytest.skip("the deployment has no RADIUS server")
    assert all(row["is_closed"] for row in found["radius"]["rows"])
    # A newcomer has a row for each attempt that a booting gateway had no virtual IP for.
    moved = found["addresses"]["first cut"]
    rows = [row for row in found["radius"]["rows"] if row["user"] in moved]
    assert [(row["user"], row["cause"]) for row in rows] == [(user, "User-Request") for user in sorted(moved)]
    assert all(row["bytes_in"] and row["bytes_out"] for row in rows)
    warnings = found["radius"]["doctor"]
    assert "cannot continue the RADIUS sessions of north" in warnings["no server"]
    assert "cannot resolve radius.invalid" in warnings["unknown name"]
    assert "RADIUS" not in warnings["repaired"]


def test_a_local_user_cannot_bind_the_ha_port(found):
    assert {"Install gossipsa", "reboot"} <= found["ha_port"].keys()
    assert found["ha_port"] == {when: ["refused"] * 3 for when in found["ha_port"]}


def test_the_sandbox_hides_the_authority_key_but_not_charons_and_allows_network_sysctls(found):
    for seen in found["sandbox"]:
        assert seen["hidden_charon_keys"] == []
        assert (seen["visible_keys"], seen["writable"]) == ([], ["/proc/sys/net/ipv4/ip_forward"])
