"""A program's own backends, written for 0.3.0, still take clients over without repeating a number."""

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Kernel
from gossipsa.errors import IkeDaemonError
from gossipsa.ipsec.lanes import SHARED_FIRST
from tests.backends.reconciler.bench import Bench, WatchedKernel
from tests.daemon.recorders import RecordingIke, install_of, remove_of


class EarlierKernel(WatchedKernel):
    """Has the new methods only as a subclass of the protocol inherits them."""

    replace_sas, withdraw_sas, find_decoys = Kernel.replace_sas, Kernel.withdraw_sas, Kernel.find_decoys


class EarlierIke(RecordingIke):
    delete_child = forget_child = property()

    async def import_clients(self, clients):
        return await super().import_clients([replace(each, with_decoy_keys=False) for each in clients])


class StalledIke(EarlierIke):
    is_stalled = True

    async def import_clients(self, clients):
        self.queued = clients
        return (IkeDaemonError("no answer"),) * len(clients)

    def may_install(self, client):
        return True

    async def discard_imports(self, clients):
        return (IkeDaemonError("no answer") if self.is_stalled else None,) * len(clients)

    async def resume(self):
        await super().import_clients(self.queued)
        self.is_stalled = False


async def bench_with(nursery, kernel, ike):
    bench = Bench(nursery)
    bench.kernel = kernel()
    bench.sad, bench.ike = bench.kernel.sad, ike(bench.kernel)
    await bench.start()
    return bench


@pytest.mark.parametrize(
    "classes", [(EarlierKernel, EarlierIke), (EarlierKernel, RecordingIke), (WatchedKernel, EarlierIke)]
)
async def test_client_is_taken_over_in_its_lane_and_removed(nursery, autojump_clock, classes):
    bench = await bench_with(nursery, *classes)
    client, state = await bench.taken_over()
    assert bench.has_traffic(state)
    assert min(bench.used(state)) >= SHARED_FIRST
    await bench.do(remove_of(client, state))
    assert not bench.sad.sas()


async def test_late_import_of_real_keys_sends_nothing(nursery, autojump_clock):
    bench = await bench_with(nursery, EarlierKernel, StalledIke)
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    await bench.wait(60)
    await bench.ike.resume()
    assert bench.sad.sas()
    assert not bench.has_traffic(state)
    await bench.wait(60)
    assert not bench.sad.sas()
    assert not await bench.kernel.blocked_traffic()
    assert not bench.used(state)
