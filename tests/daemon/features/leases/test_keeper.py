"""Each step of a keeper's round, with one other gateway. test_keepers.py has whole meshes."""

import pytest

from gossipsa.backends.strongswan.pools.placeholders import PLACEHOLDER
from gossipsa.daemon.features.leases.exchange import decode_share, encode_share
from gossipsa.daemon.features.leases.feature import LeasesFeature
from gossipsa.daemon.features.leases.ledger import below, bits_of
from gossipsa.daemon.features.leases.plan import Take
from gossipsa.daemon.features.leases.share import Share, Tenant
from gossipsa.errors import IkeDaemonError
from tests.daemon.doctor.test_mesh_checks import STATUS
from tests.daemon.features.leases.memory_pool import MemoryPool
from tests.daemon.features.leases.one_host import POOL, SWANCTL, add_peer, client, user

pytestmark = pytest.mark.virtual_time


@pytest.fixture
async def keeper(gateway):
    """It holds the whole pool."""
    keeper = gateway.host.keepers["staff"]
    await keeper._take(Take(100))
    keeper.ledger.allotted = 0
    return keeper


async def test_claim_is_announced_first_and_yields_to_a_simultaneous_one(
    gateway, keeper, nursery, autojump_clock
):
    add_peer(gateway, nursery, lambda: Share(allotted=0, intent=gateway.host._share(POOL).intent & 1))
    await keeper.reconcile()
    assert list(gateway.charon.pools["staff"].online) == [0]


async def test_nothing_is_released_while_a_gateway_is_silent_and_status_names_it(
    gateway, keeper, nursery, autojump_clock
):
    share = None
    keeper.peers["z"] = Share(top=100, claimed=1, allotted=0)
    add_peer(gateway, nursery, lambda: share)
    for _ in range(5):
        gateway.rules.clear()
        await gateway.round(10)
        assert (keeper.ledger.held, gateway.is_closed) == (below(100), True)
    assert gateway.status().waiting_for == ("z",)
    (reason,) = LeasesFeature().reasons([gateway.task.add_status(STATUS)])
    assert "gossipsa on z does not answer" in reason.cause
    gateway.rules.clear()
    await gateway.round(20)
    assert not gateway.rules, "charon has nothing to lease, so clients that need no address are let in"
    share = keeper.peers["z"]
    await gateway.round()
    assert (gateway.is_closed, gateway.status().waiting_for, keeper.ledger.held & 1) == (False, (), 1)


async def test_gate_stays_closed_while_charon_could_leave_its_share(new, nursery, autojump_clock):
    new.charon.pools["staff"] = MemoryPool(10_000)
    add_peer(new, nursery, lambda: None)
    await new.settle()
    for _ in range(10):
        new.rules.clear()
        await new.round(11)
        assert new.is_closed


async def test_small_pool_is_taken_completely_during_a_long_wait(new, nursery, autojump_clock):
    add_peer(new, nursery, lambda: None)
    await new.settle()
    assert (new.ledger.held, new.is_closed) == (0, True)
    await new.round(6)
    assert (new.ledger.held, new.is_closed) == (below(100), True)


async def test_consent_is_collected_over_rounds(gateway, keeper, autojump_clock):
    async def ask(*_, **__):
        names.reverse()
        return {names[0]: Share(top=100, allotted=0)}

    names = ["y", "z"]
    gateway.host.ask, gateway.host.absences.live = ask, lambda: {"y", "z"}
    for _ in range(3):
        await keeper.reconcile()
        assert keeper.ledger.held == below(100)
    assert (await keeper.reconcile()).free


async def test_starved_holder_asks_for_addresses_and_delays_new_clients(
    gateway, keeper, nursery, autojump_clock
):
    add_peer(gateway, nursery, lambda: Share(top=100, claimed=below(100)))
    await gateway.round()
    assert (gateway.is_closed, gateway.host._share(POOL).wants, gateway.status().shortage) == (True, 90, "")
    await gateway.round(11)
    assert gateway.status().shortage == "charon has no free address"


async def test_gateway_that_gains_the_pool_is_discovered_and_gets_addresses(gateway, nursery, autojump_clock):
    share = Share()
    add_peer(gateway, nursery, lambda: share)
    await gateway.round(11)
    share = Share(top=100, wants=4)
    await gateway.round(1)
    assert not gateway.ledger.held
    await gateway.round(10)
    assert gateway.ledger.held == below(4)


async def test_address_stays_reserved_while_its_client_may_be_between_gateways(
    gateway, keeper, nursery, autojump_clock
):
    share = Share(served=1)
    add_peer(gateway, nursery, lambda: share)
    await gateway.round()
    share = Share()
    await gateway.round(1)
    assert not keeper.ledger.allotted
    await gateway.round(2)
    assert keeper.ledger.allotted == keeper.ledger.held == 1


