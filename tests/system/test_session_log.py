"""The installed package logs the sessions of real clients through power cuts and a full disk."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.xdist_group("session-log")]

OUTAGE_MAX_S = 2.0


@pytest.fixture(scope="module", params=systems.chosen())
def found(request, package_for, tmp_path_factory):
    name, system = f"session-log-{request.param}", systems.system(request.param)
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    done = run_on_testbed(
        ["tests.lab.acceptance.session_log"],
        DEPLOYMENTS["lan"],
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    return json.loads((results / FINDINGS_FILE).read_text())


def outcomes(listed):
    return [(each["state"], each["reason"], each["end"] is not None) for each in listed["sessions"]]


def test_survivor_knows_who_had_each_address_and_why_the_session_ended(found):
    listed = found["after the cut"]
    assert [each["virtual_ips"][0] for each in listed["sessions"]] == found["addresses"]
    assert outcomes(listed) == [
        ("ended", "client", True),
        ("ended", "disconnect", True),
        ("current", "", False),
    ]
    assert all(each["identity"] and each["start"] for each in listed["sessions"])
    assert len(listed["sessions"][2]["legs"]) == 2
    assert list(listed["gaps"].values()) == ["it is down or cut off"]


def test_reboot_keeps_the_log_and_invents_no_end(found):
    assert outcomes(found["after both cuts"]) == [
        *outcomes(found["after the cut"])[:2],
        ("unknown", "unknown", False),
    ]


def test_only_root_reads_the_log(found):
    assert found["mode"] == "600 root"


def test_events_name_the_user_and_the_addresses(found):
    assert sum("client-connected" in each for each in found["journal"]) == 3
    assert sum("client-gone" in each and "reason=" in each for each in found["journal"]) == 2
    assert all("virtual_ips=" in each and "remote_address=" in each for each in found["journal"])


def test_full_disk_costs_no_login_no_failover_and_no_entry(found):
    assert found["logs in with a full disk"]
    assert ["disk is full" in each for each in found["full disk"]["gaps"].values()] == [True, True]
    assert found["failover with a full disk"]["sessions_kept"]
    assert max(found["failover with a full disk"]["outages_s"].values()) <= OUTAGE_MAX_S
    later = outcomes(found["disk freed"])[3:]
    assert later == [("ended", "client", True), *[("current", "", False)] * 3]
