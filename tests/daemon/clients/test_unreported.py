"""Clients whose reports wait in charon's socket or in a queue count as clients without a copy."""

from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.strongswan.exporting.event_outbox import EventOutbox
from gossipsa.backends.strongswan.exporting.unread import UnreadClients
from gossipsa.core.model.ike_daemon import Unreported
from gossipsa.daemon.clients.unreported import UnreportedClients
from tests.hostile.rig import Rig

pytestmark = pytest.mark.virtual_time


async def test_clients_are_counted_at_each_stage_of_a_backlog(nursery, autojump_clock):
    async def established_count():
        return 10

    follower = SimpleNamespace(
        table=SimpleNamespace(client_count=3, newcomers={*"abc"}),
        ikev1=SimpleNamespace(peers=()),
        session=SimpleNamespace(listing=SimpleNamespace(established_count=established_count)),
        outbox=EventOutbox(),
    )
    follower.unread, queue = UnreadClients(follower), ["b", "c"]
    unreported = UnreportedClients(follower, known={"a"}, waiting=queue.__len__)
    nursery.start_soon(follower.unread.run)
    assert unreported() == (2, 0)
    assert follower.table.newcomers == {"b", "c"}, "known clients are not looked at again"
    follower.unread.note_reading(64, is_complete=False)
    await trio.sleep(1)
    assert unreported() == (9, 1)
    follower.unread.note_reading(0, is_complete=True)
    assert unreported() == (2, 1)
    queue.clear()
    assert unreported() == (0, 0)


def test_status_and_the_stop_verdict_include_them():
    rig = Rig()
    inspection = rig.core.inspection
    inspection.driver.unreported = lambda: Unreported(7, 12.0)
    status = inspection.status(counts={}, with_clients=False, now_ns=rig.now_ns)
    assert (status.owned, status.copies["0"], status.copies_since_s["0"]) == (7, 7, 12.0)
    *_, rehearsal = inspection.rehearse(inspection.name)
    assert not rehearsal.stop.safe
    assert rehearsal.stop.at_risk == {"no-copy": 7}
