"""Each reason for which setup refuses an address. test_harmful_plans.py has whole runs, and needs root."""

import dataclasses
from ipaddress import ip_address, ip_interface, ip_network
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gossipsa.backends.netlink.addresses import IFA_F_SECONDARY, AddressEntry
from gossipsa.backends.netlink.routes import TableRoute
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.cli.setup import address_checks, own_address
from gossipsa.cli.setup.address_checks import AddressChecks
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.status import AddressStatus

FREE, LINKED, ROUTER = map(ip_address, ("192.0.2.100", "192.0.2.101", "192.0.2.1"))
DEFAULT = TableRoute(254, ip_network("0.0.0.0/0"), 1, gateway=ROUTER)


def entry(text, *, interface=1, flags=0, is_global=True):
    address = ip_interface(text)
    return AddressEntry(interface, address.ip, address.ip, address.network.prefixlen, flags, is_global, 0)


FIXED, SECONDARY, BARE = (
    entry("192.0.2.10/24"),
    entry(f"{FREE}/24", flags=IFA_F_SECONDARY),
    entry(f"{FREE}/32"),
)


class Host:
    """A survey, and what the kernel and the neighbours would say."""

    charon, addresses, routers = None, (), ((ROUTER, "wan"),)
    pools = (Pool(name="staff", base="10.99.0.1", size=254, addresses="10.99.0.0/24"), Pool(base="", size=0))

    def __init__(self, directory):
        self.file, self.entries, self.routes, self.answering = directory / "gossipsa.toml", [FIXED], [], ()
        self.keepalived = SimpleNamespace(addresses=(), manages=lambda _: False)
        self.mesh = SimpleNamespace(addresses=(), examinations={})

    def has_address(self, address):
        return any(each.address == address for each in self.entries)

    async def list_routes(self, _):
        return self.routes

    def check(self, settings=f'own = ["{FREE}"]', *, pool=None, settled=(), expected=()):
        """Return the refusal, or "warning: " and the warnings, or nothing."""
        self.file.write_text(f'[gateway]\nlisten = "192.0.2.10"\n[addresses]\n{settings}')
        planned = load_configuration(self.file)
        planned = dataclasses.replace(
            planned, gateway=replace(planned.gateway, seeds=(Endpoint(ROUTER + 19, 7946),))
        )
        options = SimpleNamespace(pools={"new": ip_network(pool)} if pool else {})
        try:
            warnings = AddressChecks(self, planned, self.mesh).check(
                options, settled=set(settled), expected=set(expected)
            )
        except ConfigurationError as error:
            return str(error)
        return "".join(f"warning: {each}" for each in warnings)


@pytest.fixture
def host(tmp_path, monkeypatch):
    host = Host(tmp_path)
    for module in (address_checks, own_address):
        monkeypatch.setattr(module, "configured_addresses", lambda: host.entries)
    monkeypatch.setattr(own_address, "_configured_routes", host.list_routes)
    monkeypatch.setattr(address_checks, "device_of", lambda _: "wan")
    monkeypatch.setattr(
        address_checks,
        "answered_elsewhere",
        lambda asked: [it for it in asked if it.address in host.answering],
    )
    monkeypatch.setattr(address_checks, "check_ping", None)
    monkeypatch.setattr(address_checks, "os", SimpleNamespace(geteuid=lambda: 0))
    return host


@pytest.mark.parametrize(
    ("address", "use"),
    [
        ("192.0.2.1", "the router"),
        ("192.0.2.0", "the network address"),
        ("192.0.2.255", "the broadcast address"),
        ("192.0.2.20", "the mesh address"),
        ("10.99.0.1", "in pool staff"),
        ("10.99.0.254", "in pool staff"),
    ],
)
def test_new_address_with_another_use_is_refused(host, address, use):
    assert f"it is {use}" in host.check(f'own = ["{address}"]')
    assert not host.check(f'own = ["{address}"]', settled=[ip_address(address)])


