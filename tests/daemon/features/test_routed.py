"""The routes for the pools of routed service addresses, and what `doctor` says about them."""

import errno
import json
import os
import subprocess
from contextlib import closing
from ipaddress import ip_address, ip_network
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from gossipsa.backends.addresses.host import METRIC_FIRST, HostAddresses
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.netlink.routes import TableRoute
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.configured_pools import pools_in
from gossipsa.core.model.effects import AddressesProven
from gossipsa.daemon.clients.upkeep import Upkeep
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.guards.pool_guards import PoolGuards
from gossipsa.daemon.features.routed.checks import check_routing
from gossipsa.daemon.features.routed.pool_routes import wanted_routes
from gossipsa.daemon.features.routed.task import RoutedTask
from gossipsa.errors import KernelError
from tests.backends.strongswan.real_charon import network_namespace

ONE, TWO = map(ip_address, ("198.51.100.1", "198.51.100.2"))
POOL = ip_network("10.99.1.0/24")
ROUTED = '[addresses]\nby = "route"\ntakes = ["198.51.100.0/24"]\n'


def routes_for(pools, *, proven=(ONE, TWO), present=(), **metrics):
    held = [
        SimpleNamespace(address={"ONE": ONE, "TWO": TWO}[name], interface=7, metric=each)
        for name, each in metrics.items()
    ]
    template = TableRoute(254, POOL, 7)
    routes = [template._replace(metric=each) for each in present]
    wanted = wanted_routes(pools, held, template, proven=proven, present=routes)
    return {(each.destination, each.metric) for each in wanted}


def test_a_pool_has_the_metric_of_its_own_address_and_no_route_without_it():
    assert routes_for({POOL: frozenset([ONE])}, ONE=900, TWO=800) == {(POOL, 900)}
    assert routes_for({POOL: frozenset([ONE])}, TWO=800) == set()


def test_a_pool_of_any_address_follows_the_one_that_has_moved_most():
    assert routes_for({POOL: None}, ONE=900, TWO=800) == {(POOL, 800)}
    assert routes_for({POOL: None}) == set()


def test_an_unproven_address_does_not_improve_the_metric_of_its_pool():
    assert routes_for({POOL: None}, proven=(), ONE=800) == {(POOL, METRIC_FIRST)}
    assert routes_for({POOL: None}, proven=(ONE,), ONE=900, TWO=800) == {(POOL, 900)}
    assert routes_for({POOL: None}, proven=(), present=[900], ONE=800) == {(POOL, 900)}
    assert routes_for({POOL: None}, proven=(), present=[800], ONE=900) == {(POOL, 900)}


@pytest.mark.parametrize(
    ("line", "addresses"),
    [
        ("local_addrs = 198.51.100.1, 198.51.100.2", {ONE, TWO}),
        ("local_addrs = 198.51.100.0/24", None),
        ("local_addrs = 0.0.0.0", None),
        ("local_addrs = vpn.example.net", None),
        ("", None),
    ],
)
def test_pools_are_read_with_the_addresses_of_their_connections(tmp_path: Path, monkeypatch, line, addresses):
    pools = f"pools {{\nused {{\naddrs = {POOL}\n}}\nspare {{\naddrs = 10.99.2.0/24\n}}\n}}\n"
    (tmp_path / "swanctl.conf").write_text(f"connections {{\nstaff {{\npools = used\n{line}\n}}\n}}\n{pools}")
    (tmp_path / "strongswan.conf").write_text("")
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    assert pools_in(read_charon_configuration()) == {POOL: addresses}


@pytest.mark.parametrize(
    ("text", "named"),
    [
        (ROUTED, ["[track] routes", "announce_pools"]),
        (f'{ROUTED}[track]\nroutes = ["198.18.0.1"]', ["announce_pools"]),
        (f'{ROUTED}announce_pools = true\n[track]\nroutes = ["198.18.0.1"]', []),
        ('[addresses]\ntakes = ["192.0.2.100"]', []),
    ],
)
def test_doctor_names_the_settings_that_an_upgraded_gateway_lacks(tmp_path, text, named):
    (tmp_path / "gossipsa.toml").write_text(f'[gateway]\nlisten = "192.0.2.10"\n{text}')
    remedies = [each.remedy for each in check_routing(load_configuration(tmp_path / "gossipsa.toml"))]
    assert len(remedies) == len(named)
    assert all(setting in remedy for setting, remedy in zip(named, remedies, strict=True))


