"""Which leases charon has for its clients, and what other gateways are told about them."""

from ipaddress import ip_network
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.backends.strongswan.pools.placeholders import PLACEHOLDER
from gossipsa.core.model.inputs import IkeDaemonStarted
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.leases.ledger import Ledger, Range, between
from gossipsa.daemon.features.leases.share import Share
from tests.daemon.features.leases.memory_pool import MemoryPool
from tests.daemon.features.leases.one_host import POOL, SWANCTL, client, user
from tests.releases.earlier_release import ROOT

pytestmark = pytest.mark.virtual_time
HA_POOL = "charon { plugins { ha { pools { old = 10.99.0.64/30 } } } }"


async def follow_pools(gateway):
    await gateway.host.survey.update(gateway.charon)
    await gateway.host.follow_pools(gateway.charon, is_loaded=True)


async def test_lease_is_noted_once_and_ends_only_with_its_own_client(gateway, autojump_clock):
    first, second = client(1, 0), client(2, 0)
    assert [gateway.host.note(first.client, first.state) for _ in range(2)] == [True, False]
    for record, leased in ((second, 1), (first, 0)):
        gateway.host.ended(record.client, record.state)
        assert gateway.ledger.leased == leased


@pytest.mark.parametrize(
    "record",
    [client(1, 100), client(1, 1), client(1, 0, remote_identity=None), client(1, 0, connection="fixed")],
    ids=["outside", "held", "no identity", "other connection"],
)
async def test_address_that_the_pool_has_not_leased_is_not_parked(gateway, record, autojump_clock):
    gateway.write(SWANCTL + "connections { fixed { pools = radius } }")
    await gateway.round(11)
    gateway.ledger.held = 0b10
    gateway.host.leaving(record.client, record.state)
    assert not gateway.ledger.parked


@pytest.mark.parametrize("returns", [1, 2])
async def test_imported_client_has_a_lease_only_if_its_own_was_parked(gateway, returns, autojump_clock):
    left, arrived = gateway.connect(1), client(returns, 0)
    gateway.host.leaving(left.client, left.state)
    gateway.host.importing(arrived.client, arrived.state)
    assert bool(gateway.ledger.parked) == (returns == 2)
    gateway.serve(arrived)
    await gateway.round()
    gateway.host.leaving(arrived.client, arrived.state)
    assert gateway.ledger.parked == {0: user(1)}


async def test_client_that_is_not_reported_yet_does_not_count_as_another_gateways(gateway, autojump_clock):
    new = client(1, gateway.charon.pools["staff"].acquire(user(1)))
    gateway.charon.states[new.client] = new.state
    assert not gateway.host.in_charon(POOL)
    gateway.host.note(new.client, new.state)
    assert gateway.host.in_charon(POOL) == 1


async def test_client_that_is_being_imported_has_its_address_at_once(gateway, autojump_clock):
    arrived = client(1, 0)
    gateway.host.importing(arrived.client, arrived.state)
    gateway.charon.states[arrived.client] = arrived.state
    assert gateway.host.in_charon(POOL) == 1


async def test_client_that_connects_during_a_count_makes_the_pool_skip_nothing(gateway, autojump_clock):
    count = gateway.host.count

    async def count_and_connect(pool):
        gateway.host.count, counted = count, await count(pool)
        gateway.connect(1)
        return counted

    gateway.host.count = count_and_connect
    await gateway.host.keepers["staff"]._look()
    assert gateway.ledger.top == gateway.charon.pools["staff"].unused == 1


async def test_parked_lease_lasts_as_long_as_its_client(gateway, autojump_clock):
    record = gateway.connect(1)
    gateway.host.leaving(record.client, gateway.charon.states.pop(record.client))
    await gateway.round(10)
    assert gateway.charon.pools["staff"].online == {0: user(1)}
    gateway.parts.contexts.disown(gateway.parts.contexts.ours(record.client))
    await gateway.round(3)
    assert (gateway.charon.pools["staff"].online, gateway.ledger.leased) == ({}, 0)


async def test_first_instance_assumes_no_lease_for_clients_that_have_moved_here(new, autojump_clock):
    new.connect(1)
    new.serve(replace(client(2, 1), former_owners=("a",)))
    await follow_pools(new)
    assert new.ledger.leased == 0b01
    await new.settle()
    assert (new.ledger.leased, new.ledger.held & 0b11) == (0b01, 0b10)


