"""Effects and faults that meet a client in the middle of another procedure."""

import dataclasses

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.memory.sad import InboundDrop
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.backends.reconciler.imports import SUSPENDED_MAX_S
from gossipsa.backends.reconciler.orders import Changed
from gossipsa.core.model.effects import (
    CloseWindow,
    ExpectRequest,
    MoveNumbers,
    OwnedClientChanged,
    OwnershipCause,
    UnblockClient,
)
from gossipsa.core.model.inputs import (
    ClientFailed,
    ClientImported,
    ClientLeftPassive,
    ClientLost,
    ClientNotImported,
    ClientRestored,
    NumbersSpent,
)
from gossipsa.core.model.record import ClientRecord
from gossipsa.errors import IkeDaemonUnavailableError
from gossipsa.ipsec.security_association import SaCounters
from tests.backends.reconciler.bench import restore_of, route_of, with_same_traffic
from tests.backends.reconciler.test_imports import _request
from tests.backends.reconciler.test_replay_windows import BusyClient
from tests.backends.reconciler.test_scopes import BRANCH, OFFICE, RED, Sites
from tests.daemon.recorders import EPOCH, LAST, activate_of, install_of, numbers_of, remove_of

NEXT = LAST + 2**23


def move_of(client, state, *, packets=1000):
    return MoveNumbers(client, state, replace(numbers_of(state)[0], sent=NEXT, packet_limit=NEXT + packets))


def close_of(client, state, received):
    (child,) = state.children
    spis = {"outbound_spi": child.outbound_spi, "inbound_spi": child.inbound_spi}
    return CloseWindow(client, state, (SaCounters(**spis, sent=0, received=received),))


async def kernel_only(bench):
    await bench.start(is_direct=True)
    return await bench.taken_over()


async def suspend(bench):
    """Let the next import fail, which leaves its client without SAs until the retry."""
    bench.ike.refuses.add("import")
    await bench.wait(0.3)
    assert not bench.sad.sas()
    bench.ike.refuses.clear()


# Before the client has confirmed


@pytest.mark.parametrize("make", [UnblockClient, route_of, move_of, Changed])
async def test_only_the_activation_gives_an_installed_client_traffic(bench, autojump_clock, make):
    client, state = bench.client(1)
    await bench.do(install_of(client, state), make(client, state))
    assert not bench.has_traffic(state)
    await bench.do(activate_of(client, state))
    assert bench.has_traffic(state)
    assert bench.outbound(state).packet_limit == LAST


async def test_range_that_ends_before_its_start_is_refused(bench, autojump_clock):
    order = install_of(*bench.client(1))
    (answer,) = await bench.do(replace(order, numbers=(replace(order.numbers[0], sent=LAST + 1),)))
    assert isinstance(answer, ClientFailed)
    assert not bench.sad.sas()


@pytest.mark.parametrize("make", [install_of, remove_of])
async def test_sas_with_older_keys_do_not_outlive_their_installation(bench, autojump_clock, make):
    await bench.start(is_direct=True)
    client, state = bench.client(1)
    await bench.do(install_of(client, state), make(client, with_same_traffic(state)[1]))
    assert not bench.sad.sas_of(sa_ids(state))


async def test_block_stays_until_the_tracked_connections_are_written(bench, autojump_clock):
    async def write_slowly(clients):
        await trio.sleep(len(clients))

    client, state = bench.client(1)
    bench.host.safeguards = dataclasses.replace(bench.host.safeguards, flows_written=write_slowly)
    bench.submit(install_of(client, state), activate_of(client, state))
    await bench.wait(0.9)
    assert not bench.has_traffic(state)
    await bench.wait(0.2)
    assert bench.has_traffic(state)


# Before the IKE daemon has the client


async def test_session_that_ends_before_its_import_leaves_no_sa(bench, autojump_clock):
    await bench.do(route_of(*await kernel_only(bench), present=False))
    assert not bench.sad.sas()


async def test_import_yields_to_the_peers_new_connection(bench, autojump_clock):
    _, state = await kernel_only(bench)
    client, new = with_same_traffic(state)
    await bench.connect(client, new)
    assert [*map(type, await bench.wait(1))] == [ClientNotImported]
    assert bench.has_traffic(new)


async def test_import_follows_the_kernels_sas_and_not_a_newer_record(bench, autojump_clock):
    client, state = await kernel_only(bench)
    await bench.do(Changed(client, with_same_traffic(state)[1]))
    await bench.wait(1)
    assert bench.ike.holds[client].children == state.children


async def test_message_ids_never_fall_before_the_import(bench, autojump_clock):
    client, _ = await kernel_only(bench)
    await bench.do(*(ExpectRequest(client=client, message_id=each) for each in (90, 80)))
    await bench.wait(1)
    ike_sa = bench.ike.holds[client].ike_sa
    assert (ike_sa.message_id_initiator, ike_sa.message_id_responder) == (4, 90)


