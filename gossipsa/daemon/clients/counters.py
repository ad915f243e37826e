"""Polls the kernel's ESP sequence numbers, and reports those that changed to the core."""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress

import trio

from gossipsa.backends.batches import in_turns, pause_if_many
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.reconciler.calls import SAS_AT_ONCE
from gossipsa.backends.reconciler.client_parts import SaPair, counters_of, sa_pairs
from gossipsa.backends.reconciler.live_sas import CreatorLimits
from gossipsa.backends.reconciler.packet_limits import needs_limit
from gossipsa.backends.reconciler.reconciler import Reconciler
from gossipsa.backends.reconciler.sa_table import SaTable
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import CountersRead, Input
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters
lazy from gossipsa.daemon.clients.witness import EspWitness

_COUNTERS_A_READING_MAX = 256
_PACKETS_AHEAD_MAX = 1000
_IDLE_S = 5.0
_LOOKUP_COST = 3
"""An estimate: looking up one SA takes as long as dumping this many."""
POSTPONED_MAX_S, _POSTPONED_POLL_S = 5.0, 0.25
"""How long a reading yields to a large takeover. Packet limits need one in 30 s: see `needs_limit`."""
_REUSE = (
    "the kernel encrypted several packets with the same sequence number. This happens to large packets "
    "from virtual machines and virtio devices while esp4_offload or esp6_offload is loaded; unload these "
    "modules"
)

Traffic = tuple[int, int, int]
"""A CHILD_SA's inbound SPI, and how many packets it has received and sent since the previous reading."""


