"""When new clients are delayed, and when one of two clients with the same virtual IP is disconnected."""

import copy

import pytest
import trio
import trio.testing

from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.backends.strongswan.pools.placeholders import PLACEHOLDER
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import ClientDeleted, IkeDaemonStarted, IkeDaemonStopped
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.features.leases.clashes import ATTACHMENT, tenant_of
from gossipsa.daemon.features.leases.exchange import decode_share
from gossipsa.daemon.features.leases.gate import FILE_NAME
from gossipsa.daemon.features.leases.ledger import WINDOW
from gossipsa.daemon.features.leases.share import Share
from gossipsa.errors import IkeDaemonError
from tests.daemon.doctor.test_mesh_checks import STATUS
from tests.daemon.features.leases.memory_pool import MemoryPool
from tests.daemon.features.leases.one_host import POOL, SWANCTL, add_peer, client, user

pytestmark = pytest.mark.virtual_time


async def test_gate_stays_closed_at_boot_until_the_mesh_is_heard_and_addresses_are_reserved(
    new, nursery, autojump_clock
):
    new.host.gate.is_needed, new.owned.has_settled = True, False
    await new.task.start(nursery)
    await trio.sleep(3)
    new.owned.has_settled = True
    await trio.sleep(1.4)
    assert new.is_closed
    new.keep_copy(2, 0)
    await trio.sleep(0.4)
    assert not new.is_closed
    assert new.charon.pools["staff"].online[0] == PLACEHOLDER
    assert (new.status().leases, new.status().problem) == (1, "")


@pytest.mark.parametrize("is_restart", [False, True])
async def test_start_of_gossipsa_alone_delays_no_client(new, nursery, is_restart, autojump_clock):
    if is_restart:
        await new.settle()
        await new.host.gate.store()
        new.start()
    await new.task.start(nursery)
    await trio.sleep(4)
    assert "drop" not in "".join(new.rules)
    assert (new.directory / FILE_NAME).exists()


async def test_gate_closes_when_a_joining_gateway_restarts_charon(new, nursery, autojump_clock):
    await new.task.start(nursery)
    new.task.follow(IkeDaemonStarted(resumed=False))
    new.keep_copy(2, 0)
    await trio.sleep(0.5)
    new.task.follow(IkeDaemonStopped())
    new.restart_charon()
    await trio.sleep(0.3)
    assert new.is_closed
    await trio.sleep(2)
    assert (new.is_closed, new.charon.pools["staff"].online[0]) == (False, PLACEHOLDER)


async def test_without_reservations_pools_are_only_watched(new, nursery, autojump_clock):
    new.write("", FILE_NAME)
    new.start(reserve_leases=False)
    await new.task.start(nursery)
    for number in (1, 2):
        new.keep_copy(number, number)
        await trio.sleep(4)
        assert (new.status().leases, new.rules, new.host.keepers) == (number, [], {})
    assert not (new.directory / FILE_NAME).exists()


@pytest.mark.parametrize("evidence", ["files", "earlier run", ""])
async def test_gate_waits_for_expected_pools_but_not_for_long(new, evidence, autojump_clock):
    connections, new.charon.pools, new.charon.connections = new.charon.connections, {}, {}
    new.write(SWANCTL * (evidence == "files"))
    new.host.gate.is_needed = evidence == "earlier run"
    await new.settle()
    assert new.is_closed == bool(evidence)
    new.charon.connections = {"other": next(iter(connections.values()))}
    await new.round(6)
    assert (new.is_closed, new.host.gate.is_needed) == (False, False)


async def test_gate_stays_closed_until_a_late_configuration_has_its_reservations(gateway, autojump_clock):
    gateway.keep_copy(2, 0)
    gateway.restart_charon()
    charon = gateway.charon
    loaded, (charon.pools, charon.connections) = (charon.pools, charon.connections), ({}, {})
    for _ in range(3):
        gateway.rules.clear()
        await gateway.round(POOL_FALLBACK_S - 5)
        assert gateway.is_closed
    charon.pools, charon.connections = loaded
    await gateway.round()
    assert (gateway.is_closed, charon.pools["staff"].online[0]) == (False, PLACEHOLDER)