async def test_pools_stay_guarded_through_an_unreadable_file_and_a_refusal(tmp_path, monkeypatch):
    guarded, reports, file = [], [], tmp_path / "swanctl.conf"

    class Kernel(XfrmKernel):
        def __init__(self):
            self.refusals = 2

        async def guard_pools(self, pools):
            self.refusals -= 1
            if self.refusals >= 0:
                raise KernelError("refused", errno=errno.EPERM)
            guarded.append(pools)

    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    file.write_text(f"connections {{ c {{ pools = p }} }}\npools {{ p {{ addrs = {POOL} }} }}")
    upkeep = Upkeep(
        None,
        served=tuple,
        report=reports.append,
        suspect=lambda *_: None,
        unrepaired_clients=lambda *_: {},
        absent_clients=lambda *_: frozenset(),
    )
    guards = PoolGuards(SimpleNamespace(report=reports.append, note_unrepaired=upkeep.note), Kernel())
    await guards.update()
    file.write_text("connections {")
    for unrepaired in (("pool guards: refused",), (), ()):
        await guards.update()
        assert upkeep.unrepaired() == unrepaired
    file.write_text("")
    await guards.update()
    assert (guarded, [each.event for each in reports]) == ([(POOL,), ()], ["guard-refused"])


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_pool_route_follows_the_address_and_spares_other_routes():
    def ip(command):
        return subprocess.check_output(["ip", *command.split()], text=True)

    async def route():
        with closing(HostAddresses()) as host:
            await task._route(host)

    def routes():
        trio.run(route)
        return {(each["dst"], each["metric"]) for each in json.loads(ip("-json route show table 7"))}

    method = SimpleNamespace(interface="held", announce_pools=True)
    configuration = SimpleNamespace(
        address_backend=method, xfrm=SimpleNamespace(routing_table=7, routing_protocol=99)
    )
    check = SimpleNamespace(name="route 0.0.0.0/0", state="ok")
    inspection = SimpleNamespace(tracked=lambda: [check])
    told = []

    async def tell(event):
        told.append((event.is_missing, event.with_ikev1))

    ike = SimpleNamespace(ikev1_peers=lambda: [SimpleNamespace(local=TWO)])
    task = RoutedTask(
        SimpleNamespace(
            configuration=lambda: configuration, inspection=inspection, tell=tell, ike=ike, kernel=None
        )
    )
    task._pools = {POOL: None}
    others = {(str(TWO), METRIC_FIRST), ("10.99.1.5", 1)}
    with network_namespace():
        ip("link add held up type veth peer name other")
        ip("address add 203.0.113.1/32 dev held")
        ip(f"address add {TWO}/32 dev other metric {METRIC_FIRST}")
        for destination, metric in others:
            ip(f"route add {destination} dev held table 7 proto 99 metric {metric}")
        assert routes() == others
        ip(f"address replace {ONE}/32 dev held metric {METRIC_FIRST - 1}")
        assert routes() == others | {(str(POOL), METRIC_FIRST)}, "this site may be the one that is cut off"
        task.effects[AddressesProven](AddressesProven(addresses=frozenset([ONE])))
        for metric in (METRIC_FIRST, METRIC_FIRST - 1):
            ip(f"address replace {ONE}/32 dev held metric {metric}")
            assert routes() == others | {(str(POOL), metric)}
        check.state = "failed"
        assert routes() == others, "a site without its provider draws no replies"
        check.state = "ok"
        assert routes() > others
        assert told == [(False, {TWO}), (True, {TWO}), (False, {TWO})]
        method.announce_pools = False
        assert routes() == others