async def test_renamed_pool_reserves_the_addresses_of_the_old_one(gateway, autojump_clock):
    gateway.connect(1)
    gateway.write(SWANCTL.replace("staff", "renamed"))
    gateway.charon.pools["renamed"] = MemoryPool(100)
    for record in (client(2, 5), client(3, 100)):
        gateway.charon.states[record.client] = record.state
    await follow_pools(gateway)
    assert gateway.host.keepers["renamed"].ledger.leased == 1 << 5
    await gateway.round()
    assert gateway.charon.pools["renamed"].online[0] == PLACEHOLDER
    del gateway.charon.pools["staff"]
    gateway.charon.pools["renamed"] = MemoryPool(50)
    await gateway.round()
    assert [each.ledger.range.size for each in gateway.host.keepers.values()] == [50]


async def test_ledger_outlasts_gossipsa_but_not_charon(gateway, autojump_clock):
    gateway.keep_copy(2, 0)
    await gateway.round()
    gateway.serve(replace(gateway.connect(1), former_owners=("a",)))
    gateway.start(reserve_leases=False)
    assert not gateway.host.keepers
    gateway.start()
    await gateway.round()
    assert (gateway.ledger.held, gateway.ledger.leased, gateway.charon.disconnects) == (1, 0b10, 1)
    gateway.restart_charon()
    gateway.task.follow(IkeDaemonStarted(resumed=False))
    assert gateway.ledger == Ledger(POOL, allotted=between(2, 100))


async def test_pool_of_ipsec_conf_is_kept_after_its_connection_has_gone(gateway, autojump_clock):
    gateway.host.survey.pools = [Pool(name="p", base="10.9.0.1", size=9, source=Source.IPSEC_CONF)]
    for _ in range(2):
        await gateway.host.follow_pools(gateway.charon, is_loaded=True)
        assert list(gateway.host.keepers) == ["p"]
        gateway.host.survey.pools = []


async def test_share_is_given_in_the_askers_offsets(gateway, autojump_clock):
    gateway.serve(client(1, 1))
    gateway.keep_copy(2, 2)
    gateway.ledger.top, gateway.ledger.held, gateway.ledger.intent = 4, 0b1100, 0b1000
    share = gateway.host._share
    gateway.ledger.allotted = 0b10100
    assert share(Range(POOL.first - 1, 100)) == Share(
        served=0b100, blocked=0b1000, claimed=0b110, allotted=0b101000, intent=0b10000, top=5, is_holder=True
    )
    assert share(Range(POOL.first + 1, 2)) == Share(
        served=1, blocked=0b10, claimed=1, allotted=0b10, top=3, is_holder=True
    )
    assert share(Range(POOL.first + 100, 9)) == share(Range(POOL.first - 9, 9)) == Share()
    gateway.charon.is_up = False
    assert not share(POOL).is_current


@pytest.mark.parametrize("is_used", [False, True])
async def test_ha_pool_in_use_is_announced_and_gets_no_keeper(new, is_used, autojump_clock):
    new.write(HA_POOL, "strongswan.conf")
    new.write(SWANCTL.replace("= staff", "= old") if is_used else SWANCTL)
    new.start(address_pools=(ip_network("10.99.0.64/30"),))
    assert not new.host.keeps("net", POOL.first + 64)
    await new.settle()
    assert (list(new.host.keepers), new.host._share(POOL).fixed) == (["staff"], between(64, 66) * is_used)
    assert new.host.keeps("net", POOL.first + 64)
    assert ["twice" in new.task._problem(each) for each in new.host.survey.pools] == [False, not is_used]


@pytest.mark.parametrize(
    ("pools", "reserves", "kept"),
    [("staff", True, [0]), ("staff", False, []), ("staff, dhcp", False, [100]), ("dhcp", False, [0, 100])],
)
async def test_leaving_client_keeps_a_lease_that_gossipsa_or_a_dhcp_server_ends_later(
    new, pools, reserves, kept, autojump_clock
):
    new.write(SWANCTL.replace("= staff", f"= {pools}"))
    await (new.settle() if reserves else new.host.survey.update(new.charon))
    assert [each for each in (0, 100) if new.host.keeps("net", POOL.first + each)] == kept
    assert new.host.keeps("loaded by VICI", POOL.first) == reserves


