from ipaddress import IPv4Address

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import IkeReceived, PinholeKeepaliveReceived, ProbesHindered
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, encode_keepalive
from gossipsa.daemon.clients.ike_messages import KEEPALIVES_A_SECOND_MAX, IkeMessages, is_of_interest
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.daemon.gathered_inputs import GatheredInputs
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.header import Header, encode_header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis
from tests.daemon.loopback import input_channel
from tests.daemon.recorders import RecordingKernel

CLIENT, GATEWAY = Endpoint(IPv4Address("10.0.1.2"), 4500), Endpoint(IPv4Address("10.0.2.2"), 4500)


def _message(exchange: int, *, is_response: bool) -> IkeDatagram:
    header = Header(
        spi_i=b"i" * 8,
        spi_r=b"r" * 8,
        next_payload=0,
        exchange=exchange,
        is_initiator=True,
        is_response=is_response,
        message_id=1,
        length_bytes=28,
    )
    return IkeDatagram(CLIENT, GATEWAY, encode_header(header))


@pytest.mark.parametrize("is_response", [False, True])
@pytest.mark.parametrize("exchange", [*ExchangeType, 99])
def test_only_handshakes_of_clients_are_ignored(exchange: int, is_response: bool) -> None:
    handshakes = {ExchangeType.IKE_SA_INIT, ExchangeType.IKE_AUTH, ExchangeType.IKE_INTERMEDIATE}
    # Whoever answers an IKE_SA_INIT was asked by us.
    is_answer = is_response and exchange == ExchangeType.IKE_SA_INIT
    wanted = is_answer or exchange not in handshakes
    assert is_of_interest(_message(exchange, is_response=is_response)) is wanted


def test_what_is_no_ike_is_ignored() -> None:
    assert not is_of_interest(IkeDatagram(CLIENT, GATEWAY, b"not IKE at all"))


async def test_answer_of_a_client_reaches_the_core(nursery: trio.Nursery) -> None:
    kernel, counts = RecordingKernel(), Counts()
    inputs, arrivals = input_channel()
    nursery.start_soon(
        IkeMessages(
            kernel, counts=counts, report=lambda *_: None, hear=lambda *_: None, refused=lambda *_: None
        ).receive,
        inputs,
    )
    init = _message(ExchangeType.IKE_SA_INIT, is_response=False)
    answer = _message(ExchangeType.INFORMATIONAL, is_response=True)
    for datagram in (init, answer):
        await kernel.incoming_ike.send(datagram)

    assert await arrivals.receive() == IkeReceived(source=CLIENT, destination=GATEWAY, data=answer.data)
    assert counts[Count.IKE_MESSAGES_IGNORED] == 1
    nursery.cancel_scope.cancel()


async def test_message_that_the_kernel_refuses_is_counted_and_all_others_go_out(
    nursery: trio.Nursery,
) -> None:
    kernel, counts = RecordingKernel(), Counts()
    kernel.ike_refusals.append(KernelError("no route", errno=101))
    messages = IkeMessages(
        kernel, counts=counts, report=lambda *_: None, hear=lambda *_: None, refused=lambda *_: None
    )
    nursery.start_soon(messages.send_waiting)
    for number in range(200):
        messages.send(SendIke(source=GATEWAY, destination=CLIENT, data=bytes([number])))
    await wait_all_tasks_blocked()
    nursery.cancel_scope.cancel()

    assert len(set(kernel.sent_ike)) == 199
    assert counts[Count.IKE_MESSAGES_UNSENT] == 1
    assert counts[Count.IKE_MESSAGES_SENT] == 199


async def test_knocks_reach_the_core_up_to_a_limit(nursery: trio.Nursery) -> None:
    now_ns = 5 * NS_PER_S
    kernel = RecordingKernel()
    inputs, arrivals = input_channel(2 * KEEPALIVES_A_SECOND_MAX)
    messages = IkeMessages(
        kernel,
        counts=Counts(),
        clock=lambda: now_ns,
        report=lambda *_: None,
        hear=lambda *_: None,
        refused=lambda *_: None,
    )
    nursery.start_soon(messages.receive, inputs)
    keepalive = PinholeKeepalive(IkeSpis(b"i" * 8, b"r" * 8), 7)
    datagram = IkeDatagram(CLIENT, GATEWAY, encode_keepalive(keepalive))

    async def passed() -> int:
        for _ in range(KEEPALIVES_A_SECOND_MAX + 50):
            await kernel.incoming_ike.send(datagram)
        await kernel.incoming_ike.send(_message(ExchangeType.INFORMATIONAL, is_response=True))
        count = 0
        while True:
            arrival = await arrivals.receive()
            for event in arrival.inputs if isinstance(arrival, GatheredInputs) else (arrival,):
                if isinstance(event, IkeReceived):
                    return count
                assert event == PinholeKeepaliveReceived(
                    source=CLIENT, destination=GATEWAY, keepalive=keepalive
                )
                count += 1

    assert await passed() == KEEPALIVES_A_SECOND_MAX
    now_ns += NS_PER_S
    assert await passed() == KEEPALIVES_A_SECOND_MAX
    nursery.cancel_scope.cancel()


def _probes(sources: int, each: int) -> list[IkeDatagram]:
    strangers = (Endpoint(IPv4Address("203.0.113.0") + number, 4500) for number in range(sources))
    return [IkeDatagram(source, GATEWAY, b"\xa1\0\0") for source in strangers for _ in range(each)]


@pytest.mark.parametrize(("sources", "each", "passes"), [(1, 10, True), (1, 5_000, True), (50, 100, False)])
async def test_flood_of_probes_displaces_no_prober_unnoticed(nursery, sources, each, passes) -> None:
    kernel, told, seen = RecordingKernel(), [], set()
    inputs, arrivals = input_channel()

    async def tell(event):
        told.append(event)

    async def collect():
        async for arrival in arrivals:
            seen.update(it.source for it in getattr(arrival, "inputs", (arrival,)))

    nursery.start_soon(
        IkeMessages(
            kernel,
            counts=Counts(),
            clock=lambda: 0,
            tell=tell,
            report=lambda *_: None,
            hear=lambda *_: None,
            refused=lambda *_: None,
        ).receive,
        inputs,
    )
    nursery.start_soon(collect)
    for datagram in (*_probes(sources, each), IkeDatagram(CLIENT, GATEWAY, b"\xa1\0\0")):
        await kernel.incoming_ike.send(datagram)
    await wait_all_tasks_blocked()
    nursery.cancel_scope.cancel()
    assert (CLIENT in seen, told) == (passes, [ProbesHindered()] * (each > 10))