@pytest.mark.parametrize("is_restart", [False, True])
async def test_gate_closes_for_a_restart_of_charon_but_not_for_a_reload(gateway, is_restart, autojump_clock):
    if is_restart:
        gateway.restart_charon()
    gateway.charon.pools = {}
    await gateway.round()
    assert (gateway.is_closed, list(gateway.host.keepers)) == (is_restart, ["staff"])


async def test_gate_that_charons_unit_has_closed_is_opened(gateway, autojump_clock):
    gateway.restart_charon()
    gateway.rules.append("drop")
    await gateway.round()
    assert not gateway.is_closed


@pytest.mark.parametrize("has_pools", [False, True])
async def test_gate_closes_as_soon_as_a_charon_with_pools_stops(new, nursery, has_pools, autojump_clock):
    if has_pools:
        await new.settle()
    await new.task.start(nursery)
    new.charon.is_up = False
    new.task.follow(IkeDaemonStopped())
    await trio.sleep(0.2)
    assert new.is_closed == has_pools


async def test_round_with_the_previous_charon_does_not_open_the_gate(gateway, autojump_clock):
    await gateway.host.delay_new_clients()
    await gateway.task._round(copy.copy(gateway.charon))
    assert gateway.is_closed


@pytest.mark.parametrize("plugins", [set(), {"ha", "whitelist"}])
async def test_gate_opens_if_nothing_can_be_reserved(new, nursery, plugins, autojump_clock):
    new.write("charon { plugins { whitelist { enable = yes } } }", "strongswan.conf")
    new.charon.plugins, new.host.gate.is_needed = plugins, True
    await new.task.start(nursery)
    await trio.sleep(5)
    assert (new.is_closed, new.host.keepers) == (False, {})
    assert ("whitelist" in new.status().problem) == bool(new.reports) == bool(plugins)


@pytest.mark.parametrize("situation", ["", "exposed", "no free address"])
async def test_gate_closes_before_a_service_address_arrives_unprepared(gateway, situation, autojump_clock):
    if situation == "exposed":
        gateway.keep_copy(2, 0)
    elif situation:
        gateway.host.keepers["staff"]._online = 100
    await gateway.task.before_addresses([])
    assert gateway.is_closed == bool(situation)


async def test_failing_reservation_keeps_the_gate_closed_and_is_reported_once(
    gateway, nursery, autojump_clock
):
    gateway.keep_copy(2, 0)
    gateway.charon.refuses = True
    await gateway.task.start(nursery)
    await trio.sleep(1.2)
    assert (gateway.is_closed, gateway.reports, gateway.status().problem) == (True, [], "")
    await trio.sleep(120)
    assert [each.event for each in gateway.reports] == ["addresses-not-kept"]
    assert "refused" in gateway.status().problem
    assert gateway.task._failures < 15
    gateway.charon.refuses = False
    await trio.sleep(31)
    assert (gateway.is_closed, gateway.status().problem) == (False, "")


async def test_address_that_stays_exposed_is_a_problem(gateway, autojump_clock):
    pool = gateway.charon.pools["staff"] = MemoryPool(10_000)
    pool.release(pool.acquire(user(9)), user(9))
    gateway.keep_copy(2, 0)
    for after_s in (0, 0, POOL_FALLBACK_S + 1):
        await gateway.round(after_s)
        assert ("old lease" in gateway.status().problem) == bool(after_s)


async def test_stop_saves_the_ledger_and_begins_no_further_round(gateway, nursery, autojump_clock):
    record = gateway.connect(1)
    gateway.host.leaving(record.client, record.state)
    await gateway.task.start(nursery)
    await gateway.task.finish()
    gateway.keep_copy(2, 1)
    await trio.sleep(70)
    assert "is waiting" in gateway.status().shortage
    gateway.start()
    assert (gateway.ledger.parked, gateway.ledger.held) == ({0: user(1)}, 0)