@pytest.mark.parametrize("address", ["10.0.0.0", "10.0.1.1", "2001:db8::ff", "10.99.0.255", "::10.99.0.7"])
def test_address_at_the_edge_of_a_network_may_be_free(host, address):
    host.entries += map(entry, ("10.0.0.1/31", "10.0.1.0/31", "2001:db8::1/120"))
    assert not host.check(f'own = ["{address}"]')


@pytest.mark.parametrize(
    ("pool", "use"),
    [("192.0.2.0/29", "router"), ("192.0.2.8/29", "this host"), ("192.0.2.96/29", "floating")],
)
def test_only_a_new_pool_with_a_used_address_is_refused(host, pool, use):
    host.entries.append(entry("10.99.0.1/32"))
    assert use in host.check(pool=pool)
    assert not host.check(pool="10.99.0.0/24")


def test_address_that_answers_is_refused_unless_the_mesh_may_hold_it(host):
    host.answering = [FREE]
    assert not host.check(expected=[FREE])
    assert host.check(f'takes = ["{FREE}"]').startswith("warning")
    for holder in ("", "b"):
        host.mesh.addresses = [AddressStatus(address=str(FREE), holder=holder)]
        assert ("cannot be a floating address" in host.check()) != bool(holder)


def test_linked_address_that_answers_is_refused_on_a_standby_too(host):
    host.answering = [LINKED]
    group = f'takes = ["{FREE}"]\ngroup = [{{addresses = ["{FREE}", "{LINKED}"]}}]'
    assert host.check(group).startswith(f"{LINKED} cannot be")


def test_addresses_of_keepalived_are_in_service_already(host):
    host.entries, host.answering = [entry(f"{FREE}/24")], [FREE]
    host.keepalived = SimpleNamespace(addresses=host.entries, manages=FREE.__eq__)
    assert not host.check()


def test_without_root_a_free_address_is_not_checked(host):
    address_checks.os.geteuid = lambda: 1_000
    assert "not checked" in host.check()
    assert not host.check(expected=[FREE])


@pytest.mark.parametrize(
    ("entries", "routes", "by", "step"),
    [
        ([FIXED, SECONDARY], [DEFAULT], "lan", ""),
        ([FIXED, BARE], [DEFAULT], "route", ""),
        ([BARE], [DEFAULT._replace(interface=2), DEFAULT._replace(gateway=None)], "lan", ""),
        ([BARE], [DEFAULT], "lan", "add NEW/32"),
        ([SECONDARY, entry("10.0.0.1/24")], [], "lan", "add NEW/24"),
        ([SECONDARY, FIXED._replace(interface=2)], [], "lan", "add NEW/24"),
        ([SECONDARY, FIXED._replace(is_global=False)], [], "lan", "add NEW/24"),
        ([FIXED, SECONDARY._replace(flags=0)], [], "lan", "promote_secondaries=1"),
        ([FIXED, SECONDARY], [], "route", f"add {FREE}/32"),
        ([FIXED, BARE], [DEFAULT._replace(source=FREE)], "lan", "via 192.0.2.1 dev lo src 192.0.2.10\n"),
    ],
)
def test_own_address_is_refused_while_the_host_depends_on_it(host, entries, routes, by, step):
    host.entries, host.routes = entries, routes
    assert (step or f"warning: remove {FREE}") in host.check(f'own = ["{FREE}"]\nby = "{by}"')


def test_ipv6_subnet_has_no_primary_address(host):
    host.entries = [entry("2001:db8::1/64"), entry("2001:db8::2/64")]
    assert host.check('own = ["2001:db8::1"]').startswith("warning: remove")


@pytest.mark.parametrize("failure", ["", "no answer"])
def test_routed_address_is_pinged_because_clouds_answer_all_arp_requests(host, failure):
    async def ping(*_, **__):
        return failure

    address_checks.check_ping, host.answering = ping, [FREE]
    assert host.check(f'own = ["{FREE}"]\nby = "route"').startswith(f"warning: {FREE} answers pings") != bool(
        failure
    )
