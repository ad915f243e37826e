"""No packet is accepted twice because a window was written while packets arrived."""

from collections.abc import Sequence

import pytest

from gossipsa.backends.kernel.backend import (
    Answer,
    KernelSa,
    SaId,
    SetNumbers,
)
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.memory.sad import InboundDrop, OpenedPacket
from gossipsa.core.model.effects import (
    CloseWindow,
)
from gossipsa.ipsec.esp import EspKeys, seal_esp
from gossipsa.ipsec.security_association import ClientState, SaCounters
from tests.backends.reconciler.bench import Bench

WINDOW = 64


class BusyClient:
    """Sends while the kernel's window is written, which is forgotten as by Linux.

    Args:
        arrivals: how many packets arrive during each write; none after those.
        between: how many arrive before each reading.
    """

    def __init__(self, bench: Bench, state: ClientState, *, arrivals: Sequence[int], between: int) -> None:
        self._bench = bench
        self._sa = client_sas(state)[1]
        self._arrivals = list(arrivals)
        self._between = between
        self.sent = 0
        self._set_numbers = bench.kernel.set_numbers
        bench.kernel.set_numbers = self.set_numbers  # type: ignore[method-assign]
        self._sas_of = bench.kernel.sas_of
        bench.kernel.sas_of = self.sas_of  # type: ignore[method-assign]

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        sa = self._bench.sad._sas[self._sa.id]
        read = sa.window
        for _ in range(self._arrivals.pop(0) if self._arrivals else 0):
            self.send()
        sa.window = read
        return await self._set_numbers(changes)

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        for _ in range(self._between):
            self.send()
        return await self._sas_of(ids)

    def send(self) -> None:
        self.sent += 1
        assert isinstance(self.arrive(self.sent), OpenedPacket)

    def arrive(self, number: int) -> OpenedPacket | InboundDrop:
        keys = EspKeys(
            encryption=self._sa.encryption,
            integrity=self._sa.integrity,
            encryption_key=self._sa.encryption_key,
            integrity_key=self._sa.integrity_key,
        )
        packet = seal_esp(
            spi=self._sa.id.spi,
            sequence_low=number,
            sequence_high=0 if self._sa.esn else None,
            keys=keys,
            payload=b"payload",
            next_header=59,
            iv=number.to_bytes(keys.suite.iv_bytes, "big"),
        )
        return self._bench.sad.open_inbound(packet, destination=self._sa.id.destination)


async def _busy_client(
    bench: Bench, *, arrivals: Sequence[int], between: int = 0
) -> tuple[BusyClient, CloseWindow]:
    client, state = bench.client(1)
    await bench.connect(client, state)
    busy = BusyClient(bench, state, arrivals=arrivals, between=between)
    for _ in range(5):
        busy.send()
    (child,) = state.children
    seen = SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=0, received=5)
    return busy, CloseWindow(client, state, (seen,))


@pytest.mark.parametrize(
    ("arrivals", "between"),
    [([0], 0), ([3], 0), ([3, 2, 1], 0), ([3], 1), ([3, 1], 2), ([5] * 9, 100), ([40] * 3, 10)],
)
async def test_nothing_is_accepted_twice(
    bench: Bench, autojump_clock, arrivals: Sequence[int], between: int
) -> None:
    busy, close = await _busy_client(bench, arrivals=arrivals, between=between)

    await bench.do(close)
    assert bench.reports == []

    replayed = [busy.arrive(number) for number in range(1, busy.sent + 1)]
    assert [packet for packet in replayed if isinstance(packet, OpenedPacket)] == []
    assert isinstance(busy.arrive(busy.sent + 1), OpenedPacket)


async def test_window_far_behind_is_left_alone(bench: Bench, autojump_clock) -> None:
    busy, close = await _busy_client(bench, arrivals=[])
    for _ in range(WINDOW):
        busy.send()
    bench.kernel.calls.clear()

    await bench.do(close)
    assert bench.reports == []
    assert bench.kernel.calls == []
