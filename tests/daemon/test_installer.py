from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
import trio
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import wait_all_tasks_blocked

from gossipsa.backends.install.client_checker import ClientChecker
from gossipsa.core.model.effects import AdoptClients, RemoveClient, RouteClient
from gossipsa.core.model.inputs import ClientInstalled, ClientRemoved, ClientsAdopted, Input
from gossipsa.daemon.batch_size import FIRST
from gossipsa.daemon.gathered_inputs import GatheredInputs
from gossipsa.daemon.installer import CLIENT_EFFECTS, ClientEffect, ClientOrder, Installer, Part
from gossipsa.identifiers import ClientId
from tests.daemon.recorders import Bench, RecordingIke, activate_of, install_of, make_client, remove_of

CLIENTS = [make_client(seed) for seed in range(4)]
MAKERS = (install_of, activate_of, remove_of)


@given(
    st.lists(st.tuples(st.sampled_from(CLIENTS), st.sampled_from(MAKERS)), max_size=30),
    st.randoms(use_true_random=False),
)
def test_effects_of_a_client_begin_in_their_order_and_one_at_a_time(wanted: list[Any], random: Any) -> None:
    order = ClientOrder()
    effects = [make(*client) for client, make in wanted]
    for effect in effects:
        order.add(effect)
    begun: list[ClientEffect] = []
    running: list[tuple[Part, tuple[ClientEffect, ...]]] = []
    while len(order):
        parts = [(kind, index) for kind in CLIENT_EFFECTS for index in (0, 1)]
        ready = [part for part in parts if order.has_ready(part)]
        if ready and (not running or random.random() < 0.5):
            part = random.choice(ready)
            batch = order.begin(part, random.randint(1, 3))
            assert len({effect.client for effect in batch}) == len(batch)
            busy = {effect.client for _, other in running for effect in other}
            assert not busy & {effect.client for effect in batch}
            if part[1] == 0:
                begun.extend(batch)
            running.append((part, batch))
        else:
            (kind, index), batch = running.pop(random.randrange(len(running)))
            if index == 0 and kind is RemoveClient:
                order.go_on(batch, (kind, 1))
            else:
                order.finish(batch)
    for client, _ in CLIENTS:
        assert [e for e in begun if e.client == client] == [e for e in effects if e.client == client]


def _installer(bench: Bench, answers: list[Input], *, seen: trio.Event | None = None) -> Installer:
    async def answer(event: Input) -> None:
        await trio.lowlevel.checkpoint()
        answers.extend(event.inputs if isinstance(event, GatheredInputs) else [event])

    ike_daemon_seen = trio.Event() if seen is None else seen
    if seen is None:
        ike_daemon_seen.set()
    return Installer(
        clients=bench.installer,
        keeper=bench.keeper,
        checker=ClientChecker(bench.backends),
        numbers=bench.numbers,
        answer=answer,
        ike_daemon_seen=ike_daemon_seen,
        report=bench.reports.append,
    )


async def test_first_clients_are_installed_while_others_wait_for_the_ike_daemon(
    nursery: trio.Nursery,
) -> None:
    bench = Bench()
    answers: list[Input] = []
    installer = _installer(bench, answers)
    imported: list[int] = []
    goes_on = trio.Event()

    async def import_few(clients: Sequence[Any]) -> tuple[Any, ...]:
        imported.append(len(clients))
        if len(imported) > 1:
            await goes_on.wait()
        return await RecordingIke.import_clients(bench.ike, clients)

    bench.ike.import_clients = import_few  # type: ignore[method-assign]
    clients = [bench.client(seed) for seed in range(1, 31)]
    for client in clients:
        installer.submit(install_of(*client))
    nursery.start_soon(installer.run)
    await wait_all_tasks_blocked()

    assert [answer.client for answer in answers] == [client for client, _ in clients[:FIRST]]
    goes_on.set()
    await installer.idle()
    await wait_all_tasks_blocked()
    assert {type(answer) for answer in answers} == {ClientInstalled}
    assert len(answers) == 30
    # Each batch has a cost of its own.
    assert len(imported) <= 6


