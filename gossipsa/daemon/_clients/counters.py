"""Polls the kernel's ESP sequence numbers, and reports those that changed to the core."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from itertools import chain

import trio

from gossipsa.backends._reconciler.calls import SAS_AT_ONCE
from gossipsa.backends._reconciler.live_sas import CreatorLimits
from gossipsa.backends._reconciler.reconciler import Reconciler
from gossipsa.backends.batches import in_turns
from gossipsa.backends.install.client_parts import SaPair, counters_of, sa_pairs
from gossipsa.backends.install.packet_limits import needs_fence
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import CountersRead, Input
from gossipsa.daemon._metrics.counts import Count, Counts
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, SaCounters

_COUNTERS_A_READING_MAX = 256
_PACKETS_AHEAD_MAX = 1000
_LOOKUP_COST = 3
"""An estimate: looking up one SA takes as long as dumping this many."""
_REUSE = (
    "the kernel encrypted several packets with the same sequence number. This happens to large packets "
    "from virtual machines and virtio devices while esp4_offload or esp6_offload is loaded; unload these "
    "modules"
)
_CLIENTS_AT_ONCE = 512
"""Clients processed between two checkpoints; about 4 ms of work, so that heartbeats are not delayed."""


class CounterReader:
    """Dumps all SAs once per interval, which is cheaper than an event for each busy SA.

    Args:
        interval_s: the time between dumps, and so how far a new owner's replay windows may lag.
        compare: is given each dump, to compare it with the records.
    """

    def __init__(
        self,
        backends: Reconciler,
        numbers: CreatorLimits,
        *,
        interval_s: float,
        counts: Counts,
        report: Callable[[Report], None],
        compare: Callable[[Mapping[SaId, KernelSa]], Awaitable[None]] | None = None,
    ) -> None:
        self._backends = backends
        self._numbers = numbers
        self._interval_s = interval_s
        self._counts = counts
        self._report = report
        self._compare = compare
        self._clients: dict[ClientId, ClientState] = {}
        self._pairs: dict[ClientId, tuple[SaPair, ...]] = {}
        self._last: dict[int, SaCounters] = {}
        """The previous reading, by inbound SPI."""
        self._awaited = trio.Event()
        """Set when a client is added, to wake the idle reader."""
        self._is_failing = False
        self._has_reuse = False

    def follow(self, client: ClientId, state: ClientState) -> None:
        """Track the sequence numbers of a client that this gateway serves."""
        self._clients[client] = state
        self._pairs[client] = sa_pairs(state)
        self._awaited.set()

    def forget(self, client: ClientId) -> None:
        self._clients.pop(client, None)
        self._pairs.pop(client, None)

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Poll until cancelled, pausing while there are no clients."""
        while True:
            if not self._clients and not self._last:
                self._awaited = trio.Event()
                await self._awaited.wait()
            await trio.sleep(self._interval_s)
            for reading in await self.read():
                await inputs.send(reading)

    async def read(self) -> list[CountersRead]:
        """Dump the SAs once, and return the changes since the last dump in batches of bounded size."""
        try:
            sas = await self._read_sas()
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
        if self._compare is not None:
            await self._compare(sas)
        return [
            CountersRead(counters=tuple(changed[start : start + _COUNTERS_A_READING_MAX]))
            for start in range(0, len(changed), _COUNTERS_A_READING_MAX)
        ]

    async def _read_sas(self) -> dict[SaId, KernelSa]:
        """Dump the SAs, or look up ours if most belong to a takeover, which the dump would slow down."""
        if len(self._backends.awaiting_answer) <= _LOOKUP_COST * len(self._pairs):
            return await self._backends.kernel_sas()
        pairs = chain.from_iterable(self._pairs.values())
        return await self._backends.kernel_sas_of([*chain.from_iterable(pairs)])

    def _look_for_reuse(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Warn of a Linux bug that reuses sequence numbers and so breaks encryption, with or without
        gossipsa.
        """
        reused = [sa for sa in sas.values() if _is_reused(sa)]
        if reused and not self._has_reuse:
            self._report(Report(event="esp-offload-unusable", count=len(reused), detail=_REUSE))
        self._has_reuse = bool(reused)


def _is_reused(sa: KernelSa) -> bool:
    """Whether an SA has sent more packets than it has used sequence numbers.

    Each packet consumes at least one number, so only reuse can cause that. Inbound SAs send nothing. The
    packet count of an SA that charon has moved to another address may be slightly ahead.
    """
    return 0 < sa.sent < sa.packets - _PACKETS_AHEAD_MAX