@pytest.mark.parametrize(
    ("peer", "is_dated"),
    [(Share(top=50), False), (Share(is_current=False), False), (Share(top=50, is_current=False), True)],
)
async def test_only_a_login_during_a_partition_is_dated(gateway, peer, is_dated, autojump_clock):
    earlier = gateway.connect(1)
    await gateway.round()
    gateway.host.keepers["staff"].peers["z"] = peer
    gateway.serve(earlier)
    later = gateway.connect(2)
    await gateway.round()
    assert gateway.attached == ({later.client: ATTACHMENT} if is_dated else {})


async def test_younger_client_of_a_lasting_clash_is_disconnected_and_gets_another_address(
    gateway, autojump_clock
):
    loser, charon = gateway.connect(2), gateway.charon
    gateway.keep_copy(1, 0)
    await gateway.settle()
    assert (charon.deleted, gateway.is_closed, list(gateway.attached)) == ([], False, [loser.client])
    for charon.refuses in (True, False, False):
        await gateway.round(1)
    assert (charon.deleted, gateway.is_closed) == ([loser.client], True)
    charon.states.clear()
    charon.pools["staff"].release(0, user(2))
    for _ in range(2):
        gateway.task.follow(ClientDeleted(client=loser.client))
    await gateway.round()
    assert not gateway.is_closed
    assert gateway.connect(2).virtual_addresses != loser.virtual_addresses


async def test_gate_closes_before_a_disconnection_and_does_not_wait_for_it_for_long(gateway, autojump_clock):
    gateway.connect(2)
    gateway.keep_copy(1, 0)
    await gateway.round()
    await trio.sleep(3)
    await gateway.task._duplicates.resolve()
    assert gateway.is_closed
    await gateway.round(3)
    assert not gateway.is_closed


async def test_client_that_outlives_its_disconnection_in_a_new_charon_is_disconnected_again(
    gateway, autojump_clock
):
    loser = gateway.connect(2)
    gateway.keep_copy(1, 0)
    for _ in range(2):
        await gateway.round(3)
    gateway.restart_charon()
    gateway.task.follow(IkeDaemonStarted(resumed=False))
    gateway.host.importing(loser.client, loser.state)
    for _ in range(2):
        await gateway.round(3)
    assert gateway.charon.deleted == [loser.client] * 2


@pytest.mark.parametrize(("rival", "offset"), [(3, 0), (1, 100)], ids=["ours is older", "outside the pool"])
async def test_other_clashes_are_not_for_this_gateway(gateway, rival, offset, autojump_clock):
    gateway.serve(client(2, offset))
    gateway.keep_copy(rival, offset)
    for _ in range(2):
        await gateway.round(4)
    assert not gateway.charon.deleted


@pytest.mark.parametrize(
    ("pools", "has_alternative"), [("staff", False), ("staff, dhcp", True), ("staff, more", True)]
)
async def test_status_says_whether_a_full_pool_would_refuse_clients(
    new, pools, has_alternative, autojump_clock
):
    new.write(SWANCTL.replace("= staff", f"= {pools}"))
    new.charon.pools["more"] = MemoryPool(9)
    await new.settle()
    assert new.status().has_alternative == has_alternative


@pytest.mark.parametrize("is_restart", [False, True])
async def test_unexpected_failure_is_reported_and_does_not_delay_a_new_charon(
    gateway, nursery, is_restart, autojump_clock
):
    gateway.charon.pools = None
    await gateway.task.start(nursery)
    await trio.sleep(60)
    assert "AttributeError" in gateway.status().problem
    gateway.restart_charon()
    gateway.keep_copy(2, 0)
    gateway.charon.is_up = is_restart
    gateway.task.follow(IkeDaemonStarted(resumed=False) if is_restart else IkeDaemonStopped())
    await trio.sleep(1)
    assert bool(gateway.ledger.held) == is_restart != gateway.is_closed


async def test_unwritable_state_directory_is_logged_once_and_stops_no_round(
    gateway, nursery, caplog, autojump_clock
):
    (gateway.directory / FILE_NAME).mkdir()
    await gateway.task.start(nursery)
    await trio.sleep(3)
    assert caplog.text.count("cannot be written") == 1
    assert gateway.status().size == POOL.size