@pytest.mark.parametrize(
    ("bound", "held", "is_holder"),
    [((), (), False), ((), (1,), True), ((1,), (1,), True), ((1,), (2,), False), ((9,), (), True)],
)
async def test_new_clients_are_expected_where_their_connections_address_is(
    new, bound, held, is_holder, autojump_clock
):
    network = ip_network("198.51.100.0/30")
    new.start(AddressSettings(takes=(network,)))
    new.charon.connections["net"].local_addresses = tuple(network[0] + each for each in bound)
    new.rig.core.inspection.address_holders = lambda: {
        network[n]: new.host.name if n in held else "z" for n in (1, 2)
    }
    await new.settle()
    assert new.host.is_holder("staff") == is_holder
    assert new.host.is_reachable("staff") == ((bound, held) != ((1,), (2,)))
    assert new.host.is_sole_holder("staff") == (bound == held == (1,))


async def test_example_gives_each_service_address_its_own_pool(new, autojump_clock):
    network = ip_network("192.0.2.96/28")
    new.write((ROOT / "examples/pool-per-address.conf").read_text())
    new.start(AddressSettings(own=(network[5],), takes=(network,)))
    names = ["staff-1", "staff-2", "staff-3"]
    new.charon.pools = {name: MemoryPool(100) for name in names}
    new.charon.connections = {
        name: SimpleNamespace(children={}, local_addresses=(network[5 + n],)) for n, name in enumerate(names)
    }
    await new.settle()
    assert {name: each.connections for name, each in new.host.pools.items()} == {it: (it,) for it in names}
    assert [each.size for each in new.host.survey.written.values()] == [1022] * 3
    assert (
        [*map(new.host.is_sole_holder, names)] == [*map(new.host.is_reachable, names)] == [True, False, False]
    )


@pytest.mark.parametrize(
    ("holder", "is_drained", "is_absent"),
    [("y", False, True), ("z", True, False), ("", False, False), ("", True, True)],
)
async def test_gateway_without_gossipsa_is_absent_if_it_expects_no_clients(
    new, holder, is_drained, is_absent, autojump_clock
):
    network, inspection = ip_network("198.51.100.0/30"), new.rig.core.inspection
    new.start(AddressSettings(takes=(network,)))
    new.missing["z"], new.host.absences.live = (), lambda: {"y"}
    inspection.address_holders = lambda: {network[1]: holder} if holder else {}
    inspection.is_drained = lambda _: is_drained
    assert new.host.absent_peers("staff") == ({"z"} if is_absent else set())


async def test_observers_and_old_versions_are_not_asked(new, autojump_clock):
    inspection = new.rig.core.inspection
    inspection.live_peers = lambda: ["gateway", "observer"]
    inspection.serves_clients = lambda name: name != "observer"
    assert new.host.live_peers() == {"gateway"}


async def test_client_keeps_its_lease_when_pools_change(gateway, autojump_clock):
    gateway.connect(1)
    gateway.charon.pools["more"] = MemoryPool(9)
    await follow_pools(gateway)
    gateway.charon.pools["staff"].size = 50
    await follow_pools(gateway)
    assert (gateway.ledger.range.size, gateway.ledger.leased) == (50, 1)


async def test_restarted_daemon_answers_from_its_file_before_its_first_round(gateway, autojump_clock):
    gateway.connect(1)
    await gateway.round()
    gateway.start()
    gateway.charon.is_up, gateway.charon.session = False, None
    assert gateway.host._share(POOL) == Share(
        served=1, claimed=1, allotted=between(1, 100), top=1, is_holder=True, is_current=False
    )


async def test_client_that_is_imported_again_gets_a_lease_that_was_parked_meanwhile(gateway, autojump_clock):
    record = client(1, 0)
    gateway.host.importing(record.client, record.state)
    gateway.ledger.parked[0] = user(1)
    gateway.host.importing(record.client, record.state)
    assert (gateway.ledger.leased, gateway.ledger.parked) == (1, {})
