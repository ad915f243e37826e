"""When a client must not bypass the IKE daemon, by arming or by a direct installation."""

import errno

import pytest
from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.buffers import UndoneError
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.data_paths import NotInstalledError
from gossipsa.backends.kernel.scope import Scope
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import TunnelInterface
from gossipsa.backends.reconciler.client_parts import client_routes, sa_ids
from gossipsa.core.model.inputs import ArmedForwarded, ArmingPossible, ClientFailed, ClientsArmed
from gossipsa.errors import KernelError
from tests.backends.reconciler.bench import outbound_blocks, with_same_traffic
from tests.backends.reconciler.test_arming import arm_of, forward_of, patch_of
from tests.backends.reconciler.test_scopes import ANY, BRANCH, OFFICE, POLICY_BASED, RED, Sites
from tests.daemon.recorders import FIRST, LAST, activate_of, install_of, remove_of

VIRTUAL_IP = "10.99.0.1/32"
ROUTE_BASED = ChildPolicy(Scope(interface_id=7))


@pytest.mark.parametrize(
    ("remote", "policy", "is_armed"),
    [
        pytest.param(VIRTUAL_IP, POLICY_BASED, True, id="road warrior"),
        pytest.param(BRANCH, POLICY_BASED, True, id="site"),
        pytest.param(VIRTUAL_IP, RED._replace(has_script=True), False, id="scripted interface"),
        pytest.param(VIRTUAL_IP, ROUTE_BASED, False, id="missing interface"),
    ],
)
async def test_client_whose_routes_depend_on_the_host_is_not_armed(
    bench, autojump_clock, remote, policy, is_armed
):
    client, state = Sites(bench).add(1, OFFICE, remote, policy)
    await bench.start(arms=True)
    assert await bench.do(arm_of(client, state)) == (ClientsArmed(refused=() if is_armed else (client,)),)


@pytest.mark.parametrize("lacks", ["numbers", "kernel support"])
async def test_client_is_not_armed_if_it_lacks(bench, autojump_clock, lacks):
    await bench.start(arms=True)
    client, state = bench.client(1)
    bench.paths.covers = lambda *_: lacks != "kernel support"
    order = arm_of(client, state, sent=LAST if lacks == "numbers" else FIRST)
    assert await bench.do(order, patch_of(client, state, 900)) == (ClientsArmed(refused=(client,)),)


async def test_client_is_disarmed_when_its_interface_disappears(bench, autojump_clock):
    sites = Sites(bench)
    routed, plain = sites.add(1, OFFICE, VIRTUAL_IP, ROUTE_BASED), bench.client(2)
    sites.interfaces.append(TunnelInterface("xfrm7", 9, True, 7))
    await bench.start(arms=True)
    await bench.do(arm_of(*routed), arm_of(*plain))
    sites.interfaces.clear()
    assert await bench.wait(3) == (ArmingPossible(lost=routed[:1]),)


async def inherited_block(bench, client, state):
    bench.sad.block_outbound(outbound_blocks(state))
    await bench.start(arms=True)


async def inherited_sas(bench, client, state):
    await bench.do(arm_of(client, state))
    await bench.do(forward_of(client))
    await bench.start(arms=True)


async def inherited_later_route(bench, client, state):
    bench.sad.add_routes([replace(route, generation=9) for route in client_routes(state)])
    await bench.start(arms=True)


async def unconfirmed_import(bench, client, state):
    bench.ike.refuses.add("import")
    await bench.do(replace(install_of(client, state), imports_first=True))
    bench.ike.refuses.clear()


async def rival_being_installed(bench, client, state):
    await bench.do(install_of(*with_same_traffic(state)))


async def earlier_import(bench, client, state):
    await bench.do(replace(install_of(client, state), imports_first=True))


async def spent_range(bench, client, state):
    await bench.do(install_of(client, state))
    bench.sad.delete_sas(sa_ids(state))
    await bench.do(remove_of(client, state))


@pytest.mark.parametrize(
    "obstacle",
    [inherited_block, inherited_sas, inherited_later_route, unconfirmed_import, rival_being_installed],
)
async def test_armed_client_is_not_sent_over(bench, autojump_clock, obstacle):
    await bench.start(arms=True)
    (client, state), other = bench.client(1), bench.client(2)
    await obstacle(bench, client, state)
    await bench.do(arm_of(client, state), arm_of(*other))
    answers = await bench.do(forward_of(client, other[0]))
    assert answers == (ArmedForwarded(forwarded=other[:1], skipped=(client,)),)


@pytest.mark.parametrize("obstacle", [inherited_block, unconfirmed_import, earlier_import, spent_range])
async def test_ike_daemon_installs_the_client_after(bench, autojump_clock, obstacle):
    await bench.start(arms=True)
    client, state = bench.client(1)
    await obstacle(bench, client, state)
    bench.kernel.calls.clear()
    await bench.do(install_of(client, state))
    assert "import" in bench.kernel.calls


async def test_ike_daemon_installs_a_client_that_shares_its_policies(bench, autojump_clock):
    await bench.start(is_direct=True)
    served = bench.client(1)
    await bench.connect(*served)
    client, state = with_same_traffic(served[1])
    await bench.do(replace(install_of(client, state), is_beside=True))
    assert client in bench.ike.holds


@pytest.mark.parametrize("kind", [NotInstalledError, UndoneError, KernelError])
async def test_refused_direct_installation_spends_its_numbers_unless_no_key_was_sent(
    bench, autojump_clock, kind
):
    await bench.start(is_direct=True)
    client, state = bench.client(1)
    bench.paths.refusal = kind("refused", errno=errno.EEXIST)
    (answer,) = await bench.do(install_of(client, state))
    if kind is NotInstalledError:
        await bench.do(activate_of(client, state))
        assert bench.used(state)[0] == FIRST
    else:
        assert isinstance(answer, ClientFailed)
        assert answer.has_spent_numbers


@pytest.mark.parametrize("is_armed", [False, True])
@pytest.mark.parametrize("kind", [UndoneError, KernelError])
async def test_sas_are_deleted_after_a_refusal_unless_it_was_undone(bench, autojump_clock, kind, is_armed):
    """After an undone refusal, an SA with the client's SPI belongs to another connection."""
    await bench.start(arms=True)
    client, state = bench.client(1)
    await bench.do(arm_of(client, state))
    bench.sad.add_sas(client_sas(state))
    bench.paths.refusal = kind("refused", errno=errno.EEXIST)
    await bench.do(forward_of(client) if is_armed else install_of(client, state))
    assert bool(bench.sad.sas()) == (kind is UndoneError)


async def test_client_whose_selector_covers_more_than_its_virtual_ip_is_not_armed(bench, autojump_clock):
    """Its only route is that of the virtual IP, but its policy also matches other clients' traffic."""
    client, state = Sites(bench).add(1, OFFICE, ANY, POLICY_BASED)
    ike_sa = replace(state.ike_sa, virtual_addresses=bench.client(1)[1].ike_sa.virtual_addresses)
    await bench.start(arms=True)
    answers = await bench.do(arm_of(client, replace(state, ike_sas=(ike_sa,))))
    assert answers == (ClientsArmed(refused=(client,)),)
