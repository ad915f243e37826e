"""What a new instance keeps of the SAs and blocks of an earlier one, and what it removes."""

import errno

import pytest
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.data_paths import OwnPolicy, own_reqid
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import TunnelInterface
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.adoption import RECORDS_WAIT_S
from gossipsa.backends.reconciler.client_parts import sa_ids, traffic_pairs
from gossipsa.backends.reconciler.entry import Unknown
from gossipsa.backends.reconciler.orders import Adopted
from gossipsa.core.model.effects import AdoptClients, DeleteUnusedRoutes
from tests.backends.reconciler.bench import outbound_blocks, with_same_traffic
from tests.backends.reconciler.test_bypass_conditions import ROUTE_BASED
from tests.backends.reconciler.test_scopes import BRANCH, EACH_ITS_OWN, OFFICE, Sites
from tests.daemon.recorders import activate_of, install_of


async def left_in_the_kernel(bench, *, is_confirmed=True):
    """Restart gossipsa before it has given a client to the IKE daemon. Return that client."""
    await bench.start(is_direct=True)
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    if is_confirmed:
        await bench.do(activate_of(client, state))

    async def has_none(_):
        return ()

    async def own_traffic():
        return [OwnPolicy(*pair, own_reqid(state.children[0].inbound_spi)) for pair in traffic_pairs(state)]

    bench.ike.adopt_clients, bench.paths.own_traffic = has_none, own_traffic
    await bench.start(is_direct=True)
    bench.kernel.calls.clear()
    return client, state


async def test_sas_without_a_record_are_deleted_before_their_block_is_lifted(bench, autojump_clock):
    _, state = await left_in_the_kernel(bench, is_confirmed=False)
    bench.sad.delete_sas([bench.inbound(state).id])  # an SA at zero would keep all blocks
    await bench.do(AdoptClients(clients=()))
    bench.sad.refuse_next(Operation.DELETE_SAS, errno.EINVAL)
    await bench.wait(3 * RECORDS_WAIT_S)
    assert not bench.sad.blocked_traffic()
    assert not list(bench.sad.sas())


async def test_cleanup_spares_an_adopted_client(bench, autojump_clock):
    client, state = await left_in_the_kernel(bench)
    (answer,) = await bench.do(AdoptClients(clients=((client, state),)))
    assert answer.kernel_only == (client,)
    await bench.do(DeleteUnusedRoutes())
    assert bench.has_traffic(state)
    assert "delete_policies" not in bench.kernel.calls


@pytest.mark.parametrize("lacks", ["confirmation", "keys", "an SA", "children"])
async def test_incomplete_client_is_removed_and_those_of_the_ike_daemon_stay(bench, autojump_clock, lacks):
    connected = bench.client(2)
    await bench.connect(*connected)
    client, state = await left_in_the_kernel(bench, is_confirmed=lacks != "confirmation")
    if lacks == "an SA":
        bench.sad.delete_sas(sa_ids(state)[1:])
    record = replace(state, children=()) if lacks == "children" else state
    (answer,) = await bench.do(AdoptClients(((client, record),), (client,) if lacks == "keys" else ()))
    assert answer.absent == (client,)
    await bench.do(DeleteUnusedRoutes())
    assert set(bench.sad.sa_ids()) == set(sa_ids(connected[1]))
    assert "delete_policies" in bench.kernel.calls


async def test_takeover_replaces_leftover_sas_with_older_keys_and_keeps_its_policies(bench, autojump_clock):
    client, state = await left_in_the_kernel(bench)
    _, rekeyed = with_same_traffic(state)
    await bench.do(install_of(client, rekeyed))
    assert set(bench.sad.sa_ids()) == set(sa_ids(rekeyed))
    await bench.do(DeleteUnusedRoutes())
    assert "delete_policies" not in bench.kernel.calls


@pytest.mark.parametrize("has_keys", [True, False])
async def test_adopted_client_with_decoy_keys_is_reported_if_its_record_shows_that(
    bench, autojump_clock, has_keys
):
    client, state = bench.client(1)
    await bench.ike.import_clients([ImportClient(client=client, state=state, with_decoy_keys=True)])
    await bench.do(AdoptClients(((client, state),), () if has_keys else (client,)))
    await bench.wait(10)
    assert (client in bench.reconciler.unrepaired()) == has_keys


async def test_inherited_block_stays_until_earlier_imports_are_over(bench, autojump_clock):
    client, state = bench.client(1)
    bench.sad.block_outbound(outbound_blocks(state))
    await bench.start()
    await bench.do(install_of(client, state), activate_of(client, state))
    assert not bench.has_traffic(state)
    await bench.do(AdoptClients(clients=()))
    assert bench.has_traffic(state)


async def test_only_unclaimed_blocks_are_lifted_and_a_refusal_is_retried(bench, autojump_clock):
    (client, state), (_, gone) = bench.client(1), bench.client(2)
    bench.sad.block_outbound([*outbound_blocks(state), *outbound_blocks(gone)])
    await bench.start()
    await bench.do(AdoptClients(clients=()), install_of(client, state))
    bench.sad.delete_sas([bench.inbound(state).id])  # an SA at zero would keep all blocks
    bench.sad.refuse_next(Operation.UNBLOCK_OUTBOUND, errno.EINVAL)
    await bench.wait(3 * RECORDS_WAIT_S)
    assert len(bench.sad.blocked_traffic()) == 1
    assert not bench.has_traffic(state)


async def test_interrupted_import_under_a_unique_mark_is_not_adopted(bench, autojump_clock):
    sites = Sites(bench)
    client, state = sites.add(1, OFFICE, BRANCH, EACH_ITS_OWN)

    async def scoped_blocks():
        return [(*pair, sites.scopes[state.children[0].outbound_spi]) for pair in traffic_pairs(state)]

    bench.kernel.scoped_blocks = scoped_blocks
    await bench.ike.import_clients([ImportClient(client=client, state=state)])
    await bench.start()
    (answer,) = await bench.do(AdoptClients(clients=((client, state),)))
    assert answer.absent == (client,)


async def test_late_finding_does_not_remove_a_client_that_is_being_installed(bench, autojump_clock):
    client, state = bench.client(1)
    await bench.do(install_of(client, state), Adopted(client, state, Unknown()), activate_of(client, state))
    assert bench.has_traffic(state)


@pytest.mark.parametrize(
    ("interface_id", "is_configured", "is_spared"), [(7, True, False), (8, True, True), (8, False, False)]
)
async def test_takeover_spares_leftover_sas_only_if_they_are_known_to_use_another_interface(
    bench, autojump_clock, interface_id, is_configured, is_spared
):
    sites = Sites(bench)
    sites.interfaces.append(TunnelInterface("xfrm7", 9, True, 7))
    (_, left), arriving = (sites.add(number, OFFICE, BRANCH, ROUTE_BASED) for number in (1, 2))
    if not is_configured:
        sites.policies.clear()
    reqid = own_reqid(left.children[0].inbound_spi)

    async def own_traffic():
        return [OwnPolicy(*pair, reqid, interface_id) for pair in traffic_pairs(left)]

    bench.paths.own_traffic = own_traffic
    bench.sad.add_sas([replace(sa, reqid=reqid) for sa in client_sas(left)])
    await bench.start(is_direct=True)
    await bench.do(install_of(*arriving))
    assert bool(bench.sad.sas_of(sa_ids(left))) == is_spared