async def test_full_pool_or_another_family_is_no_alternative(gateway, autojump_clock):
    gateway.host.survey.pools += [
        Pool(name=base, base=base, size=1, connections=("net",)) for base in ("fd00::1", "10.99.0.101")
    ]
    gateway.keep_copy(2, 100)
    assert not gateway.status().has_alternative


async def test_pool_that_is_used_beyond_its_managed_part_is_a_problem(new, autojump_clock):
    new.charon.pools["staff"] = MemoryPool(2 * WINDOW)
    await new.settle()
    new.ledger.top = WINDOW
    assert "more than its first" in new.status().problem


@pytest.mark.parametrize(
    ("rival", "is_lost"), [(client(1, 0), True), (client(3, 0), False), (client(2, 0), False)]
)
async def test_duplicate_is_resolved_without_the_other_clients_record(
    gateway, nursery, rival, is_lost, autojump_clock
):
    ours = gateway.serve(client(2, gateway.charon.pools["staff"].acquire(user(2))))
    gateway.rig.core.inspection.is_live = lambda name: name == "z"
    add_peer(gateway, nursery, lambda: Share(served=1, tenants=(tenant_of(rival, 0),)))
    for _ in range(4):
        await gateway.round(4)
    assert gateway.host._share(POOL).tenants == (tenant_of(ours, 0),)
    assert gateway.charon.deleted == [ours.client] * is_lost
    assert [(each.event, each.gateway) for each in gateway.reports] == [("address-clash", "z")] * is_lost


async def test_own_client_gives_way_to_a_takeover_that_needs_its_address(gateway, autojump_clock):
    ours = gateway.serve(client(2, 0))
    gateway.keep_copy(3, 0)
    gateway.rig.core.inspection.takeover_state = lambda _: State.HELD
    for _ in range(2):
        await gateway.round(4)
    assert gateway.charon.deleted == [ours.client]


async def test_pool_of_another_service_address_delays_no_client(gateway, autojump_clock):
    gateway.host.is_reachable = gateway.host.is_holder = lambda _: False
    gateway.rules.clear()
    gateway.keep_copy(2, 0)
    await gateway.round()
    assert (gateway.ledger.held, gateway.rules) == (1, [])


@pytest.mark.parametrize(
    ("pools", "size"), [("staff, spare", 100), ("staff, spare", 60_000), ("spare, staff", 100)]
)
async def test_new_pool_without_a_share_holds_up_no_client_that_another_pool_can_serve(
    gateway, nursery, pools, size, autojump_clock
):
    may_wait_s = 8 if pools.startswith("spare") else 0
    add_peer(gateway, nursery, lambda: None)
    gateway.write(SWANCTL.replace("= staff", f"= {pools}"))
    gateway.charon.pools["spare"] = MemoryPool(size)
    closed = []
    for _ in range(30):
        await gateway.round(1)
        closed.append(gateway.is_closed)
    assert gateway.host.keepers["spare"].awaited == {"z"}
    assert not any(closed[may_wait_s:])
    assert not any(each.waiting_for for each in gateway.task.add_status(STATUS).pools)
    if may_wait_s:
        assert gateway.charon.pools["spare"].acquire(user(1)) is None


async def test_gate_expires_if_charon_refuses_the_reservations(gateway, autojump_clock):
    gateway.keep_copy(2, 0)
    gateway.charon.refuses = True
    gateway.rules.clear()
    for _ in range(4):
        with pytest.raises(IkeDaemonError):
            await gateway.round(11)
    assert len(gateway.rules) == 1


async def test_other_gateways_get_this_ones_share(gateway, nursery, autojump_clock):
    gateway.connect(1)
    await gateway.task.start(nursery)
    (hear,) = gateway.task.topics.values()
    for subject in ("no range", str(POOL)):
        hear(HeardFromGateway(sender="z", message=AskGateway(number=7, topic="leases", subject=subject)))
    await trio.sleep(0.01)
    assert (gateway.said.to, decode_share(gateway.said.message.answer, POOL).served) == ("z", 1)


async def test_arriving_address_starts_a_round_at_once(gateway, nursery, autojump_clock):
    await gateway.task.start(nursery)
    gateway.keep_copy(2, 0)
    await gateway.task.before_addresses([])
    await trio.sleep(0.2)
    assert not gateway.is_closed
