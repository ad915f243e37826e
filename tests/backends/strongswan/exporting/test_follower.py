"""The follower reads the HA messages that are waiting before it acts on a later VICI event.

The two arrive on different sockets. A real charon cannot be made to lose that race, so these tests queue its
messages themselves.
"""

from types import SimpleNamespace

import pytest
from trio.testing import wait_all_tasks_blocked

from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession
from gossipsa.backends.strongswan.ha.ha_codec import encode
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.inputs import ClientChanged, IkeDaemonStarted
from tests.backends.strongswan.capture import FORMATS
from tests.backends.strongswan.charon_messages import child_add, ike_add, ike_update, spis

BARRIER = IkeDaemonStarted(resumed=True)
"""Any event can be one."""


class WaitingMessages(list):
    overflow_count = 0

    def receive_batch(self, count):
        batch, self[:count] = self[:count], []
        self.arrivals_s = [None] * len(batch)
        return batch


def follower_behind(clients, nursery):
    """Return a follower that has not yet read the handshakes of so many clients."""
    sas = map(spis, range(1, clients + 1))
    messages = (
        each for sa in sas for each in (ike_add(sa), ike_update(sa), child_add(sa, sa.responder[0] << 16))
    )
    socket = WaitingMessages(encode(each, FORMATS[0]) for each in messages)
    follower = CharonFollower(CharonSettings(), socket, ClientTable(), forget_successor=lambda *_: False)
    follower.peer = SimpleNamespace(refusal=lambda: None)
    follower._session = CharonSession(
        logins=None,
        events=None,
        commands=None,
        listing=None,
        readable_formats=FORMATS[:1],
        wire_formats=FORMATS[:1],
        began_s=0,
        algorithms=frozenset(),
    )
    nursery.start_soon(follower.outbox.pump)
    return follower


async def reported(follower):
    await wait_all_tasks_blocked()
    channel = follower.outbox.receive
    return [channel.receive_nowait() for _ in range(channel.statistics().current_buffer_used)]


@pytest.mark.parametrize("clients", [1, 30], ids=["one batch", "two batches"])
async def test_barrier_follows_all_that_charon_has_reported(clients, nursery):
    follower = follower_behind(clients, nursery)
    follower.start_reading()
    follower.session.barriers.append(BARRIER)
    await follower._take_vici("", {})
    *changes, last = await reported(follower)
    assert last is BARRIER
    assert (
        len({it.client for it in changes if isinstance(it, ClientChanged) and it.state.children}) == clients
    )


async def test_barrier_is_not_answered_while_the_messages_may_not_be_read(nursery):
    follower = follower_behind(1, nursery)
    follower.session.barriers.append(BARRIER)
    await follower._take_vici("", {})
    assert await reported(follower) == follower.session.barriers == []
