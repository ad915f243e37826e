"""Sessions as they pass between the accountants of several gateways."""

from ipaddress import ip_address
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.sad.traffic import Traffic, TrafficLedger
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.core.model.attachments import with_attachment
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.features.radius.accountant import Accountant
from gossipsa.daemon.features.radius.charon_sas import CharonSa
from gossipsa.daemon.features.radius.observer import Observation
from gossipsa.daemon.features.radius.packet import Attribute, Packet, StatusType, TerminateCause
from gossipsa.daemon.features.radius.served import Now
from gossipsa.daemon.features.radius.servers import PluginSettings
from gossipsa.daemon.features.radius.session import ATTACHMENT, Request, Session
from gossipsa.daemon.features.radius.session_file import (
    FILE_NAME,
    SavedSession,
    SavedState,
    read_state,
    write_state,
)
from gossipsa.identifiers import Endpoint
from gossipsa.wire.codec import encode
from gossipsa.wire.relayed import ReportSessions, SeekSessions, Usage
from tests.client_states import make_client_state
from tests.core.tickets.test_ticket import record

RECORD = record(make_client_state(Random(1)))
CLIENT, SPIS = RECORD.client, RECORD.state.ike_sa.spis
INBOUND = sa_pairs(RECORD.state)[0][1]
PLUGIN = PluginSettings(accounting=True)
ATTRIBUTES = b"\x01\x07alice\x2c\x051-7"
STOP_DELAY_S = 30


def at(seconds: float) -> Now:
    return Now(seconds, 1e9 + seconds)


class Gateway:
    def __init__(self, *saved: SavedSession) -> None:
        self.ledger = TrafficLedger()
        self.sent: list[Request] = []
        self.accountant = Accountant(
            self.ledger,
            saved,
            submit=self.sent.append,
            report=lambda _: None,
            stop_delay_s=lambda: STOP_DELAY_S,
        )

    def arrive(self, arriving: ClientRecord, cause: OwnershipCause, time_s: float) -> None:
        change = OwnedClientChanged(client=CLIENT, before=None, after=arriving, cause=cause)
        self.accountant.client_changed(change, now=at(time_s))

    def connect(self) -> None:
        self.arrive(RECORD, OwnershipCause.CONNECTED, 0)
        heard = Observation(user=b"alice", heard_s=0, timeout_s=100, attributes=ATTRIBUTES)
        assert self.accountant.learn(heard, CharonSa(7, SPIS, b"alice", None), PLUGIN, now=at(0))

    def read(self, octets: int, time_s: float) -> ClientRecord:
        """Read the kernel's counter, and return the record as the replicas then have it."""
        self.ledger.read(INBOUND, Traffic(octets), changes_before=self.ledger.changes)
        due = self.accountant.updates_due(self.accountant.served, now=at(time_s))
        self.accountant.were_read(self.accountant.to_read(due), now=at(time_s))
        value = encode(self.accountant.served[CLIENT].snapshot(at(time_s)))
        return replace(RECORD, attachments=with_attachment((), ATTACHMENT, value))

    def depart(self, cause: OwnershipCause, octets: int, time_s: float) -> None:
        change = OwnedClientChanged(client=CLIENT, before=RECORD, after=None, cause=cause)
        self.accountant.client_changed(change, now=at(time_s))
        self.ledger.delete(INBOUND, Traffic(octets))
        self.accountant.finish_departures(now=at(time_s + 2))

    def ask(self, other: Gateway, time_s: float, *, is_pending: bool = False) -> None:
        question = SeekSessions(sessions=tuple(self.accountant.unserved.questions(now_s=time_s)))
        answer = other.accountant.answer(question, is_pending=lambda _: is_pending)
        self.accountant.unserved.hear(answer, now_s=time_s)

    def stops(self, time_s: float) -> list[Request]:
        return list(self.accountant.unserved.stops(now_s=time_s).values())


def connected() -> Gateway:
    gateway = Gateway()
    gateway.connect()
    return gateway


