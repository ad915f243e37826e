"""The host's work for each client of a large takeover does not grow with their number. Nothing is timed."""

import pytest

from gossipsa.core.model.effects import RemoveClient
from tests.backends.reconciler.bench import Bench
from tests.backends.reconciler.test_imports import _carried
from tests.backends.reconciler.test_order_of_work import request_of
from tests.call_counts import counted_calls
from tests.daemon.recorders import EPOCH, activate_of, install_of, make_client


async def calls_a_client(nursery, size):
    bench, clients = Bench(nursery), dict(map(make_client, range(1, size + 1)))
    await bench.start(is_direct=True)
    with counted_calls() as calls:
        await bench.do(*(make(*client) for client in clients.items() for make in (install_of, activate_of)))
        for state in [*clients.values()][::5]:
            bench.reconciler.hear(request_of(state))
        await bench.wait(5)
    assert len(bench.paths.redelivered) == size // 5
    assert not bench.reconciler.kernel_only()
    await bench.stop()
    return sum(count for file, count in calls.items() if "backends/reconciler/" in file) / size


async def test_four_times_as_many_clients_are_four_times_the_work(nursery, autojump_clock):
    assert await calls_a_client(nursery, 1_200) < 1.1 * await calls_a_client(nursery, 300)


async def test_a_client_that_only_gossipsa_has_installed_is_removed_without_a_listing(bench, autojump_clock):
    deleted = []

    async def delete_policies(buffers):
        deleted.extend(each.path.state for each in buffers)
        return (None,) * len(buffers)

    client, state = await _carried(bench)
    bench.paths.delete_policies = delete_policies
    bench.kernel.delete_unused_policies = bench.kernel.delete_ike_routes = pytest.fail
    await bench.do(RemoveClient(client=client, epoch=EPOCH, state=state))
    assert deleted == [state]
