"""What a reading of the counters tells the core about each client."""

import socket
from random import Random

import pytest
import trio

from gossipsa.backends.kernel.backend import KernelSa
from gossipsa.backends.kernel.xfrm.upkeep.policy_check import PolicyCheck
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.daemon.clients.refused_replies import RefusedReplies
from gossipsa.daemon.clients.witness import EspWitness
from gossipsa.ipsec.security_association import IpsecMode
from tests.client_states import GATEWAY, make_client_state
from tests.daemon.recorders import RecordingKernel

ONE, OTHER = b"1" * 16, b"2" * 16
CLIENTS = {ONE: make_client_state(Random(1)), OTHER: make_client_state(Random(2))}
PAIRS = {client: sa_pairs(state)[0] for client, state in CLIENTS.items()}
SERVED = {sa: pair for pair in PAIRS.values() for sa in pair}
OUTBOUND, INBOUND = PAIRS[ONE]


def kernel_sa(sa_id, *, sent=0, received=0):
    return KernelSa(
        id=sa_id,
        source=GATEWAY.address,
        mode=IpsecMode.TUNNEL,
        esn=True,
        reqid=1,
        sent=sent,
        received=received,
        window_bitmap=(),
        packets=sent + received,
        packet_limit=1 << 40,
    )


class Readings:
    def __init__(self, port=4500):
        self.sas = {each: kernel_sa(each) for each in SERVED}
        self.policies, self.absent = PolicyCheck(self.list_policies), frozenset()
        replies = RefusedReplies(RecordingKernel())
        self.witness = EspWitness(port, replies, self.policies, damaged=lambda: self.absent)

    async def list_policies(self):
        await trio.sleep(2.3)
        return {}

    async def after(self, *changed):
        self.sas.update((each.id, each) for each in changed)
        return await self.witness.after_reading(self.sas, changed, CLIENTS, (), SERVED)


@pytest.fixture
def readings():
    made = Readings()
    yield made
    made.witness.close()


async def test_counter_that_is_set_back_names_its_client_and_key(readings):
    seen = [await readings.after(kernel_sa(OUTBOUND, sent=sent)) for sent in (5, 900, 100, 1000)]
    assert [each.set_back for each in seen] == [set(), set(), {(ONE, OUTBOUND.spi)}, set()]


async def test_overflow_of_the_ike_socket_is_reported_once():
    with socket.socket(type=socket.SOCK_DGRAM) as ike:
        ike.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        ike.bind(("127.0.0.1", 0))
        readings, seen = Readings(ike.getsockname()[1]), []
        for datagrams in (1, 50, 0):
            for _ in range(datagrams):
                ike.sendto(bytes(100), ike.getsockname())
            seen.append((await readings.after()).has_ike_overflow)
        readings.witness.close()
    assert seen == [False, True, False]


async def test_only_an_sa_with_new_packets_has_accepted_any(readings):
    assert (await readings.after(kernel_sa(INBOUND, received=3))).accepted == {INBOUND.spi}
    assert not (await readings.after()).accepted


async def test_client_is_damaged_by_an_absent_or_unusable_sa(readings):
    assert not (await readings.after()).damaged
    readings.policies.unusable = {INBOUND}
    assert (await readings.after()).damaged == {ONE}
    readings.absent = frozenset({OTHER})
    assert (await readings.after()).damaged == {ONE, OTHER}


async def test_a_slow_listing_of_the_policies_delays_no_reading(readings, nursery, autojump_clock):
    nursery.start_soon(readings.policies.run)
    for second in range(1, 60):
        await trio.sleep(1)
        observed = await readings.after()
        assert trio.current_time() == second
    assert observed.damaged == {ONE, OTHER}
