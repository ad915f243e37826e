"""A CHILD_SA whose SA another program has deleted is rekeyed, or else reported."""

from ipaddress import IPv4Address

import pytest
from msgspec.structs import replace

from gossipsa.backends.reconciler.client_parts import (
    sa_ids,
)
from gossipsa.backends.reconciler.orders import Changed
from gossipsa.backends.reconciler.plan import REKEYS_MAX
from gossipsa.core.model.effects import RemoveClient
from gossipsa.daemon.clients.upkeep import AUDIT_S, Upkeep
from gossipsa.identifiers import ClientId, Endpoint
from tests.backends.reconciler.bench import Bench, route_of, with_same_traffic


@pytest.fixture
def rekeys(bench: Bench) -> list[ClientId]:
    """The clients for which the IKE daemon was asked to rekey."""
    asked = []

    async def rekey_child(client, child):
        asked.append(client)

    bench.ike.rekey_child = rekey_child
    return asked


@pytest.mark.parametrize("lost", [slice(0, 1), slice(1, 2), slice(2)], ids=["outbound", "inbound", "both"])
@pytest.mark.parametrize("noticed_by", ["event", "flush", "sweep"])
async def test_lost_sa_is_rekeyed_and_never_written_again(
    bench: Bench, autojump_clock, rekeys, lost, noticed_by
) -> None:
    client, state = await bench.taken_over(1)
    await bench.taken_over(2)
    bench.sad.delete_sas(sa_ids(state)[lost])

    if noticed_by == "sweep":
        await bench.reconciler.kernel_sas()
    else:
        bench.reconciler.suspect(sa_ids(state)[lost] if noticed_by == "event" else None)
    await bench.wait(1)
    assert rekeys == [client]
    assert "replace_sas" not in bench.kernel.calls

    _, rekeyed = with_same_traffic(state)
    await bench.ike.offer(client, rekeyed)
    await bench.do(Changed(client, rekeyed))
    await bench.wait(60)
    assert rekeys == [client]
    assert bench.events == ["host-repaired"]
    assert bench.has_traffic(rekeyed)
    assert not bench.reconciler.unrepaired()


async def test_a_child_sa_at_the_address_of_an_activation_is_rekeyed(bench: Bench, autojump_clock, rekeys):
    client, state = await bench.taken_over(1)
    await bench.taken_over(2)
    await bench.reconciler.kernel_sas()
    borrowed = Endpoint(IPv4Address("192.0.2.200"), state.ike_sa.remote.port)
    bench.ike.borrowed_addresses = lambda: frozenset({borrowed.address})
    _, rekeyed = with_same_traffic(state)
    await bench.ike.offer(client, replace(rekeyed, ike_sas=(replace(rekeyed.ike_sa, remote=borrowed),)))
    await bench.do(Changed(client, rekeyed))
    await bench.reconciler.kernel_sas()
    await bench.wait(1)
    assert rekeys == [client]


async def test_a_client_that_only_the_core_still_has_is_reported(bench: Bench, autojump_clock, nursery):
    client, state = await bench.taken_over(1)
    owned, reports = [client, (await bench.taken_over(2))[0]], []
    upkeep = Upkeep(
        bench.kernel,
        served=list,
        report=reports.append,
        absent_clients=lambda: bench.reconciler.absent(owned),
        suspect=lambda *_: None,
        unrepaired_clients=lambda *_: {},
    )
    nursery.start_soon(upkeep.audit_clients)
    await bench.do(RemoveClient(client=client, epoch=1, state=state))
    await bench.wait(1.5 * AUDIT_S)
    assert not upkeep.unrepaired()
    await bench.wait(2 * AUDIT_S)
    assert "SAs of 1 client" in upkeep.unrepaired()[0]
    assert [each.client for each in reports] == [client]
    owned.remove(client)
    await bench.wait(AUDIT_S)
    assert not upkeep.unrepaired()


async def test_failed_repair_is_reported_until_the_client_is_gone(
    bench: Bench, autojump_clock, rekeys
) -> None:
    client, state = await bench.taken_over()
    bench.sad.delete_sas(sa_ids(state))
    for _ in range(30):
        await bench.reconciler.kernel_sas()
        await bench.wait(10)

    assert rekeys == [client] * REKEYS_MAX
    assert bench.events == ["repair-failed"]
    assert list(bench.reconciler.unrepaired()) == [client]
    await bench.do(route_of(client, state, present=False))
    assert not bench.reconciler.unrepaired()


async def test_session_that_the_operator_terminates_is_not_repaired(
    bench: Bench, autojump_clock, rekeys
) -> None:
    client, state = await bench.taken_over()
    await bench.ike.withdraw(client)
    bench.reconciler.suspect(sa_ids(state))
    await bench.wait(0.1)

    await bench.do(route_of(client, state, present=False))
    await bench.wait(60)

    assert rekeys == bench.events == []
    assert bench.sad.sas() == bench.sad.routes() == ()


@pytest.mark.parametrize("core_follows", [True, False])
async def test_a_rekey_that_a_busy_core_has_not_passed_on_is_no_loss(
    bench, autojump_clock, rekeys, core_follows
):
    client, state = await bench.taken_over(1)
    _, rekeyed = with_same_traffic(state)
    await bench.ike.offer(client, rekeyed)
    bench.ike.state_of, listings = lambda _: rekeyed, []

    async def deleting_children(clients):
        listings.append(clients)
        return ()

    bench.ike.deleting_children = deleting_children
    bench.sad.delete_sas(sa_ids(state))
    bench.reconciler.suspect(sa_ids(state))
    await bench.wait(10)
    assert not rekeys
    assert not listings
    if core_follows:
        await bench.do(Changed(client, rekeyed))
    await bench.wait(60)
    assert bool(rekeys) != core_follows