async def test_first_import_keeps_the_policies_against_clear_text(bench, autojump_clock):
    client, state = await kernel_only(bench)
    await bench.do(restore_of(client, state))
    assert await bench.wait(1) == (ClientImported(client),)
    assert "delete_policies" not in bench.kernel.calls


async def test_failed_activation_is_not_reported_as_an_import(bench, autojump_clock):
    client, _ = await kernel_only(bench)
    bench.ike.refuses.add("activate")
    assert await bench.wait(1) == (ClientLeftPassive(client),)


async def test_stalled_ike_daemon_costs_few_clients_their_traffic_and_not_for_long(bench, autojump_clock):
    async def stall(_):
        raise IkeDaemonUnavailableError("stalled")

    await bench.start(is_direct=True)
    states = [(await bench.taken_over(seed))[1] for seed in range(1, 4)]
    bench.ike.import_clients = stall
    assert await bench.wait(SUSPENDED_MAX_S) == ()
    assert sum(map(bench.has_traffic, states)) == 1
    assert [*map(type, await bench.wait(3))] == [ClientNotImported] * 2


async def test_window_that_is_closed_while_the_client_has_no_sas_applies_to_the_next(bench, autojump_clock):
    client, state = await kernel_only(bench)
    await suspend(bench)
    await bench.do(close_of(client, state, 900))
    await bench.wait(1)
    assert bench.inbound(state).received == 900


@pytest.mark.parametrize("is_lost", [False, True])
async def test_pending_move_is_dropped_if_the_sa_may_have_used_the_range(bench, autojump_clock, is_lost):
    client, state = await kernel_only(bench)
    if is_lost:
        bench.sad.delete_sas([bench.outbound(state).id])
    await suspend(bench)
    await bench.do(move_of(client, state))
    await bench.wait(1)
    assert (NEXT + 1 in bench.used(state)) != is_lost


@pytest.mark.parametrize("lost", ["outbound", "inbound"])
async def test_fresh_numbers_revive_a_child_only_if_its_replay_window_is_known(bench, autojump_clock, lost):
    client, state = await kernel_only(bench)
    bench.sad.delete_sas([getattr(bench, lost)(state).id])
    answers = await bench.wait(1)
    assert ClientImported(client) in answers
    assert "unblock_inbound" in bench.kernel.calls
    await bench.do(move_of(client, state))
    assert (NumbersSpent in map(type, answers)) == bench.has_traffic(state) == (lost == "outbound")


@pytest.mark.parametrize("has_child", [True, False])
async def test_block_outlasts_failed_rekeys_only_if_no_policy_prevents_clear_text(
    bench, autojump_clock, has_child
):
    client, state = await kernel_only(bench)
    bench.sad.delete_sas([bench.outbound(state).id])
    await bench.wait(1)
    await bench.do(Changed(client, state if has_child else replace(state, children=())))
    await bench.wait(60)
    assert bool(bench.sad.blocked_traffic()) != has_child


# While the client is served


async def test_move_to_an_empty_range_is_refused(bench, autojump_clock):
    client, state = await bench.taken_over()
    await bench.do(move_of(client, state, packets=0))
    assert bench.events == ["move-refused"]
    assert bench.has_traffic(state)


async def test_move_never_writes_the_real_key_over_a_decoy(bench, autojump_clock):
    """A decoy's counter does not show whether the range was used."""
    client, state = await bench.taken_over()
    await bench.do(move_of(client, state))
    await bench.ike.import_clients([ImportClient(client=client, state=state, with_decoy_keys=True)])
    await bench.do(move_of(client, state))
    assert not bench.has_traffic(state)


async def test_move_keeps_its_block_when_a_client_that_shares_it_is_unblocked(bench, autojump_clock):
    client, state = await bench.taken_over()
    other, blocks = with_same_traffic(state), []
    await bench.connect(*other)

    async def unblock_other():
        bench.submit(UnblockClient(*other))
        await trio.sleep(0.1)
        blocks.extend(bench.sad.blocked_traffic())

    bench.before("replace_sas", unblock_other)
    await bench.do(move_of(client, state))
    assert blocks


async def test_window_that_stays_open_under_traffic_is_reported(bench, autojump_clock, monkeypatch):
    monkeypatch.setattr("gossipsa.backends.reconciler.live_sas._GIVE_UP_S", 0.02)
    client, state = bench.client(1)
    await bench.connect(client, state)
    BusyClient(bench, state, arrivals=[1] * 20, between=0).send()
    await bench.do(close_of(client, state, 1))
    assert bench.events == ["window-open"]


async def test_restore_of_a_removed_client_is_reported_as_failed(bench, autojump_clock):
    client, state = await bench.taken_over()
    _, answer = await bench.do(remove_of(client, state), restore_of(client, state))
    assert isinstance(answer, ClientLost)


async def test_restore_beside_the_peers_other_connection_keeps_their_policies(bench, autojump_clock):
    client, state = await bench.taken_over()
    bench.restart_ike()
    await bench.connect(*with_same_traffic(state))
    assert await bench.do(restore_of(client, state)) == (ClientRestored(client, EPOCH),)
    assert "delete_policies" not in bench.kernel.calls


