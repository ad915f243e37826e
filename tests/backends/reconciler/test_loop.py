"""The order and batching of steps."""

from random import Random

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.core.model.effects import (
    AdoptClients,
)
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientFailed,
    ClientInstalled,
    ClientRemoved,
    ClientsAdopted,
)
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from tests.backends.reconciler.bench import Bench, restore_of, route_of
from tests.daemon.recorders import (
    EPOCH,
    activate_of,
    install_of,
    make_client,
    remove_of,
)


@pytest.mark.parametrize("seed", range(10))
async def test_effects_of_a_client_are_answered_in_their_order(
    bench: Bench, autojump_clock, seed: int
) -> None:
    random, clients = Random(seed), [*map(bench.client, (1, 2, 3))]
    submitted = []
    for number in range(30):
        make = random.choice((install_of, activate_of, remove_of))
        submitted.append(replace(make(*random.choice(clients)), epoch=replace(EPOCH, counter=number + 1)))
        bench.submit(submitted[-1])
        for _ in range(random.randrange(10)):
            await trio.lowlevel.checkpoint()
    await bench.reconciler.idle()

    for client, _ in clients:
        answered = [each.epoch for each in bench.answers if each.client == client]
        assert answered == [each.epoch for each in submitted if each.client == client]
    await bench.do(*(remove_of(*client) for client in clients))
    assert not any((bench.sad.sas(), bench.sad.routes(), bench.sad.blocked_traffic(), bench.ike.holds))


async def test_first_clients_are_installed_while_others_wait_for_the_ike_daemon(
    bench: Bench, autojump_clock
) -> None:
    batches, import_clients = [], bench.ike.import_clients

    async def import_slowly(clients):
        batches.append(len(clients))
        await trio.sleep(len(clients))
        return await import_clients(clients)

    bench.ike.import_clients = import_slowly
    clients = dict(map(make_client, range(1, 31)))
    bench.submit(*(install_of(*client) for client in clients.items()))

    assert [answer.client for answer in await bench.wait(5)] == list(clients)[:4]
    await bench.reconciler.idle()
    assert [*map(type, bench.answers)] == [ClientInstalled] * 30
    assert len(batches) <= 6


async def test_removal_does_not_wait_for_an_import_that_hangs(bench: Bench, autojump_clock) -> None:
    served = await bench.taken_over(2)

    async def hang(_):
        await trio.sleep_forever()

    bench.ike.import_clients = hang
    bench.submit(install_of(*bench.client(1)))
    await bench.wait(1)

    bench.submit(remove_of(*served))

    assert [*map(type, await bench.wait(0.01))] == [ClientRemoved]
    assert [*map(type, await bench.wait(60))] == [ClientFailed]


async def test_a_step_that_has_begun_is_finished_when_the_daemon_stops(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    bench.restart_ike()
    bench.before("withdraw_sas", bench.stop)

    bench.submit(restore_of(client, state))
    await bench.wait(1)

    assert bench.has_traffic(state)


async def test_the_wait_before_a_stop_covers_activation_and_rollback(bench: Bench, autojump_clock) -> None:
    restored, failing = await bench.taken_over(1), bench.client(2)
    bench.restart_ike()
    bench.kernel.without_interface.update(sa_ids(failing[1]))
    bench.submit(restore_of(*restored), install_of(*failing))

    await bench.reconciler.idle()
    await bench.stop()

    assert list(bench.ike.active) == list(bench.ike.holds) == [restored[0]]
    assert not bench.sad.blocked_traffic()


async def test_adoption_waits_for_the_ike_daemon(bench: Bench, autojump_clock) -> None:
    await bench.start(has_ike_daemon=False)
    bench.submit(AdoptClients(clients=(make_client(1),)))
    assert await bench.wait(5) == ()
    bench.restart_ike()
    assert [*map(type, await bench.wait(1))] == [ClientsAdopted]


async def test_adoption_does_not_wait_for_ever(bench: Bench, autojump_clock) -> None:
    await bench.start(has_ike_daemon=False)
    first, second = make_client(1), make_client(2)
    bench.submit(AdoptClients(clients=(first,)), AdoptClients(clients=(second,)))
    (answer,) = await bench.wait(60)
    assert answer.absent == (first[0], second[0])


async def test_routes_change_in_the_order_of_their_effects(bench: Bench, autojump_clock) -> None:
    await bench.start(announces_own=True)
    await bench.do(*(route_of(*make_client(1), present=present) for present in (True, False) * 2))
    assert bench.kernel.calls == ["add_routes", "delete_routes"] * 2
    assert bench.sad.routes() == ()


async def _staged(bench: Bench, count: int) -> list[tuple[ClientId, ClientState]]:
    clients = [*map(bench.client, range(count))]
    await bench.do(*(install_of(*client) for client in clients))
    bench.kernel.calls.clear()
    return clients


async def test_clients_without_traffic_come_before_those_that_have_it(bench: Bench, autojump_clock) -> None:
    (served,) = await _staged(bench, 1)
    await bench.do(activate_of(*served), install_of(*bench.client(2)))
    assert {"unblock", "replace_sas"} <= set(bench.kernel.calls[: bench.kernel.calls.index("activate")])


async def test_clients_that_confirm_in_quick_succession_share_one_activation(
    bench: Bench, autojump_clock
) -> None:
    for client in await _staged(bench, 3):
        bench.submit(activate_of(*client))
        await bench.wait(0.1)
        assert bench.has_traffic(client[1])
    assert bench.kernel.calls.count("activate") == 1


async def test_client_that_needs_a_rekey_is_activated_at_once(bench: Bench, autojump_clock) -> None:
    first, *_ = await _staged(bench, 3)
    bench.submit(replace(activate_of(*first), stays_blocked=True))
    assert [*map(type, await bench.wait(0.01))] == [ClientActivated]
