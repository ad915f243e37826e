"""A real kernel keeps the SAs of a client that connected here as they are, whatever gossipsa does."""

from gossipsa.backends.install.backends import Backends
from gossipsa.backends.install.client_installer import ClientInstaller
from gossipsa.backends.install.client_keeper import ClientKeeper
from gossipsa.backends.install.client_parts import outbound_id
from gossipsa.backends.install.packet_limits import CREATOR_LAST
from gossipsa.backends.install.sequence_number_fence import SequenceNumberFence
from gossipsa.backends.kernel.backend import SetNumbers
from gossipsa.backends.kernel.direct_install import DirectInstall
from gossipsa.core.model.effects import AdoptClients, Report
from gossipsa.daemon.counters import CounterReader
from gossipsa.daemon.counts import Counts
from tests.backends.kernel.rigs import XfrmRig, find, run
from tests.daemon.recorders import make_client


async def test_nothing_is_written_before_numbers_come_near_those_of_others(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    ike = DirectInstall(kernel)
    client, state = make_client(1)
    await ike.offer(client, state)
    reports: list[Report] = []
    backends = Backends(kernel, ike)
    keeper = ClientKeeper(backends, ClientInstaller(backends, report=reports.append), report=reports.append)
    numbers = SequenceNumberFence(backends, report=reports.append)
    reader = CounterReader(backends, numbers, interval_s=1.0, counts=Counts(), report=reports.append)
    before = run("ip -s xfrm state")
    assert "soft (INF)(packets), hard (INF)(packets)" in before

    await keeper.adopt(AdoptClients(clients=((client, state),)))
    reader.follow(client, state)
    for _ in range(3):
        await reader.read()
    assert run("ip -s xfrm state") == before

    sa_id = outbound_id(state, state.children[0])
    await kernel.set_numbers([SetNumbers(id=sa_id, sent=2**28)])
    await reader.read()
    sa = await find(kernel, sa_id)
    assert sa is not None
    assert sa.packet_limit <= CREATOR_LAST
    assert reports == []
