"""`client-connected` names the virtual IP, although charon reports that later."""

from random import Random

import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.daemon.events.login_events import LoginEvents
from gossipsa.identifiers import Epoch
from tests.core.replication.test_replicator import make_client_state

STATE = make_client_state(Random(1))
WHOLE = ClientRecord(bytes(16), "a", Epoch(1, bytes(16)), 1, STATE, (), ())
EARLY = replace(WHOLE, state=replace(STATE, ike_sas=(replace(STATE.ike_sa, virtual_addresses=()),)))
CONNECTED = Report(event="client-connected", client=WHOLE.client, session=SessionFacts.of(EARLY))


def test_event_waits_for_the_virtual_ip():
    events = LoginEvents((written := []).append)
    events.report(CONNECTED)
    events.report(Report(event="handover-failed", client=WHOLE.client))
    del written[0]
    events.follow(OwnedClientChanged(WHOLE.client, EARLY, WHOLE, OwnershipCause.UPDATED))
    assert [each.session.login.virtual_ips for each in written] == [WHOLE.virtual_addresses] != [()]


def test_end_does_not_overtake_the_login():
    events, gone = LoginEvents((written := []).append), replace(CONNECTED, event="client-gone")
    events.report(CONNECTED)
    events.report(gone)
    assert written == [CONNECTED, gone]


async def test_site_without_a_virtual_ip_is_logged_too(nursery, autojump_clock):
    events = LoginEvents((written := []).append)
    nursery.start_soon(events.run)
    await trio.sleep(1)
    events.report(CONNECTED)
    await trio.sleep(0.5)
    assert written == [CONNECTED]
