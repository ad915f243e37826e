"""Tunnels with overlapping selectors: what is blocked, what clashes, and what is predicted."""

from ipaddress import ip_address, ip_network
from itertools import pairwise

import pytest
from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.scope import UNIQUE, Scope
from gossipsa.backends.kernel.xfrm.routing.route_paths import unusable_scopes
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import TunnelInterface
from gossipsa.backends.reconciler.routes import MovedSites
from gossipsa.backends.reconciler.traffic import Traffic
from gossipsa.core.model.effects import CheckClients
from gossipsa.core.model.inputs import CapabilitiesChanged, ClientInstalled
from gossipsa.core.replication.peer_index import may_be_one
from gossipsa.daemon.state.state_files import read_sites, write_sites
from gossipsa.ipsec.security_association import Identity
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.backends.reconciler.bench import Bench, route_of
from tests.daemon.recorders import activate_of, install_of, make_client

ANY, OFFICE, BRANCH, SUMMARY = "0.0.0.0/0", "10.0.0.0/16", "172.20.1.0/24", "172.20.0.0/16"
POLICY_BASED = ChildPolicy()
RED, BLUE = (ChildPolicy(Scope(mark, 0xFF)) for mark in (1, 2))
EACH_ITS_OWN = ChildPolicy(Scope(UNIQUE, 0xFF), has_script=True)


class Sites:
    """Gives the bench's IKE daemon a configuration, and its kernel scopes and interfaces."""

    def __init__(self, bench: Bench) -> None:
        self.policies, self.scopes, self.interfaces = {}, {}, []
        self._bench = bench
        bench.ike.child_policies = self.child_policies
        for name in ("scopes_of", "scoped_blocks", "unusable_interfaces"):
            setattr(bench.kernel, name, getattr(self, name))

    def add(self, number, local, remote, policy, *, peer=None):
        client, state = make_client(number)
        child = replace(state.children[0], local_selectors=_all_of(local), remote_selectors=_all_of(remote))
        ike_sa = replace(
            state.ike_sa,
            connection=f"site{number}",
            local=replace(state.ike_sa.local, address=ip_address("192.0.2.100")),
            remote_identity=Identity(2, b"peer%d" % (peer or number)),
            virtual_addresses=(ip_network(remote)[0],) if remote.endswith("/32") else (),
        )
        self.policies[ike_sa.connection, child.name] = policy
        self.scopes[child.outbound_spi] = (
            Scope(100 + number, 0xFF) if policy.scope.is_unique else policy.scope
        )
        return client, replace(state, ike_sas=(ike_sa,), children=(child,))

    async def child_policies(self):
        return dict(self.policies)

    async def scopes_of(self, ids):
        return {sa.id: self.scopes[sa.id.spi] for sa in self._bench.sad.sas_of(ids)}

    async def scoped_blocks(self):
        return ()

    async def unusable_interfaces(self, scopes):
        return unusable_scopes(scopes, self.interfaces)


def _all_of(text):
    network = ip_network(text)
    return (TrafficSelector(protocol=0, from_port=0, to_port=65535, start=network[0], end=network[-1]),)


async def predicted(bench: Bench, client) -> str:
    (checked,) = await bench.do(CheckClients(clients=(client,)))
    return checked.reasons[0][1]


@pytest.mark.parametrize(
    ("served", "arriving", "keyword"),
    [
        ((ANY, ANY, RED), (OFFICE, BRANCH, POLICY_BASED), ""),
        ((ANY, ANY, RED), (ANY, ANY, BLUE), ""),
        ((ANY, ANY, EACH_ITS_OWN), (ANY, ANY, EACH_ITS_OWN), ""),
        ((OFFICE, BRANCH, RED), (OFFICE, BRANCH, BLUE), ""),
        ((OFFICE, SUMMARY, POLICY_BASED), (OFFICE, BRANCH, POLICY_BASED), ""),
        ((OFFICE, BRANCH, POLICY_BASED), (OFFICE, ANY, POLICY_BASED), ""),
        ((OFFICE, ANY, POLICY_BASED), (OFFICE, "10.99.0.1/32", POLICY_BASED), ""),
        ((OFFICE, BRANCH, POLICY_BASED), (OFFICE, BRANCH, POLICY_BASED), "in-use"),
        ((ANY, ANY, RED), (ANY, ANY, RED), "in-use"),
        ((ANY, "10.99.0.1/32", RED), (OFFICE, "10.99.0.1/32", BLUE), "in-use"),
        ((ANY, ANY, RED), (ANY, ANY, POLICY_BASED), "selectors"),
        ((ANY, ANY, RED), (ANY, ANY, ChildPolicy(Scope(interface_id=7))), "no-interface"),
        ((ANY, ANY, RED), (ANY, ANY, ChildPolicy(Scope(interface_id=7), has_script=True)), ""),
    ],
)
async def test_takeover_ends_as_predicted(bench: Bench, autojump_clock, served, arriving, keyword) -> None:
    sites = Sites(bench)
    own, other = sites.add(1, *served), sites.add(2, *arriving)
    await bench.start()
    await bench.connect(*own)

    reason = await predicted(bench, other)
    (outcome,) = await bench.do(install_of(*other))

    assert reason.partition(":")[0] == keyword
    assert reason == ("" if isinstance(outcome, ClientInstalled) else outcome.reason)


