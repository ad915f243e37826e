"""The `charon` table: very many clients put into a stock charon, found there again, and taken out.

The `takeover` table has no IKE daemon, and the `upkeep` table has one emulated processor. Here the
adapter works on a real charon, in the batches of the daemon. The clients are invented, and have no CHILD_SAs:
without ESP in the kernel charon would keep those in lists of its own, and these would be what is measured.
"""

import gc
import os
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from ipaddress import IPv4Address
from pathlib import Path

import msgspec
import trio
from rich.table import Table

from gossipsa.backends.batches import in_turns
from gossipsa.backends.ike_daemon import ActivateIkeSa, ImportClient
from gossipsa.backends.reconciler.entry import Step
from gossipsa.backends.reconciler.loop import BATCH_MAX
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.inputs import IkeDaemonStarted
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import ClientState, Identity
from tests.backends.strongswan import real_charon
from tests.bench.state.clients import make_client
from tests.bench.takeover.measure import BenchError, cpu_s

SIZES = (1_000, 10_000)
_GATEWAY = Endpoint(IPv4Address(real_charon.GATEWAY_ADDRESS), 4500)
_GATEWAY_IDENTITY = Identity(type=2, data=b"gw.example.org")


class Work(msgspec.Struct, frozen=True, kw_only=True):
    """One thing, done with all clients."""

    what: str
    clients: int
    took_s: float
    gossipsa_s: float
    """Processor time."""
    charon_s: float
    longest_step_ms: float
    """For so much processor time the event loop was held up."""


class _LongestStep(trio.abc.Instrument):
    def __init__(self) -> None:
        self.longest_ns = self._begun_ns = 0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._begun_ns = time.thread_time_ns()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        self.longest_ns = max(self.longest_ns, time.thread_time_ns() - self._begun_ns)


def measure(sizes: Sequence[int]) -> list[Work]:
    """Needs root. Raises BenchError if a client is refused, or is not found again."""
    found = []
    # The daemon's collector looks at little at a time: see `gossipsa.daemon.process.collector`.
    gc.disable()
    try:
        for count in sizes:
            print(f"charon: {count} clients", file=sys.stderr, flush=True)
            with real_charon.network_namespace(), tempfile.TemporaryDirectory() as directory:
                found += trio.run(_measure, count, Path(directory))
    finally:
        gc.enable()
    return found


def charon_table(found: Sequence[Work]) -> Table:
    table = Table(title="IKE_SAs of invented clients in a stock charon")
    headings = ("what", "clients", "took, s", "CPU a client, ms: gossipsa", "charon", "loop held up, ms")
    for heading in headings:
        table.add_column(heading, justify="right")
    for each in found:
        table.add_row(
            each.what,
            f"{each.clients:,}",
            f"{each.took_s:.2f}",
            f"{each.gossipsa_s * 1e3 / each.clients:.2f}",
            f"{each.charon_s * 1e3 / each.clients:.2f}",
            f"{each.longest_step_ms:.0f}",
        )
    return table


async def _measure(count: int, directory: Path) -> list[Work]:
    clients = [_invent(index) for index in range(count)]
    gateway = real_charon.gateway(directory)
    try:
        await gateway.start()
        async with _beside(gateway) as charon:
            found = [await _timed("taken over", _take_over, charon, clients, gateway)]
        async with _beside(gateway) as charon:
            found.append(await _timed("found after a restart", _adopt, charon, clients, gateway))
            found.append(await _timed("taken out", _forget, charon, clients, gateway))
        return found
    finally:
        await gateway.kill()


def _invent(index: int) -> ImportClient:
    client, state = make_client(index, gateway=_GATEWAY, draw=os.urandom)
    ike_sa = msgspec.structs.replace(state.ike_sa, connection="rw", local_identity=_GATEWAY_IDENTITY)
    return ImportClient(client=client, state=ClientState(ike_sas=(ike_sa,)))


@asynccontextmanager
async def _beside(gateway: real_charon.RealCharon) -> AsyncIterator[Charon]:
    charon = Charon.open(CharonSettings(vici_path=gateway.vici_path, segment_count=real_charon.SEGMENT_COUNT))
    async with trio.open_nursery() as nursery:
        await nursery.start(charon.run)
        async for event in charon.events():
            if isinstance(event, IkeDaemonStarted):
                break
        yield charon
        nursery.cancel_scope.cancel()


async def _timed(
    what: str,
    work: Callable[[Charon, Sequence[ImportClient]], Awaitable[None]],
    charon: Charon,
    clients: Sequence[ImportClient],
    gateway: real_charon.RealCharon,
) -> Work:
    assert gateway.process is not None
    steps = _LongestStep()
    begun_s, ours_s, theirs_s = time.monotonic(), time.process_time(), cpu_s(gateway.process.pid)
    steps.before_task_step(trio.lowlevel.current_task())
    trio.lowlevel.add_instrument(steps)
    await work(charon, clients)
    await trio.lowlevel.checkpoint()
    trio.lowlevel.remove_instrument(steps)
    return Work(
        what=what,
        clients=len(clients),
        took_s=time.monotonic() - begun_s,
        gossipsa_s=time.process_time() - ours_s,
        charon_s=cpu_s(gateway.process.pid) - theirs_s,
        longest_step_ms=steps.longest_ns / 1e6,
    )


async def _take_over(charon: Charon, clients: Sequence[ImportClient]) -> None:
    async for activated in in_turns(clients, BATCH_MAX[Step.ACTIVATE]):
        async for imported in in_turns(activated, BATCH_MAX[Step.INSTALL]):
            _demand_done(await charon.import_clients(imported))
        activations = [ActivateIkeSa(client=each.client, message_id_initiator=1) for each in activated]
        _demand_done(await charon.activate_clients(activations))


async def _adopt(charon: Charon, clients: Sequence[ImportClient]) -> None:
    found = len(await charon.adopt_clients(clients))
    if found != len(clients):
        raise BenchError(f"{found} of {len(clients)} clients were found again")


async def _forget(charon: Charon, clients: Sequence[ImportClient]) -> None:
    async for some in in_turns(clients, BATCH_MAX[Step.CLEAR]):
        _demand_done(await charon.forget_clients([each.client for each in some]))


def _demand_done(answers: Sequence[object]) -> None:
    for refusal in filter(None, answers):
        raise BenchError(str(refusal))