@given(st.lists(st.tuples(st.integers(0, 2**33), st.integers(0, 2**33)), min_size=1, max_size=5))
def test_switchovers_lose_no_byte_and_end_in_one_stop(stints: list[tuple[int, int]]) -> None:
    gateways = [connected(), Gateway()]
    for number, (replicated, unreplicated) in enumerate(stints):
        old, new = gateways[number % 2], gateways[1 - number % 2]
        new.arrive(old.read(replicated, number), OwnershipCause.TAKEN_OVER, number)
        old.depart(OwnershipCause.MOVED, replicated + unreplicated, number)
        old.ask(new, number + 2)
    new.depart(OwnershipCause.DISCONNECTED, 5, 50)
    (stop,) = [
        it for each in gateways for it in (*each.sent, *each.stops(1000)) if it.status is StatusType.STOP
    ]
    sent = Packet(4, 0, bytes(16), stop.attributes(at(57).unix_s))
    octets = sent.integer(Attribute.ACCT_INPUT_GIGAWORDS) << 32 | sent.integer(Attribute.ACCT_INPUT_OCTETS)
    assert octets == sum(map(sum, stints)) + 5
    assert (sent.integer(Attribute.ACCT_SESSION_TIME), sent.integer(Attribute.ACCT_DELAY_TIME)) == (50, 7)
    assert sent.value(Attribute.ACCT_SESSION_ID) == b"1-7"


@given(st.lists(st.tuples(st.sampled_from(["read", "replace", "move"]), st.integers(0, 1000))))
def test_the_ledger_counts_each_byte_once(steps: list[tuple[str, int]]) -> None:
    ledger, sa, counter, taken = TrafficLedger(), SaId(1, ip_address("192.0.2.1")), 0, 0
    for step, octets in steps:
        counter += octets
        stale, changes = counter, ledger.changes
        if step != "read":
            ledger.delete(sa, Traffic(counter))
            counter = counter if step == "move" else 0
            ledger.set_mark(sa, Traffic(counter))
        ledger.read(sa, Traffic(stale), changes_before=changes)
        taken += ledger.take(sa).octets
    assert taken == sum(octets for _, octets in steps)


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 1000), st.booleans())))
def test_the_ledger_counts_each_byte_of_a_migrating_sa_once(steps: list[tuple[int, int, bool]]) -> None:
    ids = [SaId(1, ip_address("192.0.2.1") + place) for place in range(3)]
    ledger, sa, counter = TrafficLedger(), ids[0], 0
    for place, octets, is_read in steps:
        counter += octets
        changes = ledger.changes
        ledger.migrate(sa, ids[place])
        ledger.read(sa, Traffic(counter), changes_before=changes)
        sa = ids[place]
        if is_read:
            ledger.read(sa, Traffic(counter), changes_before=ledger.changes)
    ledger.delete(sa, Traffic(counter))
    assert sum(ledger.take(each).octets for each in ids) == counter
    assert not any(map(ledger.is_live, ids))


@pytest.mark.parametrize("roam", ["reinstalled", "migrated", "unreported", "during a restart"])
def test_a_roaming_clients_traffic_is_counted_once(roam: str) -> None:
    ike_sa = RECORD.state.ike_sa
    ike_sa = replace(ike_sa, remote=Endpoint(ike_sa.remote.address + 1, ike_sa.remote.port))
    roamed = replace(RECORD, state=replace(RECORD.state, ike_sas=(ike_sa,)))
    before, after = (sa_pairs(each.state)[0][0] for each in (RECORD, roamed))
    assert before != after
    gateway = connected()
    gateway.ledger.read(before, Traffic(1_000_000, 1_000), changes_before=gateway.ledger.changes)
    gateway.read(10, 1)
    if roam == "reinstalled":
        gateway.ledger.delete(before, Traffic(1_000_200, 1_001))
        gateway.ledger.set_mark(after, Traffic(1_000_200, 1_001))
    elif roam == "migrated":
        gateway.ledger.migrate(before, after)
    if roam == "during a restart":
        gateway = Gateway(gateway.accountant.served[CLIENT].save(CLIENT, gateway.ledger, at(1)))
        gateway.arrive(roamed, OwnershipCause.CONNECTED, 2)
    else:
        change = OwnedClientChanged(client=CLIENT, before=RECORD, after=roamed, cause=OwnershipCause.UPDATED)
        gateway.accountant.client_changed(change, now=at(2))
    gateway.ledger.read(after, Traffic(1_000_500, 1_002), changes_before=gateway.ledger.changes)
    gateway.read(10, 3)
    usage = gateway.accountant.served[CLIENT].usage
    assert (usage.bytes_out, usage.packets_out, usage.bytes_in) == (1_000_500, 1_002, 10)


