"""Reading the kernel's counters, and limiting the keys that this gateway negotiated."""

import errno

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import (
    UNLIMITED_PACKETS,
    KernelSa,
    SaExpireEvent,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import (
    outbound_id,
)
from gossipsa.backends.reconciler.live_sas import CreatorLimits
from gossipsa.backends.reconciler.packet_limits import CREATOR_LAST
from gossipsa.daemon.clients.counters import CounterReader
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import ClientState
from tests.backends.reconciler.bench import Bench
from tests.daemon.recorders import (
    FIRST,
    activate_of,
    install_of,
)

NEAR = 2**28


def _reader(bench: Bench, counts: Counts | None = None) -> CounterReader:
    return CounterReader(
        bench.reconciler,
        CreatorLimits(bench.host),
        interval_s=1.0,
        counts=counts or Counts(),
        report=bench.reports.append,
        observe=lambda *_: None,
        has_other_tunnels=lambda *_: False,
    )


async def test_only_what_changed_is_told(bench: Bench, autojump_clock) -> None:
    reader = _reader(bench)
    busy, idle = bench.client(1), bench.client(2)
    for client in (busy, idle):
        await bench.do(install_of(*client))
        await bench.do(activate_of(*client))
        reader.follow(*client)
    bench.kernel.destinations.clear()
    first = await reader.read()
    bench.sad.seal_outbound(busy[1].ike_sa.virtual_addresses[0], b"payload")
    second = await reader.read()
    third = await reader.read()

    spis = {child.outbound_spi for _, state in (busy, idle) for child in state.children}
    assert {entry.outbound_spi for entry in first[0].counters} == spis
    assert [entry.outbound_spi for entry in second[0].counters] == [busy[1].children[0].outbound_spi]
    assert second[0].counters[0].sent == bench.outbound(busy[1]).sent > FIRST
    assert third == []


async def test_forgotten_client_is_not_read(bench: Bench, autojump_clock) -> None:
    reader = _reader(bench)
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    reader.follow(client, state)
    reader.forget(client)

    assert await reader.read() == []


async def _negotiated_here(bench: Bench, seed: int = 1) -> tuple[CounterReader, ClientState]:
    client, state = bench.client(seed)
    await bench.ike.offer(client, state)
    bench.kernel.calls.clear()
    reader = _reader(bench)
    reader.follow(client, state)
    return reader, state


async def test_nothing_is_written_to_sas_that_were_negotiated_here(bench: Bench, autojump_clock) -> None:
    reader, _ = await _negotiated_here(bench)
    bench.kernel.destinations.clear()
    before = bench.sad.sas()
    for _ in range(3):
        await reader.read()

    assert bench.sad.sas() == before
    assert bench.kernel.calls == []


async def test_creators_key_is_fenced_when_its_numbers_come_near_those_of_others(
    bench: Bench, autojump_clock
) -> None:
    reader, state = await _negotiated_here(bench)
    sa_id = outbound_id(state, state.children[0])
    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=NEAR - 1000)])
    await reader.read()
    assert bench.outbound(state).packet_limit == UNLIMITED_PACKETS

    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=NEAR)])
    await reader.read()
    await reader.read()
    assert bench.outbound(state).packet_limit == CREATOR_LAST
    assert bench.inbound(state).packet_limit == UNLIMITED_PACKETS
    assert bench.kernel.calls == ["set_packet_limits"]

    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=2**29)])
    bench.kernel.send_traffic()
    assert bench.sad.take_limit_events() == (SaExpireEvent(sa_id, hard=False),)


async def test_key_that_is_beyond_its_numbers_has_until_its_rekey(bench: Bench, autojump_clock) -> None:
    reader, state = await _negotiated_here(bench)
    sa_id = outbound_id(state, state.children[0])
    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=2**30 + 5)])
    await reader.read()
    bench.kernel.send_traffic()

    assert bench.outbound(state).sent > 2**30 + 5
    assert bench.outbound(state).packet_limit < 2**31
    assert bench.sad.take_limit_events() == (SaExpireEvent(sa_id, hard=False),)


async def test_lower_limits_of_the_ike_daemon_stay(bench: Bench, autojump_clock) -> None:
    reader, state = await _negotiated_here(bench)
    sa_id = outbound_id(state, state.children[0])
    bench.sad.set_packet_limits([SetPacketLimit(id=sa_id, soft=NEAR + 100, hard=2**31)])
    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=NEAR)])
    await reader.read()

    assert bench.outbound(state).packet_limit == CREATOR_LAST
    bench.sad.set_numbers([SetNumbers(id=sa_id, sent=NEAR + 100)])
    bench.kernel.send_traffic()
    assert bench.sad.take_limit_events() == (SaExpireEvent(sa_id, hard=False),)


async def test_fence_that_the_kernel_refuses_is_reported_once_and_tried_again(
    bench: Bench, autojump_clock
) -> None:
    reader, state = await _negotiated_here(bench)
    bench.sad.set_numbers([SetNumbers(id=outbound_id(state, state.children[0]), sent=NEAR)])
    bench.sad.refuse_next(Operation.SET_PACKET_LIMITS, errno.ENOBUFS, items=3)
    for _ in range(3):
        await reader.read()
    assert bench.events == ["fence-refused"]

    await reader.read()
    assert bench.outbound(state).packet_limit == CREATOR_LAST


async def test_sas_of_nobody_that_is_followed_are_left_alone(bench: Bench, autojump_clock) -> None:
    _, state = await _negotiated_here(bench)
    bench.sad.set_numbers([SetNumbers(id=outbound_id(state, state.children[0]), sent=NEAR)])
    await _reader(bench).read()

    assert bench.kernel.calls == []


async def test_kernel_that_cannot_be_read_is_reported_once(bench: Bench, autojump_clock) -> None:
    counts = Counts()
    reader = _reader(bench, counts)

    async def refuse() -> tuple[KernelSa, ...]:
        raise KernelError("no buffer space", errno=105)

    readable, bench.kernel.sas = bench.kernel.sas, refuse  # type: ignore[method-assign]
    assert await reader.read() == []
    assert await reader.read() == []
    assert counts[Count.SEQUENCE_NUMBER_READS_FAILED] == 2
    assert bench.events == ["counters-unread"]

    bench.kernel.sas = readable  # type: ignore[method-assign]
    await reader.read()
    assert counts[Count.SEQUENCE_NUMBER_READS] == 1


async def test_packets_that_outnumber_their_numbers_are_reported_once(bench: Bench, autojump_clock) -> None:
    reader, _ = await _negotiated_here(bench)
    await reader.read()
    assert bench.reports == []

    honest = bench.kernel.sas

    async def reusing() -> tuple[KernelSa, ...]:
        return tuple(replace(sa, packets=sa.packets + 2000) for sa in await honest())

    bench.kernel.sas = reusing  # type: ignore[method-assign]
    await reader.read()
    await reader.read()
    assert [(report.event, report.count) for report in bench.reports] == [("esp-offload-unusable", 1)]


async def test_own_clients_are_read_without_a_dump_while_many_others_await_their_answer(
    bench: Bench, autojump_clock, monkeypatch
) -> None:
    reader = _reader(bench)
    own, *arriving = (bench.client(number) for number in range(1, 6))
    for client in (own, *arriving):
        await bench.do(install_of(*client))
    await bench.do(activate_of(*own))
    reader.follow(*own)
    monkeypatch.setattr(bench.kernel, "sas", None)

    (reading,) = await reader.read()

    assert [entry.outbound_spi for entry in reading.counters] == [own[1].children[0].outbound_spi]