async def test_restore_guards_the_routes_that_an_updown_script_will_remove(bench, autojump_clock):
    site = Sites(bench).add(1, OFFICE, BRANCH, RED._replace(has_script=True))
    await bench.start()
    await bench.connect(*site)
    bench.restart_ike()
    await bench.do(restore_of(*site))
    assert bench.kernel.calls.index("guard_departing") < bench.kernel.calls.index("activate")


@pytest.mark.parametrize("skipped", [0, 10])
async def test_closing_a_window_behind_ours_forgets_no_packet(bench, autojump_clock, skipped):
    client, state = bench.client(1)
    await bench.connect(client, state)
    busy = BusyClient(bench, state, arrivals=[2], between=0)
    busy.sent = skipped
    busy.send()
    await bench.do(close_of(client, state, 1))
    assert isinstance(busy.arrive(busy.sent), InboundDrop)


async def test_keys_wait_for_an_import_whose_sas_appear_late(bench, autojump_clock, nursery):
    import_clients = bench.ike.import_clients

    async def install_later(clients):
        await trio.sleep(0.5)
        await import_clients(clients)

    async def answer_early(clients):
        nursery.start_soon(install_later, clients)
        return (None,) * len(clients)

    bench.ike.import_clients = answer_early
    _, state = await bench.taken_over()
    assert bench.has_traffic(state)


async def test_request_for_an_unknown_or_active_client_is_left_to_the_ike_daemon(bench, autojump_clock):
    (_, active), (_, unknown), passive = await bench.taken_over(), bench.client(2), bench.client(3)
    await bench.do(install_of(*passive))
    for state in (active, unknown, passive[1]):
        bench.reconciler.hear(_request(state, 1))
    assert await bench.wait(1) == ()


async def test_sas_of_a_rekey_are_watched(bench, autojump_clock):
    client, state = await bench.taken_over()
    before = ClientRecord(
        client=client, owner="a", epoch=EPOCH, sequence=1, state=state, keys=(), replicas=()
    )
    after = replace(before, state=with_same_traffic(state)[1])
    bench.reconciler.follow(OwnedClientChanged(client, before, after, OwnershipCause.UPDATED))
    bench.reconciler.suspect(sa_ids(after.state))
    await bench.wait(10)
    assert client in bench.reconciler.unrepaired()


async def test_closing_a_window_ahead_of_ours_forgets_no_packet(bench, autojump_clock):
    client, state = bench.client(1)
    await bench.connect(client, state)
    busy = BusyClient(bench, state, arrivals=[2], between=0)
    busy.sent = 10
    await bench.do(close_of(client, state, 10))
    assert isinstance(busy.arrive(12), InboundDrop)


async def test_packet_that_follows_a_loss_during_the_write_is_covered_by_its_successor(bench, autojump_clock):
    client, state = bench.client(1)
    await bench.connect(client, state)
    busy = BusyClient(bench, state, arrivals=[1], between=0)
    busy.sent = 10

    async def write_then_receive(changes):
        bench.kernel.set_numbers = busy.set_numbers
        answers = await busy.set_numbers(changes)
        busy.send()
        return answers

    bench.kernel.set_numbers = write_then_receive
    await bench.do(close_of(client, state, 1))
    assert isinstance(busy.arrive(11), InboundDrop)


async def test_reinstallation_whose_range_is_spent_gets_a_fresh_one(bench, autojump_clock):
    await bench.start()
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.sad.delete_sas([bench.outbound(state).id])
    answers = await bench.do(remove_of(client, state), install_of(client, state), activate_of(client, state))
    assert NumbersSpent(client=client, outbound_spi=state.children[0].outbound_spi) in answers
    assert not bench.has_traffic(state)
    await bench.do(move_of(client, state))
    assert bench.has_traffic(state)


async def test_earlier_connection_is_imported_before_the_next_one_is_installed(bench, autojump_clock):
    client, state = await kernel_only(bench)
    other = with_same_traffic(state)
    answers = await bench.do(replace(install_of(*other), is_beside=True), activate_of(*other))
    assert answers[0] == ClientImported(client)
    assert not await bench.wait(60)


async def test_next_connection_does_not_wait_for_an_import_that_fails(bench, autojump_clock):
    _, state = await kernel_only(bench)
    bench.ike.refuses.add("import")
    started_s = trio.current_time()
    await bench.do(replace(install_of(*with_same_traffic(state)), is_beside=True))
    assert trio.current_time() - started_s < 1


async def test_fresh_range_that_follows_the_spent_one_revives_the_child(bench, autojump_clock):
    await bench.start()
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.sad.delete_sas([bench.outbound(state).id])
    await bench.do(remove_of(client, state), install_of(client, state), activate_of(client, state))
    (spent,) = numbers_of(state)
    await bench.do(MoveNumbers(client, state, replace(spent, sent=spent.packet_limit, packet_limit=NEXT)))
    assert bench.has_traffic(state)
    assert min(bench.used(state)) == spent.packet_limit + 1