def test_charons_own_session_is_left_to_charon() -> None:
    gateway = connected()
    gateway.read(10, 200)
    assert gateway.accountant.expired(gateway.accountant.served, now=at(200)) == {}
    gateway.depart(OwnershipCause.DISCONNECTED, 10, 200)
    assert gateway.sent + gateway.stops(1000) == []


def test_after_charons_restart_the_timeout_is_enforced_first_politely() -> None:
    gateway = connected()
    gateway.accountant.charon_restarted(now=at(10))
    expired = [
        gateway.accountant.expired(gateway.accountant.served, now=at(time_s))
        for time_s in (99, 100, 100.5, 101)
    ]
    assert expired == [{}, {SPIS: False}, {}, {SPIS: True}]
    gateway.depart(OwnershipCause.DISCONNECTED, 0, 104)
    assert [request.cause for request in gateway.sent] == [TerminateCause.SESSION_TIMEOUT]


def test_a_stop_waits_for_another_gateways_takeover() -> None:
    replica = Gateway()
    replica.accountant.copy_unserved(connected().read(10, 1), has_owner_left=False, now=at(3), ended=at(2))
    replica.ask(Gateway(), 31, is_pending=True)
    assert replica.stops(34) == []
    (stop,) = replica.stops(40)
    assert (stop.cause, stop.session.age_s, stop.session.usage.bytes_in) == (
        TerminateCause.LOST_SERVICE,
        2,
        10,
    )


def test_a_client_that_returns_after_its_stop_gets_a_new_session_with_the_old_deadline() -> None:
    copy, replica = connected().read(10, 1), Gateway()
    key = Session(attributes=ATTRIBUTES).key(CLIENT)
    replica.accountant.unserved.hear(ReportSessions(stopped=(key,)), now_s=40)
    replica.arrive(copy, OwnershipCause.TAKEN_OVER, 60)
    (start,) = replica.sent
    assert (start.status, start.session.key(CLIENT).session_id) == (StatusType.START, b"1-7+60")
    assert replica.accountant.served[CLIENT].usage == Usage()
    assert [
        bool(replica.accountant.expired(replica.accountant.served, now=at(time_s))) for time_s in (99, 100)
    ] == [False, True]


def test_a_restart_counts_the_traffic_that_it_missed_even_without_replicas(tmp_path: Path) -> None:
    before = Gateway()
    before.arrive(connected().read(1000, 1), OwnershipCause.TAKEN_OVER, 2)
    before.read(30, 3)
    saved = before.accountant.served[CLIENT].save(CLIENT, before.ledger, at(3))
    write_state(tmp_path, SavedState(sessions=(saved,)))
    assert (tmp_path / FILE_NAME).stat().st_mode & 0o777 == 0o600
    after = Gateway(*read_state(tmp_path).sessions)
    after.ledger.delete(INBOUND, Traffic(60))
    after.arrive(RECORD, OwnershipCause.CONNECTED, 10)
    after.depart(OwnershipCause.DISCONNECTED, 10, 11)
    assert [request.session.usage.bytes_in for request in after.sent] == [1070]


def test_a_session_that_charon_stopped_during_a_restart_is_not_stopped_again() -> None:
    before, replica = connected(), Gateway()
    replica.accountant.copy_unserved(before.read(10, 1), has_owner_left=False, now=at(2))
    after = Gateway(before.accountant.served[CLIENT].save(CLIENT, before.ledger, at(1)))
    after.accountant.close_unclaimed(is_same_charon=True, now=at(20))
    replica.ask(after, 21)
    assert replica.stops(1000) + after.stops(1000) == []


def test_a_client_whose_start_was_missed_is_counted() -> None:
    gateway = Gateway()
    ike_sa = replace(RECORD.state.ike_sa, conditions=0)
    gateway.arrive(
        replace(RECORD, state=replace(RECORD.state, ike_sas=(ike_sa,))), OwnershipCause.CONNECTED, 0
    )
    assert [
        gateway.accountant.review_unlearned(gateway.accountant.unlearned(), {}, PLUGIN, now=at(time_s))
        for time_s in (1, 10)
    ] == [0, 1]
