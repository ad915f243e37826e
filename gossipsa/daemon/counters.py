"""Reads the kernel's sequence numbers at a steady pace, and tells the core of those that changed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import chain

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.install.backends import SAS_AT_ONCE, Backends
from gossipsa.backends.install.client_parts import SaPair, counters_of, sa_pairs
from gossipsa.backends.install.packet_limits import needs_fence
from gossipsa.backends.install.sequence_number_fence import SequenceNumberFence
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import CountersRead, Input
from gossipsa.daemon.counts import Count, Counts
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, SaCounters

_COUNTERS_A_READING_MAX = 256
_PACKETS_AHEAD_MAX = 1000
_REUSE = (
    "the kernel encrypted several packets with the same sequence number. This happens to large packets "
    "from virtual machines and virtio devices while esp4_offload or esp6_offload is loaded; unload these "
    "modules"
)
_CLIENTS_AT_ONCE = 512
"""Some 4 ms of work; heartbeats have their turn in between."""


class CounterReader:
    """Lists all SAs each interval; one listing is cheaper than an event for each busy SA.

    Args:
        interval_s: between two listings: what a taker's replay windows may be behind.
    """

    def __init__(
        self,
        backends: Backends,
        numbers: SequenceNumberFence,
        *,
        interval_s: float,
        counts: Counts,
        report: Callable[[Report], None],
    ) -> None:
        self._backends = backends
        self._numbers = numbers
        self._interval_s = interval_s
        self._counts = counts
        self._report = report
        self._clients: dict[ClientId, ClientState] = {}
        self._pairs: dict[ClientId, tuple[SaPair, ...]] = {}
        self._last: dict[int, SaCounters] = {}
        """By inbound SPI."""
        self._awaited = trio.Event()
        """Set by the first client."""
        self._is_failing = False
        self._has_reuse = False

    def follow(self, client: ClientId, state: ClientState) -> None:
        """This gateway serves the client: its numbers count."""
        self._clients[client] = state
        self._pairs[client] = sa_pairs(state)
        self._awaited.set()

    def forget(self, client: ClientId) -> None:
        self._clients.pop(client, None)
        self._pairs.pop(client, None)

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Read until cancelled, as long as there are clients."""
        while True:
            if not self._clients and not self._last:
                self._awaited = trio.Event()
                await self._awaited.wait()
            await trio.sleep(self._interval_s)
            for reading in await self.read():
                await inputs.send(reading)

    async def read(self) -> list[CountersRead]:
        """List the SAs once; the changes since the last time, in parts of a bounded size."""
        try:
            sas = await self._backends.kernel_sas()
        except KernelError as error:
            self._counts.add(Count.COUNTER_DUMPS_FAILED)
            if not self._is_failing:
                self._report(Report(event="counters-unread", detail=str(error)))
            self._is_failing = True
            return []
        self._is_failing = False
        self._counts.add(Count.COUNTER_DUMPS)
        odd: dict[SaId, KernelSa] = {}
        async for part in in_turns(tuple(sas.values()), SAS_AT_ONCE):
            odd.update({sa.id: sa for sa in part if needs_fence(sa) or _is_reused(sa)})
        self._look_for_reuse(odd)
        await self._numbers.fence_creators(self._clients, odd)
        changed: list[SaCounters] = []
        seen: dict[int, SaCounters] = {}
        async for of_clients in in_turns(tuple(self._pairs.values()), _CLIENTS_AT_ONCE):
            for pair in chain.from_iterable(of_clients):
                counters = counters_of(sas, pair)
                if counters is not None:
                    seen[counters.inbound_spi] = counters
                    if self._last.get(counters.inbound_spi) != counters:
                        changed.append(counters)
        self._last = seen
        return [
            CountersRead(counters=tuple(changed[start : start + _COUNTERS_A_READING_MAX]))
            for start in range(0, len(changed), _COUNTERS_A_READING_MAX)
        ]

    def _look_for_reuse(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Warn of a fault of Linux that breaks encryption, with gossipsa or without."""
        reused = [sa for sa in sas.values() if _is_reused(sa)]
        if reused and not self._has_reuse:
            self._report(Report(event="esp-offload-unusable", count=len(reused), detail=_REUSE))
        self._has_reuse = bool(reused)


def _is_reused(sa: KernelSa) -> bool:
    """Each packet has a number of its own, if not several: only reuse leaves more packets than numbers.

    Inbound SAs send nothing; what charon moves to another address may be some packets ahead.
    """
    return 0 < sa.sent < sa.packets - _PACKETS_AHEAD_MAX
