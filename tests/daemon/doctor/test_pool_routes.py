"""Packets for clients need a route before a policy finds them. In a network namespace of the test's own."""

import os
import subprocess
import sys
from ipaddress import ip_address
from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.daemon.doctor.interfaces import without_route
from gossipsa.daemon.doctor.pool_checks import check_routes

_INSIDE = "GOSSIPSA_ROUTE_TEST"
_ROUTED, _UNROUTED, _FORBIDDEN, _UNROUTED_6 = map(
    ip_address, ("10.99.1.0", "10.98.1.0", "10.97.1.0", "fd99::")
)


@pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")
def test_missing_routes_are_found_inside() -> None:
    for command in ("link set lo up", "route add 10.99.0.0/16 dev lo", "route add unreachable 10.97.0.0/16"):
        subprocess.run(["ip", *command.split()], check=True)
    missing = without_route([_ROUTED, _UNROUTED, _FORBIDDEN, _UNROUTED_6])
    assert missing == {_UNROUTED, _FORBIDDEN, _UNROUTED_6}


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_missing_routes_are_found() -> None:
    inside = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", str(Path(__file__))]
    done = subprocess.run(
        inside, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout


def test_pool_without_route_is_a_problem() -> None:
    pools = {"near": Pool(base="10.99.1.0", size=254), "far": Pool(base="10.98.1.0", size=254)}
    (finding,) = check_routes(pools, unreachable={"10.98.1.0"})
    assert finding.severity == "problem"
    assert "no route to pool 'far'" in finding.cause
