"""A real kernel keeps the SAs of a client that connected here as they are, whatever gossipsa does."""

import trio

from gossipsa.backends.kernel.backend import SetNumbers
from gossipsa.backends.memory.ike_daemon import MemoryIkeDaemon
from gossipsa.backends.reconciler.client_parts import outbound_id
from gossipsa.backends.reconciler.live_sas import CreatorLimits
from gossipsa.backends.reconciler.loop import Loop
from gossipsa.backends.reconciler.packet_limits import CREATOR_LAST
from gossipsa.backends.reconciler.reconciler import Reconciler
from gossipsa.core.model.effects import AdoptClients, Report
from gossipsa.core.model.inputs import IkeDaemonStarted
from gossipsa.daemon.clients.counters import CounterReader
from gossipsa.daemon.metrics.counts import Counts
from tests.backends.kernel.rigs import XfrmRig, find, run
from tests.backends.reconciler.bench import make_host
from tests.daemon.recorders import make_client


async def test_nothing_is_written_before_numbers_come_near_those_of_others(
    real_rig: XfrmRig, nursery: trio.Nursery
) -> None:
    kernel = real_rig.kernel
    ike = MemoryIkeDaemon(kernel)
    client, state = make_client(1)
    await ike.offer(client, state)
    reports: list[Report] = []
    answer, answers = trio.open_memory_channel(1)
    host = make_host(kernel, ike, reports.append)
    reconciler = Reconciler(Loop(host, answer=answer.send), repairs=True)
    reconciler.ike_daemon_started(IkeDaemonStarted(resumed=False))
    nursery.start_soon(reconciler.run)
    reader = CounterReader(
        reconciler,
        CreatorLimits(host),
        interval_s=1.0,
        counts=Counts(),
        report=reports.append,
        observe=lambda *_: None,
        has_other_tunnels=lambda *_: False,
    )
    before = run("ip -s xfrm state")
    assert "soft (INF)(packets), hard (INF)(packets)" in before

    reconciler.submit(AdoptClients(clients=((client, state),)))
    (adopted,) = await answers.receive()
    assert adopted.clients == (client,)
    await reconciler.idle()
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