class CounterReader:
    """Reads the SAs that have changed, once per interval.

    Args:
        interval_s: the time between readings, and so how far a new owner's replay windows may lag.
        compare: is given all SAs after a reading, to compare them with the records. No reading waits for it.
        observe: is given the traffic of each reading.
        has_other_tunnels: true if there are IKEv1 peers, whose packets also show that an address works.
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
        observe: Callable[[list[Traffic]], None],
        witness: EspWitness | None = None,
        has_other_tunnels: Callable[[], object],
    ) -> None:
        self._has_other_tunnels = has_other_tunnels
        self._witness = witness
        self._observed: list[Input] = []
        self._addresses: Counter[IpAddress] = Counter()
        """How many CHILD_SAs each local address has."""
        self._observe = observe
        self._backends = backends
        self._numbers = numbers
        self._interval_s = interval_s
        self._counts = counts
        self._report = report
        self._compare = compare
        self._clients: dict[ClientId, ClientState] = {}
        self._users: dict[SaPair, int] = {}
        self._pairs: dict[SaId, SaPair] = {}
        """The CHILD_SAs of those clients, by each of their SAs."""
        self._followed: dict[SaPair, None] = {}
        """Those that are new here, although the previous reading may have had them."""
        self._last: dict[int, SaCounters] = {}
        """The previous reading, by inbound SPI."""
        self._sas: Mapping[SaId, KernelSa] = {}
        """The SAs of the previous reading. Except during a takeover, this is one table that is updated."""
        self._odd: dict[SaId, KernelSa] = {}
        """The SAs that need a limit or have reused numbers, whether they have changed or not."""
        self._awaited = trio.Event()
        """Set when a client is added, to wake the idle reader."""
        self._is_failing = False
        self._has_reuse = False

    def follow(self, client: ClientId, state: ClientState) -> None:
        """Track the sequence numbers of a client that this gateway serves."""
        before = sa_pairs(self._clients[client]) if client in self._clients else ()
        self._clients[client] = state
        if (pairs := sa_pairs(state)) != before:
            self._count_users(pairs, 1)
            self._count_users(before, -1)
        self._awaited.set()

    def forget(self, client: ClientId) -> None:
        if (state := self._clients.pop(client, None)) is not None:
            self._count_users(sa_pairs(state), -1)

    def last_reading(self, sa: SaId) -> KernelSa | None:
        return self._sas.get(sa)

    def _count_users(self, pairs: Iterable[SaPair], change: int) -> None:
        """One connection can have two client IDs for a moment."""
        for pair in pairs:
            self._addresses[pair[1].destination] += change
            if users := self._users.pop(pair, 0) + change:
                self._users[pair], self._followed[pair] = users, None
                self._pairs.update(dict.fromkeys(pair, pair))
                continue
            self._followed.pop(pair, None)
            self._last.pop(pair[1].spi, None)
            for sa_id in pair:
                if self._pairs.get(sa_id) == pair:
                    del self._pairs[sa_id]

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Poll until cancelled, pausing while there are no clients."""
        offer, offered = trio.open_memory_channel[Mapping[SaId, KernelSa]](0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._poll, inputs, offer)
            async for sas in offered:
                if self._compare is not None:
                    await self._compare(sas)

    async def _poll(
        self, inputs: trio.MemorySendChannel[Input], offer: trio.MemorySendChannel[Mapping[SaId, KernelSa]]
    ) -> None:
        took_s = 0.0
        while True:
            while not self._clients and not self._has_other_tunnels():
                if self._witness is not None:
                    self._witness.close()
                self._awaited = trio.Event()
                with trio.move_on_after(_IDLE_S):
                    await self._awaited.wait()
            await trio.sleep(max(self._interval_s - took_s, min(took_s, self._interval_s)))
            with trio.move_on_after(POSTPONED_MAX_S):
                while self._backends.is_taking_over:  # noqa: ASYNC110
                    await trio.sleep(_POSTPONED_POLL_S)
            began_s = trio.current_time()
            for reading in (*await self.read(), *self._observed):
                await inputs.send(reading)
            if not self._is_failing:
                with suppress(trio.WouldBlock):
                    offer.send_nowait(self._sas)
            took_s = trio.current_time() - began_s

    async def read(self) -> list[CountersRead]:
        """Return the changes since the last reading, in batches of bounded size."""
        self._observed = []
        if self._witness is not None:
            self._witness.before_reading()
        try:
            sas, new = await self._read_sas()
        except KernelError as error:
            self._counts.add(Count.SEQUENCE_NUMBER_READS_FAILED)
            if not self._is_failing:
                self._report(Report(event="counters-unread", detail=str(error)))
            self._is_failing = True
            return []
        self._is_failing = False
        self._counts.add(Count.SEQUENCE_NUMBER_READS)
        gone, self._sas = sas.gone if isinstance(sas, SaTable) and sas is self._sas else None, sas
        pairs, self._followed = self._followed, {}
        await pause_if_many(new)
        suspects, self._odd = [*filter(None, map(sas.get, self._odd)), *new], {}
        async for part in in_turns(suspects, SAS_AT_ONCE):
            self._odd.update({sa.id: sa for sa in part if needs_limit(sa) or _is_reused(sa)})
            pairs.update({pair: None for sa in part if (pair := self._pairs.get(sa.id))})
        self._look_for_reuse(self._odd)
        await self._numbers.limit_creators(self._clients, self._odd)
        changed: list[SaCounters] = []
        traffic: list[Traffic] = []
        async for some in in_turns(tuple(pairs), 2 * _COUNTERS_A_READING_MAX):
            for pair in some:
                counters = counters_of(sas, pair)
                if (
                    counters
                    and (last := self._last.get(counters.inbound_spi)) != counters
                    and pair in self._users
                ):
                    spi = counters.inbound_spi
                    self._last[spi] = counters
                    changed.append(counters)
                    if last is not None:
                        traffic.append((spi, counters.received - last.received, counters.sent - last.sent))
        self._observe(traffic)
        if self._witness is not None:
            self._observed = [
                await self._witness.after_reading(
                    sas, new, self._clients, +self._addresses, self._pairs, gone=gone
                )
            ]
        return [
            CountersRead(counters=tuple(changed[start : start + _COUNTERS_A_READING_MAX]))
            for start in range(0, len(changed), _COUNTERS_A_READING_MAX)
        ]

    async def _read_sas(self) -> tuple[Mapping[SaId, KernelSa], Collection[KernelSa]]:
        """Return the SAs, and those that may have changed. Leaves out a takeover's, if they are far more."""
        if len(self._backends.awaiting_answer) <= _LOOKUP_COST * len(self._users):
            table = await self._backends.kernel_sas()
            return table, table.changed
        sas = await self._backends.kernel_sas_of([*self._pairs])
        return sas, sas.values()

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
