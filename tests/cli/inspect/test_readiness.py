"""A rolling upgrade waits for the restarted gateway, and not for faults that waiting cannot fix."""

import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect.readiness import obstacles, require_ready
from gossipsa.core.drain import DrainReason
from gossipsa.daemon.health.summary import assess
from gossipsa.errors import GossipsaError
from gossipsa.findings import Check, problem
from gossipsa.status import DrillResult
from tests.daemon.health.test_summary import ALIVE, DOWN, WELL, with_other

PEER = replace(WELL, name="b", members=(replace(ALIVE, name="a"),))


@pytest.mark.parametrize(
    "status",
    [
        replace(WELL, immovable={"ikev1": 1}),
        replace(WELL, immovable={"no-connection": 1}, copies={"0": 1, "2": 9}),
        replace(WELL, drills=(DrillResult(owner="a", standby="b", outcome="failed"),)),
        with_other(ike_daemon_down=True),
        DOWN,
    ],
)
def test_unhealthy_mesh_can_be_upgraded(status):
    assert assess(status).state != "healthy"
    assert list(obstacles(status, {"b": replace(PEER, copies_since_s={"0": 0.02})}, ())) == []


@pytest.mark.parametrize(
    ("status", "peer", "text"),
    [
        (replace(WELL, members=()), PEER, "has not found any other gateway"),
        (replace(WELL, settled=False), PEER, "still looking"),
        (replace(WELL, ike_daemon_down=True), PEER, "charon is not running"),
        (replace(WELL, draining_because=(DrainReason.TRACK_FAILED.value,)), PEER, "tracked check"),
        (replace(WELL, boot="01"), PEER, "b has not seen"),
        (replace(WELL, copies_since_s={"0": 3.0}), PEER, "clients of a have no copy"),
        (WELL, replace(PEER, copies_since_s={"0": 3.0}), "clients of b have no copy"),
        (WELL, replace(PEER, copies={"0": 9}, immovable={"no-connection": 9}), "any client of b"),
        (WELL, replace(PEER, immovable={"not-checked": PEER.owned}), "checked the copies of b"),
        (WELL, None, "b does not answer"),
    ],
)
def test_gateway_that_cannot_stand_in_yet_is_not_ready(status, peer, text):
    (found,) = obstacles(status, {"b": peer}, ())
    assert text in found


def test_only_findings_that_affect_all_clients_count():
    findings = [problem(check, check.value, "") for check in (Check.KERNEL, Check.SECRETS, Check.POOLS)]
    assert list(obstacles(WELL, {"b": PEER}, findings)) == ["kernel", "secrets"]


def test_former_version_is_not_ready(tmp_path):
    with pytest.raises(GossipsaError, match="not the installed version"):
        require_ready(tmp_path, replace(WELL, version="0.3.0"))
