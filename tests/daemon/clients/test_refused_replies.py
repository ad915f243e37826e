"""A firewall that drops replies is found without a packet to any client, unless a probe was refused."""

import errno
from random import Random

import pytest
import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import SendIke
from gossipsa.daemon.clients.ike_messages import IkeMessages
from gossipsa.daemon.clients.refused_replies import RefusedReplies
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.errors import KernelError
from gossipsa.ikev2.nat_detection import NatCondition
from tests.client_states import GATEWAY, make_client_state
from tests.daemon.recorders import RecordingKernel


def _client(seed, conditions=1 | NatCondition.CLIENT_BEHIND_NAT.value):
    state = make_client_state(Random(seed))
    return replace(state, ike_sas=(replace(state.ike_sa, conditions=conditions),))


CLIENTS = {"awake": _client(1), "also awake": _client(2), "asleep": _client(3), "plain ESP": _client(4, 0)}
AWAKE = {state.children[0].inbound_spi for name, state in CLIENTS.items() if name != "asleep"}


async def _after_an_echo(nursery, *errors):
    """The kernel answers the echo, and then the keepalives, with these errors."""
    kernel = RecordingKernel()
    kernel.ike_refusals += (KernelError("refused", errno=each) for each in reversed(errors))
    replies = RefusedReplies(kernel)
    messages = IkeMessages(
        kernel, counts=Counts(), refused=replies.suspect, report=lambda *_: None, hear=lambda *_: None
    )
    nursery.start_soon(messages.send_waiting)
    messages.send(SendIke(source=GATEWAY, destination=GATEWAY, data=b"\xa2id"))
    await trio.sleep(1)
    return kernel, replies


@pytest.mark.parametrize(
    ("errors", "found", "keepalives"),
    [
        pytest.param([errno.EPERM] * 3, {"awake", "also awake"}, 0, id="all replies"),
        pytest.param(
            [errno.EPERM, errno.ENETUNREACH, errno.ENETUNREACH], {"awake", "also awake"}, 0, id="no route"
        ),
        pytest.param([errno.EPERM], set(), 1, id="only the gateways"),
        pytest.param([errno.EPERM] * 2, set(), 1, id="not every client"),
        pytest.param([errno.ENETUNREACH], set(), 0, id="no route to the prober"),
        pytest.param([], set(), 0, id="all is well"),
    ],
)
async def test_only_a_refused_keepalive_is_evidence(nursery, autojump_clock, errors, found, keepalives):
    kernel, replies = await _after_an_echo(nursery, *errors)
    assert await replies.among(CLIENTS, AWAKE) == found
    assert [data for *_, data in kernel.sent_ike].count(b"\xff") == keepalives


async def test_the_keepalives_end_with_the_refusals(nursery, autojump_clock):
    kernel, replies = await _after_an_echo(nursery, errno.EPERM)
    await trio.sleep(5)
    assert (await replies.among(CLIENTS, AWAKE), kernel.sent_ike) == (set(), [])


async def test_the_alarm_outlasts_the_probes(nursery, autojump_clock):
    _, replies = await _after_an_echo(nursery, *[errno.EPERM] * 21)
    for _ in range(10):
        assert await replies.among(CLIENTS, AWAKE) == {"awake", "also awake"}
        await trio.sleep(1)
    assert not await replies.among(CLIENTS, AWAKE)
