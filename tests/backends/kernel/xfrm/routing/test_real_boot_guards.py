"""The guards that a gateway adds after a boot, on a real kernel (ESP is not needed)."""

import json
import random
import sys
import time
from ipaddress import ip_network
from pathlib import Path

import pytest

from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE
from gossipsa.backends.kernel.xfrm.spd.departures import GUARDED_S
from gossipsa.cli.demo.mesh_authority import MeshAuthority
from gossipsa.daemon.features.guards.boot import guard_after_boot
from gossipsa.daemon.features.guards.network_guards import STATE_FILE
from tests.backends.guards.kernel_state import REMOVE_GUARDS
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, CLIENT6
from tests.backends.kernel.xfrm.routing.test_real_guard_tables import SITE, device_to, having

HOMES = {
    "a": {
        "published": ["10.99.1.0/24", "fd99::/112"],
        "seen": ["10.98.0.7/32", "11.0.0.7/32", str(SITE)],
        "guarded": False,
    },
    "b": {"published": ["10.99.2.0/24"], "seen": [], "guarded": True},
}
LASTING = {"10.99.1.1", "fd99::1", "10.98.0.7"}
GUARDED = {*LASTING, "11.0.0.7", "10.99.2.1", str(SITE[1])}


@pytest.fixture
async def config(real_policy_rig: XfrmRig, tmp_path: Path, monkeypatch):
    run(REMOVE_GUARDS)
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    authority = MeshAuthority("m", random.Random(1).randbytes)
    authority.enrol("a", site="s", zone="z", key_file=tmp_path / "key", identity_file=tmp_path / "identity")
    (tmp_path / STATE_FILE).write_text(json.dumps({"homes": HOMES}))
    file = tmp_path / "gossipsa.toml"
    file.write_text(f'[gateway]\nidentity_file = "identity"\nstate_directory = "{tmp_path}"\nmisspelt = 1\n')
    forwarding = "/proc/sys/net/ipv4/conf/under-test/forwarding"
    before = run(f"cat {forwarding}; echo 1 > {forwarding}").strip()
    yield file
    run(f"echo {before} > {forwarding}")


def discarded() -> set[str]:
    return {
        each
        for each in (*GUARDED, "203.0.113.1", "fd98::1")
        if device_to(each, f"{CLIENT6 if ':' in each else CLIENT} iif under-test") == DEVICE
    }


def own_discarded() -> set[str]:
    return {each for each in (*GUARDED, "203.0.113.1", "fd98::1") if device_to(each) == DEVICE}


async def test_only_traffic_without_a_specific_route_is_discarded(config: Path) -> None:
    await guard_after_boot(config)
    assert discarded() == GUARDED
    assert own_discarded() == LASTING
    with having("route", f"10.99.1.1 via {CLIENT} proto bgp"), having("route", f"fd99::/16 via {CLIENT6}"):
        assert discarded() == GUARDED - {"10.99.1.1", "fd99::1"}
        assert own_discarded() == LASTING - {"10.99.1.1", "fd99::1"}


async def test_pools_are_guarded_on_a_gateway_that_has_only_taken_clients_over(config: Path) -> None:
    config.with_name(STATE_FILE).write_text(json.dumps({"homes": {"b": HOMES["a"]}}))
    config.with_name("swanctl.conf").write_text(
        "connections {\n staff {\n pools = four, six\n }\n}\n"
        "pools {\n four {\n addrs = 10.99.1.0/24\n }\n six {\n addrs = fd99::/112\n }\n"
        " unused {\n addrs = 10.99.2.0/24\n }\n}\n"
    )
    await guard_after_boot(config)
    assert own_discarded() == {"10.99.1.1", "fd99::1"}


async def test_guard_of_a_pool_outlasts_that_of_one_client(config: Path) -> None:
    await guard_after_boot(config)
    route = ClientRoute(ip_network("10.99.1.1"), CLIENT)
    async with open_xfrm_kernel(XfrmSettings()) as kernel:
        assert await kernel.guard_departing([route]) == (None,)
        await kernel.end_departures([route.destination])
    assert own_discarded() == LASTING


async def test_daemon_ends_all_guards_but_those_of_its_virtual_ips(config: Path) -> None:
    await guard_after_boot(config)
    async with open_xfrm_kernel(XfrmSettings()) as kernel:
        await kernel.end_departures([SITE])
        assert discarded() == GUARDED - {str(SITE[1])}
        await kernel.departure_routes.end_expired(now_s=time.monotonic() + GUARDED_S)
        assert discarded() == own_discarded() == LASTING
        # Without the first rule, the others are written again from what the kernel lists.
        run("ip rule delete priority 32765")
        await kernel.guard_networks("a", 4, sources=[], destinations=[])
    await guard_after_boot(config)
    assert discarded() == own_discarded() == LASTING


async def test_command_needs_no_network(config: Path) -> None:
    command = f"{sys.executable} -m gossipsa run --guards-only --config {config}"
    routes = run(f"unshare --net sh -ec '{command}; ip route show table all'")
    assert f"10.99.1.0/24 dev {DEVICE}" in routes
    assert f"fd99::/112 dev {DEVICE}" in routes


async def test_gateway_that_never_had_clients_gets_no_device(config: Path) -> None:
    config.with_name(STATE_FILE).unlink()
    config.with_name("identity").unlink()
    await guard_after_boot(config)
    assert DEVICE not in run("ip link")