async def test_removal_does_not_wait_for_an_import_that_hangs(nursery: trio.Nursery) -> None:
    bench = Bench()
    answers: list[Input] = []
    installer = _installer(bench, answers)
    hangs = trio.Event()

    async def import_slowly(clients: Sequence[Any]) -> tuple[None, ...]:
        await hangs.wait()
        return (None,) * len(clients)

    bench.ike.import_clients = import_slowly  # type: ignore[method-assign]
    installer.submit(install_of(*bench.client(1)))
    nursery.start_soon(installer.run)
    await wait_all_tasks_blocked()
    client, state = bench.client(2)
    installer.submit(remove_of(client, state))
    await wait_all_tasks_blocked()

    assert [type(answer) for answer in answers] == [ClientRemoved]
    hangs.set()
    await installer.idle()


async def test_what_has_begun_is_finished_when_the_daemon_stops() -> None:
    bench = Bench()
    answers: list[Input] = []
    installer = _installer(bench, answers)
    client, state = bench.client(1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(installer.run)
        await wait_all_tasks_blocked()
        bench.ike.refuses.add("import")
        installer.submit(install_of(client, state))
        # A worker is woken, begins, and is told to stop at its first step.
        while not bench.kernel.calls:
            await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()

    assert bench.sad.sas() == ()
    assert bench.backends.blocks_held() == 0


async def test_adoption_waits_for_the_ike_daemon(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    bench = Bench()
    answers: list[Input] = []
    seen = trio.Event()
    installer = _installer(bench, answers, seen=seen)
    nursery.start_soon(installer.run)
    installer.submit(AdoptClients(clients=(make_client(1),)))
    await trio.sleep(5)
    assert answers == []

    seen.set()
    await trio.sleep(1)
    assert [type(answer) for answer in answers] == [ClientsAdopted]


async def test_adoption_does_not_wait_for_ever(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    bench = Bench()
    answers: list[Input] = []
    installer = _installer(bench, answers, seen=trio.Event())
    nursery.start_soon(installer.run)
    first, second = make_client(1), make_client(2)
    installer.submit(AdoptClients(clients=(first,)))
    installer.submit(AdoptClients(clients=(second,)))
    await trio.sleep(60)

    (answer,) = answers
    assert isinstance(answer, ClientsAdopted)
    assert answer.absent == (first[0], second[0])


async def test_routes_wait_for_what_came_before_them(nursery: trio.Nursery) -> None:
    bench = Bench(announces_own=True)
    answers: list[Input] = []
    installer = _installer(bench, answers)
    client, state = bench.client(1)
    for present in (True, False, True, False):
        installer.submit(RouteClient(client=ClientId(client), state=state, present=present))
    nursery.start_soon(installer.run)
    await installer.idle()

    assert bench.kernel.calls == ["add_routes", "delete_routes", "add_routes", "delete_routes"]
    assert bench.sad.routes() == ()


async def test_clients_without_traffic_come_before_those_that_have_it(nursery: trio.Nursery) -> None:
    bench = Bench()
    answers: list[Input] = []
    installer = _installer(bench, answers)
    served, waiting = bench.client(1), bench.client(2)
    installer.submit(install_of(*served))
    nursery.start_soon(installer.run)
    await installer.idle()
    bench.kernel.calls.clear()
    installer.submit(activate_of(*served))
    installer.submit(install_of(*waiting))
    await installer.idle()

    calls = bench.kernel.calls
    # The first has its route and no block any more before the IKE daemon hears of it.
    assert calls.index("unblock") < calls.index("activate")
    assert calls.index("set_numbers") < calls.index("activate")


async def _install_three(bench: Bench, installer: Installer, nursery: trio.Nursery):
    clients = [bench.client(seed) for seed in range(3)]
    for client in clients:
        installer.submit(install_of(*client))
    nursery.start_soon(installer.run)
    await installer.idle()
    return clients


async def test_ike_daemon_is_told_once_of_clients_that_answer_one_after_the_other(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    bench = Bench()
    installer = _installer(bench, [])
    clients = await _install_three(bench, installer, nursery)
    for client in clients:
        installer.submit(activate_of(*client))
        await trio.sleep(0.1)
    await installer.idle()

    assert bench.kernel.calls.count("unblock") == 3
    assert bench.kernel.calls.count("activate") == 1


async def test_client_without_traffic_until_its_keys_are_replaced_waits_for_nobody(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    bench = Bench()
    installer = _installer(bench, [])
    clients = await _install_three(bench, installer, nursery)
    began_s = trio.current_time()
    installer.submit(msgspec.structs.replace(activate_of(*clients[0]), stays_blocked=True))
    await installer.idle()

    assert bench.kernel.calls.count("activate") == 1
    assert trio.current_time() == began_s