@pytest.mark.parametrize(("remote", "clashes"), [(BRANCH, False), ("10.99.0.1/32", True)])
async def test_connections_of_a_service_address_share_networks_but_no_virtual_ip(
    bench: Bench, autojump_clock, remote, clashes
) -> None:
    sites = Sites(bench)
    primary, backup = (sites.add(number, OFFICE, remote, POLICY_BASED) for number in (1, 2))
    await bench.start()
    bench.host.is_service_address = lambda _: True
    await bench.connect(*primary)
    assert bool(await predicted(bench, backup)) == clashes


async def test_served_backup_pauses_only_while_the_primary_has_decoys(bench: Bench, autojump_clock) -> None:
    sites = Sites(bench)
    primary, backup = (sites.add(n, OFFICE, BRANCH, ChildPolicy(priority=100 * n)) for n in (1, 2))
    await bench.start()
    bench.host.is_service_address = lambda _: True
    await bench.connect(*backup)
    await bench.do(install_of(*primary))

    steps = ["block", "import", "replace_sas", "unblock"]
    assert [each for each in bench.kernel.calls if each in steps] == steps


async def test_unique_mark_is_blocked_before_the_real_keys_arrive(bench: Bench, autojump_clock) -> None:
    tunnel = Sites(bench).add(1, ANY, ANY, EACH_ITS_OWN)
    await bench.start()
    await bench.do(install_of(*tunnel))

    (traffic,) = bench.host.scopes.traffic(tunnel[1])
    assert bench.host.blocks.entries_for(Traffic(traffic.remote, None, Scope(101, 0xFF)))
    calls = [each for each in bench.kernel.calls if each in ("import", "block", "replace_sas")]
    assert calls == ["import", "block", "replace_sas"]
    await bench.do(activate_of(*tunnel))
    assert not bench.sad.blocked_traffic()


def test_mark_needs_a_vti_only_if_that_is_known() -> None:
    scope = Scope(7, 0xFF)
    assert unusable_scopes([scope], []) == {}
    assert unusable_scopes([scope], [], [scope]) == {scope: "no VTI has the key 7"}
    assert unusable_scopes([scope], [TunnelInterface("vti7", 9, True, key=7)], [scope]) == {}


async def test_core_hears_when_a_prediction_no_longer_holds(bench: Bench, autojump_clock) -> None:
    sites = Sites(bench)
    own, copy = (sites.add(number, ANY, ANY, ChildPolicy(Scope(interface_id=7))) for number in (1, 2))
    await bench.start()
    assert (await predicted(bench, copy)).startswith("no-interface")
    assert await bench.wait(21) == ()

    for change, keyword in (
        (lambda: sites.interfaces.append(TunnelInterface("xfrm7", 9, True, 7)), ""),
        (lambda: bench.submit(route_of(*own)), "in-use"),
        (lambda: bench.submit(route_of(*own, present=False)), ""),
    ):
        change()
        assert await bench.wait(20) == (CapabilitiesChanged(),)
        assert (await predicted(bench, copy)).partition(":")[0] == keyword


async def test_peer_that_has_reconnected_is_left_to_the_core(bench: Bench, autojump_clock) -> None:
    sites = Sites(bench)
    new, old = (sites.add(number, OFFICE, BRANCH, POLICY_BASED, peer=1) for number in (1, 2))
    await bench.start()
    await bench.connect(*new)
    assert await predicted(bench, old) == ""
    assert may_be_one(new[1], old[1])


async def test_two_route_based_tunnels_of_one_peer_do_not_replace_each_other(
    bench: Bench, autojump_clock
) -> None:
    sites = Sites(bench)
    (_, first), (_, second) = sites.add(1, ANY, ANY, RED), sites.add(2, ANY, ANY, BLUE, peer=1)
    assert not may_be_one(first, second)
    assert may_be_one(first, first)


@pytest.mark.parametrize("has_moved", [True, False])
@pytest.mark.parametrize("order", [1, -1], ids=["break-before-make", "make-before-break"])
async def test_moved_site_keeps_its_route_when_it_reauthenticates(bench, autojump_clock, has_moved, order):
    sites = Sites(bench)
    sessions = [sites.add(number, OFFICE, BRANCH, POLICY_BASED, peer=1) for number in (1, 2, 3)]
    await bench.start()
    first = sessions[0]
    await bench.do(
        *(install_of(*first), activate_of(*first)) if has_moved else [route_of(*first, present=True)]
    )
    for old, new in pairwise(sessions):
        for effect in (route_of(*old, present=False), route_of(*new, present=True))[::order]:
            await bench.do(effect)
        assert bench.sad.routes() == (ip_network(BRANCH),) * has_moved
    await bench.do(route_of(*sessions[-1], present=False))
    assert not bench.sad.routes()


@pytest.mark.parametrize("has_moved", [True, False])
async def test_moved_site_is_routed_after_a_restart_between_sessions(
    bench, autojump_clock, tmp_path, has_moved
):
    async def start():
        await bench.start()
        bench.host.routes._moved_sites = MovedSites(
            read_sites(tmp_path), lambda known: write_sites(tmp_path, known)
        )

    sites = Sites(bench)
    old, new = (sites.add(number, OFFICE, BRANCH, POLICY_BASED, peer=1) for number in (1, 2))
    await start()
    await bench.do(*(install_of(*old), activate_of(*old)) if has_moved else [route_of(*old, present=True)])
    await bench.do(route_of(*old, present=False))
    await start()
    assert not bench.sad.routes()
    await bench.do(route_of(*new, present=True))
    assert bench.sad.routes() == (ip_network(BRANCH),) * has_moved