async def test_interrupted_change_is_on_file_and_is_undone_by_the_next_instance(gateway, autojump_clock):
    gateway.connect(1)
    gateway.keep_copy(2, 1)
    gateway.charon.refuses = True
    with pytest.raises(IkeDaemonError):
        await gateway.host.keepers["staff"].reconcile()
    assert gateway.is_closed
    gateway.charon.refuses = False
    await gateway.charon.take("staff", PLACEHOLDER, version=4, count=5)
    gateway.start()
    assert gateway.ledger.is_unsure
    await gateway.round()
    assert bits_of(gateway.charon.pools["staff"].online) == gateway.ledger.held | 1
    assert (gateway.ledger.held & 0b11, gateway.ledger.is_unsure, gateway.charon.disconnects) == (
        0b10,
        False,
        2,
    )


async def test_lost_reservations_are_noticed(gateway, keeper, autojump_clock):
    gateway.charon.pools["staff"].release(0, PLACEHOLDER)
    with pytest.raises(IkeDaemonError, match="has released"):
        await keeper.reconcile()
    assert (keeper.ledger.held, keeper.ledger.is_unsure) == (0, True)


async def test_empty_answer_of_an_unloaded_pool_is_not_taken_for_a_full_pool(gateway, autojump_clock):
    gateway.charon.pools["staff"].size = 0
    with pytest.raises(IkeDaemonError, match="has not loaded"):
        await gateway.host.keepers["staff"]._take(Take(1))


async def test_lease_of_an_unknown_client_does_not_keep_the_gate_closed(gateway, autojump_clock):
    gateway.charon.pools["staff"].acquire(user(9))
    gateway.keep_copy(2, 0)
    await gateway.round()
    assert (gateway.ledger.stuck, gateway.is_closed) == (1, False)
    gateway.parts.store.take(client(2, 0).client)
    await gateway.round()
    assert not gateway.ledger.stuck


async def test_resized_pool_is_emptied_for_its_reload_once_it_has_no_client(gateway, autojump_clock):
    gateway.keep_copy(2, 0)
    gateway.write(SWANCTL.replace(".100", ".200"))
    await gateway.round(11)
    assert gateway.ledger.held & 1
    gateway.parts.store.take(client(2, 0).client)
    await gateway.round()
    assert not gateway.charon.pools["staff"].online


def test_share_survives_the_wire():
    share = Share(served=1, blocked=2, claimed=4, fixed=8, top=5, is_holder=True, wants=6, is_current=False)
    assert decode_share(encode_share(share), POOL) == share
    share = Share(top=5, allotted=1 << 99, intent=0b1100000 | 1, blocked=2, tenants=(Tenant(3, b"a", b"b"),))
    assert decode_share(encode_share(share), POOL) == share
    assert decode_share(encode_share(Share(is_holder=True)), POOL) == Share()
    assert not decode_share(encode_share(Share(top=1)), POOL).is_holder


async def test_unlisted_pool_is_cleared_of_an_interrupted_request_behind_the_gate(gateway, autojump_clock):
    async def unlisted(_):
        return None

    async def give(pool, leases):
        given.append((gateway.is_closed, len(leases[PLACEHOLDER])))

    given = []
    gateway.host.count, gateway.host.give, gateway.ledger.is_unsure = unlisted, give, True
    gateway.keep_copy(2, 0)
    await gateway.round()
    assert given == [(True, POOL.size)]


async def test_offline_lease_is_taken_in_its_lessees_name(gateway, autojump_clock):
    record, pool = gateway.connect(1), gateway.charon.pools["staff"]
    await gateway.round()
    del gateway.charon.states[record.client]
    pool.release(0, user(1))
    await gateway.round(4)
    assert not pool.online
    await gateway.round(2)
    assert pool.online == gateway.ledger.parked == {0: user(1)}


async def test_large_request_is_split_and_ends_with_the_pool(new, autojump_clock):
    new.charon.pools["staff"] = MemoryPool(300)
    await new.settle()
    keeper = new.host.keepers["staff"]
    assert [await keeper._take(Take(count)) for count in (200, 100, 1)] == [True, True, False]


async def test_leases_of_unknown_clients_are_not_free(gateway, autojump_clock):
    gateway.charon.pools["staff"].acquire(user(9))
    assert (await gateway.host.keepers["staff"].reconcile()).free == 99


async def test_release_is_on_file_before_charon_gets_it(gateway, keeper, autojump_clock):
    async def give(*_):
        raise IkeDaemonError("no receipt")

    await gateway.host.save()
    gateway.charon.give = give
    with pytest.raises(IkeDaemonError):
        await keeper.reconcile()
    gateway.start()
    assert (gateway.ledger.held, gateway.ledger.is_unsure) == (0, True)
