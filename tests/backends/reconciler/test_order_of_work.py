"""A large takeover: clients that ask go first, load does not shrink groups, and nothing starves."""

import pytest
import trio

from gossipsa.backends.reconciler.imports import BATCH_MAX, GROUP_MAX, ROUND_S
from gossipsa.backends.reconciler.loop import PRECEDENCE_MAX_S
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.inputs import ClientImported, ImportsRunning
from gossipsa.daemon.clients.counters import POSTPONED_MAX_S
from tests.backends.reconciler.test_counters import _reader
from tests.backends.reconciler.test_imports import _carried, _request
from tests.daemon.recorders import activate_of, install_of, make_client

CLIENTS = 2 * BATCH_MAX + 40


async def carried(bench, *, import_s):
    await bench.start(is_direct=True)
    clients, quickly = dict(map(make_client, range(1, CLIENTS + 1))), bench.ike.import_clients

    async def slowly(some):
        await trio.sleep(import_s)
        return await quickly(some)

    bench.ike.import_clients = slowly
    await bench.do(*(make(*client) for client in clients.items() for make in (install_of, activate_of)))
    return clients


def request_of(state):
    return _request(state, 2)


def told(bench, kind):
    return [each for each in bench.answers if isinstance(each, kind)]


@pytest.mark.parametrize(("import_s", "first_round", "rounds"), [(0.01, BATCH_MAX, 3), (0.3, 102, 4)])
async def test_a_busy_gateway_needs_no_more_groups_or_activations(
    bench, autojump_clock, import_s, first_round, rounds
):
    """A slow round ends early for a client that asks."""
    clients = await carried(bench, import_s=import_s)
    await trio.sleep(import_s)
    *_, (last, state) = clients.items()
    await trio.sleep(0.3)
    bench.reconciler.hear(request_of(state))
    await bench.reconciler.finish_imports()
    await bench.wait(1)

    imported = [each.client for each in told(bench, ClientImported)]
    assert set(imported) == set(clients)
    assert imported.index(last) == first_round, "it is the first of the next round"
    assert bench.kernel.calls.count("activate") == rounds
    assert bench.kernel.calls.count("import") <= CLIENTS / GROUP_MAX + 6
    assert told(bench, ImportsRunning) == [ImportsRunning(True), ImportsRunning(False)]


async def test_the_core_does_not_wait_for_a_hung_ike_daemon(bench, autojump_clock):
    await carried(bench, import_s=20)
    await bench.wait(PRECEDENCE_MAX_S + 1)
    assert told(bench, ImportsRunning) == [ImportsRunning(True), ImportsRunning(False)]


async def test_counters_yield_to_imports_for_a_limited_time(bench, autojump_clock, nursery):
    clients, reader = await carried(bench, import_s=0.3), _reader(bench)
    reader.follow(*clients.popitem())
    began_s, (send, readings) = trio.current_time(), trio.open_memory_channel(9)
    nursery.start_soon(reader.run, send)
    await readings.receive()
    assert trio.current_time() - began_s == pytest.approx(1 + POSTPONED_MAX_S)
    assert bench.reconciler.kernel_only()


async def test_a_client_that_is_ahead_is_imported_with_the_id_of_its_request(bench, autojump_clock):
    client, state = await _carried(bench)
    ahead, imported, unwatched = state.ike_sa.message_id_responder + 1, [], bench.ike.import_clients
    bench.ike.import_clients = lambda some: imported.extend(some) or unwatched(some)
    await bench.do(ExpectRequest(client=client, message_id=ahead))
    await bench.wait(1)
    assert [each.state.ike_sa.message_id_responder for each in imported] == [ahead]


async def test_a_request_whose_response_was_lost_needs_no_further_retransmission(bench, autojump_clock):
    client, state = await _carried(bench)
    old, request = _request(state, 1), _request(state, 2)
    bench.reconciler.hear(old)
    bench.reconciler.hear(request)
    await bench.wait(1)
    bench.paths.redelivered.clear()
    await bench.do(*[ExpectRequest(client=client, message_id=2, is_repeated=True)] * 2)
    assert bench.paths.redelivered == [request]


async def test_a_request_that_an_active_client_sends_in_vain_is_redelivered_once(bench, autojump_clock):
    client, state = await _carried(bench)
    bench.reconciler.hear(_request(state, 1))
    await bench.wait(1)
    bench.paths.redelivered.clear()
    request = _request(state, 5)
    for _ in ("retransmitted", "captured again"):
        bench.reconciler.hear(request)
        await bench.do(ExpectRequest(client=client, message_id=5))
        assert bench.paths.redelivered == [request]


async def test_a_roaming_client_does_not_wait_for_slow_rounds(bench, autojump_clock):
    clients = await carried(bench, import_s=1)
    await bench.wait(1)
    *_, (roaming, state) = clients.items()
    bench.reconciler.hear(request_of(state))
    assert ClientImported(client=roaming) in await bench.wait(2 * (ROUND_S + 1))
    await bench.wait(60)
    assert len(told(bench, ClientImported)) == CLIENTS


async def test_clients_keep_their_place_when_a_round_ends_early(bench, autojump_clock):
    clients = await carried(bench, import_s=1)
    earlier = [*clients][:100]
    for client in earlier:
        bench.reconciler.hear(request_of(clients[client]))
    await bench.wait(1)
    *_, later = clients
    bench.reconciler.hear(request_of(clients[later]))
    await bench.wait(60)
    order = [each.client for each in told(bench, ClientImported)]
    assert max(map(order.index, earlier)) + 1 == order.index(later)


@pytest.mark.parametrize(("import_s", "pause_s"), [(0.1, 1), (3, 3)])
async def test_slow_rounds_for_requests_leave_the_core_half_of_the_time(
    bench, autojump_clock, import_s, pause_s
):
    await bench.start(is_direct=True)
    clients, quickly, begun_s = list(map(make_client, range(1, CLIENTS + 1))), bench.ike.import_clients, []
    askers, uncommitted = clients[:3], clients[3:]

    async def slowly(some):
        begun_s.append(trio.current_time())
        if askers:
            bench.reconciler.hear(request_of(askers.pop()[1]))
        await trio.sleep(import_s)
        return await quickly(some)

    bench.ike.import_clients = slowly
    await bench.do(*(install_of(*client) for client in clients), *(activate_of(*it) for it in askers))
    bench.reconciler.hear(request_of(askers.pop()[1]))
    while len(begun_s) < 2:
        bench.submit(activate_of(*uncommitted.pop()))
        await trio.sleep(0.5)

    assert begun_s[1] - begun_s[0] == pytest.approx(import_s + pause_s, abs=0.1)
